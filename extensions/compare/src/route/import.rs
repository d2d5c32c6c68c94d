//! `POST /v1/imports?site=...`: an owner uploads the days before the site's first view.

use super::{ATTEMPTS, BUSY_RETRY, MAX_COMPARISONS, MAX_PAUSE, Source, parse, receive};
use crate::import::{Import, check_measures};
use crate::{NumbersError, Request};
use axum::Json;
use axum::extract::State;
use axum::http::Uri;
use serde_json::{Value, json};
use std::sync::Arc;
use tidemark_coordinator::{ApiError, CoordinatorApi, Pairs};
use tidemark_model::data::web::canonical::site_name;
use tidemark_model::owner::Role;
use tidemark_server::access::{Caller, Requirement};
use tidemark_server::request_body::RequestBody;
use tidemark_server::routes::Shape::{self, Integer, List, Object, Text};
use tidemark_server::routes::{Content, Field, Route, Routes};
use tidemark_server::work::budget::{Budget, Owner, Reservation, Share};
use tokio::time::sleep;
use tonic::Code;

/// Pages and days of earlier imports in the same range: about those of the largest upload.
const MAX_KNOWN_ROWS: usize = 1_000_000;

const REPLY: Shape = Object(
    "Import",
    &[
        Field::required("product", Text),
        Field::required("kind", Text).about("Kind of the events, by which a correction can hide them."),
        Field::required("firstDay", Text),
        Field::required("lastDay", Text),
        Field::required("stored", Integer).about("Pages and days that were stored."),
        Field::required("views", Integer).about("Their views."),
        Field::required("known", Integer)
            .about("Pages and days of an earlier import. They stay as they were."),
        Field::required("laterRows", Integer).about("Rows that are not before the first own view."),
        Field::required("rejected", Integer),
        Field::required("rejectedReason", Shape::TEXT_OR_NULL),
        Field::required("badLines", Integer),
        Field::required("problems", List(&Shape::ANY_OBJECT)),
    ],
);

struct Imports {
    api: CoordinatorApi,
    permits: Budget,
    /// An import that began during another one of the same file would give the rest another kind.
    running: Budget,
}

pub(super) fn routes(api: &CoordinatorApi, permits: Budget) -> Routes {
    let route = Route::post("/v1/imports", Requirement::OWNER, "Import the days before the first view")
        .manual("switch.md#import-the-days-before-tidemark")
        .parameters(&[Field::SITE])
        .body(&[Content::CSV, Content::Media("application/octet-stream")])
        .reply(200, &[Content::Json(REPLY)])
        .asks_nodes();
    Routes::default().route(route, post).with_state(Arc::new(Imports {
        api: api.clone(),
        permits,
        running: Budget::new(MAX_COMPARISONS),
    }))
}

async fn post(
    State(imports): State<Arc<Imports>>,
    axum::Extension(caller): axum::Extension<Caller>,
    uri: Uri,
    body: RequestBody,
) -> Result<Json<Value>, ApiError> {
    let Imports { api, permits, running } = &*imports;
    let request = Request { max_rows: Some(MAX_KNOWN_ROWS), ..parse(Pairs::of(&uri)?)? };
    let site = site_name(&request.site);
    caller.may_act(Role::Owner, &site)?;
    if api.settings().is_some_and(|settings| settings.is_removed(&site)) {
        return Err(ApiError::invalid_field("site", "was removed: restore it first"));
    }
    check_measures(|name| api.schema().measure(name).is_some()).map_err(ApiError::invalid)?;
    let (export, _held) = receive(api, permits, &caller, &site, body).await?;
    let _running = begin(running, &site)?;
    let import = Import::plan(&Source { api, caller: &caller }, &request, &export, api.now()).await.map_err(
        |error| match error {
            NumbersError::Failed(error) => error,
            NumbersError::Incomplete => ApiError::of(Code::Unavailable, error, Some(BUSY_RETRY)),
            error => ApiError::invalid(error),
        },
    )?;
    let corrections = api.settings().unwrap_or_default().corrections(&site);
    import
        .check_visible(&corrections)
        .map_err(|message| ApiError::of(Code::FailedPrecondition, message, None))?;
    let outcome = import.store(|body| post_events(api, body)).await?;
    let problems = Value::from_iter(
        export.problems.iter().map(|problem| json!({ "line": problem.line, "reason": problem.reason })),
    );
    Ok(Json(json!({
        "product": export.product, "kind": import.kind, "firstDay": import.range.0.to_string(), "lastDay": import.range.1.to_string(),
        "stored": outcome.stored, "views": outcome.views, "known": outcome.known, "laterRows": import.later_rows,
        "rejected": outcome.rejected, "rejectedReason": outcome.rejection(), "badLines": export.bad_lines, "problems": problems,
    })))
}

/// Admits one import for each site: the smallest share is rounded up to that.
fn begin(running: &Budget, site: &str) -> Result<Reservation, ApiError> {
    running.reserve(&Owner::default().and("site", site, Share::sixteenths(1)), 1).map_err(|_| {
        ApiError::of(
            Code::ResourceExhausted,
            "another import of this site is running: retry in a moment",
            Some(BUSY_RETRY),
        )
    })
}

async fn post_events(api: &CoordinatorApi, body: String) -> Result<Value, ApiError> {
    for _ in 1..ATTEMPTS {
        match api.post_events(body.clone()).await {
            Err(ApiError { retry_after: Some(pause), .. }) => sleep(pause.min(MAX_PAUSE)).await,
            reply => return reply,
        }
    }
    api.post_events(body).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_import_excludes_only_those_of_its_site() {
        let running = Budget::new(MAX_COMPARISONS);
        let first = begin(&running, "a.example").unwrap();
        assert!(begin(&running, "a.example").is_err());
        assert!(begin(&running, "b.example").is_ok());
        drop(first);
        assert!(begin(&running, "a.example").is_ok());
    }
}
