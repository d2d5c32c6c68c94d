//! Server side of calls on the simulated network.

use crate::net::body::{self, Incoming};
use crate::net::connection::{CallAddress, Direction, IncomingCall};
use crate::net::link::never;
use crate::net::piece::Piece;
use crate::net::{Net, Process};
use axum::Router;
use http::Request;
use std::sync::Arc;
use tokio::sync::mpsc;
use tonic::Status;
use tower::ServiceExt as _;

/// Serves calls to a port until the process ends. Must run in the host's runtime.
pub(crate) fn serve(net: Arc<Net>, process: Process, port: u16, services: Router) {
    if let Some(arriving) = net.listen(process, port) {
        tokio::spawn(accept(net, process, arriving, services));
    }
}

async fn accept(
    net: Arc<Net>,
    process: Process,
    mut arriving: mpsc::UnboundedReceiver<IncomingCall>,
    services: Router,
) {
    while let Some(arrived) = arriving.recv().await {
        let IncomingCall { call, head, inbox, gone } = arrived;
        let response = ResponseInProgress { net: Arc::clone(&net), process, call, is_over: false };
        let responding = response.give(Request::from_parts(head, Incoming::new(inbox, ())), services.clone());
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = responding => {}
                // As in hyper, the handler has had its turn before it is dropped with its response.
                _ = gone => {}
            }
        });
    }
}

/// Response in progress. If it is dropped early, for instance by a panic in the handler, it resets the call.
struct ResponseInProgress {
    net: Arc<Net>,
    process: Process,
    call: CallAddress,
    is_over: bool,
}

impl ResponseInProgress {
    async fn give(mut self, request: Request<Incoming<()>>, services: Router) {
        let response = never(services.oneshot(request.map(axum::body::Body::new)).await);
        let (mut head, body) = response.into_parts();
        head.extensions.clear();
        self.send(Piece::Response(Box::new(head)));
        body::send(body, |piece| self.send(piece)).await;
        self.is_over = true;
    }

    fn send(&self, piece: Piece) {
        self.net.send_piece(self.process, self.call, Direction::ToClient, piece);
    }
}

impl Drop for ResponseInProgress {
    fn drop(&mut self) {
        if !self.is_over {
            self.send(Piece::Reset(Status::unknown("the handler went away")));
        }
    }
}
