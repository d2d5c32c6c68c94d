//! One node of a cluster: accepts events, stores its shards, and answers its part of queries.
//!
//! Owns: shard actors and their supervision, backpressure, replication, anti-entropy, flushing, the exchange with other regions, and the
//! gRPC services of a node.
//! Does not own: the data model (`tidemark-model`), failure detection (`tidemark-membership`), answers that combine several nodes
//! (`tidemark-coordinator`).
//!
//! ```text
//! api --> ingest --> replication --> shard x N --> journal --> flush --> store <-- upkeep
//!  |                  ^       ^          ^                                 |
//!  |          other nodes   regions      |                                 v
//!  '-------------------------------->  query  ------------------------> committed
//! ```
#![forbid(unsafe_code)]

mod api;
pub mod clock;
mod committed;
pub mod config;
mod flush;
pub mod ingest;
pub mod metrics;
pub mod query;
mod regions;
mod replication;
pub mod shard;
mod start;
mod upkeep;

pub use config::NodeConfig;
pub use metrics::{DestinationSeries, NodeMetrics, NodeSeries, RegionSeries};
pub use start::{Node, NodeParts, StartError};
