//! Names of enum values in JSON, metrics and on the command line.

use crate::v1::{IgnoredWhy, Reason, RefusalReason, Severity};

fn lower_without(prefix: &str, name: &str) -> String {
    name.strip_prefix(prefix).unwrap_or(name).to_ascii_lowercase()
}

impl Reason {
    /// All reasons for which an event can be rejected.
    pub const ALL: [Self; 13] = [
        Self::MissingSite,
        Self::BadSite,
        Self::MissingUrl,
        Self::BadUrl,
        Self::UrlTooLong,
        Self::KindTooLong,
        Self::FromFuture,
        Self::TooLate,
        Self::NegativeValue,
        Self::ValueTooLarge,
        Self::InvalidUtf8,
        Self::Unreadable,
        Self::SiteNotAllowed,
    ];

    /// Name outside the wire format: `too_late`.
    pub fn name(self) -> String {
        lower_without("REASON_", self.as_str_name())
    }
}

impl RefusalReason {
    /// Name outside the wire format: `overloaded`.
    pub fn name(self) -> String {
        lower_without("REFUSAL_REASON_", self.as_str_name())
    }
}

impl IgnoredWhy {
    /// All reasons for which a name can be ignored.
    pub const ALL: [Self; 6] = [
        Self::UnknownDimension,
        Self::DimensionTooLong,
        Self::UnknownValue,
        Self::BadProperties,
        Self::PropertiesTooLong,
        Self::DroppedName,
    ];

    /// Name outside the wire format: `unknown_dimension`.
    pub fn name(self) -> String {
        lower_without("IGNORED_WHY_", self.as_str_name())
    }
}

impl Severity {
    /// Name outside the wire format: `warning`.
    pub fn name(self) -> String {
        lower_without("SEVERITY_", self.as_str_name())
    }
}
