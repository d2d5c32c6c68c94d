//! Comparisons with the usual, in words.
//!
//! The notes tell a model how to read the columns of a comparison. The functions are pure.

use serde_json::Value;
use std::collections::BTreeSet;
use tidemark_model::usual::{Part, Reason, STORY_COLUMNS, Verdict};

const USUAL: &str = "\
USUAL: usual.NAME is the median, and low.NAME to high.NAME the usual range. Call a number good or bad only if verdict.NAME is better or \
weaker: chance explains any other difference.";

const STORIES: &str = "\
STORIES: a row with story.views is judged by these views since publication, beside other stories at the age of story.age_s seconds.";

/// Returns the notes for an answer; none unless it has verdicts.
pub(super) fn notes(columns: &[String], rows: &[Vec<Value>]) -> Vec<String> {
    let reason_columns: Vec<String> =
        columns.iter().map(|name| Part::Reason.column(name)).filter(|name| columns.contains(name)).collect();
    if reason_columns.is_empty() {
        return Vec::new();
    }
    let mut notes = vec![USUAL.to_owned()];
    let mut reasons = BTreeSet::new();
    let [story_views, ..] = STORY_COLUMNS;
    for (at, name) in columns.iter().enumerate() {
        let mut cells = rows.iter().filter_map(|row| row.get(at));
        if reason_columns.contains(name) {
            for reason in cells.filter_map(Value::as_str).filter_map(Reason::from_name) {
                reasons.insert(format!("{} ({})", reason.name(), reason.text()));
            }
        } else if name == story_views && cells.any(Value::is_number) {
            notes.push(STORIES.to_owned());
        }
    }
    if !reasons.is_empty() {
        let reasons = Vec::from_iter(reasons).join(", ");
        notes.push(format!("NO VERDICT: do not judge a number that has a reason.NAME: {reasons}."));
    }
    notes
}

/// Returns true if some number is better or weaker than usual.
pub(super) fn has_unusual(columns: &[String], rows: &[Vec<Value>]) -> bool {
    let prefix = Part::Verdict.column("");
    rows.iter().flat_map(|row| columns.iter().zip(row)).any(|(name, cell)| {
        name.starts_with(&prefix)
            && matches!(cell.as_str().and_then(Verdict::from_name), Some(Verdict::Better | Verdict::Weaker))
    })
}
