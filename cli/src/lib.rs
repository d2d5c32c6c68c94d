//! The `tidemark` program: it runs nodes, coordinators and edges, and has the commands for users and operators.
//!
//! The exit code is 0 for success, 1 for a failure, and 2 for an error in the input.

mod command_line;
mod commands;
mod connection;
mod failure;
mod output;
mod process;
mod settings;
/// Test of `docs/settings.md`.
#[cfg(test)]
mod settings_page;
mod show;

use command_line::{Command, CommandLine};
use std::ffi::OsString;
use std::process::ExitCode;
// The manifest names these only for their features.
#[cfg(feature = "dev")]
use {lzma_rust2 as _, promql_parser as _, pulldown_cmark as _, rskafka as _, rustix as _};

/// Runs the command that the arguments of the process name.
pub fn run() -> ExitCode {
    let arguments: Vec<OsString> = std::env::args_os().collect();
    let line = match command_line::parse(&arguments) {
        Ok(line) => line,
        // Help and version are errors of clap, with exit code 0.
        Err(error) => error.exit(),
    };
    let form = line.command.log_format();
    let ended = match process::runtime::start() {
        Ok(runtime) => runtime.block_on(run_command(line)),
        Err(error) => Err(anyhow::Error::new(error).context("cannot start threads")),
    };
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            process::log::failed(form, &error);
            ExitCode::from(failure::exit_code(&error))
        }
    }
}

async fn run_command(line: CommandLine) -> anyhow::Result<()> {
    match line.command {
        Command::Demo(settings) => {
            process::log::start(&settings.log, settings.form.log_format)?;
            commands::demo::run(&settings, process::shutdown::on_signal()?).await
        }
        Command::Serve(settings) => {
            process::log::start(&settings.node.log.log, settings.node.log.form.log_format)?;
            commands::one_server::run(&settings, process::shutdown::on_signal()?).await
        }
        Command::Node(settings) => {
            process::log::start(&settings.log.log, settings.log.form.log_format)?;
            commands::serve::run_node(&settings, None, process::shutdown::on_signal()?).await
        }
        Command::Coordinator(settings) => {
            process::log::start(&settings.log.log, settings.log.form.log_format)?;
            commands::serve::run_coordinator(&settings, process::shutdown::on_signal()?).await
        }
        Command::Edge(settings) => {
            process::log::start(&settings.log.log, settings.log.form.log_format)?;
            commands::edge::run(&settings, process::shutdown::on_signal()?).await
        }
        Command::Certs(options) => commands::certs::run(&options),
        Command::Token(command) => commands::token::run(&command).await,
        Command::Owner(options) => commands::history::owner::run(&options).await,
        Command::MakeSecrets(options) => commands::secrets::run(&options),
        Command::Docs(options) => commands::manual::run(&options),
        Command::Completions(options) => commands::manual::shell::completions(&options),
        Command::Man(options) => commands::manual::shell::man_pages(&options),
        Command::Query(options) => commands::query::run(&options).await,
        Command::Compare(options) => commands::compare::run(&options).await,
        Command::Events(options) => commands::events::run(&options).await,
        Command::Check(options) => commands::check::run(&options).await,
        Command::Watch(options) => commands::watch::run(&options).await,
        Command::Mcp(options) => commands::mcp::run(&options).await,
        Command::Alerts(options) => commands::alerts::run(&options).await,
        Command::Import(options) => commands::logs::import::run(&options).await,
        Command::Consume(options) => commands::consume::run(&options).await,
        Command::Replay(options) => commands::logs::replay::run(&options).await,
        Command::Loadgen(options) => commands::loadgen::run(&options).await,
        Command::Status(options) => commands::status::run(&options).await,
        Command::Members(options) => {
            commands::members::members(&options.node, options.forget.as_deref()).await
        }
        Command::Doctor(options) => commands::doctor::run(&options).await,
        Command::Placement(options) => commands::members::placement(&options).await,
        Command::Drain(options) => commands::members::drain(&options).await,
        Command::Receipt(options) => commands::history::receipt::run(&options).await,
        Command::Verify(options) => commands::history::verify::run(&options).await,
        Command::Rebuild(options) => commands::history::rebuild::run(&options).await,
        Command::Retain(options) => commands::history::retain::run(&options).await,
        Command::Forget(options) => commands::history::forget::run(&options).await,
        Command::Backup(options) => commands::history::transfer::backup(&options).await,
        Command::Restore(options) => commands::history::transfer::restore(&options).await,
        Command::Move(options) => commands::history::transfer::relocate(&options).await,
        Command::Tables(options) => commands::history::tables::run(&options).await,
        Command::Segments(options) => commands::history::segments::run(&options).await,
    }
}
