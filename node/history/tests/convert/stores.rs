//! Stores that released programs have written.

use super::{Converter, assert_numbers, convert_all, date, form, numbers, settings, stored};
use crate::world::{World, after, bucket};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tidemark_history::catalog::DayForm;
use tidemark_history::catalog::part::is_part;
use tidemark_history::convert::{days_left, read_raw_segment};
use tidemark_history::day::DayStart;
use tidemark_history::export::{StoredFlush, exported, mark, stored_flushes};
use tidemark_history::format::record::{self, RecordKind};
use tidemark_history::format::table::is_table;
use tidemark_history::format::{STORE_FORMAT, SegmentError};
use tidemark_history::jobs::forget::ForgetRequest;
use tidemark_history::jobs::rebuild::RebuildError;
use tidemark_history::jobs::{self, JobError, JobSettings};
use tidemark_history::reader::archive::ArchiveReader;
use tidemark_history::store::faults::Action;
use tidemark_history::store::probe::{ClusterError, check_cluster, join_cluster, raise_format};
use tidemark_proto::v1;

/// Returns a letter for the form of each day: commits, tables, cold (old) or frozen.
fn forms(world: &World) -> String {
    let letter = |form: &DayForm| match form {
        DayForm::Commits => 'c',
        DayForm::Compacted { .. } => 't',
        DayForm::Cold { .. } => 'o',
        DayForm::Rows { .. } => 'f',
        DayForm::Expired => 'x',
    };
    world.catalog.current().all_days().map(|day| letter(day.form())).collect()
}

/// Returns the flushes of the days whose raw events have not expired.
fn kept_flushes(world: &World) -> Vec<StoredFlush> {
    let is_kept = |flush: &StoredFlush| DayStart::of(flush.name.bucket) > date("2026-11-02");
    stored_flushes(&world.catalog.current()).filter(is_kept).collect()
}

const FORMS: [&str; 6] = ["tt", "fftttt", "ootttt", "ootttt", "ootttt", "ootttt"];

fn assert_converted(world: &World, format: u32) {
    let history = world.catalog.current();
    assert_eq!((days_left(&history), &*forms(world)), (0, FORMS[format as usize - 1]), "format {format}");
    assert!(history.all_days().flat_map(|day| day.form().cold_tables()).all(is_part));
    assert!(stored_flushes(&history).all(|flush| is_table(&flush.segment)));
}

#[tokio::test]
async fn each_store_keeps_its_numbers_and_the_names_of_its_flushes() {
    for format in 1..=6 {
        let world = stored(format).await;
        let flushes = || Vec::from_iter(kept_flushes(&world).into_iter().map(|flush| flush.name));
        let (before, names) = (numbers(&world).await, flushes());
        assert!(before.values().any(|numbers| numbers.facts.counted > 0 && !numbers.sums.is_empty()));
        assert!(days_left(&world.catalog.current()) > 0);
        assert_numbers(&world, &before).await;
        let is_capped =
            async || world.day_rows(&world.schema).await.iter().any(|row| row.contains("(other)"));
        assert_eq!(is_capped().await, format == 1);
        convert_all(&world).await;
        assert!(!is_capped().await);
        assert_converted(&world, format);
        assert_numbers(&world, &before).await;
        assert_eq!(flushes(), names, "format {format}");
        let history = world.catalog.current();
        let has_late_raw_events =
            stored_flushes(&history).any(|flush| DayStart::of(flush.name.bucket) == date("2026-11-01"));
        assert!(
            format < 3 || has_late_raw_events,
            "format {format}: the late events beside a month wait for the merge"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_failure_at_any_request_changes_no_result() {
    for (format, action) in
        [(2, Action::Fail), (2, Action::LoseReply), (3, Action::Fail), (5, Action::LoseReply)]
    {
        let world = stored(format).await;
        let before = numbers(&world).await;
        // Each run of a step fails one request later than the run before.
        let (mut sound_requests, mut failures) = (0, 0);
        loop {
            let converter = Converter::start(&world, settings(&world)).await;
            let Some(step) = converter.plan() else { break };
            let requests = Arc::new(AtomicUsize::new(0));
            world.faulty.set_hook(move |_, _| {
                if requests.fetch_add(1, Ordering::Relaxed) < sound_requests { Action::Pass } else { action }
            });
            let outcome = converter.run(&step).await;
            world.faulty.set_hook(|_, _| Action::AsSet);
            assert!(!outcome.as_ref().is_err_and(JobError::is_damage), "{outcome:?}");
            let next = Converter::start(&world, settings(&world)).await.plan();
            let is_repeated = outcome.is_err() && next.is_some_and(|next| next.days == step.days);
            sound_requests = if is_repeated { sound_requests + 1 } else { 0 };
            failures += usize::from(outcome.is_err());
        }
        assert!(failures > 20, "{failures}");
        assert_numbers(&world, &before).await;
        assert_converted(&world, format);
    }
}

#[tokio::test]
async fn two_converters_at_once_leave_one_result() {
    for format in [2, 3, 5] {
        let world = stored(format).await;
        let before = numbers(&world).await;
        let convert = async || Converter::start(&world, settings(&world)).await.finish().await;
        assert_eq!(tokio::join!(convert(), convert()), (vec![], vec![]));
        assert_numbers(&world, &before).await;
        assert_converted(&world, format);
    }
}

#[tokio::test]
async fn a_month_is_copied_unless_a_slice_is_too_large_for_memory() {
    // The largest slice has the 62 events of the shop's day.
    for (merged_events, is_copied) in [(30, false), (31, true)] {
        let world = stored(5).await;
        let before = numbers(&world).await;
        let month = || form(&world, date("2026-11-02")).cold_tables().to_vec();
        let old = month().remove(0);
        assert!(!is_part(&old));
        let settings = JobSettings { merged_events, ..settings(&world) };
        assert_eq!(Converter::start(&world, settings).await.finish().await, []);
        assert!(month().iter().all(|part| (part.path != old.path) == is_copied), "{merged_events}");
        assert_converted(&world, 5);
        assert_numbers(&world, &before).await;
    }
}

#[tokio::test]
async fn jobs_that_change_events_ask_for_the_conversion() {
    let world = stored(2).await;
    let context = world.context_with(settings(&world));
    let request = ForgetRequest { site: "shop.example".to_owned(), visitor: 1, dry_run: false };
    let rebuild = |day| jobs::rebuild(&context, None, bucket(day, 0), after(day), &world.schema);
    let paths = world.paths().await;
    assert!(matches!(jobs::forget(&context, &request).await, Err(JobError::Unconverted(_))));
    assert!(matches!(jobs::erase(&context, "small.example").await, Err(JobError::Unconverted(_))));
    // One day has rows, and the other only commits.
    let days = ["2026-12-10", "2026-12-21"].map(date);
    for day in days {
        assert!(matches!(rebuild(day).await, Err(RebuildError::Job(JobError::Unconverted(of))) if of == day));
        assert!(matches!(jobs::compact(&context, day).await, Err(JobError::Unconverted(of)) if of == day));
    }
    assert_eq!(world.paths().await, paths);

    let mut expected = numbers(&world).await;
    convert_all(&world).await;
    jobs::forget(&context, &request).await.unwrap();
    jobs::erase(&context, "small.example").await.unwrap();
    for day in days {
        rebuild(day).await.unwrap().unwrap();
    }
    expected.retain(|(_, site), _| site != "small.example");
    assert_numbers(&world, &expected).await;
}

/// Returns the identities of events, in the order in which a destination gets them.
fn identities(blocks: &[v1::Block]) -> Vec<String> {
    let of_block = |block: &v1::Block| {
        Vec::from_iter(
            (0..block.event_count)
                .map(|at| format!("{:?} {} {} {at}", block.producer, block.shard, block.seq)),
        )
    };
    blocks.iter().flat_map(of_block).collect()
}

#[tokio::test]
async fn a_destination_in_the_middle_of_a_raw_segment_misses_no_event() {
    let world = stored(2).await;
    let crm = "crm".parse().unwrap();
    let mut unsent = Vec::new();
    for flush in kept_flushes(&world) {
        let bytes = world.store.get(&flush.segment.path).await.unwrap();
        let mut events = identities(&read_raw_segment(&flush.segment, &bytes).unwrap());
        let sent = 5 + 5 * unsent.len();
        mark(&world.store, &crm, &flush.name, Some(sent as u64)).await.unwrap();
        unsent.push((flush.name, events.split_off(sent)));
    }
    convert_all(&world).await;
    let mut kept = 0;
    for (name, unsent) in unsent {
        let flush = stored_flushes(&world.catalog.current()).find(|flush| flush.name == name).unwrap();
        let fetch = async { Ok::<_, SegmentError>(world.store.get(&flush.segment.path).await.unwrap()) };
        let events = identities(&ArchiveReader::default().read(&flush.segment, fetch).await.unwrap().blocks);
        let markers = exported(&world.store, &crm, DayStart::of(name.bucket)).await.unwrap();
        let sent = markers.partial.get(&name).map_or(0, |&sent| sent as usize);
        let to_send = BTreeSet::from_iter(&events[sent..]);
        assert!(unsent.iter().all(|event| to_send.contains(event)), "{name}");
        kept += sent;
    }
    assert!(kept > 0, "the destination does not start again");
}

/// The object `cluster`.
#[derive(prost::Message)]
struct ClusterFacts {
    #[prost(uint32, tag = "1")]
    shard_count: u32,
    #[prost(uint32, tag = "5")]
    format: u32,
}

#[tokio::test]
async fn an_old_store_gets_the_number_of_the_format_and_a_newer_one_is_refused() {
    let world = stored(6).await;
    let facts = async || -> ClusterFacts {
        record::decode(RecordKind::Cluster, &world.store.get("cluster").await.unwrap()).unwrap()
    };
    assert!(facts().await.format < STORE_FORMAT);
    raise_format(&world.store).await.unwrap();
    assert_eq!(facts().await.format, STORE_FORMAT);
    assert!(check_cluster(&world.store, world.shards).await.unwrap());

    let newer = ClusterFacts { format: STORE_FORMAT + 1, ..facts().await };
    world.store.put("cluster", record::encode(RecordKind::Cluster, &newer)).await.unwrap();
    for outcome in [raise_format(&world.store).await, join_cluster(&world.store, world.shards).await] {
        assert!(matches!(outcome, Err(ClusterError::NewerFormat(format)) if format == newer.format));
    }
    assert_eq!(facts().await.format, newer.format);
}
