//! Requests for corrections.
//!
//! The number of events that one hides is the difference between two answers, with it and without it. So the preview cannot disagree with the effect.

mod order;

use super::{Draft, RecordRequest, known_site};
use crate::admission::{Job, Reader};
use crate::api::http::AppState;
use crate::api::http::site_records::short_line;
use crate::query::{AnswerError, LONG_TIMEOUT};
use crate::screen::is_lasting;
use serde::Deserialize;
use serde_json::json;
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::owner::Content;
use tidemark_model::owner::correction;
use tidemark_model::owner::import::{IMPORTED, import_kind, import_number, imports};
use tidemark_model::query::corrections::{Corrections, moves_folder};
use tidemark_model::query::kind_filter_name;
use tidemark_proto::v1::{self, value::Kind};
use tidemark_server::access::Caller;
use tidemark_server::http_error::ApiError;
use tidemark_server::routes::Shape::{Boolean, List, Object, Text};
use tidemark_server::routes::{Field, Shape};
use tonic::Code;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewCorrection {
    site: String,
    #[serde(default)]
    reason: String,
    #[serde(default)]
    preview: bool,
    events: Option<FilteredEvents>,
    order: Option<StoredOrder>,
    page: Option<Move>,
    host: Option<Move>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FilteredEvents {
    from: String,
    to: String,
    #[serde(default)]
    filters: Vec<v1::Filter>,
    #[serde(default)]
    ongoing: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredOrder {
    id: String,
    time: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Move {
    from: String,
    to: String,
}

const FROM: Field = Field::required("from", Text);
const TO: Field = Field::required("to", Text);
const EVENTS: Shape = Object(
    "FilteredEvents",
    &[
        FROM,
        TO,
        Field::optional("filters", List(&Shape::ANY_OBJECT)),
        Field::optional("ongoing", Boolean).about("Hides all later events that pass the filters, too."),
    ],
);
const ORDER: Shape = Object("StoredOrder", &[Field::required("id", Text), Field::required("time", Text)]);
const MOVE: Shape = Object("Move", &[FROM, TO]);

impl RecordRequest for NewCorrection {
    const SHAPE: Shape = Object(
        "NewCorrection",
        &[
            Field::SITE,
            Field::optional("reason", Text).about("One line. Only a preview needs none.").example("Spam"),
            Field::optional("preview", Boolean).about("Only counts the events."),
            Field::optional("events", EVENTS).about("Hides the events of a query."),
            Field::optional("order", ORDER)
                .about("Hides an event, as `GET /v1/events` lists it, with its later amounts."),
            Field::optional("page", MOVE),
            Field::optional("host", MOVE),
        ],
    );

    async fn check(self, app: &AppState, caller: &Caller) -> Result<Draft, ApiError> {
        let site = known_site(app, caller, &self.site).await?;
        let reason = if self.preview { String::new() } else { short_line("reason", "reason", &self.reason)? };
        let mut new = v1::Correction { reason, ..v1::Correction::default() };
        let earlier = app.queries.followed().settings.corrections(&site);
        let moves = earlier.moves(&site);
        let mut reply = json!({});
        match (self.events, self.order, self.page, self.host) {
            (Some(FilteredEvents { from, to, filters, ongoing }), None, None, None) => {
                let query = v1::Query { site: site.clone(), from, to, filters, ..counting() };
                let plan = app.queries.plan(&query, app.queries.now());
                let mut hidden = plan.and_then(|plan| correction::hide_matching(&plan, moves));
                if ongoing {
                    hidden = hidden.and_then(correction::hide_later_ones);
                }
                new.hidden.push(hidden.map_err(AnswerError::from)?);
            }
            (None, Some(order), None, None) => {
                (new.hidden, reply) = Box::pin(order::hide(app, caller, &site, order)).await?;
            }
            (None, None, Some(Move { from, to }), None) => {
                new.moves = correction::move_page(&site, &from, &to, moves).map_err(AnswerError::from)?;
                let first = &new.moves[0];
                let (subject, verb) = if moves_folder(first) { ("pages", "have") } else { ("page", "has") };
                new.summary = format!("The {subject} {} {verb} moved to {}", first.from, first.to);
            }
            (None, None, None, Some(Move { from, to })) => {
                new.moves = correction::move_host(&site, &from, &to, moves).map_err(AnswerError::from)?;
                new.summary = format!("The host {} has moved to {}", from.trim(), to.trim());
            }
            _ => return Err(ApiError::invalid("give exactly one of events, order, page and host")),
        }
        let hidden = &new.hidden;
        if !hidden.is_empty() {
            new.summary = correction::describe_hidden(hidden, &app.queries.calendar(&site));
            let events = count_hidden(app, caller, hidden, hidden_so_far(app, &site)).await?;
            // An import may be within another correction, which cannot be undone until this one exists.
            let names_import = hidden
                .iter()
                .flat_map(|hidden| &hidden.filters)
                .flat_map(|filter| &filter.r#in)
                .any(|kind| import_number(kind).is_some());
            if events == 0 && !self.preview && !names_import {
                return Err(ApiError::invalid(
                    "no event that still counts matches this: check the period and the filters",
                ));
            }
            reply["events"] = events.into();
        }
        Ok(Draft {
            id: None,
            sites: vec![site],
            content: (!self.preview).then_some(Content::Correction(new)),
            reply,
        })
    }
}

fn count(row: &v1::Row) -> u64 {
    if let Some(v1::Value { kind: Some(Kind::Integer(count)) }) = row.values.last() { *count } else { 0 }
}

fn counting() -> v1::Query {
    v1::Query { measures: vec!["count()".to_owned()], ..v1::Query::default() }
}

fn in_period(site: &str, times: &Range<EventTime>, query: v1::Query) -> v1::Query {
    v1::Query { site: site.to_owned(), from: times.start.to_string(), to: times.end.to_string(), ..query }
}

fn unreadable() -> ApiError {
    ApiError::of(
        Code::Unavailable,
        "some events of the period cannot be read at the moment: retry later",
        None,
    )
}

/// Answers a query for the period of some hidden events: with the site's other corrections, and with these too.
async fn without_and_with(
    app: &AppState,
    caller: &Caller,
    hidden: &[v1::HiddenEvents],
    others: Vec<v1::HiddenEvents>,
    query: v1::Query,
) -> Result<[v1::Answer; 2], ApiError> {
    let site = &hidden[0].site;
    let period = correction::hidden_period(hidden);
    // Events that go on have no end.
    let end = period.end.min(BucketStart::containing(app.queries.now().max(period.start)).end());
    let query = in_period(site, &(period.start..end), query);
    let job = app.queries.admit_for(&Reader::new(site, caller))?;
    app.screens.share_snapshot(&job);
    let all = others.iter().chain(hidden).cloned().collect();
    let (without, with) =
        tokio::try_join!(answer_hiding(app, &job, &query, others), answer_hiding(app, &job, &query, all))?;
    Ok([without, with])
}

async fn answer_hiding(
    app: &AppState,
    job: &Job,
    query: &v1::Query,
    hidden: Vec<v1::HiddenEvents>,
) -> Result<v1::Answer, ApiError> {
    let mut plan = app.queries.plan(query, app.queries.now()).map_err(AnswerError::from)?;
    Arc::make_mut(&mut plan.query).corrections =
        Corrections::parse(v1::Corrections { hidden, moves: Vec::new() }).map_err(ApiError::invalid)?;
    let answer: v1::Answer = app.queries.answer_plain(job, &plan, LONG_TIMEOUT).await?.value;
    if !answer.facts.as_ref().is_some_and(is_lasting) {
        return Err(unreadable());
    }
    Ok(answer)
}

fn hidden_so_far(app: &AppState, site: &str) -> Vec<v1::HiddenEvents> {
    app.queries.followed().settings.corrections(site).stored_hidden().to_vec()
}

async fn count_hidden(
    app: &AppState,
    caller: &Caller,
    hidden: &[v1::HiddenEvents],
    others: Vec<v1::HiddenEvents>,
) -> Result<u64, ApiError> {
    let answers = without_and_with(app, caller, hidden, others, counting()).await?;
    if let Some(gap) = answers.iter().flat_map(|answer| &answer.facts).find_map(|facts| facts.missing.first())
    {
        return Err(ApiError::invalid(format!(
            "the period has days without their events, so choose a later one: {}",
            gap.reason
        )));
    }
    let [before, after] = answers.map(|answer| answer.rows.first().map_or(0, count));
    Ok(before.saturating_sub(after))
}

/// Refuses to bring back an import without a record if another such import has taken its place.
pub(super) async fn check_undo(
    app: &AppState,
    caller: &Caller,
    hidden: &[v1::HiddenEvents],
) -> Result<(), ApiError> {
    let site = &hidden[0].site;
    let mut others = hidden_so_far(app, site);
    for own in hidden {
        if let Some(at) = others.iter().position(|other| other == own) {
            others.remove(at);
        }
    }
    let imported = v1::Filter {
        dimension: kind_filter_name(&app.schema).to_owned(),
        prefix: Some(IMPORTED.to_owned()),
        ..v1::Filter::default()
    };
    let settings = Arc::clone(&app.queries.followed().settings);
    let not_in = Vec::from_iter(imports(&settings.version, site).map(|import| import_kind(import.number)));
    let without_record = (!not_in.is_empty()).then(|| v1::Filter {
        dimension: imported.dimension.clone(),
        not_in,
        ..v1::Filter::default()
    });
    let most_frequent_pages = v1::Query {
        granularity: "1d".to_owned(),
        group_by: vec!["url".to_owned()],
        limit: 1,
        filters: [imported].into_iter().chain(without_record).collect(),
        ..counting()
    };
    let answers = without_and_with(app, caller, hidden, others, most_frequent_pages).await?;
    let [undone, current] = answers.map(|answer| answer.rows.iter().filter(|row| count(row) > 1).count());
    if undone > current {
        return Err(ApiError::of(
            Code::FailedPrecondition,
            "another import has the same days, which would count twice: leave that one out first",
            None,
        ));
    }
    Ok(())
}
