//! Numbers and headlines from the cluster, for alerts, summaries and lists.

pub(crate) mod pages;
pub(crate) mod rows;
pub(crate) mod views;
pub(crate) mod why;
