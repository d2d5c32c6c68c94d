//! The plan of a query, as a table of indented steps.

use super::grid::{Align, Grid};
use super::number::{MeasureUnit, decimal, integer};
use tidemark_model::data::digits::thousands;
use tidemark_proto::v1;

/// Deeper steps are not indented further.
const MAX_DEPTH: u32 = 32;

/// Formats the steps. No text is cut, because a note may be the reason for a slow query.
pub(crate) fn table(steps: &[v1::PlanStep]) -> String {
    let columns = [
        ("step", Align::Left),
        ("rows", Align::Right),
        ("bytes", Align::Right),
        ("time", Align::Right),
        ("notes", Align::Left),
    ];
    let mut grid = Grid::new(columns.map(|(name, align)| (name.to_owned(), align)).to_vec());
    for step in steps {
        grid.push(vec![
            format!("{}{}", "  ".repeat(step.depth.min(MAX_DEPTH) as usize), step.name),
            unless_zero(step.rows, MeasureUnit::Count),
            unless_zero(step.bytes, MeasureUnit::Bytes),
            step.time_us.map(|us| decimal(us as f64 / 1000.0, MeasureUnit::Milliseconds)).unwrap_or_default(),
            notes(step),
        ]);
    }
    grid.draw(None)
}

fn unless_zero(number: u64, unit: MeasureUnit) -> String {
    if number == 0 { String::new() } else { integer(number, unit) }
}

fn notes(step: &v1::PlanStep) -> String {
    let mut notes: Vec<String> =
        step.counts.iter().map(|(name, &count)| format!("{name}: {}", thousands(count))).collect();
    notes.sort_unstable();
    if !step.note.is_empty() {
        notes.insert(0, step.note.clone());
    }
    notes.join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_indented_and_a_step_that_did_not_run_has_no_numbers() {
        let counts = [("files".to_owned(), 12), ("cache hits".to_owned(), 3)].into();
        let ran = v1::PlanStep {
            name: "rank".into(),
            rows: 1234,
            bytes: 2048,
            time_us: Some(1500),
            counts,
            ..Default::default()
        };
        let unused =
            v1::PlanStep { depth: 1, name: "read".into(), note: "not needed".into(), ..Default::default() };
        let expected = [
            " rank    1,234  2.0 KiB  1.5 ms  cache hits: 3; files: 12",
            "   read                          not needed",
        ];
        assert_eq!(table(&[ran, unused]).lines().skip(2).collect::<Vec<_>>(), expected);
    }
}
