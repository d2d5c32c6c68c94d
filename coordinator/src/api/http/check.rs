//! `GET /v1/check`: the report on a site. `GET /v1/check/follow`: the same as server-sent events named `report`, whenever events arrive.

use super::app_state::AppState;
use super::params::{Pairs, set_once};
use super::watch::{event_stream, last_event};
use crate::admission::Reader;
use crate::check::{CheckRequest, DEFAULT_PERIOD, Report, reports};
use axum::body::Body;
use axum::extract::State;
use axum::http::header::CACHE_CONTROL;
use axum::http::{HeaderMap, Uri};
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::time::{EventTime, parse_offset};
use tidemark_model::data::web::canonical;
use tidemark_server::access::Caller;
use tidemark_server::access::token::Scope;
use tidemark_server::http_error::ApiError;
use tidemark_server::net::listener::RequestConnection;
use tidemark_server::work::budget::{Budget, Reservation};
use tonic::Code;

/// Checks at a time. The share of a site is 32. Each holds a sample of events in memory.
const MAX_CHECKS: u64 = 42;
const BUSY_RETRY: Duration = Duration::from_secs(5);
const MAX_PERIOD: Duration = Duration::from_secs(24 * 3600);

type Shared = (Arc<AppState>, Budget);

pub(super) fn state(app: &Arc<AppState>) -> Shared {
    (Arc::clone(app), Budget::new(MAX_CHECKS))
}

pub(super) async fn get(
    State((app, permits)): State<Shared>,
    Extension(caller): Extension<Caller>,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let request = parse(Pairs::of(&uri)?, &headers, app.queries.now())?;
    let _permit = admit(&permits, &request.site, &caller)?;
    let (report, _) = reports(app.check_sources(), request, caller, None).await?;
    Ok(([(CACHE_CONTROL, "no-store")], Json(report)).into_response())
}

pub(super) async fn follow(
    State((app, permits)): State<Shared>,
    Extension(caller): Extension<Caller>,
    connection: Option<Extension<RequestConnection>>,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let request = parse(Pairs::of(&uri)?, &headers, app.queries.now())?;
    let permit = admit(&permits, &request.site, &caller)?;
    let connection = connection.map(|Extension(connection)| connection);
    let (first, later) = reports(app.check_sources(), request, caller, connection.as_ref()).await?;
    let later = stream::unfold(Some((later, permit)), |open| async move {
        let (mut later, permit) = open?;
        Some(match later.next().await? {
            Ok(report) => (event(&report), Some((later, permit))),
            Err(error) => (last_event(&error), None),
        })
    });
    let events = stream::iter([event(&first)]).chain(later);
    Ok(event_stream(Body::from_stream(events.map(Ok::<Bytes, Infallible>))))
}

fn event(report: &Report) -> Bytes {
    // A report has only texts as keys, so serialization cannot fail.
    format!("event: report\ndata: {}\n\n", serde_json::to_string(report).unwrap_or_default()).into()
}

fn admit(permits: &Budget, site: &str, caller: &Caller) -> Result<Reservation, ApiError> {
    // A caller without the permission is refused later, and must not use the site's share until then.
    let reader = if caller.may(Scope::Events, site).is_ok() {
        Reader::new(site, caller)
    } else {
        Reader::without_site(caller)
    };
    permits.reserve(reader.owner(), 1).map_err(|_| {
        let message = format!("{} checks are running: close one, or retry in a moment", permits.used());
        ApiError::of(Code::ResourceExhausted, message, Some(BUSY_RETRY))
    })
}

fn parse(pairs: Pairs, headers: &HeaderMap, now: EventTime) -> Result<CheckRequest, ApiError> {
    let mut site = String::new();
    let mut url = String::new();
    let mut since = String::new();
    for (name, value) in pairs {
        match name.as_str() {
            "site" => set_once(&mut site, name, value)?,
            "url" => set_once(&mut url, name, value)?,
            "since" => set_once(&mut since, name, value)?,
            _ => return Err(ApiError::invalid_field(name, "is not a parameter: give site, url and since")),
        }
    }
    let site = canonical::site(&site).map_err(|_| {
        ApiError::invalid_field("site", "is not one site: give a host name, like example.com")
    })?;
    let since = if since.is_empty() {
        now.minus(DEFAULT_PERIOD)
    } else {
        let time = parse_offset(&since).map(|ago| now.minus(ago)).or_else(|_| EventTime::parse(&since, now));
        time.map_err(|error| ApiError::invalid_field("since", error))?
    };
    if since < now.minus(MAX_PERIOD) {
        return Err(ApiError::invalid_field("since", "is over a day ago: give at most 24h"));
    }
    let asks = |name: &str| headers.get(name).is_some_and(|value| value == "1");
    Ok(CheckRequest {
        site: site.into_owned(),
        url,
        since: since.min(now),
        is_browser_untracked: asks("dnt") || asks("sec-gpc"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: EventTime = EventTime::from_unix_ms(1_795_000_000_000);

    fn parsed(query: &str) -> Result<CheckRequest, ApiError> {
        parse(Pairs::of(&format!("/v1/check?{query}").parse().unwrap())?, &HeaderMap::new(), NOW)
    }

    #[test]
    fn a_check_looks_back_ten_minutes_unless_it_is_told_otherwise() {
        assert_eq!(parsed("site=A.example").unwrap().since, NOW.minus(DEFAULT_PERIOD));
        assert_eq!(parsed("site=a.example&since=0s").unwrap().since, NOW);
        assert_eq!(parsed("site=a.example&since=2100-01-01").unwrap().since, NOW);
    }

    #[test]
    fn errors_name_the_parameter() {
        for (query, field) in [
            ("", "site"),
            ("site=*", "site"),
            ("site=a.example&since=soon", "since"),
            ("site=a.example&since=2d", "since"),
            ("site=a.example&page=/", "page"),
        ] {
            assert_eq!(parsed(query).expect_err(query).field.as_deref(), Some(field));
        }
    }
}
