//! Cached reads of cold tables.

use super::error::ReadError;
use super::fetch::{ByteSource, take_parts, with_second_try};
use super::memory_cache::{ColdKey, SegmentKey};
use super::{Inner, ReadBudget, Reader, is_worth_reading_first, total, unreadable};
use crate::format::cold::{BatchRows, ColdBatch, ColdFooter, ColdRequest, ColdRows};
use futures::FutureExt as _;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tidemark_proto::v1;
use tidemark_server::explain::Step;
use tidemark_server::work;
use tidemark_server::work::cache::SingleFlight;

/// In a folder, a further range is only a further system call.
const MAX_FOLDER_GAP_BYTES: u64 = 8 << 10;

type Requests = Vec<Arc<ColdRequest>>;
type LoadedBatch = Result<Vec<Arc<ColdRows>>, ReadError>;
pub(super) type BatchLoads = SingleFlight<(SegmentKey, Requests), LoadedBatch>;

/// Rows of a batch, with the size of those of each request.
struct SizedBatch {
    batch: BatchRows,
    sizes: Vec<usize>,
}

impl SizedBatch {
    fn new(batch: BatchRows) -> Self {
        Self { sizes: batch.rows.iter().map(ColdRows::heap_bytes).collect(), batch }
    }

    fn bytes(&self) -> usize {
        self.sizes.iter().sum()
    }
}

impl Reader {
    /// Reads rows of a cold table.
    ///
    /// # Errors
    /// See [`ReadError`]; each names the table.
    pub async fn cold_rows(
        &self,
        segment: &v1::Segment,
        request: ColdRequest,
    ) -> Result<Arc<ColdRows>, ReadError> {
        self.cold_rows_together(segment, vec![request]).await.remove(0)
    }

    /// Reads the rows of each request. Those that are not cached share one fetch and one scan, whatever their filters and spans are.
    pub async fn cold_rows_together(
        &self,
        segment: &v1::Segment,
        requests: Vec<ColdRequest>,
    ) -> Vec<Result<Arc<ColdRows>, ReadError>> {
        let mut missing = Requests::new();
        // By request: its cached rows, or its position in `missing`.
        let mut lookups: Vec<Result<Arc<ColdRows>, usize>> = Vec::new();
        for request in requests {
            let key = ColdKey { segment: SegmentKey::of(segment), request: Arc::new(request) };
            if let Some(rows) = self.0.memory.cold_rows(&key) {
                self.0.count_hit();
                lookups.push(Ok(rows));
            } else if let Some(position) = missing.iter().position(|other| *other == key.request) {
                lookups.push(Err(position));
            } else {
                self.0.misses.fetch_add(1, Ordering::Relaxed);
                lookups.push(Err(missing.len()));
                missing.push(key.request);
            }
        }
        let loaded = if missing.is_empty() { Vec::new() } else { self.load_each(segment, missing).await };
        lookups.into_iter().map(|lookup| lookup.or_else(|position| loaded[position].clone())).collect()
    }

    async fn load_each(
        &self,
        segment: &v1::Segment,
        requests: Requests,
    ) -> Vec<Result<Arc<ColdRows>, ReadError>> {
        match self.load_batch(segment, &requests).await {
            Ok(rows) => return rows.into_iter().map(Ok).collect(),
            Err(ReadError::Damaged(_)) if requests.len() > 1 => {}
            Err(error) => return vec![Err(error); requests.len()],
        }
        // Some requests may not need the damaged chunk.
        let mut results = Vec::new();
        for request in requests {
            let loaded = self.load_batch(segment, &[request]).await;
            results.push(loaded.map(|mut rows| rows.remove(0)));
        }
        results
    }

    async fn load_batch(&self, segment: &v1::Segment, requests: &[Arc<ColdRequest>]) -> LoadedBatch {
        let inner = &self.0;
        // Boxed, because each future around it would hold a copy, for each file of each query.
        let load = Box::pin(async {
            let footer = self.cold_footer(segment).await?;
            let SizedBatch { batch, sizes } =
                with_second_try(|source| inner.scan_cold(segment, &footer, requests, source, &self.1))
                    .await?;
            let step = Step::current();
            step.count(
                "events decoded",
                batch.rows.iter().map(|rows| rows.facts.rows_scanned).fold(0, u64::max),
            );
            step.count("bytes decoded", batch.decoded_bytes);
            let loaded: Vec<Arc<ColdRows>> = batch.rows.into_iter().map(Arc::new).collect();
            for ((request, rows), bytes) in requests.iter().zip(&loaded).zip(sizes) {
                let key = ColdKey { segment: SegmentKey::of(segment), request: Arc::clone(request) };
                inner.memory.insert_cold_rows(&key, rows, bytes);
            }
            Ok(loaded)
        });
        inner
            .cold_loads
            .try_join((SegmentKey::of(segment), requests.to_vec()), load.map(super::shared_unless_stopped))
            .await?
    }

    /// Returns the footer of a cold table.
    ///
    /// # Errors
    /// See [`ReadError`]; each names the table.
    pub async fn cold_footer(&self, segment: &v1::Segment) -> Result<ColdFooter, ReadError> {
        if let Some(footer) = self.0.memory.cold_footer(segment) {
            return Ok(footer);
        }
        let load = with_second_try(|source| Box::pin(self.0.load_cold_footer(segment, source)));
        self.0.cold_footer_loads.join(SegmentKey::of(segment), load).await
    }
}

impl Inner {
    async fn load_cold_footer(
        &self,
        segment: &v1::Segment,
        source: ByteSource,
    ) -> Result<ColdFooter, ReadError> {
        let body = segment.size_bytes.checked_sub(segment.footer_bytes);
        let range =
            body.ok_or_else(|| unreadable(segment, "its footer exceeds its size"))?..segment.size_bytes;
        let mut fetched =
            self.fetcher.fetch(segment, std::slice::from_ref(&range), source, &self.common).await?;
        let tail = fetched.parts.pop().unwrap_or_default();
        let table = segment.clone();
        let shards = self.shards;
        let footer = work::run_sized(tail.len(), move || ColdFooter::parse(&table, &tail, shards)).await?;
        self.fetcher.cache(&mut fetched);
        self.memory.insert_cold_footer(segment, &footer);
        Ok(footer)
    }

    async fn scan_cold(
        &self,
        segment: &v1::Segment,
        footer: &ColdFooter,
        requests: &[Arc<ColdRequest>],
        source: ByteSource,
        budget: &ReadBudget,
    ) -> Result<SizedBatch, ReadError> {
        // The semaphore is never closed.
        let _turn = if self.fetcher.reads_folder() { budget.folder_turns.acquire().await.ok() } else { None };
        let batch = ColdBatch::new(footer, requests, &budget.allowance);
        let batch =
            if self.fetcher.reads_folder() { batch.with_max_gap(MAX_FOLDER_GAP_BYTES) } else { batch };
        // Not among the scans: fetches would wait for them.
        let (ranges, locating, mut batch) =
            work::run_sized(batch.index_bytes(), move || (batch.ranges(), batch.locating_ranges(), batch))
                .await;
        let mut ranges = ranges?;
        let locating = locating?;
        let mut located_memory = budget.allowance.meter();
        if is_worth_reading_first(&locating, &ranges) {
            let mut fetched = self.fetcher.fetch(segment, &locating, source, budget).await?;
            let parts = take_parts(&locating, &mut fetched);
            let located = budget.work(move || {
                let batch = batch.locate_pages(parts)?;
                Ok((batch.ranges()?, batch))
            });
            (ranges, batch) = located.await?;
            self.fetcher.cache(&mut fetched);
            drop(fetched);
            located_memory.add(total(&locating) as usize)?;
        }
        let mut fetched = self.fetcher.fetch(segment, &ranges, source, budget).await?;
        let parts = take_parts(&ranges, &mut fetched);
        let (rows, _) =
            budget.decode(SizedBatch::bytes, move || batch.read(parts).map(SizedBatch::new)).await?;
        self.fetcher.cache(&mut fetched);
        Ok(rows)
    }
}
