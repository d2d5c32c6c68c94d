//! JSON form of an answer with its plan.

use super::answer_json::AnswerJson;
use serde::Serialize;
use std::collections::BTreeMap;
use tidemark_proto::v1;

/// Converts an answer with its plan to JSON.
pub fn explanation_to_json(explanation: &v1::Explanation) -> serde_json::Value {
    // Serialization cannot fail: all keys are strings.
    serde_json::to_value(ExplanationJson::new(explanation)).unwrap_or_default()
}

#[derive(Serialize)]
pub(crate) struct ExplanationJson<'a> {
    answer: Option<AnswerJson<'a>>,
    plan: Vec<StepJson<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct StepJson<'a> {
    depth: u32,
    name: &'a str,
    note: &'a str,
    rows: u64,
    bytes: u64,
    time_us: Option<u64>,
    counts: BTreeMap<&'a String, &'a u64>,
}

impl<'a> ExplanationJson<'a> {
    pub(crate) fn new(explanation: &'a v1::Explanation) -> Self {
        let plan = explanation.plan.iter().map(StepJson::new);
        Self { answer: explanation.answer.as_ref().map(AnswerJson), plan: plan.collect() }
    }
}

impl<'a> StepJson<'a> {
    pub(super) fn new(step: &'a v1::PlanStep) -> Self {
        Self {
            depth: step.depth,
            name: &step.name,
            note: &step.note,
            rows: step.rows,
            bytes: step.bytes,
            time_us: step.time_us,
            counts: step.counts.iter().collect(),
        }
    }
}
