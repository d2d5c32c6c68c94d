//! A rebuilt day is a compacted day. None of its records ever names rows.
#![allow(clippy::unwrap_used, reason = "what cannot be here is a failed test")]

use super::event_tables::archive;
use super::rebuild::{assert_rows, is_mine, rebuild};
use crate::world::{TestEvent, World, after, bucket, day, days, events, new_schema, old_schema};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_history::catalog::known_records::KnownRecords;
use tidemark_history::catalog::replacement::ReplacementRecord;
use tidemark_history::catalog::{DayForm, DayHistory, DayRecord};
use tidemark_history::export::stored_flushes;
use tidemark_history::format::table::is_table;
use tidemark_history::jobs::forget::ForgetRequest;
use tidemark_history::jobs::rebuild::RebuildError;
use tidemark_history::jobs::receipts::{Receipts, receipts};
use tidemark_history::jobs::{self, JobError, JobSettings};
use tidemark_history::retention::Retention;
use tidemark_history::store::paths::ObjectPath;
use tidemark_model::data::blocks::block::{BlockId, DecodedBlock};
use tidemark_model::data::calendar::SiteCalendars;
use tidemark_model::data::events::event::visitor_hash;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_proto::v1;

const SITE: Option<&str> = Some("site1.com");

/// Returns a compacted day with late commits, under the old schema.
async fn compacted_day() -> World {
    let mut world = World::new(4).await;
    world.commit(&events(1, 200, day(), &[0, 7, 100])).await;
    jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    world.commit(&events(2, 60, day(), &[7, 8])).await;
    world
}

async fn rebuild_day(world: &World, site: Option<&str>) {
    rebuild(world, site, bucket(day(), 0), after(day())).await.unwrap().unwrap();
}

fn stored_day(world: &World) -> Arc<DayHistory> {
    Arc::clone(world.catalog.current().day(day()).unwrap())
}

async fn all_receipts(world: &World) -> Receipts {
    receipts(&world.store, &world.catalog, world.shards, None, (bucket(day(), 0), after(day())))
        .await
        .unwrap()
}

/// Returns the events of each flush with their ids, as destinations get them.
async fn flushed_events(world: &World) -> Vec<(u64, BlockId, Vec<v1::Event>)> {
    let mut all = Vec::new();
    let mut decoded = DecodedBlock::default();
    for (attempt, flushed) in archive(world).await {
        for block in flushed.blocks {
            decoded.read(&block, world.shards).unwrap();
            let mut events = decoded.to_events();
            for event in &mut events {
                event.dimensions.sort_by(|a, b| a.key.cmp(&b.key));
                event.values.sort_by(|a, b| a.key.cmp(&b.key));
            }
            all.push((attempt, BlockId::of(&block, world.shards).unwrap(), events));
        }
    }
    all
}

/// Checks that exactly these events have the new schema, that the raw files have each event once, and that the day verifies.
async fn assert_rebuilt(world: &World, is_new: impl Fn(&TestEvent) -> bool + Copy) {
    let stored = stored_day(world);
    assert!(
        matches!(stored.form(), DayForm::Compacted { .. }) && stored.is_converted(),
        "{:?}",
        stored.form()
    );
    assert_rows(world, is_new).await;
    let events = world.events.len() as u64;
    let history = world.catalog.current();
    let files: BTreeMap<_, _> =
        stored_flushes(&history).map(|raw| (raw.segment.path, raw.segment.rows)).collect();
    assert_eq!(files.values().sum::<u64>(), events);
    let report = world.verify(day()).await;
    assert_eq!(report.differences, []);
    assert_eq!((report.events, report.cold_events), (events, events));
}

/// Forgets a visitor of a site, and checks the number of events in the report.
async fn forget(world: &mut World, site: &str) {
    let visitor =
        world.events.iter().filter(|event| event.site == site).find_map(|event| event.visitor).unwrap();
    let mut events = 0;
    for event in world.events.iter_mut().filter(|event| event.site == site && event.visitor == Some(visitor))
    {
        event.visitor = None;
        event.dimensions.remove("colour");
        events += 1;
    }
    for dry_run in [true, false] {
        let visitor = visitor_hash(format!("v{visitor}").as_bytes());
        let request = ForgetRequest { site: site.to_owned(), visitor, dry_run };
        assert_eq!(jobs::forget(&world.context(1), &request).await.unwrap().events, events);
    }
}

async fn retain(world: &World, age_days: u64) {
    world.clock.set(day().end().plus(days(age_days)));
    jobs::expire(&world.context(1), &Retention::default()).await.unwrap();
    jobs::merge_months(&world.context(1), &Retention::default()).await.unwrap();
}

#[tokio::test]
async fn only_the_requested_site_and_buckets_get_the_new_schema() {
    let whole = bucket(day(), 0)..after(day());
    let part = bucket(day(), 7)..bucket(day(), 8);
    for (site, range) in
        [(None, &whole), (None, &part), (SITE, &whole), (SITE, &part), (Some("absent.com"), &whole)]
    {
        let world = compacted_day().await;
        let before = (all_receipts(&world).await, flushed_events(&world).await);
        let is_requested = |event: &TestEvent| {
            site.is_none_or(|site| event.site == site)
                && range.contains(&BucketStart::containing(EventTime::from_unix_ms(event.time_ms)))
        };
        // The second rebuild changes nothing.
        for _ in 0..2 {
            rebuild(&world, site, range.start, range.end).await.unwrap().unwrap();
            assert_rebuilt(&world, is_requested).await;
            assert_eq!((all_receipts(&world).await, flushed_events(&world).await), before);
        }
    }
}

#[tokio::test]
async fn rebuilds_add_up_and_can_be_undone() {
    let world = compacted_day().await;
    rebuild_day(&world, SITE).await;
    rebuild_day(&world, Some("site0.com")).await;
    assert_rebuilt(&world, |event| event.site != "site2.com").await;
    jobs::rebuild(&world.context(1), SITE, bucket(day(), 0), after(day()), &old_schema())
        .await
        .unwrap()
        .unwrap();
    assert_rebuilt(&world, |event| event.site == "site0.com").await;
    rebuild_day(&world, None).await;
    assert_rebuilt(&world, |_| true).await;
    let stored = stored_day(&world);
    let tables: BTreeSet<&String> =
        stored.segments().filter(|segment| is_table(segment)).map(|table| &table.path).collect();
    assert_eq!(tables.len(), 1, "the excerpts are gone");
}

#[tokio::test]
async fn duplicates_of_a_site_without_events_stay() {
    let mut world = World::new(4).await;
    // Each flush of the world reports duplicates of site0.com.
    world.commit(&events(1, 50, day(), &[0]).into_iter().filter(is_mine).collect::<Vec<_>>()).await;
    let before = all_receipts(&world).await;
    rebuild_day(&world, SITE).await;
    assert_eq!(all_receipts(&world).await, before);
    assert_rebuilt(&world, is_mine).await;
}

#[tokio::test]
async fn a_rebuilt_site_takes_late_events_and_forgets_visitors() {
    let mut world = compacted_day().await;
    forget(&mut world, "site1.com").await;
    rebuild_day(&world, SITE).await;
    world.schema = new_schema();
    world.commit(&events(3, 90, day(), &[7, 200]).into_iter().filter(is_mine).collect::<Vec<_>>()).await;
    jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    assert_rebuilt(&world, is_mine).await;
    forget(&mut world, "site1.com").await;
    forget(&mut world, "site2.com").await;
    assert_rebuilt(&world, is_mine).await;

    let hidden =
        async || archive(&world).await.into_values().map(|flush| flush.forgotten).collect::<Vec<_>>();
    let before = hidden().await;
    rebuild_day(&world, None).await;
    assert_rebuilt(&world, |_| true).await;
    assert_eq!(hidden().await, before);
}

#[tokio::test]
async fn a_rebuild_divides_the_day_by_the_present_time_zone() {
    let world = compacted_day().await;
    let calendars = SiteCalendars::new([("site1.com".to_owned(), "America/New_York".parse().unwrap())], []);
    let context = world.context_with(JobSettings { calendars, ..world.settings(5) });
    jobs::rebuild(&context, SITE, bucket(day(), 0), after(day()), &old_schema()).await.unwrap().unwrap();
    let division = stored_day(&world).division();
    assert_eq!(division.of_site("site1.com").spans[1].0, bucket(day(), 60));
    assert_eq!(division.of_site("site0.com").spans.len(), 1);
    assert_eq!(world.verify(day()).await.differences, []);
}

#[tokio::test]
async fn a_rebuild_of_all_sites_needs_only_the_raw_files() {
    let world = compacted_day().await;
    rebuild_day(&world, SITE).await;
    let DayForm::Compacted { tables, cold } = stored_day(&world).form().clone() else {
        panic!("not compacted")
    };
    for segment in tables.iter().chain(&cold) {
        world.store.delete(&segment.path).await.unwrap();
    }
    assert!(rebuild(&world, SITE, bucket(day(), 0), after(day())).await.is_err());
    rebuild_day(&world, None).await;
    assert_rebuilt(&world, |_| true).await;
}

#[tokio::test]
async fn a_lost_commit_is_no_gap_after_a_rebuild() {
    let mut world = World::new(4).await;
    world.commit(&events(1, 50, day(), &[7])).await;
    world.events.clear();
    world.commit(&events(2, 50, day(), &[0])).await;
    let known = KnownRecords::of(&world.catalog.current());
    world
        .store
        .delete(&ObjectPath::Commit { bucket: bucket(day(), 7), number: 1 }.to_string())
        .await
        .unwrap();
    world.catalog = Arc::new(world.fresh().await);
    world.catalog.expect(&known);
    rebuild_day(&world, None).await;
    assert_rebuilt(&world, |_| true).await;
    assert_eq!(stored_day(&world).expired_buckets().count(), 0);
}

#[tokio::test]
async fn a_day_in_its_month_is_not_rebuilt() {
    let mut world = compacted_day().await;
    rebuild_day(&world, SITE).await;
    retain(&world, 70).await;
    world.commit(&events(3, 20, day(), &[200])).await;
    let before = stored_day(&world);
    assert!(before.form().cold_tables().iter().all(|cold| cold.path.starts_with("months/")));
    // The late events of bucket 200 are still raw.
    for from in [0, 200] {
        let refused = rebuild(&world, None, bucket(day(), from), after(day())).await;
        assert!(matches!(refused, Err(RebuildError::RawGone(_))), "{refused:?}");
    }
    assert_eq!(stored_day(&world), before);
    let report = world.verify(day()).await;
    assert_eq!((report.different, report.cold_events), (0, 260));
}

#[tokio::test]
async fn an_import_hides_no_commit() {
    let mut world = World::new(4).await;
    world.commit(&events(1, 20, day(), &[7])).await;
    let blocks = BTreeMap::from([(bucket(day(), 7), world.blocks(&events(2, 20, day(), &[7])))]);
    let refused = jobs::import(&world.context(1), day(), old_schema(), blocks).await;
    assert!(matches!(refused, Err(JobError::Busy)), "{refused:?}");
    assert_eq!(*stored_day(&world).form(), DayForm::Commits);
}

#[tokio::test]
async fn no_record_names_rows_in_the_whole_life_of_a_day() {
    let mut world = compacted_day().await;
    rebuild(&world, None, bucket(day(), 0), bucket(day(), 8)).await.unwrap().unwrap();
    rebuild_day(&world, SITE).await;
    forget(&mut world, "site1.com").await;
    for age_days in [10, 70, 731] {
        retain(&world, age_days).await;
        world.commit(&events(age_days, 20, day(), &[7, 9])).await;
        jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
        assert_eq!(world.verify(day()).await.differences, []);
    }
    // No garbage was collected, so the store still has every record and every segment.
    let mut reasons = BTreeSet::new();
    for path in world.paths().await {
        assert!(!path.starts_with("rollup/"), "{path}");
        let Ok(ObjectPath::Replacement { number }) = path.parse() else { continue };
        let record = ReplacementRecord::decode(number, &world.store.get(&path).await.unwrap()).unwrap();
        for day in &record.message().days {
            assert!(day.days.is_empty() && day.five_minutes.iter().all(is_table), "{path}");
            assert_eq!(DayRecord::decode(day.clone()).unwrap().encode(), *day);
        }
        reasons.insert(record.message().reason.clone());
    }
    assert_eq!(Vec::from_iter(reasons), ["compaction", "forget", "month", "rebuild", "retention"]);
}
