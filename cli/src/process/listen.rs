//! Ports of server commands.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use tokio::net::{TcpListener, UdpSocket};

/// Opens a port. `flag` is the setting that an error names.
pub(crate) async fn listen(address: SocketAddr, flag: &str) -> anyhow::Result<TcpListener> {
    TcpListener::bind(address).await.map_err(|error| cannot_listen(address, &error, flag))
}

/// Opens the port for gossip. With `any`, another port is used if this one is taken.
pub(crate) async fn listen_gossip((address, any): (SocketAddr, bool)) -> anyhow::Result<UdpSocket> {
    match UdpSocket::bind(address).await {
        Err(error) if any && error.kind() == std::io::ErrorKind::AddrInUse => {
            let any_port = SocketAddr::new(address.ip(), 0);
            UdpSocket::bind(any_port).await.map_err(|error| cannot_listen(any_port, &error, "--gossip"))
        }
        bound => bound.map_err(|error| cannot_listen(address, &error, "--gossip")),
    }
}

pub(crate) fn cannot_listen(address: SocketAddr, error: &std::io::Error, flag: &str) -> anyhow::Error {
    let reason = match error.kind() {
        std::io::ErrorKind::AddrInUse => "another program has it".to_owned(),
        _ => error.to_string(),
    };
    anyhow::anyhow!("cannot listen on {address}: {reason}; choose another address with {flag}")
}

/// Returns the address at which a listener is reached from this machine.
pub(crate) fn local_address(address: SocketAddr) -> SocketAddr {
    let ip = match address.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    };
    SocketAddr::new(ip, address.port())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unspecified_address_is_reached_over_loopback() {
        for (address, expected) in
            [("0.0.0.0:1", "127.0.0.1:1"), ("[::]:1", "[::1]:1"), ("10.0.0.1:1", "10.0.0.1:1")]
        {
            assert_eq!(local_address(address.parse().unwrap()).to_string(), expected);
        }
    }
}
