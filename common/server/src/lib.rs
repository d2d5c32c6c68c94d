//! Network and process code that all servers and clients share.
//!
//! A simulated network provides its own `Connect`, `Datagrams` and `Port`.
#![forbid(unsafe_code)]

#[cfg(feature = "access")]
pub mod access;
pub mod backoff;
#[cfg(feature = "crypto")]
pub mod crypto;
#[cfg(feature = "explain")]
pub mod explain;
#[cfg(feature = "net")]
pub mod http_error;
#[cfg(feature = "net")]
pub mod log_throttle;
#[cfg(feature = "net")]
pub mod metrics;
#[cfg(feature = "net")]
pub mod net;
#[cfg(feature = "regions")]
pub mod regions;
#[cfg(feature = "bodies")]
pub mod request_body;
#[cfg(feature = "access")]
pub mod routes;
#[cfg(feature = "settings")]
pub mod settings;
#[cfg(feature = "telemetry")]
pub mod telemetry;
pub mod work;
