//! Numbers that an edge remembers for a day: the own events that readers have sent, and the hashes that readers keep over midnight.

use parking_lot::Mutex;
use std::collections::{HashMap, VecDeque};
use std::time::Duration;
use tidemark_model::cluster::quota::fair_tables::{Evictions, FairTable, FairTables};
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::visits::{Packer, Unpacker};

/// The longest day, and a late event after it.
const KEEP: Duration = Duration::from_hours(26);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Note {
    /// A hash that includes the date.
    pub(crate) key: u64,
    pub(crate) value: u64,
    pub(crate) time: EventTime,
}

impl Note {
    pub(super) fn pack(&self, out: &mut Packer) {
        out.number(self.key);
        out.number(self.value);
        out.signed(self.time.as_unix_ms());
    }

    pub(super) fn unpack(input: &mut Unpacker<'_>) -> Option<Self> {
        Some(Self {
            key: input.number()?,
            value: input.number()?,
            time: EventTime::from_unix_ms(input.signed()?),
        })
    }
}

pub(crate) struct DayNotes {
    by_site: Mutex<FairTables<SiteNotes>>,
    /// Notes that the next batch takes to the log.
    unlogged: Mutex<Vec<(String, Note)>>,
}

#[derive(Default)]
struct SiteNotes {
    values: HashMap<u64, u64>,
    by_age: VecDeque<(u64, EventTime)>,
}

impl SiteNotes {
    fn forget_oldest(&mut self, count: usize) {
        for (key, _) in self.by_age.drain(..count) {
            self.values.remove(&key);
        }
        if self.by_age.capacity() > 3 * self.by_age.len() {
            self.values.shrink_to(2 * self.by_age.len());
            self.by_age.shrink_to(2 * self.by_age.len());
        }
    }
}

impl FairTable for SiteNotes {
    fn size(&self) -> usize {
        self.by_age.len()
    }

    fn make_room(&mut self) {
        self.forget_oldest(self.by_age.len().div_ceil(8));
    }
}

impl DayNotes {
    pub(super) fn new(limit: usize) -> Self {
        Self { by_site: Mutex::new(FairTables::new(limit, SiteNotes::default)), unlogged: Mutex::default() }
    }

    pub(crate) fn get(&self, site: &str, key: u64) -> Option<u64> {
        self.by_site.lock().get(site)?.values.get(&key).copied()
    }

    /// Adds a note that this edge has made.
    pub(crate) fn add(&self, site: &str, note: Note) {
        self.merge(site, note);
        self.unlogged.lock().push((site.to_owned(), note));
    }

    pub(crate) fn take_unlogged(&self) -> Vec<(String, Note)> {
        std::mem::take(&mut self.unlogged.lock())
    }

    pub(super) fn merge(&self, site: &str, Note { key, value, time }: Note) {
        self.by_site.lock().update(site, |notes| {
            if notes.values.insert(key, value).is_none() {
                notes.by_age.push_back((key, time));
            }
        });
    }

    pub(super) fn sites(&self) -> Vec<String> {
        self.by_site.lock().iter().map(|(site, _)| site.to_owned()).collect()
    }

    pub(super) fn all(&self, site: &str) -> Vec<Note> {
        let by_site = self.by_site.lock();
        let Some(notes) = by_site.get(site) else { return Vec::new() };
        notes.by_age.iter().map(|&(key, time)| Note { key, value: notes.values[&key], time }).collect()
    }

    /// Forgets the notes of past days. Returns the evictions since the last call.
    pub(crate) fn forget_old(&self, now: EventTime) -> Evictions {
        let mut by_site = self.by_site.lock();
        by_site.expire(|notes| {
            notes.forget_oldest(notes.by_age.iter().take_while(|(_, time)| now.since(*time) > KEEP).count());
        });
        by_site.take_evictions()
    }
}
