//! The latest hashes that edges have published.

use std::collections::{BTreeSet, VecDeque};
use tidemark_model::cluster::quota::fair_tables::{FairTable, FairTables};
use tidemark_model::data::web::canonical::MAX_SITE_BYTES;
use tidemark_proto::v1;

/// Entries of all sites, of 40 bytes each. They fit into one reply.
const MAX_ENTRIES: usize = 100_000;
const MAX_SITES: usize = 10_000;

pub(super) struct HashLog {
    name: String,
    position: u64,
    by_site: FairTables<SiteLog>,
}

#[derive(Default)]
struct SiteLog(VecDeque<Entry>);

struct Entry {
    position: u64,
    edge: u64,
    item: Item,
}

enum Item {
    Announcement,
    Post(u64),
    Reader { hash: u64, time_ms: i64 },
}

impl FairTable for SiteLog {
    fn size(&self) -> usize {
        self.0.len()
    }

    fn make_room(&mut self) {
        self.0.drain(..self.0.len().div_ceil(8));
        self.0.shrink_to(2 * self.0.len());
    }
}

impl HashLog {
    pub(super) fn new(name: String) -> Self {
        Self { name, position: 0, by_site: FairTables::new(MAX_ENTRIES, SiteLog::default) }
    }

    pub(super) fn append(&mut self, request: v1::PublishRequest) {
        self.position += 1;
        // An edge sends at most `MAX_ENTRIES` hashes in a call, and announcements.
        let mut allowed = 2 * MAX_ENTRIES;
        for v1::SiteHashes { site, posts, readers, reader_times_ms } in request.sites {
            if allowed == 0 || site.len() > MAX_SITE_BYTES {
                continue;
            }
            if self.by_site.get(&site).is_none() && self.by_site.iter().len() >= MAX_SITES {
                // An announcement only makes other edges publish sooner, so it displaces no hashes.
                if posts.is_empty() && readers.is_empty() {
                    continue;
                }
                self.evict_quiet_sites();
            }
            let announcement = posts.is_empty().then_some(Item::Announcement);
            let readers = readers
                .into_iter()
                .zip(reader_times_ms)
                .map(|(hash, time_ms)| Item::Reader { hash, time_ms });
            let items = posts.into_iter().map(Item::Post).chain(readers).chain(announcement).take(allowed);
            let entries = items.map(|item| Entry { position: self.position, edge: request.edge, item });
            allowed -= self.by_site.update(&site, |log| {
                let before = log.0.len();
                log.0.extend(entries);
                log.0.len() - before
            });
        }
    }

    /// Edges poll all the time, so they have most likely read the hashes of the sites that have been quiet the longest.
    fn evict_quiet_sites(&mut self) {
        let mut by_age = Vec::new();
        for (site, log) in self.by_site.iter() {
            by_age.push((log.0.back().map(|entry| entry.position), site.to_owned()));
        }
        by_age.sort_unstable();
        for (_, site) in by_age.iter().take(MAX_SITES / 8) {
            self.by_site.remove(site);
        }
    }

    pub(super) fn read(&self, request: &v1::PollRequest) -> v1::PollReply {
        let is_same_log = request.log == self.name && request.position <= self.position;
        let after = if is_same_log { request.position } else { 0 };
        let mut sites = Vec::new();
        for site in BTreeSet::from_iter(&request.sites) {
            let Some(SiteLog(entries)) = self.by_site.get(site) else { continue };
            let first = entries.partition_point(|entry| entry.position <= after);
            let mut of_site = None;
            for entry in entries.range(first..).filter(|entry| entry.edge != request.edge) {
                let hashes = of_site.get_or_insert_with(|| v1::SiteHashes {
                    site: site.clone(),
                    ..v1::SiteHashes::default()
                });
                match entry.item {
                    Item::Announcement => {}
                    Item::Post(hash) => hashes.posts.push(hash),
                    Item::Reader { hash, time_ms } => {
                        hashes.readers.push(hash);
                        hashes.reader_times_ms.push(time_ms);
                    }
                }
            }
            sites.extend(of_site);
        }
        v1::PollReply { sites, log: self.name.clone(), position: self.position }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn publish(log: &mut HashLog, edge: u64, site: &str, posts: Vec<u64>) {
        let sites = vec![v1::SiteHashes { site: site.to_owned(), posts, ..v1::SiteHashes::default() }];
        log.append(v1::PublishRequest { edge, sites, ..v1::PublishRequest::default() });
    }

    fn poll(log: &HashLog, site: &str, name: &str, position: u64) -> Vec<u64> {
        let sites = vec![site.to_owned(); 2];
        let request = v1::PollRequest { edge: 1, sites, is_forwarded: false, log: name.to_owned(), position };
        log.read(&request).sites.into_iter().flat_map(|hashes| hashes.posts).collect()
    }

    #[test]
    fn an_edge_gets_the_new_hashes_of_other_edges_for_its_sites() {
        let mut log = HashLog::new("n1".to_owned());
        for (edge, site, post) in [(2, "a", 10), (1, "a", 11), (2, "b", 12), (3, "a", 13)] {
            publish(&mut log, edge, site, vec![post]);
        }
        assert_eq!(poll(&log, "a", "n1", 1), [13]);
        assert_eq!(poll(&log, "a", "n2", 4), [10, 13]);
    }

    #[test]
    fn a_flood_of_hashes_or_announcements_leaves_those_of_a_quiet_site() {
        let mut log = HashLog::new(String::new());
        for site in 0..MAX_SITES {
            publish(&mut log, 2, &site.to_string(), vec![7]);
        }
        publish(&mut log, 2, "0", vec![8; 2 * MAX_ENTRIES + 1]);
        publish(&mut log, 2, "announced", Vec::new());
        assert!(log.by_site.size() <= MAX_ENTRIES);
        assert_eq!(poll(&log, "1", "", 0), [7]);
    }

    #[test]
    fn a_site_beyond_the_limit_displaces_the_quietest_ones() {
        let mut log = HashLog::new(String::new());
        for site in (0..MAX_SITES).chain([0, MAX_SITES]) {
            publish(&mut log, 2, &site.to_string(), vec![7]);
        }
        assert!(log.by_site.iter().len() <= MAX_SITES);
        assert_eq!([0, 1, MAX_SITES].map(|site| poll(&log, &site.to_string(), "", 0).len()), [2, 0, 1]);
    }
}
