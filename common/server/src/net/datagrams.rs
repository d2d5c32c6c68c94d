//! Datagrams: small messages that may be lost, duplicated or reordered.

use bytes::Bytes;
use std::io;
use std::net::SocketAddr;
use tokio::net::UdpSocket;

/// Largest datagram that is received whole.
pub const MAX_DATAGRAM_BYTES: usize = 2048;

/// Sends and receives datagrams at one address.
#[async_trait::async_trait]
pub trait Datagrams: Send + Sync + 'static {
    /// Local address.
    ///
    /// # Errors
    /// The operating system's error.
    fn local_address(&self) -> io::Result<SocketAddr>;

    /// Sends a datagram without waiting. Success does not mean that it arrives.
    ///
    /// # Errors
    /// The operating system's error, also if its send buffer is full.
    fn send(&self, bytes: &[u8], to: SocketAddr) -> io::Result<()>;

    /// Waits for a datagram, and returns it with its sender.
    ///
    /// # Errors
    /// The operating system's error. The caller may receive again.
    async fn receive(&self) -> io::Result<(Bytes, SocketAddr)>;
}

#[async_trait::async_trait]
impl Datagrams for UdpSocket {
    fn local_address(&self) -> io::Result<SocketAddr> {
        self.local_addr()
    }

    fn send(&self, bytes: &[u8], to: SocketAddr) -> io::Result<()> {
        self.try_send_to(bytes, to).map(|_| ())
    }

    async fn receive(&self) -> io::Result<(Bytes, SocketAddr)> {
        let mut buffer = [0; MAX_DATAGRAM_BYTES];
        let (len, from) = self.recv_from(&mut buffer).await?;
        Ok((Bytes::copy_from_slice(&buffer[..len]), from))
    }
}
