//! Access to segments for batch jobs.

use crate::catalog::CatalogSettings;
use crate::format::SegmentError;
use crate::format::cold::{ColdFooter, ColdPlan, ColdRequest, ColdRows};
use crate::format::scan::{Footer, ReadPlan, Selection};
use crate::format::table::{ArchivedBlocks, StoredTable, read_events, read_table, read_visible_blocks};
use crate::reader::archive::ArchiveReader;
use crate::store::retry::{Backoff, RetryError, RetryPolicy, retry};
use crate::store::{Store, StoreError};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::future::pending;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::blocks::event_table::EventTable;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::frames::rows::SegmentRows;
use tidemark_model::data::schema::Schema;
use tidemark_proto::v1;
use tidemark_server::work;
use xxhash_rust::xxh3::xxh3_64;

/// Object of history that cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ObjectError {
    /// If the object is missing or too short, restore it or rebuild its day; otherwise try again later.
    #[error(transparent)]
    Store(#[from] RetryError<StoreError>),
    /// Restore the object, or rebuild its day.
    #[error(transparent)]
    Segment(#[from] SegmentError),
    /// Another cluster wrote the segment. Configure the store of this cluster.
    #[error("segment {path} belongs to a cluster of {found} shards, this one has {expected}")]
    Shards {
        /// The segment.
        path: String,
        /// Shard count of its cluster.
        found: u32,
        /// Shard count of this cluster.
        expected: u32,
    },
}

impl ObjectError {
    /// Returns whether the object itself is damaged, as opposed to unavailable.
    pub const fn is_damage(&self) -> bool {
        match self {
            Self::Store(RetryError::Failed(error)) => {
                matches!(error, StoreError::NotFound(_) | StoreError::Short { .. })
            }
            Self::Store(RetryError::GaveUp { .. } | RetryError::Cancelled)
            | Self::Segment(SegmentError::Unconverted { .. }) => false,
            Self::Segment(_) | Self::Shards { .. } => true,
        }
    }
}

/// Store with retries, for jobs that read much data once.
#[derive(Clone, Debug)]
pub(crate) struct SegmentStore {
    pub(crate) store: Store,
    /// Target of new segments: `store`, except for exported rows.
    pub(crate) output: Store,
    pub(crate) shards: ShardCount,
    backoff: Backoff,
    give_up: Duration,
    seed: u64,
}

impl SegmentStore {
    pub(crate) fn new(store: Store, shards: ShardCount, seed: u64) -> Self {
        let CatalogSettings { backoff, give_up, .. } = CatalogSettings::new(seed);
        Self { output: store.clone(), store, shards, backoff, give_up, seed }
    }

    pub(crate) fn retry(&self, path: &str) -> RetryPolicy {
        let seed = self.seed ^ xxh3_64(path.as_bytes());
        RetryPolicy { backoff: self.backoff, give_up: Some(self.give_up), seed }
    }

    pub(crate) async fn put(&self, path: &str, bytes: Bytes) -> Result<(), RetryError<StoreError>> {
        retry(&self.retry(path), pending(), || self.output.put(path, bytes.clone())).await
    }

    pub(crate) async fn range(&self, path: &str, range: Range<u64>) -> Result<Bytes, ObjectError> {
        Ok(self.ranges(path, &[range]).await?.pop().unwrap_or_default())
    }

    pub(crate) async fn ranges(&self, path: &str, ranges: &[Range<u64>]) -> Result<Vec<Bytes>, ObjectError> {
        Ok(retry(&self.retry(path), pending(), || self.store.get_ranges(path, ranges)).await?)
    }

    async fn tail(&self, segment: &v1::Segment) -> Result<Bytes, ObjectError> {
        let start =
            segment.size_bytes.checked_sub(segment.footer_bytes).ok_or_else(|| SegmentError::Damaged {
                path: segment.path.clone(),
                what: "its footer exceeds its size".to_owned(),
            })?;
        self.range(&segment.path, start..segment.size_bytes).await
    }

    pub(crate) async fn cold_footer(&self, segment: &v1::Segment) -> Result<ColdFooter, ObjectError> {
        Ok(ColdFooter::parse(segment, &self.tail(segment).await?, self.shards)?)
    }

    pub(crate) async fn cold_rows(
        &self,
        footer: &ColdFooter,
        request: ColdRequest,
    ) -> Result<ColdRows, ObjectError> {
        let (plan, parts) = self.fetch_cold(footer, request).await?;
        Ok(work::run_on_own_thread(move || plan.read(parts)).await?)
    }

    /// Returns the plan of a request, and the bytes of its ranges, each with its start.
    pub(crate) async fn fetch_cold(
        &self,
        footer: &ColdFooter,
        request: ColdRequest,
    ) -> Result<(ColdPlan, Vec<(u64, Bytes)>), ObjectError> {
        let plan = footer.plan(Arc::new(request));
        let (ranges, plan) = work::run(move || (plan.ranges(), plan)).await;
        let ranges = ranges?;
        let path = footer.path();
        let fetched = self.ranges(path, &ranges).await?;
        Ok((plan, ranges.into_iter().map(|range| range.start).zip(fetched).collect()))
    }

    pub(crate) async fn footer(&self, segment: &v1::Segment) -> Result<Footer, ObjectError> {
        let path = &segment.path;
        let footer = Footer::parse(segment, &self.tail(segment).await?)?;
        if footer.shard_count() == self.shards {
            Ok(footer)
        } else {
            Err(ObjectError::Shards {
                path: path.clone(),
                found: footer.shard_count().get(),
                expected: self.shards.get(),
            })
        }
    }

    pub(crate) async fn rows(
        &self,
        footer: &Footer,
        selection: &Selection,
    ) -> Result<SegmentRows, ObjectError> {
        self.planned_rows(footer.path(), footer.plan(selection)).await
    }

    pub(crate) async fn planned_rows(&self, path: &str, plan: ReadPlan) -> Result<SegmentRows, ObjectError> {
        let ranges = plan.ranges();
        let fetched = self.ranges(path, &ranges).await?;
        Ok(work::run_on_own_thread(move || plan.read(fetched)).await?)
    }

    /// Reads all blocks of a table, without forgotten events.
    pub(crate) async fn blocks(&self, segment: &v1::Segment) -> Result<Vec<v1::Block>, ObjectError> {
        let bytes = self.get(&segment.path).await?;
        let segment = segment.clone();
        Ok(work::run_on_own_thread(move || read_visible_blocks(&segment, &bytes)).await?)
    }

    /// Reads the blocks that a flush has committed, with all events that count.
    pub(crate) async fn flushed(
        &self,
        archive: &ArchiveReader,
        raw: &v1::Segment,
    ) -> Result<Vec<v1::Block>, ObjectError> {
        let ArchivedBlocks { blocks, .. } = archive.read(raw, self.get(&raw.path)).await?;
        Ok(blocks)
    }

    pub(crate) async fn table(&self, segment: &v1::Segment) -> Result<StoredTable, ObjectError> {
        let bytes = self.get(&segment.path).await?;
        let segment = segment.clone();
        Ok(work::run_on_own_thread(move || read_table(&segment, &bytes)).await?)
    }

    /// Reads the events of a table without their blocks. Returns `None` if the table has another schema.
    pub(crate) async fn events(
        &self,
        segment: &v1::Segment,
        schema: Arc<Schema>,
    ) -> Result<Option<EventTable>, ObjectError> {
        let bytes = self.get(&segment.path).await?;
        let segment = segment.clone();
        Ok(work::run_on_own_thread(move || read_events(&segment, &bytes, &schema)).await?)
    }

    /// Reads these segments, each once, and compares all of their bytes with their checksums.
    pub(crate) async fn check_all(&self, segments: Vec<v1::Segment>) -> Result<(), ObjectError> {
        let by_path: BTreeMap<String, v1::Segment> =
            segments.into_iter().map(|segment| (segment.path.clone(), segment)).collect();
        // One at a time, because a file may take hundreds of megabytes.
        for (path, segment) in by_path {
            let bytes = self.get(&path).await?;
            if work::run_sized(bytes.len(), move || xxh3_64(&bytes)).await != segment.checksum {
                return Err(
                    SegmentError::Damaged { path, what: "its checksum does not match".to_owned() }.into()
                );
            }
        }
        Ok(())
    }

    pub(crate) async fn get(&self, path: &str) -> Result<Bytes, ObjectError> {
        Ok(retry(&self.retry(path), pending(), || self.store.get(path)).await?)
    }
}
