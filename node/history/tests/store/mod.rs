//! Object stores: their operations, settings and faults.

mod cloud_settings;
mod identity;
mod operations;
pub(crate) mod responses;
mod s3;
