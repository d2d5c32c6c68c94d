//! Commands on history: `rebuild`, `verify`, `receipt`, `retain`, `forget`, `segments`, `tables`, `backup`, `restore` and `move`.
//!
//! All but `receipt` read the store directly, and need no running node.

pub(crate) mod forget;
pub(crate) mod owner;
pub(crate) mod rebuild;
pub(crate) mod receipt;
pub(crate) mod retain;
pub(crate) mod segments;
pub(crate) mod tables;
pub(crate) mod transfer;
pub(crate) mod verify;

use crate::failure::UsageError;
use crate::output;
use crate::process::random;
use crate::settings::history::StoreSettings;
use crate::settings::values::{self, MeasureList};
use crate::settings::{ClusterSettings, ConfigFileOption};
use clap::Args;
use std::collections::BTreeSet;
use std::sync::Arc;
use tidemark_history::catalog::known_records::KnownRecords;
use tidemark_history::catalog::{Catalog, CatalogSettings};
use tidemark_history::convert;
use tidemark_history::jobs::{JobContext, JobSettings};
use tidemark_history::rules::StoreRules;
use tidemark_history::store::Store;
use tidemark_history::store::known_store::read_known_store;
use tidemark_history::store::probe::{check_cluster, store_facts, stored_shards};
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::calendar::SiteCalendars;
use tidemark_model::data::time::{BucketStart, Clock as _, EventTime};
use tidemark_node::clock::SystemClock;

/// A range of five-minute buckets.
#[derive(Clone, Debug, Args)]
pub(crate) struct BucketRange {
    /// Start, like -2d, yesterday, 2026-12-21 (days of UTC) or RFC 3339; rounded down to 5 minutes
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, required_unless_present = "since")]
    from: Option<String>,

    /// Time range until now: a length like 2h or 7d, or a start like 2026-12-21 or today
    #[arg(long, value_name = "LENGTH", value_parser = values::since, conflicts_with_all = ["from", "to"])]
    since: Option<String>,

    /// End of the range (exclusive), in the same formats; rounded up to 5 minutes
    #[arg(long, value_name = "TIME", default_value = "now", allow_hyphen_values = true)]
    to: String,
}

impl BucketRange {
    /// Returns the first bucket of the range, and the first one after it.
    ///
    /// # Errors
    /// If a time is malformed, or the range is empty.
    pub(crate) fn buckets(&self) -> Result<(BucketStart, BucketStart), UsageError> {
        let now = SystemClock.now();
        let parse_time = |flag: &str, text: &str| {
            EventTime::parse(text, now).map_err(|error| UsageError::new(format!("{flag}: {error}")))
        };
        let from =
            parse_time("--from", self.since.as_ref().or(self.from.as_ref()).map_or("", String::as_str))?;
        let to = parse_time("--to", &self.to)?;
        let last = BucketStart::containing(to);
        let to = if last.time() < to { last.next() } else { last };
        let from = BucketStart::containing(from);
        if from >= to {
            return Err(UsageError::new("the range is empty: --from must be before --to".to_owned()));
        }
        Ok((from, to))
    }
}

/// Settings of the cluster's nodes that maintenance commands need. The store and a node's configuration file have them.
#[derive(Clone, Debug, Args)]
pub(crate) struct MaintenanceOptions {
    #[command(flatten)]
    pub(crate) sources: ConfigFileOption,

    #[command(flatten)]
    pub(crate) store: StoreSettings,

    #[command(flatten)]
    pub(crate) cluster: ClusterSettings,

    #[arg(skip)]
    pub(crate) given: GivenSettings,
}

/// Names of the settings that a flag, a variable or the configuration file has given.
pub(crate) type GivenSettings = BTreeSet<String>;

/// Open store, with the rules that a command applies to it.
struct Maintenance {
    store: Store,
    catalog: Arc<Catalog>,
    shards: ShardCount,
    /// Rules of the store, except for given settings.
    rules: StoreRules,
    /// Rules that nodes have recorded, if any have.
    recorded: Option<StoreRules>,
    /// Time zones of the rules, and of the sites that owners have added.
    calendars: SiteCalendars,
}

impl MaintenanceOptions {
    /// Opens the store. Each setting that is not given comes from the store.
    async fn open(&self) -> anyhow::Result<Maintenance> {
        let cluster = &self.cluster;
        let is_given = |name: &str| self.given.contains(name);
        let (store, catalog, shards) =
            open(&self.store, is_given("shards").then_some(cluster.shards)).await?;
        let recorded = StoreRules::read_current(&store).await?;
        let mut rules = match recorded.clone() {
            Some(rules) => rules,
            None => {
                convert::with_stored_forms(StoreRules::default(), &store, &catalog.current(), shards).await
            }
        };
        let mut schema_settings = cluster.clone();
        if !is_given("dimensions") {
            schema_settings.dimensions = rules.schema.dimensions().to_vec();
        }
        if !is_given("measures") {
            schema_settings.measures = vec![MeasureList(rules.schema.measures().to_vec())];
        }
        let mut schema = schema_settings.schema()?;
        if recorded.is_some() && schema == rules.schema {
            // The lists alone do not tell who has chosen a name.
            schema =
                Arc::new(Arc::unwrap_or_clone(schema).with_latest_defaults(&rules.schema.latest_defaults()));
        }
        rules.schema = schema;
        let displaced = schema_settings.lists().displaced(&rules.schema).join(", ");
        if !displaced.is_empty() {
            output::note(&format!("warning: the schema is full, and these defaults gave way: {displaced}"));
        }
        // These lists are empty by default. The tables of sites in a configuration file fill them under another name.
        if is_given("site_timezone") || !cluster.site_timezone.is_empty() {
            rules.calendars = cluster.calendars();
        }
        if is_given("site_old_events") || !cluster.site_old_events.is_empty() {
            rules.old_events = cluster.site_old_events.iter().cloned().collect();
        }
        let calendars = tidemark_history::settings::read(&store).await?.calendars(&rules.calendars);
        Ok(Maintenance { store, catalog, shards, rules, recorded, calendars })
    }
}

impl Maintenance {
    fn job_settings(&self, writer: &str) -> anyhow::Result<JobSettings> {
        let settings =
            JobSettings::new(self.shards, NodeId::new(writer)?, random::seed()?).with_rules(&self.rules);
        Ok(JobSettings { calendars: self.calendars.clone(), ..settings })
    }

    /// Converts the days whose files the command cannot read.
    async fn convert_old_files(&self, context: &JobContext) -> anyhow::Result<()> {
        let always = EventTime::EPOCH..EventTime::from_unix_ms(i64::MAX);
        Ok(convert::for_command(context, always, &self.rules, false).await?)
    }

    fn job_context(&self, writer: &str) -> anyhow::Result<JobContext> {
        let settings = self.job_settings(writer)?;
        Ok(JobContext::new(self.store.clone(), Arc::clone(&self.catalog), settings, Arc::new(SystemClock)))
    }
}

/// Opens the store of a cluster, and reads what is committed. Returns its number of shards as well, which must be the expected one.
async fn open(
    settings: &StoreSettings,
    expected: Option<ShardCount>,
) -> anyhow::Result<(Store, Arc<Catalog>, ShardCount)> {
    let location = settings.location();
    let store = Store::attach(&location)?;
    let shards = match expected {
        Some(shards) => shards,
        None => stored_shards(&store).await?.unwrap_or(ShardCount::DEFAULT),
    };
    if !check_cluster(&store, shards).await? {
        anyhow::bail!(
            "there is no history in {location}: give its location with --store or --data, or mount it"
        );
    }
    let identity = store.identity().await?;
    if identity.is_none() {
        transfer::retrying(store.clone())?.check_open().await?;
    }
    let facts = store_facts(&store).await?;
    let known_records = identity.map(|identity| KnownRecords::read(&settings.data, facts.timeline(identity)));
    let known_records = known_records.transpose().unwrap_or_else(|error| {
        output::note(&format!("warning: the newest commits are not checked: {error}"));
        None
    });
    if let Some(known_store) =
        read_known_store(&settings.data)?.filter(|known_store| Some(known_store.identity) != identity)
    {
        let data = settings.data.display();
        if known_store.location == location.to_string() {
            let expected = known_store.identity;
            anyhow::bail!(
                "{location} is not the store {expected} that the node of {data} writes to: is it mounted?"
            );
        }
        output::note(&format!(
            "warning: {location} is not the store of the node with the folder {data}, which is {}",
            known_store.location
        ));
    }
    if let Some(identity) = identity {
        store.pin(identity);
    }
    let catalog = Catalog::load(store.clone(), CatalogSettings::new(random::seed()?)).await?;
    catalog.expect(&known_records.unwrap_or_default());
    Ok((store, Arc::new(catalog), shards))
}
