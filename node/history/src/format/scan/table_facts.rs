//! Reads the facts of a table.
//!
//! A table has facts by flush, and memory has them by shard. After shards have moved, both can answer for shards of one flush, which is then *divided*.

use super::plan::{GroupPlan, ReadPlan, Selection};
use super::read::{narrow, retain};
use super::table::TableReader;
use super::verified_columns::VerifiedColumns;
use crate::format::table::columns::{TableColumn, decode_rejected};
use crate::format::table::index::RejectedMessage;
use crate::format::{FetchedRanges, SegmentError};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::events::event::is_sealed_late;
use tidemark_model::data::frames::frame::SiteFacts;
use tidemark_model::data::frames::rows::FactsRow;
use tidemark_model::data::frames::rows::builder::RowFilter;

const LATE_COLUMNS: [TableColumn; 3] = [TableColumn::Origin, TableColumn::Shard, TableColumn::SealedAt];

/// Facts by the positions of their site and their origin.
type FactsByPosition = BTreeMap<(usize, usize), SiteFacts>;

/// Part of a plan that counts divided flushes again.
#[derive(Clone, Debug, Default)]
pub(crate) struct DividedFlushes {
    /// Included shards by the position of their origin. Ascending, and not empty.
    shards: BTreeMap<usize, Vec<ShardId>>,
    /// Rows that may be late.
    groups: Vec<GroupPlan>,
    may_have_rejected: bool,
}

impl DividedFlushes {
    fn includes(&self, origin: usize, shard: u32) -> bool {
        let shards = self.shards.get(&origin);
        shards.is_some_and(|shards| shards.binary_search_by_key(&shard, |id| id.get()).is_ok())
    }

    /// Returns the divided origins in which a site has a `count` above 0.
    fn origins_with(&self, facts: &FactsByPosition, count: fn(&SiteFacts) -> u64) -> BTreeSet<usize> {
        let origins = facts.iter().filter(|(_, facts)| count(facts) > 0).map(|(&(_, origin), _)| origin);
        origins.filter(|origin| self.shards.contains_key(origin)).collect()
    }
}

impl ReadPlan {
    /// Counts only the late and rejected events of the shards that `keep` includes. The other counts of a divided flush are then 0.
    pub(crate) fn with_divided_flushes(mut self, keep: RowFilter<'_>) -> Self {
        let Some(table) = self.segment.table().filter(|_| !self.table_facts.is_empty()) else { return self };
        let mut shards = BTreeMap::new();
        for (at, origin) in table.origins.iter().enumerate() {
            if self.divides(origin, keep) {
                let included = origin.shards.iter().copied().filter(|&shard| keep(origin.flush.0, shard));
                shards.insert(at, included.collect::<Vec<_>>());
            }
        }
        if !shards.is_empty() {
            // Facts are those of the whole site.
            let all_urls = Selection { urls: None, url_prefix: None, rows: true, ..self.selection.clone() };
            let groups = GroupPlan::all(&self.segment, &all_urls);
            self.divided = DividedFlushes { shards, groups, may_have_rejected: true };
        }
        self
    }

    /// Returns the byte ranges of the stored facts of a table.
    pub(crate) fn facts_ranges(&self) -> Vec<Range<u64>> {
        let Some(table) = self.segment.table() else { return Vec::new() };
        self.table_facts.iter().map(|&site| table.sites[site].facts.bytes.clone()).collect()
    }

    /// Returns the byte ranges from which divided flushes are counted.
    pub(crate) fn recount_ranges(&self) -> Vec<Range<u64>> {
        let Some(table) = self.segment.table() else { return Vec::new() };
        let mut ranges = Vec::new();
        for plan in &self.divided.groups {
            for at in LATE_COLUMNS.into_iter().filter_map(|column| table.position(column)) {
                ranges.push(self.segment.groups[plan.group].columns[at].bytes.clone());
            }
        }
        if self.divided.may_have_rejected {
            ranges.push(table.rejected.bytes.clone());
        }
        ranges
    }

    /// Drops the ranges that would only confirm a stored 0. `fetched` has the [facts](Self::facts_ranges).
    pub(crate) fn narrow_recount(mut self, fetched: &FetchedRanges) -> Result<Self, SegmentError> {
        let Some(index) = self.segment.table() else { return Ok(self) };
        let facts = {
            let columns = VerifiedColumns::new(&self, fetched)?;
            TableReader { columns: &columns, index, shared: None }.stored_facts()?
        };
        if self.divided.origins_with(&facts, |facts| facts.late).is_empty() {
            self.divided.groups.clear();
        }
        self.divided.may_have_rejected =
            !self.divided.origins_with(&facts, SiteFacts::rejected_total).is_empty();
        Ok(self)
    }
}

impl TableReader<'_> {
    /// Reads the selected facts. Their `site` is a position in the index, and the first included shard of a flush stands for all.
    pub(super) fn facts(&self) -> Result<Vec<FactsRow>, SegmentError> {
        let divided = &self.columns.plan.divided;
        let mut all = self.stored_facts()?;
        let with_late = divided.origins_with(&all, |facts| facts.late);
        let with_rejected = divided.origins_with(&all, SiteFacts::rejected_total);
        for ((_, origin), facts) in &mut all {
            if divided.shards.contains_key(origin) {
                // A maximum may be reported by all readers of the flush.
                *facts = SiteFacts { newest_event_ms: facts.newest_event_ms, ..SiteFacts::default() };
            }
        }
        if !with_late.is_empty() {
            for group in &divided.groups {
                self.count_late(group, &with_late, &mut all)?;
            }
        }
        if !with_rejected.is_empty() {
            self.count_rejected(&with_rejected, &mut all)?;
        }
        let rows = all.into_iter().map(|((site, at), facts)| {
            let origin = &self.index.origins[at];
            let shard = divided.shards.get(&at).unwrap_or(&origin.shards)[0];
            FactsRow { site: site as u32, bucket: origin.flush.0, shard, facts }
        });
        Ok(rows.collect())
    }

    fn stored_facts(&self) -> Result<FactsByPosition, SegmentError> {
        let plan = self.columns.plan;
        let mut all = FactsByPosition::new();
        for &site in &plan.table_facts {
            let bytes = self.columns.bytes(&self.index.sites[site].facts, "the facts of a site")?;
            let by_origin =
                self.index.decode_facts(&bytes).map_err(|error| self.columns.unreadable(error))?;
            for (origin, facts) in by_origin {
                if plan.selection.includes_time(self.index.origins[origin].flush.0) {
                    all.insert((site, origin), facts);
                }
            }
        }
        Ok(all)
    }

    fn count_late(
        &self,
        group: &GroupPlan,
        wanted: &BTreeSet<usize>,
        all: &mut FactsByPosition,
    ) -> Result<(), SegmentError> {
        let plan = self.columns.plan;
        let mut spans = group.rows.clone();
        let mut origins = self.integers(group.group, TableColumn::Origin, &spans)?;
        let kept: Vec<bool> = origins.iter().map(|&origin| wanted.contains(&(origin as usize))).collect();
        narrow(&mut spans, &kept);
        retain(&mut origins, &kept);
        let shards = self.integers(group.group, TableColumn::Shard, &spans)?;
        let sealed_at_ms = self.integers(group.group, TableColumn::SealedAt, &spans)?;
        let mut rows = origins.into_iter().zip(shards).zip(sealed_at_ms);
        for span in &spans {
            let site = self.index.site(&plan.segment.groups[group.group].sites[span.site].site);
            for ((origin, shard), sealed_at_ms) in rows.by_ref().take(span.rows.len()) {
                let origin = origin as usize;
                if is_sealed_late(self.index.origins[origin].flush.0, sealed_at_ms as i64)
                    && plan.divided.includes(origin, shard as u32)
                    && let Some(site) = site
                {
                    all.entry((site, origin)).or_default().late += 1;
                }
            }
        }
        Ok(())
    }

    fn count_rejected(
        &self,
        wanted: &BTreeSet<usize>,
        all: &mut FactsByPosition,
    ) -> Result<(), SegmentError> {
        let bytes = self.columns.bytes(&self.index.rejected, "the rejected events")?;
        let message = RejectedMessage::decode(bytes)
            .map_err(|_| self.columns.unreadable("its rejected events are malformed".into()))?;
        for (origin, bytes) in message.origins.into_iter().enumerate().filter(|(at, _)| wanted.contains(at)) {
            let mut blocks = decode_rejected(bytes.into()).map_err(|error| self.columns.unreadable(error))?;
            blocks.retain(|block| self.columns.plan.divided.includes(origin, block.shard));
            for rejected in blocks.iter().flat_map(|block| &block.rejected) {
                // Only the selected sites have an entry.
                if let Some(site) = self.index.site(&rejected.site)
                    && let Some(facts) = all.get_mut(&(site, origin))
                {
                    *facts.rejected.entry(rejected.reason()).or_default() += u64::from(rejected.events);
                }
            }
        }
        Ok(())
    }
}
