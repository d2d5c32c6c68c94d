//! Closed tables: the events of one bucket in several shards, which no longer change.
//!
//! A query reads one table in place of one per shard, and each name once. In a merged table, each site is a range of rows, and so is each URL.

use super::merge::merge_rows;
use super::totals::SiteTotals;
use super::{Frame, FrameOrigin, SiteFacts};
use crate::data::blocks::sharding::{ShardCount, ShardId};
use crate::data::frames::column::RowSet;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Events of one bucket in one or more shards.
#[derive(Debug)]
pub struct ClosedTable {
    rows: Arc<Frame>,
    /// By shard: the facts of its sites, by the id of the site.
    facts: BTreeMap<ShardId, BTreeMap<u32, SiteFacts>>,
}

impl ClosedTable {
    /// Makes a table of a bucket that has left its shard. Copies no events, unless a query still reads the bucket.
    pub fn of_shard(shard: ShardId, bucket: Arc<Frame>) -> Self {
        let mut rows = Arc::unwrap_or_clone(bucket);
        rows.origin = FrameOrigin::Closed;
        let facts = (0..).zip(rows.sites.iter().map(|site| site.facts.clone())).collect();
        Self { rows: Arc::new(rows), facts: BTreeMap::from([(shard, facts)]) }
    }

    /// Merges tables of one bucket that have no event in common. Returns `None` if there are none.
    pub fn merge(tables: &[&Self]) -> Option<Self> {
        let buckets: Vec<&Frame> = tables.iter().map(|table| table.rows.as_ref()).collect();
        let mut rows = merge_rows(&buckets)?;
        let mut facts: BTreeMap<ShardId, BTreeMap<u32, SiteFacts>> = BTreeMap::new();
        for table in tables {
            for (&shard, of_sites) in &table.facts {
                let of_shard = facts.entry(shard).or_default();
                for (&site, of_site) in of_sites {
                    let name = table.rows.site_names.get(site);
                    rows.add_facts(name, of_site);
                    of_shard.entry(rows.site(name)).or_default().merge(of_site);
                }
            }
        }
        let totals =
            rows.rows_by_site().iter().filter_map(|site| Some((site.id, SiteTotals::new(site)?))).collect();
        Arc::make_mut(&mut rows.columns).totals = totals;
        Some(Self { rows: Arc::new(rows), facts })
    }

    /// Returns the shards of the events.
    pub fn shards(&self) -> impl ExactSizeIterator<Item = ShardId> {
        self.facts.keys().copied()
    }

    /// Returns the events and facts of all shards.
    pub fn rows(&self) -> &Arc<Frame> {
        &self.rows
    }

    /// Returns the number of counted and rejected events in a shard: of one site, or of all without a name.
    pub fn count_events(&self, shard: ShardId, site: Option<&str>) -> u64 {
        let Some(facts) = self.facts.get(&shard) else { return 0 };
        self.rows.ids_of(site).iter().filter_map(|id| facts.get(id)).map(SiteFacts::events).sum()
    }

    /// Returns a copy with the events and facts of some shards: of one site, or of all without a name.
    pub fn select(
        &self,
        site: Option<&str>,
        shards: ShardCount,
        is_wanted: impl Fn(ShardId) -> bool,
    ) -> Frame {
        let all = &self.rows;
        let mut sites = all.sites.as_ref().clone();
        for site in &mut sites {
            site.facts = SiteFacts::default();
        }
        let mut rows = vec![RowSet::default(); sites.len()];
        for id in all.ids_of(site) {
            let of_shards = self.facts.iter().filter(|(shard, _)| is_wanted(**shard));
            for facts in of_shards.filter_map(|(_, facts)| facts.get(&id)) {
                sites[id as usize].facts.merge(facts);
            }
            let urls = all.pages.of_site(id);
            let wanted_urls =
                (0..urls.len() as u32).filter(|&url| is_wanted(shards.shard_of(urls.hash_of(url))));
            rows[id as usize] = all.columns.rows_of_urls(&all.columns.rows_of(id), id, wanted_urls);
        }
        all.with_rows(sites, Arc::new(all.columns.select(&rows)))
    }

    /// Returns the approximate size on the heap in bytes.
    pub fn heap_bytes(&self) -> usize {
        let facts: usize = self.facts.values().map(BTreeMap::len).sum();
        self.rows.heap_bytes() + size_of::<Frame>() + facts * size_of::<(u32, SiteFacts)>()
    }
}
