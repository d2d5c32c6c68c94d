//! Saved views: the sites and filters that editors name, share by a link, or have mailed. A view of several sites is a group.
//!
//! A view has only the conditions that the dashboard can show. So its maker sees on the screen what a reader will get.

use super::Content;
use crate::data::calendar::ALL_SITES;
use crate::data::excerpt::quoted;
use crate::data::schema::{KIND_FIELD, Schema};
use crate::data::time::EventTime;
use crate::data::web::canonical::listed_sites;
use crate::data::web::visits::{READER_COHORT, VISIT_STORY};
use crate::query::condition::filter_by;
use crate::query::{Query, QueryError, kind_filter_name};
use prost::Message as _;
use tidemark_proto::v1;

/// Leaves the readers of a view room for filters of their own.
const MAX_FILTERS: usize = 8;
const MAX_FILTER_BYTES: usize = 4 << 10;
/// Room for about 200 names.
const MAX_SITE_LIST_BYTES: usize = 4 << 10;

/// Dimensions of a page, which select the credited story of a conversion.
const STORY_DIMENSIONS: [&str; 7] =
    ["title", "author", "section", "tag", "story_length", "story_age", "published_on"];
/// Dimensions of the link to one page. At a conversion, that link is from the checkout.
const ARRIVAL_DIMENSIONS: [&str; 7] =
    ["referrer", "referrer_url", "previous_url", "published_at", "link_place", "request", "status"];
/// Dimensions that would leave the visitors of a rate unfiltered, or tell the city of a buyer.
const ORDER_DIMENSIONS: [&str; 4] = ["currency", "more.currency", "link_url", "city"];

/// Returns the saved views of exactly these sites, oldest first. For `*` it returns all groups.
pub fn saved_views<'a>(
    version: &'a v1::OwnerSettings,
    sites: &str,
) -> impl Iterator<Item = (&'a v1::OwnerRecord, &'a v1::SavedView)> {
    version.records.iter().filter_map(move |record| {
        let Some(Content::View(view)) = &record.content else { return None };
        let is_asked = if sites == ALL_SITES {
            record.sites.len() > 1
        } else {
            record.sites.iter().eq(listed_sites(sites))
        };
        is_asked.then_some((record, view))
    })
}

/// Checks the list of sites of a view or a link.
///
/// # Errors
/// If it is too long.
pub fn check_sites(sites: &str) -> Result<(), QueryError> {
    if sites.len() > MAX_SITE_LIST_BYTES {
        let message = format!("has more than {} KiB of names: give fewer sites", MAX_SITE_LIST_BYTES >> 10);
        return Err(QueryError::new("site", message));
    }
    Ok(())
}

/// Returns the filters that select the conversions of a view. The dashboard has the same rule.
///
/// # Errors
/// The first filter that a link cannot apply to conversions, under the field `goals`.
pub fn conversion_filters(filters: &[v1::Filter]) -> Result<Vec<v1::Filter>, QueryError> {
    let mut converted = Vec::new();
    for filter in filters {
        let dimension = match filter.dimension.as_str() {
            "url" => VISIT_STORY.to_owned(),
            name @ ("source" | "campaign" | "channel") => format!("visit_{name}"),
            name if STORY_DIMENSIONS.contains(&name) => format!("{VISIT_STORY}.{name}"),
            name if ARRIVAL_DIMENSIONS.contains(&name) || ORDER_DIMENSIONS.contains(&name) => {
                let message =
                    format!("cannot have a filter on {}: remove it, or share no goals", quoted(name));
                return Err(QueryError::new("goals", message));
            }
            name => name.to_owned(),
        };
        converted.push(v1::Filter { dimension, ..filter.clone() });
    }
    Ok(converted)
}

/// Returns all filters of a shared link.
pub fn link_filters(link: &v1::SharedLink) -> Vec<v1::Filter> {
    let named = (!link.dimension.is_empty()).then(|| filter_by(&link.dimension, [&link.value]));
    named.into_iter().chain(link.filters.iter().cloned()).collect()
}

/// Returns the part of a view that one author has written.
pub fn for_author(view: &v1::SavedView, author: &str) -> v1::SavedView {
    let name = if view.name.is_empty() { author.to_owned() } else { format!("{} · {author}", view.name) };
    let filters = view.filters.iter().cloned().chain([filter_by("author", [author])]).collect();
    v1::SavedView { name, filters, timezone: view.timezone.clone() }
}

/// Returns a filter as the address of the dashboard has it: a condition like `country!`, and its values.
pub fn condition(filter: &v1::Filter) -> (String, &[String]) {
    let (sign, values) = match &filter.contains_any_case {
        Some(text) => ("*", std::slice::from_ref(text)),
        None if filter.r#in.is_empty() => ("!", filter.not_in.as_slice()),
        None => ("", filter.r#in.as_slice()),
    };
    (format!("{}{sign}", filter.dimension), values)
}

/// Checks the filters of a view or a link.
///
/// # Errors
/// The first filter that a view cannot have, under the field `filters`.
pub fn check_filters(filters: &[v1::Filter], schema: &Schema, now: EventTime) -> Result<(), QueryError> {
    let refuse = |message: String| Err(QueryError::new("filters", message));
    if filters.len() > MAX_FILTERS {
        return refuse(format!("are too many: give at most {MAX_FILTERS}"));
    }
    if filters.iter().map(v1::Filter::encoded_len).sum::<usize>() > MAX_FILTER_BYTES {
        return refuse(format!("have more than {} KiB: give fewer values", MAX_FILTER_BYTES >> 10));
    }
    for (at, filter) in filters.iter().enumerate() {
        let name = quoted(&filter.dimension);
        if !is_dimension(&filter.dimension, schema, now) {
            return refuse(format!(
                "have {name}, which is not a dimension of pages or readers: remove that filter"
            ));
        }
        if filter.dimension == READER_COHORT && !schema.is_own_default(READER_COHORT) {
            return refuse(format!("have {name}, which can single out a person: remove that filter"));
        }
        if !has_one_plain_condition(filter) {
            return refuse(format!(
                "have a condition on {name} that is not supported here: give one of in, notIn and containsAnyCase"
            ));
        }
        let is_same = |earlier: &v1::Filter| condition(earlier).0 == condition(filter).0;
        if filter.contains_any_case.is_none() && filters[..at].iter().any(is_same) {
            return refuse(format!("have two lists for {name}: give one"));
        }
    }
    Query::parse(&with_filters(filters), schema, now).map(drop)
}

/// Excludes the kind, because reports select kinds by their measures.
fn is_dimension(name: &str, schema: &Schema, now: EventTime) -> bool {
    !["site", KIND_FIELD, kind_filter_name(schema)].contains(&name)
        && Query::parse(&with_filters(&[filter_by(name, [""])]), schema, now).is_ok()
}

fn has_one_plain_condition(filter: &v1::Filter) -> bool {
    let plain = v1::Filter {
        dimension: filter.dimension.clone(),
        r#in: filter.r#in.clone(),
        not_in: filter.not_in.clone(),
        contains_any_case: filter.contains_any_case.clone(),
        ..v1::Filter::default()
    };
    let conditions = [!plain.r#in.is_empty(), !plain.not_in.is_empty(), plain.contains_any_case.is_some()];
    plain == *filter && conditions.into_iter().filter(|&is_set| is_set).count() == 1
}

fn with_filters(filters: &[v1::Filter]) -> v1::Query {
    v1::Query { site: "example.com".to_owned(), filters: filters.to_vec(), ..v1::Query::default() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::condition::parse_query_filter;

    fn check(conditions: &[&str]) -> Result<(), String> {
        let filters = Vec::from_iter(conditions.iter().map(|text| parse_query_filter(text).unwrap()));
        let now = EventTime::from_unix_ms(1_700_000_000_000);
        check_filters(&filters, &Schema::default(), now).map_err(|error| error.to_string())
    }

    #[test]
    fn a_view_has_lists_of_pages_and_readers() {
        assert_eq!(check(&["tag=a,b", "tag!=c", "url=/", "more.plan=gold"]), Ok(()));
        for (conditions, cause) in [
            (&["kind=purchase"][..], "is not a dimension of pages"),
            (&["site=other.example"], "is not a dimension of pages"),
            (&["url.author=Ann"], "is not a dimension of pages"),
            (&["goal=Sales"], "is not a dimension of pages"),
            (&["reader_cohort=2026-11-30 email"], "single out a person"),
            (&["url^=/sport"], "is not supported"),
            (&["tag=a", "tag=b"], "two lists"),
        ] {
            let message = check(conditions).unwrap_err();
            assert!(message.contains(cause), "{conditions:?}: {message}");
        }
    }

    #[test]
    fn one_past_a_limit_is_refused() {
        let conditions = Vec::from_iter((0..=MAX_FILTERS).map(|at| format!("more.name{at}=a")));
        let conditions = Vec::from_iter(conditions.iter().map(String::as_str));
        assert_eq!(check(&conditions[1..]), Ok(()));
        assert!(check(&conditions).unwrap_err().contains("at most 8"));
        // The name takes 5 bytes, and each value 2 more than its text.
        let tags =
            |last: usize| format!("tag={}{}", format!("{},", "a".repeat(98)).repeat(40), "b".repeat(last));
        assert_eq!(check(&[&tags(89)]), Ok(()));
        assert!(check(&[&tags(90)]).unwrap_err().contains("4 KiB"));
        let sites = |bytes: usize| check_sites(&"a".repeat(bytes)).is_ok();
        assert!(sites(MAX_SITE_LIST_BYTES) && !sites(MAX_SITE_LIST_BYTES + 1));
    }
}
