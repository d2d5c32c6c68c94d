//! Options of parsers, and the hash of a visitor, which depends on them.

use super::client::Client;
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;
use std::sync::Arc;
use tidemark_model::data::calendar::Timezone;
use tidemark_model::data::web::enrich::Sources;
use tidemark_model::data::web::visitor::{self, Salt};
use xxhash_rust::xxh3::Xxh3;

/// Format of a log's lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum LogFormat {
    /// Combined Log Format of Apache and nginx, also without referrer and user agent ("common"), and with more fields after the user agent.
    Combined,
    /// Newline-delimited JSON clicks, as bitly published them for 1.USA.gov.
    Bitly,
    /// Detected for each line, among the server formats that [`LineParser`](super::LineParser) knows.
    Auto,
}

impl LogFormat {
    /// Returns the format's name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Combined => "combined",
            Self::Bitly => "bitly",
            Self::Auto => "auto",
        }
    }
}

impl fmt::Display for LogFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for LogFormat {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        match name {
            "combined" => Ok(Self::Combined),
            "bitly" => Ok(Self::Bitly),
            "auto" => Ok(Self::Auto),
            _ => Err(format!("unknown log format {name:?}: use \"auto\", \"combined\" or \"bitly\"")),
        }
    }
}

/// Table of the countries of addresses.
pub trait Countries: fmt::Debug + Send + Sync {
    /// Returns the code of an address's country, like `DE`.
    fn country(&self, address: IpAddr) -> Option<String>;
}

/// Options of a parser.
#[derive(Clone, Debug)]
pub struct ParseOptions {
    /// Format of the lines.
    pub format: LogFormat,
    /// Site that the events count for. Referrers from it, with or without `www.`, are `internal`.
    pub site: String,
    /// Keeps the part of a URL after its first `?`.
    ///
    /// If kept, `/list?page=2` is a page of its own, and so is every value of a tracking parameter. If dropped, all of them are `/list`.
    /// Campaign parameters become dimensions either way.
    pub keep_query: bool,
    /// Header with the client's address, such as `x-forwarded-for`. Without it, that header counts for connections from private networks.
    pub client: Option<String>,
    /// Format as the server's configuration defines it. Takes precedence over `format`. Only [`LineParser`](super::LineParser) reads it.
    pub definition: Option<String>,
    /// Hosts whose lines count for the site; see [`LogHosts`](super::LogHosts). Without any, those of the site itself.
    pub hosts: Vec<String>,
    /// Time zone of times without one. Without it, they are in UTC.
    pub timezone: Option<Timezone>,
    /// Secret key for hashing visitors. Without it, an address can be recovered from its hash by trying all addresses.
    pub salt: Option<Salt>,
    /// Names and channels of sources.
    pub sources: Sources,
    /// Countries of clients. Without them, requests have none.
    pub countries: Option<Arc<dyn Countries>>,
}

impl ParseOptions {
    /// Returns options for a log of `site` in `format`, with query strings dropped.
    pub fn new(format: LogFormat, site: impl Into<String>) -> Self {
        Self {
            format,
            site: site.into(),
            keep_query: false,
            client: None,
            definition: None,
            hosts: Vec::new(),
            timezone: None,
            salt: None,
            sources: Sources::default(),
            countries: None,
        }
    }

    pub(super) fn country(&self, client: Client<'_>) -> Option<String> {
        let Client::Address(address) = client else { return None };
        self.countries.as_ref()?.country(address)
    }

    /// Returns the hash of a visitor: of the client's address or host name, and its user agent.
    pub(super) fn visitor(&self, client: Client<'_>, agent: &[u8]) -> u64 {
        if let Some(salt) = &self.salt {
            return match client {
                Client::Address(address) => visitor::visitor_hash(salt, &self.site, address, agent),
                Client::Host(host) => visitor::visitor_hash_by_host(salt, &self.site, host, agent),
            };
        }
        let mut hasher = Xxh3::new();
        match client {
            Client::Address(IpAddr::V4(address)) => hasher.update(address.to_string().as_bytes()),
            Client::Address(address) => hasher.update(&visitor::client_number(address).to_be_bytes()),
            Client::Host(host) => hasher.update(host),
        }
        // No client contains a zero byte as text, so different pairs have different input.
        hasher.update(&[0]);
        hasher.update(agent);
        visitor_hash(&hasher)
    }
}

/// Returns a visitor's hash. 0 stands for an unknown visitor, so 1 replaces it.
pub(super) fn visitor_hash(hasher: &Xxh3) -> u64 {
    hasher.digest().max(1)
}
