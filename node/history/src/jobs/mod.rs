//! Work on whole days and stores. Nodes run it in the background, and commands on demand.
//!
//! The jobs on days return boxed futures. An `async fn` would be compiled again in each crate that polls it.

pub mod compact;
pub(crate) mod exported_rows;
pub mod files;
pub mod forget;
pub(crate) mod months;
pub mod publish;
pub mod rebuild;
pub mod retention;
pub mod transfer;
pub mod verify;
