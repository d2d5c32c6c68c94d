//! Settings and shared state of compaction, rebuild and retention.
//!
//! Owns: the store, the catalog and the clock that all three use, and unique names.
//! Does not own: the work itself (`compact`, `rebuild`, `retention`).

use crate::catalog::{Catalog, History, RefreshScope};
use crate::day::DayStart;
use crate::format::cold::OldEvents;
use crate::jobs::files::inputs::InputLoader;
use crate::jobs::files::segment_store::SegmentStore;
use crate::store::Store;
use crate::store::retry::{SplitMix64, writer_seed};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::calendar::SiteCalendars;
use tidemark_model::data::sharding::ShardCount;
use tidemark_model::data::time::Clock;
use xxhash_rust::xxh3::xxh3_64;

/// Maximum number of attempts at a day. Another writer may replace the day during each.
pub(crate) const MAX_ATTEMPTS: u32 = 8;

/// Settings of a compactor.
#[derive(Clone, Debug)]
pub struct CompactorSettings {
    /// Shard count of the cluster.
    pub shards: ShardCount,
    /// Maximum number of distinct values per site, dimension and bucket.
    pub dimension_values: u32,
    /// Member that writes.
    pub writer: NodeId,
    /// Seed for unique names and for jitter. Each process needs its own.
    pub seed: u64,
    /// Approximate number of rows in memory at once. More makes fewer and larger segments, and takes about 200 bytes per
    /// row.
    pub rows_at_once: u64,
    /// Maximum number of rows in a row group. Fewer let a reader of one site read less; more compress better.
    pub group_rows: usize,
    /// Objects read at once.
    pub parallel: usize,
    /// Time zones of sites, which divide new days.
    pub calendars: SiteCalendars,
    /// Form of events in months, by site; `*` stands for all other sites.
    pub old_events: BTreeMap<String, OldEvents>,
    /// True while releases up to 0.4.0 must be able to read new files.
    pub may_go_back: bool,
}

impl CompactorSettings {
    /// Returns settings for 4 million rows in memory, 65,536 rows in a row group, and 8 objects read at once.
    pub fn new(shards: ShardCount, dimension_values: u32, writer: NodeId, seed: u64) -> Self {
        Self {
            shards,
            dimension_values,
            writer,
            seed,
            rows_at_once: 4_000_000,
            group_rows: 65_536,
            parallel: 8,
            calendars: SiteCalendars::default(),
            old_events: BTreeMap::new(),
            may_go_back: false,
        }
    }
}

/// Replaces commits by compaction, rebuild and retention. Any number of compactors may work at once, on any members.
pub struct Compactor {
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) settings: CompactorSettings,
    pub(crate) loader: InputLoader,
    pub(crate) clock: Arc<dyn Clock>,
    random: Mutex<SplitMix64>,
}

impl Compactor {
    /// Creates a compactor for `store` and its catalog.
    pub fn new(
        store: Store,
        catalog: Arc<Catalog>,
        settings: CompactorSettings,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let segment_store = SegmentStore::new(store, settings.shards, settings.seed);
        let limit = settings.dimension_values;
        let parallel = settings.parallel.max(1);
        // A member may start again with the same seed. The time keeps names unique.
        let seed =
            writer_seed(settings.seed, &settings.writer) ^ xxh3_64(&clock.now().as_unix_ms().to_le_bytes());
        let random = Mutex::new(SplitMix64::new(seed));
        Self { catalog, loader: InputLoader { segment_store, limit, parallel }, settings, clock, random }
    }

    /// Returns a random number for a unique name.
    pub(crate) fn attempt(&self) -> u64 {
        self.random.lock().unwrap_or_else(PoisonError::into_inner).next()
    }

    /// Returns whether another writer has replaced the day since `then`.
    pub(crate) async fn is_outdated(&self, then: &History, day: DayStart) -> bool {
        let number = |history: &History| Some(history.day(day)?.replacement()?.number);
        self.catalog.refresh(RefreshScope::Days(&[day])).await.is_ok()
            && number(then) != number(&self.catalog.current())
    }
}

impl std::fmt::Debug for Compactor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Compactor").field("settings", &self.settings).finish_non_exhaustive()
    }
}
