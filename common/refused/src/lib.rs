//! Copies of refused events, which people can see and send again.
//!
//! ```text
//! edge, coordinator:  copy ──> queue ──> delivery ──┐
//! node:               copy ─────────────────────────┴──> queue ──> keeper ──> store
//! coordinator:        json, resend <── search <───────────────────── keepers of all nodes
//! ```
//!
//! Only nodes have files: a coordinator has no disk, and cannot reach edges. Copies never delay a reply to a sender. If they cannot be sent
//! or written, they are lost, and a message is logged.

#![forbid(unsafe_code)]

mod copy;
mod delivery;
pub mod json;
mod keeper;
mod permission;
mod queue;
mod redaction;
pub mod resend;
pub mod search;
mod store;

pub use copy::{MAX_CONTENT_BYTES, RefusedBatch, RefusedBy};
pub use delivery::{CopyTask, send_to_nodes};
pub use keeper::{Keeper, KeeperService};
pub use permission::limit_sites;
pub use queue::CopyQueue;
pub use store::StoreConfig;

/// Space for copies on a node by default: 64 MiB.
pub const DEFAULT_SPACE_BYTES: u64 = 64 << 20;

use tidemark_server::access::Requirement;
use tidemark_server::routes::Call;

/// Calls of the service `RefusedEvents`, at nodes and coordinators.
pub const CALLS: &[Call] = &[
    Call::new("Keep", Requirement::INGEST),
    Call::new("List", Requirement::EVENTS),
    Call::new("Resend", Requirement::EVENTS),
];
