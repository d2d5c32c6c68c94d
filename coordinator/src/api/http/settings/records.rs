//! Requests for sites, removals, people and tokens, and the JSON of all records.

use super::{Draft, RecordRequest, imported_dates, known_site, new_token, owned_site};
use crate::api::extension::FixedKind;
use crate::api::http::AppState;
use crate::api::http::site_records::{random_bytes, short_line};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tidemark_model::data::calendar::{ALL_SITES, Timezone};
use tidemark_model::data::excerpt::quoted;
use tidemark_model::data::time::EventTime;
use tidemark_model::owner::change::ERASE_AFTER;
use tidemark_model::owner::import::import_kind;
use tidemark_model::owner::links::{INVITATION_LIFETIME, is_invited};
use tidemark_model::owner::{self, Content, Role};
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::access::token::{hash_secret, new_secret};
use tidemark_server::http_error::ApiError;
use tidemark_server::routes::Shape::{Boolean, Choice, Object, Text};
use tidemark_server::routes::{Field, Shape};
use url::Url;

const MAX_ORIGINS: usize = 50;
const MAX_PARAMETER_BYTES: usize = 100;
pub(super) const MAX_ADDRESS_BYTES: usize = 254;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct NewSite {
    site: String,
    timezone: String,
    #[serde(default)]
    origins: Vec<String>,
    #[serde(default)]
    search_parameter: String,
}

impl RecordRequest for NewSite {
    const SHAPE: Shape = Object(
        "NewSite",
        &[
            Field::SITE,
            Field::required("timezone", Text).example("Europe/Berlin"),
            Field::optional("origins", Shape::TEXTS).about("Other websites whose pages belong to the site."),
            Field::optional("searchParameter", Text)
                .about("Parameter with the terms of the site's own search."),
        ],
    );

    async fn check(self, app: &AppState, caller: &Caller) -> Result<Draft, ApiError> {
        let site = owned_site(caller, &self.site)?;
        // An edge would read the rest as an origin.
        if site.contains('=') {
            return Err(ApiError::invalid_field(
                "site",
                "has an equals sign: give a host name, like example.com",
            ));
        }
        if app.queries.followed().settings.is_removed(&site) {
            return Err(ApiError::invalid_field("site", "was removed: restore it instead"));
        }
        let timezone: Timezone =
            self.timezone.trim().parse().map_err(|error| ApiError::invalid_field("timezone", error))?;
        let mut origins = Vec::new();
        for text in self.origins.iter().take(MAX_ORIGINS) {
            origins.extend(parse_origins(text.trim())?);
        }
        let mut seen = BTreeSet::new();
        origins.retain(|origin| seen.insert(origin.clone()));
        if origins.len().max(self.origins.len()) > MAX_ORIGINS {
            return Err(ApiError::invalid_field(
                "origins",
                format!("are too many: give at most {MAX_ORIGINS}"),
            ));
        }
        let search_parameter = parse_search_parameter(&self.search_parameter)?;
        Box::pin(imported_dates::check(app, caller, &site, &timezone)).await?;
        let content =
            Content::Site(v1::AddedSite { timezone: timezone.to_string(), origins, search_parameter });
        Ok(Draft { id: Some(format!("site:{site}")), ..Draft::new(&site, content) })
    }
}

/// Parses the name of a parameter, also as it stands in an address: `?q=`.
fn parse_search_parameter(text: &str) -> Result<String, ApiError> {
    let name = text.trim().trim_start_matches(['?', '&']).trim_end_matches('=');
    let is_name = name.chars().all(|letter| letter.is_alphanumeric() || "_-.[]".contains(letter));
    if !is_name || name.len() > MAX_PARAMETER_BYTES {
        let message =
            format!("is not a name of up to {MAX_PARAMETER_BYTES} bytes: for /search?q=ferry, give q");
        return Err(ApiError::invalid_field("searchParameter", message));
    }
    Ok(name.to_owned())
}

/// Returns the origins that an entry stands for. Test pages mostly lack HTTPS, so a host like `localhost:3000` stands for both schemes.
fn parse_origins(text: &str) -> Result<Vec<String>, ApiError> {
    let mut origins = vec![parse_origin(text)?];
    if !text.contains("://")
        && let Ok(url) = Url::parse(&origins[0])
        && (url.port().is_some()
            || url.domain().is_none_or(|host| host.rsplit('.').next() == Some("localhost")))
    {
        origins.push(parse_origin(&format!("http://{text}"))?);
    }
    Ok(origins)
}

fn parse_origin(text: &str) -> Result<String, ApiError> {
    // Sandboxed frames send this.
    if text == "null" {
        return Ok(text.to_owned());
    }
    let url = if text.contains("://") { Url::parse(text) } else { Url::parse(&format!("https://{text}")) };
    let origin = url
        .ok()
        .filter(|url| matches!(url.scheme(), "http" | "https"))
        .map(|url| url.origin().ascii_serialization());
    origin.filter(|origin| origin.len() <= MAX_ADDRESS_BYTES && !origin.contains('*')).ok_or_else(|| {
        ApiError::invalid_field(
            "origins",
            format!("have {}: give addresses like https://shop.example.com", quoted(text)),
        )
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewRemoval {
    site: String,
    confirmation: String,
}

impl RecordRequest for NewRemoval {
    const SHAPE: Shape = Object(
        "NewRemoval",
        &[Field::SITE, Field::required("confirmation", Text).about("The name of the site again.")],
    );

    async fn check(self, app: &AppState, caller: &Caller) -> Result<Draft, ApiError> {
        caller.may_act(Role::Owner, ALL_SITES)?;
        let site = owned_site(caller, &self.site)?;
        if self.confirmation.trim() != site {
            return Err(ApiError::invalid_field(
                "confirmation",
                format!("is not the name of the site: type {site}"),
            ));
        }
        if app.fixed_settings.iter().any(|fixed| fixed.kind == FixedKind::Site && fixed.sites.contains(&site))
        {
            return Err(ApiError::invalid_field(
                "site",
                "is in the edge's setting sites, which wins: take it out there first",
            ));
        }
        let erase_at_ms = Some(app.queries.now().plus(ERASE_AFTER).as_unix_ms());
        let content = Content::Removal(v1::RemovedSite { erase_at_ms, ..v1::RemovedSite::default() });
        Ok(Draft { id: Some(format!("removal:{site}")), ..Draft::new(&site, content) })
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewPerson {
    id: Option<String>,
    name: String,
    role: Role,
    sites: Vec<String>,
    link: Option<bool>,
}

impl RecordRequest for NewPerson {
    const SHAPE: Shape = Object(
        "NewPerson",
        &[
            Field::optional("id", Text)
                .about("A person who gets these rights, and a link for another browser."),
            Field::required("name", Text).example("Ann"),
            Field::required("role", Choice(&["viewer", "editor", "owner"])),
            Field::required("sites", Shape::TEXTS).about("Sites, or `*` for all.").example("example.com"),
            Field::optional("link", Boolean)
                .about("`false` changes a person who has joined, and makes no link."),
        ],
    );

    async fn check(self, app: &AppState, caller: &Caller) -> Result<Draft, ApiError> {
        let sites: BTreeSet<String> = if self.sites.iter().any(|site| site == ALL_SITES) {
            [ALL_SITES.to_owned()].into()
        } else {
            self.sites.iter().map(|site| owned_site(caller, site)).collect::<Result<_, _>>()?
        };
        if sites.is_empty() {
            return Err(ApiError::invalid_field("sites", "are missing: choose at least one"));
        }
        let followed = app.queries.followed();
        if self
            .id
            .as_ref()
            .is_some_and(|id| owner::people(&followed.settings.version).all(|(record, _)| record.id != *id))
        {
            return Err(ApiError::invalid_field("id", "is not that of a person: leave it out for a new one"));
        }
        let name = short_line("name", "name", &self.name)?;
        let mut person = v1::Person { name, role: self.role.to_string(), ..v1::Person::default() };
        let mut reply = json!({});
        if self.link.unwrap_or(true) {
            let secret = new_secret(random_bytes()?);
            person.invitation_hash = hash_secret(&secret);
            person.invitation_expires_ms = app.queries.now().plus(INVITATION_LIFETIME).as_unix_ms();
            reply["secret"] = secret.into();
        } else if self.id.is_none() {
            return Err(ApiError::invalid_field("link", "is needed for a new person: leave the field out"));
        }
        Ok(Draft { id: self.id, sites: Vec::from_iter(sites), content: Some(Content::Person(person)), reply })
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewToken {
    site: String,
    name: String,
}

impl RecordRequest for NewToken {
    const SHAPE: Shape =
        Object("NewToken", &[Field::SITE, Field::required("name", Text).example("Shop server")]);

    async fn check(self, app: &AppState, caller: &Caller) -> Result<Draft, ApiError> {
        let site = known_site(app, caller, &self.site).await?;
        token_draft(site, &self.name, None)
    }
}

/// With a question, the token is valid only for that.
pub(super) fn token_draft(site: String, name: &str, question: Option<&str>) -> Result<Draft, ApiError> {
    let name = short_line("name", "name", name)?;
    let (secret, key) = new_token(question)?;
    let id = Some(key.id.clone());
    let token = v1::SiteToken { name, key: Some(key), question: question.unwrap_or_default().to_owned() };
    Ok(Draft { id, reply: json!({ "secret": secret }), ..Draft::new(&site, Content::Token(token)) })
}

pub(super) fn kind(record: &v1::OwnerRecord) -> &'static str {
    match record.content {
        Some(Content::Site(_)) => "site",
        Some(Content::Removal(_)) => "removal",
        Some(Content::Person(_)) => "person",
        Some(Content::Token(_)) => "token",
        Some(Content::Mail(_)) => "mail",
        Some(Content::Correction(_)) => "correction",
        Some(Content::Import(_)) => "import",
        Some(Content::View(_)) => "view",
        Some(Content::HeadlineTest(_)) => "headlineTest",
        None => "unknown",
    }
}

/// Leaves out all hashes.
pub(super) fn to_json(record: &v1::OwnerRecord, now: EventTime) -> Value {
    let time = |ms| EventTime::from_unix_ms(ms).to_string();
    let day = |ms| time(ms).split_once('T').map(|(day, _)| day.to_owned());
    let mut json = match &record.content {
        Some(Content::Site(site)) => {
            json!({ "timezone": site.timezone, "origins": site.origins, "searchParameter": site.search_parameter })
        }
        Some(Content::Removal(removal)) => {
            json!({ "eraseAt": removal.erase_at_ms.map(time), "isErased": removal.is_erased || removal.is_erasing })
        }
        Some(Content::Person(person)) => json!({
            "name": person.name, "role": person.role, "hasJoined": !person.keys.is_empty(),
            "invitedUntil": is_invited(person, now).then(|| time(person.invitation_expires_ms)),
        }),
        Some(Content::Token(token)) => json!({ "name": token.name, "question": token.question }),
        Some(Content::Mail(mail)) => json!({
            "interval": mail.interval, "to": mail.to,
            "view": mail.view.as_ref().map(|view| json!({ "name": view.name, "filters": view.filters })),
            "authors": mail.authors.iter().map(|author| json!({ "name": author.name, "to": author.to })).collect::<Value>(),
        }),
        Some(Content::HeadlineTest(test)) => json!({ "url": test.url }),
        Some(Content::View(view)) => json!({ "name": view.name, "filters": view.filters }),
        Some(Content::Correction(v1::Correction { reason, summary, hidden, .. })) => json!({
            "reason": reason, "summary": summary,
            "hidden": hidden.first().map(|hidden| json!({
                "from": time(hidden.from_ms), "to": time(hidden.to_ms), "filters": hidden.filters, "amount": hidden.amount,
            })),
        }),
        Some(Content::Import(import)) => json!({
            "eventKind": import_kind(import.number), "product": import.product, "views": import.views,
            "firstDay": day(import.first_ms), "lastDay": day(import.last_ms),
            "state": match import.state() {
                v1::ImportState::Unfinished => "unfinished",
                v1::ImportState::Stored => "stored",
                v1::ImportState::Undone => "undone",
            },
        }),
        None => json!({}),
    };
    json["id"] = json!(record.id);
    json["sites"] = json!(record.sites);
    json["kind"] = json!(kind(record));
    json["author"] = json!(owner::person_name(&record.author).unwrap_or(&record.author));
    json["isSuspended"] = json!(record.is_suspended);
    json["created"] = json!(time(record.created_ms));
    json
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_parameter_one_past_its_limit_is_refused() {
        let longest = "q".repeat(MAX_PARAMETER_BYTES);
        assert_eq!(parse_search_parameter(&format!("?{longest}=")).ok(), Some(longest.clone()));
        assert!(parse_search_parameter(&format!("{longest}q")).is_err());
    }
}
