//! The `tidemark` program.
//!
//! Owns: parsing the command line, starting the command, and the exit code: 0 for success, 1 for a failure, 2 for an error in the input.
//! Does not own: the commands; each has a module of its own.

mod alerts;
mod allocator;
mod certs;
mod check;
mod command_line;
mod compare;
mod connection;
mod consume;
mod demo;
mod doctor;
mod edge;
mod events;
mod failure;
mod history;
mod listen;
mod loadgen;
mod log;
mod logs;
mod manual;
mod mcp;
mod members;
mod output;
mod query;
mod random;
mod runtime;
mod secrets;
mod serve;
mod settings;
/// Test of `docs/settings.md`.
#[cfg(test)]
mod settings_page;
mod show;
mod shutdown;
mod status;
mod token;
mod watch;

use command_line::{Command, CommandLine};
use std::ffi::OsString;
use std::process::ExitCode;

fn main() -> ExitCode {
    let arguments: Vec<OsString> = std::env::args_os().collect();
    let line = match command_line::parse(&arguments) {
        Ok(line) => line,
        // Help and version are errors of clap, with exit code 0.
        Err(error) => error.exit(),
    };
    let form = line.command.log_format();
    let ended = match runtime::start() {
        Ok(runtime) => runtime.block_on(run(line)),
        Err(error) => Err(anyhow::Error::new(error).context("cannot start threads")),
    };
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            log::failed(form, &error);
            ExitCode::from(failure::exit_code(&error))
        }
    }
}

async fn run(line: CommandLine) -> anyhow::Result<()> {
    match line.command {
        Command::Demo(settings) => {
            log::start(&settings.log, settings.form.log_format)?;
            demo::run(&settings, shutdown::on_signal()?).await
        }
        Command::Node(settings) => {
            log::start(&settings.log.log, settings.log.form.log_format)?;
            serve::run_node(&settings, shutdown::on_signal()?).await
        }
        Command::Coordinator(settings) => {
            log::start(&settings.log.log, settings.log.form.log_format)?;
            serve::run_coordinator(&settings, shutdown::on_signal()?).await
        }
        Command::Edge(settings) => {
            log::start(&settings.log.log, settings.log.form.log_format)?;
            edge::run(&settings, shutdown::on_signal()?).await
        }
        Command::Certs(options) => certs::run(&options),
        Command::Token(command) => token::run(&command),
        Command::MakeSecrets(options) => secrets::run(&options),
        Command::Docs(options) => manual::run(&options),
        Command::Completions(options) => manual::shell::completions(&options),
        Command::Man(options) => manual::shell::man_pages(&options),
        Command::Query(options) => query::run(&options).await,
        Command::Compare(options) => compare::run(&options).await,
        Command::Events(options) => events::run(&options).await,
        Command::Check(options) => check::run(&options).await,
        Command::Watch(options) => watch::run(&options).await,
        Command::Mcp(options) => mcp::run(&options).await,
        Command::Alerts(options) => alerts::run(&options).await,
        Command::Import(options) => logs::import::run(&options).await,
        Command::Consume(options) => consume::run(&options).await,
        Command::Replay(options) => logs::replay::run(&options).await,
        Command::Loadgen(options) => loadgen::run(&options).await,
        Command::Status(options) => status::run(&options).await,
        Command::Members(options) => members::members(&options.node, options.forget.as_deref()).await,
        Command::Doctor(options) => doctor::run(&options).await,
        Command::Placement(options) => members::placement(&options).await,
        Command::Drain(options) => members::drain(&options).await,
        Command::Receipt(options) => history::receipt::run(&options).await,
        Command::Verify(options) => history::verify::run(&options).await,
        Command::Rebuild(options) => history::rebuild::run(&options).await,
        Command::Retain(options) => history::retain::run(&options).await,
        Command::Forget(options) => history::forget::run(&options).await,
        Command::Backup(options) => history::transfer::backup(&options).await,
        Command::Restore(options) => history::transfer::restore(&options).await,
        Command::Move(options) => history::transfer::relocate(&options).await,
        Command::Tables(options) => history::tables::run(&options).await,
        Command::Segments(options) => history::segments::run(&options).await,
    }
}
