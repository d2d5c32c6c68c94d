//! Sends small batches through one node, the relay.
//!
//! A message costs a node far more than a small block does. If each block goes to its first owner, and that one forwards it, a batch takes
//! up to n² messages among n nodes. Through a relay it takes n, and each journal syncs once. The price is one more hop for the blocks that
//! the relay does not own.

use super::streams::Streams;
use crate::placement::routes::Routes;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Producers share few relays, so that their batches share messages and syncs as well.
const NODES_PER_RELAY: usize = 4;
/// Most bytes in flight to the relay. Further blocks go to their owners, so that bulk loads use the links of all nodes.
pub(super) const RELAY_BYTES: usize = 1 << 20;
/// Time without a reply from which the relay counts as slow.
pub(super) const SLOW_AFTER: Duration = Duration::from_millis(500);
/// Time in which blocks go to their owners after the relay was slow, or a delivery failed.
pub(super) const RELAY_PAUSE: Duration = Duration::from_secs(60);
/// The same after a site was over its quota. Each node has a quota of its own, so the site needs all of them.
pub(super) const QUOTA_PAUSE: Duration = Duration::from_secs(24 * 3600);

#[derive(Debug)]
pub(super) struct Relay {
    /// Random number that spreads producers over the relays.
    lot: u32,
    paused_until: Option<Instant>,
}

impl Relay {
    pub(super) fn new(lot: u32) -> Self {
        Self { lot, paused_until: None }
    }

    pub(super) fn pause(&mut self, until: Instant) {
        self.paused_until = self.paused_until.max(Some(until));
    }

    /// Returns the relay, if it takes a further block of this size.
    pub(super) fn choose(
        &mut self,
        routes: &Routes,
        streams: &Streams,
        bytes: usize,
        now: Instant,
    ) -> Option<Arc<str>> {
        if self.paused_until.is_some_and(|until| now < until) {
            return None;
        }
        let nodes = routes.healthy();
        let relay = &nodes[(self.lot as usize).checked_rem(nodes.len().div_ceil(NODES_PER_RELAY))?];
        let stream = streams.states.get(relay);
        if stream.is_some_and(|stream| stream.blocks > 0 && now - stream.last_received >= SLOW_AFTER) {
            self.pause(now + RELAY_PAUSE);
            return None;
        }
        let is_free = stream.is_none_or(|stream| stream.failures == 0 && stream.room(streams.limits) > 0);
        let bytes_in_flight = stream.map_or(0, |stream| stream.bytes);
        (is_free && bytes_in_flight + bytes <= RELAY_BYTES).then(|| Arc::clone(relay))
    }
}
