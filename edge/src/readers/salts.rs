//! The edge's copy of the [salts](SiteSalts) and time zones of its sites.
//!
//! Invariant: the salt of a day leaves the disk and the nodes half an hour after the site's midnight, when no visit of that day can go on. It
//! leaves this memory after four hours, so that late events count for their visitor.

use crate::event::visitor::RandomSource;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::calendar::{Calendar, Timezone};
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical::site_name;
use tidemark_model::data::web::salts::SiteSalts;
use tidemark_model::data::web::visitor::Salt;
use tidemark_model::data::web::visits::{LONGEST_STAY_MS, PAUSE};
use tidemark_proto::v1;

/// Clones share their state.
#[derive(Clone)]
pub(crate) struct Salts {
    state: Arc<Mutex<SaltsBySite>>,
    entropy: RandomSource,
}

#[derive(Default)]
struct SaltsBySite {
    sites: BTreeMap<String, SiteSalts>,
    /// True if the nodes have not seen some salts yet.
    has_drawn: bool,
    /// Salt from an [old file](super::old_files), for today at all sites. It is kept apart until their time zones are known.
    inherited: Option<Salt>,
}

impl Salts {
    pub(super) fn new(entropy: RandomSource) -> Self {
        Self { state: Arc::default(), entropy }
    }

    pub(crate) fn draw<const N: usize>(&self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        (self.entropy)(&mut bytes)?;
        Ok(bytes)
    }

    pub(crate) fn timezone(&self, site: &str) -> Timezone {
        self.calendar(site).timezone
    }

    pub(crate) fn calendar(&self, site: &str) -> Calendar {
        let state = self.state.lock();
        let Some(salts) = state.sites.get(&*site_name(site)) else { return Calendar::default() };
        Calendar { timezone: salts.timezone.clone(), week_start: salts.week_start }
    }

    /// Returns the salt of a local date. If that is gone, today's stands in.
    ///
    /// # Errors
    /// If a new salt is needed and the system has no random numbers.
    pub(crate) fn daily(&self, site: &str, date: i64, now: EventTime) -> io::Result<Salt> {
        if let Some(inherited) = self.state.lock().inherited {
            return Ok(inherited);
        }
        self.find(site, now, |salts| salts.get(date).or_else(|| salts.get(salts.timezone.date(now))).copied())
    }

    /// Returns the key for the texts of a site's visits.
    pub(crate) fn permanent(&self, site: &str, now: EventTime) -> Option<Salt> {
        self.find(site, now, |salts| salts.permanent().copied()).ok()
    }

    fn find(
        &self,
        site: &str,
        now: EventTime,
        pick: impl Fn(&SiteSalts) -> Option<Salt>,
    ) -> io::Result<Salt> {
        let name = site_name(site);
        let SaltsBySite { sites, has_drawn, .. } = &mut *self.state.lock();
        if let Some(salt) = sites.get(&*name).and_then(&pick) {
            return Ok(salt);
        }
        let salts = sites.entry(name.into_owned()).or_default();
        *has_drawn |= salts.fill(now, || self.draw())?;
        pick(salts).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// Draws the salts that these sites lack, and forgets those of past days.
    pub(crate) fn renew(&self, names: &[String], now: EventTime) {
        let SaltsBySite { sites, has_drawn, .. } = &mut *self.state.lock();
        for name in names {
            // The first post reports a failure.
            *has_drawn |= sites.entry(name.clone()).or_default().fill(now, || self.draw()).unwrap_or(false);
        }
        sites.retain(|_, salts| {
            salts.forget_before(now.minus(Duration::from_millis(LONGEST_STAY_MS as u64)));
            salts.days() > 0
        });
    }

    /// Returns true if a salt was drawn since the last call.
    pub(crate) fn take_has_drawn(&self) -> bool {
        std::mem::take(&mut self.state.lock().has_drawn)
    }

    /// Returns the salts that nodes and the disk may have.
    pub(crate) fn shared(&self, now: EventTime) -> Vec<v1::SiteSalts> {
        self.state.lock().sites.iter().map(|(site, salts)| salts.to_wire(site, now.minus(PAUSE))).collect()
    }

    pub(crate) fn merge(&self, others: &[v1::SiteSalts], now: EventTime) {
        let sites = &mut self.state.lock().sites;
        for other in others {
            sites.entry(other.site.clone()).or_default().merge(other, now);
        }
    }

    pub(super) fn inherit(&self, salt: Salt) {
        self.state.lock().inherited = Some(salt);
    }

    /// Makes an inherited salt that of today at all sites, at all edges. Returns true if there was one.
    pub(crate) fn settle_inherited(&self, now: EventTime) -> bool {
        let SaltsBySite { sites, has_drawn, inherited } = &mut *self.state.lock();
        let Some(salt) = inherited.take() else { return false };
        for salts in sites.values_mut() {
            salts.offer(salts.timezone.date(now), salt, 0);
        }
        *has_drawn = true;
        true
    }
}
