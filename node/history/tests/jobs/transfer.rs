//! Backups and moves have all committed events, whatever happens to the store meanwhile.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a panic fails the test")]

use crate::world::{World, after, bucket, catalog_settings, day, days, events, hours};
use object_store::memory::InMemory;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;
use tidemark_history::catalog::Catalog;
use tidemark_history::catalog::usage::StoreUsage;
use tidemark_history::export::{exported, mark, stored_flushes};
use tidemark_history::format::record::{self, RecordKind};
use tidemark_history::jobs;
use tidemark_history::jobs::verify::Verifier;
use tidemark_history::retention::Retention;
use tidemark_history::rules::StoreRules;
use tidemark_history::store::faults::{Action, Faults, FaultyStore};
use tidemark_history::store::join::join;
use tidemark_history::store::{Operation, Store, StoreIdentity};
use tidemark_history::transfer::RetryingStore;
use tidemark_history::transfer::backup::Backups;
use tidemark_history::transfer::relocation::move_store;
use tidemark_model::data::time::Clock as _;
use xxhash_rust::xxh3::xxh3_64;

const IDENTITY: StoreIdentity = StoreIdentity::new(9);

pub(crate) async fn world() -> World {
    let mut world = World::new(2).await;
    assert_eq!(join(&world.store, world.shards, None, 9).await.unwrap(), IDENTITY);
    world.commit(&events(1, 60, day(), &[0, 3])).await;
    world
}

pub(crate) fn empty() -> (FaultyStore, Store) {
    let faulty = FaultyStore::new(Arc::new(InMemory::new()), 3);
    (faulty.clone(), Store::of(Arc::new(faulty)))
}

fn retrying(store: &Store) -> RetryingStore {
    RetryingStore::new(store.clone(), catalog_settings())
}

/// Returns the world's store as another process opens it.
pub(crate) fn source(world: &World) -> RetryingStore {
    retrying(&Store::of(Arc::new(world.faulty.clone())))
}

/// Verifies a store, and returns the number of its events.
pub(crate) async fn events_in(world: &World, store: &Store) -> u64 {
    let catalog = Arc::new(Catalog::load(store.clone(), catalog_settings()).await.unwrap());
    let verifier = Verifier::new(store.clone(), catalog, &world.settings(99));
    let report = verifier.verify(bucket(day(), 0), after(day())).await.unwrap();
    assert!(report.is_equal(), "{report:?}");
    report.events
}

#[tokio::test(start_paused = true)]
async fn a_backup_is_complete_while_compaction_and_garbage_collection_run() {
    let mut repeated = 0;
    for delay_ms in (0..400).step_by(20) {
        let world = world().await;
        let backups = Backups::at(retrying(&empty().1));
        // Only the backup is slow, so that maintenance falls between any two of its calls.
        let slow = FaultyStore::new(Arc::clone(&world.inner) as _, 1);
        slow.set(Faults {
            slow: Some(Duration::from_millis(20)..Duration::from_millis(40)),
            ..Faults::default()
        });
        let snapshots = Arc::new(AtomicU32::new(0));
        let counter = Arc::clone(&snapshots);
        // Each snapshot lists the top level once.
        slow.set_hook(move |operation, path| {
            counter.fetch_add(u32::from(operation == Operation::List && path.is_empty()), Ordering::SeqCst);
            Action::AsSet
        });
        let maintenance = async {
            tokio::time::sleep(Duration::from_millis(delay_ms)).await;
            jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
            assert!(
                !jobs::collect_garbage(&world.context(1), Duration::ZERO).await.unwrap().paths.is_empty()
            );
        };
        let slow_source = retrying(&Store::of(Arc::new(slow.clone())));
        let (report, ()) = tokio::join!(backups.take(&slow_source, &*world.clock), maintenance);
        let (_, restored) = empty();
        let time = report.unwrap().time;
        backups.restore(time, &retrying(&restored), time).await.unwrap();
        assert_eq!(events_in(&world, &restored).await, 60, "after {delay_ms} ms");
        repeated += u32::from(snapshots.load(Ordering::SeqCst) > 1);
    }
    assert!(repeated > 0, "no deletion fell into a backup");
}

#[tokio::test]
async fn each_backup_restores_its_day_until_it_expires() {
    let mut world = world().await;
    let destination = "archive".parse().unwrap();
    let flush = stored_flushes(&world.catalog.current()).next().unwrap().name;
    mark(&world.store, &destination, &flush, None).await.unwrap();
    world.store.put("notes/site0.com/1", "launch".into()).await.unwrap();
    world.store.put("goals/site0.com/1", "signup".into()).await.unwrap();
    world.store.put("shared-links/1", "revoked later".into()).await.unwrap();
    let (_, location) = empty();
    let backups = Backups::at(retrying(&location));
    let first = backups.take(&source(&world), &*world.clock).await.unwrap();

    world.clock.set(first.time.plus(days(1)));
    world.commit(&events(2, 40, day(), &[3, 4])).await;
    jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    jobs::collect_garbage(&world.context(1), Duration::ZERO).await.unwrap();
    let second = backups.take(&source(&world), &*world.clock).await.unwrap();
    world.clock.set(second.time.plus(hours(1)));
    let third = backups.take(&source(&world), &*world.clock).await.unwrap();
    assert_eq!(third.copied.objects, 0);

    for (time, expected) in [(first.time, 60), (second.time, 100)] {
        let (_, restored) = empty();
        backups.restore(time, &retrying(&restored), time).await.unwrap();
        assert_eq!(events_in(&world, &restored).await, expected);
        assert_eq!(restored.identity().await.unwrap(), Some(IDENTITY));
        assert!(exported(&restored, &destination, day()).await.unwrap().complete.contains(&flush));
        assert_eq!(restored.get("notes/site0.com/1").await.unwrap(), "launch");
        assert_eq!(restored.get("goals/site0.com/1").await.unwrap(), "signup");
        assert!(restored.get("shared-links/1").await.unwrap_err().is_not_found());
    }

    location.put("objects/of-another-program.txt", "x".into()).await.unwrap();
    assert_eq!(backups.expire(hours(2), third.time.plus(days(9))).await.unwrap(), 2);
    assert_eq!(backups.times().await.unwrap(), [third.time]);
    assert_eq!(backups.check(third.time).await.unwrap(), third.total);
    // The marker needs no object, and the file of the other program stays.
    assert_eq!(location.list("objects").await.unwrap().len() as u64, third.total.objects - 1 + 1);
}

#[tokio::test]
async fn damage_is_named_and_no_node_joins_an_incomplete_restore() {
    let world = world().await;
    let (_, location) = empty();
    let backups = Backups::at(retrying(&location));
    let time = backups.take(&source(&world), &*world.clock).await.unwrap().time;
    let table = location.list("objects/raw").await.unwrap().remove(0).path;
    let intact = location.get(&table).await.unwrap();
    location.put(&table, vec![0; intact.len()].into()).await.unwrap();
    assert!(backups.check(time).await.unwrap_err().to_string().contains(&table));

    let (_, restored) = empty();
    assert!(backups.restore(time, &retrying(&restored), time).await.is_err());
    assert!(join(&restored, world.shards, None, 1).await.is_err());
    location.put(&table, intact).await.unwrap();
    backups.restore(time, &retrying(&restored), time).await.unwrap();
    assert_eq!(events_in(&world, &restored).await, 60);
    let again = backups.restore(time, &retrying(&restored), time).await.unwrap_err();
    assert!(again.to_string().contains("is not empty"), "{again}");

    let table = world.store.list("raw").await.unwrap().remove(0).path;
    world.store.put(&table, "changed".into()).await.unwrap();
    let fresh = Backups::at(retrying(&empty().1));
    assert!(fresh.take(&source(&world), &*world.clock).await.unwrap_err().to_string().contains(&table));
    assert_eq!(fresh.times().await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn a_move_that_fails_in_its_last_pass_is_repeated_and_leaves_one_store() {
    let mut world = world().await;
    let (faulty, target) = empty();
    faulty.set_hook(|operation, path| match (operation, path) {
        (Operation::Put, "identity") => Action::Fail,
        _ => Action::AsSet,
    });
    let is_done = AtomicBool::new(false);
    let from = source(&world);
    let moving = async {
        assert!(move_store(&from, &retrying(&target)).await.is_err());
        is_done.store(true, Ordering::SeqCst);
    };
    let committing = async {
        // A node does not know yet that the store has lost its identity.
        tokio::time::sleep(Duration::from_millis(500)).await;
        assert!(!is_done.load(Ordering::SeqCst));
        world.commit(&events(2, 40, day(), &[3, 4])).await;
    };
    tokio::join!(moving, committing);
    assert_eq!(events_in(&world, &target).await, 100);
    assert!(world.store.put("raw/late", "x".into()).await.is_err(), "the old store accepts nothing");
    assert_eq!(target.identity().await.unwrap(), None);
    assert!(move_store(&from, &retrying(&empty().1)).await.is_err(), "a second copy would be outdated");

    faulty.set_hook(|_, _| Action::AsSet);
    for _ in 0..2 {
        assert_eq!(move_store(&from, &retrying(&target)).await.unwrap().objects, 0);
        assert_eq!(target.identity().await.unwrap(), Some(IDENTITY));
    }
    assert!(from.check_open().await.unwrap_err().to_string().contains("has moved to"));
}

#[tokio::test(start_paused = true)]
async fn copies_take_every_object_that_is_not_derived() {
    let world = world().await;
    let taken = [
        "regions/erasures/00000000000004d2",
        "regions/connected",
        "rules/node-a",
        "later/kind",
        "raw/readme",
        "readme",
    ];
    let left_out = [
        "tables/rows/x.parquet",
        "raw/_delta_log/0.json",
        "raw/converted/x.parquet",
        "inner/identity",
        "inner/cluster",
    ];
    for path in taken.into_iter().chain(left_out) {
        world.store.put(path, path.into()).await.unwrap();
    }
    let (_, location) = empty();
    let backups = Backups::at(retrying(&location));
    let time = backups.take(&source(&world), &*world.clock).await.unwrap().time;
    let [restored, moved] = [empty().1, empty().1];
    backups.restore(time, &retrying(&restored), time).await.unwrap();
    move_store(&source(&world), &retrying(&moved)).await.unwrap();
    for copy in [restored, moved] {
        for path in taken {
            assert_eq!(copy.get(path).await.unwrap(), path);
        }
        for path in left_out {
            assert!(copy.get(path).await.unwrap_err().is_not_found(), "{path}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeated_move_replaces_a_damaged_copy_of_the_right_size() {
    let world = world().await;
    let (faulty, target) = empty();
    faulty.set_hook(|operation, path| {
        if (operation, path) == (Operation::Put, "identity") { Action::Fail } else { Action::AsSet }
    });
    assert!(move_store(&source(&world), &retrying(&target)).await.is_err());
    faulty.set_hook(|_, _| Action::AsSet);
    for folder in ["raw", "commits"] {
        let object = target.list(folder).await.unwrap().remove(0);
        target.put(&object.path, vec![0; object.size_bytes as usize].into()).await.unwrap();
    }
    assert_eq!(move_store(&source(&world), &retrying(&target)).await.unwrap().objects, 2);
    assert_eq!(events_in(&world, &target).await, 60);
}

#[tokio::test]
async fn an_intact_backup_stays_while_the_later_ones_are_damaged() {
    let world = world().await;
    let (_, location) = empty();
    let backups = Backups::at(retrying(&location));
    let first = backups.take(&source(&world), &*world.clock).await.unwrap().time;
    world.clock.set(first.plus(days(9)));
    jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    let second = backups.take(&source(&world), &*world.clock).await.unwrap().time;
    let table = location.list("objects/days").await.unwrap().remove(0);
    location.put(&table.path, vec![0; table.size_bytes as usize].into()).await.unwrap();
    assert!(backups.expire(days(1), second).await.unwrap_err().to_string().contains(&table.path));
    world.clock.set(second.plus(days(2)));
    let third = backups.take(&source(&world), &*world.clock).await.unwrap().time;
    assert!(backups.expire(days(1), third).await.unwrap_err().to_string().contains(&table.path));
    assert_eq!(backups.times().await.unwrap(), [first, second, third]);
    backups.check(first).await.unwrap();
}

#[tokio::test]
async fn usage_has_a_forecast_after_a_whole_day_and_levels_off() {
    let mut world = world().await;
    let usage = |world: &World| StoreUsage::of(&world.catalog.current(), world.clock.now());
    jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    assert_eq!((usage(&world).total.events, usage(&world).daily), (60, None));

    let next = day().next().unwrap();
    world.clock.set(next.end());
    world.commit(&events(2, 40, next, &[3, 4])).await;
    assert_eq!(usage(&world).daily, None, "the day lacks its cold table");
    jobs::compact(&world.context(1), next).await.unwrap().unwrap();
    let usage = usage(&world);
    let daily = usage.daily.unwrap();
    assert_eq!((usage.total.events, daily.events), (100, 40));
    let named = world.catalog.current().referenced_paths();
    let is_segment =
        |path: &String| named.contains(path) && path != "cluster" && !path.starts_with("replacements/");
    let listed = world.store.list("").await.unwrap();
    let on_disk: u64 =
        listed.iter().filter(|object| is_segment(&object.path)).map(|object| object.size_bytes).sum();
    assert_eq!(usage.total.bytes(), on_disk);

    let retention = Retention::default();
    let final_bytes = usage.final_bytes(&retention).unwrap();
    assert_eq!(final_bytes, 31 * daily.raw_bytes + 731 * daily.lasting_bytes);
    assert_eq!(usage.days_left(10 * daily.bytes(), &retention), Some(10));
    assert!(usage.days_left(100 * daily.bytes(), &retention).unwrap() > 100, "raw events expire");
    assert_eq!(usage.days_left(final_bytes, &retention), None);
}

/// Rules without a time.
#[derive(prost::Message)]
struct UndatedRules {
    #[prost(string, tag = "1")]
    dimension: String,
    #[prost(string, tag = "2")]
    measure: String,
}

#[tokio::test(start_paused = true)]
async fn a_restore_of_rules_without_a_time_has_the_schema_of_the_last_writer() {
    let world = world().await;
    let (_, location) = empty();
    let backups = Backups::at(retrying(&location));
    let time = backups.take(&source(&world), &*world.clock).await.unwrap().time;
    let mut supplement = format!("tidemark backup 1\n{IDENTITY}");
    for node in ["node", "gone"] {
        let rules = UndatedRules { dimension: node.to_owned(), measure: "views=count(view)".to_owned() };
        let bytes = record::encode(RecordKind::Rules, &rules);
        let checksum = xxh3_64(&bytes);
        supplement = format!("{supplement}\n{checksum:016x} {} rules/node-{node}", bytes.len());
        location.put(&format!("objects/rules/node-{node}.{checksum:016x}"), bytes).await.unwrap();
    }
    let path = format!("{}.more", location.list("backups").await.unwrap()[0].path);
    location
        .put(&path, format!("{supplement}\n{:016x}\n", xxh3_64(supplement.as_bytes())).into())
        .await
        .unwrap();

    let (_, restored) = empty();
    backups.restore(time, &retrying(&restored), time).await.unwrap();
    assert_eq!(StoreRules::read_current(&restored).await.unwrap().unwrap().schema.dimensions(), ["node"]);
}
