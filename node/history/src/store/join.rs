//! Joining a store. A member that has joined uses the store for as long as it runs.
//!
//! The join checks, in this order, that the store is the expected one, is fit for use, and belongs to this cluster.
//!
//! Invariant: the join writes nothing to a store that is not the expected one.

use crate::store::probe::{ClusterError, ProbeError, check_cluster, join_cluster, probe};
use crate::store::retry::Retryable;
use crate::store::{OpenError, Store, StoreError, StoreIdentity};
use tidemark_model::data::blocks::sharding::ShardCount;

/// Store that a member cannot use, or cannot use yet.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// See [`ProbeError`].
    #[error(transparent)]
    Probe(#[from] ProbeError),
    /// See [`ClusterError`].
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// Mount the store, or confirm that the member shall start a new one.
    #[error(
        "{store} holds no history, and this node has written some: is it mounted? If it is empty on purpose, start each node \
         once with --forget-store unknown"
    )]
    Empty {
        /// The store.
        store: String,
    },
    /// Configure a folder that the process may create and write.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The store is unavailable, or is not the expected one.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl Retryable for JoinError {
    fn retry_may_help(&self) -> bool {
        match self {
            Self::Probe(error) => error.retry_may_help(),
            Self::Cluster(error) => error.retry_may_help(),
            Self::Empty { .. } => true,
            Self::Open(_) => false,
            Self::Store(error) => error.retry_may_help(),
        }
    }
}

/// Joins a store and pins it to its identity. Returns the identity.
///
/// `expected` is the identity that the store must have. [`StoreIdentity::UNKNOWN`] accepts any store with history. `None`
/// accepts any store, and initializes an empty one. `unique` is a random number that no other join uses; retries pass the
/// same number.
///
/// # Errors
/// See [`JoinError`].
pub async fn join(
    store: &Store,
    shards: ShardCount,
    expected: Option<StoreIdentity>,
    unique: u64,
) -> Result<StoreIdentity, JoinError> {
    match expected {
        None => store.create_folder()?,
        Some(StoreIdentity::UNKNOWN) => {
            if !check_cluster(store, shards).await? {
                return Err(JoinError::Empty { store: store.to_string() });
            }
        }
        Some(identity) => {
            store.pin(identity);
            store.check_identity().await?;
        }
    }
    match probe(store, unique).await {
        // Members probed the store before they wrote its history, and that history can be read.
        Err(ProbeError::Store(error)) if expected.is_some() && error.is_disk_full() => {
            tracing::warn!(%error, "the store's disk is full; joining it without a probe");
        }
        probed => probed?,
    }
    join_cluster(store, shards).await?;
    let identity = match expected {
        Some(identity) if identity != StoreIdentity::UNKNOWN => identity,
        _ => store.identify(StoreIdentity::new(unique)).await?,
    };
    store.pin(identity);
    Ok(identity)
}
