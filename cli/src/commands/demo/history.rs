//! History of the demo: past days in the object store, in the form that compaction gives them.
//!
//! Owns: counting the events of the past, and writing their segments before the nodes start.
//! Does not own: the events (`tidemark_loadgen::traffic::newspaper`), the form of segments and records (`tidemark_history`).
//!
//! The rows are the product's own. As after the retention period of raw events, only rows are left, so `tidemark rebuild` cannot recount
//! them.

use crate::commands::demo::traffic::SITE;
use crate::process::random;
use anyhow::Context as _;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::catalog::replacement::{DayCoverage, ReplaceOutcome, replace};
use tidemark_history::day::{DAY_SECONDS, DayStart};
use tidemark_history::format::EncodedSegment;
use tidemark_history::format::rows::{RowGroup, write_rollup};
use tidemark_history::store::join::join;
use tidemark_history::store::paths::{DaySegment, ObjectPath};
use tidemark_history::store::{Store, StoreLocation};
use tidemark_loadgen::traffic::newspaper::Newspaper;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::block::{MAX_BLOCK_EVENTS, ProducerId};
use tidemark_model::data::bucket::Bucket;
use tidemark_model::data::canonical::KeepParams;
use tidemark_model::data::cardinality::DEFAULT_LIMIT;
use tidemark_model::data::event::TimeRules;
use tidemark_model::data::rows::{RollupPart, SegmentRows};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::shard::{Shard, ShardRules};
use tidemark_model::data::sharding::{ShardCount, ShardId};
use tidemark_model::data::split::{SplitRules, split};
use tidemark_model::data::time::{BUCKET_SECONDS, BucketStart, Clock as _};
use tidemark_model::query::scan::CardinalityCutoffs;
use tidemark_node::clock::SystemClock;
use tidemark_proto::v1;
use tokio::sync::mpsc;

/// Days that are encoded at once.
const PARALLEL: usize = 2;

/// Writes the events from `from` up to but not including `until`. Returns the generator, for the events that follow.
pub(super) async fn write(
    location: &StoreLocation,
    schema: &Arc<Schema>,
    newspaper: Newspaper,
    (from, until): (BucketStart, BucketStart),
) -> anyhow::Result<Newspaper> {
    let store = Store::open(location)?;
    join(&store, ShardCount::DEFAULT, None, random::seed()?).await?;
    let writer =
        DayWriter { store, schema: Arc::clone(schema), id: NodeId::new("demo")?, attempt: random::seed()? };
    let (sender, days) = mpsc::channel(1);
    let counter = EventCounter::new(Arc::clone(schema), newspaper)?;
    let counting = tokio::task::spawn_blocking(move || counter.count_days(from, until, &sender));
    let days = stream::unfold(days, async |mut days| Some((days.recv().await?, days)));
    let days = days.map(|day| writer.write(day)).buffered(PARALLEL);
    let days: Vec<v1::ReplacedDay> = days.try_collect().await?;
    let newspaper = counting.await.context("the history was not counted")??;
    let message = v1::Replacement {
        shard_count: ShardCount::DEFAULT.get(),
        writer: writer.id.to_string(),
        attempt: writer.attempt,
        committed_at_ms: SystemClock.now().as_unix_ms(),
        reason: "demo".to_owned(),
        days,
    };
    match replace(&writer.store, 1, &message).await? {
        ReplaceOutcome::Committed(_) => Ok(newspaper),
        ReplaceOutcome::Taken(_) => anyhow::bail!("another process writes to {location}"),
    }
}

/// Rollups of a day, ascending.
struct CountedDay {
    start: DayStart,
    buckets: Vec<Arc<Bucket>>,
}

/// Counts events as a shard does.
struct EventCounter {
    newspaper: Newspaper,
    rules: ShardRules,
    keep_params: KeepParams,
    producer: ProducerId,
    seq: u64,
}

impl EventCounter {
    fn new(schema: Arc<Schema>, newspaper: Newspaper) -> anyhow::Result<Self> {
        let times = TimeRules { accept_late: Duration::MAX, ..TimeRules::default() };
        // One shard has all URLs, because segments of days do not separate shards.
        let shards = ShardCount::new(1).context("there is no shard")?;
        let rules = ShardRules { schema, shards, times, dimension_values: DEFAULT_LIMIT };
        Ok(Self {
            newspaper,
            rules,
            keep_params: KeepParams::default(),
            producer: random::producer_id()?,
            seq: 0,
        })
    }

    fn count_days(
        mut self,
        from: BucketStart,
        until: BucketStart,
        days: &mpsc::Sender<CountedDay>,
    ) -> anyhow::Result<Newspaper> {
        let buckets = std::iter::successors(Some(from), |bucket| Some(bucket.next()));
        let buckets: Vec<BucketStart> = buckets.take_while(|&bucket| bucket < until).collect();
        for day in buckets.chunk_by(|&a, &b| DayStart::of(a) == DayStart::of(b)) {
            let counted: anyhow::Result<Vec<_>> = day.iter().map(|&bucket| self.count(bucket)).collect();
            let counted =
                CountedDay { start: DayStart::of(day[0]), buckets: counted?.into_iter().flatten().collect() };
            if days.blocking_send(counted).is_err() {
                break;
            }
        }
        Ok(self.newspaper)
    }

    /// Counts the events of the next bucket. Returns `None` if there are none.
    fn count(&mut self, bucket: BucketStart) -> anyhow::Result<Option<Arc<Bucket>>> {
        let end = bucket.next().time();
        let first = self.rules.shards.shard(0).context("there is no shard")?;
        let mut shard = Shard::new(first, self.rules.clone());
        loop {
            let events: Vec<v1::Event> = self.newspaper.events_before(end).take(MAX_BLOCK_EVENTS).collect();
            if events.is_empty() {
                return Ok(shard.forget(bucket));
            }
            self.seq += 1;
            let batch = v1::EventBatch {
                producer: self.producer.to_wire(),
                seq: self.seq,
                sealed_at_ms: end.as_unix_ms(),
                events,
            };
            let rules = SplitRules {
                schema: Some(&self.rules.schema),
                keep_params: &self.keep_params,
                times: self.rules.times,
                shards: self.rules.shards,
            };
            for block in split(&batch, &rules, end)?.blocks {
                shard.restore(&block, &|start| start == bucket)?;
            }
        }
    }
}

struct DayWriter {
    store: Store,
    schema: Arc<Schema>,
    id: NodeId,
    attempt: u64,
}

impl DayWriter {
    async fn write(&self, day: CountedDay) -> anyhow::Result<v1::ReplacedDay> {
        let start = day.start;
        let replaced = |bucket: &Arc<Bucket>| v1::ReplacedBucket {
            bucket_start_s: bucket.start().as_unix_seconds(),
            // As if a node had committed the bucket once. Its later commits have higher numbers.
            through: 1,
            raw: Vec::new(),
        };
        let buckets = day.buckets.iter().map(replaced).collect();
        let schema = Arc::clone(&self.schema);
        let encode = move || anyhow::Ok((encode(&schema, &day, false)?, encode(&schema, &day, true)?));
        let (five_minutes, whole_day) = tokio::task::spawn_blocking(encode).await??;
        let name = DaySegment { day: start, writer: self.id.clone(), attempt: self.attempt, n: 0 };
        let coverage = ObjectPath::Coverage { day: start, attempt: self.attempt };
        let (bytes, coverage) = DayCoverage::encode(&coverage, &v1::DayCoverage::default());
        self.store.put(&coverage.path, bytes).await?;
        Ok(v1::ReplacedDay {
            day_start_s: start.as_unix_seconds(),
            buckets,
            five_minutes: vec![self.put(&ObjectPath::DayFiveMinutes(name.clone()), five_minutes).await?],
            days: vec![self.put(&ObjectPath::DayRollup(name), whole_day).await?],
            coverage: Some(coverage),
            // The site of the demo has days in UTC.
            local_midnights: Vec::new(),
            sites: vec![SITE.to_owned()],
            ..v1::ReplacedDay::default()
        })
    }

    async fn put(&self, path: &ObjectPath, encoded: EncodedSegment) -> anyhow::Result<v1::Segment> {
        let path = path.to_string();
        let segment = encoded.to_segment(&path);
        self.store.put(&path, encoded.bytes).await?;
        Ok(segment)
    }
}

/// Encodes a segment with five-minute rows, or with rows of the whole day.
fn encode(schema: &Arc<Schema>, day: &CountedDay, whole_day: bool) -> anyhow::Result<EncodedSegment> {
    let shards: Vec<ShardId> = ShardCount::DEFAULT.shards().collect();
    let first = BucketStart::containing(day.start.time());
    let part = |bucket| RollupPart {
        shard: shards[0],
        bucket,
        start: if whole_day { first } else { bucket.start() },
    };
    let parts: Vec<RollupPart<'_>> = day.buckets.iter().map(|bucket| part(&**bucket)).collect();
    let rows = SegmentRows::of(schema, &parts, &CardinalityCutoffs::default());
    let row_seconds = if whole_day { DAY_SECONDS } else { BUCKET_SECONDS };
    Ok(write_rollup(&[RowGroup { shards: &shards, rows: &rows }], row_seconds, ShardCount::DEFAULT)?)
}
