//! A table keeps its events through compaction, retention, rebuilds and forgetting.
#![allow(clippy::unwrap_used, reason = "what cannot be here is a failed test")]

use crate::world::{
    MEASURES, World, after, assert_same, bucket, day, days, events, naive, new_schema, schema, text_of,
};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use tidemark_history::export::stored_flushes;
use tidemark_history::format::SegmentError;
use tidemark_history::format::scan::{Footer, ReadPlan, Selection};
use tidemark_history::format::table::{ArchivedBlocks, is_table, read_table};
use tidemark_history::jobs::forget::{ForgetReport, ForgetRequest};
use tidemark_history::jobs::receipts::receipts;
use tidemark_history::jobs::{self, JobSettings};
use tidemark_history::reader::archive::ArchiveReader;
use tidemark_history::retention::Retention;
use tidemark_model::data::blocks::block::DecodedBlock;
use tidemark_model::data::events::event::visitor_hash;
use tidemark_model::data::frames::rows::{FramePart, SegmentRows};
use tidemark_proto::v1;
use xxhash_rust::xxh3::xxh3_64;

/// Compares five minutes and days with a naive count, and verifies the day.
async fn assert_compacted(world: &World) {
    let World { events, schema, .. } = world;
    assert_same(&world.five_minutes(schema).await, &naive(events, schema, false));
    assert_same(&world.day_rows(schema).await, &naive(events, schema, true));
    let report = world.verify(day()).await;
    assert!(report.is_equal() && report.events == events.len() as u64, "{report:?}");
}

/// Returns the blocks of each flush, by its name.
pub(crate) async fn archive(world: &World) -> BTreeMap<u64, ArchivedBlocks> {
    let mut flushes = BTreeMap::new();
    let reader = ArchiveReader::default();
    for raw in stored_flushes(&world.fresh().await.current()) {
        let fetch = async { Ok::<_, SegmentError>(world.store.get(&raw.segment.path).await.unwrap()) };
        flushes.insert(raw.name.attempt, reader.read(&raw.segment, fetch).await.unwrap());
    }
    flushes
}

pub(crate) fn events_in(world: &World, blocks: &[v1::Block]) -> Vec<v1::Event> {
    let events_of = |block: &v1::Block| {
        let mut decoded = DecodedBlock::default();
        decoded.read(block, world.shards).unwrap();
        decoded.to_events()
    };
    blocks.iter().flat_map(events_of).collect()
}

async fn count_files(world: &World, folder: &str) -> usize {
    world.paths().await.iter().filter(|path| path.starts_with(folder)).count()
}

/// Returns the tables that queries read of the compacted day.
fn day_tables(world: &World) -> Vec<v1::Segment> {
    world.catalog.current().day(day()).unwrap().form().five_minutes().to_vec()
}

/// Commits one table. Returns it with its bytes.
async fn one_table(world: &mut World, count: usize) -> (v1::Segment, Bytes) {
    world.commit(&events(1, count, day(), &[3])).await;
    let table = stored_flushes(&world.catalog.current()).next().unwrap().segment;
    let bytes = world.store.get(&table.path).await.unwrap();
    (table, bytes)
}

fn footer_of(table: &v1::Segment, bytes: &Bytes) -> Result<Footer, SegmentError> {
    Footer::parse(table, &bytes.slice(bytes.len() - table.footer_bytes as usize..))
}

fn fetch(plan: &ReadPlan, bytes: &Bytes) -> Vec<Bytes> {
    plan.ranges().iter().map(|range| bytes.slice(range.start as usize..range.end as usize)).collect()
}

/// Reads all rows, column by column.
fn read_rows(table: &v1::Segment, bytes: &Bytes) -> Result<SegmentRows, SegmentError> {
    let footer = footer_of(table, bytes)?;
    let plan = footer.plan(&Selection::everything(footer.schema()));
    plan.read(fetch(&plan, bytes))
}

#[tokio::test]
async fn a_table_returns_the_blocks_that_were_sent() {
    let mut world = World::new(4).await;
    let sent = world.blocks(&events(1, 400, day(), &[7]));
    world.commit_blocks(&sent).await;
    let stored = archive(&world).await.into_values().flat_map(|flush| flush.blocks).collect();
    let [sent, stored] = [sent, stored].map(|mut blocks| {
        blocks.sort_by_key(|block| (block.seq, block.shard));
        let identities: Vec<_> =
            blocks.iter().map(|block| v1::Block { columns: Bytes::new(), ..block.clone() }).collect();
        let mut events = events_in(&world, &blocks);
        for event in &mut events {
            event.dimensions.sort_by(|a, b| a.key.cmp(&b.key));
            event.values.sort_by(|a, b| a.key.cmp(&b.key));
        }
        (identities, events)
    });
    assert_eq!(stored.1.len(), 400);
    assert_eq!(stored, sent);
}

#[tokio::test]
async fn a_small_day_becomes_one_table_and_its_late_events_another() {
    let mut world = World::new(8).await;
    for seed in 0..3 {
        world.commit(&events(seed, 200, day(), &[0, 7, 287])).await;
    }
    assert_same(&world.five_minutes(&world.schema).await, &naive(&world.events, &world.schema, false));
    for (late_seed, tables) in [(3, 1), (4, 2)] {
        let flushes = archive(&world).await;
        jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
        assert_compacted(&world).await;
        assert_eq!(day_tables(&world).iter().map(is_table).collect::<Vec<_>>(), vec![true; tables]);
        assert_eq!(archive(&world).await, flushes, "destinations see the same flushes");
        world.commit(&events(late_seed, 90, day(), &[7, 8])).await;
    }
    assert_eq!(count_files(&world, "rollup/5m/").await, 0);
}

#[tokio::test]
async fn a_large_day_stays_in_several_tables() {
    let mut world = World::new(4).await;
    world.commit(&events(1, 600, day(), &[0, 1, 2, 3, 4, 5])).await;
    let settings = JobSettings { merged_events: 500, ..world.settings(1) };
    jobs::compact(&world.context_with(settings), day()).await.unwrap().unwrap();
    assert_compacted(&world).await;
    let sizes: Vec<u64> = day_tables(&world).iter().map(|table| table.rows).collect();
    assert!(sizes.len() == 3 && sizes.iter().all(|&events| events <= 250), "{sizes:?}");
}

#[tokio::test]
async fn receipts_stay_when_tables_are_merged() {
    let mut world = World::new(4).await;
    world.commit(&events(1, 200, day(), &[0, 7])).await;
    world.commit(&events(2, 50, day(), &[7])).await;
    let range = (bucket(day(), 0), after(day()));
    let read = async || receipts(&world.store, &world.catalog, world.shards, None, range).await.unwrap();
    let before = read().await;
    assert_eq!(before.values().map(|receipt| receipt.facts.counted).sum::<u64>(), 250);
    assert_eq!(before[&(bucket(day(), 7), "site0.com".to_owned())].facts.duplicate, 4);
    jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    assert_eq!(read().await, before);
}

#[tokio::test]
async fn a_rebuild_counts_a_new_dimension_from_tables() {
    let mut world = World::new(4).await;
    world.commit(&events(1, 300, day(), &[0, 7])).await;
    jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    world.commit(&events(2, 100, day(), &[7])).await;
    world.schema = new_schema();
    jobs::rebuild(&world.context(1), None, bucket(day(), 0), after(day()), &world.schema)
        .await
        .unwrap()
        .unwrap();
    assert_compacted(&world).await;
}

/// Applies the retention at this age of the day, and deletes the garbage.
async fn expire(world: &World, retention: &Retention, age_days: u64) {
    world.clock.set(day().end().plus(days(age_days)));
    jobs::expire(&world.context(1), retention).await.unwrap().unwrap();
    world.clock.set(day().end().plus(days(age_days + 1)));
    jobs::collect_garbage(&world.context(1), days(1)).await.unwrap();
}

#[tokio::test]
async fn a_table_stays_as_long_as_its_events_are_kept() {
    let mut world = World::new(2).await;
    world.commit(&events(1, 80, day(), &[0, 3])).await;
    jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    let flushes = archive(&world).await;
    world.clock.set(day().end().plus(days(29)));
    assert!(jobs::expire(&world.context(1), &Retention::default()).await.unwrap().is_none());
    assert_eq!(archive(&world).await, flushes);
    assert!(world.verify(day()).await.is_equal());
    expire(&world, &Retention::default(), 30).await;
    assert_eq!((day_tables(&world).len(), count_files(&world, "raw/").await), (0, 0));
    assert_same(&world.day_rows(&world.schema).await, &naive(&world.events, &world.schema, true));
}

#[tokio::test]
async fn a_forgotten_visitor_is_in_no_table_and_no_sketch() {
    let mut world = World::new(4).await;
    world.commit(&events(1, 900, day(), &[0, 7])).await;
    jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    world.commit(&events(2, 300, day(), &[7, 8])).await;
    let request =
        ForgetRequest { site: "site1.com".to_owned(), visitor: visitor_hash(b"v5"), dry_run: false };
    let mut forgotten = 0;
    for event in world.events.iter_mut().filter(|event| event.site == "site1.com" && event.visitor == Some(5))
    {
        event.visitor = None;
        forgotten += 1;
    }
    assert!(forgotten > 3);
    assert_eq!(jobs::forget(&world.context(1), &request).await.unwrap().events, forgotten);
    assert_eq!(jobs::forget(&world.context(1), &request).await.unwrap(), ForgetReport::default());
    // All numbers are those of events without a visitor.
    jobs::compact(&world.context(2), day()).await.unwrap();
    assert_compacted(&world).await;
    let flushes = archive(&world).await;
    assert_eq!(flushes.values().map(|flush| flush.forgotten.len() as u64).sum::<u64>(), forgotten);
    for flush in flushes.values() {
        for (at, event) in (0..).zip(events_in(&world, &flush.blocks)) {
            assert!(&event.site[..] != b"site1.com" || event.visitor_hash != request.visitor);
            assert!(!flush.forgotten.contains(&at) || event.time_ms % 300_000 == 0, "{event:?}");
        }
    }
}

#[tokio::test]
async fn the_totals_of_a_large_site_are_those_of_its_events() {
    let mut world = World::new(2).await;
    let mut all = events(1, 17_100, day(), &[3]);
    for (at, event) in all.iter_mut().enumerate().skip(100) {
        (event.site, event.visitor) = ("large.com".to_owned(), Some(at as u32 % 5_000));
    }
    world.commit(&all).await;
    let table = stored_flushes(&world.catalog.current()).next().unwrap().segment;
    let bytes = world.store.get(&table.path).await.unwrap();
    let footer = footer_of(&table, &bytes).unwrap();
    let whole_site = Selection {
        sites: Some(vec!["large.com".to_owned()]),
        with_urls: false,
        dimensions: Vec::new(),
        ..Selection::everything(footer.schema())
    };
    let plan = footer.plan(&whole_site).with_totals(None);
    let [bucket] = &plan.read_frames(fetch(&plan, &bytes), None, &Default::default()).unwrap()[..] else {
        panic!("one bucket")
    };
    assert_eq!(bucket.row_count(), 1);
    for event in &mut all {
        event.url.clear();
    }
    let schema = schema(&[], &MEASURES);
    let part = FramePart { shard: world.shards.shard(0).unwrap(), bucket, start: bucket.start() };
    let totals = SegmentRows::of(&schema, &[part]);
    assert_same(&text_of(&totals), &naive(&all[100..], &schema, false));
}

#[tokio::test]
async fn a_damaged_byte_is_named_or_was_not_read() {
    let mut world = World::new(2).await;
    let (table, bytes) = one_table(&mut world, 60).await;
    let expected = text_of(&read_rows(&table, &bytes).unwrap());
    for at in (0..bytes.len()).step_by(5) {
        let mut damaged = bytes.to_vec();
        damaged[at] ^= 0x10;
        let damaged = Bytes::from(damaged);
        assert_eq!(read_table(&table, &damaged).unwrap_err().path(), table.path);
        match read_rows(&table, &damaged) {
            Ok(rows) => assert_eq!(text_of(&rows), expected, "byte {at}"),
            Err(error) => assert_eq!(error.path(), table.path),
        }
    }
}

#[tokio::test]
async fn forged_checksums_of_bytes_cannot_change_an_event() {
    let mut world = World::new(2).await;
    let (table, bytes) = one_table(&mut world, 30).await;
    let events_of = |table: &v1::Segment, bytes: &Bytes| {
        let flushes = read_table(table, bytes)?.to_blocks(&table.path)?;
        let events = flushes.values().flat_map(|flush| events_in(&world, &flush.blocks));
        Ok::<_, SegmentError>(
            events
                .map(|event| (event.site, event.url, event.time_ms, event.visitor_hash))
                .collect::<BTreeSet<_>>(),
        )
    };
    let expected = events_of(&table, &bytes).unwrap();
    for at in 0..bytes.len() {
        let mut forged = bytes.to_vec();
        forged[at] ^= 1 << (at % 8);
        let footer_checksum = xxh3_64(&forged[forged.len() - table.footer_bytes as usize..]);
        let table = v1::Segment { checksum: xxh3_64(&forged), footer_checksum, ..table.clone() };
        let forged = Bytes::from(forged);
        assert!(events_of(&table, &forged).ok().is_none_or(|events| events == expected), "byte {at}");
        // A query must not panic either.
        let _ = read_rows(&table, &forged);
    }
}

#[tokio::test]
async fn a_table_with_other_events_than_its_commit_is_refused() {
    let mut world = World::new(2).await;
    let (table, bytes) = one_table(&mut world, 30).await;
    let other = v1::Segment { events_checksum: table.events_checksum ^ 1, ..table };
    let error = footer_of(&other, &bytes).unwrap_err().to_string();
    assert!(error.contains(&other.path) && error.contains("checksum of its events"), "{error}");
}
