//! The edge, from a request to the counts of a node.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

mod admission;
mod as_sent;
mod counting;
mod headlines;
mod ids;
mod invalid;
mod orders;
mod real_pages;
mod returns;
mod rig;
mod search;
mod serving;
mod several;
mod sources;
mod spool;
mod strangers;
mod tracker;
mod transport;
