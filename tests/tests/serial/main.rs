//! Tests that measure time or memory, or need the whole machine. They run one at a time.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

mod churn;
mod demo;
mod edge;
mod many_urls;
mod memory;
mod neighbours;
mod networks;
mod quotas;
mod readiness;
mod slow;
mod subscriptions;

/// Each test locks this in its first line, so it holds the lock until its clusters are dropped. `tree.rs` checks that.
/// The tests of subscriptions mostly wait, so they share one turn as readers.
static TURN: tokio::sync::RwLock<()> = tokio::sync::RwLock::const_new(());
