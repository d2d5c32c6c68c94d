//! Table of the edge's routes.
//!
//! Browsers cannot keep a secret, so only the metrics require a token. The sites that an edge accepts are in its settings.

use crate::api::http::{self, AppState};
use crate::api::{check, collect, headlines, passed};
use crate::peers::message;
use crate::trackers;
use axum::Router;
use std::sync::Arc;
use tidemark_server::access::Access;
use tidemark_server::access::Requirement::Open;
use tidemark_server::routes::Content::{self, Json};
use tidemark_server::routes::Shape::{self, Any, Boolean, Either, Integer, List, Map, Null, Object, Text};
use tidemark_server::routes::{Field, Route, Routes};

const SEALED: Content = Content::Media("application/octet-stream");
const TIME: Shape = Either(&[Text, Integer]);
const URL: Field = Field::required("url", Text).about("Path or full address.").example("/hello");
const KIND: Field = Field::optional("kind", Text).about("By default `view`.");
const REFERRER: Field = Field::optional("referrer", Text);
const VISITOR: Field =
    Field::optional("visitor", Text).about("By default derived from address and user agent.");

const POST: Shape = Object(
    "Post",
    &[
        Field::SITE,
        Field::optional("id", Text).about("Posts with the same id count once."),
        Field::optional("sent", TIME).about("Time of the post by the sender's clock."),
        Field::required("events", List(&EVENT)),
    ],
);

const EVENT: Shape = Object(
    "Event",
    &[
        URL,
        KIND,
        REFERRER,
        VISITOR,
        Field::optional("time", TIME).about("RFC 3339 or Unix milliseconds."),
        Field::optional("id", Any).about("Text or number. Orders with the same kind and id count once."),
        Field::optional("order", Shape::Boolean)
            .about("True if the id names an order, false if it does not."),
        Field::optional("userAgent", Text).about("User agent of the visitor, if a server sends the event."),
        Field::optional("address", Text).about("IP address of the visitor, if a server sends the event."),
        Field::optional("dimensions", Map(&Shape::Either(&[Text, Shape::TEXTS])))
            .about("Only author and tag can be lists."),
        Field::optional("values", Map(&Integer)),
        Field::optional("properties", Any),
        Field::optional("status", Any).about("HTTP status of the page. An error page is not a view."),
        Field::optional("markup", Any).about("Markup of the page, as the tracker collects it."),
        Field::optional("canonical", Any)
            .about("Canonical link of the page. Its parameters stay in the URL."),
        Field::optional("webdriver", Any).about("True if a program drives the browser, which is then a bot."),
        Field::optional("visit", Any)
            .about("Text that the page got from the tracker, if a server sends the event."),
    ],
);

const ACKNOWLEDGEMENT: Shape = Object(
    "Acknowledgement",
    &[
        Field::required("accepted", Integer),
        Field::required("rejected", List(&REJECTION)),
        Field::optional("known", Text).about("For the tracker: the visit so far."),
        Field::optional("shared", Boolean).about("For the tracker: the site has several hosts."),
        Field::optional("visit", Text).about("For the tracker: the text that the page has asked for."),
    ],
);

const REJECTION: Shape = Object(
    "Rejection",
    &[Field::required("index", Integer), Field::required("reason", Text), Field::optional("message", Text)],
);

const FATE: Shape = Object(
    "Fate",
    &[
        Field::required("refusal", Either(&[Shape::ANY_OBJECT, Null])).about("Error that a post would get."),
        Field::required("ignoresProxy", Boolean),
        Field::required("seesPrivateAddress", Boolean),
        Field::required("seesCdnAgent", Boolean).about("The user agent is that of CloudFront."),
        Field::required("seesCdnAddress", Boolean).about("The address is that of a server of Fastly."),
    ],
);

const READINESS: Shape = Object(
    "Readiness",
    &[
        Field::required("ready", Boolean),
        Field::optional("code", Text),
        Field::optional("message", Text),
        Field::optional("field", Null),
    ],
);

pub(crate) fn router(app: Arc<AppState>, access: &Access) -> Router {
    let mut routes = Routes::default();
    // Filter lists do not block the short names.
    for path in ["/tidemark.js", "/s.js"] {
        routes = routes.route(script(path, "The tracker").manual("tracker.md"), http::tracker);
    }
    for path in collect::PATHS {
        let collect = Route::post(path, Open, "Send events")
            .manual("edge.md#from-a-server")
            .header(Field::optional("Idempotency-Key", Text).about("The same as the `id` of the post."))
            .body(&[Json(POST)])
            .reply(204, &[])
            .reply(200, &[Json(ACKNOWLEDGEMENT)])
            .errors(http::REFUSALS);
        routes = routes.route(collect, collect::post).route(Route::preflight(path), http::preflight);
    }
    routes
        .route(
            Route::get("/t.gif", Open, "Send one event with an image")
                .manual("tracker.md")
                .parameters(&[Field::SITE, URL.or_absent(), KIND, REFERRER, VISITOR])
                .reply(200, &[http::PIXEL])
                .errors(http::REFUSALS),
            http::pixel,
        )
        .route(
            script("/overlay.js", "The overlay for editors").manual("homepage.md#the-overlay"),
            http::overlay,
        )
        .route(
            script("/headlines.js", "The script for headline tests")
                .manual("headlines.md#for-your-developer")
                .parameters(&[Field::SITE])
                .errors(&[400, 403]),
            headlines::get,
        )
        .route(
            Route::get("/v1/check", Open, "The fate that a post would have")
                .manual("check.md#if-nothing-arrives")
                .parameters(&[Field::SITE])
                .reply(200, &[Json(FATE)]),
            check::get,
        )
        .route(
            Route::post(message::PATH, Open, "Calls between the edges of a cluster")
                .manual("edge.md#several-edges")
                .body(&[SEALED])
                .reply(200, &[SEALED])
                .errors(&[403]),
            passed::answer,
        )
        .merge(trackers::routes())
        .route(
            Route::get("/readyz", Open, "Readiness for events")
                .manual("observing.md#health-checks")
                .reply(200, &[Json(READINESS)])
                .reply(503, &[Json(READINESS)]),
            http::readyz,
        )
        .with_standard_routes("Tidemark edge", http::metrics, "ok")
        .with_state(app)
        .into_router(access, http::wrong_method)
        .fallback(http::unknown_route)
}

fn script(path: &'static str, summary: &'static str) -> Route {
    Route::get(path, Open, summary).reply(200, &[Content::Media("text/javascript")]).reply(304, &[])
}
