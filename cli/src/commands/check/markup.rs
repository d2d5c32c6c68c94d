//! Elements of an HTML page that concern its tracker, and the page's content security policy.
//!
//! Owns: finding `<script>` and `<link>` elements with their attributes, and matching an address with a policy.
//!
//! The search is that of a tokenizer: it skips comments and the content of scripts, and builds no tree.

use regex::bytes::Regex;
use reqwest::Url;
use std::collections::BTreeMap;

const ELEMENT: &str = r#"(?is-u)<!--.*?-->|<(script)(\s(?:"[^"]*"|'[^']*'|[^"'>])*)?>.*?</script|<(link)(\s(?:"[^"]*"|'[^']*'|[^"'>])*)>"#;
const ATTRIBUTE: &str = r#"(?-u)([^\s=/"']+)(?:\s*=\s*(?:"([^"]*)"|'([^']*)'|([^\s]+)))?"#;

/// Values by names in lower case.
pub(super) type Attributes = BTreeMap<String, String>;

#[derive(Debug, Default)]
pub(super) struct Markup {
    pub(super) scripts: Vec<Attributes>,
    pub(super) canonical: Option<String>,
}

impl Markup {
    pub(super) fn of(html: &[u8]) -> Result<Self, regex::Error> {
        let attribute = Regex::new(ATTRIBUTE)?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let mut markup = Self::default();
        for element in Regex::new(ELEMENT)?.captures_iter(html) {
            let Some(list) = element.get(2).or_else(|| element.get(4)) else { continue };
            let mut attributes = Attributes::new();
            for pair in attribute.captures_iter(list.as_bytes()) {
                let value = (2..=4).find_map(|group| pair.get(group)).map(|value| text(value.as_bytes()));
                let value = value.unwrap_or_default().replace("&amp;", "&");
                attributes.entry(text(&pair[1]).to_lowercase()).or_insert(value);
            }
            if element.get(1).is_some() {
                markup.scripts.push(attributes);
            } else if attributes.get("rel").is_some_and(|rel| rel.eq_ignore_ascii_case("canonical")) {
                markup.canonical = markup.canonical.or(attributes.remove("href"));
            }
        }
        Ok(markup)
    }
}

/// Returns true if a policy certainly forbids a page to use an address. A policy with nonces or hashes, and paths, are not judged.
pub(super) fn forbids(policy: &str, directive: &str, page: &Url, target: &Url) -> bool {
    let policy = policy.to_ascii_lowercase();
    let sources_of = |name: &str| {
        policy
            .split(';')
            .map(str::split_whitespace)
            .find_map(|mut words| (words.next() == Some(name)).then_some(words))
    };
    let Some(mut sources) = sources_of(directive).or_else(|| sources_of("default-src")) else { return false };
    !sources.any(|source| may_allow(source, page, target))
}

fn may_allow(source: &str, page: &Url, target: &Url) -> bool {
    if source.starts_with('\'') {
        let is_by_element =
            ["'nonce-", "'sha", "'strict-dynamic"].iter().any(|start| source.starts_with(start));
        return is_by_element || (source == "'self'" && page.origin() == target.origin());
    }
    if let Some(scheme) = source.strip_suffix(':') {
        return target.scheme().starts_with(scheme);
    }
    let address = source.split_once("://").map_or(source, |(_, address)| address);
    let host = address.split(['/', ':']).next().unwrap_or_default();
    let target_host = target.host_str().unwrap_or_default();
    host.strip_prefix('*').map_or(host == target_host, |domain| target_host.ends_with(domain))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_and_the_content_of_scripts_hide_elements() {
        let html = br#"<!-- <script src="/old.js"></script> --><script>write('<link rel=canonical href=/no>')</script>
            <LINK href="/a?x=1&amp;y=2" REL=canonical><SCRIPT async data-title="a > b" src='/s.js' data-site=a.example></SCRIPT>"#;
        let markup = Markup::of(html).unwrap();
        assert_eq!(markup.canonical.as_deref(), Some("/a?x=1&y=2"));
        let expected = [("async", ""), ("data-title", "a > b"), ("src", "/s.js"), ("data-site", "a.example")];
        let expected = Attributes::from(expected.map(|(name, value)| (name.to_owned(), value.to_owned())));
        assert_eq!(markup.scripts, [expected]);
    }

    #[test]
    fn a_policy_forbids_only_addresses_that_no_source_can_match() {
        let page = Url::parse("https://a.example/").unwrap();
        let edge = Url::parse("https://stats.a.example/s.js").unwrap();
        for (policy, is_forbidden) in [
            ("default-src 'self'", true),
            ("default-src *; script-src 'self' cdn.example", true),
            ("script-src 'none'", true),
            ("img-src 'none'", false),
            ("default-src 'none'; Script-Src https://stats.a.example/", false),
            ("script-src *.a.example", false),
            ("script-src https:", false),
            ("script-src 'nonce-abc'", false),
        ] {
            assert_eq!(forbids(policy, "script-src", &page, &edge), is_forbidden, "{policy}");
        }
        assert!(!forbids("default-src 'self'", "script-src", &page, &page));
    }
}
