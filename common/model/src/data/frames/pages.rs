//! URLs of all sites of a frame.
//!
//! Ids count within a site, so an array by URL has no entries of other sites.

use crate::data::frames::dictionary::id_index::IdIndex;
use crate::data::frames::measure::{extend, make_room, push_text};
use std::hint::black_box;

/// Set of pages: pairs of a site and a URL.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pages {
    /// All URLs, end to end.
    text: String,
    pages: Vec<Page>,
    index: IdIndex,
    sites: Vec<SitePages>,
}

#[derive(Clone, Copy, Debug)]
struct Page {
    hash: u64,
    /// End of the URL in `text`.
    end: u64,
    site: u32,
    /// Id of the URL within the site.
    url: u32,
}

#[derive(Clone, Debug, Default)]
struct SitePages {
    /// By URL: position in `pages`.
    pages: Vec<u32>,
    /// Some URL contains `#`, so it may be salted.
    has_salts: bool,
}

impl Pages {
    /// Makes an empty set with room for the pages of all these.
    pub(crate) fn with_room_for<'a>(sets: impl Iterator<Item = &'a Self> + Clone) -> Self {
        Self::with_capacity(sets.clone().map(Self::len).sum(), sets.map(|set| set.text.len()).sum())
    }

    pub(crate) fn with_capacity(count: usize, bytes: usize) -> Self {
        Self {
            text: String::with_capacity(bytes),
            pages: Vec::with_capacity(count),
            index: IdIndex::with_capacity(count),
            sites: Vec::new(),
        }
    }

    /// Returns the site and URL of a page. `is_site` compares the site.
    pub(crate) fn find(&self, url: &str, hash: u64, is_site: impl Fn(u32) -> bool) -> Option<(u32, u32)> {
        let is_same = |at: u32| {
            let page = &self.pages[at as usize];
            page.hash == hash && self.text(at) == url && is_site(page.site)
        };
        self.index.find(hash, is_same).map(|at| (self.pages[at as usize].site, self.pages[at as usize].url))
    }

    /// Adds a page, which must be new. Returns the id of its URL.
    pub(crate) fn add(&mut self, site: u32, url: &str, hash: u64) -> u32 {
        let Self { text, pages, index, sites } = self;
        let at = pages.len() as u32;
        index.insert(at, hash, |at| pages[at as usize].hash);
        push_text(text, url);
        if sites.len() <= site as usize {
            sites.resize(site as usize + 1, SitePages::default());
        }
        let of_site = &mut sites[site as usize];
        let id = of_site.pages.len() as u32;
        extend(&mut of_site.pages, &[at]);
        of_site.has_salts |= url.as_bytes().contains(&b'#');
        make_room(pages, 1);
        pages.push(Page { hash, end: text.len() as u64, site, url: id });
        id
    }

    /// Returns the id of a URL, which is added if it is new.
    pub(crate) fn intern(&mut self, site: u32, url: &str, hash: u64) -> u32 {
        match self.find(url, hash, |other| other == site) {
            Some((_, url)) => url,
            None => self.add(site, url, hash),
        }
    }

    pub(crate) fn of_site(&self, site: u32) -> SiteUrls<'_> {
        static NONE: SitePages = SitePages { pages: Vec::new(), has_salts: false };
        SiteUrls { all: self, site, of_site: self.sites.get(site as usize).unwrap_or(&NONE) }
    }

    pub(crate) fn len(&self) -> usize {
        self.pages.len()
    }

    /// Loads the data for lookups of these hashes into the CPU caches, as [`prefetch`](crate::data::frames::dictionary::prefetch) does.
    pub(crate) fn prefetch(&self, hashes: impl Iterator<Item = u64> + Clone, candidates: &mut Vec<u32>) {
        black_box(hashes.clone().fold(0, |sum, hash| sum ^ self.index.touch(hash)));
        candidates.clear();
        candidates.extend(hashes.map(|hash| self.index.candidate(hash)));
        black_box(candidates.iter().fold(0, |sum, &at| {
            let end = self.pages.get(at as usize).map_or(0, |page| page.end as usize);
            sum ^ self.text.as_bytes().get(end.saturating_sub(1)).copied().unwrap_or(0)
        }));
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let sites: usize = self.sites.iter().map(|site| site.pages.capacity() * size_of::<u32>()).sum();
        self.text.capacity()
            + self.pages.capacity() * size_of::<Page>()
            + self.index.heap_bytes()
            + self.sites.capacity() * size_of::<SitePages>()
            + sites
    }

    fn text(&self, at: u32) -> &str {
        let at = at as usize;
        let start = if at == 0 { 0 } else { self.pages[at - 1].end as usize };
        &self.text[start..self.pages[at].end as usize]
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct SiteUrls<'a> {
    all: &'a Pages,
    site: u32,
    of_site: &'a SitePages,
}

impl<'a> SiteUrls<'a> {
    pub(crate) fn len(self) -> usize {
        self.of_site.pages.len()
    }

    pub(crate) fn get(self, url: u32) -> &'a str {
        self.all.text(self.of_site.pages[url as usize])
    }

    /// Returns the hash of the page with this URL.
    pub(crate) fn hash_of(self, url: u32) -> u64 {
        self.all.pages[self.of_site.pages[url as usize] as usize].hash
    }

    /// Returns the id of a URL, whose page has this hash.
    pub(crate) fn find(self, url: &str, hash: u64) -> Option<u32> {
        self.all.find(url, hash, |site| site == self.site).map(|(_, url)| url)
    }

    /// Returns the URLs in the order of their ids.
    pub(crate) fn iter(self) -> impl Iterator<Item = &'a str> {
        self.of_site.pages.iter().map(move |&at| self.all.text(at))
    }

    /// Returns whether some page may be [salted](crate::data::blocks::hot_keys).
    pub(crate) fn may_have_salts(self) -> bool {
        self.of_site.has_salts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_count_within_a_site() {
        let mut pages = Pages::default();
        assert_eq!(
            [(0, "/a", 7), (1, "/a", 8), (0, "/b", 9), (0, "/a", 7)]
                .map(|(site, url, hash)| pages.intern(site, url, hash)),
            [0, 0, 1, 0]
        );
        let urls = pages.of_site(0);
        assert_eq!(
            (urls.iter().collect::<Vec<_>>(), urls.hash_of(1), urls.find("/b", 9)),
            (vec!["/a", "/b"], 9, Some(1))
        );
        assert_eq!((pages.of_site(1).len(), pages.of_site(2).len(), pages.len()), (1, 0, 3));
    }

    #[test]
    fn pages_that_share_a_hash_are_separate() {
        let mut pages = Pages::default();
        assert_eq!((pages.intern(0, "/a", 7), pages.intern(1, "/a", 7), pages.intern(0, "/b", 7)), (0, 0, 1));
        assert_eq!((pages.of_site(1).find("/a", 7), pages.of_site(1).find("/b", 7)), (Some(0), None));
    }
}
