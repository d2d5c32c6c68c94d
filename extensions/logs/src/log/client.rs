//! Client of a request: an address, or a host name if the server looks up names.

use std::net::IpAddr;
use tidemark_model::data::web::visitor::parse_address;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Client<'a> {
    Address(IpAddr),
    Host(&'a [u8]),
}

impl<'a> Client<'a> {
    /// Reads a client with or without a port. Of a list, as proxies make it, the first entry counts.
    pub(super) fn of(text: &'a [u8]) -> Self {
        let first = text.split(|&byte| byte == b',').next().unwrap_or(text).trim_ascii();
        let address = std::str::from_utf8(first).ok().and_then(parse_address);
        address.map_or(Self::Host(first), Self::Address)
    }

    /// Returns the address if it belongs to a private network.
    pub(super) fn private_address(self) -> Option<IpAddr> {
        match self {
            Self::Address(address) if is_private(address) => Some(address),
            _ => None,
        }
    }
}

/// Returns the client of a connection. A proxy in a private network is believed when it names another one in `X-Forwarded-For`.
pub(super) fn behind_proxy<Text: AsRef<[u8]>>(peer: Text, forwarded: Option<Text>) -> Text {
    let is_believed = |forwarded: &Text| {
        is_address(forwarded.as_ref()) && Client::of(peer.as_ref()).private_address().is_some()
    };
    forwarded.filter(is_believed).unwrap_or(peer)
}

/// Returns true if the text is an IP address, with or without a port.
pub(super) fn is_address(text: &[u8]) -> bool {
    matches!(Client::of(text), Client::Address(_))
}

fn is_private(address: IpAddr) -> bool {
    match address {
        // 100.64.0.0/10 is shared by providers and clouds.
        IpAddr::V4(v4) => {
            v4.is_private()
                || v4.is_loopback()
                || v4.is_link_local()
                || (v4.octets()[0] == 100 && v4.octets()[1] & 0xc0 == 64)
        }
        IpAddr::V6(v6) => v6.is_loopback() || v6.is_unique_local() || v6.is_unicast_link_local(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_lose_their_port_and_of_a_list_the_first_counts() {
        for (client, expected) in [
            ("192.0.2.1:4711", "192.0.2.1"),
            ("::ffff:192.0.2.1", "192.0.2.1"),
            ("[2001:db8::1]:4711", "2001:db8::1"),
            ("192.0.2.1, 10.0.0.1", "192.0.2.1"),
        ] {
            assert_eq!(Client::of(client.as_bytes()), Client::Address(expected.parse().unwrap()), "{client}");
        }
        for host in ["host.example", "", "unix:"] {
            assert_eq!(Client::of(host.as_bytes()), Client::Host(host.as_bytes()));
        }
        assert!(!is_address(b"www.example.com:80"));
    }
}
