//! Requests for mails.

use super::records::MAX_ADDRESS_BYTES;
use super::{Draft, RecordRequest};
use crate::api::http::AppState;
use crate::api::http::site_records::{check_known, short_line};
use crate::query::AnswerError;
use serde::Deserialize;
use tidemark_model::data::excerpt::quoted;
use tidemark_model::data::web::canonical::site_list;
use tidemark_model::owner::view::{check_sites, saved_views};
use tidemark_model::owner::{Content, Role};
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::http_error::ApiError;
use tidemark_server::routes::Shape::{Choice, List, Object, Text};
use tidemark_server::routes::{Field, Shape};

const MAX_RECEIVERS: usize = 20;
/// Each costs the queries of a whole summary.
const MAX_AUTHORS: usize = 100;
const INTERVALS: [&str; 3] = ["daily", "weekly", "monthly"];

const AUTHOR: Shape = Object("MailAuthor", &[Field::required("name", Text), Field::required("to", Text)]);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewMail {
    site: String,
    interval: String,
    #[serde(default)]
    to: Vec<String>,
    #[serde(default)]
    authors: Vec<NewAuthor>,
    view: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewAuthor {
    name: String,
    to: String,
}

impl RecordRequest for NewMail {
    const SHAPE: Shape = Object(
        "NewMail",
        &[
            Field::SITE.about("Host name, or several with spaces between them."),
            Field::required("interval", Choice(&INTERVALS)),
            Field::optional("to", Shape::TEXTS).example("editors@example.com"),
            Field::optional("authors", List(&AUTHOR))
                .about("In place of `to`. Each address gets the numbers of one author."),
            Field::optional("view", Text).about("Id of a saved view. The mail keeps a copy of it."),
        ],
    );

    async fn check(self, app: &AppState, caller: &Caller) -> Result<Draft, ApiError> {
        let site = site_list(&self.site).map_err(|problem| ApiError::invalid_field("site", problem))?;
        caller.may_act(Role::Owner, &site)?;
        check_sites(&site).map_err(AnswerError::from)?;
        check_known(app, caller, &site).await?;
        if !INTERVALS.contains(&self.interval.as_str()) {
            return Err(ApiError::invalid_field(
                "interval",
                "is not one of mails: give daily, weekly or monthly",
            ));
        }
        let view = self.view.map(|id| find_view(app, &site, &id)).transpose()?;
        let mut mail = v1::Mail { interval: self.interval, view, ..v1::Mail::default() };
        if self.authors.is_empty() {
            mail.to = addresses("to", self.to.iter(), MAX_RECEIVERS)?;
            return Ok(Draft::new(&site, Content::Mail(mail)));
        }
        if !self.to.is_empty() {
            return Err(ApiError::invalid_field("to", "is given beside authors: give one of them"));
        }
        if app.schema.dimension_index("author").is_none() {
            return Err(ApiError::invalid_field("authors", "are not counted here: give to"));
        }
        mail.to = addresses("authors", self.authors.iter().map(|author| &author.to), MAX_AUTHORS)?;
        if mail.to.len() < self.authors.len() {
            return Err(ApiError::invalid_field("authors", "has an address twice: add a second mail for it"));
        }
        for NewAuthor { name, to } in self.authors {
            let name = short_line("authors", "name", &name)?;
            mail.authors.push(v1::MailAuthor { name, to: to.trim().to_owned() });
        }
        Ok(Draft::new(&site, Content::Mail(mail)))
    }
}

fn find_view(app: &AppState, site: &str, id: &str) -> Result<v1::SavedView, ApiError> {
    let followed = app.queries.followed();
    let view = saved_views(&followed.settings.version, site).find(|(record, _)| record.id == id);
    let view = view.map(|(_, view)| view.clone());
    view.ok_or_else(|| {
        ApiError::invalid_field("view", "is not a saved view of this site: choose another one")
    })
}

/// Returns the distinct addresses of a field.
fn addresses<'a>(
    field: &str,
    given: impl Iterator<Item = &'a String>,
    most: usize,
) -> Result<Vec<String>, ApiError> {
    let mut to = Vec::from_iter(given.map(|address| address.trim().to_owned()));
    to.sort_by_key(|address| address.to_ascii_lowercase());
    to.dedup_by(|a, b| a.eq_ignore_ascii_case(b));
    if !(1..=most).contains(&to.len()) {
        return Err(ApiError::invalid_field(field, format!("has {} addresses: give 1 to {most}", to.len())));
    }
    if let Some(invalid) = to.iter().find(|address| !is_mail_address(address)) {
        let message = format!("has {}: give addresses like ann@example.com", quoted(invalid));
        return Err(ApiError::invalid_field(field, message));
    }
    Ok(to)
}

/// Accepts only plain addresses, which mean the same in every header.
pub(super) fn is_mail_address(text: &str) -> bool {
    let has_words = |part: &str, signs: &str| {
        part.split('.').all(|word| {
            !word.is_empty() && word.chars().all(|letter| letter.is_alphanumeric() || signs.contains(letter))
        })
    };
    let is_host =
        |host: &str| has_words(host, "-") && !host.split('.').any(|label| label.trim_matches('-') != label);
    text.len() <= MAX_ADDRESS_BYTES
        && text.split_once('@').is_some_and(|(user, host)| has_words(user, "+-_'&=%#") && is_host(host))
}
