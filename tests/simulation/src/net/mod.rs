//! Simulated network between hosts.
//!
//! Messages are delivered between ticks, so each takes at least one tick.

pub(crate) mod body;
mod calls;
pub(crate) mod connection;
mod datagram;
pub(crate) mod datagrams;
mod host;
pub(crate) mod link;
pub(crate) mod piece;
pub(crate) mod serve;
mod state;

pub use host::{HostId, LinkQuality};
pub(crate) use host::{HostStatus, Process};
pub(crate) use state::Net;

use state::{HostEntry, InFlight, Message};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

impl Net {
    pub(crate) fn add(&self, name: &str) -> (HostId, IpAddr) {
        let (mut state, _) = self.lock();
        let number = state.entries.len();
        let ip = IpAddr::V4(Ipv4Addr::from_bits(0x0a00_0001 + number as u32));
        state.entries.push(HostEntry {
            name: name.to_owned(),
            ip,
            status: HostStatus::Dark,
            generation: 0,
            paused: false,
            sockets: BTreeMap::new(),
            listeners: BTreeMap::new(),
        });
        (HostId(number), ip)
    }

    /// Registers a new process on the host.
    pub(crate) fn begin(&self, host: HostId) -> Process {
        let (mut state, now) = self.lock();
        let entry = &mut state.entries[host.0];
        entry.status = HostStatus::Running;
        entry.generation += 1;
        let generation = entry.generation;
        state.note(now, host, format_args!("begins"));
        Process { host, generation }
    }

    /// Returns the host's current or latest process.
    pub(crate) fn process(&self, host: HostId) -> Process {
        Process { host, generation: self.lock().0.entries[host.0].generation }
    }

    /// Ends the host's process. If the machine keeps running, it resets the process's connections.
    pub(crate) fn end(&self, host: HostId, status: HostStatus) {
        let (mut state, now) = self.lock();
        state.note(now, host, format_args!("ends, and is {status:?}"));
        let entry = &mut state.entries[host.0];
        entry.status = status;
        entry.paused = false;
        entry.sockets.clear();
        entry.listeners.clear();
        if status == HostStatus::Refusing {
            state.reset_connections_of(now, host);
        }
    }

    pub(crate) fn set_paused(&self, host: HostId, paused: bool) {
        let (mut state, now) = self.lock();
        state.entries[host.0].paused = paused;
        state.note(now, host, format_args!("{}", if paused { "pauses" } else { "goes on" }));
    }

    /// Cuts links, or restores them.
    pub(crate) fn set_cut(&self, links: impl IntoIterator<Item = (HostId, HostId)>, cut: bool) {
        let (mut state, now) = self.lock();
        for (from, to) in links {
            let changed = if cut { state.cuts.insert((from, to)) } else { state.cuts.remove(&(from, to)) };
            if changed {
                let to = state.entries[to.0].name.clone();
                state.note(now, from, format_args!("{} {to}", if cut { "cut from" } else { "reaches" }));
            }
        }
        state.resume_stalled(now);
    }

    pub(crate) fn cuts(&self) -> Vec<(HostId, HostId)> {
        self.lock().0.cuts.iter().copied().collect()
    }

    /// Delivers all messages that are due.
    pub(crate) fn deliver(&self) {
        let (mut state, now) = self.lock();
        while state.in_flight.peek().is_some_and(|Reverse(first)| first.due <= now) {
            let Some(Reverse(InFlight { from, to, message, .. })) = state.in_flight.pop() else { break };
            let is_cut = state.cuts.contains(&(from, to));
            match message {
                Message::Datagram(datagram) => state.deliver_datagram(now, from, to, datagram, is_cut),
                Message::Piece(connection, direction) => {
                    state.deliver_piece(now, connection, direction, is_cut)
                }
                Message::Connect(_) | Message::Accept(..) | Message::ProcessEnded(_) if is_cut => {}
                Message::Connect(connection) => state.accept_connection(now, connection),
                Message::Accept(connection, yes) => state.finish_connecting(now, connection, yes),
                Message::ProcessEnded(connection) => {
                    state.break_connection(now, connection, "reset by the other end")
                }
            }
        }
    }
}
