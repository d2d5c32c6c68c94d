//! The port of a node: its gRPC services and HTTP pages.

pub(crate) mod grpc;
pub(crate) mod http;
pub(crate) mod notes;
pub(crate) mod serve;
pub(crate) mod sign_outs;
mod site_records;
pub(crate) mod startup_server;
