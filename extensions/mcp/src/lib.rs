//! Numbers and alerts for assistants, over the Model Context Protocol.
//!
//! ```text
//! stdio --.                                                  .-- HTTP --.
//!          server --> tools --> coordinator (with the token)              coordinator of the cluster
//! http ---'             '--> report: notes, quality, data    '-- gRPC --'
//! ```
//!
//! Invariants:
//! * Each call reaches the coordinator with the token of its caller. The HTTP transport has no token of its own.
//! * Notes have no URL, headline or other value of an event. Such values are only in the data.
#![forbid(unsafe_code)]

mod coordinator;
mod error;
mod http;
mod report;
mod server;
mod stdio;
mod tools;

pub use coordinator::CoordinatorClient;
pub use error::ToolError;
pub use http::{HttpParts, PATH, serve_http};
pub use stdio::{StdioError, serve_stdio};
