//! Headers of a proxy that signs people in.

pub use axum::http::HeaderName;

use axum::http::HeaderMap;
use axum::http::request::Parts;
use ipnet::IpNet;
use std::str::FromStr;
use tidemark_server::net::maybe_tls_stream::PeerInfo;
use tidemark_server::settings::values;

/// Settings of a proxy that signs people in.
#[derive(Clone, Debug)]
pub struct ProxyConfig {
    /// Addresses from which the proxy connects. The headers of other peers are ignored.
    pub networks: Vec<ProxyNetwork>,
    /// Header with the name of the person.
    pub user_header: HeaderName,
    /// Header with the groups of the person.
    pub groups_header: Option<HeaderName>,
    /// Character between two groups. If not set: `|` in authentik's header, and a comma in all others.
    pub groups_separator: Option<char>,
}

/// Address of a proxy, or a network of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProxyNetwork(IpNet);

impl FromStr for ProxyNetwork {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match values::network(text) {
            Ok(network) if network.prefix_len() > 0 => Ok(Self(network)),
            Ok(_) => Err(format!("{text} lets everyone claim any name: give the address of the proxy")),
            Err(_) => Err(format!(
                "{text:?} is not an IP address or a network: give one like 10.0.0.5 or 10.0.1.0/24"
            )),
        }
    }
}

pub(crate) struct ProxyUser<'a> {
    pub(crate) name: &'a str,
    pub(crate) groups: Vec<&'a str>,
}

impl ProxyConfig {
    /// Returns the only separator. With a second one, a group named `guests|editors` would have the rights of `editors`.
    fn separator(&self) -> char {
        let is_authentik = self.groups_header.as_ref().is_some_and(|header| header == "x-authentik-groups");
        self.groups_separator.unwrap_or(if is_authentik { '|' } else { ',' })
    }

    /// Returns the person whom the proxy names, or `None` if the request is not from the proxy.
    pub(crate) fn user_of<'a>(&self, request: &'a Parts) -> Option<ProxyUser<'a>> {
        let peer = request.extensions.get::<PeerInfo>()?.address.ip().to_canonical();
        if !self.networks.iter().any(|ProxyNetwork(network)| network.contains(&peer)) {
            return None;
        }
        let name = only_value(&request.headers, &self.user_header)?;
        let groups = self.groups_header.as_ref().and_then(|header| only_value(&request.headers, header));
        Some(ProxyUser {
            name,
            groups: groups.into_iter().flat_map(|list| list.split(self.separator())).map(str::trim).collect(),
        })
    }
}

/// Returns `None` for a repeated header: the proxy may have added its own to one that the browser sent.
fn only_value<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    let mut values = headers.get_all(name).iter();
    let value = std::str::from_utf8(values.next()?.as_bytes()).ok()?.trim();
    (values.next().is_none() && !value.is_empty()).then_some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proxy_is_an_address_or_a_network_but_not_everyone() {
        for (text, network) in [
            ("10.0.0.5", "10.0.0.5/32"),
            ("::ffff:10.0.0.5", "10.0.0.5/32"),
            ("2001:db8::7:80", "2001:db8::7:80/128"),
            ("10.0.1.7/24", "10.0.1.7/24"),
            (" 2001:db8::/48", "2001:db8::/48"),
            ("0.0.0.0/1", "0.0.0.0/1"),
        ] {
            assert_eq!(text.parse(), Ok(ProxyNetwork(network.parse().unwrap())), "{text}");
        }
        for text in ["", "proxy.example", "10.0.0.0/33", "::/0", " 0.0.0.0/0"] {
            assert!(text.parse::<ProxyNetwork>().is_err(), "{text}");
        }
    }
}
