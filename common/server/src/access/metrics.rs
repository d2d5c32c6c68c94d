//! Counter of refused requests, by reason.
//!
//! The labels are fixed: no text of a caller becomes a label.

use crate::access::caller::Forbidden;
use crate::access::keyring::TokenRejection;
use crate::metrics::{Counter, Family, Registry};

crate::metrics! {
    /// Refused requests.
    pub struct AccessMetrics { prefix: "tidemark", from: "members", scope: [] }
    "Access" {
        /// Calls refused because of the caller. A reason appears with its first refusal.
        access_refused: Family<Counter> [reason],
    }
}

impl AccessMetrics {
    /// Registers the metrics. To be called once per registry.
    pub fn new(registry: &mut Registry) -> Self {
        Self::register(registry).of([])
    }
}

impl Default for AccessMetrics {
    fn default() -> Self {
        Self::new(&mut Registry::default())
    }
}

impl TokenRejection {
    pub(super) const fn label(self) -> &'static str {
        match self {
            Self::Missing => "no_token",
            Self::Unknown => "unknown_token",
            Self::Revoked => "revoked_token",
            Self::Expired => "expired_token",
            Self::Unconfirmed => "unconfirmed_token",
        }
    }
}

impl Forbidden {
    pub(super) const fn label(self) -> &'static str {
        match self {
            Self::Scope(_) => "wrong_scope",
            Self::Role(_) => "wrong_role",
            Self::Site | Self::AllSites => "wrong_site",
        }
    }
}
