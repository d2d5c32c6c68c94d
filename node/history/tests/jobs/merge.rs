//! The merge divides history by site, in small steps that any nodes take in any order.
#![allow(clippy::unwrap_used, reason = "a test")]

use crate::world::{TestEvent, World, assert_same, bucket, day, days, events, hours, naive};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use tidemark_history::catalog::part::{SiteHash, time_range};
use tidemark_history::format::cold::OldEvents;
use tidemark_history::jobs::forget::ForgetRequest;
use tidemark_history::jobs::merge::{self, Schedule, Step};
use tidemark_history::jobs::{self, JobContext, JobSettings};
use tidemark_history::retention::Retention;
use tidemark_history::store::Operation;
use tidemark_history::store::faults::Action;
use tidemark_history::store::paths::ObjectPath;
use tidemark_model::data::calendar::SiteCalendars;
use tidemark_model::data::frames::dictionary::hash_text;
use tidemark_model::data::time::Clock as _;
use tidemark_proto::v1;
use tokio::sync::Notify;

const MERGED_EVENTS: u64 = 400;
pub(super) const LARGE: &str = "site0.com";
pub(super) const SMALL: &str = "site7.com";

/// Returns events of which a third are of the large site, and the others of small ones.
pub(super) fn traffic(count: usize, sites: usize, bucket: usize) -> Vec<TestEvent> {
    let mut all = events(bucket as u64, count, day(), &[bucket]);
    for (at, event) in all.iter_mut().enumerate() {
        event.site = format!("site{}.com", if at % 3 == 0 { 0 } else { at % sites });
    }
    all
}

/// Commits 900 events in each of the first hours.
pub(super) async fn world_with_hours(count: usize) -> World {
    let mut world = World::new(4).await;
    for at in (0..count * 12).step_by(4) {
        world.clock.set(bucket(day(), at).end());
        world.commit(&traffic(300, 100, at)).await;
    }
    world
}

pub(super) fn settings(world: &World) -> JobSettings {
    JobSettings {
        merged_events: MERGED_EVENTS,
        old_events: [("*".to_owned(), OldEvents::Returning)].into(),
        ..world.settings(world.catalog.current().next_replacement())
    }
}

fn schedule(context: &JobContext) -> Schedule {
    Schedule { compact_after: Some(hours(1)), keep_raw: days(30), ..Schedule::new(context) }
}

/// Takes all steps that are due, and returns them.
async fn merge_all(world: &World, settings: JobSettings) -> Vec<Step> {
    let context = world.context_with(settings);
    let mut taken = Vec::new();
    while let Some(step) = merge::plan(&world.catalog.current(), &schedule(&context)).pop() {
        merge::run(&context, &world.catalog.current(), &step).await.unwrap().unwrap();
        taken.push(step);
        assert!(taken.len() < 100, "the merge ends");
    }
    taken
}

pub(super) fn parts(world: &World, site: Option<&str>) -> Vec<v1::Segment> {
    let mut parts = world.catalog.current().day(day()).unwrap().form().cold_tables().to_vec();
    parts.retain(|part| site.is_none_or(|site| SiteHash::new(site).may_be_in(part)));
    parts
}

async fn assert_whole(world: &World) {
    assert_same(&world.day_rows(&world.schema).await, &naive(&world.events, &world.schema, true));
    let report = world.verify(day()).await;
    assert!(report.is_equal(), "{:?}", report.differences);
}

#[tokio::test]
async fn a_small_site_has_one_part_for_each_hour_and_then_one_for_the_day() {
    let world = world_with_hours(3).await;
    for hour in 1..=3 {
        world.clock.set(day().time().plus(hours(hour + 1)));
        merge_all(&world, settings(&world)).await;
        let small = parts(&world, Some("www.site7.com"));
        assert_eq!(small.len() as u64, hour);
        assert!(small.iter().map(time_range).all(|times| times.end.since(times.start) <= hours(1)));
    }
    assert_whole(&world).await;
    world.clock.set(day().end().plus(hours(1)));
    merge_all(&world, settings(&world)).await;
    assert_eq!(parts(&world, Some(SMALL)).len(), 1);
    let large = parts(&world, Some(LARGE));
    assert!(large.len() == 3 && large.iter().all(|part| part.site_hashes.len() == 1), "{large:?}");
    assert!(parts(&world, None).iter().all(|part| part.rows < 2 * MERGED_EVENTS));
    assert_whole(&world).await;
}

#[tokio::test]
async fn sites_share_one_part_up_to_its_limit() {
    for (sites, expected) in [(24, 1..2), (25, 2..3), (64, 3..4), (65, 4..65), (1_500, 63..100)] {
        let mut world = World::new(4).await;
        let mut all = events(1, sites, day(), &[0]);
        for (at, event) in all.iter_mut().enumerate() {
            event.site = format!("site{at}.com");
        }
        world.commit(&all).await;
        jobs::compact(&world.context(1), day()).await.unwrap();
        let parts = parts(&world, None);
        assert!(expected.contains(&parts.len()), "{sites} sites have {} parts", parts.len());
        assert!(parts.iter().all(|part| part.site_hashes.len() <= 24));
    }
}

#[tokio::test]
async fn the_seventeenth_medium_site_starts_another_part() {
    let mut world = World::new(1).await;
    world.group_rows = 16_384;
    let mut of_site = events(1, 4_096, day(), &[0]);
    for site in 0..17 {
        for event in &mut of_site {
            event.site = format!("site{site}.com");
        }
        world.commit(&of_site).await;
    }
    let settings = JobSettings { merged_events: 100_000, ..settings(&world) };
    jobs::compact(&world.context_with(settings), day()).await.unwrap();
    let sites: Vec<usize> = parts(&world, None).iter().map(|part| part.site_hashes.len()).collect();
    assert_eq!(sites, [16, 1]);
}

#[tokio::test]
async fn late_events_leave_the_parts_of_their_day_alone() {
    let mut world = world_with_hours(3).await;
    world.clock.set(day().end().plus(hours(1)));
    merge_all(&world, settings(&world)).await;
    let before = parts(&world, None);
    for late in 1..=10 {
        world.commit(&traffic(1, 1, late)).await;
        world.clock.set(world.clock.now().plus(hours(1)));
        assert!(merge_all(&world, settings(&world)).await.iter().all(|step| step.events <= 10));
    }
    let after = parts(&world, None);
    assert!(after.starts_with(&before) && after.len() <= before.len() + 2);
    assert_whole(&world).await;
}

#[tokio::test]
async fn nodes_share_the_lanes_and_none_undoes_the_work_of_another() {
    let world = world_with_hours(2).await;
    world.clock.set(day().end().plus(hours(1)));
    let context = world.context_with(settings(&world));
    for expected_nodes in [1, 4, 0] {
        let history = world.catalog.current();
        let mut nodes = 0;
        for shard in world.shards.shards() {
            for step in
                merge::plan(&history, &Schedule { own: [shard].into_iter().collect(), ..schedule(&context) })
            {
                assert!(merge::run(&context, &history, &step).await.unwrap().is_some());
                assert!(merge::run(&context, &history, &step).await.unwrap().is_none(), "a step counts once");
                nodes += 1;
            }
        }
        assert_eq!(nodes, expected_nodes);
    }
    assert_whole(&world).await;
}

/// `TIDEMARK_MERGE_SEEDS` runs more seeds.
#[tokio::test]
async fn each_event_counts_once_after_outdated_steps_and_kills_at_any_request() {
    for seed in 0..std::env::var("TIDEMARK_MERGE_SEEDS").map_or(3, |seeds| seeds.parse().unwrap()) {
        let mut random = StdRng::seed_from_u64(seed);
        let mut world = world_with_hours(2).await;
        let mut planned = Vec::new();
        for round in 0..24 {
            let age = [hours(2), hours(3), hours(25), hours(27), days(32), days(33)][round / 4];
            world.clock.set(day().time().plus(age));
            if random.random_bool(0.3) {
                world.commit(&traffic(random.random_range(1..200), 100, random.random_range(0..24))).await;
            }
            let node = JobSettings {
                seed: random.random(),
                merged_events: random.random_range(30..800),
                ..settings(&world)
            };
            let context = world.context_with(JobSettings { seed: random.random(), ..node.clone() });
            jobs::expire(&context, &Retention::default()).await.unwrap();
            let history = world.catalog.current();
            for shard in world.shards.shards() {
                let schedule = Schedule { own: [shard].into_iter().collect(), ..schedule(&context) };
                planned.extend(
                    merge::plan(&history, &schedule).into_iter().map(|step| (Arc::clone(&history), step)),
                );
            }
            if !planned.is_empty() {
                let (history, step) =
                    planned.remove(random.random_range(planned.len().saturating_sub(4)..planned.len()));
                let context = JobContext::new(
                    world.store.clone(),
                    Arc::new(world.fresh().await),
                    node,
                    world.clock.clone(),
                );
                let killed = kill_after(&world, random.random_range(0..200));
                tokio::select! {
                    result = merge::run(&context, &history, &step) => drop(result.unwrap()),
                    () = killed.notified() => {}
                }
                world.faulty.set_hook(|_, _| Action::AsSet);
                world.refresh().await;
            }
        }
        for _ in 0..2 {
            world.clock.set(world.clock.now().plus(days(1)));
            jobs::expire(&world.context(seed), &Retention::default()).await.unwrap();
            merge_all(&world, settings(&world)).await;
        }
        assert!(parts(&world, None).iter().all(|part| part.path.starts_with("months/")), "seed {seed}");
        assert_whole(&world).await;
    }
}

/// Returns the signal that the store has carried out a request to which it never replies.
fn kill_after(world: &World, requests: u32) -> Arc<Notify> {
    let killed = Arc::new(Notify::new());
    let signal = Arc::clone(&killed);
    let seen = AtomicU32::new(0);
    world.faulty.set_hook(move |_, _| {
        if seen.fetch_add(1, Ordering::Relaxed) < requests {
            return Action::Pass;
        }
        signal.notify_one();
        Action::Hang
    });
    killed
}

/// Alone, it would get its own numbers of visitors.
#[tokio::test]
async fn the_first_half_of_a_local_day_waits_for_a_damaged_second_half() {
    let mut world = World::new(4).await;
    let next = day().next().unwrap();
    for (day, at) in [(day(), 280), (next, 10)] {
        world.clock.set(bucket(day, at).end());
        world.commit(&events(1, 50, day, &[at])).await;
    }
    let calendars = SiteCalendars::new([("*".to_owned(), "America/New_York".parse().unwrap())], []);
    let settings = || JobSettings { calendars: calendars.clone(), ..settings(&world) };
    for age in [days(2), days(30), days(31)] {
        merge_all(&world, settings()).await;
        world.clock.set(day().end().plus(age));
        jobs::expire(&world.context_with(settings()), &Retention::default()).await.unwrap();
    }
    let schedule = schedule(&world.context_with(settings()));
    assert_eq!(merge::plan(&world.catalog.current(), &schedule).len(), 1);
    let path = ObjectPath::Commit { bucket: bucket(next, 10), number: 2 };
    world.store.put(&path.to_string(), "torn".into()).await.unwrap();
    assert_eq!(merge::plan(&world.fresh().await.current(), &schedule).len(), 0);
}

#[tokio::test]
async fn hourly_replacements_become_garbage_although_further_ones_follow() {
    let world = world_with_hours(3).await;
    for hour in 2..=4 {
        world.clock.set(day().time().plus(hours(hour)));
        merge_all(&world, settings(&world)).await;
    }
    let garbage = jobs::find_garbage(&world.context(0), hours(1)).await.unwrap().paths;
    assert_eq!(garbage, ["replacements/00000001", "replacements/00000002", "replacements/00000003"]);
}

#[tokio::test]
async fn a_site_finds_all_its_rows_and_receipts_in_its_range_of_a_large_commit() {
    let mut world = World::new(1).await;
    world.group_rows = 16_384;
    let all = traffic(65_536, 100, 0);
    let blocks: Vec<v1::Block> = all.chunks(4_096).flat_map(|some| world.blocks(some)).collect();
    world.commit_blocks(&blocks).await;
    let history = world.catalog.current();
    let commit = &history.bucket(bucket(day(), 0)).commits[0];
    let mut ranges = Vec::new();
    let mut counted = 0;
    for site in all.iter().map(|event| event.site.as_str()).collect::<BTreeSet<_>>() {
        let range = commit.queried_for(Some(site)).unwrap();
        assert!(range.rows <= 8_192 || site == LARGE);
        if ranges.last().is_none_or(|(last, _)| *last != range) {
            let rows = world.read(&range).await;
            counted += rows.facts.iter().map(|row| row.facts.counted).sum::<u64>();
            ranges.push((range, rows));
        }
        assert!(ranges.last().unwrap().1.sites.iter().any(|name| name == site));
    }
    assert_eq!([counted, ranges.iter().map(|(range, _)| range.rows).sum()], [65_536; 2]);
    assert_eq!(commit.queried_for(Some("a.example")), None);
}

#[tokio::test]
async fn a_day_is_sound_after_its_last_visitor_is_forgotten_and_other_commits_stay() {
    let mut world = World::new(4).await;
    let visit = |visitor, at, ms| TestEvent {
        visitor: Some(visitor),
        time_ms: bucket(day(), at).time().as_unix_ms() + ms,
        ..traffic(1, 1, 0).remove(0)
    };
    world.commit(&[visit(1, 0, 0), visit(1, 5, 1_234), visit(99, 5, 77_777)]).await;
    let request = ForgetRequest { site: LARGE.to_owned(), visitor: hash_text("v99"), dry_run: false };
    assert_eq!(jobs::forget(&world.context(0), &request).await.unwrap().events, 1);
    assert_eq!(world.catalog.current().day(day()).unwrap().commits().count(), 1);
    let report = world.verify(day()).await;
    assert!(report.is_equal(), "{:?}", report.differences);
}

#[tokio::test]
async fn a_day_just_past_the_size_of_a_run_gives_a_small_site_one_part() {
    let mut world = World::new(4).await;
    for at in 0..=MERGED_EVENTS as usize / 20 {
        world.commit(&traffic(20, 10, at)).await;
    }
    jobs::compact(&world.context_with(settings(&world)), day()).await.unwrap();
    assert_eq!(parts(&world, Some(SMALL)).len(), 1);
}

#[tokio::test]
async fn a_busy_hour_is_due_from_its_own_end_and_a_quiet_one_from_that_of_its_day() {
    for (merged_events, due) in [(900, hours(2)), (901, hours(25))] {
        let world = world_with_hours(1).await;
        let context = world.context_with(JobSettings { merged_events, ..settings(&world) });
        let due_since = |age| {
            merge::due_since(
                &world.catalog.current(),
                &Schedule { now: day().time().plus(age), ..schedule(&context) },
            )
        };
        assert_eq!([due_since(hours(1)), due_since(days(3))], [None, Some(day().time().plus(due))]);
    }
}

#[tokio::test]
async fn one_run_past_those_that_are_joined_at_once_loses_no_event() {
    let mut world = World::new(1).await;
    for at in 0..257 {
        world.commit(&traffic(2, 2, at)).await;
    }
    world.clock.set(day().end().plus(hours(1)));
    merge_all(&world, JobSettings { merged_events: 2, ..settings(&world) }).await;
    assert_eq!(parts(&world, Some(LARGE)).len(), 257);
    merge_all(&world, JobSettings { merged_events: 100_000, ..settings(&world) }).await;
    assert!(parts(&world, Some(LARGE)).len() <= 2);
    assert_whole(&world).await;
}

#[tokio::test]
async fn runs_and_months_are_due_since_the_last_change_of_their_day() {
    let world = world_with_hours(2).await;
    let context = world.context_with(settings(&world));
    let due_since = |age| {
        let later = Schedule { now: day().end().plus(age), ..schedule(&context) };
        merge::due_since(&world.catalog.current(), &later).map(|time| time.since(day().end()))
    };
    world.clock.set(day().end().plus(hours(2)));
    let history = world.catalog.current();
    merge::run(&context, &history, &merge::plan(&history, &schedule(&context))[0]).await.unwrap();
    assert_eq!(due_since(days(3)), Some(hours(2)));
    merge_all(&world, settings(&world)).await;
    assert_eq!(due_since(days(3)), None);
    world.clock.set(day().end().plus(days(31)));
    jobs::expire(&context, &Retention::default()).await.unwrap();
    assert_eq!(due_since(days(40)), Some(days(31)));
    merge_all(&world, settings(&world)).await;
    assert_eq!(due_since(days(40)), None);
}

/// A node skips a damaged day only after it has met the damage itself. Until then its later months wait.
#[tokio::test]
async fn all_nodes_try_an_expired_day_that_makes_no_progress() {
    let mut world = World::new(4).await;
    let expired_at = day().end().plus(days(30));
    world.clock.set(expired_at);
    world.commit(&traffic(10, 2, 0)).await;
    let context = world.context_with(settings(&world));
    let busy_nodes = |waited| {
        let now = expired_at.plus(hours(waited));
        let schedules = world.shards.shards().map(|shard| Schedule {
            now,
            own: [shard].into_iter().collect(),
            ..schedule(&context)
        });
        schedules.filter(|schedule| !merge::plan(&world.catalog.current(), schedule).is_empty()).count()
    };
    assert_eq!([6, 7].map(busy_nodes), [1, 4], "commits");
    jobs::compact(&context, day()).await.unwrap();
    jobs::expire(&context, &Retention::default()).await.unwrap();
    assert_eq!([6, 7].map(busy_nodes), [1, 4], "parts");
}

#[tokio::test]
async fn retention_reads_each_part_once() {
    let world = world_with_hours(1).await;
    jobs::compact(&world.context_with(settings(&world)), day()).await.unwrap();
    world.clock.set(day().end().plus(days(30)));
    let reads = Arc::new(AtomicU32::new(0));
    let counter = Arc::clone(&reads);
    world.faulty.set_hook(move |operation, path| {
        counter
            .fetch_add((operation == Operation::Get && path.starts_with("days/")).into(), Ordering::Relaxed);
        Action::Pass
    });
    jobs::expire(&world.context(0), &Retention::default()).await.unwrap().unwrap();
    assert_eq!(reads.load(Ordering::Relaxed) as usize, parts(&world, None).len());
}

#[tokio::test]
async fn the_coverage_of_an_hour_leaves_memory_when_the_next_hour_is_merged() {
    let world = world_with_hours(2).await;
    let mut coverages = Vec::new();
    for hour in [2, 3] {
        world.clock.set(day().time().plus(hours(hour)));
        merge_all(&world, settings(&world)).await;
        coverages.push(Arc::downgrade(&world.catalog.day_coverage(day()).await.unwrap().unwrap()));
    }
    assert_eq!([coverages[0].strong_count(), coverages[1].strong_count()], [0, 1]);
}

#[tokio::test]
async fn a_table_that_exceeds_the_memory_is_merged_by_row_groups() {
    let mut world = World::new(1).await;
    world.group_rows = 16_384;
    world.commit(&events(1, (1 << 18) + 1, day(), &[0])).await;
    let settings = JobSettings { merged_events: 20_000, group_rows: 16_384, ..settings(&world) };
    jobs::compact(&world.context_with(settings), day()).await.unwrap();
    // Each of the three sites has about 87,000 events.
    assert!(parts(&world, None).iter().all(|part| part.rows < 40_000));
    assert_same(&world.day_rows(&world.schema).await, &naive(&world.events, &world.schema, true));
}
