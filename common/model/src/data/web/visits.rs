//! Visits: which events of a visitor belong together.
//!
//! A visit is a series of events of one visitor without a pause of more than [`PAUSE`], and without a new campaign. It starts with a view.
//! Its events are stored in the shards of their URLs, and never change. So no node sees a whole visit, and every number about visits has to
//! be a sum over single events. The edge, or the import of a log, prepares these sums before it sends an event:
//!
//! 1. It finds the visit so far: in its memory of the visitor's latest pages (`reader`), or in the state that the device sends (`carried`).
//! 2. If the event opens a page, that page continues the visit or starts a new one (`visit`).
//! 3. The event gets values for its place in the visit, and the visit's source, first page and last story as dimensions.
//! 4. A view that continues a visit also makes a [mark](is_mark): an event without a visitor, at the URL of the previous view.
//!
//! For example, a reader opens `/a`, then `/b`, and leaves:
//!
//! ```text
//! view             /a   visit_start=1  visit_view=1
//! view             /b                  visit_view=1
//! visit_continued  /a   the mark, sent with the view of /b
//! ```
//!
//! Exits are views minus marks: none on `/a`, and one on `/b`. Bounces are starts minus the marks of first views: none. So no number waits
//! for the end of a visit.
//!
//! Each event has the visit's last story, so conversions by story are plain sums, too. The coordinator takes the authors, section and tags from the
//! views of that story, because they would need further dimensions on every event.
//!
//! Invariants:
//! * Memory is limited by bytes. The visits whose last events are oldest are forgotten first, and then start again.
//! * A mark has the URL and the dimensions of the previous view, and nothing of the next one but its time. If another process has placed the
//!   previous view, its dimensions are those that all views of the visitor share.

mod carried;
mod details;
mod late_pages;
mod mark;
mod pack;
mod packed_reader;
mod page;
mod reader;
mod returns;
mod saved;
mod visit;

use crate::cluster::quota::fair_tables::FairTable;
use crate::data::calendar::Calendar;
use crate::data::events::event::{MAX_AHEAD, MAX_DIMENSION_BYTES, OTHER_REQUEST, visitor_hash};
use crate::data::frames::dictionary::mix;
use crate::data::wire::is_same_text;
use bytes::Bytes;
pub use carried::{CarriedVisit, LONGEST_STAY_MS, Session};
pub use details::LinkDetails;
pub use late_pages::Credit;
pub use pack::{Packer, Unpacker};
use packed_reader::PackedReader;
pub use page::{Link, LinkPlace, Page};
use reader::Reader;
pub use returns::{DeviceHistory, MONTHLY_READER, READER_COHORT, WEEKLY_READER};
pub use saved::SavedVisit;
use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tidemark_proto::v1::{
    self,
    event::{DimensionsEntry, ValuesEntry},
};
use xxhash_rust::xxh3::xxh3_64;

/// Longest pause between two events of a visit.
pub const PAUSE: Duration = Duration::from_secs(30 * 60);

/// Value of the first view of a visit: 1.
pub const VISIT_START: &str = "visit_start";
/// Value of each view of a visit: 1.
pub const VISIT_VIEW: &str = "visit_view";
/// Value of each later event of a visit: time since the previous one, in milliseconds.
pub const VISIT_MS: &str = "visit_ms";
/// Dimension with the source of a visit's first view.
pub const VISIT_SOURCE: &str = "visit_source";
/// Dimension with the campaign of a visit's first view.
pub const VISIT_CAMPAIGN: &str = "visit_campaign";
/// Dimension with the channel of a visit's first view. Without it, neither the channel nor the [`VISIT_TAGS`] were recorded.
pub const VISIT_CHANNEL: &str = "visit_channel";
/// Dimension with the `utm_medium` of a visit's first view.
pub const VISIT_MEDIUM: &str = "visit_medium";
/// Dimension with the `utm_content` of a visit's first view.
pub const VISIT_CONTENT: &str = "visit_content";
/// Dimension with the `utm_term` of a visit's first view.
pub const VISIT_TERM: &str = "visit_term";
/// Dimensions with the tags of a link that only its visit keeps.
pub const VISIT_TAGS: [&str; 3] = [VISIT_MEDIUM, VISIT_CONTENT, VISIT_TERM];
/// Dimension with the URL of a visit's first view. An event without it has no visit, or one whose story is not known.
pub const VISIT_ENTRY: &str = "visit_entry";
/// Dimension with the URL of the last story that was viewed in the visit before the event.
pub const VISIT_STORY: &str = "visit_story";
/// Dimension with the [tested headline](crate::headlines) of the link to the visit's last story, from the view of that story on.
pub const VISIT_HEADLINE: &str = "visit_headline";
/// Dimension with the URL of the last story that the device has viewed in the 30 days before the event.
pub const RECENT_STORY: &str = "recent_story";
/// Kind of the mark at the first view of a visit that has a second one.
pub const VISIT_CONTINUED: &str = "visit_continued";
/// Kind of the mark at any later view that was not the last one.
pub const VIEW_CONTINUED: &str = "view_continued";

/// Number of dimensions that an event gets from its visit, apart from the rare [`VISIT_TAGS`].
pub const DIMENSIONS: usize = 6;
/// Largest number of values that an event gets from its visit, apart from those that begin a week or a month.
pub const VALUES: usize = 2;

const PAUSE_MS: i64 = PAUSE.as_millis() as i64;
const MAX_AHEAD_MS: i64 = MAX_AHEAD.as_millis() as i64;
/// Visits are forgotten in groups, whose last events arrived within this time.
const GROUP_MS: i64 = PAUSE_MS / 3;
/// Number of groups that share the memory.
const GROUPS: usize = 4;

/// Returns true if events of this kind are marks of visits. They are no action of a visitor, so measures without a kind leave them out.
pub fn is_mark(kind: &str) -> bool {
    kind == VISIT_CONTINUED || kind == VIEW_CONTINUED
}

/// Recent visits by visitor.
#[derive(Debug)]
pub struct VisitTracker {
    /// By visitor, and by the session of a device.
    readers: HashMap<u64, PackedReader>,
    /// Groups of visits by the arrival of their last event. The latest comes last.
    groups: VecDeque<VisitGroup>,
    bytes: usize,
    max_bytes: usize,
    group_bytes: usize,
    changes: u64,
    keep_ended_ms: i64,
}

#[derive(Debug)]
struct VisitGroup {
    /// Later groups have higher numbers.
    number: u64,
    from_ms: i64,
    /// Memory of the visits that were ever in the group.
    bytes: usize,
}

/// Facts about an event that only its receiver knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Clues {
    /// Page that the event opens.
    pub page: Option<Arc<Page>>,
    /// Time of the post's arrival, minus the time of sending by a browser's clock.
    pub lag_ms: Option<i64>,
    /// Hash under which a named visitor is known without the name, as before signing in.
    pub device_hash: Option<u64>,
}

/// Effects of the events of a post on their visits.
#[derive(Debug, Default)]
pub struct PlacedPost {
    /// Time at which the post arrived.
    pub now_ms: i64,
    /// Calendar of its site.
    pub calendar: Calendar,
    /// Marks for earlier views. They count like any event.
    pub marks: Vec<v1::Event>,
    /// Changes in their order.
    pub changes: Vec<VisitChange>,
}

/// Change of a visit, which can be [undone](VisitTracker::undo) if its event is not accepted.
#[derive(Debug)]
pub struct VisitChange {
    /// State after the event.
    pub after: SavedVisit,
    /// State before the event; `None` if the event started the only visit of the visitor.
    before: Option<PackedReader>,
}

/// Effect of an event on its visit.
#[derive(Debug, Default)]
pub struct PlacedEvent {
    /// Mark for the previous view, if the event is a view that continues a visit. It counts like any event.
    pub mark: Option<v1::Event>,
    /// Change of the visit.
    pub change: Option<VisitChange>,
}

impl VisitTracker {
    /// Creates a tracker that takes up to about `max_bytes` of memory.
    pub fn new(max_bytes: usize) -> Self {
        Self {
            readers: HashMap::new(),
            groups: VecDeque::new(),
            bytes: 0,
            max_bytes,
            group_bytes: max_bytes / GROUPS,
            changes: 0,
            keep_ended_ms: 0,
        }
    }

    /// Creates a tracker whose owner limits its memory. [`FairTable::make_room`] frees up to about `group_bytes`.
    pub fn in_groups(group_bytes: usize) -> Self {
        Self { group_bytes, ..Self::new(usize::MAX) }
    }

    /// Keeps visits for this time after their end, for late events. They are the first to make room, and [`forget_ended`](Self::forget_ended) forgets them.
    #[must_use]
    pub fn keeping_ended(self, keep: Duration) -> Self {
        Self { keep_ended_ms: keep.as_millis() as i64, ..self }
    }

    /// Adds the place in its visit to an event that arrives at `now_ms`. The event needs a time.
    ///
    /// Requests of bots, events without a visitor and events of the future have no visit. An event that names its place already keeps it.
    /// Its [`VISIT_TAGS`] are taken for those of its own link, and give way to those of the visit.
    pub fn place(&mut self, event: &mut v1::Event, now_ms: i64) -> PlacedEvent {
        let page =
            Page::opened_by(event, || Link::new(event, LinkPlace::Outside, false, details::tags(event)));
        event.dimensions.retain(|entry| VISIT_TAGS.iter().all(|name| entry.key != name.as_bytes()));
        // Most errors in a log are missing files and calls of scripts.
        let page = page.filter(|page| page.is_view || !page.link.is_empty());
        self.place_with_clues(event, now_ms, &Clues { page: page.map(Arc::new), ..Clues::default() })
    }

    /// Places an event of a post like [`place`](Self::place).
    pub fn place_by_time(&mut self, event: &mut v1::Event, clues: &Clues, post: &mut PlacedPost) {
        let device = clues.device_hash.map(|hash| key_in_site(event, hash));
        let keys = device.zip(visitor_key(event)).filter(|(device, named)| device != named);
        // The next event may have only one of both identities.
        if let Some((device, named)) = keys {
            self.copy_if_later(device, named, post);
        }
        let placed = self.place_with_clues(event, post.now_ms, clues);
        post.marks.extend(placed.mark);
        post.changes.extend(placed.change);
        if let Some((device, named)) = keys.filter(|_| clues.page.is_some()) {
            self.copy_if_later(named, device, post);
        }
    }

    fn copy_if_later(&mut self, from: u64, to: u64, post: &mut PlacedPost) {
        let [from_ms, to_ms] = [from, to].map(|key| {
            self.readers.get(&key).and_then(PackedReader::head).map(|stop| (stop.time_ms, stop.last_ms))
        });
        if let Some(later) = self.readers.get(&from).filter(|_| from_ms > to_ms).cloned() {
            post.changes.extend(self.replace(to, post.now_ms, |_| Some(later)));
        }
    }

    fn place_with_clues(&mut self, event: &mut v1::Event, now_ms: i64, clues: &Clues) -> PlacedEvent {
        let Some(key) = visitor_key(event).filter(|_| is_placeable(event, clues, now_ms)) else {
            return PlacedEvent::default();
        };
        let mut mark = None;
        let change = self.change(key, now_ms, |reader| {
            let time_ms = reader.align(event.time_ms, clues.lag_ms);
            match &clues.page {
                Some(page) => mark = reader.place_page(event, page, time_ms),
                None => reader.place_action(event, time_ms),
            }
        });
        PlacedEvent { mark, change }
    }

    /// Makes the visit of a device that of its address and browser, unless these have a later page.
    fn share_with_address(&mut self, device: u64, event: &v1::Event, post: &mut PlacedPost) {
        let (Some(key), Some(told)) = (visitor_key(event), self.readers.get(&device)) else { return };
        let told = told.clone();
        let change = self
            .replace(key, post.now_ms, |own| own.is_none_or(|own| own.gives_way_to(&told)).then_some(told));
        post.changes.extend(change);
    }

    /// Changes a reader, or a new one. A reader without a page is not kept.
    fn change(&mut self, key: u64, now_ms: i64, change: impl FnOnce(&mut Reader)) -> Option<VisitChange> {
        self.replace(key, now_ms, |current| {
            let mut reader = current.map(PackedReader::unpack).unwrap_or_default();
            change(&mut reader);
            reader.pack()
        })
    }

    fn replace(
        &mut self,
        key: u64,
        now_ms: i64,
        next: impl FnOnce(Option<&PackedReader>) -> Option<PackedReader>,
    ) -> Option<VisitChange> {
        let group = self.latest_group(now_ms);
        let current = self.readers.get_mut(&key);
        let mut reader = next(current.as_deref())?;
        reader.version =
            current.as_ref().map_or(now_ms, |current| now_ms.max(current.version.saturating_add(1)));
        self.changes += 1;
        reader.change = self.changes;
        reader.group = group;
        let bytes = reader.bytes();
        let after = SavedVisit { key, reader: reader.clone() };
        let before = match current {
            Some(current) => Some(std::mem::replace(current, reader)),
            None => self.readers.insert(key, reader),
        };
        let bytes_before = before.as_ref().map_or(0, PackedReader::bytes);
        self.bytes = self.bytes + bytes - bytes_before;
        if let Some(latest) = self.groups.back_mut() {
            let has_joined = before.as_ref().is_none_or(|before| before.group != group);
            latest.bytes += if has_joined { bytes } else { bytes.saturating_sub(bytes_before) };
        }
        Some(VisitChange { after, before })
    }

    /// Returns true if a visitor of a site has a visit that an event at this time would continue.
    pub fn is_running(&self, site: &str, visitor: u64, time_ms: i64) -> bool {
        self.readers
            .get(&site_key(site.as_bytes(), visitor))
            .is_some_and(|reader| reader.lasts_until(time_ms))
    }

    /// Lets the visit of a visitor go on under another hash.
    pub fn rename(&mut self, site: &str, from: u64, to: u64, now_ms: i64) {
        let [from, to] = [from, to].map(|visitor| site_key(site.as_bytes(), visitor));
        self.copy_if_later(from, to, &mut PlacedPost { now_ms, ..PlacedPost::default() });
    }

    /// Undoes changes, the latest first. A visit that has changed again stays as it is.
    pub fn undo(&mut self, changes: Vec<VisitChange>) {
        for VisitChange { after, before } in changes.into_iter().rev() {
            let Entry::Occupied(mut entry) = self.readers.entry(after.key) else { continue };
            let visit = entry.get_mut();
            if visit.change != after.reader.change {
                continue;
            }
            self.bytes -= visit.bytes();
            let Some(mut before) = before else {
                entry.remove();
                continue;
            };
            // The earlier group may be forgotten.
            before.group = visit.group;
            self.bytes += before.bytes();
            *visit = before;
        }
    }

    /// Forgets visits without an event in the last [`PAUSE`], some of them a few minutes later.
    pub fn forget_ended(&mut self, now_ms: i64) {
        let has_ended = |group: &&VisitGroup| now_ms - group.from_ms > GROUP_MS + PAUSE_MS;
        let ended = self.groups.iter().take_while(has_ended).count();
        self.forget_groups(ended);
    }

    /// Returns the number of visits in memory.
    pub fn len(&self) -> usize {
        self.readers.len()
    }

    /// Returns true if no visit is in memory.
    pub fn is_empty(&self) -> bool {
        self.readers.is_empty()
    }

    /// Returns the number of the group for visits with an event at this time.
    fn latest_group(&mut self, now_ms: i64) -> u64 {
        let group_bytes = self.group_bytes;
        let has_room = |group: &&VisitGroup| now_ms < group.from_ms + GROUP_MS && group.bytes < group_bytes;
        // Later views of a visit may take more memory than the first one, so the sum is limited as well.
        if let Some(group) = self.groups.back().filter(has_room)
            && self.bytes < self.max_bytes
        {
            return group.number;
        }
        let number = self.groups.back().map_or(0, |group| group.number + 1);
        self.forget_ended(now_ms.saturating_sub(self.keep_ended_ms));
        // A full group is a little over its share, so room for a whole one would cost two.
        while self.bytes + group_bytes / 2 > self.max_bytes && !self.groups.is_empty() {
            self.forget_groups(1);
        }
        self.groups.push_back(VisitGroup { number, from_ms: now_ms, bytes: 0 });
        number
    }

    fn forget_groups(&mut self, count: usize) {
        let Some(last) = self.groups.drain(..count).next_back() else { return };
        let bytes = &mut self.bytes;
        self.readers.retain(|_, visit| {
            let is_kept = visit.group > last.number;
            *bytes -= if is_kept { 0 } else { visit.bytes() };
            is_kept
        });
        self.readers.shrink_to(2 * self.readers.len());
    }
}

impl FairTable for VisitTracker {
    fn size(&self) -> usize {
        self.bytes
    }

    fn entries(&self) -> usize {
        self.len()
    }

    fn make_room(&mut self) {
        self.forget_groups(self.groups.len().min(1));
    }
}

fn is_placeable(event: &v1::Event, clues: &Clues, now_ms: i64) -> bool {
    let is_named = event.values.iter().any(|entry| entry.key == VISIT_VIEW.as_bytes());
    let is_of_person = clues.page.is_some() || event.kind != OTHER_REQUEST.as_bytes();
    is_of_person && !is_named && event.time_ms <= now_ms + MAX_AHEAD_MS
}

fn count_view(view: &mut v1::Event, is_start: bool) {
    if is_start {
        view.values.push(value(VISIT_START, 1));
    }
    view.values.push(value(VISIT_VIEW, 1));
}

/// Adds the time since the previous event of the visit, if any has passed.
fn add_pause(event: &mut v1::Event, ms: i64) {
    if ms > 0 {
        event.values.push(value(VISIT_MS, ms.min(PAUSE_MS)));
    }
}

fn fits_dimension(value: &[u8]) -> bool {
    (1..=MAX_DIMENSION_BYTES).contains(&value.len())
}

fn is_view(event: &v1::Event) -> bool {
    matches!(&event.kind[..], b"" | b"view")
}

/// Adds a dimension, unless the value is empty or too long, or the event has its own.
fn add_dimension(event: &mut v1::Event, name: &'static str, value: &Bytes) {
    if fits_dimension(value) && dimension(event, name).is_none() {
        let key = Bytes::from_static(name.as_bytes());
        event.dimensions.push(DimensionsEntry { key, value: value.clone() });
    }
}

/// Returns a key of the event's visitor within its site.
fn visitor_key(event: &v1::Event) -> Option<u64> {
    let hash = if event.visitor.is_empty() { event.visitor_hash } else { visitor_hash(&event.visitor) };
    (hash != 0).then(|| key_in_site(event, hash))
}

fn key_in_site(event: &v1::Event, hash: u64) -> u64 {
    site_key(&event.site, hash)
}

fn site_key(site: &[u8], hash: u64) -> u64 {
    mix(xxh3_64(site)) ^ hash
}

fn value(name: &'static str, value: i64) -> ValuesEntry {
    ValuesEntry { key: Bytes::from_static(name.as_bytes()), value }
}

fn dimension<'a>(event: &'a v1::Event, name: &str) -> Option<&'a Bytes> {
    event.dimensions.iter().find(|entry| is_same_text(&entry.key, name.as_bytes())).map(|entry| &entry.value)
}

#[cfg(test)]
mod tests;
#[cfg(test)]
mod trail_tests;
