//! `/v1/query`: reads a query from a JSON body or from parameters, and answers it in the requested format.

use super::app_state::AppState;
use super::body::read_body;
use super::csv::{CORRECTIONS, CsvFormat, FormatParameters, HINT, TIMEZONE, TRUNCATED, csv_headers, flag};
use super::export::{all_pages, export, single_page};
use super::params::{self, Pairs};
use super::typed::TypedRequest;
use crate::admission::{Held, Lease, Reader, metered_request};
use crate::output::answer_csv::answer_to_csv;
use crate::output::answer_json::AnswerJson;
use crate::output::file_name;
use crate::output::record_batches::AnswerLayout;
use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::HeaderName;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue, Method, Uri};
use axum::response::{IntoResponse, Response};
use serde::de::DeserializeOwned;
use std::sync::Arc;
use tidemark_model::data::events::json::shortened;
use tidemark_model::query::{Query, QueryError};
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::http_error::ApiError;
use tidemark_server::request_body::RequestBody;
use tonic::Code;

/// Longest message of the JSON parser that an error has in full.
const MAX_MESSAGE_BYTES: usize = 600;

pub(super) async fn post(
    State(app): State<Arc<AppState>>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
    uri: Uri,
    body: Body,
) -> Result<Response, ApiError> {
    let (query, _memory) = read_query(&app, &caller, &headers, body).await?;
    let (typed, pairs) = TypedRequest::take(Pairs::of(&uri)?, &headers)?;
    if let Some(typed) = typed {
        return answer_typed(app, query, caller, &Method::POST, typed).await;
    }
    let mut format = FormatParameters::default();
    for (name, value) in pairs {
        format.take(name, value)?;
    }
    answer(&app, query, &caller, format.csv(&headers)?).await
}

/// Reads and parses the body of a query or screen. It takes memory as it arrives, so a slow sender holds up no other.
pub(super) async fn read_query<T: DeserializeOwned + Send + 'static>(
    app: &AppState,
    caller: &Caller,
    headers: &HeaderMap,
    body: Body,
) -> Result<(T, Arc<Lease>), ApiError> {
    let job = app.queries.job(&Reader::without_site(caller));
    let lease = Arc::new(job.empty_lease());
    let (body, refusal) = metered_request(body, &lease, |piece| 2 * piece.len());
    let body = read_body(RequestBody::new(headers, body), app.queries.deadline(None)).await;
    let body = body.map_err(|error| refusal.get().map_or(error, |&refusal| refusal.into()))?;
    lease.grow_for_request(2 * body.len())?;
    let parsing = job.compute(8 * body.len(), move |_| {
        lease.grow_for_request(parsed_bytes(&body))?;
        Ok((read(&body)?, lease))
    });
    parsing.await
}

/// Estimates the memory of a body and its query. Three bytes can become a whole filter or query.
fn parsed_bytes(body: &[u8]) -> usize {
    let costs = body.iter().map(|byte| match byte {
        b'{' | b'[' => size_of::<v1::Filter>().max(size_of::<v1::Query>()),
        b'"' => size_of::<String>(),
        _ => 2,
    });
    costs.sum()
}

pub(super) async fn get(
    State(app): State<Arc<AppState>>,
    Extension(caller): Extension<Caller>,
    method: Method,
    headers: HeaderMap,
    uri: Uri,
) -> Result<Response, ApiError> {
    let (typed, pairs) = TypedRequest::take(Pairs::of(&uri)?, &headers)?;
    let mut format = FormatParameters::default();
    let mut others = Vec::new();
    let mut wants_all = false;
    for (name, value) in pairs {
        match format.take(name, value)? {
            Some((name, value)) if name == "limit" && value == "all" => wants_all = true,
            other => others.extend(other),
        }
    }
    let csv = format.csv(&headers)?;
    let mut query = params::parse_query(others)?;
    if let Some(typed) = typed {
        return answer_typed(app, query, caller, &method, typed).await;
    }
    if !wants_all {
        return answer(&app, query, &caller, csv).await;
    }
    let Some(csv) = csv else {
        let message = "all rows are only available in files: add format=csv, arrow or parquet";
        return Err(ApiError::invalid_field("limit", message));
    };
    query.fill = query.fill.or(Some(true));
    let parsed = parse(&app, &query, &caller)?;
    let (body, facts) = export(app, with_fixed_range(query.clone(), &parsed), caller, csv).await?;
    Ok((csv_answer_headers(&query, &parsed, &facts), body).into_response())
}

/// Returns the query with absolute times, so that all pages of an export have the same range.
fn with_fixed_range(query: v1::Query, parsed: &Query) -> v1::Query {
    // `active` refers to the current time, so its range has to end now.
    let to = if parsed.active_from().is_some() { query.to.clone() } else { parsed.range().end.to_string() };
    v1::Query { from: parsed.range().start.to_string(), to, ..query }
}

/// Answers in Arrow or Parquet. A query without a limit gets all rows.
async fn answer_typed(
    app: Arc<AppState>,
    query: v1::Query,
    caller: Caller,
    method: &Method,
    typed: TypedRequest,
) -> Result<Response, ApiError> {
    // A stalled download would keep one of the few permits for files, even after its link is revoked.
    if matches!(caller, Caller::Link(_)) {
        return Err(ApiError::invalid_field(
            "format",
            "a shared link has no Arrow or Parquet: give csv or json",
        ));
    }
    let parsed = parse(&app, &query, &caller)?;
    app.queries.authorize(&parsed, &caller)?;
    let reader = Reader::new(parsed.site.name(), &caller);
    let layout = Arc::new(AnswerLayout::new(&query, &parsed));
    let plan = app.queries.plan(&query, app.queries.now()).ok();
    let corrected = plan.and_then(|plan| corrections_header(&app.queries.followed().settings.applied(&plan)));
    let pages = if query.limit == 0 {
        all_pages(Arc::clone(&app), with_fixed_range(query, &parsed), layout, caller)
    } else {
        single_page(Arc::clone(&app), query, layout, caller)
    };
    let mut response = typed.respond(&app, &reader, method, parsed.calendar.timezone.name(), pages).await?;
    response.headers_mut().extend(corrected);
    Ok(response)
}

fn parse(app: &AppState, query: &v1::Query, caller: &Caller) -> Result<Query, ApiError> {
    let invalid = |error: QueryError| ApiError::invalid_field(error.field, error.message);
    app.queries.parse(&*app.queries.restrict(query, caller)?).map_err(invalid)
}

async fn answer(
    app: &AppState,
    mut query: v1::Query,
    caller: &Caller,
    csv: Option<CsvFormat>,
) -> Result<Response, ApiError> {
    if csv.is_some() {
        query.fill = query.fill.or(Some(true));
    }
    let mut answer = app.screens.answer(&query, caller, None).await?;
    app.similar_sites.suggest(&mut answer.value, &query.site, caller).await;
    if let Some(csv) = csv {
        let facts = answer.value.facts.clone().unwrap_or_default();
        let headers = csv_answer_headers(&query, &parse(app, &query, caller)?, &facts);
        let csv = answer.render(move |answer| csv.begin(answer_to_csv(&answer))).await?;
        return Ok((headers, csv).into_response());
    }
    json_response(answer, |answer| serde_json::to_vec(&AnswerJson(answer))).await
}

pub(super) async fn json_response<T: Send + 'static>(
    result: Held<T>,
    encode: fn(&T) -> serde_json::Result<Vec<u8>>,
) -> Result<Response, ApiError> {
    let encoded = result.map(move |value| encode(&value)).await;
    match encoded.value {
        Ok(json) => Ok(([(CONTENT_TYPE, "application/json")], encoded.lease.fit(json)?).into_response()),
        Err(_) => Err(ApiError::of(Code::Internal, "the answer cannot be encoded as JSON", None)),
    }
}

fn csv_answer_headers(wire: &v1::Query, query: &Query, facts: &v1::Facts) -> HeaderMap {
    let mut headers = HeaderMap::from_iter(csv_headers(file_name::of_query(wire, query), facts.complete));
    let timezone = HeaderValue::from_str(query.calendar.timezone.name());
    headers.insert(TRUNCATED, flag(facts.truncated));
    headers.insert(TIMEZONE, timezone.unwrap_or(HeaderValue::from_static("UTC")));
    for hint in facts.hints.iter().filter_map(|hint| HeaderValue::from_bytes(hint.as_bytes()).ok()) {
        headers.append(HINT, hint);
    }
    headers.extend(corrections_header(&facts.corrections));
    headers
}

fn corrections_header(applied: &[v1::AppliedCorrection]) -> Option<(HeaderName, HeaderValue)> {
    // Proxies allow a few kilobytes for all headers.
    let ids = Vec::from_iter(applied.iter().flat_map(|applied| &applied.ids).map(String::as_str).take(100));
    Some((CORRECTIONS, HeaderValue::from_str(&ids.join(",")).ok().filter(|ids| !ids.is_empty())?))
}

/// Parses a query in JSON. Errors name the field, and the position in the body.
pub(crate) fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    let mut deserializer = serde_json::Deserializer::from_slice(body);
    let query: T = serde_path_to_error::deserialize(&mut deserializer).map_err(|error| {
        let path = shortened(&error.path().to_string()).into_owned();
        let named = error.inner().is_data() && path != ".";
        let message = match error.inner().to_string() {
            // Clients know the word from `GET /v1/query`.
            message if path == "limit" && message.contains("string \"all\"") => {
                "is a number from 1 to 10000; for all rows, GET /v1/query?limit=all&format=csv".to_owned()
            }
            // The parser repeats unknown names and wrong values. The end of its message has the valid ones, and the position.
            message if message.len() > MAX_MESSAGE_BYTES => {
                let end = message.ceil_char_boundary(message.len() - MAX_MESSAGE_BYTES / 2);
                format!("{}{}", shortened(&message), &message[end..])
            }
            message => message,
        };
        ApiError { field: named.then_some(path), ..ApiError::invalid(message) }
    })?;
    deserializer.end().map_err(ApiError::invalid)?;
    Ok(query)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use tidemark_model::data::schema::Schema;
    use tidemark_model::data::time::EventTime;
    use tidemark_model::query::Query;

    /// Parses and validates a query, which is possible without a cluster.
    fn read_and_check(body: &[u8]) {
        if let Ok(query) = read::<v1::Query>(body) {
            let _ = Query::parse(&query, &Schema::default(), EventTime::EPOCH);
        }
    }

    #[test]
    fn both_spellings_of_field_names_are_accepted_in_json() {
        let camel = read::<v1::Query>(
            br#"{"site":"s.de","groupBy":["url"],"filters":[{"dimension":"device","notIn":["tv"]}]}"#,
        );
        let snake = read::<v1::Query>(
            br#"{"site":"s.de","group_by":["url"],"filters":[{"dimension":"device","not_in":["tv"]}]}"#,
        );
        assert_eq!(camel.unwrap(), snake.unwrap());
    }

    #[test]
    fn an_error_in_json_names_the_field_or_the_position() {
        for (text, field, hint) in [
            (r#"{"site":"s.de","limit":"ten"}"#, Some("limit"), "expected u32"),
            (r#"{"site":"s.de","limit":"all"}"#, Some("limit"), "limit=all&format=csv"),
            (r#"{"site":"s.de","sites":[]}"#, Some("sites"), "unknown field `sites`"),
            (r#"{"filters":[{},{"equals":1}]}"#, Some("filters[1].equals"), "unknown field `equals`"),
            (r#"{"measures":["views",7]}"#, Some("measures[1]"), "expected a string"),
            (r#"{"site":"#, None, "line 1 column 8"),
            ("{\n\"site\" \"s.de\"}", None, "line 2 column 8"),
            ("{} {}", None, "trailing characters"),
            ("[]x", None, "trailing characters"),
            ("", None, "EOF"),
        ] {
            let error = read::<v1::Query>(text.as_bytes()).expect_err(text);
            assert_eq!((error.field.as_deref(), error.code.as_ref()), (field, "invalid_argument"), "{text}");
            assert!(error.message.contains(hint), "{text}: {}", error.message);
        }
    }

    #[test]
    fn csv_has_a_hint_with_letters_beyond_ascii() {
        let wire = v1::Query { site: "example.com".to_owned(), ..v1::Query::default() };
        let query =
            Query::parse(&wire, &Schema::default(), EventTime::from_unix_ms(1_800_000_000_000)).unwrap();
        let hint = "This goal counts \"/danke-sch\u{f6}n\"";
        let facts = v1::Facts { hints: vec![hint.to_owned()], ..v1::Facts::default() };
        assert_eq!(csv_answer_headers(&wire, &query, &facts)[HINT], hint.as_bytes());
    }

    proptest! {
        #[test]
        fn any_bytes_are_a_query_or_an_error(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            read_and_check(&bytes);
        }

        #[test]
        fn anything_like_json_is_a_query_or_an_error(
            text in r#"\{(["{}\[\],:0-9.eE\\u \n-]|"site"|"filters"|"limit"|"in"|null|true){0,60}"#,
        ) {
            read_and_check(text.as_bytes());
        }
    }
}
