//! One node of a cluster: accepts events, stores its shards, and answers its part of queries.
//!
//! Owns: shard actors and their supervision, backpressure, replication, anti-entropy, flushing, the exchange with other regions, and the
//! gRPC services of a node.
//! Does not own: the data model (`tidemark-model`), failure detection (`tidemark-membership`), answers that combine several nodes
//! (`tidemark-coordinator`).
//!
//! ```text
//!                                          membership
//!                                              | view
//! grpc --- router --- shard x N <--- query     |
//!   |        |   \        |                    |
//! admission peers \    journal --- flush       |
//!                  \     |          |          |
//!                   `-- anti_entropy ------ routing (placement, ready shards)
//! ```
#![forbid(unsafe_code)]

mod acceptance;
pub mod admission;
mod anti_entropy;
mod background;
mod change_notifier;
pub mod clock;
mod closed_tables;
mod commit_snapshot;
mod committed_blocks;
mod completeness;
pub mod config;
mod flush;
mod grpc;
mod hand_over;
mod history;
mod http;
pub mod metrics;
mod notes;
mod peers;
mod quarantine;
pub mod query;
mod query_context;
pub mod quotas;
mod read_only;
mod read_pass;
mod rebuild;
mod refusal;
mod regions;
mod router;
mod routing;
mod segment_selection;
mod serve;
pub mod shard;
mod sign_outs;
mod start;
mod startup_server;
mod stored_events;
mod unreadable;

pub use config::NodeConfig;
pub use metrics::{DestinationSeries, NodeMetrics, NodeSeries, RegionSeries};
pub use start::{Node, NodeParts, StartError};
