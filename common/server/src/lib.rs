//! Network and process code that all servers and clients share.
//!
//! Owns: connections, ports, TLS and datagrams; tokens and permissions ([`access`]); metrics and traces ([`telemetry`]); tables of
//! [`routes`] and settings ([`settings!`]); the nodes of other [`regions`]; the measured steps of a query ([`explain`]);
//! the thread pool for computations ([`work`]). A simulated network provides its own
//! [`Connect`](net::link::Connect), [`Datagrams`](net::datagrams::Datagrams) and [`Port`](net::port::Port).
//! Does not own: the services that are served.
#![forbid(unsafe_code)]

#[cfg(feature = "access")]
pub mod access;
pub mod backoff;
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
