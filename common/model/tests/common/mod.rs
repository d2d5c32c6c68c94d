//! Cluster without I/O, and a naive second implementation of queries.

// Each test file uses some of these items.
#![allow(unreachable_pub, missing_docs, dead_code, clippy::unwrap_used, clippy::type_complexity)]

use bytes::Bytes;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_model::data::blocks::hot_keys::HotKeySplitting;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_model::data::blocks::split::{SplitBatch, SplitRules, split_with};
use tidemark_model::data::events::event::{TimeRules, visitor_hash};
use tidemark_model::data::frames::frame::{ClosedTable, Frame};
use tidemark_model::data::frames::shard::{Shard, ShardRules};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::data::web::canonical::KeepParams;
use tidemark_model::query::answer::answer;
use tidemark_model::query::partial::{Partial, PartialFacts};
use tidemark_model::query::scan::{
    RankedUrls, ScanResult, UrlSums, order_query, ranks_urls_by_bounds, ranks_urls_by_sums, scan,
    scan_order_untruncated, scan_winners, winners,
};
use tidemark_model::query::{Field, Query};
use tidemark_proto::v1;

pub const NOW_MS: i64 = 1_431_857_100_000; // 2015-05-17T10:05:00Z

pub fn now() -> EventTime {
    EventTime::from_unix_ms(NOW_MS)
}

/// Valid event.
#[derive(Clone, Debug)]
pub struct TestEvent {
    pub site: String,
    pub url: String,
    pub time_ms: i64,
    pub kind: String,
    pub visitor: Option<u32>,
    pub dimensions: BTreeMap<&'static str, String>,
    pub values: BTreeMap<&'static str, u32>,
}

pub fn to_wire(event: &TestEvent) -> v1::Event {
    let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
    v1::Event {
        site: bytes(&event.site),
        url: bytes(&event.url),
        time_ms: event.time_ms,
        kind: bytes(&event.kind),
        visitor: event.visitor.map(|visitor| bytes(&format!("v{visitor}"))).unwrap_or_default(),
        visitor_hash: 0,
        dimensions: event
            .dimensions
            .iter()
            .map(|(name, value)| v1::event::DimensionsEntry { key: bytes(name), value: bytes(value) })
            .collect(),
        values: event
            .values
            .iter()
            .map(|(name, &value)| v1::event::ValuesEntry { key: bytes(name), value: i64::from(value) })
            .collect(),
        ..v1::Event::default()
    }
}

pub fn batch(producer: u8, seq: u64, events: Vec<v1::Event>) -> v1::EventBatch {
    v1::EventBatch { producer: vec![producer; 16].into(), seq, sealed_at_ms: NOW_MS, events }
}

pub fn batches(events: &[TestEvent], size: usize) -> Vec<v1::EventBatch> {
    let chunks = events.chunks(size.max(1)).enumerate();
    chunks
        .map(|(seq, chunk)| batch(1 + (seq % 2) as u8, seq as u64, chunk.iter().map(to_wire).collect()))
        .collect()
}

/// Shards that are distributed over nodes.
pub struct Cluster {
    pub shards: Vec<Shard>,
    nodes: usize,
    rules: ShardRules,
    pub hot_keys: HotKeySplitting,
    /// Nodes read the buckets of all shards as one table, as they do with committed ones.
    pub merges_buckets: bool,
}

impl Cluster {
    pub fn new(nodes: usize, shards: u32) -> Self {
        Self::with_times(nodes, shards, TimeRules::default())
    }

    pub fn with_times(nodes: usize, shards: u32, times: TimeRules) -> Self {
        let rules = ShardRules {
            schema: Arc::new(Schema::default()),
            shards: ShardCount::new(shards).unwrap(),
            times,
        };
        let shards = rules.shards.shards().map(|id| Shard::new(id, rules.clone())).collect();
        Self { shards, nodes, rules, hot_keys: HotKeySplitting::default(), merges_buckets: false }
    }

    pub fn split(&self, batch: &v1::EventBatch) -> SplitBatch {
        let keep_params = KeepParams::default();
        let rules = SplitRules {
            schema: Some(&self.rules.schema),
            keep_params: &keep_params,
            times: self.rules.times,
            shards: self.rules.shards,
        };
        split_with(self.hot_keys, batch, &rules, now()).unwrap()
    }

    pub fn apply(&mut self, block: &v1::Block) {
        self.shards[block.shard as usize].apply(block).unwrap();
    }

    /// Merges the encoded partials of all nodes.
    pub fn partials(&self, query: &Query, reversed: bool) -> Partial {
        let mut merged = Partial::new(query);
        let mut nodes: Vec<usize> = (0..self.nodes).collect();
        if reversed {
            nodes.reverse();
        }
        for node in nodes {
            let mine = self.shards.iter().skip(node).step_by(self.nodes);
            let buckets: Vec<Vec<_>> =
                if self.merges_buckets {
                    let ids: BTreeSet<ShardId> = mine.map(Shard::id).collect();
                    let merged = self.merged_buckets();
                    vec![
                        merged
                            .iter()
                            .map(|merged| {
                                Arc::new(merged.select(query.site.only(), self.rules.shards, |shard| {
                                    ids.contains(&shard)
                                }))
                            })
                            .collect(),
                    ]
                } else {
                    mine.map(|shard| shard.buckets().cloned().collect()).collect()
                };
            let shards = buckets.iter().map(Vec::as_slice);
            let ScanResult { mut partial } = if reversed && query.has_shard_local_groups() {
                scan_as_a_node_does(shards, query)
            } else {
                scan(shards, query)
            };
            if query.has_shard_local_groups() {
                partial.truncate_to_limit(query);
            }
            let wire = partial.checked().unwrap().to_wire();
            merged.merge(&Partial::from_wire(wire, query).unwrap());
        }
        merged
    }

    /// Closed tables of all shards, each merged from two halves.
    pub fn merged_buckets(&self) -> Vec<ClosedTable> {
        let mut parts: BTreeMap<BucketStart, Vec<ClosedTable>> = BTreeMap::new();
        for shard in &self.shards {
            for bucket in shard.buckets() {
                parts
                    .entry(bucket.start())
                    .or_default()
                    .push(ClosedTable::of_shard(shard.id(), Arc::clone(bucket)));
            }
        }
        let merge = |tables: &[ClosedTable]| ClosedTable::merge(&tables.iter().collect::<Vec<_>>());
        let merge_halves = |tables: &Vec<ClosedTable>| {
            let (first, second) = tables.split_at(tables.len() / 2);
            merge(&[first, second].into_iter().filter_map(merge).collect::<Vec<_>>())
        };
        parts.values().filter_map(merge_halves).collect()
    }

    /// Number of rows that are scanned for the answer.
    pub fn rows_scanned(&self, query: &Query) -> u64 {
        self.partials(query, false).facts.rows_scanned
    }

    /// Answer, as a coordinator would compute it.
    pub fn answer(&self, query: &Query, reversed: bool) -> v1::Answer {
        answer(self.partials(query, reversed), query, now())
    }
}

/// Sends all events to the cluster, in blocks of this size.
pub fn fill(cluster: &mut Cluster, events: &[TestEvent], size: usize, order: &[prop::sample::Index]) {
    let mut blocks: Vec<v1::Block> =
        batches(events, size).iter().flat_map(|batch| cluster.split(batch).blocks).collect();
    // Some blocks are repeated, and the order changes.
    let again: Vec<v1::Block> =
        order.iter().filter(|_| !blocks.is_empty()).map(|index| index.get(&blocks).clone()).collect();
    blocks.extend(again);
    for (from, to) in order.iter().zip(order.iter().rev()) {
        let from = from.index(blocks.len().max(1));
        let to = to.index(blocks.len().max(1));
        if !blocks.is_empty() {
            blocks.swap(from, to);
        }
    }
    for block in &blocks {
        cluster.apply(block);
    }
}

/// Top URLs, computed as nodes do with a long history: one frame after another.
fn winners_by_url_sums<'a>(
    shards: impl Iterator<Item = &'a [Arc<Frame>]>,
    query: &Query,
) -> (RankedUrls, PartialFacts) {
    let sums = UrlSums::default();
    let mut known = ScanResult::new(query);
    for buckets in shards {
        let buckets: Vec<&Frame> = buckets.iter().map(Arc::as_ref).collect();
        let (closed, open) = buckets.split_at(buckets.len().saturating_sub(1));
        for &bucket in closed {
            known.merge(&sums.add(&[bucket], query));
        }
        let found = scan_order_untruncated(open, query);
        known.merge(&sums.add_scanned(&found, query));
    }
    (sums.winners(query).unwrap(), known.partial.facts)
}

/// Takes two passes, as nodes do with data in memory.
fn scan_as_a_node_does<'a>(
    shards: impl Iterator<Item = &'a [Arc<Frame>]> + Clone,
    query: &Query,
) -> ScanResult {
    let mut order = ScanResult::new(&order_query(query));
    for buckets in shards.clone() {
        let buckets: Vec<&Frame> = buckets.iter().map(Arc::as_ref).collect();
        order.merge(&scan_order_untruncated(&buckets, query));
    }
    let second_pass = |winners: &Partial| {
        let mut partial = Partial::new(query);
        for buckets in shards.clone() {
            let buckets: Vec<&Frame> = buckets.iter().map(Arc::as_ref).collect();
            let (closed, open) = buckets.split_at(buckets.len().saturating_sub(1));
            partial.merge(&scan_winners(open, winners, query));
            partial.merge(&scan_winners(closed, winners, query));
        }
        partial
    };
    let (mut winners, facts) = winners(order, query);
    if ranks_urls_by_sums(query) {
        let (RankedUrls { rows, others, .. }, known) = winners_by_url_sums(shards.clone(), query);
        assert_eq!(known, facts);
        if !ranks_urls_by_bounds(query) {
            winners = rows;
        } else if others.are_below(&second_pass(&rows), query) {
            winners = second_pass(&rows);
        }
    }
    let mut partial = if query.needs_only_order_measure() { winners } else { second_pass(&winners) };
    partial.facts = facts;
    ScanResult { partial }
}

pub fn parse(query: &v1::Query) -> Query {
    parse_at(query, now())
}

/// Parses a query that is asked at this time.
pub fn parse_at(query: &v1::Query, as_of: EventTime) -> Query {
    Query::parse(query, &Schema::default(), as_of).unwrap()
}

/// Rows of an answer as text, for comparisons and messages.
pub fn rows(answer: &v1::Answer) -> Vec<Vec<String>> {
    use v1::value::Kind;
    let cell = |value: &v1::Value| match &value.kind {
        None => "-".to_owned(),
        Some(Kind::Text(text)) => format!("{text:?}"),
        Some(Kind::Integer(integer)) => integer.to_string(),
        Some(Kind::Number(number)) => format!("{number:.6}"),
    };
    answer.rows.iter().map(|row| row.values.iter().map(cell).collect()).collect()
}

fn bucket_of(event: &TestEvent) -> i64 {
    event.time_ms - event.time_ms.rem_euclid(300_000)
}

fn field(event: &TestEvent, field: &Field) -> String {
    match field {
        Field::Site => event.site.clone(),
        Field::Url => event.url.clone(),
        Field::Date(_) => unreachable!("no query has a derived field"),
        Field::Dimension(name) => event.dimensions.get(name.as_str()).cloned().unwrap_or_default(),
    }
}

/// Returns the events that a query selects, whatever their time, each with its groups.
pub fn selected<'a>(
    events: &'a [TestEvent],
    query: &Query,
) -> impl Iterator<Item = (&'a TestEvent, Vec<String>)> {
    let fits = |event: &&TestEvent| {
        query.site.only().is_none_or(|site| site == event.site)
            && query.filters.iter().all(|filter| filter.predicate.passes(&field(event, &filter.field)))
    };
    events
        .iter()
        .filter(fits)
        .map(|event| (event, query.group_by.iter().map(|by| field(event, by)).collect()))
}

/// Naive second implementation, with sets and lists over all events. Measures: views, visitors, bytes, load_ms.p95.
pub fn naive(events: &[TestEvent], query: &Query) -> Vec<Vec<String>> {
    let has_ended = |start_ms: i64| start_ms + 300_000 <= query.as_of.as_unix_ms();
    #[derive(Default)]
    struct Cells {
        views: u64,
        visitors: BTreeSet<u64>,
        bytes: u64,
        load_ms: Vec<u64>,
    }
    let mut groups: BTreeMap<(u32, Vec<String>), [Cells; 2]> = BTreeMap::new();
    for (event, key) in selected(events, query) {
        let offsets = [Some(std::time::Duration::ZERO), query.versus];
        for (period, offset) in offsets.into_iter().enumerate() {
            let Some(offset) = offset else { continue };
            let shown_at = EventTime::from_unix_ms(bucket_of(event)).plus(offset);
            if !(query.from..query.to).contains(&shown_at) {
                continue;
            }
            if period == 1 && !has_ended(shown_at.as_unix_ms()) {
                continue;
            }
            let cells = &mut groups.entry((query.step_of(shown_at), key.clone())).or_default()[period];
            cells.views += u64::from(event.kind == "view");
            cells
                .visitors
                .extend(event.visitor.map(|visitor| visitor_hash(format!("v{visitor}").as_bytes())));
            cells.bytes += event.values.get("bytes").map_or(0, |&bytes| u64::from(bytes));
            cells.load_ms.extend(event.values.get("load_ms").map(|&load_ms| u64::from(load_ms)));
        }
    }
    let mut rows: Vec<(u32, u64, Vec<String>, Vec<String>)> = Vec::new();
    for ((step, key), mut cells) in groups {
        let mut texts = Vec::new();
        if query.granularity.name() != "all" {
            texts.push(format!(
                "{:?}",
                query.calendar.format(EventTime::from_unix_ms(i64::from(step) * 1000))
            ));
        }
        texts.extend(key.iter().map(|text| format!("{text:?}")));
        let views = cells[0].views;
        for (period, cells) in cells.iter_mut().take(1 + usize::from(query.versus.is_some())).enumerate() {
            if period == 1 && !has_ended(i64::from(step) * 1000) {
                texts.extend(["-"; 4].map(str::to_owned));
                continue;
            }
            cells.load_ms.sort_unstable();
            let rank = (0.95 * cells.load_ms.len() as f64).ceil() as usize;
            let p95 = rank.checked_sub(1).map_or("-".to_owned(), |at| cells.load_ms[at].to_string());
            texts.extend([
                cells.views.to_string(),
                cells.visitors.len().to_string(),
                cells.bytes.to_string(),
                p95,
            ]);
        }
        rows.push((step, views, key, texts));
    }
    rows.sort_by(|a, b| a.0.cmp(&b.0).then(b.1.cmp(&a.1)).then(a.2.cmp(&b.2)));
    let mut taken: BTreeMap<u32, usize> = BTreeMap::new();
    rows.retain(|row| {
        let taken = taken.entry(row.0).or_default();
        *taken += 1;
        *taken <= query.limit
    });
    rows.into_iter().map(|row| row.3).collect()
}

/// Any valid event of the last hours, or of a day ago.
pub fn any_event() -> impl Strategy<Value = TestEvent> {
    let time = prop_oneof![
        4 => 0_i64..7_200_000,
        1 => 86_400_000_i64..88_200_000,
    ];
    let dimensions = (prop::option::of(0_u32..4), prop::option::of(0_u32..12));
    let values = (prop::option::of(0_u32..5000), prop::option::of(0_u32..300));
    (0_u32..3, 0_u32..7, time, 0_u32..6, prop::option::of(0_u32..15), dimensions, values).prop_map(
        |(site, url, ago, kind, visitor, (device, country), (bytes, load_ms))| TestEvent {
            site: format!("site{}.com", site / 2),
            url: format!("/page/{url}"),
            time_ms: NOW_MS - ago,
            kind: if kind == 0 { "share" } else { "view" }.to_owned(),
            visitor,
            dimensions: BTreeMap::from_iter(
                device
                    .map(|device| ("device", format!("device{device}")))
                    .into_iter()
                    .chain(country.map(|country| ("country", format!("country{country}")))),
            ),
            values: BTreeMap::from_iter(
                bytes
                    .map(|bytes| ("bytes", bytes))
                    .into_iter()
                    .chain(load_ms.map(|load_ms| ("load_ms", load_ms))),
            ),
        },
    )
}
