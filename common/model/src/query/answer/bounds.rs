//! Bounds that the exact numbers of a row put on its estimates of visitors: 36,272 conversions cannot have 36,352 visitors.

use crate::data::events::event::OTHER_REQUEST;
use crate::data::frames::measure::MeasureColumn;
use crate::data::frames::measure::unique::{STANDARD_ERROR, Unique};
use crate::data::schema::{Aggregate, KIND_FIELD, Measure};
use crate::query::partial::Partial;
use crate::query::{Predicate, Query};

/// Returns true if the error of an estimate explains its difference from a number.
pub(in crate::query) fn is_within_error(estimate: u64, number: u64) -> bool {
    estimate.abs_diff(number) as f64 <= 3.0 * STANDARD_ERROR * number as f64
}

/// Meaning of an exact number for an estimate of visitors.
#[derive(Clone, Copy, Debug)]
enum Bound {
    AtLeast,
    AtMost,
    /// Visitors can exceed views, because reading goes on after a view. An estimate shows that only if it is beyond its error.
    ProbablyAtMost,
}

/// Replaces each estimated set by its number, or by the bound that this is beyond. The partial cannot be merged afterwards.
pub(super) fn apply(partial: &mut Partial, query: &Query) {
    let bounds = Bounds::new(partial, query);
    for row in 0..partial.len() {
        for (at, number) in bounds.estimates(partial, row, None).0 {
            replace(&mut partial.measures[at], row, number);
        }
    }
}

/// Each column of sets, with the columns that bound it.
#[derive(Debug)]
pub(super) struct Bounds(Vec<(usize, Vec<(usize, Bound)>)>);

/// Numbers of the estimated sets of a row, each with its column.
#[derive(Default)]
pub(super) struct Estimates(Vec<(usize, u64)>);

impl Estimates {
    pub(super) fn get(&self, column: usize) -> Option<u64> {
        self.0.iter().find(|(at, _)| *at == column).map(|&(_, number)| number)
    }
}

impl Bounds {
    pub(super) fn new(partial: &Partial, query: &Query) -> Self {
        let width = query.columns.len();
        let mut columns = Vec::new();
        for (at, column) in partial.measures.iter().enumerate() {
            if matches!(column, MeasureColumn::Uniques(_)) {
                let visitors = query.definition(&query.columns[at % width]);
                // The columns of the earlier range follow those of the range.
                let others = visitors.map(|visitors| bounds(visitors, query, at - at % width));
                columns.push((at, others.unwrap_or_default()));
            }
        }
        Self(columns)
    }

    /// `known` has a column and its number. An estimate reads 16 KiB.
    pub(super) fn estimates(&self, partial: &Partial, row: usize, known: Option<(usize, u64)>) -> Estimates {
        let mut replaced = Estimates::default();
        // These stay apart until the end, because an estimate is no bound for another one.
        let mut within_bounds = Vec::new();
        for (at, bounds) in self.0.iter().filter(|(at, _)| is_estimated(&partial.measures[*at], row)) {
            let estimate = match known {
                Some((column, number)) if column == *at => number,
                _ => partial.measures[*at].number(row),
            };
            let exact = |other: usize| {
                let column = &partial.measures[other];
                if is_estimated(column, row) { replaced.get(other) } else { Some(column.number(row)) }
            };
            let bound = bounded(estimate, bounds, exact);
            match bound {
                Some(number) => replaced.0.push((*at, number)),
                None => within_bounds.push((*at, estimate)),
            }
        }
        replaced.0.append(&mut within_bounds);
        replaced
    }
}

fn is_estimated(column: &MeasureColumn, row: usize) -> bool {
    matches!(column, MeasureColumn::Uniques(sets) if sets[row].is_estimated())
}

fn replace(column: &mut MeasureColumn, row: usize, number: u64) {
    if let MeasureColumn::Uniques(sets) = column {
        sets[row] = Unique::Counted(number);
    }
}

/// Returns the number that replaces an estimate, if one does.
fn bounded(estimate: u64, bounds: &[(usize, Bound)], exact: impl Fn(usize) -> Option<u64>) -> Option<u64> {
    let mut replaced = None;
    for &(other, bound) in bounds {
        let Some(exact) = exact(other) else { continue };
        let estimate = replaced.unwrap_or(estimate);
        let contradicts = match bound {
            Bound::AtLeast => estimate < exact,
            // Days from before a measure existed may lack its numbers, which explains a large difference.
            Bound::AtMost => estimate > exact && estimate - exact <= exact / 10,
            Bound::ProbablyAtMost => estimate > exact && is_within_error(estimate, exact),
        };
        if contradicts {
            replaced = Some(exact);
        }
    }
    replaced
}

/// Returns the columns from `first` on that bound a number of visitors.
fn bounds(visitors: &Measure, query: &Query, first: usize) -> Vec<(usize, Bound)> {
    let mut bounds = Vec::new();
    for (at, column) in query.columns.iter().enumerate() {
        let Some(other) = query.definition(column) else { continue };
        let bound = match other.aggregate {
            Aggregate::Count | Aggregate::Unique if covers(other, visitors, query) => Bound::AtMost,
            Aggregate::Unique if covers(visitors, other, query) => Bound::AtLeast,
            Aggregate::Count if other.counts("view") && visitors.counts("view") => Bound::ProbablyAtMost,
            _ => continue,
        };
        bounds.push((first + at, bound));
    }
    bounds
}

/// Returns true if `wide` counts every event of the query that `narrow` counts.
fn covers(wide: &Measure, narrow: &Measure, query: &Query) -> bool {
    for filter in query.filters.iter().filter(|filter| filter.field.dimension() == Some(KIND_FIELD)) {
        if let Predicate::In(kinds) = &filter.predicate {
            return kinds.iter().all(|kind| wide.counts(kind) || !narrow.counts(kind));
        }
    }
    // The empty kind stands for all that no measure names.
    let named = narrow.event_kind.iter().flat_map(|kinds| kinds.split('|'));
    named.chain(["", OTHER_REQUEST]).all(|kind| wide.counts(kind) || !narrow.counts(kind))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::frames::dictionary::hash_text;
    use crate::data::schema::Schema;
    use crate::data::time::EventTime;
    use crate::query::answer::answer;
    use tidemark_proto::v1;
    use v1::value::Kind;

    #[test]
    fn an_estimate_gives_way_only_to_a_number_that_it_contradicts() {
        let mut set = Unique::default();
        for visitor in 0..10_000 {
            set.insert(hash_text(&visitor.to_string()));
        }
        let estimate = set.count();
        for (visitors, other, difference, gives_way) in [
            ("unique(visitor, subscribe)", "count(subscribe)", -300, true),
            ("unique(visitor, subscribe)", "count(subscribe)", 1, false),
            ("unique(visitor, subscribe)", "count(share)", -1, false),
            ("unique(visitor, subscribe)", "views", -1, false),
            ("unique(visitor, view)", "visitors", -300, true),
            ("visitors", "count()", -300, true),
            ("visitors", "views", -80, true),
            ("visitors", "views", -300, false),
            ("visitors", "unique(visitor, view)", 80, true),
            ("visitors", "unique(visitor, view)", -80, false),
        ] {
            let measures = vec![visitors.to_owned(), other.to_owned()];
            let wire = v1::Query {
                site: "a.example".into(),
                measures,
                versus: "week".into(),
                ..v1::Query::default()
            };
            let query =
                Query::parse(&wire, &Schema::default(), EventTime::from_unix_ms(1_700_000_000_000)).unwrap();
            let exact = estimate.saturating_add_signed(difference);
            let mut partial = Partial::new(&query);
            partial.row(query.step_of(query.from), &[]);
            for (at, column) in partial.measures.iter_mut().enumerate() {
                match column {
                    MeasureColumn::Uniques(sets) if at % 2 == 0 => sets.push(set.clone()),
                    MeasureColumn::Uniques(sets) => sets.push(Unique::Counted(exact)),
                    _ => *column = MeasureColumn::Integers(vec![exact]),
                }
            }
            let answer = answer(partial, &query, query.as_of);
            let shown = if gives_way { exact } else { estimate };
            let expected =
                [shown, exact, shown, exact].map(|number| v1::Value { kind: Some(Kind::Integer(number)) });
            assert_eq!(answer.rows[0].values, expected, "{visitors} beside {other}");
            assert!(answer.facts.unwrap().errors[visitors] > 0.0, "it is still an estimate");
        }
    }
}
