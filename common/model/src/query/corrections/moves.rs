//! The addresses of a site's moved pages and hosts.

use crate::query::partial::counted_hash;
use std::borrow::Cow;
use std::sync::OnceLock;
use tidemark_proto::v1;

/// Owners choose the keys, so the hasher needs no random seed.
type HashMap<K, V> = std::collections::HashMap<K, V, foldhash::fast::FixedState>;

/// Moves of one site. Those of hosts apply first.
#[derive(Debug, Default)]
pub struct Moves {
    hosts: Renames,
    pages: Renames,
    current_hashes: OnceLock<HashMap<u64, u64>>,
}

/// Disjoint sets of names, each with one current name. A chain of moves becomes one set, and a move within a set changes nothing.
#[derive(Debug, Default)]
struct Renames {
    current: HashMap<String, String>,
    /// By the current name.
    earlier: HashMap<String, Vec<String>>,
}

impl Renames {
    fn add(&mut self, from: &str, to: &str) {
        let [from, to] =
            [from, to].map(|name| self.current.get(name).map_or(name, String::as_str).to_owned());
        if from == to {
            return;
        }
        let mut names = self.earlier.remove(&from).unwrap_or_default();
        names.push(from);
        for name in &names {
            self.current.insert(name.clone(), to.clone());
        }
        self.earlier.entry(to).or_default().extend(names);
    }

    fn contains(&self, name: &str) -> bool {
        self.current.contains_key(name) || self.earlier.contains_key(name)
    }

    fn earlier(&self, current: &str) -> &[String] {
        self.earlier.get(current).map_or(&[], Vec::as_slice)
    }

    fn largest_set(&self) -> u64 {
        1 + self.earlier.values().map(Vec::len).max().unwrap_or(0) as u64
    }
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
        for page in all.iter().filter(|moved| !moved.is_host) {
            let [from, to] = [&page.from, &page.to].map(|url| moves.on_current_host(url));
            moves.pages.add(&from, &to);
        }
        moves
    }

    /// Returns true if a whole host has moved. Then no list can name all moved pages.
    pub fn has_hosts(&self) -> bool {
        !self.hosts.current.is_empty()
    }

    fn on_current_host<'a>(&self, url: &'a str) -> Cow<'a, str> {
        let moved =
            split_host(url).and_then(|(host, path)| Some(format!("{}{path}", self.hosts.current.get(host)?)));
        moved.map_or(Cow::Borrowed(url), Cow::Owned)
    }

    /// Returns the address under which a page counts.
    pub fn current<'a>(&'a self, url: &'a str) -> Cow<'a, str> {
        let url = self.on_current_host(url);
        self.pages.current.get(&*url).map_or(url, |current| Cow::Borrowed(current))
    }

    /// Returns true if the page of this address has others.
    pub fn joins(&self, url: &str) -> bool {
        self.pages.contains(url) || split_host(url).is_some_and(|(host, _)| self.hosts.contains(host))
    }

    /// Returns all addresses of a page, each once.
    pub fn addresses(&self, url: &str) -> Vec<String> {
        let current = self.current(url).into_owned();
        let mut addresses = Vec::new();
        for page in self.pages.earlier(&current).iter().chain([&current]) {
            addresses.push(page.clone());
            if let Some((host, path)) = split_host(page) {
                addresses.extend(self.hosts.earlier(host).iter().map(|earlier| format!("{earlier}{path}")));
            }
        }
        addresses
    }

    /// Returns the number of the [addresses](Self::addresses) of a page, by its current one.
    pub(crate) fn count_addresses(&self, current: &str) -> usize {
        let pages = self.pages.earlier(current).iter().map(String::as_str).chain([current]);
        pages.map(|page| 1 + split_host(page).map_or(0, |(host, _)| self.hosts.earlier(host).len())).sum()
    }

    /// Returns true if a test can hold for one address of a page, and not for another.
    pub(crate) fn may_divide_a_page(&self, passes: impl Fn(&str) -> bool) -> bool {
        self.has_hosts() || self.pages.current.iter().any(|(from, to)| passes(from) != passes(to))
    }

    /// Returns an upper bound on the addresses of one page.
    pub(crate) fn most_addresses(&self) -> u64 {
        self.pages.largest_set() * self.hosts.largest_set()
    }

    /// Maps the [`counted_hash`] of each earlier address to that of the current one. It knows nothing of hosts.
    pub(crate) fn current_hashes(&self, site: &str) -> &HashMap<u64, u64> {
        self.current_hashes.get_or_init(|| {
            self.pages
                .current
                .iter()
                .map(|(from, to)| (counted_hash(site, from), counted_hash(site, to)))
                .collect()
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

    #[test]
    fn a_chain_ends_at_its_last_address_and_a_circle_changes_nothing() {
        let moves = moves(&[("/a", "/b"), ("/b", "/c"), ("/c", "/a")]);
        for url in ["/a", "/b", "/c"] {
            assert_eq!(moves.current(url), "/c");
            assert_eq!(moves.addresses(url), ["/a", "/b", "/c"]);
        }
        assert!(!moves.joins("/d"));
        assert!(moves.may_divide_a_page(|url| url == "/a") && !moves.may_divide_a_page(|url| url == "/d"));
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
}
