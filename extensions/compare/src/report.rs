//! Comparisons as JSON and CSV, and the texts of causes.

use crate::comparison::{Cause, CauseKind, Comparison, Counts, PageDay};
use crate::export::Export;
use crate::numbers::Numbers;
use crate::zone::zone_title;
use serde_json::{Value, json};
use tidemark_coordinator::{CsvCell, CsvWriter};
use tidemark_model::data::digits::thousands;

impl CauseKind {
    /// Returns the name of the cause.
    pub fn name(self) -> &'static str {
        match self {
            Self::TimeZone => "time zone",
            Self::Spelling => "spelling of URLs",
            Self::Bots => "bots",
            Self::Duplicates => "duplicates",
            Self::Rejected => "rejected events",
            Self::DoNotTrack => "do not track",
        }
    }
}

/// Explains a cause in a sentence.
pub fn explain(cause: &Cause, numbers: &Numbers) -> String {
    let Some(counted) = cause.counted else { return "unknown".to_owned() };
    match cause.kind {
        CauseKind::TimeZone if numbers.timezone == numbers.site_timezone => {
            format!("the export's days are taken as those of {}", zone_title(&numbers.timezone))
        }
        CauseKind::TimeZone => format!(
            "the export's days fit those of {}, the site has those of {}: {} on another day",
            zone_title(&numbers.timezone),
            numbers.site_timezone,
            count_of(counted, "view")
        ),
        CauseKind::Spelling => format!("{} with another address here", count_of(counted, "exported view")),
        CauseKind::Bots => format!("{}, not counted as views", count_of(counted, "request of bots")),
        CauseKind::Duplicates => format!("{} arrived again, and counted once", count_of(counted, "event")),
        CauseKind::Rejected => format!("{} rejected", count_of(counted, "event")),
        CauseKind::DoNotTrack => format!("{} with this signal", count_of(counted, "request")),
    }
}

/// Returns a number with its noun: `1 view`, `2 requests of bots`.
pub fn count_of(count: u64, noun: &str) -> String {
    match (count, noun.split_once(" of ")) {
        (1, _) => format!("1 {noun}"),
        (_, Some((noun, complement))) => format!("{} {noun}s of {complement}", thousands(count)),
        (_, None) => format!("{} {noun}s", thousands(count)),
    }
}

/// Returns a difference in percent of the other product's count, with one decimal place; `None` if that count is 0.
pub fn percent(difference: i64, theirs: u64) -> Option<f64> {
    (theirs > 0).then(|| (difference as f64 / theirs as f64 * 1000.0).round() / 10.0)
}

/// Converts a comparison to JSON, with at most `limit` pages.
pub fn to_json(comparison: &Comparison, export: &Export, numbers: &Numbers, limit: usize) -> Value {
    let causes = comparison.causes.iter().map(|cause| {
        json!({
            "name": cause.kind.name(),
            "views": cause.views,
            "counted": cause.counted,
            "text": explain(cause, numbers),
        })
    });
    let problems =
        export.problems.iter().map(|problem| json!({ "line": problem.line, "reason": problem.reason }));
    let day = |at: Option<jiff::civil::Date>| at.map(|day| day.to_string());
    json!({
        "site": numbers.site,
        "product": export.product,
        "firstDay": day(numbers.range.map(|range| range.0)),
        "lastDay": day(numbers.range.map(|range| range.1)),
        "timezone": numbers.timezone,
        "complete": numbers.complete,
        "views": counts(comparison.views),
        "visitors": comparison.visitors.map(counts),
        "causes": causes.collect::<Vec<Value>>(),
        "unexplained": {
            "views": comparison.unexplained,
            "percent": percent(comparison.unexplained, comparison.views.theirs),
        },
        "days": comparison.days().iter().map(row).collect::<Vec<Value>>(),
        "pages": comparison.pages().iter().take(limit).map(row).collect::<Vec<Value>>(),
        "daysLeftOut": comparison.days_left_out,
        "badLines": export.bad_lines,
        "problems": problems.collect::<Vec<Value>>(),
    })
}

fn counts(counts: Counts) -> Value {
    json!({
        "ours": counts.ours,
        "theirs": counts.theirs,
        "difference": counts.difference(),
        "percent": percent(counts.difference(), counts.theirs),
    })
}

fn row(row: &PageDay) -> Value {
    let mut json = json!({
        "views": counts(row.views),
        "visitors": counts(row.visitors),
        "bots": row.bots,
        "unexplained": row.unexplained(),
    });
    match row.day {
        Some(day) => json["day"] = day.to_string().into(),
        None => json["url"] = row.url.as_str().into(),
    }
    json
}

/// Converts all rows to CSV.
pub fn to_csv(comparison: &Comparison) -> Vec<u8> {
    let mut writer = CsvWriter::default();
    let header = "date,page,views,views_there,difference,bots,unexplained,visitors,visitors_there";
    writer.row(header.split(',').map(CsvCell::text));
    for row in &comparison.rows {
        writer.row([
            row.day.map(|day| CsvCell::text(&day.to_string())).unwrap_or_default(),
            CsvCell::text(&row.url),
            CsvCell::integer(row.views.ours),
            CsvCell::integer(row.views.theirs),
            CsvCell::integer(row.views.difference()),
            CsvCell::integer(row.bots),
            CsvCell::integer(row.unexplained()),
            CsvCell::integer(row.visitors.ours),
            CsvCell::integer(row.visitors.theirs),
        ]);
    }
    writer.finish()
}
