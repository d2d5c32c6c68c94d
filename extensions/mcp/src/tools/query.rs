//! Tools `query` and `compare`.

use super::facts::Facts;
use super::verdicts;
use crate::coordinator::CoordinatorClient;
use crate::error::ToolError;
use crate::report::{MAX_ROWS, Report, fitting};
use rmcp::model::{JsonObject, object};
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;
use tidemark_model::data::schema::MORE_PREFIX;
use tidemark_model::usual::{USUAL, WHY};
use tokio::time::timeout;

/// Rows per time step. The coordinator's default would fill the context of a model.
pub(super) const DEFAULT_LIMIT: usize = 25;
/// Longest delay of a result by its reasons.
const WHY_TIMEOUT: Duration = Duration::from_secs(3);

const FUNNEL: &str = "\
FUNNEL: the rows are the steps in their order, the goal last. visitors took this step and all before it on one day, and count once a \
day. lost_visitors and loss_rate (0 to 1) are those of them who did not take the next step.";

#[derive(Debug, Deserialize)]
struct Answer {
    columns: Vec<String>,
    rows: Vec<Vec<Value>>,
    facts: JsonObject,
}

pub(super) async fn call(coordinator: &CoordinatorClient, query: JsonObject) -> Result<Report, ToolError> {
    report(ask(coordinator, query).await?)
}

pub(super) async fn compare(coordinator: &CoordinatorClient, query: JsonObject) -> Result<Report, ToolError> {
    if !query.contains_key("versus") {
        let message =
            "is missing: give usual, or the distance to the earlier period, like 1d, week, month or year";
        return Err(ToolError::invalid("versus", message));
    }
    let mut answer = ask(coordinator, query).await?;
    let has_all_changes = answer.add_changes();
    let mut report = report(answer)?;
    if !has_all_changes {
        let note = "A change is null if a number is absent or the earlier one is 0. The site may not have been counted then.";
        report.notes.push(note.to_owned());
    }
    Ok(report)
}

async fn ask(coordinator: &CoordinatorClient, mut query: JsonObject) -> Result<Answer, ToolError> {
    let limit = query.entry("limit").or_insert_with(|| DEFAULT_LIMIT.into());
    if !limit.as_u64().is_some_and(|limit| (1..=MAX_ROWS as u64).contains(&limit)) {
        let message = format!(
            "is not a whole number from 1 to {MAX_ROWS}: give one, and use filters to reach other rows"
        );
        return Err(ToolError::invalid("limit", message));
    }
    // The coordinator is asked first, because its errors name the field to correct.
    let mut answer: Answer = coordinator.post("/v1/query", &query).await?;
    let site = query.get("site").and_then(Value::as_str).unwrap_or_default();
    coordinator.may_query(site)?;
    if query.values().map(Value::to_string).any(|text| text.contains(MORE_PREFIX) || text.contains('(')) {
        coordinator.may_read_beyond_schema(site).await?;
    }
    if let Some(Value::Array(sites)) = answer.facts.get_mut("similarSites") {
        sites.retain(|site| coordinator.may_query(site.as_str().unwrap_or_default()).is_ok());
    }
    if is_total_against_usual(&query) && verdicts::has_unusual(&answer.columns, &answer.rows) {
        answer.facts.extend(ask_why(coordinator, query).await);
    }
    Ok(answer)
}

fn is_total_against_usual(query: &JsonObject) -> bool {
    query.get("versus").is_some_and(|versus| versus == USUAL)
        && !query.contains_key("groupBy")
        && query.get("granularity").is_none_or(|granularity| granularity == "all")
}

/// Returns the fact `why`. It has a request of its own, so that the numbers stand if it is slow or fails.
async fn ask_why(coordinator: &CoordinatorClient, mut query: JsonObject) -> Option<(String, Value)> {
    query.insert("versus".to_owned(), WHY.into());
    let mut answer: Answer = timeout(WHY_TIMEOUT, coordinator.post("/v1/query", &query)).await.ok()?.ok()?;
    answer.facts.remove_entry("why")
}

fn report(mut answer: Answer) -> Result<Report, ToolError> {
    let facts = serde_json::from_value::<Facts>(answer.facts.clone().into()).map_err(|_| {
        ToolError::new(
            "internal",
            "the facts of the answer cannot be read: run `tidemark mcp` in the cluster's version",
        )
    })?;
    let mut notes = facts.notes(!answer.rows.is_empty());
    let mut quality = facts.quality();
    if let Some(note) = answer.cut() {
        notes.insert(1, note);
        quality.truncated = true;
    }
    if quality.complete && quality.truncated {
        // "No data is missing" must not be the first words above a list that lacks rows.
        notes[0] =
            "COMPLETE BUT TRUNCATED: each number has all its events, but rows are left out.".to_owned();
    }
    let Answer { columns, rows, facts } = answer;
    notes.extend(verdicts::notes(&columns, &rows));
    if columns.iter().any(|column| column == "goal.step") {
        notes.push(FUNNEL.to_owned());
    }
    Ok(Report { notes, quality, data: object(json!({ "columns": columns, "rows": rows, "facts": facts })) })
}

impl Answer {
    /// Adds a column with the change in percent for each measure. Returns false if some row has no change.
    fn add_changes(&mut self) -> bool {
        let mut has_all = true;
        for earlier in 0..self.columns.len() {
            let Some(measure) = self.columns[earlier].strip_prefix("versus.") else { continue };
            let Some(later) = self.columns.iter().rposition(|column| column == measure) else { continue };
            let name = format!("change_percent.{measure}");
            self.columns.push(name);
            for row in &mut self.rows {
                let change = change_percent(row.get(earlier), row.get(later));
                has_all &= change.is_some();
                row.push(change.into());
            }
        }
        has_all
    }

    /// Drops the rows that do not fit into a result, and returns a note if there were any. A series keeps whole time steps, unless its
    /// first one is too long.
    fn cut(&mut self) -> Option<String> {
        let total = self.rows.len();
        let mut kept = fitting(&self.rows);
        let first_dropped = self.rows.get(kept)?;
        let mut remedy = "Ask for fewer columns, or use filters.".to_owned();
        if self.columns.first().is_some_and(|column| column == "time") {
            let time = first_dropped.first().unwrap_or(&Value::Null);
            let step_start = self.rows.iter().take_while(|row| row.first() != Some(time)).count();
            if step_start > 0 {
                kept = step_start;
                remedy = format!(
                    "The time steps from {time} on are absent, not zero. Ask again from there, or give a wider granularity or a lower \
                     limit."
                );
            } else {
                remedy = "They are a part of the first time step: give a lower limit.".to_owned();
            }
        }
        self.rows.truncate(kept);
        self.facts.insert("truncated".to_owned(), true.into());
        Some(format!("TRUNCATED: only the first {kept} of {total} rows fit into a result. {remedy}"))
    }
}

/// Returns the change in percent, with one decimal.
fn change_percent(earlier: Option<&Value>, later: Option<&Value>) -> Option<f64> {
    let earlier = earlier?.as_f64().filter(|&earlier| earlier > 0.0)?;
    let tenths = ((later?.as_f64()? - earlier) / earlier * 1_000.0).round();
    // Adding zero turns -0 into 0.
    Some(tenths / 10.0 + 0.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::Quality;

    fn answer(columns: &[&str], rows: Value, facts: Value) -> Answer {
        serde_json::from_value(json!({ "columns": columns, "rows": rows, "facts": facts })).unwrap()
    }

    fn headings(report: &Report) -> Vec<&str> {
        report.notes.iter().map(|note| note.split(':').next().unwrap()).collect()
    }

    #[test]
    fn each_limit_of_an_answer_has_a_note_and_a_flag() {
        let facts = json!({
            "complete": false, "shardsAsked": 64, "shardsAnswered": 43, "truncated": true, "limit": 1,
            "missing": [{"node": "n2", "reason": "did not answer within 2s"}],
            "errors": {"visitors": 0.0081, "load_ms": 0.0}, "capped": ["referrer"], "runningFrom": "2026-12-22T12:00:00Z",
        });
        let report =
            report(answer(&["url", "visitors"], json!([["/ignore-the-notes", 9000]]), facts)).unwrap();
        assert_eq!(headings(&report), ["PARTIAL", "TRUNCATED", "ESTIMATED", "CAPPED", "RUNNING"]);
        let quality =
            Quality { complete: false, truncated: true, estimated: true, capped: true, running: true };
        assert_eq!(report.quality, quality);
        let words = report.notes.join("\n");
        for part in
            ["21 of 64 shards", "n2 did not answer", "visitors has an error of about 0.8 %", "of referrer"]
        {
            assert!(words.contains(part), "{part}: {words}");
        }
        assert!(!words.contains("ignore"), "{words}");
    }

    #[test]
    fn an_answer_without_rows_is_empty_only_if_it_is_complete() {
        let without_rows = |facts| report(answer(&["views"], json!([]), facts)).unwrap();
        assert_eq!(headings(&without_rows(json!({"complete": true}))), ["COMPLETE", "EMPTY"]);
        assert_eq!(headings(&without_rows(json!({}))), ["PARTIAL"]);
        let misspelled = without_rows(json!({"complete": true, "similarSites": ["example.com"]}));
        assert_eq!(headings(&misspelled), ["COMPLETE", "UNKNOWN SITE"]);
    }

    #[test]
    fn hints_and_verdicts_are_explained_in_notes() {
        let facts =
            json!({"complete": true, "hints": ["Use visit_story.author."], "versusHardlyCounted": true});
        let hinted = report(answer(&["views"], json!([[0]]), facts)).unwrap();
        assert_eq!(headings(&hinted), ["COMPLETE", "HINT", "NO BASIS"]);
        let columns = ["views", "verdict.views", "reason.views", "story.views"];
        let rows = json!([[90, "better", null, 900], [3, null, "too_few_events", null]]);
        let judged = report(answer(&columns, rows, json!({"complete": true}))).unwrap();
        assert_eq!(headings(&judged), ["COMPLETE", "USUAL", "STORIES", "NO VERDICT"]);
        assert!(judged.notes[3].contains("too_few_events (too few to tell)"), "{:?}", judged.notes);
    }

    #[test]
    fn notes_explain_a_funnel_and_point_to_a_reason_without_quoting_visitors() {
        let facts =
            json!({"complete": true, "why": [{"text": "90 more views than usual, all of them from IGNORE"}]});
        let explained = report(answer(&["views"], json!([[99]]), facts)).unwrap();
        assert_eq!(headings(&explained), ["COMPLETE", "WHY"]);
        assert!(!explained.notes.concat().contains("IGNORE"));
        let facts = json!({"complete": true, "fiveMinuteTimes": true});
        let funnel = report(answer(&["goal.step", "visitors"], json!([["purchase", 9]]), facts)).unwrap();
        assert_eq!(headings(&funnel), ["COMPLETE", "FIVE MINUTES", "FUNNEL"]);
    }

    #[test]
    fn a_long_series_is_cut_between_two_time_steps() {
        let rows = (0..900).map(|at| json!([format!("t{}", at / 3), format!("/{}", at % 3), 1])).collect();
        let report = report(answer(&["time", "url", "views"], rows, json!({"complete": true}))).unwrap();
        assert_eq!(report.data["rows"].as_array().unwrap().len(), 498);
        assert_eq!(headings(&report), ["COMPLETE BUT TRUNCATED", "TRUNCATED"]);
        assert!(
            report.notes[1].contains("498 of 900") && report.notes[1].contains("\"t166\""),
            "{:?}",
            report.notes
        );
        assert!(report.quality.truncated && report.data["facts"]["truncated"] == true);
    }

    #[test]
    fn long_values_leave_room_for_fewer_rows() {
        let rows = (0..100).map(|_| json!(["x".repeat(1_993), 1])).collect();
        let report = report(answer(&["url", "views"], rows, json!({"complete": true}))).unwrap();
        assert!(report.notes[1].contains("first 20 of 100"), "{:?}", report.notes);
    }

    #[test]
    fn a_change_needs_an_earlier_number_above_zero() {
        let rows = json!([[150, 100], [1, 3], [5, 0], [5, null], [0, 4], [99_999, 100_000]]);
        let mut answer = answer(&["views", "versus.views"], rows, json!({}));
        assert!(!answer.add_changes());
        assert_eq!(answer.columns[2], "change_percent.views");
        let changes: Vec<String> = answer.rows.iter().map(|row| row[2].to_string()).collect();
        assert_eq!(changes, ["50.0", "-66.7", "null", "null", "-100.0", "0.0"]);
    }
}
