//! No copy goes before the one that stays is checked, and damaged days are found and repaired.
#![allow(clippy::unwrap_used, reason = "what cannot be here is a failed test")]

use crate::convert::convert_all;
use crate::world::{World, after, bucket, day, days, events, schema};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::catalog::DayForm;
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
    let mut world = World::new(2).await;
    world.commit(&events(1, 60, day(), &[0, 3])).await;
    jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    world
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
    ForgetRequest { site: event.site.clone(), visitor, dry_run: false }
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

#[tokio::test]
async fn late_events_do_not_make_an_expired_bucket_complete() {
    for lacks_marks in [false, true] {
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
        if lacks_marks {
            let record = world.record(day());
            world.replace(v1::ReplacedDay { expired_bucket_start_s: Vec::new(), format: 0, ..record }).await;
            convert_all(&world).await;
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
    flip_a_bit(&world, &world.record(day()).cold[0].path).await;
    assert_eq!(world.verify(day()).await.different_days, [day()].into());
    expire_after(&world, 30).await;
    let report = world.verify(day()).await;
    assert!(matches!(form(&world, day()), DayForm::Cold { .. }));
    assert_eq!((report.different, report.cold_events), (0, 60));
}

#[tokio::test]
async fn a_day_that_cannot_be_repaired_keeps_its_data_and_delays_no_other() {
    for is_frozen in [false, true] {
        let mut world = World::new(2).await;
        let next = day().next().unwrap();
        for of in [day(), next] {
            world.commit(&events(1, 60, of, &[0, 3])).await;
            jobs::compact(&world.context(1), of).await.unwrap().unwrap();
            if is_frozen {
                world.freeze(of).await;
            }
        }
        let before = world.record(day());
        let damaged =
            if is_frozen { [&before.days, &before.cold] } else { [&before.cold, &before.five_minutes] };
        for segment in damaged.into_iter().flatten() {
            flip_a_bit(&world, &segment.path).await;
        }
        expire_after(&world, 31).await;
        assert_eq!(world.record(day()), before, "{is_frozen}");
        let form = form(&world, next);
        assert!(if is_frozen { form.has_only_day_rows() } else { matches!(form, DayForm::Cold { .. }) });
    }
}

#[tokio::test]
async fn garbage_stays_while_the_month_that_replaced_it_is_damaged() {
    let world = compacted().await;
    expire_after(&world, 30).await;
    let month = world.record(day()).cold[0].path.clone();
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
    let mut world = World::new(2).await;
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
    let mut world = World::new(2).await;
    let next = day().next().unwrap();
    for of in [day(), next] {
        world.commit(&events(1, 60, of, &[0])).await;
        jobs::compact(&world.context(1), of).await.unwrap().unwrap();
    }
    let request = first_visitor(&world);
    let of_next = || world.catalog.current().day(next).unwrap().record().unwrap().encode();
    let before = of_next();
    for segment in [&world.record(day()).cold[0], &world.record(day()).five_minutes[0]] {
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
    let path = world.record(day()).coverage.unwrap().path;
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
    let mut world = World::new(2).await;
    let blocks = world.blocks(&events(1, 60, day(), &[0, 3]));
    for _ in 0..2 {
        world.commit_blocks(&blocks).await;
        jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    }
    assert_eq!((counted(&world).await, world.verify(day()).await.different), (60, 0));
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
    assert_eq!(found(&StoreRules { retention, ..before.clone() }), []);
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
    let later = day().next().unwrap();
    world.commit(&events(2, 40, later, &[0])).await;
    jobs::compact(&world.context(1), later).await.unwrap().unwrap();
    flip_a_bit(&world, &world.record(day()).coverage.unwrap().path).await;
    // A new catalog has no coverage in its cache.
    world.catalog = Arc::new(world.fresh().await);
    expire_after(&world, 40).await;
    assert!(matches!(form(&world, later), DayForm::Cold { .. }));
}
