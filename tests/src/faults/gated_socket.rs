//! Gossip of a member that is cut off for a while.

use bytes::Bytes;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use tidemark_server::net::datagrams::Datagrams;
use tokio::net::UdpSocket;

/// Socket that drops all datagrams until it is opened.
#[derive(Debug)]
pub struct GatedSocket {
    socket: UdpSocket,
    is_open: AtomicBool,
}

impl GatedSocket {
    /// Wraps a socket.
    pub fn new(socket: UdpSocket, is_open: bool) -> Self {
        Self { socket, is_open: AtomicBool::new(is_open) }
    }

    /// Passes all datagrams from now on.
    pub fn open(&self) {
        self.is_open.store(true, Ordering::SeqCst);
    }
}

#[async_trait::async_trait]
impl Datagrams for GatedSocket {
    fn local_address(&self) -> io::Result<SocketAddr> {
        self.socket.local_address()
    }

    fn send(&self, bytes: &[u8], to: SocketAddr) -> io::Result<()> {
        if self.is_open.load(Ordering::SeqCst) {
            // The socket's own `send` is for connected sockets.
            Datagrams::send(&self.socket, bytes, to)
        } else {
            Ok(())
        }
    }

    async fn receive(&self) -> io::Result<(Bytes, SocketAddr)> {
        loop {
            let received = Datagrams::receive(&self.socket).await;
            if self.is_open.load(Ordering::SeqCst) {
                return received;
            }
        }
    }
}
