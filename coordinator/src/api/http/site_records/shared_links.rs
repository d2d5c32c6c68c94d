//! Valid shared links, their secrets, and their JSON.

use super::{AppState, FILTERS, MAX_CHARACTERS, NewRecord, check_filters, short_line};
use crate::api::http::link_gateway::PREFIX;
use crate::cluster::notes::exchange_links;
use crate::query::AnswerError;
use serde::Deserialize;
use serde_json::{Value, json};
use tidemark_model::data::excerpt::quoted;
use tidemark_model::data::text::one_line;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical::listed_sites;
use tidemark_model::owner::view::{conversion_filters, link_filters};
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::access::token::Scope;
use tidemark_server::access::token::{hash_secret, new_secret};
use tidemark_server::http_error::ApiError;
use tidemark_server::routes::Shape::{Boolean, Integer, List, Object, Text};
use tidemark_server::routes::{Field, Shape};
use tonic::Code;
use url::Url;

const MAX_ORIGINS: usize = 10;
const MAX_HOST_BYTES: usize = 253;

const NAME: Field = Field::required("name", Text).about("One line, for the list.").example("Sports desk");
const EXPIRES: Field =
    Field::required("expires", Text).about("RFC 3339, or a date for its first moment.").example("2100-01-01");
const AUTHOR: Field = Field::optional("author", Text).about("The link shows only this author.");
const SECTION: Field = Field::optional("section", Text).about("The link shows only this section.");
const ORIGINS: Field =
    Field::optional("origins", Shape::TEXTS).about("Origins that may embed the link, and call its routes.");
const GOALS: Field = Field::optional("goals", Boolean).about("The link also shows conversions and revenue.");
const BASIS: Field = Field::optional("basis", Boolean)
    .about("The link also shows the bots and corrections behind its views, and their verification.");
const SITES: Field =
    Field::required("sites", Shape::TEXTS).about("Its sites, as far as the caller may read them.");
const MAKER: Field = Field::optional("maker", Text).about("Token or account that made the link.");
const LINK: Shape = Object(
    "SharedLink",
    &[
        Field::required("id", Text),
        NAME,
        Field::required("created", Text),
        MAKER,
        EXPIRES,
        AUTHOR,
        SECTION,
        FILTERS,
        ORIGINS,
        SITES,
        Field::required("siteCount", Integer),
        GOALS,
        BASIS,
    ],
);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewLink {
    name: String,
    expires: String,
    author: Option<String>,
    section: Option<String>,
    #[serde(default)]
    filters: Vec<v1::Filter>,
    #[serde(default)]
    origins: Vec<String>,
    #[serde(default)]
    goals: bool,
    #[serde(default)]
    basis: bool,
}

impl NewRecord for NewLink {
    type Checked = v1::SharedLink;

    const NOUN: &str = "link";
    const EXAMPLE: &str = r#"{"name": "Sports desk", "section": "Sport", "expires": "2100-01-01"}"#;
    const REQUEST: Shape =
        Object("NewSharedLink", &[NAME, EXPIRES, AUTHOR, SECTION, FILTERS, ORIGINS, GOALS, BASIS]);
    const HAS_GROUPS: bool = true;
    const REPLY: Shape = Object(
        "SharedLinks",
        &[
            Field::required("links", List(&LINK)),
            Field::optional("id", Text).about("Id of the new link."),
            Field::optional("path", Text).about("Path of the new link. No later reply has it."),
        ],
    );

    fn check(self, app: &AppState, site: &str) -> Result<v1::SharedLink, ApiError> {
        let now = app.queries.now();
        let expires = EventTime::parse_in(&self.expires, now, &app.queries.calendar(site));
        let Some(expires) = expires.ok().filter(|&expires| now < expires && expires <= EventTime::MAX) else {
            return Err(ApiError::invalid_field(
                "expires",
                "is not between now and 2106: give a date like 2100-01-31, or RFC 3339",
            ));
        };
        let (dimension, value) = match (self.author, self.section) {
            (None, None) => ("", String::new()),
            (Some(author), None) => ("author", short_line("author", "name", &author)?),
            (None, Some(section)) => ("section", short_line("section", "name", &section)?),
            _ => return Err(ApiError::invalid_field("section", "is given beside author: give one of them")),
        };
        if !dimension.is_empty() && app.schema.dimension_index(dimension).is_none() {
            return Err(ApiError::invalid_field(dimension, "is not counted here: share the whole site"));
        }
        if self.origins.len() > MAX_ORIGINS {
            return Err(ApiError::invalid_field(
                "origins",
                format!("too many websites: give at most {MAX_ORIGINS}"),
            ));
        }
        let link = v1::SharedLink {
            name: short_line("name", "name", &self.name)?,
            created_ms: now.as_unix_ms(),
            expires_ms: expires.as_unix_ms(),
            dimension: dimension.to_owned(),
            value,
            filters: self.filters,
            shows_goals: self.goals,
            shows_basis: self.basis,
            origins: self.origins.iter().map(|page| parse_origin(page)).collect::<Result<_, _>>()?,
            ..v1::SharedLink::default()
        };
        check_filters(app, &link_filters(&link))?;
        if link.filters.iter().any(|filter| filter.dimension == "request") {
            let message =
                "have the kind of request, and a link shows only views of pages: remove that filter";
            return Err(ApiError::invalid_field("filters", message));
        }
        if link.shows_goals {
            conversion_filters(&link_filters(&link)).map_err(AnswerError::from)?;
        }
        Ok(link)
    }

    async fn exchange(
        app: &AppState,
        caller: &Caller,
        site: String,
        add: Option<Self::Checked>,
        delete: Option<String>,
    ) -> Result<Value, ApiError> {
        let secret = add.as_ref().map(|_| random_bytes().map(new_secret)).transpose()?.unwrap_or_default();
        let hash = hash_secret(&secret);
        let by = caller.holder();
        let maker = by.unwrap_or_default().chars().take(MAX_CHARACTERS).collect();
        let add = add.map(|link| v1::SharedLink { secret_hash: hash.clone(), maker, ..link });
        let listing = v1::SharedLinksRequest { site, add: None, delete: None };
        let mut revoked = None;
        if let Some(id) = &delete {
            // Deleting an unknown id succeeds, too.
            revoked = exchange_links(&app.peers, &app.access, listing.clone())
                .await?
                .into_iter()
                .find(|link| link.id == *id);
        }
        let links =
            exchange_links(&app.peers, &app.access, v1::SharedLinksRequest { add, delete, ..listing })
                .await?;
        if let Some(link) = revoked {
            tracing::info!(site = link.site, id = link.id, by, "revoked a shared link");
        }
        let mut reply = json!({ "links": links.iter().map(|link| to_json(link, caller)).collect::<Value>() });
        if let Some(made) = links.iter().find(|link| link.secret_hash == hash) {
            tracing::info!(site = made.site, id = made.id, by, "made a shared link");
            reply["id"] = json!(made.id);
            reply["path"] = json!(format!("{PREFIX}{secret}/"));
        }
        Ok(reply)
    }
}

pub(crate) fn random_bytes<const COUNT: usize>() -> Result<[u8; COUNT], ApiError> {
    let mut random = [0; COUNT];
    getrandom::fill(&mut random).map_err(|error| ApiError::of(Code::Internal, error, None))?;
    Ok(random)
}

/// Returns the origin of a page.
fn parse_origin(page: &str) -> Result<String, ApiError> {
    match Url::parse(page) {
        Ok(url)
            if matches!(url.scheme(), "http" | "https") && url.host_str().is_some_and(is_embedding_host) =>
        {
            Ok(url.origin().ascii_serialization())
        }
        _ => {
            let message =
                format!("{} is not a website: give one like https://intranet.example.com", quoted(page));
            Err(ApiError::invalid_field("origins", message))
        }
    }
}

/// The host of a URL may have `*`, `;` and `,`, which have a meaning in a content security policy.
fn is_embedding_host(host: &str) -> bool {
    // Site builders add a frame whose subdomain changes. A wildcard for a whole top-level domain stays refused.
    let host =
        host.strip_prefix("*.").filter(|domain| domain.trim_matches('.').contains('.')).unwrap_or(host);
    host.len() <= MAX_HOST_BYTES
        && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte))
}

fn to_json(link: &v1::SharedLink, caller: &Caller) -> Value {
    let sites = listed_sites(&link.site);
    let mut json = json!({
        "id": link.id,
        "name": one_line(&link.name, " "),
        "created": EventTime::from_unix_ms(link.created_ms).to_string(),
        "expires": EventTime::from_unix_ms(link.expires_ms).to_string(),
        "filters": link_filters(link),
        "origins": link.origins,
        "siteCount": sites.clone().count(),
        "sites": sites.filter(|site| caller.may(Scope::Query, site).is_ok()).collect::<Value>(),
        "goals": link.shows_goals,
        "basis": link.shows_basis,
    });
    if !link.maker.is_empty() {
        json["maker"] = json!(one_line(&link.maker, " "));
    }
    if !link.dimension.is_empty() {
        json[&link.dimension] = json!(link.value);
    }
    json
}
