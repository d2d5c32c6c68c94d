//! No copy goes before the one that stays is checked, and the stores that version 0.3.0 has damaged are found and repaired.
#![allow(clippy::unwrap_used, reason = "what cannot be here is a failed test")]

use crate::world::{Format, World, after, bucket, day, days, events, schema};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::catalog::DayForm;
use tidemark_history::catalog::replacement::replace;
use tidemark_history::day::DayStart;
use tidemark_history::format::cold::OldEvents;
use tidemark_history::jobs::forget::ForgetRequest;
use tidemark_history::jobs::receipts::receipts;
use tidemark_history::jobs::{self};
use tidemark_history::retention::Retention;
use tidemark_history::rules::{LossKind, StoreRules, losses, losses_without_record};
use tidemark_history::store::Operation;
use tidemark_history::store::faults::Action;
use tidemark_model::data::events::event::visitor_hash;
use tidemark_model::data::time::{BucketStart, Clock as _};
use tidemark_proto::v1;

async fn compacted() -> World {
    let mut world = World::of_tables(2).await;
    world.commit(&events(1, 60, day(), &[0, 3])).await;
    jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    world
}

fn record(world: &World) -> v1::ReplacedDay {
    world.catalog.current().day(day()).unwrap().record().unwrap().encode()
}

fn form(world: &World, day: DayStart) -> DayForm {
    world.catalog.current().day(day).unwrap().form().clone()
}

fn expired_buckets(world: &World) -> Vec<BucketStart> {
    world.catalog.current().day(day()).unwrap().expired_buckets().collect()
}

fn first_visitor(world: &World) -> ForgetRequest {
    let event = world.events.iter().find(|event| event.visitor.is_some()).unwrap();
    let visitor = visitor_hash(format!("v{}", event.visitor.unwrap()).as_bytes());
    ForgetRequest { site: event.site.clone(), visitor, schema: Arc::clone(&world.schema), dry_run: false }
}

async fn flip_a_bit(world: &World, path: &str) {
    let mut bytes = world.store.get(path).await.unwrap().to_vec();
    let at = bytes.len() / 4;
    bytes[at] ^= 4;
    world.store.put(path, bytes.into()).await.unwrap();
}

async fn expire_after(world: &World, age: u64) {
    world.clock.set(day().end().plus(days(age)));
    jobs::expire(&world.context(1), &Retention::default()).await.unwrap();
    jobs::merge_months(&world.context(1), &Retention::default()).await.unwrap();
}

async fn counted(world: &World) -> u64 {
    let range = (bucket(day(), 0), after(day()));
    let receipts = receipts(&world.store, &world.catalog, world.shards, None, range).await.unwrap();
    receipts.values().map(|receipt| receipt.facts.counted).sum()
}

/// Writes a record as version 0.3.0 does, which lacks the later fields.
async fn replace_as_earlier_version(world: &World, record: v1::ReplacedDay) {
    let day = v1::ReplacedDay { expired_bucket_start_s: Vec::new(), dimension_values: 0, ..record };
    replace_record(world, day).await;
}

async fn replace_record(world: &World, day: v1::ReplacedDay) {
    let shard_count = world.shards.get();
    let message =
        v1::Replacement { shard_count, writer: "old".into(), days: vec![day], ..Default::default() };
    replace(&world.store, world.catalog.current().next_replacement(), &message).await.unwrap();
    world.refresh().await;
}

#[tokio::test]
async fn late_events_do_not_make_an_expired_bucket_complete() {
    for is_of_earlier_version in [false, true] {
        let mut world = compacted().await;
        assert_eq!(expired_buckets(&world), []);
        expire_after(&world, 730).await;
        let expired = [bucket(day(), 0), bucket(day(), 3)];
        assert!(matches!(form(&world, day()), DayForm::Expired));
        assert_eq!(expired_buckets(&world), expired.to_vec());

        // The retention is set back.
        world.clock.set(day().end());
        world.commit(&events(2, 10, day(), &[3, 4])).await;
        jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
        if is_of_earlier_version {
            replace_as_earlier_version(&world, record(&world)).await;
        }
        assert!(matches!(form(&world, day()), DayForm::Compacted { .. }));
        assert_eq!(expired_buckets(&world), expired.to_vec());
        expire_after(&world, 30).await;
        world.commit(&events(3, 10, day(), &[0, 5])).await;
        jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
        assert!(matches!(form(&world, day()), DayForm::Cold { .. }));
        assert_eq!(expired_buckets(&world), expired.to_vec());
        assert_eq!(counted(&world).await, 20);
    }
}

#[tokio::test]
async fn a_damaged_cold_table_is_made_again_before_its_raw_events_expire() {
    let world = compacted().await;
    flip_a_bit(&world, &record(&world).cold[0].path).await;
    assert_eq!(world.verify(day()).await.different_days, [day()].into());
    expire_after(&world, 30).await;
    let report = world.verify(day()).await;
    assert!(matches!(form(&world, day()), DayForm::Cold { .. }));
    assert_eq!((report.different, report.cold_events), (0, 60));
}

#[tokio::test]
async fn a_day_that_cannot_be_repaired_keeps_its_data_and_delays_no_other() {
    for format in [Format::Table, Format::RowsAndRaw] {
        let mut world = World::new(2).await;
        world.format = format;
        let next = day().next().unwrap();
        for of in [day(), next] {
            world.commit(&events(1, 60, of, &[0, 3])).await;
            jobs::compact(&world.context(1), of).await.unwrap().unwrap();
        }
        let before = record(&world);
        let damaged = if format == Format::Table {
            [&before.cold, &before.five_minutes]
        } else {
            [&before.days, &before.cold]
        };
        for segment in damaged.into_iter().flatten() {
            flip_a_bit(&world, &segment.path).await;
        }
        expire_after(&world, 31).await;
        assert_eq!(record(&world), before, "{format:?}");
        assert!(matches!(
            (format, form(&world, next)),
            (Format::Table, DayForm::Cold { .. }) | (Format::RowsAndRaw, DayForm::DayRows { .. })
        ));
    }
}

#[tokio::test]
async fn garbage_stays_while_the_month_that_replaced_it_is_damaged() {
    let world = compacted().await;
    expire_after(&world, 30).await;
    let month = record(&world).cold[0].path.clone();
    let before = world.paths().await;
    flip_a_bit(&world, &month).await;
    let garbage = jobs::collect_garbage(&world.context(1), Duration::ZERO).await.unwrap();
    assert!(garbage.damage.len() == 1 && garbage.damage[0].contains(&month), "{garbage:?}");
    assert_eq!(world.paths().await, before);

    flip_a_bit(&world, &month).await;
    jobs::collect_garbage(&world.context(1), Duration::ZERO).await.unwrap();
    assert!(world.paths().await.iter().all(|path| !path.starts_with("days/") && !path.starts_with("raw/")));
}

#[tokio::test]
async fn a_replacement_names_no_file_that_cannot_be_read_back() {
    let mut world = World::of_tables(2).await;
    world.commit(&events(1, 60, day(), &[0, 3])).await;
    world.faulty.set_hook(|operation, path| {
        if operation != Operation::Put && path.starts_with("days/") { Action::Fail } else { Action::AsSet }
    });
    tokio::time::pause();
    assert!(jobs::compact(&world.context(1), day()).await.is_err());
    assert_eq!(form(&world, day()), DayForm::Commits);
}

#[tokio::test]
async fn a_damaged_file_keeps_no_visitor_in_other_days() {
    let mut world = World::of_tables(2).await;
    let next = day().next().unwrap();
    for of in [day(), next] {
        world.commit(&events(1, 60, of, &[0])).await;
        jobs::compact(&world.context(1), of).await.unwrap().unwrap();
    }
    let request = first_visitor(&world);
    let of_next = || world.catalog.current().day(next).unwrap().record().unwrap().encode();
    let before = of_next();
    for segment in [&record(&world).cold[0], &record(&world).five_minutes[0]] {
        flip_a_bit(&world, &segment.path).await;
    }
    assert!(jobs::forget(&world.context(1), &request).await.unwrap_err().is_damage());
    assert!(of_next().five_minutes[0].removed_events > 0 && of_next().cold != before.cold);
}

#[tokio::test]
async fn damaged_coverage_is_restored_after_late_events_and_a_forgotten_visitor() {
    let mut world = compacted().await;
    world.commit(&events(2, 40, day(), &[3, 7])).await;
    jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    jobs::forget(&world.context(2), &first_visitor(&world)).await.unwrap();
    let path = record(&world).coverage.unwrap().path;
    let sound = world.store.get(&path).await.unwrap();
    flip_a_bit(&world, &path).await;
    world.catalog = Arc::new(world.fresh().await);
    jobs::repair(&world.context(3), day()).await.unwrap().unwrap();
    assert_eq!(world.store.get(&path).await.unwrap(), sound);
}

/// Commits 40 late events: the first half of their blocks, then all of them, and then all of them again.
async fn commit_repeatedly(world: &mut World) {
    let blocks = world.blocks(&events(2, 40, day(), &[3]));
    for blocks in [&blocks[..blocks.len() / 2], &blocks, &blocks] {
        world.commit_blocks(blocks).await;
    }
}

#[tokio::test]
async fn repair_and_rebuild_drop_repeated_commits_with_and_without_raw_events() {
    for (age, rebuilds) in [(0, false), (0, true), (30, false), (30, true)] {
        let mut world = compacted().await;
        expire_after(&world, age).await;
        commit_repeatedly(&mut world).await;
        assert_eq!(world.verify(day()).await.different_days, [day()].into());
        let context = world.context(1);
        if rebuilds {
            jobs::rebuild(&context, None, bucket(day(), 0), after(day()), &world.schema)
                .await
                .unwrap()
                .unwrap();
        } else {
            jobs::repair(&context, day()).await.unwrap().unwrap();
        }
        assert_eq!(world.verify(day()).await.differences, [], "{age} {rebuilds}");
        assert_eq!(counted(&world).await, 100);
        expire_after(&world, 31).await;
        assert_eq!(world.verify(day()).await.cold_events, 100);
    }
}

#[tokio::test]
async fn compaction_drops_a_commit_that_repeats_compacted_blocks() {
    let mut world = World::of_tables(2).await;
    let blocks = world.blocks(&events(1, 60, day(), &[0, 3]));
    for _ in 0..2 {
        world.commit_blocks(&blocks).await;
        jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    }
    assert_eq!((counted(&world).await, world.verify(day()).await.different), (60, 0));
}

#[tokio::test]
async fn blocks_that_an_earlier_version_has_compacted_twice_are_found_and_dropped() {
    for at_expiry in [false, true] {
        let mut world = World::of_tables(2).await;
        let blocks = world.blocks(&events(1, 60, day(), &[3]));
        world.commit_blocks(&blocks).await;
        jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
        world.commit_blocks(&blocks).await;
        let repeated =
            world.catalog.current().bucket(bucket(day(), 3)).commits[0].message().raw.clone().unwrap();
        let mut doubled = record(&world);
        doubled.five_minutes.push(repeated.clone());
        doubled.buckets[0].raw.push(repeated);
        doubled.buckets[0].through = 2;
        replace_as_earlier_version(&world, doubled).await;
        assert_eq!((counted(&world).await, world.verify(day()).await.different_days), (120, [day()].into()));
        if at_expiry {
            expire_after(&world, 30).await;
            assert_eq!(record(&world).dimension_values, u32::MAX, "the day was written again");
        } else {
            jobs::repair(&world.context(1), day()).await.unwrap().unwrap();
        }
        assert_eq!((counted(&world).await, world.verify(day()).await.different), (60, 0));
    }
}

#[tokio::test]
async fn a_day_that_an_earlier_release_has_capped_is_compared_by_its_other_dimensions() {
    for (limit, has_wrong_device, is_equal) in [(3, false, true), (3, true, false), (u32::MAX, false, false)]
    {
        let all = events(1, 60, day(), &[0, 3]);
        let mut capped = all.clone();
        for event in &mut capped[..20] {
            event.dimensions.insert("country", "(other)".to_owned());
        }
        if has_wrong_device {
            capped[0].dimensions.insert("device", "toaster".to_owned());
        }
        let mut world = World::of_tables(2).await;
        let mut earlier = World::of_tables(2).await;
        for (seed, world, events) in [(1, &mut world, &all), (2, &mut earlier, &capped)] {
            world.commit(events).await;
            jobs::compact(&world.context(seed), day()).await.unwrap().unwrap();
        }
        let cold = record(&earlier).cold;
        for segment in &cold {
            world.store.put(&segment.path, earlier.store.get(&segment.path).await.unwrap()).await.unwrap();
        }
        replace_record(&world, v1::ReplacedDay { cold, dimension_values: limit, ..record(&world) }).await;
        assert_eq!(world.verify(day()).await.is_equal(), is_equal, "{limit} {has_wrong_device}");
    }
}

#[tokio::test]
async fn each_setting_that_loses_data_is_named_with_its_amount() {
    let mut world = compacted().await;
    let later = day().next().unwrap();
    world.commit(&events(2, 40, later, &[0])).await;
    world.clock.set(day().end().plus(days(10)));
    let before = StoreRules { schema: Arc::clone(&world.schema), ..StoreRules::default() };
    let found = |after: &StoreRules| {
        let losses = losses(&before, after, &world.catalog.current(), world.clock.now());
        losses.into_iter().map(|loss| (loss.kind, loss.setting, loss.days, loss.events)).collect::<Vec<_>>()
    };
    assert_eq!(found(&before), []);
    let retention = Retention { days: days(11), raw: days(11), ..before.retention };
    assert_eq!(found(&StoreRules { retention, dimension_values: 5, ..before.clone() }), []);
    let after = StoreRules {
        retention: Retention { days: days(10), raw: days(9), ..before.retention },
        old_events: BTreeMap::from([("*".to_owned(), OldEvents::Totals)]),
        schema: schema(&["device"], &crate::world::MEASURES[1..]),
        ..before.clone()
    };
    let expected = [
        (LossKind::Deleted, "--keep-days", 1, 60),
        (LossKind::Deleted, "--keep-raw", 2, 100),
        (LossKind::Deleted, "--site-old-events", 2, 100),
        (LossKind::Hidden, "--dimensions", 2, 100),
        (LossKind::Hidden, "--measures", 2, 100),
    ];
    assert_eq!(found(&after), expected);
}

#[tokio::test]
async fn without_recorded_rules_each_day_that_is_long_overdue_is_a_loss() {
    let mut world = compacted().await;
    let later = day().next().unwrap();
    world.commit(&events(2, 40, later, &[0])).await;
    let now = later.end().plus(days(10));
    for (kept, lost) in [(10, vec![60]), (2, vec![100]), (11, vec![])] {
        let retention = Retention { days: days(kept), ..Retention::FOREVER };
        let rules = StoreRules { retention, ..StoreRules::default() };
        let losses = losses_without_record(rules.clone(), &rules, &world.catalog.current(), now);
        assert_eq!(losses.iter().map(|loss| loss.events).collect::<Vec<_>>(), lost, "{kept} days");
    }
}

#[tokio::test]
async fn a_damaged_coverage_delays_the_expiry_of_no_other_day() {
    let mut world = compacted().await;
    replace_as_earlier_version(&world, record(&world)).await;
    let later = day().next().unwrap();
    world.commit(&events(2, 40, later, &[0])).await;
    jobs::compact(&world.context(1), later).await.unwrap().unwrap();
    flip_a_bit(&world, &record(&world).coverage.unwrap().path).await;
    // A new catalog has no coverage in its cache.
    world.catalog = Arc::new(world.fresh().await);
    expire_after(&world, 40).await;
    assert!(matches!(form(&world, later), DayForm::Cold { .. }));
}
