//! The plan of a query: its text, parsed once into the stages that answer it.
//!
//! Nodes only count events. A query like "subscriptions by the author of the story, beside the usual" needs three stages above that count. Each
//! one answers from simpler queries, which have plans with fewer stages:
//!
//! ```text
//! usual      the same numbers for now and for earlier weeks
//! goal       events of the kind `subscribe`
//! facts      those by story, which are then added up by author
//! nodes      count
//! ```
//!
//! [`Plan::new`] takes the stages off from the outside, so that an invalid query is refused before any node is asked:
//!
//! 1. Each stage checks its own fields, and leaves a *stand-in*: the same query with only the fields that the next stage knows.
//! 2. Derived measures are replaced by their inputs: `bounce_rate` becomes `visits` and `continued_visits`.
//! 3. The rest is parsed into the [`Query`] of the nodes, in which a time like `-24h` is absolute.
//!
//! The coordinator's layers run the stages. A live query keeps its plan until its range moves ([`Plan::at`]).

use crate::data::calendar::SiteCalendars;
use crate::data::schema::Schema;
use crate::data::time::EventTime;
use crate::query::derived::DerivedQuery;
use crate::query::stories::goal::GoalQuery;
use crate::query::stories::{fields, funnel, sites};
use crate::query::{Query, QueryError, with_site_calendar};
use crate::usual::{self, Mode};
use std::sync::Arc;
use tidemark_proto::v1;

/// A valid query at one time. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The query as it was written.
    pub wire: Arc<v1::Query>,
    /// Work beyond that of the nodes.
    pub stages: Arc<Stages>,
    /// Query for the nodes. Unless the plan [is plain](Self::is_plain), it only stands in: it has the same site, times and permissions.
    pub query: Arc<Query>,
}

/// The stages of a plan, from the outermost one.
#[derive(Debug, Default)]
pub struct Stages {
    /// True if each site is asked by itself, for its first rows.
    pub per_site: bool,
    /// Comparison with the usual.
    pub usual: Option<Mode>,
    /// Numbers of a goal.
    pub goal: Option<GoalQuery>,
    /// Set if the query names facts of pages, or counts pages. It has the dimensions of events in their place.
    pub facts: Option<v1::Query>,
    /// Ratios and differences of the nodes' sums.
    pub derived: Option<DerivedQuery>,
}

impl Plan {
    /// Checks a query against the schema. Relative times refer to `now`.
    ///
    /// # Errors
    /// The first invalid field, and the values that would be valid.
    pub fn new(
        wire: &v1::Query,
        schema: &Schema,
        calendars: &SiteCalendars,
        now: EventTime,
    ) -> Result<Self, QueryError> {
        let mut stages = Stages::default();
        let mut rest = wire.clone();
        // Otherwise the parser refuses it below.
        if Query::is_within_limits(wire) {
            funnel::check(wire, schema)?;
            stages.per_site = sites::has_limit_per_site(wire, schema)?;
            stages.usual = Mode::parse(&wire.versus)?;
            rest = usual::stand_in(&rest, schema)?.unwrap_or(rest);
            stages.goal = GoalQuery::parse(&rest, schema)?;
            rest = stages.goal.as_ref().map_or(rest, |goal| goal.stand_in(schema));
            stages.facts = fields::stand_in(&rest, schema)?;
        }
        let rest = with_site_calendar(stages.facts.as_ref().unwrap_or(&rest), calendars);
        stages.derived = DerivedQuery::of(&rest, schema);
        let mut query =
            Query::parse(stages.derived.as_ref().map_or(&rest, |derived| &derived.inputs), schema, now)?;
        query.derived_order = stages.derived.as_ref().and_then(|derived| derived.order.clone());
        Ok(Self { wire: Arc::new(wire.clone()), stages: Arc::new(stages), query: Arc::new(query) })
    }

    /// Returns true if the rows of the nodes are those of the answer.
    pub fn is_plain(&self) -> bool {
        matches!(*self.stages, Stages { per_site: false, usual: None, goal: None, facts: None, .. })
    }

    /// Returns the written query for some of its sites. It keeps its calendar.
    pub fn for_sites(&self, sites: &str) -> v1::Query {
        sites::narrowed(&self.wire, sites, &self.query.calendar)
    }

    /// Returns the plan for another time; `None` if its range may have moved, so that it needs a new one.
    pub fn at(&self, now: EventTime) -> Option<Self> {
        let mut plan = self.clone();
        Arc::make_mut(&mut plan.query).advance_to(&self.wire, now).then_some(plan)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// A midnight in UTC.
    const MIDNIGHT_MS: i64 = 20_000 * 86_400_000;

    fn plan(wire: &v1::Query, ms: i64) -> Result<Plan, QueryError> {
        Plan::new(
            wire,
            &Schema::default(),
            &SiteCalendars::default(),
            EventTime::from_unix_ms(MIDNIGHT_MS + ms),
        )
    }

    fn time_ms() -> impl Strategy<Value = i64> {
        (-6_i64..6, prop::sample::select(&[-1, 0, 1, 30_000][..]))
            .prop_map(|(minutes, ms)| minutes * 60_000 + ms)
    }

    proptest! {
        #[test]
        fn a_plan_that_is_kept_equals_a_new_one(
            from in prop::sample::select(&["-30m", "-90s", "today", "-7d"][..]),
            granularity in prop::sample::select(&["all", "1m", "5m", "1h", "1d"][..]),
            versus in prop::sample::select(&["", "week", "usual"][..]),
            first in time_ms(),
            second in time_ms(),
        ) {
            let [site, from, granularity, versus] = ["example.com", from, granularity, versus].map(str::to_owned);
            let wire = v1::Query { site, from, granularity, versus, ..v1::Query::default() };
            let earlier = plan(&wire, first);
            prop_assume!(earlier.is_ok());
            match earlier?.at(EventTime::from_unix_ms(MIDNIGHT_MS + second)) {
                Some(kept) => prop_assert_eq!(kept.query, plan(&wire, second)?.query),
                None => prop_assert_ne!(first, second),
            }
        }
    }
}
