//! Cluster membership by gossip.
//!
//! The protocol is SWIM, as the crate `foca` implements it.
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
mod cluster_config;
mod config;
mod event;
mod failure;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
mod metrics;
mod protocol;
mod view;
mod wire;

pub use actor::handle::Membership;
pub use cluster_config::{ClusterConfig, ConfigDifference};
pub use config::{MembershipConfig, MembershipParts, StartError, Timing};
pub use failure::MembershipFailure;
pub use metrics::{MembershipMeter, MembershipMetrics};
pub use wire::key::ClusterKey;
