//! Move of a store to another location, while nodes use it.
//!
//! Owns: the order of copying, retiring the old location, and giving its identity to the new one.
//! Does not own: the choice of objects (`transfer`), the checks of the identity (`store`).
//!
//! A node checks the identity of its store after each write and each list, and trims its journal only then. So once the old
//! location has lost its identity, every event is in a commit that the last pass sees, or stays in a journal.
//!
//! Invariant: at most one of both locations has the identity.

use super::{RetryingStore, Snapshot, StoreState, TransferError, Volume, run_all, until_complete};
use crate::catalog::Catalog;
use crate::notes::NOTES;
use crate::probe::store_facts;
use crate::store::StoreIdentity;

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
    let timeline = store_facts(&source.store).await?.timeline(identity);
    let incomplete = format!("incomplete move of {timeline}");
    let catalog = source.catalog().await?;
    let pass = async || copy_lacking(source, &catalog, target).await;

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

/// Copies the objects of a new snapshot that the target lacks.
async fn copy_lacking(
    source: &RetryingStore,
    catalog: &Catalog,
    target: &RetryingStore,
) -> Result<Volume, TransferError> {
    let Snapshot { files, records } = Snapshot::take(source, catalog).await?;
    let present = target.sizes("").await?;
    let lacking_files = files.iter().filter(|file| present.get(&file.path) != Some(&file.size_bytes));
    let copies = lacking_files.map(|file| {
        (file.size_bytes, async move {
            target.put(&file.path, source.get_checked(&file.path, file).await?).await?;
            Ok(file.size_bytes)
        })
    });
    let mut copied = Volume::of(run_all(copies).await?);
    let lacking_records = records.iter().filter(|path| !present.contains_key(*path));
    let copies = lacking_records.map(|path| {
        (0, async move {
            let bytes = source.get(path).await?;
            let size_bytes = bytes.len() as u64;
            target.put(path, bytes).await?;
            Ok(size_bytes)
        })
    });
    copied.add(Volume::of(run_all(copies).await?));
    for note in target.list(NOTES).await? {
        if records.binary_search(&note.path).is_err() {
            target.delete(&note.path).await?;
        }
    }
    Ok(copied)
}
