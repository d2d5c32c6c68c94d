//! Hosts as the network sees them, and the quality of links between them.

use std::ops::Range;
use std::time::Duration;

/// Host, numbered in the order in which hosts were added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HostId(pub(crate) usize);

/// Process on a host. A later process on the same host has another generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Process {
    pub(crate) host: HostId,
    pub(crate) generation: u64,
}

/// Quality of the link from one host to another.
#[derive(Clone, Debug, PartialEq)]
pub struct LinkQuality {
    /// Latency of a message. Datagrams may overtake each other within this range; messages of one stream do not.
    pub latency: Range<Duration>,
    /// Fraction of datagrams that are lost, from 0 to 1.
    pub loss: f64,
    /// Fraction of datagrams that arrive twice.
    pub duplicates: f64,
    /// Fraction of datagrams that take up to ten times the largest latency.
    pub stragglers: f64,
}

impl Default for LinkQuality {
    /// Good local network: 0.2 to 2 ms, and no loss.
    fn default() -> Self {
        let latency = Duration::from_micros(200)..Duration::from_millis(2);
        Self { latency, loss: 0.0, duplicates: 0.0, stragglers: 0.0 }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HostStatus {
    Running,
    /// The machine is running without a process, and refuses connections.
    Refusing,
    /// The machine is off.
    Dark,
}
