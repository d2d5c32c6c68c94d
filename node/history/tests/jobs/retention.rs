//! Retention removes expired data, and nothing else.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

use crate::world::{
    TestEvent, World, after, assert_same, bucket, day, days, events, hours, naive, old_schema,
};
use proptest::prelude::*;
use std::collections::BTreeSet;
use std::time::Duration;
use tidemark_history::day::DayStart;
use tidemark_history::export::{mark, stored_flushes};
use tidemark_history::jobs;
use tidemark_history::jobs::garbage::GarbageError;
use tidemark_history::jobs::retention::{Expiry, plan};
use tidemark_history::retention::Retention;
use tidemark_model::data::time::EventTime;

const GRACE: Duration = Duration::from_secs(86_400);

#[tokio::test]
async fn each_kind_goes_when_it_is_old_enough_and_not_before() {
    let kinds = ["rollup/5m/", "rollup/1d/", "raw/", "days/", "coverage/", "commits/", "replacements/"];
    let of_compacted = [(30, [0, 0, 0, 1, 1, 0, 1]), (730, [0, 0, 0, 0, 1, 0, 1])];
    let of_frozen = [(9, [0, 1, 1, 0, 1, 0, 1]), (30, [0, 1, 0, 0, 1, 0, 1]), (730, [0, 0, 0, 0, 1, 0, 1])];
    for (is_frozen, ages) in [(false, &of_compacted[..]), (true, &of_frozen)] {
        let mut world = World::new(2).await;
        world.commit(&events(1, 60, day(), &[0, 3])).await;
        let retention = Retention::default();
        let due = |age| plan(&world.catalog.current(), day().end().plus(age), &retention);
        assert_eq!(due(days(800)), [], "nothing goes before it is compacted");
        jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
        if is_frozen {
            world.freeze(day()).await;
        }
        let second = Duration::from_secs(1);
        let expiry = |five_minutes, raw, all| vec![Expiry { day: day(), five_minutes, raw, all }];
        assert_eq!(due(days(9) - second), []);
        for age in [days(9), days(30) - second] {
            assert_eq!(due(age), if is_frozen { expiry(true, false, false) } else { vec![] });
        }
        assert_eq!(due(days(30)), expiry(is_frozen, true, false));
        assert_eq!(due(days(730)), expiry(true, true, true));

        let expected = naive(&world.events, &world.schema, true);
        for &(age, left) in ages {
            world.clock.set(day().end().plus(days(age)));
            jobs::expire(&world.context(1), &retention).await.unwrap().unwrap();
            assert!(jobs::expire(&world.context(1), &retention).await.unwrap().is_none());
            world.clock.set(day().end().plus(days(age)).plus(GRACE));
            jobs::collect_garbage(&world.context(1), GRACE).await.unwrap();
            let paths = world.paths().await;
            let counts = kinds.map(|kind| paths.iter().filter(|path| path.starts_with(kind)).count());
            assert_eq!(counts, left, "after {age} days: {paths:#?}");
            if age < 730 {
                assert_same(&world.day_rows(&world.schema).await, &expected);
            }
            let fresh = world.fresh().await;
            assert_eq!(fresh.current().damaged(), []);
            assert!(fresh.day_coverage(day()).await.unwrap().is_some());
            assert_eq!(fresh.current().next_number(bucket(day(), 0)), 2, "replaced commits stay replaced");
        }
    }
}

#[tokio::test]
async fn many_days_go_in_one_replacement() {
    let mut world = World::new(2).await;
    let of: Vec<DayStart> = std::iter::successors(Some(day()), |day| day.next()).take(4).collect();
    for (seed, &day) in of.iter().enumerate() {
        world.commit(&events(seed as u64, 20, day, &[0])).await;
        jobs::compact(&world.context(1), day).await.unwrap().unwrap();
    }
    world.clock.set(of[2].end().plus(days(30)));
    let record = jobs::expire(&world.context(1), &Retention::default()).await.unwrap().unwrap();
    assert_eq!(record.days().collect::<Vec<_>>(), of[..3]);
    assert_eq!(record.message().reason, "retention");
}

#[tokio::test]
async fn late_events_of_a_day_without_five_minute_rows_join_its_rows() {
    let mut world = World::new(4).await;
    world.commit(&events(1, 100, day(), &[0, 3])).await;
    jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    world.freeze(day()).await;
    world.clock.set(day().end().plus(days(10)));
    jobs::expire(&world.context(1), &Retention::default()).await.unwrap().unwrap();
    world.commit(&events(2, 50, day(), &[3, 4])).await;
    jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    assert_same(&world.day_rows(&world.schema).await, &naive(&world.events, &world.schema, true));
    assert_eq!(world.five_minutes(&world.schema).await, Vec::<String>::new());
    let report = world.verify(day()).await;
    assert!(report.is_equal() && report.checksummed_days == 1, "{report:?}");
}

#[tokio::test]
async fn garbage_is_unreferenced_for_longer_than_the_grace() {
    let mut world = World::new(2).await;
    world.commit(&events(1, 60, day(), &[0, 3])).await;
    let before = world.paths().await;
    jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    let named = world.catalog.current().referenced_paths();
    // Objects of an interrupted writer, of another member, and of an unknown one.
    let lost = [
        "rollup/5m/2090-03-01/00-00/node-00000000000000ff.parquet",
        "raw/2090-03-01/00-00/node-00000000000000ff.parquet",
        "rollup/1d/2090-02-01/node-00000000000000ff-0.parquet",
        "coverage/2090-03-01/00000000000000ff",
        "probe/00000000000004d2-race",
    ];
    let foreign =
        ["rollup/5m/2090-03-01/notes.txt", "raw/readme", "mine/1", "commits/2090-03-01/00-00/1", "cluster"];
    for path in lost.iter().chain(&foreign) {
        world.store.put(path, "x".into()).await.unwrap();
    }
    // The two commits, and their tables, which have become one.
    assert_eq!(before.len(), 4);
    let replaced = before.iter().map(String::as_str);
    let expected: BTreeSet<&str> = replaced.chain(lost).collect();
    let context = world.context(2);

    // Queries in progress may still read the replaced segments.
    let early = jobs::find_garbage(&context, GRACE).await.unwrap();
    assert_eq!(
        early.paths,
        ["probe/00000000000004d2-race", "rollup/1d/2090-02-01/node-00000000000000ff-0.parquet"]
    );
    world.clock.set(day().end().plus(GRACE));
    let dry = jobs::find_garbage(&context, GRACE).await.unwrap();
    assert_eq!(dry.paths.iter().map(String::as_str).collect::<BTreeSet<_>>(), expected);
    assert!(dry.bytes > 0);
    let all = world.paths().await;
    assert_eq!(jobs::collect_garbage(&context, GRACE).await.unwrap(), dry);
    let left = world.paths().await;
    assert_eq!(all.difference(&left).cloned().collect::<Vec<_>>(), dry.paths);
    assert!(named.iter().all(|path| path == "cluster" || left.contains(path)));
    assert!(foreign.iter().all(|path| left.contains(*path)));
    assert_eq!(jobs::collect_garbage(&context, GRACE).await.unwrap().paths, Vec::<String>::new());
}

#[tokio::test]
async fn young_objects_stay_whatever_their_writer() {
    let world = World::new(2).await;
    world.store.put("raw/2090-03-01/00-00/node-00000000000000ff.parquet", "x".into()).await.unwrap();
    // The clock of the store determines the age of an object.
    let written = world.store.list("raw").await.unwrap()[0].modified;
    world.clock.set(written.plus(GRACE).minus(Duration::from_millis(1)));
    assert_eq!(jobs::find_garbage(&world.context(1), GRACE).await.unwrap().paths.len(), 0);
    world.clock.set(written.plus(GRACE));
    assert_eq!(jobs::find_garbage(&world.context(1), GRACE).await.unwrap().paths.len(), 1);
}

#[tokio::test]
async fn nothing_is_deleted_while_anything_of_history_is_damaged() {
    let mut world = World::new(2).await;
    world.commit(&events(1, 60, day(), &[0, 3])).await;
    jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    world.commit(&events(2, 60, day(), &[3])).await;
    world.commit(&events(3, 60, day(), &[3])).await;
    world.clock.set(day().end().plus(days(3)));
    let named = world.catalog.current().referenced_paths();
    let all = world.paths().await;
    assert!(!jobs::find_garbage(&world.context(1), GRACE).await.unwrap().paths.is_empty());
    for path in named.iter().filter(|path| *path != "cluster" && !path.ends_with("/00000003")) {
        let whole = world.store.get(path).await.unwrap();
        let is_record = path.starts_with("commits/") || path.starts_with("replacements/");
        world.store.delete(path).await.unwrap();
        let error = jobs::collect_garbage(&world.context(1), GRACE).await.unwrap_err();
        let GarbageError::Damaged(unreadable) = &error else { panic!("{error}") };
        assert!(unreadable.first.iter().any(|text| text.contains(path)), "{path}: {error}");
        if is_record {
            world.store.put(path, whole.slice(..whole.len() - 1)).await.unwrap();
            let error = jobs::collect_garbage(&world.context(1), GRACE).await.unwrap_err();
            assert!(error.to_string().contains(path.as_str()), "{path}: {error}");
        }
        world.store.put(path, whole).await.unwrap();
        assert_eq!(world.paths().await, all, "nothing was deleted for {path}");
    }
}

/// Step of a random schedule.
#[derive(Clone, Debug)]
enum Act {
    Commit { seed: u64, day: usize, bucket: usize },
    Compact { day: usize },
    Rebuild { day: usize, site: u8, whole: bool },
    Expire,
    Garbage,
    Wait { hours: u64 },
}

fn act() -> impl Strategy<Value = Act> {
    let day = 0_usize..3;
    prop_oneof![
        4 => (any::<u64>(), day.clone(), 0_usize..4).prop_map(|(seed, day, bucket)| Act::Commit { seed, day, bucket }),
        3 => day.clone().prop_map(|day| Act::Compact { day }),
        1 => (day, 0_u8..4, any::<bool>()).prop_map(|(day, site, whole)| Act::Rebuild { day, site, whole }),
        2 => Just(Act::Expire),
        2 => Just(Act::Garbage),
        3 => (1_u64..24 * 12).prop_map(|hours| Act::Wait { hours }),
        1 => (1_u64..24 * 400).prop_map(|hours| Act::Wait { hours }),
    ]
}

/// Expected events of a day.
#[derive(Clone, Default)]
struct Model {
    open: Vec<TestEvent>,
    replaced: Vec<TestEvent>,
    /// True if its tables are expired.
    expired: bool,
}

impl Model {
    fn replace(&mut self) {
        let nothing_left = self.replaced.is_empty() && !self.open.is_empty();
        // After everything of a day has expired, the day starts again.
        self.expired &= !nothing_left;
        self.replaced.append(&mut self.open);
    }
}

async fn perform(world: &mut World, act: &Act, now: &mut EventTime, of: &[DayStart], models: &mut [Model]) {
    match *act {
        Act::Commit { seed, day, bucket } => {
            let events = events(seed, 12, of[day], &[bucket]);
            world.commit(&events).await;
            models[day].open.extend(events);
        }
        Act::Compact { day } => {
            jobs::compact(&world.context(1), of[day]).await.unwrap();
            models[day].replace();
        }
        Act::Rebuild { day, site, whole } => {
            let site = (site < 3).then(|| format!("site{site}.com"));
            let to = if whole { after(of[day]) } else { bucket(of[day], 2) };
            // The rebuild may be refused, and then changes nothing.
            let rebuilt =
                jobs::rebuild(&world.context(1), site.as_deref(), bucket(of[day], 0), to, &old_schema())
                    .await;
            if matches!(rebuilt, Ok(Some(_))) {
                models[day].replace();
            }
        }
        Act::Expire => {
            for expiry in plan(&world.catalog.current(), *now, &Retention::default()) {
                let model = &mut models[of.iter().position(|&day| day == expiry.day).unwrap()];
                model.expired |= expiry.raw;
                if expiry.all {
                    model.replaced.clear();
                }
            }
            jobs::expire(&world.context(1), &Retention::default()).await.unwrap();
        }
        Act::Garbage => _ = jobs::collect_garbage(&world.context(1), GRACE).await.unwrap(),
        Act::Wait { hours: some } => {
            *now = now.plus(hours(some));
            world.clock.set(*now);
        }
    }
}

/// Checks that every referenced object exists, and that all rows are right.
async fn check(world: &World, of: &[DayStart], models: &[Model]) {
    let history = world.fresh().await.current();
    assert_eq!(history.damaged(), []);
    let paths = world.paths().await;
    let named = history.referenced_paths();
    let missing: Vec<_> = named.iter().filter(|path| *path != "cluster" && !paths.contains(*path)).collect();
    assert_eq!(missing, Vec::<&String>::new());
    let mut five_minutes = Vec::new();
    let mut of_days = Vec::new();
    for model in models {
        five_minutes.extend_from_slice(&model.open);
        if !model.expired {
            five_minutes.extend_from_slice(&model.replaced);
        }
        of_days.extend_from_slice(&model.replaced);
    }
    let schema = old_schema();
    assert_same(&world.five_minutes(&schema).await, &naive(&five_minutes, &schema, false));
    assert_same(&world.day_rows(&schema).await, &naive(&of_days, &schema, true));
    for &day in of {
        let report = world.verify(day).await;
        assert!(report.is_equal(), "{day}: {:#?}", report.differences);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn any_schedule_keeps_exactly_the_unexpired_data(acts in prop::collection::vec(act(), 1..30)) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let mut world = World::new(2).await;
            let of: Vec<DayStart> = std::iter::successors(Some(day()), |day| day.next()).take(3).collect();
            let mut models = vec![Model::default(); of.len()];
            let mut now = of[2].end();
            world.clock.set(now);
            for act in &acts {
                perform(&mut world, act, &mut now, &of, &mut models).await;
                check(&world, &of, &models).await;
            }
        });
    }
}

#[tokio::test]
async fn markers_of_destinations_go_with_their_raw_segments() {
    let mut world = World::new(2).await;
    world.commit(&events(1, 60, day(), &[0, 3])).await;
    let crm = "crm".parse().unwrap();
    for raw in stored_flushes(&world.catalog.current()) {
        mark(&world.store, &crm, &raw.name, Some(5)).await.unwrap();
        mark(&world.store, &crm, &raw.name, None).await.unwrap();
    }
    jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    let kept: Vec<u64> = stored_flushes(&world.catalog.current()).map(|raw| raw.commit).collect();
    assert_eq!(kept, [1, 1], "segments stay under the numbers of their commits");
    for (age, markers) in [(20, 4), (31, 0)] {
        world.clock.set(day().end().plus(days(age)));
        jobs::expire(&world.context(1), &Retention::default()).await.unwrap();
        world.clock.set(day().end().plus(days(age)).plus(GRACE));
        jobs::collect_garbage(&world.context(1), GRACE).await.unwrap();
        assert_eq!(world.store.list("destinations").await.unwrap().len(), markers, "after {age} days");
    }
}
