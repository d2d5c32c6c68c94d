//! Checks of a store: it creates objects atomically, and it belongs to this cluster.

use crate::format::STORE_FORMAT;
use crate::format::record::{self, RecordError, RecordKind};
use crate::store::paths::ObjectPath;
use crate::store::retry::Retryable;
use crate::store::{CreateOutcome, Store, StoreError, StoreIdentity};
use bytes::Bytes;
use futures::future::try_join_all;
use std::ops::Range;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::time::EventTime;

/// Number of writers that create the same object at once. In a store without atomic creation several of them win, though
/// not every time.
const RACERS: u8 = 8;

/// Store that history must not use, or that is unavailable.
#[derive(Debug, thiserror::Error)]
pub enum ProbeError {
    /// Use another store.
    #[error(
        "{store} does not honour create-if-absent ({what}): two members could commit the same events and history would \
         be counted twice. Use another store: Amazon S3 or one that takes `If-None-Match: *`, or a folder"
    )]
    NotHonoured {
        /// The store.
        store: String,
        /// Observed behaviour.
        what: &'static str,
    },
    /// The store is unavailable.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl Retryable for ProbeError {
    fn retry_may_help(&self) -> bool {
        match self {
            Self::NotHonoured { .. } => false,
            Self::Store(error) => error.retry_may_help(),
        }
    }
}

/// Tests that the store creates an object only if it is absent: sequentially, and with concurrent writers.
///
/// `unique` is a random number that no other probe uses; retries pass the same number. The probe deletes its objects
/// afterwards.
///
/// # Errors
/// [`ProbeError::NotHonoured`] if the store must not be used.
pub async fn probe(store: &Store, unique: u64) -> Result<(), ProbeError> {
    let [path, race_path] = [false, true].map(|race| ObjectPath::Probe { unique, race }.to_string());
    let verdict = match one_after_the_other(store, &path, unique).await? {
        Some(what) => Some(what),
        None => at_once(store, &race_path, unique).await?,
    };
    for path in [path, race_path] {
        if let Err(error) = store.delete(&path).await {
            tracing::warn!(%error, "cannot delete an object of the probe");
        }
    }
    match verdict {
        None => Ok(()),
        Some(what) => Err(ProbeError::NotHonoured { store: store.to_string(), what }),
    }
}

fn contents(unique: u64, who: u8) -> Bytes {
    format!("tidemark probe {unique:016x} by {who}").into()
}

async fn one_after_the_other(
    store: &Store,
    path: &str,
    unique: u64,
) -> Result<Option<&'static str>, StoreError> {
    let [first, second] = [0, 1].map(|who| contents(unique, who));
    match store.create(path, first.clone()).await {
        Ok(CreateOutcome::Created) => {}
        Ok(CreateOutcome::Taken(_)) => return Ok(Some("it reported an object that did not exist")),
        Err(error) if refuses_condition(store, path, &first, &error).await => {
            return Ok(Some("it refuses a write with `If-None-Match: *`"));
        }
        Err(error) => return Err(error),
    }
    match store.create(path, second).await? {
        CreateOutcome::Created => return Ok(Some("it replaced an object")),
        CreateOutcome::Taken(existing) if existing != first => return Ok(Some("it changed an object")),
        CreateOutcome::Taken(_) => {}
    }
    Ok((store.get(path).await? != first).then_some("it changed an object"))
}

/// Returns whether a store refuses only the condition: it accepts the same write without the condition, and refuses it with
/// the condition again.
async fn refuses_condition(store: &Store, path: &str, bytes: &Bytes, error: &StoreError) -> bool {
    !error.may_have_happened()
        && !matches!(error, StoreError::OtherStore { .. })
        && store.put(path, bytes.clone()).await.is_ok()
        && store.create(path, bytes.clone()).await.is_err_and(|error| !error.may_have_happened())
}

async fn at_once(store: &Store, path: &str, unique: u64) -> Result<Option<&'static str>, StoreError> {
    let racer = async |who| store.create(path, contents(unique, who)).await;
    let outcomes = try_join_all((0..RACERS).map(racer)).await?;
    let there = store.get(path).await?;
    let won = |(who, outcome): (u8, &CreateOutcome)| match outcome {
        CreateOutcome::Created => contents(unique, who) == there,
        CreateOutcome::Taken(existing) => *existing == there,
    };
    let winners = outcomes.iter().filter(|outcome| **outcome == CreateOutcome::Created).count();
    let agreed = (0..RACERS).zip(&outcomes).all(won);
    Ok((winners != 1 || !agreed).then_some("it confirmed several concurrent creations of one object"))
}

/// Content of the object `cluster`.
#[derive(Clone, PartialEq, prost::Message)]
struct ClusterFacts {
    #[prost(uint32, tag = "1")]
    shard_count: u32,
    /// Random number of the last restore; 0 if there was none.
    #[prost(fixed64, tag = "3")]
    restore: u64,
    /// Newest format that the store may have; 0 if that is below 7. Tags 2 and 4 are reserved.
    #[prost(uint32, tag = "5")]
    format: u32,
    /// Times between each restored backup and its restore, in milliseconds since the Unix epoch: a start, and then its end.
    #[prost(int64, repeated, tag = "6")]
    lost_ms: Vec<i64>,
}

/// Origin of a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreFacts {
    restore: u64,
    /// Times whose events a restore may have lost.
    pub lost: Vec<Range<EventTime>>,
}

impl StoreFacts {
    /// Returns a number that changes with each restore. Records that were known under another one may be gone on purpose.
    pub const fn timeline(&self, identity: StoreIdentity) -> StoreIdentity {
        if self.restore == 0 { identity } else { StoreIdentity::new(self.restore) }
    }
}

/// Store that a member must not use.
#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    /// Configure the shard count that the store was created with, or use another store or prefix.
    #[error(
        "{store} holds the history of a cluster of {found} shards, this one has {configured}: set shards to {found}, or \
         use another store or prefix"
    )]
    Shards {
        /// The store.
        store: String,
        /// Shard count that the store was created with.
        found: u32,
        /// Shard count of this member.
        configured: u32,
    },
    /// Use the program that has written the store, or restore a backup from before that.
    #[error(
        "the store has format {0}, and this program knows only those up to {STORE_FORMAT}: use a newer tidemark"
    )]
    NewerFormat(u32),
    /// Restore the object `cluster`.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// The store is unavailable.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl Retryable for ClusterError {
    fn retry_may_help(&self) -> bool {
        match self {
            Self::Shards { .. } | Self::NewerFormat(_) | Self::Record(_) => false,
            Self::Store(error) => error.retry_may_help(),
        }
    }
}

/// Checks the member against the facts of the store's cluster. The first member writes the facts.
///
/// # Errors
/// [`ClusterError::Shards`] if the store belongs to a cluster with another shard count.
pub async fn join_cluster(store: &Store, shards: ShardCount) -> Result<(), ClusterError> {
    let facts = ClusterFacts { shard_count: shards.get(), format: STORE_FORMAT, ..ClusterFacts::default() };
    let path = ObjectPath::Cluster.to_string();
    match store.create(&path, record::encode(RecordKind::Cluster, &facts)).await? {
        CreateOutcome::Created => Ok(()),
        CreateOutcome::Taken(bytes) => check_facts(store, shards, &bytes),
    }
}

/// Checks that the store belongs to a cluster with this shard count, and writes nothing. Returns `false` if no cluster has
/// used the store.
///
/// # Errors
/// As [`join_cluster`].
pub async fn check_cluster(store: &Store, shards: ShardCount) -> Result<bool, ClusterError> {
    match store.get(&ObjectPath::Cluster.to_string()).await {
        Ok(bytes) => check_facts(store, shards, &bytes).map(|()| true),
        Err(error) if error.is_not_found() => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Reads the shard count of the store's cluster; `None` if no cluster has used the store.
///
/// # Errors
/// If the facts of the store's cluster cannot be read.
pub async fn stored_shards(store: &Store) -> Result<Option<ShardCount>, ClusterError> {
    match store.get(&ObjectPath::Cluster.to_string()).await {
        Ok(bytes) => Ok(ShardCount::new(decode_facts(&bytes)?.shard_count)),
        Err(error) if error.is_not_found() => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Reads the origin of a store.
///
/// # Errors
/// If the facts of the store's cluster cannot be read.
pub async fn store_facts(store: &Store) -> Result<StoreFacts, ClusterError> {
    let facts = decode_facts(&store.get(&ObjectPath::Cluster.to_string()).await?)?;
    let lost = facts
        .lost_ms
        .as_chunks()
        .0
        .iter()
        .map(|&[from, to]| EventTime::from_unix_ms(from)..EventTime::from_unix_ms(to));
    Ok(StoreFacts { restore: facts.restore, lost: lost.collect() })
}

/// Returns the object `cluster` for a restored store. `unique` is a random number that no other restore uses.
pub(crate) fn mark_restored(
    bytes: &[u8],
    unique: u64,
    lost: &Range<EventTime>,
) -> Result<Bytes, ClusterError> {
    let mut facts = ClusterFacts { restore: unique.max(1), format: STORE_FORMAT, ..decode_facts(bytes)? };
    facts.lost_ms.extend([lost.start, lost.end].map(EventTime::as_unix_ms));
    Ok(record::encode(RecordKind::Cluster, &facts))
}

/// Gives a store the number of the current format. From then on, programs that know only older formats refuse it.
///
/// # Errors
/// If the facts of the store's cluster cannot be read or written. Retries are idempotent.
pub async fn raise_format(store: &Store) -> Result<(), ClusterError> {
    let path = ObjectPath::Cluster.to_string();
    let facts = decode_facts(&store.get(&path).await?)?;
    if facts.format < STORE_FORMAT {
        store
            .put(&path, record::encode(RecordKind::Cluster, &ClusterFacts { format: STORE_FORMAT, ..facts }))
            .await?;
    }
    Ok(())
}

fn decode_facts(bytes: &[u8]) -> Result<ClusterFacts, ClusterError> {
    let facts: ClusterFacts =
        record::decode(RecordKind::Cluster, bytes).map_err(|fault| fault.at(ObjectPath::Cluster))?;
    if facts.format > STORE_FORMAT { Err(ClusterError::NewerFormat(facts.format)) } else { Ok(facts) }
}

fn check_facts(store: &Store, shards: ShardCount, bytes: &[u8]) -> Result<(), ClusterError> {
    let shard_count = decode_facts(bytes)?.shard_count;
    let configured = shards.get();
    if shard_count == configured {
        Ok(())
    } else {
        Err(ClusterError::Shards { store: store.to_string(), found: shard_count, configured })
    }
}
