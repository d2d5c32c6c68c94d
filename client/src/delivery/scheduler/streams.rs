//! State of the streams to nodes, as the scheduler knows it.

use crate::delivery::block::BlockKey;
use crate::placement::region_routes::RegionRoutes;
use crate::placement::routes::Routes;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::Instant;

#[derive(Clone, Copy, Debug)]
pub(crate) struct StreamLimits {
    pub(crate) blocks: usize,
    pub(crate) bytes: usize,
}

/// State of one stream, which may be closed.
#[derive(Debug)]
pub(super) struct StreamState {
    /// Number of blocks in flight, and their size.
    pub(super) blocks: usize,
    pub(super) bytes: usize,
    /// Time of the last reply, or of the first block since the stream was idle.
    pub(super) last_received: Instant,
    /// Consecutive failures since the last reply.
    pub(super) failures: u32,
    pub(super) down_until: Option<Instant>,
    /// Blocks that wait for room.
    pub(super) parked: BTreeSet<BlockKey>,
}

impl StreamState {
    fn new(now: Instant) -> Self {
        Self {
            blocks: 0,
            bytes: 0,
            last_received: now,
            failures: 0,
            down_until: None,
            parked: BTreeSet::new(),
        }
    }

    fn availability(&self, limits: StreamLimits, now: Instant) -> Availability {
        match self.down_until {
            Some(until) if until > now => Availability::Down(until),
            // After a failure, a single block tests the stream. All others go to other nodes.
            _ if self.failures > 0 && self.blocks > 0 => Availability::Probing,
            _ if self.blocks >= limits.blocks || self.bytes >= limits.bytes => Availability::Full,
            _ => Availability::Free,
        }
    }

    /// Returns the number of further blocks that the stream accepts.
    pub(super) fn room(&self, limits: StreamLimits) -> usize {
        if self.failures > 0 {
            usize::from(self.blocks == 0)
        } else if self.bytes >= limits.bytes {
            0
        } else {
            limits.blocks.saturating_sub(self.blocks)
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Availability {
    Free,
    Full,
    Probing,
    Down(Instant),
}

/// Next step of a ready block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Choice {
    Send(Arc<str>),
    /// Wait for room on this stream.
    Park(Arc<str>),
    /// All streams are down, at least until this time.
    Delay(Option<Instant>),
}

/// Streams to all nodes, by address.
#[derive(Debug)]
pub(super) struct Streams {
    pub(super) limits: StreamLimits,
    pub(super) states: BTreeMap<Arc<str>, StreamState>,
}

impl Streams {
    pub(super) fn new(limits: StreamLimits) -> Self {
        Self { limits, states: BTreeMap::new() }
    }

    /// Chooses the stream for a block: the first in the shard's order that is not down, after the nodes to skip. Further regions
    /// follow the nodes of the first one.
    ///
    /// A full stream is waited for. A slow owner is slow for every node that forwards to it, and going around it would only move
    /// its load to other nodes.
    pub(super) fn choose(
        &self,
        regions: &[Arc<Routes>],
        shard: u32,
        skipped_nodes: u32,
        now: Instant,
    ) -> Choice {
        let order =
            regions.iter().flat_map(|routes| (0..routes.count()).filter_map(move |at| routes.at(shard, at)));
        let count: usize = regions.iter().map(|routes| routes.count()).sum();
        let mut probing = None;
        let mut earliest = None::<Instant>;
        for address in order.cycle().skip(skipped_nodes as usize % count.max(1)).take(count) {
            let stream = self.states.get(address);
            match stream.map_or(Availability::Free, |stream| stream.availability(self.limits, now)) {
                Availability::Free => return Choice::Send(Arc::clone(address)),
                Availability::Full => return Choice::Park(Arc::clone(address)),
                Availability::Probing => _ = probing.get_or_insert(address),
                Availability::Down(until) => {
                    earliest = Some(earliest.map_or(until, |earliest| earliest.min(until)));
                }
            }
        }
        match probing {
            Some(address) => Choice::Park(Arc::clone(address)),
            None => Choice::Delay(earliest),
        }
    }

    pub(super) fn add_block(&mut self, address: &Arc<str>, bytes: usize, now: Instant) {
        let stream = self.states.entry(Arc::clone(address)).or_insert_with(|| StreamState::new(now));
        if stream.blocks == 0 {
            stream.last_received = now;
        }
        stream.blocks += 1;
        stream.bytes += bytes;
    }

    pub(super) fn remove_block(&mut self, address: &str, bytes: usize) {
        if let Some(stream) = self.states.get_mut(address) {
            stream.blocks = stream.blocks.saturating_sub(1);
            stream.bytes = stream.bytes.saturating_sub(bytes);
        }
    }

    /// Notes a reply, which shows that the stream works.
    pub(super) fn received(&mut self, address: &str, now: Instant) {
        if let Some(stream) = self.states.get_mut(address) {
            (stream.last_received, stream.failures, stream.down_until) = (now, 0, None);
        }
    }

    /// Removes and returns the parked blocks for which there is room now.
    pub(super) fn unpark(&mut self) -> Vec<BlockKey> {
        let limits = self.limits;
        let mut unparked = Vec::new();
        for stream in self.states.values_mut().filter(|stream| !stream.parked.is_empty()) {
            for _ in 0..stream.room(limits) {
                unparked.extend(stream.parked.pop_first());
            }
        }
        unparked
    }

    pub(super) fn unpark_all(&mut self) -> Vec<BlockKey> {
        self.states.values_mut().flat_map(|stream| std::mem::take(&mut stream.parked)).collect()
    }

    /// Removes and returns the idle streams to nodes that are in no route.
    pub(super) fn remove_unrouted(&mut self, routes: &RegionRoutes) -> Vec<Arc<str>> {
        let is_unrouted = |address: &Arc<str>, stream: &StreamState| {
            stream.blocks == 0 && routes.addresses().all(|routed| routed != address)
        };
        let unrouted: Vec<Arc<str>> = self
            .states
            .iter()
            .filter(|(address, stream)| is_unrouted(address, stream))
            .map(|(address, _)| Arc::clone(address))
            .collect();
        for address in &unrouted {
            self.states.remove(address);
        }
        unrouted
    }
}
