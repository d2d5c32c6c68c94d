//! An answer that follows a growing partial.
//!
//! Owns: the order of all rows, and the numbers of the first ones, from one answer to the next.
//! Does not own: the rules for these numbers and for the facts (`answer`).
//!
//! Invariant: the answer equals that of [`answer_within`] for the same partial.

use super::{answer_row, answer_within, bounds, columns, compare_rows, facts, may_lack_rows, size};
use crate::data::time::EventTime;
use crate::query::Query;
use crate::query::partial::{Partial, PartialFacts};
use crate::query::statistic::{order_key, read};
use tidemark_proto::v1;

/// Most rows whose sketches are copied at a time. That memory is not reserved.
const ROWS_PER_COPY: usize = 64;

/// Rows of all shards. An answer ranks and estimates only those that have changed since the last one.
#[derive(Debug)]
pub struct RunningAnswer {
    partial: Partial,
    /// Rows as the last answer has ordered them, also those beyond the limit.
    order: Vec<u32>,
    /// By row. Rows beyond the end are new.
    states: Vec<RowState>,
}

#[derive(Debug, Default)]
struct RowState {
    /// `None` if the row has changed.
    key: Option<u64>,
    shown: Option<Box<ShownRow>>,
}

#[derive(Debug)]
struct ShownRow {
    row: v1::Row,
    /// Differs from the key that selects the row if an estimate has given way to a bound.
    key: u64,
    bytes: usize,
}

impl RunningAnswer {
    /// Starts with the partial of all shards.
    pub fn new(partial: Partial) -> Self {
        Self { partial, order: Vec::new(), states: Vec::new() }
    }

    /// Returns the merged rows.
    pub fn partial(&self) -> &Partial {
        &self.partial
    }

    /// Adds the rows of increments, and replaces the facts.
    pub fn add<'a>(&mut self, increments: impl IntoIterator<Item = &'a Partial>, facts: PartialFacts) {
        for increment in increments {
            for row in self.partial.add_increment(increment) {
                if let Some(state) = self.states.get_mut(row as usize) {
                    *state = RowState::default();
                }
            }
        }
        self.partial.facts = facts;
    }

    /// Returns the approximate size in memory.
    pub fn bytes(&self) -> usize {
        let shown: usize = self.states.iter().flat_map(|state| &state.shown).map(|shown| shown.bytes).sum();
        self.partial.counted_bytes() + self.partial.len() * (size_of::<RowState>() + size_of::<u32>()) + shown
    }

    /// Returns the same as [`answer_within`]. The queries of all calls may differ only in their time, and not in its [tick](Query::last_tick).
    ///
    /// # Errors
    /// The first error of `reserve`.
    pub fn answer<E>(
        &mut self,
        query: &Query,
        now: EventTime,
        reserve: &dyn Fn(usize) -> Result<(), E>,
    ) -> Result<v1::Answer, E> {
        if query.fill && query.group_by.is_empty() && self.order.is_empty() {
            self.partial.fill_steps(query, reserve)?;
        }
        self.rank(query);
        let mut first = self.first_rows(query.limit);
        let truncated = first.len() < self.partial.len() || may_lack_rows(&self.partial, query);
        if query.fill && !query.group_by.is_empty() && !truncated {
            // Filled rows must not stay, because they would count against the limit.
            reserve(self.partial.counted_bytes())?;
            return answer_within(self.partial.clone(), query, now, reserve);
        }
        let columns = columns(query);
        self.show(&first, query, columns.len(), reserve)?;
        let shown = |row: u32| self.states[row as usize].shown.as_deref();
        let shown_key = |row: u32| shown(row).map(|shown| shown.key);
        if first.iter().any(|&row| shown_key(row) != self.states[row as usize].key) {
            first.sort_by(|&a, &b| compare_rows(&self.partial, a, b, shown_key));
        }
        let mut rows = Vec::with_capacity(first.len());
        rows.extend(first.iter().filter_map(|&row| Some(shown(row)?.row.clone())));
        debug_assert_eq!(rows.len(), first.len());
        let facts = v1::Facts { truncated, ..facts(&self.partial, &first, query, now) };
        Ok(v1::Answer { columns, rows, facts: Some(facts) })
    }

    /// Moves the changed rows to their places.
    fn rank(&mut self, query: &Query) {
        let Self { partial, order, states } = self;
        if query.counts_readers() {
            // A reader who moves also changes a row that no increment has.
            states.clear();
        }
        states.resize_with(partial.len(), RowState::default);
        let mut changed: Vec<u32> =
            (0..partial.len() as u32).filter(|&row| states[row as usize].key.is_none()).collect();
        let mut staying = std::mem::replace(order, Vec::with_capacity(partial.len()));
        staying.retain(|&row| states[row as usize].key.is_some());
        let measure = &query.measures[query.order_by];
        for row in changed.iter().map(|&row| row as usize) {
            states[row].key = Some(match &query.derived_order {
                Some(derived) => derived.order_key(partial, query, row),
                None => order_key(read(&partial.measures[measure.column], row, measure.statistic)),
            });
        }
        let compare = |a: &u32, b: &u32| compare_rows(partial, *a, *b, |row| states[row as usize].key);
        changed.sort_unstable_by(compare);
        let mut rest = staying.as_slice();
        for row in changed {
            let (before, after) = rest.split_at(rest.partition_point(|other| compare(other, &row).is_lt()));
            order.extend_from_slice(before);
            order.push(row);
            rest = after;
        }
        order.extend_from_slice(rest);
    }

    /// Returns the first rows of each time step, and drops the numbers of the others.
    fn first_rows(&mut self, limit: usize) -> Vec<u32> {
        let times = &self.partial.time;
        let mut first = Vec::new();
        for step in self.order.chunk_by(|&a, &b| times[a as usize] == times[b as usize]) {
            let (within, beyond) = step.split_at(limit.min(step.len()));
            first.extend_from_slice(within);
            for &row in beyond {
                self.states[row as usize].shown = None;
            }
        }
        first
    }

    /// Computes the numbers that these rows lack. Reserves the memory of an answer with all of them.
    fn show<E>(
        &mut self,
        rows: &[u32],
        query: &Query,
        width: usize,
        reserve: &dyn Fn(usize) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut lacking = Vec::new();
        let mut shown_bytes = 0;
        for &row in rows {
            match &self.states[row as usize].shown {
                Some(shown) => shown_bytes += shown.bytes,
                None => lacking.push(row),
            }
        }
        reserve(shown_bytes)?;
        // Bounds replace sketches, so they need a copy.
        for rows in lacking.chunks(ROWS_PER_COPY) {
            let mut copy = self.partial.pick(rows);
            let bytes = size::answer_bytes(&copy, width).div_ceil(rows.len());
            reserve(bytes * rows.len())?;
            bounds::apply(&mut copy, query);
            for (at, key) in copy.order_keys(query).into_iter().enumerate() {
                let row = answer_row(&copy, query, at, width);
                self.states[rows[at] as usize].shown = Some(Box::new(ShownRow { row, key, bytes }));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::frames::dictionary::{hash_text, mix};
    use crate::data::frames::measure::MeasureColumn;
    use crate::data::schema::Schema;
    use crate::query::answer::answer;
    use proptest::prelude::*;

    /// Returns rows by step and country. The first visitor of each also decides its size: some have estimates, which views bound.
    fn increment(query: &Query, rows: &[(u32, u8, u64)]) -> Partial {
        let mut partial = Partial::new(query);
        for &(step, country, first) in rows {
            let name = country.to_string();
            let groups = 0..query.group_by.len();
            let ids: Vec<u32> = groups.filter_map(|at| partial.intern(at, &name, hash_text(&name))).collect();
            let row = partial.row(query.step_of(query.from) + 300 * step, &ids) as usize;
            partial.fit_measures();
            for visitor in first..first + [1, 1, 2, 2_100][first as usize % 4] {
                for column in &mut partial.measures {
                    match column {
                        MeasureColumn::Integers(views) => views[row] += 1,
                        MeasureColumn::Uniques(sets) => sets[row].insert(mix(visitor + 1)),
                        MeasureColumn::Distributions(values) => values[row].record(visitor),
                    }
                }
            }
        }
        partial
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn each_answer_equals_that_of_all_increments_so_far(
            increments in prop::collection::vec(prop::collection::vec((0..2_u32, 0..6_u8, 0..99_000_u64), 0..6), 1..7),
            order_by in 0..3_usize,
            groups in 0..2_usize,
            limit in 1..7_u32,
            fill in any::<bool>(),
        ) {
            let measures = ["views", "visitors", "load_ms.p50"].map(str::to_owned).to_vec();
            let wire = v1::Query {
                site: "a.example".into(),
                granularity: "5m".into(),
                order_by: measures[order_by].clone(),
                measures,
                group_by: vec!["country".into(); groups],
                limit,
                fill: Some(fill),
                ..v1::Query::default()
            };
            let now = EventTime::from_unix_ms(1_700_000_000_000);
            let query = Query::parse(&wire, &Schema::default(), now).unwrap();
            let mut all = Partial::new(&query);
            let mut running = RunningAnswer::new(all.clone());
            for rows in increments {
                let increment = increment(&query, &rows);
                all.merge(&increment);
                running.add([&increment], all.facts.clone());
                let followed = running.answer(&query, now, &|_| Ok::<(), ()>(()));
                prop_assert_eq!(followed, Ok(answer(all.clone(), &query, now)));
            }
        }
    }
}
