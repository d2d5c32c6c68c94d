//! Record of all sent events, for verification.
//!
//! Owns: counts of acknowledged events, and of events with an unknown outcome.
//! Does not own: querying the cluster (`check`).
//!
//! The record takes about 40 bytes for each event (a visitor's hash and an exact load time). It exists only in runs with verification.

use super::traffic::{DIMENSIONS, GeneratedEvent, TrafficNames};
use hashbrown::{HashMap, HashSet};
use std::collections::BTreeMap;
use tidemark_model::data::time::BucketStart;

/// Number of events: those that are certainly counted, and those that may be, because their block was given up without an acknowledgement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EventCount {
    /// Acknowledged as counted.
    pub sure: u64,
    /// Neither acknowledged nor refused.
    pub unsure: u64,
}

impl EventCount {
    fn add(&mut self, is_sure: bool) {
        if is_sure {
            self.sure += 1;
        } else {
            self.unsure += 1;
        }
    }
}

/// Events of one site.
#[derive(Debug, Default)]
pub struct SiteCounts {
    /// Counts by number of the URL.
    pub urls: HashMap<u32, EventCount>,
    /// Counts by dimension and position of the value.
    pub values: [HashMap<u16, EventCount>; DIMENSIONS.len()],
    /// Counts by bucket.
    pub buckets: BTreeMap<BucketStart, BucketCounts>,
}

/// Events of one site in one bucket.
#[derive(Debug, Default)]
pub struct BucketCounts {
    /// Number of events.
    pub events: EventCount,
    /// Visitors of certainly counted events.
    pub visitors: HashSet<u64>,
    /// Load times of certainly counted events, in milliseconds.
    pub load_ms: Vec<u32>,
}

/// Sent events by site.
#[derive(Debug, Default)]
pub struct SentEvents {
    sites: BTreeMap<u32, SiteCounts>,
}

impl SentEvents {
    /// Adds events. `is_sure` means that they were acknowledged as counted.
    pub fn note(&mut self, names: &TrafficNames, events: &[GeneratedEvent], is_sure: bool) {
        for made in events {
            let site = self.sites.entry(made.site(names)).or_default();
            site.urls.entry(made.url).or_default().add(is_sure);
            for (counts, &value) in site.values.iter_mut().zip(&made.values) {
                counts.entry(value).or_default().add(is_sure);
            }
            let bucket = site.buckets.entry(BucketStart::containing(made.time)).or_default();
            bucket.events.add(is_sure);
            if is_sure {
                bucket.visitors.insert(made.visitor);
                bucket.load_ms.push(u32::try_from(made.load_ms).unwrap_or(u32::MAX));
            }
        }
    }

    /// Adds the events of another producer.
    pub fn merge(&mut self, other: Self) {
        let add = |mine: &mut EventCount, theirs: EventCount| {
            mine.sure += theirs.sure;
            mine.unsure += theirs.unsure;
        };
        for (number, theirs) in other.sites {
            let mine = self.sites.entry(number).or_default();
            for (url, count) in theirs.urls {
                add(mine.urls.entry(url).or_default(), count);
            }
            for (mine, theirs) in mine.values.iter_mut().zip(theirs.values) {
                for (value, count) in theirs {
                    add(mine.entry(value).or_default(), count);
                }
            }
            for (start, theirs) in theirs.buckets {
                let mine = mine.buckets.entry(start).or_default();
                add(&mut mine.events, theirs.events);
                mine.visitors.extend(theirs.visitors);
                mine.load_ms.extend(theirs.load_ms);
            }
        }
    }

    /// Returns the events by number of the site.
    pub fn sites(&self) -> &BTreeMap<u32, SiteCounts> {
        &self.sites
    }

    /// Returns the number of all events.
    pub fn total(&self) -> EventCount {
        let buckets = self.sites.values().flat_map(|site| site.buckets.values());
        buckets.fold(EventCount::default(), |total, bucket| EventCount {
            sure: total.sure + bucket.events.sure,
            unsure: total.unsure + bucket.events.unsure,
        })
    }
}
