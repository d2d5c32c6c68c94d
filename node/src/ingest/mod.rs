//! Decisions before an acknowledgement: the rules for events, backpressure, quotas, and the refusals that follow.

pub(crate) mod acceptance;
pub mod admission;
pub(crate) mod imported_days;
pub mod quotas;
pub(crate) mod read_only;
pub(crate) mod refusal;
