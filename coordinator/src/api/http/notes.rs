//! `GET`, `POST` and `DELETE /v1/notes?site=...`: notes of a site, such as "newsletter sent".
//!
//! Owns: parameters, valid notes, and their JSON. Each reply has all notes of the site.
//! Does not own: storing them (`crate::cluster::notes`).

use super::AppState;
use super::body::read_body_within;
use super::params::{Pairs, set_once};
use crate::cluster::fanout::Deadline;
use crate::cluster::notes::exchange;
use crate::query::sites::list_sites;
use axum::extract::State;
use axum::http::Uri;
use axum::{Extension, Json};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::canonical;
use tidemark_model::data::text::one_line;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::access::token::Scope;
use tidemark_server::http_error::ApiError;
use tidemark_server::request_body::RequestBody;
use v1::notes_request::Change;

const MAX_CHARACTERS: usize = 120;
const MAX_BODY_BYTES: usize = 4 << 10;
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
const SITES_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewNote {
    text: String,
    time: Option<String>,
}

pub(super) async fn get(
    State(app): State<Arc<AppState>>,
    Extension(caller): Extension<Caller>,
    uri: Uri,
) -> Result<Json<Value>, ApiError> {
    let site = permitted_site(Pairs::of(&uri)?.into_iter().collect(), &caller)?;
    reply(&app, site, None).await
}

pub(super) async fn post(
    State(app): State<Arc<AppState>>,
    Extension(caller): Extension<Caller>,
    uri: Uri,
    body: RequestBody,
) -> Result<Json<Value>, ApiError> {
    let site = permitted_site(Pairs::of(&uri)?.into_iter().collect(), &caller)?;
    let body = read_body_within(MAX_BODY_BYTES, body, BODY_TIMEOUT).await?;
    let note = parse_note(&app, &site, &body)?;
    // Otherwise a token for all sites could fill the store with the notes of made-up ones.
    let listing = list_sites(&app.peers, &caller, Deadline::after(SITES_TIMEOUT)).await;
    if listing.complete && !listing.sites.contains(&site) {
        return Err(ApiError::invalid_field("site", "has no events: check its spelling"));
    }
    reply(&app, site, Some(Change::Add(note))).await
}

pub(super) async fn delete(
    State(app): State<Arc<AppState>>,
    Extension(caller): Extension<Caller>,
    uri: Uri,
) -> Result<Json<Value>, ApiError> {
    let (ids, others): (Vec<_>, Vec<_>) = Pairs::of(&uri)?.into_iter().partition(|(name, _)| name == "id");
    let site = permitted_site(others, &caller)?;
    let [(_, id)] = ids.as_slice() else {
        return Err(ApiError::invalid_field("id", "is needed once: give the id of a note"));
    };
    reply(&app, site, Some(Change::Delete(id.clone()))).await
}

fn permitted_site(pairs: Vec<(String, String)>, caller: &Caller) -> Result<String, ApiError> {
    let mut site = String::new();
    for (name, value) in pairs {
        if name != "site" {
            return Err(ApiError::invalid_field(name, "is not a parameter: give site, and id to delete"));
        }
        set_once(&mut site, name, value)?;
    }
    let invalid = |_| ApiError::invalid_field("site", "is not a site: give one, like example.com");
    let site = canonical::site(&site).map_err(invalid)?.into_owned();
    caller.may(Scope::Query, &site)?;
    Ok(site)
}

fn parse_note(app: &AppState, site: &str, body: &[u8]) -> Result<v1::Note, ApiError> {
    let NewNote { text, time } = serde_json::from_slice(body).map_err(|error| {
        ApiError::invalid(format!("{error}: send a note like {{\"text\": \"Newsletter sent\"}}"))
    })?;
    let text = text.trim();
    if text.is_empty() || text.chars().count() > MAX_CHARACTERS || text.contains(char::is_control) {
        let message = format!("is not a note: give one line of 1 to {MAX_CHARACTERS} characters");
        return Err(ApiError::invalid_field("text", message));
    }
    let time = time.as_deref().unwrap_or("now");
    let time = EventTime::parse_in(time, app.queries.now(), &app.queries.calendar(site));
    let time = time.map_err(|error| ApiError::invalid_field("time", error))?;
    Ok(v1::Note { time_ms: time.as_unix_ms(), text: text.to_owned(), ..v1::Note::default() })
}

async fn reply(app: &AppState, site: String, change: Option<Change>) -> Result<Json<Value>, ApiError> {
    let notes = exchange(&app.peers, v1::NotesRequest { site, change }).await?;
    let to_json = |note: v1::Note| json!({ "id": note.id, "time": EventTime::from_unix_ms(note.time_ms).to_string(), "text": one_line(&note.text, " ") });
    Ok(Json(json!({ "notes": notes.into_iter().map(to_json).collect::<Vec<_>>() })))
}
