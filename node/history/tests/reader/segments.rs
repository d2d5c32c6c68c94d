//! Segments of real frames, and readers for them.

use super::common::{Cluster, NOW_MS, TestEvent, batches};
use bytes::Bytes;
use object_store::memory::InMemory;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::format::rows::{RowGroup, write_row_groups};
use tidemark_history::reader::{Reader, ReaderConfig, ScanRequest, ShardFilter};
use tidemark_history::store::Store;
use tidemark_history::store::faults::FaultyStore;
use tidemark_history::store::retry::{Backoff, RetryPolicy};
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::frames::rows::{FramePart, SegmentRows};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_proto::v1;

pub(crate) const DAY: u32 = 86_400;

/// Segment, and its rows by row group.
#[derive(Clone, Debug)]
pub(crate) struct TestSegment {
    pub(crate) segment: v1::Segment,
    pub(crate) bytes: Bytes,
    pub(crate) groups: Vec<SegmentRows>,
    pub(crate) shards: ShardCount,
}

/// Writes a segment of these events, with `of_a_group` shards per row group.
pub(crate) fn made(
    path: &str,
    events: &[TestEvent],
    shards: u32,
    of_a_group: usize,
    row_seconds: u32,
) -> TestSegment {
    let schema = Arc::new(Schema::default());
    let mut cluster = Cluster::new(1, shards);
    for batch in batches(events, 1000) {
        let blocks = cluster.split(&batch).blocks;
        for block in &blocks {
            cluster.apply(block);
        }
    }
    let start = |bucket: BucketStart| match row_seconds {
        DAY => seconds(bucket.as_unix_seconds() / DAY * DAY),
        _ => bucket,
    };
    let groups: Vec<(Vec<_>, SegmentRows)> = cluster
        .shards
        .chunks(of_a_group)
        .map(|of_group| {
            let buckets = of_group.iter().flat_map(|shard| shard.buckets());
            let parts: Vec<FramePart<'_>> = buckets
                .map(|bucket| FramePart { shard: of_group[0].id(), bucket, start: start(bucket.start()) })
                .collect();
            let ids = of_group.iter().map(|shard| shard.id()).collect();
            (ids, SegmentRows::of(&schema, &parts))
        })
        .collect();
    let row_groups: Vec<RowGroup<'_>> =
        groups.iter().map(|(shards, rows)| RowGroup { shards, rows }).collect();
    let shards = ShardCount::new(shards).unwrap();
    let written = write_row_groups(&row_groups, row_seconds, shards).unwrap();
    TestSegment {
        segment: written.to_segment(path),
        bytes: written.bytes.clone(),
        groups: groups.into_iter().map(|(_, rows)| rows).collect(),
        shards,
    }
}

/// Writes a segment of one bucket with distinct rows, in four row groups.
pub(crate) fn large(path: &str, rows: u32) -> TestSegment {
    of_one_bucket(path, rows, 1)
}

/// Writes a segment of one bucket with a hundred rows, in one row group.
pub(crate) fn small(path: &str) -> TestSegment {
    of_one_bucket(path, 100, 4)
}

fn of_one_bucket(path: &str, rows: u32, of_a_group: usize) -> TestSegment {
    let mut random = StdRng::seed_from_u64(u64::from(rows));
    let event = |_| TestEvent {
        site: format!("site{}.com", random.random_range(0..4)),
        url: format!("/page/{:016x}", random.random::<u64>()),
        time_ms: NOW_MS - 1000,
        kind: "view".to_owned(),
        visitor: Some(random.random()),
        dimensions: BTreeMap::from([("country", format!("country{}", random.random_range(0..50)))]),
        values: BTreeMap::from([("bytes", random.random_range(0..1_000_000))]),
    };
    let events: Vec<TestEvent> = (0..rows).map(event).collect();
    made(path, &events, 4, of_a_group, 300)
}

pub(crate) fn seconds(seconds: u32) -> BucketStart {
    BucketStart::from_unix_seconds(seconds).unwrap()
}

pub(crate) fn bucket_of_now() -> BucketStart {
    BucketStart::containing(EventTime::from_unix_ms(NOW_MS - 1000))
}

/// Returns a path like that of a flush.
pub(crate) fn path(n: u32) -> String {
    format!("rollup/5m/2015-05-17/10-00/a-{n:016x}.parquet")
}

pub(crate) fn all() -> ScanRequest {
    let schema = Schema::default();
    ScanRequest {
        site: None,
        urls: None,
        url_prefix: None,
        from: BucketStart::containing(EventTime::EPOCH),
        to: BucketStart::containing(EventTime::MAX),
        dimensions: schema.dimensions().to_vec(),
        measures: schema.measures().to_vec(),
        with_urls: true,
        rows: true,
        facts: true,
    }
}

/// Requests the numbers of one site, without URLs.
pub(crate) fn of_site(site: &str) -> ScanRequest {
    ScanRequest { site: Some(site.to_owned()), with_urls: false, ..all() }
}

pub(crate) fn keep_all(shards: ShardCount) -> ShardFilter {
    ShardFilter { shards: shards.shards().collect(), in_memory: BTreeMap::new(), divides_flushes: false }
}

pub(crate) fn config(shards: ShardCount) -> ReaderConfig {
    let backoff = Backoff { first: Duration::from_millis(1), most: Duration::from_millis(1) };
    ReaderConfig {
        disk_dir: None,
        disk_bytes: 64 << 20,
        memory_bytes: 64 << 20,
        shards,
        retry: RetryPolicy { backoff, give_up: Some(Duration::from_secs(20)), seed: 1 },
    }
}

pub(crate) async fn store_of(segments: &[&TestSegment]) -> (FaultyStore, Store) {
    let faulty = FaultyStore::new(Arc::new(InMemory::new()), 7);
    let store = Store::of(Arc::new(faulty.clone()));
    for made in segments {
        store.put(&made.segment.path, made.bytes.clone()).await.unwrap();
    }
    (faulty, store)
}

/// Opens a reader without a disk cache.
pub(crate) async fn reader_of(store: &Store, made: &TestSegment) -> Reader {
    Reader::open(store.clone(), config(made.shards)).await
}
