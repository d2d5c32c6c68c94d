//! Messages that each alert has sent, so that neither a restart nor another coordinator repeats one: `deliveries/<hash of the alert's name>`.
//!
//! Backups leave these objects out. An old one would make a restored cluster send a summary again.

use crate::store::{ObjectInfo, Store, StoreError};
use prost::Message as _;
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;
use xxhash_rust::xxh3::xxh3_128;

pub(crate) const FOLDER: &str = "deliveries";
/// Longer than the interval of any summary. An older object belongs to an alert that is gone.
const KEEP: Duration = Duration::from_hours(70 * 24);

fn path(alert: &str) -> String {
    format!("{FOLDER}/{:032x}", xxh3_128(alert.as_bytes()))
}

/// Returns the deliveries of an alert; the default if the store has none that can be read.
///
/// # Errors
/// See [`StoreError`].
pub async fn read(store: &Store, alert: &str) -> Result<v1::Deliveries, StoreError> {
    match store.get(&path(alert)).await {
        Ok(bytes) => Ok(v1::Deliveries::decode(bytes).unwrap_or_default()),
        Err(error) if error.is_not_found() => Ok(v1::Deliveries::default()),
        Err(error) => Err(error),
    }
}

/// Replaces the deliveries of an alert.
///
/// # Errors
/// See [`StoreError`]. Retries are idempotent.
pub async fn write(store: &Store, alert: &str, deliveries: &v1::Deliveries) -> Result<(), StoreError> {
    store.put(&path(alert), deliveries.encode_to_vec().into()).await
}

pub(crate) fn has_expired(object: &ObjectInfo, now: EventTime) -> bool {
    let is_ours = |(folder, name)| folder == FOLDER && u128::from_str_radix(name, 16).is_ok();
    object.path.split_once('/').is_some_and(is_ours) && now.since(object.modified) >= KEEP
}
