//! Tables of answers.

use super::grid::clean;
use super::grid::{Align, Grid};
use super::number::{self, MeasureUnit};
use std::collections::{BTreeMap, BTreeSet};
use tidemark_coordinator::readable_url;
use tidemark_model::query::stories::fields::PAGE_FIELDS;
use tidemark_model::usual::{Part, Reason, STORY_COLUMNS, USUAL};
use tidemark_proto::v1;
use v1::value::Kind;

const NO_VALUE: &str = "(none)";
const NO_NUMBER: &str = "-";
/// Prefix of columns with the numbers of the compared range.
const VERSUS: &str = "versus.";

#[derive(Clone, Debug, Default)]
pub(crate) struct QueryShape {
    /// Number of group columns.
    pub(crate) groups: usize,
    /// Length of the time steps, if there are any.
    pub(crate) granularity: String,
    /// Distance to the compared range, or a form of the usual.
    pub(crate) versus: String,
}

/// Formats an answer as a table, at most `max_width` wide if possible.
pub(crate) fn table(answer: &v1::Answer, shape: &QueryShape, max_width: Option<usize>) -> String {
    if answer.rows.is_empty() {
        return match &answer.facts {
            Some(facts) if !facts.complete => "No events match in the data that could be read.\n".to_owned(),
            _ => "No events match.\n".to_owned(),
        };
    }
    let TableCells { titles, rows } = cells(answer, shape);
    let mut grid = Grid::new(titles);
    for row in rows {
        grid.push(row);
    }
    grid.draw(max_width)
}

pub(crate) struct TableCells {
    pub(crate) titles: Vec<(String, Align)>,
    /// Cells of each row, by column.
    pub(crate) rows: Vec<Vec<String>>,
}

pub(crate) fn cells(answer: &v1::Answer, shape: &QueryShape) -> TableCells {
    let columns = columns(answer, shape);
    let texts = |row: &v1::Row| columns.iter().map(|column| column.text(&row.values)).collect();
    let mut rows: Vec<Vec<String>> = answer.rows.iter().map(texts).collect();
    if matches!(columns.first(), Some(TableColumn { content: ColumnContent::Time { is_day: false, .. }, .. }))
    {
        name_offsets(&answer.rows, &mut rows);
    }
    TableCells { titles: columns.iter().map(|column| (column.title.clone(), column.align())).collect(), rows }
}

/// Adds the offset from UTC to times that clocks show twice, because they were turned back.
fn name_offsets(answer: &[v1::Row], rows: &mut [Vec<String>]) {
    let moment = |row: &v1::Row| match row.values.first().and_then(|value| value.kind.clone()) {
        Some(Kind::Text(text)) => text,
        _ => String::new(),
    };
    let moments: Vec<String> = answer.iter().map(moment).collect();
    let mut shown: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    for (row, moment) in rows.iter().zip(&moments) {
        shown.entry(row[0].clone()).or_default().insert(moment);
    }
    for (row, moment) in rows.iter_mut().zip(&moments) {
        if shown[&row[0]].len() > 1 {
            let offset = moment.get(moment.len().saturating_sub("-05:00".len())..).unwrap_or_default();
            row[0] = format!("{} {offset}", row[0]);
        }
    }
}

/// A column of the table, with its source in the answer.
struct TableColumn {
    title: String,
    content: ColumnContent,
}

enum ColumnContent {
    Time { at: usize, is_day: bool },
    Group { at: usize, is_url: bool },
    Number { at: usize, unit: MeasureUnit },
    Change { now: usize, then: usize },
    Range { low: usize, high: usize, unit: MeasureUnit },
    Verdict { at: usize, reason: usize },
    Age { at: usize },
    Absent,
}

fn columns(answer: &v1::Answer, shape: &QueryShape) -> Vec<TableColumn> {
    let timezone = answer.facts.as_ref().map_or("", |facts| facts.timezone.as_str());
    let timezone = if timezone.is_empty() { "UTC" } else { timezone };
    let has_time = answer.columns.first().is_some_and(|name| name == "time");
    let first_number = usize::from(has_time) + shape.groups;
    let mut columns = Vec::new();
    for (at, name) in answer.columns.iter().enumerate() {
        if has_time && at == 0 {
            let is_day = matches!(shape.granularity.as_str(), "1d" | "1w" | "1month");
            columns.push(TableColumn::new(&format!("time ({timezone})"), ColumnContent::Time { at, is_day }));
        } else if at < first_number {
            let is_url = PAGE_FIELDS.contains(&name.as_str()) || name.ends_with("_url");
            columns.push(TableColumn::new(name, ColumnContent::Group { at, is_url }));
        } else if shape.versus.starts_with(USUAL) {
            columns.extend(beside_usual(answer, at).unwrap_or_default());
        } else if !name.starts_with(VERSUS) {
            columns.extend(beside_earlier(answer, at, &shape.versus));
        }
    }
    columns
}

/// Returns the column of a measure, and those of the earlier range if the answer has one.
fn beside_earlier(answer: &v1::Answer, at: usize, distance: &str) -> Vec<TableColumn> {
    let name = &answer.columns[at];
    let unit = MeasureUnit::of(name);
    let mut columns = vec![TableColumn::new(name, ColumnContent::Number { at, unit })];
    if let Some(then) = position(answer, &format!("{VERSUS}{name}")) {
        columns
            .push(TableColumn::new(&format!("{distance} before"), ColumnContent::Number { at: then, unit }));
        let is_basis = answer.facts.as_ref().is_none_or(|facts| !facts.versus_hardly_counted);
        let change = if is_basis { ColumnContent::Change { now: at, then } } else { ColumnContent::Absent };
        columns.push(TableColumn::new("change", change));
    }
    columns
}

/// Returns the columns of a measure and its comparison with the usual; `None` for a column of that comparison itself.
fn beside_usual(answer: &v1::Answer, at: usize) -> Option<Vec<TableColumn>> {
    let name = &answer.columns[at];
    let unit = MeasureUnit::of(name);
    let [median, low, high, verdict, reason, _] = Part::ALL.map(|part| position(answer, &part.column(name)));
    let mut columns = vec![TableColumn::new(name, ColumnContent::Number { at, unit })];
    // The usual of a story is that of its views since publication, so these stand before it.
    if name == "views"
        && let [Some(views), Some(age), _] = STORY_COLUMNS.map(|column| position(answer, column))
        && answer.rows.iter().filter_map(|row| row.values.get(age)).any(|value| value.kind.is_some())
    {
        columns.push(TableColumn::new("age", ColumnContent::Age { at: age }));
        columns.push(TableColumn::new("since published", ColumnContent::Number { at: views, unit }));
    }
    columns.extend([
        TableColumn::new("usual", ColumnContent::Number { at: median?, unit }),
        TableColumn::new("range", ColumnContent::Range { low: low?, high: high?, unit }),
        TableColumn::new("verdict", ColumnContent::Verdict { at: verdict?, reason: reason? }),
    ]);
    Some(columns)
}

fn position(answer: &v1::Answer, column: &str) -> Option<usize> {
    answer.columns.iter().position(|name| name == column)
}

impl TableColumn {
    fn new(title: &str, content: ColumnContent) -> Self {
        Self { title: title.to_owned(), content }
    }

    fn align(&self) -> Align {
        match self.content {
            ColumnContent::Time { .. } | ColumnContent::Group { .. } | ColumnContent::Verdict { .. } => {
                Align::Left
            }
            ColumnContent::Number { .. }
            | ColumnContent::Change { .. }
            | ColumnContent::Range { .. }
            | ColumnContent::Age { .. }
            | ColumnContent::Absent => Align::Right,
        }
    }

    fn text(&self, values: &[v1::Value]) -> String {
        let value = |at: usize| values.get(at).and_then(|value| value.kind.as_ref());
        match self.content {
            ColumnContent::Time { at, is_day } => time(value(at), is_day),
            ColumnContent::Group { at, is_url: false } => {
                let mut text = group(value(at));
                clean(&mut text);
                text
            }
            ColumnContent::Group { at, is_url: true } => readable_url(&group(value(at))).into_owned(),
            ColumnContent::Number { at, unit } => number(value(at), unit),
            ColumnContent::Change { now, then } => match (as_float(value(now)), as_float(value(then))) {
                (Some(now), Some(then)) => number::change(now, then),
                // Without an earlier number nothing is compared.
                (_, None) | (None, _) => NO_NUMBER.to_owned(),
            },
            ColumnContent::Absent => NO_NUMBER.to_owned(),
            ColumnContent::Range { low, .. } if value(low).is_none() => NO_NUMBER.to_owned(),
            ColumnContent::Range { low, high, unit } => {
                format!("{} to {}", number(value(low), unit), number(value(high), unit))
            }
            ColumnContent::Verdict { at, reason } => match value(reason) {
                Some(Kind::Text(code)) => {
                    format!("({})", Reason::from_name(code).map_or(code.as_str(), |reason| reason.text()))
                }
                _ => group(value(at)),
            },
            ColumnContent::Age { at } => match as_float(value(at)) {
                Some(seconds) => number::long_time(seconds * 1_000.0),
                None => NO_NUMBER.to_owned(),
            },
        }
    }
}

/// Formats the start of a time step. Steps start on whole minutes, so seconds are left out.
fn time(value: Option<&Kind>, is_day: bool) -> String {
    let Some(Kind::Text(text)) = value else { return NO_VALUE.to_owned() };
    match text.split_once('T') {
        Some((day, _)) if is_day => day.to_owned(),
        Some((day, clock)) => format!("{day} {}", clock.get(..5).unwrap_or(clock)),
        None => text.clone(),
    }
}

fn group(value: Option<&Kind>) -> String {
    match value {
        Some(Kind::Text(text)) if !text.is_empty() => text.clone(),
        Some(Kind::Text(_)) | None => NO_VALUE.to_owned(),
        Some(value) => number(Some(value), MeasureUnit::Count),
    }
}

fn number(value: Option<&Kind>, unit: MeasureUnit) -> String {
    match value {
        None => NO_NUMBER.to_owned(),
        Some(Kind::Text(text)) => text.clone(),
        Some(&Kind::Integer(integer)) => number::integer(integer, unit),
        Some(&Kind::Number(decimal)) => number::decimal(decimal, unit),
    }
}

fn as_float(value: Option<&Kind>) -> Option<f64> {
    match value? {
        Kind::Text(_) => None,
        &Kind::Integer(integer) => Some(integer as f64),
        &Kind::Number(number) => Some(number),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(columns: &[&str], rows: Vec<Vec<Option<Kind>>>) -> v1::Answer {
        let value = |kind| v1::Value { kind };
        let row = |kinds: Vec<Option<Kind>>| v1::Row { values: kinds.into_iter().map(value).collect() };
        v1::Answer {
            columns: columns.iter().map(|&column| column.to_owned()).collect(),
            rows: rows.into_iter().map(row).collect(),
            facts: None,
        }
    }

    fn text(text: &str) -> Option<Kind> {
        Some(Kind::Text(text.to_owned()))
    }

    fn int(integer: u64) -> Option<Kind> {
        Some(Kind::Integer(integer))
    }

    #[test]
    fn an_answer_is_a_table_with_units_and_placeholders() {
        let answer = answer(
            &["device", "views", "bytes", "load_ms.p95", "load_ms.mean"],
            vec![
                vec![text("mobile"), int(12_345), int(3 << 20), int(1_180), Some(Kind::Number(153.74))],
                vec![text(""), int(9), int(0), None, None],
            ],
        );
        let expected = "
 device   views    bytes  load_ms.p95  load_ms.mean
───────────────────────────────────────────────────
 mobile  12,345  3.0 MiB     1,180 ms      153.7 ms
 (none)       9      0 B            -             -
";
        assert_eq!(table(&answer, &QueryShape { groups: 1, ..QueryShape::default() }, None), expected[1..]);
    }

    #[test]
    fn a_comparison_has_the_earlier_number_and_the_change_beside_each_number() {
        let answer = answer(
            &["time", "url", "views", "load_ms.p95", "versus.views", "versus.load_ms.p95"],
            vec![
                vec![text("2015-05-17T10:05:00Z"), text("/a"), int(1_200), int(180), int(1_000), int(200)],
                vec![text("2015-05-17T10:10:00Z"), text("/%C3%BC"), int(3), None, int(0), None],
            ],
        );
        let shape = QueryShape { groups: 1, granularity: "5m".into(), versus: "7d".into() };
        let expected = "
 time (UTC)        url  views  7d before  change  load_ms.p95  7d before  change
────────────────────────────────────────────────────────────────────────────────
 2015-05-17 10:05  /a   1,200      1,000  +20.0%       180 ms     200 ms  -10.0%
 2015-05-17 10:10  /ü       3          0     new            -          -       -
";
        assert_eq!(table(&answer, &shape, None), expected[1..]);
    }

    #[test]
    fn a_range_that_was_hardly_counted_gives_no_change() {
        let facts = Some(v1::Facts { versus_hardly_counted: true, ..v1::Facts::default() });
        let answer = v1::Answer { facts, ..answer(&["views", "versus.views"], vec![vec![int(900), int(2)]]) };
        assert_eq!(cells(&answer, &QueryShape::default()).rows, [["900", "2", "-"]]);
    }

    #[test]
    fn the_usual_has_a_range_and_a_verdict_or_its_reason() {
        let story = [text("/a"), int(50), int(300), int(150), int(600), text("better"), None, int(40)];
        let page = [text("/b"), int(3), None, None, None, None, text("too_few_weeks"), int(2)];
        let rows = vec![
            [&story[..], &[int(900), int(5_400), text("")]].concat(),
            [&page[..], &[None, None, None]].concat(),
        ];
        let mut answer = answer(&["url", "views"], rows);
        answer.columns.extend(Part::ALL.map(|part| part.column("views")));
        answer.columns.extend(STORY_COLUMNS.map(str::to_owned));
        let shape = QueryShape { groups: 1, versus: USUAL.into(), ..QueryShape::default() };
        let expected = "
 url  views         age  since published  usual       range  verdict
─────────────────────────────────────────────────────────────────────────────────────────────
 /a      50  1 h 30 min              900    300  150 to 600  better
 /b       3           -                -      -           -  (fewer than three earlier weeks)
";
        assert_eq!(table(&answer, &shape, None), expected[1..]);
        answer.rows.remove(0);
        assert!(!table(&answer, &shape, None).contains("published"));
    }

    #[test]
    fn days_have_no_time_of_day() {
        let answer = answer(&["time", "views"], vec![vec![text("2015-05-17T00:00:00Z"), int(1)]]);
        let drawn = table(&answer, &QueryShape { granularity: "1d".into(), ..QueryShape::default() }, None);
        assert!(drawn.contains(" 2015-05-17  "), "{drawn}");
    }

    #[test]
    fn times_are_local_and_their_column_names_the_zone() {
        let facts = v1::Facts { timezone: "America/New_York".into(), ..v1::Facts::default() };
        let rows = vec![vec![text("2026-03-08T03:00:00-04:00"), int(1)]];
        let answer = v1::Answer { facts: Some(facts), ..answer(&["time", "views"], rows) };
        let drawn = table(&answer, &QueryShape { granularity: "1h".into(), ..QueryShape::default() }, None);
        assert!(drawn.contains("time (America/New_York)") && drawn.contains("2026-03-08 03:00"), "{drawn}");
    }

    #[test]
    fn times_that_clocks_show_twice_have_their_offset() {
        let times = ["2026-11-01T00:00:00-04:00", "2026-11-01T01:00:00-04:00", "2026-11-01T01:00:00-05:00"];
        let rows = times.map(|time| vec![text(time), int(1)]).to_vec();
        let shape = QueryShape { granularity: "1h".into(), ..QueryShape::default() };
        let shown =
            cells(&answer(&["time", "views"], rows), &shape).rows.into_iter().map(|row| row[0].clone());
        let expected = ["2026-11-01 00:00", "2026-11-01 01:00 -04:00", "2026-11-01 01:00 -05:00"];
        assert_eq!(shown.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn an_answer_without_rows_is_a_sentence() {
        assert_eq!(
            table(&answer(&["views"], Vec::new()), &QueryShape::default(), None),
            "No events match.\n"
        );
        let facts = Some(v1::Facts { complete: false, ..v1::Facts::default() });
        let partial = v1::Answer { facts, ..answer(&["views"], Vec::new()) };
        assert!(table(&partial, &QueryShape::default(), None).contains("in the data that could be read"));
    }
}
