//! Selects the rows of a site that a scan adds up.
//!
//! Each step leaves fewer rows, and the next one reads only these. So the groups and measures of a goal cost by its own events:
//!
//! ```text
//! all rows ─> totals, rare kinds or listed URLs ─> time ─> each filter of a dimension ─> groups ─> measures
//!             candidates                           passing
//! ```

use super::part::{Part, Period};
use super::urls::wanted_urls;
use crate::data::allowance::Allowance;
use crate::data::blocks::hot_keys::url_of;
use crate::data::frames::active::first_interval;
use crate::data::frames::frame::SiteRows;
use crate::data::schema::REVENUE;
use crate::data::schema::{DimensionSource, KIND_FIELD};
use crate::data::web::visits::is_mark;
use crate::query::Filter;
use crate::query::corrections::{AMOUNT_FIELD, HiddenEvents};
use crate::query::partial::Partial;
use crate::query::{Field, Predicate, Query};
use std::borrow::Cow;

/// Returns the fewest rows that have the answer, as far as the frame can tell without a look at each. They pass the filters of URLs.
pub(super) fn candidates<'s, 'a>(
    part: &Part<'_>,
    site: &'s SiteRows<'a>,
    query: &Query,
    out: Option<&Partial>,
    allowance: &Allowance,
) -> Cow<'s, SiteRows<'a>> {
    if query.corrections.hidden_at(site.name, part.frame.start().time()).any(HiddenEvents::are_all) {
        return Cow::Owned(site.pick(&[]));
    }
    let fewer = match wanted_urls(site, query, out, allowance) {
        Some(urls) => (urls.len() < site.urls().len()).then(|| site.of_urls(&urls)),
        None if site.has_totals() => totals(part, site, query).or_else(|| rare_events(site, query)),
        None => None,
    };
    fewer.map_or(Cow::Borrowed(site), Cow::Owned)
}

fn totals<'a>(part: &Part<'_>, site: &SiteRows<'a>, query: &Query) -> Option<SiteRows<'a>> {
    let mut dimensions = 0;
    let fields = query.filters.iter().map(|filter| &filter.field).chain(&query.group_by);
    for field in fields.filter(|&field| *field != Field::Site) {
        let DimensionSource::Column(at) = site.frame.schema.dimension_source(field.dimension()?) else {
            return None;
        };
        dimensions |= 1 << at;
    }
    site.totals_by(dimensions, query.definitions()).filter(|_| part.has_all_events(site, query))
}

fn rare_events<'a>(site: &SiteRows<'a>, query: &Query) -> Option<SiteRows<'a>> {
    let is_kind = |name| matches!(site.frame.schema.dimension_source(name), DimensionSource::Kind);
    let mut on_kind = query.filters.iter().filter(|filter| filter.field.dimension().is_some_and(is_kind));
    on_kind.find_map(|filter| site.rare_events(|kind| filter.predicate.passes_on(site.name, kind)))
}

/// Returns the rows that are in the part's time, and pass the filters of dimensions. Visitors who are no longer active add no row to the answer.
pub(super) fn passing<'s, 'a>(
    part: &Part<'_>,
    mut rows: Cow<'s, SiteRows<'a>>,
    query: &Query,
    allowance: &Allowance,
) -> Cow<'s, SiteRows<'a>> {
    let in_time = match (part.period, part.minute) {
        (Period::Active, _) => Some(rows.active(first_interval(part.frame.start(), query.as_of))),
        (_, minute) => minute.map(|minute| rows.in_minute(minute)),
    };
    if let Some(in_time) = in_time {
        SiteRows::retain(&mut rows, &in_time, |is_in_time| is_in_time);
    }
    let site = rows.name;
    for filter in &query.filters {
        let Some(name) = filter.field.dimension() else { continue };
        if let Field::Date(field) = filter.field {
            let day = part.day(query);
            retain_values(&mut rows, name, &|published_at| {
                field.passes(&filter.predicate, &field.value(published_at, day, &query.calendar.timezone))
            });
        } else if retain_listed(&mut rows, name, &filter.predicate).is_none() {
            retain_values(&mut rows, name, &|value| {
                !allowance.is_stopped() && filter.predicate.passes_on(site, value)
            });
        }
    }
    if query.group_by.iter().any(|field| field.dimension() == Some(KIND_FIELD)) {
        retain_values(&mut rows, KIND_FIELD, &|kind| has_row(kind, query));
    }
    without_hidden(part, rows, query)
}

pub(super) fn without_hidden<'s, 'a>(
    part: &Part<'_>,
    mut rows: Cow<'s, SiteRows<'a>>,
    query: &Query,
) -> Cow<'s, SiteRows<'a>> {
    for hidden in query.corrections.hidden_at(rows.name, part.frame.start().time()) {
        let matching = find_hidden(&rows, hidden);
        if matching.has_rows() {
            rows = Cow::Owned(rows.without(&matching));
        }
    }
    rows
}

fn find_hidden<'s, 'a>(rows: &'s SiteRows<'a>, hidden: &HiddenEvents) -> Cow<'s, SiteRows<'a>> {
    let mut matching = Cow::Borrowed(rows);
    for Filter { field, predicate } in &hidden.filters {
        if let Some(name) = field.dimension() {
            retain_values(&mut matching, name, &|value| predicate.passes_on(rows.name, value));
        } else {
            let ids = matching.url_ids();
            SiteRows::retain(&mut matching, &ids, |id| {
                predicate.passes_on(rows.name, url_of(rows.urls().get(id)))
            });
        }
    }
    match hidden.amount {
        Some(amount) if rows.has_events() => {
            let amounts = matching.values(REVENUE);
            SiteRows::retain(&mut matching, &amounts, |other| other == amount);
        }
        Some(amount) => retain_values(&mut matching, AMOUNT_FIELD, &|other| other.parse() == Ok(amount)),
        None => {}
    }
    matching
}

/// Looks up the value of a filter, instead of testing each text. Returns `None` unless it lists just one.
fn retain_listed(rows: &mut Cow<'_, SiteRows<'_>>, dimension: &str, predicate: &Predicate) -> Option<()> {
    let (Predicate::In(values) | Predicate::NotIn(values)) = predicate else { return None };
    let value = values.first().filter(|_| values.len() == 1)?;
    let source = rows.frame.schema.dimension_source(dimension);
    let is_wanted = matches!(predicate, Predicate::In(_));
    if let Some(listed) = rows.frame.texts(source)?.find(value) {
        let ids = rows.ids(source);
        SiteRows::retain(rows, &ids, |id| (id == listed) == is_wanted);
    } else if is_wanted {
        *rows = Cow::Owned(rows.pick(&[]));
    }
    Some(())
}

fn retain_values(rows: &mut Cow<'_, SiteRows<'_>>, dimension: &str, passes: &dyn Fn(&str) -> bool) {
    let frame = rows.frame;
    let source = frame.schema.dimension_source(dimension);
    let by_id: Vec<bool> = match frame.texts(source) {
        // The texts are those of all sites, so a few rows are cheaper to test.
        Some(texts) if rows.len() < texts.len() => {
            let ids = rows.ids(source);
            return SiteRows::retain(rows, &ids, |id| passes(texts.get(id)));
        }
        Some(texts) => texts.iter().map(passes).collect(),
        None => vec![passes("")],
    };
    if !by_id.contains(&true) {
        *rows = Cow::Owned(rows.pick(&[]));
    } else if by_id.contains(&false) {
        let ids = rows.ids(source);
        SiteRows::retain(rows, &ids, |id| by_id[id as usize]);
    }
}

/// Marks of visits are bookkeeping, and have rows only if a measure names them.
fn has_row(kind: &str, query: &Query) -> bool {
    !is_mark(kind)
        || query.definitions.iter().any(|measure| measure.event_kind.is_some() && measure.counts(kind))
}
