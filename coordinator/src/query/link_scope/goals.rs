//! The conversions that a link shows, if its maker shares them.
//!
//! Invariant: no name of an order's own page leaves the server. Only the story that gets its credit has a row.

use super::{event_field, not_shared, viewed};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::web::visits::VISIT_STORY;
use tidemark_model::owner::view::conversion_filters;
use tidemark_model::query::QueryError;
use tidemark_model::query::stories::goal::{GoalMeasure, is_goal_filter};
use tidemark_proto::v1;

/// A city beside an amount would name a buyer.
const DIMENSIONS: &[&str] = &[
    "browser",
    "country",
    "currency",
    "device",
    "loyalty",
    "os",
    "reader",
    "subdivision",
    "visit_campaign",
    "visit_channel",
    "visit_source",
    VISIT_STORY,
    "visitor_type",
];

/// Returns a query about a goal with the filters of its link. Idempotent.
pub(super) fn restrict(
    mut query: v1::Query,
    scope: &[v1::Filter],
    schema: &Schema,
) -> Result<v1::Query, QueryError> {
    let imposed = conversion_filters(scope)?;
    query.filters.retain(|filter| !imposed.contains(filter));
    let groups = query.group_by.iter().map(|name| ("groupBy", name));
    let own_filters = query.filters.iter().filter(|filter| !is_goal_filter(filter, schema));
    for (field, name) in groups.chain(own_filters.map(|filter| ("filters", &filter.dimension))) {
        if !shows_field(name, schema) {
            return Err(not_shared(field, name));
        }
    }
    if let Some(name) = query.measures.iter().find(|name| GoalMeasure::parse(name, schema).is_none()) {
        return Err(not_shared("measures", name));
    }
    query.filters.extend(imposed);
    Ok(query)
}

/// Lets only views count as visits of a story. Otherwise a search would spell out the address of an order or a draft.
pub(crate) fn restrict_visitors(query: &mut v1::Query, schema: &Schema) {
    if query.filters.iter().any(|filter| filter.dimension == "url") {
        query.filters.extend(viewed::filters(&v1::Query::default(), schema));
    }
}

pub(super) fn shows_field(name: &str, schema: &Schema) -> bool {
    let name = event_field(name);
    name == "site" || (DIMENSIONS.contains(&name) && schema.dimension_index(name).is_some())
}
