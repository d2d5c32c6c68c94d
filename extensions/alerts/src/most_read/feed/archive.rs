//! Stories that a feed has, or has had in the last days.
//!
//! A feed of ten posts loses a story long before its readers do.

use super::document::{Document, Story};
use super::has_passed;
use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use url::Url;
use xxhash_rust::xxh3::xxh3_64;

/// Time for which a story outlasts its entry: the longest time that a list can cover.
pub(super) const RETENTION: Duration = Duration::from_secs(7 * 86_400);
/// Room for about 15,000 usual stories, and for a full file of the longest ones.
const MAX_BYTES: usize = 4 << 20;
const OVERHEAD_BYTES: usize = 128;
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(300);

#[derive(Default)]
pub(super) struct Archive {
    by_key: HashMap<u64, ArchivedStory>,
    /// Keys of the stories in each file of the last refresh.
    listings: HashMap<Url, Listing>,
}

struct Listing {
    keys: Vec<u64>,
    is_sorted: bool,
}

pub(super) struct ArchivedStory {
    pub(super) story: Story,
    seen_at: EventTime,
    /// Position among the stories that were seen at that time.
    position: usize,
    /// Last request for the story's page, and its result.
    pub(super) checked_at: Option<EventTime>,
    pub(super) is_gone: bool,
}

impl Archive {
    /// Returns the stories of the last refresh, without those of older pages.
    pub(super) fn listed(&self) -> impl Iterator<Item = &Story> {
        let keys = self.listings.values().flat_map(|listing| &listing.keys);
        keys.filter_map(|key| self.by_key.get(key)).map(|archived| &archived.story)
    }

    pub(super) fn stories(&self) -> impl Iterator<Item = &Story> {
        self.by_key.values().filter(|archived| !archived.is_gone).map(|archived| &archived.story)
    }

    /// Returns true if even the last story of a file is new, so that others may have passed through it unseen.
    pub(super) fn has_gap_before(&self, document: &Document) -> bool {
        document.stories.last().is_some_and(|story| !self.by_key.contains_key(&key(story)))
    }

    /// Adds the result of a refresh, and removes the stories that it shows to be withdrawn.
    pub(super) fn update(&mut self, current: Vec<(Url, Document)>, older: Vec<Document>, now: EventTime) {
        let previous = std::mem::take(&mut self.listings);
        let mut stories = Vec::new();
        for (address, document) in current {
            let keys: Vec<_> = document.stories.iter().map(key).collect();
            if let Some(listing) = previous.get(&address) {
                self.remove_withdrawn(listing, &keys);
            }
            self.listings.insert(address, Listing { keys, is_sorted: document.is_sorted });
            stories.extend(document.stories);
        }
        stories.extend(older.into_iter().flat_map(|page| page.stories));
        // In reverse, so that the first entry of a link wins.
        for (position, story) in stories.into_iter().enumerate().rev() {
            self.by_key.insert(
                key(&story),
                ArchivedStory { story, seen_at: now, position, checked_at: None, is_gone: false },
            );
        }
        self.evict(now);
    }

    /// Removes the stories that have left a file before an older one.
    fn remove_withdrawn(&mut self, before: &Listing, keys: &[u64]) {
        let present: HashSet<u64> = keys.iter().copied().collect();
        let Some(last) = before.keys.iter().rposition(|key| present.contains(key)) else { return };
        // A file without dates that grows at its end may begin with the oldest story.
        let may_ascend = !before.is_sorted && keys.last().is_some_and(|key| !self.by_key.contains_key(key));
        let newer = before.keys[..last].iter().skip_while(|&key| may_ascend && !present.contains(key));
        for key in newer.filter(|&key| !present.contains(key)) {
            self.by_key.remove(key);
        }
    }

    fn evict(&mut self, now: EventTime) {
        let mut latest_first: Vec<_> = self.by_key.drain().collect();
        latest_first.sort_by_key(|(_, archived)| (Reverse(archived.seen_at), archived.position));
        let mut bytes = 0;
        for (key, archived) in latest_first {
            bytes += archived.story.link.len() + archived.story.headline.len() + OVERHEAD_BYTES;
            if bytes > MAX_BYTES || now.since(archived.seen_at) > RETENTION {
                break;
            }
            self.by_key.insert(key, archived);
        }
    }

    /// Returns the stories with these headlines that have left the feed, if a check of their pages is due. The longest wait is first.
    pub(super) fn due_for_check(
        &mut self,
        headlines: &HashSet<String>,
        now: EventTime,
    ) -> Vec<&mut ArchivedStory> {
        let listed: HashSet<_> = self.listings.values().flat_map(|listing| &listing.keys).collect();
        let mut due = Vec::new();
        for (key, archived) in &mut self.by_key {
            // A page can come back, as after a faulty deployment.
            let is_wanted = archived.is_gone || headlines.contains(&archived.story.headline);
            if is_wanted && !listed.contains(key) && has_passed(archived.checked_at, CHECK_INTERVAL, now) {
                due.push(archived);
            }
        }
        due.sort_by_key(|archived| archived.checked_at);
        due
    }
}

fn key(story: &Story) -> u64 {
    xxh3_64(story.link.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn update(archive: &mut Archive, document: Document, now: EventTime) {
        archive.update(vec![("https://a.example/feed".parse().unwrap(), document)], Vec::new(), now);
    }

    fn document(letters: &str) -> Document {
        let stories =
            letters.chars().map(|letter| Story { link: format!("/{letter}"), headline: letter.into() });
        Document { stories: stories.collect(), ..Document::default() }
    }

    #[test]
    fn a_displaced_story_stays_and_a_withdrawn_one_goes() {
        for (versions, is_sorted, expected) in [
            ("cba edc", false, "abcde"),
            ("abc cde", false, "abcde"),
            ("ba dc", true, "abcd"),
            ("ba ", true, "ab"),
            ("dcb dba", false, "abd"),
            ("cba ba", false, "ab"),
            ("cba dba", false, "abd"),
            ("dcb cba", true, "abc"),
            ("cba dcb cba", false, "abc"),
            ("cba ca cba", true, "abc"),
        ] {
            let mut archive = Archive::default();
            for letters in versions.split(' ') {
                update(&mut archive, Document { is_sorted, ..document(letters) }, EventTime::EPOCH);
            }
            let mut headlines: Vec<_> = archive.stories().map(|story| story.headline.as_str()).collect();
            headlines.sort_unstable();
            assert_eq!(headlines.concat(), expected, "{versions}");
        }
    }

    #[test]
    fn the_archive_is_bounded_in_time_and_size() {
        let mut archive = Archive::default();
        let end = EventTime::EPOCH.plus(RETENTION);
        for (letters, now, expected) in
            [("a", EventTime::EPOCH, 1), ("b", end, 2), ("b", end.plus(Duration::from_millis(1)), 1)]
        {
            update(&mut archive, document(letters), now);
            assert_eq!(archive.stories().count(), expected);
        }
        let mut large = document("cde");
        for story in &mut large.stories {
            story.headline = "x".repeat(MAX_BYTES / 2 - OVERHEAD_BYTES - story.link.len());
        }
        update(&mut archive, large, end.plus(CHECK_INTERVAL));
        let links: HashSet<_> = archive.stories().map(|story| story.link.as_str()).collect();
        assert_eq!(links, HashSet::from(["/c", "/d"]));
    }
}
