//! Links by which invited people sign in: invitations, and the links that people make or ask for themselves.

use super::mails::is_mail_address;
use super::{MAX_BODY_BYTES, new_token};
use crate::api::http::site_records::{BODY_TIMEOUT, random_bytes, short_line};
use crate::api::http::{AppState, query, read_body_within};
use crate::cluster::settings;
use axum::extract::State;
use axum::http::StatusCode;
use axum::{Extension, Json};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use tidemark_model::owner::{self, links};
use tidemark_proto::v1;
use tidemark_server::access::token::{hash_secret, new_secret};
use tidemark_server::access::{Caller, Requirement};
use tidemark_server::http_error::ApiError;
use tidemark_server::request_body::RequestBody;
use tidemark_server::routes::Shape::{Boolean, Object, Text};
use tidemark_server::routes::{Content, Field, Route, Routes, Shape};
use tonic::Code;

const OWN_CHANGE: Shape = Object(
    "OwnChange",
    &[
        Field::optional("email", Text).about("Address for links by mail. An empty one deletes it."),
        Field::optional("link", Boolean).about("Makes a link for another browser."),
    ],
);
const OWN_LINK: Shape =
    Object("OwnLink", &[Field::optional("secret", Text).about("The end of the link `#join=`.")]);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OwnChange {
    email: Option<String>,
    #[serde(default)]
    link: bool,
}

/// Link that a person has asked for by mail.
pub struct MailedLink {
    /// Name of the person.
    pub name: String,
    /// Address as the person has stored it.
    pub email: String,
    /// End of the link `#join=`.
    pub secret: String,
}

pub(super) fn routes() -> Routes<Arc<AppState>> {
    let route = Route::post("/v1/settings/me", Requirement::QUERY, "Set your own address, or add a browser")
        .manual("owners.md#over-http")
        .body(&[Content::Json(OWN_CHANGE)])
        .reply(200, &[Content::Json(OWN_LINK)])
        .asks_nodes();
    Routes::default().route(route, change_own)
}

async fn change_own(
    State(app): State<Arc<AppState>>,
    Extension(caller): Extension<Caller>,
    body: RequestBody,
) -> Result<Json<Value>, ApiError> {
    let uninvited =
        || ApiError::of(Code::PermissionDenied, "only invited people have links: ask an owner for one", None);
    let id = caller.holder().and_then(owner::person_id).ok_or_else(uninvited)?;
    let OwnChange { email, link } =
        query::read(&read_body_within(MAX_BODY_BYTES, body, BODY_TIMEOUT).await?)?;
    let email = email.as_deref().map(own_address).transpose()?;
    let secret = if link { Some(new_secret(random_bytes()?)) } else { None };
    settings::change(&app.peers, app.queries.unique_name(), |version| {
        let person = links::person_mut(version, id).ok_or_else(uninvited)?;
        if let Some(email) = email {
            email.clone_into(&mut person.email);
        }
        if let Some(secret) = &secret {
            links::set_own_link(person, hash_secret(secret), app.queries.now());
        }
        Ok(())
    })
    .await?;
    Ok(Json(secret.map_or_else(|| json!({}), |secret| json!({ "secret": secret }))))
}

fn own_address(text: &str) -> Result<&str, ApiError> {
    let address = Some(text.trim()).filter(|address| address.is_empty() || is_mail_address(address));
    address
        .ok_or_else(|| ApiError::invalid_field("email", "is not an address: give one like ann@example.com"))
}

/// Makes a link for each person with this address who has not just got one. Anyone can call this, so other addresses cause no request to the store.
pub(crate) async fn links_for_address(app: &AppState, email: &str) -> Result<Vec<MailedLink>, ApiError> {
    let now = app.queries.now();
    let known = Arc::clone(&app.queries.followed().settings);
    let mut made = Vec::new();
    for (record, _) in owner::people(&known.version).filter(|(_, person)| links::may_mail(person, email, now))
    {
        let secret = new_secret(random_bytes()?);
        let making = settings::change(&app.peers, app.queries.unique_name(), |version| {
            let person =
                links::person_mut(version, &record.id).filter(|person| links::may_mail(person, email, now));
            Ok(person.map(|person| {
                links::set_own_link(person, hash_secret(&secret), now);
                MailedLink { name: person.name.clone(), email: person.email.clone(), secret: secret.clone() }
            }))
        });
        made.extend(making.await?);
    }
    Ok(made)
}

fn ended() -> ApiError {
    ApiError::new(
        StatusCode::UNAUTHORIZED,
        "ended_invitation",
        "the link has expired or was used: ask for another one",
    )
}

/// Returns the person whom a link signs in. Anyone can call this, so a made-up secret causes no request to the store.
pub(crate) async fn invited_person(app: &AppState, secret: &str) -> Result<v1::Person, ApiError> {
    let hash = hash_secret(secret);
    let find = |version: &v1::OwnerSettings| {
        let mut people = owner::people(version).map(|(_, person)| person);
        people.find(|person| links::opens(person, &hash, app.queries.now())).cloned()
    };
    app.peers.settings.wait_for(|version| find(version).is_some()).await;
    let known =
        app.peers.settings.known().ok_or_else(|| ApiError::of(Code::Unavailable, settings::UNKNOWN, None))?;
    find(&known.settings.version).ok_or_else(ended)
}

/// Uses up a link, and returns the new token of its person.
pub(crate) async fn join(app: &AppState, secret: &str, name: &str, email: &str) -> Result<String, ApiError> {
    let name = if name.trim().is_empty() { "Owner".to_owned() } else { short_line("name", "name", name)? };
    let email = own_address(email)?;
    invited_person(app, secret).await?;
    let hash = hash_secret(secret);
    let (token, key) = new_token(None)?;
    settings::change(&app.peers, app.queries.unique_name(), |version| {
        let person = links::join(version, &hash, &key, &name, app.queries.now()).ok_or_else(ended)?;
        if !email.is_empty() {
            email.clone_into(&mut person.email);
        }
        Ok(())
    })
    .await?;
    Ok(token)
}
