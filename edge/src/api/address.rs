//! Address of the client: that of the connection, or the one that a trusted proxy reports.

use crate::api::cdn;
use crate::event::place::Place;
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

/// A proxy on the same machine, or in a container beside this one, connects from one of these.
const PRIVATE_NETWORKS: &str =
    "127.0.0.0/8 ::1/128 10.0.0.0/8 172.16.0.0/12 192.168.0.0/16 100.64.0.0/10 fc00::/7";
const CLOUDFLARE: HeaderName = HeaderName::from_static("cf-connecting-ip");
/// Most proxies in a row.
const MAX_HOPS: u32 = 8;

/// Proxies whose headers the edge believes.
#[derive(Debug)]
pub(crate) struct TrustedProxies {
    /// Number of their entries at the end of `X-Forwarded-For`. Without it, their addresses tell them from clients.
    count: Option<u32>,
    /// Header with the client's address. It takes precedence.
    header: Option<HeaderName>,
    /// Networks from which they connect.
    networks: Vec<IpNet>,
    /// True if the settings describe the proxies, and any connection is taken for one.
    trusts_any_connection: bool,
}

/// Sender of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Client {
    pub(crate) address: IpAddr,
    /// True if the request came through a trusted proxy.
    pub(crate) is_proxied: bool,
    /// True if it came from the networks of Cloudflare.
    pub(crate) is_behind_cloudflare: bool,
}

impl TrustedProxies {
    pub(crate) fn new(count: Option<u32>, header: Option<HeaderName>, networks: Vec<IpNet>) -> Self {
        let trusts_any_connection = networks.is_empty() && (count.is_some() || header.is_some());
        let networks = if networks.is_empty() { cdn::networks(PRIVATE_NETWORKS) } else { networks };
        Self { count, header, networks, trusts_any_connection }
    }

    /// Returns the client that the outermost trusted proxy reports. If the client has bypassed the proxies, the address of the connection counts.
    pub(crate) fn client(&self, connected: IpAddr, headers: &HeaderMap) -> Client {
        let connected = connected.to_canonical();
        let direct = Client { address: connected, is_proxied: false, is_behind_cloudflare: false };
        if self.count == Some(0) && self.header.is_none() {
            return direct;
        }
        if !self.trusts_any_connection && !self.is_own(connected) {
            return self.beyond_cdn(direct, headers, 0);
        }
        let proxied = Client { is_proxied: true, ..direct };
        let named = self.header.as_ref().map(HeaderName::as_str).and_then(|name| {
            reported(headers, name, self.count.filter(|_| name == FORWARDED_FOR).unwrap_or(1).max(1))
        });
        if let Some(address) = named {
            return Client { address, ..proxied };
        }
        let (address, hops) = match self.count {
            Some(count) => {
                reported(headers, FORWARDED_FOR, count).map_or((connected, 0), |address| (address, count))
            }
            None => self.beyond_own(connected, headers, 0),
        };
        self.beyond_cdn(Client { address, ..proxied }, headers, hops)
    }

    /// Returns the first address that is none of our proxies, with its position from the end of `X-Forwarded-For`. Each entry was written by the
    /// sender after it.
    fn beyond_own(&self, mut address: IpAddr, headers: &HeaderMap, mut hops: u32) -> (IpAddr, u32) {
        while hops < MAX_HOPS
            && self.is_own(address)
            && let Some(earlier) = reported(headers, FORWARDED_FOR, hops + 1)
        {
            address = earlier;
            hops += 1;
        }
        (address, hops)
    }

    /// Returns the reader, if the client so far is a server of a CDN. `hops` entries of `X-Forwarded-For` lie between that server and the edge.
    fn beyond_cdn(&self, mut client: Client, headers: &HeaderMap, mut hops: u32) -> Client {
        if let Some(seen) =
            reported(headers, CLOUDFLARE.as_str(), 1).filter(|_| cdn::is_cloudflare(client.address))
        {
            // The site's own proxy may stand before the CDN, which then reports the place of that proxy.
            let (address, _) = self.beyond_own(seen, headers, hops + 1);
            return Client { address, is_proxied: true, is_behind_cloudflare: address == seen };
        }
        // Fastly's own header has what the reader has sent, unless the service replaces it.
        while hops < MAX_HOPS
            && let Some(seen) =
                reported(headers, FORWARDED_FOR, hops + 1).filter(|_| cdn::is_fastly(client.address))
        {
            (client.address, hops) = self.beyond_own(seen, headers, hops + 1);
            client.is_proxied = true;
        }
        client
    }

    fn is_own(&self, address: IpAddr) -> bool {
        self.networks.iter().any(|network| network.contains(&address))
    }

    /// Returns the place that a trusted CDN reports. A proxy passes on the headers of any CDN as a visitor sends them, so they count only if the
    /// request came through that CDN, or if the settings say that there is one.
    pub(crate) fn place(&self, client: Client, headers: &HeaderMap) -> Option<Place> {
        if client.is_behind_cloudflare {
            return Place::from_headers(headers, client.address, Some(&CLOUDFLARE));
        }
        let is_described = self.count.is_some() || self.header.is_some();
        (client.is_proxied && is_described)
            .then(|| Place::from_headers(headers, client.address, self.header.as_ref()))?
    }

    /// Returns the header of a proxy whose report is ignored, so that all its clients have one address.
    pub(crate) fn ignored_header(&self, client: Client, headers: &HeaderMap) -> Option<&'static str> {
        let is_read =
            self.count != Some(0) || self.header.as_ref().is_some_and(|name| headers.contains_key(name));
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
        let proxies = TrustedProxies::new(Some(proxies), None, Vec::new());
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
            let proxies = TrustedProxies::new(Some(1), header(name).ok(), networks);
            assert_eq!(proxies.client("10.0.0.9".parse().unwrap(), &headers).address.to_string(), expected);
            let direct = proxies.client("192.0.2.1".parse().unwrap(), &headers);
            assert_eq!((direct.address.to_string().as_str(), direct.is_proxied), ("192.0.2.1", false));
            assert_eq!(proxies.ignored_header(direct, &headers), Some(FORWARDED_FOR));
        }
    }

    #[test]
    fn by_default_a_header_counts_only_if_a_private_proxy_or_a_cdn_has_set_it() {
        const READER: &str = "81.2.0.1";
        const FORGED: &str = "6.6.6.6";
        for (connected, forwarded_for, of_cloudflare, has_place) in [
            (READER, "6.6.6.6", FORGED, false),
            ("127.0.0.1", "6.6.6.6, 81.2.0.1", FORGED, false),
            ("::ffff:10.0.0.2", "6.6.6.6, 81.2.0.1, 192.168.1.1", FORGED, false),
            // Caddy replaces the entries of Cloudflare, and nginx keeps them.
            ("127.0.0.1", "162.158.1.1", READER, true),
            ("127.0.0.1", "6.6.6.6, 81.2.0.1, 2606:4700::1", READER, true),
            ("172.70.1.1", "6.6.6.6, 81.2.0.1", READER, true),
            ("127.0.0.1", "162.158.1.1, 81.2.0.1", FORGED, false),
            // Fastly, with a shield.
            ("127.0.0.1", "6.6.6.6, 81.2.0.1, 151.101.1.1, 199.232.1.1", FORGED, false),
        ] {
            let mut headers = headers(&[forwarded_for]);
            headers.insert(CLOUDFLARE, of_cloudflare.parse().unwrap());
            headers.insert("cf-ipcountry", "NZ".parse().unwrap());
            headers.insert("x-vercel-ip-country", "FJ".parse().unwrap());
            let proxies = TrustedProxies::new(None, None, Vec::new());
            let client = proxies.client(connected.parse().unwrap(), &headers);
            assert_eq!(client.address.to_string(), READER, "{connected}, {forwarded_for}");
            assert_eq!(proxies.place(client, &headers).is_some(), has_place, "{forwarded_for}");
        }
    }

    #[test]
    fn a_listed_proxy_before_another_one_is_no_reader() {
        let networks = ["127.0.0.1/32", "203.0.113.7/32"].map(|text| network(text).unwrap());
        let proxies = TrustedProxies::new(None, None, networks.to_vec());
        let client =
            proxies.client("127.0.0.1".parse().unwrap(), &headers(&["6.6.6.6, 81.2.0.1, 203.0.113.7"]));
        assert_eq!(client.address.to_string(), "81.2.0.1");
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

    #[test]
    fn a_listed_proxy_before_cloudflare_is_no_reader() {
        let proxies = TrustedProxies::new(None, None, cdn::networks("127.0.0.0/8 198.51.100.7/32"));
        let client = |seen: &str| {
            let chain = format!("192.0.2.1, 81.2.0.1, {seen}, 104.16.0.1");
            let headers = HeaderMap::from_iter([
                (HeaderName::from_static(FORWARDED_FOR), chain.parse().unwrap()),
                (CLOUDFLARE, seen.parse().unwrap()),
            ]);
            proxies.client(Ipv4Addr::LOCALHOST.into(), &headers).address.to_string()
        };
        assert_eq!([client("198.51.100.7"), client("198.51.100.8")], ["81.2.0.1", "198.51.100.8"]);
    }
}
