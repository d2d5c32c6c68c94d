//! Valid goals, and their JSON.

use super::{AppState, NewRecord, SITES_TIMEOUT, short_line};
use crate::cluster::fanout::Deadline;
use crate::cluster::notes::{exchange_goals, goals_by_name};
use crate::query::sites::list_sites;
use serde::Deserialize;
use serde_json::{Value, json};
use tidemark_model::data::calendar::ALL_SITES;
use tidemark_model::data::events::event::{MAX_KIND_BYTES, OTHER_REQUEST};
use tidemark_model::data::text::one_line;
use tidemark_model::data::web::canonical::{self, KeepParams, MAX_LISTED_SITES, is_site_list, join_sites};
use tidemark_model::data::web::visits::is_mark;
use tidemark_model::query::stories::funnel::{MAX_EARLIER_STEPS, step_name};
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::access::token::Scope;
use tidemark_server::http_error::ApiError;
use tidemark_server::routes::Shape::{List, Object, Text};
use tidemark_server::routes::{Field, Shape};
use tonic::Code;

const NAME: Field = Field::required("name", Text).about("One line.").example("Subscriptions");
const KIND: Field = Field::optional("kind", Text).about("Kind of events.").example("subscribe");
const URL: Field =
    Field::optional("url", Text).about("Page, or a pattern like `/orders/*`, in place of `kind`.");
const STEPS: Field = Field::optional("steps", List(&Object("GoalStep", &[KIND, URL])))
    .about("Up to five earlier steps. They replace those of a goal with the same `kind` or `url`.");
const CHANGED: Field =
    Field::optional("id", Text).about("A goal with this `kind` or `url`, which gets the name.");
const GOAL: Shape = Object("Goal", &[Field::required("id", Text), NAME, KIND, URL, STEPS]);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewGoal {
    id: Option<String>,
    name: String,
    kind: Option<String>,
    url: Option<String>,
    steps: Option<Vec<NewStep>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewStep {
    kind: Option<String>,
    url: Option<String>,
}

impl NewStep {
    /// `path` stands before the names of its fields in errors.
    fn check(self, site: &str, path: &str) -> Result<v1::GoalStep, ApiError> {
        let kind_field = format!("{path}kind");
        let mut step = v1::GoalStep::default();
        match (self.kind, self.url) {
            (Some(kind), None) => step.kind = check_kind(&kind_field, kind.trim_ascii())?,
            (None, Some(url)) => step.url = canonical_url(&format!("{path}url"), site, url.trim())?,
            _ => {
                return Err(ApiError::invalid_field(
                    &kind_field,
                    "or url is needed: give exactly one of them",
                ));
            }
        }
        Ok(step)
    }
}

impl NewRecord for NewGoal {
    type Checked = v1::Goal;

    const NOUN: &str = "goal";
    const EXAMPLE: &str = r#"{"name": "Subscriptions", "kind": "subscribe"}"#;
    const REQUEST: Shape = Object("NewGoal", &[CHANGED, NAME, KIND, URL, STEPS]);
    const REPLY: Shape = Object("Goals", &[Field::required("goals", List(&GOAL))]);

    async fn list(app: &AppState, caller: &Caller, mut sites: String) -> Result<Value, ApiError> {
        if sites == ALL_SITES {
            sites = match caller.own_sites() {
                Some(own) => own,
                None => all_sites(app, caller).await?,
            };
        }
        let mut goals = if sites.is_empty() { Vec::new() } else { goals_by_name(&app.peers, &sites).await? };
        let followed = app.queries.followed();
        goals.retain(|goal| !is_site_list(&sites) || !followed.settings.is_removed(&goal.site));
        let to_json = if matches!(caller, Caller::Link(_)) { to_shared_json } else { to_json };
        Ok(json!({ "goals": goals.iter().map(to_json).collect::<Value>() }))
    }

    fn check(self, app: &AppState, site: &str) -> Result<v1::Goal, ApiError> {
        let name = short_line("name", "name", &self.name)?;
        let last = NewStep { kind: self.kind, url: self.url }.check(site, "")?;
        let steps = self.steps.map(|steps| check_steps(steps, &last, site)).transpose()?;
        let created_ms = app.queries.now().as_unix_ms();
        let new_name = if self.id.is_some() { name.clone() } else { String::new() };
        let id = self.id.unwrap_or_default();
        Ok(v1::Goal {
            id,
            site: String::new(),
            created_ms,
            name,
            kind: last.kind,
            url: last.url,
            steps,
            new_name,
        })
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

/// The page of a goal may be a private one.
fn to_shared_json(goal: &v1::Goal) -> Value {
    json!({ "id": goal.id, "name": one_line(&goal.name, " ") })
}

/// Returns the list of all sites with events.
async fn all_sites(app: &AppState, caller: &Caller) -> Result<String, ApiError> {
    caller.may_for_all_sites(Scope::Query)?;
    let listing = list_sites(&app.peers, caller, Deadline::after(SITES_TIMEOUT)).await;
    if listing.sites.len() > MAX_LISTED_SITES {
        let message = format!("has over {MAX_LISTED_SITES} sites: list some of them");
        return Err(ApiError::invalid_field("site", message));
    } else if !listing.complete {
        return Err(ApiError::of(Code::Unavailable, "the list of sites is incomplete: retry later", None));
    }
    Ok(join_sites(&listing.sites))
}

fn check_steps(steps: Vec<NewStep>, last: &v1::GoalStep, site: &str) -> Result<v1::GoalSteps, ApiError> {
    if steps.len() > MAX_EARLIER_STEPS {
        return Err(ApiError::invalid_field(
            "steps",
            format!("has {} entries: give at most {MAX_EARLIER_STEPS}", steps.len()),
        ));
    }
    let mut list = Vec::new();
    for (at, step) in steps.into_iter().enumerate() {
        let step = step.check(site, &format!("steps[{at}]."))?;
        if list.iter().chain([last]).any(|other| step_name(other) == step_name(&step)) {
            return Err(ApiError::invalid_field(
                format!("steps[{at}]"),
                "repeats a step or the goal: give each once",
            ));
        }
        list.push(step);
    }
    Ok(v1::GoalSteps { list })
}

fn check_kind(field: &str, kind: &str) -> Result<String, ApiError> {
    if !(1..=MAX_KIND_BYTES).contains(&kind.len()) || kind.contains(char::is_control) {
        let message = format!("is not a kind: give one line of 1 to {MAX_KIND_BYTES} bytes");
        return Err(ApiError::invalid_field(field, message));
    }
    if is_mark(kind) || kind == OTHER_REQUEST {
        return Err(ApiError::invalid_field(
            field,
            "is not an action of a reader: give a kind like subscribe",
        ));
    }
    Ok(kind.to_owned())
}

/// Keeps the parameters, because a filter on the URL drops those that the site's events lose.
fn canonical_url(field: &str, site: &str, url: &str) -> Result<String, ApiError> {
    let url = if url.contains('*') { plain_pattern(site, url) } else { url.to_owned() };
    match canonical::url(site, &url, &KeepParams::all()) {
        Ok(canonical) => Ok(canonical.url.into_owned()),
        Err(_) => Err(ApiError::invalid_field(field, "is not a page, or is too long: give one like /thanks")),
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
    let (field, target) = named_target(&goal.kind, &goal.url);
    let mut json = json!({ "id": goal.id, "name": one_line(&goal.name, " "), field: target });
    if let Some(steps) = goal.steps.as_ref().filter(|steps| !steps.list.is_empty()) {
        json["steps"] =
            steps.list.iter().map(|step| Value::from_iter([named_target(&step.kind, &step.url)])).collect();
    }
    json
}

fn named_target<'a>(kind: &'a str, url: &'a str) -> (&'static str, &'a str) {
    if url.is_empty() { ("kind", kind) } else { ("url", url) }
}
