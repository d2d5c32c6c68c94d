//! Days of rows: keeping them up to date until they get cold tables or expire.

pub(crate) mod migration;
pub(crate) mod rebuild;
pub(crate) mod recount;
pub(crate) mod share;
mod site_rows;
pub(crate) mod upkeep;
