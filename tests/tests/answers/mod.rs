//! Answers of a whole cluster about visits, single events and unusual data, and the records of sites.

mod conversions;
mod goals;
pub(crate) mod groups;
mod large_values;
pub(crate) mod newsroom;
pub(crate) mod notes;
mod reasons;
mod site_names;
mod stored_events;
mod typed_answers;
mod viral;
mod visits;
mod wide_schema;
