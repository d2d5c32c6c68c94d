//! Compaction keeps all rows, whatever happens during it.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

use crate::world::{
    World, after, assert_same, bucket, catalog_settings, day, days, events, hours, naive, new_schema,
};
use futures::FutureExt as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tidemark_history::catalog::replacement::replace;
use tidemark_history::day::DayStart;
use tidemark_history::format::STORE_FORMAT;
use tidemark_history::jobs::merge::{self, Schedule};
use tidemark_history::jobs::receipts::receipts;
use tidemark_history::jobs::{self, JobContext, JobSettings};
use tidemark_history::store::faults::{Action, Faults};
use tidemark_history::store::{Operation, Store};
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;

fn due_days(
    world: &World,
    now: EventTime,
    compact_after: Option<Duration>,
    keep_raw: Duration,
) -> Vec<DayStart> {
    let schedule = Schedule { now, compact_after, keep_raw, ..Schedule::new(&world.context(1)) };
    merge::plan(&world.catalog.current(), &schedule).iter().map(|step| step.day).collect()
}

async fn assert_whole(world: &World) {
    let schema = &world.schema;
    assert_same(&world.five_minutes(schema).await, &naive(&world.events, schema, false));
}

async fn assert_compacted(world: &World) {
    assert_whole(world).await;
    let schema = &world.schema;
    assert_same(&world.day_rows(schema).await, &naive(&world.events, schema, true));
}

#[tokio::test]
async fn five_minute_rows_stay_and_rows_of_the_day_are_what_a_recount_says() {
    let mut world = World::new(8).await;
    for seed in 0..3 {
        world.commit(&events(seed, 300, day(), &[0, 7, 100, 287])).await;
    }
    assert_whole(&world).await;
    let context = world.context(1);
    assert!(jobs::compact(&context, day()).await.unwrap().is_some());
    assert_compacted(&world).await;
    assert!(jobs::compact(&context, day()).await.unwrap().is_none(), "nothing is left to compact");

    // Late events of old and new buckets, twice.
    for seed in 3..5 {
        world.commit(&events(seed, 120, day(), &[7, 8])).await;
        assert_whole(&world).await;
        jobs::compact(&context, day()).await.unwrap().unwrap();
        assert_compacted(&world).await;
    }
    assert!(world.verify(day()).await.is_equal());
}

#[tokio::test]
async fn how_many_rows_are_in_memory_at_once_changes_no_row() {
    for (rows_at_once, is_frozen) in [(60, false), (7, false), (1, false), (60, true), (7, true), (1, true)] {
        let mut world = World::new(8).await;
        for seed in 0..2 {
            world.commit(&events(seed, 200, day(), &[1, 2])).await;
        }
        let settings = JobSettings { rows_at_once, merged_events: rows_at_once, ..world.settings(1) };
        let context = world.context_with(settings);
        let done = jobs::compact(&context, day()).await.unwrap().unwrap();
        assert!(done.message().days[0].five_minutes.len() > 1);
        assert_compacted(&world).await;
        if is_frozen {
            world.freeze(day()).await;
        }
        // Compacted segments are inputs now.
        world.commit(&events(9, 50, day(), &[2])).await;
        jobs::compact(&context, day()).await.unwrap().unwrap();
        assert_compacted(&world).await;
        let report = world.verify(day()).await;
        assert!(report.is_equal(), "{:?}", report.differences);
    }
}

#[tokio::test]
async fn two_compactors_at_once_leave_one_result() {
    let mut world = World::new(4).await;
    let next = day().next().unwrap();
    world.commit(&events(1, 200, day(), &[0, 9])).await;
    world.commit(&events(2, 200, next, &[0, 9])).await;
    let other = Arc::new(world.fresh().await);
    let [first, mut second] = [1, 2].map(|seed| world.context(seed));
    second = {
        let clock = Arc::clone(&world.clock) as Arc<dyn tidemark_model::data::time::Clock>;
        drop(second);
        JobContext::new(world.store.clone(), other, world.settings(2), clock)
    };
    let (a, b, c, d) = tokio::join!(
        jobs::compact(&first, day()),
        jobs::compact(&second, day()),
        jobs::compact(&first, next),
        jobs::compact(&second, next)
    );
    for result in [a, b, c, d] {
        result.unwrap();
    }
    assert_compacted(&world).await;
    world.refresh().await;
    assert!(world.verify(day()).await.is_equal() && world.verify(next).await.is_equal());
}

/// Stores a replacement of these days at the moment at which another writer creates one with this number.
fn overtake(world: &World, number: u64, days: Vec<v1::ReplacedDay>) {
    let behind = Store::of(Arc::clone(&world.inner) as Arc<dyn object_store::ObjectStore>);
    let message = v1::Replacement {
        shard_count: world.shards.get(),
        writer: "other".into(),
        attempt: 1,
        committed_at_ms: 0,
        reason: "compaction".into(),
        days,
    };
    let path = format!("replacements/{number:08}");
    world.faulty.set_hook(move |operation, of| {
        if operation == Operation::Create && of == path {
            let _ = replace(&behind, number, &message).now_or_never().unwrap().unwrap();
        }
        Action::AsSet
    });
}

#[tokio::test]
async fn a_number_that_is_taken_for_another_day_costs_no_more_than_the_next_number() {
    let mut world = World::new(2).await;
    world.commit(&events(1, 60, day(), &[0])).await;
    let next = day().next().unwrap().as_unix_seconds();
    overtake(
        &world,
        1,
        vec![v1::ReplacedDay { day_start_s: next, format: STORE_FORMAT, ..Default::default() }],
    );
    let record = jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    assert_eq!(record.number(), 2);
    assert_compacted(&world).await;
    let segments = world.paths().await.into_iter().filter(|path| path.starts_with("days/")).count();
    assert_eq!(segments, 1, "it was made once");
}

#[tokio::test]
async fn a_day_that_another_writer_replaces_meanwhile_is_compacted_again() {
    let mut world = World::new(2).await;
    world.commit(&events(1, 60, day(), &[0])).await;
    let context = world.context(1);
    let first = jobs::compact(&context, day()).await.unwrap().unwrap();
    world.commit(&events(2, 60, day(), &[0, 1])).await;
    overtake(&world, 2, first.message().days.clone());
    let record = jobs::compact(&context, day()).await.unwrap().unwrap();
    assert_eq!(
        record.number(),
        4,
        "the commits are merged by the third, and the runs are joined by the fourth"
    );
    assert_compacted(&world).await;
    let segments = world.paths().await.into_iter().filter(|path| path.starts_with("days/")).count();
    assert_eq!(segments, 3, "the run of the late events was made once");
}

/// Compacts while the store fails from call `at` on. Returns the number of calls.
async fn compacting(world: &World, at: usize, action: Action) -> usize {
    let calls = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&calls);
    world.faulty.set_hook(move |_, _| match counted.fetch_add(1, Ordering::SeqCst) {
        call if call >= at => action,
        _ => Action::AsSet,
    });
    let catalog = tidemark_history::catalog::Catalog::load(world.store.clone(), catalog_settings()).await;
    if let Ok(catalog) = catalog {
        let clock = Arc::clone(&world.clock) as Arc<dyn tidemark_model::data::time::Clock>;
        let settings = world.settings(1_000 + at as u64);
        let context = JobContext::new(world.store.clone(), Arc::new(catalog), settings, clock);
        let patience = std::time::Duration::from_secs(5);
        // The compaction hangs, or retries for a while. Either way it is cancelled.
        let _ = tokio::time::timeout(patience, jobs::compact(&context, day())).await;
    }
    world.faulty.set_hook(|_, _| Action::AsSet);
    calls.load(Ordering::SeqCst)
}

#[tokio::test(start_paused = true)]
async fn an_interruption_at_any_call_of_the_store_leaves_history_whole() {
    for action in [Action::Fail, Action::LoseReply, Action::Hang] {
        let mut world = World::new(2).await;
        world.commit(&events(1, 60, day(), &[0, 1])).await;
        jobs::compact(&world.context(7), day()).await.unwrap().unwrap();
        world.commit(&events(2, 40, day(), &[1, 2])).await;
        for at in 0.. {
            let calls = compacting(&world, at, action).await;
            assert_whole(&world).await;
            let history = world.fresh().await.current();
            if history.day(day()).unwrap().commits().count() == 0 {
                assert_compacted(&world).await;
                assert!(at > 5, "{action:?} at {at}");
                if calls <= at {
                    break;
                }
                // Runs that are left over would make each compaction longer than the one before.
                jobs::compact(&world.context(7), day()).await.unwrap();
                world.commit(&events(at as u64 + 10, 5, day(), &[2])).await;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_store_that_fails_now_and_then_is_asked_again() {
    let mut world = World::new(4).await;
    world.commit(&events(1, 200, day(), &[0, 9, 10])).await;
    world.faulty.set(Faults {
        error_share: 0.2,
        lost_reply_share: 0.2,
        already_exists_after_success: 0.2,
        ..Faults::default()
    });
    let catalog = loop {
        let settings = tidemark_history::catalog::CatalogSettings::new(3);
        if let Ok(catalog) = tidemark_history::catalog::Catalog::load(world.store.clone(), settings).await {
            break Arc::new(catalog);
        }
    };
    let clock = Arc::clone(&world.clock) as Arc<dyn tidemark_model::data::time::Clock>;
    let context = JobContext::new(world.store.clone(), catalog, world.settings(1), clock);
    jobs::compact(&context, day()).await.unwrap().unwrap();
    world.faulty.set(Faults::default());
    assert_compacted(&world).await;
    world.refresh().await;
    assert_eq!(world.catalog.current().day(day()).unwrap().replacement().unwrap().number, 1);
}

#[tokio::test]
async fn days_are_due_when_they_and_their_oldest_commit_are_old_enough() {
    let mut world = World::new(2).await;
    world.commit(&events(1, 20, day(), &[0])).await;
    let now = day().end();
    let wait = Some(hours(1));
    let due = |now, wait| due_days(&world, now, wait, days(30));
    assert_eq!(due(now, wait), []);
    assert_eq!(due(now.plus(hours(1)), wait), [day()]);
    assert_eq!(due(day().time(), None), [day()]);
    // A late commit delays no earlier one, and waits if it is alone.
    world.clock.set(now.plus(hours(2)));
    for expected in [&[day()][..], &[]] {
        world.commit(&events(2, 20, day(), &[3])).await;
        assert_eq!(due_days(&world, now.plus(hours(2)), wait, days(30)), expected);
        assert_eq!(due_days(&world, now.plus(hours(3)), wait, days(30)), [day()]);
        jobs::compact(&world.context(1), day()).await.unwrap();
    }
    assert_eq!(due_days(&world, now.plus(days(9)), wait, days(30)), []);
}

#[tokio::test]
async fn an_imported_day_is_due_after_seconds() {
    let mut world = World::new(2).await;
    let now = day().end().plus(days(3));
    world.clock.set(now);
    let is_due = |world: &World, seconds, keep_raw| {
        let now = now.plus(Duration::from_secs(seconds));
        due_days(world, now, Some(hours(1)), keep_raw) == [day()]
    };
    for at in 0..12 {
        assert!(!is_due(&world, 3_599, days(30)), "{at} commits");
        world.commit(&events(at as u64, 5, day(), &[at])).await;
    }
    assert_eq!([9, 10].map(|seconds| is_due(&world, seconds, days(30))), [false, true]);
    // Its raw events are about to expire.
    assert_eq!([3_599, 3_600].map(|seconds| is_due(&world, seconds, days(3) + hours(1))), [false, true]);

    // A further import needs a quarter of the 60 compacted events.
    jobs::compact(&world.context(1), day()).await.unwrap();
    for at in 0..15 {
        assert!(!is_due(&world, 10, days(30)), "{at} events");
        world.commit(&events(20 + at as u64, 1, day(), &[at])).await;
    }
    assert!(is_due(&world, 10, days(30)));
}

#[tokio::test]
async fn imported_hours_of_today_are_due_after_seconds_but_not_twice_in_ten_minutes() {
    let mut world = World::new(2).await;
    for (minute, wait) in [(0, 10), (1, 540)] {
        let now = day().time().plus(hours(9) + Duration::from_mins(minute));
        world.clock.set(now);
        for at in 0..12 {
            world.commit(&events(minute * 12 + at as u64, 5, day(), &[at])).await;
        }
        let context = world.context(1);
        let is_due = |seconds| {
            let now = now.plus(Duration::from_secs(seconds));
            let schedule =
                Schedule { now, compact_after: Some(hours(1)), merged_events: 50, ..Schedule::new(&context) };
            !merge::plan(&world.catalog.current(), &schedule).is_empty()
        };
        assert_eq!([wait - 1, wait].map(is_due), [false, true]);
        jobs::compact(&context, day()).await.unwrap();
    }
}

#[tokio::test]
async fn commits_of_different_schemas_lose_nothing() {
    let mut world = World::new(4).await;
    world.commit(&events(1, 100, day(), &[0, 1])).await;
    world.schema = new_schema();
    world.commit(&events(2, 100, day(), &[1, 2])).await;
    let before = world.five_minutes(&new_schema()).await;
    jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    assert_same(&world.five_minutes(&new_schema()).await, &before);
    let report = world.verify(day()).await;
    assert!(report.is_equal(), "{:?}", report.differences);
    assert_eq!(report.buckets, 3);
}

#[tokio::test]
async fn receipts_say_the_same_before_and_after_and_of_whole_days_where_buckets_are_gone() {
    let mut world = World::new(4).await;
    world.commit(&events(1, 200, day(), &[0, 7])).await;
    world.commit(&events(2, 50, day(), &[7])).await;
    let from = bucket(day(), 0);
    let to = after(day());
    let read = async |world: &World, from, to| {
        receipts(&world.store, &world.catalog, world.shards, None, (from, to)).await.unwrap()
    };
    let before = read(&world, from, to).await;
    let counted: u64 = before.values().map(|receipt| receipt.facts.counted).sum();
    assert_eq!(counted, 250);
    for ((_, site), receipt) in &before {
        assert_eq!((receipt.facts.duplicate > 0, receipt.of_day), (site == "site0.com", false));
    }
    jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    assert_eq!(read(&world, from, to).await, before);
    let one = receipts(&world.store, &world.catalog, world.shards, Some("site1.com"), (bucket(day(), 7), to));
    let one = one.await.unwrap();
    assert_eq!(one.len(), 1);
    assert_eq!(one.values().next(), before.get(&(bucket(day(), 7), "site1.com".to_owned())));

    world.freeze(day()).await;
    assert_eq!(read(&world, from, to).await, before);
    world.clock.set(day().end().plus(days(10)));
    jobs::expire(&world.context(1), &Default::default()).await.unwrap().unwrap();
    let of_days = read(&world, from, to).await;
    assert_eq!(of_days.len(), 3);
    for ((start, site), receipt) in of_days {
        assert!(start == from && receipt.of_day);
        let of_site = before.iter().filter(|((_, of), _)| *of == site);
        let mut counted = 0;
        let mut duplicate = 0;
        for (_, receipt) in of_site {
            counted += receipt.facts.counted;
            duplicate += receipt.facts.duplicate;
        }
        assert_eq!((receipt.facts.counted, receipt.facts.duplicate), (counted, duplicate));
    }
}

#[tokio::test]
async fn flushes_of_two_writers_with_the_same_attempt_keep_their_own_events() {
    let mut world = World::new(4).await;
    // The second round merges into the tables of the first one.
    for attempt in 0..2 {
        for (seed, writer) in [(1, "one"), (2, "two")] {
            let events = events(seed, 40, day(), &[3, 4]);
            let blocks = world.blocks(&events);
            world.events.extend(events);
            for (bucket, flush) in world.flushes(&blocks) {
                world.commit_flush_as(writer, attempt, bucket, flush).await;
            }
        }
        jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
        assert_compacted(&world).await;
        assert_eq!(world.verify(day()).await.differences, []);
    }
    jobs::rebuild(&world.context(1), None, bucket(day(), 0), after(day()), &world.schema)
        .await
        .unwrap()
        .unwrap();
    assert_compacted(&world).await;
    assert_eq!(world.verify(day()).await.differences, []);
}

#[tokio::test]
async fn compactors_with_the_same_seed_do_not_overwrite_each_others_coverage() {
    let mut world = World::new(4).await;
    for writer in 1..=2 {
        world.commit(&events(writer, 40, day(), &[3, 4])).await;
        let context = world.context_with(JobSettings { seed: 1, ..world.settings(writer) });
        jobs::compact(&context, day()).await.unwrap().unwrap();
    }
    assert_eq!(world.store.list("coverage").await.unwrap().len(), 2);
}
