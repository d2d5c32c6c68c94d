//! History as plain Parquet files, with the types that every engine has.
//!
//! Owns: the segments that make up the rows of a day, and reading and encoding them.
//! Does not own: the columns (`segment::table_file`), a table format around the files ([`Publisher`]).

pub use crate::format::segment::table_file::{
    ColumnType, TableColumn, TableFile, columns_of_events, columns_of_raw, columns_of_receipts,
    columns_of_rows,
};

use crate::catalog::{DayHistory, History, RefreshScope};
use crate::day::DayStart;
use crate::format::segment::table_file::{write_events, write_receipts, write_rows};
use crate::format::segment::{RawWriter, WriteError};
use crate::jobs::compact::day::by_schema;
use crate::jobs::compact::day_segments::ranges;
use crate::jobs::compact::inputs::{LoadedInputs, RollupInput};
use crate::jobs::compact::{CompactError, Compactor};
use crate::store::Store;
use crate::store::retry::RetryPolicy;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use tidemark_model::data::bucket::Bucket;
use tidemark_model::data::hot_keys::{unsalted_url, url_of};
use tidemark_model::data::rows::{RollupPart, SegmentRows};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::sharding::{ShardCount, ShardId, page_hash};
use tidemark_model::data::table::SiteFacts;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::query::scan::CardinalityCutoffs;
use tidemark_proto::v1;
use tidemark_server::work;

/// Approximate number of rows in memory at once.
const ROWS_AT_ONCE: u64 = 1_000_000;

/// Keeps something that derives from history up to date. One node of a cluster calls it after each change.
#[async_trait::async_trait]
pub trait Publisher: fmt::Debug + Send + Sync {
    /// Follows the current state of history. After an error the node calls it again.
    async fn publish(&self, files: &FlatFiles) -> Result<(), Box<dyn std::error::Error + Send + Sync>>;
}

/// Segments whose rows are added and removed together.
#[derive(Clone, Debug)]
pub struct RowSource {
    /// Path that is unique for this content. It begins with the day.
    pub name: String,
    segments: Vec<v1::Segment>,
    /// True if a row covers a day.
    of_days: bool,
    /// Day that has cold tables in place of segments.
    cold: Option<(DayStart, v1::ReplacedDay)>,
}

/// Returns the sources that together have each row of a day once.
pub fn row_sources(day: &DayHistory) -> Vec<RowSource> {
    let mut sources = Vec::new();
    if let Some(replacement) = day.replacement() {
        let of_days = day.is_summarized();
        let segments = if of_days { &replacement.day.days } else { &replacement.day.five_minutes };
        let name = format!("{}/replacement-{:08}", day.start(), replacement.number);
        let cold =
            (of_days && !replacement.day.cold.is_empty()).then(|| (day.start(), replacement.day.clone()));
        sources.push(RowSource { name, segments: segments.clone(), of_days, cold });
    }
    for segment in day.commits().filter_map(|commit| commit.message().rollup.as_ref()) {
        sources.push(RowSource {
            name: name_of(segment),
            segments: vec![segment.clone()],
            of_days: false,
            cold: None,
        });
    }
    sources.retain(|source| !source.segments.is_empty() || source.cold.is_some());
    sources
}

/// Returns the path of a segment from its day on, without the extension.
pub fn name_of(segment: &v1::Segment) -> String {
    segment
        .path
        .trim_start_matches("rollup/5m/")
        .trim_start_matches("raw/")
        .trim_end_matches(".parquet")
        .to_owned()
}

/// Encoder of files, with the columns of one schema.
pub struct FlatFiles {
    compactor: Compactor,
    schema: Arc<Schema>,
}

impl FlatFiles {
    /// Reads the history of a compactor.
    pub const fn new(compactor: Compactor, schema: Arc<Schema>) -> Self {
        Self { compactor, schema }
    }

    /// Returns the schema of the files.
    pub fn schema(&self) -> &Schema {
        &self.schema
    }

    /// Returns the store.
    pub const fn store(&self) -> &Store {
        &self.compactor.loader.segment_store.store
    }

    /// Returns the retries of a request for this path.
    pub fn retry(&self, path: &str) -> RetryPolicy {
        self.compactor.loader.segment_store.retry(path)
    }

    /// Returns the current time.
    pub fn now(&self) -> EventTime {
        self.compactor.clock.now()
    }

    /// Returns a random number.
    pub fn random(&self) -> u64 {
        self.compactor.attempt()
    }

    /// Reads the current state of history.
    ///
    /// # Errors
    /// If the store does not answer.
    pub async fn history(&self) -> Result<Arc<History>, CompactError> {
        self.compactor.catalog.refresh(RefreshScope::All).await?;
        Ok(self.compactor.catalog.current())
    }

    /// Returns the events of a table or raw segment, without forgotten ones.
    ///
    /// # Errors
    /// If the segment cannot be read.
    pub async fn events(&self, segment: &v1::Segment) -> Result<TableFile, CompactError> {
        let store = &self.compactor.loader.segment_store;
        let blocks = store.blocks(segment).await?;
        let schema = Arc::clone(&self.schema);
        let shards = store.shards;
        Ok(work::run_on_own_thread(move || write_events(&blocks, &schema, shards)).await?)
    }

    /// Returns the events of a raw segment of any format, with the column types of a table.
    ///
    /// # Errors
    /// If the segment cannot be read.
    pub async fn converted(&self, segment: &v1::Segment) -> Result<Bytes, CompactError> {
        let store = &self.compactor.loader.segment_store;
        let blocks = store.blocks(segment).await?;
        let mut writer = RawWriter::new(&self.schema, store.shards)?;
        let encode = move || {
            for block in &blocks {
                writer.push(block)?;
            }
            writer.finish()
        };
        Ok(work::run_on_own_thread(encode).await?.bytes)
    }

    /// Returns the files of rows, and that of receipts.
    ///
    /// # Errors
    /// If a segment cannot be read.
    pub async fn rows(&self, source: &RowSource) -> Result<(Vec<TableFile>, TableFile), CompactError> {
        let loader = &self.compactor.loader;
        let mut inputs = Vec::new();
        for segment in &source.segments {
            let footer = loader.segment_store.footer(segment).await?;
            inputs.push(RollupInput::whole(footer, segment, source.of_days));
        }
        let period = if source.of_days { "1d" } else { "5m" };
        let mut encoder = RowsEncoder { schema: Arc::clone(&self.schema), period, ..RowsEncoder::default() };
        let groups = match &source.cold {
            Some((day, record)) => loader.cold_groups(*day, record).await?,
            None => by_schema(inputs),
        };
        for group in groups {
            for shards in ranges(group.rows(), ROWS_AT_ONCE, loader.segment_store.shards) {
                let loaded = loader.load(&group, &shards).await?;
                let encode = move || encoder.push(loaded).map(|()| encoder);
                encoder = work::run_on_own_thread(encode).await?;
            }
        }
        Ok(work::run_on_own_thread(move || encoder.finish()).await?)
    }
}

/// Encoder for the rows of a source.
///
/// Events of a hot URL have up to sixteen names, which are in different shards. Their rows wait until all shards are read, and become one.
#[derive(Default)]
struct RowsEncoder {
    schema: Arc<Schema>,
    period: &'static str,
    files: Vec<TableFile>,
    /// Shards of hot URLs, out of the largest number of shards. The few other URLs in them wait as well.
    hot: BTreeSet<ShardId>,
    waiting: Vec<Bucket>,
    facts: BTreeMap<(String, BucketStart), SiteFacts>,
}

/// Number of shards that separates hot URLs from others.
fn fine_shards() -> ShardCount {
    ShardCount::new(ShardCount::MAX).unwrap_or(ShardCount::DEFAULT)
}

impl RowsEncoder {
    /// Adds the rows of a range of shards.
    fn push(&mut self, loaded: LoadedInputs) -> Result<(), WriteError> {
        for ((site, bucket, _), facts) in loaded.facts.iter().chain(&loaded.day_facts) {
            self.facts.entry((site.clone(), *bucket)).or_default().merge(facts);
        }
        let buckets = loaded.buckets.iter().chain(&loaded.days);
        let parts: Vec<RollupPart<'_>> = buckets.map(|bucket| part(bucket)).collect();
        let mut rows = SegmentRows::of(&self.schema, &parts, &CardinalityCutoffs::default());
        rows.facts.clear();
        if !rows.urls.iter().any(|url| unsalted_url(url).is_some()) {
            return self.write(&rows);
        }
        let shards = fine_shards();
        for (site, url) in rows.site.iter().zip(&rows.url) {
            if let Some(url) = unsalted_url(&rows.urls[*url as usize]) {
                self.hot.insert(shards.shard_of(page_hash(&rows.sites[*site as usize], url)));
            }
        }
        for url in &mut rows.urls {
            *url = url_of(url).to_owned();
        }
        let hot = std::mem::take(&mut self.hot);
        self.waiting.extend(of_shards(&rows, &|_, shard| hot.contains(&shard)));
        let others = of_shards(&rows, &|_, shard| !hot.contains(&shard));
        self.hot = hot;
        self.write_buckets(&others)
    }

    fn write_buckets(&mut self, buckets: &[Bucket]) -> Result<(), WriteError> {
        let parts: Vec<RollupPart<'_>> = buckets.iter().map(part).collect();
        let mut rows = SegmentRows::of(&self.schema, &parts, &CardinalityCutoffs::default());
        rows.facts.clear();
        self.write(&rows)
    }

    fn write(&mut self, rows: &SegmentRows) -> Result<(), WriteError> {
        if !rows.is_empty() {
            self.files.push(write_rows(rows, self.period)?);
        }
        Ok(())
    }

    /// Returns the files of rows, and that of the receipts.
    fn finish(mut self) -> Result<(Vec<TableFile>, TableFile), WriteError> {
        let waiting = std::mem::take(&mut self.waiting);
        self.write_buckets(&waiting)?;
        if self.files.is_empty() {
            // A source without a file would be read again at each update.
            self.files.push(write_rows(&SegmentRows::new(Arc::clone(&self.schema)), self.period)?);
        }
        Ok((self.files, write_receipts(&self.facts, self.period)?))
    }
}

fn part(bucket: &Bucket) -> RollupPart<'_> {
    let shard = ShardCount::DEFAULT.shard_of(0);
    RollupPart { shard, bucket, start: bucket.start() }
}

/// Returns the rows of some shards, with equal keys merged.
fn of_shards(rows: &SegmentRows, keep: &dyn Fn(BucketStart, ShardId) -> bool) -> Vec<Bucket> {
    rows.to_buckets(fine_shards(), None, Some(keep))
}
