//! Replacements: records that put other segments in the place of whole days' commits.
//!
//! Invariant: a number identifies one replacement for ever, and all members read the same.

use crate::day::DayStart;
use crate::format::packed::PackedCoverage;
use crate::format::record::{self, RecordError, RecordFault, RecordKind};
use crate::store::paths::ObjectPath;
use crate::store::retry::Retryable;
use crate::store::{CreateOutcome, Store, StoreError};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::blocks::block::BlockId;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;
use xxhash_rust::xxh3::xxh3_64;

/// Validated replacement with its number.
#[derive(Clone, Debug, PartialEq)]
pub struct ReplacementRecord {
    number: u64,
    message: v1::Replacement,
}

impl ReplacementRecord {
    /// Validates a message.
    ///
    /// # Errors
    /// If a field is invalid.
    pub fn new(number: u64, mut message: v1::Replacement) -> Result<Self, RecordFault> {
        check(number, &mut message).map_err(RecordFault::Invalid)?;
        Ok(Self { number, message })
    }

    /// Decodes the replacement of a number.
    ///
    /// # Errors
    /// If the object is damaged or invalid.
    pub fn decode(number: u64, bytes: &[u8]) -> Result<Self, RecordFault> {
        Self::new(number, record::decode(RecordKind::Replacement, bytes)?)
    }

    /// Returns the number, which counts from 1. For each day the replacement with the highest number is in effect.
    pub const fn number(&self) -> u64 {
        self.number
    }

    /// Returns the path.
    pub fn path(&self) -> ObjectPath {
        ObjectPath::Replacement { number: self.number }
    }

    /// Returns the message; buckets ascend.
    pub const fn message(&self) -> &v1::Replacement {
        &self.message
    }

    /// Returns the days that the replacement names.
    pub fn days(&self) -> impl Iterator<Item = DayStart> + '_ {
        self.message.days.iter().filter_map(|day| DayStart::from_unix_seconds(day.day_start_s))
    }

    /// Keeps only the replaced commits of the days that have a later record, given by their first second.
    pub(super) fn without_segments(mut self, mut is_superseded: impl FnMut(u32) -> bool) -> Self {
        for day in self.message.days.iter_mut().filter(|day| is_superseded(day.day_start_s)) {
            let buckets = day
                .buckets
                .drain(..)
                .map(|bucket| v1::ReplacedBucket { raw: Vec::new(), ..bucket })
                .collect();
            *day = v1::ReplacedDay { day_start_s: day.day_start_s, buckets, ..v1::ReplacedDay::default() };
        }
        self
    }

    /// Returns whether both are the same attempt of the same writer.
    pub fn is_same_attempt(&self, other: &Self) -> bool {
        (self.message.attempt, &self.message.writer) == (other.message.attempt, &other.message.writer)
    }
}

fn check(number: u64, message: &mut v1::Replacement) -> Result<(), String> {
    if number == 0 {
        return Err("replacements are numbered from 1".into());
    }
    NodeId::new(&*message.writer).map_err(|error| format!("its writer is invalid: {error}"))?;
    if ShardCount::new(message.shard_count).is_none() {
        return Err(format!("{} is not a valid number of shards", message.shard_count));
    }
    let mut days = BTreeSet::new();
    for day in &mut message.days {
        let start = DayStart::from_unix_seconds(day.day_start_s);
        let start = start.ok_or_else(|| format!("no day starts at second {}", day.day_start_s))?;
        if !days.insert(start) {
            return Err(format!("it names {start} twice"));
        }
        check_day(start, day)?;
    }
    Ok(())
}

fn check_day(start: DayStart, day: &mut v1::ReplacedDay) -> Result<(), String> {
    let mut buckets = BTreeSet::new();
    for bucket in &day.buckets {
        let parsed = BucketStart::from_unix_seconds(bucket.bucket_start_s);
        if parsed.is_none_or(|bucket| DayStart::of(bucket) != start) {
            return Err(format!("no bucket of {start} starts at second {}", bucket.bucket_start_s));
        }
        if !buckets.insert(bucket.bucket_start_s) {
            return Err(format!("it names the bucket at second {} twice", bucket.bucket_start_s));
        }
    }
    day.buckets.sort_unstable_by_key(|bucket| bucket.bucket_start_s);
    day.expired_bucket_start_s.sort_unstable();
    for segment in named_segments(day) {
        segment.path.parse::<ObjectPath>().map_err(|error| error.to_string())?;
    }
    Ok(())
}

fn named_segments(day: &v1::ReplacedDay) -> impl Iterator<Item = &v1::Segment> {
    let raw = day.buckets.iter().flat_map(|bucket| &bucket.raw);
    raw.chain(&day.five_minutes).chain(&day.days).chain(&day.cold).chain(&day.coverage)
}

/// Outcome of a replacement.
#[derive(Clone, Debug, PartialEq)]
pub enum ReplaceOutcome {
    /// The number belongs to this replacement. The record is the stored one.
    Committed(Arc<ReplacementRecord>),
    /// Another replacement has the number. Refresh the catalog and plan again: the other writer may have replaced the
    /// inputs of this replacement, and a higher number would undo its work.
    Taken(Arc<ReplacementRecord>),
}

/// Replacement that failed.
#[derive(Debug, thiserror::Error)]
pub enum ReplaceError {
    /// The message is invalid, or the object under the number cannot be read. Restore the object.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// If [`StoreError::may_have_happened`], the replacement may exist or may appear later: retry with the same number and
    /// message until there is an outcome.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl Retryable for ReplaceError {
    fn retry_may_help(&self) -> bool {
        match self {
            Self::Record(_) => false,
            Self::Store(error) => error.retry_may_help(),
        }
    }
}

/// Replaces the commits of days by other segments, under the number after the highest. The segments must be in the store
/// already. Retries are idempotent.
///
/// # Errors
/// See [`ReplaceError`].
pub async fn replace(
    store: &Store,
    number: u64,
    message: &v1::Replacement,
) -> Result<ReplaceOutcome, ReplaceError> {
    let ours = ReplacementRecord::new(number, message.clone())
        .map_err(|fault| fault.at(format_args!("replacement {number}")))?;
    let path = ours.path().to_string();
    match store.create(&path, record::encode(RecordKind::Replacement, message)).await? {
        CreateOutcome::Created => Ok(ReplaceOutcome::Committed(Arc::new(ours))),
        CreateOutcome::Taken(bytes) => {
            let theirs = ReplacementRecord::decode(number, &bytes).map_err(|fault| fault.at(path))?;
            Ok(if theirs.is_same_attempt(&ours) {
                ReplaceOutcome::Committed(Arc::new(theirs))
            } else {
                ReplaceOutcome::Taken(Arc::new(theirs))
            })
        }
    }
}

/// Blocks that a day's replacement covers, by bucket and shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DayCoverage {
    buckets: BTreeMap<BucketStart, PackedCoverage>,
}

impl DayCoverage {
    /// Encodes the coverage of a day. Returns the object, and its entry for the replacement.
    pub fn encode(path: &ObjectPath, message: &v1::DayCoverage) -> (Bytes, v1::Segment) {
        let bytes = record::encode(RecordKind::Coverage, message);
        let segment = v1::Segment {
            path: path.to_string(),
            size_bytes: bytes.len() as u64,
            rows: message.buckets.len() as u64,
            checksum: xxh3_64(&bytes),
            ..v1::Segment::default()
        };
        (bytes, segment)
    }

    /// Decodes the object that a replacement names.
    ///
    /// # Errors
    /// If the object is damaged or invalid.
    pub fn decode(shard_count: u32, segment: &v1::Segment, bytes: &[u8]) -> Result<Self, RecordFault> {
        let actual = bytes.len() as u64;
        let expected = segment.size_bytes;
        if actual < expected {
            return Err(RecordFault::Truncated { expected, found: actual });
        }
        if actual != expected || xxh3_64(bytes) != segment.checksum {
            return Err(RecordFault::Checksum);
        }
        let message: v1::DayCoverage = record::decode(RecordKind::Coverage, bytes)?;
        let bucket = |bucket: v1::BucketCoverage| {
            let start = BucketStart::from_unix_seconds(bucket.bucket_start_s);
            let start =
                start.ok_or_else(|| format!("no bucket starts at second {}", bucket.bucket_start_s))?;
            Ok((start, PackedCoverage::new(shard_count, &bucket.shards)?))
        };
        let buckets = message.buckets.into_iter().map(bucket).collect::<Result<_, String>>();
        Ok(Self { buckets: buckets.map_err(RecordFault::Invalid)? })
    }

    /// Returns the covered blocks of a shard in a bucket.
    pub fn of(&self, bucket: BucketStart, shard: ShardId) -> Coverage {
        self.buckets.get(&bucket).map_or_else(Coverage::default, |packed| packed.of(shard))
    }

    /// Returns true if a block is covered in a bucket.
    pub fn covers(&self, bucket: BucketStart, id: BlockId) -> bool {
        self.buckets.get(&bucket).is_some_and(|packed| packed.contains(id))
    }

    /// Returns the covered blocks of a bucket by shard.
    pub fn shards_of(&self, bucket: BucketStart) -> BTreeMap<ShardId, Coverage> {
        let packed = self.buckets.get(&bucket);
        packed.into_iter().flat_map(|packed| packed.shards().map(|shard| (shard, packed.of(shard)))).collect()
    }

    /// Returns the buckets, ascending, each with the coverage of its shards.
    pub fn buckets(&self) -> impl Iterator<Item = (BucketStart, &PackedCoverage)> {
        self.buckets.iter().map(|(&bucket, packed)| (bucket, packed))
    }
}
