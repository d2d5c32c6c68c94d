//! `/v1/settings`: lists, adds and deletes the [records of owners](tidemark_model::owner).
//!
//! Each kind has a route that turns a request into a record. Rights, limits and storing are the same for all.

mod corrections;
mod imported_dates;
mod mails;
mod records;
mod sign_in;

pub use sign_in::MailedLink;
pub(crate) use sign_in::{invited_person, join, links_for_address};

use super::params::Pairs;
use super::site_records::{BODY_TIMEOUT, check_known, permitted_site, random_bytes};
use super::{AppState, read_body_within};
use crate::api::extension::{FixedKind, FixedSetting};
use crate::cluster::notes::{exchange_deliveries, exchange_links};
use crate::cluster::settings;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::{Extension, Json};
use futures::future::join_all;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::calendar::ALL_SITES;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical;
use tidemark_model::owner::change::{self, Author, Refusal};
use tidemark_model::owner::{self, Content, Role, includes, only_site};
use tidemark_proto::v1;
use tidemark_server::access::caller::Sites;
use tidemark_server::access::token::{Scope, Token};
use tidemark_server::access::{Caller, Forbidden, Requirement};
use tidemark_server::http_error::ApiError;
use tidemark_server::request_body::RequestBody;
use tidemark_server::routes::Shape::{Integer, List, Object, Text};
use tidemark_server::routes::{self, Field, Route, Routes, Shape};
use tokio::time::timeout;
use tonic::Code;

const MAX_BODY_BYTES: usize = 32 << 10;
const FAILURES_WITHIN: Duration = Duration::from_secs(2);

const LISTING: Shape = Object(
    "Settings",
    &[
        Field::required("editorOf", Shape::TEXTS).about("Sites of the caller, or `*`."),
        Field::required("ownerOf", Shape::TEXTS),
        Field::required("seesEvents", Shape::Boolean).about("The caller may read the single events of some site."),
        Field::required("records", List(&Shape::ANY_OBJECT))
            .about("Each has `id`, `kind`, `sites`, `author`, `created` and `isSuspended`. A mail has its `failures`, and a person the tokens and mails that end with a removal."),
        Field::required("email", Shape::TEXT_OR_NULL).about("Address of the caller for links by mail; `null` unless the caller is an invited person."),
        Field::required("fixed", List(&Shape::ANY_OBJECT)).about("Values of files and flags."),
    ],
);
const ADDED: Shape = Object(
    "AddedRecord",
    &[
        Field::optional("id", Text),
        Field::optional("secret", Text)
            .about("The token, or the end of the link `#join=`. No later reply has it."),
        Field::optional("events", Integer).about("Events that a correction hides."),
        Field::optional("revenue", List(&Shape::ANY_OBJECT))
            .about("For an order: the `cents` that it hides, for each `currency`."),
        Field::optional("equalOrders", Integer)
            .about("Other orders that are hidden with it, because old days cannot tell them apart."),
        Field::optional("laterRefunds", Integer)
            .about("Refunds of the site since the order. They go on counting."),
    ],
);

/// Body of a `POST`.
trait RecordRequest: DeserializeOwned + Send + 'static {
    const SHAPE: Shape;

    fn check(self, app: &AppState, caller: &Caller) -> impl Future<Output = Result<Draft, ApiError>> + Send;
}

/// Record before it is stored.
struct Draft {
    /// Set if it replaces the record with this id.
    id: Option<String>,
    sites: Vec<String>,
    /// Not set for a preview.
    content: Option<Content>,
    reply: Value,
}

impl Draft {
    fn new(sites: &str, content: Content) -> Self {
        let sites = canonical::listed_sites(sites).map(str::to_owned).collect();
        Self { id: None, sites, content: Some(content), reply: json!({}) }
    }
}

pub(super) fn routes() -> Routes<Arc<AppState>> {
    let [listing, deleting, resuming] = [
        Route::get("/v1/settings", Requirement::QUERY, "List the sites, or all settings of one")
            .parameters(&[Field::SITE.or_absent()])
            .reply(200, &[routes::Content::Json(LISTING)]),
        Route::delete("/v1/settings", Requirement::OWNER, "Delete a record, which undoes it")
            .parameters(&[Field::required("id", Text)])
            .reply(204, &[]),
        Route::post(
            "/v1/settings/resumptions",
            Requirement::OWNER,
            "Resume a suspended record, or take over a token or mail",
        )
        .parameters(&[Field::required("id", Text)])
        .reply(204, &[]),
    ]
    .map(|route| route.manual("owners.md#over-http").asks_nodes());
    Routes::default()
        .route(listing, list)
        .route(deleting, delete)
        .route(resuming, resume)
        .merge(sign_in::routes())
        .merge(declare::<records::NewSite>("/v1/settings/sites", "Add a site, or change it"))
        .merge(declare::<records::NewRemoval>("/v1/settings/removals", "Remove a site"))
        .merge(declare::<records::NewPerson>("/v1/settings/people", "Invite a person"))
        .merge(declare::<records::NewToken>("/v1/settings/tokens", "Make a token that sends events"))
        .merge(declare::<mails::NewMail>("/v1/settings/mails", "Add a summary by e-mail"))
        .merge(declare::<corrections::NewCorrection>(
            "/v1/settings/corrections",
            "Hide events, or move an address",
        ))
}

fn declare<R: RecordRequest>(path: &'static str, summary: &'static str) -> Routes<Arc<AppState>> {
    let route = Route::post(path, Requirement::OWNER, summary)
        .manual("owners.md#over-http")
        .body(&[routes::Content::Json(R::SHAPE)])
        .reply(200, &[routes::Content::Json(ADDED)])
        .asks_nodes();
    Routes::default().route(route, post::<R>)
}

async fn list(
    State(app): State<Arc<AppState>>,
    Extension(caller): Extension<Caller>,
    uri: Uri,
) -> Result<Json<Value>, ApiError> {
    let pairs = Vec::from_iter(Pairs::of(&uri)?);
    let site = (!pairs.is_empty()).then(|| permitted_site(pairs, &caller)).transpose()?;
    let followed = app
        .peers
        .settings
        .wait_until_known()
        .await
        .ok_or_else(|| ApiError::of(Code::Unavailable, settings::UNKNOWN, None))?;
    let [viewed, edited, owned] =
        Role::ALL.map(|role| caller.sites_as(role).map(Sites::to_names).unwrap_or_default());
    let concerns_site = |sites: &[String]| site.as_ref().is_some_and(|site| includes(sites, site));
    let owns_site = concerns_site(&owned);

    let now = app.queries.now();
    let mut records = Vec::new();
    let mut mails = Vec::new();
    for record in &followed.settings.version.records {
        let exists = !followed.settings.is_removed(only_site(record));
        let is_shown = match &record.content {
            Some(Content::Site(_)) => exists && includes(&viewed, only_site(record)),
            Some(Content::Removal(_)) => includes(&viewed, only_site(record)),
            Some(Content::Correction(_) | Content::Import(_)) => exists && concerns_site(&record.sites),
            Some(Content::HeadlineTest(_)) => false,
            Some(Content::View(_)) if !record.sites.iter().all(|site| includes(&viewed, site)) => false,
            Some(Content::Person(_)) if site.is_some() && includes(&owned, ALL_SITES) => true,
            _ => owns_site && concerns_site(&record.sites),
        };
        if is_shown {
            let mut json = records::to_json(record, now);
            json["sites"] = record
                .sites
                .iter()
                .filter(|&site| site == ALL_SITES || includes(&viewed, site))
                .cloned()
                .collect();
            json["canChange"] = match record.content {
                Some(Content::Removal(_)) => includes(&owned, ALL_SITES).into(),
                _ => record.sites.iter().all(|site| includes(&owned, site)).into(),
            };
            json["isCaller"] = (caller.holder().and_then(owner::person_id) == Some(&record.id)).into();
            if let Some(Content::Person(_)) = record.content {
                let of_owned = followed.settings.in_effect().map(|(other, _)| other);
                let of_owned = of_owned.filter(|other| other.sites.iter().all(|site| includes(&owned, site)));
                json["made"] = of_owned
                    .clone()
                    .filter(|other| change::is_made_by(other, &record.id))
                    .map(|other| records::to_json(other, now))
                    .collect();
                json["receives"] = of_owned.filter(|other| change::is_mail_to(other, record)).count().into();
            }
            if let Some(Content::Mail(_)) = record.content {
                mails.push((records.len(), owner::alert_name(record)));
            }
            records.push(json);
        }
    }
    for (at, failures) in
        join_all(mails.iter().map(async |(at, alert)| (*at, failures(&app, alert).await))).await
    {
        records[at]["failures"] = failures;
    }

    let tokens = if owns_site { app.access.file_grants() } else { Vec::new() };
    let tokens = tokens.iter().map(|grant| FixedSetting {
        kind: FixedKind::Token,
        sites: grant.sites.to_names(),
        text: grant.holder.clone(),
    });
    let mut fixed = Vec::from_iter(app.fixed_settings.iter().cloned().chain(tokens));
    fixed.retain(|FixedSetting { kind, sites, .. }| match kind {
        FixedKind::Site | FixedKind::Timezone => sites.iter().all(|site| includes(&viewed, site)),
        FixedKind::MailServer => owns_site,
        _ => concerns_site(sites) && sites.iter().all(|site| includes(&owned, site)),
    });
    fixed.sort_unstable();
    let own_id = caller.holder().and_then(owner::person_id);
    let own = owner::people(&followed.settings.version).find(|(record, _)| own_id == Some(&record.id));
    let sees_events = caller.may_for_some_site(Scope::Events).is_ok();
    let email = own.map(|(_, person)| &person.email);
    Ok(Json(
        json!({ "editorOf": edited, "ownerOf": owned, "seesEvents": sees_events, "email": email, "records": records, "fixed": fixed }),
    ))
}

/// Returns the receivers that lack the last mail of an alert; `null` if the store does not tell at once.
async fn failures(app: &AppState, alert: &str) -> Value {
    let Ok(Ok(stored)) = timeout(FAILURES_WITHIN, exchange_deliveries(&app.peers, alert, None)).await else {
        return Value::Null;
    };
    let failed = stored.deliveries.into_iter().filter(|delivery| !delivery.error.is_empty());
    let to_json = |v1::Delivery { receiver, at_ms, error, is_pending }| {
        let time = EventTime::from_unix_ms(at_ms).to_string();
        json!({ "to": receiver, "time": time, "error": error, "isRetried": is_pending })
    };
    failed.map(to_json).collect()
}

async fn post<R: RecordRequest>(
    State(app): State<Arc<AppState>>,
    Extension(caller): Extension<Caller>,
    body: RequestBody,
) -> Result<Json<Value>, ApiError> {
    let author = author(&caller)?;
    let request: R = super::query::read(&read_body_within(MAX_BODY_BYTES, body, BODY_TIMEOUT).await?)?;
    Ok(Json(store(&app, &author, request.check(&app, &caller).await?).await?))
}

/// Stores a token that is valid for one question, and returns its `id` and `secret`.
pub(crate) async fn add_token_for(
    app: &AppState,
    caller: &Caller,
    site: &str,
    name: &str,
    question: &str,
) -> Result<Value, ApiError> {
    let author = author(caller)?;
    let site = known_site(app, caller, site).await?;
    store(app, &author, records::token_draft(site, name, Some(question))?).await
}

/// Returns the reply to the request of a draft.
async fn store(app: &AppState, author: &Author, draft: Draft) -> Result<Value, ApiError> {
    let Draft { id, sites, content, mut reply } = draft;
    if content.is_none() {
        return Ok(reply);
    }
    let attempt = app.queries.unique_name();
    let id = id.unwrap_or_else(|| format!("{attempt:016x}"));
    let record = v1::OwnerRecord {
        id,
        sites,
        content,
        created_ms: app.queries.now().as_unix_ms(),
        ..v1::OwnerRecord::default()
    };
    settings::change(&app.peers, attempt, |version| {
        change::put(version, author, record.clone()).map_err(refused)
    })
    .await?;
    tracing::info!(id = record.id, kind = records::kind(&record), sites = ?record.sites, by = author.holder, "changed a setting");
    reply["id"] = record.id.into();
    Ok(reply)
}

fn record_id(uri: &Uri) -> Result<String, ApiError> {
    match &Vec::from_iter(Pairs::of(uri)?)[..] {
        [(name, id)] if name == "id" => Ok(id.clone()),
        _ => Err(ApiError::invalid_field("id", "is needed once, and alone: give the id of a record")),
    }
}

async fn resume(
    State(app): State<Arc<AppState>>,
    Extension(caller): Extension<Caller>,
    uri: Uri,
) -> Result<StatusCode, ApiError> {
    let (author, id) = (author(&caller)?, record_id(&uri)?);
    let resume = |version: &mut _| change::resume(version, &author, &id).map_err(refused);
    settings::change(&app.peers, app.queries.unique_name(), resume).await?;
    tracing::info!(id, by = author.holder, "resumed a setting");
    Ok(StatusCode::NO_CONTENT)
}

async fn delete(
    State(app): State<Arc<AppState>>,
    Extension(caller): Extension<Caller>,
    uri: Uri,
) -> Result<StatusCode, ApiError> {
    let author = author(&caller)?;
    let id = record_id(&uri)?;
    let known = Arc::clone(&app.queries.followed().settings);
    let mut links = Vec::new();
    let record = known
        .version
        .records
        .iter()
        .find(|record| record.id == id && author.check(&known.version, &record.sites).is_ok());
    match record.and_then(|record| record.content.as_ref()) {
        Some(Content::Correction(v1::Correction { hidden, .. })) if !hidden.is_empty() => {
            corrections::check_undo(&app, &caller, hidden).await?
        }
        Some(Content::Person(_)) => {
            links = exchange_links(&app.peers, &app.access, v1::SharedLinksRequest::default())
                .await
                .unwrap_or_default()
        }
        _ => {}
    }
    let deleting = settings::change(&app.peers, app.queries.unique_name(), |version| {
        change::delete(version, &author, &id).map_err(refused)
    });
    if let Some(record) = deleting.await? {
        tracing::info!(id, kind = records::kind(&record), sites = ?record.sites, by = author.holder, "deleted a setting");
        // These have ended with their maker already. Deleting them only frees their room.
        for link in links.into_iter().filter(|link| owner::person_id(&link.maker) == Some(&id)) {
            _ = exchange_links(
                &app.peers,
                &app.access,
                v1::SharedLinksRequest { site: link.site, add: None, delete: Some(link.id) },
            )
            .await;
        }
    }
    Ok(StatusCode::NO_CONTENT)
}

fn new_token(question: Option<&str>) -> Result<(String, v1::StoredKey), ApiError> {
    let token = Token::for_settings(random_bytes()?);
    let hash = question.map_or_else(|| token.hash(), |question| token.hash_with(question));
    Ok((token.text().to_owned(), v1::StoredKey { id: token.id().to_string(), hash: hash.to_hex() }))
}

fn author(caller: &Caller) -> Result<Author, Forbidden> {
    let sites = caller.sites_as(Role::Owner).ok_or(Forbidden::Role(Role::Owner))?.to_names();
    Ok(Author { holder: caller.holder().unwrap_or("a member").to_owned(), sites })
}

/// Returns the name of a site that the caller owns.
fn owned_site(caller: &Caller, text: &str) -> Result<String, ApiError> {
    let invalid = |_| ApiError::invalid_field("site", "is not a site: give a host name, like example.com");
    let site = canonical::site(text.trim()).map_err(invalid)?.into_owned();
    caller.may_act(Role::Owner, &site)?;
    Ok(site)
}

/// The same for a site that exists.
async fn known_site(app: &AppState, caller: &Caller, text: &str) -> Result<String, ApiError> {
    let site = owned_site(caller, text)?;
    check_known(app, caller, &site).await?;
    Ok(site)
}

pub(crate) fn refused(refusal: Refusal) -> ApiError {
    match refusal {
        Refusal::NotOwner(_) => {
            ApiError { message: refusal.to_string(), ..Forbidden::Role(Role::Owner).into() }
        }
        Refusal::Conflict(message) => ApiError::of(Code::FailedPrecondition, message, None),
    }
}
