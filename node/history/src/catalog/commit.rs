//! Commits: records that make the segments of a bucket part of history.
//!
//! Invariant: a number of a bucket identifies one commit for ever, and all members read the same.

use super::day::LAST_UNNUMBERED_FORMAT;
use crate::format::packed::PackedCoverage;
use crate::format::record::{self, RecordError, RecordFault, RecordKind};
use crate::format::table::is_table;
use crate::store::paths::ObjectPath;
use crate::store::retry::Retryable;
use crate::store::{CreateOutcome, Store, StoreError};
use std::collections::BTreeSet;
use std::sync::Arc;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::blocks::block::BlockId;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::time::BucketStart;
use tidemark_model::data::web::canonical::{self, site_name};
use tidemark_proto::v1;

/// Number of sites up to which a record lists them.
const MAX_SITES: usize = 1_000;

/// Returns the sites that a commit or replacement lists: all, or none if there are too many.
pub fn listed_sites(sites: BTreeSet<String>) -> Vec<String> {
    if sites.len() <= MAX_SITES { sites.into_iter().collect() } else { Vec::new() }
}

/// Validated commit with its number.
///
/// Its coverage is packed: about 30 bytes per shard and producer.
#[derive(Clone, Debug, PartialEq)]
pub struct CommitRecord {
    bucket: BucketStart,
    number: u64,
    /// The message without its coverage.
    message: v1::Commit,
    coverage: PackedCoverage,
}

impl CommitRecord {
    /// Validates a message.
    ///
    /// # Errors
    /// If a field is invalid.
    pub fn new(number: u64, mut message: v1::Commit) -> Result<Self, RecordFault> {
        let invalid = |what: String| Err(RecordFault::Invalid(what));
        if number == 0 {
            return invalid("commits are numbered from 1".into());
        }
        let Some(bucket) = BucketStart::from_unix_seconds(message.bucket_start_s) else {
            return invalid(format!("no bucket starts at second {}", message.bucket_start_s));
        };
        if let Err(error) = NodeId::new(&*message.writer) {
            return invalid(format!("its writer is invalid: {error}"));
        }
        for segment in message.rollup.iter().chain(&message.raw) {
            if let Err(error) = segment.path.parse::<ObjectPath>() {
                return invalid(error.to_string());
            }
        }
        let coverage = std::mem::take(&mut message.coverage);
        let coverage = PackedCoverage::new(message.shard_count, &coverage).map_err(RecordFault::Invalid)?;
        Ok(Self { bucket, number, message, coverage })
    }

    /// Decodes the commit at a path.
    ///
    /// # Errors
    /// If the object is damaged or invalid.
    pub fn decode(bucket: BucketStart, number: u64, bytes: &[u8]) -> Result<Self, RecordFault> {
        let record = Self::new(number, record::decode(RecordKind::Commit, bytes)?)?;
        if record.bucket == bucket {
            Ok(record)
        } else {
            Err(RecordFault::Invalid(format!("it is a commit of bucket {}", record.bucket.time())))
        }
    }

    /// Returns the bucket.
    pub const fn bucket(&self) -> BucketStart {
        self.bucket
    }

    /// Returns the number, which counts from 1 in each bucket.
    pub const fn number(&self) -> u64 {
        self.number
    }

    /// Returns the path.
    pub fn path(&self) -> ObjectPath {
        ObjectPath::Commit { bucket: self.bucket, number: self.number }
    }

    /// Returns the message without its coverage.
    pub const fn message(&self) -> &v1::Commit {
        &self.message
    }

    /// Returns the segment that queries read: the table, or five-minute rows until the day is converted.
    pub const fn queried(&self) -> Option<&v1::Segment> {
        self.message.rollup.as_ref()
    }

    /// Returns as little of that segment as has all rows and facts of a site, or of all sites.
    pub fn queried_for(&self, site: Option<&str>) -> Option<v1::Segment> {
        let table = self.queried()?.clone();
        let ranges = &self.message.site_ranges;
        let Some(site) = site.filter(|_| !ranges.is_empty()).map(site_name) else { return Some(table) };
        let &v1::SiteRange { size_bytes, rows, checksum, footer_bytes, footer_checksum, .. } =
            ranges.iter().rfind(|range| *range.first_site <= *site)?;
        Some(v1::Segment { size_bytes, rows, checksum, footer_bytes, footer_checksum, ..table })
    }

    /// Does the same for a list of sites. Neighbours share a range, which comes once.
    pub fn queried_for_each(&self, sites: Option<&str>) -> Vec<v1::Segment> {
        let Some(sites) = sites else { return Vec::from_iter(self.queried_for(None)) };
        let mut ranges =
            Vec::from_iter(canonical::listed_sites(sites).filter_map(|site| self.queried_for(Some(site))));
        ranges.dedup();
        ranges
    }

    /// Returns the segment with the raw events: the same table, once the day is converted.
    pub const fn raw(&self) -> Option<&v1::Segment> {
        self.message.raw.as_ref()
    }

    /// Returns the format of a day that has only this commit, once that is a table.
    pub(crate) const fn format(&self) -> u32 {
        if self.message.format == 0 { LAST_UNNUMBERED_FORMAT } else { self.message.format }
    }

    /// Returns both segments.
    pub(crate) fn segments(&self) -> impl Iterator<Item = &v1::Segment> {
        self.queried().into_iter().chain(self.raw())
    }

    /// Returns the number of events of its table, or of rows.
    pub fn rows(&self) -> u64 {
        self.message.rollup.as_ref().map_or(0, |segment| segment.rows)
    }

    /// Returns the number of blocks.
    pub fn blocks(&self) -> u64 {
        self.message.raw.as_ref().map_or(0, |raw| if is_table(raw) { raw.table_blocks } else { raw.rows })
    }

    /// Names other segments, in a copy that is never stored.
    pub(crate) fn set_segments(&mut self, queried: Option<v1::Segment>, raw: Option<v1::Segment>) {
        self.message.rollup = queried;
        self.message.raw = raw;
    }

    /// Returns the whole message.
    pub fn to_message(&self) -> v1::Commit {
        v1::Commit { coverage: self.coverage.to_wire(), ..self.message.clone() }
    }

    /// Returns the blocks of a shard that the commit covers.
    pub fn coverage(&self, shard: ShardId) -> Coverage {
        self.coverage.of(shard)
    }

    /// Returns true if the commit covers a block.
    pub fn covers(&self, id: BlockId) -> bool {
        self.coverage.contains(id)
    }

    /// Returns the shards with covered blocks, ascending.
    pub fn shards(&self) -> impl Iterator<Item = ShardId> + '_ {
        self.coverage.shards()
    }

    /// Returns the first shard in which both commits cover the same block. `None` unless a writer broke the rules.
    pub fn overlap(&self, other: &Self) -> Option<ShardId> {
        self.coverage.overlap(&other.coverage)
    }

    /// Returns whether both are the same attempt of the same writer.
    pub fn is_same_attempt(&self, other: &Self) -> bool {
        (self.message.attempt, &self.message.writer) == (other.message.attempt, &other.message.writer)
    }

    /// Estimates the memory of the commit in bytes.
    pub fn memory_bytes(&self) -> usize {
        let sites: usize = self.message.sites.iter().map(|site| site.len() + size_of::<String>()).sum();
        size_of::<Self>() + sites + self.coverage.memory_bytes()
    }
}

/// Outcome of a commit.
#[derive(Clone, Debug, PartialEq)]
pub enum CommitOutcome {
    /// The number belongs to this commit. If an earlier try of the same attempt succeeded, the record is the one of that
    /// try.
    ///
    /// Do not trim a journal yet: see [`Catalog::confirm`](crate::catalog::Catalog::confirm).
    Committed(Arc<CommitRecord>),
    /// Another commit has the number. Use the next one. If commits now cover some of the blocks, first write new segments without
    /// these, as a new attempt.
    Taken(Arc<CommitRecord>),
}

/// Commit that failed.
#[derive(Debug, thiserror::Error)]
pub enum CommitError {
    /// The message is invalid, or the object under the number cannot be read. An unreadable object blocks the bucket until
    /// it is restored or the bucket's day is rebuilt.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// If [`StoreError::may_have_happened`], the commit may exist or may appear later: retry with the same number and
    /// message until there is an outcome.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl Retryable for CommitError {
    fn retry_may_help(&self) -> bool {
        match self {
            Self::Record(_) => false,
            Self::Store(error) => error.retry_may_help(),
        }
    }
}

/// Commits segments under a number of their bucket. The segments must be in the store already. Retries are idempotent.
///
/// # Errors
/// See [`CommitError`].
pub async fn commit(store: &Store, number: u64, message: &v1::Commit) -> Result<CommitOutcome, CommitError> {
    let at = |fault: RecordFault| {
        fault.at(format_args!("commit {number} of the bucket at second {}", message.bucket_start_s))
    };
    let ours = CommitRecord::new(number, message.clone()).map_err(at)?;
    let path = ours.path().to_string();
    match store.create(&path, record::encode(RecordKind::Commit, message)).await? {
        CreateOutcome::Created => Ok(CommitOutcome::Committed(Arc::new(ours))),
        CreateOutcome::Taken(bytes) => {
            let theirs = CommitRecord::decode(ours.bucket, number, &bytes).map_err(|fault| fault.at(path))?;
            Ok(if theirs.is_same_attempt(&ours) {
                CommitOutcome::Committed(Arc::new(theirs))
            } else {
                CommitOutcome::Taken(Arc::new(theirs))
            })
        }
    }
}
