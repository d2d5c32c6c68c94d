//! The port of an edge: its routes, their handlers, and the refusals.

mod accept;
pub(crate) mod address;
pub(crate) mod cdn;
pub(crate) mod check;
pub(crate) mod collect;
pub(crate) mod headlines;
pub(crate) mod http;
pub(crate) mod json;
pub(crate) mod passed;
pub(crate) mod refusal;
pub(crate) mod routes;
pub(crate) mod setting_warnings;
pub(crate) mod tracker;
