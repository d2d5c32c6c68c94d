//! Port that a server is given.

use axum::Router;
use std::fmt;
use std::net::SocketAddr;
use tokio::net::TcpListener;

/// Port of a server.
pub enum Port {
    /// Listens on this address.
    Address(SocketAddr),
    /// Uses an open listener, if the caller needs to know the address first.
    Listener(TcpListener),
    /// Passes the services to a callback, because a simulated network has no ports.
    InMemory {
        /// Address under which others reach the server.
        address: SocketAddr,
        /// Receives the services.
        take: Box<dyn FnOnce(Router) + Send + Sync>,
    },
}

impl fmt::Debug for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => write!(f, "at {address}"),
            Self::Listener(listener) => write!(f, "{listener:?}"),
            Self::InMemory { address, .. } => write!(f, "in memory at {address}"),
        }
    }
}
