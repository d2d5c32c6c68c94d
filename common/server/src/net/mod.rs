//! Connections, ports, TLS and datagrams.

pub mod datagrams;
pub mod link;
pub mod listener;
pub mod maybe_tls_stream;
pub mod open_files;
pub mod port;
pub mod tls;
