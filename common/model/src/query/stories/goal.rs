//! Goals in queries: the filter `goal`, and its measures.
//!
//! Short names give way to those of the schema. Names that begin with `goal.` are always free.

mod parts;

pub use parts::{GoalPart, SiteGoals, by_name};

use super::funnel::{self, is_funnel};
use super::{filter_by, order_position, rename_measure, sites};
use crate::data::calendar::Calendar;
use crate::data::excerpt::quoted;
use crate::data::schema::Schema;
use crate::query::wire::parse_site;
use crate::query::{Predicate, QueryError, kind_filter_name, limits, split_ratio};
use tidemark_proto::v1;

const GOAL: &str = "goal";
const PREFIX: &str = "goal.";
const BY_NAME: &str = "goal.name";
const BY_ID: &str = "goal.id";
const BY_POSITION: &str = "goal.position";

pub(crate) const CURRENCY_FIELDS: [&str; 2] = ["currency", "more.currency"];

/// Number of a goal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GoalMeasure {
    /// Events of the goal's kind, or views of its page.
    Conversions,
    /// Distinct visitors with a conversion.
    Converting,
    /// Distinct visitors who could have converted.
    Reached,
    /// Converting visitors as a fraction of the reached ones.
    Rate,
    /// Sum of the amounts in one currency.
    Revenue,
}

impl GoalMeasure {
    /// All of these measures.
    pub const ALL: [Self; 5] =
        [Self::Conversions, Self::Converting, Self::Reached, Self::Rate, Self::Revenue];

    /// Returns the short name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Conversions => "conversions",
            Self::Converting => "converting_visitors",
            Self::Reached => "reached_visitors",
            Self::Rate => "conversion_rate",
            Self::Revenue => "revenue",
        }
    }

    /// Returns the shortest name that has this meaning with a schema.
    pub fn name_in(self, schema: &Schema) -> String {
        let prefix = if schema.has_name(self.name()) { PREFIX } else { "" };
        format!("{prefix}{}", self.name())
    }

    /// Returns the measure that a name means with a schema.
    pub fn parse(name: &str, schema: &Schema) -> Option<Self> {
        let short = name.strip_prefix(PREFIX).unwrap_or(name);
        Self::ALL.into_iter().find(|measure| measure.name() == short).filter(|_| !schema.has_name(name))
    }

    pub(super) const fn needs_reach(self) -> bool {
        matches!(self, Self::Reached | Self::Rate)
    }

    /// Returns a plain measure that holds the place of this one, and needs the same rights.
    fn stand_in(self, written: &str) -> String {
        match self {
            Self::Conversions | Self::Rate => format!("count({written})"),
            Self::Converting | Self::Reached => format!("unique(visitor, {written})"),
            Self::Revenue => format!("sum(revenue_cents, {written})"),
        }
    }
}

/// Returns true if a filter selects a goal.
pub fn is_goal_filter(filter: &v1::Filter, schema: &Schema) -> bool {
    match filter.dimension.as_str() {
        GOAL => schema.dimension_index(GOAL).is_none(),
        name => [BY_NAME, BY_ID, BY_POSITION].contains(&name),
    }
}

/// Returns true if a query has the filter or a measure of a goal.
pub fn has_goal(query: &v1::Query, schema: &Schema) -> bool {
    query.filters.iter().any(|filter| is_goal_filter(filter, schema))
        || query.measures.iter().any(|name| goal_measures(name, schema).next().is_some())
}

/// Returns true if a query names its goal by name or id. In a list of sites, each site then counts its own goal of that name.
pub(crate) fn names_goal(query: &v1::Query, schema: &Schema) -> bool {
    query.filters.iter().any(|filter| is_goal_filter(filter, schema) && filter.dimension != BY_POSITION)
}

/// Returns the goal's measures in a name, which may be a ratio.
pub(super) fn goal_measures(name: &str, schema: &Schema) -> impl Iterator<Item = GoalMeasure> {
    let (sum, per) = split_ratio(name).unwrap_or((name, ""));
    [sum, per].map(|side| GoalMeasure::parse(side, schema)).into_iter().flatten()
}

/// Query whose parts about a goal are valid.
#[derive(Clone, Debug)]
pub struct GoalQuery {
    /// As it was written, with the default measure.
    pub(super) wire: v1::Query,
    /// Position of the goal among the filters.
    pub(super) filter: usize,
    /// Position of the measure that orders the rows.
    pub(super) order: usize,
}

impl GoalQuery {
    /// Checks a query; `None` if it is not about a goal.
    ///
    /// # Errors
    /// If it does not name exactly one goal, or would add up currencies.
    pub fn parse(query: &v1::Query, schema: &Schema) -> Result<Option<Self>, QueryError> {
        if !has_goal(query, schema) {
            return Ok(None);
        }
        limits::check_query(query)?;
        let mut filter = None;
        for (at, goal) in
            query.filters.iter().enumerate().filter(|(_, filter)| is_goal_filter(filter, schema))
        {
            if filter.replace(at).is_some() || only_value(goal).is_none() {
                return Err(QueryError::new(
                    format!("filters[{at}]"),
                    "give one goal, like goal=Subscriptions",
                ));
            }
        }
        for (at, name) in query.measures.iter().enumerate() {
            for measure in goal_measures(name, schema) {
                let problem = if filter.is_none() {
                    "is not a measure without a goal: add a filter like goal=Subscriptions"
                } else if measure == GoalMeasure::Revenue && !has_one_currency(query) {
                    "would add up currencies: group by currency, or add a filter like currency=EUR"
                } else if measure.needs_reach() && split_ratio(name).is_some() {
                    "is not a ratio of the goal's events: give conversion_rate"
                } else {
                    continue;
                };
                return Err(QueryError::new(
                    format!("measures[{at}]"),
                    format!("{} {problem}", quoted(name)),
                ));
            }
        }
        if has_several_sites(query) {
            check_sums(query, schema)?;
        }
        let mut wire = query.clone();
        if wire.measures.is_empty() && is_funnel(query) {
            wire.measures.extend(funnel::MEASURES.map(str::to_owned));
        } else if wire.measures.is_empty() {
            wire.measures.push(GoalMeasure::Conversions.name_in(schema));
        }
        let order = order_position(&wire)?;
        Ok(filter.map(|filter| Self { wire, filter, order }))
    }

    /// Returns a query without a goal that is valid if this one is. Its lists have the same positions.
    pub fn stand_in(&self, schema: &Schema) -> v1::Query {
        let mut plain = self.wire.clone();
        plain.filters[self.filter] = filter_by(kind_filter_name(schema), [GOAL]);
        if is_funnel(&plain) {
            let measures = vec![GoalMeasure::Converting.stand_in(GOAL)];
            return v1::Query { measures, group_by: Vec::new(), order_by: String::new(), ..plain };
        }
        for name in &mut plain.measures {
            if let Some(renamed) =
                rename_measure(name, |side| Some(GoalMeasure::parse(side, schema)?.stand_in(side)))
            {
                *name = renamed;
            }
        }
        plain.order_by = plain.measures[self.order].clone();
        plain
    }

    /// Returns the query for some of its sites, in the calendar of all of them.
    #[must_use]
    pub fn for_sites(&self, sites: &str, calendar: &Calendar) -> Self {
        Self { wire: sites::narrowed(&self.wire, sites, calendar), ..*self }
    }

    /// Finds the goal among those of one site.
    ///
    /// # Errors
    /// If the site has no such goal, or several of that name.
    pub fn choose<'a>(&self, goals: &'a [v1::Goal]) -> Result<&'a v1::Goal, QueryError> {
        let filter = &self.wire.filters[self.filter];
        let value = only_value(filter).unwrap_or_default();
        let matching: Vec<&v1::Goal> = match filter.dimension.as_str() {
            BY_ID => goals.iter().filter(|goal| goal.id == value).collect(),
            BY_POSITION => {
                value.parse().ok().and_then(|at: usize| goals.get(at.checked_sub(1)?)).into_iter().collect()
            }
            _ => goals.iter().filter(|goal| goal.name == value).collect(),
        };
        let problem = match matching[..] {
            [goal] => return Ok(goal),
            [] if goals.is_empty() => {
                "is not a goal: the site has none, so add one in the dashboard or at /v1/goals".to_owned()
            }
            [] => {
                let names: Vec<String> = goals.iter().map(|goal| quoted(&goal.name)).collect();
                format!("is not a goal: the site has {}", names.join(", "))
            }
            _ => {
                let ids: Vec<String> = matching.iter().map(|goal| format!("{BY_ID}={}", goal.id)).collect();
                format!("is the name of several goals: give {}", ids.join(" or "))
            }
        };
        Err(QueryError::new(format!("filters[{}]", self.filter), format!("{} {problem}", quoted(value))))
    }
}

fn has_several_sites(query: &v1::Query) -> bool {
    parse_site(&query.site).is_ok_and(|sites| sites.only().is_none())
}

/// Checks that the numbers of several sites add up.
fn check_sums(query: &v1::Query, schema: &Schema) -> Result<(), QueryError> {
    if is_funnel(query) {
        return Err(QueryError::new("site", "the steps of a goal belong to one site: give its name"));
    }
    let Some(at) = query.measures.iter().position(|name| GoalMeasure::parse(name, schema).is_none()) else {
        return Ok(());
    };
    let names = GoalMeasure::ALL.map(|measure| measure.name_in(schema)).join(", ");
    let message = format!(
        "{} does not add up over the goals of several sites: give {names}",
        quoted(&query.measures[at])
    );
    Err(QueryError::new(format!("measures[{at}]"), message))
}

/// Returns the value of a filter that lists one. A written value with quotes or `, ` has several readings, of which the last is the whole one.
fn only_value(filter: &v1::Filter) -> Option<&str> {
    Predicate::parse(filter).ok()?;
    let (whole, readings) = filter.r#in.split_last()?;
    let written = readings.join(",");
    (readings.is_empty() || written == *whole || written == format!("\"{whole}\"")).then(|| whole.trim())
}

pub(super) fn has_one_currency(query: &v1::Query) -> bool {
    let selected =
        query.filters.iter().filter(|filter| filter.r#in.len() == 1).map(|filter| &filter.dimension);
    query.group_by.iter().chain(selected).any(|name| CURRENCY_FIELDS.contains(&name.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::condition::parse_query_filter;
    use crate::query::split_measures;
    use crate::query::stories::conversions::Conversions;

    fn query(filters: &[&str], measures: &str) -> v1::Query {
        v1::Query {
            site: "a.example".to_owned(),
            filters: filters.iter().map(|filter| parse_query_filter(filter).unwrap()).collect(),
            measures: split_measures(measures).map(str::to_owned).collect(),
            ..v1::Query::default()
        }
    }

    fn goal(id: &str, name: &str) -> v1::Goal {
        v1::Goal { id: id.into(), name: name.into(), kind: "subscribe".into(), ..v1::Goal::default() }
    }

    fn chosen(query: &v1::Query) -> Result<String, QueryError> {
        let goals = [goal("a", "Paid"), goal("b", "Paid, yearly"), goal("c", "Twin"), goal("d", "Twin")];
        Ok(GoalQuery::parse(query, &Schema::default())?.unwrap().choose(&goals)?.id.clone())
    }

    #[test]
    fn a_goal_has_a_name_an_id_and_a_position() {
        for (filter, id) in [
            ("goal=Paid", "a"),
            ("goal=\"Paid\"", "a"),
            ("goal=Paid, yearly", "b"),
            ("goal.id=d", "d"),
            ("goal.position=4", "d"),
        ] {
            assert_eq!(chosen(&query(&[filter], "")).unwrap(), id, "{filter}");
        }
    }

    #[test]
    fn a_mistake_is_an_error_and_never_a_zero() {
        for (query, field, remedy) in [
            (query(&["goal=Payd"], ""), "filters[0]", "Paid, yearly"),
            (query(&["goal.position=0"], ""), "filters[0]", "the site has"),
            (query(&["goal.position=5"], ""), "filters[0]", "the site has"),
            (query(&["goal=Twin"], ""), "filters[0]", "goal.id=c or goal.id=d"),
            (query(&["goal=Twin,Paid"], ""), "filters[0]", "one goal"),
            (query(&["goal!=Paid"], ""), "filters[0]", "one goal"),
            (query(&["goal=Paid", "goal.id=b"], ""), "filters[1]", "one goal"),
            (query(&[], "views,conversions"), "measures[1]", "goal="),
            (query(&["goal=Paid", "currency=EUR, USD"], "revenue"), "measures[0]", "group by currency"),
            (query(&["goal=Paid"], "conversions/reached_visitors"), "measures[0]", "conversion_rate"),
            (
                v1::Query { site: "*".into(), ..query(&["goal=Paid"], "views") },
                "measures[0]",
                "does not add up",
            ),
            (
                v1::Query { order_by: "views".into(), ..query(&["goal=Paid"], "") },
                "orderBy",
                "of conversions",
            ),
        ] {
            let error = chosen(&query).unwrap_err();
            assert!(error.field == field && error.message.contains(remedy), "{error}");
        }
    }

    #[test]
    fn names_of_the_schema_keep_their_meaning() {
        let measures = vec!["conversions=count(own)".parse().unwrap()];
        let schema = Schema::new(vec!["goal".to_owned(), "kind".to_owned()], measures).unwrap();
        assert!(!has_goal(&query(&["goal=Header"], "conversions"), &schema));
        let both = query(&["goal.name=Paid", "goal=Header"], "goal.conversions,conversions");
        let asked = GoalQuery::parse(&both, &schema).unwrap().unwrap();
        let events = Conversions::plan(asked, &goal("a", "Paid"), &schema).events;
        assert_eq!(events.measures, ["count()", "conversions"]);
        assert_eq!(
            events.filters,
            [filter_by(kind_filter_name(&schema), ["subscribe"]), filter_by("goal", ["Header"])]
        );
    }

    #[test]
    fn a_short_list_asks_only_for_its_own_visitors() {
        let schema = Schema::default();
        let rows = ["DE", "Peru"].map(|name| v1::Row {
            values: vec![v1::Value { kind: Some(v1::value::Kind::Text(name.to_owned())) }],
        });
        let conversions = v1::Answer { rows: rows.into(), ..v1::Answer::default() };
        for (limit, order, is_short) in
            [(20, "conversions", true), (21, "conversions", false), (20, "conversion_rate", false)]
        {
            let mut table = query(&["goal=Paid"], "conversion_rate");
            table.measures.push("conversions".to_owned());
            let table = v1::Query {
                group_by: vec!["country".to_owned()],
                limit,
                order_by: order.to_owned(),
                ..table
            };
            let asked = GoalQuery::parse(&table, &schema).unwrap().unwrap();
            let reach = Conversions::plan(asked, &goal("a", "Paid"), &schema).reach.unwrap();
            assert_eq!(reach.all_groups().is_none(), is_short);
            assert_eq!(reach.listed_groups(&conversions)[0].filters[0].r#in, ["DE", "Peru"]);
        }
    }

    /// Stored totals answer only for one field.
    #[test]
    fn the_visitors_of_a_table_need_only_its_field() {
        let schema = Schema::default();
        for (groups, field) in
            [("visit_story.section", "url.section"), ("visit_source,currency", "visit_source")]
        {
            let mut table = query(&["goal=Paid", "visit_story!="], "conversion_rate");
            table.group_by = groups.split(',').map(str::to_owned).collect();
            let asked = GoalQuery::parse(&table, &schema).unwrap().unwrap();
            let reach = Conversions::plan(asked, &goal("a", "Paid"), &schema).reach.unwrap();
            let visitors = reach.all_groups().unwrap();
            assert!(visitors.group_by == [field] && visitors.filters.is_empty(), "{visitors:?}");
        }
    }
}
