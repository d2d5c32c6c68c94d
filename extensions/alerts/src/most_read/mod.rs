//! `GET /v1/most-read?site=...&token=...`: the most read pages of a site, for the site's own readers.
//!
//! The token is valid for one question. So visitors cannot ask another one, and cannot add entries to the cache.

mod cache;
mod feed;
mod making;
mod question;
mod ranking;

#[cfg(any(test, feature = "fuzzing"))]
pub use feed::fuzz_feed;
pub use question::MostReadQuestion;

use axum::extract::State;
use axum::http::header::{ACCESS_CONTROL_ALLOW_ORIGIN, CACHE_CONTROL, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Response};
use cache::ListCache;
use feed::FeedCache;
use std::sync::Arc;
use tidemark_coordinator::{ApiError, CoordinatorApi, Pairs};
use tidemark_server::access::keyring::TokenRejection;
use tidemark_server::access::{Caller, Requirement};
use tidemark_server::routes::Shape::{self, Boolean, Integer, List, Object, Text};
use tidemark_server::routes::{Content, Field, Route, Routes};

/// Caches may keep a list as long as the coordinator does, and for a day while the coordinator fails.
const CACHING: &str = "public, max-age=30, stale-while-revalidate=30, stale-if-error=86400";

const PARAMETERS: &[Field] =
    &parameters_with(Field::optional("token", Text).about("Token for exactly these parameters."));

/// Returns the parameters of a question, and one more.
const fn parameters_with(last: Field) -> [Field; 8] {
    [
        Field::SITE,
        Field::optional("since", Text).about("From `5m` to `7d`.").example("1h"),
        Field::optional("top", Integer).about("Number of pages."),
        Field::optional("minimum", Integer).about("Readers that a page needs."),
        Field::optional("where", Shape::TEXTS).about("Conditions, like `section=sport`."),
        Field::optional("feed", Shape::TEXTS).about("Feeds with the only stories that the list may have."),
        Field::optional("numbers", Boolean).about("Shows the number of readers."),
        last,
    ]
}

const LIST: Shape = Object(
    "MostRead",
    &[
        Field::required("site", Text),
        Field::required("time", Text),
        Field::required("complete", Boolean),
        Field::required("pages", List(&PAGE)),
    ],
);

const PAGE: Shape = Object(
    "MostReadPage",
    &[
        Field::required("title", Text),
        Field::required("url", Text),
        Field::required("path", Text),
        Field::optional("readers", Integer),
    ],
);

#[derive(Default)]
struct Caches {
    lists: ListCache,
    feeds: FeedCache,
}

pub(crate) fn routes(api: &CoordinatorApi) -> Routes {
    let state = (api.clone(), Arc::new(Caches::default()));
    let route = Route::get(question::PATH, Requirement::Open, "Most read pages, with a token in the address")
        .manual("most-read.md")
        .parameters(PARAMETERS)
        .reply(200, &[Content::Json(LIST)])
        .errors(&[401])
        .asks_nodes();
    Routes::default().route(route, serve).with_state(state).merge(making::routes(api))
}

async fn serve(State((api, caches)): State<(CoordinatorApi, Arc<Caches>)>, request: Parts) -> Response {
    let (question, caller) = match permitted_question(&api, &request) {
        Ok(permitted) => permitted,
        Err(error) => return for_all_origins(refusal(error)),
    };
    let ranking = {
        let api = api.clone();
        let question = question.clone();
        let caches = Arc::clone(&caches);
        async move { ranking::read(&api, &caches.feeds, &question).await }
    };
    let response = match caches.lists.get(question.parameters(), api.now(), ranking).await {
        Ok(list) => {
            let headers = [
                (CONTENT_TYPE, "application/json"),
                (CACHE_CONTROL, CACHING),
                (X_CONTENT_TYPE_OPTIONS, "nosniff"),
            ];
            (headers, list).into_response()
        }
        Err(error) => refusal(error),
    };
    // Without tokens, any web page could ask any question of a coordinator on its visitor's machine.
    if matches!(caller, Caller::Anyone) { response } else { for_all_origins(response) }
}

fn permitted_question(api: &CoordinatorApi, request: &Parts) -> Result<(MostReadQuestion, Caller), ApiError> {
    let (tokens, others): (Vec<_>, Vec<_>) =
        Pairs::of(&request.uri)?.into_iter().partition(|(name, _)| name == "token");
    let question = MostReadQuestion::parse(others)?;
    let token = tokens.first().map_or("", |(_, token)| token.as_str());
    let caller = api.access().caller_for(request, token, &question.parameters()).map_err(|rejection| {
        let problem = match rejection {
            // Caches keep their list after this status.
            TokenRejection::Unconfirmed => return cache::unavailable(),
            TokenRejection::Revoked => "the token was revoked",
            TokenRejection::Expired => "the token has expired",
            TokenRejection::Missing if api.access().is_open() => {
                "the coordinator needs --tokens to answer other machines"
            }
            _ => "the address has no token for its parameters",
        };
        let message = format!("{problem}: make an address in Settings, or with `tidemark token most-read`");
        ApiError::new(StatusCode::UNAUTHORIZED, "unauthenticated", message)
    })?;
    // Otherwise every caller could make the coordinator fetch any address.
    if !question.feeds.is_empty() && matches!(caller, Caller::Anyone) {
        return Err(ApiError::invalid_field("feed", "needs a token: start the coordinator with --tokens"));
    }
    Ok((question, caller))
}

fn refusal(error: ApiError) -> Response {
    ([(CACHE_CONTROL, "no-store")], error).into_response()
}

fn for_all_origins(mut response: Response) -> Response {
    response.headers_mut().insert(ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
    response
}
