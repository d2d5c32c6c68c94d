//! Log of the bindings with which a region has run.
//!
//! The objects `regions/bindings/<number>` are numbered from 1, created only if absent, and never deleted.

use crate::store::{Store, StoreError};
use prost::Message as _;
use tidemark_model::cluster::binding_log::BindingLog;
use tidemark_proto::v1::BindingRecord;

/// Log that cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum BindingLogError {
    /// Try again later.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Restore the object, or delete it together with those of higher numbers.
    #[error("{0} is damaged: restore it from a backup")]
    Damaged(String),
}

fn path(number: usize) -> String {
    format!("{}/bindings/{number:06}", crate::erasures::FOLDER)
}

/// Adds the records that the log lacks.
async fn read_new(store: &Store, log: &mut BindingLog) -> Result<(), BindingLogError> {
    loop {
        let path = path(log.next_number());
        match store.get(&path).await {
            Ok(bytes) => log.push(&BindingRecord::decode(bytes).map_err(|_| BindingLogError::Damaged(path))?),
            Err(error) if error.is_not_found() => return Ok(()),
            Err(error) => return Err(error.into()),
        }
    }
}

/// Appends the record that `next` makes for the current log, until it makes none. Another node may append first.
///
/// # Errors
/// See [`BindingLogError`].
pub async fn append(
    store: &Store,
    log: &mut BindingLog,
    next: impl Fn(&BindingLog) -> Option<BindingRecord>,
) -> Result<(), BindingLogError> {
    loop {
        read_new(store, log).await?;
        let Some(record) = next(log) else { return Ok(()) };
        store.create(&path(log.next_number()), record.encode_to_vec().into()).await?;
    }
}
