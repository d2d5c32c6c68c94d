//! Causes of gaps and errors, by which programs decide.

use crate::v1::Cause;
use serde::{Serialize, Serializer};
#[cfg(feature = "grpc")]
use tonic::{Status, metadata::MetadataValue};

#[cfg(feature = "grpc")]
const METADATA: &str = "tidemark-cause";

impl Cause {
    /// Names outside the wire format, by number.
    pub const NAMES: &'static [&'static str] = &[
        "unspecified",
        "other",
        "timed_out",
        "unavailable",
        "not_kept",
        "whole_days_only",
        "query_too_large",
        "page_too_long",
        "needs_site",
        "needs_all_sites",
        "needs_scope_ingest",
        "needs_scope_query",
        "needs_scope_events",
        "needs_scope_admin",
        "origin_not_allowed",
        "unknown_call",
        "needs_role",
    ];

    /// Name outside the wire format: `timed_out`.
    pub const fn name(self) -> &'static str {
        Self::NAMES[self as usize]
    }

    /// Returns the cause with this [name](Self::name).
    pub fn from_name(name: &str) -> Option<Self> {
        let number = Self::NAMES.iter().position(|known| *known == name)?;
        Self::try_from(number as i32).ok()
    }
}

#[cfg(feature = "grpc")]
impl Cause {
    /// Returns the cause of an error; `Other` if it has none.
    pub fn from_status(status: &Status) -> Self {
        let name = status.metadata().get(METADATA).and_then(|name| name.to_str().ok());
        name.and_then(Self::from_name).unwrap_or(Self::Other)
    }

    /// Adds this cause to the metadata of an error.
    pub fn attach_to(self, mut status: Status) -> Status {
        status.metadata_mut().insert(METADATA, MetadataValue::from_static(self.name()));
        status
    }
}

impl Serialize for Cause {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cause_has_the_name_of_its_value() {
        for cause in (0..100).filter_map(|number: i32| Cause::try_from(number).ok()) {
            assert_eq!(format!("CAUSE_{}", cause.name().to_uppercase()), cause.as_str_name());
            assert_eq!(Cause::from_name(cause.name()), Some(cause));
        }
    }

    #[cfg(feature = "grpc")]
    #[test]
    fn a_status_has_the_cause_in_its_metadata() {
        let mut status = Status::unimplemented("no such method: /tidemark.v1.Admin/Placement");
        assert_eq!(Cause::from_status(&status), Cause::Other);
        assert_eq!(Cause::from_status(&Cause::NeedsSite.attach_to(status.clone())), Cause::NeedsSite);
        status.metadata_mut().insert(METADATA, MetadataValue::from_static("of_a_later_version"));
        assert_eq!(Cause::from_status(&status), Cause::Other);
    }
}
