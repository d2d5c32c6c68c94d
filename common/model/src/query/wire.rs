//! Queries on the wire.
//!
//! Owns: parsing them, their defaults, and errors that name the field and the valid values; encoding them.
//! Does not own: the meaning of queries (`query`).

use super::{
    DEFAULT_LIMIT, Field, Filter, KIND, MAX_LIMIT, MAX_PART_LIMIT, Predicate, Query, QueryColumn, QueryError,
    QueryMeasure, SiteSelection, UnknownName, ValuePart,
};
use crate::data::calendar::{ALL_SITES, Calendar, SiteCalendars};
use crate::data::excerpt::quoted;
use crate::data::schema::{Aggregate, KIND_FIELD, MORE_PREFIX, Schema, is_ad_hoc};
use crate::data::time::{BUCKET_SECONDS, EventTime, Granularity, parse_offset};
use crate::data::web::canonical;
use crate::query::measures::ParsedMeasures;
use crate::query::similar::did_you_mean;
use crate::query::{MINUTE_STEPS, StoredUrls, limits, minutes, steps};
use std::collections::BTreeSet;
use std::time::Duration;
use tidemark_proto::v1;

/// Named offsets. They keep the weekday.
const NAMED_OFFSETS: [(&str, u64); 3] = [("week", 7), ("month", 28), ("year", 364)];
/// Start of 1970 in the easternmost time zone.
const FIRST_MIDNIGHT: EventTime = EventTime::from_unix_ms(-14 * 3_600_000);

impl Query {
    /// Checks a query against the schema. Relative times refer to `now`, which becomes [`Query::as_of`].
    ///
    /// # Errors
    /// The first invalid field, and the values that would be valid.
    pub fn parse(wire: &v1::Query, schema: &Schema, now: EventTime) -> Result<Self, QueryError> {
        limits::check_query(wire)?;
        let site = parse_site(&wire.site)?;
        let granularity = match wire.granularity.as_str() {
            "" => Granularity::All,
            MINUTE_STEPS => Granularity::FiveMinutes,
            text => text.parse().map_err(|error| QueryError::new("granularity", error))?,
        };
        let calendar = parse_calendar(wire)?;
        let range = parse_range(wire, &calendar, now)?;
        let (from, to) = steps::whole_steps(&calendar, granularity, range);
        let ParsedMeasures { measures, columns, definitions } =
            ParsedMeasures::parse(&wire.measures, schema)?;
        check_active(&columns, granularity, to, now)?;
        let order_by = parse_order(&wire.order_by, &measures)?;
        let group_by = wire.group_by.iter().enumerate();
        let group_by: Vec<Field> = group_by
            .map(|(at, name)| parse_any_field(name, schema, format!("groupBy[{at}]")))
            .collect::<Result<_, _>>()?;
        if let Some(at) = (1..group_by.len()).find(|&at| group_by[..at].contains(&group_by[at])) {
            return Err(QueryError::new(format!("groupBy[{at}]"), "is listed already"));
        }
        let filters = parse_filters(&wire.filters, schema)?;
        check_spellings(&group_by, &filters)?;
        Ok(Self {
            site,
            from,
            to,
            granularity,
            minutes: (wire.granularity == MINUTE_STEPS).then(|| minutes::whole_minutes(range)),
            step_starts: steps::starts(&calendar, granularity, (from, to), now),
            calendar,
            measures,
            columns,
            definitions: definitions.into(),
            group_by,
            filters,
            kind_filter_name: kind_filter_name(schema),
            stored_urls: StoredUrls::default(),
            order_by,
            derived_order: None,
            limit: parse_limit(wire)?,
            fill: wire.fill.unwrap_or_default(),
            versus: parse_versus(&wire.versus, granularity)?,
            as_of: now,
            has_spread_urls: false,
            packs_pages: false,
        })
    }

    /// Encodes the query with absolute times and explicit defaults. [`Query::as_of`] is sent separately.
    pub fn to_wire(&self) -> v1::Query {
        v1::Query {
            site: match &self.site {
                SiteSelection::One(site) => site.clone(),
                SiteSelection::All => "*".to_owned(),
            },
            from: self.range().start.to_string(),
            to: self.range().end.to_string(),
            granularity: if self.has_minute_steps() { MINUTE_STEPS } else { self.granularity.name() }
                .to_owned(),
            measures: self.measures.iter().map(|measure| measure.name.clone()).collect(),
            group_by: self.group_by.iter().map(|field| field.name().to_owned()).collect(),
            filters: self
                .filters
                .iter()
                .map(|filter| filter_to_wire(filter, self.kind_filter_name))
                .collect(),
            order_by: self.measures[self.order_by].name.clone(),
            limit: self.limit as u32,
            versus: self.versus.map(|offset| format!("{}s", offset.as_secs())).unwrap_or_default(),
            timezone: self.calendar.timezone.to_string(),
            week_start: self.calendar.week_start.to_string(),
            fill: self.fill.then_some(true),
        }
    }

    /// Encodes the query for nodes. They return one more row per time step, so that the coordinator detects that the answer is
    /// truncated. Nodes refuse more than the largest limit.
    pub fn to_node_wire(&self) -> v1::Query {
        // Nodes up to 0.3.0 know no derived order. They send the rows with the largest sums, as many as they can.
        let limit = if self.derived_order.is_some() { self.limit.max(MAX_LIMIT) } else { self.limit };
        v1::Query { limit: self.node_limit(limit), fill: None, ..self.to_wire() }
    }

    pub(super) fn node_limit(&self, limit: usize) -> u32 {
        (limit + 1).min(self.max_limit()) as u32
    }
}

/// Sets the calendar of the queried site, unless the query names another one.
#[must_use]
pub fn with_site_calendar(query: &v1::Query, calendars: &SiteCalendars) -> v1::Query {
    let site = canonical::site(&query.site).unwrap_or(ALL_SITES.into());
    let calendar = calendars.of(&site);
    let or = |text: &String, default: String| if text.is_empty() { default } else { text.clone() };
    v1::Query {
        timezone: or(&query.timezone, calendar.timezone.to_string()),
        week_start: or(&query.week_start, calendar.week_start.to_string()),
        ..query.clone()
    }
}

/// Returns the calendar that a query names.
///
/// # Errors
/// If the time zone or the first day of weeks is unknown.
pub fn parse_calendar(wire: &v1::Query) -> Result<Calendar, QueryError> {
    limits::check_name("timezone", &wire.timezone)?;
    limits::check_name("weekStart", &wire.week_start)?;
    let mut calendar = Calendar::default();
    if !wire.timezone.is_empty() {
        calendar.timezone = wire.timezone.parse().map_err(|error| QueryError::new("timezone", error))?;
    }
    if !wire.week_start.is_empty() {
        calendar.week_start = wire.week_start.parse().map_err(|error| QueryError::new("weekStart", error))?;
    }
    Ok(calendar)
}

pub(super) fn parse_site(text: &str) -> Result<SiteSelection, QueryError> {
    match text {
        "*" => Ok(SiteSelection::All),
        text => match canonical::site(text) {
            Ok(site) => Ok(SiteSelection::One(site.into_owned())),
            Err(v1::Reason::MissingSite) => {
                Err(QueryError::new("site", "is missing: give a site, or * for all"))
            }
            Err(_) => Err(QueryError::new(
                "site",
                format!("{} is not a site: give a host name, or * for all", quoted(text)),
            )),
        },
    }
}

fn parse_range(
    wire: &v1::Query,
    calendar: &Calendar,
    now: EventTime,
) -> Result<(EventTime, EventTime), QueryError> {
    let time = |field: &str, text: &str, default: &str| {
        let text = if text.is_empty() { default } else { text };
        let time = EventTime::parse_in(text, now, calendar).map_err(|error| QueryError::new(field, error))?;
        let holdable = (FIRST_MIDNIGHT..=EventTime::MAX).contains(&time);
        holdable
            .then_some(time.max(EventTime::EPOCH))
            .ok_or_else(|| QueryError::new(field, "is not between 1970 and 2106"))
    };
    let from = time("from", &wire.from, "-1h")?;
    let to = time("to", &wire.to, "now")?;
    if from >= to {
        return Err(QueryError::new("to", format!("{to} is not after from, {from}")));
    }
    Ok((from, to))
}

/// `active` refers to the current time, so it has no past steps.
fn check_active(
    columns: &[QueryColumn],
    granularity: Granularity,
    to: EventTime,
    now: EventTime,
) -> Result<(), QueryError> {
    if !columns.iter().any(|column| column.aggregate == Aggregate::Active) {
        return Ok(());
    }
    if granularity != Granularity::All {
        let message = "active covers the last five minutes and has no steps: give all, or ask without active";
        return Err(QueryError::new("granularity", message));
    }
    if to < now {
        let message = format!(
            "active covers the last five minutes, and {to} is before now: leave `to` out, or ask without active"
        );
        return Err(QueryError::new("to", message));
    }
    Ok(())
}

fn parse_order(name: &str, measures: &[QueryMeasure]) -> Result<usize, QueryError> {
    if name.is_empty() {
        return Ok(0);
    }
    measures.iter().position(|measure| measure.name == name).ok_or_else(|| {
        let valid_names: Vec<&str> = measures.iter().map(|measure| measure.name.as_str()).collect();
        QueryError::new(
            "orderBy",
            format!(
                "{} is not among the query's measures: give one of {}",
                quoted(name),
                valid_names.join(", ")
            ),
        )
    })
}

/// Parses a field of a query, which may be the kind, or a dimension that the schema lacks.
fn parse_any_field(name: &str, schema: &Schema, field: String) -> Result<Field, QueryError> {
    if name == KIND && !schema.has_name(KIND) {
        return Ok(Field::Dimension(KIND_FIELD.to_owned()));
    }
    match name.strip_prefix(MORE_PREFIX).filter(|sent_as| !sent_as.is_empty()) {
        // The name stays valid when its dimension joins the schema.
        Some(sent_as) if schema.misses_dimension(sent_as) || schema.dimension_index(sent_as).is_some() => {
            Ok(Field::Dimension(name.to_owned()))
        }
        Some(sent_as) => {
            Err(QueryError::new(field, format!("the setting `dimensions` leaves out {sent_as}: add it")))
        }
        None => parse_field(name, schema, field).map_err(|mut error| {
            error.message += "; or kind; or more.NAME for a dimension that events have and the schema lacks";
            error
        }),
    }
}

/// Refuses `plan` beside `more.plan`: only one of them would have the limit on values.
fn check_spellings(group_by: &[Field], filters: &[Filter]) -> Result<(), QueryError> {
    let names =
        group_by.iter().chain(filters.iter().map(|filter| &filter.field)).filter_map(Field::dimension);
    for name in names.clone().filter_map(|name| name.strip_prefix(MORE_PREFIX)) {
        if !is_ad_hoc(name) && names.clone().any(|other| other == name) {
            let field = if filters.is_empty() { "groupBy" } else { "filters" };
            return Err(QueryError::new(
                field,
                format!("{name} and more.{name} are one dimension: use one name"),
            ));
        }
    }
    Ok(())
}

pub(super) fn parse_field(name: &str, schema: &Schema, field: String) -> Result<Field, QueryError> {
    match name {
        "site" => Ok(Field::Site),
        "url" => Ok(Field::Url),
        name if schema.dimension_index(name).is_some() => Ok(Field::Dimension(name.to_owned())),
        name => {
            let dimensions = schema.dimensions();
            let hint =
                did_you_mean(name, ["url", "site"].into_iter().chain(dimensions.iter().map(String::as_str)));
            let message = format!(
                "{} is not a dimension: {hint}give url, site or one of {}",
                quoted(name),
                dimensions.join(", ")
            );
            Err(QueryError::unknown(field, UnknownName::Dimension(name.to_owned()), message))
        }
    }
}

/// Returns the name by which a filter selects kinds of events. The schema may have taken the usual one.
pub fn kind_filter_name(schema: &Schema) -> &'static str {
    if schema.has_name(KIND) { KIND_FIELD } else { KIND }
}

fn parse_filters(filters: &[v1::Filter], schema: &Schema) -> Result<Vec<Filter>, QueryError> {
    let parsed = filters.iter().enumerate().map(|(at, filter)| {
        let field = if filter.dimension == kind_filter_name(schema) {
            Field::Dimension(KIND_FIELD.to_owned())
        } else {
            parse_any_field(&filter.dimension, schema, format!("filters[{at}].dimension"))?
        };
        let predicate =
            parse_predicate(filter).map_err(|message| QueryError::new(format!("filters[{at}]"), message))?;
        Ok(Filter { predicate: predicate.for_field(&field), field })
    });
    parsed.collect()
}

impl Predicate {
    /// Parses the condition of a filter.
    ///
    /// # Errors
    /// If the filter does not have exactly one condition.
    pub fn parse(filter: &v1::Filter) -> Result<Self, String> {
        parse_predicate(filter)
    }

    /// Replaces the sites of a list by their names, and removes `www.` from a prefix. Conditions on sites are tested against names.
    #[must_use]
    pub fn with_site_names(mut self) -> Self {
        if let Self::In(sites) | Self::NotIn(sites) = &mut self {
            let names = sites.iter().map(|site| canonical::site(site).unwrap_or(site.into()).into_owned());
            *sites = names.collect();
        }
        if let Self::Prefix(prefix) | Self::NotPrefix(prefix) = &mut self
            && let Some(rest) =
                prefix.strip_prefix("www.").filter(|rest| rest.contains('.') && !rest.starts_with("www."))
        {
            *prefix = rest.to_owned();
        }
        self
    }
}

fn parse_predicate(filter: &v1::Filter) -> Result<Predicate, String> {
    // Events have no white space around their values. Those of earlier versions do.
    let spellings = |value: &String| {
        let trimmed = value.trim();
        [value.clone(), if trimmed.is_empty() { value.clone() } else { trimmed.to_owned() }]
    };
    let set = |values: &[String]| (!values.is_empty()).then(|| values.iter().flat_map(spellings).collect());
    let part = filter.part.as_deref().map(parse_part).transpose()?;
    let given = [
        set(&filter.r#in).map(Predicate::In),
        set(&filter.not_in).map(Predicate::NotIn),
        filter.prefix.clone().map(Predicate::Prefix),
        filter.not_prefix.clone().map(Predicate::NotPrefix),
        filter.suffix.clone().map(Predicate::Suffix),
        filter.not_suffix.clone().map(Predicate::NotSuffix),
        filter.contains.clone().map(Predicate::Contains),
        filter.not_contains.clone().map(Predicate::NotContains),
        part.map(Predicate::Part),
    ];
    let mut given = given.into_iter().flatten();
    match (given.next(), given.next()) {
        (Some(predicate), None) => Ok(predicate),
        _ => Err("give exactly one of in, notIn, prefix, notPrefix, suffix, notSuffix, contains, notContains and part"
            .to_owned()),
    }
}

fn parse_part(text: &str) -> Result<ValuePart, String> {
    let numbers = text.split_once('/').and_then(|(index, count)| {
        Some(ValuePart { index: index.parse().ok()?, count: count.parse().ok()? })
    });
    numbers
        .filter(|part| part.index < part.count)
        .ok_or_else(|| format!("{} is not a part: give 0/16 to 15/16 and the like", quoted(text)))
}

fn filter_to_wire(filter: &Filter, kind_name: &str) -> v1::Filter {
    let list = |values: &BTreeSet<String>| values.iter().cloned().collect();
    let name = if filter.field.dimension() == Some(KIND_FIELD) { kind_name } else { filter.field.name() };
    let mut wire = v1::Filter { dimension: name.to_owned(), ..v1::Filter::default() };
    match filter.predicate.on_item() {
        Predicate::In(values) => wire.r#in = list(values),
        Predicate::NotIn(values) => wire.not_in = list(values),
        Predicate::Prefix(prefix) => wire.prefix = Some(prefix.clone()),
        Predicate::NotPrefix(prefix) => wire.not_prefix = Some(prefix.clone()),
        Predicate::Suffix(suffix) => wire.suffix = Some(suffix.clone()),
        Predicate::NotSuffix(suffix) => wire.not_suffix = Some(suffix.clone()),
        Predicate::Contains(text) => wire.contains = Some(text.clone()),
        Predicate::NotContains(text) => wire.not_contains = Some(text.clone()),
        Predicate::Part(part) => wire.part = Some(format!("{}/{}", part.index, part.count)),
        Predicate::List(..) => unreachable!("an item is no list"),
        Predicate::Url(_) => unreachable!("a query is encoded before its URLs are matched"),
    }
    wire
}

fn parse_limit(wire: &v1::Query) -> Result<usize, QueryError> {
    let is_part = wire.filters.iter().any(|filter| filter.part.is_some());
    let max = if is_part { MAX_PART_LIMIT } else { MAX_LIMIT };
    match wire.limit as usize {
        0 => Ok(DEFAULT_LIMIT),
        limit if limit <= max => Ok(limit),
        limit => Err(QueryError::new("limit", format!("{limit} is not between 1 and {max}"))),
    }
}

fn parse_versus(text: &str, granularity: Granularity) -> Result<Option<Duration>, QueryError> {
    if text.is_empty() {
        return Ok(None);
    }
    let offset = parse_distance(text)?;
    if !steps::fits_steps(offset, granularity) {
        let message = match granularity {
            Granularity::Month => "is not a distance of months: give month or year with granularity 1month",
            _ => "is not a number of weeks: give week, month, year or 14d with granularity 1w",
        };
        return Err(QueryError::new("versus", message));
    }
    Ok(Some(offset))
}

fn parse_distance(text: &str) -> Result<Duration, QueryError> {
    if let Some((_, days)) = NAMED_OFFSETS.iter().find(|(name, _)| *name == text) {
        return Ok(Duration::from_secs(days * 86_400));
    }
    let offset = parse_offset(text)
        .map_err(|error| QueryError::new("versus", format!("{error}, or week, month or year")))?;
    let whole_buckets = offset.as_secs().is_multiple_of(u64::from(BUCKET_SECONDS)) && !offset.is_zero();
    whole_buckets.then_some(offset).ok_or_else(|| {
        QueryError::new("versus", "is not a multiple of 5 minutes: give 5m, 1h, 7d and the like")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wire() -> v1::Query {
        v1::Query { site: "Example.com".to_owned(), ..v1::Query::default() }
    }

    fn parse(wire: &v1::Query) -> Result<Query, QueryError> {
        let now = EventTime::parse_rfc3339("2015-05-17T10:07:30Z").unwrap();
        Query::parse(wire, &Schema::default(), now)
    }

    fn error(change: impl FnOnce(&mut v1::Query)) -> QueryError {
        let mut query = wire();
        change(&mut query);
        parse(&query).unwrap_err()
    }

    #[test]
    fn a_query_with_only_a_site_reads_its_views_of_the_last_hour() {
        let query = parse(&wire()).unwrap();
        assert_eq!(query.site, SiteSelection::One("example.com".to_owned()));
        assert_eq!(query.from.to_string(), "2015-05-17T09:05:00Z");
        assert_eq!(query.to.to_string(), "2015-05-17T10:10:00Z");
        assert_eq!((query.measures[0].name.as_str(), query.limit), ("views", DEFAULT_LIMIT));
    }

    #[test]
    fn the_first_day_of_1970_is_valid_in_every_time_zone() {
        let east = v1::Query { from: "1970-01-01T00:00:00+14:00".to_owned(), ..wire() };
        assert_eq!(parse(&east).unwrap().from, EventTime::EPOCH);
        assert_eq!(error(|query| query.from = "1969-12-31T23:59:59+14:00".to_owned()).field, "from");
    }

    #[test]
    fn names_that_the_schema_lacks_differ_from_other_errors() {
        let measure = error(|query| query.measures = vec!["likes".to_owned()]);
        assert_eq!(measure.unknown, Some(UnknownName::Measure("likes".to_owned())));
        let distribution = error(|query| query.measures = vec!["read_ms.p95".to_owned()]);
        assert_eq!(distribution.unknown.unwrap().to_string(), "measure read_ms");
        let group = error(|query| query.group_by = vec!["colour".to_owned()]);
        assert_eq!(group.unknown, Some(UnknownName::Dimension("colour".to_owned())));
        let filter = v1::Filter { dimension: "colour".to_owned(), ..Default::default() };
        assert_eq!(error(|query| query.filters = vec![filter]).unknown.unwrap().name(), "colour");
        assert_eq!(error(|query| query.measures = vec!["load_ms.p333".to_owned()]).unknown, None);
        assert_eq!(error(|query| query.order_by = "likes".to_owned()).unknown, None);
    }

    #[test]
    fn the_range_grows_to_whole_steps() {
        let mut query = wire();
        query.granularity = "1d".to_owned();
        let query = parse(&query).unwrap();
        assert_eq!(
            (query.from.to_string(), query.to.to_string()),
            ("2015-05-17T00:00:00Z".into(), "2015-05-18T00:00:00Z".into())
        );
    }

    #[test]
    fn a_parsed_query_survives_a_round_trip() {
        let mut query = wire();
        query.measures = ["views", "load_ms.p95", "load_ms.max"].map(str::to_owned).to_vec();
        query.group_by = ["url", "device"].map(str::to_owned).to_vec();
        query.filters = vec![
            v1::Filter { dimension: "device".into(), r#in: vec!["mobile".into()], ..Default::default() },
            v1::Filter { dimension: "url".into(), prefix: Some(String::new()), ..Default::default() },
        ];
        query.order_by = "load_ms.max".to_owned();
        query.versus = "7d".to_owned();
        let parsed = parse(&query).unwrap();
        assert_eq!(parsed.columns.len(), 2);
        assert_eq!(parse(&parsed.to_wire()), Ok(parsed));
    }

    #[test]
    fn every_condition_selects_its_values_and_survives_a_round_trip() {
        let some = |text: &str| Some(text.to_owned());
        let filter = v1::Filter { dimension: "url".into(), ..Default::default() };
        let values = ["/news/a.html", "/news/b", "/sport/a.html", ""];
        for (filter, selected) in [
            (v1::Filter { prefix: some("/news"), ..filter.clone() }, [true, true, false, false]),
            (v1::Filter { not_prefix: some("/news"), ..filter.clone() }, [false, false, true, true]),
            (v1::Filter { suffix: some(".html"), ..filter.clone() }, [true, false, true, false]),
            (v1::Filter { not_suffix: some(".html"), ..filter.clone() }, [false, true, false, true]),
            (v1::Filter { contains: some("/a"), ..filter.clone() }, [true, false, true, false]),
            (v1::Filter { not_contains: some("/a"), ..filter.clone() }, [false, true, false, true]),
            (v1::Filter { part: some("0/1"), ..filter.clone() }, [true; 4]),
        ] {
            let parsed = parse(&v1::Query { filters: vec![filter.clone()], ..wire() }).unwrap();
            assert_eq!(values.map(|value| parsed.filters[0].predicate.passes(value)), selected, "{filter:?}");
            assert_eq!(parsed.to_wire().filters, [filter]);
        }
        let two = v1::Filter { prefix: some("/a"), contains: some("b"), ..filter.clone() };
        assert!(error(|query| query.filters = vec![two]).message.contains("exactly one"));
        for part in ["", "1", "16/16", "-1/2", "0/0"] {
            let filter = v1::Filter { part: some(part), ..filter.clone() };
            assert!(error(|query| query.filters = vec![filter]).message.contains("0/16"), "{part}");
        }
    }

    #[test]
    fn an_unknown_name_gets_a_suggestion() {
        let list = |name: &str| vec![name.to_owned()];
        for (refusal, hint) in [
            (error(|query| query.group_by = list("devcie")), "did you mean device?"),
            (error(|query| query.group_by = list("URL")), "did you mean url?"),
            (error(|query| query.measures = list("visitor")), "did you mean visitors?"),
        ] {
            assert!(refusal.message.contains(hint), "{refusal}");
        }
        assert!(!error(|query| query.group_by = list("planet")).message.contains("mean"));
    }

    #[test]
    fn active_can_end_now_even_at_the_end_of_a_bucket() {
        let query = v1::Query { measures: vec!["active".to_owned()], ..wire() };
        let now = EventTime::parse_rfc3339("2015-05-17T10:05:00Z").unwrap();
        let parsed = Query::parse(&query, &Schema::default(), now).unwrap();
        assert_eq!(parsed.to, now);
        assert_eq!(Query::parse(&parsed.to_wire(), &Schema::default(), now), Ok(parsed));
    }

    #[test]
    fn named_offsets_keep_the_weekday_and_survive_a_round_trip() {
        for (name, days) in [("week", 7), ("month", 28), ("year", 364), ("1d", 1)] {
            let parsed = parse(&v1::Query { versus: name.to_owned(), ..wire() }).unwrap();
            assert_eq!(parsed.versus, Some(Duration::from_secs(days * 86_400)), "{name}");
            assert_eq!(parse(&parsed.to_wire()), Ok(parsed));
        }
    }

    #[test]
    fn an_error_names_the_field_and_the_valid_values() {
        let list = |values: &[&str]| values.iter().map(|&value| value.to_owned()).collect::<Vec<_>>();
        for (refusal, field, hint) in [
            (error(|query| query.site.clear()), "site", "* for all"),
            (error(|query| query.from = "last week".into()), "from", "RFC 3339"),
            (error(|query| query.to = "-2h".into()), "to", "not after"),
            (error(|query| query.to = "2200-01-01T00:00:00Z".into()), "to", "2106"),
            (error(|query| query.granularity = "2m".into()), "granularity", "5m, 1h, 1d, 1w, 1month or all"),
            (error(|query| query.measures = list(&["views", "likes"])), "measures[1]", "engaged_ms"),
            (error(|query| query.measures = list(&["load_ms"])), "measures[0]", ".p95"),
            (error(|query| query.measures = list(&["load_ms.p420"])), "measures[0]", ".p95"),
            (error(|query| query.measures = list(&["views.p50"])), "measures[0]", "give views"),
            (error(|query| query.group_by = list(&["url", "planet"])), "groupBy[1]", "country"),
            (error(|query| query.group_by = list(&["plan"])), "groupBy[0]", "more.NAME"),
            (error(|query| query.group_by = list(&["os", "more.os"])), "groupBy", "one name"),
            (error(|query| query.group_by = list(&["url", "url"])), "groupBy[1]", "already"),
            (error(|query| query.order_by = "visitors".into()), "orderBy", "give one of views"),
            (error(|query| query.limit = 10_001), "limit", "10000"),
            (error(|query| query.versus = "7y".into()), "versus", "7d"),
            (error(|query| query.versus = "fortnight".into()), "versus", "week, month or year"),
            (error(|query| query.measures = list(&["active.p95"])), "measures[0]", "give active"),
            (error(|query| query.measures = list(&["likes"])), "measures[0]", "active"),
            (
                error(|query| {
                    query.measures = list(&["active"]);
                    query.granularity = "5m".into();
                }),
                "granularity",
                "give all",
            ),
            (
                error(|query| {
                    query.measures = list(&["views", "active"]);
                    query.to = "-5m".into();
                }),
                "to",
                "leave `to` out",
            ),
            (error(|query| query.versus = "90s".into()), "versus", "5 minutes"),
            (error(|query| query.filters = vec![v1::Filter::default()]), "filters[0].dimension", "country"),
            (
                error(|query| {
                    query.filters = vec![v1::Filter { dimension: "device".into(), ..Default::default() }]
                }),
                "filters[0]",
                "exactly one",
            ),
        ] {
            assert_eq!(refusal.field, field);
            assert!(refusal.message.contains(hint), "{refusal}");
        }
    }
}
