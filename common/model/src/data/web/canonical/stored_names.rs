//! Names under which the events of one page can be stored.
//!
//! Stored events keep their URL, because their shard follows from it. Some have other names than [`url`] gives, so a query for a page selects all.

use super::spelling::normal_escapes;
use super::{
    KeepParams, MAX_RAW_URL_BYTES, MAX_URL_BYTES, fits_block, is_host_of, is_plain_path, parse, url,
};
use crate::data::web::enrich::LinkTags;
use std::borrow::Cow;
use url::form_urlencoded;

/// Form of a stored URL that is not canonical. Both forms keep session ids, mail addresses and secrets.
#[derive(Clone, Copy)]
enum StoredForm {
    /// The sender's escapes and the ids of clicks stay. The host is left out only if it is spelled like the site.
    AsSent,
    /// Only letters, digits and `-._~` are unescaped.
    Unreserved,
}

impl StoredForm {
    const ALL: [Self; 2] = [Self::Unreserved, Self::AsSent];

    /// Returns the name of a URL in this form; `None` if no stored event has one.
    fn name(self, site: &str, raw: &str, keep: &KeepParams) -> Option<String> {
        let longest = match self {
            Self::AsSent => MAX_URL_BYTES,
            Self::Unreserved => MAX_RAW_URL_BYTES,
        };
        if raw.is_empty() || raw.len() > longest {
            return None;
        }
        if raw.len() <= MAX_URL_BYTES && is_plain_path(raw) {
            return Some(raw.to_owned());
        }
        let parsed = parse(site, raw).ok()?;
        let host = parsed.host_str()?;
        let mut name = match parsed.port() {
            None if self.is_own_host(host, site) => String::new(),
            None => format!("{}://{host}", parsed.scheme()),
            Some(port) => format!("{}://{host}:{port}", parsed.scheme()),
        };
        name.push_str(&self.spelled(parsed.path()));
        let mut separator = '?';
        let mut tags = LinkTags::default();
        for piece in parsed.query().unwrap_or_default().split('&').filter(|piece| !piece.is_empty()) {
            let Some((parameter, value)) = form_urlencoded::parse(piece.as_bytes()).next() else { continue };
            let is_tag = tags.take(&parameter, &value);
            let is_removed = match self {
                Self::AsSent => parameter.starts_with("utm_"),
                Self::Unreserved => is_tag,
            };
            if !is_removed && keep.keeps(site, &parameter) {
                name.push(separator);
                name.push_str(&self.spelled(piece));
                separator = '&';
            }
        }
        if name.is_empty() {
            name.push('/');
        }
        fits_block(&name).then_some(name)
    }

    fn is_own_host(self, host: &str, site: &str) -> bool {
        match self {
            Self::AsSent => host == site,
            Self::Unreserved => is_host_of(host, site),
        }
    }

    /// Returns a part of a URL with the escapes of this form.
    fn spelled(self, text: &str) -> Cow<'_, str> {
        match self {
            Self::AsSent => Cow::Borrowed(text),
            Self::Unreserved => {
                let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
                Cow::Owned(normal_escapes(text, is_plain))
            }
        }
    }
}

/// Returns all names under which events of a page can be stored, if they differ from `raw`.
///
/// Names with a session id are not among them, unless `raw` has the same one.
pub(crate) fn names_of(site: &str, raw: &str, keep: &KeepParams) -> Vec<String> {
    let Ok(today) = url(site, raw, keep) else { return Vec::new() };
    let today = today.url.into_owned();
    if is_plain_path(&today) && today == raw {
        return Vec::new();
    }
    // The other forms keep the escapes of the sender: those of the text, those of `encodeURIComponent`, and a second layer.
    let escaped = escaped_components(&today);
    let twice = [&today, &escaped].map(|name| name.replace('%', "%25"));
    let spellings = [raw.to_owned(), escaped].into_iter().chain(twice);
    let stored = spellings.flat_map(|spelling| StoredForm::ALL.map(|form| form.name(site, &spelling, keep)));
    let mut names: Vec<String> = stored.flatten().chain([today]).filter(|name| name != raw).collect();
    names.sort_unstable();
    names.dedup();
    names
}

/// Returns a canonical URL with all escapes that `encodeURIComponent` makes of the names in its path and its parameters.
fn escaped_components(url: &str) -> String {
    let (start, path) = match url.find("://").and_then(|at| Some(at + 3 + url[at + 3..].find('/')?)) {
        Some(at) => url.split_at(at),
        None => ("", url),
    };
    let mut escaped = start.to_owned();
    let mut is_query = false;
    for character in path.chars() {
        let separates = match character {
            '/' => !is_query,
            '?' if !is_query => {
                is_query = true;
                true
            }
            '&' | '=' | '+' => is_query,
            _ => character.is_ascii_alphanumeric() || "%-_.~!'()*".contains(character),
        };
        if separates {
            escaped.push(character);
        } else {
            escaped.extend(form_urlencoded::byte_serialize(character.encode_utf8(&mut [0; 4]).as_bytes()));
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Returns the canonical name, and those of the other forms.
    fn names(site: &str, raw: &str, keep: &KeepParams) -> [Option<String>; 3] {
        let [unreserved, as_sent] = StoredForm::ALL.map(|form| form.name(site, raw, keep));
        [url(site, raw, keep).ok().map(|canonical| canonical.url.into_owned()), unreserved, as_sent]
    }

    #[test]
    fn urls_have_the_names_of_their_form() {
        let keep = KeepParams::all();
        for (site, raw, expected) in [
            ("example.com", "/%7Eann/", ["/~ann/", "/~ann/", "/%7Eann/"]),
            ("example.com", "/caf%c3%a9", ["/caf%C3%A9", "/caf%C3%A9", "/caf%c3%a9"]),
            ("example.com", "/caf%25C3%25A9", ["/caf%C3%A9", "/caf%25C3%25A9", "/caf%25C3%25A9"]),
            ("example.com", "/R%26D", ["/R&D", "/R%26D", "/R%26D"]),
            ("example.com", "/a;jsessionid=1", ["/a", "/a;jsessionid=1", "/a;jsessionid=1"]),
            ("example.com", "/ann@a.example", ["/(mail)", "/ann@a.example", "/ann@a.example"]),
            ("example.com", "/a?q=%7e", ["/a?q=~", "/a?q=~", "/a?q=%7e"]),
            ("example.com", "https://www.example.com/a", ["/a", "/a", "https://www.example.com/a"]),
            ("www.example.com", "https://example.com/a", ["/a", "/a", "https://example.com/a"]),
            ("bücher.example", "/a?q", ["/a?q", "/a?q", "https://xn--bcher-kva.example/a?q"]),
            ("example.com", "/a?gclid=1&b=2", ["/a?b=2", "/a?b=2", "/a?gclid=1&b=2"]),
        ] {
            assert_eq!(names(site, raw, &keep), expected.map(|name| Some(name.to_owned())), "{raw}");
        }
        let long = format!("/a?gclid={}", "x".repeat(3_000));
        let short = Some("/a".to_owned());
        assert_eq!(names("example.com", &long, &KeepParams::default()), [short.clone(), short, None]);
    }

    /// If the hash changes, stored events have names that need a further `StoredForm`.
    #[test]
    fn canonical_names_do_not_change() {
        let hosts = [
            "",
            "https://example.com",
            "HTTP://www.Example.com:80",
            "https://example.com:8443",
            "http://a.org",
        ];
        let paths = [
            "",
            "/",
            "/a",
            "/a/",
            "/A/index.html",
            "//a//b",
            "/%7eann/",
            "/caf\u{e9}",
            "/a/../b%2fc",
            "/100%",
            "/a;b=c d",
        ];
        let ends = ["", "?", "?b=%7e&a=1&&", "?page=2&utm_source=x&gclid=1", "#top", "?amp=1#/a?b"];
        let pairs: Vec<String> =
            hosts.iter().flat_map(|host| paths.map(|path| format!("{host}{path}"))).collect();
        let mut text = String::new();
        for keep in [KeepParams::default(), KeepParams::all()] {
            for raw in pairs.iter().flat_map(|pair| ends.map(|end| format!("{pair}{end}"))) {
                let name = url("example.com", &raw, &keep).map(|canonical| canonical.url.into_owned());
                text += &format!("{raw} {name:?}\n");
            }
        }
        assert_eq!(xxhash_rust::xxh3::xxh3_64(text.as_bytes()), 0x59D99FF7A7731CAD, "{text}");
    }

    #[test]
    fn a_page_has_all_names_that_its_events_can_have() {
        let names = |raw| names_of("example.com", raw, &KeepParams::all());
        let stored = ["/label/Tech%20%26%20Science", "/label/Tech%2520&%2520Science", "/list?tag=a%2Cb%2Fc"];
        for (raw, stored) in [
            ("/label/Tech & Science", &stored[..2]),
            ("/label/Tech%20&%20Science", &stored[..2]),
            ("/list?tag=a,b/c", &stored[2..]),
        ] {
            let names = names(raw);
            assert!(stored.iter().all(|name| names.iter().any(|other| other == name)), "{raw}: {names:?}");
        }
        assert_eq!(names("/a;jsessionid=1"), ["/a"]);
        assert!(names("/a").is_empty() && names("").is_empty());
    }

    proptest! {
        #[test]
        fn all_other_urls_have_the_same_name(
            raw in "(https?://(example\\.com|other\\.org)(:8080)?)?/?[a-zA-Z0-9/._~ é+:@!-]{0,30}(\\?(utm_source|page|a)=[a-z0-9 é]{0,5}){0,2}(#top)?",
        ) {
            prop_assume!(!url("example.com", &raw, &KeepParams::all()).is_ok_and(|page| page.url.contains("(mail)")));
            for keep in [KeepParams::default(), KeepParams::all()] {
                let [current, unreserved, as_sent] = names("example.com", &raw, &keep);
                prop_assert_eq!(&current, &unreserved);
                prop_assert_eq!(current, as_sent);
            }
        }
    }
}
