//! Erase: removes all events of a site from history.
//!
//! Sites share files, so each file with events of the site is written again without them. One replacement changes the tables and the parts of a
//! day together, so the day verifies at any moment. An interrupted run leaves finished days, and the next one skips them.

use super::files::ObjectError;
use super::files::cold_files::{ColdChange, ColdFile, rewrite_cold};
use super::frozen::copy_sites;
use super::merge::compacted;
use super::steps::day::{check_damage, check_no_old_files};
use super::steps::replace::{MAX_ATTEMPTS, ReplaceAttempt, is_outdated, replace, replace_cold};
use super::steps::tables::{ReplacedTables, put_table, replace_tables};
use super::{JobContext, JobError};
use crate::catalog::{DayForm, DayHistory, DayRecord, History, RefreshScope};
use crate::day::DayStart;
use crate::format::cold::{ColdRequest, SliceBuilder};
use crate::format::table::TableWriter;
use crate::store::paths::{DaySegment, ObjectPath};
use futures::future::BoxFuture;
use std::collections::BTreeSet;
use std::sync::Arc;
use tidemark_model::data::frames::frame::SiteFacts;
use tidemark_model::data::web::canonical::is_same_site;
use tidemark_proto::v1;
use tidemark_server::work;

const REASON: &str = "erase";

/// Removes a site from all days.
///
/// # Errors
/// See [`JobError`]. A damaged or unconverted day is reported after all others are done.
pub fn erase<'a>(context: &'a JobContext, site: &'a str) -> BoxFuture<'a, Result<(), JobError>> {
    Box::pin(async move {
        context.catalog.refresh(RefreshScope::All).await?;
        let days: Vec<DayStart> = context.catalog.current().all_days().map(|day| day.start()).collect();
        let mut outcome = Ok(());
        for day in days {
            match erase_day(context, day, site).await {
                Err(error)
                    if error.is_damage() || matches!(error, JobError::Busy | JobError::Unconverted(_)) =>
                {
                    outcome = Err(error)
                }
                other => other?,
            }
        }
        outcome
    })
}

async fn erase_day(context: &JobContext, start: DayStart, site: &str) -> Result<(), JobError> {
    for _ in 0..MAX_ATTEMPTS {
        let history = context.catalog.current();
        check_damage(&history, start)?;
        let Some(day) = history.day(start) else { return Ok(()) };
        match take_step(context, &history, day, site).await {
            Ok(None) => return Ok(()),
            Err(error) if !is_outdated(context, &history, start).await => return Err(error),
            Ok(Some(_)) | Err(_) => {}
        }
    }
    Err(JobError::Busy)
}

/// Merges the site's commits, or else writes the day without the site. Returns `None` if the day has neither its events nor its receipts.
async fn take_step(
    context: &JobContext,
    history: &History,
    day: &DayHistory,
    site: &str,
) -> Result<Option<ReplaceAttempt>, JobError> {
    check_no_old_files(day)?;
    let mut buckets = BTreeSet::new();
    for commit in day.commits() {
        if let Some(table) = commit.queried()
            && has_site(context, table, site).await?
        {
            buckets.insert(commit.bucket());
        }
    }
    if !buckets.is_empty() {
        let record =
            compacted(context, &day.with_commits(|commit| buckets.contains(&commit.bucket()))).await?;
        return replace(context, history, REASON, &[record]).await.map(Some);
    }
    let Some(mut record) = day.record().cloned() else { return Ok(None) };
    if let DayForm::Rows { .. } = record.form {
        let mut replaced = rows_without_site(context, &record, site).await?;
        if replaced.is_empty() {
            return Ok(None);
        }
        replaced.extend(tables_without_site(context, &record, site).await?);
        replace_tables(&mut record, &replaced);
        return replace(context, history, REASON, &[record]).await.map(Some);
    }
    if !parts_have_site(context, day, site).await? {
        return Ok(None);
    }
    let changes = parts_without_site(context, &record.form, site).await?;
    if let DayForm::Cold { .. } = record.form {
        return replace_cold(context, history, REASON, &changes).await.map(Some);
    }
    for change in changes {
        change.apply(&mut record);
    }
    let tables = tables_without_site(context, &record, site).await?;
    replace_tables(&mut record, &tables);
    replace(context, history, REASON, &[record]).await.map(Some)
}

async fn has_site(context: &JobContext, table: &v1::Segment, site: &str) -> Result<bool, ObjectError> {
    Ok(context.segments().footer(table).await?.sites().into_iter().any(|other| is_same_site(other, site)))
}

async fn rows_without_site(
    context: &JobContext,
    record: &DayRecord,
    site: &str,
) -> Result<ReplacedTables, JobError> {
    let mut replaced = ReplacedTables::new();
    let five_minutes = record.form.five_minutes().iter().map(|rows| (rows, false));
    for (rows, is_daily) in five_minutes.chain(record.form.day_rows().iter().map(|rows| (rows, true))) {
        if !has_site(context, rows, site).await? {
            continue;
        }
        // An empty file stays, because a day without any file counts as expired, for all sites.
        let copy = copy_sites(context, rows, |other| !is_same_site(other, site)).await?;
        let writer = context.settings.writer.clone();
        let name = DaySegment { day: record.start(), writer, attempt: context.attempt(), n: 0 };
        let path =
            if is_daily { ObjectPath::DayRows(name) } else { ObjectPath::DayFiveMinutes(name) }.to_string();
        replaced.insert(rows.path.clone(), copy.to_segment(&path));
        context.segments().put(&path, copy.bytes).await?;
    }
    Ok(replaced)
}

/// The name of an erased site stays in its parts, so only events and receipts tell.
async fn parts_have_site(context: &JobContext, day: &DayHistory, site: &str) -> Result<bool, ObjectError> {
    for part in day.form().parts_for(Some(site)) {
        let footer = context.segments().cold_footer(part).await?;
        if footer.count_events(Some(site)) > 0 {
            return Ok(true);
        }
        let request = ColdRequest::of_facts(Some(site), day.start().buckets());
        for frame in context.segments().cold_rows(&footer, request).await?.frames {
            if frame.sites().filter_map(|name| frame.facts(name)).any(|facts| *facts != SiteFacts::default())
            {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

async fn parts_without_site(
    context: &JobContext,
    form: &DayForm,
    site: &str,
) -> Result<Vec<ColdChange>, JobError> {
    let parts: Vec<v1::Segment> = form.parts_for(Some(site)).into_iter().cloned().collect();
    let files = ColdFile::open_all(context.segments(), &parts).await?;
    let mut changes = Vec::new();
    for (part, file) in parts.into_iter().zip(files) {
        let schema = Arc::clone(file.footer.schema());
        let site = site.to_owned();
        let written = rewrite_cold(context, &part, file, move |other, section, position| {
            if !is_same_site(other, &site) {
                return section.slice(position).map(Some);
            }
            // An empty slice stays, because a day without any file counts as expired, for all sites.
            let head = section.heads()[position];
            let mut empty = SliceBuilder::new(&schema, head.day);
            empty.keep_bucket(head.first);
            empty.keep_bucket(head.last);
            Ok(empty.finish())
        });
        changes.push(ColdChange { new: written.await?, old: vec![part] });
    }
    Ok(changes)
}

async fn tables_without_site(
    context: &JobContext,
    record: &DayRecord,
    site: &str,
) -> Result<ReplacedTables, JobError> {
    let mut replaced = ReplacedTables::new();
    for segment in record.event_files() {
        if !has_site(context, &segment, site).await? {
            continue;
        }
        let mut table = context.segments().table(&segment).await?;
        let site = site.to_owned();
        let path = segment.path.clone();
        let erasing = move || table.erase(&site, &path).map(|()| TableWriter::of_table(table));
        let writer = work::run_on_own_thread(erasing).await?;
        replaced.insert(segment.path, put_table(context, record.start(), writer).await?);
    }
    Ok(replaced)
}
