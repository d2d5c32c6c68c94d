//! Deterministic simulation of whole clusters on one thread, with simulated hosts, network, disks, store and time.
//!
//! ```text
//! world.rs ── ticks ──> host.rs: one runtime per process, paused time
//!    │                    │ context.rs: clock, links, datagrams, port, disk, store
//!    └── delivers ─────> net.rs: datagrams, connections and calls; cuts, loss, delay
//! ```
//!
//! A simulation is deterministic as long as hosts use only what their context offers. Threads, sockets, `spawn_blocking` and the system's
//! clock would break it. Hash maps draw their keys from the system, which [`repeatable`] makes deterministic. The branch order of
//! `tokio::select!` cannot be controlled, so each one must be `biased`.
//!
//! ```
//! use axum::Router;
//! use axum::routing::get;
//! use std::time::Duration;
//! use tidemark_server::net::port::Port;
//! use tidemark_simulation::{World, repeatable};
//! use tower::ServiceExt as _;
//!
//! let status = repeatable(7, || {
//!     let mut world = World::new(7);
//!     let (server, client) = (world.add_host("server"), world.add_host("client"));
//!     world.start(server, |host| async move {
//!         let services = Router::new().route("/hello", get(|| async { "hello" }));
//!         if let Port::InMemory { take, .. } = host.port(7000) {
//!             take(services);
//!         }
//!         std::future::pending().await
//!     });
//!     world.start(client, |_| std::future::pending());
//!     world.run_for(Duration::from_millis(50));
//!     world.call(client, Duration::from_secs(5), |host| async move {
//!         let link = host.connect().connect("10.0.0.1:7000").unwrap();
//!         // A generated client takes a link, too: `AdminClient::new(link)`.
//!         let request = http::Request::get("/hello").body(tonic::body::Body::empty()).unwrap();
//!         link.oneshot(request).await.unwrap().status()
//!     })
//! });
//! assert_eq!(status, Some(http::StatusCode::OK));
//! ```
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "it is for tests: what goes wrong should stop them"
)]
#![deny(unsafe_code)]

pub mod cluster;
mod context;
mod disk;
mod entropy;
mod host;
mod net;
mod random;
pub mod seeds;
mod store;
mod time;
mod trace;
mod world;

pub use context::HostContext;
pub use disk::{DiskFaults, SimDisk};
pub use entropy::repeatable;
pub use net::datagrams::SimDatagrams;
pub use net::link::SimConnect;
pub use net::{HostId, LinkQuality};
pub use time::SimClock;
pub use world::{World, WorldConfig};
