//! One moment of the shards, which all queries of a call read.
//!
//! Owns: the position of each bucket at that moment, and hiding later events.
//! Does not own: the choice of buckets for a query (`crate::shard`), rewinding one (`tidemark_model::data::frame`).
//!
//! A watermark holds no bucket, so shards go on counting without a copy. Later events show only if their bucket is committed, evicted or
//! rebuilt before the last query has read it.

use super::job::Job;
use super::{QueryExecutor, QueryRefused};
use crate::shard::ShardReader;
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_model::data::frame::{Frame, FramePosition};
use tidemark_model::data::sharding::ShardId;
use tidemark_model::data::time::{BucketStart, EventTime};

/// Positions of a shard's buckets. One that only the journal has is without a position.
pub(crate) type ShardMark = BTreeMap<BucketStart, Option<FramePosition>>;

/// The default hides nothing.
#[derive(Debug, Default)]
pub(crate) struct Watermark {
    /// Shards that are released or being rebuilt have no mark.
    pub(super) shards: BTreeMap<ShardId, ShardMark>,
}

impl Watermark {
    /// Returns a bucket as it was; `None` if it did not exist.
    pub(crate) fn rewind(
        &self,
        shard: ShardId,
        bucket: &Arc<Frame>,
        site: Option<&str>,
    ) -> Option<Arc<Frame>> {
        let Some(mark) = self.shards.get(&shard) else { return Some(Arc::clone(bucket)) };
        Some(match mark.get(&bucket.start())? {
            Some(position) => bucket.rewind(position, site),
            None => Arc::clone(bucket),
        })
    }
}

impl QueryExecutor {
    /// Marks the buckets that end after `from`, for one site or for all. The marks include all acknowledged blocks.
    pub(super) async fn watermark(
        &self,
        job: &Job,
        shards: &[ShardReader],
        site: Option<&str>,
        from: EventTime,
    ) -> Result<Watermark, QueryRefused> {
        if !self.count_backlogs(shards).await {
            return Err(QueryRefused::Unavailable("a shard does not respond".to_owned()));
        }
        let shards = shards.to_vec();
        let site = site.map(str::to_owned);
        let marked = job.run(move || {
            let marks =
                shards.iter().filter_map(|shard| Some((shard.id(), shard.try_mark(site.as_deref(), from)?)));
            Watermark { shards: marks.collect() }
        });
        marked.await
    }
}
