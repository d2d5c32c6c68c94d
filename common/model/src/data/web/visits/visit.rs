//! One visit in memory.
//!
//! Owns: its source and its latest view, and the values and the mark that its next event gets.
//! Does not own: finding and forgetting visits (`visits`), entry and story (`trail`), the order that a device tells (`device`).

use super::trail::Trail;
use super::{
    PAUSE_MS, VIEW_CONTINUED, VISIT_CAMPAIGN, VISIT_CONTINUED, VISIT_MS, VISIT_SOURCE, VISIT_START,
    VISIT_VIEW, add_dimension, dimension, is_view, value,
};
use crate::data::events::event::MAX_DIMENSION_BYTES;
use crate::data::wire::{put_varint, take_varint};
use bytes::Bytes;
use tidemark_proto::v1;
use v1::event::{DimensionsEntry, ValuesEntry};

/// Usual number of dimensions of a view, at most.
const DIMENSIONS_OF_A_VIEW: usize = 16;
/// Memory of a visit besides its texts.
const OVERHEAD_BYTES: usize = 320;

/// State of a visit after its latest event. A clone shares the texts.
#[derive(Clone, Debug)]
pub(super) struct Visit {
    pub(super) last_ms: i64,
    /// Time of the latest view.
    view_ms: i64,
    /// Number of views until then.
    pub(super) views: u64,
    /// Number of the change that made this state.
    pub(super) change: u64,
    /// Number of the visit's group.
    pub(super) group: u64,
    pub(super) trail: Trail,
    /// The origin and the latest view, as [`join_texts`] joins them.
    texts: Bytes,
    source_bytes: u32,
    campaign_bytes: u32,
}

/// Source and campaign of a visit's first view.
#[derive(Default)]
pub(super) struct Origin {
    source: Bytes,
    campaign: Bytes,
}

impl Origin {
    pub(super) fn from_view(view: &v1::Event) -> Self {
        // Nodes ignore a longer value, and each later event of the visit would copy it.
        let [source, campaign] = ["source", "campaign"].map(|name| {
            dimension(view, name)
                .filter(|value| value.len() <= MAX_DIMENSION_BYTES)
                .cloned()
                .unwrap_or_default()
        });
        Self { source, campaign }
    }

    pub(super) fn add_to(&self, event: &mut v1::Event) {
        add_dimension(event, VISIT_SOURCE, &self.source);
        add_dimension(event, VISIT_CAMPAIGN, &self.campaign);
    }
}

impl Visit {
    /// Creates the state after a view that has all its dimensions.
    pub(super) fn after_view(view: &v1::Event, views: u64, origin: &Origin, trail: Trail) -> Self {
        Self {
            last_ms: view.time_ms,
            view_ms: view.time_ms,
            views,
            change: 0,
            group: 0,
            trail,
            texts: join_texts(origin, view),
            source_bytes: origin.source.len() as u32,
            campaign_bytes: origin.campaign.len() as u32,
        }
    }

    /// Starts a visit with its first view.
    pub(super) fn start(view: &mut v1::Event) -> Self {
        view.values.extend([value(VISIT_START, 1), value(VISIT_VIEW, 1)]);
        let origin = Origin::from_view(view);
        origin.add_to(view);
        let mut trail = Trail::starting_with(view);
        trail.follow(view);
        Self::after_view(view, 1, &origin, trail)
    }

    /// Continues the visit. Returns the mark that the event makes.
    pub(super) fn continue_with(&mut self, event: &mut v1::Event) -> Option<v1::Event> {
        event.values.extend(pause(event.time_ms.saturating_sub(self.last_ms)));
        self.last_ms = self.last_ms.max(event.time_ms);
        let origin = self.origin();
        origin.add_to(event);
        self.trail.follow(event);
        if !is_view(event) {
            return None;
        }
        event.values.push(value(VISIT_VIEW, 1));
        let mark = if event.time_ms < self.view_ms {
            // The view after it came first, so the mark is for the event itself.
            let page = (event.site.clone(), event.url.clone());
            Some(mark(self.views, page, event.dimensions.clone(), self.view_ms))
        } else {
            let mark = self.mark(event.time_ms);
            self.view_ms = event.time_ms;
            self.texts = join_texts(&origin, event);
            mark
        };
        self.views = self.views.saturating_add(1);
        mark
    }

    pub(super) fn origin(&self) -> Origin {
        let source_end = self.source_bytes as usize;
        Origin {
            source: self.texts.slice(..source_end),
            campaign: self.texts.slice(source_end..self.page_start()),
        }
    }

    /// Returns the mark at the latest view, after which the visit continued at this time.
    pub(super) fn mark(&self, time_ms: i64) -> Option<v1::Event> {
        let mut rest = self.texts.get(self.page_start()..)?;
        let site = self.take_text(&mut rest)?;
        let url = self.take_text(&mut rest)?;
        let mut dimensions = Vec::with_capacity(DIMENSIONS_OF_A_VIEW);
        while let Some(key) = self.take_text(&mut rest) {
            dimensions.push(DimensionsEntry { key, value: self.take_text(&mut rest)? });
        }
        Some(mark(self.views, (site, url), dimensions, time_ms))
    }

    pub(super) fn bytes(&self) -> usize {
        OVERHEAD_BYTES + self.texts.len() + self.trail.text_bytes()
    }

    fn take_text(&self, rest: &mut &[u8]) -> Option<Bytes> {
        let len = take_varint(rest)?;
        let (text, after) = rest.split_at_checked(len as usize)?;
        *rest = after;
        Some(self.texts.slice_ref(text))
    }

    /// Returns the position of the latest view in the texts.
    fn page_start(&self) -> usize {
        self.source_bytes as usize + self.campaign_bytes as usize
    }
}

/// Returns the mark for the view with this number, after which the visit continued at this time.
pub(super) fn mark(
    view: u64,
    (site, url): (Bytes, Bytes),
    dimensions: Vec<DimensionsEntry>,
    time_ms: i64,
) -> v1::Event {
    let kind = if view <= 1 { VISIT_CONTINUED } else { VIEW_CONTINUED };
    let kind = Bytes::from_static(kind.as_bytes());
    v1::Event { site, url, time_ms, kind, dimensions, ..v1::Event::default() }
}

/// Returns the value for the time since the previous event of the visit; `None` if no time has passed.
pub(super) fn pause(ms: i64) -> Option<ValuesEntry> {
    (ms > 0).then(|| value(VISIT_MS, ms.min(PAUSE_MS)))
}

/// Joins source and campaign of a visit with site, URL and dimensions of its latest view. Each text of the view follows its length.
fn join_texts(origin: &Origin, view: &v1::Event) -> Bytes {
    let dimensions = view.dimensions.iter().flat_map(|entry| [&entry.key, &entry.value]);
    let page = [&view.site, &view.url].into_iter().chain(dimensions);
    let page_bytes: usize = page.clone().map(|text| text.len() + 2).sum();
    let mut texts = Vec::with_capacity(origin.source.len() + origin.campaign.len() + page_bytes);
    texts.extend_from_slice(&origin.source);
    texts.extend_from_slice(&origin.campaign);
    for text in page {
        put_varint(text.len() as u64, &mut texts);
        texts.extend_from_slice(text);
    }
    texts.into()
}
