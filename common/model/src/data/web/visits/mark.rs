//! Marks: the events that tell that a view was not the last one of its visit.

use super::pack::{Packer, Unpacker};
use super::{
    VIEW_CONTINUED, VISIT_CAMPAIGN, VISIT_CHANNEL, VISIT_CONTENT, VISIT_CONTINUED, VISIT_ENTRY, VISIT_MEDIUM,
    VISIT_SOURCE, VISIT_TERM, add_dimension,
};
use crate::data::wire::put_varint;
use bytes::Bytes;
use tidemark_proto::v1;
use v1::event::DimensionsEntry;

/// Dimensions that all views of a visit share. `reader` changes only if the reader signs in or out.
const OF_VISIT: [&str; 18] = [
    "device",
    "browser",
    "os",
    "country",
    "region",
    "subdivision",
    "city",
    "language",
    "visitor_type",
    "reader",
    "loyalty",
    VISIT_ENTRY,
    VISIT_SOURCE,
    VISIT_CAMPAIGN,
    VISIT_CHANNEL,
    VISIT_MEDIUM,
    VISIT_CONTENT,
    VISIT_TERM,
];

/// Dimensions of a single view by which exits and bounces are listed. Devices store the positions, so only append.
const OF_VIEW: [&str; 9] =
    ["author", "section", "tag", "channel", "source", "campaign", "referrer", "published_at", "story_length"];
/// They must fit into a cookie.
const MAX_CARRIED_BYTES: usize = 512;

/// Those dimensions of a device's last view, for an edge that has not seen it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct CarriedView(pub(super) Bytes);

impl CarriedView {
    pub(super) fn new(view: &v1::Event) -> Self {
        let mut out = Packer::with_capacity(MAX_CARRIED_BYTES / 2);
        let mut room = MAX_CARRIED_BYTES;
        for DimensionsEntry { key, value } in &view.dimensions {
            if let Some(at) = OF_VIEW.iter().position(|name| key == name.as_bytes())
                && value.len() <= room
            {
                room -= value.len();
                out.number(at as u64);
                out.bytes(value);
            }
        }
        Self(out.finish().into())
    }

    pub(super) fn add_to(&self, mark: &mut v1::Event) {
        let mut input = Unpacker::new(&self.0);
        while let Some(name) = input.number().and_then(|at| OF_VIEW.get(at as usize).copied())
            && let Some(value) = input.bytes().filter(|value| str::from_utf8(value).is_ok())
        {
            add_dimension(mark, name, &self.0.slice_ref(value));
        }
    }
}

/// URL and dimensions of a view in one buffer, each after its length. Empty if no view is kept.
#[derive(Clone, Debug, Default)]
pub(super) struct KeptView(pub(super) Bytes);

impl KeptView {
    pub(super) fn new(view: &v1::Event) -> Self {
        let dimensions = view.dimensions.iter().flat_map(|entry| [&entry.key, &entry.value]);
        let texts = std::iter::once(&view.url).chain(dimensions);
        let mut buffer = Vec::with_capacity(texts.clone().map(|text| text.len() + 2).sum());
        for text in texts {
            put_varint(text.len() as u64, &mut buffer);
            buffer.extend_from_slice(text);
        }
        Self(buffer.into())
    }

    /// Returns the mark of this view, which has this number in its visit.
    pub(super) fn mark(&self, number: u64, next: &v1::Event) -> Option<v1::Event> {
        let mut texts = Unpacker::new(&self.0);
        let url = self.0.slice_ref(texts.bytes()?);
        let mut dimensions = Vec::with_capacity(next.dimensions.capacity());
        while let Some(key) = texts.bytes() {
            dimensions.push(DimensionsEntry {
                key: self.0.slice_ref(key),
                value: self.0.slice_ref(texts.bytes()?),
            });
        }
        Some(mark(number, url, dimensions, next))
    }
}

/// Returns the mark of a view of which only the URL is known.
pub(super) fn mark_at(url: &Bytes, number: u64, next: &v1::Event) -> Option<v1::Event> {
    let shared =
        next.dimensions.iter().filter(|entry| OF_VISIT.iter().any(|name| entry.key == name.as_bytes()));
    (!url.is_empty()).then(|| mark(number, url.clone(), shared.cloned().collect(), next))
}

fn mark(number: u64, url: Bytes, dimensions: Vec<DimensionsEntry>, next: &v1::Event) -> v1::Event {
    let kind = if number <= 1 { VISIT_CONTINUED } else { VIEW_CONTINUED };
    let kind = Bytes::from_static(kind.as_bytes());
    v1::Event {
        site: next.site.clone(),
        url,
        time_ms: next.time_ms,
        kind,
        dimensions,
        ..v1::Event::default()
    }
}
