//! Inputs of a day's new segments.
//!
//! Owns: the copied rows of existing segments, rows that are recounted from raw events or cold tables, and loading them for a range of
//! shards.
//! Does not own: the new segments (`day_segments`), choosing the existing segments (the callers).

use super::segment_store::SegmentStore;
use crate::catalog::DayRows;
use crate::day::DayStart;
use crate::format::cold::{ColdFooter, ColdRequest};
use crate::format::scan::{Footer, Selection};
use crate::jobs::compact::CompactError;
use crate::jobs::compact::day::group_of;
use crate::legacy::rows::recount::RawInput;
use crate::reader::archive::ArchiveReader;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::block::BlockId;
use tidemark_model::data::bucket::Bucket;
use tidemark_model::data::event::TimeRules;
use tidemark_model::data::rows::{FactsRow, SegmentRows};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::shard::{Shard, ShardRules};
use tidemark_model::data::sharding::ShardId;
use tidemark_model::data::table::SiteFacts;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;
use tidemark_server::work;

/// Number of buckets whose raw events are in memory at once. Each may take some hundred megabytes.
const RAW_PARALLEL: usize = 2;

/// Inputs with one schema. They become segments with this schema.
#[derive(Debug)]
pub(crate) struct InputGroup {
    pub(crate) schema: Arc<Schema>,
    pub(crate) rollups: Vec<RollupInput>,
    pub(crate) raw: Vec<RawInput>,
    /// Cold tables, each with the division of the day that is read from it.
    pub(crate) cold: Vec<(ColdFooter, DayRows)>,
    /// Requests for values of buckets in cold tables. They are not divided by shard, so their group has no other inputs.
    pub(crate) cold_values: Vec<(ColdFooter, ColdRequest)>,
    /// Approximate number of rows that `raw` and `cold` yield.
    pub(crate) raw_rows: u64,
}

impl InputGroup {
    pub(crate) fn new(schema: Arc<Schema>) -> Self {
        Self {
            schema,
            rollups: Vec::new(),
            raw: Vec::new(),
            cold: Vec::new(),
            cold_values: Vec::new(),
            raw_rows: 0,
        }
    }

    pub(crate) fn rows(&self) -> u64 {
        self.rollups.iter().map(|rollup| rollup.segment.rows).sum::<u64>() + self.raw_rows
    }
}

/// Copied rows of a rollup segment, or events of a table.
#[derive(Clone, Debug)]
pub(crate) struct RollupInput {
    pub(crate) footer: Footer,
    pub(crate) segment: v1::Segment,
    /// Selections of rows. No two of them select the same row.
    pub(crate) picks: Vec<RowPick>,
    /// True if a row covers a day.
    pub(crate) of_days: bool,
    /// Leaves out the segment if it is damaged.
    pub(crate) optional: bool,
}

/// Selection of rows and facts to copy.
#[derive(Clone, Debug)]
pub(crate) struct RowPick {
    pub(crate) selection: Selection,
    /// Copies only the number of duplicate events out of the facts. Raw events do not contain it.
    pub(crate) duplicates_only: bool,
}

impl RollupInput {
    /// Selects a whole segment.
    pub(crate) fn whole(footer: Footer, segment: &v1::Segment, of_days: bool) -> Self {
        let selection = Selection::everything(footer.schema());
        Self {
            footer,
            segment: segment.clone(),
            picks: vec![RowPick { selection, duplicates_only: false }],
            of_days,
            optional: false,
        }
    }
}

/// Facts by site, bucket (or the first of the day) and shard.
pub(crate) type FactsByKey = BTreeMap<(String, BucketStart, ShardId), SiteFacts>;

/// Rollups of a range of shards.
#[derive(Debug, Default)]
pub(crate) struct LoadedInputs {
    /// Rollups by bucket.
    pub(crate) buckets: Vec<Arc<Bucket>>,
    pub(crate) facts: FactsByKey,
    /// Rollups of whole days. Cutoffs are applied already.
    pub(crate) days: Vec<Arc<Bucket>>,
    pub(crate) day_facts: FactsByKey,
}

impl LoadedInputs {
    fn add(&mut self, part: LoadedPart) {
        let (buckets, facts) = if part.of_days {
            (&mut self.days, &mut self.day_facts)
        } else {
            (&mut self.buckets, &mut self.facts)
        };
        buckets.extend(part.buckets);
        for (key, more) in part.facts {
            facts.entry(key).or_default().merge(&more);
        }
    }
}

#[derive(Default)]
pub(crate) struct LoadedPart {
    of_days: bool,
    pub(crate) buckets: Vec<Arc<Bucket>>,
    pub(crate) facts: Vec<((String, BucketStart, ShardId), SiteFacts)>,
}

#[derive(Clone, Debug)]
pub(crate) struct InputLoader {
    pub(crate) segment_store: SegmentStore,
    /// Maximum number of distinct values per site, dimension and bucket.
    pub(crate) limit: u32,
    /// Objects read at once.
    pub(crate) parallel: usize,
}

impl InputLoader {
    /// Loads a range of shards of a group.
    pub(crate) async fn load(
        &self,
        group: &InputGroup,
        shards: &Range<u32>,
    ) -> Result<LoadedInputs, CompactError> {
        let mut loaded = LoadedInputs::default();
        let picks =
            group.rollups.iter().flat_map(|rollup| rollup.picks.iter().map(move |pick| (rollup, pick)));
        let picks: Vec<(RollupInput, RowPick)> = picks
            .map(|(rollup, pick)| (RollupInput { picks: Vec::new(), ..rollup.clone() }, pick.clone()))
            .collect();
        let rollups = stream::iter(picks).map(|(rollup, pick)| self.rollup(rollup, pick, shards.clone()));
        let mut rollups = rollups.buffered(self.parallel);
        while let Some(part) = rollups.try_next().await? {
            loaded.add(part);
        }
        let archive = ArchiveReader::default();
        let raw =
            stream::iter(group.raw.clone()).map(|raw| self.raw(&archive, raw, &group.schema, shards.clone()));
        let mut raw = raw.buffered(RAW_PARALLEL);
        while let Some(part) = raw.try_next().await? {
            loaded.add(part);
        }
        for (footer, day_rows) in &group.cold {
            loaded.add(self.cold(footer, day_rows, shards).await?);
        }
        for (footer, request) in &group.cold_values {
            loaded.buckets.extend(self.segment_store.cold_rows(footer, request.clone()).await?.rollups);
        }
        Ok(loaded)
    }

    /// Opens the cold tables of a day as inputs for rows of that day.
    pub(crate) async fn cold_groups(
        &self,
        day: DayStart,
        record: &v1::ReplacedDay,
    ) -> Result<Vec<InputGroup>, CompactError> {
        let mut groups = Vec::new();
        for segment in &record.cold {
            let footer = self.segment_store.cold_footer(segment).await?;
            let group = group_of(&mut groups, footer.schema());
            group.raw_rows += segment.rows;
            group.cold.push((footer, DayRows::of_record(day, record)));
        }
        Ok(groups)
    }

    async fn cold(
        &self,
        footer: &ColdFooter,
        day_rows: &DayRows,
        shards: &Range<u32>,
    ) -> Result<LoadedPart, CompactError> {
        let count = self.segment_store.shards;
        let shards = Some(shards.clone().filter_map(|shard| count.shard(shard)).collect());
        let request = ColdRequest { shards, ..ColdRequest::of_export(footer.schema(), day_rows.spans()) };
        let mut part = LoadedPart { of_days: true, ..LoadedPart::default() };
        for rollup in self.segment_store.cold_rows(footer, request).await?.rollups {
            let start_of = |site: &str| day_rows.start_of(site, rollup.start());
            let facts = |site: &str| {
                Some(((site.to_owned(), start_of(site), count.shard_of(0)), rollup.facts(site)?.clone()))
            };
            part.facts
                .extend(rollup.sites().filter_map(facts).filter(|(_, facts)| *facts != SiteFacts::default()));
            part.buckets.extend(rollup.with_starts(start_of).into_iter().map(Arc::new));
        }
        Ok(part)
    }

    async fn rollup(
        &self,
        rollup: RollupInput,
        pick: RowPick,
        shards: Range<u32>,
    ) -> Result<LoadedPart, CompactError> {
        let count = self.segment_store.shards;
        let wanted = shards.clone().filter_map(|shard| count.shard(shard)).collect();
        let selection = Selection { shards: Some(wanted), ..pick.selection };
        let mut rows = match self.segment_store.rows(&rollup.footer, &selection).await {
            Err(error) if rollup.optional && error.is_damage() => {
                tracing::warn!(%error, "skipped a damaged segment");
                return Ok(LoadedPart::default());
            }
            other => other?,
        };
        let limit = (!rollup.of_days).then_some(self.limit);
        Ok(work::run_on_own_thread(move || {
            rows.facts.retain(|facts| shards.contains(&facts.shard.get()));
            if pick.duplicates_only {
                only_duplicates(&mut rows.facts);
            }
            let keep = |_: BucketStart, shard: ShardId| shards.contains(&shard.get());
            let buckets = rows.to_buckets(count, limit, Some(&keep)).into_iter().map(Arc::new).collect();
            LoadedPart { of_days: rollup.of_days, buckets, facts: named(&rows) }
        })
        .await)
    }

    /// Returns the rules for recounting archived blocks. They accept events of any age, because the first count has checked
    /// it.
    pub(crate) fn rules(&self, schema: &Arc<Schema>) -> ShardRules {
        ShardRules {
            schema: Arc::clone(schema),
            shards: self.segment_store.shards,
            times: TimeRules { accept_late: Duration::MAX, ..TimeRules::default() },
            dimension_values: self.limit,
        }
    }
}

fn only_duplicates(facts: &mut Vec<FactsRow>) {
    for row in facts.iter_mut() {
        row.facts = SiteFacts { duplicate: row.facts.duplicate, ..SiteFacts::default() };
    }
    facts.retain(|row| row.facts.duplicate > 0);
}

pub(crate) fn named(rows: &SegmentRows) -> Vec<((String, BucketStart, ShardId), SiteFacts)> {
    let name = |row: &FactsRow| (rows.sites[row.site as usize].clone(), row.bucket, row.shard);
    rows.facts.iter().map(|row| (name(row), row.facts.clone())).collect()
}

/// Rollups of a bucket and a range of shards, recounted from blocks.
pub(crate) struct Recount {
    bucket: BucketStart,
    pub(crate) rules: ShardRules,
    pub(crate) shards: Range<u32>,
    made: BTreeMap<ShardId, Shard>,
}

impl Recount {
    pub(crate) fn new(bucket: BucketStart, rules: ShardRules, shards: Range<u32>) -> Self {
        Self { bucket, rules, shards, made: BTreeMap::new() }
    }

    /// Counts these blocks, each once.
    pub(crate) fn add(mut self, blocks: &[v1::Block]) -> Result<Self, CompactError> {
        for block in blocks.iter().filter(|block| self.shards.contains(&block.shard)) {
            let unreadable = |source| CompactError::Block { bucket: self.bucket, source };
            let id = BlockId::of(block, self.rules.shards).map_err(unreadable)?;
            let shard = self.made.entry(id.shard).or_insert_with(|| Shard::new(id.shard, self.rules.clone()));
            shard.restore(block, &|start| start == self.bucket).map_err(unreadable)?;
        }
        Ok(self)
    }

    /// Returns the rollups by shard, each with the blocks that it covers.
    pub(crate) fn finish(self) -> BTreeMap<ShardId, Arc<Bucket>> {
        let bucket = self.bucket;
        self.made.into_iter().filter_map(|(id, mut shard)| Some((id, shard.forget(bucket)?))).collect()
    }
}
