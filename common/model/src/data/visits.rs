//! Visits: which events of a visitor belong together.
//!
//! Owns: the recent visits by visitor, and the marks that tell an event's place in its visit.
//! Does not own: identifying visitors (`visitor`), visits that devices remember (`device`), sending the events, measures (`schema`).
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

use crate::data::dictionary::mix;
use crate::data::event::{MAX_AHEAD, OTHER_REQUEST, visitor_hash};
use crate::data::wire::{put_varint, take_varint};
use bytes::Bytes;
pub use device::DevicePlace;
use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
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
/// Kind of the mark at the first view of a visit that has a second one.
pub const VISIT_CONTINUED: &str = "visit_continued";
/// Kind of the mark at any later view that was not the last one.
pub const VIEW_CONTINUED: &str = "view_continued";

/// Largest number of dimensions that an event gets from its visit.
pub const DIMENSIONS: usize = 2;
/// Largest number of values that an event gets from its visit.
pub const VALUES: usize = 2;

const PAUSE_MS: i64 = PAUSE.as_millis() as i64;
const MAX_AHEAD_MS: i64 = MAX_AHEAD.as_millis() as i64;
/// Visits are forgotten in groups, whose last events arrived within this time.
const GROUP_MS: i64 = PAUSE_MS / 3;
/// Number of groups that share the memory.
const GROUPS: usize = 4;
/// Usual number of dimensions of a view, at most.
const DIMENSIONS_OF_A_VIEW: usize = 12;
/// Memory of a visit besides its texts.
const VISIT_OVERHEAD_BYTES: usize = 160;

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

#[derive(Debug)]
struct Visit {
    state: VisitState,
    /// Source and campaign of the visit, and its latest view, as [`texts_of`] joins them.
    texts: Bytes,
}

/// State of a visit after its latest event.
#[derive(Clone, Copy, Debug)]
struct VisitState {
    last_ms: i64,
    /// Time of the latest view.
    view_ms: i64,
    /// Number of views until then.
    views: u64,
    /// Number of the change that made this state.
    change: u64,
    /// Number of the visit's group.
    group: u64,
    source_bytes: u32,
    campaign_bytes: u32,
}

/// Change of a visit, which can be [undone](VisitTracker::undo) if its event is not accepted.
#[derive(Debug)]
pub struct VisitChange {
    visitor: u64,
    change: u64,
    /// State before the event; `None` if the event started the only visit of the visitor.
    before: Option<VisitState>,
    /// Texts before the event, if it is a view.
    texts_before: Option<Bytes>,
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
        self.place_with(event, now_ms, None)
    }

    /// Places an event like [`place`](Self::place), in a visit that its device remembers. The event's visitor must stand for this visit.
    pub fn place_on_device(&mut self, event: &mut v1::Event, now_ms: i64, at: &DevicePlace) -> PlacedEvent {
        self.place_with(event, now_ms, Some(at))
    }

    fn place_with(
        &mut self,
        event: &mut v1::Event,
        now_ms: i64,
        device: Option<&DevicePlace>,
    ) -> PlacedEvent {
        let is_named = event.values.iter().any(|entry| entry.key == VISIT_VIEW.as_bytes());
        let is_possible = event.kind != OTHER_REQUEST.as_bytes() && event.time_ms <= now_ms + MAX_AHEAD_MS;
        let Some(visitor) = visitor_of(event).filter(|_| is_possible && !is_named) else {
            return PlacedEvent::default();
        };
        let is_view = matches!(&event.kind[..], b"" | b"view");
        let group = self.latest_group(now_ms);
        let mut mark = None;
        let mut texts_before = None;
        let (visit, before) = match self.visits.entry(visitor) {
            // A page that was left open may send events after hours. Only a view starts a visit.
            Entry::Vacant(_) if !is_view => {
                event.values.extend(device.and_then(DevicePlace::pause));
                return PlacedEvent::default();
            }
            Entry::Vacant(entry) => {
                let visit = entry.insert(Visit::started(event, device));
                mark = device.and_then(|place| place.mark(None, event));
                (visit, None)
            }
            Entry::Occupied(entry) => {
                let visit = entry.into_mut();
                let before = visit.state;
                let pause_ms = event.time_ms.saturating_sub(before.last_ms);
                if let Some(place) = device {
                    (mark, texts_before) = visit.continue_on_device(event, is_view, place);
                } else if (-PAUSE_MS..=PAUSE_MS).contains(&pause_ms) {
                    (mark, texts_before) = visit.continue_with(event, is_view, pause_ms);
                } else if !is_view {
                    return PlacedEvent::default();
                } else if pause_ms > 0 {
                    texts_before = Some(std::mem::replace(visit, Visit::started(event, None)).texts);
                } else {
                    // The event arrives after those of a later visit, which stays the current one.
                    event.values.extend([value(VISIT_START, 1), value(VISIT_VIEW, 1)]);
                    return PlacedEvent::default();
                }
                (visit, Some(before))
            }
        };
        self.changes += 1;
        (visit.state.change, visit.state.group) = (self.changes, group);
        if before.is_none() || texts_before.is_some() {
            self.bytes += visit.bytes();
        }
        self.bytes -= texts_before.as_ref().map_or(0, bytes_of);
        if before.is_none_or(|before| before.group != group)
            && let Some(group) = self.groups.back_mut()
        {
            group.bytes += visit.bytes();
        }
        let change = VisitChange { visitor, change: self.changes, before, texts_before };
        PlacedEvent { mark, change: Some(change) }
    }

    /// Undoes changes, the latest first. A visit that has changed again stays as it is.
    pub fn undo(&mut self, changes: Vec<VisitChange>) {
        for VisitChange { visitor, change, before, texts_before } in changes.into_iter().rev() {
            let Entry::Occupied(mut entry) = self.visits.entry(visitor) else { continue };
            let visit = entry.get_mut();
            if visit.state.change != change {
                continue;
            }
            self.bytes -= visit.bytes();
            let Some(before) = before else {
                entry.remove();
                continue;
            };
            // The earlier group may be forgotten.
            visit.state = VisitState { group: visit.state.group, ..before };
            visit.texts = texts_before.unwrap_or_else(|| std::mem::take(&mut visit.texts));
            self.bytes += visit.bytes();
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
            let is_kept = visit.state.group > last.number;
            *bytes -= if is_kept { 0 } else { visit.bytes() };
            is_kept
        });
        self.visits.shrink_to(2 * self.visits.len());
    }
}

impl Visit {
    /// Starts a visit with a view, which is the first one unless the device has counted others.
    fn started(event: &mut v1::Event, device: Option<&DevicePlace>) -> Self {
        let place = device.filter(|place| !place.is_first());
        event.values.extend(place.map_or_else(|| Some(value(VISIT_START, 1)), DevicePlace::pause));
        event.values.push(value(VISIT_VIEW, 1));
        let [source, campaign] = origin_of(event);
        set_origin(event, [&source, &campaign]);
        let state = VisitState {
            last_ms: event.time_ms,
            view_ms: event.time_ms,
            views: place.map_or(1, |place| place.views),
            change: 0,
            group: 0,
            source_bytes: source.len() as u32,
            campaign_bytes: campaign.len() as u32,
        };
        Self { state, texts: texts_of([&source, &campaign], event) }
    }

    /// Continues the visit after a pause. Returns the mark of the event, and the texts of the previous view if the event is the latest one.
    fn continue_with(
        &mut self,
        event: &mut v1::Event,
        is_view: bool,
        pause_ms: i64,
    ) -> (Option<v1::Event>, Option<Bytes>) {
        let before = self.state;
        self.state.last_ms = before.last_ms.max(event.time_ms);
        event.values.extend(pause(pause_ms));
        let origin = self.origin();
        set_origin(event, origin.each_ref());
        if !is_view {
            return (None, None);
        }
        event.values.push(value(VISIT_VIEW, 1));
        self.state.views += 1;
        if event.time_ms < before.view_ms {
            // The view after it came first, so the mark is for the event itself.
            let page = (event.site.clone(), event.url.clone());
            return (Some(mark(before.views, page, event.dimensions.clone(), before.view_ms)), None);
        }
        self.state.view_ms = event.time_ms;
        let texts = std::mem::replace(&mut self.texts, texts_of(origin.each_ref(), event));
        (before.mark(&texts, event.time_ms), Some(texts))
    }

    /// Returns source and campaign of the first view.
    fn origin(&self) -> [Bytes; 2] {
        let source = self.state.source_bytes as usize;
        let page = self.state.page_start();
        [self.texts.slice(..source), self.texts.slice(source..page)]
    }

    fn bytes(&self) -> usize {
        bytes_of(&self.texts)
    }
}

/// Returns the mark for the view with this number, after which the visit continued at this time.
fn mark(view: u64, (site, url): (Bytes, Bytes), dimensions: Vec<DimensionsEntry>, time_ms: i64) -> v1::Event {
    let kind = if view <= 1 { VISIT_CONTINUED } else { VIEW_CONTINUED };
    let kind = Bytes::from_static(kind.as_bytes());
    v1::Event { site, url, time_ms, kind, dimensions, ..v1::Event::default() }
}

/// Returns the value for the time since the previous event of the visit; `None` if no time has passed.
fn pause(ms: i64) -> Option<ValuesEntry> {
    (ms > 0).then(|| value(VISIT_MS, ms.min(PAUSE_MS)))
}

impl VisitState {
    /// Returns the mark at the latest view of this state, after which the visit continued at this time.
    fn mark(&self, texts: &Bytes, time_ms: i64) -> Option<v1::Event> {
        let mut rest = texts.get(self.page_start()..)?;
        let mut next = || {
            let len = take_varint(&mut rest)?;
            let (text, after) = rest.split_at_checked(len as usize)?;
            rest = after;
            Some(texts.slice_ref(text))
        };
        let site = next()?;
        let url = next()?;
        let mut dimensions = Vec::with_capacity(DIMENSIONS_OF_A_VIEW);
        while let (Some(key), Some(value)) = (next(), next()) {
            dimensions.push(DimensionsEntry { key, value });
        }
        Some(mark(self.views, (site, url), dimensions, time_ms))
    }

    /// Returns the position of the latest view in the texts of the visit.
    fn page_start(&self) -> usize {
        self.source_bytes as usize + self.campaign_bytes as usize
    }
}

/// Joins source and campaign of a visit with site, URL and dimensions of its latest view. Each text of the view follows its length.
fn texts_of(origin: [&Bytes; 2], view: &v1::Event) -> Bytes {
    let dimensions = view.dimensions.iter().flat_map(|entry| [&entry.key, &entry.value]);
    let page = [&view.site, &view.url].into_iter().chain(dimensions);
    let bytes: usize = origin.into_iter().chain(page.clone()).map(|text| text.len() + 2).sum();
    let mut texts = Vec::with_capacity(bytes);
    for text in &origin {
        texts.extend_from_slice(text);
    }
    for text in page {
        put_varint(text.len() as u64, &mut texts);
        texts.extend_from_slice(text);
    }
    texts.into()
}

/// Returns the memory of a visit with these texts.
fn bytes_of(texts: &Bytes) -> usize {
    VISIT_OVERHEAD_BYTES + texts.len()
}

/// Returns source and campaign of a view.
fn origin_of(view: &v1::Event) -> [Bytes; 2] {
    ["source", "campaign"].map(|name| dimension(view, name).cloned().unwrap_or_default())
}

/// Adds source and campaign of a visit to one of its events.
fn set_origin(event: &mut v1::Event, origin: [&Bytes; 2]) {
    for (name, value) in [VISIT_SOURCE, VISIT_CAMPAIGN].into_iter().zip(origin) {
        if !value.is_empty() && dimension(event, name).is_none() {
            let key = Bytes::from_static(name.as_bytes());
            event.dimensions.push(DimensionsEntry { key, value: value.clone() });
        }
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
