//! Command line: the commands, and the merging of flags, environment variables and configuration file.

mod help;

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
use crate::commands::history::owner::OwnerOptions;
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
use crate::commands::one_server::ServeSettings;
use crate::commands::query::QueryCommand;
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
pub(crate) const SERVER_COMMANDS: [&str; 5] = ["demo", "serve", "node", "coordinator", "edge"];

/// Commands that read a node's store. They accept a node's configuration file, use the settings that they have, and ignore the others.
const STORE_COMMANDS: [&str; 10] =
    ["rebuild", "verify", "retain", "forget", "segments", "tables", "backup", "restore", "move", "owner"];

/// Syntax of values, printed at the end of the help of every server command.
pub(crate) const VALUE_SYNTAX: &str = "\
DURATION is a number and a unit: 500ms, 2s, 90min, 48h, 20years. SIZE is a whole number and B, KiB, MiB, GiB or TiB \
(powers of 1024), or KB, MB, GB or TB (powers of 1000). Separate the values of a list by commas, or repeat the flag; \
in the file they are an array. A list replaces the default list.";

/// Printed at the end of the help of every server command.
const SETTING_SOURCES: &str = "\
Every setting is a flag, an environment variable and a key of the --config file: --log-format, TIDEMARK_LOG_FORMAT, log_format. \
A flag overrides the environment, which overrides the file.";

/// Printed at the end of the help of every store command.
const STORE_ACCESS: &str = "\
This command opens the store itself, and needs no running node. Name the store with --data, --store or a node's --config. \
The store records the shards, schema, time zones and retention of its nodes; these take the place of the defaults.";

const CLOSING_HELP: &str = "\
Start with `tidemark demo`. `tidemark COMMAND -h` shows the common options of a command, and `tidemark help COMMAND` all of them. \
`tidemark docs` shows the manual, and the pages that messages name.";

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

/// Commands of the program. Each needs a group in `help.rs`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a cluster with generated traffic, and its dashboard
    ///
    /// Three nodes and a coordinator run in one process.
    Demo(DemoSettings),
    /// Run everything for your sites in one process, behind one port
    ///
    /// The port --http has the dashboard and the API, and the tracker below /r. Only invited people and tokens get numbers. The first start
    /// prints a link for the owner. The port is not encrypted: put Caddy or nginx in front of it, as docs/one-server.md shows.
    ///
    /// The settings are those of `node --single`. The file of tokens is by default `tokens` in --data.
    #[command(
        after_help = "Examples:\n  tidemark serve\n  tidemark serve --data /var/lib/tidemark --public-url https://stats.example.com"
    )]
    Serve(Box<ServeSettings>),
    /// Print a link that makes one person an owner of all sites
    ///
    /// An earlier such link that was not used ends. The coordinators must have tokens, as `serve` always has.
    #[command(
        after_help = "Example:\n  tidemark owner --data /var/lib/tidemark --public-url https://stats.example.com"
    )]
    Owner(OwnerOptions),
    /// Run a node, which stores and counts events
    ///
    /// With --single, one process is a whole installation, with queries and the dashboard. In a cluster, nodes find each other through
    /// --seeds and share one --store, and coordinators answer the queries.
    #[command(
        after_help = "Examples:\n  tidemark node --single\n  tidemark node --config /etc/tidemark/node.toml"
    )]
    Node(Box<NodeSettings>),
    /// Run a coordinator, which serves queries and the dashboard
    ///
    /// It merges the answers of all nodes, and forwards posted events to them. It stores no events.
    #[command(
        after_help = "Examples:\n  tidemark coordinator --seeds 127.0.0.1:7100\n  tidemark coordinator --config /etc/tidemark/coordinator.toml"
    )]
    Coordinator(Box<CoordinatorSettings>),
    /// Run an edge, which collects events from browsers and servers
    ///
    /// It serves the tracker script, and keeps events on disk until nodes have them.
    #[command(
        after_help = "Examples:\n  tidemark edge --sites example.com\n  tidemark edge --config /etc/tidemark/edge.toml"
    )]
    Edge(Box<EdgeSettings>),
    /// Create TLS certificates, and a CA that signs them
    Certs(CertsOptions),
    /// Create, list and revoke access tokens
    #[command(subcommand)]
    Token(TokenCommand),
    /// Create the certificates, tokens and gossip key of a cluster
    MakeSecrets(SecretsOptions),
    /// Print views, visitors and other numbers of a site
    Query(QueryCommand),
    /// Explain how the numbers differ from another product or cluster
    Compare(Box<CompareOptions>),
    /// List or follow single events, or see which were refused
    Events(EventsOptions),
    /// Check that a site is counted right, and suggest remedies
    Check(CheckOptions),
    /// Show the answer to a query as a live table
    Watch(WatchOptions),
    /// Serve numbers to AI assistants (Model Context Protocol)
    Mcp(McpOptions),
    /// Test an alert by sending its summary to its receivers now
    #[command(after_help = "Example:\n  tidemark alerts --test editors")]
    Alerts(AlertsOptions),
    /// Import access logs with their times; each line counts once
    Import(ImportCommand),
    /// Read events from a Kafka topic; each message counts once
    Consume(ConsumeOptions),
    /// Replay access logs as current events, to try things out
    Replay(ReplayCommand),
    /// Generate load, measure latencies, and verify the counts
    Loadgen(Box<LoadgenOptions>),
    /// Print what runs, what it costs, and when the disks will be full
    Status(StatusOptions),
    /// List nodes and coordinators with their state, shards and lag
    // The health checks in users' copies of deploy/compose/compose.yaml name the node with --to.
    #[command(mut_args(|arg| if arg.get_long() == Some("node") { arg.alias("to") } else { arg }))]
    Members(MembersOptions),
    /// Find problems of a running cluster, and suggest remedies
    Doctor(DoctorOptions),
    /// Print the nodes that own each shard
    Placement(NodeOptions),
    /// Stop a node after it has handed over its uncommitted events
    ///
    /// The node that --node names leaves the cluster, and its process ends.
    #[command(after_help = "Example:\n  tidemark drain --node http://node-3:7100")]
    Drain(NodeOptions),
    /// Print how many events were counted, duplicate or rejected
    ///
    /// The three numbers add up to the events that nodes received.
    #[command(after_help = "Example:\n  tidemark receipt --site example.com --since 1d")]
    Receipt(ReceiptOptions),
    /// Check stored history by recounting its events
    #[command(after_help = "Example:\n  tidemark verify --since 7d")]
    Verify(VerifyOptions),
    /// Recount a site's stored events under the current schema
    ///
    /// The result replaces the stored counts. It needs the raw events, which nodes keep for --keep-raw.
    #[command(after_help = "Example:\n  tidemark rebuild --site example.com --since 7d")]
    Rebuild(RebuildOptions),
    /// List or delete expired history (nodes delete it every hour)
    #[command(after_help = "Example:\n  tidemark retain --keep-raw 7d")]
    Retain(RetainOptions),
    /// Remove one visitor's identity from stored events
    ///
    /// The events lose the visitor's hash, their ids, properties, own dimensions and exact times, and searches no longer find them.
    /// They still count in views, sums and percentiles. Numbers of visitors that are counted from these hashes drop by one. Backups and events that
    /// were sent to destinations do not change.
    #[command(after_help = "Example:\n  tidemark forget --site example.com --visitor ann --dry-run")]
    Forget(ForgetOptions),
    /// Back up the store of history, while nodes run
    Backup(BackupOptions),
    /// Restore a backup into an empty store
    Restore(RestoreOptions),
    /// Move the store to a shared folder or a bucket, while nodes run
    Move(MoveOptions),
    /// List Parquet files of history, for other programs to read
    #[command(after_help = "Example:\n  tidemark segments --since 1d --kind raw")]
    Segments(SegmentsOptions),
    /// Write history as Delta Lake tables, for other query engines
    Tables(TablesOptions),
    /// Print a page of the manual, or list the pages
    Docs(DocsOptions),
    /// Print a shell script that completes commands and flags
    Completions(CompletionsOptions),
    /// Write the man pages of all commands to a folder
    Man(ManOptions),
}

impl Command {
    /// Returns the log format of the command; text for commands without a log.
    pub(crate) fn log_format(&self) -> LogFormat {
        match self {
            Self::Demo(settings) => settings.form.log_format,
            Self::Serve(settings) => settings.node.log.form.log_format,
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
    let mut command = help::for_arguments(command(), arguments);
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
        given.extend(given_in(matches));
        *settings = given;
    }
    Ok(line)
}

/// Returns the settings that a flag or a variable has given.
fn given_in(matches: &ArgMatches) -> impl Iterator<Item = String> {
    let ids = matches.ids().map(clap::Id::as_str);
    ids.filter(|id| matches.value_source(id) != Some(ValueSource::DefaultValue)).map(str::to_owned)
}

/// Reads the settings of the edge in `serve` from its file, and from the variables that are not the node's.
pub(crate) fn parse_edge(file: Option<&Path>) -> Result<(EdgeSettings, GivenSettings), clap::Error> {
    let program = command();
    let keys = node_keys(&program);
    let own = |arg: Arg| {
        if keys.contains(arg.get_id().as_str()) || arg.get_id() == "config" { arg.env(None) } else { arg }
    };
    let program = program.mut_subcommand("edge", |edge| edge.mut_args(own));
    let (program, mut given) = match file {
        Some(file) => with_config_file(program, "edge", file)?,
        None => (program, GivenSettings::new()),
    };
    let (_, matches) =
        program.try_get_matches_from(["tidemark", "edge"])?.remove_subcommand().unwrap_or_default();
    given.extend(given_in(&matches));
    Ok((EdgeSettings::from_arg_matches(&matches)?, given))
}

/// Returns the definition of all commands, with an environment variable for every setting.
pub(crate) fn command() -> clap::Command {
    let with_variable = |arg: Arg| {
        let variable = variable(&arg);
        arg.env(variable)
    };
    let is_server = |command: &clap::Command| SERVER_COMMANDS.contains(&command.get_name());
    let command = help::with_groups(CommandLine::command());
    let command = command.mut_subcommands(manual::with_hints).mut_subcommands(|command| {
        if is_server(&command) {
            let closing = help::closing_with(&command, &format!("{SETTING_SOURCES}\n\n{VALUE_SYNTAX}"));
            command.after_long_help(closing).mut_args(with_variable)
        } else {
            command
        }
    });
    let keys = node_keys(&command);
    let is_setting = |arg: &Arg| keys.contains(arg.get_id().as_str()) || arg.get_id() == "config";
    command.mut_subcommands(|command| {
        if STORE_COMMANDS.contains(&command.get_name()) {
            let closing = help::closing_with(&command, STORE_ACCESS);
            command
                .after_long_help(closing)
                .mut_args(|arg| if is_setting(&arg) { with_variable(arg) } else { arg })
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

/// Returns the keys that the configuration file of a node, or of `serve`, may have.
fn node_keys(command: &clap::Command) -> BTreeSet<String> {
    let node = command.find_subcommand("serve");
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
        let alias = ["tidemark", "edge", "--node", "node-1:7100"];
        assert_eq!(with(&alias, "TIDEMARK_TO", "node-2:7100\n"), alias);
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
    fn every_command_names_its_node_alike() {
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
        }
        line("tidemark members --to node-1:7100");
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
