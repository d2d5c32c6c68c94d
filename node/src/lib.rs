//! One node of a cluster: accepts events, stores its shards, and answers its part of queries.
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
