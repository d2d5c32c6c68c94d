//! Visits: which events of a visitor belong together.
//!
//! Owns: the recent visits by visitor, and the names of what events get from their visits.
//! Does not own: identifying visitors (`visitor`), a single visit (`visit`), visits that devices remember (`device`), sending the events, measures (`schema`).
//!
//! A visit is a series of events of one visitor without a pause of more than [`PAUSE`]. It starts with a view. Its events stay in the shards of their
//! URLs, so numbers about visits have to be sums over events. Each event therefore gets values for its place in the visit. A view that continues a
//! visit also makes a [mark](is_mark): an event without a visitor at the URL of the previous view. So exits are the views of visits minus these marks.
//!
//! Invariants:
//! * Memory is limited by bytes. The visits whose last events are oldest are forgotten first, and then start again.
//! * A mark has the URL and the dimensions of the previous view, and nothing of the next one but its time. If another process has placed the
//!   previous view, its dimensions are those that all views of the visitor share.

mod device;
mod trail;
mod visit;

use crate::cluster::quota::fair_tables::FairTable;
use crate::data::events::event::{MAX_AHEAD, OTHER_REQUEST, visitor_hash};
use crate::data::frames::dictionary::mix;
use bytes::Bytes;
pub use device::{DevicePlace, DeviceTrail};
use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::time::Duration;
use tidemark_proto::v1::{
    self,
    event::{DimensionsEntry, ValuesEntry},
};
pub use trail::LastStory;
use visit::Visit;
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
/// Dimension with the URL of a visit's first view. An event without it has no visit, or one whose story is not known.
pub const VISIT_ENTRY: &str = "visit_entry";
/// Dimension with the URL of the last story that was viewed in the visit before the event.
pub const VISIT_STORY: &str = "visit_story";
/// Kind of the mark at the first view of a visit that has a second one.
pub const VISIT_CONTINUED: &str = "visit_continued";
/// Kind of the mark at any later view that was not the last one.
pub const VIEW_CONTINUED: &str = "view_continued";

/// Largest number of dimensions that an event gets from its visit.
pub const DIMENSIONS: usize = 4;
/// Largest number of values that an event gets from its visit.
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
    visits: HashMap<u64, Visit>,
    /// Groups of visits by the arrival of their last event. The latest comes last.
    groups: VecDeque<VisitGroup>,
    bytes: usize,
    max_bytes: usize,
    changes: u64,
}

#[derive(Debug)]
struct VisitGroup {
    /// Later groups have higher numbers.
    number: u64,
    from_ms: i64,
    /// Memory of the visits that were ever in the group, when they joined it.
    bytes: usize,
}

/// State of a visit after an event, and the mark that the event makes.
struct Step {
    visit: Visit,
    mark: Option<v1::Event>,
}

/// Change of a visit, which can be [undone](VisitTracker::undo) if its event is not accepted.
#[derive(Debug)]
pub struct VisitChange {
    visitor: u64,
    change: u64,
    /// State before the event; `None` if the event started the only visit of the visitor.
    before: Option<Visit>,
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
        Self { visits: HashMap::new(), groups: VecDeque::new(), bytes: 0, max_bytes, changes: 0 }
    }

    /// Adds the place in its visit to an event that arrives at `now_ms`. The event needs a time.
    ///
    /// Requests of bots, events without a visitor and events of the future have no visit. An event that names its place already keeps it.
    pub fn place(&mut self, event: &mut v1::Event, now_ms: i64) -> PlacedEvent {
        self.place_with(event, now_ms, step_by_time)
    }

    /// Places an event like [`place`](Self::place), in a visit that its device remembers. The event's visitor must stand for this visit.
    pub fn place_on_device(&mut self, event: &mut v1::Event, now_ms: i64, at: &DevicePlace) -> PlacedEvent {
        self.place_with_trail(event, now_ms, at, &DeviceTrail::default())
    }

    /// Places an event like [`place_on_device`](Self::place_on_device). The trail stands in for views that this tracker has not seen.
    pub fn place_with_trail(
        &mut self,
        event: &mut v1::Event,
        now_ms: i64,
        at: &DevicePlace,
        trail: &DeviceTrail,
    ) -> PlacedEvent {
        self.place_with(event, now_ms, |visit, event| at.step(trail, visit, event))
    }

    fn place_with(
        &mut self,
        event: &mut v1::Event,
        now_ms: i64,
        step: impl FnOnce(Option<&Visit>, &mut v1::Event) -> Option<Step>,
    ) -> PlacedEvent {
        let is_named = event.values.iter().any(|entry| entry.key == VISIT_VIEW.as_bytes());
        let is_possible = event.kind != OTHER_REQUEST.as_bytes() && event.time_ms <= now_ms + MAX_AHEAD_MS;
        let Some(visitor) = visitor_of(event).filter(|_| is_possible && !is_named) else {
            return PlacedEvent::default();
        };
        let group = self.latest_group(now_ms);
        let current = self.visits.get_mut(&visitor);
        let Some(Step { mut visit, mark }) = step(current.as_deref(), event) else {
            return PlacedEvent::default();
        };
        self.changes += 1;
        visit.change = self.changes;
        visit.group = group;
        let bytes = visit.bytes();
        let before = match current {
            Some(current) => Some(std::mem::replace(current, visit)),
            None => self.visits.insert(visitor, visit),
        };
        self.bytes += bytes;
        self.bytes -= before.as_ref().map_or(0, Visit::bytes);
        if before.as_ref().is_none_or(|before| before.group != group)
            && let Some(group) = self.groups.back_mut()
        {
            group.bytes += bytes;
        }
        PlacedEvent { mark, change: Some(VisitChange { visitor, change: self.changes, before }) }
    }

    /// Undoes changes, the latest first. A visit that has changed again stays as it is.
    pub fn undo(&mut self, changes: Vec<VisitChange>) {
        for VisitChange { visitor, change, before } in changes.into_iter().rev() {
            let Entry::Occupied(mut entry) = self.visits.entry(visitor) else { continue };
            let visit = entry.get_mut();
            if visit.change != change {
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
        self.visits.len()
    }

    /// Returns true if no visit is in memory.
    pub fn is_empty(&self) -> bool {
        self.visits.is_empty()
    }

    /// Returns the number of the group for visits with an event at this time.
    fn latest_group(&mut self, now_ms: i64) -> u64 {
        let group_bytes = self.max_bytes / GROUPS;
        let has_room = |group: &&VisitGroup| now_ms < group.from_ms + GROUP_MS && group.bytes < group_bytes;
        // Later views of a visit may take more memory than the first one, so the sum is limited as well.
        if let Some(group) = self.groups.back().filter(has_room)
            && self.bytes < self.max_bytes
        {
            return group.number;
        }
        let number = self.groups.back().map_or(0, |group| group.number + 1);
        self.forget_ended(now_ms);
        while self.bytes + group_bytes > self.max_bytes && !self.groups.is_empty() {
            self.forget_groups(1);
        }
        self.groups.push_back(VisitGroup { number, from_ms: now_ms, bytes: 0 });
        number
    }

    fn forget_groups(&mut self, count: usize) {
        let Some(last) = self.groups.drain(..count).next_back() else { return };
        let bytes = &mut self.bytes;
        self.visits.retain(|_, visit| {
            let is_kept = visit.group > last.number;
            *bytes -= if is_kept { 0 } else { visit.bytes() };
            is_kept
        });
        self.visits.shrink_to(2 * self.visits.len());
    }
}

impl FairTable for VisitTracker {
    fn size(&self) -> usize {
        self.bytes
    }

    fn make_room(&mut self) {
        self.forget_groups(self.groups.len().min(1));
    }
}

/// Places an event by its time. Returns `None` if the visitor's current visit stays as it is.
fn step_by_time(current: Option<&Visit>, event: &mut v1::Event) -> Option<Step> {
    if let Some(current) = current
        && event.time_ms.abs_diff(current.last_ms) <= PAUSE_MS.unsigned_abs()
    {
        let mut visit = current.clone();
        let mark = visit.continue_with(event);
        return Some(Step { visit, mark });
    }
    // A page that was left open may send events after hours. Only a view starts a visit.
    if !is_view(event) {
        return None;
    }
    let visit = Visit::start(event);
    // If the view arrives after those of a later visit, that one stays the current one.
    current.is_none_or(|current| current.last_ms < event.time_ms).then_some(Step { visit, mark: None })
}

fn is_view(event: &v1::Event) -> bool {
    matches!(&event.kind[..], b"" | b"view")
}

/// Adds a dimension, unless the value is empty or the event has its own.
fn add_dimension(event: &mut v1::Event, name: &'static str, value: &Bytes) {
    if !value.is_empty() && dimension(event, name).is_none() {
        let key = Bytes::from_static(name.as_bytes());
        event.dimensions.push(DimensionsEntry { key, value: value.clone() });
    }
}

/// Returns a key of the event's visitor within its site.
fn visitor_of(event: &v1::Event) -> Option<u64> {
    let hash = if event.visitor.is_empty() { event.visitor_hash } else { visitor_hash(&event.visitor) };
    (hash != 0).then(|| mix(xxh3_64(&event.site)) ^ hash)
}

fn value(name: &'static str, value: i64) -> ValuesEntry {
    ValuesEntry { key: Bytes::from_static(name.as_bytes()), value }
}

fn dimension<'a>(event: &'a v1::Event, name: &str) -> Option<&'a Bytes> {
    event.dimensions.iter().find(|entry| entry.key == name.as_bytes()).map(|entry| &entry.value)
}

#[cfg(test)]
mod tests;
#[cfg(test)]
mod trail_tests;
