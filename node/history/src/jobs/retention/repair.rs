//! Last repair of a day: its cold tables are about to become the only copy of its events.
//!
//! Owns: the faults of cold tables that call for a repair before raw events expire.
//! Does not own: the repair (`compact`).

use super::{Retention, plan};
use crate::catalog::{DayForm, DayHistory};
use crate::jobs::merge::repair;
use crate::jobs::{JobContext, JobError};
use crate::legacy::faults::has_known_faults;
use std::collections::BTreeSet;

/// Makes the faulty cold tables of days whose raw events expire again, from these events. Returns the paths of those that were sound.
pub(super) async fn repair_expiring(
    context: &JobContext,
    retention: &Retention,
) -> Result<BTreeSet<String>, JobError> {
    let mut sound = BTreeSet::new();
    let history = context.catalog.current();
    for expiry in plan(&history, context.clock.now(), retention) {
        let Some(day) = history.day(expiry.day).filter(|_| expiry.raw && !expiry.all) else { continue };
        match check_cold_tables(context, day).await {
            Ok(true) => {
                sound.extend(day.form().cold_tables().iter().map(|table| table.path.clone()));
                continue;
            }
            Ok(false) => {}
            Err(error) if error.is_damage() => {
                tracing::warn!(%error, day = %expiry.day, "repairing a damaged day before it expires");
            }
            Err(error) => return Err(error),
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

/// Reads the cold tables of a day. Returns false if they are intact, but may have the wrong numbers of version 0.3.0.
async fn check_cold_tables(context: &JobContext, day: &DayHistory) -> Result<bool, JobError> {
    let (DayForm::Compacted { cold, .. } | DayForm::Cold { cold }) = day.form() else { return Ok(true) };
    context.segments().check_all(cold.clone()).await?;
    Ok(!has_known_faults(context, day).await?)
}
