//! Last repair of a day: its cold tables are about to become the only copy of its events.

use super::plan;
use crate::jobs::merge::repair;
use crate::jobs::{JobContext, JobError};
use crate::retention::Retention;
use std::collections::BTreeSet;

/// Makes the damaged cold tables of days whose raw events expire again, from these events. Returns the paths of those that were sound.
pub(super) async fn repair_expiring(
    context: &JobContext,
    retention: &Retention,
) -> Result<BTreeSet<String>, JobError> {
    let mut sound = BTreeSet::new();
    let history = context.catalog.current();
    for expiry in plan(&history, context.clock.now(), retention) {
        let Some(day) = history.day(expiry.day).filter(|_| expiry.raw && !expiry.all) else { continue };
        match context.segments().check_all(day.form().cold_tables().to_vec()).await {
            Ok(()) => {
                sound.extend(day.form().cold_tables().iter().map(|table| table.path.clone()));
                continue;
            }
            Err(error) if error.is_damage() => {
                tracing::warn!(%error, day = %expiry.day, "repairing a damaged day before it expires");
            }
            Err(error) => return Err(error.into()),
        }
        match repair(context, expiry.day).await {
            Err(error) if error.is_damage() => {
                tracing::warn!(%error, day = %expiry.day, "cannot repair a day")
            }
            other => _ = other?,
        }
    }
    Ok(sound)
}
