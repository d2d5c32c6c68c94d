//! Work on whole days and stores. Nodes run it in the background, and commands on demand.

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
