//! Umami's table with a row per event, counted by day and page.

use super::columns::{EventColumns, Product};
use super::date::{self, DateOrder};
use super::error::shorten;
use super::rows::{field, with_host};
use super::tables::Table;
use super::{Date, Export, ExportError, ExportRow, number};
use csv::StringRecord;
use jiff::tz::TimeZone;
use std::hash::{BuildHasher, RandomState};

/// Memory of an event and of its row, beside the letters of its page.
pub(super) const EVENT_BYTES: usize = size_of::<View>() + size_of::<ExportRow>() + 16;
/// Value of `event_type` for a page view.
const PAGE_VIEW: u64 = 1;
/// Missing value, as ClickHouse writes it.
const NULL: &str = "\\N";

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct View {
    day: Option<Date>,
    page: String,
    session_hash: u64,
}

struct ViewReader<'a> {
    columns: EventColumns,
    order: DateOrder,
    timezone: &'a TimeZone,
    hasher: RandomState,
}

/// Counts the page views of a table. The visitors of a page and day are its distinct sessions.
pub(super) fn read(
    text: &str,
    table: &Table,
    columns: EventColumns,
    timezone: Option<&TimeZone>,
) -> Result<Export, ExportError> {
    let utc = TimeZone::UTC;
    let order = columns.time.map_or(DateOrder::Unknown, |at| table.date_order(text, at));
    let reader =
        ViewReader { columns, order, timezone: timezone.unwrap_or(&utc), hasher: RandomState::new() };
    let mut export = Export::new(Product::Umami);
    let mut views = Vec::with_capacity(table.rows);
    let mut records = table.records(text);
    while let Some(record) = records.next() {
        if record.comment().is_some() || record.fields == table.header {
            continue;
        }
        match record.flaw.map_or_else(|| reader.view(&record.fields), |flaw| Err(flaw.to_owned())) {
            Ok(view) => views.extend(view),
            Err(reason) => export.add_problem(record.line(), reason),
        }
    }
    views.sort_unstable();
    export.rows.reserve_exact(views.chunk_by(is_same_row).count());
    for row in views.chunk_by_mut(is_same_row) {
        let sessions = row.chunk_by(|left, right| left.session_hash == right.session_hash).count();
        export.rows.push(ExportRow {
            day: row[0].day,
            page: std::mem::take(&mut row[0].page),
            views: row.len() as u64,
            visitors: columns.session.map(|_| sessions as u64),
        });
    }
    export.finish()
}

fn is_same_row(left: &View, right: &View) -> bool {
    left.day == right.day && left.page == right.page
}

impl ViewReader<'_> {
    /// Returns `None` for an event that is not a page view.
    fn view(&self, fields: &StringRecord) -> Result<Option<View>, String> {
        let columns = &self.columns;
        let kind = field(fields, Some(columns.kind));
        match number::parse(kind, b',') {
            Ok(PAGE_VIEW) => {}
            Ok(_) => return Ok(None),
            Err(_) => {
                return Err(format!(
                    "event_type: {:?} is not a number: write 1 for a page view",
                    shorten(kind)
                ));
            }
        }
        let time =
            columns.time.map(|at| date::parse_utc_time(field(fields, Some(at)), self.order)).transpose()?;
        let path = field(fields, Some(columns.path));
        let host = field(fields, columns.host);
        let page = match field(fields, columns.query).trim_start_matches('?') {
            query if query.is_empty() || query == NULL || path.is_empty() => with_host(host, path),
            query => {
                let (path, fragment) = path.split_at(path.find('#').unwrap_or(path.len()));
                with_host(host, &[path, "?", query, fragment].concat())
            }
        };
        let day = time.map(|time| self.timezone.to_datetime(time).date());
        Ok(Some(View { day, page, session_hash: self.hasher.hash_one(field(fields, columns.session)) }))
    }
}
