//! One refresh of the catalog: lists and reads the records of the store.
//!
//! A writer stores a replacement before it deletes the replaced commits. So a refresh lists commits before replacements: in
//! the other order it may miss both.

use super::damage::HistoryFault;
use super::error::CatalogError;
use super::history::{History, ReplacedDays};
use super::settings::{CatalogSettings, RefreshScope};
use crate::catalog::commit::CommitRecord;
use crate::catalog::replacement::ReplacementRecord;
use crate::store::paths::{COMMITS, ObjectPath, REPLACEMENTS, bucket_commits, commits_of};
use crate::store::retry::{RetryError, RetryPolicy, retry};
use crate::store::{ObjectInfo, Store, StoreError};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;
use tidemark_model::data::time::BucketStart;
use xxhash_rust::xxh3::xxh3_64;

/// Maximum number of passes. A pass starts over if a listed object is gone; after the last pass the object counts as
/// missing.
const MAX_PASSES: u32 = 4;

type CommitKey = (BucketStart, u64);

/// Records and damage that a refresh found.
#[derive(Debug, Default)]
pub(super) struct Changes {
    replacements: Vec<ReplacedDays>,
    faulty_replacements: Vec<(u64, HistoryFault)>,
    commits: Vec<Arc<CommitRecord>>,
    faulty_commits: Vec<(CommitKey, HistoryFault)>,
    listed: BTreeSet<u64>,
    removed: BTreeSet<u64>,
    /// True if a listed object was gone when it was read.
    lost_any: bool,
}

impl Changes {
    pub(super) fn apply(self, history: History) -> History {
        let mut history = self.apply_replacements(history);
        for record in self.commits {
            history = history.with_commit(record);
        }
        for ((bucket, number), fault) in self.faulty_commits {
            history = history.with_faulty_commit(bucket, number, fault);
        }
        history.with_list(&self.removed, &self.listed)
    }

    fn apply_replacements(&self, mut history: History) -> History {
        for record in &self.replacements {
            history = history.with_replaced_days(record);
        }
        for (number, fault) in &self.faulty_replacements {
            history = history.with_faulty_replacement(*number, fault.clone());
        }
        history
    }
}

/// Refresh of a part of the catalog.
pub(super) struct RefreshPass<'a> {
    store: &'a Store,
    settings: &'a CatalogSettings,
    before: Arc<History>,
}

impl<'a> RefreshPass<'a> {
    pub(super) const fn new(store: &'a Store, settings: &'a CatalogSettings, before: Arc<History>) -> Self {
        Self { store, settings, before }
    }

    /// Lists and reads until no listed object is gone.
    pub(super) fn run<'b>(&'b self, scope: RefreshScope<'b>) -> BoxFuture<'b, Result<Changes, CatalogError>> {
        // Each caller would otherwise compile a copy of the pass.
        Box::pin(async move {
            for _ in 1..MAX_PASSES {
                let changes = self.once(scope).await?;
                if !changes.lost_any {
                    return Ok(changes);
                }
            }
            self.once(scope).await
        })
    }

    async fn once(&self, scope: RefreshScope<'_>) -> Result<Changes, CatalogError> {
        let commits = self.list_commits(scope).await?;
        let listed = self.list_replacements().await?;
        if commits.is_empty() && listed.is_empty() && self.is_emptied(scope).await? {
            return Err(CatalogError::Emptied { store: self.store.to_string() });
        }
        let removed = self.before.replacement_numbers().difference(&listed).copied().collect();
        let mut changes = Changes { listed, removed, ..Changes::default() };
        self.read_replacements(&mut changes).await?;
        let then = changes.apply_replacements(History::clone(&self.before));
        self.read_commits(&commits, &then, &mut changes).await?;
        self.find_vanished(scope, &commits, &then, &mut changes);
        Ok(changes)
    }

    /// Returns whether the store has no record left, although some of the scope were known. If only some are gone, they are
    /// damage.
    async fn is_emptied(&self, scope: RefreshScope<'_>) -> Result<bool, CatalogError> {
        let knew_commits =
            self.before.all_days().any(|day| scope.includes(day.start()) && day.commits().next().is_some());
        let knew_any = knew_commits || !self.before.replacement_numbers().is_empty();
        Ok(knew_any && self.list(COMMITS.to_owned()).await?.is_empty())
    }

    async fn list_commits(&self, scope: RefreshScope<'_>) -> Result<BTreeSet<CommitKey>, CatalogError> {
        let folders = match scope {
            RefreshScope::All => vec![COMMITS.to_owned()],
            RefreshScope::Days(days) => days.iter().map(|&day| commits_of(day)).collect(),
            RefreshScope::Buckets(buckets) => buckets.iter().copied().map(bucket_commits).collect(),
        };
        let lists: Vec<_> = stream::iter(folders)
            .map(|folder| self.list(folder))
            .buffer_unordered(self.settings.parallel)
            .try_collect()
            .await?;
        let key = |path| match path {
            ObjectPath::Commit { bucket, number } => Some((bucket, number)),
            _ => None,
        };
        Ok(lists.into_iter().flatten().filter_map(key).collect())
    }

    /// Lists all replacements. A writer that does not know the highest number could reuse a lower one that was deleted.
    async fn list_replacements(&self) -> Result<BTreeSet<u64>, CatalogError> {
        let number = |path| match path {
            ObjectPath::Replacement { number } => Some(number),
            _ => None,
        };
        Ok(self.list(REPLACEMENTS.to_owned()).await?.into_iter().filter_map(number).collect())
    }

    async fn list(&self, folder: String) -> Result<Vec<ObjectPath>, CatalogError> {
        let objects = retry(&self.retry(&folder), pending(), || self.store.list(&folder)).await?;
        let parse = |object: ObjectInfo| {
            let parsed = object.path.parse();
            if let Err(error) = &parsed {
                tracing::warn!(%error, "ignored an object with an unknown path");
            }
            parsed.ok()
        };
        Ok(objects.into_iter().filter_map(parse).collect())
    }

    async fn read_replacements(&self, changes: &mut Changes) -> Result<(), CatalogError> {
        let unknown = changes.listed.iter().copied().filter(|&number| !self.before.has_replacement(number));
        // A large day leaves hundreds of large records. The newest comes first, so that the others need not stay in memory.
        let unknown: Vec<u64> = unknown.rev().collect();
        let mut replaced_days = BTreeSet::new();
        let mut reads = stream::iter(unknown)
            .map(async |number| {
                let path = ObjectPath::Replacement { number }.to_string();
                Ok::<_, CatalogError>((number, self.read(&path).await?))
            })
            .buffered(self.settings.parallel);
        while let Some((number, bytes)) = reads.try_next().await? {
            let fault = match bytes.map(|bytes| ReplacementRecord::decode(number, &bytes)) {
                Some(Ok(record)) => {
                    let record = record.without_segments(|day| !replaced_days.insert(day));
                    changes.replacements.push(ReplacedDays::new(&record));
                    continue;
                }
                Some(Err(fault)) => HistoryFault::Unreadable(fault),
                None => HistoryFault::Missing,
            };
            changes.lost_any |= fault == HistoryFault::Missing;
            tracing::error!(path = %ObjectPath::Replacement { number }, %fault, "cannot read a replacement");
            changes.faulty_replacements.push((number, fault));
        }
        Ok(())
    }

    async fn read_commits(
        &self,
        listed: &BTreeSet<CommitKey>,
        then: &History,
        changes: &mut Changes,
    ) -> Result<(), CatalogError> {
        let unknown = listed.iter().copied().filter(|&(bucket, number)| !then.has_commit(bucket, number));
        let unknown: Vec<CommitKey> = unknown.collect();
        let mut reads = stream::iter(unknown)
            .map(async |(bucket, number)| {
                let path = ObjectPath::Commit { bucket, number }.to_string();
                Ok::<_, CatalogError>(((bucket, number), self.read(&path).await?))
            })
            .buffer_unordered(self.settings.parallel);
        while let Some(((bucket, number), bytes)) = reads.try_next().await? {
            let fault = match bytes.map(|bytes| CommitRecord::decode(bucket, number, &bytes)) {
                Some(Ok(record)) => {
                    changes.commits.push(Arc::new(record));
                    continue;
                }
                Some(Err(fault)) => HistoryFault::Unreadable(fault),
                None => HistoryFault::Missing,
            };
            changes.lost_any |= fault == HistoryFault::Missing;
            tracing::error!(path = %ObjectPath::Commit { bucket, number }, %fault, "cannot read a commit");
            changes.faulty_commits.push(((bucket, number), fault));
        }
        Ok(())
    }

    /// Finds commits that were known before, are not replaced, and are no longer listed.
    fn find_vanished(
        &self,
        scope: RefreshScope<'_>,
        listed: &BTreeSet<CommitKey>,
        then: &History,
        changes: &mut Changes,
    ) {
        for day in self.before.all_days().filter(|day| scope.includes(day.start())) {
            for (bucket, number) in day.commit_keys() {
                let replaced = number <= then.bucket(bucket).through;
                if !replaced && scope.includes_bucket(bucket) && !listed.contains(&(bucket, number)) {
                    tracing::error!(path = %ObjectPath::Commit { bucket, number }, "a commit is missing from the store");
                    changes.faulty_commits.push(((bucket, number), HistoryFault::Missing));
                }
            }
        }
    }

    /// Reads an object; `None` if it is gone.
    async fn read(&self, path: &str) -> Result<Option<Bytes>, RetryError<StoreError>> {
        match retry(&self.retry(path), pending(), || self.store.get(path)).await {
            Ok(bytes) => Ok(Some(bytes)),
            Err(RetryError::Failed(StoreError::NotFound(_))) => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn retry(&self, path: &str) -> RetryPolicy {
        let seed = self.settings.seed ^ xxh3_64(path.as_bytes());
        RetryPolicy { backoff: self.settings.backoff, give_up: Some(self.settings.give_up), seed }
    }
}
