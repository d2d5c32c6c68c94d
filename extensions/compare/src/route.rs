//! `POST /v1/compare?site=...`: compares the export of another product, which is the body, with the site's numbers.

mod import;
mod import_job;

use crate::export::{Choice, Date};
use crate::{
    Comparison, CountedElsewhere, Export, ExportError, MAX_UPLOAD_BYTES, Numbers, NumbersError, Request,
    report,
};
use axum::Json;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use jiff::tz::TimeZone;
use serde_json::Value;
use std::time::Duration;
use tidemark_coordinator::{ApiError, CoordinatorApi, Extension, ExtensionError, Pairs, set_once};
use tidemark_model::data::web::canonical::{is_site_list, site_name};
use tidemark_proto::v1;
use tidemark_server::access::token::Scope;
use tidemark_server::access::{Caller, Requirement};
use tidemark_server::request_body::RequestBody;
use tidemark_server::routes::Shape::{self, Boolean, Either, Integer, List, Null, Object, Text};
use tidemark_server::routes::{Content, Field, Route, Routes};
use tidemark_server::work;
use tidemark_server::work::budget::{Budget, Owner, Share};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::Code;

/// Comparisons at a time. Each holds an export and the site's pages in memory.
const MAX_COMPARISONS: u64 = 3;
/// A site may run two of them.
const SITE_SHARE: Share = Share::sixteenths(8);
/// Memory for the page of a row in Tidemark, and for their comparison.
const ROW_BYTES: usize = 192;
/// Most rows of Tidemark's numbers: pages times days.
const MAX_ROWS: usize = 200_000;
const BODY_TIMEOUT: Duration = Duration::from_secs(60);
const TIMEOUT: Duration = Duration::from_secs(120);
const RECEIPTS_TIMEOUT: Duration = Duration::from_secs(10);
const BUSY_RETRY: Duration = Duration::from_secs(5);
/// Attempts for a query while the coordinator is busy.
const ATTEMPTS: usize = 20;
const MAX_PAUSE: Duration = Duration::from_secs(5);
/// Pages in a response.
const MAX_PAGES: usize = 1_000;

const PARAMETERS: &[Field] = &[
    Field::SITE,
    Field::optional("from", Text).about("First day, like `2026-12-21`."),
    Field::optional("to", Text).about("Day after the last one."),
    Field::optional("timezone", Text).about("Time zone of the export's days."),
    Field::optional("table", Text).about("Table or segment, if the file has several."),
    Field::optional("dateColumn", Text),
    Field::optional("pageColumn", Text),
    Field::optional("viewsColumn", Text),
    Field::optional("visitorsColumn", Text).about("Empty for none."),
];

const REPORT: Shape = Object(
    "Comparison",
    &[
        Field::required("site", Text),
        Field::required("product", Shape::TEXT_OR_NULL),
        Field::required("firstDay", Shape::TEXT_OR_NULL),
        Field::required("lastDay", Shape::TEXT_OR_NULL),
        Field::required("timezone", Text),
        Field::required("complete", Boolean),
        Field::required("views", Shape::ANY_OBJECT),
        Field::required("visitors", Either(&[Shape::ANY_OBJECT, Null])),
        Field::required("causes", List(&Shape::ANY_OBJECT)),
        Field::required("unexplained", Shape::ANY_OBJECT),
        Field::required("days", List(&Shape::ANY_OBJECT)),
        Field::required("pages", List(&Shape::ANY_OBJECT)),
        Field::required("daysLeftOut", Integer),
        Field::required("badLines", Integer),
        Field::required("problems", List(&Shape::ANY_OBJECT)),
    ],
);

/// Adds the route to a coordinator.
#[derive(Clone, Copy, Debug)]
pub struct CompareRoute;

impl Extension for CompareRoute {
    fn start(&self, api: &CoordinatorApi, _: &CancellationToken) -> Result<Routes, ExtensionError> {
        let permits = Budget::new(MAX_COMPARISONS);
        let route =
            Route::post("/v1/compare", Requirement::QUERY, "Compare with the export of another product")
                .manual("compare.md")
                .parameters(PARAMETERS)
                .body(&[Content::CSV, Content::Media("application/octet-stream")])
                .reply(200, &[Content::Json(REPORT)])
                .asks_nodes();
        Ok(Routes::default()
            .route(route, post)
            .with_state((api.clone(), permits.clone()))
            .merge(import::routes(api, permits)))
    }
}

async fn post(
    State((api, permits)): State<(CoordinatorApi, Budget)>,
    axum::Extension(caller): axum::Extension<Caller>,
    uri: Uri,
    body: RequestBody,
) -> Result<Json<Value>, ApiError> {
    let (mut request, choice) = parse(Pairs::of(&uri)?)?;
    let has = |measure| api.schema().measure_index(measure).is_some();
    request.lacks_bots = !has("requests") || api.schema().dimension_index("device").is_none();
    request.lacks_visitors = !has("visitors");
    // Checked before the body is read.
    caller.may(Scope::Query, &request.site)?;
    let site = site_name(&request.site).into_owned();
    let (export, held) = receive(&api, &permits, &caller, &site, choice, body).await?;
    let export = export.map_err(|error| unreadable(&error))?;
    let held = (held, api.reserve_memory(&site, &caller, export.rows.len().min(MAX_ROWS) * ROW_BYTES)?);
    let source = Source { api: &api, caller: &caller };
    let numbers = timeout(TIMEOUT, Numbers::read(&source, &request, &export)).await.map_err(|_| {
        ApiError::of(Code::DeadlineExceeded, "the comparison takes too long: compare fewer days", None)
    })?;
    let numbers = numbers.map_err(|error| match error {
        NumbersError::Failed(error) => error,
        NumbersError::NoDays => ApiError::invalid_field(
            "from",
            "is missing: the export has no days, so give the first one, and the end as to",
        ),
        error => ApiError::invalid(error),
    })?;
    let duplicates = match numbers.buckets() {
        Some(range) => api.count_duplicates(&request.site, range, RECEIPTS_TIMEOUT).await,
        None => None,
    };
    let elsewhere = CountedElsewhere { duplicates, do_not_track: None };
    let numbers = Numbers { elsewhere, ..numbers };
    let compare = move || {
        let _held = held;
        report::to_json(&Comparison::of(&export, &numbers), &export, &numbers, MAX_PAGES)
    };
    Ok(Json(work::run(compare).await))
}

/// Reads an export. The second result holds its permit and memory.
async fn receive(
    api: &CoordinatorApi,
    permits: &Budget,
    caller: &Caller,
    site: &str,
    mut choice: Choice,
    body: RequestBody,
) -> Result<(Result<Export, ExportError>, impl Send + Sync + use<>), ApiError> {
    let Ok(permit) = permits.reserve(&Owner::default().and("site", site, SITE_SHARE), 1) else {
        let message = format!("{} exports are being compared: retry in a moment", permits.used());
        return Err(ApiError::of(Code::ResourceExhausted, message, Some(BUSY_RETRY)));
    };
    let bytes =
        api.read_upload(site, caller, body, MAX_UPLOAD_BYTES, BODY_TIMEOUT).await.map_err(|error| {
            let message = format!(
                "the export has more than {} MiB: export fewer days at once, or use tidemark compare",
                MAX_UPLOAD_BYTES >> 20
            );
            if error.status == StatusCode::PAYLOAD_TOO_LARGE { ApiError { message, ..error } } else { error }
        })?;
    choice.timezone = choice.timezone.or_else(|| TimeZone::get(api.calendar(site).timezone.name()).ok());
    let (api, site, caller) = (api.clone(), site.to_owned(), caller.clone());
    // The computation holds permit and memory until it ends, even if the caller has gone.
    work::run(move || {
        let mut leases = Vec::new();
        let mut refusal = None;
        let mut reserve = |bytes| {
            let lease = api.reserve_memory(&site, &caller, bytes);
            lease
                .map(|lease| leases.push(lease))
                .map_err(|error| refusal = Some(ApiError::from(error)))
                .is_ok()
        };
        let export = Export::read_within(&bytes, &choice, &mut reserve);
        // Memory that others hold comes back, so that refusal keeps its time for a retry.
        refusal.filter(|error| error.retry_after.is_some()).map_or(Ok((export, (permit, leases))), Err)
    })
    .await
}

fn unreadable(error: &ExportError) -> ApiError {
    let is_ambiguous = matches!(error, ExportError::Ambiguous { .. });
    let parameters = if is_ambiguous {
        " (parameters: table, dateColumn, pageColumn, viewsColumn, visitorsColumn)"
    } else {
        ""
    };
    ApiError::invalid(format!("{error}{parameters}"))
}

fn parse(pairs: impl IntoIterator<Item = (String, String)>) -> Result<(Request, Choice), ApiError> {
    let [mut site, mut from, mut to, mut timezone] = [const { String::new() }; 4];
    let mut choice = Choice::default();
    for (name, value) in pairs {
        match name.as_str() {
            "site" => set_once(&mut site, name, value)?,
            "from" => set_once(&mut from, name, value)?,
            "to" => set_once(&mut to, name, value)?,
            "timezone" => set_once(&mut timezone, name, value)?,
            "table" => set_once(choice.table.get_or_insert_default(), name, value)?,
            "dateColumn" => set_once(choice.date.get_or_insert_default(), name, value)?,
            "pageColumn" => set_once(choice.page.get_or_insert_default(), name, value)?,
            "viewsColumn" => set_once(choice.views.get_or_insert_default(), name, value)?,
            "visitorsColumn" => set_once(choice.visitors.get_or_insert_default(), name, value)?,
            _ => {
                let message =
                    "is not a parameter: give site, from, to, timezone, table, or a column like viewsColumn";
                return Err(ApiError::invalid_field(name, message));
            }
        }
    }
    if site.is_empty() || site == "*" {
        return Err(ApiError::invalid_field("site", "is missing: give one site"));
    } else if is_site_list(&site) {
        return Err(ApiError::invalid_field("site", "is a list: give one site"));
    }
    let day = |field: &str, text: String| -> Result<Option<Date>, ApiError> {
        let invalid =
            |_| ApiError::invalid_field(field, format!("{text:?} is not a day: write it like 2026-12-21"));
        (!text.is_empty()).then(|| text.parse().map_err(invalid)).transpose()
    };
    let from = day("from", from)?;
    let end = day("to", to)?;
    if from.zip(end).is_some_and(|(from, end)| from >= end) {
        return Err(ApiError::invalid_field("to", "is not after from: the day of to is not compared"));
    }
    let to = end.map(|end| end.yesterday().unwrap_or(end));
    let timezone = Some(timezone).filter(|timezone| !timezone.is_empty());
    let unknown = |_| ApiError::invalid_field("timezone", "is not a time zone: give one like Europe/Berlin");
    choice.timezone = timezone.as_deref().map(TimeZone::get).transpose().map_err(unknown)?;
    Ok((Request { site, from, to, timezone, max_rows: Some(MAX_ROWS), ..Request::default() }, choice))
}

/// Answers the queries of a comparison with the rights of its caller.
struct Source<'a> {
    api: &'a CoordinatorApi,
    caller: &'a Caller,
}

impl crate::Coordinator for Source<'_> {
    type Error = ApiError;

    async fn answer(&self, query: v1::Query) -> Result<v1::Answer, crate::AnswerError<ApiError>> {
        use crate::AnswerError::{Failed, TooLarge};
        let mut attempt = 1;
        loop {
            let error = match self.api.answer(&query, self.caller).await {
                Ok(answer) => return Ok(answer),
                Err(error) if error.is_too_large() => return Err(TooLarge),
                Err(error) => error,
            };
            match error.retry_after() {
                Some(pause) if attempt < ATTEMPTS => sleep(pause.min(MAX_PAUSE)).await,
                _ => return Err(Failed(error.into())),
            }
            attempt += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(query: &str) -> Result<Request, ApiError> {
        parse(Pairs::of(&format!("/v1/compare?{query}").parse().unwrap())?).map(|(request, _)| request)
    }

    #[test]
    fn the_day_of_the_end_is_not_compared() {
        let request = parsed("site=s.de&from=2026-12-01&to=2026-12-03&timezone=UTC").unwrap();
        let days = [request.from, request.to].map(|day| day.unwrap().to_string());
        assert_eq!(
            (days, request.timezone.as_deref()),
            (["2026-12-01", "2026-12-02"].map(str::to_owned), Some("UTC"))
        );
    }

    #[test]
    fn errors_name_the_parameter() {
        for (query, field) in [
            ("", "site"),
            ("site=*", "site"),
            ("site=s.de&from=yesterday", "from"),
            ("site=s.de&from=2026-12-01&to=2026-12-01", "to"),
            ("site=s.de&top=3", "top"),
        ] {
            assert_eq!(parsed(query).expect_err(query).field.as_deref(), Some(field));
        }
    }
}
