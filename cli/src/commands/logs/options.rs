//! Flags of all commands that read access logs.

use crate::connection::NodeOptions;
use crate::failure::UsageError;
use crate::settings::sources::SourceSettings;
use crate::settings::values;
use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use tidemark_edge::PlaceDatabase;
use tidemark_logs::log::{Countries, Definition, LogFormat, ParseOptions};
use tidemark_model::data::calendar::Timezone;

/// Options that `tidemark import` and `tidemark replay` share.
#[derive(Clone, Debug, Args)]
pub(super) struct LogOptions {
    /// Log files, plain or compressed (gzip, zstd, bzip2, xz), in this order; - is standard input
    #[arg(required = true, value_name = "FILE")]
    pub(super) files: Vec<PathBuf>,

    /// Site of the logs
    #[arg(long, value_name = "SITE", value_parser = values::site_spelling)]
    pub(super) site: String,

    #[command(flatten)]
    pub(super) node: NodeOptions,

    /// Line format; auto detects those of common servers, bitly is JSON of clicks
    #[arg(
        long,
        value_name = "FORMAT",
        default_value = LogFormat::Auto.name(),
        value_parser = PossibleValuesParser::new([LogFormat::Auto, LogFormat::Combined, LogFormat::Bitly].map(LogFormat::name))
            .try_map(|name| name.parse::<LogFormat>())
    )]
    pub(super) format: LogFormat,

    /// Line format from the server's configuration: nginx's log_format or Apache's LogFormat
    #[arg(long, value_name = "DEFINITION", value_parser = definition)]
    pub(super) log_format: Option<String>,

    /// Header with the client's address, for a server behind a proxy, like x-forwarded-for
    #[arg(long, value_name = "HEADER")]
    pub(super) client: Option<String>,

    /// Host whose lines count for the site, like shop.example; may be repeated
    ///
    /// *.example.com stands for all hosts below a domain, and * for every host. Without this flag, lines of other hosts are left out if the log has lines of the site's own host, with or without www.
    #[arg(long = "host", value_name = "HOST")]
    pub(super) hosts: Vec<String>,

    /// Time zone of the server, like Europe/Berlin, for logs whose times have none [default: UTC]
    #[arg(long, value_name = "ZONE")]
    pub(super) timezone: Option<Timezone>,

    /// Keep the query string of URLs; without this flag, /list?page=2 counts as /list
    ///
    /// Analytics parameters like utm_source and gclid are removed in any case.
    #[arg(long)]
    pub(super) keep_query: bool,

    /// Secret key for hashing visitors [default: the site's key in the store; for replay, one that this machine keeps]
    ///
    /// Use the same key on all machines whose logs have the same visitors. With the key of edges that have --visitor fixed, a visitor is
    /// the same in logs and in browsers.
    #[arg(long, value_name = "KEY", env = "TIDEMARK_VISITOR_KEY", hide_env_values = true)]
    pub(super) visitor_key: Option<String>,

    /// Folder for the key and for hashes of imported lines [default: ~/.local/state/tidemark]
    #[arg(long, value_name = "FOLDER", env = "TIDEMARK_STATE")]
    pub(super) state: Option<PathBuf>,

    #[command(flatten)]
    pub(super) sources: SourceSettings,

    /// Database of countries in MaxMind's format (.mmdb), or none [default: built-in countries, as at an edge]
    #[arg(long, value_name = "FILE")]
    pub(super) geo: Option<PathBuf>,

    /// Print the report of each log as one line of JSON
    #[arg(long)]
    pub(super) json: bool,
}

impl LogOptions {
    /// Returns the options for reading lines.
    ///
    /// # Errors
    /// If the table of sources or of countries cannot be read.
    pub(super) fn parse_options(&self) -> Result<ParseOptions, UsageError> {
        let database = match &self.geo {
            None => PlaceDatabase::built_in(),
            Some(file) if file.as_os_str() == "none" => None,
            Some(file) => {
                Some(PlaceDatabase::open(file).map_err(|error| UsageError::new(format!("--geo {error}")))?)
            }
        };
        Ok(ParseOptions {
            countries: database.map(|database| Arc::new(EdgeCountries(database)) as Arc<dyn Countries>),
            keep_query: self.keep_query,
            client: self.client.clone(),
            definition: self.log_format.clone(),
            hosts: self.hosts.clone(),
            timezone: self.timezone.clone(),
            sources: self.sources.load()?,
            ..ParseOptions::new(self.format, self.site.clone())
        })
    }
}

#[derive(Debug)]
struct EdgeCountries(PlaceDatabase);

impl Countries for EdgeCountries {
    fn country(&self, address: IpAddr) -> Option<String> {
        self.0.country(address)
    }
}

fn definition(text: &str) -> Result<String, String> {
    Definition::new(text, None).map(|_| text.to_owned()).map_err(|error| error.to_string())
}
