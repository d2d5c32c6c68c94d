//! An answer that follows a growing partial.
//!
//! Invariant: the answer equals that of [`answer_within`] for the same partial.

use super::bounds::Bounds;
use super::ranking::{Ranked, Ranking};
use super::{answer_row, answer_within, columns, compare_rows, facts, may_lack_rows, size};
use crate::data::time::EventTime;
use crate::query::Query;
use crate::query::change::{EncodedAnswer, EncodedRows};
use crate::query::derived::DerivedQuery;
use crate::query::partial::{ChangedRows, Partial};
use crate::query::statistic::{integer_of_key, order_key};
use crate::query::versus::add_open_bucket;
use std::sync::Arc;
use tidemark_proto::v1;
use v1::value::Kind;

/// Rows of all shards. An answer ranks, estimates and encodes only those that have changed since the last one.
#[derive(Debug)]
pub struct RunningAnswer {
    partial: Partial,
    bounds: Bounds,
    /// Rows that have changed since the last answer; `None` stands for all.
    changed: Option<Vec<u32>>,
    ranking: Ranking,
    /// Columns before and after the [`Finish`].
    inputs: Vec<String>,
    columns: Option<Arc<[String]>>,
    rows: Arc<EncodedRows>,
}

/// Last steps of an answer. They treat each row alone, so they need only the changed ones.
#[derive(Clone, Copy, Debug, Default)]
pub struct Finish<'a> {
    /// Answer to the [probe](Query::versus_probe).
    pub probed: Option<&'a v1::Answer>,
    /// Derived measures.
    pub derived: Option<&'a DerivedQuery>,
}

impl Finish<'_> {
    fn apply(self, mut answer: v1::Answer, query: &Query) -> v1::Answer {
        if let Some(probed) = self.probed {
            add_open_bucket(&mut answer, probed, query);
        }
        match self.derived {
            Some(derived) => derived.finish(answer),
            None => answer,
        }
    }
}

impl RunningAnswer {
    /// Starts with the partial of all shards.
    pub fn new(partial: Partial, query: &Query) -> Self {
        Self {
            bounds: Bounds::new(&partial, query),
            partial,
            changed: None,
            ranking: Ranking::default(),
            inputs: columns(query),
            columns: None,
            rows: Arc::default(),
        }
    }

    /// Returns the merged rows.
    pub fn partial(&self) -> &Partial {
        &self.partial
    }

    /// Adds to the rows. Returns `None` if `add` does.
    pub fn add(&mut self, add: impl FnOnce(&mut Partial) -> Option<ChangedRows>) -> Option<()> {
        self.changed = match (add(&mut self.partial)?, self.changed.take()) {
            (ChangedRows::Some(rows), Some(earlier)) if earlier.is_empty() => Some(rows),
            _ => None,
        };
        Some(())
    }

    /// Returns the approximate size in memory.
    pub fn bytes(&self) -> usize {
        self.partial.counted_bytes()
            + self.ranking.first.capacity() * size_of::<Ranked>()
            + self.rows.heap_bytes()
    }

    /// Returns the same as [`answer_within`], finished. The queries of all calls may differ only [in their time](Query::advance_to).
    ///
    /// # Errors
    /// The first error of `reserve`.
    pub fn answer<E>(
        &mut self,
        query: &Query,
        now: EventTime,
        finish: Finish<'_>,
        reserve: &dyn Fn(usize) -> Result<(), E>,
    ) -> Result<EncodedAnswer, E> {
        if query.fill && query.group_by.is_empty() && self.changed.is_none() {
            self.partial.fill_steps(query, reserve)?;
        }
        match self.changed.replace(Vec::new()) {
            Some(changed) => self.ranking.update(changed, &self.partial, query),
            None => self.ranking = Ranking::new(&self.partial, query),
        }
        let first: Vec<u32> = self.ranking.first.iter().map(|ranked| ranked.row).collect();
        let truncated = first.len() < self.partial.len() || may_lack_rows(&self.partial, query);
        if query.fill && !query.group_by.is_empty() && !truncated {
            // Filled rows must not stay, because they would count against the limit.
            reserve(self.partial.counted_bytes())?;
            return Ok(finish.apply(answer_within(self.partial.clone(), query, now, reserve)?, query).into());
        }
        if finish.probed.is_some() {
            self.outdate_step(query.step_of(query.as_of));
        }
        let mut changed = v1::Answer {
            columns: Vec::new(),
            rows: self.changed_rows(query, reserve)?,
            facts: Some(v1::Facts { truncated, ..facts(&self.partial, &first, query, now) }),
        };
        if self.columns.is_none() || finish.probed.is_some() || finish.derived.is_some() {
            changed.columns.clone_from(&self.inputs);
            changed = finish.apply(changed, query);
        }
        let v1::Answer { columns, rows, facts } = changed;
        if !rows.is_empty() {
            self.encode(&rows);
        }
        let columns = Arc::clone(self.columns.get_or_insert_with(|| columns.into()));
        Ok(EncodedAnswer { columns, rows: Arc::clone(&self.rows), facts: facts.unwrap_or_default() })
    }

    /// The earlier numbers of the open bucket grow with time alone.
    fn outdate_step(&mut self, step: u32) {
        for ranked in &mut self.ranking.first {
            if self.partial.time[ranked.row as usize] == step {
                ranked.shown_at = None;
            }
        }
    }

    /// Computes the first rows that the last answer lacks, and their keys. Reserves the memory of the next answer.
    fn changed_rows<E>(
        &mut self,
        query: &Query,
        reserve: &dyn Fn(usize) -> Result<(), E>,
    ) -> Result<Vec<v1::Row>, E> {
        let Self { partial, bounds, ranking: Ranking { first, keys }, inputs, rows: shown, .. } = self;
        let lacking: Vec<u32> =
            first.iter().filter(|ranked| ranked.shown_at.is_none()).map(|ranked| ranked.row).collect();
        reserve(shown.heap_bytes() + size::answer_bytes(partial, &lacking, inputs.len()))?;
        let mut rows = Vec::with_capacity(lacking.len());
        for ranked in first.iter_mut().filter(|ranked| ranked.shown_at.is_none()) {
            let row = ranked.row as usize;
            let known =
                query.derived_order.is_none().then(|| (query.order_column(), integer_of_key(keys[row])));
            let estimates = bounds.estimates(partial, row, known);
            ranked.shown_key = match (&query.derived_order, estimates.get(query.order_column())) {
                (Some(derived), _) => derived.order_key_with(query, |column| {
                    estimates.get(column).unwrap_or_else(|| partial.measures[column].number(row))
                }),
                (None, Some(estimate)) => order_key(Some(Kind::Integer(estimate))),
                (None, None) => keys[row],
            };
            rows.push(answer_row(partial, query, row, inputs.len(), &estimates));
        }
        Ok(rows)
    }

    /// Puts the changed rows between the others.
    fn encode(&mut self, changed: &[v1::Row]) {
        let Ranking { first, keys } = &mut self.ranking;
        let is_reordered = first.iter().any(|ranked| ranked.shown_key != keys[ranked.row as usize]);
        let mut changed = changed.iter();
        let mut order: Vec<(Option<&v1::Row>, &mut Ranked)> = Vec::with_capacity(first.len());
        for ranked in first {
            order.push((if ranked.shown_at.is_none() { changed.next() } else { None }, ranked));
        }
        if is_reordered {
            order.sort_by(|(_, a), (_, b)| {
                compare_rows(&self.partial, a.row, b.row, |row| {
                    if row == a.row { a.shown_key } else { b.shown_key }
                })
            });
        }
        let mut rows = EncodedRows::with_capacity(order.len(), self.rows.message_bytes());
        for (at, (changed, ranked)) in (0..).zip(order) {
            match (changed, ranked.shown_at.replace(at)) {
                (Some(row), _) => rows.push(row),
                (None, Some(was)) => rows.copy(&self.rows, was as usize),
                (None, None) => unreachable!("each row is known or has changed"),
            }
        }
        self.rows = Arc::new(rows);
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
    use std::time::Duration;

    /// Adds rows by step and country. The first visitor of each also decides its size: some have estimates, which views bound.
    fn add_rows(partial: &mut Partial, query: &Query, rows: &[(u32, u8, u64)]) -> ChangedRows {
        let mut changed = Vec::new();
        for &(step, country, first) in rows {
            let name = country.to_string();
            let groups = 0..query.group_by.len();
            let ids: Vec<u32> = groups.filter_map(|at| partial.intern(at, &name, hash_text(&name))).collect();
            let row = partial.row(query.step_of(query.as_of) - 3_600 * step, &ids) as usize;
            changed.push(row as u32);
            partial.fit_measures();
            for visitor in first..first + [1, 1, 2, 2_100][first as usize % 4] {
                for column in &mut partial.measures {
                    match column {
                        MeasureColumn::Integers(views) => views[row] += 1,
                        MeasureColumn::Uniques(sets) => sets[row].insert(mix(visitor + 1)),
                        MeasureColumn::Distributions(values) => values[row].record(visitor),
                        MeasureColumn::Moments(..) => unreachable!("no query of this test has them"),
                    }
                }
            }
        }
        ChangedRows::Some(changed)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn each_answer_equals_that_of_all_increments_so_far(
            increments in prop::collection::vec(prop::collection::vec((0..2_u32, 0..6_u8, 0..99_000_u64), 0..6), 1..7),
            order_by in 0..4_usize,
            groups in 0..2_usize,
            limit in 1..7_u32,
            fill in any::<bool>(),
            is_probed in any::<bool>(),
        ) {
            let measures = ["views", "visitors", "load_ms.p50", "visitors/views"].map(str::to_owned).to_vec();
            let wire = v1::Query {
                site: "a.example".into(),
                granularity: "1h".into(),
                from: "-3h".into(),
                versus: "week".into(),
                order_by: measures[order_by].clone(),
                measures,
                group_by: vec!["country".into(); groups],
                limit,
                fill: Some(fill),
                ..v1::Query::default()
            };
            let now = EventTime::from_unix_ms(1_700_000_000_000);
            let derived = DerivedQuery::of(&wire, &Schema::default()).unwrap();
            let mut query = Query::parse(&derived.inputs, &Schema::default(), now).unwrap();
            query.derived_order.clone_from(&derived.order);
            let probe = query.versus_probe().unwrap();
            let mut earlier = Partial::new(&probe);
            add_rows(&mut earlier, &query, &[(0, 1, 3), (0, 2, 3)]);
            let probed = is_probed.then(|| answer(earlier, &probe, now));
            let finish = Finish { probed: probed.as_ref(), derived: Some(&derived) };
            let mut all = Partial::new(&query);
            let mut running = RunningAnswer::new(all.clone(), &query);
            for rows in increments {
                let later = query.as_of.plus(Duration::from_secs(1));
                prop_assert!(query.advance_to(&wire, later));
                add_rows(&mut all, &query, &rows);
                running.add(|partial| Some(add_rows(partial, &query, &rows))).unwrap();
                let followed = running.answer(&query, now, finish, &|_| Ok::<(), ()>(())).unwrap();
                prop_assert_eq!(followed.decode(), finish.apply(answer(all.clone(), &query, now), &query));
            }
        }

        #[test]
        fn a_query_that_advances_equals_one_that_is_parsed_again(
            from in prop::sample::select(vec!["-1h", "-7m", "today"]),
            granularity in prop::sample::select(vec!["all", "1m", "1h"]),
            seconds in 0..130_u64,
        ) {
            let wire = v1::Query {
                site: "a.example".into(),
                from: from.into(),
                granularity: granularity.into(),
                ..v1::Query::default()
            };
            let parse = |now| Query::parse(&wire, &Schema::default(), now).unwrap();
            for start in [1_700_000_000_000, 1_700_000_100_000, 1_700_000_190_000].map(EventTime::from_unix_ms) {
                let mut query = parse(start);
                let later = start.plus(Duration::from_secs(seconds));
                if query.advance_to(&wire, later) {
                    prop_assert_eq!(query, parse(later));
                }
            }
        }
    }
}
