//! Revenue less refunds.
//!
//! Nodes only add, and a refund has its amount in the same value as a sale. So refunds are a second sum, which only ranges with some need.
//!
//! A refund of the kind `refund:donate` belongs to the sales of the kind `donate`. A plain refund belongs to those of the kind `purchase`. The
//! goal for a kind loses all refunds of that kind. The goal for a page loses them if it is the site's first goal with such sales. On a site that
//! has never had a purchase, plain refunds lower the first goal with any sales.

use super::conversions::goal_filters;
use super::{
    filter_by, first_group, has_zero, include, integer, is_nonzero, order_and_limit, row_limit, text,
    with_all_rows,
};
use crate::data::blocks::order::IdRule;
use crate::data::events::refund::{
    COMMON_TEXTS, KINDS, PREFIXES, PURCHASE, amount_kind, is_amount, is_refund,
};
use crate::data::schema::{REVENUE, Schema};
use crate::pages::{Days, FactSource};
use crate::query::{MAX_LIMIT, Query, kind_filter_name, split_ratio};
use std::collections::{BTreeMap, BTreeSet};
use tidemark_proto::v1;
use v1::value::Kind;

/// Sum of the stored amounts.
pub(super) const AMOUNTS: &str = "sum(revenue_cents)";

/// Limit of the kinds of sales that one page has. Those with the most revenue come first.
const MAX_SOLD_KINDS: u32 = 50;

/// Query with a measure that refunds lower.
#[derive(Debug)]
pub struct NetRevenue {
    asked: v1::Query,
    /// Name of that measure.
    revenue: &'static str,
    /// Queries for the amounts to subtract. A sum that includes refunds has their query twice.
    pub refunds: Vec<v1::Query>,
    /// Set for a goal: the filters besides the goal. They select the refunds that [depend on the site's sales](Self::subtract_by_sales).
    goal_filters: Option<Vec<v1::Filter>>,
    /// Set for the goal of a kind: the query for the amounts that came after their orders had counted. They are added.
    pub late_amounts: Option<v1::Query>,
}

/// The sales that a site has ever had, as far as they decide which refunds lower a goal.
#[derive(Debug, Default)]
pub struct Sales {
    /// True if an event of the kind `purchase` has had an amount.
    pub has_purchases: bool,
    /// Kinds of the goal's sales. The goal for a kind needs them only on a site without purchases.
    pub of_goal: BTreeSet<String>,
    /// Kinds of the sales of all goals that were added before it.
    pub of_earlier_goals: BTreeSet<String>,
}

/// Refunded amounts of the range and of the earlier one, by time and groups.
type Refunded<'a> = BTreeMap<Vec<&'a str>, [i128; 2]>;

impl NetRevenue {
    /// Returns `None` unless a query has the measure `revenue_cents`, with its default definition.
    pub fn for_query(query: &v1::Query, schema: &Schema) -> Option<Self> {
        schema.revenue_index()?;
        let mut net = Self::new(query, REVENUE)?;
        net.subtract_included(schema);
        net.refunds.extend_from_within(..);
        Some(net)
    }

    /// Takes the query for a goal's events, and its filters besides the goal. Returns `None` if it has no revenue, or the goal counts refunds.
    pub(super) fn for_goal(
        events: &v1::Query,
        filters: Vec<v1::Filter>,
        goal: &v1::Goal,
        schema: &Schema,
    ) -> Option<Self> {
        if is_refund(&goal.kind) {
            return None;
        }
        // A goal's page may have refunds, which `revenue_cents` must not add.
        let Some(mut net) = Self::new(events, AMOUNTS) else { return Self::for_query(events, schema) };
        let dimension = kind_filter_name(schema);
        net.goal_filters = Some(filters.clone());
        if goal.url.is_empty() {
            let late = [filters.clone(), vec![filter_by(dimension, [amount_kind(&goal.kind)])]].concat();
            net.late_amounts = Some(with_all_rows(net.amounts(late)));
            net.subtract(
                filters,
                filter_by(dimension, PREFIXES.map(|prefix| format!("{prefix}{}", goal.kind))),
            );
        } else {
            net.subtract_included(schema);
            // The sum of the page has both the first amount of a corrected order and the new one.
            let reversals = v1::Filter {
                dimension: dimension.to_owned(),
                prefix: Some(amount_kind("refund:")),
                ..v1::Filter::default()
            };
            net.subtract(events.filters.clone(), reversals);
        }
        Some(net)
    }

    fn new(query: &v1::Query, revenue: &'static str) -> Option<Self> {
        let is_asked = query.measures.iter().any(|name| sides(name).contains(&revenue));
        is_asked.then(|| Self {
            asked: query.clone(),
            revenue,
            refunds: Vec::new(),
            goal_filters: None,
            late_amounts: None,
        })
    }

    /// Returns true for the revenue of a goal, which needs [`subtract_by_sales`](Self::subtract_by_sales) if the range has refunds.
    pub const fn depends_on_sales(&self) -> bool {
        self.goal_filters.is_some()
    }

    /// Subtracts the refunds that belong to a goal because of the sales that the site has had.
    pub fn subtract_by_sales(&mut self, goal: &v1::Goal, sales: &Sales, schema: &Schema) {
        let Some(filters) = self.goal_filters.take() else { return };
        let is_page = !goal.url.is_empty();
        let first_here: Vec<&String> = sales.of_goal.difference(&sales.of_earlier_goals).collect();
        let has_plain_refunds = match (sales.has_purchases, is_page) {
            (true, false) => goal.kind == PURCHASE,
            (true, true) => first_here.iter().any(|kind| *kind == PURCHASE),
            (false, _) => sales.of_earlier_goals.is_empty() && !sales.of_goal.is_empty(),
        };
        let mut kinds: Vec<String> = KINDS.iter().filter(|_| has_plain_refunds).cloned().collect();
        if is_page {
            // `for_goal` has subtracted the amounts that corrections take back on this page.
            for prefix in PREFIXES.into_iter().filter(|prefix| !is_amount(prefix)) {
                kinds.extend(first_here.iter().map(|kind| format!("{prefix}{kind}")));
            }
        }
        if !kinds.is_empty() {
            self.subtract(filters, filter_by(kind_filter_name(schema), kinds));
        }
    }

    /// Subtracts the refunds that the query's own filters select.
    fn subtract_included(&mut self, schema: &Schema) {
        let dimension = kind_filter_name(schema).to_owned();
        self.subtract(self.asked.filters.clone(), filter_by(&dimension, KINDS.iter()));
        for prefix in PREFIXES {
            let kinds = v1::Filter {
                dimension: dimension.clone(),
                prefix: Some(prefix.to_owned()),
                ..v1::Filter::default()
            };
            self.subtract(self.asked.filters.clone(), kinds);
        }
    }

    fn subtract(&mut self, mut filters: Vec<v1::Filter>, kinds: v1::Filter) {
        filters.push(kinds);
        self.refunds.push(with_all_rows(self.amounts(filters)));
    }

    fn amounts(&self, filters: Vec<v1::Filter>) -> v1::Query {
        let measures = vec![self.revenue.to_owned()];
        v1::Query { measures, filters, order_by: String::new(), limit: 0, fill: None, ..self.asked.clone() }
    }

    /// Returns queries of which one [has amounts](has_numbers) if the range has refunds. All tables of a screen share them.
    pub fn probes(&self, schema: &Schema) -> [v1::Query; 2] {
        COMMON_TEXTS.map(|text| {
            let dimension = kind_filter_name(schema).to_owned();
            let kinds = v1::Filter { dimension, contains: Some(text.to_owned()), ..v1::Filter::default() };
            v1::Query { group_by: Vec::new(), ..self.amounts(vec![kinds]) }
        })
    }

    /// Returns a query that has amounts if the range has [late ones](Self::late_amounts). All tables of a screen share it.
    pub fn late_probe(&self) -> Option<v1::Query> {
        let kind = self.late_amounts.as_ref()?.filters.last()?.clone();
        Some(v1::Query { group_by: Vec::new(), ..self.amounts(vec![kind]) })
    }

    /// Returns the queries whose answers [`gross`](Self::gross) and [`finish`](Self::finish) need: those for refunds, and then that for late amounts.
    pub fn queries(&self) -> impl Iterator<Item = &v1::Query> {
        self.refunds.iter().chain(&self.late_amounts)
    }

    /// Returns false if the answer to the query shows that its events have no amounts.
    pub fn has_amounts(&self, answer: &v1::Answer) -> bool {
        answer.columns.iter().enumerate().any(|(at, name)| {
            name.contains(self.revenue)
                && answer.rows.iter().any(|row| row.values.get(at).is_some_and(is_nonzero))
        })
    }

    /// Returns the query for the numbers before the subtraction, given the answers to [`queries`](Self::queries).
    pub fn gross(&self, refunds: &[v1::Answer]) -> v1::Query {
        if self.late_amounts.is_some() {
            // Any row may rise to the top.
            return with_all_rows(v1::Query { measures: self.inputs(), ..self.asked.clone() });
        }
        // Each row with a refund may give its place to a further one.
        let rows = row_limit(&self.asked) + self.refunded(refunds).len();
        let limit = rows.min(MAX_LIMIT).max(row_limit(&self.asked)) as u32;
        v1::Query { measures: self.inputs(), limit, ..self.asked.clone() }
    }

    /// Returns the asked measures, and then both sides of their ratios with the revenue.
    fn inputs(&self) -> Vec<String> {
        let mut inputs = self.asked.measures.clone();
        for side in self
            .asked
            .measures
            .iter()
            .map(|name| sides(name))
            .filter(|sides| sides.contains(&self.revenue))
            .flatten()
        {
            include(&mut inputs, side);
        }
        inputs
    }

    /// Subtracts the refunds from the answer to [`gross`](Self::gross).
    pub fn finish(&self, mut answer: v1::Answer, refunds: &[v1::Answer], schema: &Schema) -> v1::Answer {
        let keys = self.keys();
        let inputs = self.inputs();
        let mut facts = answer.facts.take().unwrap_or_default();
        let mut refunded = self.refunded(refunds);
        let gross_rows = std::mem::take(&mut answer.rows);
        for row in &gross_rows {
            let amounts = refunded.remove(&self.key(row)).unwrap_or_default();
            answer.rows.push(self.net_row(&row.values, &inputs, amounts));
        }
        if !facts.truncated {
            // These groups have refunds, and no sales.
            for (key, amounts) in refunded {
                let groups = key.into_iter().map(|text| Some(Kind::Text(text.to_owned())));
                let zeros = inputs.iter().map(|name| has_zero(name, schema).then_some(Kind::Integer(0)));
                let cells = groups.chain(zeros.cycle()).take(answer.columns.len());
                let values: Vec<v1::Value> = cells.map(|kind| v1::Value { kind }).collect();
                answer.rows.push(self.net_row(&values, &inputs, amounts));
            }
        }
        for range in answer.columns.split_off(keys).chunks(inputs.len()) {
            answer.columns.extend(range.iter().take(self.asked.measures.len()).cloned());
        }
        order_and_limit(&self.asked, &mut answer.rows, &mut facts);
        v1::Answer { facts: Some(facts), ..answer }
    }

    fn refunded<'a>(&self, refunds: &'a [v1::Answer]) -> Refunded<'a> {
        let mut refunded = Refunded::new();
        for (at, answer) in refunds.iter().enumerate() {
            let sign = if at < self.refunds.len() { 1 } else { -1 };
            for row in answer.rows.iter().filter(|row| row.values.iter().any(is_nonzero)) {
                for (column, amount) in (self.keys()..).zip(refunded.entry(self.key(row)).or_default()) {
                    *amount += sign * i128::from(integer(row, column).unwrap_or(0));
                }
            }
        }
        refunded
    }

    fn net_row(&self, gross: &[v1::Value], inputs: &[String], refunded: [i128; 2]) -> v1::Row {
        let (keys, numbers) = gross.split_at(self.keys());
        let mut values = keys.to_vec();
        for (numbers, refunded) in numbers.chunks(inputs.len()).zip(refunded) {
            let net = |name: &str| {
                let (_, value) = inputs.iter().zip(numbers).find(|(input, _)| *input == name)?;
                let Some(Kind::Integer(sum)) = value.kind else { return None };
                Some(i128::from(sum) - if name == self.revenue { refunded } else { 0 })
            };
            for (name, value) in self.asked.measures.iter().zip(numbers) {
                let kind = match split_ratio(name) {
                    _ if !sides(name).contains(&self.revenue) => value.kind.clone(),
                    // Integers have no sign on the wire.
                    None => net(name)
                        .map(|sum| u64::try_from(sum).map_or(Kind::Number(sum as f64), Kind::Integer)),
                    Some((sum, per)) => net(sum)
                        .zip(net(per).filter(|&per| per != 0))
                        .map(|(sum, per)| Kind::Number(sum as f64 / per as f64)),
                };
                values.push(v1::Value { kind });
            }
        }
        v1::Row { values }
    }

    /// Returns the number of columns before the measures.
    fn keys(&self) -> usize {
        first_group(&self.asked) + self.asked.group_by.len()
    }

    fn key<'a>(&self, row: &'a v1::Row) -> Vec<&'a str> {
        (0..self.keys()).map(|column| text(row, column)).collect()
    }
}

/// Returns true if an answer has a number other than 0.
pub fn has_numbers(answer: &v1::Answer) -> bool {
    answer.rows.iter().flat_map(|row| &row.values).any(is_nonzero)
}

/// Returns false for a goal like `add_to_cart`, whose amounts are prices and not sales.
pub fn may_have_sales(goal: &v1::Goal) -> bool {
    !goal.url.is_empty() || IdRule::new(&goal.kind, Some(1), None) == IdRule::Order
}

/// Returns a goal for the kind `purchase`, whose sales matter even if the site has no such goal.
pub fn purchase_goal() -> v1::Goal {
    v1::Goal { kind: PURCHASE.to_owned(), ..v1::Goal::default() }
}

/// Returns the kinds that have sales in the answer to one of the [`sales_queries`]. A late amount stands for the kind of its order.
pub fn sold_kinds(answer: &v1::Answer) -> impl Iterator<Item = String> {
    let kinds = answer.rows.iter().filter(|row| row.values.iter().any(is_nonzero)).map(|row| text(row, 0));
    kinds.map(|kind| kind.strip_prefix("amount:").unwrap_or(kind).to_owned())
}

/// Returns queries for the kinds of all sales that a goal has ever had. If they covered only the asked range, a refund could lower one goal in a
/// day and another one in the week of that day. The answers to the first and the last query last for a day.
pub fn sales_queries(query: &Query, goal: &v1::Goal, schema: &Schema) -> [v1::Query; 3] {
    let source = FactSource::new(query.site.name(), schema, query.calendar.clone(), query.as_of);
    let week = source.range(Days::Week);
    let today = week.end..source.all_time().end;
    [week, today, source.range(Days::Older)].map(|range| v1::Query {
        site: query.site.name().to_owned(),
        from: range.start.to_string(),
        to: range.end.to_string(),
        measures: vec![AMOUNTS.to_owned()],
        group_by: vec![kind_filter_name(schema).to_owned()],
        limit: MAX_SOLD_KINDS,
        filters: sales_filters(goal, schema),
        ..v1::Query::default()
    })
}

fn sales_filters(goal: &v1::Goal, schema: &Schema) -> Vec<v1::Filter> {
    if goal.url.is_empty() && !is_refund(&goal.kind) {
        return vec![filter_by(kind_filter_name(schema), [goal.kind.clone(), amount_kind(&goal.kind)])];
    }
    let mut filters = goal_filters(goal, schema);
    let kinds = v1::Filter { dimension: kind_filter_name(schema).to_owned(), ..v1::Filter::default() };
    filters
        .extend(PREFIXES.map(|prefix| v1::Filter { not_prefix: Some(prefix.to_owned()), ..kinds.clone() }));
    filters.push(v1::Filter { not_in: KINDS.iter().cloned().collect(), ..kinds });
    filters
}

/// Returns both sides of a ratio, and any other measure twice.
fn sides(measure: &str) -> [&str; 2] {
    split_ratio(measure).map_or([measure; 2], |(sum, per)| [sum, per])
}
