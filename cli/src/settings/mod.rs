//! Settings of the server commands.
//!
//! Each setting is a flag, a key of the `--config` file and an environment variable, all with the same words. A flag overrides the environment, which overrides
//! the file, which overrides the default. A setting of exactly one field is a row of `NodeConfig`, `CoordinatorConfig` or `EdgeConfig`; this module has the
//! shared and the combined settings.
//!
//! Lists follow the same rule: values separated by commas, or the flag repeated; in the file, an array. A list replaces the default list.

pub(crate) mod access;
pub(crate) mod alerts;
pub(crate) mod coordinator;
pub(crate) mod edge;
#[cfg(test)]
mod examples;
pub(crate) mod file;
pub(crate) mod gossip;
pub(crate) mod history;
pub(crate) mod node;
pub(crate) mod sign_in;
pub(crate) mod sources;
#[cfg(test)]
mod tests;
pub(crate) mod values;

use crate::failure::UsageError;
use clap::builder::StringValueParser;
use std::num::{NonZeroU32, NonZeroUsize};
use std::path::PathBuf;
use std::sync::Arc;
use tidemark_history::format::cold::OldEvents;
use tidemark_model::cluster::rates::RateMultipliers;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::calendar::{SiteCalendars, Timezone, WeekStart};
use tidemark_model::data::schema::{DEFAULT_DIMENSIONS, DEFAULT_MEASURES, Schema, SchemaLists};
use tidemark_server::settings::{Flag, Flatten};
use values::MeasureList;

pub(crate) use tidemark_coordinator::config::DEFAULT_HTTP;
pub(crate) use tidemark_node::config::DEFAULT_LISTEN;

const SCHEMA: &str = "Schema (the same on all members)";
const SITES: &str = "Sites (the same on all members)";

tidemark_server::settings! {
    /// The configuration file.
    #[derive(Clone, Debug)]
    pub(crate) struct ConfigFileOption {
        /// TOML file with settings; its keys are the names of flags with underscores
        ///
        /// Flags and environment variables override it. Unknown keys are errors.
        pub(crate) config: Option<PathBuf> => Flag::path("FILE").optional().under("Program"),
    }
}

tidemark_server::settings! {
    /// Settings that must be the same on all members of a cluster.
    #[derive(Clone, Debug)]
    pub(crate) struct ClusterSettings {
        /// Number of shards of the cluster, a power of two
        ///
        /// Fixed when the cluster is created. More shards spread better over many nodes and cores. Each one costs a few kilobytes per site
        /// and bucket.
        pub(crate) shards: ShardCount = ShardCount::DEFAULT
            => Flag::new("COUNT", values::shard_count).format(|shards| shards.get().to_string()).under(SCHEMA),

        /// Your own dimensions for filters and groups, separated by commas
        ///
        /// At most 64, with the default ones. Each one that events have adds a column to the events, in memory and in the store. Other
        /// dimensions of events count as more.NAME.
        pub(crate) add_dimensions: Vec<String>
            => Flag::new("NAME", StringValueParser::new()).list().example("plan,paywall").under(SCHEMA),

        /// Your own measures: name=count(kind), or sum(value), unique(visitor), distribution(value)
        ///
        /// Separated by commas; at most 64, with the default ones. The last three accept a kind of event as a second argument:
        /// sum(engaged_ms, engage). Unique counts and distributions cost a query more memory than counts and sums.
        pub(crate) add_measures: Vec<MeasureList>
            => Flag::new("MEASURE", values::measures).repeated().example("signups=count(signup)").under(SCHEMA),

        /// Dimensions that replace the default ones
        ///
        /// The dashboard needs the default ones, and later versions have more of them. To keep them, use --add-dimensions.
        pub(crate) dimensions: Vec<String> = DEFAULT_DIMENSIONS.map(str::to_owned).to_vec()
            => Flag::new("NAME", StringValueParser::new()).list().format(|names| names.join(",")).under(SCHEMA),

        /// Measures that replace the default ones
        ///
        /// The dashboard needs the default ones, and later versions have more of them. To keep them, use --add-measures.
        pub(crate) measures: Vec<MeasureList> = vec![MeasureList(Schema::default().measures().to_vec())]
            => Flag::new("MEASURE", values::measures).repeated().format(|_| DEFAULT_MEASURES.join(", ")).under(SCHEMA),

        /// Has no effect: every value keeps its name
        pub(crate) dimension_values: Option<u32> => Flag::count().optional().with(|arg| arg.hide(true)).under(SCHEMA),

        /// Time zones of sites, as site=zone; * stands for all other sites [default: UTC]
        ///
        /// Days, weeks and months of a site follow its zone, like example.com=America/New_York. The configuration file can have a table for
        /// each site instead: [sites."example.com"] with timezone = "America/New_York" and week_start = "sunday".
        pub(crate) site_timezone: Vec<(String, Timezone)>
            => Flag::new("SITE=ZONE", values::site_timezone).list().example("example.com=America/New_York,*=UTC").under(SITES),

        /// First days of weeks, as site=day; * stands for all other sites [default: monday]
        pub(crate) site_week_start: Vec<(String, WeekStart)>
            => Flag::new("SITE=DAY", values::site_week_start).list().example("example.com=sunday").under(SITES),

        /// Form of events after --keep-raw, as site=form; * stands for all other sites [default: auto]
        ///
        /// anonymous: visitors are numbers within a day. returning: the hashes of visitors stay. auto: returning if a visitor's hash comes
        /// back after more than 28 hours, otherwise anonymous. totals: only totals by day, by URL and by each dimension.
        pub(crate) site_old_events: Vec<(String, OldEvents)>
            => Flag::new("SITE=FORM", values::site_old_events).list().example("example.com=returning").under(SITES),
    }
}

impl ClusterSettings {
    pub(crate) fn calendars(&self) -> SiteCalendars {
        SiteCalendars::new(self.site_timezone.iter().cloned(), self.site_week_start.iter().cloned())
    }

    pub(crate) fn lists(&self) -> SchemaLists {
        SchemaLists {
            dimensions: self.dimensions.clone(),
            measures: self.measures.iter().flat_map(|list| list.0.clone()).collect(),
            // The default is one list, and a file has one for each measure.
            has_written_measures: self.measures.len() > 1,
            added_dimensions: self.add_dimensions.clone(),
            added_measures: self.add_measures.iter().flat_map(|list| list.0.clone()).collect(),
        }
    }

    /// Returns the schema.
    ///
    /// # Errors
    /// If the dimensions and measures do not fit together.
    pub(crate) fn schema(&self) -> Result<Arc<Schema>, UsageError> {
        let schema = self.lists().into_schema();
        schema.map(Arc::new).map_err(|error| UsageError::new(format!("dimensions and measures: {error}")))
    }
}

tidemark_server::settings! {
    /// Sites with larger quotas.
    #[derive(Clone, Debug)]
    pub(crate) struct SiteMultiples {
        /// Sites with a multiple of these limits, like big.example=20, separated by commas
        site_times: Vec<(String, NonZeroU32)>
            => Flag::new("SITE=TIMES", values::site_times).list().example("big.example=20").under("Limits of each site"),
    }
}

impl SiteMultiples {
    fn multipliers(&self) -> RateMultipliers {
        RateMultipliers::new(self.site_times.iter().cloned())
    }
}

tidemark_server::settings! {
    /// Settings of the log.
    #[derive(Clone, Debug)]
    pub(crate) struct LogSettings {
        /// Log filter: error, warn, info, debug or trace, also per module
        ///
        /// The log goes to stderr. info,tidemark_node=debug logs more of one module. debug and trace cost speed.
        pub(crate) log: String = "info".to_owned() => Flag::new("FILTER", values::log_filter).format(String::clone).under("Program"),

        pub(crate) form: LogFormatOption => Flatten,
    }
}

tidemark_server::settings! {
    /// Settings of tracing.
    #[derive(Clone, Debug)]
    pub(crate) struct TraceSettings {
        /// Collector for trace spans (OTLP over HTTP), like http://127.0.0.1:4318 [default: none]
        ///
        /// Each query, post, batch of blocks and repair has a span, with spans of the calls to other members. Single events have none.
        pub(crate) otlp: Option<String> => Flag::new("URL", values::collector).optional().example("http://127.0.0.1:4318").under("Program"),

        /// Sampling of traces: one in this many is exported
        ///
        /// A lower number shows more and costs more. Traces that begin elsewhere are exported if their traceparent says so.
        pub(crate) otlp_one_in: NonZeroUsize = const { NonZeroUsize::new(100).unwrap() } => Flag::positive_count().under("Program"),
    }
}

tidemark_server::settings! {
    /// Format of the log.
    #[derive(Clone, Copy, Debug)]
    pub(crate) struct LogFormatOption {
        /// Log format: text, or json with one object per line
        ///
        /// An object has timestamp, level, target and fields; the message is the field message.
        pub(crate) log_format: LogFormat = LogFormat::Text => Flag::choice("FORM").under("Program"),
    }
}

/// Values of `--log-format`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum LogFormat {
    /// A line of text
    Text,
    /// A JSON object
    Json,
}
