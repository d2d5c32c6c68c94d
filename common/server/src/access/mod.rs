//! Authentication and authorization.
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
mod local;
pub mod metrics;
mod requirement;
mod revocable_body;
pub mod sessions;
pub mod token;
pub mod token_file;

pub use caller::{Caller, Forbidden};
pub use layer::Access;
pub use requirement::Requirement;
