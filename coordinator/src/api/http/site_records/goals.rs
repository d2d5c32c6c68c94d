//! Valid goals, and their JSON.

use super::{AppState, NewRecord, short_line};
use crate::cluster::notes::exchange_goals;
use serde::Deserialize;
use serde_json::{Value, json};
use tidemark_model::data::canonical::{self, KeepParams};
use tidemark_model::data::event::{MAX_KIND_BYTES, OTHER_REQUEST};
use tidemark_model::data::text::one_line;
use tidemark_model::data::visits::is_mark;
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::http_error::ApiError;
use tidemark_server::routes::Shape::{List, Object, Text};
use tidemark_server::routes::{Field, Shape};

const NAME: Field = Field::required("name", Text).about("One line.").example("Subscriptions");
const KIND: Field = Field::optional("kind", Text).about("Kind of events.").example("subscribe");
const URL: Field =
    Field::optional("url", Text).about("Page, or a pattern like `/orders/*`, in place of `kind`.");
const GOAL: Shape = Object("Goal", &[Field::required("id", Text), NAME, KIND, URL]);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewGoal {
    name: String,
    kind: Option<String>,
    url: Option<String>,
}

impl NewRecord for NewGoal {
    type Checked = v1::Goal;

    const NOUN: &str = "goal";
    const EXAMPLE: &str = r#"{"name": "Subscriptions", "kind": "subscribe"}"#;
    const REQUEST: Shape = Object("NewGoal", &[NAME, KIND, URL]);
    const REPLY: Shape = Object("Goals", &[Field::required("goals", List(&GOAL))]);

    fn check(self, app: &AppState, site: &str) -> Result<v1::Goal, ApiError> {
        let name = short_line("name", "name", &self.name)?;
        let goal = v1::Goal { name, created_ms: app.queries.now().as_unix_ms(), ..v1::Goal::default() };
        match (self.kind, self.url) {
            (Some(kind), None) => Ok(v1::Goal { kind: check_kind(kind.trim_ascii())?, ..goal }),
            (None, Some(url)) => Ok(v1::Goal { url: canonical_url(site, url.trim())?, ..goal }),
            _ => Err(ApiError::invalid_field("kind", "or url is needed: give exactly one of them")),
        }
    }

    async fn exchange(
        app: &AppState,
        _caller: &Caller,
        site: String,
        add: Option<Self::Checked>,
        delete: Option<String>,
    ) -> Result<Value, ApiError> {
        let goals = exchange_goals(&app.peers, v1::GoalsRequest { site, add, delete }).await?;
        Ok(json!({ "goals": goals.iter().map(to_json).collect::<Value>() }))
    }
}

fn check_kind(kind: &str) -> Result<String, ApiError> {
    if !(1..=MAX_KIND_BYTES).contains(&kind.len()) || kind.contains(char::is_control) {
        let message = format!("is not a kind: give one line of 1 to {MAX_KIND_BYTES} bytes");
        return Err(ApiError::invalid_field("kind", message));
    }
    if is_mark(kind) || kind == OTHER_REQUEST {
        return Err(ApiError::invalid_field(
            "kind",
            "is not an action of a reader: give a kind like subscribe",
        ));
    }
    Ok(kind.to_owned())
}

/// Keeps the parameters, because a filter on the URL drops those that the site's events lose.
fn canonical_url(site: &str, url: &str) -> Result<String, ApiError> {
    let url = if url.contains('*') { plain_pattern(site, url) } else { url.to_owned() };
    match canonical::url(site, &url, &KeepParams::all()) {
        Ok(canonical) => Ok(canonical.url.into_owned()),
        Err(_) => Err(ApiError::invalid_field("url", "is not a page, or is too long: give one like /thanks")),
    }
}

/// Reads a pattern that was copied from an address bar without its scheme, or from a regular expression.
fn plain_pattern(site: &str, pattern: &str) -> String {
    let pattern = pattern.trim().trim_start_matches('^').trim_end_matches('$').replace("/.*", "/*");
    let pattern = pattern.replace("=.*", "=*").replace("-.*", "-*").replace('\\', "");
    let host = pattern.split('/').next().unwrap_or_default();
    let has_host = host == site || (host.ends_with(&format!(".{site}")) && !host.contains('*'));
    if has_host && host.contains('.') { format!("https://{pattern}") } else { pattern }
}

fn to_json(goal: &v1::Goal) -> Value {
    let (field, target) = if goal.url.is_empty() { ("kind", &goal.kind) } else { ("url", &goal.url) };
    json!({ "id": goal.id, "name": one_line(&goal.name, " "), field: target })
}
