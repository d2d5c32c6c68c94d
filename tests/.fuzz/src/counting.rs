//! Processes blocks and batches of rows as a node does, without I/O.

use std::sync::{Arc, LazyLock};
use tidemark_model::data::blocks::block::{BlockId, DecodedBlock};
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::blocks::split::{SplitBatch, SplitRules, split, split_encoded};
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::frames::shard::{Shard, ShardRules};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical::KeepParams;
use tidemark_model::query::Query;
use tidemark_model::query::answer::answer;
use tidemark_model::query::partial::Partial;
use tidemark_model::query::scan::scan;
use tidemark_proto::encoded::EncodedBatch;
use tidemark_proto::v1;

/// Current time for all inputs.
pub const NOW: EventTime = EventTime::from_unix_ms(1_795_000_200_000);

static SCHEMA: LazyLock<Arc<Schema>> = LazyLock::new(Arc::default);
static KEEP: LazyLock<KeepParams> = LazyLock::new(KeepParams::default);
/// Query for the top pages of each site, with a measure of each kind.
static QUERY: LazyLock<Query> = LazyLock::new(|| {
    let texts = |texts: &[&str]| texts.iter().map(|&text| text.to_owned()).collect();
    let query = v1::Query {
        site: "*".to_owned(),
        from: "1970-01-01T00:00:00Z".to_owned(),
        measures: texts(&["views", "visitors", "load_ms.p95", "bytes"]),
        group_by: texts(&["site", "url", "device"]),
        limit: 10,
        ..v1::Query::default()
    };
    Query::parse(&query, &SCHEMA, NOW).expect("a query that can be asked")
});

/// Returns the shard count of a cluster.
pub fn shards(count: u32) -> ShardCount {
    ShardCount::new(count).expect("a power of two")
}

/// Returns the rules with which a node splits batches.
fn rules_of_node(shards: ShardCount) -> SplitRules<'static> {
    SplitRules { schema: Some(&SCHEMA), keep_params: &KEEP, times: TimeRules::default(), shards }
}

/// Splits a batch as a node does.
pub fn split_as_node(batch: &v1::EventBatch, shards: ShardCount) -> Option<SplitBatch> {
    split(batch, &rules_of_node(shards), NOW).ok()
}

/// Splits a batch as a producer does, which knows no schema.
pub fn split_as_producer(batch: &v1::EventBatch, shards: ShardCount) -> Option<SplitBatch> {
    let times = TimeRules::of_producers();
    split(batch, &SplitRules { schema: None, keep_params: &KEEP, times, shards }, NOW).ok()
}

/// Checks that encoded and decoded events of a batch have the same result.
pub fn check_encodings_agree(encoded: &EncodedBatch, batch: &v1::EventBatch) {
    let rules = rules_of_node(shards(16));
    let encoded = split_encoded(encoded, &rules, NOW);
    let from_messages = split(batch, &rules, NOW);
    let parts = |split: SplitBatch| (split.blocks, split.rejected, split.ignored);
    assert_eq!(encoded.map(parts), from_messages.map(parts));
}

/// Splits a batch with arbitrary bytes as events, and checks that each event is in a block or rejected.
pub fn check_encoded_batch(encoded: &EncodedBatch) {
    let Ok(split) = split_encoded(encoded, &rules_of_node(shards(16)), NOW) else { return };
    let in_blocks: u32 = split.blocks.iter().map(|block| block.event_count).sum();
    assert_eq!(in_blocks as usize + split.rejected.len(), encoded.events.len());
}

/// Splits, counts and queries a batch as a node does.
pub fn check_batch(batch: &v1::EventBatch) {
    let Some(split) = split_as_node(batch, shards(16)) else { return };
    let again = split_as_node(batch, shards(16)).expect("what could be split can be split");
    assert_eq!((&split.blocks, &split.rejected), (&again.blocks, &again.rejected));
    let mut in_blocks = 0;
    for block in &split.blocks {
        let events = check_block(block, shards(16)).expect("what was split can be read");
        in_blocks += events.len();
    }
    assert_eq!(in_blocks + split.rejected.len(), batch.events.len());
    check_canonical_events(batch);
}

/// Checks that canonical events are unchanged when they are split again.
fn check_canonical_events(batch: &v1::EventBatch) {
    let Some(split) = split_as_node(batch, shards(1)) else { return };
    let [block] = &split.blocks[..] else { return };
    let mut events = check_block(block, shards(1)).expect("what was split can be read");
    if events.is_empty() {
        return;
    }
    let again = v1::EventBatch { events: events.clone(), ..batch.clone() };
    let again = split_as_node(&again, shards(1)).expect("what was split can be split");
    assert!(again.rejected.is_empty(), "{:?} of {events:?}", again.rejected);
    let mut reread = check_block(&again.blocks[0], shards(1)).expect("what was split can be read");
    for events in [&mut events, &mut reread] {
        sort(events);
    }
    assert_eq!(events, reread);
}

fn sort(events: &mut Vec<v1::Event>) {
    for event in &mut *events {
        event.dimensions.sort_by(|a, b| a.key.cmp(&b.key));
        event.values.sort_by(|a, b| a.key.cmp(&b.key));
    }
    events.sort_by_cached_key(|event| format!("{event:?}"));
}

/// Decodes a block, counts it twice and queries the shard. Returns its events, or `None` if the block is malformed.
pub fn check_block(block: &v1::Block, shards: ShardCount) -> Option<Vec<v1::Event>> {
    let mut decoded = DecodedBlock::default();
    decoded.read(block, shards).ok()?;
    let events = decoded.to_events();
    assert_eq!((decoded.len(), events.len()), (block.event_count as usize, events.len()));
    assert!(decoded.sites().count() < usize::MAX);
    decoded.read(block, shards).expect("what could be read can be read");
    assert_eq!(decoded.to_events(), events);
    if let Ok(id) = BlockId::of(block, shards) {
        count(block, id, shards);
    }
    Some(events)
}

fn count(block: &v1::Block, id: BlockId, shards: ShardCount) {
    let rules = ShardRules { schema: Arc::clone(&SCHEMA), shards, times: TimeRules::default() };
    let mut shard = Shard::new(id.shard, rules);
    let first = shard.apply(block).expect("what can be read can be counted");
    assert!(!first.repeated && first.counted <= block.event_count && first.duplicate == 0);
    let rows = shard.row_count();
    let again = shard.apply(block).expect("what was counted can come again");
    // A block without events has no bucket that could remember it.
    let is_known = !first.buckets.is_empty();
    assert_eq!((again.repeated, again.counted, again.duplicate), (is_known, 0, first.counted));
    assert_eq!(shard.row_count(), rows);
    ask(&shard);
}

/// Queries the shard, and checks that the partial result reads back from the wire.
fn ask(shard: &Shard) {
    let buckets: Vec<_> = shard.buckets().cloned().collect();
    let scanned = scan([&buckets[..]], &QUERY);
    let Ok(partial) = scanned.partial.checked() else { return };
    let wire = partial.to_wire();
    let decoded = Partial::from_wire(wire.clone(), &QUERY).expect("what was written can be read");
    assert_eq!(decoded.to_wire(), wire);
    assert!(answer(partial, &QUERY, NOW).rows.len() <= 10);
}
