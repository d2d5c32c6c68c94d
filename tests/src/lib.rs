//! Test clusters, in one process or as real processes.
//!
//! Owns: starting and stopping clusters on ports that the system picks, and HTTP clients for them.
//! Does not own: the assertions (`tests/tests`).
#![forbid(unsafe_code)]
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a failed assertion is a failed test")]

pub mod benchmark;
pub mod browser;
pub mod churn;
pub mod gated_socket;
pub mod history_support;
pub mod http;
pub mod in_process;
pub mod logs;
pub mod loop_disk;
pub mod machine;
pub mod many_urls;
pub mod netns;
pub mod processes;
pub mod released;
pub mod rows;
pub mod secured;
pub mod single_node;
pub mod tls;

use std::time::Duration;

/// Timeout of every wait in tests.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(120);
