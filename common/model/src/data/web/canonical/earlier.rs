//! URLs as earlier releases wrote them.
//!
//! Owns: the rules of each release whose names differ from those of [`canonical::url`](super::url).
//! Does not own: the choice between the names (`split`).
//!
//! The shard of an event follows from its URL. A batch that an earlier release has counted must have the same blocks when it is sent again. Before
//! a release changes the rules, it adds those of the previous one here.

use super::spelling::normal_escapes;
use super::{
    CanonicalUrl, KeepParams, MAX_RAW_URL_BYTES, MAX_URL_BYTES, is_host_of, is_plain_path, parse, url,
};
use crate::data::web::enrich::LinkTags;
use std::borrow::Cow;
use tidemark_proto::v1::Reason;
use url::form_urlencoded;

/// Release that gave some URLs other names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EarlierRelease {
    /// The first 0.1.0, without `tidemark import`.
    First,
    /// The second 0.1.0.
    Second,
}

impl EarlierRelease {
    /// All of them, the latest first.
    pub const ALL: [Self; 2] = [Self::Second, Self::First];

    /// Same as [`canonical::url`](super::url), with the name that this release gave to the URL.
    ///
    /// # Errors
    /// `missing_url`, `url_too_long` or `bad_url`.
    pub(crate) fn url<'a>(
        self,
        site: &str,
        raw: &'a str,
        keep: &KeepParams,
    ) -> Result<CanonicalUrl<'a>, Reason> {
        if raw.is_empty() {
            return Err(Reason::MissingUrl);
        }
        let longest = match self {
            Self::First => MAX_URL_BYTES,
            Self::Second => MAX_RAW_URL_BYTES,
        };
        if raw.len() > longest {
            return Err(Reason::UrlTooLong);
        }
        if raw.len() <= MAX_URL_BYTES && is_plain_path(raw) {
            return Ok(CanonicalUrl::plain(Cow::Borrowed(raw)));
        }
        let parsed = parse(site, raw).map_err(|_| Reason::BadUrl)?;
        let host = parsed.host_str().ok_or(Reason::BadUrl)?;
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
                Self::First => parameter.starts_with("utm_"),
                Self::Second => is_tag,
            };
            if !is_removed && keep.keeps(site, &parameter) {
                name.push(separator);
                name.push_str(&self.spelled(piece));
                separator = '&';
            }
        }
        CanonicalUrl::with_tags(name, tags, keep.sources())
    }

    fn is_own_host(self, host: &str, site: &str) -> bool {
        match self {
            Self::First => host == site,
            Self::Second => is_host_of(host, site),
        }
    }

    /// Returns a part of a URL with the escapes of this release.
    fn spelled(self, text: &str) -> Cow<'_, str> {
        match self {
            Self::First => Cow::Borrowed(text),
            Self::Second => {
                let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
                Cow::Owned(normal_escapes(text, is_plain))
            }
        }
    }
}

/// Returns all names under which events of a page can be stored, if they differ from `raw`: today's, and those of earlier releases.
///
/// Names with a session id are not among them, unless `raw` has the same one.
pub(crate) fn names_of(site: &str, raw: &str, keep: &KeepParams) -> Vec<String> {
    let Ok(today) = url(site, raw, keep) else { return Vec::new() };
    let today = today.url.into_owned();
    if is_plain_path(&today) && today == raw {
        return Vec::new();
    }
    // Earlier releases kept the escapes of the sender: those of the text, those of `encodeURIComponent`, and a second layer.
    let escaped = escaped_components(&today);
    let twice = [&today, &escaped].map(|name| name.replace('%', "%25"));
    let spellings = [raw.to_owned(), escaped].into_iter().chain(twice);
    let earlier = spellings.flat_map(|spelling| {
        EarlierRelease::ALL
            .map(|release| release.url(site, &spelling, keep).ok().map(|name| name.url.into_owned()))
    });
    let mut names: Vec<String> = earlier.flatten().chain([today]).filter(|name| name != raw).collect();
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

    /// Returns the names of today, of the second release, and of the first.
    fn names(site: &str, raw: &str, keep: &KeepParams) -> [Option<String>; 3] {
        let [second, first] = EarlierRelease::ALL.map(|release| release.url(site, raw, keep));
        [url(site, raw, keep), second, first]
            .map(|outcome| outcome.ok().map(|canonical| canonical.url.into_owned()))
    }

    #[test]
    fn urls_have_the_names_of_their_release() {
        let keep = KeepParams::all();
        for (site, raw, expected) in [
            ("example.com", "/%7Eann/", ["/~ann/", "/~ann/", "/%7Eann/"]),
            ("example.com", "/caf%c3%a9", ["/caf%C3%A9", "/caf%C3%A9", "/caf%c3%a9"]),
            ("example.com", "/caf%25C3%25A9", ["/caf%C3%A9", "/caf%25C3%25A9", "/caf%25C3%25A9"]),
            ("example.com", "/R%26D", ["/R&D", "/R%26D", "/R%26D"]),
            ("example.com", "/a;jsessionid=1", ["/a", "/a;jsessionid=1", "/a;jsessionid=1"]),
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

    /// The hash of today's names is that of the next release. If it changes after that release, its rules are missing above.
    #[test]
    fn urls_have_the_names_of_the_last_release_or_its_rules_are_kept_beside_the_new_ones() {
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
        let mut texts = [String::new(), String::new()];
        for keep in [KeepParams::default(), KeepParams::all()] {
            for raw in pairs.iter().flat_map(|pair| ends.map(|end| format!("{pair}{end}"))) {
                let of_release = EarlierRelease::Second.url("example.com", &raw, &keep);
                for (text, outcome) in texts.iter_mut().zip([url("example.com", &raw, &keep), of_release]) {
                    let name = outcome.map(|canonical| canonical.url.into_owned());
                    *text += &format!("{raw} {name:?}\n");
                }
            }
        }
        let hashes = texts.each_ref().map(|text| xxhash_rust::xxh3::xxh3_64(text.as_bytes()));
        assert_eq!(hashes, [0x59D99FF7A7731CAD, 0x59D99FF7A7731CAD], "{}", texts[0]);
    }

    #[test]
    fn a_page_has_the_names_that_earlier_releases_stored() {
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
            for keep in [KeepParams::default(), KeepParams::all()] {
                let [current, second, first] = names("example.com", &raw, &keep);
                prop_assert_eq!(&current, &second);
                prop_assert_eq!(current, first);
            }
        }
    }
}
