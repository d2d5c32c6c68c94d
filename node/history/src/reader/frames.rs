//! Cached reads of tables and of segments of rows.

use super::decode::{FrameDecoder, LoadedFrames, OpenSegment, SizedFrames, check_whole};
use super::fetch::{ByteSource, take_parts, with_second_try};
use super::memory_cache::{FramesKey, FramesKeyRef};
use super::{
    Inner, ReadBudget, ReadError, Reader, ScanRequest, ShardFilter, is_small, is_worth_reading_first,
};
use crate::format::scan::ReadPlan;
use crate::format::{FetchedRanges, SegmentError, merge_ranges};
use bytes::Bytes;
use futures::FutureExt as _;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tidemark_model::data::frames::frame::Frame;
use tidemark_proto::v1;

/// Size of the columns for a recount from which it pays to fetch the stored facts first. Each of these columns can take a request, too.
const MIN_RECOUNT_SAVING_BYTES: u64 = 64 << 10;

impl Reader {
    /// Returns the [frames](Self::frames) of each request. Those that are not cached share one fetch, and the decoded columns of a table.
    ///
    /// # Errors
    /// See [`ReadError`]. Some of the requests may not need a damaged column.
    pub async fn frames_together(
        &self,
        segment: &v1::Segment,
        requests: &[(&ScanRequest, &ShardFilter)],
    ) -> Result<Vec<Vec<Arc<Frame>>>, ReadError> {
        let (opened, bytes) = self.0.opened(segment).await?;
        let mut with_rows = Vec::new();
        for (at, &(request, shards)) in requests.iter().enumerate() {
            if let Some(times) = opened.times(request)
                && let Some(filter) = opened.segment_filter(shards, times)
            {
                with_rows.push((at, times, filter));
            }
        }
        let mut load = FrameLoad {
            inner: &self.0,
            budget: &self.1,
            segment,
            opened,
            bytes,
            missing: Vec::new(),
            keys: Vec::new(),
        };
        let mut lookups = Vec::new();
        for (at, times, filter) in &with_rows {
            let request = requests[*at].0;
            lookups.push(load.look_up(FramesKeyRef {
                segment,
                request,
                request_digest: request.digest(),
                times: *times,
                filter: filter.filter.as_ref(),
            }));
        }
        let keys = std::mem::take(&mut load.keys);
        // Boxed, because most reads end at the cache.
        let loaded = if keys.is_empty() {
            Vec::new()
        } else {
            self.0
                .frame_loads
                .try_join(keys, Box::pin(load.run()).map(super::shared_unless_stopped))
                .await??
        };
        let mut by_request = vec![Vec::new(); requests.len()];
        for ((at, _, filter), lookup) in with_rows.iter().zip(lookups) {
            let frames = lookup.unwrap_or_else(|position| Arc::clone(&loaded[position]));
            by_request[*at] =
                frames.iter().filter(|frame| !filter.excludes(frame.start())).cloned().collect();
        }
        Ok(by_request)
    }
}

/// Load of the frames that the cache lacks.
struct FrameLoad<'a> {
    inner: &'a Inner,
    budget: &'a ReadBudget,
    segment: &'a v1::Segment,
    opened: Arc<OpenSegment>,
    /// All bytes, verified, if a small segment was just fetched for its footer.
    bytes: Option<Bytes>,
    missing: Vec<FramesKeyRef<'a>>,
    keys: Vec<FramesKey>,
}

impl<'a> FrameLoad<'a> {
    /// Returns cached frames, or their position among the results of the load.
    fn look_up(&mut self, lookup: FramesKeyRef<'a>) -> Result<LoadedFrames, usize> {
        if let Some(frames) = self.inner.memory.frames(&lookup) {
            self.inner.count_hit();
            return Ok(frames);
        }
        let key = lookup.to_key();
        if let Some(position) = self.keys.iter().position(|other| *other == key) {
            return Err(position);
        }
        self.inner.misses.fetch_add(1, Ordering::Relaxed);
        self.missing.push(lookup);
        self.keys.push(key);
        Err(self.keys.len() - 1)
    }

    async fn run(&self) -> Result<Vec<LoadedFrames>, ReadError> {
        let memory = &self.inner.memory;
        // Another caller may have loaded them just before.
        let cached: Option<Vec<LoadedFrames>> =
            self.missing.iter().map(|lookup| memory.frames(lookup)).collect();
        if let Some(cached) = cached {
            return Ok(cached);
        }
        let loaded = with_second_try(|source| self.read(source)).await?;
        for (lookup, sized) in self.missing.iter().zip(&loaded) {
            memory.insert_frames(lookup, &sized.frames, sized.bytes);
        }
        Ok(loaded.into_iter().map(|sized| sized.frames).collect())
    }

    async fn read(&self, source: ByteSource) -> Result<Vec<SizedFrames>, ReadError> {
        let is_whole = is_small(self.segment);
        let plans = if is_whole { self.planner()()? } else { self.plan_large(source).await? };
        if plans.iter().all(ReadPlan::is_empty) {
            return Ok(vec![SizedFrames::default(); plans.len()]);
        }
        let whole = 0..self.segment.size_bytes;
        let ranges = if is_whole { vec![whole] } else { all_ranges(&plans) };
        let decoder = FrameDecoder {
            opened: Arc::clone(&self.opened),
            plans,
            filters: self.missing.iter().map(|lookup| lookup.filter.cloned()).collect(),
            allowance: self.budget.allowance.clone(),
        };
        if let (Some(bytes), ByteSource::Nearest) = (self.bytes.clone(), source) {
            return self.decode(move || decoder.read(vec![(0, bytes)])).await;
        }
        let mut fetched = self.inner.fetcher.fetch(self.segment, &ranges, source, self.budget).await?;
        let parts = take_parts(&ranges, &mut fetched);
        let segment = self.segment.clone();
        let decoding = self.decode(move || {
            if is_whole && let Some((_, bytes)) = parts.first() {
                check_whole(&segment, bytes)?;
            }
            decoder.read(parts)
        });
        let frames = decoding.await?;
        self.inner.fetcher.cache(&mut fetched);
        Ok(frames)
    }

    async fn decode(
        &self,
        decode: impl FnOnce() -> Result<Vec<SizedFrames>, SegmentError> + Send + 'static,
    ) -> Result<Vec<SizedFrames>, ReadError> {
        let size: fn(&Vec<SizedFrames>) -> usize = |loaded| loaded.iter().map(|sized| sized.bytes).sum();
        Ok(self.budget.decode(size, decode).await?.0)
    }

    /// Returns the work of planning the reads. With many row groups, it belongs on another thread.
    fn planner(&self) -> impl FnOnce() -> Result<Vec<ReadPlan>, SegmentError> + Send + use<> {
        let opened = Arc::clone(&self.opened);
        let requests: Vec<_> = self
            .missing
            .iter()
            .map(|lookup| (lookup.request.at(lookup.times), lookup.filter.cloned()))
            .collect();
        move || Ok(requests.iter().map(|(request, filter)| opened.plan(request, filter.as_ref())).collect())
    }

    /// Uses bloom filters to exclude row groups, if they are worth their own fetch.
    async fn plan_large(&self, source: ByteSource) -> Result<Vec<ReadPlan>, ReadError> {
        let plans = self.budget.work(self.planner()).await?;
        let plans = self.narrow_recounts(plans, source).await?;
        let mut blooms: Vec<Range<u64>> = plans.iter().flat_map(ReadPlan::bloom_ranges).collect();
        blooms.sort_unstable_by_key(|range| range.start);
        blooms.dedup();
        if !is_worth_reading_first(&blooms, &all_ranges(&plans)) {
            return Ok(plans);
        }
        let mut fetched = self.inner.fetcher.fetch(self.segment, &blooms, source, self.budget).await?;
        let parts = FetchedRanges::of_parts(&self.segment.path, take_parts(&blooms, &mut fetched));
        let plans = self.budget.work(move || apply_blooms(plans, &parts)).await?;
        self.inner.fetcher.cache(&mut fetched);
        Ok(plans)
    }

    /// Reads the stored facts of divided flushes first. Large flushes rarely have late events, so this saves whole columns.
    async fn narrow_recounts(
        &self,
        plans: Vec<ReadPlan>,
        source: ByteSource,
    ) -> Result<Vec<ReadPlan>, ReadError> {
        let facts = merge_ranges(plans.iter().flat_map(ReadPlan::facts_ranges).collect());
        let recounts = merge_ranges(plans.iter().flat_map(ReadPlan::recount_ranges).collect());
        if super::total(&recounts) < MIN_RECOUNT_SAVING_BYTES {
            return Ok(plans);
        }
        let mut fetched = self.inner.fetcher.fetch(self.segment, &facts, source, self.budget).await?;
        let parts = FetchedRanges::of_parts(&self.segment.path, take_parts(&facts, &mut fetched));
        let narrow = move || -> Result<Vec<ReadPlan>, SegmentError> {
            plans.into_iter().map(|plan| plan.narrow_recount(&parts)).collect()
        };
        let plans = self.budget.work(narrow).await?;
        self.inner.fetcher.cache(&mut fetched);
        Ok(plans)
    }
}

fn all_ranges(plans: &[ReadPlan]) -> Vec<Range<u64>> {
    merge_ranges(plans.iter().flat_map(ReadPlan::ranges).collect())
}

fn apply_blooms(plans: Vec<ReadPlan>, fetched: &FetchedRanges) -> Result<Vec<ReadPlan>, SegmentError> {
    let mut narrowed = Vec::new();
    for plan in plans {
        let blooms = plan.bloom_ranges().iter().map(|range| fetched.get(range)).collect::<Result<_, _>>()?;
        narrowed.push(plan.apply_blooms(blooms)?);
    }
    Ok(narrowed)
}
