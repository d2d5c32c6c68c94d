//! Hashes of anonymous visitors, from a client's address and user agent, with a secret salt.

use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;
use std::net::IpAddr;

/// Value of a view whose visitor has a hash that lasts only a day: 1.
pub const DAILY_VIEW: &str = "daily_view";

/// Length of a salt in bytes.
pub const SALT_BYTES: usize = 32;

/// Secret for hashing visitors. Without it, an address could be found by hashing all possible ones.
pub type Salt = [u8; SALT_BYTES];

/// Returns the permanent salt of a key.
pub fn salt_of_key(key: &str) -> Salt {
    keyed(key.as_bytes(), &[b"tidemark visitors"])
}

/// Returns the salt of a key for one local date, in days since 1970.
pub fn salt_of_day(key: &str, day: i64) -> Salt {
    keyed(key.as_bytes(), &[b"tidemark day", &day.to_be_bytes()])
}

/// Returns the id of the edge that has a secret.
pub fn edge_id(secret: &[u8]) -> u64 {
    hash_of(&keyed(secret, &[b"tidemark edge"]), "", &[], &[])
}

/// Returns the key with which one edge calls the edge that has a secret. Only nodes and the called edge can make it.
pub fn key_for_caller(secret: &[u8], caller: u64) -> Salt {
    keyed(secret, &[b"tidemark caller", &caller.to_be_bytes()])
}

/// Parses an address with or without brackets and a port. An IPv4 address that is mapped to IPv6 becomes an IPv4 address.
pub fn parse_address(text: &str) -> Option<IpAddr> {
    let without_brackets = |text: &str| {
        text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text).parse::<IpAddr>().ok()
    };
    let text = Some(text.trim()).filter(|text| !text.is_empty())?;
    let without_port = || {
        let (address, port) = text.rsplit_once(':')?;
        port.parse::<u16>().ok().and_then(|_| without_brackets(address))
    };
    without_brackets(text).or_else(without_port).map(|address| address.to_canonical())
}

/// Returns the number that stands for a client: equal for all addresses of an IPv6 network of 64 bits, because a household has such a
/// network, and each device changes its address within it every few hours.
pub fn client_number(address: IpAddr) -> u128 {
    match address.to_canonical() {
        // The set bit separates IPv6 networks from IPv4 addresses.
        IpAddr::V4(address) => u128::from(address.to_bits()),
        IpAddr::V6(address) => address.to_bits() >> 64 << 64 | 1 << 63,
    }
}

/// Returns the hash of a visitor of a site. It is never 0, which means "no visitor".
pub fn visitor_hash(salt: &Salt, site: &str, address: IpAddr, agent: &[u8]) -> u64 {
    hash_of(salt, site, &client_number(address).to_be_bytes(), agent)
}

/// Returns the hash of a visitor whose log entry has a host name instead of an address.
pub fn visitor_hash_by_host(salt: &Salt, site: &str, host: &[u8], agent: &[u8]) -> u64 {
    hash_of(salt, site, host, agent)
}

fn hash_of(salt: &Salt, site: &str, client: &[u8], agent: &[u8]) -> u64 {
    let hash = keyed(salt, &[site.as_bytes(), client, agent]);
    let [first, ..] = hash.as_chunks::<8>().0 else { return 1 };
    u64::from_be_bytes(*first).max(1)
}

/// Returns an HMAC-SHA-256. Each part is preceded by its length, so that different lists of parts have different inputs.
fn keyed(key: &[u8], parts: &[&[u8]]) -> [u8; SALT_BYTES] {
    // HMAC accepts keys of any length.
    let Ok(mut mac) = Hmac::<Sha256>::new_from_slice(key) else { return [0; SALT_BYTES] };
    for part in parts {
        mac.update(&(part.len() as u64).to_be_bytes());
        mac.update(part);
    }
    mac.finalize().into_bytes().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_depends_on_site_address_agent_and_salt() {
        let salt = salt_of_key("sixteen characters");
        let address: IpAddr = "192.0.2.1".parse().unwrap();
        let visitor = visitor_hash(&salt, "a.example", address, b"agent");
        assert_eq!(visitor, visitor_hash(&salt, "a.example", "::ffff:192.0.2.1".parse().unwrap(), b"agent"));
        for other in [
            visitor_hash(&salt, "b.example", address, b"agent"),
            visitor_hash(&salt, "a.example", "192.0.2.2".parse().unwrap(), b"agent"),
            visitor_hash(&salt, "a.example", address, b"another"),
            visitor_hash(&salt_of_day("sixteen characters", 1), "a.example", address, b"agent"),
            visitor_hash_by_host(&salt, "a.example", b"192.0.2.1", b"agent"),
        ] {
            assert_ne!(other, visitor);
        }
    }

    #[test]
    fn an_address_has_one_form_with_and_without_brackets_and_port() {
        for (text, expected) in [
            ("1.2.3.4", "1.2.3.4"),
            (" 1.2.3.4:80", "1.2.3.4"),
            ("[2001:db8::1]:80", "2001:db8::1"),
            ("[::1]", "::1"),
            ("::ffff:1.2.3.4", "1.2.3.4"),
            ("::ffff:1.2.3.4:54241", "1.2.3.4"),
            ("2001:db8:1:2:3:4:5:6:443", "2001:db8:1:2:3:4:5:6"),
            ("2001:db8::1:54241", "2001:db8::1"),
        ] {
            assert_eq!(parse_address(text).unwrap().to_string(), expected, "{text}");
        }
        for text in ["", "host", "host:80", "1.2.3", "[1.2.3.4", "10:00:01"] {
            assert_eq!(parse_address(text), None, "{text}");
        }
    }

    #[test]
    fn a_household_with_ipv6_is_one_client_and_never_that_of_an_ipv4_address() {
        let number_of = |text: &str| client_number(text.parse().unwrap());
        assert_eq!(number_of("2001:db8::1"), number_of("2001:db8::ffff:1"));
        assert_ne!(number_of("2001:db8::1"), number_of("2001:db8:0:1::1"));
        assert_ne!(number_of("::1"), number_of("0.0.0.1"));
        assert_ne!(number_of("192.0.2.1"), number_of("192.0.2.2"));
    }
}
