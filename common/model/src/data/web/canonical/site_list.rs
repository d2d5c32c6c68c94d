//! Lists of sites, as queries and links name them: `a.example b.example`.
//!
//! A space stands between the names, because it is never a part of one. So one site is the shortest list, and equal sets have equal texts.

use super::site::{is_same_site, site};
use crate::data::excerpt::quoted;
use std::collections::BTreeSet;

/// Most sites of a list.
pub const MAX_LISTED_SITES: usize = 1_000;

/// Returns the list of these sites: their names in ascending order, each once. A comma may follow each name but the last.
///
/// # Errors
/// The problem and its remedy, as the end of a sentence about the field.
pub fn site_list(typed: &str) -> Result<String, String> {
    let mut names = BTreeSet::new();
    let mut words = typed.split([' ', '\t', '\u{a0}']).filter(|word| !word.is_empty()).peekable();
    while let Some(word) = words.next() {
        let word = word.strip_suffix(',').filter(|_| words.peek().is_some()).unwrap_or(word);
        names.insert(site(word).map_err(|_| format!("{} is not a site: give a host name", quoted(word)))?);
        if names.len() > MAX_LISTED_SITES {
            return Err(format!("has too many sites: give at most {MAX_LISTED_SITES}"));
        }
    }
    if names.is_empty() {
        return Err("is missing: give a site".to_owned());
    }
    Ok(join_sites(&names))
}

/// Returns the list of these names.
pub fn join_sites(names: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let names = Vec::from_iter(names);
    Vec::from_iter(BTreeSet::from_iter(names.iter().map(AsRef::as_ref))).join(" ")
}

/// Returns the sites of a list.
pub fn listed_sites(list: &str) -> impl Iterator<Item = &str> + Clone {
    list.split(' ')
}

/// Returns true if a list has more than one site.
pub fn is_site_list(list: &str) -> bool {
    list.contains(' ')
}

/// Returns true if a list has a site, in any spelling.
pub fn lists_site(list: &str, spelling: &str) -> bool {
    listed_sites(list).any(|listed| is_same_site(listed, spelling))
}

/// Returns the site whose quotas and shares a list uses. If each list had its own, a caller could multiply them.
pub fn first_site(list: &str) -> &str {
    list.split_once(' ').map_or(list, |(first, _)| first)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::web::canonical::{find_spellings, site_name};

    #[test]
    fn equal_sets_of_sites_have_equal_lists() {
        for typed in ["a.example b.example", " B.example,  www.a.example", "b.example\ta.example b.example"] {
            assert_eq!(site_list(typed).as_deref(), Ok("a.example b.example"), "{typed}");
        }
        assert_eq!(site_list("a.example,b.example").as_deref(), Ok("a.example,b.example"), "one stored name");
        assert!(site_list("a.example *").unwrap_err().contains("is not a site"));
        assert!(site_list(" ").unwrap_err().contains("is missing"));
    }

    #[test]
    fn one_site_past_the_limit_is_refused() {
        let typed = |count: usize| join_sites((0..count).map(|at| format!("{at}.example")));
        assert!(site_list(&typed(MAX_LISTED_SITES)).is_ok());
        assert!(site_list(&typed(MAX_LISTED_SITES + 1)).unwrap_err().contains("at most 1000"));
    }

    #[test]
    fn a_list_selects_all_spellings_of_its_sites() {
        let stored = ["a.example", "c.example", "www.a.example", "xn--bcher-kva.example"];
        let found =
            find_spellings("a.example bücher.example", || stored.into_iter(), |found| Some(found.to_owned()));
        assert_eq!(found, ["a.example", "www.a.example", "xn--bcher-kva.example"]);
        assert_eq!(site_name("www.com zeitung.example"), "www.com zeitung.example");
    }
}
