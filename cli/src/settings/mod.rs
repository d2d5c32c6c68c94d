//! Settings of the server commands.
//!
//! Owns: the settings of every server command, and the rule that each one is a flag, a key of the `--config` file and an environment
//! variable with the same words. A flag overrides the environment, which overrides the file, which overrides the default.
//! Does not own: the effects of settings (`tidemark_node`, `tidemark_coordinator`, `tidemark_edge`).
//!
//! Lists follow the same rule: values separated by commas, or the flag repeated; in the file, an array. A list replaces the default list.

pub(crate) mod access;
pub(crate) mod alerts;
pub(crate) mod coordinator;
pub(crate) mod edge;
pub(crate) mod file;
pub(crate) mod gossip;
pub(crate) mod history;
pub(crate) mod node;
pub(crate) mod quotas;
pub(crate) mod sources;
#[cfg(test)]
mod tests;
pub(crate) mod values;

use crate::failure::UsageError;
use clap::Args;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use tidemark_history::cold::OldEvents;
use tidemark_model::data::calendar::{SiteCalendars, Timezone, WeekStart};
use tidemark_model::data::cardinality;
use tidemark_model::data::schema::{DEFAULT_DIMENSIONS, DEFAULT_MEASURES, Schema};
use tidemark_model::data::sharding::ShardCount;
use values::MeasureList;

pub(crate) const DEFAULT_HTTP: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 8100);
pub(crate) const DEFAULT_LISTEN: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 7100);

/// The configuration file.
#[derive(Clone, Debug, Args)]
pub(crate) struct ConfigFileOption {
    /// TOML file with settings; its keys are the names of flags with underscores
    ///
    /// Flags and environment variables override it. Unknown keys are errors.
    #[arg(long, value_name = "FILE", help_heading = "Program")]
    pub(crate) config: Option<PathBuf>,
}

/// Settings that must be the same on all members of a cluster.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Schema (the same on all members)")]
pub(crate) struct ClusterSettings {
    /// Number of shards of the cluster, a power of two
    ///
    /// Fixed when the cluster is created. More shards spread better over many nodes and cores. Each one costs a few kilobytes per site and
    /// bucket.
    #[arg(
        long,
        value_name = "COUNT",
        value_parser = values::shard_count,
        default_value = ShardCount::DEFAULT.get().to_string()
    )]
    pub(crate) shards: ShardCount,

    /// Dimensions for filters and groups, separated by commas
    ///
    /// At most 32. Each dimension multiplies the rows of the same events, in memory and in every scan. Other dimensions of events are
    /// ignored.
    #[arg(long, value_name = "NAME", value_delimiter = ',', default_value = DEFAULT_DIMENSIONS.join(","))]
    pub(crate) dimensions: Vec<String>,

    /// Measures: name=count(kind), name=sum(value), name=unique(visitor), name=distribution(value)
    ///
    /// Separated by commas; at most 64. The last three accept a kind of event as a second argument: sum(engaged_ms, engage). Counts and
    /// sums take 8 bytes per row, unique counts and distributions up to a few kilobytes per row.
    #[arg(
        long,
        value_name = "MEASURE",
        value_parser = values::measures,
        default_value = DEFAULT_MEASURES.join(", ")
    )]
    pub(crate) measures: Vec<MeasureList>,

    /// Distinct values per site, dimension and bucket; further ones are counted as (other)
    ///
    /// A higher limit keeps more rare values. A lower one limits the memory that a site can take, and the cost of agreeing on the values to
    /// keep.
    #[arg(
        long,
        value_name = "COUNT",
        value_parser = clap::value_parser!(u32).range(1..),
        default_value = cardinality::DEFAULT_LIMIT.to_string()
    )]
    pub(crate) dimension_values: u32,

    /// Time zones of sites, as site=zone; * stands for all other sites [default: UTC]
    ///
    /// Days, weeks and months of a site follow its zone, like example.com=America/New_York. The configuration file can have a table for each
    /// site instead: [sites."example.com"] with timezone = "America/New_York" and week_start = "sunday".
    #[arg(
        long,
        value_name = "SITE=ZONE",
        value_parser = values::site_timezone,
        value_delimiter = ',',
        help_heading = "Sites (the same on all members)"
    )]
    pub(crate) site_timezone: Vec<(String, Timezone)>,

    /// First days of weeks, as site=day; * stands for all other sites [default: monday]
    #[arg(
        long,
        value_name = "SITE=DAY",
        value_parser = values::site_week_start,
        value_delimiter = ',',
        help_heading = "Sites (the same on all members)"
    )]
    pub(crate) site_week_start: Vec<(String, WeekStart)>,

    /// Form of events after --keep-raw, as site=form; * stands for all other sites [default: auto]
    ///
    /// anonymous: visitors are numbers within a day. returning: the hashes of visitors stay. auto: returning if a visitor's hash comes back
    /// after more than 28 hours, otherwise anonymous. totals: only totals by day, by URL and by each dimension.
    #[arg(
        long,
        value_name = "SITE=FORM",
        value_parser = values::site_old_events,
        value_delimiter = ',',
        help_heading = "Sites (the same on all members)"
    )]
    pub(crate) site_old_events: Vec<(String, OldEvents)>,
}

impl ClusterSettings {
    pub(crate) fn calendars(&self) -> SiteCalendars {
        SiteCalendars::new(self.site_timezone.iter().cloned(), self.site_week_start.iter().cloned())
    }

    /// Returns the schema.
    ///
    /// # Errors
    /// If the dimensions and measures do not fit together.
    pub(crate) fn schema(&self) -> Result<Arc<Schema>, UsageError> {
        let measures = self.measures.iter().flat_map(|MeasureList(measures)| measures.iter().cloned());
        let schema = Schema::new(self.dimensions.clone(), measures.collect());
        schema.map(Arc::new).map_err(|error| UsageError::new(format!("dimensions and measures: {error}")))
    }
}

/// Settings of the log.
#[derive(Clone, Debug, Args)]
pub(crate) struct LogSettings {
    /// Log filter: error, warn, info, debug or trace, also per module
    ///
    /// The log goes to stderr. info,tidemark_node=debug logs more of one module. Levels above info cost speed.
    #[arg(
        long,
        value_name = "FILTER",
        value_parser = values::log_filter,
        default_value = "info",
        help_heading = "Program"
    )]
    pub(crate) log: String,

    #[command(flatten)]
    pub(crate) form: LogFormatOption,
}

/// Settings of tracing.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Program")]
pub(crate) struct TraceSettings {
    /// Collector for trace spans (OTLP over HTTP), like http://127.0.0.1:4318 [default: none]
    ///
    /// Each query, post, batch of blocks and repair has a span, with spans of the calls to other members. Single events have none.
    #[arg(long, value_name = "URL", value_parser = values::collector)]
    pub(crate) otlp: Option<String>,

    /// Sampling of traces: one in this many is exported
    ///
    /// A lower number shows more and costs more. Traces that begin elsewhere are exported if their traceparent says so.
    #[arg(long, value_name = "COUNT", default_value_t = ONE_TRACE_IN)]
    pub(crate) otlp_one_in: NonZeroUsize,
}

/// Default sampling of traces.
const ONE_TRACE_IN: NonZeroUsize = NonZeroUsize::MIN.saturating_add(99);

/// Format of the log.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct LogFormatOption {
    /// Log format: text, or json with one object per line
    ///
    /// An object has timestamp, level, target and fields; the message is the field message.
    #[arg(long, value_name = "FORM", value_enum, default_value_t = LogFormat::Text, help_heading = "Program")]
    pub(crate) log_format: LogFormat,
}

/// Values of `--log-format`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum LogFormat {
    /// A line of text
    Text,
    /// A JSON object
    Json,
}
