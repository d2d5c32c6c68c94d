//! Spooled blocks that nodes refuse while they accept others: those of a site over its quota, and orders whose vote must wait.
//!
//! They wait apart from the window of the spool, so that the other blocks pass them. A few of them try again, and each one that is
//! completed releases two more.

use crate::delivery::block::BlockKey;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::blocks::site_events::SiteEvents;
use tidemark_proto::v1;
use tokio::time::Instant;

/// Blocks of a site that try its quota together. Each node has a quota of its own.
const PROBES: usize = 8;
/// Pause after these, unless a refusal names a shorter one.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// Blocks with their number of events.
type BlocksOnDisk = BTreeMap<BlockKey, u32>;

#[derive(Debug, Default)]
pub(crate) struct HeldBlocks {
    queues: BTreeMap<Arc<str>, SiteQueue>,
    /// Site of each block that was held and is not completed.
    sites: BTreeMap<BlockKey, Arc<str>>,
}

#[derive(Debug)]
struct SiteQueue {
    waiting: BlocksOnDisk,
    /// Includes the released blocks.
    incomplete: usize,
    due: Instant,
}

impl SiteQueue {
    fn release(&mut self, blocks: usize, released: &mut BlocksOnDisk) {
        released.extend(std::iter::from_fn(|| self.waiting.pop_first()).take(blocks));
    }
}

impl HeldBlocks {
    pub(super) fn hold_for_quota(&mut self, key: BlockKey, block: &v1::Block, due: Instant) {
        self.hold(key, only_site(block).unwrap_or_default(), block.event_count, due);
    }

    /// Orders wait in the queue without a site, so their sites are not paused.
    pub(super) fn hold_order(&mut self, key: BlockKey, due: Instant) {
        self.hold(key, Arc::default(), 1, due);
    }

    fn hold(&mut self, key: BlockKey, site: Arc<str>, events: u32, due: Instant) {
        // A block stays in its first queue, which counts it as incomplete.
        let site = self.sites.get(&key).cloned().unwrap_or(site);
        let queue = self.queues.entry(Arc::clone(&site)).or_insert_with(|| SiteQueue {
            waiting: BlocksOnDisk::new(),
            incomplete: 0,
            due,
        });
        queue.due = queue.due.min(due);
        queue.waiting.insert(key, events);
        queue.incomplete += usize::from(self.sites.insert(key, site).is_none());
    }

    pub(super) fn release_due(&mut self, now: Instant, released: &mut BlocksOnDisk) {
        for queue in self.queues.values_mut().filter(|queue| queue.due <= now) {
            queue.release(PROBES, released);
            queue.due = now + PROBE_INTERVAL;
        }
    }

    /// Forgets a block that has its outcome. If it still waits, it is among the released ones.
    pub(super) fn complete(&mut self, key: BlockKey, released: &mut BlocksOnDisk) {
        let Some(site) = self.sites.remove(&key) else { return };
        let Some(queue) = self.queues.get_mut(&site) else { return };
        released.extend(queue.waiting.remove_entry(&key));
        queue.release(2, released);
        queue.incomplete -= 1;
        if queue.incomplete == 0 {
            self.queues.remove(&site);
        }
    }

    pub(super) fn into_waiting(self) -> impl Iterator<Item = (BlockKey, u32)> {
        self.queues.into_values().flat_map(|queue| queue.waiting)
    }

    pub(super) fn next_due(&self) -> Option<Instant> {
        self.queues.values().map(|queue| queue.due).min()
    }

    pub(crate) fn count(&self) -> usize {
        self.sites.len()
    }

    pub(crate) fn sites(&self) -> BTreeSet<Arc<str>> {
        self.queues.keys().filter(|site| !site.is_empty()).cloned().collect()
    }
}

/// Returns `None` for a block of several sites, which was made before the nodes had quotas.
fn only_site(block: &v1::Block) -> Option<Arc<str>> {
    let events = SiteEvents::of(block)?;
    let mut sites = events.iter();
    let (site, _) = sites.next()?;
    sites.next().is_none().then(|| site.into())
}
