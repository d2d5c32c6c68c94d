//! List of the tools.

mod alerts;
mod definitions;
mod empty_fields;
mod facts;
mod query;
mod schema;
mod sites;
mod verdicts;

use crate::coordinator::CoordinatorClient;
use crate::error::ToolError;
use crate::report::Report;
use rmcp::model::JsonObject;
use serde_json::Value;
use tidemark_server::access::token::Scope;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ToolKind {
    Sites,
    Schema,
    Query,
    Compare,
    Alerts,
}

impl ToolKind {
    pub(crate) const ALL: [Self; 5] = [Self::Sites, Self::Schema, Self::Query, Self::Compare, Self::Alerts];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Sites => "sites",
            Self::Schema => "schema",
            Self::Query => "query",
            Self::Compare => "compare",
            Self::Alerts => "alerts",
        }
    }

    pub(crate) async fn call(
        self,
        coordinator: &CoordinatorClient,
        mut arguments: JsonObject,
    ) -> Result<Report, ToolError> {
        if self != Self::Sites || coordinator.caller.may_for_some_site(Scope::Events).is_err() {
            coordinator.caller.may_for_some_site(Scope::Query)?;
        }
        let note = empty_fields::remove(&mut arguments);
        let mut report = match self {
            Self::Sites => sites::call(coordinator, only_argument(&arguments, "contains")?).await,
            Self::Schema => schema::call(coordinator, arguments.get("site").and_then(Value::as_str)).await,
            Self::Query => query::call(coordinator, arguments).await,
            Self::Compare => query::compare(coordinator, arguments).await,
            Self::Alerts => alerts::call(coordinator, only_argument(&arguments, "site")?).await,
        }?;
        report.notes.extend(note);
        Ok(report)
    }
}

/// Returns the argument of a tool that takes one optional text.
fn only_argument<'a>(arguments: &'a JsonObject, name: &str) -> Result<Option<&'a str>, ToolError> {
    if let Some(unknown) = arguments.keys().find(|key| *key != name) {
        return Err(ToolError::invalid(unknown, format!("is not an argument: give {name}, or none")));
    }
    match arguments.get(name) {
        None => Ok(None),
        Some(Value::String(text)) => Ok(Some(text)),
        Some(_) => Err(ToolError::invalid(name, "is not a text: give one, or leave it out")),
    }
}
