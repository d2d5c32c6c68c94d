//! Tells the requests of this machine from those that reach a loopback port from elsewhere: through a proxy, or from a web page whose name
//! resolves to loopback.

use http::header::HOST;
use http::uri::Authority;
use http::{HeaderMap, Uri, Version};
use std::net::IpAddr;

const PROXY_HEADERS: [&str; 6] =
    ["forwarded", "via", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "x-real-ip"];

/// Returns true if nothing in a request shows that it was made for another host, or passed on.
pub(super) fn is_local(version: Version, uri: &Uri, headers: &HeaderMap) -> bool {
    let named = headers.get(HOST).map(|host| Authority::try_from(host.as_bytes()).ok());
    let mut authorities = named.into_iter().chain(uri.authority().cloned().map(Some));
    // Without further settings, nginx adds no header and names the upstream as the host. But unlike today's clients it speaks HTTP/1.0.
    version > Version::HTTP_10
        && !PROXY_HEADERS.iter().any(|name| headers.contains_key(*name))
        && authorities.all(|authority| authority.is_some_and(|authority| is_this_machine(authority.host())))
}

fn is_this_machine(host: &str) -> bool {
    match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(address) => address.to_canonical().is_loopback() || address.is_unspecified(),
        Err(_) => host
            .trim_end_matches('.')
            .rsplit('.')
            .next()
            .is_some_and(|last| last.eq_ignore_ascii_case("localhost")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_header(name: &'static str, value: &str) -> bool {
        let headers = HeaderMap::from_iter([(http::HeaderName::from_static(name), value.parse().unwrap())]);
        is_local(Version::HTTP_11, &Uri::from_static("/v1/events"), &headers)
    }

    #[test]
    fn only_the_names_of_loopback_are_local() {
        for host in
            ["127.0.0.1:8100", "127.0.0.2", "[::1]:8100", "0.0.0.0:80", "LocalHost:1", "stats.localhost"]
        {
            assert!(with_header("host", host), "{host}");
        }
        for host in ["stats.example.com", "localhost.example.com:8100", "10.0.0.1:8100", "a b"] {
            assert!(!with_header("host", host), "{host}");
        }
        let over_http_2 = |uri| is_local(Version::HTTP_2, &Uri::from_static(uri), &HeaderMap::new());
        assert!(over_http_2("http://127.0.0.1:7100/a") && !over_http_2("http://stats.example.com/a"));
    }

    #[test]
    fn a_request_that_a_proxy_has_passed_on_is_not_local() {
        assert!(PROXY_HEADERS.iter().all(|name| !with_header(name, "203.0.113.9")));
        assert!(!is_local(Version::HTTP_10, &Uri::from_static("/"), &HeaderMap::new()));
    }
}
