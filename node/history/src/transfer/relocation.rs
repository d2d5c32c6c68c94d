//! Move of a store to another location, while nodes use it.
//!
//! A node checks the identity of its store after each write and each list, and trims its journal only then. So once the old
//! location has lost its identity, every event is in a commit that the last pass sees, or stays in a journal.
//!
//! Invariants:
//! * At most one of both locations has the identity.
//! * The new location gets it only after each of its objects was read back.

use super::snapshot::{Snapshot, beside_history};
use super::{RetryingStore, StoreState, StoredObject, TransferError, Volume, run_all, until_complete};
use crate::catalog::Catalog;
use crate::store::StoreIdentity;
use crate::store::probe::store_facts;
use crate::store::retry::retry;
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::future::pending;

/// Moves a store to an empty location. Returns the copied objects; none if the store has moved there already.
///
/// From the last pass on, nodes treat the old location like a store that is not mounted, until they get the new one.
///
/// # Errors
/// See [`TransferError`]. Repeat the move with the same target.
pub async fn move_store(source: &RetryingStore, target: &RetryingStore) -> Result<Volume, TransferError> {
    let moved = format!(" has moved to {}", target.store);
    let state = source.state().await?;
    let identity: Option<StoreIdentity> = match &state {
        StoreState::InUse(identity) => Some(*identity),
        StoreState::Closed(text) => text.strip_suffix(&moved).and_then(|identity| identity.parse().ok()),
        StoreState::Absent => None,
    };
    let identity = identity.ok_or_else(|| source.unusable(&state))?;
    let retired = format!("{identity}{moved}");
    let facts = retry(&source.policy(&retired), pending(), || store_facts(&source.store)).await?;
    let timeline = facts.timeline(identity);
    let incomplete = format!("incomplete move of {timeline}");
    let copier = Copier { source, catalog: source.catalog().await?, target, checked: Mutex::default() };
    let pass = async || copier.pass().await;

    let mut copied = Volume::default();
    if state == StoreState::InUse(identity) {
        target.claim(&incomplete).await?;
        // The second pass catches up with a long first one, so that the last one is short.
        copied.add(until_complete(&pass).await?);
        copied.add(until_complete(&pass).await?);
        expect_state(source, &state).await?;
        source.set_identity(&retired).await?;
    } else if target.state().await? == StoreState::InUse(identity) {
        return Ok(copied);
    }
    // An empty target may be an unmounted one with newer history.
    expect_state(target, &StoreState::Closed(incomplete)).await?;
    // Nodes trust their last check of the identity for a moment.
    tokio::time::sleep(2 * source.store.identity_lifetime()).await;
    copied.add(until_complete(&pass).await?);
    expect_state(source, &StoreState::Closed(retired)).await?;
    target.set_identity(&identity.to_string()).await?;
    Ok(copied)
}

async fn expect_state(store: &RetryingStore, expected: &StoreState) -> Result<(), TransferError> {
    if store.state().await? == *expected {
        Ok(())
    } else {
        Err(store.unfit("has changed during the move: is it mounted, or does another move run?"))
    }
}

/// Passes of a move.
struct Copier<'a> {
    source: &'a RetryingStore,
    catalog: Catalog,
    target: &'a RetryingStore,
    /// Paths of the objects of history that this run has read from the target. An earlier run may have left others of the right size.
    checked: Mutex<BTreeSet<String>>,
}

impl Copier<'_> {
    /// Brings the target to the state of a new snapshot. Returns the copied objects.
    async fn pass(&self) -> Result<Volume, TransferError> {
        let Snapshot { files, records, others } = Snapshot::take(self.source, &self.catalog).await?;
        let listed = self.target.content().await?;
        let present = &listed.iter().map(|object| object.path.clone()).collect::<BTreeSet<String>>();
        let is_done = |path: &String| present.contains(path) && self.checked.lock().contains(path);

        let copies = files.iter().filter(|file| !is_done(&file.path)).map(|file| {
            (file.size_bytes, async move {
                let is_present = present.contains(&file.path);
                if is_present && self.target.get_checked(&file.path, file).await.is_ok() {
                    self.checked.lock().insert(file.path.clone());
                    return Ok(None);
                }
                self.copy(&file.path, self.source.get_checked(&file.path, file).await?, false).await
            })
        });
        let mut sizes = run_all(copies).await?;
        let copies = records.iter().filter(|path| !is_done(path)).map(|path| {
            (0, async move { self.copy(path, self.source.get(path).await?, present.contains(path)).await })
        });
        sizes.extend(run_all(copies).await?);
        let copies = others.iter().map(|other| {
            (other.size_bytes, async move {
                let Some(bytes) = self.source.get_for_copy(other).await? else { return Ok(None) };
                self.copy(&other.path, bytes, present.contains(&other.path)).await
            })
        });
        sizes.extend(run_all(copies).await?);

        let wanted: BTreeSet<&str> = others.iter().map(|other| other.path.as_str()).collect();
        for deleted in beside_history(listed).iter().filter(|object| !wanted.contains(object.path.as_str())) {
            self.target.delete(&deleted.path).await?;
        }
        Ok(Volume::of(sizes.into_iter().flatten()))
    }

    /// Makes the target have these bytes, and reads them back. Returns their number if it had to write them.
    async fn copy(&self, path: &str, bytes: Bytes, is_present: bool) -> Result<Option<u64>, TransferError> {
        let object = StoredObject::of(path, &bytes);
        let is_lacking = !is_present || self.target.get_checked(path, &object).await.is_err();
        if is_lacking {
            self.target.put(path, bytes).await?;
            self.target.get_checked(path, &object).await?;
        }
        self.checked.lock().insert(object.path);
        Ok(is_lacking.then_some(object.size_bytes))
    }
}
