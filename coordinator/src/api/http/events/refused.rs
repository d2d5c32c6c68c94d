//! `GET /v1/events/refused` and `POST /v1/events/refused/resend`.
//!
//! Both routes have the same parameters. The first one also has `format` and `bom`.

use crate::admission::Reader;
use crate::api::http::app_state::AppState;
use crate::api::http::csv::{FormatParameters, TRUNCATED, csv_headers, flag};
use crate::api::http::params::{Pairs, set_once};
use crate::output::answer_csv::answer_to_csv;
use crate::output::file_name;
use axum::extract::State;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::http::{HeaderMap, Uri};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use serde_json::Value;
use std::sync::Arc;
use tidemark_model::data::time::{EventTime, parse_offset};
use tidemark_model::data::web::canonical;
use tidemark_proto::v1::{self, Reason};
use tidemark_refused::json::{refused_to_json, refused_to_table, resent_to_json};
use tidemark_server::access::Caller;
use tidemark_server::http_error::ApiError;

pub(crate) async fn get(
    State(app): State<Arc<AppState>>,
    Extension(caller): Extension<Caller>,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let mut format = FormatParameters::default();
    let mut others = Vec::new();
    for (name, value) in Pairs::of(&uri)? {
        others.extend(format.take(name, value)?);
    }
    let csv = format.csv(&headers)?;
    let request = parse(others, app.events.now())?;
    let file_name = file_name::of_refused_events(&request.sites);
    let job = app.queries.job(&Reader::without_site(&caller));
    let refused = app.refused.list(&job, request, &caller).await?;
    let no_store = [(CACHE_CONTROL, "no-store")];
    let Some(csv) = csv else {
        let json = refused.render(|refused| refused_to_json(&refused).into()).await?;
        return Ok(([(CONTENT_TYPE, "application/json")], no_store, json).into_response());
    };
    let head = csv_headers(file_name, refused.value.missing.is_empty());
    let truncated = [(TRUNCATED, flag(refused.value.has_more))];
    let file = refused.render(move |refused| csv.begin(answer_to_csv(&refused_to_table(&refused)))).await?;
    Ok((head, truncated, no_store, file).into_response())
}

pub(crate) async fn resend(
    State(app): State<Arc<AppState>>,
    Extension(caller): Extension<Caller>,
    uri: Uri,
) -> Result<Json<Value>, ApiError> {
    let request = parse(Pairs::of(&uri)?, app.events.now())?;
    let job = app.queries.job(&Reader::without_site(&caller));
    Ok(Json(resent_to_json(&app.refused.resend(&job, request, &caller).await?)))
}

fn parse(
    pairs: impl IntoIterator<Item = (String, String)>,
    now: EventTime,
) -> Result<v1::ListRefusedRequest, ApiError> {
    let mut request = v1::ListRefusedRequest::default();
    let mut since = String::new();
    let mut limit = String::new();
    for (name, value) in pairs {
        let parts = value.split(',').filter(|part| !part.is_empty());
        match name.as_str() {
            "site" => {
                for site in parts.filter(|site| *site != "*") {
                    let site = canonical::site(site);
                    let site = site.map_err(|_| {
                        ApiError::invalid_field("site", "is not a host name, like example.com")
                    })?;
                    request.sites.push(site.into_owned());
                }
            }
            "reason" => {
                for part in parts {
                    let reason = Reason::ALL.into_iter().find(|reason| reason.name() == part);
                    let unknown = || {
                        let all: Vec<String> = Reason::ALL.iter().map(|reason| reason.name()).collect();
                        ApiError::invalid_field("reason", format!("is unknown: give {}", all.join(", ")))
                    };
                    request.reasons.push(reason.ok_or_else(unknown)?.into());
                }
            }
            "since" => set_once(&mut since, name, value)?,
            "limit" => set_once(&mut limit, name, value)?,
            _ => {
                let message = "is not a parameter: give site, reason, since and limit";
                return Err(ApiError::invalid_field(name, message));
            }
        }
    }
    if !since.is_empty() {
        let since = parse_offset(&since).map(|ago| now.minus(ago)).or_else(|_| EventTime::parse(&since, now));
        request.since_ms = since.map_err(|error| ApiError::invalid_field("since", error))?.as_unix_ms();
    }
    if !limit.is_empty() {
        let invalid = || ApiError::invalid_field("limit", "is not a whole number from 1 to 10000");
        request.limit =
            limit.parse().ok().filter(|limit| (1..=10_000).contains(limit)).ok_or_else(invalid)?;
    }
    Ok(request)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(query: &str) -> Result<v1::ListRefusedRequest, ApiError> {
        let uri = format!("/v1/events/refused?{query}").parse().unwrap();
        parse(Pairs::of(&uri)?, EventTime::from_unix_ms(700_000))
    }

    #[test]
    fn parameters_select_events() {
        let request = parsed("site=A.example,b.example&reason=too_late,bad_url&since=10m&limit=5").unwrap();
        let expected = v1::ListRefusedRequest {
            sites: vec!["a.example".into(), "b.example".into()],
            reasons: vec![Reason::TooLate.into(), Reason::BadUrl.into()],
            since_ms: 100_000,
            limit: 5,
        };
        assert_eq!(request, expected);
        assert_eq!(parsed("site=*&since=-10m").unwrap().since_ms, 100_000);
        assert_eq!(parsed("").unwrap(), v1::ListRefusedRequest::default());
    }

    #[test]
    fn errors_name_the_parameter() {
        for (query, field) in [
            ("reason=late", "reason"),
            ("since=soon", "since"),
            ("limit=0", "limit"),
            ("limit=10001", "limit"),
            ("site=a/b", "site"),
            ("sites=a", "sites"),
        ] {
            assert_eq!(parsed(query).expect_err(query).field.as_deref(), Some(field));
        }
    }

    #[test]
    fn csv_cannot_start_a_formula() {
        let event = v1::RefusedEvent {
            reason: Reason::TooLate.into(),
            site: "a.example".into(),
            refused_by: "edge".into(),
            content: Some(v1::refused_event::Content::Other("=1+1".into())),
            ..v1::RefusedEvent::default()
        };
        let csv = answer_to_csv(&refused_to_table(&v1::ListRefusedReply {
            events: vec![event],
            ..v1::ListRefusedReply::default()
        }));
        assert_eq!(csv, b"time,reason,site,refused_by,message,event\r\n1970-01-01T00:00:00Z,too_late,a.example,edge,,'=1+1\r\n");
    }
}
