//! Results of tools.
//!
//! Some clients show a model only the text of a result, and others only its structured content. So both begin with the notes.

use rmcp::model::{CallToolResult, ContentBlock, JsonObject};
use serde::Serialize;
use serde_json::{Value, json};

/// Most entries of a list in a result.
pub(crate) const MAX_ROWS: usize = 500;
/// Most bytes of a list as JSON. A client that cuts a long result itself does not tell the model what is missing.
const MAX_BYTES: usize = 40_000;

/// Quality of a result, for programs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Quality {
    pub(crate) complete: bool,
    pub(crate) truncated: bool,
    pub(crate) estimated: bool,
    pub(crate) capped: bool,
    pub(crate) running: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Report {
    /// Sentences for the model, the most important first.
    pub(crate) notes: Vec<String>,
    pub(crate) quality: Quality,
    pub(crate) data: JsonObject,
}

impl From<Report> for CallToolResult {
    fn from(Report { notes, quality, data }: Report) -> Self {
        let words = ContentBlock::text(notes.join("\n"));
        let mut content = rmcp::model::object(json!({ "notes": notes, "quality": quality }));
        content.extend(data);
        let mut result = Self::structured(Value::Object(content));
        result.content.insert(0, words);
        result
    }
}

/// Returns the number of first entries that fit into a result.
pub(crate) fn fitting<T: Serialize>(entries: &[T]) -> usize {
    let mut bytes = 0;
    let fits = |entry: &&T| {
        bytes += serde_json::to_vec(entry).map_or(0, |json| json.len()) + 1;
        bytes <= MAX_BYTES
    };
    entries.iter().take(MAX_ROWS).take_while(fits).count()
}

/// Drops the entries that do not fit into a result, and returns their number.
pub(crate) fn cut<T: Serialize>(entries: &mut Vec<T>) -> usize {
    let kept = fitting(entries);
    entries.drain(kept..).len()
}
