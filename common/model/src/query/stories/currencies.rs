//! Keeps `revenue_cents` from adding up currencies. 990 euro cents and 1,500 yen have no sum, so their row has no number.

use super::goal::{CURRENCY_FIELDS, has_one_currency};
use super::{first_group, is_nonzero, text, with_all_rows};
use crate::data::schema::{REVENUE, Schema};
use crate::query::split_ratio;
use std::collections::{BTreeMap, BTreeSet};
use tidemark_proto::v1;

/// Query whose rows may have amounts in several currencies.
#[derive(Debug)]
pub struct MixedCurrencies<'a> {
    asked: &'a v1::Query,
    field: &'static str,
}

fn has_revenue(measure: &str) -> bool {
    split_ratio(measure).map_or(measure == REVENUE, |(sum, per)| sum == REVENUE || per == REVENUE)
}

impl<'a> MixedCurrencies<'a> {
    /// Returns `None` if an answer has no revenue, or each of its rows has one currency anyway.
    pub fn for_answer(asked: &'a v1::Query, answer: &v1::Answer, schema: &Schema) -> Option<Self> {
        let field = CURRENCY_FIELDS[usize::from(schema.dimension_index(CURRENCY_FIELDS[0]).is_none())];
        let mixed = Self { asked, field };
        let has_amounts =
            answer.rows.iter().any(|row| mixed.cells(row).any(|at| is_nonzero(&row.values[at])));
        (has_amounts && !has_one_currency(asked)).then_some(mixed)
    }

    /// Returns the positions of a row's cells with revenue. A comparison has all measures twice.
    fn cells(&self, row: &v1::Row) -> impl Iterator<Item = usize> + use<'a> {
        let keys = first_group(self.asked) + self.asked.group_by.len();
        let measures = self.asked.measures.iter().cycle();
        (keys..row.values.len()).zip(measures).filter_map(|(at, name)| has_revenue(name).then_some(at))
    }

    /// Returns the query for the amounts of each row by currency.
    pub fn by_row(&self) -> v1::Query {
        let mut query = self.asked.clone();
        query.group_by.push(self.field.to_owned());
        with_all_rows(v1::Query {
            measures: vec![REVENUE.to_owned()],
            order_by: String::new(),
            fill: None,
            ..query
        })
    }

    /// Returns the query for the amounts of the whole range by currency, which costs far less.
    pub fn probe(&self) -> v1::Query {
        v1::Query { group_by: vec![self.field.to_owned()], ..self.by_row() }
    }

    /// Returns the keys that have several currencies in the answer to one of these queries, each with the range: 1 is the earlier one.
    /// An amount without a currency may be in any.
    pub fn find<'r>(query: &v1::Query, answer: &'r v1::Answer) -> BTreeSet<(Vec<&'r str>, usize)> {
        let currency_at = first_group(query) + query.group_by.len() - 1;
        let mut currencies: BTreeMap<(Vec<&str>, usize), BTreeSet<String>> = BTreeMap::new();
        for row in answer.rows.iter().filter(|row| !text(row, currency_at).is_empty()) {
            let amounts = row.values.iter().skip(currency_at + 1).enumerate();
            for (range, _) in amounts.filter(|(_, amount)| is_nonzero(amount)) {
                let key = (0..currency_at).map(|at| text(row, at)).collect();
                currencies.entry((key, range)).or_default().insert(text(row, currency_at).to_uppercase());
            }
        }
        currencies.into_iter().filter_map(|(key, currencies)| (currencies.len() > 1).then_some(key)).collect()
    }

    /// Empties the cells that have added up currencies, given the answer to [`by_row`](Self::by_row).
    pub fn clear(&self, answer: &mut v1::Answer, by_row: &v1::Answer) {
        let mixed = Self::find(&self.by_row(), by_row);
        let is_unknown = by_row.facts.as_ref().is_some_and(|facts| facts.truncated);
        let keys = first_group(self.asked) + self.asked.group_by.len();
        let mut has_cleared = false;
        for row in &mut answer.rows {
            for at in self.cells(row) {
                let key = (0..keys).map(|at| text(row, at)).collect();
                if is_unknown || mixed.contains(&(key, (at - keys) / self.asked.measures.len())) {
                    row.values[at].kind = None;
                    has_cleared = true;
                }
            }
        }
        let hint = "Amounts in several currencies have no sum: group by currency, or add a filter like currency=EUR.";
        answer.facts.get_or_insert_default().hints.extend(has_cleared.then(|| hint.to_owned()));
    }
}
