//! Comparisons as tables.

use crate::show::grid::{Align, Grid, clean};
use crate::show::number::change;
use tidemark_compare::numbers::Numbers;
use tidemark_compare::report::{count_of, explain, percent};
use tidemark_compare::zone_title;
use tidemark_compare::{CauseKind, Comparison, Counts, Export, PageDay};
use tidemark_model::data::digits::thousands;

/// Formats totals, causes, and the pages and days with the largest differences.
pub(super) fn tables(
    comparison: &Comparison,
    export: &Export,
    numbers: &Numbers,
    top: usize,
    width: Option<usize>,
) -> String {
    let mut tables = vec![totals(comparison, export.product).draw(width)];
    tables.push(causes(comparison, numbers).draw(width));
    let pages = comparison.pages();
    tables.push(rows("page", export.product, pages.iter().take(top)).draw(width));
    let mut days = comparison.days();
    if days.len() > 1 {
        days.sort_by_key(|day| std::cmp::Reverse(day.views.difference().unsigned_abs()));
        days.truncate(top);
        days.sort_by_key(|day| day.day);
        tables.push(rows("day", export.product, days.iter()).draw(width));
    }
    tables.join("\n")
}

/// Returns remarks on the quality of a comparison.
pub(super) fn notes(comparison: &Comparison, export: &Export, numbers: &Numbers) -> Vec<String> {
    let mut notes = Vec::new();
    if let Some((from, to)) = numbers.range {
        notes.push(format!("{from} to {to}, days of {}", zone_title(&numbers.timezone)));
    }
    if comparison.days_left_out > 0 {
        let days = count_of(comparison.days_left_out as u64, "day of the export");
        notes.push(format!("{days} left out: outside of this range"));
    }
    if !numbers.complete {
        notes.push("INCOMPLETE: a part of the cluster did not answer, see tidemark doctor".to_owned());
    }
    notes.extend(bad_lines(export));
    notes
}

pub(super) fn bad_lines(export: &Export) -> Vec<String> {
    let mut notes = Vec::from_iter(export.problems.iter().map(ToString::to_string));
    let others = export.bad_lines - export.problems.len() as u64;
    if others > 0 {
        notes.push(format!("{} cannot be used", count_of(others, "more line")));
    }
    for text in &mut notes {
        clean(text);
    }
    notes
}

fn header(first: &str, product: &str, more: &[&str]) -> Grid {
    let numbers = ["Tidemark", product, "difference", ""].into_iter().chain(more.iter().copied());
    let numbers = numbers.map(|name| (name.to_owned(), Align::Right));
    Grid::new([(first.to_owned(), Align::Left)].into_iter().chain(numbers).collect())
}

fn totals(comparison: &Comparison, product: &str) -> Grid {
    let mut grid = header("total", product, &[]);
    let totals = [("views", Some(comparison.views)), ("visitors per page and day", comparison.visitors)];
    for (name, counts) in totals {
        if let Some(counts) = counts {
            grid.push([name.to_owned()].into_iter().chain(cells(counts)).collect());
        }
    }
    grid
}

fn causes(comparison: &Comparison, numbers: &Numbers) -> Grid {
    let columns = [("cause", Align::Left), ("views", Align::Right), ("", Align::Left)];
    let mut grid = Grid::new(columns.map(|(name, align)| (name.to_owned(), align)).to_vec());
    for cause in &comparison.causes {
        let text = match (cause.kind, cause.counted) {
            (CauseKind::Duplicates, None) => "unknown: name a node with --node".to_owned(),
            (CauseKind::DoNotTrack, None) => "unknown: see --do-not-track".to_owned(),
            _ => explain(cause, numbers),
        };
        grid.push(vec![cause.kind.name().to_owned(), signed(cause.views), text]);
    }
    let part = percent(comparison.unexplained, comparison.views.theirs);
    let part = part.filter(|part| *part != 0.0);
    let part = part.map(|part| format!("{part:+}% of the other product's views")).unwrap_or_default();
    grid.push(vec!["unexplained".to_owned(), signed(comparison.unexplained), part]);
    grid
}

fn rows<'a>(name: &str, product: &str, rows: impl Iterator<Item = &'a PageDay>) -> Grid {
    let mut grid = header(name, product, &["bots", "unexplained"]);
    for row in rows {
        let name = row.day.map_or_else(|| row.url.clone(), |day| day.to_string());
        let bots = -i64::try_from(row.bots).unwrap_or(i64::MAX);
        let causes = [signed(bots), signed(row.unexplained())];
        grid.push([name].into_iter().chain(cells(row.views)).chain(causes).collect());
    }
    grid
}

fn cells(counts: Counts) -> [String; 4] {
    let part = change(counts.ours as f64, counts.theirs as f64);
    [thousands(counts.ours), thousands(counts.theirs), signed(counts.difference()), part]
}

fn signed(number: i64) -> String {
    let sign = match number {
        0 => "",
        1.. => "+",
        _ => "-",
    };
    format!("{sign}{}", thousands(number.unsigned_abs()))
}
