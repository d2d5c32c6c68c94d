//! Visitors who could have converted: the denominator of a goal's rate.
//!
//! The queries name as few fields as they can, because stored totals answer only for one.

use super::bylines::Bylines;
use super::fields::{FactField, PAGE_FIELDS};
use super::goal::{CURRENCY_FIELDS, GoalMeasure, GoalQuery};
use super::labels::as_label;
use super::{URL, field_names, filter_by, first_group, integer, position, row_limit, text, with_all_rows};
use crate::data::frames::cardinality::OTHER;
use crate::data::schema::{Aggregate, LINK_URL, Schema};
use crate::data::web::visits::{RECENT_STORY, VISIT_ENTRY, VISIT_STORY};
use crate::pages::{Fact, viewers_measure};
use crate::query::{MAX_FILTER_VALUES, MAX_LIMIT, kind_filter_name};
use std::collections::{BTreeSet, HashMap};
use tidemark_proto::v1;

/// Values that one query lists. The other half of the limit is for the caller's filters.
const LISTED_VALUES: usize = MAX_FILTER_VALUES / 2;
/// Rows up to which a list reads only its own visitors. The sets of the many small groups cost the most.
const FEW_ROWS: usize = 20;

/// Visitors for the rows of a goal.
#[derive(Debug)]
pub struct Reach {
    query: v1::Query,
    /// True if the visitors are the readers of stories, whose views state their facts.
    pub is_by_story: bool,
    /// One for each group of `query`.
    groups: Vec<Group>,
    /// Visitors of the range and of the earlier one, by time and groups.
    visitors: HashMap<Vec<String>, [Option<u64>; 2]>,
    has_few_rows: bool,
    is_complete: bool,
    is_truncated: bool,
    /// Standard error of the numbers.
    pub(super) error: f64,
}

#[derive(Debug)]
struct Group {
    /// In the rows of conversions.
    column: usize,
    is_credit: bool,
}

impl Reach {
    /// Returns `None` if the query selects conversions without a story. No visitors correspond to these.
    pub(super) fn plan(goal: &GoalQuery, schema: &Schema) -> Option<Self> {
        let asked = &goal.wire;
        let has_visitors =
            schema.measure("visitors").is_some_and(|measure| measure.aggregate == Aggregate::Unique);
        let mut query = v1::Query {
            measures: vec![if has_visitors { "visitors" } else { "unique(visitor)" }.to_owned()],
            group_by: Vec::new(),
            filters: Vec::new(),
            order_by: String::new(),
            limit: MAX_LIMIT as u32,
            fill: None,
            ..asked.clone()
        };
        let mut groups = Vec::new();
        for (at, name) in asked.group_by.iter().enumerate() {
            if let Some(field) = field_for_visitors(name, asked, schema) {
                query.group_by.push(field);
                groups.push(Group { column: first_group(asked) + at, is_credit: is_credit(name) });
            }
        }
        for (at, filter) in asked.filters.iter().enumerate() {
            let name = &filter.dimension;
            // The queries list the pages that have passed.
            let page = page_field(name);
            let is_listed = PAGE_FIELDS.contains(&page) && position(&asked.group_by, page).is_some();
            if at == goal.filter || (is_listed && !FactField::depends_on_day(name)) {
                continue;
            }
            let Some(dimension) = field_for_visitors(name, asked, schema) else { continue };
            if is_credit(name) && filter.r#in.iter().any(String::is_empty) {
                return None;
            }
            let mut filter = v1::Filter { dimension, ..filter.clone() };
            // Every event has a URL.
            if name == VISIT_STORY && !filter.not_in.is_empty() {
                filter.not_in.retain(|url| !url.is_empty());
                if filter.not_in.is_empty() {
                    continue;
                }
            }
            query.filters.push(filter);
        }
        let is_by_story = names_story(asked);
        // Only views state the facts of a page. Other events may carry any name, or none.
        if is_by_story
            && Bylines::plan(&query).is_some()
            && let Some(viewers) = viewers_measure(schema)
        {
            query.measures = vec![viewers.to_owned()];
        }
        let is_ordered_by_reach =
            GoalMeasure::parse(&asked.measures[goal.order], schema).is_some_and(GoalMeasure::needs_reach);
        let is_list = !groups.is_empty() && first_group(asked) == 0;
        Some(Self {
            has_few_rows: is_list && !is_ordered_by_reach && row_limit(asked) <= FEW_ROWS,
            query,
            is_by_story,
            groups,
            visitors: HashMap::new(),
            is_complete: true,
            is_truncated: false,
            error: 0.0,
        })
    }

    /// Returns the query for all groups, which can be asked beside the conversions; `None` for a short list, and for pages, few of which have conversions.
    pub fn all_groups(&self) -> Option<&v1::Query> {
        let has_pages = self.query.group_by.iter().any(|name| PAGE_FIELDS.contains(&name.as_str()));
        (!has_pages && !self.has_few_rows).then_some(&self.query)
    }

    /// Returns the queries for only the groups of these conversions.
    pub fn listed_groups(&self, conversions: &v1::Answer) -> Vec<v1::Query> {
        let keys: BTreeSet<Vec<&str>> =
            conversions.rows.iter().filter_map(|row| self.group_values(row)).collect();
        let keys: Vec<Vec<&str>> = keys.into_iter().collect();
        let mut queries = Vec::new();
        let most = LISTED_VALUES / self.groups.len().max(1);
        for chunk in keys.chunks(most) {
            let mut query = self.query.clone();
            for (at, name) in self.query.group_by.iter().enumerate() {
                let values: BTreeSet<&str> = chunk.iter().map(|key| key[at]).collect();
                query.filters.push(filter_by(name, values));
            }
            queries.push(with_all_rows(query));
        }
        queries
    }

    /// Adds the answer to one of these queries.
    pub fn add(&mut self, answer: &v1::Answer) {
        let keys = first_group(&self.query) + self.groups.len();
        for row in &answer.rows {
            let key = (0..keys).map(|column| text(row, column).to_owned()).collect();
            // A list of authors also returns their co-authors, with only the common stories. The larger number is the whole one.
            for (range, visitors) in self.visitors.entry(key).or_default().iter_mut().enumerate() {
                *visitors = integer(row, keys + range).max(*visitors);
            }
        }
        if let Some(facts) = &answer.facts {
            self.is_complete &= facts.complete;
            self.is_truncated |= facts.truncated;
            self.error = facts.errors.values().copied().fold(self.error, f64::max);
        }
    }

    /// Returns the visitors for a row of conversions, in the range (0) or the earlier one (1). A part of them would look like a high rate.
    pub(super) fn visitors(&self, row: &v1::Row, range: usize) -> Option<u64> {
        let groups = self.group_values(row).filter(|_| self.is_complete)?;
        let time = (0..first_group(&self.query)).map(|column| text(row, column));
        let key: Vec<String> = time.chain(groups).map(str::to_owned).collect();
        self.visitors.get(&key).map_or((!self.is_truncated).then_some(0), |visitors| visitors[range])
    }

    /// Returns `None` for a row that has no visitors of its own. Those without an author are mostly the visitors of the homepage.
    fn group_values<'a>(&self, row: &'a v1::Row) -> Option<Vec<&'a str>> {
        let mut values = Vec::new();
        for group in &self.groups {
            let value = text(row, group.column);
            if value == OTHER || (group.is_credit && value.is_empty()) {
                return None;
            }
            values.push(value);
        }
        Some(values)
    }
}

/// Returns the field that selects the visitors who correspond to a field of conversions; `None` if all of them do.
fn field_for_visitors(name: &str, query: &v1::Query, schema: &Schema) -> Option<String> {
    // The readers of a story are on its page, and not on that of the conversion.
    let is_of_checkout = (page_field(name) == URL || Fact::from_name(name).is_some()) && names_story(query);
    if is_of_conversion(name, schema) || is_of_checkout || as_label(name, query).is_some() {
        return None;
    }
    Some(match FactField::parse(name) {
        // The views of a story state its date, and the visitors of all pages by day would be too many rows.
        Some(field @ FactField { page: VISIT_STORY, derived: Some(_), .. }) => field.fact_name().to_owned(),
        Some(field @ FactField { page: VISIT_STORY, .. }) => FactField { page: URL, ..field }.name(),
        _ if name == VISIT_STORY => URL.to_owned(),
        _ => name.to_owned(),
    })
}

/// Returns true for a field that tells conversions apart, and not their visitors.
pub(super) fn is_of_conversion(name: &str, schema: &Schema) -> bool {
    name == kind_filter_name(schema) || name == LINK_URL || CURRENCY_FIELDS.contains(&name)
}

fn names_story(query: &v1::Query) -> bool {
    field_names(query).any(|name| page_field(name) == VISIT_STORY)
}

/// Returns the field of a fact's page, and any other name as it is.
pub(super) fn page_field(name: &str) -> &str {
    FactField::parse(name).map_or(name, |field| field.page)
}

/// Returns true if a field describes the page that gets the credit for a conversion.
fn is_credit(name: &str) -> bool {
    [VISIT_STORY, VISIT_ENTRY, RECENT_STORY].contains(&page_field(name))
}
