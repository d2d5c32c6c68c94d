//! Connections on the simulated network.

use super::host::{HostId, Process};
use super::piece::Piece;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tonic::Status;

pub(crate) type ConnectionId = u64;
pub(crate) type CallId = u64;
pub(crate) type Inbox = mpsc::UnboundedReceiver<Piece>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    ToServer,
    ToClient,
}

/// Call that has arrived at a server.
#[derive(Debug)]
pub(crate) struct IncomingCall {
    pub(crate) call: CallAddress,
    pub(crate) head: http::request::Parts,
    pub(crate) inbox: Inbox,
    /// Completes when the client is gone.
    pub(crate) gone: oneshot::Receiver<()>,
}

pub(crate) type Listener = mpsc::UnboundedSender<IncomingCall>;

#[derive(Clone, Copy, Debug)]
pub(crate) struct CallAddress {
    pub(crate) connection: ConnectionId,
    pub(crate) call: CallId,
}

#[derive(Debug)]
pub(super) struct Call {
    pub(super) client: Option<mpsc::UnboundedSender<Piece>>,
    pub(super) server: Option<(mpsc::UnboundedSender<Piece>, oneshot::Sender<()>)>,
}

#[derive(Debug, Default)]
pub(super) struct PieceQueue {
    pub(super) pieces: VecDeque<(CallId, Piece)>,
    /// Time at which the last piece is due.
    pub(super) due: Duration,
    /// Number of pieces that were due during a cut.
    pub(super) stalled: usize,
}

#[derive(Debug)]
pub(crate) struct Connection {
    pub(super) client: Process,
    pub(super) server: HostId,
    pub(super) port: u16,
    /// Set when the connection is accepted.
    pub(super) accepted: Option<(Process, Listener)>,
    /// Waits for the connection to open.
    pub(super) opening: Option<oneshot::Sender<bool>>,
    pub(super) reachable_at: Duration,
    pub(super) to_server: PieceQueue,
    pub(super) to_client: PieceQueue,
    pub(super) calls: BTreeMap<CallId, Call>,
}

impl Connection {
    /// Returns the hosts from which and to which a direction leads.
    pub(super) fn hosts(&self, direction: Direction) -> (HostId, HostId) {
        match direction {
            Direction::ToServer => (self.client.host, self.server),
            Direction::ToClient => (self.server, self.client.host),
        }
    }

    pub(super) fn queue(&mut self, direction: Direction) -> &mut PieceQueue {
        match direction {
            Direction::ToServer => &mut self.to_server,
            Direction::ToClient => &mut self.to_client,
        }
    }

    /// Passes a piece to the server. An error ends the call.
    pub(super) fn pass_to_server(
        &mut self,
        connection: ConnectionId,
        id: CallId,
        piece: Piece,
    ) -> Result<(), Status> {
        let Some(call) = self.calls.get_mut(&id) else { return Ok(()) };
        match piece {
            Piece::Request(head) => {
                let Some((_, listener)) = &self.accepted else { return Ok(()) };
                let (sender, inbox) = mpsc::unbounded_channel();
                let (gone_sender, gone_receiver) = oneshot::channel();
                let call_address = CallAddress { connection, call: id };
                let arrived = IncomingCall { call: call_address, head: *head, inbox, gone: gone_receiver };
                call.server = Some((sender, gone_sender));
                listener.send(arrived).map_err(|_| Status::unavailable("the server has stopped"))
            }
            Piece::Reset(status) => {
                let call = self.calls.remove(&id);
                if let Some((server, gone_sender)) = call.and_then(|call| call.server) {
                    let _ = server.send(Piece::Reset(status));
                    let _ = gone_sender.send(());
                }
                Ok(())
            }
            piece => {
                if let Some((server, _)) = &call.server {
                    let _ = server.send(piece);
                }
                Ok(())
            }
        }
    }

    /// Passes a piece to the client. The end of the response ends the call.
    pub(super) fn pass_to_client(&mut self, id: CallId, piece: Piece) {
        let is_last = matches!(piece, Piece::End | Piece::Reset(_));
        if let Some(client) = self.calls.get(&id).and_then(|call| call.client.as_ref()) {
            let _ = client.send(piece);
        }
        if is_last {
            self.calls.remove(&id);
        }
    }
}
