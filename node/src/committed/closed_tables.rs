//! Committed buckets in memory.
//!
//! Invariant: commits cover every block of a table, and no block is in two tables.

use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_history::reader::ShardSet;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_model::data::frames::frame::{ClosedTable, Frame};
use tidemark_model::data::time::BucketStart;

/// Largest number of events that one merge copies. A larger bucket stays in several tables, so that a merge takes at most about 100 MB.
const MAX_MERGED_EVENTS: usize = 1 << 20;
/// Number of events from which a table is merged even alone, which sorts and packs it.
const MIN_LONE_EVENTS: usize = 1 << 16;

/// Tables by bucket. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClosedTables(BTreeMap<BucketStart, Arc<BucketTables>>);

#[derive(Clone, Debug, Default)]
pub(crate) struct BucketTables {
    tables: Vec<Arc<SizedTable>>,
    /// Blocks of the events, by shard.
    blocks: BTreeMap<ShardId, Coverage>,
    /// Shards of which the tables have all committed blocks.
    complete: ShardSet,
}

/// Table with the properties that each query and each measurement needs.
#[derive(Debug)]
pub(crate) struct SizedTable {
    pub(crate) table: ClosedTable,
    shards: ShardSet,
    bytes: u64,
    is_merged: bool,
}

impl SizedTable {
    fn new(table: ClosedTable) -> Self {
        Self { shards: table.shards().collect(), bytes: table.heap_bytes() as u64, is_merged: false, table }
    }

    /// Wraps the result of a merge.
    pub(crate) fn merged(table: ClosedTable) -> Arc<Self> {
        Arc::new(Self { is_merged: true, ..Self::new(table) })
    }

    fn events(&self) -> usize {
        self.table.rows().row_count()
    }
}

impl ClosedTables {
    pub(crate) fn of(&self, start: BucketStart) -> Option<&BucketTables> {
        self.0.get(&start).map(Arc::as_ref)
    }

    /// Returns all tables, the oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (BucketStart, &BucketTables)> {
        self.0.iter().map(|(&start, tables)| (start, tables.as_ref()))
    }

    /// Returns the blocks of a shard in the tables of a bucket.
    pub(crate) fn blocks_of(&self, start: BucketStart, shard: ShardId) -> Option<&Coverage> {
        self.of(start)?.blocks.get(&shard)
    }

    /// Adds a bucket that has left its shard. It answers after [`update_complete`](Self::update_complete).
    pub(crate) fn add(&mut self, shard: ShardId, bucket: Arc<Frame>) {
        let of_bucket = Arc::make_mut(self.0.entry(bucket.start()).or_default());
        let blocks = of_bucket.blocks.entry(shard).or_default();
        assert!(blocks.is_disjoint(bucket.coverage()), "a block is handed over once");
        blocks.merge(bucket.coverage());
        of_bucket.tables.push(Arc::new(SizedTable::new(ClosedTable::of_shard(shard, bucket))));
    }

    /// Determines the shards for which the tables of a bucket answer. `has_all` checks the blocks of a shard against its commits.
    pub(crate) fn update_complete(
        &mut self,
        start: BucketStart,
        has_all: impl Fn(ShardId, &Coverage) -> bool,
    ) {
        let Some(of_bucket) = self.0.get_mut(&start).map(Arc::make_mut) else { return };
        let complete = of_bucket.blocks.iter().filter(|(shard, blocks)| has_all(**shard, blocks));
        of_bucket.complete = complete.map(|(&shard, _)| shard).collect();
    }

    /// Removes the tables of buckets before `first`. Returns these buckets.
    pub(crate) fn remove_before(&mut self, first: BucketStart) -> Vec<BucketStart> {
        let kept = self.0.split_off(&first);
        std::mem::replace(&mut self.0, kept).into_keys().collect()
    }

    /// Replaces tables of a bucket by their merged one. Does nothing if they were removed meanwhile.
    pub(crate) fn replace(&mut self, sources: &[Arc<SizedTable>], merged: Arc<SizedTable>) {
        let Some(of_bucket) = self.0.get_mut(&merged.table.rows().start()) else { return };
        let is_source = |table: &Arc<SizedTable>| sources.iter().any(|source| Arc::ptr_eq(source, table));
        if of_bucket.tables.iter().filter(|table| is_source(table)).count() == sources.len() {
            let tables = &mut Arc::make_mut(of_bucket).tables;
            tables.retain(|table| !is_source(table));
            tables.push(merged);
        }
    }
}

impl BucketTables {
    /// Returns the shards of which the tables have all committed blocks.
    pub(crate) fn complete(&self) -> &ShardSet {
        &self.complete
    }

    /// Returns the events of these shards. Tables with further shards are copied: for one site, or for all without a name.
    pub(crate) fn rows_of(
        &self,
        wanted: &ShardSet,
        site: Option<&str>,
        shards: ShardCount,
    ) -> Vec<Arc<Frame>> {
        let rows_of = |sized: &Arc<SizedTable>| {
            if wanted.is_superset(&sized.shards) {
                Arc::clone(sized.table.rows())
            } else {
                Arc::new(sized.table.select(site, shards, |shard| wanted.contains(shard)))
            }
        };
        self.tables.iter().filter(|sized| !sized.shards.is_disjoint(wanted)).map(rows_of).collect()
    }

    /// Returns the next tables to merge among those of these shards, or none.
    pub(crate) fn next_merge(&self, shards: &ShardSet) -> Vec<Arc<SizedTable>> {
        let mut tables: Vec<Arc<SizedTable>> =
            self.tables.iter().filter(|table| shards.is_superset(&table.shards)).cloned().collect();
        tables.sort_by_key(|table| table.events());
        let sizes: Vec<(usize, usize)> =
            tables.iter().map(|table| (table.events(), table.shards.len())).collect();
        let count = merged_count(&sizes);
        if count == 0 {
            tables.retain(|table| !table.is_merged && is_merged_alone(table.events()));
        }
        tables.truncate(count.max(1));
        tables
    }

    pub(crate) fn has_events_in(&self, shard: ShardId) -> bool {
        self.blocks.contains_key(&shard)
    }

    /// Returns the number of counted and rejected events in a shard: of one site, or of all without a name.
    pub(crate) fn count_events(&self, shard: ShardId, site: Option<&str>) -> u64 {
        self.tables.iter().map(|sized| sized.table.count_events(shard, site)).sum()
    }

    /// Returns the sites that have events.
    pub(crate) fn sites(&self) -> impl Iterator<Item = &str> {
        self.tables.iter().flat_map(|sized| sized.table.rows().sites())
    }

    pub(crate) fn len(&self) -> usize {
        self.tables.len()
    }

    pub(crate) fn events(&self) -> usize {
        self.tables.iter().map(|table| table.events()).sum()
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.tables.iter().map(|table| table.bytes).sum()
    }
}

/// Returns the number of tables to merge, from the smallest on. `sizes` has the events and the shards of each table, ascending by events.
fn merged_count(sizes: &[(usize, usize)]) -> usize {
    let mut total = 0;
    let mut count = 0;
    for (at, &(events, shards)) in sizes.iter().enumerate() {
        if total + events > MAX_MERGED_EVENTS {
            break;
        }
        // A trickle of late events must not copy the merged table each time.
        if shards == 1 || events <= total {
            count = at + 1;
        }
        total += events;
    }
    if count < 2 { 0 } else { count }
}

/// Returns true for the table of a busy shard, which may fit into no merge with others.
fn is_merged_alone(events: usize) -> bool {
    (MIN_LONE_EVENTS..=MAX_MERGED_EVENTS).contains(&events)
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message as _;
    use tidemark_model::data::events::event::TimeRules;
    use tidemark_model::data::frames::shard::{Shard, ShardRules};
    use tidemark_proto::v1;

    /// Returns the table of a shard with this many equal events.
    fn lone_table(events: usize, rules: &ShardRules) -> (BucketStart, ClosedTables) {
        let sealed_at_ms = 1_700_000_000_000;
        let columns = v1::Columns {
            dictionary: "a.com/view".into(),
            dictionary_lengths: vec![1, 0, 5, 1, 4].into(),
            page_site: vec![1, 1].into(),
            page_url: vec![1, 2].into(),
            kind: vec![3; events].into(),
            base_time_ms: sealed_at_ms,
            ..v1::Columns::default()
        };
        let columns = columns.encode_to_vec().into();
        let block = v1::Block {
            producer: vec![1; 16].into(),
            shard: 0,
            seq: 1,
            sealed_at_ms,
            event_count: events as u32,
            columns,
        };
        let mut shard = Shard::new(rules.shards.shard_of(0), rules.clone());
        let start = shard.apply(&block).unwrap().buckets[0];
        let mut tables = ClosedTables::default();
        tables.add(shard.id(), shard.forget(start).unwrap());
        (start, tables)
    }

    #[test]
    fn a_large_table_without_a_partner_is_packed_once() {
        let shards = ShardCount::new(1).unwrap();
        let rules = ShardRules { schema: Arc::default(), shards, times: TimeRules::default() };
        let all: ShardSet = shards.shards().collect();
        let (start, small) = lone_table(MIN_LONE_EVENTS - 1, &rules);
        assert!(small.of(start).unwrap().next_merge(&all).is_empty());

        let (start, mut tables) = lone_table(MIN_LONE_EVENTS, &rules);
        let sources = tables.of(start).unwrap().next_merge(&all);
        tables.replace(&sources, SizedTable::merged(ClosedTable::merge(&[&sources[0].table]).unwrap()));
        let packed = tables.of(start).unwrap();
        assert!(packed.next_merge(&all).is_empty() && packed.bytes() < sources[0].bytes);
        assert_eq!([MAX_MERGED_EVENTS, MAX_MERGED_EVENTS + 1].map(is_merged_alone), [true, false]);
    }

    #[test]
    fn the_shards_of_a_bucket_become_one_table() {
        assert_eq!(merged_count(&[(10, 1), (20, 1), (5_000, 1)]), 3);
        assert_eq!(merged_count(&[(5_030, 3)]), 0);
    }

    #[test]
    fn late_events_are_merged_with_the_table_once_they_are_as_many() {
        assert_eq!(merged_count(&[(3, 1), (5_000, 64)]), 0);
        assert_eq!(merged_count(&[(3, 1), (4, 1), (5_000, 64)]), 2);
        assert_eq!(merged_count(&[(2_000, 64), (2_000, 64), (3_000, 64)]), 3);
    }

    #[test]
    fn ten_million_events_are_merged_in_bounded_parts() {
        let mut tables = vec![(10_000_000 / 64, 1); 64];
        loop {
            let merged: Vec<(usize, usize)> = tables.drain(..merged_count(&tables)).collect();
            if merged.is_empty() {
                break;
            }
            let events = merged.iter().map(|(events, _)| events).sum();
            assert!(events <= MAX_MERGED_EVENTS);
            tables.push((events, merged.iter().map(|(_, shards)| shards).sum()));
            tables.sort_unstable();
        }
        assert_eq!(tables.len(), 11);
    }
}
