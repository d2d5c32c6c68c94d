//! Destinations: exports committed events to other services, and consumes events from Kafka.
//!
//! The source is the archive of raw events, so the backlog of a slow destination takes no memory and no other disk. Each event arrives at
//! least once, and each time with the same id.
//!
//! A [`consume::Consumer`] brings events the other way: from a topic to a coordinator.
#![forbid(unsafe_code)]

mod batch;
pub mod config;
pub mod consume;
mod destination;
mod event;
mod exporter;
mod filter;
mod mapping;
mod secret;
mod segment_events;
mod services;

pub use config::DestinationConfig;
pub use services::http::client_with;
