//! Late events of a day that has only cold tables. They become further cold tables, so the earlier ones stay as they are.

use crate::catalog::{DayForm, DayHistory, DayRecord};
use crate::jobs::files::inputs::InputGroup;
use crate::jobs::steps::cold_day::{ColdSource, make_cold_day};
use crate::jobs::steps::day::collect_sites;
use crate::jobs::{JobContext, JobError};
use tidemark_proto::v1;

/// Returns the record of a day that has only cold tables, with further ones for its commits.
pub(super) async fn with_late_events(
    context: &JobContext,
    day: &DayHistory,
    cold: &[v1::Segment],
    commits: Vec<InputGroup>,
) -> Result<DayRecord, JobError> {
    let mut record = day.next_record();
    if let Some(earlier) = record.sites() {
        let mut sites = collect_sites(&commits, |_| true);
        sites.extend(earlier.iter().cloned());
        record.set_sites(sites);
    }
    let sources: Vec<ColdSource> =
        commits.into_iter().map(|group| ColdSource::from_commits(group, day)).collect();
    let late = make_cold_day(context, day.start(), &sources).await?;
    record.form = DayForm::Cold { cold: [cold, &late].concat() };
    Ok(record)
}
