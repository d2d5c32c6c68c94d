//! The numbers that a shared link shows.
//!
//! Owns: the names that its queries may use, adding its filter, and the facts and errors that it may see.
//! Does not own: the routes that it reaches (`http::link_gateway`).
//!
//! Invariant: names and facts are allow-lists, so a new one stays hidden until it is added here.

use super::AnswerError;
use std::borrow::Cow;
use tidemark_model::data::canonical;
use tidemark_model::data::excerpt::quoted;
use tidemark_model::data::schema::{ACTIVE, PREVIOUS_URL, Schema};
use tidemark_model::query::derived::DerivedMeasure;
use tidemark_model::query::export::TIMED_OUT;
use tidemark_model::query::partial::TooManyRows;
use tidemark_model::query::{QueryError, split_ratio, split_statistic};
use tidemark_proto::v1;
use tidemark_server::access::caller::LinkFilter;
use tidemark_server::access::token::Scope;
use tidemark_server::access::{Caller, Forbidden};

const DIMENSIONS: &[&str] = &[
    "author",
    "browser",
    "campaign",
    "channel",
    "city",
    "country",
    "device",
    "link_place",
    "loyalty",
    "os",
    "published_at",
    "reader",
    "referrer",
    "request",
    "section",
    "source",
    "status",
    "subdivision",
    "tag",
    "title",
    "visit_campaign",
    "visit_source",
    "visitor_type",
];

const MEASURES: &[&str] = &[
    ACTIVE,
    "bounce_rate",
    "bounces",
    "bytes",
    "continued_views",
    "continued_visits",
    "engaged_ms",
    "exit_rate",
    "exits",
    "link_clicks",
    "load_ms",
    "requests",
    "shares",
    "views",
    "views_per_visit",
    "visit_duration_ms",
    "visit_ms",
    "visit_views",
    "visitors",
    "visits",
];

/// Part of a site that a link shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum LinkScope {
    WholeSite,
    /// One author or section.
    Filtered,
}

/// Returns the query of a link with the link's filter, and that of any other caller as it is. Idempotent.
///
/// Call it before parsing: the parser's errors list the whole schema.
pub(crate) fn restrict<'a>(
    query: &'a v1::Query,
    caller: &Caller,
    schema: &Schema,
) -> Result<Cow<'a, v1::Query>, AnswerError> {
    let (Caller::Link(link), Some(scope)) = (caller, LinkScope::for_caller(caller)) else {
        return Ok(Cow::Borrowed(query));
    };
    caller.may(Scope::Query, &canonical::site(&query.site).map_err(|_| Forbidden::Site)?)?;
    let mut query = query.clone();
    if let Some(LinkFilter { dimension, value }) = &link.filter {
        let filter =
            v1::Filter { dimension: dimension.clone(), r#in: vec![value.clone()], ..v1::Filter::default() };
        if !query.filters.contains(&filter) {
            query.filters.push(filter);
        }
    }
    if query.measures.is_empty() {
        query.measures.extend(schema.measures().first().map(|default| default.name.clone()));
    }
    scope.check_names(&query, schema)?;
    Ok(Cow::Owned(query))
}

impl LinkScope {
    /// Returns `None` for a caller without a link.
    pub(crate) fn for_caller(caller: &Caller) -> Option<Self> {
        let Caller::Link(link) = caller else { return None };
        Some(if link.filter.is_some() { Self::Filtered } else { Self::WholeSite })
    }

    fn shows_dimension(self, name: &str) -> bool {
        // The previous page may be that of another author.
        DIMENSIONS.contains(&name) || (name == PREVIOUS_URL && self == Self::WholeSite)
    }

    fn check_names(self, query: &v1::Query, schema: &Schema) -> Result<(), QueryError> {
        let groups = query.group_by.iter().map(|name| ("groupBy", name));
        for (field, name) in groups.chain(query.filters.iter().map(|filter| ("filters", &filter.dimension))) {
            let is_shown = self.shows_dimension(name) && schema.dimension_index(name).is_some();
            if !is_shown && name != "url" && name != "site" {
                return Err(not_shared(field, name));
            }
        }
        match query.measures.iter().find(|name| !shows_measure(name, schema)) {
            Some(name) => Err(not_shared("measures", name)),
            None => Ok(()),
        }
    }

    pub(crate) fn redact_description(self, description: &mut v1::Description) {
        description.dimensions.retain(|name| self.shows_dimension(name));
        description.measures.retain(|measure| MEASURES.contains(&measure.name.as_str()));
    }

    /// Removes the facts about the cluster, and about events outside the scope.
    pub(crate) fn redact_answer(self, mut answer: v1::Answer) -> v1::Answer {
        answer.facts = answer.facts.map(|facts| v1::Facts {
            complete: facts.complete,
            shards_asked: facts.shards_asked,
            shards_answered: facts.shards_answered,
            freshness_ms: facts.freshness_ms.filter(|_| self == Self::WholeSite),
            errors: facts.errors,
            missing: facts.missing.iter().map(redact_missing).collect(),
            capped: facts.capped.into_iter().filter(|name| self.shows_dimension(name)).collect(),
            running_from: facts.running_from,
            versus_until: facts.versus_until,
            truncated: facts.truncated,
            limit: facts.limit,
            timezone: facts.timezone,
            week_start: facts.week_start,
            other_days: facts.other_days,
            ..v1::Facts::default()
        });
        answer
    }
}

/// Accepts a listed measure, a statistic like `load_ms.p95`, and a ratio like `engaged_ms/views`.
fn shows_measure(name: &str, schema: &Schema) -> bool {
    if name == ACTIVE || DerivedMeasure::all_of(schema).any(|derived| derived.name == name) {
        return MEASURES.contains(&name);
    }
    let inputs = split_ratio(name).map_or([split_statistic(name).0; 2], <[&str; 2]>::from);
    inputs.iter().all(|input| MEASURES.contains(input) && schema.measure(input).is_some())
}

fn not_shared(field: &str, name: &str) -> QueryError {
    QueryError::new(field, format!("a shared link does not show {}: leave it out", quoted(name)))
}

/// Reasons can name nodes and files. Exports need to recognise a timeout, and the dashboard days without hours.
fn redact_missing(missing: &v1::Missing) -> v1::Missing {
    let reason = if missing.reason.starts_with(TIMED_OUT) {
        format!("{TIMED_OUT} in time")
    } else if missing.reason.contains("whole days") {
        "only totals of whole days are kept".to_owned()
    } else {
        "a part of the data is not available".to_owned()
    };
    v1::Missing { node: String::new(), shards: missing.shards, share: missing.share, reason }
}

/// Removes the messages of nodes.
pub(crate) fn redact_error(error: AnswerError) -> AnswerError {
    match error {
        AnswerError::OverLimit { .. } => TooManyRows.into(),
        AnswerError::Refused { code, .. } => {
            AnswerError::Refused { code, message: "ask for less, or retry later".to_owned() }
        }
        error => error,
    }
}
