//! Valid notes, such as "newsletter sent", and their JSON.

use super::{AppState, NewRecord, short_line};
use crate::cluster::notes::exchange;
use serde::Deserialize;
use serde_json::{Value, json};
use tidemark_model::data::text::one_line;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::http_error::ApiError;
use tidemark_server::routes::Shape::{List, Object, Text};
use tidemark_server::routes::{Field, Shape};
use v1::notes_request::Change;

const NOTE: Shape = Object(
    "Note",
    &[Field::required("id", Text), Field::required("time", Text), Field::required("text", Text)],
);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewNote {
    text: String,
    time: Option<String>,
}

impl NewRecord for NewNote {
    type Checked = v1::Note;

    const NOUN: &str = "note";
    const EXAMPLE: &str = r#"{"text": "Newsletter sent"}"#;
    const REQUEST: Shape = Object(
        "NewNote",
        &[
            Field::required("text", Text).about("One line.").example("Newsletter sent"),
            Field::optional("time", Text).about("By default now."),
        ],
    );
    const REPLY: Shape = Object("Notes", &[Field::required("notes", List(&NOTE))]);

    fn check(self, app: &AppState, site: &str) -> Result<v1::Note, ApiError> {
        let text = short_line("text", "note", &self.text)?;
        let time = self.time.as_deref().unwrap_or("now");
        let time = EventTime::parse_in(time, app.queries.now(), &app.queries.calendar(site));
        let time = time.map_err(|error| ApiError::invalid_field("time", error))?;
        Ok(v1::Note { time_ms: time.as_unix_ms(), text, ..v1::Note::default() })
    }

    async fn exchange(
        app: &AppState,
        _caller: &Caller,
        site: String,
        add: Option<Self::Checked>,
        delete: Option<String>,
    ) -> Result<Value, ApiError> {
        let change = add.map(Change::Add).or(delete.map(Change::Delete));
        let notes = exchange(&app.peers, v1::NotesRequest { site, change }).await?;
        Ok(json!({ "notes": notes.iter().map(to_json).collect::<Value>() }))
    }
}

fn to_json(note: &v1::Note) -> Value {
    let time = EventTime::from_unix_ms(note.time_ms).to_string();
    json!({ "id": note.id, "time": time, "text": one_line(&note.text, " ") })
}
