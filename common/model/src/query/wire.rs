//! Queries on the wire.

mod filters;
#[cfg(test)]
mod tests;

pub use filters::kind_filter_name;

use super::{
    DEFAULT_LIMIT, Field, Filter, KIND, MAX_LIMIT, MAX_PART_LIMIT, Query, QueryColumn, QueryError,
    QueryMeasure, SiteSelection, UnknownName,
};
use crate::data::calendar::{ALL_SITES, Calendar, SiteCalendars};
use crate::data::excerpt::quoted;
use crate::data::schema::{Aggregate, KIND_FIELD, MORE_PREFIX, Schema, is_ad_hoc};
use crate::data::time::{BUCKET_SECONDS, EventTime, Granularity, parse_offset};
use crate::data::web::canonical;
use crate::query::corrections::Corrections;
use crate::query::measures::ParsedMeasures;
use crate::query::similar::did_you_mean;
use crate::query::{DateField, ListStage, MINUTE_STEPS, StoredUrls, limits, minutes, steps};
use filters::{filter_to_wire, parse_filters};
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
            sought_pages: Vec::new(),
            stage: ListStage::Direct,
            corrections: Corrections::default(),
            lacks_shards: false,
        })
    }

    /// Moves [`Query::as_of`] to `now`. Returns false if anything else would change: `wire` must then be parsed again.
    pub fn advance_to(&mut self, wire: &v1::Query, now: EventTime) -> bool {
        // The first moment of a bucket has no probe.
        let tick = |query: &Self| (query.last_tick(), query.last_tick() == query.as_of);
        let before = tick(self);
        self.as_of = now;
        tick(self) == before
            && parse_range(wire, &self.calendar, now).is_ok_and(|range| {
                steps::whole_steps(&self.calendar, self.granularity, range) == (self.from, self.to)
                    && self.minutes.as_ref().is_none_or(|known| *known == minutes::whole_minutes(range))
            })
    }

    /// Encodes the query with absolute times and explicit defaults. [`Query::as_of`] is sent separately.
    pub fn to_wire(&self) -> v1::Query {
        v1::Query {
            site: self.site.name().to_owned(),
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
            uncorrected: false,
            limit_per_site: 0,
        }
    }

    /// Encodes the query for nodes. They return one more row per time step, so that the coordinator detects that the answer is
    /// truncated. Nodes refuse more than the largest limit.
    pub fn to_node_wire(&self) -> v1::Query {
        v1::Query { limit: self.node_limit(self.limit), fill: None, ..self.to_wire() }
    }

    pub(super) fn node_limit(&self, limit: usize) -> u32 {
        (limit + 1).min(self.max_limit()) as u32
    }
}

/// Sets the calendar of the queried site, unless the query names another one.
#[must_use]
pub fn with_site_calendar(query: &v1::Query, calendars: &SiteCalendars) -> v1::Query {
    let sites = canonical::site_list(&query.site);
    let calendar = calendars.of(sites.as_deref().unwrap_or(ALL_SITES));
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
    if text == ALL_SITES {
        return Ok(SiteSelection::All);
    }
    let sites = canonical::site_list(text);
    let sites = sites.map_err(|problem| QueryError::new("site", format!("{problem}, or * for all")))?;
    Ok(if canonical::is_site_list(&sites) {
        SiteSelection::Several(sites)
    } else {
        SiteSelection::One(sites)
    })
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
    let Some(QueryColumn { name, .. }) = columns.iter().find(|column| column.aggregate == Aggregate::Active)
    else {
        return Ok(());
    };
    if granularity != Granularity::All {
        let message =
            format!("{name} covers the last five minutes and has no steps: give all, or ask without {name}");
        return Err(QueryError::new("granularity", message));
    }
    if to < now {
        let message = format!(
            "{name} covers the last five minutes, and {to} is before now: leave `to` out, or ask without {name}"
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

/// Parses a field of a query, which may be the kind, a derived date, or a dimension that the schema lacks.
fn parse_any_field(name: &str, schema: &Schema, field: String) -> Result<Field, QueryError> {
    if name == KIND && !schema.has_name(KIND) {
        return Ok(Field::Dimension(KIND_FIELD.to_owned()));
    }
    if let Some(derived) = DateField::parse(name, schema) {
        return Ok(Field::Date(derived));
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

/// Refuses `plan` beside `more.plan`, so that each dimension has one name in a query.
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
