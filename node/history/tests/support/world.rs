//! History of real segments and records in a store in memory, and a naive second implementation for comparison.
#![allow(unreachable_pub, missing_docs, dead_code, clippy::unwrap_used)]

#[path = "naive.rs"]
mod naive_rows;

use bytes::Bytes;
use object_store::memory::InMemory;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use tidemark_history::catalog::commit::{CommitOutcome, commit};
use tidemark_history::catalog::replacement::replace;
use tidemark_history::catalog::{Catalog, CatalogSettings, RefreshScope};
use tidemark_history::day::DayStart;
use tidemark_history::format::scan::{Footer, Selection};
use tidemark_history::format::table::TableWriter;
use tidemark_history::format::{EncodedSegment, STORE_FORMAT};
use tidemark_history::jobs::verify::{Verifier, VerifyReport};
use tidemark_history::jobs::{self, JobContext, JobSettings};
use tidemark_history::store::Store;
use tidemark_history::store::faults::FaultyStore;
use tidemark_history::store::paths::{BucketSegment, ObjectPath};
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::blocks::block::{BlockId, DecodedBlock};
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::event_table::EventTableBuilder;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_model::data::blocks::slice::BlockPart;
use tidemark_model::data::blocks::split::{SplitRules, split};
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::frames::frame::Frame;
use tidemark_model::data::frames::rows::{FramePart, SegmentRows};
use tidemark_model::data::frames::shard::{Shard, ShardRules};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{BucketStart, Clock, EventTime};
use tidemark_model::data::web::canonical::KeepParams;
use tidemark_proto::v1;

#[allow(unused_imports, reason = "each test file uses a part of it")]
pub use naive_rows::{assert_same, naive, text_of};

/// Later than the clock of any store, so every object is old.
pub const DAY: &str = "2090-03-01";

const BATCH_EVENTS: usize = 17;

pub fn day() -> DayStart {
    DayStart::parse(DAY).unwrap()
}

pub fn hours(hours: u64) -> Duration {
    Duration::from_secs(hours * 3600)
}

pub fn days(days: u64) -> Duration {
    hours(24 * days)
}

/// Returns a bucket of the day by its index.
pub fn bucket(of: DayStart, index: usize) -> BucketStart {
    of.buckets().nth(index).unwrap()
}

pub fn after(of: DayStart) -> BucketStart {
    BucketStart::containing(of.end())
}

#[derive(Debug)]
pub struct TestClock(AtomicI64);

impl TestClock {
    pub fn set(&self, now: EventTime) {
        self.0.store(now.as_unix_ms(), Ordering::SeqCst);
    }
}

impl Clock for TestClock {
    fn now(&self) -> EventTime {
        EventTime::from_unix_ms(self.0.load(Ordering::SeqCst))
    }
}

#[derive(Clone, Debug)]
pub struct TestEvent {
    pub site: String,
    pub url: String,
    pub time_ms: i64,
    pub kind: &'static str,
    pub visitor: Option<u32>,
    pub dimensions: BTreeMap<&'static str, String>,
    pub values: BTreeMap<&'static str, u64>,
}

/// Creates random events in some buckets of a day.
pub fn events(seed: u64, count: usize, of: DayStart, buckets: &[usize]) -> Vec<TestEvent> {
    let mut random = StdRng::seed_from_u64(seed);
    let mut one = || {
        let at = bucket(of, buckets[random.random_range(0..buckets.len())]);
        let mut dimensions = BTreeMap::new();
        let mut set = |name, values: u32, random: &mut StdRng| {
            let value = random.random_range(0..values);
            if value > 0 {
                dimensions.insert(name, format!("{name}{value}"));
            }
        };
        set("device", 3, &mut random);
        set("country", 12, &mut random);
        set("colour", 4, &mut random);
        let values = [("bytes", 5_000), ("load_ms", 300), ("depth", 9)];
        let values = values.map(|(name, most)| (name, random.random_range(0..most)));
        TestEvent {
            site: format!("site{}.com", random.random_range(0..3)),
            url: format!("/page/{}", random.random_range(0..8)),
            time_ms: at.time().as_unix_ms() + random.random_range(0..300_000),
            kind: if random.random_range(0..5) == 0 { "share" } else { "view" },
            visitor: Some(random.random_range(0..40)).filter(|&visitor| visitor > 2),
            dimensions,
            values: values.into_iter().filter(|(_, value)| value % 3 > 0).collect(),
        }
    };
    (0..count).map(|_| one()).collect()
}

fn to_wire(event: &TestEvent) -> v1::Event {
    let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
    v1::Event {
        site: bytes(&event.site),
        url: bytes(&event.url),
        time_ms: event.time_ms,
        kind: bytes(event.kind),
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
            .map(|(name, &value)| v1::event::ValuesEntry { key: bytes(name), value: value as i64 })
            .collect(),
        ..v1::Event::default()
    }
}

pub fn schema(dimensions: &[&str], measures: &[&str]) -> Arc<Schema> {
    let dimensions = dimensions.iter().map(|&name| name.to_owned()).collect();
    Arc::new(Schema::new(dimensions, measures.iter().map(|line| line.parse().unwrap()).collect()).unwrap())
}

pub const MEASURES: [&str; 5] = [
    "views=count(view)",
    "visitors=unique(visitor)",
    "sharers=unique(visitor, share)",
    "bytes=sum(bytes)",
    "load_ms=distribution(load_ms)",
];

pub fn old_schema() -> Arc<Schema> {
    schema(&["device", "country"], &MEASURES)
}

/// Returns the old schema with one more dimension and measure.
pub fn new_schema() -> Arc<Schema> {
    let measures = [&MEASURES[..], &["depth=sum(depth)"]].concat();
    schema(&["colour", "device", "country"], &measures)
}

pub struct World {
    /// Size of the row groups of commits.
    pub group_rows: usize,
    pub inner: Arc<InMemory>,
    pub faulty: FaultyStore,
    pub store: Store,
    pub catalog: Arc<Catalog>,
    pub clock: Arc<TestClock>,
    pub shards: ShardCount,
    /// Time from the newest event of a batch to its sealing.
    pub seal_after_ms: i64,
    pub schema: Arc<Schema>,
    /// All committed events.
    pub events: Vec<TestEvent>,
    seq: u64,
    job_contexts: AtomicI64,
}

pub fn catalog_settings() -> CatalogSettings {
    CatalogSettings { give_up: Duration::ZERO, ..CatalogSettings::new(5) }
}

impl World {
    pub async fn new(shards: u32) -> Self {
        let inner = Arc::new(InMemory::new());
        let faulty = FaultyStore::new(Arc::clone(&inner) as Arc<dyn object_store::ObjectStore>, 7);
        let store = Store::of(Arc::new(faulty.clone()));
        let catalog = Arc::new(Catalog::load(store.clone(), catalog_settings()).await.unwrap());
        let clock = Arc::new(TestClock(AtomicI64::new(0)));
        clock.set(day().end());
        let shards = ShardCount::new(shards).unwrap();
        Self {
            group_rows: 40,
            inner,
            faulty,
            store,
            catalog,
            clock,
            shards,
            seal_after_ms: 1_000,
            schema: old_schema(),
            events: Vec::new(),
            seq: 0,
            job_contexts: AtomicI64::new(0),
        }
    }

    pub fn settings(&self, seed: u64) -> JobSettings {
        let writer = NodeId::new(format!("compactor-{seed}")).unwrap();
        JobSettings { group_rows: 40, ..JobSettings::new(self.shards, writer, seed) }
    }

    /// Creates a context that uses unique names.
    pub fn context(&self, seed: u64) -> JobContext {
        let seed = seed + 10 * self.job_contexts.fetch_add(1, Ordering::SeqCst) as u64;
        self.context_with(self.settings(seed))
    }

    pub fn context_with(&self, settings: JobSettings) -> JobContext {
        let clock: Arc<dyn Clock> = Arc::clone(&self.clock) as Arc<dyn Clock>;
        JobContext::new(self.store.clone(), Arc::clone(&self.catalog), settings, clock)
    }

    pub async fn verify(&self, of: DayStart) -> VerifyReport {
        let verifier = Verifier::new(self.store.clone(), Arc::clone(&self.catalog), &self.settings(99));
        verifier.verify(bucket(of, 0), after(of)).await.unwrap()
    }

    pub fn rules(&self) -> ShardRules {
        ShardRules {
            schema: Arc::clone(&self.schema),
            shards: self.shards,
            times: TimeRules { accept_late: Duration::MAX, ..TimeRules::default() },
        }
    }

    fn sealed_at_ms(&self, batch: &[TestEvent]) -> i64 {
        batch.iter().map(|event| event.time_ms).max().unwrap() + self.seal_after_ms
    }

    /// Creates unique blocks of these events.
    pub fn blocks(&mut self, events: &[TestEvent]) -> Vec<v1::Block> {
        let rules = self.rules();
        let keep_params = KeepParams::default();
        let by = SplitRules {
            schema: Some(&rules.schema),
            keep_params: &keep_params,
            times: rules.times,
            shards: rules.shards,
        };
        let mut blocks = Vec::new();
        for events in events.chunks(BATCH_EVENTS) {
            self.seq += 1;
            let sealed_at_ms = self.sealed_at_ms(events);
            let producer = vec![1 + (self.seq % 3) as u8; 16].into();
            let events = events.iter().map(to_wire).collect();
            let batch = v1::EventBatch { producer, seq: self.seq, sealed_at_ms, events };
            blocks.extend(split(&batch, &by, EventTime::from_unix_ms(sealed_at_ms)).unwrap().blocks);
        }
        blocks
    }

    /// Commits these events like a node, with one commit per bucket.
    pub async fn commit(&mut self, events: &[TestEvent]) {
        let blocks = self.blocks(events);
        self.events.extend_from_slice(events);
        self.commit_blocks(&blocks).await;
    }

    pub async fn commit_blocks(&mut self, blocks: &[v1::Block]) {
        for (bucket, flush) in self.flushes(blocks) {
            self.commit_flush(bucket, flush).await;
        }
    }

    pub fn flushes(&self, blocks: &[v1::Block]) -> BTreeMap<BucketStart, Flush> {
        let rules = self.rules();
        let mut shards: BTreeMap<ShardId, Shard> = BTreeMap::new();
        let mut flushes: BTreeMap<BucketStart, Flush> = BTreeMap::new();
        for block in blocks {
            let id = rules.shards.shard(block.shard).unwrap();
            let shard = shards.entry(id).or_insert_with(|| Shard::new(id, rules.clone()));
            for bucket in shard.apply(block).unwrap().buckets {
                flushes.entry(bucket).or_default().raw.push(archived(block, bucket, &rules));
            }
        }
        for (id, shard) in &shards {
            for bucket in shard.buckets() {
                flushes.get_mut(&bucket.start()).unwrap().rollups.push((*id, Arc::clone(bucket)));
            }
        }
        flushes
    }

    pub async fn commit_flush(&mut self, bucket: BucketStart, flush: Flush) {
        self.seq += 1;
        self.commit_flush_as("node", self.seq, bucket, flush).await;
    }

    pub async fn commit_flush_as(&self, writer: &str, attempt: u64, bucket: BucketStart, flush: Flush) {
        let number = self.catalog.current().next_number(bucket);
        let name = BucketSegment { bucket, writer: NodeId::new(writer).unwrap(), attempt };
        let table = self.table(&name, &flush.raw);
        let mut site_ranges = table.site_ranges.clone();
        let raw = self.put(ObjectPath::Raw(name.clone()), table).await;
        let mut rollup = raw.clone();
        if let Some(blocks) = &flush.queried {
            let name = BucketSegment { attempt: !attempt, ..name };
            let table = self.table(&name, blocks);
            site_ranges.clone_from(&table.site_ranges);
            rollup = self.put(ObjectPath::Raw(name), table).await;
        }
        let coverage = |(shard, bucket): &(ShardId, Arc<Frame>)| v1::ShardCoverage {
            shard: shard.get(),
            coverage: Some(flush.coverage.as_ref().unwrap_or(bucket.coverage()).to_wire()),
        };
        let message = v1::Commit {
            bucket_start_s: bucket.as_unix_seconds(),
            shard_count: self.shards.get(),
            writer: writer.into(),
            attempt,
            committed_at_ms: self.clock.now().as_unix_ms(),
            rollup: Some(rollup),
            raw: Some(raw),
            coverage: flush.rollups.iter().map(coverage).collect(),
            sites: Vec::new(),
            site_ranges,
            format: STORE_FORMAT,
        };
        match commit(&self.store, number, &message).await.unwrap() {
            CommitOutcome::Committed(record) => self.catalog.note_commit(record),
            CommitOutcome::Taken(_) => panic!("nobody else commits here"),
        }
    }

    /// Returns the record that is in effect for a day.
    pub fn record(&self, of: DayStart) -> v1::ReplacedDay {
        self.catalog.current().day(of).unwrap().record().unwrap().encode()
    }

    /// Stores a record that no job has made.
    pub async fn replace(&self, day: v1::ReplacedDay) {
        let shard_count = self.shards.get();
        let message =
            v1::Replacement { shard_count, writer: "hand".into(), days: vec![day], ..Default::default() };
        replace(&self.store, self.catalog.current().next_replacement(), &message).await.unwrap();
        self.refresh().await;
    }

    /// Makes a compacted day a frozen one, with the same numbers.
    pub async fn freeze(&self, of: DayStart) {
        let context = self.context(3);
        let mut record = self.record(of);
        for table in std::mem::take(&mut record.five_minutes) {
            record.five_minutes.extend(jobs::five_minute_rows(&context, of, &table).await.unwrap());
        }
        record.days = jobs::rows_of_day(&context, self.catalog.current().day(of).unwrap()).await.unwrap();
        record.cold.clear();
        self.replace(record).await;
    }

    /// Writes the table of these blocks, with two duplicates of the first site.
    pub fn table(&self, name: &BucketSegment, blocks: &[v1::Block]) -> EncodedSegment {
        let duplicates = BTreeMap::from([("site0.com".to_owned(), 2)]);
        let mut writer =
            TableWriter::of_flush(&self.schema, self.shards, (name.bucket, name.attempt), duplicates);
        let mut decoded = DecodedBlock::default();
        for block in blocks {
            decoded.read(block, self.shards).unwrap();
            writer.push_part(BlockId::of(block, self.shards).unwrap(), &decoded, BlockPart::whole(&decoded));
        }
        writer.finish(self.group_rows).unwrap().0
    }

    async fn put(&self, path: ObjectPath, encoded: EncodedSegment) -> v1::Segment {
        let segment = encoded.to_segment(&path.to_string());
        self.store.put(&segment.path, encoded.bytes).await.unwrap();
        segment
    }

    /// Loads a new catalog from the store.
    pub async fn fresh(&self) -> Catalog {
        Catalog::load(self.store.clone(), catalog_settings()).await.unwrap()
    }

    pub async fn read(&self, segment: &v1::Segment) -> SegmentRows {
        let tail = segment.size_bytes - segment.footer_bytes..segment.size_bytes;
        let tail = self.store.get_ranges(&segment.path, &[tail]).await.unwrap().remove(0);
        let footer = Footer::parse(segment, &tail).unwrap();
        let plan = footer.plan(&Selection::everything(footer.schema()));
        plan.read(self.store.get_ranges(&segment.path, &plan.ranges()).await.unwrap()).unwrap()
    }

    /// Formats all committed five-minute rows.
    pub async fn five_minutes(&self, schema: &Arc<Schema>) -> Vec<String> {
        let history = self.fresh().await.current();
        assert_eq!(history.damaged(), []);
        let mut segments = Vec::new();
        for day in history.all_days() {
            segments.extend(day.form().five_minutes().to_vec());
            segments.extend(day.commits().filter_map(|commit| commit.message().rollup.clone()));
        }
        self.text(&segments, schema).await
    }

    /// Formats all rows of days.
    pub async fn day_rows(&self, schema: &Arc<Schema>) -> Vec<String> {
        let history = self.fresh().await.current();
        let mut segments = Vec::new();
        for day in history.all_days() {
            segments.extend(jobs::rows_of_day(&self.context(2), day).await.unwrap());
        }
        self.text(&segments, schema).await
    }

    async fn text(&self, segments: &[v1::Segment], schema: &Arc<Schema>) -> Vec<String> {
        let mut buckets = Vec::new();
        for segment in segments {
            buckets.extend(self.read(segment).await.to_buckets(self.shards, None));
        }
        let shard = self.shards.shard(0).unwrap();
        let parts: Vec<FramePart<'_>> =
            buckets.iter().map(|bucket| FramePart { shard, bucket, start: bucket.start() }).collect();
        text_of(&SegmentRows::of(schema, &parts))
    }

    pub async fn paths(&self) -> BTreeSet<String> {
        self.store.list("").await.unwrap().into_iter().map(|object| object.path).collect()
    }

    pub async fn refresh(&self) {
        self.catalog.refresh(RefreshScope::All).await.unwrap();
    }
}

/// Data of one commit.
#[derive(Default)]
pub struct Flush {
    pub raw: Vec<v1::Block>,
    pub rollups: Vec<(ShardId, Arc<Frame>)>,
    /// Replaces the coverage of each rollup.
    pub coverage: Option<Coverage>,
    /// Blocks of a second table, which queries read in place of the raw events.
    pub queried: Option<Vec<v1::Block>>,
}

/// Returns the part of a block that a bucket's archive has.
fn archived(block: &v1::Block, bucket: BucketStart, rules: &ShardRules) -> v1::Block {
    let mut decoded = DecodedBlock::default();
    let mut table = EventTableBuilder::new(Arc::clone(&rules.schema));
    decoded.read(block, rules.shards).unwrap();
    let id = BlockId::of(block, rules.shards).unwrap();
    table.push_part(id, &decoded, BlockPart::in_bucket(&decoded, bucket));
    table.take().to_blocks(&rules.schema).unwrap().remove(0)
}
