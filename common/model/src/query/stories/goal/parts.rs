//! The goal of a query on each of its sites. Goals of the same name add up, although each site may count another event for it.

use super::{BY_ID, BY_POSITION, GoalMeasure, GoalQuery, has_several_sites, only_value};
use crate::data::schema::Schema;
use crate::data::web::canonical::join_sites;
use crate::query::QueryError;
use crate::query::stories::SITE;
use std::collections::{BTreeMap, BTreeSet};
use tidemark_proto::v1;

/// Goals by site, each list in its order.
pub type SiteGoals = BTreeMap<String, Vec<v1::Goal>>;

/// Sites for which one query counts a goal.
#[derive(Debug)]
pub struct GoalPart<'a> {
    /// List of the sites.
    pub sites: String,
    /// The goal, as the first of them has it.
    pub goal: &'a v1::Goal,
    /// The goals of that site up to this one. Later goals are never looked at, so a new one changes no other.
    pub up_to_goal: &'a [v1::Goal],
}

impl<'a> GoalPart<'a> {
    fn new(sites: String, goal: &'a v1::Goal, goals: &'a [v1::Goal]) -> Self {
        Self {
            sites,
            goal,
            up_to_goal: goals.split_inclusive(|other| other == goal).next().unwrap_or_default(),
        }
    }
}

/// Returns the goals of several sites, one for each name. The first goals of the sites come first.
pub fn by_name(goals: &SiteGoals) -> Vec<v1::Goal> {
    let mut all = Vec::from_iter(goals.values().flat_map(|goals| goals.iter().enumerate()));
    all.sort_by_key(|&(position, _)| position);
    let mut named: Vec<v1::Goal> = Vec::new();
    let mut names = BTreeSet::new();
    for (_, goal) in all {
        if names.insert(goal.name.to_lowercase()) {
            named.push(v1::Goal { steps: None, ..goal.clone() });
        }
    }
    named
}

fn has_name(goal: &v1::Goal, name: &str) -> bool {
    goal.name.to_lowercase() == name.to_lowercase()
}

impl GoalQuery {
    /// Divides the sites that have the goal by the queries that they need. There is at least one part.
    ///
    /// # Errors
    /// If no site has such a goal.
    pub fn parts<'a>(&self, goals: &'a SiteGoals, schema: &Schema) -> Result<Vec<GoalPart<'a>>, QueryError> {
        if let Some((site, own)) = goals.first_key_value().filter(|_| !has_several_sites(&self.wire)) {
            return Ok(vec![GoalPart::new(site.clone(), self.choose(own)?, own)]);
        }
        // Each site decides which refunds lower its revenue, and which parameters its pages keep.
        let has_revenue = self
            .wire
            .measures
            .iter()
            .any(|name| GoalMeasure::parse(name, schema) == Some(GoalMeasure::Revenue));
        let mut by_events: BTreeMap<_, Vec<(&String, &v1::Goal)>> = BTreeMap::new();
        for (site, goal) in self.choose_on_each(goals)? {
            let own_site = (has_revenue || goal.url.contains('?')).then_some(site);
            by_events.entry((&goal.kind, &goal.url, own_site)).or_default().push((site, goal));
        }
        let parts = by_events.into_values().map(|sites| {
            let (first, goal) = sites[0];
            GoalPart::new(join_sites(sites.iter().map(|(site, _)| site)), goal, &goals[first])
        });
        Ok(parts.collect())
    }

    /// With one row for each site, a position is that among each site's own goals.
    fn choose_on_each<'a>(
        &self,
        goals: &'a SiteGoals,
    ) -> Result<Vec<(&'a String, &'a v1::Goal)>, QueryError> {
        let filter = &self.wire.filters[self.filter];
        let named = by_name(goals);
        if filter.dimension == BY_POSITION && self.wire.group_by == [SITE] {
            let own =
                Vec::from_iter(goals.iter().filter_map(|(site, own)| Some((site, self.choose(own).ok()?))));
            if !own.is_empty() {
                return Ok(own);
            }
        }
        let value = only_value(filter).unwrap_or_default();
        let meant = goals.values().flatten().find(|goal| match filter.dimension.as_str() {
            BY_ID => goal.id == value,
            BY_POSITION => false,
            _ => has_name(goal, value),
        });
        let name = &meant.map_or_else(|| self.choose(&named), Ok)?.name;
        let found = goals
            .iter()
            .filter_map(|(site, own)| Some((site, own.iter().find(|goal| has_name(goal, name))?)));
        Ok(found.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::condition::parse_query_filter;

    fn parts(filter: &str, measure: &str, group: &str) -> Vec<String> {
        let sites = [
            ("a", vec![("Paid", "pay"), ("Letter", "signup")]),
            ("b", vec![("letter", "signup"), ("paid", "pay")]),
            ("c", vec![("Paid", "buy")]),
            ("d", vec![]),
        ];
        let mut goals = SiteGoals::new();
        for (site, own) in sites {
            let own = own.into_iter().map(|(name, kind)| v1::Goal {
                id: format!("{site}-{kind}"),
                name: name.to_owned(),
                kind: kind.to_owned(),
                ..v1::Goal::default()
            });
            goals.insert(site.to_owned(), own.collect());
        }
        let query = v1::Query {
            site: "a b c d".to_owned(),
            filters: vec![parse_query_filter(filter).unwrap()],
            measures: vec![measure.to_owned()],
            group_by: vec![group.to_owned()],
            ..v1::Query::default()
        };
        let schema = Schema::default();
        let asked = GoalQuery::parse(&query, &schema).unwrap().unwrap();
        let parts = asked.parts(&goals, &schema).unwrap();
        parts.iter().map(|part| format!("{}: {}", part.sites, part.goal.kind)).collect()
    }

    #[test]
    fn sites_with_the_same_events_share_a_query_unless_it_has_revenue() {
        for filter in ["goal=Paid", "goal=paid", "goal.id=b-pay", "goal.position=1"] {
            assert_eq!(parts(filter, "conversions", "currency"), ["c: buy", "a b: pay"], "{filter}");
        }
        assert_eq!(parts("goal=Paid", "revenue", "currency"), ["c: buy", "a: pay", "b: pay"]);
        assert_eq!(parts("goal.position=2", "conversions", "currency"), ["a b: signup"]);
    }

    #[test]
    fn rows_of_single_sites_have_the_first_goal_of_each() {
        assert_eq!(parts("goal.position=1", "conversions", "site"), ["c: buy", "a: pay", "b: signup"]);
    }
}
