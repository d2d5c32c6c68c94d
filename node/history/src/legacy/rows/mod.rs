//! Days of rows: reading them, and keeping them up to date until they get cold tables or expire.

pub(crate) mod facts;
mod migration;
pub(crate) mod read;
mod rebuild;
pub(crate) mod recount;
mod share;
mod site_rows;
mod upkeep;
