//! Cluster membership by gossip.
//!
//! Owns: the gossip protocol (SWIM, by `foca`), the encryption of its datagrams, and the view of the cluster that all other parts
//! watch.
//! Does not own: shard placement (`tidemark_model::cluster::placement`, a pure function of the view), all other traffic between
//! members.
//!
//! ```text
//! socket ── actor ── seal, replay ── message ── protocol ── foca
//!             │                                    │
//!         persister                             view (present, suspect, failed)
//!             │                                    │
//!        state_folder                           handle: watch::Receiver<Arc<View>>
//! ```
//!
//! All decisions are made without I/O and get the time as an argument. Only `actor` waits, receives and sends.
#![forbid(unsafe_code)]

mod actor;
mod address_throttle;
mod cluster_config;
mod compatible_configs;
mod config;
mod config_handshake;
mod drop_reason;
mod event;
mod failure;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
mod handle;
mod identity;
mod key;
mod message;
mod metrics;
mod persister;
mod plain_text;
mod protocol;
mod replay;
mod seal;
mod state_folder;
mod timers;
mod view;

pub use cluster_config::{ClusterConfig, ConfigDifference};
pub use config::{MembershipConfig, MembershipParts, StartError, Timing};
pub use failure::MembershipFailure;
pub use handle::Membership;
pub use key::ClusterKey;
pub use metrics::{MembershipMeter, MembershipMetrics};
