//! Stored data that regions exchange.

pub mod bindings;
pub mod old_days;
pub mod parts;
