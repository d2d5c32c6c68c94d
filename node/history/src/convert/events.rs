//! Writes the raw events of old flushes as tables.
//!
//! Invariants:
//! * A flush keeps its name, so destinations know what they have of it.
//! * Of a block that was committed twice, one copy stays.

use super::{raw_v1, raw_v2};
use crate::catalog::part::flush_name;
use crate::catalog::{DayHistory, DayRecord};
use crate::day::DayStart;
use crate::format::SegmentError;
use crate::format::parquet::file::open_file;
use crate::format::table::{ArchivedBlocks, TableWriter, is_table};
use crate::jobs::coverage::mend_coverage;
use crate::jobs::files::site_events::Receipts;
use crate::jobs::steps::cold_day::read_receipts;
use crate::jobs::steps::day::CoverageByBucket;
use crate::jobs::steps::tables::{moved_flush, put_table};
use crate::jobs::{JobContext, JobError};
use crate::reader::archive::ArchiveReader;
use crate::store::paths::BucketSegment;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_model::data::blocks::block::{BlockError, BlockId, DecodedBlock, ProducerId};
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::blocks::slice::BlockPart;
use tidemark_model::data::frames::frame::SiteFacts;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;
use tidemark_server::work;

/// Repeated events by bucket and site. Only receipts have them.
type Duplicates = BTreeMap<BucketStart, BTreeMap<String, u64>>;

/// Raw events of a record, as new tables.
pub(super) struct Recounted {
    /// The old record, whose flushes name the tables.
    pub(super) record: DayRecord,
    pub(super) tables: Vec<v1::Segment>,
    /// True if the tables have all events that the day has counted.
    pub(super) is_whole: bool,
}

pub(super) async fn recount(
    context: &JobContext,
    old: &DayRecord,
    schema: &Arc<Schema>,
) -> Result<Recounted, JobError> {
    let flushes: Vec<v1::Segment> =
        old.buckets().filter_map(|bucket| old.raw_events(bucket)).flatten().cloned().collect();
    if flushes.is_empty() {
        return Ok(Recounted { record: old.clone(), tables: Vec::new(), is_whole: false });
    }
    let receipts = receipts(context, old.form.finest_segments()).await?;
    let mut written = write_tables(context, old.start(), flushes, schema, &receipts).await?;
    let mut record = old.clone();
    record.map_raw_events(|raw| written.flushes.remove(&flush_name(raw)?));
    mend_coverage(context, &record).await?;
    let covered = context.catalog.day_coverage(old.start()).await?.unwrap_or_default();
    let has_all_blocks = old.buckets().all(|bucket| {
        let copied = written.blocks.get(&bucket);
        covered.shards_of(bucket).iter().all(|(shard, blocks)| {
            blocks.is_empty()
                || copied.and_then(|copied| copied.get(shard)).is_some_and(|copied| copied.includes(blocks))
        })
    });
    // Tables keep forgotten events, and raw segments have lost them.
    let is_whole = has_all_blocks
        && old.raw_files().iter().all(|raw| is_table(raw) || raw.removed_events == 0)
        && has_same_receipts(context, &receipts, &written).await?;
    Ok(Recounted { record, tables: written.tables, is_whole })
}

/// Returns the day with a table in the place of each commit's raw segment, and of its rows if both have the same receipts. Only the next
/// replacement names these tables.
pub(super) async fn with_table_commits(
    context: &JobContext,
    day: &DayHistory,
) -> Result<DayHistory, JobError> {
    let mut moved: BTreeMap<&str, v1::Segment> = BTreeMap::new();
    for commit in day.commits() {
        let Some((rows, raw)) = commit.queried().zip(commit.raw()).filter(|(rows, _)| !is_table(rows)) else {
            continue;
        };
        let schema = Arc::clone(context.segments().footer(rows).await?.schema());
        let receipts = receipts(context, std::slice::from_ref(rows)).await?;
        let written = write_tables(context, day.start(), vec![raw.clone()], &schema, &receipts).await?;
        if has_same_receipts(context, &receipts, &written).await? {
            moved.extend([&*rows.path].into_iter().zip(written.tables));
        }
        moved.extend([&*raw.path].into_iter().zip(written.flushes.into_values()));
    }
    let replace = |old: &v1::Segment| Some(moved.get(&*old.path).unwrap_or(old).clone());
    Ok(day.with_segments(replace, replace))
}

/// Returns true if the tables of a compacted day have more blocks than it covers.
pub(super) async fn has_surplus_blocks(context: &JobContext, record: &DayRecord) -> Result<bool, JobError> {
    mend_coverage(context, record).await?;
    let covered = context.catalog.day_coverage(record.start()).await?.unwrap_or_default();
    let blocks = record.buckets().flat_map(|bucket| covered.shards_of(bucket).into_values());
    let stored: u64 = record.raw_files().iter().map(|table| table.table_blocks).sum();
    Ok(stored > blocks.map(|blocks| blocks.len()).sum())
}

async fn receipts(context: &JobContext, segments: &[v1::Segment]) -> Result<Receipts, JobError> {
    read_receipts(context, &context.loader.open(segments).await?).await
}

/// Returns true if the tables give each site its receipts of the whole day. Those of a site with repeated blocks may count these twice.
async fn has_same_receipts(
    context: &JobContext,
    old: &Receipts,
    written: &Written,
) -> Result<bool, JobError> {
    let new = receipts(context, &written.tables).await?;
    let mut sites = old.keys().chain(new.keys()).filter(|site| !written.repeating_sites.contains(*site));
    Ok(sites.all(|site| day_facts(old, site) == day_facts(&new, site)))
}

fn day_facts(receipts: &Receipts, site: &str) -> SiteFacts {
    let mut sum = SiteFacts::default();
    for facts in receipts.get(site).into_iter().flat_map(BTreeMap::values) {
        sum.merge(facts);
    }
    // A forgotten event has lost its exact time.
    SiteFacts { newest_event_ms: None, ..sum }
}

/// New tables of some flushes.
#[derive(Default)]
struct Written {
    tables: Vec<v1::Segment>,
    /// New entry of each flush that has a block left.
    flushes: BTreeMap<BucketSegment, v1::Segment>,
    blocks: CoverageByBucket,
    /// Sites of the blocks that were left out.
    repeating_sites: BTreeSet<String>,
}

/// Copies flushes into tables that fit into memory.
async fn write_tables(
    context: &JobContext,
    day: DayStart,
    mut flushes: Vec<v1::Segment>,
    schema: &Arc<Schema>,
    receipts: &Receipts,
) -> Result<Written, JobError> {
    // A table can have many flushes, and the reader keeps only the last table.
    flushes.sort_by(|a, b| a.path.cmp(&b.path));
    let named: Vec<(BucketSegment, &v1::Segment)> =
        flushes.iter().filter_map(|raw| Some((flush_name(raw)?, raw))).collect();
    let mut duplicates = duplicates_by_bucket(receipts, named.iter().map(|(name, _)| name.bucket).collect());
    let shards = context.settings.shards;
    let archive = ArchiveReader::default();
    let mut written = Written::default();
    let mut rest = named.iter().peekable();
    while rest.peek().is_some() {
        let mut writer = TableWriter::new(schema, shards);
        let mut copied = Vec::new();
        // While a table is written, its events are in memory twice. A reader tells its flushes apart without their writers.
        while let Some((name, raw)) = rest.next_if(|(name, _)| {
            (writer.event_count() as u64) < context.settings.merged_events.div_ceil(2)
                && !writer.flushes().contains(&(name.bucket, name.attempt))
        }) {
            let flush = FlushCopy {
                name: name.clone(),
                old: read_flush(context, &archive, raw).await?,
                duplicates: duplicates.remove(&name.bucket).unwrap_or_default(),
                shards,
            };
            let copy = move || {
                flush.add_to(&mut writer, &mut written).map(|has_blocks| (writer, written, has_blocks))
            };
            let has_blocks;
            (writer, written, has_blocks) = work::run_on_own_thread(copy)
                .await
                .map_err(|source| JobError::Block { bucket: name.bucket, source })?;
            copied.extend(has_blocks.then_some((name, raw)));
        }
        if !copied.is_empty() {
            let table = put_table(context, day, writer).await?;
            written
                .flushes
                .extend(copied.into_iter().map(|(name, raw)| (name.clone(), moved_flush(raw, &table))));
            written.tables.push(table);
        }
    }
    Ok(written)
}

/// Day rows have the duplicates of a day under its first bucket, so each number goes to the next bucket that has a flush.
fn duplicates_by_bucket(receipts: &Receipts, flushed: BTreeSet<BucketStart>) -> Duplicates {
    let mut duplicates = Duplicates::new();
    for (site, by_bucket) in receipts {
        for (bucket, facts) in by_bucket.iter().filter(|(_, facts)| facts.duplicate > 0) {
            if let Some(&next) = flushed.range(bucket..).next().or(flushed.last()) {
                *duplicates.entry(next).or_default().entry(site.clone()).or_default() += facts.duplicate;
            }
        }
    }
    duplicates
}

/// Flush on its way into a table.
struct FlushCopy {
    name: BucketSegment,
    old: ArchivedBlocks,
    duplicates: BTreeMap<String, u64>,
    shards: ShardCount,
}

impl FlushCopy {
    /// Adds the blocks that are not written yet. Returns false if the flush only repeats others.
    fn add_to(self, writer: &mut TableWriter, written: &mut Written) -> Result<bool, BlockError> {
        let BucketSegment { bucket, attempt, .. } = self.name;
        let seen = written.blocks.entry(bucket).or_default();
        let mut duplicates = Some(self.duplicates);
        let mut decoded = DecodedBlock::default();
        let mut end = 0;
        for block in &self.old.blocks {
            let start = end;
            end += u64::from(block.event_count);
            let id = BlockId::of(block, self.shards)?;
            decoded.read(block, self.shards)?;
            if !seen.entry(id.shard).or_default().insert(id.producer, id.seq) {
                written.repeating_sites.extend(decoded.sites().map(str::to_owned));
                continue;
            }
            if let Some(duplicates) = duplicates.take() {
                writer.begin_flush((bucket, attempt), duplicates);
            }
            let first = writer.event_count();
            writer.mark_forgotten(
                self.old.forgotten.range(start..end).map(|event| first + (event - start) as usize),
            );
            // A block of format 1 has the events of all its buckets.
            writer.push_part(id, &decoded, BlockPart::in_bucket(&decoded, bucket));
        }
        // `forget` has deleted all events. Without a flush, a search would take the bucket for expired, and a flush needs a block.
        if let Some(duplicates) = duplicates.take_if(|_| self.old.blocks.is_empty()) {
            let id = BlockId {
                producer: ProducerId::from_u128(attempt.into()),
                shard: self.shards.shard_of(0),
                seq: 1,
            };
            writer.begin_flush((bucket, attempt), duplicates);
            writer.push_part(id, &decoded, BlockPart::default());
        }
        Ok(duplicates.is_none())
    }
}

pub(super) async fn read_flush(
    context: &JobContext,
    archive: &ArchiveReader,
    raw: &v1::Segment,
) -> Result<ArchivedBlocks, JobError> {
    let store = context.segments();
    if is_table(raw) {
        return Ok(archive.read(raw, store.get(&raw.path)).await?);
    }
    let bytes = store.get(&raw.path).await?;
    let raw = raw.clone();
    let blocks = work::run_on_own_thread(move || read_raw_segment(&raw, &bytes)).await?;
    Ok(ArchivedBlocks { blocks, ..ArchivedBlocks::default() })
}

/// Reads the blocks of a raw segment of format 1 or 2 from all of its bytes.
///
/// # Errors
/// If the bytes differ from the committed ones, or are invalid.
pub fn read_raw_segment(segment: &v1::Segment, bytes: &Bytes) -> Result<Vec<v1::Block>, SegmentError> {
    let (metadata, body) = open_file(segment, bytes)?;
    let read = if raw_v2::has_event_columns(&metadata) { raw_v2::read } else { raw_v1::read };
    let blocks = read(&metadata, &body).map_err(|error| error.unreadable(&segment.path))?;
    if blocks.len() as u64 != segment.rows {
        let what = format!("it has {} blocks, and its commit says {}", blocks.len(), segment.rows);
        return Err(SegmentError::Unreadable { path: segment.path.clone(), what });
    }
    Ok(blocks)
}
