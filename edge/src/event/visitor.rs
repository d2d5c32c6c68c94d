//! Hashes of visitors. Addresses and user agents are hashed, and never stored.
//!
//! Invariant: a reader has one hash for all events of a local day, at every edge of the cluster. One who reads over midnight keeps that of the
//! day before for one more day, so that the visit goes on, and *now* has the reader once.

use crate::readers::ReaderMemory;
use crate::readers::notes::Note;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::visitor::{salt_of_day, salt_of_key, visitor_hash};
use tidemark_model::data::web::visits::PAUSE;

/// Identification of visitors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VisitorMode {
    /// Hash of address and user agent with a new salt for each day of the site. Returning visitors are not recognised on the next day.
    Daily {
        /// Secret from which the salts of all days are derived. Without it, they are random, and cannot be reproduced.
        key: Option<String>,
    },
    /// Hash of address and user agent with a permanent key. Returning visitors are recognised.
    Fixed {
        /// The key, which must be the same on all edges.
        key: String,
    },
    /// No identification: only visitors that events name are counted.
    None,
}

/// Source of random bytes.
pub type RandomSource = Arc<dyn Fn(&mut [u8]) -> io::Result<()> + Send + Sync>;

pub(crate) struct Visitors {
    pub(crate) mode: VisitorMode,
    pub(crate) memory: Arc<ReaderMemory>,
}

impl Visitors {
    /// Returns visitors with a permanent key.
    #[cfg(any(test, feature = "fuzzing"))]
    pub(crate) fn fixed() -> Self {
        let mode = VisitorMode::Fixed { key: "sixteen characters".to_owned() };
        let entropy: RandomSource = Arc::new(|_| Ok(()));
        let memory = ReaderMemory::new(&mode, crate::visits::budget::MemoryBudget::new(1 << 20), &entropy);
        Self { mode, memory: Arc::new(memory) }
    }

    /// Returns the hash of a visitor of a site, for an event at `time`; 0 if visitors are not identified.
    ///
    /// # Errors
    /// If a new salt is needed and the system has no random numbers.
    pub(crate) fn hash(
        &self,
        site: &str,
        address: IpAddr,
        agent: &[u8],
        time: EventTime,
        now: EventTime,
    ) -> io::Result<u64> {
        let ReaderMemory { visits, notes, salts, .. } = &*self.memory;
        let key = match &self.mode {
            VisitorMode::None => return Ok(0),
            VisitorMode::Fixed { key } => return Ok(visitor_hash(&salt_of_key(key), site, address, agent)),
            VisitorMode::Daily { key } => key.as_deref(),
        };
        let hash_on = |date| -> io::Result<u64> {
            let salt = key.map_or_else(|| salts.daily(site, date, now), |key| Ok(salt_of_day(key, date)))?;
            Ok(visitor_hash(&salt, site, address, agent))
        };
        let time = time.min(now);
        let timezone = salts.timezone(site);
        let date = timezone.date(time);
        let hash = hash_on(date)?;
        if let Some(kept) = notes.get(site, hash) {
            return Ok(kept);
        }
        if timezone.date(time.minus(PAUSE)) >= date {
            return Ok(hash);
        }
        let has_later_visit = visits.is_running(site, hash, time);
        if has_later_visit && now.since(time) < PAUSE {
            return Ok(hash);
        }
        let yesterdays = hash_on(date - 1)?;
        match notes.get(site, yesterdays) {
            // No hash lasts a third day.
            Some(kept) => visits.rename(site, kept, hash, now),
            None if visits.is_running(site, yesterdays, time) => {
                if !has_later_visit {
                    notes.add(site, Note { key: hash, value: yesterdays, time: now });
                }
                return Ok(yesterdays);
            }
            None => {}
        }
        Ok(hash)
    }
}
