//! Datagrams on the simulated network.

use super::host::{HostId, Process};
use super::state::{Datagram, Message, Net, NetState, Socket};
use bytes::Bytes;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tidemark_server::net::datagrams::MAX_DATAGRAM_BYTES;
use tokio::sync::mpsc;
use xxhash_rust::xxh3::xxh3_64;

/// Datagrams that a socket buffers.
const RECEIVE_BUFFER: usize = 256;

impl Net {
    pub(crate) fn bind(
        &self,
        process: Process,
        port: u16,
    ) -> io::Result<(SocketAddr, mpsc::Receiver<(Bytes, SocketAddr)>)> {
        let (mut state, _) = self.lock();
        if !state.is_running(process) {
            return Err(io::ErrorKind::NotConnected.into());
        }
        let entry = &mut state.entries[process.host.0];
        if entry.sockets.get(&port).is_some_and(|socket| !socket.0.is_closed()) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        let (sender, receiver) = mpsc::channel(RECEIVE_BUFFER);
        entry.sockets.insert(port, Socket(sender));
        Ok((SocketAddr::new(entry.ip, port), receiver))
    }

    pub(crate) fn send_datagram(&self, process: Process, from: SocketAddr, to: SocketAddr, bytes: &[u8]) {
        let (mut state, now) = self.lock();
        let Some(target) = state.at(to.ip()).filter(|_| state.is_running(process)) else { return };
        let bytes = Bytes::copy_from_slice(&bytes[..bytes.len().min(MAX_DATAGRAM_BYTES)]);
        let quality = state.link_quality(process.host, target);
        if state.random.happens(quality.loss) {
            let to = state.entries[target.0].name.clone();
            state.note(now, process.host, format_args!("> {to} datagram of {} B lost", bytes.len()));
            return;
        }
        let copies = if state.random.happens(quality.duplicates) { 2 } else { 1 };
        for _ in 0..copies {
            let mut latency = state.random.between(&quality.latency);
            if state.random.happens(quality.stragglers) {
                latency += state.random.between(&(Duration::ZERO..quality.latency.end * 10));
            }
            let datagram = Datagram { from, to, bytes: bytes.clone() };
            state.send(now + latency, process.host, target, Message::Datagram(datagram));
        }
    }
}

impl NetState {
    pub(super) fn deliver_datagram(
        &mut self,
        now: Duration,
        from: HostId,
        to: HostId,
        datagram: Datagram,
        is_cut: bool,
    ) {
        let socket = self.entries[to.0].sockets.get(&datagram.to.port()).filter(|_| !is_cut);
        let len = datagram.bytes.len();
        let hash = xxh3_64(&datagram.bytes);
        let taken =
            socket.is_some_and(|Socket(sender)| sender.try_send((datagram.bytes, datagram.from)).is_ok());
        let to = self.entries[to.0].name.clone();
        let outcome = if taken { "" } else { " lost" };
        self.note(now, from, format_args!("> {to} datagram of {len} B {hash:016x}{outcome}"));
    }
}
