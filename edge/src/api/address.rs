//! Address of the client: that of the connection, or the one that a trusted proxy reports.

use axum::http::{HeaderMap, HeaderName};
use ipnet::IpNet;
use std::net::{IpAddr, Ipv4Addr};
/// Clients with the same number share a rate limit.
pub(crate) use tidemark_model::data::web::visitor::client_number as rate_key;
pub(crate) use tidemark_model::data::web::visitor::parse_address as parse;

/// Header in which proxies report the client's address.
pub(super) const FORWARDED_FOR: &str = "x-forwarded-for";
/// Headers that only proxies send.
const PROXY_HEADERS: [&str; 6] =
    [FORWARDED_FOR, "forwarded", "x-real-ip", "cf-connecting-ip", CLOUDFRONT, "fastly-client-ip"];
/// Header with an address and a port, and no brackets around IPv6.
const CLOUDFRONT: &str = "cloudfront-viewer-address";

/// Proxies whose headers the edge believes.
#[derive(Debug, Default)]
pub(crate) struct TrustedProxies {
    /// Number of their entries at the end of `X-Forwarded-For`.
    pub(crate) count: u32,
    /// Header with the client's address. It takes precedence.
    pub(crate) header: Option<HeaderName>,
    /// Networks from which they connect; empty for any.
    pub(crate) networks: Vec<IpNet>,
}

/// Sender of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Client {
    pub(crate) address: IpAddr,
    /// True if the request came through a trusted proxy.
    pub(crate) is_proxied: bool,
}

impl TrustedProxies {
    /// Returns the client that the outermost proxy reports. If the client has bypassed a proxy, the address of the connection counts.
    pub(crate) fn client(&self, connected: IpAddr, headers: &HeaderMap) -> Client {
        let connected = connected.to_canonical();
        let is_proxied = (self.count > 0 || self.header.is_some())
            && (self.networks.is_empty() || self.networks.iter().any(|network| network.contains(&connected)));
        if !is_proxied {
            return Client { address: connected, is_proxied };
        }
        let named = self.header.as_ref().map(HeaderName::as_str).and_then(|name| {
            reported(headers, name, if name == FORWARDED_FOR { self.count.max(1) } else { 1 })
        });
        let address = named.or_else(|| reported(headers, FORWARDED_FOR, self.count));
        Client { address: address.unwrap_or(connected), is_proxied }
    }

    /// Returns the header of a proxy whose report is ignored, so that all its clients have one address.
    pub(crate) fn ignored_header(&self, client: Client, headers: &HeaderMap) -> Option<&'static str> {
        let is_read = self.count > 0 || self.header.as_ref().is_some_and(|name| headers.contains_key(name));
        if client.is_proxied && is_read {
            return None;
        }
        // One pass over the names costs less than a lookup for each proxy.
        headers.keys().find(|name| PROXY_HEADERS.contains(&name.as_str()))?;
        PROXY_HEADERS.into_iter().find(|name| headers.contains_key(*name))
    }
}

/// Returns an address in a header by its position from the end, which starts at 1.
pub(crate) fn reported(headers: &HeaderMap, name: &str, from_end: u32) -> Option<IpAddr> {
    // A proxy appends to what the client has sent, which need not be text.
    let mut entries =
        headers.get_all(name).into_iter().flat_map(|value| value.as_bytes().split(|&byte| byte == b','));
    let entry = str::from_utf8(entries.nth_back(from_end.checked_sub(1)? as usize)?).ok()?;
    parse(if name == CLOUDFRONT { entry.rsplit_once(':')?.0 } else { entry })
}

/// Parses the name of a header in a setting.
pub(crate) fn header(text: &str) -> Result<HeaderName, String> {
    text.trim().parse().map_err(|_| format!("{text:?} is not a header: give a name like CF-Connecting-IP"))
}

/// Address of requests without a connection.
pub(crate) const UNKNOWN_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_server::settings::values::network;

    fn headers(values: &[&'static str]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for value in values {
            headers.append(FORWARDED_FOR, axum::http::HeaderValue::from_bytes(value.as_bytes()).unwrap());
        }
        headers
    }

    fn of(values: &[&'static str], proxies: u32) -> String {
        let peer = "10.0.0.9".parse().unwrap();
        let proxies = TrustedProxies { count: proxies, ..TrustedProxies::default() };
        proxies.client(peer, &headers(values)).address.to_string()
    }

    #[test]
    fn a_named_header_counts_only_from_the_networks_of_proxies() {
        for (name, value, expected) in [
            ("CF-Connecting-IP", "203.0.113.7", "203.0.113.7"),
            ("CloudFront-Viewer-Address", "203.0.113.7:46532", "203.0.113.7"),
            ("CloudFront-Viewer-Address", "2001:db8::7:4653", "2001:db8::7"),
            ("Fastly-Client-IP", "unknown", "198.51.100.1"),
        ] {
            let mut headers = headers(&["198.51.100.1"]);
            headers.insert(header(name).unwrap(), value.parse().unwrap());
            let networks = vec![network("10.0.0.0/8").unwrap()];
            let proxies = TrustedProxies { count: 1, header: header(name).ok(), networks };
            assert_eq!(proxies.client("10.0.0.9".parse().unwrap(), &headers).address.to_string(), expected);
            let direct = proxies.client("192.0.2.1".parse().unwrap(), &headers);
            assert_eq!((direct.address.to_string().as_str(), direct.is_proxied), ("192.0.2.1", false));
            assert_eq!(proxies.ignored_header(direct, &headers), Some(FORWARDED_FOR));
        }
    }

    #[test]
    fn without_trusted_proxies_the_header_is_ignored() {
        assert_eq!(of(&["1.2.3.4"], 0), "10.0.0.9");
    }

    #[test]
    fn entries_that_a_client_forged_are_ignored() {
        assert_eq!(of(&["6.6.6.6, 1.2.3.4"], 1), "1.2.3.4");
        assert_eq!(of(&["6.6.6.6", "1.2.3.4,10.0.0.1"], 2), "1.2.3.4");
        assert_eq!(of(&["6.6.6.6", "é, 1.2.3.4"], 1), "1.2.3.4");
        // The client bypassed the outer proxy.
        assert_eq!(of(&["1.2.3.4"], 2), "10.0.0.9");
        assert_eq!(of(&[], 1), "10.0.0.9");
        assert_eq!(of(&["unknown"], 1), "10.0.0.9");
    }
}
