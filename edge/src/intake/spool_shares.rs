//! Shares of sites in a spool that fills while no node acknowledges events.
//!
//! The site that fills the spool must leave the last tenth to the other sites.
//!
//! Invariant: a site has the whole spool as long as no other one has sent events.

use std::collections::BTreeMap;
use tidemark_model::data::web::canonical::site_name;

const COUNT_FROM_PERCENT: u64 = 50;
const REFUSE_FROM_PERCENT: u64 = 90;
/// Growth without an acknowledgement that shows an outage. The size alone does not: refused blocks stay in the spool.
const OUTAGE_GROWTH_PERCENT: u64 = 2;
/// Further sites count only in the total.
const MAX_SITES: usize = 10_000;

#[derive(Default)]
pub(super) struct SpoolShares {
    /// As it was sent.
    first_site: Option<Vec<u8>>,
    has_several_sites: bool,
    backlog: Option<Backlog>,
}

/// Posts since the last acknowledgement, in the second half of the spool.
#[derive(Default)]
struct Backlog {
    acknowledged_before: u64,
    percent_before: u64,
    bytes_by_site: BTreeMap<String, usize>,
    bytes: usize,
    refused_site: Option<String>,
}

impl SpoolShares {
    pub(super) fn add_post(&mut self, site: &[u8], bytes: usize) {
        if !self.has_several_sites {
            let first = self.first_site.get_or_insert_with(|| site.to_vec()).as_slice();
            self.has_several_sites = first != site && name(first) != name(site);
        }
        let Some(backlog) = &mut self.backlog else { return };
        backlog.bytes += bytes;
        let site = name(site);
        if backlog.bytes_by_site.len() < MAX_SITES || backlog.bytes_by_site.contains_key(&site) {
            *backlog.bytes_by_site.entry(site).or_default() += bytes;
        }
    }

    /// Takes the size of the spool, and the number of events that nodes have acknowledged so far.
    pub(super) fn update(&mut self, percent: u64, acknowledged: u64) {
        self.backlog.take_if(|backlog| backlog.acknowledged_before != acknowledged);
        if percent < COUNT_FROM_PERCENT {
            self.backlog = None;
            return;
        }
        let backlog = self.backlog.get_or_insert_with(|| Backlog {
            acknowledged_before: acknowledged,
            percent_before: percent,
            ..Backlog::default()
        });
        let is_scarce = percent >= REFUSE_FROM_PERCENT.max(backlog.percent_before + OUTAGE_GROWTH_PERCENT);
        if is_scarce && self.has_several_sites && backlog.refused_site.is_none() {
            let largest = backlog.bytes_by_site.iter().find(|(_, bytes)| **bytes > backlog.bytes / 2);
            backlog.refused_site = largest.map(|(site, _)| site.clone());
        }
    }

    pub(super) fn refused_site(&self) -> Option<&str> {
        self.backlog.as_ref()?.refused_site.as_deref()
    }
}

fn name(site: &[u8]) -> String {
    site_name(&String::from_utf8_lossy(site)).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_site_with_most_of_a_backlog_is_refused_until_a_node_answers() {
        for (other_site, other_bytes, from, to, refused) in [
            ("b.example", 9, 50, 90, Some("a.example")),
            ("b.example", 9, 50, 89, None),
            ("b.example", 10, 50, 90, None),
            ("b.example", 9, 95, 96, None),
            ("www.a.example", 9, 50, 99, None),
        ] {
            let mut shares = SpoolShares::default();
            shares.update(from, 7);
            shares.add_post(b"a.example", 10);
            shares.add_post(other_site.as_bytes(), other_bytes);
            shares.update(to, 7);
            assert_eq!(shares.refused_site(), refused, "{other_site} {other_bytes} {from} {to}");
            shares.update(to, 8);
            assert_eq!(shares.refused_site(), None);
        }
    }
}
