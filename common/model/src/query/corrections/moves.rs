//! The addresses of a site's moved pages and hosts.

use super::folders::{Folders, STAR};
use super::renames::{HashMap, Renames};
use crate::query::Predicate;
use crate::query::partial::counted_hash;
use std::borrow::Cow;
use std::sync::OnceLock;
use tidemark_proto::v1;

/// Moves of one site. Those of hosts apply first, then those of folders, then those of pages.
#[derive(Debug, Default)]
pub struct Moves {
    hosts: Renames,
    folders: Folders,
    pages: Renames,
    current_hashes: OnceLock<HashMap<u64, u64>>,
}

/// Returns true if a move is for all pages that begin alike.
pub fn moves_folder(moved: &v1::MovedAddress) -> bool {
    !moved.is_host && moved.from.ends_with(STAR) && moved.to.ends_with(STAR)
}

/// Divides a stored URL before its path; `None` for a text like `(other)`.
fn split_host(url: &str) -> Option<(&str, &str)> {
    if url.starts_with('/') {
        return Some(("", url));
    }
    let host = url.find("://")? + "://".len();
    Some(url.split_at(host + url[host..].find('/')?))
}

impl Moves {
    pub(crate) fn new(all: &[&v1::MovedAddress]) -> Self {
        let mut moves = Self::default();
        for host in all.iter().filter(|moved| moved.is_host) {
            moves.hosts.add(&host.from, &host.to);
        }
        for folder in all.iter().filter(|moved| moves_folder(moved)) {
            let [from, to] = [&folder.from, &folder.to].map(|url| moves.on_current_host(url));
            moves.folders.add(from.trim_end_matches(STAR), to.trim_end_matches(STAR));
        }
        for page in all.iter().filter(|moved| !moved.is_host && !moves_folder(moved)) {
            let [from, to] = [&page.from, &page.to].map(|url| moves.in_current_folder(url));
            moves.pages.add(&from, &to);
        }
        moves
    }

    /// Returns true if a whole host or folder has moved. Then no list can name all moved pages.
    pub fn has_unlisted_pages(&self) -> bool {
        !self.hosts.is_empty() || !self.folders.is_empty()
    }

    fn on_current_host<'a>(&self, url: &'a str) -> Cow<'a, str> {
        let moved = split_host(url).and_then(|(host, path)| {
            Some(format!("{}{path}", self.hosts.current(host).filter(|&current| current != host)?))
        });
        moved.map_or(Cow::Borrowed(url), Cow::Owned)
    }

    fn in_current_folder<'a>(&self, url: &'a str) -> Cow<'a, str> {
        let url = self.on_current_host(url);
        self.folders.current(&url).map_or(url, Cow::Owned)
    }

    /// Returns the address under which a page counts.
    pub fn current<'a>(&'a self, url: &'a str) -> Cow<'a, str> {
        let url = self.in_current_folder(url);
        self.pages.current(&url).map_or(url, Cow::Borrowed)
    }

    /// Returns the target of an earlier move of this page, or of this folder with its `*`.
    pub(crate) fn page_target(&self, url: &str) -> Option<String> {
        if let Some(beginning) = url.strip_suffix(STAR) {
            return Some(format!("{}{STAR}", self.folders.renamed(&self.on_current_host(beginning))?));
        }
        let url = self.in_current_folder(url);
        self.pages.current(&url).filter(|&current| current != url).map(str::to_owned)
    }

    /// Returns the target of an earlier move of this origin. It is empty for the site's own host.
    pub(crate) fn host_target(&self, origin: &str) -> Option<&str> {
        self.hosts.current(origin).filter(|&current| current != origin)
    }

    /// Returns true if the page of this address may have others.
    pub fn joins(&self, url: &str) -> bool {
        self.pages.current(url).is_some()
            || self.folders.contains(url)
            || split_host(url).is_some_and(|(host, _)| self.hosts.current(host).is_some())
    }

    /// Returns true if pages have moved one by one to this current address.
    pub(super) fn has_earlier_pages(&self, current: &str) -> bool {
        !self.pages.earlier(current).is_empty()
    }

    /// Returns the addresses of a page on current hosts, by its current one.
    fn paths(&self, current: &str) -> Vec<String> {
        let pages = self.pages.earlier(current).iter().map(String::as_str).chain([current]);
        pages.flat_map(|page| self.folders.earlier(page).into_iter().chain([page.to_owned()])).collect()
    }

    /// Returns all addresses of a page, each once.
    pub fn addresses(&self, url: &str) -> Vec<String> {
        let mut addresses = Vec::new();
        for page in self.paths(&self.current(url)) {
            addresses.push(page.clone());
            if let Some((host, path)) = split_host(&page) {
                addresses.extend(self.hosts.earlier(host).iter().map(|earlier| format!("{earlier}{path}")));
            }
        }
        addresses
    }

    /// Returns the number of the [addresses](Self::addresses) of a page, by its current one.
    pub(crate) fn count_addresses(&self, current: &str) -> usize {
        let paths = self.paths(current);
        paths
            .iter()
            .map(|page| 1 + split_host(page).map_or(0, |(host, _)| self.hosts.earlier(host).len()))
            .sum()
    }

    /// Returns true if a pattern can hold for one address of a page, and not for another.
    pub(crate) fn may_divide_a_page(&self, site: &str, pattern: &Predicate) -> bool {
        let divides_folders = match pattern {
            Predicate::Prefix(prefix) | Predicate::NotPrefix(prefix) if prefix.starts_with('/') => {
                self.folders.touches(prefix)
            }
            _ => !self.folders.is_empty(),
        };
        let mut pages = self.pages.pairs();
        divides_folders
            || !self.hosts.is_empty()
            || pages.any(|(from, to)| pattern.passes_on(site, from) != pattern.passes_on(site, to))
    }

    /// Returns an upper bound on the addresses of one page.
    pub(crate) fn most_addresses(&self) -> u64 {
        self.pages.largest_set() * self.folders.most_addresses() * self.hosts.largest_set()
    }

    /// Maps the [`counted_hash`] of each earlier address to that of the current one. It knows nothing of hosts and folders.
    pub(crate) fn current_hashes(&self, site: &str) -> &HashMap<u64, u64> {
        self.current_hashes.get_or_init(|| {
            self.pages.pairs().map(|(from, to)| (counted_hash(site, from), counted_hash(site, to))).collect()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn moves(list: &[(&str, &str)]) -> Moves {
        let all = Vec::from_iter(list.iter().map(|&(from, to)| v1::MovedAddress {
            site: "a.example".to_owned(),
            from: from.to_owned(),
            to: to.to_owned(),
            is_host: to.is_empty(),
        }));
        Moves::new(&Vec::from_iter(&all))
    }

    fn divides(moves: &Moves, prefix: &str) -> bool {
        moves.may_divide_a_page("a.example", &Predicate::Prefix(prefix.to_owned()))
    }

    #[test]
    fn a_chain_ends_at_its_last_address_and_a_circle_changes_nothing() {
        let moves = moves(&[("/a", "/b"), ("/b", "/c"), ("/c", "/a")]);
        for url in ["/a", "/b", "/c"] {
            assert_eq!(moves.current(url), "/c");
            assert_eq!(moves.addresses(url), ["/a", "/b", "/c"]);
        }
        assert!(!moves.joins("/d"));
        assert!(divides(&moves, "/a") && !divides(&moves, "/d"));
    }

    #[test]
    fn a_page_moves_on_all_hosts_that_have_become_one() {
        let moves = moves(&[("https://old.example/a", "/b"), ("https://old.example", "")]);
        assert_eq!(moves.current("https://old.example/x?from=https://y/"), "/x?from=https://y/");
        assert_eq!(moves.addresses("/a"), ["/a", "https://old.example/a", "/b", "https://old.example/b"]);
        assert_eq!((moves.most_addresses(), moves.count_addresses("/b")), (4, 4));
        for other in ["", "(other)", "https://old.example.org/a"] {
            assert_eq!(moves.addresses(other), [other]);
        }
    }

    #[test]
    fn a_star_moves_the_pages_of_a_folder_and_no_others() {
        let moves = moves(&[("/blog/*", "/news/*"), ("/news/old/*", "/archive/*"), ("/blog/a", "/b")]);
        for (url, current) in [
            ("/blog/x?p=1", "/news/x?p=1"),
            ("/blog/old/x", "/archive/x"),
            ("/news/a", "/b"),
            ("/blogger", "/blogger"),
        ] {
            assert_eq!(moves.current(url), current);
        }
        assert_eq!(moves.addresses("/blog/old/x"), ["/news/old/x", "/blog/old/x", "/archive/x"]);
        assert_eq!(moves.addresses("/b"), ["/blog/a", "/news/a", "/b"]);
        assert_eq!(["/spam", "/blog/x", "/ne"].map(|prefix| divides(&moves, prefix)), [false, true, true]);
    }

    #[test]
    fn any_moves_divide_the_addresses_into_pages() {
        let names = ["/*", "/a/*", "/b/*", "/a/b/*", "/a/a/*", "/a/x", "/b/x"];
        let pairs = Vec::from_iter(names.iter().flat_map(|&from| names.map(|to| (from, to))));
        let urls = ["/x", "/a/x", "/b/x", "/a/a/x", "/a/b/x", "/b/a/x", "/a/a/a/x", "/a/b/a/b/x"];
        for list in pairs.iter().flat_map(|&first| pairs.iter().map(move |&second| [first, second])) {
            let moves = moves(&list);
            for url in urls {
                let current = moves.current(url);
                let mut addresses = moves.addresses(url);
                assert!(addresses.iter().any(|other| other == url), "{list:?} {url}");
                assert!(addresses.iter().all(|other| moves.current(other) == current), "{list:?} {url}");
                assert!(addresses.len() == 1 || moves.joins(url), "{list:?} {url}");
                addresses.sort_unstable();
                addresses.dedup();
                assert_eq!(addresses.len(), moves.count_addresses(&current), "{list:?} {url}");
                assert!(addresses.len() as u64 <= moves.most_addresses(), "{list:?} {url}");
            }
        }
    }
}
