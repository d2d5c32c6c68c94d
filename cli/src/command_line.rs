//! Command line: the commands, and the merging of flags, environment variables and configuration file.
//!
//! Owns: the commands, the environment variables of settings, and reading the `--config` file.
//! Does not own: the settings themselves (`settings`), what commands do.

use crate::commands::alerts::AlertsOptions;
use crate::commands::certs::CertsOptions;
use crate::commands::check::CheckOptions;
use crate::commands::compare::CompareOptions;
use crate::commands::consume::ConsumeOptions;
use crate::commands::demo::DemoSettings;
use crate::commands::doctor::DoctorOptions;
use crate::commands::events::EventsOptions;
use crate::commands::history::GivenSettings;
use crate::commands::history::forget::ForgetOptions;
use crate::commands::history::rebuild::RebuildOptions;
use crate::commands::history::receipt::ReceiptOptions;
use crate::commands::history::retain::RetainOptions;
use crate::commands::history::segments::SegmentsOptions;
use crate::commands::history::tables::TablesOptions;
use crate::commands::history::transfer::{BackupOptions, MoveOptions, RestoreOptions};
use crate::commands::history::verify::VerifyOptions;
use crate::commands::loadgen::LoadgenOptions;
use crate::commands::logs::import::ImportCommand;
use crate::commands::logs::replay::ReplayCommand;
use crate::commands::manual::shell::{CompletionsOptions, ManOptions};
use crate::commands::manual::{self, DocsOptions};
use crate::commands::mcp::McpOptions;
use crate::commands::members::MembersOptions;
use crate::commands::query::QueryOptions;
use crate::commands::secrets::SecretsOptions;
use crate::commands::status::StatusOptions;
use crate::commands::token::TokenCommand;
use crate::commands::watch::WatchOptions;
use crate::connection::NodeOptions;
use crate::settings::LogFormat;
use crate::settings::coordinator::CoordinatorSettings;
use crate::settings::edge::EdgeSettings;
use crate::settings::file;
use crate::settings::node::NodeSettings;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

/// Commands that run a server. All their options are settings.
pub(crate) const SERVER_COMMANDS: [&str; 4] = ["demo", "node", "coordinator", "edge"];

/// Commands that read a node's store. They accept a node's configuration file, use the settings that they have, and ignore the others.
const STORE_COMMANDS: [&str; 9] =
    ["rebuild", "verify", "retain", "forget", "segments", "tables", "backup", "restore", "move"];

/// Syntax of values, printed at the end of the help of every server command.
pub(crate) const VALUE_SYNTAX: &str = "\
DURATION is a number and a unit: 500ms, 2s, 90min, 48h, 20years. SIZE is a whole number and B, KiB, MiB, GiB or TiB \
(powers of 1024), or KB, MB, GB or TB (powers of 1000). Separate the values of a list by commas, or repeat the flag; \
in the file they are an array. A list replaces the default list.";

/// Sources of settings and of further help, printed at the end of the program's help.
const CLOSING_HELP: &str = "\
Every setting of demo, node, coordinator and edge is a flag, an environment variable and a key of the --config file: \
--accept-late, TIDEMARK_ACCEPT_LATE, accept_late. A flag overrides the environment, which overrides the file.

\
`tidemark docs` shows the manual. Names like docs/edge.md in messages are its pages: `tidemark docs docs/edge.md`.";

/// Real-time web analytics in memory: what is happening on every URL, right now
#[derive(Debug, Parser)]
#[command(
    name = "tidemark",
    version,
    arg_required_else_help = true,
    subcommand_required = true,
    max_term_width = 110,
    after_help = CLOSING_HELP
)]
pub(crate) struct CommandLine {
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// Commands of the program.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a demo: three nodes, a coordinator and generated traffic in one process
    Demo(DemoSettings),
    /// Run a node: stores events, counts them, and answers its part of queries
    Node(Box<NodeSettings>),
    /// Run a coordinator: answers queries over all nodes, and accepts posted events
    Coordinator(Box<CoordinatorSettings>),
    /// Run an edge: accepts events from browsers and servers, and delivers them to nodes
    Edge(Box<EdgeSettings>),
    /// Create a CA and certificates for members
    Certs(CertsOptions),
    /// Create, list and revoke tokens
    #[command(subcommand)]
    Token(TokenCommand),
    /// Create all secrets of a cluster: certificates, tokens and the gossip key
    MakeSecrets(SecretsOptions),
    /// Query a coordinator and print the answer
    Query(QueryOptions),
    /// Compare the numbers with those of another product or cluster, and explain the differences
    Compare(Box<CompareOptions>),
    /// Print single events, the newest first, follow them, or see which were refused
    Events(EventsOptions),
    /// Check that a site is counted right, and print problems with their remedies
    Check(CheckOptions),
    /// Show the answer to a query as a live table
    Watch(WatchOptions),
    /// Offer numbers and alerts to AI assistants, over the Model Context Protocol
    Mcp(McpOptions),
    /// Test an alert: send its summary now, and print the result of each receiver
    Alerts(AlertsOptions),
    /// Import access logs: events keep their times, and each line counts once
    Import(ImportCommand),
    /// Consume a Kafka topic: each message counts once
    Consume(ConsumeOptions),
    /// Replay access logs as current events, to try things out
    Replay(ReplayCommand),
    /// Generate load at a fixed rate, measure latencies, and verify the counts
    Loadgen(Box<LoadgenOptions>),
    /// Print what runs, what it costs, and when the disks will be full
    Status(StatusOptions),
    /// Print the members of a cluster with their state, shards and lag
    Members(MembersOptions),
    /// Check a running cluster, and print problems with their remedies
    Doctor(DoctorOptions),
    /// Print the owners of each shard
    Placement(NodeOptions),
    /// Drain a node: it hands over uncommitted events, leaves the cluster and stops
    Drain(NodeOptions),
    /// Print the fate of a site's events: received = counted + duplicate + rejected
    Receipt(ReceiptOptions),
    /// Recount raw events, and compare the result with all stored counts
    Verify(VerifyOptions),
    /// Recount a site's raw events under the current schema, and replace the stored counts
    Rebuild(RebuildOptions),
    /// List or delete expired history (nodes delete it every hour)
    Retain(RetainOptions),
    /// Delete the events of one visitor from the archive; numbers stay
    Forget(ForgetOptions),
    /// Add a backup of the store, while nodes run
    Backup(BackupOptions),
    /// Make an empty location the store as it was at a backup
    Restore(RestoreOptions),
    /// Move the store to a shared folder or a bucket, while nodes run
    Move(MoveOptions),
    /// Print the Parquet files with committed data, for other programs
    Segments(SegmentsOptions),
    /// Write tables of history for other engines, in the format of Delta Lake (nodes with `tables` do so by themselves)
    Tables(TablesOptions),
    /// Print a page of the manual, or list the pages
    Docs(DocsOptions),
    /// Print the script with which a shell completes commands and flags
    Completions(CompletionsOptions),
    /// Write the man pages of all commands to a folder
    Man(ManOptions),
}

impl Command {
    /// Returns the log format of the command; text for commands without a log.
    pub(crate) fn log_format(&self) -> LogFormat {
        match self {
            Self::Demo(settings) => settings.form.log_format,
            Self::Node(settings) => settings.log.form.log_format,
            Self::Coordinator(settings) => settings.log.form.log_format,
            Self::Edge(settings) => settings.log.form.log_format,
            _ => LogFormat::Text,
        }
    }

    /// Returns the list of given settings of a command that takes all others from its store.
    const fn given_settings(&mut self) -> Option<&mut GivenSettings> {
        match self {
            Self::Verify(options) => Some(&mut options.tool.given),
            Self::Rebuild(options) => Some(&mut options.tool.given),
            Self::Retain(options) => Some(&mut options.tool.given),
            Self::Forget(options) => Some(&mut options.tool.given),
            Self::Tables(options) => Some(&mut options.tool.given),
            _ => None,
        }
    }
}

/// Parses the command line, with settings from the environment and from the configuration file.
///
/// # Errors
/// Errors of clap, which include help and version.
pub(crate) fn parse(arguments: &[OsString]) -> Result<CommandLine, clap::Error> {
    let mut command = command();
    let with_environment = with_trimmed_environment(&command, arguments, |name| std::env::var(name).ok());
    let parse = |command: &clap::Command| {
        let matches = command.clone().try_get_matches_from(&with_environment);
        matches.map_err(|error| with_environment_hint(error, command, arguments))
    };
    let mut matches = parse(&command)?;
    let mut given = GivenSettings::new();
    if let Some((name, path)) = config_file(&matches) {
        let name = name.to_owned();
        let path = path.to_owned();
        (command, given) = with_config_file(command, &name, &path)?;
        matches = parse(&command)?;
    }
    let mut line = CommandLine::from_arg_matches(&matches)?;
    if let (Some(settings), Some((_, matches))) = (line.command.given_settings(), matches.subcommand()) {
        let ids = matches.ids().map(clap::Id::as_str);
        given.extend(
            ids.filter(|id| matches.value_source(id) != Some(ValueSource::DefaultValue)).map(str::to_owned),
        );
        *settings = given;
    }
    Ok(line)
}

/// Returns the definition of all commands, with an environment variable for every setting.
pub(crate) fn command() -> clap::Command {
    let with_variable = |arg: Arg| {
        let variable = variable(&arg);
        arg.env(variable)
    };
    let is_server = |command: &clap::Command| SERVER_COMMANDS.contains(&command.get_name());
    let command = CommandLine::command().mut_subcommands(manual::with_hints).mut_subcommands(|command| {
        if is_server(&command) {
            command.after_long_help(VALUE_SYNTAX).mut_args(with_variable)
        } else {
            command
        }
    });
    let keys = node_keys(&command);
    let is_setting = |arg: &Arg| keys.contains(arg.get_id().as_str()) || arg.get_id() == "config";
    command.mut_subcommands(|command| {
        if STORE_COMMANDS.contains(&command.get_name()) {
            command.mut_args(|arg| if is_setting(&arg) { with_variable(arg) } else { arg })
        } else {
            command
        }
    })
}

/// Secrets that are hashed unchanged. Without its line end, one would be another secret than before.
const VERBATIM: [&str; 2] = ["cluster_key", "visitor_key"];

/// Adds flags for environment variables that end in a line end, as secrets created from files do. clap would keep the line end in the
/// value.
fn with_trimmed_environment(
    command: &clap::Command,
    arguments: &[OsString],
    variable: impl Fn(&str) -> Option<String>,
) -> Vec<OsString> {
    let mut named = command;
    let mut at = 1;
    while let Some(name) = arguments.get(at).and_then(|name| name.to_str())
        && let Some(subcommand) = named.find_subcommand(name)
    {
        (named, at) = (subcommand, at + 1);
    }
    let is_given = |arg: &Arg| {
        let mut names = arg.get_all_aliases().unwrap_or_default();
        names.extend(arg.get_long());
        let mut flags =
            arguments.iter().filter_map(|given| given.to_str()?.strip_prefix("--")?.split('=').next());
        flags.any(|flag| names.contains(&flag))
    };
    let flag = |arg: &Arg| {
        let long = arg.get_long().filter(|_| !is_given(arg) && !VERBATIM.contains(&arg.get_id().as_str()))?;
        let value = variable(arg.get_env()?.to_str()?)?;
        let trimmed = value.trim_end_matches(['\r', '\n']);
        let is_cut = trimmed.len() < value.len();
        match arg.get_action() {
            ArgAction::SetTrue => (is_cut && trimmed == "true").then(|| format!("--{long}").into()),
            _ => is_cut.then(|| format!("--{long}={trimmed}").into()),
        }
    };
    let flags: Vec<OsString> = named.get_arguments().filter_map(flag).collect();
    let (before, after) = arguments.split_at(at.min(arguments.len()));
    [before, &flags, after].concat()
}

/// Returns the keys that a node's configuration file may have.
fn node_keys(command: &clap::Command) -> BTreeSet<String> {
    let node = command.find_subcommand("node");
    node.into_iter().flat_map(file::settings).map(|arg| arg.get_id().to_string()).collect()
}

pub(crate) fn variable(arg: &Arg) -> String {
    format!("TIDEMARK_{}", arg.get_id().as_str().to_ascii_uppercase())
}

/// Returns the command and its configuration file.
fn config_file(matches: &ArgMatches) -> Option<(&str, &Path)> {
    let (name, matches) = matches.subcommand()?;
    let path: &PathBuf = matches.try_get_one("config").ok().flatten()?;
    Some((name, path))
}

/// Returns the command with the values of the file as defaults, and the keys of the file.
fn with_config_file(
    mut command: clap::Command,
    name: &str,
    path: &Path,
) -> Result<(clap::Command, GivenSettings), clap::Error> {
    let file_error = |message: String| {
        let message = format!("cannot use the settings in {}: {message}\n", path.display());
        clap::Error::raw(ErrorKind::ValueValidation, message)
    };
    let text = std::fs::read_to_string(path).map_err(|error| file_error(error.to_string()))?;
    let Some(server_command) = command.find_subcommand(name) else {
        return Ok((command, GivenSettings::new()));
    };
    let others = if STORE_COMMANDS.contains(&name) { node_keys(&command) } else { BTreeSet::new() };
    let server_command =
        file::with_defaults_from(server_command.clone(), &text, &others).map_err(|error| {
            match error.line(&text) {
                Some(line) => file_error(format!("line {line}: {error}")),
                None => file_error(error.to_string()),
            }
        })?;
    command = command.mut_subcommand(name, |_| server_command);
    let keys = text.parse::<toml::Table>().into_iter().flatten().map(|(key, _)| key);
    Ok((command, keys.collect()))
}

/// Adds the environment variable to an error if the bad value comes from there.
fn with_environment_hint(
    mut error: clap::Error,
    command: &clap::Command,
    arguments: &[OsString],
) -> clap::Error {
    let Some(ContextValue::String(shown)) = error.get(ContextKind::InvalidArg) else { return error };
    let flag = shown.split([' ', '=', '[']).next().unwrap_or_default().to_owned();
    let on_command_line = arguments.iter().any(|argument| {
        let argument = argument.to_string_lossy();
        argument.split('=').next() == Some(flag.as_str())
    });
    let settings = SERVER_COMMANDS
        .iter()
        .filter_map(|name| command.find_subcommand(name))
        .flat_map(clap::Command::get_arguments);
    let arg = settings.into_iter().find(|arg| arg.get_long() == flag.strip_prefix("--"));
    if let Some(variable) = arg.map(variable)
        && !on_command_line
        && std::env::var_os(&variable).is_some()
    {
        let tip = format!("the value is from the environment variable {variable}").into();
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip]));
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server_command() -> Vec<clap::Command> {
        let command = command();
        SERVER_COMMANDS.iter().map(|name| command.find_subcommand(name).unwrap().clone()).collect()
    }

    #[test]
    fn the_command_line_is_consistent() {
        command().debug_assert();
    }

    #[test]
    fn a_variable_that_ends_in_a_line_end_is_used_without_it() {
        let with = |arguments: &[&str], name: &'static str, value: &'static str| {
            let arguments: Vec<OsString> = arguments.iter().map(OsString::from).collect();
            let variable = |asked: &str| (asked == name).then(|| value.to_owned());
            with_trimmed_environment(&command(), &arguments, variable)
        };
        let node = ["tidemark", "node", "--single"];
        assert_eq!(with(&node, "TIDEMARK_TLS", "certs\n"), ["tidemark", "node", "--tls=certs", "--single"]);
        assert_eq!(with(&node, "TIDEMARK_TLS", "certs"), node);
        assert_eq!(with(&node, "TIDEMARK_CLUSTER_KEY", "sixteen characters\n"), node);
        let given = ["tidemark", "node", "--tls", "mine"];
        assert_eq!(with(&given, "TIDEMARK_TLS", "certs\n"), given);
        let earlier_name = ["tidemark", "members", "--to", "node-1:7100"];
        assert_eq!(with(&earlier_name, "TIDEMARK_TO", "node-2:7100\n"), earlier_name);
        let token = ["tidemark", "token", "list"];
        assert_eq!(with(&token, "TIDEMARK_TOKENS", "t\r\n"), ["tidemark", "token", "list", "--tokens=t"]);
        assert_eq!(with(&["tidemark"], "TIDEMARK_TLS", "certs\n"), ["tidemark"]);
    }

    #[test]
    fn every_argument_of_every_command_has_help() {
        for command in command().get_subcommands() {
            assert!(command.get_about().is_some(), "{}", command.get_name());
            for arg in command.get_arguments() {
                assert!(arg.get_help().is_some(), "{} {}", command.get_name(), arg.get_id());
            }
        }
    }

    #[test]
    fn every_command_names_its_node_alike_and_keeps_the_earlier_name() {
        let line = |line: &str| command().try_get_matches_from(line.split(' ')).map(|_| ()).unwrap();
        for name in [
            "members",
            "placement",
            "drain",
            "doctor",
            "edge --sites s.de",
            "loadgen",
            "import --site s.de a.log",
            "replay --site s.de a.log",
        ] {
            line(&format!("tidemark {name} --node node-1:7100"));
            line(&format!("tidemark {name} --to node-1:7100"));
        }
        // Here --to is the end of the range.
        line("tidemark receipt --site s.de --from today --to now --node node-1:7100");
    }

    #[test]
    fn the_form_of_the_output_is_not_listed_among_options_for_access_or_storage() {
        for command in command().get_subcommands() {
            let form = |arg: &&Arg| ["json", "csv", "kind", "delete"].contains(&arg.get_id().as_str());
            for arg in command.get_arguments().filter(form) {
                assert_eq!(arg.get_help_heading(), None, "{} {}", command.get_name(), arg.get_id());
            }
        }
    }

    #[test]
    fn every_setting_is_a_flag_and_an_environment_variable_of_the_same_words() {
        for command in server_command() {
            for arg in command.get_arguments() {
                let id = arg.get_id().as_str();
                assert_eq!(arg.get_long(), Some(id.replace('_', "-").as_str()));
                let variable = arg.get_env().unwrap().to_str().unwrap();
                assert_eq!(variable, format!("TIDEMARK_{}", id.to_ascii_uppercase()));
            }
        }
    }

    #[test]
    fn a_setting_means_the_same_wherever_it_occurs() {
        // One environment may be shared by several commands of a machine.
        let all = server_command();
        for (at, command) in all.iter().enumerate() {
            for arg in command.get_arguments() {
                let others = all[..at].iter().flat_map(clap::Command::get_arguments);
                for other in others.filter(|other| other.get_id() == arg.get_id()) {
                    let kinds = [arg, other].map(|arg| arg.get_value_parser().type_id());
                    assert_eq!(kinds[0], kinds[1], "{}", arg.get_id());
                }
            }
        }
    }
}
