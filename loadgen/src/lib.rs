//! Made-up traffic, and load tests with it.
#![forbid(unsafe_code)]

pub mod load;
pub mod traffic;
