//! Valid headline tests, and their JSON. They are records of the owners' settings, which editors may change.

use super::{AppState, NewRecord};
use crate::api::http::refused;
use crate::cluster::settings;
use serde::Deserialize;
use serde_json::{Value, json};
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical::{self, KeepParams};
use tidemark_model::data::web::visits::VISIT_HEADLINE;
use tidemark_model::headlines::{self, MAX_HEADLINES};
use tidemark_model::owner::Content;
use tidemark_model::owner::headline_tests::{self, StoredTest};
use tidemark_proto::v1::{self, HeadlineOutcome};
use tidemark_server::access::Caller;
use tidemark_server::http_error::ApiError;
use tidemark_server::routes::Shape::{Integer, List, Object, Text};
use tidemark_server::routes::{Field, Shape};
use tonic::Code;

/// The label of a headline must fit into a dimension, and into the cookie of a visit.
const MAX_CHARACTERS: usize = 200;

const URL: Field = Field::required("url", Text).about("Page of the story.").example("/hello");
const HEADLINE: Shape = Object(
    "TestedHeadline",
    &[
        Field::required("text", Text),
        Field::required("label", Text).about("Value of `visit_headline`."),
        Field::required("chance", Integer).about("Of being the best, in percent."),
        Field::required("share", Integer).about("Percent of the readers who get it now."),
    ],
);
const TEST: Shape = Object(
    "HeadlineTest",
    &[
        Field::required("id", Text),
        Field::required("number", Integer),
        URL,
        Field::required("started", Text),
        Field::optional("ended", Text),
        Field::required("outcome", Text).about("`running`, `winner`, `noDifference` or `stopped`."),
        Field::optional("winner", Integer).about("Position of the headline, from 0."),
        Field::optional("shownUntil", Text).about("Links show the winner until then."),
        Field::required("headlines", List(&HEADLINE)).about("The first one is the story's own."),
    ],
);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewTest {
    url: String,
    #[serde(default)]
    title: String,
    headlines: Vec<String>,
}

impl NewRecord for NewTest {
    type Checked = v1::HeadlineTest;

    const NOUN: &str = "test";
    const EXAMPLE: &str = r#"{"url": "/ferry", "headlines": ["Last ferry sails in March"]}"#;
    const REQUEST: Shape = Object(
        "NewHeadlineTest",
        &[
            URL,
            Field::optional("title", Text).about("The story's own headline, by which plain links are found."),
            Field::required("headlines", Shape::TEXTS).about("One to four further headlines."),
        ],
    );
    const REPLY: Shape = Object("HeadlineTests", &[Field::required("tests", List(&TEST))]);

    fn check(self, app: &AppState, site: &str) -> Result<v1::HeadlineTest, ApiError> {
        if app.schema.dimension_index(VISIT_HEADLINE).is_none() || app.schema.is_own_default(VISIT_HEADLINE) {
            let message = format!(
                "tests need the default dimension {VISIT_HEADLINE}: add it to the setting `dimensions`"
            );
            return Err(ApiError::of(Code::FailedPrecondition, message, None));
        }
        let page =
            canonical::url(site, self.url.trim(), &KeepParams::all()).ok().filter(|page| page.url != "/");
        let page =
            page.ok_or_else(|| ApiError::invalid_field("url", "is not a story: give one like /ferry"))?;
        if !(1..MAX_HEADLINES).contains(&self.headlines.len()) {
            let message = format!("has {} entries: give 1 to {}", self.headlines.len(), MAX_HEADLINES - 1);
            return Err(ApiError::invalid_field("headlines", message));
        }
        let mut headlines = vec![single_spaced(&self.title).chars().take(MAX_CHARACTERS).collect()];
        for (at, typed) in self.headlines.iter().enumerate() {
            let text = single_spaced(typed);
            let problem = if !(1..=MAX_CHARACTERS).contains(&text.chars().count()) {
                format!("is not a headline: give 1 to {MAX_CHARACTERS} characters")
            } else if headlines.contains(&text) {
                "repeats another headline: change it, or leave it out".to_owned()
            } else {
                headlines.push(text);
                continue;
            };
            return Err(ApiError::invalid_field(format!("headlines[{at}]"), problem));
        }
        Ok(headlines::new_test(page.url.into_owned(), headlines))
    }

    async fn exchange(
        app: &AppState,
        caller: &Caller,
        site: String,
        add: Option<Self::Checked>,
        delete: Option<String>,
    ) -> Result<Value, ApiError> {
        let holder = caller.holder().unwrap_or_default();
        let attempt = app.queries.unique_name();
        let now = app.queries.now();
        if let Some(test) = add {
            let record = v1::OwnerRecord {
                id: format!("{attempt:016x}"),
                sites: vec![site.clone()],
                author: holder.to_owned(),
                created_ms: now.as_unix_ms(),
                content: Some(Content::HeadlineTest(test)),
                is_suspended: false,
            };
            let start = |version: &mut _| headline_tests::start(version, record.clone()).map_err(refused);
            settings::change(&app.peers, attempt, start).await?;
        } else if let Some(id) = delete {
            let stop =
                |version: &mut _| headline_tests::stop(version, holder, &site, &id, now).map_err(refused);
            settings::change(&app.peers, attempt, stop).await?;
        }
        let followed = app.peers.settings.wait_until_known().await;
        let followed = followed.ok_or_else(|| ApiError::of(Code::Unavailable, settings::UNKNOWN, None))?;
        let tests = headline_tests::all(&followed.settings.version).rev();
        let tests = tests.filter(|stored| stored.site == site && !followed.settings.is_removed(&site));
        Ok(json!({ "tests": tests.map(|stored| to_json(stored, now)).collect::<Value>() }))
    }
}

/// A pasted headline may have line breaks.
fn single_spaced(text: &str) -> String {
    let words =
        text.split(|letter: char| letter == ' ' || letter.is_control()).filter(|word| !word.is_empty());
    Vec::from_iter(words).join(" ").trim().to_owned()
}

fn to_json(StoredTest { id, started, test, .. }: StoredTest<'_>, now: EventTime) -> Value {
    let time = |ms| json!(EventTime::from_unix_ms(ms).to_string());
    let shares = headlines::shares(test, started, now);
    let headlines = test.headlines.iter().zip(&test.chances).zip(shares).enumerate().map(|(at, ((text, chance), share))| {
        json!({ "text": text, "label": headlines::label(test, at), "chance": chance, "share": share })
    });
    let outcome = match test.outcome() {
        HeadlineOutcome::Running => "running",
        HeadlineOutcome::Winner => "winner",
        HeadlineOutcome::NoDifference => "noDifference",
        HeadlineOutcome::Stopped => "stopped",
    };
    let mut json = json!({
        "id": id, "number": test.number, "url": test.url, "started": started.to_string(), "outcome": outcome,
        "headlines": headlines.collect::<Value>(),
    });
    if !headlines::is_running(test) {
        json["ended"] = time(test.ended_ms);
    }
    if test.outcome() == HeadlineOutcome::Winner {
        json["winner"] = test.winner.into();
    }
    if test.winner > 0 && now.as_unix_ms() < test.shown_until_ms {
        json["shownUntil"] = time(test.shown_until_ms);
    }
    json
}
