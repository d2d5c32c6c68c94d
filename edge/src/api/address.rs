//! Address of the client.
//!
//! Owns: the choice between the connection's address and one that a trusted proxy reports.
//! Does not own: the forms of an address (`tidemark_model::data::visitor`), uses of the address (`visitor`, `geo`, rate limits).

use axum::http::HeaderMap;
use std::net::{IpAddr, Ipv4Addr};
/// Clients with the same number share a rate limit.
pub(crate) use tidemark_model::data::visitor::client_number as rate_key;
pub(crate) use tidemark_model::data::visitor::parse_address as parse;

/// Header in which proxies report the client's address.
const FORWARDED_FOR: &str = "x-forwarded-for";
/// Headers that only proxies send.
pub(crate) const PROXY_HEADERS: [&str; 4] = [FORWARDED_FOR, "forwarded", "x-real-ip", "cf-connecting-ip"];

/// Returns the client's address. With `proxies` in front of the edge, it is the entry that the outermost proxy wrote: that many from the
/// end of the header. If the header has fewer entries, the client bypassed a proxy, and the address of the connection counts.
pub(crate) fn client(connected: IpAddr, headers: &HeaderMap, proxies: u32) -> IpAddr {
    let connected = connected.to_canonical();
    let Some(from_end) = (proxies as usize).checked_sub(1) else { return connected };
    let values = headers.get_all(FORWARDED_FOR).iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).nth_back(from_end).and_then(parse).unwrap_or(connected)
}

/// Address of requests without a connection.
pub(crate) const UNKNOWN_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(values: &[&'static str]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for value in values {
            headers.append(FORWARDED_FOR, axum::http::HeaderValue::from_static(value));
        }
        headers
    }

    fn of(values: &[&'static str], proxies: u32) -> String {
        let peer = "10.0.0.9".parse().unwrap();
        client(peer, &headers(values), proxies).to_string()
    }

    #[test]
    fn without_trusted_proxies_the_header_is_ignored() {
        assert_eq!(of(&["1.2.3.4"], 0), "10.0.0.9");
    }

    #[test]
    fn entries_that_a_client_forged_are_ignored() {
        assert_eq!(of(&["6.6.6.6, 1.2.3.4"], 1), "1.2.3.4");
        assert_eq!(of(&["6.6.6.6", "1.2.3.4,10.0.0.1"], 2), "1.2.3.4");
        // The client bypassed the outer proxy.
        assert_eq!(of(&["1.2.3.4"], 2), "10.0.0.9");
        assert_eq!(of(&[], 1), "10.0.0.9");
        assert_eq!(of(&["unknown"], 1), "10.0.0.9");
    }
}
