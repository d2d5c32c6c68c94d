//! JSON form of the answers of a screen.

use super::answer_json::AnswerJson;
use super::plan_json::StepJson;
use serde::Serialize;
use tidemark_proto::v1::{self, Cause};

#[derive(Serialize)]
pub(crate) struct ScreenJson<'a> {
    answers: Vec<OutcomeJson<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    plan: Vec<StepJson<'a>>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum OutcomeJson<'a> {
    Answered(Option<AnswerJson<'a>>),
    Failed { error: FailureJson<'a> },
}

/// Has the form of the error of a single query.
#[derive(Serialize)]
struct FailureJson<'a> {
    code: &'a str,
    message: &'a str,
    field: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<Cause>,
}

impl<'a> ScreenJson<'a> {
    pub(crate) fn new(reply: &'a v1::ScreenReply) -> Self {
        Self {
            answers: reply.outcomes.iter().map(OutcomeJson::new).collect(),
            plan: reply.plan.iter().map(StepJson::new).collect(),
        }
    }
}

impl<'a> OutcomeJson<'a> {
    fn new(outcome: &'a v1::Outcome) -> Self {
        let Some(failure) = &outcome.failure else {
            return Self::Answered(outcome.answer.as_ref().map(AnswerJson));
        };
        let error = FailureJson {
            code: &failure.code,
            message: &failure.message,
            field: (!failure.field.is_empty()).then_some(failure.field.as_str()),
            cause: (failure.cause() != Cause::Other).then_some(failure.cause()),
        };
        Self::Failed { error }
    }
}
