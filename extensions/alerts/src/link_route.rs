//! `/link-by-mail`: sends a new link to an invited person whose session has ended.
//!
//! Invariant: neither a reply nor its time tells whether a person has the address.

use crate::delivery::email::EmailSender;
use crate::delivery::message::{AlertMessage, printable};
use crate::owner_mails::MailServer;
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use reqwest::Url;
use serde_json::{Value, json};
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use tidemark_coordinator::{ApiError, CoordinatorApi, MailedLink, read_body_within};
use tidemark_server::access::Requirement;
use tidemark_server::access::token::hash_secret;
use tidemark_server::request_body::RequestBody;
use tidemark_server::routes::Shape::{self, Boolean, Object, Text};
use tidemark_server::routes::{Content, Field, Route, Routes};
use tokio::sync::Semaphore;

const MAX_BODY_BYTES: usize = 1024;
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// Requests that are worked on at once. One for an unknown address ends at once.
const MAX_RUNNING: usize = 16;

const OFFER: Shape = Object("LinkOffer", &[Field::required("isOffered", Boolean)]);
const REQUEST: Shape = Object("LinkRequest", &[Field::required("email", Text).example("ann@example.com")]);

struct LinkRoute {
    api: CoordinatorApi,
    /// With the address of the dashboard. It never comes from a request, whose sender could name any host.
    server: Option<(MailServer, Url)>,
    running: Arc<Semaphore>,
}

pub(crate) fn routes(api: &CoordinatorApi, server: Option<&MailServer>) -> Routes {
    let server = server.and_then(|server| Some((server.clone(), server.dashboard.clone()?)));
    let state = LinkRoute { api: api.clone(), server, running: Arc::new(Semaphore::new(MAX_RUNNING)) };
    let [offering, asking] = [
        Route::get("/link-by-mail", Requirement::Open, "Tell whether links are sent by mail")
            .reply(200, &[Content::Json(OFFER)]),
        Route::post("/link-by-mail", Requirement::Open, "Ask for a link by mail")
            .body(&[Content::Json(REQUEST)])
            .reply(204, &[]),
    ]
    .map(|route| route.manual("owners.md#lost-access"));
    Routes::default().route(offering, offer).route(asking, ask).with_state(Arc::new(state))
}

async fn offer(State(route): State<Arc<LinkRoute>>) -> Json<Value> {
    Json(json!({ "isOffered": route.server.is_some() }))
}

async fn ask(State(route): State<Arc<LinkRoute>>, body: RequestBody) -> Result<StatusCode, ApiError> {
    let body = read_body_within(MAX_BODY_BYTES, body, BODY_TIMEOUT).await?;
    let body: Value = serde_json::from_slice(&body).unwrap_or_default();
    let Some(email) = body["email"].as_str().map(str::to_owned) else {
        return Err(ApiError::invalid_field("email", r#"is missing: send {"email": "ann@example.com"}"#));
    };
    let Some((server, dashboard)) = route.server.clone() else {
        return Err(ApiError::invalid(
            "links by mail need mail_server and public_url: ask an owner for a link",
        ));
    };
    if let Ok(permit) = Arc::clone(&route.running).try_acquire_owned() {
        tokio::spawn(async move {
            if let Err(error) = send(&route.api, &server, &dashboard, &email).await {
                tracing::warn!(%error, "cannot mail a link for signing in");
            }
            drop(permit);
        });
    }
    Ok(StatusCode::NO_CONTENT)
}

async fn send(
    api: &CoordinatorApi,
    server: &MailServer,
    dashboard: &Url,
    email: &str,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    for MailedLink { name, email, secret } in
        api.links_for_address(email).await.map_err(|error| error.message)?
    {
        let message = AlertMessage {
            id: format!("link-{}", &hash_secret(&secret)[..32]),
            at: api.now(),
            title: "Your link to Tidemark".to_owned(),
            lines: vec![
                format!("This link signs in one browser as {}. It works for an hour:", printable("", &name)),
                format!("{dashboard}#join={secret}"),
                "If you have not asked for it, ignore this mail.".to_owned(),
            ],
            json: Value::Null,
            html: None,
            slack_blocks: None,
        };
        for sender in EmailSender::for_each_receiver(&server.to(vec![email]))? {
            sender.send(&message).await.map_err(|error| error.message)?;
        }
    }
    Ok(())
}
