//! Compares the parts of a day with its tables. Each file is read once, and only as far as it has the site in question.

use super::compare::{FactsBySite, add_day_facts, compare_facts};
use super::report::{ComparedPart, Difference, DifferenceKind, VerifyReport};
use crate::catalog::{DayForm, DayHistory, DayRecord};
use crate::format::SegmentError;
use crate::format::cold::Fingerprint;
use crate::format::scan::ColumnNames;
use crate::jobs::files::ObjectError;
use crate::jobs::files::cold_files::ColdFile;
use crate::jobs::files::segment_store::SegmentStore;
use crate::jobs::files::site_events::{SiteEvents, TableEvents};
use futures::TryStreamExt as _;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;
use tidemark_server::work;

/// All that one side of the comparison has.
#[derive(Default)]
struct Content {
    events: BTreeMap<String, Fingerprint>,
    facts: FactsBySite,
    /// Only for tables.
    buckets: BTreeSet<BucketStart>,
}

/// Compares the merged events of a site, or of all sites.
pub(crate) async fn compare_parts(
    store: &SegmentStore,
    record: &DayRecord,
    site: Option<&str>,
) -> Result<VerifyReport, ObjectError> {
    let at = ComparedPart::Day(record.start());
    let (parts, names) = read_parts(store, &record.form, site).await?;
    let chosen = SiteEvents { site, ..SiteEvents::all_sites(record.start(), names) };
    let tables = read_tables(store, record.form.five_minutes().to_vec(), &chosen).await?;
    // For all sites, the check of the blocks has counted these.
    let mut report = if site.is_some() { tables.compare_receipts(at) } else { VerifyReport::default() };
    report.days = 1;
    let nothing = Fingerprint::default();
    for name in parts.events.keys().chain(tables.events.keys()).collect::<BTreeSet<_>>() {
        let [ours, theirs] = [&parts, &tables].map(|side| side.events.get(name).unwrap_or(&nothing));
        for column in ours.differences(theirs) {
            let stored = format!("{} events, some with another {column}", ours.events());
            report.add(
                Difference::of(at, DifferenceKind::Row, stored, format!("{} events", theirs.events()))
                    .on(name),
            );
        }
    }
    compare_facts(at, &parts.facts, &tables.facts, true, &mut report);
    Ok(report)
}

/// Compares the events of a site that are not merged yet with their receipts.
pub(super) async fn compare_commits(
    store: &SegmentStore,
    day: &DayHistory,
    site: &str,
    buckets: Range<BucketStart>,
) -> Result<VerifyReport, ObjectError> {
    let tables = day.commits().filter_map(|commit| commit.queried_for(Some(site))).collect();
    let chosen = SiteEvents { site: Some(site), buckets, names: ColumnNames::default() };
    Ok(read_tables(store, tables, &chosen).await?.compare_receipts(ComparedPart::Day(day.start())))
}

impl Content {
    fn compare_receipts(&self, at: ComparedPart) -> VerifyReport {
        let events = self.events.values().map(Fingerprint::events).sum();
        let counted: u64 = self.facts.values().map(|facts| facts.counted).sum();
        let mut report =
            VerifyReport { buckets: self.buckets.len() as u64, events, ..VerifyReport::default() };
        if counted != events {
            report.add(Difference::of(at, DifferenceKind::Facts, format!("counted {counted}"), events));
        }
        report
    }
}

/// Also returns all names that any of the parts has.
async fn read_parts(
    store: &SegmentStore,
    form: &DayForm,
    site: Option<&str>,
) -> Result<(Content, ColumnNames), ObjectError> {
    let mut content = Content::default();
    let mut names = ColumnNames::default();
    for part in form.parts_for(site) {
        let mut file = ColdFile::open(store, part).await?;
        names = names.with(file.footer.schema());
        for spelling in file.footer.spellings(site) {
            let Some(mut section) = file.section(&spelling).await? else { continue };
            let schema = Arc::clone(file.footer.schema());
            let add = move || {
                for position in 0..section.heads().len() {
                    let slice = section.slice(position)?;
                    content.events.entry(spelling.clone()).or_default().add_slice(&slice, &schema);
                    add_day_facts(&mut content.facts, &spelling, slice.facts.values());
                }
                Ok::<_, SegmentError>(content)
            };
            content = work::run_on_own_thread(add).await?;
        }
    }
    Ok((content, names))
}

async fn read_tables(
    store: &SegmentStore,
    tables: Vec<v1::Segment>,
    chosen: &SiteEvents<'_>,
) -> Result<Content, ObjectError> {
    let mut content = Content::default();
    let mut reads = chosen.read(store, tables);
    while let Some(TableEvents { groups, receipts }) = reads.try_next().await? {
        let names = chosen.names.clone();
        let add = move || {
            for group in &groups {
                Fingerprint::add_table(&mut content.events, group, &names);
            }
            for (site, by_bucket) in &receipts {
                content.buckets.extend(by_bucket.keys());
                add_day_facts(&mut content.facts, site, by_bucket.values());
            }
            content
        };
        content = work::run_on_own_thread(add).await;
    }
    Ok(content)
}
