//! Context of the jobs on days.
//!
//! A job is a function in a module of its own.

use crate::catalog::Catalog;
use crate::format::cold::OldEvents;
use crate::jobs::files::inputs::InputLoader;
use crate::jobs::files::segment_store::SegmentStore;
use crate::rules::StoreRules;
use crate::store::Store;
use crate::store::retry::{SplitMix64, writer_seed};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::calendar::SiteCalendars;
use tidemark_model::data::time::Clock;
use xxhash_rust::xxh3::xxh3_64;

/// Settings that all jobs share.
#[derive(Clone, Debug)]
pub struct JobSettings {
    /// Shard count of the cluster.
    pub shards: ShardCount,
    /// Member that writes.
    pub writer: NodeId,
    /// Seed for unique names and for jitter. Each process needs its own.
    pub seed: u64,
    /// Approximate number of rows in memory at once. More makes fewer and larger segments, and takes about 200 bytes per
    /// row.
    pub rows_at_once: u64,
    /// Most events that the [merge](super::merge) has in memory, which is also the size of a day's parts.
    pub merged_events: u64,
    /// Maximum number of rows in a row group. Fewer let a reader of one site read less; more compress better.
    pub group_rows: usize,
    /// Objects read at once.
    pub parallel: usize,
    /// Time zones of sites, which divide new days.
    pub calendars: SiteCalendars,
    /// Form of events in months, by site; `*` stands for all other sites.
    pub old_events: BTreeMap<String, OldEvents>,
}

impl JobSettings {
    /// A query reads a part on one core, so larger ones would be slower.
    pub const MAX_MERGED_EVENTS: u64 = 4_000_000;

    /// Returns settings for 4 million rows in memory, 65,536 rows in a row group, and 8 objects read at once.
    pub fn new(shards: ShardCount, writer: NodeId, seed: u64) -> Self {
        Self {
            shards,
            writer,
            seed,
            rows_at_once: 4_000_000,
            merged_events: Self::MAX_MERGED_EVENTS,
            group_rows: 65_536,
            parallel: 8,
            calendars: SiteCalendars::default(),
            old_events: BTreeMap::new(),
        }
    }

    /// Returns these settings with the time zones and the forms of months that a store's rules have.
    #[must_use]
    pub fn with_rules(self, rules: &StoreRules) -> Self {
        Self { calendars: rules.calendars.clone(), old_events: rules.old_events.clone(), ..self }
    }
}

/// First argument of each job on days. Any number of jobs may work at once, with one context or on several members.
pub struct JobContext {
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) settings: JobSettings,
    pub(crate) loader: InputLoader,
    pub(crate) clock: Arc<dyn Clock>,
    random: Mutex<SplitMix64>,
}

impl JobContext {
    /// Creates a context for `store` and its catalog.
    pub fn new(store: Store, catalog: Arc<Catalog>, settings: JobSettings, clock: Arc<dyn Clock>) -> Self {
        let segment_store = SegmentStore::new(store, settings.shards, settings.seed);
        let parallel = settings.parallel.max(1);
        // A member may start again with the same seed. The time keeps names unique.
        let seed =
            writer_seed(settings.seed, &settings.writer) ^ xxh3_64(&clock.now().as_unix_ms().to_le_bytes());
        let random = Mutex::new(SplitMix64::new(seed));
        Self { catalog, loader: InputLoader { segment_store, parallel }, settings, clock, random }
    }

    /// Writes rows to another store, so that read access to the history is enough. Such a context must only export rows.
    #[must_use]
    pub fn exporting_to(mut self, output: Store) -> Self {
        self.loader.segment_store.output = output;
        self
    }

    pub(crate) const fn segments(&self) -> &SegmentStore {
        &self.loader.segment_store
    }

    /// Returns a random number for a unique name.
    pub(crate) fn attempt(&self) -> u64 {
        self.random.lock().next()
    }
}

impl std::fmt::Debug for JobContext {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JobContext").field("settings", &self.settings).finish_non_exhaustive()
    }
}
