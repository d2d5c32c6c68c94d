//! Test clusters, in one process or as real processes.
#![forbid(unsafe_code)]
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a failed assertion is a failed test")]

pub mod browser;
pub mod churn;
pub mod clusters;
pub mod faults;
pub mod http;
pub mod machine;
pub mod traffic;

use std::time::Duration;

/// Timeout of every wait in tests.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(120);
