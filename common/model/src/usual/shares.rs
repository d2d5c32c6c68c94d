//! Rows beside the shares that they had just before: the links of a page that gain or lose clicks.
//!
//! Shares stay the same when all traffic rises or falls, so the time of day does not matter. [`Mode::Previous`] compares the numbers themselves.

use super::columns::{is_complete, is_truncated, number, texts};
use super::measures::JudgedMeasures;
use super::rule::lumps::lump;
use super::rule::{Observed, Scale, against_share};
use super::{BUCKET, DAY, HOUR, Judgement, Mode, Reason, Verdict, floor, with_range};
use crate::data::frames::cardinality::OTHER;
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
    lump: f64,
    /// True for the rest beyond the limit on values, which is another one in each period.
    is_rest: bool,
    /// True if `earlier` is only an upper bound.
    is_bound: bool,
}

impl Counts {
    fn new(group: &[String], now: Observed, earlier: Observed) -> Self {
        let lump = lump(Scale::Count, now, &[earlier]);
        let is_rest = group.iter().any(|value| value == OTHER);
        Self { now: now.value, earlier: earlier.value, lump, is_rest, is_bound: false }
    }

    fn judge(self, growth: f64) -> Judgement {
        let judgement = against_share(self.now, self.earlier.max(FEWEST), growth, self.lump);
        if self.is_rest {
            Judgement::none(Reason::NotComparable)
        } else if self.is_bound && judgement.verdict != Ok(Verdict::Better) {
            Judgement::none(Reason::TooManyRows)
        } else {
            judgement
        }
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

    /// Returns further measures for all queries, which tell how much the counts vary by chance. A visit views a page about once.
    pub fn lump_measures(&self) -> Vec<String> {
        if self.own_query.group_by.iter().any(|field| field == "url") {
            return Vec::new();
        }
        JudgedMeasures(self.measures.0[..1].to_vec()).lump_measures()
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
        let has_lumps = !self.lump_measures().is_empty();
        let read = |answer: &v1::Answer, row: &v1::Row| {
            let count = self.measures.0[0].read(&answer.columns, row).unwrap_or_default();
            if has_lumps { count } else { Observed::new(count.value, count.events) }
        };
        let mut before: BTreeMap<Vec<String>, Observed> =
            earlier.rows.iter().map(|row| (texts(row, 0..keys), read(earlier, row))).collect();
        // A row that a cut list lacks had at most the events of its last row.
        let unlisted = earlier.rows.last().filter(|_| is_truncated(earlier)).map(|row| read(earlier, row));
        let mut counts = Vec::new();
        for row in &own.rows {
            let group = texts(row, 0..keys);
            let listed = before.remove(&group);
            let pair = Counts::new(&group, read(own, row), listed.or(unlisted).unwrap_or_default());
            counts.push(Counts { is_bound: listed.is_none() && unlisted.is_some(), ..pair });
        }
        if is_truncated(own) {
            before.clear();
        }
        counts
            .extend(before.iter().map(|(group, &earlier)| Counts::new(group, Observed::default(), earlier)));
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
    growth(
        rows.iter()
            .filter(|&&row| Counts { is_rest: false, ..row }.judge(overall).verdict != Ok(Verdict::Better)),
    )
}

fn growth<'a>(rows: impl Iterator<Item = &'a Counts> + Clone) -> f64 {
    let earlier: f64 = rows.clone().map(|row| row.earlier.max(FEWEST)).sum();
    rows.map(|row| row.now).sum::<f64>() / earlier.max(FEWEST)
}
