//! Settings of `tidemark edge`.
//!
//! Owns: the flags, their defaults and their help.
//! Does not own: their effects (`tidemark_edge`).

use super::access::AccessSettings;
use super::sources::SourceSettings;
use super::values::{self, ByteSize};
use super::{ConfigFileOption, LogSettings};
use crate::connection::{ConnectionOptions, DEFAULT_NODE};
use crate::failure::UsageError;
use clap::{Args, ValueEnum};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;
use tidemark_edge::{ConfigError, EdgeConfig, ForwardingTargets, Sites, VisitorMode};
use tidemark_journal::SyncPolicy;
use tidemark_model::data::canonical::KeepParams;

const DEFAULT_LISTEN: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 8200);

/// Values of `--visitor`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum VisitorModeName {
    /// Hash of address and user agent, with a new salt each day
    Daily,
    /// Hash of address and user agent, with --visitor-key as a permanent salt
    Fixed,
    /// Only visitors that events name
    None,
}

/// Values of `--do-not-track`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum DoNotTrackName {
    /// Do not count them
    Honour,
    /// Count them like all others
    Ignore,
}

/// Settings of an edge.
#[derive(Clone, Debug, Args)]
pub(crate) struct EdgeSettings {
    #[command(flatten)]
    pub(crate) sources: ConfigFileOption,

    #[command(flatten)]
    pub(crate) log: LogSettings,

    #[command(flatten)]
    pub(crate) access: AccessSettings,

    #[command(flatten)]
    pub(crate) connection: ConnectionOptions,

    /// Address for HTTP, IP:PORT
    ///
    /// 127.0.0.1 is reachable from this machine only: for a proxy in front of the edge. Port 0 is any free port.
    #[arg(
        long,
        value_name = "ADDRESS",
        value_parser = values::listen,
        default_value_t = DEFAULT_LISTEN,
        help_heading = "Edge"
    )]
    pub(crate) listen: SocketAddr,

    /// Nodes to deliver events to, separated by commas; they name the other nodes
    #[arg(
        long,
        visible_alias = "node",
        value_name = "URL",
        value_parser = values::server,
        value_delimiter = ',',
        default_value = DEFAULT_NODE,
        help_heading = "Edge"
    )]
    pub(crate) to: Vec<String>,

    /// Folder for undelivered events and the salt of the day
    ///
    /// Use a persistent disk. Only one edge at a time can use the folder.
    #[arg(long, value_name = "FOLDER", default_value = "tidemark-edge", help_heading = "Edge")]
    pub(crate) spool: PathBuf,

    /// Disk space for undelivered events; when it is full, new events are refused
    ///
    /// More space outlasts a longer outage of the cluster. Nodes reject events that are older than their --accept-late (48h).
    #[arg(
        long,
        value_name = "SIZE",
        value_parser = values::size_of_batches,
        default_value = "1GiB",
        help_heading = "Edge"
    )]
    pub(crate) spool_limit: ByteSize,

    /// Accept events when they are on disk (always), or up to 100 ms before (interval)
    ///
    /// A crash of the edge loses nothing either way. With interval, a power failure may lose the last events.
    #[arg(
        long,
        value_name = "WHEN",
        value_parser = values::sync_policy,
        default_value = "always",
        help_heading = "Edge"
    )]
    pub(crate) sync: SyncPolicy,

    /// Longest time that an event waits to be written and sent together with others
    ///
    /// A longer time makes larger blocks, which cost nodes less. A shorter one replies sooner.
    #[arg(
        long,
        value_name = "DURATION",
        value_parser = values::timeout,
        default_value = "10ms",
        help_heading = "Edge"
    )]
    pub(crate) batch_age: Duration,

    /// Sites to accept events for, as site or site=origin, separated by commas
    ///
    /// Events of other sites are refused. `example.com` accepts events from the site's own pages, with or without www.
    /// `example.com=https://shop.example` accepts them only from pages of this origin and of others that are named so, `example.com=*` from
    /// all pages.
    #[arg(long, value_name = "SITE[=ORIGIN]", value_parser = values::edge_site, value_delimiter = ',', help_heading = "Events")]
    pub(crate) sites: Vec<String>,

    /// Old systems that get their trackers' requests as well, as product=address, separated by commas
    ///
    /// Products are plausible, umami, matomo, google, segment and snowplow. Requests wait on disk, encrypted, for up to a day if the system does
    /// not accept them.
    #[arg(long, value_name = "PRODUCT=URL", value_delimiter = ',', help_heading = "Events")]
    pub(crate) forward: Vec<String>,

    /// Query parameters that stay in URLs, as site:parameter, separated by commas
    ///
    /// An asterisk stands for all sites or all parameters. Other parameters are removed; utm_... become channel and campaign.
    #[arg(
        long,
        value_name = "SITE:PARAMETER",
        value_parser = values::keep_param,
        value_delimiter = ',',
        help_heading = "Events"
    )]
    pub(crate) keep_params: Vec<String>,

    #[command(flatten)]
    pub(crate) source_table: SourceSettings,

    /// Database of countries by address, in MaxMind's format (.mmdb) [default: no countries]
    ///
    /// The edge reads it into memory at its start.
    #[arg(long, value_name = "FILE", help_heading = "Events")]
    pub(crate) geo: Option<PathBuf>,

    /// Identification of visitors: daily, fixed or none
    ///
    /// A visitor is a hash of site, address and user agent with a secret salt; address and user agent are not stored. daily draws a new
    /// salt each day (UTC) and deletes the old one, so that no visitor can be recognised for longer. fixed recognises returning visitors, and
    /// needs --visitor-key. none counts only visitors that events name.
    #[arg(long, value_name = "HOW", value_enum, default_value = "daily", help_heading = "Privacy")]
    pub(crate) visitor: VisitorModeName,

    /// Secret for hashing visitors, at least 16 characters [default: random, new each day]
    ///
    /// Use the same secret on all edges, so that a visitor is the same at each of them. With daily, the salt of each day is derived from
    /// it. Prefer the environment variable TIDEMARK_VISITOR_KEY: other users of the machine can see flags.
    #[arg(
        long,
        value_name = "SECRET",
        value_parser = values::visitor_key,
        hide_env_values = true,
        help_heading = "Privacy"
    )]
    pub(crate) visitor_key: Option<String>,

    /// Requests with DNT: 1 or Sec-GPC: 1: honour (do not count them) or ignore (count them)
    #[arg(long, value_name = "HOW", value_enum, default_value = "honour", help_heading = "Privacy")]
    pub(crate) do_not_track: DoNotTrackName,

    /// Number of trusted proxies in front of the edge that set X-Forwarded-For
    ///
    /// The client's address is that many entries from the end of the header. 0 uses the address of the connection. If the number is too
    /// high, clients can forge their address.
    #[arg(long, value_name = "COUNT", default_value_t = 0, help_heading = "Limits")]
    pub(crate) trusted_proxies: u32,

    /// Events per second of a client address, with bursts of ten times as many; 0 is unlimited
    ///
    /// Many people may share an address. An IPv6 network of 64 bits counts as one address.
    #[arg(long, value_name = "COUNT", default_value_t = defaults().address_rate, help_heading = "Limits")]
    pub(crate) address_rate: u32,

    /// Events per second of a site, with bursts of twice as many; 0 is unlimited
    #[arg(long, value_name = "COUNT", default_value_t = defaults().site_rate, help_heading = "Limits")]
    pub(crate) site_rate: u64,

    /// Largest post, up to 4MiB
    ///
    /// Browsers send up to 64KiB. Up to 256 posts are read at a time.
    #[arg(
        long,
        value_name = "SIZE",
        value_parser = values::body_size,
        default_value = "256KiB",
        help_heading = "Limits"
    )]
    pub(crate) max_body: ByteSize,

    /// Connections at a time; beyond that idle ones close first
    ///
    /// Up to a quarter more are accepted. Each takes a file descriptor and a few kilobytes. Reduced at the start if the limit on open files
    /// is lower.
    #[arg(long, value_name = "COUNT", default_value_t = defaults().max_connections, help_heading = "Limits")]
    pub(crate) max_connections: NonZeroUsize,
}

fn defaults() -> EdgeConfig {
    EdgeConfig::new(Vec::new(), Sites::default())
}

impl EdgeSettings {
    /// Returns the edge's configuration.
    ///
    /// # Errors
    /// If settings contradict each other, or there is no site.
    pub(crate) fn config(&self) -> Result<EdgeConfig, UsageError> {
        let misuse = |error: &dyn std::fmt::Display| UsageError::new(error.to_string());
        let sites = Sites::parse(self.sites.iter().map(String::as_str)).map_err(|error| misuse(&error))?;
        let keep_params =
            KeepParams::parse(self.keep_params.iter().map(String::as_str)).map_err(|error| misuse(&error))?;
        let forward = ForwardingTargets::parse(self.forward.iter().map(String::as_str))
            .map_err(|error| UsageError::new(format!("--forward: {error}")))?;
        let visitor = match (self.visitor, self.visitor_key.clone()) {
            (VisitorModeName::Daily, key) => VisitorMode::Daily { key },
            (VisitorModeName::Fixed, Some(key)) => VisitorMode::Fixed { key },
            (VisitorModeName::Fixed, None) => {
                return Err(UsageError::new(
                    "--visitor fixed needs a key that all edges share: give --visitor-key",
                ));
            }
            (VisitorModeName::None, None) => VisitorMode::None,
            (VisitorModeName::None, Some(_)) => {
                return Err(UsageError::new("--visitor none needs no key: remove --visitor-key"));
            }
        };
        let config = EdgeConfig {
            spool: self.spool.clone(),
            spool_limit_bytes: self.spool_limit.0,
            sync: self.sync,
            batch_age: self.batch_age,
            forward,
            keep_params,
            trusted_proxies: self.trusted_proxies,
            visitor,
            ignore_do_not_track: self.do_not_track == DoNotTrackName::Ignore,
            address_rate: self.address_rate,
            site_rate: self.site_rate,
            max_body_bytes: usize::try_from(self.max_body.0).unwrap_or(usize::MAX),
            max_connections: self.max_connections,
            ..EdgeConfig::new(self.to.clone(), sites)
        };
        config.validate().map_err(|error| {
            let flag = match error {
                ConfigError::NoNodes => "--to",
                ConfigError::NoSites => "--sites",
            };
            UsageError::new(format!("{flag}: {error}"))
        })?;
        Ok(config)
    }
}

#[cfg(test)]
mod tests {
    use super::super::file;
    use super::*;
    use crate::command_line;
    use clap::FromArgMatches as _;
    use std::collections::BTreeSet;

    const EXAMPLE: &str = include_str!("../../../deploy/edge.toml");

    fn command() -> clap::Command {
        command_line::command().find_subcommand("edge").unwrap().clone()
    }

    fn settings(text: &str, flags: &[&str]) -> EdgeSettings {
        let command = file::with_defaults_from(command(), text, &BTreeSet::new()).unwrap();
        let matches = command.try_get_matches_from([&["edge"], flags].concat()).unwrap();
        EdgeSettings::from_arg_matches(&matches).unwrap()
    }

    #[test]
    fn the_example_file_names_a_site_and_sets_defaults_and_mentions_every_setting() {
        let debug = |text, flags: &[&str]| format!("{:?}", settings(text, flags).config().unwrap());
        assert_eq!(debug(EXAMPLE, &[]), debug("", &["--sites", "example.com"]));
        let lines = EXAMPLE.lines().filter_map(|line| line.trim_start_matches("# ").split_once(" = "));
        let mentioned: BTreeSet<&str> = lines.map(|(key, _)| key).collect();
        let command = command();
        let all: BTreeSet<&str> = file::settings(&command).map(|arg| arg.get_id().as_str()).collect();
        assert_eq!(mentioned, all);
    }

    #[test]
    fn defaults_of_flags_are_those_of_the_edge() {
        let config = settings("", &["--sites", "example.com"]).config().unwrap();
        let own =
            EdgeConfig::new(vec!["http://127.0.0.1:7100".to_owned()], Sites::parse(["example.com"]).unwrap());
        assert_eq!(format!("{config:?}"), format!("{own:?}"));
    }

    #[test]
    fn contradicting_settings_are_errors_that_name_their_flags() {
        let error = |flags: &[&str]| settings("", flags).config().unwrap_err().to_string();
        assert!(error(&[]).contains("--sites"));
        assert!(error(&["--sites", "a.example", "--visitor", "fixed"]).contains("--visitor-key"));
        let with_key = ["--sites", "a.example", "--visitor", "none", "--visitor-key", "sixteen characters"];
        assert!(error(&with_key).contains("--visitor-key"));
        let refused = |flags: &[&str]| {
            command().try_get_matches_from([&["edge"], flags].concat()).unwrap_err().to_string()
        };
        assert!(refused(&["--sites", "a b"]).contains("is not a site"));
        assert!(refused(&["--max-body", "5MiB"]).contains("1B to 4MiB"));
        assert!(refused(&["--visitor-key", "short"]).contains("at least 16"));
    }
}
