//! Commands on history: `rebuild`, `verify`, `receipt`, `retain`, `forget`, `segments`, `tables`, `backup`, `restore` and `move`.
//!
//! Owns: their range and their store, and other options that several of them share.
//! Does not own: the work itself (`tidemark_history`, and the nodes for receipts).
//!
//! All but `receipt` read the store directly, and need no running node.

pub(crate) mod forget;
pub(crate) mod rebuild;
pub(crate) mod receipt;
pub(crate) mod retain;
pub(crate) mod segments;
pub(crate) mod tables;
pub(crate) mod transfer;
pub(crate) mod verify;

use crate::failure::UsageError;
use crate::output;
use crate::random;
use crate::settings::history::StoreSettings;
use crate::settings::values;
use crate::settings::{ClusterSettings, ConfigFileOption};
use clap::Args;
use std::sync::Arc;
use tidemark_history::catalog::{Catalog, CatalogSettings};
use tidemark_history::compact::CompactorSettings;
use tidemark_history::known_records::KnownRecords;
use tidemark_history::known_store::read_known_store;
use tidemark_history::probe::{check_cluster, store_facts};
use tidemark_history::store::Store;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::sharding::ShardCount;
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
    #[arg(long, alias = "to-time", value_name = "TIME", default_value = "now", allow_hyphen_values = true)]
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

/// Settings of the cluster's nodes that maintenance commands need. A node's configuration file has them.
#[derive(Clone, Debug, Args)]
pub(crate) struct MaintenanceOptions {
    #[command(flatten)]
    pub(crate) sources: ConfigFileOption,

    #[command(flatten)]
    pub(crate) store: StoreSettings,

    #[command(flatten)]
    pub(crate) cluster: ClusterSettings,
}

impl MaintenanceOptions {
    fn compactor_settings(&self, writer: &str) -> anyhow::Result<CompactorSettings> {
        let writer = NodeId::new(writer)?;
        let shards = self.cluster.shards;
        let limit = self.cluster.dimension_values;
        let settings = CompactorSettings::new(shards, limit, writer, random::seed()?);
        let old_events = self.cluster.site_old_events.iter().cloned().collect();
        Ok(CompactorSettings { calendars: self.cluster.calendars(), old_events, ..settings })
    }
}

/// Opens the store of a cluster with this number of shards, and reads what is committed.
async fn open(settings: &StoreSettings, shards: ShardCount) -> anyhow::Result<(Store, Arc<Catalog>)> {
    let location = settings.location();
    let store = Store::attach(&location)?;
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
    Ok((store, Arc::new(catalog)))
}
