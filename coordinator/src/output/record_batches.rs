//! Answers, events and receipts as typed columns.
//!
//! The columns have the names and types of the tables for other engines, so that SQL can append one to the other.
//!
//! The columns depend on the request and the schema only, never on the rows: an engine may fetch a URL once for its columns, and again for its
//! rows. A text that is not set is NULL.

use crate::output::stored_event_json::text;
use crate::output::typed_file::EncodeError;
use arrow_array::{
    ArrayRef, Float64Array, Int64Array, RecordBatch, StringArray, TimestampMicrosecondArray, UInt64Array,
};
use serde_json::{Map, Value};
use std::collections::BTreeSet;
use std::sync::Arc;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{EventTime, Granularity};
use tidemark_model::query::derived::Formula;
use tidemark_model::query::stories::funnel::LOSS_RATE;
use tidemark_model::query::stories::goal::GoalMeasure;
use tidemark_model::query::{Query, split_ratio, split_statistic};
use tidemark_model::usual::{Part, STORY_COLUMNS};
use tidemark_proto::v1;
use v1::value::Kind;

/// Rows of a batch. The texts of one column must stay below 2 GiB.
const BATCH_ROWS: usize = 32_768;
const UTC: &str = "UTC";

type Columns = Vec<(String, ArrayRef)>;

/// Parts of a query that determine the types of its answer's columns.
#[derive(Debug)]
pub(crate) struct AnswerLayout {
    has_time: bool,
    groups: usize,
    measures: usize,
    timezone: String,
}

#[derive(Clone, Copy, Debug)]
enum ColumnType {
    Time,
    Text,
    Integer,
    Float,
}

impl AnswerLayout {
    /// Takes a query as it was written, and its parsed form, which has other groups and measures.
    pub(crate) fn new(wire: &v1::Query, parsed: &Query) -> Self {
        Self {
            has_time: parsed.granularity != Granularity::All,
            groups: wire.group_by.len(),
            measures: wire.measures.len().max(1),
            timezone: parsed.calendar.timezone.name().to_owned(),
        }
    }

    fn column_type(&self, at: usize, name: &str, schema: &Schema) -> ColumnType {
        let keys = usize::from(self.has_time) + self.groups;
        if at < keys {
            return if self.has_time && at == 0 { ColumnType::Time } else { ColumnType::Text };
        }
        let [.., story_section] = STORY_COLUMNS;
        // The position decides, because a schema may have a measure like `low.p95`.
        let is_float = match Part::parse(name).filter(|_| at >= keys + self.measures) {
            Some((Part::Verdict | Part::Reason, _)) => return ColumnType::Text,
            Some((Part::Samples, _)) => false,
            Some((Part::Usual | Part::Low | Part::High, measure)) => {
                has_fractions(measure, schema) || is_percentile(measure)
            }
            None if name == story_section => return ColumnType::Text,
            None => has_fractions(name.strip_prefix("versus.").unwrap_or(name), schema),
        };
        if is_float { ColumnType::Float } else { ColumnType::Integer }
    }
}

/// Converts an answer. Returns at least one batch, like the other conversions.
pub(crate) fn of_answer(
    answer: &v1::Answer,
    layout: &AnswerLayout,
    schema: &Schema,
) -> Result<Vec<RecordBatch>, EncodeError> {
    in_batches(&answer.rows, |rows| {
        let mut columns = Columns::new();
        for (at, name) in answer.columns.iter().enumerate() {
            let array = match layout.column_type(at, name, schema) {
                ColumnType::Time => {
                    let time =
                        |cell: &Kind| Some(EventTime::parse_rfc3339(text_of(cell)?).ok()?.as_unix_ms());
                    cells(rows, at, time).map(|times| timestamps(times, &layout.timezone))
                }
                ColumnType::Text => cells(rows, at, text_of)
                    .map(|groups| texts(groups.into_iter().map(Option::unwrap_or_default))),
                ColumnType::Integer => cells(rows, at, integer_of).map(integers),
                ColumnType::Float => {
                    cells(rows, at, float_of).map(|numbers| Arc::new(Float64Array::from(numbers)) as ArrayRef)
                }
            };
            columns.push((name.clone(), array.ok_or_else(|| EncodeError::Column(name.clone()))?));
        }
        Ok(columns)
    })
}

/// Returns the values of a column; `None` if `convert` refuses one.
fn cells<'a, T>(
    rows: &'a [v1::Row],
    column: usize,
    convert: impl Fn(&'a Kind) -> Option<T>,
) -> Option<Vec<Option<T>>> {
    let cell = |row: &'a v1::Row| match &row.values.get(column)?.kind {
        None => Some(None),
        Some(kind) => convert(kind).map(Some),
    };
    rows.iter().map(cell).collect()
}

fn text_of(cell: &Kind) -> Option<&str> {
    if let Kind::Text(text) = cell { Some(text) } else { None }
}

fn integer_of(cell: &Kind) -> Option<i64> {
    match cell {
        Kind::Integer(integer) => i64::try_from(*integer).ok(),
        // Refunds can exceed the sales.
        Kind::Number(number) if *number < 0.0 => Some(*number as i64),
        Kind::Number(_) | Kind::Text(_) => None,
    }
}

fn float_of(cell: &Kind) -> Option<f64> {
    if let Kind::Number(number) = cell { Some(*number) } else { None }
}

fn has_fractions(measure: &str, schema: &Schema) -> bool {
    split_ratio(measure).is_some()
        || split_statistic(measure).1 == Some("mean")
        || Formula::parse(measure, schema).is_some_and(|formula| formula.is_ratio())
        || GoalMeasure::parse(measure, schema) == Some(GoalMeasure::Rate)
        || (measure == LOSS_RATE && !schema.has_name(measure))
}

fn is_percentile(measure: &str) -> bool {
    split_statistic(measure).1.is_some_and(|statistic| statistic.starts_with('p'))
}

/// Converts events to the columns of the table `raw`, with their ids after `properties`.
pub(crate) fn of_events(
    events: &[v1::StoredEvent],
    schema: &Schema,
) -> Result<Vec<RecordBatch>, EncodeError> {
    let events: Vec<(&str, &v1::Event)> =
        events.iter().filter_map(|stored| Some((stored.id.as_str(), stored.event.as_ref()?))).collect();
    in_batches(&events, |rows| Ok(event_columns(rows, schema)))
}

fn event_columns(rows: &[(&str, &v1::Event)], schema: &Schema) -> Columns {
    // Dimensions keep their names, and other columns give way.
    let mut taken: BTreeSet<String> = schema.dimensions().iter().cloned().collect();
    let mut free = |name: &str| {
        let mut name = name.to_owned();
        while !taken.insert(name.clone()) {
            name.push('_');
        }
        name
    };
    let events = || rows.iter().map(|&(_, event)| event);
    let visitors: UInt64Array =
        events().map(|event| Some(event.visitor_hash).filter(|&hash| hash != 0)).collect();
    let mut columns: Columns = vec![
        (free("time"), timestamps(events().map(|event| Some(event.time_ms)), UTC)),
        (free("site"), texts(events().map(|event| text(&event.site)))),
        (free("url"), texts(events().map(|event| text(&event.url)))),
        (free("kind"), texts(events().map(|event| text(&event.kind)))),
        (free("visitor"), Arc::new(visitors)),
    ];
    for name in schema.dimensions() {
        let entries =
            events().map(|event| event.dimensions.iter().find(|entry| entry.key == name.as_bytes()));
        columns
            .push((name.clone(), texts(entries.map(|entry| entry.map_or("", |entry| text(&entry.value))))));
    }
    for name in schema.values() {
        let entries = events().map(|event| event.values.iter().find(|entry| entry.key == name.as_bytes()));
        columns.push((free(name), integers(entries.map(|entry| Some(entry?.value)))));
    }
    let more: StringArray = events().map(|event| fields_outside(event, schema)).collect();
    columns.push((free("more"), Arc::new(more)));
    columns.push((free("properties"), texts(events().map(|event| text(&event.properties)))));
    columns.push((free("id"), texts(rows.iter().map(|&(id, _)| id))));
    columns.sort_by_key(|(name, _)| schema.event_column_rank(name));
    columns
}

/// Returns the dimensions and values that the schema lacks, as JSON.
fn fields_outside(event: &v1::Event, schema: &Schema) -> Option<String> {
    let mut parts = Map::new();
    let mut add =
        |part: &str, name: &str, value: Value| parts.entry(part).or_insert(Value::Null)[name] = value;
    for entry in event.dimensions.iter().filter(|entry| schema.dimension_index(text(&entry.key)).is_none()) {
        add("dimensions", text(&entry.key), text(&entry.value).into());
    }
    for entry in event.values.iter().filter(|entry| !schema.reads_value(text(&entry.key))) {
        add("values", text(&entry.key), entry.value.into());
    }
    (!parts.is_empty()).then(|| Value::Object(parts).to_string())
}

/// Converts receipts to the counts of the table `receipts`.
pub(crate) fn of_receipts(receipts: &[v1::Receipt]) -> Result<Vec<RecordBatch>, EncodeError> {
    in_batches(receipts, |rows| {
        let starts = rows.iter().map(|receipt| Some(i64::from(receipt.bucket_start_s) * 1000));
        let counts = |count: fn(&v1::Receipt) -> u64| {
            integers(rows.iter().map(|receipt| i64::try_from(count(receipt)).ok()))
        };
        let columns = [
            ("time", timestamps(starts, UTC)),
            ("site", texts(rows.iter().map(|receipt| receipt.site.as_str()))),
            ("events_counted", counts(|receipt| receipt.counted)),
            ("events_late", counts(|receipt| receipt.late)),
            ("events_duplicate", counts(|receipt| receipt.duplicate)),
            ("events_rejected", counts(|receipt| receipt.rejected.iter().map(|reason| reason.events).sum())),
        ];
        Ok(columns.map(|(name, array)| (name.to_owned(), array)).into())
    })
}

fn in_batches<T>(
    rows: &[T],
    columns: impl Fn(&[T]) -> Result<Columns, EncodeError>,
) -> Result<Vec<RecordBatch>, EncodeError> {
    let batch = |rows: &[T]| -> Result<RecordBatch, EncodeError> {
        let nullable = columns(rows)?.into_iter().map(|(name, array)| (name, array, true));
        Ok(RecordBatch::try_from_iter_with_nullable(nullable)?)
    };
    if rows.is_empty() { Ok(vec![batch(rows)?]) } else { rows.chunks(BATCH_ROWS).map(batch).collect() }
}

fn timestamps(times_ms: impl IntoIterator<Item = Option<i64>>, timezone: &str) -> ArrayRef {
    let times: TimestampMicrosecondArray =
        times_ms.into_iter().map(|ms| Some(ms?.saturating_mul(1000))).collect();
    Arc::new(times.with_timezone(timezone))
}

fn texts<'a>(texts: impl Iterator<Item = &'a str>) -> ArrayRef {
    Arc::new(texts.map(|text| Some(text).filter(|text| !text.is_empty())).collect::<StringArray>())
}

fn integers(integers: impl IntoIterator<Item = Option<i64>>) -> ArrayRef {
    Arc::new(integers.into_iter().collect::<Int64Array>())
}
