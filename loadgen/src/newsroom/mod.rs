//! Events of a fictional local newspaper: weeks of readers who visit, come back and follow the news, and bots.
//!
//! Owns: the order of events in time, the pages of a visit, and its engaged time.
//! Does not own: the number of visits at a time (`rhythm`), articles (`stories`), readers and their origin (`readers`), sending.
//!
//! Invariants:
//! * Events ascend by time.
//! * The same seed, times and rate result in the same events.
//! * Memory does not grow with the number of events.

mod readers;
mod rhythm;
mod stories;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rand_distr::{Distribution, LogNormal};
use readers::{Reader, Readers};
use rhythm::Rhythm;
use std::collections::BTreeMap;
use stories::{Page, Stories};
use tidemark_model::data::event::OTHER_REQUEST;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1::{self, event};

/// Average number of pages per visit. The constants of [`Newsroom::visit`] result in it; a test compares.
const PAGES_PER_VISIT: f64 = 2.1;
/// Requests of bots per page view.
const BOTS_PER_VIEW: f64 = 0.12;
/// Probability that a reader opens another page.
const READS_ON: f64 = 0.53;
/// The same for readers who came for a story that everybody shares.
const READS_ON_AFTER_SHARED: f64 = 0.2;
const MAX_PAGES: u32 = 30;
/// Fraction of articles that readers share.
const SHARES: f64 = 0.012;

/// Dimensions of the events beside those of the default schema.
pub const MORE_DIMENSIONS: [&str; 2] = ["title", "author"];

/// Generator of the events.
pub struct Newsroom {
    random: StdRng,
    site: Bytes,
    rhythm: Rhythm,
    stories: Stories,
    readers: Readers,
    next_arrival_ms: f64,
    /// Later events of visits that have begun, by time and order of creation.
    pending: BTreeMap<(i64, u64), v1::Event>,
    created: u64,
    variation: LogNormal<f64>,
}

impl Newsroom {
    /// Makes the generator for the time from `from` on, with this average number of page views per second. A story goes viral shortly
    /// before `now`, and another one some days earlier.
    pub fn new(seed: u64, site: &str, from: EventTime, now: EventTime, views_per_second: f64) -> Self {
        let views_per_second = views_per_second.max(f64::MIN_POSITIVE);
        let rhythm = Rhythm::new(seed, now.as_unix_ms());
        Self {
            random: StdRng::seed_from_u64(seed),
            site: Bytes::copy_from_slice(site.as_bytes()),
            stories: Stories::new(seed, &rhythm.shared),
            readers: Readers::new(seed, site, views_per_second * 86_400.0 / PAGES_PER_VISIT),
            rhythm: rhythm.with_rate(views_per_second / PAGES_PER_VISIT, views_per_second * BOTS_PER_VIEW),
            next_arrival_ms: from.as_unix_ms() as f64,
            pending: BTreeMap::new(),
            created: 0,
            variation: stories::log_normal(0.9),
        }
    }

    /// Returns the next event before `until`, or `None` if all of them were returned.
    pub fn next_before(&mut self, until: EventTime) -> Option<v1::Event> {
        let until_ms = until.as_unix_ms();
        loop {
            let first_ms = self.pending.first_key_value().map_or(i64::MAX, |((time_ms, _), _)| *time_ms);
            let arrival_ms = self.next_arrival_ms as i64;
            if arrival_ms < until_ms && arrival_ms <= first_ms {
                self.arrive(arrival_ms);
            } else if first_ms < until_ms {
                return self.pending.pop_first().map(|(_, event)| event);
            } else {
                return None;
            }
        }
    }

    fn arrive(&mut self, time_ms: i64) {
        let rates = self.rhythm.at(time_ms);
        // Arrivals are independent, so the time between them is distributed exponentially.
        let wait_s = -(1.0 - self.random.random::<f64>()).ln() / rates.total();
        self.next_arrival_ms += (wait_s * 1_000.0).max(0.001);
        self.stories.update(time_ms);
        let choice = self.random.random_range(0.0..rates.total());
        if choice < rates.bots {
            self.crawl(time_ms);
        } else if choice < rates.bots + rates.shared {
            let reader = self.readers.follower(&mut self.random, &rates.by_country);
            let page = self.stories.shared(time_ms, &mut self.random);
            self.visit(time_ms, &reader, page, READS_ON_AFTER_SHARED);
        } else {
            let reader = self.readers.next(&mut self.random, &rates.by_country, time_ms);
            let page = if reader.origin.is_to_front(&mut self.random) {
                self.stories.front()
            } else {
                self.stories.landing(&mut self.random)
            };
            self.visit(time_ms, &reader, page, READS_ON);
        }
    }

    /// Adds the events of a visit that begins on `page`.
    fn visit(&mut self, mut time_ms: i64, reader: &Reader, mut page: Page, reads_on: f64) {
        let internal = self.readers.internal();
        let mut pause_ms = 0;
        for nth in 0..MAX_PAGES {
            let origin = if nth == 0 { &reader.origin } else { &internal };
            let engaged_ms = (page.engaged_ms * self.vary()).clamp(400.0, 900_000.0) as i64;
            let mut dimensions = reader.dimensions();
            dimensions.extend(origin.dimensions.iter().cloned());
            dimensions.extend(page.dimensions());
            dimensions.extend([dimension("request", "page"), dimension("status", "2xx")]);
            dimensions.extend(reader.origin.of_visit());
            let reads_on = nth + 1 < MAX_PAGES && self.random.random_bool(reads_on);
            let mut values = vec![
                value("visit_view", 1),
                value("engaged_ms", engaged_ms),
                value("load_ms", (reader.load_ms * self.vary().sqrt()).min(30_000.0) as i64),
                value("bytes", (page.bytes * (0.9 + 0.2 * self.random.random::<f64>())) as i64),
            ];
            if nth == 0 {
                values.push(value("visit_start", 1));
            }
            // The tracker reports the time on the last page as well.
            let last_ms = if reads_on { 0 } else { engaged_ms };
            values.push(value("visit_ms", pause_ms + last_ms));
            let marked = dimensions.clone();
            if page.is_article && self.random.random_bool(SHARES) {
                let shared = (dimensions.clone(), Vec::new());
                self.add(time_ms + engaged_ms, "share", page.url.clone(), reader.hash, shared);
            }
            self.add(time_ms, "view", page.url.clone(), reader.hash, (dimensions, values));
            if !reads_on {
                break;
            }
            pause_ms = engaged_ms + self.random.random_range(1_000..8_000);
            time_ms += pause_ms;
            // The mark of a view that was not the last one, as edges make it.
            let mark = if nth == 0 { "visit_continued" } else { "view_continued" };
            self.add(time_ms, mark, page.url.clone(), 0, (marked, Vec::new()));
            page = self.stories.next(&page, &mut self.random);
        }
    }

    /// Adds a request that shows no page to a person.
    fn crawl(&mut self, time_ms: i64) {
        let page = self.stories.landing(&mut self.random);
        let (hash, mut dimensions) = self.readers.bot(&mut self.random);
        dimensions.extend(page.section());
        let values = vec![value("bytes", page.bytes as i64)];
        self.add(time_ms, OTHER_REQUEST, page.url, hash, (dimensions, values));
    }

    fn add(
        &mut self,
        time_ms: i64,
        kind: &'static str,
        url: Bytes,
        visitor_hash: u64,
        (dimensions, values): (Vec<event::DimensionsEntry>, Vec<event::ValuesEntry>),
    ) {
        let event = v1::Event {
            site: self.site.clone(),
            url,
            time_ms,
            kind: Bytes::from_static(kind.as_bytes()),
            visitor_hash,
            dimensions,
            values,
            ..v1::Event::default()
        };
        self.created += 1;
        self.pending.insert((time_ms, self.created), event);
    }

    fn vary(&mut self) -> f64 {
        self.variation.sample(&mut self.random)
    }
}

fn dimension(name: &'static str, value: &'static str) -> event::DimensionsEntry {
    dimension_of(name, Bytes::from_static(value.as_bytes()))
}

fn dimension_of(name: &'static str, value: Bytes) -> event::DimensionsEntry {
    event::DimensionsEntry { key: Bytes::from_static(name.as_bytes()), value }
}

fn value(name: &'static str, value: i64) -> event::ValuesEntry {
    event::ValuesEntry { key: Bytes::from_static(name.as_bytes()), value }
}

/// Mixes numbers into one that looks random and is always the same.
fn mix(numbers: [u64; 3]) -> u64 {
    let bytes: Vec<u8> = numbers.iter().flat_map(|number| number.to_le_bytes()).collect();
    xxhash_rust::xxh3::xxh3_64(&bytes)
}

#[cfg(test)]
mod tests;
