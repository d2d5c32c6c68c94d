//! `GET /v1/events`: single events. `GET /v1/events/follow`: the same as server-sent events.
//!
//! The parameters are `site`, `from`, `to`, `filter`, `visitor`, `order`, `limit`, `before`, `timezone`, `format` and `bom`. The stream has events named
//! `events`, with the JSON of `GET /v1/events`, the oldest event first. It begins with the newest events that exist.

use super::export::{ExportParameters, event_pages};
use crate::api::http::app_state::AppState;
use crate::api::http::csv::{CsvFormat, FormatParameters, TRUNCATED, csv_headers, flag};
use crate::api::http::params::{self, Pairs};
use crate::api::http::query::json_response;
use crate::api::http::typed::TypedRequest;
use crate::api::http::watch::{event_stream, is_transient, last_event};
use crate::live::event_feed::EventFeed;
use crate::output::file_name;
use crate::output::stored_event_csv::events_to_csv;
use crate::output::stored_event_json::{EventsJson, calendar_of};
use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, Method, Uri};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures::stream;
use std::convert::Infallible;
use std::sync::Arc;
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::http_error::ApiError;
use tidemark_server::net::listener::RequestConnection;

pub(crate) async fn get(
    State(app): State<Arc<AppState>>,
    Extension(caller): Extension<Caller>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let (typed, mut pairs) = TypedRequest::take(Pairs::of(&uri)?, &headers)?;
    let export = typed.map(|_| ExportParameters::take(&mut pairs)).transpose()?;
    let (request, csv) = parse(pairs, &headers)?;
    let checked = app.queries.check_search(&request, &caller)?;
    if let Some((typed, export)) = typed.zip(export) {
        let pages = event_pages(Arc::clone(&app), caller, &checked, &export)?;
        return typed.respond(&app, &checked.reader, &method, &checked.timezone, pages).await;
    }
    let reply = app.queries.find_events(&checked, None).await?;
    let Some(csv) = csv else {
        return json_response(reply, |reply| serde_json::to_vec(&EventsJson::new(reply))).await;
    };
    let file_name = file_name::of_events(&checked.search, &calendar_of(&reply.value), app.queries.now());
    let head = csv_headers(file_name, reply.value.missing.is_empty());
    let truncated = [(TRUNCATED, flag(!reply.value.next.is_empty()))];
    Ok((head, truncated, reply.render(move |reply| csv.begin(events_to_csv(&reply))).await?).into_response())
}

pub(crate) async fn follow(
    State(app): State<Arc<AppState>>,
    Extension(caller): Extension<Caller>,
    connection: Option<Extension<RequestConnection>>,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    let connection = connection.map(|Extension(connection)| connection);
    match open(&app, &caller, connection.as_ref(), &uri).await {
        Ok(events) => event_stream(events),
        Err(error) if is_transient(&error, &headers) => event_stream(Body::from(last_event(&error))),
        Err(error) => error.into_response(),
    }
}

async fn open(
    app: &AppState,
    caller: &Caller,
    connection: Option<&RequestConnection>,
    uri: &Uri,
) -> Result<Body, ApiError> {
    let (request, csv) = parse(Pairs::of(uri)?, &HeaderMap::new())?;
    if csv.is_some() {
        return Err(ApiError::invalid_field("format", "a stream has no CSV: leave it out"));
    }
    let checked = app.queries.check_search(&request, caller)?;
    let feed = app.subscriptions.follow_events(checked, connection)?;
    let events = stream::unfold(Some(feed), |feed| async move {
        let mut feed: EventFeed = feed?;
        Some(match next_event(&mut feed).await {
            Ok(event) => (Ok::<Bytes, Infallible>(event), Some(feed)),
            Err(error) => (Ok(last_event(&error)), None),
        })
    });
    Ok(Body::from_stream(events))
}

async fn next_event(feed: &mut EventFeed) -> Result<Bytes, ApiError> {
    let rendering = feed.next().await?.render(|reply| {
        // Serialization cannot fail, because all keys are texts.
        let json = serde_json::to_string(&EventsJson::new(&reply)).unwrap_or_default();
        format!("event: events\ndata: {json}\n\n").into_bytes()
    });
    Ok(rendering.await?)
}

/// Parses the parameters, and returns the form of the file if the answer is to be CSV.
fn parse(
    pairs: impl IntoIterator<Item = (String, String)>,
    headers: &HeaderMap,
) -> Result<(v1::EventsRequest, Option<CsvFormat>), ApiError> {
    let mut request = v1::EventsRequest::default();
    let mut limit = String::new();
    let mut format = FormatParameters::default();
    for (name, value) in pairs {
        let Some((name, value)) = format.take(name, value)? else { continue };
        match name.as_str() {
            "site" => params::set_once(&mut request.site, name, value)?,
            "from" => params::set_once(&mut request.from, name, value)?,
            "to" => params::set_once(&mut request.to, name, value)?,
            "visitor" => params::set_once(&mut request.visitor, name, value)?,
            "order" => params::set_once(&mut request.order, name, value)?,
            "before" => params::set_once(&mut request.before, name, value)?,
            "timezone" => params::set_once(&mut request.timezone, name, value)?,
            "limit" => params::set_once(&mut limit, name, value)?,
            "filter" => request.filters.push(params::filter(&value)?),
            _ => {
                let parameter_names = "site, from, to, filter, visitor, order, limit, before, timezone, format and bom; with Arrow or Parquet also buckets and partial";
                return Err(ApiError::invalid_field(
                    name,
                    format!("is not a parameter: give {parameter_names}"),
                ));
            }
        }
    }
    if !limit.is_empty() {
        request.limit = params::parse_limit(&limit)?;
    }
    Ok((request, format.csv(headers)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_text(parameters: &str) -> Result<(v1::EventsRequest, bool), ApiError> {
        let pairs = Pairs::of(&format!("/v1/events?{parameters}").parse().unwrap())?;
        parse(pairs, &HeaderMap::new()).map(|(request, csv)| (request, csv.is_some()))
    }

    #[test]
    fn every_field_of_a_search_is_a_parameter() {
        let (request, as_csv) = parse_text(
            "site=s.de&from=-10m&to=now&filter=kind=buy&filter=url^=/a&visitor=ann&limit=7&before=x&timezone=UTC&format=csv",
        )
        .unwrap();
        let filters: Vec<&str> = request.filters.iter().map(|filter| filter.dimension.as_str()).collect();
        assert_eq!((filters, request.limit, as_csv), (vec!["kind", "url"], 7, true));
        let texts = [&request.site, &request.from, &request.to, &request.visitor, &request.before];
        assert_eq!(texts, ["s.de", "-10m", "now", "ann", "x"]);
    }

    #[test]
    fn errors_name_the_parameter() {
        for (parameters, field) in
            [("limit=all", "limit"), ("limit=-1", "limit"), ("format=xml", "format"), ("url=/a", "url")]
        {
            assert_eq!(parse_text(parameters).unwrap_err().field.as_deref(), Some(field));
        }
    }
}
