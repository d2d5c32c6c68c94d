//! Cached reads of cold tables.
//!
//! Owns: the order of cache, footer, plan, fetch and scan.
//! Does not own: the plan and the scan (`cold`), the caches (`memory_cache`, `disk_cache`).

use super::error::ReadError;
use super::fetch::ByteSource;
use super::memory_cache::{ColdKey, SegmentKey};
use super::{Inner, ReadBudget, Reader, unreadable};
use crate::format::cold::{ColdFooter, ColdRequest, ColdRows};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tidemark_proto::v1;
use tidemark_server::explain::Step;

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
        let inner = &self.0;
        let key = ColdKey { segment: SegmentKey::of(segment), request: Arc::new(request) };
        if let Some(rows) = inner.memory.cold_rows(&key) {
            inner.count_hit();
            return Ok(rows);
        }
        inner.misses.fetch_add(1, Ordering::Relaxed);
        let load = async {
            let footer = self.cold_footer(segment).await?;
            let (rows, bytes) =
                with_second_try(|source| inner.scan_cold(segment, &footer, &key.request, source, &self.1))
                    .await?;
            inner.memory.insert_cold_rows(&key, &rows, bytes);
            Ok(rows)
        };
        inner.cold_loads.join_stoppable(key.clone(), load).await
    }

    /// Returns the footer of a cold table.
    ///
    /// # Errors
    /// See [`ReadError`]; each names the table.
    pub async fn cold_footer(&self, segment: &v1::Segment) -> Result<ColdFooter, ReadError> {
        if let Some(footer) = self.0.memory.cold_footer(segment) {
            return Ok(footer);
        }
        let load = with_second_try(|source| self.0.load_cold_footer(segment, source));
        self.0.cold_footer_loads.join(SegmentKey::of(segment), load).await
    }
}

/// Reads once more from the store if the first copy of the bytes may be bad.
async fn with_second_try<T, F: Future<Output = Result<T, ReadError>>>(
    read_from: impl Fn(ByteSource) -> F,
) -> Result<T, ReadError> {
    match read_from(ByteSource::Nearest).await {
        Err(error) if error.is_damage() => read_from(ByteSource::Store).await,
        other => other,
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
        let footer =
            tidemark_server::work::run_sized(tail.len(), move || ColdFooter::parse(&table, &tail, shards))
                .await?;
        self.fetcher.cache(&mut fetched);
        self.memory.insert_cold_footer(segment, &footer);
        Ok(footer)
    }

    async fn scan_cold(
        &self,
        segment: &v1::Segment,
        footer: &ColdFooter,
        request: &Arc<ColdRequest>,
        source: ByteSource,
        budget: &ReadBudget,
    ) -> Result<(Arc<ColdRows>, usize), ReadError> {
        let plan = footer.plan(Arc::clone(request)).within(budget.allowance.clone());
        // Not among the scans: fetches would wait for them.
        let (ranges, plan) = tidemark_server::work::run(move || (plan.ranges(), plan)).await;
        let ranges = ranges?;
        let mut fetched = self.fetcher.fetch(segment, &ranges, source, budget).await?;
        let parts = ranges.into_iter().map(|range| range.start).zip(std::mem::take(&mut fetched.parts));
        let (rows, bytes) = budget.decode(ColdRows::heap_bytes, move || plan.read(parts)).await?;
        self.fetcher.cache(&mut fetched);
        Step::current().count("events decoded", rows.facts.rows_scanned);
        Ok((Arc::new(rows), bytes))
    }
}
