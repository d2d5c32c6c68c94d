//! Removes the hash of a visitor from cold tables.
//!
//! They are divided by site, so they also tell cheaply which of a day's raw tables must be searched.

use super::{ForgetReport, ForgetRequest};
use crate::catalog::part::SiteHash;
use crate::catalog::{DayForm, DayRecord, History, RefreshScope};
use crate::format::SegmentError;
use crate::format::cold::{SectionReader, Slice, SliceBuilder};
use crate::jobs::files::ObjectError;
use crate::jobs::files::cold_files::{ColdChange, ColdFile, rewrite_cold};
use crate::jobs::steps::replace::{MAX_ATTEMPTS, ReplaceAttempt, replace_cold};
use crate::jobs::{JobContext, JobError};
use std::collections::BTreeSet;
use std::sync::Arc;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::BucketStart;
use tidemark_model::data::web::canonical::is_same_site;
use tidemark_proto::v1;
use tidemark_server::work;

/// Returns the cold tables of a compacted day that have the visitor, and the buckets of these events.
pub(super) async fn find_in_day(
    context: &JobContext,
    form: &DayForm,
    request: &ForgetRequest,
) -> Result<(Vec<v1::Segment>, BTreeSet<BucketStart>), JobError> {
    let mut tables = Vec::new();
    let mut buckets = BTreeSet::new();
    for table in form.parts_for(Some(&request.site)) {
        let sections =
            open_site(&mut ColdFile::open(context.segments(), table).await?, &request.site).await?;
        let visitor = request.visitor;
        let search = move || {
            let mut found = BTreeSet::new();
            for mut section in sections {
                for position in 0..section.heads().len() {
                    found.extend(section.visited_buckets(position, visitor)?);
                }
            }
            Ok::<_, SegmentError>(found)
        };
        let found = work::run_on_own_thread(search).await?;
        tables.extend((!found.is_empty()).then(|| table.clone()));
        buckets.extend(found);
    }
    Ok((tables, buckets))
}

/// Removes a visitor from the cold tables of a compacted day.
pub(super) async fn forget_in_day(
    context: &JobContext,
    record: &mut DayRecord,
    request: &ForgetRequest,
) -> Result<(), JobError> {
    for table in find_in_day(context, &record.form, request).await?.0 {
        let file = ColdFile::open(context.segments(), &table).await?;
        cold_without_visitor(context, &table, file, request).await?.apply(record);
    }
    Ok(())
}

/// Removes a visitor from the days that have only cold tables.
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
        let Some(segment) = next_table(&history, SiteHash::new(&request.site), &searched) else {
            return damage.map_or(Ok(report), Err);
        };
        match forget_in_table(context, &history, segment, request, &mut searched).await {
            Ok(Some(events_by_slice)) if !events_by_slice.is_empty() => {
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
        let change = cold_without_visitor(context, segment, file, request).await?;
        if let ReplaceAttempt::Raced =
            replace_cold(context, history, "forget", std::slice::from_ref(&change)).await?
        {
            return Ok(None);
        }
        searched.extend(change.new.into_iter().map(|(segment, _)| segment.path));
    }
    Ok(Some(events_by_slice))
}

async fn cold_without_visitor(
    context: &JobContext,
    segment: &v1::Segment,
    file: ColdFile<'_>,
    request: &ForgetRequest,
) -> Result<ColdChange, JobError> {
    let schema = Arc::clone(file.footer.schema());
    let request = request.clone();
    let written = rewrite_cold(context, segment, file, move |site, section, position| {
        if is_same_site(site, &request.site)
            && let Some((slice, _)) = without_visitor(section, position, &schema, request.visitor)?
        {
            return Ok(Some(slice));
        }
        section.slice(position).map(Some)
    });
    Ok(ColdChange { old: vec![segment.clone()], new: written.await? })
}

/// Returns a table of an undamaged day that was not searched yet.
fn next_table<'a>(
    history: &'a History,
    site: SiteHash,
    searched: &BTreeSet<String>,
) -> Option<&'a v1::Segment> {
    history.all_days().find_map(|day| {
        let DayForm::Cold { cold } = day.form() else { return None };
        let table = cold.iter().find(|table| site.may_be_in(table) && !searched.contains(&table.path))?;
        history.damage_of(day.start()).is_empty().then_some(table)
    })
}

/// Returns the sections of all spellings of a site, if they have hashes of visitors.
async fn open_site(file: &mut ColdFile<'_>, site: &str) -> Result<Vec<SectionReader>, ObjectError> {
    let mut sections = Vec::new();
    if file.footer.has_hashes(site) {
        for spelling in file.footer.spellings(Some(site)) {
            sections.extend(file.section(&spelling).await?);
        }
    }
    Ok(sections)
}

/// Returns the number of the visitor's events in each slice that has some.
async fn events_by_slice(file: &mut ColdFile<'_>, request: &ForgetRequest) -> Result<Vec<u64>, ObjectError> {
    let sections = open_site(file, &request.site).await?;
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
    if section.visited_buckets(position, visitor)?.is_empty() {
        return Ok(None);
    }
    let slice = section.slice(position)?;
    let mut builder = SliceBuilder::new(schema, slice.head.day);
    builder.push_slice(&slice);
    let events = builder.forget(visitor, schema);
    Ok(builder.finish().map(|slice| (slice, events)))
}
