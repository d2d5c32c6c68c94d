//! Rows of local days count each event once, whatever time zones the members have, and whenever they learn of a change.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

use crate::world::{World, after, bucket, day, days, events};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::BTreeMap;
use tidemark_history::catalog::RefreshScope;
use tidemark_history::day::DayStart;
use tidemark_history::jobs::{self, JobContext, JobSettings};
use tidemark_history::retention::Retention;
use tidemark_model::data::calendar::SiteCalendars;
use tidemark_model::data::frames::measure::MeasureColumn;
use tidemark_model::data::time::{BucketStart, EventTime};

const ZONES: [&str; 6] =
    ["UTC", "America/New_York", "Asia/Kathmandu", "Pacific/Auckland", "Europe/London", "Australia/Lord_Howe"];

/// Views by site and first bucket of the row.
type Views = BTreeMap<(String, BucketStart), u64>;

fn calendars(of: [&str; 2]) -> SiteCalendars {
    let sites = ["site0.com", "*"].into_iter().zip(of);
    SiteCalendars::new(sites.map(|(site, zone)| (site.to_owned(), zone.parse().unwrap())), [])
}

fn context(world: &World, seed: u64, of: [&str; 2]) -> JobContext {
    // Each context needs names of its own.
    let seed = seed + 10 * world.catalog.current().next_replacement();
    world.context_with(JobSettings { calendars: calendars(of), ..world.settings(seed) })
}

/// Returns the views in rows of days, and those that a count of the events gives for the same rows.
async fn counts(world: &World) -> (Views, Views) {
    let history = world.fresh().await.current();
    let mut stored = Views::new();
    let mut counted = Views::new();
    for day in history.all_days() {
        let rows = day.division();
        for segment in &jobs::rows_of_day(&world.context(1), day).await.unwrap() {
            let read = world.read(segment).await;
            let MeasureColumn::Integers(views) = &read.measures[0] else { panic!("views are integers") };
            for (row, (&site, &start)) in read.site.iter().zip(&read.bucket).enumerate() {
                let key = (read.sites[site as usize].clone(), start);
                *stored.entry(key).or_default() += views.get(row).copied().unwrap_or(0);
            }
        }
        let of_day = world
            .events
            .iter()
            .filter(|event| DayStart::containing(EventTime::from_unix_ms(event.time_ms)) == day.start());
        for event in of_day {
            let at = EventTime::from_unix_ms(event.time_ms);
            let spans = &rows.of_site(&event.site).spans;
            let (start, _) = spans.iter().find(|(start, end)| start.time() <= at && at < *end).unwrap();
            *counted.entry((event.site.clone(), *start)).or_default() += u64::from(event.kind == "view");
        }
    }
    (stored, counted)
}

#[tokio::test]
async fn events_count_once_while_members_disagree_on_time_zones() {
    for seed in 0..3 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut world = World::new(4).await;
        let all = [day().previous().unwrap(), day(), day().next().unwrap()];
        world.clock.set(all[2].end().plus(days(1)));
        for step in 0..4 {
            for &day in &all {
                let buckets = [0, 60, 131, 219].map(|at| (at + random.random_range(0..9)) % 288);
                world.commit(&events(100 * seed + step, 30, day, &buckets)).await;
            }
            // Each day is compacted by a member with its own idea of the zones.
            for &day in &all {
                let zones = [0, 1].map(|_| ZONES[random.random_range(0..ZONES.len())]);
                jobs::compact(&context(&world, seed, zones), day).await.unwrap().unwrap();
            }
            let zones = [0, 1].map(|_| ZONES[random.random_range(0..ZONES.len())]);
            match random.random_range(0..4) {
                0 => {
                    let short = Retention { raw: days(3), ..Retention::default() };
                    jobs::expire(&context(&world, seed, zones), &short).await.unwrap();
                }
                1 => {
                    let site = (random.random_range(0..2) == 0).then_some("site0.com");
                    let from = bucket(all[1], 0);
                    let to = after(all[2]);
                    let schema = world.schema.clone();
                    jobs::rebuild(&context(&world, seed, zones), site, from, to, &schema)
                        .await
                        .unwrap()
                        .unwrap();
                }
                _ => {}
            }
            world.catalog.refresh(RefreshScope::All).await.unwrap();
            let (stored, counted) = counts(&world).await;
            assert_eq!(stored, counted, "seed {seed}, step {step}");
        }
        for day in all {
            let report = world.verify(day).await;
            assert!(report.is_equal(), "seed {seed}: {:?}", report.differences);
        }
    }
}

#[tokio::test]
async fn rows_end_at_local_midnight_and_keep_their_division_without_five_minute_rows() {
    let mut world = World::new(2).await;
    world.commit(&events(1, 300, day(), &[0, 59, 60, 287])).await;
    jobs::compact(&context(&world, 1, ["America/New_York", "UTC"]), day()).await.unwrap().unwrap();
    // In New York, the day begins at 05:00 UTC, which is bucket 60.
    let (stored, _) = counts(&world).await;
    let starts = |stored: &Views, site: &str| -> Vec<BucketStart> {
        stored.keys().filter(|(of, _)| of == site).map(|(_, start)| *start).collect()
    };
    assert_eq!(starts(&stored, "site0.com"), [bucket(day(), 0), bucket(day(), 60)]);
    assert_eq!(starts(&stored, "site1.com"), [bucket(day(), 0)]);

    // A rebuild makes days of the new zone.
    let schema = world.schema.clone();
    for (zone, midnight) in [("Asia/Tokyo", 180), ("America/New_York", 60)] {
        let context = context(&world, 4, [zone, "UTC"]);
        jobs::rebuild(&context, Some("site0.com"), bucket(day(), 0), after(day()), &schema)
            .await
            .unwrap()
            .unwrap();
        let (stored, counted) = counts(&world).await;
        assert_eq!(stored, counted);
        assert_eq!(starts(&stored, "site0.com"), [bucket(day(), 0), bucket(day(), midnight)]);
    }

    world.freeze(day()).await;
    world.clock.set(day().end().plus(days(1)));
    let short = Retention { five_minutes: days(0), ..Retention::default() };
    jobs::expire(&context(&world, 2, ["UTC", "UTC"]), &short).await.unwrap().unwrap();
    let mut late = events(2, 300, day(), &[70]);
    late[0].site = "new.com".to_owned();
    world.commit(&late).await;
    jobs::compact(&context(&world, 3, ["Asia/Tokyo", "Asia/Tokyo"]), day()).await.unwrap().unwrap();
    let (stored, counted) = counts(&world).await;
    assert_eq!(stored, counted);
    assert_eq!(starts(&stored, "site0.com"), [bucket(day(), 0), bucket(day(), 60)]);
    // A site without rows of this day gets those of its present zone. Bucket 70 is before midnight in Tokyo.
    let history = world.fresh().await.current();
    let stored_day = history.day(day()).unwrap();
    let of_new = stored_day.division().of_site("new.com").clone();
    assert_eq!((of_new.timezone.as_str(), of_new.spans[1].0), ("Asia/Tokyo", bucket(day(), 180)));
    assert!(history.sites().named.contains("new.com"));
}
