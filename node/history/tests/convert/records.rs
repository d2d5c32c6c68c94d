//! Old records that no sample store has. They are made from current ones.

use super::{convert_all, form};
use crate::world::{MEASURES, World, assert_same, bucket, day, days, events, naive, schema};
use std::sync::Arc;
use tidemark_history::catalog::DayForm;
use tidemark_history::convert::days_left;
use tidemark_history::format::record::{self, RecordKind};
use tidemark_history::jobs;
use tidemark_history::jobs::merge::{self, Schedule};
use tidemark_history::retention::Retention;
use tidemark_proto::v1;

/// Limit on the values of a dimension, by which a record without the number of its format shows that it has parts.
const NO_LIMIT: u32 = u32::MAX;

/// Takes the number of its format from the record of the day.
async fn make_old(world: &World, dimension_values: u32) {
    world.replace(v1::ReplacedDay { format: 0, dimension_values, ..world.record(day()) }).await;
}

async fn compact(world: &World) {
    jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
}

async fn assert_recounted(world: &World) {
    assert_same(&world.day_rows(&world.schema).await, &naive(&world.events, &world.schema, true));
    assert_same(&world.five_minutes(&world.schema).await, &naive(&world.events, &world.schema, false));
    let report = world.verify(day()).await;
    assert_eq!((report.differences, report.events), (vec![], world.events.len() as u64));
}

#[tokio::test]
async fn blocks_that_were_compacted_twice_count_once() {
    let mut world = World::new(2).await;
    world.events = events(1, 60, day(), &[3]);
    let blocks = world.blocks(&world.events.clone());
    world.commit_blocks(&blocks).await;
    compact(&world).await;
    world.commit_blocks(&blocks[1..]).await;
    let repeated = world.catalog.current().bucket(bucket(day(), 3)).commits[0].raw().cloned().unwrap();
    let mut doubled = world.record(day());
    doubled.five_minutes.push(repeated.clone());
    doubled.buckets[0].raw.push(repeated);
    doubled.buckets[0].through = 2;
    world.replace(v1::ReplacedDay { format: 0, ..doubled }).await;
    assert_eq!(world.verify(day()).await.different_days, [day()].into());
    convert_all(&world).await;
    assert_recounted(&world).await;
}

#[tokio::test]
async fn a_day_with_room_for_32_dimensions_gets_the_others() {
    let mut names: Vec<String> = (0..30).map(|at| format!("unused{at}")).collect();
    names.extend(["device", "country", "colour"].map(str::to_owned));
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    for has_commits in [false, true] {
        let mut world = World::new(2).await;
        world.schema = schema(&names[..32], &MEASURES);
        world.commit(&events(1, 60, day(), &[0, 3])).await;
        world.schema = schema(&names, &MEASURES);
        if has_commits {
            for commit in world.catalog.current().day(day()).unwrap().commits() {
                let old =
                    record::encode(RecordKind::Commit, &v1::Commit { format: 0, ..commit.to_message() });
                world.store.put(&commit.path().to_string(), old).await.unwrap();
            }
            world.catalog = Arc::new(world.fresh().await);
        } else {
            compact(&world).await;
            make_old(&world, 100).await;
        }
        assert_ne!(world.five_minutes(&world.schema).await, naive(&world.events, &world.schema, false));
        convert_all(&world).await;
        assert_recounted(&world).await;
    }
}

#[tokio::test]
async fn capped_cold_tables_get_all_values_from_their_tables() {
    let all = events(1, 60, day(), &[0, 3]);
    let mut capped = all.clone();
    for event in &mut capped[..20] {
        event.dimensions.insert("country", "(other)".to_owned());
    }
    let [mut world, mut other] = [World::new(2).await, World::new(2).await];
    for (seed, world, events) in [(1, &mut world, &all), (2, &mut other, &capped)] {
        world.commit(events).await;
        jobs::compact(&world.context(seed), day()).await.unwrap().unwrap();
    }
    let cold = other.record(day()).cold;
    for table in &cold {
        world.store.put(&table.path, other.store.get(&table.path).await.unwrap()).await.unwrap();
    }
    world.replace(v1::ReplacedDay { cold, ..world.record(day()) }).await;
    assert!(!world.verify(day()).await.is_equal(), "a current record has no limit");
    make_old(&world, 3).await;
    assert_eq!(world.verify(day()).await.differences, []);
    convert_all(&world).await;
    assert_recounted(&world).await;
}

#[tokio::test]
async fn a_day_of_parts_keeps_its_files() {
    let mut world = World::new(2).await;
    world.commit(&events(1, 60, day(), &[0, 3])).await;
    compact(&world).await;
    let current = world.record(day());
    make_old(&world, NO_LIMIT).await;
    convert_all(&world).await;
    assert_eq!(world.record(day()), current);
}

#[tokio::test]
async fn the_merge_the_expiry_of_raw_events_and_months_wait_for_the_conversion() {
    let mut world = World::new(2).await;
    world.commit(&events(1, 60, day(), &[0, 3])).await;
    compact(&world).await;
    world.commit(&events(2, 10, day(), &[3])).await;
    world.clock.set(day().end().plus(days(31)));
    let retention = Retention::default();
    for stage in ["merge", "expiry", "month"] {
        let does_work = async || {
            let context = world.context(1);
            let history = world.catalog.current();
            match stage {
                "merge" => match merge::plan(&history, &Schedule::new(&context)).first() {
                    Some(step) => merge::run(&context, &history, step).await.unwrap().is_some(),
                    None => false,
                },
                "expiry" => jobs::expire(&context, &retention).await.unwrap().is_some(),
                _ => jobs::merge_months(&context, &retention).await.unwrap() > 0,
            }
        };
        make_old(&world, NO_LIMIT).await;
        assert!(!does_work().await, "{stage}");
        convert_all(&world).await;
        assert!(does_work().await, "{stage}");
    }
    let report = world.verify(day()).await;
    assert_eq!((report.different, report.cold_events), (0, 70));
}

#[tokio::test]
async fn the_expiry_of_a_whole_day_does_not_wait() {
    let world = super::stored(2).await;
    let compacted = super::date("2026-12-10");
    world.clock.set(compacted.end().plus(Retention::default().days));
    jobs::expire(&world.context(1), &Retention::default()).await.unwrap().unwrap();
    assert!(days_left(&world.catalog.current()) > 0);
    assert_eq!(form(&world, compacted), DayForm::Expired);
    convert_all(&world).await;
    assert_eq!(form(&world, compacted), DayForm::Expired);
}
