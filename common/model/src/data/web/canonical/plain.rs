//! Addresses and paths that need no parser. Most are such, and parsing takes a microsecond.
//!
//! Invariant: the parser accepts every plain text, and changes neither its host nor its path.

use super::site::is_international;

/// Web address with only a host name and a path, both in their canonical spelling.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlainAddress<'a> {
    /// Host name in lower case.
    pub host: &'a str,
    /// Path; empty for an origin like `https://example.com`.
    pub path: &'a str,
}

impl<'a> PlainAddress<'a> {
    /// Splits an address with HTTP or HTTPS. Returns `None` if only a parser can tell its meaning.
    pub fn split(address: &'a str) -> Option<Self> {
        let rest = address.strip_prefix("https://").or_else(|| address.strip_prefix("http://"))?;
        let end = rest.bytes().position(|byte| !matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.'));
        let (host, path) = rest.split_at(end.unwrap_or(rest.len()));
        // A host that ends in a number is an IP address, and one with `xn--` must be valid Punycode.
        let last_label = host.as_bytes().rsplit(|&byte| byte == b'.').next()?;
        let is_name = last_label.first()?.is_ascii_lowercase() && !is_international(host);
        (is_name && (path.is_empty() || is_plain_path(path))).then_some(Self { host, path })
    }
}

/// Returns true if a path is certainly canonical.
pub(super) fn is_plain_path(raw: &str) -> bool {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'/' | b'-' | b'_' | b'.' | b'~');
    raw.starts_with('/') && raw.bytes().all(plain) && !raw.contains("/.")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::web::canonical::{KeepParams, MAX_URL_BYTES, parsed_url, url};
    use proptest::prelude::*;
    use proptest::string::string_regex;
    use tidemark_proto::v1::Reason;

    #[test]
    fn a_plain_address_has_the_same_limit_as_others() {
        let longest = format!("https://a.example/{}", "a".repeat(MAX_URL_BYTES - 1));
        assert!(PlainAddress::split(&longest).is_some());
        assert_eq!(url("a.example", &longest, &KeepParams::default()).unwrap().url.len(), MAX_URL_BYTES);
        assert_eq!(url("a.example", &(longest + "a"), &KeepParams::default()), Err(Reason::UrlTooLong));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(10_000))]

        #[test]
        fn the_parser_agrees(
            start in string_regex(r"https?://(www\.)?").unwrap(),
            site in string_regex(r"([a-c]|[d-f]|[.-]|\.|1|0x|xn--|[Aü@:]){0,5}").unwrap(),
            path in string_regex(r"(/[a-cA1._~-]{0,3}){0,3}([?#%;\\ ]a)?").unwrap(),
        ) {
            let address = format!("{start}{site}{path}");
            let keep = KeepParams::default();
            for site in [&site, "a.example"] {
                prop_assert_eq!(url(site, &address, &keep), parsed_url(site, &address, &keep));
            }
            if let Some(plain) = PlainAddress::split(&address) {
                let parsed = ::url::Url::parse(&address).unwrap();
                prop_assert_eq!(parsed.host_str(), Some(plain.host));
                prop_assert!(plain.path.is_empty() || parsed.as_str() == address);
            }
        }
    }
}
