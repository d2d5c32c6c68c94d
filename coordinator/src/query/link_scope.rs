//! The numbers that a shared link shows.
//!
//! Invariant: names and facts are allow-lists, so a new one stays hidden until it is added here.

mod goals;
mod guesses;
mod viewed;

pub(crate) use goals::restrict_visitors;
pub(crate) use viewed::LinkQuery;

use super::AnswerError;
use prost::Message as _;
use std::borrow::Cow;
use std::sync::LazyLock;
use std::time::Duration;
use tidemark_model::data::excerpt::quoted;
use tidemark_model::data::schema::{ACTIVE, PREVIOUS_URL, READING, Schema};
use tidemark_model::data::time::Granularity;
use tidemark_model::data::web::canonical;
use tidemark_model::data::web::visits::VISIT_STORY;
use tidemark_model::owner::import::IMPORTED_VIEWS;
use tidemark_model::query::derived::DerivedQuery;
use tidemark_model::query::partial::TooManyRows;
use tidemark_model::query::stories::counts::PageCount;
use tidemark_model::query::stories::fields::FactField;
use tidemark_model::query::stories::goal::has_goal;
use tidemark_model::query::{DEFAULT_LIMIT, DateField, Query, QueryError, split_ratio, split_statistic};
use tidemark_model::usual::Mode;
use tidemark_proto::v1::{self, Cause, value::Kind};
use tidemark_server::access::token::Scope;
use tidemark_server::access::{Caller, Forbidden};

/// `reader_cohort` is absent on purpose: a small cohort can be one person, whose later visits a link would show.
const DIMENSIONS: &[&str] = &[
    "author",
    "browser",
    "campaign",
    "channel",
    "city",
    "country",
    "depth_marks",
    "device",
    "link_place",
    "loyalty",
    "os",
    "published_at",
    "reader",
    "referrer",
    "section",
    "source",
    "story_length",
    "subdivision",
    "tag",
    "title",
    "visit_campaign",
    "visit_channel",
    "visit_source",
    "visitor_type",
];

/// Dimensions whose values can stand for a single reader.
const OF_FEW_READERS: &[&str] = &["campaign", "city", "visit_campaign"];

const MEASURES: &[&str] = &[
    ACTIVE,
    "bounce_rate",
    "bounces",
    "continued_views",
    "continued_visits",
    "depth_gains",
    "depth_views",
    "engaged_ms",
    "exit_rate",
    "exits",
    "link_clicks",
    "load_ms",
    "monthly_readers",
    "read_depth",
    READING,
    "shares",
    "views",
    "views_per_visit",
    "visit_duration_ms",
    "visit_ms",
    "visit_views",
    "visitors",
    "visits",
    "weekly_readers",
];

/// Part of a site that a link shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum LinkScope {
    WholeSite,
    /// The events that pass its filters.
    Filtered,
}

/// Returns the filters of a caller's link. They also apply to the queries for the facts of pages and for the usual.
pub(crate) fn filters(caller: &Caller) -> &[v1::Filter] {
    if let Caller::Link(link) = caller { &link.filters } else { &[] }
}

/// Returns true for a link whose maker shares its conversions and revenue.
pub(crate) fn shows_goals(caller: &Caller) -> bool {
    matches!(caller, Caller::Link(link) if link.shows_goals)
}

/// Returns true if these filters can select a single reader.
pub(crate) fn has_few_readers(filters: &[v1::Filter]) -> bool {
    filters.iter().any(|filter| OF_FEW_READERS.contains(&filter.dimension.as_str()))
}

/// Returns bytes that differ for different filters, so that no cache serves two scopes.
pub(crate) fn to_key(filters: &[v1::Filter]) -> Vec<u8> {
    filters.iter().flat_map(v1::Filter::encode_length_delimited_to_vec).collect()
}

/// Returns the query of a link with the link's filters, and that of any other caller as it is. Idempotent.
///
/// Call it before parsing: the parser's errors list the whole schema.
pub(crate) fn restrict<'a>(
    query: Cow<'a, v1::Query>,
    caller: &Caller,
    schema: &Schema,
) -> Result<Cow<'a, v1::Query>, AnswerError> {
    let Some(scope) = LinkScope::for_caller(caller) else { return Ok(query) };
    caller.may(Scope::Query, &canonical::site_list(&query.site).map_err(|_| Forbidden::Site)?)?;
    // A cut list would not say that it is truncated, and the rules against guesses rely on that.
    if query.limit_per_site > 0 {
        return Err(QueryError::new("limitPerSite", "is not for shared links: leave it out").into());
    }
    // The days of another zone have other stories.
    if !query.timezone.is_empty()
        && filters(caller).iter().any(|filter| DateField::parse(&filter.dimension, schema).is_some())
    {
        return Err(QueryError::new(
            "timezone",
            "is not for a shared link with a filter by date: leave it out",
        )
        .into());
    }
    if shows_goals(caller) && has_goal(&query, schema) {
        return Ok(Cow::Owned(goals::restrict(query.into_owned(), filters(caller), schema)?));
    }
    // The dashboard says if a range has imported days. Their pages may be private ones, so only the total is shown.
    let is_total =
        query.group_by.is_empty() && query.filters.is_empty() && Mode::parse(&query.versus)?.is_none();
    if is_total && matches!(&query.measures[..], [name] if is_imported_views(name, schema)) {
        return Ok(query);
    }
    let mut query = query.into_owned();
    if query.measures.is_empty() {
        query.measures.extend(schema.measures().first().map(|default| default.name.clone()));
    }
    // The maker of a link may filter by a field that its readers may not name.
    let imposed = [filters(caller), &viewed::filters(&query, schema)].concat();
    query.filters.retain(|filter| !imposed.contains(filter));
    scope.check_names(&query, schema)?;
    query.filters.extend(imposed);
    Ok(Cow::Owned(query))
}

/// Refuses a query that could tell which page one reader opened at which moment.
pub(crate) fn check_steps(wire: &v1::Query, query: &Query) -> Result<(), QueryError> {
    let mut fields: Vec<&str> = wire.group_by.iter().map(|name| event_field(name)).collect();
    let filtered = wire.filters.iter().map(|filter| event_field(&filter.dimension));
    let mut range = query.to.since(query.from);
    if let Some(Mode::Share(earlier)) = Mode::parse(&wire.versus)? {
        range = range.min(earlier);
    }
    // A range without steps is one step.
    let is_short = match query.granularity {
        Granularity::FiveMinutes => true,
        Granularity::All => range < Duration::from_secs(3_600),
        _ => false,
    };
    if !is_short && query.active_from().is_none() {
        return Ok(());
    }
    fields.extend(filtered);
    match fields.iter().find(|name| OF_FEW_READERS.contains(name)) {
        Some(name) if fields.contains(&"url") || fields.contains(&VISIT_STORY) => Err(QueryError::new(
            "granularity",
            format!(
                "a shared link does not show url with {name} in steps under an hour: ask for hours, or leave one out"
            ),
        )),
        _ => Ok(()),
    }
}

/// Returns the field of events behind a name: `url` for `url.title`.
fn event_field(name: &str) -> &str {
    FactField::parse(name).map_or(name, |field| field.page)
}

/// Returns true for a condition on a part of the text.
fn is_search(filter: &v1::Filter) -> bool {
    filter.r#in.is_empty() && filter.not_in.is_empty() && filter.part.is_none()
}

impl LinkScope {
    /// Returns `None` for a caller without a link.
    pub(crate) fn for_caller(caller: &Caller) -> Option<Self> {
        let Caller::Link(link) = caller else { return None };
        Some(if link.filters.is_empty() { Self::WholeSite } else { Self::Filtered })
    }

    fn shows_dimension(self, name: &str) -> bool {
        // The previous page may be outside of the filters.
        DIMENSIONS.contains(&name) || (name == PREVIOUS_URL && self == Self::WholeSite)
    }

    fn shows_field(self, name: &str, schema: &Schema) -> bool {
        let name = event_field(name);
        name == "url"
            || name == "site"
            || DateField::parse(name, schema).is_some_and(|field| DateField::OF_PAGES.contains(&field))
            || (self.shows_dimension(name) && schema.dimension_index(name).is_some())
    }

    fn check_names(self, query: &v1::Query, schema: &Schema) -> Result<(), QueryError> {
        let groups = query.group_by.iter().map(|name| ("groupBy", name));
        for (field, name) in groups.chain(query.filters.iter().map(|filter| ("filters", &filter.dimension))) {
            if !self.shows_field(name, schema) {
                return Err(not_shared(field, name));
            }
        }
        // The previous page may be a draft or an order, which a search would spell out.
        if query.filters.iter().any(|filter| filter.dimension == PREVIOUS_URL && is_search(filter)) {
            return Err(QueryError::new(
                "filters",
                "a shared link does not search in previous_url: give whole URLs",
            ));
        }
        // A small part has one value, whose events would show in a sum or in `truncated`. Exports need neither.
        let has_few_rows = (1..DEFAULT_LIMIT).contains(&(query.limit as usize));
        let mut parts = query.filters.iter().filter(|filter| filter.part.is_some());
        if parts.any(|part| {
            guesses::can_be_secret(event_field(&part.dimension))
                && (has_few_rows || !query.group_by.contains(&part.dimension))
        }) {
            return Err(QueryError::new(
                "filters",
                format!(
                    "a shared link has parts only for exports: group by their field, with a limit of at least {DEFAULT_LIMIT}"
                ),
            ));
        }
        match query.measures.iter().find(|name| !shows_measure(name, schema)) {
            Some(name) => Err(not_shared("measures", name)),
            None => Ok(()),
        }
    }

    pub(crate) fn redact_description(
        self,
        description: &mut v1::Description,
        caller: &Caller,
        schema: &Schema,
    ) {
        description
            .dimensions
            .retain(|name| self.shows_dimension(name) || shows_goal_field(name, caller, schema));
        description.measures.retain(|measure| {
            shows_measure(&measure.name, schema) || is_imported_views(&measure.name, schema)
        });
        description
            .page_facts
            .retain(|name| self.shows_field(name, schema) || shows_goal_field(name, caller, schema));
        description.goal_measures.retain(|_| shows_goals(caller));
    }

    /// Removes the facts about the cluster and about events outside the scope, and the hints, which are about goals.
    pub(crate) fn redact_answer(self, mut answer: v1::Answer) -> v1::Answer {
        // Imported views are those of the whole site, so a link to a part of it learns only if there are some.
        if self == Self::Filtered && answer.columns.iter().any(|column| column == IMPORTED_VIEWS) {
            for value in answer.rows.iter_mut().flat_map(|row| &mut row.values) {
                value.kind = match value.kind.take() {
                    Some(Kind::Integer(views)) => Some(Kind::Integer(views.min(1))),
                    time @ Some(Kind::Text(_)) => time,
                    _ => None,
                };
            }
        }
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
            versus_hardly_counted: facts.versus_hardly_counted,
            truncated: facts.truncated,
            limit: facts.limit,
            timezone: facts.timezone,
            week_start: facts.week_start,
            other_days: facts.other_days,
            why: facts.why,
            goal: facts.goal,
            ..v1::Facts::default()
        });
        answer
    }
}

fn shows_goal_field(name: &str, caller: &Caller, schema: &Schema) -> bool {
    shows_goals(caller) && goals::shows_field(name, schema)
}

/// Accepts a listed measure, a count of pages, a statistic like `load_ms.p95`, and a ratio like `engaged_ms/views`.
fn shows_measure(name: &str, schema: &Schema) -> bool {
    let query = v1::Query { measures: vec![name.to_owned()], ..v1::Query::default() };
    match DerivedQuery::of(&query, schema) {
        Some(derived) => {
            (split_ratio(name).is_some() || MEASURES.contains(&name))
                && derived.inputs.measures.iter().all(|input| is_listed_default(input, schema))
        }
        None => match split_ratio(name) {
            Some((sum, per)) => is_listed_default(sum, schema) && PageCount::parse(per).is_some(),
            None => {
                schema.active_measures().contains(&name)
                    || PageCount::parse(name).is_some()
                    || is_listed_default(split_statistic(name).0, schema)
            }
        },
    }
}

fn is_imported_views(name: &str, schema: &Schema) -> bool {
    name == IMPORTED_VIEWS && is_default(name, schema)
}

fn is_listed_default(name: &str, schema: &Schema) -> bool {
    MEASURES.contains(&name) && is_default(name, schema)
}

/// An operator may give a listed name another meaning.
fn is_default(name: &str, schema: &Schema) -> bool {
    static DEFAULTS: LazyLock<Schema> = LazyLock::new(Schema::default);
    schema.measure(name).is_some_and(|measure| DEFAULTS.measure(name) == Some(measure))
}

fn not_shared(field: &str, name: &str) -> QueryError {
    QueryError::new(field, format!("a shared link does not show {}: leave it out", quoted(name)))
}

/// Reasons can name nodes and files.
fn redact_missing(missing: &v1::Missing) -> v1::Missing {
    let (cause, reason) = match missing.cause() {
        cause @ Cause::TimedOut => (cause, "did not answer in time"),
        cause @ Cause::WholeDaysOnly => (cause, "only totals of whole days are kept"),
        _ => (Cause::Other, "a part of the data is not available"),
    };
    v1::Missing {
        node: String::new(),
        shards: missing.shards,
        share: missing.share,
        reason: reason.to_owned(),
        cause: cause.into(),
    }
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

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_model::data::schema::SchemaLists;

    #[test]
    fn a_redefined_measure_is_hidden_with_all_that_read_it() {
        let defaults = Schema::default();
        let own = ["visits=sum(revenue_cents)", "exits=count(cancel)", "load_ms=distribution(price)"];
        let added_measures = own.map(|line| line.parse().unwrap()).to_vec();
        let lists =
            SchemaLists { measures: defaults.measures().to_vec(), added_measures, ..SchemaLists::default() };
        let schema = lists.into_schema().unwrap();
        for name in ["visits", "visits/views", "bounce_rate", "exits", "load_ms", "load_ms.p95"] {
            assert!(shows_measure(name, &defaults) && !shows_measure(name, &schema), "{name}");
        }
        assert!(["views", "exit_rate", ACTIVE, READING].iter().all(|name| shows_measure(name, &schema)));
    }

    #[test]
    fn a_redacted_gap_follows_its_cause_and_not_its_text() {
        for cause in [Cause::TimedOut, Cause::WholeDaysOnly, Cause::Other] {
            let reason = "did not answer for whole days".to_owned();
            let redacted =
                redact_missing(&v1::Missing { reason, cause: cause.into(), ..v1::Missing::default() });
            assert_eq!(redacted.cause(), cause);
            assert!(!redacted.reason.contains("for whole days"), "{}", redacted.reason);
        }
    }
}
