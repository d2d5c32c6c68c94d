//! Schedule of flushes.
//!
//! The functions are pure: times are arguments.
//!
//! A bucket that closes on time is flushed at once. A closed bucket that receives more events (late ones, a backfill) is flushed once it
//! settles: when no event has arrived for the settle time (`--settle`). Otherwise a trickle of late events would cause one commit each.
//!
//! The other owners of a shard wait while commits appear. A large flush can take minutes, and a second one would only slow it down.
//!
//! A bucket that begins far ahead of the clock has no events. It has receipts of events from wrong clocks, which journals of the first
//! release can contain. It is flushed like a late bucket. Its blocks would otherwise stay in the journal for years.

use std::collections::BTreeMap;
use std::time::Duration;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::events::event::GRACE;
use tidemark_model::data::time::{BucketStart, EventTime};
use tokio::time::Instant;

/// Time after which a bucket is flushed even if it does not settle.
const SETTLE_AT_MOST: Duration = Duration::from_secs(300);

/// Number of blocks from which a bucket takes several commits anyway. Its flush waits only this long for stragglers, which go into the last ones.
const LARGE_BUCKET_BLOCKS: usize = 100_000;
const LARGE_BUCKET_GRACE: Duration = Duration::from_secs(10);

/// Start of the far future, from now. Much more than events may be ahead, and than the clocks of members differ.
const FAR_AHEAD: Duration = Duration::from_secs(3600);

/// Uncommitted blocks of all buckets, from poll to poll.
#[derive(Debug)]
pub(super) struct FlushSchedule {
    settle: Duration,
    /// Only first owners begin large buckets early, so that they finish before the others step in.
    is_first_owner: bool,
    seen: BTreeMap<BucketStart, BucketProgress>,
}

#[derive(Clone, Copy, Debug)]
struct BucketProgress {
    blocks: usize,
    /// True if the bucket was open when it was first seen.
    on_time: bool,
    first: Instant,
    changed: Instant,
    /// Last time at which a commit has taken some of its blocks.
    shrunk: Option<Instant>,
}

impl FlushSchedule {
    pub(super) fn new(settle: Duration) -> Self {
        Self { settle, is_first_owner: false, seen: BTreeMap::new() }
    }

    pub(super) fn for_first_owner(settle: Duration) -> Self {
        Self { is_first_owner: true, ..Self::new(settle) }
    }

    /// Updates the buckets with uncommitted blocks. Returns those that are due.
    pub(super) fn update(
        &mut self,
        buckets: &[(BucketStart, ShardId, usize)],
        now: EventTime,
        instant: Instant,
    ) -> Vec<BucketStart> {
        let mut blocks: BTreeMap<BucketStart, usize> = BTreeMap::new();
        for &(bucket, _, count) in buckets {
            *blocks.entry(bucket).or_default() += count;
        }
        self.seen.retain(|bucket, _| blocks.contains_key(bucket));
        let mut due = Vec::new();
        for (&bucket, &count) in &blocks {
            let is_closed = is_closed(bucket, now);
            let fresh = BucketProgress {
                blocks: count,
                on_time: !is_closed,
                first: instant,
                changed: instant,
                shrunk: None,
            };
            let seen = self.seen.entry(bucket).or_insert(fresh);
            if count < seen.blocks {
                seen.shrunk = Some(instant);
            }
            if seen.blocks != count {
                (seen.blocks, seen.changed) = (count, instant);
            }
            let settled = instant >= seen.changed + self.settle
                || instant >= seen.first + self.settle.max(SETTLE_AT_MOST);
            let begins_early = self.is_first_owner
                && count >= LARGE_BUCKET_BLOCKS
                && bucket.end().plus(LARGE_BUCKET_GRACE) <= now;
            let is_being_flushed = !self.is_first_owner
                && seen.shrunk.is_some_and(|shrunk| instant < shrunk + self.settle)
                && now < bucket.end().plus(SETTLE_AT_MOST);
            if (is_closed || begins_early) && (seen.on_time || settled) && !is_being_flushed {
                due.push(bucket);
            }
        }
        due
    }

    /// Records a flush. Further events of this bucket are late.
    pub(super) fn flushed(&mut self, bucket: BucketStart) {
        self.seen.remove(&bucket);
    }
}

/// Returns the closed ones of these buckets.
pub(super) fn closed_buckets(buckets: &[(BucketStart, ShardId, usize)], now: EventTime) -> Vec<BucketStart> {
    let mut closed_buckets: Vec<BucketStart> =
        buckets.iter().map(|&(bucket, ..)| bucket).filter(|&bucket| is_closed(bucket, now)).collect();
    closed_buckets.dedup();
    closed_buckets
}

/// Returns whether a bucket is closed: it has ended and waited for stragglers, or is far ahead.
pub(super) fn is_closed(bucket: BucketStart, now: EventTime) -> bool {
    bucket.end().plus(GRACE) <= now || bucket.time() > now.plus(FAR_AHEAD)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_model::data::blocks::sharding::ShardCount;

    fn at(seconds: u64) -> EventTime {
        EventTime::from_unix_ms(seconds as i64 * 1000)
    }

    fn blocks(count: usize) -> Vec<(BucketStart, ShardId, usize)> {
        let shard = ShardCount::DEFAULT.shard(0).unwrap();
        vec![(BucketStart::from_unix_seconds(300).unwrap(), shard, count)]
    }

    #[tokio::test]
    async fn a_bucket_that_closes_on_time_is_due_after_the_grace_period() {
        let mut due = FlushSchedule::new(Duration::from_secs(10));
        let start = Instant::now();
        assert!(due.update(&blocks(1), at(400), start).is_empty());
        assert!(due.update(&blocks(2), at(629), start).is_empty());
        assert_eq!(due.update(&blocks(3), at(630), start).len(), 1);
    }

    #[tokio::test]
    async fn a_large_bucket_begins_early_and_its_stragglers_wait_until_it_closes() {
        let mut due = FlushSchedule::for_first_owner(Duration::from_secs(10));
        let start = Instant::now();
        assert!(
            FlushSchedule::new(Duration::ZERO)
                .update(&blocks(LARGE_BUCKET_BLOCKS), at(629), start)
                .is_empty()
        );
        assert!(due.update(&blocks(LARGE_BUCKET_BLOCKS), at(609), start).is_empty());
        assert!(due.update(&blocks(LARGE_BUCKET_BLOCKS - 1), at(610), start).is_empty());
        assert_eq!(due.update(&blocks(LARGE_BUCKET_BLOCKS), at(610), start).len(), 1);
        due.flushed(blocks(1)[0].0);
        assert!(due.update(&blocks(1), at(629), start).is_empty());
        assert_eq!(due.update(&blocks(1), at(630), start).len(), 1);
    }

    #[tokio::test]
    async fn another_owner_waits_while_commits_appear_but_not_for_ever() {
        let start = Instant::now();
        for (commits_until, due_from) in [(0, 630), (700, 740), (1_000, 900)] {
            let mut due = FlushSchedule::new(Duration::from_secs(40));
            let first_due = (590..1_000).find(|&second| {
                let left = 2_000 - second.min(commits_until) as usize;
                !due.update(&blocks(left), at(second), start + Duration::from_secs(second)).is_empty()
            });
            assert_eq!(first_due, Some(due_from));
        }
    }

    #[tokio::test]
    async fn a_late_bucket_is_due_once_no_event_arrives_for_the_settle_time() {
        let mut due = FlushSchedule::new(Duration::from_secs(10));
        let start = Instant::now();
        let after = |seconds| start + Duration::from_secs(seconds);
        assert!(due.update(&blocks(1), at(9000), start).is_empty());
        assert!(due.update(&blocks(2), at(9000), after(9)).is_empty());
        assert!(due.update(&blocks(2), at(9000), after(18)).is_empty());
        assert_eq!(due.update(&blocks(2), at(9000), after(19)).len(), 1);
    }

    #[tokio::test]
    async fn a_late_bucket_that_never_settles_is_flushed_all_the_same() {
        let mut due = FlushSchedule::new(Duration::from_secs(10));
        let start = Instant::now();
        let mut flushes = 0;
        for second in 0..=300 {
            flushes +=
                due.update(&blocks(second as usize), at(9000), start + Duration::from_secs(second)).len();
        }
        assert_eq!(flushes, 1);
    }

    #[tokio::test]
    async fn a_bucket_that_begins_years_ahead_is_due_once_it_settles() {
        let mut due = FlushSchedule::new(Duration::from_secs(10));
        let start = Instant::now();
        let years_ago = at(300).minus(Duration::from_secs(86_400 * 400));
        let after = |seconds| start + Duration::from_secs(seconds);
        assert!(due.update(&blocks(1), years_ago, start).is_empty());
        assert_eq!(due.update(&blocks(1), years_ago, after(10)).len(), 1);
        assert_eq!(closed_buckets(&blocks(1), years_ago).len(), 1);
        // The next bucket, and one that a slow clock has yet to reach, are open.
        assert!(closed_buckets(&blocks(1), at(0)).is_empty());
    }

    #[tokio::test]
    async fn events_after_a_flush_are_late() {
        let mut due = FlushSchedule::new(Duration::from_secs(10));
        let start = Instant::now();
        due.update(&blocks(1), at(400), start);
        assert_eq!(due.update(&blocks(1), at(630), start).len(), 1);
        due.flushed(blocks(1)[0].0);
        assert!(due.update(&blocks(1), at(630), start).is_empty());
    }
}
