//! Networks of CDNs, and setups that put their own user agent or address in the place of a reader's.

use crate::api::address::{self, Client, FORWARDED_FOR};
use axum::http::HeaderMap;
use axum::http::header::USER_AGENT;
use ipnet::IpNet;
use std::net::IpAddr;
use std::sync::LazyLock;

pub(crate) const CLOUDFRONT_AGENT: &str = "Amazon CloudFront";

/// Networks that Fastly publishes for its servers.
static FASTLY_NETWORKS: LazyLock<Vec<IpNet>> = LazyLock::new(|| {
    networks(
        "23.235.32.0/20 43.249.72.0/22 103.244.50.0/24 103.245.222.0/23 103.245.224.0/24 104.156.80.0/20 140.248.64.0/18 \
        140.248.128.0/17 146.75.0.0/17 151.101.0.0/16 157.52.64.0/18 167.82.0.0/17 167.82.128.0/20 167.82.160.0/20 167.82.224.0/20 \
        172.111.64.0/18 185.31.16.0/22 199.27.72.0/21 199.232.0.0/16 2a04:4e40::/32 2a04:4e42::/32",
    )
});
/// Networks from which Cloudflare connects to origins, as it publishes them.
static CLOUDFLARE_NETWORKS: LazyLock<Vec<IpNet>> = LazyLock::new(|| {
    networks(
        "103.21.244.0/22 103.22.200.0/22 103.31.4.0/22 104.16.0.0/13 104.24.0.0/14 108.162.192.0/18 131.0.72.0/22 141.101.64.0/18 \
        162.158.0.0/15 172.64.0.0/13 173.245.48.0/20 188.114.96.0/20 190.93.240.0/20 197.234.240.0/22 198.41.128.0/17 2400:cb00::/32 \
        2405:8100::/32 2405:b500::/32 2606:4700::/32 2803:f800::/32 2a06:98c0::/29 2c0f:f248::/32",
    )
});

pub(super) fn networks(list: &str) -> Vec<IpNet> {
    list.split(' ').filter_map(|network| network.parse().ok()).collect()
}

pub(super) fn is_cloudflare(address: IpAddr) -> bool {
    CLOUDFLARE_NETWORKS.iter().any(|network| network.contains(&address))
}

pub(super) fn is_fastly(address: IpAddr) -> bool {
    FASTLY_NETWORKS.iter().any(|network| network.contains(&address))
}

/// Returns true if CloudFront has replaced the user agent, as it does unless a policy passes that header on.
pub(crate) fn has_cloudfront_agent(headers: &HeaderMap) -> bool {
    headers.get(USER_AGENT).is_some_and(|agent| agent.as_bytes() == CLOUDFRONT_AGENT.as_bytes())
}

/// Returns true if the reported address is that of a server of Fastly, which is the client of a shield.
pub(crate) fn has_fastly_address(client: Client, headers: &HeaderMap) -> bool {
    client.is_proxied
        && headers.keys().any(|name| name.as_str() == "fastly-client-ip")
        && (is_fastly(client.address) || is_client_of_shield(client.address, headers))
}

/// Recognises servers in newer networks: a shield appends its client to `X-Forwarded-For`, after the reader.
fn is_client_of_shield(client: IpAddr, headers: &HeaderMap) -> bool {
    // An entry is `service!location!server`. Without a shield, all have the same location.
    let lines = headers.get_all("fastly-ff").into_iter().filter_map(|line| line.to_str().ok());
    let mut locations =
        lines.flat_map(|line| line.split(',')).map(|entry| entry.split('!').nth(1).unwrap_or(entry));
    let first = locations.next();
    locations.any(|location| Some(location) != first)
        && address::reported(headers, FORWARDED_FOR, 1) == Some(client)
        && address::reported(headers, FORWARDED_FOR, 2).is_some_and(|reader| reader != client)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_server_of_fastly_in_the_place_of_the_reader_is_a_fault() {
        let shielded = "x!LCY!cache-1-LCY, x!IAD!cache-2-IAD";
        for (reported, servers, is_fault) in [
            ("157.52.91.44", "", true),
            ("2a04:4e42::7", "", true),
            ("198.51.100.1", shielded, true),
            ("203.0.113.7", shielded, false),
            // The proxy of an office stands before Fastly.
            ("198.51.100.1", "x!LCY!cache-1-LCY, x!LCY!cache-2-LCY", false),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert("fastly-client-ip", reported.parse().unwrap());
            headers.insert("fastly-ff", servers.parse().unwrap());
            headers.insert(FORWARDED_FOR, "203.0.113.7, 198.51.100.1".parse().unwrap());
            let client =
                Client { address: reported.parse().unwrap(), is_proxied: true, is_behind_cloudflare: false };
            assert_eq!(has_fastly_address(client, &headers), is_fault, "{reported} {servers}");
        }
    }
}
