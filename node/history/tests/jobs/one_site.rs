//! Work for one site among many needs few files, and changes nothing of the others.
#![allow(clippy::unwrap_used, reason = "a test")]

use super::merge::{LARGE, SMALL, parts, settings, traffic, world_with_hours};
use super::rebuild::{expected, rebuild};
use crate::world::{TestEvent, World, after, assert_same, bucket, day, days, events, new_schema};
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::catalog::replacement;
use tidemark_history::jobs::forget::ForgetRequest;
use tidemark_history::jobs::verify::{Verifier, VerifyReport};
use tidemark_history::jobs::{self, JobSettings};
use tidemark_history::store::Operation;
use tidemark_history::store::faults::{Action, Faults};
use tidemark_model::data::frames::dictionary::hash_text;
use tidemark_proto::v1;
use tokio::sync::Notify;

async fn merged_day() -> World {
    let world = world_with_hours(2).await;
    jobs::compact(&world.context_with(settings(&world)), day()).await.unwrap();
    world
}

fn stored_record(world: &World) -> v1::ReplacedDay {
    world.catalog.current().day(day()).unwrap().record().unwrap().encode()
}

async fn verify(world: &World, site: Option<&str>, rows_at_once: u64) -> VerifyReport {
    let settings = JobSettings { rows_at_once, ..world.settings(99) };
    let verifier = Verifier::new(world.store.clone(), Arc::clone(&world.catalog), &settings);
    verifier.for_site(site.map(str::to_owned)).verify(bucket(day(), 0), after(day())).await.unwrap()
}

async fn damage(world: &World, part: &v1::Segment) {
    world.store.put(&part.path, vec![0; part.size_bytes as usize].into()).await.unwrap();
}

async fn damage_other_parts(world: &World) {
    let own = parts(world, Some(SMALL));
    for other in parts(world, None).iter().filter(|part| !own.contains(part)) {
        damage(world, other).await;
    }
}

#[tokio::test]
async fn forget_needs_only_the_parts_of_its_site_and_the_tables_of_its_visitor() {
    let mut world = world_with_hours(2).await;
    world
        .commit(&[TestEvent { site: SMALL.to_owned(), visitor: Some(99), ..traffic(1, 1, 50).remove(0) }])
        .await;
    jobs::compact(&world.context_with(settings(&world)), day()).await.unwrap();
    let history = world.catalog.current();
    let tables = history.day(day()).unwrap().form().five_minutes().iter().filter(|table| table.rows > 1);
    let own = parts(&world, Some(SMALL));
    for other in parts(&world, None).iter().filter(|part| !own.contains(part)).chain(tables) {
        world.store.delete(&other.path).await.unwrap();
    }
    let request = ForgetRequest { site: SMALL.to_owned(), visitor: hash_text("v99"), dry_run: false };
    assert_eq!(jobs::forget(&world.context(0), &request).await.unwrap().events, 1);
    assert_ne!(parts(&world, Some(SMALL)), own);
}

#[tokio::test]
async fn verify_and_rebuild_need_only_the_parts_of_their_site_and_write_no_table() {
    let mut world = merged_day().await;
    let tables = stored_record(&world).five_minutes;
    damage_other_parts(&world).await;
    rebuild(&world, Some(SMALL), bucket(day(), 0), after(day())).await.unwrap().unwrap();
    assert_eq!(stored_record(&world).five_minutes, tables);
    world.commit(&traffic(300, 100, 30)).await;
    let report = verify(&world, Some(SMALL), u64::MAX).await;
    assert_eq!(report.differences, []);
    assert_eq!(report.events, world.events.iter().filter(|event| event.site == SMALL).count() as u64);
    assert!(!verify(&world, Some(LARGE), u64::MAX).await.is_equal());
}

#[tokio::test]
async fn each_rebuild_adds_the_new_schema_to_its_own_site_and_buckets() {
    let mut world = merged_day().await;
    world.commit(&traffic(300, 100, 5)).await;
    let requests = [(Some(LARGE), 4..16), (Some(SMALL), 0..100), (None, 12..20)];
    let requests =
        requests.map(|(site, buckets)| (site, bucket(day(), buckets.start), bucket(day(), buckets.end)));
    for (at, &(site, from, to)) in requests.iter().enumerate() {
        rebuild(&world, site, from, to).await.unwrap().unwrap();
        jobs::compact(&world.context_with(settings(&world)), day()).await.unwrap();
        let is_new = |event: &TestEvent| {
            requests[..=at].iter().any(|(site, from, to)| {
                site.is_none_or(|site| site == event.site)
                    && (from.time().as_unix_ms()..to.time().as_unix_ms()).contains(&event.time_ms)
            })
        };
        assert_same(&world.day_rows(&new_schema()).await, &expected(&world, is_new, true));
        assert_eq!(world.verify(day()).await.differences, []);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rebuild_repeats_only_the_day_that_a_node_has_merged_meanwhile() {
    let mut world = World::new(4).await;
    let today = day().next().unwrap();
    for start in [day(), today] {
        world.commit(&events(1, 50, start, &[0])).await;
    }
    let has_begun = Arc::new(Notify::new());
    let signal = Arc::clone(&has_begun);
    world.faulty.set_hook(move |operation, _| {
        if operation == Operation::Put {
            signal.notify_one();
        }
        Action::AsSet
    });
    world
        .faulty
        .set(Faults { slow: Some(Duration::from_millis(1)..Duration::from_millis(2)), ..Faults::default() });
    let mut rebuilding = std::pin::pin!(rebuild(&world, None, bucket(day(), 0), after(today)));
    tokio::select! {
        _ = &mut rebuilding => panic!("the rebuild has not waited for the store"),
        () = has_begun.notified() => {}
    }
    jobs::compact(&world.context(1_000), today).await.unwrap().unwrap();
    rebuilding.await.unwrap().unwrap();
    let paths = world.paths().await;
    let written = |start| paths.iter().filter(|path| path.starts_with(&format!("days/{start}/"))).count();
    assert_eq!([day(), today].map(written), [1, 3]);
    assert_same(&world.day_rows(&new_schema()).await, &expected(&world, |_| true, true));
}

#[tokio::test]
async fn the_repair_of_other_sites_keeps_the_columns_of_a_rebuilt_one() {
    let world = merged_day().await;
    rebuild(&world, Some(SMALL), bucket(day(), 0), after(day())).await.unwrap().unwrap();
    damage_other_parts(&world).await;
    jobs::repair(&world.context(0), day()).await.unwrap().unwrap();
    assert_same(&world.day_rows(&new_schema()).await, &expected(&world, |event| event.site == SMALL, true));
}

#[tokio::test]
async fn old_parts_are_deleted_once_those_of_their_own_sites_are_sound() {
    let world = merged_day().await;
    let collect = async |age| {
        world.clock.set(day().time().plus(days(age)));
        jobs::collect_garbage(&world.context(age), Duration::ZERO).await.unwrap()
    };
    collect(10_000).await;
    damage_other_parts(&world).await;
    for (age, is_sound) in [(10_001, true), (10_002, false)] {
        let old = parts(&world, Some(SMALL)).remove(0);
        rebuild(&world, Some(SMALL), bucket(day(), 0), after(day())).await.unwrap().unwrap();
        if !is_sound {
            damage(&world, &parts(&world, Some(SMALL))[0]).await;
        }
        assert_eq!(collect(age).await.paths.contains(&old.path), is_sound);
    }
}

#[tokio::test]
async fn verify_names_the_column_in_which_one_event_of_a_part_differs() {
    type Change = fn(&mut TestEvent);
    let changes: [(&str, Change); 4] = [
        ("URL", |event| event.url.push('x')),
        ("visitor", |event| event.visitor = Some(1_000)),
        ("device", |event| _ = event.dimensions.insert("device", "watch".to_owned())),
        ("load_ms", |event| _ = event.values.insert("load_ms", 987_654)),
    ];
    for (column, change) in changes {
        let mut events = traffic(50, 10, 0);
        let mut worlds = [World::new(4).await, World::new(4).await];
        let mut message = v1::Replacement::default();
        for (seed, world) in (0..).zip(&mut worlds) {
            world.commit(&events).await;
            message = jobs::compact(&world.context(seed), day()).await.unwrap().unwrap().message().clone();
            change(&mut events[7]);
        }
        let [other, world] = &worlds;
        message.days[0].cold = parts(other, None);
        for part in &message.days[0].cold {
            world.store.put(&part.path, other.store.get(&part.path).await.unwrap()).await.unwrap();
        }
        replacement::replace(&world.store, world.catalog.current().next_replacement(), &message)
            .await
            .unwrap();
        let differences = world.verify(day()).await.differences;
        assert!(
            matches!(&differences[..], [only] if only.site == SMALL && only.stored.contains(column)),
            "{differences:?}"
        );
    }
}

#[tokio::test]
async fn a_large_bucket_is_verified_table_by_table_and_misses_a_lost_one() {
    let mut world = World::new(4).await;
    for _ in 0..3 {
        world.commit(&traffic(300, 100, 0)).await;
    }
    let record = jobs::compact(&world.context_with(settings(&world)), day()).await.unwrap().unwrap();
    let report = verify(&world, None, 1).await;
    assert_eq!((report.buckets, report.events, report.differences), (1, 900, vec![]));
    let mut message = record.message().clone();
    message.days[0].buckets[0].raw.remove(1);
    message.days[0].five_minutes.remove(1);
    replacement::replace(&world.store, record.number() + 1, &message).await.unwrap();
    let differences = verify(&world, None, 1).await.differences;
    assert!(differences.iter().any(|difference| difference.stored.contains("covered")), "{differences:?}");
}
