//! Authentication and authorization.
//!
//! Owns: tokens and the file with their hashes, permissions, and the layer that checks them before a
//! request is served.
//! Does not own: certificates and handshakes (`tls`), the site of a request (its handler asks [`Caller`]).
//!
//! ```text
//! request -> layer -- permission that the route declares (requirement)
//!              |  '-- caller: a member (TLS), or a token -> keyring <- token file
//!              |              without a token: a cookie, or the header of a proxy (sessions)
//!              v
//!           handler -- permission of the caller for this site (caller)
//! ```
//!
//! A process without a token file serves every caller. The program makes sure that it listens on loopback only.
pub mod caller;
pub mod keyring;
pub mod layer;
pub mod metrics;
mod requirement;
mod revocable_body;
pub mod sessions;
pub mod token;
pub mod token_file;

pub use caller::{Caller, Forbidden};
pub use layer::Access;
pub use requirement::Requirement;
