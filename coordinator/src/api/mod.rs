//! The port of a coordinator: HTTP, gRPC, and the interface for extensions.

pub(crate) mod describe;
pub(crate) mod error;
pub(crate) mod extension;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
pub(crate) mod grpc;
pub(crate) mod http;
pub(crate) mod sign_outs;
