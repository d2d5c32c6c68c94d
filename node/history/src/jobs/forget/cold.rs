//! Removes the hash of a visitor from cold tables.
//!
//! Owns: finding the tables that have it, and writing them again.
//! Does not own: raw events (`forget`).

use super::{ForgetReport, ForgetRequest};
use crate::catalog::{DayForm, History, RefreshScope};
use crate::format::SegmentError;
use crate::format::cold::{SectionReader, Slice, SliceBuilder};
use crate::jobs::files::ObjectError;
use crate::jobs::files::cold_files::{ColdFile, WrittenCold, rewrite_cold, with_cold_replaced};
use crate::jobs::steps::replace::{MAX_ATTEMPTS, ReplaceAttempt, replace};
use crate::jobs::{JobContext, JobError};
use std::collections::BTreeSet;
use std::sync::Arc;
use tidemark_model::data::canonical::{is_same_site, spellings_in};
use tidemark_model::data::schema::Schema;
use tidemark_proto::v1;
use tidemark_server::work;

/// Removes a visitor from all cold tables. Reports only those of days without raw events: the others have the same events.
/// Returns the first damaged table as an error after all others are done.
pub(super) async fn forget_in_cold(
    context: &JobContext,
    request: &ForgetRequest,
) -> Result<ForgetReport, JobError> {
    let mut report = ForgetReport::default();
    let mut searched = BTreeSet::new();
    let mut lost_races = 0;
    let mut damage = None;
    context.catalog.refresh(RefreshScope::All).await?;
    loop {
        let history = context.catalog.current();
        let Some((segment, has_raw)) = next_table(&history, &searched) else {
            return damage.map_or(Ok(report), Err);
        };
        match forget_in_table(context, &history, segment, request, &mut searched).await {
            Ok(Some(events_by_slice)) if !events_by_slice.is_empty() && !has_raw => {
                report.days += events_by_slice.len() as u64;
                report.segments += 1;
                report.events += events_by_slice.iter().sum::<u64>();
            }
            Ok(Some(_)) => {}
            Ok(None) => {
                lost_races += 1;
                if lost_races == MAX_ATTEMPTS {
                    return Err(JobError::Busy);
                }
                continue;
            }
            Err(error) if error.is_damage() => _ = damage.get_or_insert(error),
            Err(error) => return Err(error),
        }
        searched.insert(segment.path.clone());
    }
}

/// Returns the number of the visitor's events in each slice that had some; `None` if another writer was first. Adds new tables to `searched`.
async fn forget_in_table(
    context: &JobContext,
    history: &History,
    segment: &v1::Segment,
    request: &ForgetRequest,
    searched: &mut BTreeSet<String>,
) -> Result<Option<Vec<u64>>, JobError> {
    let mut file = ColdFile::open(context.segments(), segment).await?;
    let events_by_slice = events_by_slice(&mut file, request).await?;
    if !events_by_slice.is_empty() && !request.dry_run {
        let written = cold_without_visitor(context, segment, file, request).await?;
        let days = with_cold_replaced(history, std::slice::from_ref(segment), &written);
        if let ReplaceAttempt::Raced = replace(context, history, "forget", &days).await? {
            return Ok(None);
        }
        searched.extend(written.into_iter().map(|(segment, _)| segment.path));
    }
    Ok(Some(events_by_slice))
}

async fn cold_without_visitor(
    context: &JobContext,
    segment: &v1::Segment,
    file: ColdFile<'_>,
    request: &ForgetRequest,
) -> Result<Vec<WrittenCold>, JobError> {
    let schema = Arc::clone(file.footer.schema());
    let request = request.clone();
    let written = rewrite_cold(context, segment, file, move |site, section, position| {
        if is_same_site(site, &request.site)
            && let Some((slice, _)) = without_visitor(section, position, &schema, request.visitor)?
        {
            return Ok(slice);
        }
        section.slice(position)
    });
    written.await
}

/// Returns a table of an undamaged day that was not searched yet, and true if that day has its raw events.
fn next_table<'a>(history: &'a History, searched: &BTreeSet<String>) -> Option<(&'a v1::Segment, bool)> {
    history.all_days().find_map(|day| {
        let has_raw = matches!(day.form(), DayForm::Compacted { .. });
        let segment = day.form().cold_tables().iter().find(|segment| !searched.contains(&segment.path))?;
        history.damage_of(day.start()).is_empty().then_some((segment, has_raw))
    })
}

/// Returns the number of the visitor's events in each slice that has some.
async fn events_by_slice(file: &mut ColdFile<'_>, request: &ForgetRequest) -> Result<Vec<u64>, ObjectError> {
    if !file.footer.has_hashes(&request.site) {
        return Ok(Vec::new());
    }
    let mut sections = Vec::new();
    for spelling in spellings_in(&request.site, || file.footer.sites()) {
        sections.extend(file.section(&spelling).await?);
    }
    let schema = Arc::clone(file.footer.schema());
    let visitor = request.visitor;
    let count = move || {
        let mut counts = Vec::new();
        for mut section in sections {
            for position in 0..section.heads().len() {
                let changed = without_visitor(&mut section, position, &schema, visitor)?;
                counts.extend(changed.map(|(_, events)| events));
            }
        }
        Ok(counts)
    };
    work::run_on_own_thread(count).await
}

/// Returns a slice without a visitor, and the number of the visitor's events; `None` if it has none.
fn without_visitor(
    section: &mut SectionReader,
    position: usize,
    schema: &Arc<Schema>,
    visitor: u64,
) -> Result<Option<(Slice, u64)>, SegmentError> {
    if !section.visits(position)?.iter().any(|(hash, ..)| *hash == visitor) {
        return Ok(None);
    }
    let slice = section.slice(position)?;
    let mut builder = SliceBuilder::new(schema, slice.head.day);
    builder.push_slice(&slice);
    let events = builder.forget(visitor);
    Ok(builder.finish().map(|slice| (slice, events)))
}
