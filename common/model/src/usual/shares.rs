//! Rows beside the shares that they had just before: the links of a page that gain or lose clicks.
//!
//! Shares stay the same when all traffic rises or falls, so the time of day does not matter. [`Mode::Previous`] compares the numbers themselves.

use super::columns::{is_complete, is_truncated, number, texts};
use super::measures::JudgedMeasures;
use super::rule::against_share;
use super::{BUCKET, DAY, HOUR, Judgement, Mode, Reason, Verdict, floor, with_range};
use crate::data::schema::Schema;
use crate::data::time::EventTime;
use crate::query::{MAX_LIMIT, Query};
use std::collections::BTreeMap;
use tidemark_proto::v1;

/// Earlier events from which shares are a basis.
const MIN_EARLIER: f64 = 30.0;
/// Earlier events that stand for none, so that a new row has a share, too.
const FEWEST: f64 = 0.4;

/// Comparison of the first measure of a query with its earlier shares.
#[derive(Debug)]
pub struct Shares {
    /// Query for the range itself.
    pub own_query: v1::Query,
    /// Query for the period before it.
    pub earlier_query: v1::Query,
    measures: JudgedMeasures,
    limit: usize,
    /// Part of the range that has passed, if numbers are compared instead of shares.
    elapsed: Option<f64>,
}

/// Rows of both periods, side by side.
struct Pairs {
    /// For each row of the range, and then for each vanished group.
    counts: Vec<Counts>,
    /// Groups that only the earlier period has.
    vanished: Vec<Vec<String>>,
}

#[derive(Clone, Copy, Debug)]
struct Counts {
    now: f64,
    earlier: f64,
}

impl Counts {
    fn judge(self, growth: f64) -> Judgement {
        against_share(self.now, self.earlier.max(FEWEST), growth)
    }
}

impl Shares {
    /// Begins the comparison of a query. `query` is its parsed stand-in.
    pub fn new(mode: Mode, wire: &v1::Query, query: &Query, schema: &Schema) -> Self {
        let measures = JudgedMeasures::new(wire, schema);
        let own_query = v1::Query { measures: measures.names(), versus: String::new(), ..wire.clone() };
        let own_length = query.to.since(query.from);
        let (length, elapsed) = match mode {
            Mode::Share(length) => (length, None),
            _ => (own_length, Some(query.as_of.since(query.from).div_duration_f64(own_length).min(1.0))),
        };
        // The shares of days change slowly, so one answer serves for an hour.
        let end = if length >= DAY && elapsed.is_none() { floor(query.from, HOUR) } else { query.from };
        // A range that begins with 1970 has no period before it. Its first bucket is as empty.
        let end = end.max(EventTime::EPOCH.plus(BUCKET));
        let earlier_query = v1::Query {
            measures: vec![measures.0[0].name.clone()],
            order_by: String::new(),
            limit: query.limit.max(MAX_LIMIT) as u32,
            ..with_range(&own_query, &(end.minus(length)..end))
        };
        Self { own_query, earlier_query, measures, limit: query.limit, elapsed }
    }

    /// Returns the queries for all rows of both periods, if the answer has only some: the first ones, or a page of an export.
    pub fn whole_queries(&self, own: &v1::Answer) -> Option<[v1::Query; 2]> {
        let v1::Query { from, to, filters, group_by, .. } = &self.own_query;
        let mut earlier = v1::Query { limit: MAX_LIMIT as u32, ..self.earlier_query.clone() };
        earlier.filters.retain(|filter| filter.part.is_none() || !group_by.contains(&filter.dimension));
        let lacks_rows = is_truncated(own) || earlier.filters.len() < filters.len();
        (lacks_rows && self.elapsed.is_none())
            .then(|| [v1::Query { from: from.clone(), to: to.clone(), ..earlier.clone() }, earlier])
    }

    /// Returns the factor by which an ordinary row has grown, given all rows of both periods.
    ///
    /// # Errors
    /// The reason why the periods cannot be compared.
    pub fn growth(&self, own: &v1::Answer, earlier: &v1::Answer) -> Result<f64, Reason> {
        check_complete(own, earlier)?;
        if let Some(elapsed) = self.elapsed {
            return Ok(elapsed);
        }
        let keys = self.own_query.group_by.len();
        if earlier.rows.iter().filter_map(|row| number(row, keys)).sum::<f64>() < MIN_EARLIER {
            return Err(Reason::HardlyCounted);
        }
        Ok(ordinary_growth(&self.pair(own, earlier).counts))
    }

    /// Adds the comparison to the answer of the range, and the rows whose lack of events is unusual.
    pub fn finish(
        &self,
        mut own: v1::Answer,
        earlier: &v1::Answer,
        growth: Result<f64, Reason>,
    ) -> v1::Answer {
        let growth = check_complete(&own, earlier).and(growth);
        let Pairs { counts, vanished } = self.pair(&own, earlier);
        let mut judgements =
            counts.iter().map(|counts| growth.map_or_else(Judgement::none, |growth| counts.judge(growth)));
        for (row, judgement) in own.rows.iter_mut().zip(judgements.by_ref()) {
            self.set_cells(row, judgement);
        }
        for (group, judgement) in vanished.iter().zip(judgements) {
            if judgement.verdict == Ok(Verdict::Weaker) && own.rows.len() < self.limit {
                let mut row = self.measures.empty_row(group);
                self.set_cells(&mut row, judgement);
                own.rows.push(row);
            }
        }
        self.measures.set_columns(&mut own, self.own_query.group_by.len());
        own
    }

    fn pair(&self, own: &v1::Answer, earlier: &v1::Answer) -> Pairs {
        let keys = self.own_query.group_by.len();
        let mut before: BTreeMap<Vec<String>, f64> = earlier
            .rows
            .iter()
            .map(|row| (texts(row, 0..keys), number(row, keys).unwrap_or_default()))
            .collect();
        // A row that a cut list lacks had at most the events of its last row.
        let unlisted =
            earlier.rows.last().filter(|_| is_truncated(earlier)).and_then(|row| number(row, keys));
        let mut counts = Vec::new();
        for row in &own.rows {
            let earlier = before.remove(&texts(row, 0..keys)).or(unlisted).unwrap_or_default();
            counts.push(Counts { now: number(row, keys).unwrap_or_default(), earlier });
        }
        if is_truncated(own) {
            before.clear();
        }
        counts.extend(before.values().map(|&earlier| Counts { now: 0.0, earlier }));
        Pairs { counts, vanished: before.into_keys().collect() }
    }

    fn set_cells(&self, row: &mut v1::Row, first: Judgement) {
        let others = std::iter::repeat(Judgement::none(Reason::NotComparable));
        self.measures.set_cells(row, self.own_query.group_by.len(), std::iter::once(first).chain(others));
    }
}

fn check_complete(own: &v1::Answer, earlier: &v1::Answer) -> Result<(), Reason> {
    if is_complete(own) && is_complete(earlier) { Ok(()) } else { Err(Reason::Incomplete) }
}

/// Returns the growth of the rows that do not stand out. One very successful story must not make all others look weak.
fn ordinary_growth(rows: &[Counts]) -> f64 {
    let overall = growth(rows.iter());
    growth(rows.iter().filter(|row| row.judge(overall).verdict != Ok(Verdict::Better)))
}

fn growth<'a>(rows: impl Iterator<Item = &'a Counts> + Clone) -> f64 {
    let earlier: f64 = rows.clone().map(|row| row.earlier.max(FEWEST)).sum();
    rows.map(|row| row.now).sum::<f64>() / earlier.max(FEWEST)
}
