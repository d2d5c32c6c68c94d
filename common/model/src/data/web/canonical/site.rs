//! Names of sites.
//!
//! The *name* of a site has no `www.`, and its international letters are in Unicode. Events count under the name. Stored blocks and tables
//! can have any *spelling*, and keep it, because their shards follow from it. So whatever selects stored events by site compares names.

use super::site_list::{is_site_list, listed_sites};
use std::borrow::Cow;
use std::collections::BTreeSet;
use tidemark_proto::v1::Reason;
use url::quirks::{domain_to_ascii, domain_to_unicode};

/// Longest site, in bytes.
pub const MAX_SITE_BYTES: usize = 253;

const WWW: &str = "www.";

/// Returns the name of a site: `WWW.Example.com` is `example.com`, and `xn--bcher-kva.example` is `bücher.example`.
///
/// # Errors
/// `missing_site` if it is empty, `bad_site` if it is not a host name.
pub fn site(raw: &str) -> Result<Cow<'_, str>, Reason> {
    Ok(match site_spelling(raw)? {
        Cow::Borrowed(spelling) => site_name(spelling),
        Cow::Owned(spelling) => Cow::Owned(site_name(&spelling).into_owned()),
    })
}

/// Returns a site as it is spelled: in lower case, without spaces around it. Links and the hashes of visitors need the spelling.
///
/// # Errors
/// Same as [`site`].
pub fn site_spelling(raw: &str) -> Result<Cow<'_, str>, Reason> {
    let raw = raw.trim_matches([' ', '\t', '\u{a0}']);
    if raw.is_empty() {
        return Err(Reason::MissingSite);
    }
    let bad = |c: char| c.is_control() || c.is_whitespace() || matches!(c, '/' | '*' | '?' | '#' | '@');
    if raw.len() > MAX_SITE_BYTES || raw.contains(bad) {
        return Err(Reason::BadSite);
    }
    Ok(if raw.bytes().any(|byte| byte.is_ascii_uppercase()) {
        Cow::Owned(raw.to_ascii_lowercase())
    } else {
        Cow::Borrowed(raw)
    })
}

/// Returns the name for a [spelling](site_spelling). Any other text stays as it is.
pub fn site_name(spelling: &str) -> Cow<'_, str> {
    let bare = without_www(spelling);
    if !is_international(bare) || bare.len() > MAX_SITE_BYTES {
        return Cow::Borrowed(bare);
    }
    let unicode = domain_to_unicode(bare);
    let is_name = !unicode.is_ascii()
        && !unicode.starts_with(WWW)
        && site_spelling(&unicode).is_ok_and(|valid| valid == unicode);
    if is_name { Cow::Owned(unicode) } else { Cow::Borrowed(bare) }
}

/// Returns true if two spellings have the same name.
pub fn is_same_site(one: &str, other: &str) -> bool {
    one == other || site_name(one) == site_name(other)
}

/// Returns the usual spellings of a site, its name first. Only an international name has further ones, such as `bÜcher.example`.
pub fn site_spellings(site: &str) -> Vec<String> {
    let name = site_name(site);
    let mut spellings = vec![name.to_string(), format!("{WWW}{name}")];
    if !name.is_ascii() {
        let ascii = domain_to_ascii(&name);
        spellings.extend([format!("{WWW}{ascii}"), ascii]);
    }
    spellings.retain(|spelling| site_name(spelling) == name);
    spellings
}

/// Looks up the spellings of a site or a [list](super::site_list) in a table. `stored` lists the sites of the table, and is called only for an
/// international name.
pub fn find_spellings<'a, I, T>(
    sites: &str,
    stored: impl FnOnce() -> I,
    mut find: impl FnMut(&str) -> Option<T>,
) -> Vec<T>
where
    I: Iterator<Item = &'a str>,
{
    if is_international(sites) {
        let names: BTreeSet<Cow<'_, str>> = listed_sites(sites).map(site_name).collect();
        return stored().filter(|spelling| names.contains(&site_name(spelling))).filter_map(find).collect();
    }
    // A query looks its sites up in each bucket of each shard, so all of them share one buffer.
    let mut with_www = WWW.to_owned();
    let mut found = Vec::new();
    for name in listed_sites(sites).map(without_www) {
        found.extend(find(name));
        with_www.truncate(WWW.len());
        with_www.push_str(name);
        found.extend(find(&with_www).filter(|_| without_www(&with_www) == name));
    }
    found
}

/// Returns true if `stored` has some spelling of a site, or of any site of a list.
pub fn has_site(stored: &[String], sites: &str) -> bool {
    let names = || stored.iter().map(String::as_str);
    !find_spellings(sites, names, |spelling| names().position(|name| name == spelling)).is_empty()
}

fn without_www(spelling: &str) -> &str {
    // `www.com` is a domain of its own. `www.www.a.com` stays too, so that a name is its own name.
    let bare = spelling.strip_prefix(WWW).filter(|bare| bare.contains('.') && !bare.starts_with(WWW));
    bare.filter(|bare| !is_site_list(bare)).unwrap_or(spelling)
}

pub(super) fn is_international(site: &str) -> bool {
    // On short texts, `contains` calls a function for each position.
    !site.is_ascii() || site.as_bytes().windows(4).any(|part| matches!(part, b"xn--"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_list_is_looked_up_in_the_usual_spellings_of_its_sites() {
        let list = "www.a.example b.example localhost www.com www.www.c.example";
        let found = find_spellings(list, std::iter::empty, |spelling| Some(spelling.to_owned()));
        assert_eq!(found, Vec::from_iter(listed_sites(list).flat_map(site_spellings)));
    }

    #[test]
    fn all_spellings_of_a_site_have_one_name() {
        for (name, texts) in [
            ("a.example", &["a.example", " WWW.A.example", "www.a.example"][..]),
            ("bücher.example", &["www.bücher.example", "www.XN--bcher-kva.example", "BÜCHER.example"]),
            ("www.com", &["www.com"]),
            ("www.www.a.example", &["www.www.a.example"]),
            ("xn--.example", &["www.xn--.example"]),
            ("bücher.example:8080", &["www.bücher.example:8080"]),
        ] {
            for text in texts {
                assert_eq!(site(text).as_deref(), Ok(name), "{text}");
            }
        }
    }

    #[test]
    fn every_stored_spelling_is_found() {
        let stored = ["bÜcher.example", "www.a.example", "www.xn--bcher-kva.example"].map(str::to_owned);
        let found = find_spellings(
            "bücher.example",
            || stored.iter().map(String::as_str),
            |found| Some(found.to_owned()),
        );
        assert_eq!(found, ["bÜcher.example", "www.xn--bcher-kva.example"]);
        assert!(has_site(&stored, "a.example") && !has_site(&stored, "b.a.example"));
        assert_eq!(site_spellings("www.a.example"), ["a.example", "www.a.example"]);
        assert_eq!(site_spellings("localhost"), ["localhost"]);
        assert_eq!(site_spellings("xn--bcher-kva.example").len(), 4);
    }

    proptest! {
        #[test]
        fn a_name_is_its_own_name_and_finds_its_spellings(
            text in "(www\\.|ｗｗｗ\\.|xn--|xn--bcher-kva|[aA.。ßüÜ\u{308}\u{ad}:1-]|%41){1,8}",
        ) {
            let spelling = site_spelling(&text).unwrap().into_owned();
            let name = site(&text).unwrap().into_owned();
            prop_assert_eq!(site(&name).map(Cow::into_owned), Ok(name.clone()));
            prop_assert!(has_site(&[spelling], &name));
        }
    }
}
