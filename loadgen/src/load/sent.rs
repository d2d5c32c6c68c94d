//! Record of all sent events, for verification.
//!
//! The record takes about 40 bytes for each event (a visitor's hash and an exact load time). It exists only in runs with verification.

use crate::traffic::audience::Attribute;
use crate::traffic::views::View;
use hashbrown::{HashMap, HashSet};
use std::collections::BTreeMap;
use std::ops::AddAssign;
use tidemark_model::data::time::BucketStart;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct EventCount {
    /// Events that were acknowledged as counted.
    pub(super) sure: u64,
    /// Events that may be counted, because their block was given up without an acknowledgement.
    pub(super) unsure: u64,
}

impl AddAssign for EventCount {
    fn add_assign(&mut self, other: Self) {
        self.sure += other.sure;
        self.unsure += other.unsure;
    }
}

#[derive(Default)]
pub(super) struct SiteCounts {
    pub(super) urls: HashMap<u32, EventCount>,
    pub(super) attributes: HashMap<Attribute, EventCount>,
    pub(super) buckets: BTreeMap<BucketStart, BucketCounts>,
}

/// Events of one site in one bucket. Visitors and load times are those of certainly counted events.
#[derive(Default)]
pub(super) struct BucketCounts {
    /// Views only.
    pub(super) events: EventCount,
    pub(super) has_unsure: bool,
    pub(super) visitors: HashSet<u64>,
    pub(super) load_ms: Vec<u32>,
}

#[derive(Default)]
pub(super) struct SentEvents {
    pub(super) total: EventCount,
    pub(super) sites: BTreeMap<u32, SiteCounts>,
}

impl SentEvents {
    pub(super) fn add(&mut self, site: u32, view: &View, is_sure: bool) {
        let count = EventCount { sure: is_sure.into(), unsure: (!is_sure).into() };
        self.total += count;
        let site = self.sites.entry(site).or_default();
        let bucket = site.buckets.entry(BucketStart::containing(view.time)).or_default();
        bucket.has_unsure |= !is_sure;
        if is_sure && view.step.is_none_or(|step| step.has_visitor()) {
            bucket.visitors.insert(view.reader.hash);
        }
        if view.step.is_some_and(|step| !step.is_view()) {
            return;
        }
        *site.urls.entry(view.url).or_default() += count;
        for attribute in view.reader.attributes() {
            *site.attributes.entry(attribute).or_default() += count;
        }
        bucket.events += count;
        if is_sure {
            bucket.load_ms.push(u32::try_from(view.load_ms).unwrap_or(u32::MAX));
        }
    }

    pub(super) fn merge(&mut self, other: Self) {
        self.total += other.total;
        for (number, theirs) in other.sites {
            let mine = self.sites.entry(number).or_default();
            for (url, count) in theirs.urls {
                *mine.urls.entry(url).or_default() += count;
            }
            for (attribute, count) in theirs.attributes {
                *mine.attributes.entry(attribute).or_default() += count;
            }
            for (start, theirs) in theirs.buckets {
                let mine = mine.buckets.entry(start).or_default();
                mine.events += theirs.events;
                mine.has_unsure |= theirs.has_unsure;
                mine.visitors.extend(theirs.visitors);
                mine.load_ms.extend(theirs.load_ms);
            }
        }
    }
}
