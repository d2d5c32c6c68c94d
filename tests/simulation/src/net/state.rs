//! State of the network, shared by hosts and the driver.

use super::connection::{Connection, ConnectionId, Direction, Listener};
use super::host::{HostId, HostStatus, LinkQuality, Process};
use crate::random::Random;
use crate::time::Time;
use crate::trace::Trace;
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

#[derive(Debug)]
pub(crate) struct HostEntry {
    pub(crate) name: String,
    pub(crate) ip: IpAddr,
    pub(crate) status: HostStatus,
    pub(crate) generation: u64,
    pub(crate) paused: bool,
    pub(crate) sockets: BTreeMap<u16, Socket>,
    pub(crate) listeners: BTreeMap<u16, Listener>,
}

#[derive(Debug)]
pub(crate) struct Socket(pub(super) mpsc::Sender<(Bytes, SocketAddr)>);

#[derive(Clone, Debug)]
pub(crate) struct Datagram {
    pub(crate) from: SocketAddr,
    pub(crate) to: SocketAddr,
    pub(crate) bytes: Bytes,
}

/// Message in flight.
#[derive(Debug)]
pub(crate) enum Message {
    Datagram(Datagram),
    Connect(ConnectionId),
    /// Accepts or refuses a connection.
    Accept(ConnectionId, bool),
    /// Next piece in one direction of a connection.
    Piece(ConnectionId, Direction),
    /// Reports that the process at the other end has ended.
    ProcessEnded(ConnectionId),
}

#[derive(Debug)]
pub(super) struct InFlight {
    pub(super) due: Duration,
    number: u64,
    pub(super) from: HostId,
    pub(super) to: HostId,
    pub(super) message: Message,
}

impl InFlight {
    fn order(&self) -> (Duration, u64) {
        (self.due, self.number)
    }
}

impl PartialEq for InFlight {
    fn eq(&self, other: &Self) -> bool {
        self.order() == other.order()
    }
}
impl Eq for InFlight {}
impl PartialOrd for InFlight {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}
impl Ord for InFlight {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.order().cmp(&other.order())
    }
}

/// Simulated network. Hosts and the driver share it.
#[derive(Debug)]
pub(crate) struct Net {
    pub(crate) time: Arc<Time>,
    state: Mutex<NetState>,
}

#[derive(Debug)]
pub(crate) struct NetState {
    pub(crate) random: Random,
    pub(crate) trace: Trace,
    pub(crate) entries: Vec<HostEntry>,
    pub(crate) quality: LinkQuality,
    pub(crate) links: BTreeMap<(HostId, HostId), LinkQuality>,
    pub(crate) cuts: BTreeSet<(HostId, HostId)>,
    pub(crate) connections: BTreeMap<ConnectionId, Connection>,
    pub(crate) last_connection: ConnectionId,
    pub(crate) last_call: u64,
    pub(super) in_flight: BinaryHeap<Reverse<InFlight>>,
    sent: u64,
}

impl Net {
    pub(crate) fn new(time: Arc<Time>, seed: u64, trace_lines: usize, quality: LinkQuality) -> Arc<Self> {
        let state = NetState {
            random: Random::new(seed),
            trace: Trace::keeping(trace_lines),
            entries: Vec::new(),
            quality,
            links: BTreeMap::new(),
            cuts: BTreeSet::new(),
            connections: BTreeMap::new(),
            last_connection: 0,
            last_call: 0,
            in_flight: BinaryHeap::new(),
            sent: 0,
        };
        Arc::new(Self { time, state: Mutex::new(state) })
    }

    /// Returns the locked state and the current time.
    pub(crate) fn lock(&self) -> (MutexGuard<'_, NetState>, Duration) {
        let now = self.time.now();
        (self.state.lock(), now)
    }

    pub(crate) fn note(&self, what: fmt::Arguments<'_>) {
        let (mut state, now) = self.lock();
        state.trace.note(now, what);
    }
}

impl NetState {
    pub(crate) fn note(&mut self, now: Duration, host: HostId, what: fmt::Arguments<'_>) {
        let name = &self.entries[host.0].name;
        self.trace.note(now, format_args!("{name} {what}"));
    }

    pub(crate) fn is_running(&self, process: Process) -> bool {
        let entry = &self.entries[process.host.0];
        entry.status == HostStatus::Running && entry.generation == process.generation
    }

    pub(crate) fn at(&self, ip: IpAddr) -> Option<HostId> {
        self.entries.iter().position(|entry| entry.ip == ip).map(HostId)
    }

    pub(crate) fn link_quality(&self, from: HostId, to: HostId) -> LinkQuality {
        if from == to {
            let latency = Duration::from_micros(10)..Duration::from_micros(50);
            return LinkQuality { latency, ..LinkQuality::default() };
        }
        self.links.get(&(from, to)).unwrap_or(&self.quality).clone()
    }

    pub(crate) fn send(&mut self, due: Duration, from: HostId, to: HostId, message: Message) {
        self.sent += 1;
        self.in_flight.push(Reverse(InFlight { due, number: self.sent, from, to, message }));
    }

    /// Sends a message that does not have to arrive after others.
    pub(crate) fn send_soon(&mut self, now: Duration, from: HostId, to: HostId, message: Message) {
        let latency = self.link_quality(from, to).latency;
        let due = now + self.random.between(&latency);
        self.send(due, from, to, message);
    }
}
