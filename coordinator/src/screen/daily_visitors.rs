//! The fact that an answer adds up the visitors of several days.
//!
//! Edges mark each view whose visitor has a daily hash. One such view before today means that some people may count more than once.

use super::{Asker, is_lasting};
use std::time::Duration;
use tidemark_model::data::schema::{Aggregate, Schema};
use tidemark_model::data::time::{BucketStart, Granularity};
use tidemark_model::query::Query;
use tidemark_proto::v1;
use v1::value::Kind;

const DAILY_VIEWS: &str = "daily_views";
const DAY: Duration = Duration::from_hours(24);

/// Returns the value of the fact for a query. `facts` are the other facts of its answer. Returns `None` if the nodes cannot tell now.
pub(super) async fn are_added_up(asker: &Asker, query: &Query, facts: &v1::Facts) -> Option<bool> {
    let Some(marked) = marked_views(query, asker.schema()) else { return Some(false) };
    // A second query would wait for the same node again.
    if facts.missing.iter().any(|gap| gap.cause() == v1::Cause::TimedOut) {
        return None;
    }
    // The filters of a link would need single events, and the result says nothing about any reader.
    let answer = Box::pin(asker.unrepeated().unscoped().ask(&marked)).await.ok()?;
    let views = answer.rows.first().and_then(|row| row.values.first()?.kind.as_ref());
    let has_views = matches!(views, Some(Kind::Integer(1..)));
    (has_views || answer.facts.as_ref().is_some_and(is_lasting)).then_some(has_views)
}

/// Returns the query for the marked views of whole days before today, so that all readers share its answer.
/// Returns `None` if no row has the visitors of several days.
fn marked_views(query: &Query, schema: &Schema) -> Option<v1::Query> {
    let has_long_steps =
        matches!(query.granularity, Granularity::Week | Granularity::Month | Granularity::All);
    let has_visitors = query.columns.iter().any(|column| column.aggregate == Aggregate::Unique);
    if !has_long_steps || !has_visitors || query.to.since(query.from) < DAY {
        return None;
    }
    let first = BucketStart::containing(query.from);
    let midnight = query.calendar.step_end(Granularity::Day, first);
    let today = query.calendar.step_start(Granularity::Day, BucketStart::containing(query.as_of)).time();
    let has_several_days = midnight < query.to && midnight <= today;
    (has_several_days && schema.measure(DAILY_VIEWS).is_some()).then(|| v1::Query {
        site: query.site.name().to_owned(),
        from: query.calendar.step_start(Granularity::Day, first).time().to_string(),
        to: query.to.min(today).to_string(),
        measures: vec![DAILY_VIEWS.to_owned()],
        ..v1::Query::default()
    })
}
