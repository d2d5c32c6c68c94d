//! Settings of `tidemark edge`.

use super::access::AccessSettings;
use super::sources::SourceSettings;
use super::{ConfigFileOption, LogSettings, values};
use crate::connection::{ConnectionOptions, DEFAULT_NODE};
use crate::failure::UsageError;
use clap::ValueEnum;
use clap::builder::StringValueParser;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use tidemark_edge::{EdgeConfig, ForwardingTargets, Sites, VisitorMode};
use tidemark_model::data::web::canonical::KeepParams;
use tidemark_server::settings::{Flag, Flatten};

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

tidemark_server::settings! {
    /// Settings of an edge.
    #[derive(Clone, Debug)]
    pub(crate) struct EdgeSettings {
        pub(crate) sources: ConfigFileOption => Flatten,

        /// Address for HTTP, IP:PORT
        ///
        /// 127.0.0.1 is reachable from this machine only: for a proxy in front of the edge. Port 0 is any free port.
        pub(crate) listen: SocketAddr = DEFAULT_LISTEN => Flag::address().under("Edge"),

        /// Nodes to deliver events to, separated by commas; they name the other nodes
        pub(crate) to: Vec<String> = vec![DEFAULT_NODE.to_owned()]
            => Flag::new("URL", values::server).list().format(|urls| urls.join(",")).with(|arg| arg.visible_alias("node")).under("Edge"),

        /// Nodes of another region that gets the events as well, separated by commas; once per region
        ///
        /// While the nodes of --to are away, this region acknowledges the events. Copies for a region that is away wait on disk, up to
        /// --spool-limit for each. The token must be valid in all regions.
        pub(crate) also_to: Vec<Vec<String>> => Flag::new("URLS", values::servers).repeated().example("https://n1.us.example:7100").under("Edge"),

        pub(crate) access: AccessSettings => Flatten,
        pub(crate) connection: ConnectionOptions => Flatten,

        /// Sites to accept events for, as site or site=origin, separated by commas
        ///
        /// Owners add further sites in the dashboard. Events of all others are refused.
        /// `example.com` accepts events from the site's own pages and those of its subdomains.
        /// `example.com=https://shop.example` accepts them only from pages of this origin and of others that are named so, `example.com=*`
        /// from all pages. `example.com=null` adds sandboxed frames, which any page can make.
        sites: Vec<String> => Flag::new("SITE[=ORIGIN]", values::edge_site).list().example("example.com").under("Events"),

        /// Old systems that get their trackers' requests as well, as product=address, separated by commas
        ///
        /// Products are plausible, umami, matomo, google, segment and snowplow. Requests wait on disk, encrypted, for up to a day if the
        /// system does not accept them.
        forward: Vec<String>
            => Flag::new("PRODUCT=URL", StringValueParser::new()).list().example("plausible=https://plausible.example.com").under("Events"),

        /// Query parameters that stay in URLs, as site:parameter, separated by commas
        ///
        /// An asterisk stands for all sites or all parameters. Other parameters are removed; utm_... become channel and campaign.
        keep_params: Vec<String> => Flag::new("SITE:PARAMETER", values::keep_param).list().example("example.com:page,*:id").under("Events"),

        pub(crate) source_table: SourceSettings => Flatten,

        /// Database of countries or cities, in MaxMind's format (.mmdb) [default: built-in countries]
        ///
        /// The edge reads it into memory at its start. The built-in table is IP to Country Lite by DB-IP (db-ip.com), under CC BY 4.0.
        pub(crate) geo: Option<PathBuf> => Flag::path("FILE").optional().example("/var/lib/tidemark/countries.mmdb").under("Events"),

        /// Identification of visitors: daily, fixed or none
        ///
        /// A visitor is a hash of site, address and user agent with a secret salt; address and user agent are not stored. daily draws a new
        /// salt for each day of the site and deletes the old one, so that no visitor can be recognised for longer. fixed recognises returning
        /// visitors, and needs --visitor-key. none counts only visitors that events name.
        visitor: VisitorModeName = VisitorModeName::Daily => Flag::choice("HOW").under("Privacy"),

        /// Secret for hashing visitors, at least 16 characters [default: random, new each day]
        ///
        /// The edges of one cluster need none. With the same secret, those of several regions have the same visitors. With daily, the salt of
        /// each day is derived from it. Prefer the environment variable TIDEMARK_VISITOR_KEY: other users of the machine can see flags.
        visitor_key: Option<String>
            => Flag::new("SECRET", values::secret_key).optional().secret().example("at least sixteen random characters").under("Privacy"),

        /// Requests with DNT: 1 or Sec-GPC: 1: honour (do not count them) or ignore (count them)
        do_not_track: DoNotTrackName = DoNotTrackName::Honour => Flag::choice("HOW").under("Privacy"),

        edge: EdgeConfig => Flatten,
        pub(crate) log: LogSettings => Flatten,
    }
}

impl EdgeSettings {
    /// Returns the edge's configuration.
    ///
    /// # Errors
    /// If settings contradict each other.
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
            nodes: self.to.clone(),
            other_regions: self.also_to.clone(),
            sites,
            forward,
            keep_params,
            visitor,
            ignore_do_not_track: self.do_not_track == DoNotTrackName::Ignore,
            ..self.edge.clone()
        };
        config.validate().map_err(|error| UsageError::new(format!("--to: {error}")))?;
        Ok(config)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::tests::{parse, serving};

    fn settings(flags: &[&str]) -> EdgeSettings {
        parse("edge", "", flags)
    }

    #[test]
    fn defaults_of_flags_are_those_of_the_edge() {
        let config = settings(&["--sites", "example.com"]).config().unwrap();
        let own =
            EdgeConfig::new(vec!["http://127.0.0.1:7100".to_owned()], Sites::parse(["example.com"]).unwrap());
        assert_eq!(format!("{config:?}"), format!("{own:?}"));
    }

    #[test]
    fn contradicting_settings_are_errors_that_name_their_flags() {
        let error = |flags: &[&str]| settings(flags).config().unwrap_err().to_string();

        assert!(error(&["--sites", "a.example", "--visitor", "fixed"]).contains("--visitor-key"));
        let with_key = ["--sites", "a.example", "--visitor", "none", "--visitor-key", "sixteen characters"];
        assert!(error(&with_key).contains("--visitor-key"));
        let refused = |flags: &[&str]| {
            serving("edge").try_get_matches_from([&["edge"], flags].concat()).unwrap_err().to_string()
        };
        assert!(refused(&["--sites", "a b"]).contains("is not a site"));
        assert!(refused(&["--max-body", "5MiB"]).contains("1B to 4MiB"));
        assert!(refused(&["--visitor-key", "short"]).contains("at least 16"));
    }
}
