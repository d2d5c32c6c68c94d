//! Errors of tools.

use serde::Deserialize;
use std::fmt;
use tidemark_server::access::Forbidden;

/// Reason why a tool has no result, in the form of a coordinator's errors. The message has the remedy.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, thiserror::Error)]
pub struct ToolError {
    pub(crate) code: String,
    pub(crate) message: String,
    pub(crate) field: Option<String>,
}

impl ToolError {
    pub(crate) fn new(code: &str, message: impl Into<String>) -> Self {
        Self { code: code.to_owned(), message: message.into(), field: None }
    }

    pub(crate) fn invalid(field: &str, message: impl Into<String>) -> Self {
        Self { field: Some(field.to_owned()), ..Self::new("invalid_argument", message) }
    }

    pub(crate) fn is_unauthenticated(&self) -> bool {
        self.code == "unauthenticated"
    }
}

impl From<Forbidden> for ToolError {
    fn from(forbidden: Forbidden) -> Self {
        Self::new("permission_denied", forbidden.to_string())
    }
}

impl fmt::Display for ToolError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(field) = &self.field {
            write!(f, "{field}: ")?;
        }
        f.write_str(&self.message)
    }
}
