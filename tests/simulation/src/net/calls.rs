//! Calls over connections of the simulated network.
//!
//! A connection behaves like TCP: in each direction, pieces arrive in order and without gaps. It breaks if no round trip was possible for
//! [`KEEP_ALIVE`], and at once if the other machine reports that its process has ended. There is no flow control, so the number of pieces
//! in flight is unbounded.

use super::connection::{
    Call, CallAddress, Connection, ConnectionId, Direction, Inbox, IncomingCall, PieceQueue,
};
use super::host::{HostId, HostStatus, Process};
use super::piece::Piece;
use super::state::{Message, Net, NetState};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tonic::Status;

/// Time after which an unreachable connection breaks.
const KEEP_ALIVE: Duration = Duration::from_secs(4);

impl Net {
    /// Requests a connection. The receiver gets the result, or nothing if the other host is unreachable.
    pub(crate) fn connect(
        &self,
        client: Process,
        to: SocketAddr,
    ) -> Option<(ConnectionId, oneshot::Receiver<bool>)> {
        let (mut state, now) = self.lock();
        let server = state.at(to.ip()).filter(|_| state.is_running(client))?;
        state.last_connection += 1;
        let id = state.last_connection;
        let (opening, opened) = oneshot::channel();
        let connection = Connection {
            client,
            server,
            port: to.port(),
            accepted: None,
            opening: Some(opening),
            reachable_at: now,
            to_server: PieceQueue::default(),
            to_client: PieceQueue::default(),
            calls: BTreeMap::new(),
        };
        state.connections.insert(id, connection);
        state.send_soon(now, client.host, server, Message::Connect(id));
        Some((id, opened))
    }

    pub(crate) fn is_connected(&self, connection: ConnectionId) -> bool {
        self.lock().0.connections.contains_key(&connection)
    }

    /// Closes a connection. Has no effect if the client's process has ended.
    pub(crate) fn disconnect(&self, client: Process, connection: ConnectionId) {
        let (mut state, now) = self.lock();
        if state.is_running(client) && state.connections.contains_key(&connection) {
            state.break_connection(now, connection, "closed by the client");
        }
    }

    /// Starts a call. Returns `None` if the connection is broken.
    pub(crate) fn call(
        &self,
        connection: ConnectionId,
        head: http::request::Parts,
    ) -> Option<(CallAddress, Inbox)> {
        let (mut state, now) = self.lock();
        state.last_call += 1;
        let call = state.last_call;
        let (client, inbox) = mpsc::unbounded_channel();
        let calls = &mut state.connections.get_mut(&connection)?.calls;
        calls.insert(call, Call { client: Some(client), server: None });
        let address = CallAddress { connection, call };
        state.enqueue(now, address, Direction::ToServer, Piece::Request(Box::new(head)));
        Some((address, inbox))
    }

    /// Sends a piece of a call. Has no effect if the call or the process has ended.
    pub(crate) fn send_piece(&self, from: Process, call: CallAddress, direction: Direction, piece: Piece) {
        let (mut state, now) = self.lock();
        if state.is_running(from) {
            state.enqueue(now, call, direction, piece);
        }
    }

    /// Cancels a call.
    pub(crate) fn cancel(&self, from: Process, call: CallAddress) {
        let (mut state, now) = self.lock();
        let Some(connection) = state.connections.get_mut(&call.connection) else { return };
        let Some(entry) = connection.calls.get_mut(&call.call) else { return };
        entry.client = None;
        if state.is_running(from) {
            state.enqueue(
                now,
                call,
                Direction::ToServer,
                Piece::Reset(Status::cancelled("the client went away")),
            );
        }
    }

    pub(crate) fn listen(
        &self,
        process: Process,
        port: u16,
    ) -> Option<mpsc::UnboundedReceiver<IncomingCall>> {
        let (mut state, _) = self.lock();
        if !state.is_running(process) {
            return None;
        }
        let (sender, receiver) = mpsc::unbounded_channel();
        state.entries[process.host.0].listeners.insert(port, sender);
        Some(receiver)
    }

    /// Breaks connections that were unreachable for too long, or whose other end is a new process.
    pub(crate) fn check_connections(&self) {
        let (mut state, now) = self.lock();
        let mut broken = Vec::new();
        let NetState { connections, entries, cuts, .. } = &mut *state;
        for (&id, connection) in connections.iter_mut() {
            let client = &entries[connection.client.host.0];
            let Some((server, _)) = connection.accepted else {
                if client.status != HostStatus::Running || client.generation != connection.client.generation {
                    broken.push((id, "never opened"));
                }
                continue;
            };
            let ends = [connection.client, server];
            let up = connection.hosts(Direction::ToServer);
            let down = connection.hosts(Direction::ToClient);
            let is_cut = cuts.contains(&up) || cuts.contains(&down);
            let is_silent = ends
                .map(|end| &entries[end.host.0])
                .iter()
                .any(|at| at.paused || at.status == HostStatus::Dark);
            let is_unknown = ends.iter().any(|end| {
                let entry = &entries[end.host.0];
                entry.status != HostStatus::Running || entry.generation != end.generation
            });
            if is_cut || is_silent {
                if now.saturating_sub(connection.reachable_at) >= KEEP_ALIVE {
                    broken.push((id, "no answer to keep-alive"));
                }
            } else if is_unknown {
                broken.push((id, "reset by a machine that does not know the connection"));
            } else {
                connection.reachable_at = now;
            }
        }
        for (id, why) in broken {
            state.break_connection(now, id, why);
        }
    }
}

impl NetState {
    fn enqueue(&mut self, now: Duration, call: CallAddress, direction: Direction, piece: Piece) {
        let Some(connection) = self.connections.get(&call.connection) else { return };
        let (from, to) = connection.hosts(direction);
        let latency = self.link_quality(from, to).latency;
        let due = now + self.random.between(&latency);
        let Some(connection) = self.connections.get_mut(&call.connection) else { return };
        let queue = connection.queue(direction);
        queue.pieces.push_back((call.call, piece));
        queue.due = queue.due.max(due);
        let due = queue.due;
        self.send(due, from, to, Message::Piece(call.connection, direction));
    }

    /// Sends stalled pieces over links that are restored.
    pub(super) fn resume_stalled(&mut self, now: Duration) {
        let ids: Vec<ConnectionId> = self.connections.keys().copied().collect();
        for (id, direction) in
            ids.into_iter().flat_map(|id| [(id, Direction::ToServer), (id, Direction::ToClient)])
        {
            let Some(connection) = self.connections.get_mut(&id) else { continue };
            let (from, to) = connection.hosts(direction);
            if !self.cuts.contains(&(from, to)) {
                let stalled = std::mem::take(&mut connection.queue(direction).stalled);
                for _ in 0..stalled {
                    self.send_soon(now, from, to, Message::Piece(id, direction));
                }
            }
        }
    }

    pub(super) fn accept_connection(&mut self, now: Duration, id: ConnectionId) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let (from, to) = connection.hosts(Direction::ToClient);
        let entry = &self.entries[from.0];
        if entry.status == HostStatus::Dark {
            return;
        }
        let process = Process { host: from, generation: entry.generation };
        let listener = entry.listeners.get(&connection.port).filter(|listener| !listener.is_closed());
        connection.accepted = listener.map(|listener| (process, listener.clone()));
        let accepted = connection.accepted.is_some();
        self.send_soon(now, from, to, Message::Accept(id, accepted));
    }

    pub(super) fn finish_connecting(&mut self, now: Duration, id: ConnectionId, accepted: bool) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        connection.reachable_at = now;
        if let Some(opening) = connection.opening.take() {
            let _ = opening.send(accepted);
        }
        let (from, to) = connection.hosts(Direction::ToServer);
        if !accepted {
            self.connections.remove(&id);
        }
        let to = self.entries[to.0].name.clone();
        let outcome = if accepted { "opens" } else { "is refused" };
        self.note(now, from, format_args!("> {to} connection {id} {outcome}"));
    }

    /// Delivers the next piece, which is due now.
    pub(super) fn deliver_piece(
        &mut self,
        now: Duration,
        id: ConnectionId,
        direction: Direction,
        is_cut: bool,
    ) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let (from, to) = connection.hosts(direction);
        let queue = connection.queue(direction);
        // After a cut, stalled pieces are delivered first. The number of deliveries equals the number of sent pieces.
        if is_cut {
            queue.stalled += 1;
            return;
        }
        let Some((call, piece)) = queue.pieces.pop_front() else { return };
        if self.entries[to.0].status == HostStatus::Dark {
            return;
        }
        let name = &self.entries[to.0].name;
        self.trace.note(
            now,
            format_args!("{} > {name} connection {id} call {call} {piece}", self.entries[from.0].name),
        );
        let Some(connection) = self.connections.get_mut(&id) else { return };
        match direction {
            Direction::ToServer => {
                if let Err(status) = connection.pass_to_server(id, call, piece) {
                    self.enqueue(
                        now,
                        CallAddress { connection: id, call },
                        Direction::ToClient,
                        Piece::Reset(status),
                    );
                }
            }
            Direction::ToClient => connection.pass_to_client(call, piece),
        }
    }

    /// Breaks a connection, and ends all its calls at both ends.
    pub(super) fn break_connection(&mut self, now: Duration, id: ConnectionId, why: &str) {
        let Some(connection) = self.connections.remove(&id) else { return };
        let (from, to) = connection.hosts(Direction::ToServer);
        let to = self.entries[to.0].name.clone();
        self.note(now, from, format_args!("> {to} connection {id} breaks: {why}"));
        let broken = || Piece::Reset(Status::unavailable(format!("connection to {to} broke: {why}")));
        for call in connection.calls.into_values() {
            if let Some(client) = call.client {
                let _ = client.send(broken());
            }
            if let Some((server, gone_sender)) = call.server {
                let _ = server.send(broken());
                let _ = gone_sender.send(());
            }
        }
    }

    /// Resets the connections of a process that has ended, after everything that it has sent.
    pub(super) fn reset_connections_of(&mut self, now: Duration, host: HostId) {
        let mut resets = Vec::new();
        for (&id, connection) in &mut self.connections {
            let direction = match connection.accepted {
                Some((server, _)) if server.host == host => Direction::ToClient,
                Some(_) if connection.client.host == host => Direction::ToServer,
                _ => continue,
            };
            resets.push((id, connection.hosts(direction).1, connection.queue(direction).due));
        }
        for (id, other, sent_by) in resets {
            let latency = self.link_quality(host, other).latency;
            let due = now + self.random.between(&latency);
            self.send(due.max(sent_by), host, other, Message::ProcessEnded(id));
        }
    }
}
