//! A part of format 6 stays in use after an upgrade. It has distances for buckets, its visitors in planes, and compressed sketches.

use super::questions::rows_of;
use std::collections::BTreeSet;
use std::sync::Arc;
use tidemark_history::day::DayStart;
use tidemark_history::format::cold::fuzzing::{read_slices, seal};
use tidemark_history::format::cold::{ColdFooter, ColdRequest};
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::time::EventTime;
use tidemark_model::query::Query;
use tidemark_model::query::answer::answer;
use tidemark_model::query::scan::scan_all;
use tidemark_proto::v1;

const PART: &[u8] = include_bytes!("../../golden/part-format-6.cold");
const VIEWS: usize = 18_000;

/// View of the part.
struct View {
    url: String,
    /// After 10:00 on its day.
    minute: usize,
    visitor: usize,
    device: &'static str,
}

fn view(at: usize) -> View {
    View {
        url: format!("/{}", at / 6_000),
        minute: at / 1_500 % 4 * 5,
        visitor: at / 300,
        device: ["mobile", "desktop"][at / 900 % 2],
    }
}

#[test]
fn its_totals_and_events_answer_for_any_part_of_its_day() {
    let (segment, file) = seal(PART).unwrap();
    let tail = file.slice(file.len() - segment.footer_bytes as usize..);
    let footer = ColdFooter::parse(&segment, &tail, ShardCount::DEFAULT).unwrap();
    assert_eq!(read_slices(&footer, &file), Some(VIEWS as u64));

    for (minutes, (dimension, value), table) in [
        (5..15, ("site", "a.example"), "totals"),
        (0..20, ("device", "mobile"), "totals by device"),
        (5..15, ("device", "mobile"), "events"),
        (10..20, ("url", "/1"), "events"),
    ] {
        for granularity in ["all", "5m"] {
            let [from, to] =
                [minutes.start, minutes.end].map(|minute| format!("2027-01-05T10:{minute:02}:00Z"));
            let filter =
                v1::Filter { dimension: dimension.into(), r#in: vec![value.into()], ..v1::Filter::default() };
            let wire = v1::Query {
                site: "a.example".into(),
                from,
                to,
                granularity: granularity.into(),
                measures: vec!["views".into(), "visitors".into()],
                filters: vec![filter],
                ..v1::Query::default()
            };
            let query = Query::parse(&wire, footer.schema(), EventTime::MAX).unwrap();
            let request = ColdRequest::of_query(&query, &[DayStart::containing(query.from)]);
            let rows = footer.plan(Arc::new(request)).read([(0, file.clone())]).unwrap();
            if granularity == "all" {
                assert_eq!(Vec::from_iter(&rows.facts.from_tables), [table]);
            }

            let partial = scan_all(&Vec::from_iter(rows.frames.iter().map(Arc::as_ref)), &query).partial;
            let rows = rows_of(&answer(partial, &query, EventTime::MAX), &query);
            let numbers = [0, 1].map(|at| rows.values().filter_map(|row| row[at]).sum::<u64>());
            let passes = |view: &View| ["a.example", view.device, &view.url].contains(&value);
            let views = Vec::from_iter(
                (0..VIEWS).map(view).filter(|view| minutes.contains(&view.minute) && passes(view)),
            );
            // Each visitor has views in one bucket only, so those of several rows add up.
            let visitors = BTreeSet::from_iter(views.iter().map(|view| view.visitor));
            assert_eq!(numbers, [views.len() as u64, visitors.len() as u64], "{wire:?}");
        }
    }
}
