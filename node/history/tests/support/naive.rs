//! Rows as text, and the same computed with plain maps and sets from events.
#![allow(unreachable_pub, missing_docs, dead_code, clippy::unwrap_used)]

use super::{TestEvent, bucket};
use std::collections::{BTreeMap, BTreeSet};
use tidemark_history::day::DayStart;
use tidemark_model::data::events::event::visitor_hash;
use tidemark_model::data::frames::measure::MeasureColumn;
use tidemark_model::data::frames::measure::distribution::Distribution;
use tidemark_model::data::frames::measure::unique::Unique;
use tidemark_model::data::frames::rows::SegmentRows;
use tidemark_model::data::schema::{Aggregate, Schema};
use tidemark_model::data::time::{BucketStart, EventTime};

/// Formats rows, ascending.
pub fn text_of(rows: &SegmentRows) -> Vec<String> {
    let mut lines = Vec::new();
    for row in 0..rows.len() {
        let dimensions: Vec<&str> = rows
            .dimensions
            .iter()
            .zip(&rows.values)
            .map(|(ids, values)| values[ids[row] as usize].as_str())
            .collect();
        let measures: Vec<String> = rows.measures.iter().map(|column| cell(column, row)).collect();
        lines.push(line(
            &rows.sites[rows.site[row] as usize],
            &rows.urls[rows.url[row] as usize],
            rows.bucket[row],
            &dimensions,
            &measures,
        ));
    }
    lines.sort();
    lines
}

fn line(site: &str, url: &str, start: BucketStart, dimensions: &[&str], measures: &[String]) -> String {
    format!("{site} {url} {} {dimensions:?} {measures:?}", start.time())
}

fn cell(column: &MeasureColumn, row: usize) -> String {
    let mut bytes = Vec::new();
    match column {
        MeasureColumn::Integers(values) => return values.get(row).copied().unwrap_or_default().to_string(),
        MeasureColumn::Uniques(values) => values.get(row).unwrap_or(&Unique::Empty).encode(&mut bytes),
        MeasureColumn::Moments(..) => unreachable!("no file stores moments"),
        MeasureColumn::Distributions(values) => {
            values.get(row).unwrap_or(&Distribution::Empty).encode(&mut bytes);
        }
    }
    format!("{bytes:?}")
}

fn start_of(event: &TestEvent) -> BucketStart {
    BucketStart::containing(EventTime::from_unix_ms(event.time_ms))
}

/// Computes the rows of buckets or of days with plain maps.
pub fn naive(events: &[TestEvent], schema: &Schema, of_days: bool) -> Vec<String> {
    let mut rows: BTreeMap<(String, String, BucketStart, Vec<String>), Vec<&TestEvent>> = BTreeMap::new();
    for event in events {
        let value = |name: &String| event.dimensions.get(name.as_str()).cloned().unwrap_or_default();
        let dimensions = schema.dimensions().iter().map(value).collect();
        let start = if of_days { bucket(DayStart::of(start_of(event)), 0) } else { start_of(event) };
        rows.entry((event.site.clone(), event.url.clone(), start, dimensions)).or_default().push(event);
    }
    let mut lines: Vec<String> = rows
        .iter()
        .map(|((site, url, start, dimensions), events)| {
            let dimensions: Vec<&str> = dimensions.iter().map(String::as_str).collect();
            let measures: Vec<String> = schema
                .measures()
                .iter()
                .map(|measure| {
                    let events = events.iter().filter(|event| measure.counts(event.kind));
                    let value = |event: &TestEvent| {
                        event.values.get(measure.aggregate.value().unwrap_or_default()).copied()
                    };
                    let mut column = MeasureColumn::new(&measure.aggregate);
                    column.resize(1);
                    match (&mut column, &measure.aggregate) {
                        (MeasureColumn::Integers(values), Aggregate::Count) => {
                            values[0] = events.count() as u64
                        }
                        (MeasureColumn::Integers(values), _) => {
                            values[0] = events.filter_map(|event| value(event)).sum()
                        }
                        (MeasureColumn::Uniques(values), _) => {
                            for visitor in events.filter_map(|event| event.visitor) {
                                values[0].insert(visitor_hash(format!("v{visitor}").as_bytes()));
                            }
                        }
                        (MeasureColumn::Moments(..), _) => unreachable!("no file stores moments"),
                        (MeasureColumn::Distributions(values), _) => {
                            for value in events.filter_map(|event| value(event)) {
                                values[0].record(value);
                            }
                        }
                    }
                    cell(&column, 0)
                })
                .collect();
            line(site, url, *start, &dimensions, &measures)
        })
        .collect();
    lines.sort();
    lines
}

/// Fails with the first lines that differ.
#[track_caller]
pub fn assert_same(found: &[String], expected: &[String]) {
    let a: BTreeSet<_> = found.iter().collect();
    let b: BTreeSet<_> = expected.iter().collect();
    let extra: Vec<_> = a.difference(&b).take(3).collect();
    let missing: Vec<_> = b.difference(&a).take(3).collect();
    assert!(extra.is_empty() && missing.is_empty(), "extra {extra:#?}\nmissing {missing:#?}");
    assert_eq!(found.len(), expected.len());
}
