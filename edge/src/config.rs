//! Configuration of an edge.

use crate::api::address;
use crate::event::place::PlaceDetail;
use crate::event::visitor::VisitorMode;
use crate::forwarding::ForwardingTargets;
use crate::sites::Sites;
use axum::http::HeaderName;
use ipnet::IpNet;
use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;
use tidemark_client::SyncPolicy;
use tidemark_model::data::web::canonical::KeepParams;
use tidemark_model::data::web::visitor::edge_id;
use tidemark_proto::MAX_BATCH_BYTES;
use tidemark_server::settings::{Flag, values};

tidemark_server::settings! {
    /// Settings of an edge.
    #[derive(Clone, Debug)]
    pub struct EdgeConfig {
        /// Folder for undelivered events, running visits and salts
        ///
        /// Use a persistent disk. Only one edge at a time can use the folder.
        pub spool: PathBuf = PathBuf::from("tidemark-edge") => Flag::path("FOLDER").under("Edge"),

        /// Disk space for undelivered events; when it is full, new events are refused
        ///
        /// More space outlasts a longer outage of the cluster.
        pub spool_limit_bytes: u64 = 1 << 30 => Flag::size().parser(values::size_of_batches).key("spool_limit").under("Edge"),

        /// Accept events when they are on disk (always), or up to 100 ms before (interval)
        ///
        /// A crash of the edge loses nothing either way. With interval, a power failure may lose the last events.
        pub sync: SyncPolicy = SyncPolicy::Always => Flag::new("WHEN", str::parse::<SyncPolicy>).format(ToString::to_string).under("Edge"),

        /// Longest time that an event waits to be written and sent together with others
        ///
        /// A longer time makes larger blocks, which cost nodes less. A shorter one replies sooner.
        pub batch_age: Duration = Duration::from_millis(10) => Flag::timeout().under("Edge"),

        /// Number of proxies in front of the edge that add to X-Forwarded-For [default: those of --proxy-networks, Cloudflare and Fastly]
        ///
        /// The client's address is then that many entries from the end of the header, whoever sends it. 0 uses the address of the connection.
        /// If the number is too high, clients can forge their address.
        pub trusted_proxies: Option<u32> => Flag::count().optional().example("2").under("Limits"),

        /// Header in which a trusted proxy reports the client's address [default: X-Forwarded-For]
        ///
        /// CF-Connecting-IP for Cloudflare, CloudFront-Viewer-Address, Fastly-Client-IP, or X-Vercel-Forwarded-For. The proxy must replace
        /// what clients send in it. Requests without the header follow --trusted-proxies.
        pub client: Option<HeaderName> => Flag::new("HEADER", address::header).optional().example("CF-Connecting-IP").under("Limits"),

        /// Networks from which trusted proxies connect, separated by commas [default: this machine and private networks]
        ///
        /// The headers of other connections tell neither an address nor a place. With --trusted-proxies or --client, the default is all networks.
        pub proxy_networks: Vec<IpNet> => Flag::new("NETWORK", values::network).list().example("10.0.0.0/8").under("Limits"),

        /// Addresses and networks whose events do not count, separated by commas
        ///
        /// For the newsroom and its VPN. Their browsers get the usual reply.
        pub ignore_addresses: Vec<IpNet> => Flag::new("NETWORK", values::network).list().example("203.0.113.0/24").under("Privacy"),

        /// Finest place that events get: none, country, subdivision or city
        ///
        /// Subdivisions and cities come from the headers of a trusted CDN, or from a database of cities in --geo.
        pub places: PlaceDetail = PlaceDetail::Subdivision => Flag::new("DETAIL", str::parse::<PlaceDetail>).format(ToString::to_string).under("Privacy"),

        /// Events per second of a client address, with bursts of ten times as many; 0 is unlimited
        ///
        /// Many people may share an address. An IPv6 network of 64 bits counts as one address. In five minutes, an address may bring
        /// a site 20 times as many new values of each dimension, and at least 2,000. Further ones become (other).
        pub address_rate: u32 = 100 => Flag::count().under("Limits"),

        /// Events per second of a site, with bursts of twice as many; 0 is unlimited
        pub site_rate: u64 = 20_000 => Flag::count().under("Limits"),

        /// Memory for visits and the ids of posts; it is taken only as traffic needs it
        ///
        /// The default holds 500 new visits and 7,000 posts a second. Beyond the budget, the largest site loses its oldest visits and ids,
        /// and the edge warns. The default is at most half of the memory of the machine or container.
        pub memory_budget_bytes: usize = 3 << 30 => Flag::size().parser(budget_size).into_usize().key("memory_budget").under("Limits"),

        /// Largest post, up to 4MiB
        ///
        /// Browsers send up to 64KiB. Up to 256 posts are read at a time.
        pub max_body_bytes: usize = 256 << 10 => Flag::size().parser(body_size).into_usize().key("max_body").under("Limits"),

        /// Connections at a time; beyond that idle ones close first
        ///
        /// Up to a quarter more are accepted. Each takes a file descriptor and a few kilobytes. Reduced at the start if the limit on open
        /// files is lower.
        pub max_connections: NonZeroUsize = const { NonZeroUsize::new(4_096).unwrap() } => Flag::positive_count().under("Limits"),

        /// Nodes to deliver events to, `http://host:port`; at least one. They name the other nodes.
        pub nodes: Vec<String>,
        /// Nodes of other regions that get the events as well: one list for each region.
        pub other_regions: Vec<Vec<String>>,
        /// Accepted sites, with the origins that may send their events.
        pub sites: Sites,
        /// Old systems that get the requests of their trackers as well.
        pub forward: ForwardingTargets,
        /// Query parameters that stay in URLs.
        pub keep_params: KeepParams,
        /// Identification of visitors.
        pub visitor: VisitorMode = VisitorMode::Daily { key: None },
        /// Start of the paths under which the port serves the edge's routes.
        pub path: String,
        /// Counts requests that ask not to be tracked (`DNT`, `Sec-GPC`).
        pub ignore_do_not_track: bool,
    }
}

impl EdgeConfig {
    /// Largest number of events per post.
    pub const MAX_EVENTS: usize = 1_000;

    /// Returns the defaults for these nodes and sites.
    pub fn new(nodes: Vec<String>, sites: Sites) -> Self {
        Self { nodes, sites, ..Self::default() }
    }

    /// Checks rules that involve several settings, or a missing one.
    ///
    /// # Errors
    /// The setting to change.
    pub fn validate(&self) -> Result<(), ConfigError> {
        if self.nodes.is_empty() {
            return Err(ConfigError::NoNodes);
        }
        Ok(())
    }

    /// Returns a hash of the settings that would give other events for a post that goes to another edge.
    pub(crate) fn fingerprint(&self) -> u64 {
        let ignored: BTreeSet<_> = self.ignore_addresses.iter().collect();
        let shaping =
            (&self.visitor, self.places, self.keep_params.lines(), ignored, self.other_regions.len());
        edge_id(format!("{shaping:?}").as_bytes())
    }

    /// Returns the addresses of the nodes without their scheme.
    pub(crate) fn plain_nodes(&self) -> Vec<String> {
        let plain =
            self.nodes.iter().map(|node| node.split_once("://").map_or(node.as_str(), |(_, rest)| rest));
        plain.map(|node| node.trim_end_matches('/').to_owned()).collect()
    }
}

fn budget_size(text: &str) -> Result<u64, String> {
    let bytes = values::size(text)?;
    if bytes >= 1 << 20 { Ok(bytes) } else { Err(format!("{text} is too small: give at least 1MiB")) }
}

fn body_size(text: &str) -> Result<u64, String> {
    let bytes = values::size(text)?;
    let most = MAX_BATCH_BYTES as u64;
    if (1..=most).contains(&bytes) {
        Ok(bytes)
    } else {
        Err(format!("{text} is out of range: give 1B to {}MiB", most >> 20))
    }
}

/// Invalid settings.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// Name a node.
    #[error("an edge needs a node to deliver events to")]
    NoNodes,
}
