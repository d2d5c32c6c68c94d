//! Late events of a day that has only cold tables.
//!
//! Owns: their further cold tables, and the limit on values over the earlier and the late events together.
//! Does not own: making cold tables (`cold_day`), finding cutoffs (`cutoffs`).
//!
//! The values of cold tables count as on time, so late values get only the room that is left. Only a lower limit can displace them, or a block that
//! was sealed on time and has been under way since.

use crate::catalog::{DayForm, DayHistory, DayRecord, History};
use crate::jobs::files::ObjectError;
use crate::jobs::files::cold_files::{ColdFile, rewrite_cold, with_cold_replaced};
use crate::jobs::files::inputs::InputGroup;
use crate::jobs::steps::cold_day::{ColdSource, Cutoffs, plan_cold_day, write_cold_day};
use crate::jobs::steps::day::collect_sites;
use crate::jobs::steps::replace::replace;
use crate::jobs::{JobContext, JobError};
use std::sync::Arc;
use tidemark_proto::v1;
use tidemark_server::work;

/// Returns the record of a day that has only cold tables, with further ones for its commits.
///
/// # Errors
/// [`JobError::Busy`] if the day had to be replaced first, because some of its values are displaced. The caller starts over.
pub(super) async fn with_late_events(
    context: &JobContext,
    history: &History,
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
    let plan = plan_cold_day(context, &sources, cold).await?;
    if fold_displaced_values(context, history, cold, &plan.cutoffs).await? {
        return Err(JobError::Busy);
    }
    let late = write_cold_day(context, day.start(), &sources, plan).await?;
    record.form = DayForm::Cold { cold: [cold, &late].concat() };
    Ok(record)
}

/// Replaces the tables that have values beyond the cutoffs. Returns false if there are none.
///
/// This is a replacement of its own, because other days share the tables of a month. It changes no answer: the late commits displace the
/// same values when a query reads them.
async fn fold_displaced_values(
    context: &JobContext,
    history: &History,
    tables: &[v1::Segment],
    cutoffs: &Arc<Cutoffs>,
) -> Result<bool, JobError> {
    if cutoffs.is_empty() {
        return Ok(false);
    }
    let mut old = Vec::new();
    let mut new = Vec::new();
    for segment in tables {
        let mut file = ColdFile::open(context.segments(), segment).await?;
        if !has_displaced_values(&mut file, cutoffs).await? {
            continue;
        }
        let schema = Arc::clone(file.footer.schema());
        let cutoffs = Arc::clone(cutoffs);
        let written = rewrite_cold(context, segment, file, move |site, section, position| {
            let mut slice = section.slice(position)?;
            if let Some(cutoffs) = cutoffs.get(site) {
                slice.apply_cutoffs(&schema, cutoffs);
            }
            Ok(slice)
        });
        new.extend(written.await?);
        old.push(segment.clone());
    }
    if !old.is_empty() {
        // After a lost race the caller starts over, too.
        replace(context, history, "compaction", &with_cold_replaced(history, &old, &new)).await?;
    }
    Ok(!old.is_empty())
}

async fn has_displaced_values(file: &mut ColdFile<'_>, cutoffs: &Cutoffs) -> Result<bool, ObjectError> {
    for (site, of_site) in cutoffs {
        let Some(mut section) = file.section(site).await? else { continue };
        let schema = Arc::clone(file.footer.schema());
        let of_site = of_site.clone();
        let search = move || {
            for (position, head) in section.heads().into_iter().enumerate() {
                let has_cutoff =
                    of_site.values().any(|buckets| buckets.range(head.first..=head.last).next().is_some());
                if has_cutoff && section.slice(position)?.apply_cutoffs(&schema, &of_site) {
                    return Ok(true);
                }
            }
            Ok::<_, ObjectError>(false)
        };
        if work::run_on_own_thread(search).await? {
            return Ok(true);
        }
    }
    Ok(false)
}
