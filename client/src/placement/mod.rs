//! Nodes and regions that a block can be sent to.

pub(crate) mod placement_watcher;
pub(crate) mod region_routes;
pub(crate) mod routes;
