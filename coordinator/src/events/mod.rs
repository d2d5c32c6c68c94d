//! Posted events: reading them, forwarding them to nodes, and the copies of refused ones.

pub(crate) mod admission;
pub(crate) mod event_forwarder;
pub(crate) mod event_json;
pub(crate) mod refused_events;
