//! `GET`, `POST` and `DELETE` for the notes, goals, saved views, shared links and headline tests of a site.
//!
//! Each reply has all records of its kind and site. A saved view and a link can belong to a list of sites.

mod goals;
mod headline_tests;
mod notes;
mod saved_views;
mod shared_links;

pub(super) use shared_links::random_bytes;

use super::AppState;
use super::body::read_body_within;
use super::params::{Pairs, set_once};
use crate::api::extension::FixedKind;
use crate::cluster::fanout::Deadline;
use crate::query::AnswerError;
use crate::query::sites::list_sites;
use axum::extract::State;
use axum::http::Uri;
use axum::{Extension, Json};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::calendar::ALL_SITES;
use tidemark_model::data::excerpt::quoted;
use tidemark_model::data::schema::MORE_PREFIX;
use tidemark_model::data::web::canonical::{self, is_site_list, listed_sites};
use tidemark_model::owner::{Role, view};
use tidemark_proto::v1;
use tidemark_server::access::token::Scope;
use tidemark_server::access::{Caller, Requirement};
use tidemark_server::http_error::ApiError;
use tidemark_server::request_body::RequestBody;
use tidemark_server::routes::{Content, Field, Route, Routes, Shape};

const MAX_CHARACTERS: usize = 120;
const MAX_BODY_BYTES: usize = 16 << 10;
pub(super) const BODY_TIMEOUT: Duration = Duration::from_secs(10);
const SITES_TIMEOUT: Duration = Duration::from_secs(2);

const FILTERS: Field = Field::optional("filters", Shape::List(&Shape::ANY_OBJECT))
    .about("Filters of a query, each with `in`, `notIn` or `containsAnyCase`.");

/// Body of a `POST`, with the rules of its kind of records.
trait NewRecord: DeserializeOwned + Send + 'static {
    type Checked: Send;

    const NOUN: &str;
    const EXAMPLE: &str;
    const REQUEST: Shape;
    const REPLY: Shape;
    /// True if a record can belong to a list of sites.
    const HAS_GROUPS: bool = false;

    /// Returns the records of a site, of a list of sites, or of `*`.
    fn list(
        app: &AppState,
        caller: &Caller,
        sites: String,
    ) -> impl Future<Output = Result<Value, ApiError>> + Send {
        async move {
            if sites == ALL_SITES || (is_site_list(&sites) && !Self::HAS_GROUPS) {
                return Err(not_one_site());
            }
            Self::exchange(app, caller, sites, None, None).await
        }
    }

    fn check(self, app: &AppState, site: &str) -> Result<Self::Checked, ApiError>;

    /// Applies the change, if there is one, and returns the reply.
    fn exchange(
        app: &AppState,
        caller: &Caller,
        site: String,
        add: Option<Self::Checked>,
        delete: Option<String>,
    ) -> impl Future<Output = Result<Value, ApiError>> + Send;
}

pub(super) fn routes() -> Routes<Arc<AppState>> {
    let notes = ["List the notes of a site", "Add a note", "Delete a note"];
    let goals = ["List the goals of a site", "Add a goal, or change it", "Delete a goal"];
    let views = ["List the saved views of a site", "Save a view", "Delete a saved view"];
    let links = ["List the shared links of a site", "Make a shared link", "Revoke a shared link"];
    let tests = ["List the headline tests of a site", "Start a headline test", "End a headline test"];
    declare::<notes::NewNote>("/v1/notes", "dashboard.md#notes", notes)
        .merge(declare::<goals::NewGoal>("/v1/goals", "goals.md#over-http", goals))
        .merge(declare::<saved_views::NewView>("/v1/saved-views", "sharing.md#over-http", views))
        .merge(declare::<shared_links::NewLink>("/v1/shared-links", "sharing.md#over-http", links))
        .merge(declare::<headline_tests::NewTest>("/v1/headline-tests", "headlines.md#over-http", tests))
}

fn declare<R: NewRecord>(
    path: &'static str,
    manual: &'static str,
    [list, add, remove]: [&'static str; 3],
) -> Routes<Arc<AppState>> {
    let [list, add, remove] = [
        Route::get(path, Requirement::QUERY, list),
        Route::post(path, Requirement::EDITOR, add).body(&[Content::Json(R::REQUEST)]),
        Route::delete(path, Requirement::EDITOR, remove).parameters(&[Field::required("id", Shape::Text)]),
    ]
    .map(|route| {
        route.manual(manual).parameters(&[Field::SITE]).reply(200, &[Content::Json(R::REPLY)]).asks_nodes()
    });
    Routes::default().route(list, get::<R>).route(add, post::<R>).route(remove, delete::<R>)
}

async fn get<R: NewRecord>(
    State(app): State<Arc<AppState>>,
    Extension(caller): Extension<Caller>,
    uri: Uri,
) -> Result<Json<Value>, ApiError> {
    let typed = site_parameter(Pairs::of(&uri)?.into_iter().collect())?;
    let sites = if typed == ALL_SITES { typed } else { permitted_sites(&typed, true, &caller)? };
    R::list(&app, &caller, sites).await.map(Json)
}

async fn post<R: NewRecord>(
    State(app): State<Arc<AppState>>,
    Extension(caller): Extension<Caller>,
    uri: Uri,
    body: RequestBody,
) -> Result<Json<Value>, ApiError> {
    let site =
        permitted_sites(&site_parameter(Pairs::of(&uri)?.into_iter().collect())?, R::HAS_GROUPS, &caller)?;
    caller.may_act(Role::Editor, &site)?;
    view::check_sites(&site).map_err(AnswerError::from)?;
    let body = read_body_within(MAX_BODY_BYTES, body, BODY_TIMEOUT).await?;
    let record: R = serde_json::from_slice(&body)
        .map_err(|error| ApiError::invalid(format!("{error}: send a {} like {}", R::NOUN, R::EXAMPLE)))?;
    let record = record.check(&app, &site)?;
    check_known(&app, &caller, &site).await?;
    R::exchange(&app, &caller, site, Some(record), None).await.map(Json)
}

async fn delete<R: NewRecord>(
    State(app): State<Arc<AppState>>,
    Extension(caller): Extension<Caller>,
    uri: Uri,
) -> Result<Json<Value>, ApiError> {
    let (ids, others): (Vec<_>, Vec<_>) = Pairs::of(&uri)?.into_iter().partition(|(name, _)| name == "id");
    let site = permitted_sites(&site_parameter(others)?, R::HAS_GROUPS, &caller)?;
    caller.may_act(Role::Editor, &site)?;
    let [(_, id)] = ids.as_slice() else {
        return Err(ApiError::invalid_field("id", format!("is needed once: give the id of a {}", R::NOUN)));
    };
    R::exchange(&app, &caller, site, None, Some(id.clone())).await.map(Json)
}

/// Refuses a site that has no events, and was not added. Otherwise a token for all sites could fill the store with the records of made-up ones.
pub(super) async fn check_known(app: &AppState, caller: &Caller, sites: &str) -> Result<(), ApiError> {
    let followed = app.queries.followed();
    let mut unknown = Vec::from_iter(listed_sites(sites));
    unknown.retain(|&site| {
        !app.fixed_settings.iter().any(|fixed| fixed.kind == FixedKind::Site && fixed.sites == [site])
            && followed.settings.sites().all(|(added, _)| added != site)
    });
    if unknown.is_empty() {
        return Ok(());
    }
    let listing = list_sites(&app.peers, caller, Deadline::after(SITES_TIMEOUT)).await;
    match unknown.iter().find(|site| listing.complete && listing.sites.iter().all(|listed| listed != *site)) {
        Some(site) if is_site_list(sites) => Err(ApiError::invalid_field(
            "site",
            format!("{} has no events: check its spelling", quoted(site)),
        )),
        Some(_) => Err(ApiError::invalid_field("site", "has no events: check its spelling")),
        None => Ok(()),
    }
}

pub(super) fn permitted_site(pairs: Vec<(String, String)>, caller: &Caller) -> Result<String, ApiError> {
    permitted_sites(&site_parameter(pairs)?, false, caller)
}

fn site_parameter(pairs: Vec<(String, String)>) -> Result<String, ApiError> {
    let mut site = String::new();
    for (name, value) in pairs {
        if name != "site" {
            return Err(ApiError::invalid_field(name, "is not a parameter: give site, and id to delete"));
        }
        set_once(&mut site, name, value)?;
    }
    Ok(site)
}

fn permitted_sites(typed: &str, may_be_list: bool, caller: &Caller) -> Result<String, ApiError> {
    let sites = canonical::site_list(typed).ok().filter(|sites| may_be_list || !is_site_list(sites));
    let sites = sites.ok_or_else(not_one_site)?;
    caller.may(Scope::Query, &sites)?;
    Ok(sites)
}

fn not_one_site() -> ApiError {
    ApiError::invalid_field("site", "is not a site: give one, like example.com")
}

/// Checks the filters of a saved view or a link. People who may not see single events will read them, and query with them.
fn check_filters(app: &AppState, filters: &[v1::Filter]) -> Result<(), ApiError> {
    view::check_filters(filters, &app.schema, app.queries.now()).map_err(AnswerError::from)?;
    for filter in filters {
        if let Some(name) = filter.dimension.strip_prefix(MORE_PREFIX)
            && app.schema.dimension_index(name).is_none()
            && app.queries.field_access().check_name(name).is_err()
        {
            let message = format!("have {}, which only owners may see: remove that filter", quoted(name));
            return Err(ApiError::invalid_field("filters", message));
        }
    }
    Ok(())
}

/// Returns a short text without the spaces around it.
pub(super) fn short_line(field: &str, noun: &str, text: &str) -> Result<String, ApiError> {
    let text = text.trim();
    if text.is_empty() || text.chars().count() > MAX_CHARACTERS || text.contains(char::is_control) {
        let message = format!("is not a {noun}: give one line of 1 to {MAX_CHARACTERS} characters");
        return Err(ApiError::invalid_field(field, message));
    }
    Ok(text.to_owned())
}
