//! Bindings of sites to regions over time.
//!
//! A region gets the blocks of a bound site without its events. Afterwards both regions cover the same blocks, so no comparison finds these
//! events again. Only this log tells that they are missing.

use crate::cluster::region::{RegionName, SiteBindings};
use crate::data::events::event::MAX_AHEAD;
use crate::data::time::EventTime;
use tidemark_proto::v1;

/// Records of one region, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BindingLog(Vec<Record>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Record {
    bindings: SiteBindings,
    time: EventTime,
    is_settled: bool,
}

/// Events of a site that stayed in another region while the site was bound to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WithheldEvents {
    /// The site.
    pub site: String,
    /// Region that has the events.
    pub region: RegionName,
    /// The events are older than this.
    pub until: EventTime,
}

impl BindingLog {
    /// Adds the next record.
    pub fn push(&mut self, record: &v1::BindingRecord) {
        self.0.push(Record {
            bindings: SiteBindings::from_wire(&record.bindings),
            time: EventTime::from_unix_ms(record.time_ms),
            is_settled: record.is_settled,
        });
    }

    /// Returns the number of the next record.
    pub fn next_number(&self) -> usize {
        self.0.len() + 1
    }

    /// Returns the record that a node must add when it starts with these bindings, if any. Even the first one is not settled: other regions
    /// may have accepted events of its sites before this one existed.
    pub fn record_of_start(&self, bindings: &SiteBindings, now: EventTime) -> Option<v1::BindingRecord> {
        let is_change = self.0.last().is_none_or(|last| last.bindings != *bindings);
        is_change.then(|| record(bindings, now, false))
    }

    /// Returns the record that a node must add when it has pulled everything under these bindings, if any.
    pub fn record_of_catch_up(&self, bindings: &SiteBindings, now: EventTime) -> Option<v1::BindingRecord> {
        let last = self.0.last()?;
        (last.bindings == *bindings && !last.is_settled).then(|| record(bindings, now, true))
    }

    /// Returns true if the region has pulled everything since these bindings began.
    pub fn is_settled(&self, bindings: &SiteBindings) -> bool {
        self.0.last().is_some_and(|last| last.bindings == *bindings && last.is_settled)
    }

    /// Returns the time from which only `region` has events of a site that is bound to it. Spools may still deliver older ones to other
    /// regions. `None` until the region has pulled the events that others accepted before.
    pub fn exclusive_since(&self, site: &str, region: &RegionName) -> Option<EventTime> {
        let unbound = self.0.iter().rposition(|record| record.bindings.region_of(site) != Some(region));
        let settled = self.0[unbound.map_or(0, |at| at + 1)..].iter().find(|record| record.is_settled)?;
        Some(if unbound.is_some() { settled.time.plus(MAX_AHEAD) } else { EventTime::EPOCH })
    }

    /// Returns the time since which the region `own` is known to refuse a site.
    pub fn foreign_since(&self, site: &str, own: &RegionName) -> Option<EventTime> {
        let is_foreign =
            |record: &&Record| record.bindings.region_of(site).is_some_and(|region| region != own);
        self.0.iter().rev().take_while(is_foreign).last().map(|record| record.time)
    }

    /// Returns the events that other regions than `own` have kept, of sites that are no longer bound to one of them.
    pub fn withheld(&self, own: &RegionName, current: &SiteBindings) -> Vec<WithheldEvents> {
        let foreign = current.outside(Some(own));
        let mut withheld: Vec<WithheldEvents> = Vec::new();
        // While a change is not settled, some nodes of the other region may still have the binding.
        let mut until = EventTime::MAX;
        for record in self.0.iter().rev() {
            for (site, region) in record.bindings.iter() {
                let is_listed = withheld.iter().any(|events| events.site == site && events.region == *region);
                if region != own && !foreign.is_bound(site) && !is_listed {
                    withheld.push(WithheldEvents { site: site.to_owned(), region: region.clone(), until });
                }
            }
            if record.is_settled {
                until = record.time.plus(MAX_AHEAD);
            }
        }
        withheld
    }
}

fn record(bindings: &SiteBindings, now: EventTime, is_settled: bool) -> v1::BindingRecord {
    v1::BindingRecord { bindings: bindings.to_wire(), time_ms: now.as_unix_ms(), is_settled }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SITE: &str = "a.example";

    fn region(name: &str) -> RegionName {
        name.parse().unwrap()
    }

    fn at(seconds: i64) -> EventTime {
        EventTime::from_unix_ms(seconds * 1000)
    }

    fn bound() -> SiteBindings {
        [(SITE.to_owned(), region("eu"))].into_iter().collect()
    }

    fn start(log: &mut BindingLog, bindings: &SiteBindings, seconds: i64) {
        log.push(&log.record_of_start(bindings, at(seconds)).unwrap());
        assert_eq!(log.record_of_start(bindings, at(seconds)), None, "a restart changes nothing");
    }

    fn catch_up(log: &mut BindingLog, bindings: &SiteBindings, seconds: i64) {
        log.push(&log.record_of_catch_up(bindings, at(seconds)).unwrap());
        assert!(log.is_settled(bindings));
    }

    #[test]
    fn a_site_that_is_bound_later_arrives_when_its_region_has_caught_up() {
        let mut log = BindingLog::default();
        start(&mut log, &SiteBindings::default(), 0);
        start(&mut log, &bound(), 100);
        assert_eq!(log.exclusive_since(SITE, &region("eu")), None);
        assert_eq!(log.foreign_since(SITE, &region("us")), Some(at(100)));
        catch_up(&mut log, &bound(), 200);
        assert_eq!(log.exclusive_since(SITE, &region("eu")), Some(at(200).plus(MAX_AHEAD)));
        assert_eq!(log.withheld(&region("us"), &bound()), [], "it does not answer for the site");
    }

    #[test]
    fn a_site_is_foreign_since_it_has_left_the_region_or_since_the_first_record() {
        let mut log = BindingLog::default();
        start(&mut log, &bound(), 100);
        let since = |log: &BindingLog| ["eu", "us"].map(|own| log.foreign_since(SITE, &region(own)));
        assert_eq!(since(&log), [None, Some(at(100))]);
        start(&mut log, &[(SITE.to_owned(), region("us"))].into_iter().collect(), 200);
        assert_eq!(since(&log), [Some(at(200)), None]);
    }

    #[test]
    fn events_before_the_end_of_the_last_binding_are_withheld_from_other_regions() {
        let unbound = SiteBindings::default();
        let mut log = BindingLog::default();
        let until = |log: &BindingLog| -> Vec<EventTime> {
            log.withheld(&region("us"), &unbound).iter().map(|events| events.until).collect()
        };
        for seconds in [0, 1_000] {
            start(&mut log, &bound(), seconds);
            assert_eq!(log.exclusive_since(SITE, &region("eu")), None);
            start(&mut log, &unbound, seconds + 100);
            assert_eq!(until(&log), [EventTime::MAX]);
            catch_up(&mut log, &unbound, seconds + 200);
            assert_eq!(until(&log), [at(seconds + 260)]);
        }
        assert_eq!(log.withheld(&region("eu"), &unbound), []);
    }
}
