//! Sign-outs in the store, one object for each: `sign-outs/<sign-out>`.
//!
//! The name has the whole sign-out, so one listing reads all. Like notes, the objects are ignored by garbage collection of every version.

use crate::store::{Store, StoreError};
use std::collections::BTreeSet;
use tidemark_model::cluster::sign_outs::SignOut;

pub(crate) const FOLDER: &str = "sign-outs";

/// Returns the stored sign-outs.
///
/// # Errors
/// See [`StoreError`].
pub async fn read(store: &Store) -> Result<BTreeSet<SignOut>, StoreError> {
    let objects = store.list(FOLDER).await?;
    Ok(objects.iter().filter_map(|object| SignOut::parse(object.path.rsplit('/').next()?)).collect())
}

pub(crate) async fn write(store: &Store, sign_out: &SignOut) -> Result<(), StoreError> {
    store.put(&format!("{FOLDER}/{sign_out}"), "signed out\n".into()).await
}

/// Replaces the sign-outs that were [`read`]. Those that other nodes have added since then stay.
///
/// # Errors
/// See [`StoreError`].
pub async fn replace(
    store: &Store,
    stored: &BTreeSet<SignOut>,
    wanted: &BTreeSet<SignOut>,
) -> Result<(), StoreError> {
    // Newer sign-outs stand for an evicted one, so they are written first.
    for sign_out in wanted.difference(stored) {
        write(store, sign_out).await?;
    }
    for sign_out in stored.difference(wanted) {
        store.delete(&format!("{FOLDER}/{sign_out}")).await?;
    }
    Ok(())
}
