//! Garbage collection: deletes unreferenced objects.
//!
//! Invariants:
//! * An object that history references, or may reference later, stays. Three rules ensure this. The list of objects is
//!   older than the history. Objects stay for longer than any flush or compaction takes. After their replacement they stay
//!   for the same time again, so that queries in progress can still read them.
//! * Objects with other paths than those of history stay, except for expired erasures and ties, and the rules of nodes that are long gone.
//! * The objects of a day go only after the segments that have replaced them were read and have their checksums.
//! * If any record of history cannot be read, all objects stay, because its references are unknown.

mod successors;

use super::JobContext;
use crate::catalog::{Catalog, CatalogError, CatalogSettings, Damage, History, RefreshScope};
use crate::day::DayStart;
use crate::export::stored_flushes;
use crate::store::paths::{BucketSegment, ObjectPath, REPLACEMENTS};
use crate::store::retry::{RetryError, retry};
use crate::store::{ObjectInfo, Store, StoreError};
use crate::{deliveries, erasures, rules, ties};
use futures::future::BoxFuture;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::ops::RangeInclusive;
use std::time::Duration;
use successors::check_successors;
use tidemark_model::data::time::EventTime;

/// Folders of history.
const FOLDERS: [&str; 13] = [
    "commits",
    "coverage",
    "days",
    deliveries::FOLDER,
    "destinations",
    "months",
    "probe",
    "raw",
    erasures::FOLDER,
    "replacements",
    "rollup",
    rules::FOLDER,
    ties::FOLDER,
];

/// Maximum number of damages in the text of an error.
const MAX_TEXTS: usize = 10;

/// Garbage collection that failed, possibly after some deletions.
#[derive(Debug, thiserror::Error)]
pub enum GarbageError {
    /// Try again later.
    #[error(transparent)]
    Catalog(#[from] CatalogError),
    /// Try again later.
    #[error("cannot delete unreferenced objects: {0}")]
    Store(#[from] RetryError<StoreError>),
    /// Nothing was deleted. Restore the damaged objects, or rebuild their days.
    #[error("no object is deleted while history is damaged: {0}")]
    Damaged(DamageSummary),
}

/// Summary of the damage to history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamageSummary {
    /// Number of damages.
    pub total: usize,
    /// First few damages.
    pub first: Vec<String>,
}

impl std::fmt::Display for DamageSummary {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.first.join("; "))?;
        if self.total > self.first.len() {
            write!(f, "; and {} more", self.total - self.first.len())?;
        }
        Ok(())
    }
}

/// Deleted objects, or objects to delete.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Garbage {
    /// Paths, ascending.
    pub paths: Vec<String>,
    /// Total size in bytes.
    pub bytes: u64,
    /// Damaged segments of days whose unreferenced objects stay, because these may have the only intact copy.
    pub damage: Vec<String>,
}

/// Deletes the objects that [`find_garbage`] returns.
///
/// # Errors
/// See [`GarbageError`]. Retries are idempotent.
pub fn collect_garbage(
    context: &JobContext,
    grace: Duration,
) -> BoxFuture<'_, Result<Garbage, GarbageError>> {
    Box::pin(async move {
        let garbage = find_garbage(context, grace).await?;
        for damage in &garbage.damage {
            tracing::error!(%damage, "a damaged day keeps its replaced objects");
        }
        let store = &context.segments().store;
        let delete = |path: &String| {
            let path = path.clone();
            async move {
                let again = context.segments().retry(&path);
                retry(&again, pending(), || store.delete(&path)).await
            }
        };
        let deleted =
            stream::iter(garbage.paths.iter().map(delete)).buffer_unordered(context.loader.parallel);
        deleted.try_for_each(|()| std::future::ready(Ok(()))).await?;
        if !garbage.paths.is_empty() {
            tracing::info!(
                objects = garbage.paths.len(),
                bytes = garbage.bytes,
                "deleted unreferenced objects"
            );
        }
        Ok(garbage)
    })
}

/// Returns the objects that may be deleted now: those older than `grace` that have been unreferenced for at least as
/// long.
///
/// # Errors
/// See [`GarbageError`].
pub fn find_garbage(context: &JobContext, grace: Duration) -> BoxFuture<'_, Result<Garbage, GarbageError>> {
    Box::pin(async move {
        // The order matters: the history must contain everything that was committed before the objects were listed.
        let listed = list_objects(context).await?;
        let store: Store = context.segments().store.clone();
        let catalog = Catalog::load(store, CatalogSettings::new(context.settings.seed)).await?;
        let history = catalog.current();
        damaged(&history)?;
        // A new catalog cannot notice a lost replacement. The existing catalog knew it.
        context.catalog.refresh(RefreshScope::All).await?;
        damaged(&context.catalog.current())?;
        check_all_there(context, &listed, &history).await?;
        let mut objects = unreferenced(&listed, &history, context.clock.now(), grace);
        let damage = check_successors(context.segments(), &objects, &history).await?;
        if !damage.is_empty() {
            // Earlier replacements name the objects that stay.
            objects.retain(|object| match days_in(object) {
                Some(days) => damage.range(days).next().is_none(),
                None => !object.path.starts_with(REPLACEMENTS),
            });
        }
        Ok(Garbage {
            paths: objects.iter().map(|object| object.path.clone()).collect(),
            bytes: objects.iter().map(|object| object.size_bytes).sum(),
            damage: damage.into_values().collect::<BTreeSet<String>>().into_iter().collect(),
        })
    })
}

/// Returns the objects of a list that may be deleted.
fn unreferenced<'a>(
    listed: &'a [ObjectInfo],
    history: &History,
    now: EventTime,
    grace: Duration,
) -> Vec<&'a ObjectInfo> {
    let referenced = history.referenced_paths();
    let flushes: BTreeSet<BucketSegment> = stored_flushes(history).map(|raw| raw.name).collect();
    let is_old = |moment: EventTime| moment.plus(grace) <= now;
    let replaced_at: BTreeMap<_, _> = history
        .all_days()
        .filter_map(|day| {
            let at = day.replacement()?.committed_at_ms;
            Some((day.start(), EventTime::from_unix_ms(at)))
        })
        .collect();
    let superseded = history.superseded_by(now.minus(grace));
    let outdated_rules = rules::outdated(listed);
    let may_go = |object: &&ObjectInfo| {
        let Ok(path) = object.path.parse::<ObjectPath>() else {
            return erasures::has_expired(object, now)
                || ties::has_expired(object, now)
                || deliveries::has_expired(object, now)
                || outdated_rules.contains(object);
        };
        let replaced_at = match &path {
            ObjectPath::Cluster | ObjectPath::Identity => return false,
            ObjectPath::Replacement { number } if !superseded.contains(number) => return false,
            _ => days_in(object).and_then(|days| replaced_at.range(days).map(|(_, at)| at).max()),
        };
        // A marker of a destination stays as long as its segment. Without it, the segment would be exported again.
        let is_referenced = match path {
            ObjectPath::Exported { segment, .. } => flushes.contains(&segment),
            _ => referenced.contains(&object.path),
        };
        !is_referenced && is_old(object.modified) && replaced_at.is_none_or(|&moment| is_old(moment))
    };
    listed.iter().filter(may_go).collect()
}

/// Returns the first and the last day that an object may have events or records of.
fn days_in(object: &ObjectInfo) -> Option<RangeInclusive<DayStart>> {
    let path: ObjectPath = object.path.parse().ok()?;
    let day = path.day()?;
    let ObjectPath::ColdMonth(_) = path else { return Some(day..=day) };
    // The first local day of a month may begin in the month before.
    let mut earlier = std::iter::successors(Some(day), |day| day.previous());
    Some(earlier.find(|earlier| earlier.last_of_month() < day).unwrap_or(day)..=day)
}

fn damaged(history: &History) -> Result<(), GarbageError> {
    let damage = history.damaged();
    refuse(damage.iter().map(Damage::to_string).collect())
}

fn refuse(wrong: Vec<String>) -> Result<(), GarbageError> {
    if wrong.is_empty() {
        Ok(())
    } else {
        let total = wrong.len();
        let first = wrong.into_iter().take(MAX_TEXTS).collect();
        Err(GarbageError::Damaged(DamageSummary { total, first }))
    }
}

async fn list_objects(context: &JobContext) -> Result<Vec<ObjectInfo>, RetryError<StoreError>> {
    let store = &context.segments().store;
    let mut listed = Vec::new();
    for folder in FOLDERS {
        listed.extend(retry(&context.segments().retry(folder), pending(), || store.list(folder)).await?);
    }
    Ok(listed)
}

/// Checks that the store has every object that history references. A missing one is damage, too.
async fn check_all_there(
    context: &JobContext,
    listed: &[ObjectInfo],
    history: &History,
) -> Result<(), GarbageError> {
    let missing = |listed: &[ObjectInfo]| -> Vec<String> {
        let there: BTreeSet<&str> = listed.iter().map(|object| object.path.as_str()).collect();
        let named = history.referenced_paths().into_iter();
        let cluster = ObjectPath::Cluster.to_string();
        named.filter(|path| *path != cluster && !there.contains(path.as_str())).collect()
    };
    if missing(listed).is_empty() {
        return Ok(());
    }
    // Most likely, these objects were committed after the first list.
    let missing = missing(&list_objects(context).await?);
    refuse(missing.into_iter().map(|path| format!("{path} is missing")).collect())
}
