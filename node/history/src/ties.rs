//! Lets the store break a tie between the two nodes of a cluster, when they vote on an order.
//!
//! A node that has lost its only peer cannot tell a dead peer from a broken link. If it waited for the peer, one failure would stop all orders. If it
//! went on, both nodes could count a copy of the same order. So the node first tries to create the object `ties/<contest>` with its own name in it.
//! The store lets only one node create that object, and only this node decides the contest.

use crate::store::{CreateOutcome, ObjectInfo, Store, StoreError};
use bytes::Bytes;
use std::time::Duration;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::blocks::order::BallotBox;
use tidemark_model::data::time::EventTime;

pub(crate) const FOLDER: &str = "ties";
/// Time for which a tie stays in the store. It is far longer than any sender retries an order.
const KEEP: Duration = Duration::from_secs(30 * 86_400);

/// Returns true if this node may decide a contest without its peer. Retries are idempotent.
///
/// # Errors
/// See [`StoreError`].
pub async fn break_tie(store: &Store, contest: BallotBox, node: &NodeId) -> Result<bool, StoreError> {
    let name = Bytes::from(node.to_string());
    Ok(match store.create(&format!("{FOLDER}/{}", contest.producer), name.clone()).await? {
        CreateOutcome::Created => true,
        CreateOutcome::Taken(first) => first == name,
    })
}

pub(crate) fn has_expired(object: &ObjectInfo, now: EventTime) -> bool {
    let is_tie = |(folder, name)| folder == FOLDER && u128::from_str_radix(name, 16).is_ok();
    object.path.split_once('/').is_some_and(is_tie) && now.since(object.modified) >= KEEP
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ties_expire_and_not_before_their_time() {
        let has_expired = |path: &str, age| {
            let object = ObjectInfo { path: path.to_owned(), size_bytes: 2, modified: EventTime::EPOCH };
            has_expired(&object, EventTime::EPOCH.plus(age))
        };
        assert!(has_expired("ties/0a", KEEP));
        assert!(!has_expired("ties/0a", KEEP.saturating_sub(Duration::from_millis(1))));
        assert!(!has_expired("ties/notes.txt", KEEP));
    }
}
