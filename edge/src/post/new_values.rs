//! Limit on the new values of a dimension that one address brings to a site.
//!
//! A value beyond the limit becomes `(other)`, and its event counts. Known values are free, so readers who share an address with a flood keep theirs.

use crate::api::address;
use bytes::Bytes;
use foldhash::SharedSeed;
use foldhash::fast::SeedableRandomState;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, Hasher, RandomState};
use std::net::IpAddr;
use tidemark_model::cluster::quota::fair_tables::{FairTable, FairTables};
use tidemark_model::data::frames::cardinality::OTHER;
use tidemark_model::data::schema::{DEFAULT_DIMENSIONS, Schema};
use tidemark_model::data::time::{BUCKET_SECONDS, EventTime};
use tidemark_proto::v1;

const WINDOW_MS: u64 = BUCKET_SECONDS as u64 * 1_000;
/// Limit in a window, as seconds of the rate of an address.
const RATE_SECONDS: u32 = 20;
/// Limit at the default rate, and at lower ones.
const MIN_LIMIT: u32 = 2_000;
/// Values and counters of all sites.
const MAX_ENTRIES: usize = 500_000;

pub(crate) struct NewValues {
    /// `None` if addresses have no rate either.
    limit: Option<u32>,
    /// Its seed is secret, so that a sender cannot choose values with equal hashes.
    hasher: SeedableRandomState,
    windows: Mutex<FairTables<Window>>,
}

#[derive(Default)]
struct Window {
    start_ms: i64,
    /// Hashes of dimension and value.
    values: HashSet<u64, BuildHasherDefault<Prehashed>>,
    /// Numbers of new values, by a hash of dimension and address.
    counts: HashMap<u64, u32>,
}

/// Hasher for keys that are hashes with a secret seed already.
#[derive(Default)]
struct Prehashed(u64);

impl Hasher for Prehashed {
    fn write(&mut self, hash: &[u8]) {
        self.0 = hash.first_chunk().copied().map_or(0, u64::from_ne_bytes);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

impl FairTable for Window {
    fn size(&self) -> usize {
        self.values.len() + self.counts.len()
    }

    fn make_room(&mut self) {
        *self = Self::default();
    }
}

impl NewValues {
    pub(crate) fn new(address_rate: u32) -> Self {
        Self {
            limit: (address_rate > 0).then(|| address_rate.saturating_mul(RATE_SECONDS).max(MIN_LIMIT)),
            hasher: SeedableRandomState::with_seed(
                RandomState::new().hash_one(0),
                SharedSeed::global_random(),
            ),
            windows: Mutex::new(FairTables::new(MAX_ENTRIES, Window::default)),
        }
    }

    pub(crate) const fn has_limit(&self) -> bool {
        self.limit.is_some()
    }

    /// Replaces the values of a post that exceed the limit. Returns their numbers by dimension.
    pub(crate) fn cap(
        &self,
        events: &mut [v1::Event],
        site: &str,
        sender: IpAddr,
        now: EventTime,
        schema: Option<&Schema>,
    ) -> BTreeMap<String, u64> {
        let mut capped = BTreeMap::new();
        let Some(limit) = self.limit else { return capped };
        // The `address` of an event is up to its sender.
        let address = address::rate_key(sender);
        let now_ms = now.as_unix_ms();
        self.windows.lock().update(site, |window| {
            if now_ms.abs_diff(window.start_ms) >= WINDOW_MS {
                *window = Window { start_ms: now_ms, ..Window::default() };
            }
            for entry in events.iter_mut().flat_map(|event| &mut event.dimensions) {
                let value = self.hasher.hash_one((&entry.key[..], &entry.value[..]));
                if entry.value.is_empty() || window.values.contains(&value) {
                    continue;
                }
                let Some(name) = limited_name(&entry.key, schema) else { continue };
                let sender = self.hasher.hash_one((name, address));
                let count = window.counts.entry(sender).or_default();
                if *count < limit {
                    *count += 1;
                    window.values.insert(value);
                } else {
                    *capped.entry(name.to_owned()).or_default() += 1;
                    entry.value = Bytes::from_static(OTHER.as_bytes());
                }
            }
        });
        capped
    }
}

/// Returns the name of a dimension of the schema. The values of other dimensions displace nothing.
fn limited_name<'a>(key: &'a [u8], schema: Option<&Schema>) -> Option<&'a str> {
    let name = str::from_utf8(key).ok()?.trim();
    schema
        .map_or_else(|| DEFAULT_DIMENSIONS.contains(&name), |schema| schema.dimension_index(name).is_some())
        .then_some(name)
}
