//! Hides an order with the amounts that came later, and tells the owner what else that does.
//!
//! Old days keep no ids, so each event is selected by its values and its five minutes. Equal orders are hidden together, and the reply counts them.
//! No order ever loses only its amount.

use super::{
    StoredOrder, answer_hiding, count, count_hidden, counting, hidden_so_far, in_period, unreadable,
    without_and_with,
};
use crate::admission::Reader;
use crate::api::http::AppState;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;
use tidemark_model::data::blocks::order::stored::{AmountKeys, amount_kinds, refund_kinds};
use tidemark_model::data::events::event::MAX_AHEAD;
use tidemark_model::data::events::refund::{is_amount, is_refund};
use tidemark_model::data::schema::REVENUE;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::owner::correction::hide_event;
use tidemark_model::query::condition::filter_by;
use tidemark_model::query::{KIND, MAX_LIMIT, kind_filter_name};
use tidemark_proto::v1::{self, Cause, value::Kind};
use tidemark_server::access::Caller;
use tidemark_server::http_error::ApiError;

/// Longest time by which an amount is dated before its order. Webhooks are repeated for three days, and keep their first time.
const AMOUNT_LEAD: Duration = Duration::from_hours(7 * 24);
/// Replies that one search reads.
const MAX_PAGES: usize = 20;
/// Equal orders of one correction, and their amounts.
const MAX_EVENTS: usize = 100;
const CURRENCY: &str = "currency";
const REMEDY: &str = "send a refund for it, or leave a filter out";

/// Events of a site that the caller owns.
struct SiteEvents<'a> {
    app: &'a AppState,
    caller: &'a Caller,
    site: &'a str,
}

/// Returns the events to hide, the order first, and the fields of the reply.
pub(super) async fn hide(
    app: &AppState,
    caller: &Caller,
    site: &str,
    order: StoredOrder,
) -> Result<(Vec<v1::HiddenEvents>, Value), ApiError> {
    debug_assert!(caller.sees_events(Some(site)));
    let events = SiteEvents { app, caller, site };
    let time = EventTime::parse_rfc3339(&order.time)
        .map_err(|error| ApiError::invalid_field("order.time", error))?;
    let mut named = events
        .search(time..time.plus(Duration::from_millis(1)), Vec::new(), |stored| stored.id == order.id)
        .await?;
    let Some(event) = named.pop().and_then(|stored| stored.event) else {
        return Err(ApiError::invalid_field(
            "order",
            "was not found: give the id and the time that /v1/events lists for it",
        ));
    };
    let kind = String::from_utf8_lossy(&event.kind).into_owned();
    if is_amount(&kind) {
        let message = "is only an amount that came later: leave out the order itself, which is an earlier event of the list";
        return Err(ApiError::invalid_field("order", message));
    }
    let bucket = BucketStart::containing(time);
    let mut hidden = vec![hide_event(site, &event, &app.schema)];
    let is_equal = |other: &v1::StoredEvent| events.select(other).as_ref() == hidden.first();
    let orders =
        events.search(bucket.time()..bucket.end(), vec![filter_by(KIND, [kind.as_str()])], is_equal).await?;

    let amounts = events.later_amounts(&orders, &kind, time).await?;
    for selection in amounts.iter().filter_map(|amount| events.select(amount)) {
        if !hidden.contains(&selection) {
            hidden.push(selection);
        }
    }
    if !amounts.is_empty()
        && count_hidden(app, caller, &hidden[1..], Vec::new()).await? > amounts.len() as u64
    {
        let message = format!(
            "got its amount together with another order, which would lose its equal amount too: {REMEDY}"
        );
        return Err(ApiError::invalid_field("order", message));
    }

    let revenue = events.revenue(&hidden, &kind).await?;
    let since = bucket.time()..app.queries.now().max(bucket.end());
    let refunds = if is_refund(&kind) {
        0
    } else {
        events.count_kinds(&since, refund_kinds(&kind), hidden_so_far(app, site)).await?
    };
    Ok((
        hidden,
        json!({ "revenue": revenue, "equalOrders": orders.len().saturating_sub(1), "laterRefunds": refunds }),
    ))
}

impl SiteEvents<'_> {
    fn select(&self, stored: &v1::StoredEvent) -> Option<v1::HiddenEvents> {
        stored.event.as_ref().map(|event| hide_event(self.site, event, &self.app.schema))
    }

    async fn later_amounts(
        &self,
        orders: &[v1::StoredEvent],
        kind: &str,
        time: EventTime,
    ) -> Result<Vec<v1::StoredEvent>, ApiError> {
        let all_keys = Vec::from_iter(orders.iter().filter_map(|order| AmountKeys::new(order.order_key)));
        let kinds = Vec::from(amount_kinds(kind));
        // An amount can follow for as long as the order is kept, and its sender's clock may be ahead.
        let times = time.minus(AMOUNT_LEAD)..self.app.queries.now().max(time).plus(MAX_AHEAD);
        // Most sites have none, and a count costs far less than a search.
        if all_keys.is_empty() || self.count_kinds(&times, kinds.clone(), Vec::new()).await? == 0 {
            return Ok(Vec::new());
        }
        let mut amounts = self
            .search(times, vec![filter_by(KIND, kinds)], |stored| {
                all_keys.iter().any(|keys| keys.includes(stored))
            })
            .await?;
        for keys in all_keys {
            keys.drop_foreign(&mut amounts);
        }
        Ok(amounts)
    }

    /// Returns all wanted events that are still kept, or an error.
    async fn search(
        &self,
        times: Range<EventTime>,
        filters: Vec<v1::Filter>,
        is_wanted: impl Fn(&v1::StoredEvent) -> bool,
    ) -> Result<Vec<v1::StoredEvent>, ApiError> {
        let queries = &self.app.queries;
        let mut request = v1::EventsRequest {
            site: self.site.to_owned(),
            from: times.start.to_string(),
            to: times.end.to_string(),
            filters,
            limit: MAX_LIMIT as u32,
            ..v1::EventsRequest::default()
        };
        let mut wanted = Vec::new();
        for _ in 0..MAX_PAGES {
            let page =
                queries.find_events(&queries.check_search(&request, &Caller::Member)?, None).await?.value;
            if page.missing.iter().any(|gap| gap.cause() != Cause::NotKept) {
                return Err(unreadable());
            }
            wanted.extend(page.events.into_iter().filter(&is_wanted));
            if wanted.len() > MAX_EVENTS {
                break;
            }
            if page.next.is_empty() {
                return Ok(wanted);
            }
            request.before = page.next;
        }
        Err(ApiError::invalid_field("order", format!("is among too many similar events: {REMEDY}")))
    }

    async fn count_kinds(
        &self,
        times: &Range<EventTime>,
        kinds: Vec<String>,
        hidden: Vec<v1::HiddenEvents>,
    ) -> Result<u64, ApiError> {
        let filters = vec![filter_by(kind_filter_name(&self.app.schema), kinds)];
        let query = in_period(self.site, times, v1::Query { filters, ..counting() });
        let job = self.app.queries.admit_for(&Reader::new(self.site, self.caller))?;
        Ok(answer_hiding(self.app, &job, &query, hidden).await?.rows.first().map_or(0, count))
    }

    /// Returns the cents of each currency by which the revenue falls.
    async fn revenue(&self, hidden: &[v1::HiddenEvents], kind: &str) -> Result<Value, ApiError> {
        let Self { app, caller, site } = *self;
        if !app.schema.reads_value(REVENUE) {
            return Ok(json!([]));
        }
        let mut kinds = BTreeSet::from(amount_kinds(kind));
        kinds.insert(kind.to_owned());
        let mut by_currency: BTreeMap<String, i64> = BTreeMap::new();
        for kind in kinds {
            let signs = if is_refund(&kind) { [-1, 1] } else { [1, -1] };
            let query = v1::Query {
                measures: vec![format!("sum({REVENUE})")],
                group_by: Vec::from_iter(app.schema.dimension_index(CURRENCY).map(|_| CURRENCY.to_owned())),
                filters: vec![filter_by(kind_filter_name(&app.schema), [kind])],
                limit: MAX_LIMIT as u32,
                ..v1::Query::default()
            };
            let answers = without_and_with(app, caller, hidden, hidden_so_far(app, site), query).await?;
            for (answer, sign) in answers.iter().zip(signs) {
                for row in &answer.rows {
                    // Only the difference must fit.
                    let cents = by_currency.entry(currency(row).to_owned()).or_default();
                    *cents = cents.wrapping_add(count(row).cast_signed().wrapping_mul(sign));
                }
            }
        }
        by_currency.retain(|_, cents| *cents != 0);
        Ok(by_currency
            .iter()
            .map(|(currency, cents)| json!({ "currency": currency, "cents": cents }))
            .collect())
    }
}

fn currency(row: &v1::Row) -> &str {
    if let Some(v1::Value { kind: Some(Kind::Text(code)) }) = row.values.first() { code } else { "" }
}
