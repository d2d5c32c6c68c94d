//! Rust client of Tidemark: sends events, runs queries and subscribes to answers.
//!
//! A producer packs events into blocks, delivers the blocks to the owners of their shards, spools undelivered blocks to disk, and reports the outcome of every
//! event.
//!
//! ```text
//! batch.rs ──> producer ───── blocks ──> delivery_task.rs ──> block_stream.rs (one per node) ──> nodes
//!                  ^                      │  ^   └─────> spool ──> disk
//!                  └─ delivery_tracker.rs ┘  └────────── placement_watcher.rs <── Admin.WatchPlacement
//! ```
//!
//! `scheduler` and `routes` decide when each block is sent, and to which node. They have neither I/O nor a clock. With several regions,
//! `copies` runs a further delivery task for each of them.
//!
//! `examples/page_views.rs` sends events, runs a query and subscribes to it.
#![forbid(unsafe_code)]

mod config;
mod delivery;
mod error;
mod placement;
mod producer;
mod queries;
mod spool;
mod subscription;

pub use config::{ProducerConfig, ProducerParts, SpoolConfig};
pub use delivery::copies::CopyTotals;
pub use error::{ClientError, SendError, SpoolError};
pub use producer::Producer;
pub use producer::batch::{BatchConfig, Batcher};
pub use producer::ticket::{BatchOutcome, DeliveryError, Ticket, Undelivered};
pub use producer::totals::Totals;
pub use queries::{EventStream, QueryClient, open};
pub use spool::SpoolRecovery;
pub use subscription::{Subscription, SubscriptionEvent};
pub use tidemark_journal::{Damage, SyncPolicy};
pub use tidemark_server::backoff::Backoff;
pub use tidemark_server::net::link::{Credential, Dialer, Link};
pub use tidemark_server::net::tls::{ClientTls, TlsError};
