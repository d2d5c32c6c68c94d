//! Verify reports no difference for intact history, and finds every kind of damage.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

use crate::world::{Flush, TestEvent, World, bucket, day, days, events};
use tidemark_history::jobs;
use tidemark_history::jobs::verify::{ComparedPart, DifferenceKind, VerifyReport};
use tidemark_model::data::events::event::visitor_hash;

#[track_caller]
fn assert_equal(report: &VerifyReport) {
    assert!(report.is_equal(), "{:#?}", report.differences);
}

/// Commits one bucket after `change`, and verifies it.
async fn changed(events: &[TestEvent], change: impl FnOnce(&mut World, &mut Flush)) -> (World, VerifyReport) {
    let mut world = World::new(4).await;
    let blocks = world.blocks(events);
    let mut flush = world.flushes(&blocks).remove(&bucket(day(), 5)).unwrap();
    change(&mut world, &mut flush);
    world.commit_flush(bucket(day(), 5), flush).await;
    let report = world.verify(day()).await;
    (world, report)
}

/// Commits raw events beside a table for queries that has changed ones.
async fn miscounted(
    mut events: Vec<TestEvent>,
    change: impl FnOnce(&mut Vec<TestEvent>),
) -> (World, VerifyReport) {
    changed(&events.clone(), |world, flush| {
        change(&mut events);
        flush.queried = Some(world.blocks(&events));
    })
    .await
}

fn some_events() -> Vec<TestEvent> {
    events(1, 120, day(), &[5])
}

#[tokio::test]
async fn everything_is_equal_after_flush_compaction_late_commits_and_rebuild() {
    let mut world = World::new(8).await;
    world.commit(&events(1, 500, day(), &[0, 7, 200])).await;
    world.commit(&events(2, 100, day(), &[7])).await;
    let flushed = world.verify(day()).await;
    assert_equal(&flushed);
    assert_eq!((flushed.buckets, flushed.events, flushed.days), (4, 600, 0));
    assert!(flushed.rows > 100 && flushed.cells == flushed.rows * 5 && flushed.blocks > 30);
    jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    let compacted = world.verify(day()).await;
    assert_equal(&compacted);
    assert_eq!((compacted.buckets, compacted.events, compacted.days), (3, 600, 1));
    world.commit(&events(3, 100, day(), &[7])).await;
    assert_equal(&world.verify(day()).await);
    jobs::rebuild(
        &world.context(1),
        Some("site0.com"),
        bucket(day(), 7),
        bucket(day(), 8),
        &crate::world::new_schema(),
    )
    .await
    .unwrap();
    let rebuilt = world.verify(day()).await;
    assert_equal(&rebuilt);
    assert_eq!((rebuilt.events, rebuilt.days), (700, 1));
}

#[tokio::test]
async fn one_changed_number_is_found() {
    let (_, report) =
        miscounted(some_events(), |events| *events[60].values.entry("bytes").or_default() += 1).await;
    assert_eq!(report.different, 1, "{:#?}", report.differences);
    let difference = &report.differences[0];
    assert_eq!(difference.at, ComparedPart::Bucket(bucket(day(), 5)));
    assert_eq!(difference.differs, DifferenceKind::Measure("bytes".into()));
    let [stored, counted] =
        [&difference.stored, &difference.recomputed].map(|text| text.parse::<u64>().unwrap());
    assert_eq!(stored, counted + 1);
    assert!(difference.to_string().contains(&difference.url), "{difference}");
}

/// Creates events of one URL with more visitors than a sketch counts exactly.
fn crowd() -> Vec<TestEvent> {
    let one = events(1, 1, day(), &[5]).remove(0);
    (0..6_000).map(|visitor| TestEvent { visitor: Some(visitor), kind: "view", ..one.clone() }).collect()
}

#[tokio::test]
async fn one_changed_register_is_found() {
    // The hash of this visitor has a higher rank than any other of its register.
    let rank = |visitor: &u32| (visitor_hash(format!("v{visitor}").as_bytes()) << 14).leading_zeros();
    let (_, report) =
        miscounted(crowd(), |events| events[0].visitor = (6_000..100_000).max_by_key(rank)).await;
    assert_eq!(report.different, 1, "{:#?}", report.differences);
    assert_eq!(report.differences[0].differs, DifferenceKind::Measure("visitors".into()));
}

#[tokio::test]
async fn visitors_that_are_counted_wrongly_everywhere_are_found_by_the_second_count() {
    let (_, report) = miscounted(some_events(), |events| {
        for (visitor, event) in (0..).zip(events) {
            event.visitor = Some(visitor);
        }
    })
    .await;
    let seconds = report
        .differences
        .iter()
        .filter(|found| found.differs == DifferenceKind::Visitors("visitors".into()));
    assert_eq!(seconds.count(), 3, "{:#?}", report.differences);
}

#[tokio::test]
async fn a_missing_row_is_found() {
    let mut all = some_events();
    all[119].url = "/once".to_owned();
    let (_, report) = miscounted(all, |events| events.truncate(119)).await;
    let rows = report.differences.iter().filter(|found| found.differs == DifferenceKind::Row);
    let rows: Vec<_> = rows.collect();
    assert_eq!(rows.len(), 1, "{:#?}", report.differences);
    assert_eq!((rows[0].stored.as_str(), rows[0].recomputed.as_str()), ("none", "a row"));
}

#[tokio::test]
async fn changed_facts_are_found_but_for_repeated_events() {
    // The table also reports repeated events, which no block has.
    let (_, report) = changed(&crowd()[..40], |_, flush| {
        flush.queried.insert(flush.raw.clone())[0].sealed_at_ms += 3_600_000;
    })
    .await;
    assert_eq!(report.different, 1, "{:#?}", report.differences);
    assert_eq!(report.differences[0].differs, DifferenceKind::Facts);
}

#[tokio::test]
async fn a_block_that_was_sealed_long_before_its_events_is_found() {
    let (_, report) = changed(&crowd()[..40], |_, flush| flush.raw[0].sealed_at_ms = 0).await;
    assert_eq!(report.different, 1, "{:#?}", report.differences);
}

#[tokio::test]
async fn an_extra_block_and_a_lost_one_are_found() {
    let (_, report) = changed(&some_events(), |_, flush| {
        let mut extra = flush.raw[0].clone();
        extra.seq += 1_000;
        flush.raw.push(extra);
    })
    .await;
    assert!(
        report.differences.iter().any(|found| found.differs == DifferenceKind::Blocks),
        "{:#?}",
        report.differences
    );
    let (_, report) = changed(&some_events(), |_, flush| drop(flush.raw.remove(3))).await;
    assert!(
        report.differences.iter().any(|found| found.differs == DifferenceKind::Blocks),
        "{:#?}",
        report.differences
    );
    let (_, report) = changed(&some_events(), |_, flush| {
        flush.queried = Some(flush.raw.clone());
        flush.raw.push(flush.raw[0].clone());
    })
    .await;
    assert_eq!(report.different, 1, "{:#?}", report.differences);
    assert!(report.differences[0].stored.contains("other numbers of blocks"), "{:#?}", report.differences);
}

#[tokio::test]
async fn commits_that_cover_one_block_twice_are_found_replaced_or_not() {
    for compacted in [false, true] {
        let mut world = World::new(2).await;
        let events = events(1, 60, day(), &[5]);
        let blocks = world.blocks(&events);
        world.commit_blocks(&blocks).await;
        if compacted {
            jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
        }
        assert_equal(&world.verify(day()).await);
        world.commit_blocks(&blocks[..1]).await;
        let report = world.verify(day()).await;
        assert_eq!(report.different, 1, "{:#?}", report.differences);
        assert_eq!(report.differences[0].differs, DifferenceKind::Blocks);
    }
}

#[tokio::test]
async fn truncated_changed_and_missing_segments_are_found_of_commits_and_of_compacted_days() {
    for (compacted, is_frozen, files) in [(false, false, 2), (true, false, 2), (true, true, 3)] {
        let mut world = World::new(4).await;
        world.commit(&events(1, 200, day(), &[5, 6])).await;
        if compacted {
            jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
        }
        if is_frozen {
            world.freeze(day()).await;
        }
        assert_equal(&world.verify(day()).await);
        let history = world.catalog.current();
        let mut named = history.referenced_paths();
        named.retain(|path| ["rollup/", "raw/", "days/"].iter().any(|folder| path.starts_with(folder)));
        assert!(named.len() >= files, "{named:?}");
        for path in named {
            let whole = world.store.get(&path).await.unwrap();
            for damage in 0..4 {
                match damage {
                    0 => world.store.put(&path, whole.slice(..whole.len() - 100)).await.unwrap(),
                    1 => world.store.put(&path, whole.slice(..whole.len() / 2)).await.unwrap(),
                    2 => {
                        let mut bytes = whole.to_vec();
                        bytes[whole.len() / 3] ^= 0x10;
                        world.store.put(&path, bytes.into()).await.unwrap();
                    }
                    _ => world.store.delete(&path).await.unwrap(),
                }
                let report = world.verify(day()).await;
                let found = report.differences.iter().any(|found| found.differs == DifferenceKind::Object);
                assert!(found, "{path}, {damage}: {:#?}", report.differences);
            }
            world.store.put(&path, whole).await.unwrap();
            assert_equal(&world.verify(day()).await);
        }
    }
}

#[tokio::test]
async fn a_changed_row_of_a_compacted_bucket_is_found() {
    // Compaction copies an error of a commit into the parts. Only raw events reveal it.
    let (world, report) =
        miscounted(some_events(), |events| _ = events[0].values.insert("load_ms", 777)).await;
    assert_eq!(report.different, 1);
    jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    let report = world.verify(day()).await;
    assert_eq!(report.different, 1, "{:#?}", report.differences);
    assert_eq!(report.differences[0].differs, DifferenceKind::Measure("load_ms".into()));
    assert_eq!(report.days, 1, "the parts have the events of the tables");
}

#[tokio::test]
async fn buckets_without_raw_events_are_reported_and_not_compared() {
    let mut world = World::new(2).await;
    world.commit(&events(1, 60, day(), &[5, 6])).await;
    jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    world.clock.set(day().end().plus(days(31)));
    jobs::expire(&world.context(1), &Default::default()).await.unwrap().unwrap();
    let report = world.verify(day()).await;
    assert_equal(&report);
    assert_eq!((report.buckets, report.without_raw, report.days), (0, 2, 0));
}
