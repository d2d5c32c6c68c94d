//! Description of the schema for clients.

use crate::query::link_scope::LinkScope;
use serde::Serialize;
use tidemark_model::data::schema::{Aggregate, Schema};
use tidemark_model::query::derived::DerivedMeasure;
use tidemark_model::query::stories::counts::PageCount;
use tidemark_model::query::stories::fields::fact_fields;
use tidemark_model::query::stories::goal::GoalMeasure;
use tidemark_proto::v1;
use tidemark_server::access::Caller;

/// Describes the part of the schema that the caller may query.
pub(crate) fn describe_for(schema: &Schema, caller: &Caller) -> v1::Description {
    let mut description = describe(schema);
    if let Some(scope) = LinkScope::for_caller(caller) {
        scope.redact_description(&mut description, caller, schema);
    }
    description
}

/// Describes the schema, the measures derived from it, and the names that need no setting.
fn describe(schema: &Schema) -> v1::Description {
    let measures = schema.measures().iter().map(|measure| (measure.name.as_str(), kind(&measure.aggregate)));
    let derived = DerivedMeasure::all_of(schema)
        .map(|derived| (derived.name, if derived.is_ratio() { "ratio" } else { "difference" }));
    let active = schema.active_measures().iter().map(|&name| (name, kind(&Aggregate::Active)));
    let measures = measures.chain(derived).chain(active);
    v1::Description {
        dimensions: schema.dimensions().to_vec(),
        measures: measures.map(|(name, kind)| describe_measure(name, kind)).collect(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        page_facts: fact_fields(schema),
        page_measures: PageCount::ALL.map(|count| describe_measure(count.name(), "pages")).into(),
        goal_measures: GoalMeasure::ALL
            .map(|measure| describe_measure(&measure.name_in(schema), goal_kind(measure)))
            .into(),
    }
}

fn describe_measure(name: &str, kind: &str) -> v1::MeasureDescription {
    v1::MeasureDescription { name: name.to_owned(), kind: kind.to_owned() }
}

fn goal_kind(measure: GoalMeasure) -> &'static str {
    match measure {
        GoalMeasure::Conversions => "count",
        GoalMeasure::Converting | GoalMeasure::Reached => "unique",
        GoalMeasure::Rate => "ratio",
        GoalMeasure::Revenue => "sum",
    }
}

fn kind(aggregate: &Aggregate) -> &'static str {
    match aggregate {
        Aggregate::Count => "count",
        Aggregate::Sum(_) => "sum",
        Aggregate::Unique => "unique",
        Aggregate::Distribution(_) => "distribution",
        Aggregate::Active => "active",
        Aggregate::Moments(_) => "moments",
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct DescriptionJson {
    dimensions: Vec<String>,
    measures: Vec<MeasureJson>,
    version: String,
    page_facts: Vec<String>,
    page_measures: Vec<MeasureJson>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    goal_measures: Vec<MeasureJson>,
}

#[derive(Serialize)]
struct MeasureJson {
    name: String,
    kind: String,
}

impl From<v1::Description> for DescriptionJson {
    fn from(description: v1::Description) -> Self {
        Self {
            dimensions: description.dimensions,
            measures: measures_json(description.measures),
            version: description.version,
            page_facts: description.page_facts,
            page_measures: measures_json(description.page_measures),
            goal_measures: measures_json(description.goal_measures),
        }
    }
}

fn measures_json(measures: Vec<v1::MeasureDescription>) -> Vec<MeasureJson> {
    measures.into_iter().map(|v1::MeasureDescription { name, kind }| MeasureJson { name, kind }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_measure_has_its_kind_and_active_is_always_included() {
        let description = describe(&Schema::default());
        let kinds: Vec<(&str, &str)> =
            description.measures.iter().map(|measure| (&*measure.name, &*measure.kind)).collect();
        let expected = [
            ("views", "count"),
            ("visitors", "unique"),
            ("engaged_ms", "sum"),
            ("shares", "count"),
            ("bytes", "sum"),
            ("load_ms", "distribution"),
            ("requests", "count"),
            ("visits", "sum"),
            ("visit_views", "sum"),
            ("visit_ms", "sum"),
            ("continued_visits", "count"),
            ("continued_views", "count"),
            ("link_clicks", "count"),
            ("revenue_cents", "sum"),
            ("depth_gains", "sum"),
            ("depth_views", "sum"),
            ("imported_views", "sum"),
            ("imported_visitors", "sum"),
            ("daily_views", "sum"),
            ("weekly_readers", "sum"),
            ("monthly_readers", "sum"),
            ("bounces", "difference"),
            ("bounce_rate", "ratio"),
            ("exits", "difference"),
            ("exit_rate", "ratio"),
            ("views_per_visit", "ratio"),
            ("visit_duration_ms", "ratio"),
            ("read_depth", "ratio"),
            ("active", "active"),
            ("reading", "active"),
        ];
        assert_eq!(kinds, expected);
        assert!(description.dimensions.contains(&"country".to_owned()));
        assert!(!description.version.is_empty());
    }
}
