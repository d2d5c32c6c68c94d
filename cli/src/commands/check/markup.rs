//! Elements of an HTML page that concern its tracker, and the page's content security policy.
//!
//! The search is that of a tokenizer: it skips comments and the content of scripts, and builds no tree.

use html5gum::{State, Token, Tokenizer};
use reqwest::Url;
use std::collections::BTreeMap;

/// Values by names in lower case.
pub(super) type Attributes = BTreeMap<String, String>;

#[derive(Debug, Default)]
pub(super) struct Markup {
    pub(super) scripts: Vec<Attributes>,
    pub(super) canonical: Option<String>,
}

impl Markup {
    pub(super) fn parse(html: &[u8]) -> Self {
        let mut markup = Self::default();
        let mut tokenizer = Tokenizer::new(html);
        while let Some(Ok(token)) = tokenizer.next() {
            let Token::StartTag(tag) = token else { continue };
            let mut attributes: Attributes =
                tag.attributes.iter().map(|(name, value)| (text(name), text(value))).collect();
            if tag.name.as_slice() == b"script" {
                // The tokenizer's own choice of states would take all text after the `<title/>` of an SVG for a title.
                tokenizer.set_state(State::ScriptData);
                markup.scripts.push(attributes);
            } else if tag.name.as_slice() == b"link"
                && attributes.get("rel").is_some_and(|rel| rel.eq_ignore_ascii_case("canonical"))
            {
                markup.canonical = markup.canonical.or(attributes.remove("href"));
            }
        }
        markup
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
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
            <svg><title/></svg><LINK href="/a?x=1&amp;y=2" REL=canonical><SCRIPT async data-title="a > b" src='/s.js' data-site=a.example></SCRIPT>"#;
        let markup = Markup::parse(html);
        assert_eq!(markup.canonical.as_deref(), Some("/a?x=1&y=2"));
        let expected = [("async", ""), ("data-title", "a > b"), ("src", "/s.js"), ("data-site", "a.example")];
        let expected = Attributes::from(expected.map(|(name, value)| (name.to_owned(), value.to_owned())));
        assert_eq!(markup.scripts, [Attributes::new(), expected]);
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
