//! Recent pages, and which of them are stories. They stand in for markup that did not fit into a device's cookie.

use std::sync::atomic::{AtomicU64, Ordering};
use tidemark_proto::v1;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

const SLOTS: usize = 1 << 16;

/// Each slot has the hash of its latest page, whose lowest bit is set for a story.
pub(super) struct SeenPages(Vec<AtomicU64>);

impl SeenPages {
    pub(super) fn new() -> Self {
        Self((0..SLOTS).map(|_| AtomicU64::new(0)).collect())
    }

    pub(super) fn note(&self, view: &v1::Event, is_story: bool) {
        let (slot, hash) = self.slot(view);
        slot.store(hash | u64::from(is_story), Ordering::Relaxed);
    }

    pub(super) fn is_story(&self, view: &v1::Event) -> Option<bool> {
        let (slot, hash) = self.slot(view);
        let seen = slot.load(Ordering::Relaxed);
        (seen & !1 == hash).then_some(seen & 1 == 1)
    }

    fn slot(&self, view: &v1::Event) -> (&AtomicU64, u64) {
        let hash = xxh3_64_with_seed(&view.url, xxh3_64(&view.site));
        (&self.0[hash as usize % SLOTS], hash & !1)
    }
}
