//! Sites of the committed events.
//!
//! A record with too many sites does not list them. The footers of its segments have the names.

use super::NodeHistory;
use super::follow::LOOK_EVERY;
use std::collections::BTreeSet;
use std::time::Duration;
use tidemark_history::catalog::part::{SiteHash, is_part};
use tidemark_history::catalog::{History, KnownSites};
use tidemark_history::reader::ReadError;
use tidemark_proto::v1;

/// Time for which a request reads footers. The list is incomplete if some are left.
const READ_WITHIN: Duration = Duration::from_millis(300);
/// Unreadable footers after which a search ends. During an outage it would try those of two years.
const MAX_FAILURES: usize = 64;

/// Sites of segments whose records do not list them.
#[derive(Debug, Default)]
pub(super) struct UnlistedSites {
    names: BTreeSet<String>,
    hashes: BTreeSet<SiteHash>,
    /// Paths of the segments that were read.
    paths: BTreeSet<String>,
    /// Newest replacement of the last search that has read everything.
    searched_replacement: u64,
}

impl UnlistedSites {
    /// Returns true if a part has no new site. Two years have too many parts to read them all.
    fn has_all(&self, table: &v1::Segment) -> bool {
        is_part(table) && table.site_hashes.iter().all(|&hash| self.hashes.contains(&SiteHash(hash)))
    }
}

/// Segment whose record lists no sites.
struct UnlistedSegment<'a> {
    segment: &'a v1::Segment,
    is_cold: bool,
}

fn unlisted_segments(history: &History, searched_replacement: u64) -> Vec<UnlistedSegment<'_>> {
    let mut segments = Vec::new();
    for day in history.all_days() {
        let is_new = day.replacement().is_some_and(|replacement| replacement.number > searched_replacement);
        if is_new && day.record().is_some_and(|record| record.sites().is_none()) {
            segments.extend(day.form().day_rows().iter().map(|segment| (segment, false)));
            segments.extend(day.form().cold_tables().iter().map(|segment| (segment, true)));
        }
        for commit in day.commits().filter(|commit| commit.message().sites.is_empty() && commit.rows() > 0) {
            segments.extend(commit.queried().map(|segment| (segment, false)));
        }
    }
    segments.into_iter().map(|(segment, is_cold)| UnlistedSegment { segment, is_cold }).collect()
}

impl NodeHistory {
    /// Returns the sites of all commits, as they are spelled there.
    pub(crate) async fn sites(&self) -> KnownSites {
        let committed = self.committed_after_hand_over().await;
        let mut sites = committed.history().map(|history| history.sites()).unwrap_or_default();
        if let Some(history) = committed.history().filter(|_| !sites.complete) {
            let has_all = tokio::time::timeout(READ_WITHIN, self.read_unlisted_sites(history)).await;
            sites.complete = has_all.unwrap_or(false);
        }
        let in_tables: BTreeSet<&str> =
            committed.tables().iter().flat_map(|(_, tables)| tables.sites()).collect();
        sites.named.extend(in_tables.into_iter().map(str::to_owned));
        sites.named.extend(self.unlisted_sites.lock().names.iter().cloned());
        sites.named.remove("");
        sites
    }

    /// Finds the sites that records do not list, until the node stops. The first time may take a minute.
    pub(crate) async fn find_unlisted_sites(&self) {
        while self.shutdown.run_until_cancelled(tokio::time::sleep(LOOK_EVERY)).await.is_some() {
            let committed = self.committed();
            if let Some(history) = committed.history() {
                self.read_unlisted_sites(history).await;
            }
        }
    }

    /// Reads the footers that were not read yet. Returns false if some cannot be read; the next call tries them again.
    async fn read_unlisted_sites(&self, history: &History) -> bool {
        let mut segments = unlisted_segments(history, self.unlisted_sites.lock().searched_replacement);
        segments.retain(|unlisted| !self.unlisted_sites.lock().has_all(unlisted.segment));
        let named: BTreeSet<&String> = segments.iter().map(|unlisted| &unlisted.segment.path).collect();
        self.unlisted_sites.lock().paths.retain(|path| named.contains(path));
        let mut failures = 0;
        for unlisted in &segments {
            let is_read = |sites: &UnlistedSites| {
                sites.paths.contains(&unlisted.segment.path) || sites.has_all(unlisted.segment)
            };
            if is_read(&self.unlisted_sites.lock()) {
                continue;
            }
            match self.sites_in(unlisted).await {
                Ok(names) => {
                    let mut sites = self.unlisted_sites.lock();
                    sites.hashes.extend(names.iter().map(|name| SiteHash::new(name)));
                    sites.names.extend(names);
                    sites.paths.insert(unlisted.segment.path.clone());
                }
                Err(error) => {
                    tracing::debug!(%error, "cannot read the sites of a segment");
                    failures += 1;
                    if failures == MAX_FAILURES {
                        break;
                    }
                }
            }
        }
        if failures == 0 && history.damaged().is_empty() {
            self.unlisted_sites.lock().searched_replacement = history.next_replacement() - 1;
        }
        failures == 0
    }

    async fn sites_in(&self, unlisted: &UnlistedSegment<'_>) -> Result<Vec<String>, ReadError> {
        if !unlisted.is_cold {
            return self.reader.sites(unlisted.segment).await;
        }
        Ok(self.reader.cold_footer(unlisted.segment).await?.sites().map(str::to_owned).collect())
    }
}
