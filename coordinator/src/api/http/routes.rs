//! Table of the coordinator's own HTTP routes. Extensions add theirs.

mod replies;
mod requests;

use super::{AppState, check, events, explain, flow, pages, query, receipts, screen, site_records, watch};
use crate::output::typed_file::FileFormat;
use requests::{BOM, FILTER, FORMAT, FROM, PARTIAL, SITE, TO};
use std::sync::Arc;
use tidemark_server::access::Requirement;
use tidemark_server::access::token::Scope;
use tidemark_server::routes::Content::{self, Json};
use tidemark_server::routes::{Field, Route, Routes, Shape};

const ARROW: Content = Content::Media(FileFormat::Arrow.media_type());
const PARQUET: Content = Content::Media(FileFormat::Parquet.media_type());
const STREAM: Content = Content::Media(watch::EVENT_STREAM);
const HTML: Content = Content::Media("text/html");

pub(super) fn all(app: &Arc<AppState>, extensions: Routes) -> Routes {
    let api = numbers()
        .merge(plans())
        .merge(single_events())
        .merge(site_records::routes())
        .merge(super::settings::routes())
        .with_state(Arc::clone(app));
    api.merge(checks(app)).merge(extensions).merge(process().with_state(Arc::clone(app)))
}

fn numbers() -> Routes<Arc<AppState>> {
    let answer = [Json(replies::ANSWER), Content::CSV, ARROW, PARQUET];
    Routes::default()
        .route(
            Route::get("/v1/query", Requirement::QUERY, "Answer a query")
                .manual("querying.md#fields")
                .parameters(requests::QUERY_PARAMETERS)
                .parameters(&[FILTER, requests::LIMIT_OR_ALL, FORMAT, BOM, PARTIAL])
                .reply(200, &answer)
                .asks_nodes(),
            query::get,
        )
        .route(
            Route::post("/v1/query", Requirement::QUERY, "Answer a query")
                .manual("querying.md#fields")
                .parameters(&[FORMAT, BOM, PARTIAL])
                .body(&[Json(requests::QUERY)])
                .reply(200, &answer)
                .asks_nodes(),
            query::post,
        )
        .route(
            Route::post("/v1/screen", Requirement::QUERY, "Answer several queries together")
                .manual("screens.md")
                .body(&[Json(requests::SCREEN)])
                .reply(200, &[Json(replies::SCREEN)])
                .asks_nodes(),
            screen::post,
        )
        .route(
            Route::get("/v1/watch", Requirement::QUERY, "Live answers, as server-sent events")
                .manual("live.md")
                .parameters(requests::QUERY_PARAMETERS)
                .parameters(&[FILTER, requests::LIMIT, requests::EVERY, requests::RESUME])
                .header(Field::optional("Last-Event-ID", Shape::Text).about("The same as `resume`."))
                .reply(200, &[STREAM])
                .asks_nodes(),
            watch::get,
        )
        .route(
            Route::get("/v1/describe", Requirement::QUERY, "Dimensions and measures")
                .manual("numbers.md")
                .reply(200, &[Json(replies::DESCRIPTION)]),
            flow::description,
        )
        .route(
            Route::get("/v1/dimensions", Requirement::QUERY, "Dimensions of a site that the schema lacks")
                .manual("measures.md")
                .parameters(&[Field::SITE])
                .reply(200, &[Json(replies::DIMENSIONS)])
                .asks_nodes(),
            flow::dimensions,
        )
        .route(
            Route::get("/v1/receipts", Requirement::QUERY, "Numbers of events per five minutes")
                .manual("downloads.md#arrow-and-parquet")
                .parameters(&[SITE, FROM, TO, requests::TYPED_FORMAT, PARTIAL])
                .reply(200, &[ARROW, PARQUET])
                .asks_nodes(),
            receipts::get,
        )
        .route(
            Route::get(
                "/v1/flow",
                Requirement::AllSites(Scope::Query),
                "Health, members and the flow of events",
            )
            .manual("observing.md#the-page-system")
            .reply(200, &[Json(replies::FLOW)])
            .asks_nodes(),
            flow::get,
        )
}

fn plans() -> Routes<Arc<AppState>> {
    let requirement = Requirement::AllSites(Scope::Query);
    let summary = "Answer a query, with its plan and the cost of each step";
    let [get, post] = [
        Route::get("/v1/explain", requirement, summary)
            .parameters(requests::QUERY_PARAMETERS)
            .parameters(&[FILTER, requests::LIMIT]),
        Route::post("/v1/explain", requirement, summary).body(&[Json(requests::QUERY)]),
    ]
    .map(|route| route.manual("explain.md").reply(200, &[Json(replies::EXPLANATION)]).asks_nodes());
    Routes::default().route(get, explain::get).route(post, explain::post)
}

fn single_events() -> Routes<Arc<AppState>> {
    Routes::default()
        .route(
            Route::post("/v1/events", Requirement::INGEST, "Send events")
                .manual("events.md")
                .parameters(requests::BATCH_IDENTITY)
                .header(
                    Field::optional("Idempotency-Key", Shape::Text)
                        .about("Posts with the same key count once."),
                )
                .body(&[Json(requests::EVENTS), Content::Media("application/x-ndjson")])
                .reply(200, &[Json(replies::ACKNOWLEDGEMENT)])
                .asks_nodes(),
            events::post,
        )
        .route(
            Route::get("/v1/events", Requirement::EVENTS, "Find single events")
                .manual("single-events.md#over-http")
                .parameters(requests::SEARCH)
                .parameters(&[requests::LIMIT_OR_ALL, FORMAT, BOM, PARTIAL, requests::BUCKETS])
                .reply(200, &[Json(replies::STORED_EVENTS), Content::CSV, ARROW, PARQUET])
                .asks_nodes(),
            events::stored::get,
        )
        .route(
            Route::get("/v1/events/follow", Requirement::EVENTS, "Follow single events as they arrive")
                .manual("single-events.md#over-http")
                .parameters(requests::SEARCH)
                .parameters(&[requests::LIMIT])
                .reply(200, &[STREAM])
                .asks_nodes(),
            events::stored::follow,
        )
        .route(
            Route::get("/v1/events/refused", Requirement::EVENTS, "List rejected events")
                .manual("single-events.md#rejected-events")
                .parameters(requests::REFUSED)
                .parameters(&[Field::optional("format", Shape::Choice(&["json", "csv"])), BOM])
                .reply(200, &[Json(replies::REFUSED_EVENTS), Content::CSV])
                .asks_nodes(),
            events::refused::get,
        )
        .route(
            Route::post(
                "/v1/events/refused/resend",
                Requirement::EVENTS,
                "Send rejected events again; also needs the scope ingest",
            )
            .manual("single-events.md#rejected-events")
            .parameters(requests::REFUSED)
            .reply(200, &[Json(replies::RESENT)])
            .asks_nodes(),
            events::refused::resend,
        )
}

fn checks(app: &Arc<AppState>) -> Routes {
    let [once, follow] = [
        Route::get("/v1/check", Requirement::EVENTS, "Check a site").reply(200, &[Json(replies::CHECK)]),
        Route::get("/v1/check/follow", Requirement::EVENTS, "Check a site as events arrive")
            .reply(200, &[STREAM]),
    ]
    .map(|route| route.manual("check.md").parameters(requests::CHECK).asks_nodes());
    Routes::default().route(once, check::get).route(follow, check::follow).with_state(check::state(app))
}

/// Pages and health checks contain no numbers.
fn process() -> Routes<Arc<AppState>> {
    let [page, file] = [
        Route::get("/", Requirement::Open, "The dashboard").reply(200, &[HTML]),
        Route::get("/assets/{*file}", Requirement::Open, "The dashboard")
            .reply(200, &[Content::Media("*/*")])
            .errors(&[404]),
    ]
    .map(|route| route.manual("dashboard.md").reply(304, &[]));
    Routes::default()
        .listing(page, pages::index)
        .route(file, pages::file)
        .listing(Route::get("/start", Requirement::Open, "First steps").reply(200, &[HTML]), pages::start)
        .route(
            Route::get("/readyz", Requirement::Open, "Readiness for complete answers")
                .manual("observing.md#health-checks")
                .reply(200, &[Json(replies::READINESS)])
                .reply(503, &[Json(replies::READINESS)]),
            super::readyz,
        )
        .route(
            Route::get(
                "/duties/{name}",
                Requirement::Member,
                "Ask if the coordinator is set up for an alert",
            )
            .reply(204, &[])
            .reply(404, &[]),
            super::has_duty,
        )
        .with_standard_routes("Tidemark coordinator", super::metrics, "ok")
}
