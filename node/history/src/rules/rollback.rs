//! End of going back to a release up to 0.4.0, as the store tells it.
//!
//! Owns: reading it from the rules, for commands and for nodes with a new data folder.
//! Does not own: the time itself, which the nodes agree on.

use super::{RulesError, RulesRecord, current_records};
use crate::catalog::History;
use crate::store::{Store, StoreError};
use tidemark_model::data::time::EventTime;

/// Returns the time from which releases up to 0.4.0 need not read the store; `None` if such a release has used it last.
///
/// # Errors
/// See [`StoreError`].
pub async fn rollback_end(store: &Store, history: &History) -> Result<Option<EventTime>, StoreError> {
    let mut ends = Vec::new();
    for (modified, node) in current_records(store).await? {
        match RulesRecord::read(store, &node).await {
            Ok(Some(record)) => {
                ends.push((record.recorded_at.map_or(modified, |at| at.min(modified)), record.rollback_end));
            }
            Ok(None) | Err(RulesError::Record(_)) => {}
            Err(RulesError::Store(error)) => return Err(error),
        }
    }
    Ok(match ends.iter().max() {
        Some((_, Some(_))) => ends.iter().filter_map(|(_, end)| *end).max(),
        Some((_, None)) => None,
        // Releases up to 0.3.0 record no rules.
        None => history.all_days().next().is_none().then_some(EventTime::EPOCH),
    })
}
