//! `POST /v1/settings/most-read`: an owner makes the address of a list.

use super::MostReadQuestion;
use super::feed::is_same_server;
use crate::reading::pages;
use axum::extract::State;
use axum::http::Uri;
use axum::{Extension, Json};
use serde_json::{Value, json};
use tidemark_coordinator::{ApiError, CoordinatorApi, Pairs, set_once};
use tidemark_server::access::{Caller, Requirement};
use tidemark_server::routes::Shape::{Object, Text};
use tidemark_server::routes::{Content, Field, Route, Routes, Shape};
use url::Url;

const PARAMETERS: &[Field] = &super::parameters_with(Field::required("name", Text).example("Homepage"));

const MADE: Shape = Object(
    "MadeMostRead",
    &[
        Field::required("id", Text),
        Field::required("path", Text).about("The address without its server. No later reply has it."),
    ],
);

pub(super) fn routes(api: &CoordinatorApi) -> Routes {
    let route = Route::post("/v1/settings/most-read", Requirement::OWNER, "Make a list of most read pages")
        .manual("most-read.md#make-the-address")
        .parameters(PARAMETERS)
        .reply(200, &[Content::Json(MADE)])
        .asks_nodes();
    Routes::default().route(route, make).with_state(api.clone())
}

async fn make(
    State(api): State<CoordinatorApi>,
    Extension(caller): Extension<Caller>,
    uri: Uri,
) -> Result<Json<Value>, ApiError> {
    let (names, others): (Vec<_>, Vec<_>) = Pairs::of(&uri)?.into_iter().partition(|(key, _)| key == "name");
    let mut name = String::new();
    for (key, value) in names {
        set_once(&mut name, key, value)?;
    }
    let question = MostReadQuestion::parse(others)?;
    check_feeds(&question)?;
    let token = api.add_token_for(&caller, &question.site, &name, &question.parameters()).await?;
    let path = question.address("", token["secret"].as_str().unwrap_or_default());
    Ok(Json(json!({ "id": token["id"], "path": path })))
}

/// An owner is not the operator, and may not choose the server that the coordinator asks.
/// Whatever the site's name resolves to, only a server with a certificate for that name gets a request.
fn check_feeds(MostReadQuestion { site, feeds, .. }: &MostReadQuestion) -> Result<(), ApiError> {
    let home = pages::link(site, "/");
    let is_own = |feed| home.as_ref().is_some_and(|home| is_same_server(home, feed));
    // An owner of all sites could add any address and port as a site.
    let is_website =
        |feed: &Url| feed.scheme() == "https" && feed.port().is_none() && feed.domain().is_some();
    if feeds.iter().all(|feed| is_website(feed) && is_own(feed)) {
        return Ok(());
    }
    let message = format!(
        "is not on {site}: give its https:// address without a port, or ask your administrator to run `tidemark token most-read`"
    );
    Err(ApiError::invalid_field("feed", message))
}
