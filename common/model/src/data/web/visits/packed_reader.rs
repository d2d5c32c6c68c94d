//! Packed form of a reader between two events: a limited number of stops in one buffer.
//!
//! The latest stop comes first. An event that is not late unpacks only that one, and copies the others.

use super::PAUSE_MS;
use super::details::LinkDetails;
use super::mark::KeptView;
use super::pack::{Packer, Unpacker, split_record};
use super::page::Page;
use super::reader::{MAX_STOPS, Reader, Stop};
use super::visit::Visit;
use bytes::Bytes;
use std::sync::Arc;

/// Memory of a reader in a hash map, and the overhead of both buffers.
const READER_BYTES: usize = 288;
const USUAL_STOP_BYTES: usize = 256;

/// A clone shares the buffers.
#[derive(Clone, Debug, Default)]
pub(super) struct PackedReader {
    /// Their times are those of the device's clock, so they lack `lag_ms`.
    stops: Bytes,
    /// True if earlier stops are forgotten.
    is_cut: bool,
    pub(super) last_view: KeptView,
    /// Shortest time from the device's clock to the arrival of a post.
    pub(super) lag_ms: Option<i64>,
    /// Session of the device that has told the stops, or 0.
    pub(super) session: u64,
    /// Number of the change that made this state.
    pub(super) change: u64,
    pub(super) group: u64,
    /// Time of that change, but always later than the one before. It orders the states that different processes have of a reader.
    pub(super) version: i64,
}

/// Fields of a stop that can be read without its texts.
#[derive(Clone, Copy)]
pub(super) struct StopHead {
    pub(super) time_ms: i64,
    pub(super) last_ms: i64,
    pub(super) has_page: bool,
}

impl PackedReader {
    /// Returns the head of the latest stop.
    pub(super) fn head(&self) -> Option<StopHead> {
        self.read_head(&mut Unpacker::new(split_record(&self.stops)?.0))
    }

    pub(super) fn latest(&self) -> Option<Stop> {
        let mut input = Unpacker::within(&self.stops, split_record(&self.stops)?.0);
        let StopHead { time_ms, last_ms, has_page } = self.read_head(&mut input)?;
        let mut page = if has_page { Some(Page::unpack(&mut input)?) } else { None };
        let mut visit = Visit::unpack(&mut input)?;
        let recent_story = input.text()?;
        visit.origin.details = LinkDetails::unpack(&mut input);
        if let Some(page) = &mut page {
            page.link.origin.details = LinkDetails::unpack(&mut input);
            page.headline = input.text().unwrap_or_default();
        }
        visit.headline = input.text().unwrap_or_default();
        Some(Stop { time_ms, last_ms, page: page.map(Arc::new), visit: Arc::new(visit), recent_story })
    }

    pub(super) fn lasts_until(&self, time_ms: i64) -> bool {
        self.head().is_some_and(|head| time_ms.saturating_sub(head.last_ms) <= PAUSE_MS)
    }

    /// Returns true if the stops that a device has told replace these, which have no later page.
    pub(super) fn gives_way_to(&self, told: &Self) -> bool {
        let (Some(own), Some(other)) = (self.head(), told.head()) else { return true };
        // Aligning may have moved the stops of a session since they were copied.
        let is_copy = self.session == told.session && !own.has_page;
        is_copy || own.time_ms <= other.time_ms
    }

    pub(super) fn unpack(&self) -> Reader {
        let mut rest = self.clone();
        let mut stops = Vec::with_capacity(2);
        stops.extend(rest.pop());
        Reader { stops, rest }
    }

    pub(super) fn bytes(&self) -> usize {
        // A session shares its buffers with its address.
        let owners = if self.session == 0 { 1 } else { 2 };
        READER_BYTES + (self.stops.len() + self.last_view.0.len()) / owners
    }

    pub(super) fn save(&self, out: &mut Packer) {
        out.bytes(&self.stops);
        out.flag(self.is_cut);
        out.bytes(&self.last_view.0);
        out.flag(self.lag_ms.is_some());
        out.signed(self.lag_ms.unwrap_or(0));
        out.number(self.session);
    }

    pub(super) fn restore(input: &mut Unpacker<'_>) -> Option<Self> {
        Some(Self {
            stops: Bytes::copy_from_slice(input.bytes()?),
            is_cut: input.flag()?,
            last_view: KeptView(Bytes::copy_from_slice(input.bytes()?)),
            lag_ms: input.flag()?.then_some(input.signed()?),
            session: input.number()?,
            ..Self::default()
        })
    }

    fn read_head(&self, input: &mut Unpacker<'_>) -> Option<StopHead> {
        let time_ms = input.signed()?.wrapping_add(self.lag_ms.unwrap_or(0));
        Some(StopHead { time_ms, last_ms: time_ms.wrapping_add(input.signed()?), has_page: input.flag()? })
    }

    fn pop(&mut self) -> Option<Stop> {
        let mut stop = self.latest()?;
        self.stops = self.stops.slice_ref(split_record(&self.stops)?.1);
        if self.is_cut && self.stops.is_empty() {
            stop.page = None;
        }
        Some(stop)
    }
}

impl Reader {
    pub(super) fn unpack_rest(&mut self) {
        while let Some(stop) = self.rest.pop() {
            self.stops.insert(0, stop);
        }
    }

    /// Packs the latest [`MAX_STOPS`]. Returns `None` for a reader without a page.
    pub(super) fn pack(self) -> Option<PackedReader> {
        self.latest()?;
        let Self { stops, mut rest } = self;
        let mut out = Packer::with_capacity(stops.len() * USUAL_STOP_BYTES);
        for stop in stops.iter().rev().take(MAX_STOPS) {
            out.record(|out| stop.pack(rest.lag_ms.unwrap_or(0), out));
        }
        let mut dropped = &rest.stops[..];
        for _ in stops.len()..MAX_STOPS {
            let Some((_, earlier)) = split_record(dropped) else { break };
            dropped = earlier;
        }
        let kept_bytes = rest.stops.len() - dropped.len();
        rest.is_cut |= stops.len() > MAX_STOPS || kept_bytes < rest.stops.len();
        rest.stops = [&out.finish()[..], &rest.stops[..kept_bytes]].concat().into();
        Some(rest)
    }
}

impl Stop {
    fn pack(&self, lag_ms: i64, out: &mut Packer) {
        out.signed(self.time_ms.wrapping_sub(lag_ms));
        out.signed(self.last_ms.wrapping_sub(self.time_ms));
        out.flag(self.page.is_some());
        if let Some(page) = &self.page {
            page.pack(out);
        }
        self.visit.pack(out);
        out.text(&self.recent_story);
        self.visit.origin.details.pack(out);
        if let Some(page) = &self.page {
            page.link.origin.details.pack(out);
            out.text(&page.headline);
        }
        out.text(&self.visit.headline);
    }
}
