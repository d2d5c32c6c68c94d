//! Rebuilds a day of rows. It stays one: the rows of other sites and buckets are copied, and version 0.1.0 may still read the store.

use super::recount::RawInput;
use super::upkeep::{next_division, with_rows};
use crate::catalog::{DayDivision, DayHistory, DayRecord};
use crate::format::scan::Selection;
use crate::format::table::is_table;
use crate::jobs::files::inputs::{InputGroup, RowPick, SegmentInput, by_schema, group_of};
use crate::jobs::rebuild::RebuildRequest;
use crate::jobs::steps::day::{CoverageByBucket, collect_sites, open_queried};
use crate::jobs::{JobContext, JobError};
use std::sync::Arc;
use tidemark_model::data::canonical::is_same_site;
use tidemark_model::data::time::BucketStart;

/// Returns the record of a day with these buckets recounted.
pub(crate) async fn rebuilt_rows(
    context: &JobContext,
    day: &DayHistory,
    buckets: &[BucketStart],
    coverage: &CoverageByBucket,
    request: &RebuildRequest,
) -> Result<DayRecord, JobError> {
    let groups = recount_inputs(context, day, buckets, coverage, request).await?;
    let new = DayDivision::new(day.start(), &context.settings.calendars);
    let rows = match &request.site {
        // Copied rows of other sites keep their division.
        Some(site) => {
            let stored = collect_sites(&groups, |_| true);
            let spellings = stored.iter().filter(|spelling| is_same_site(spelling, site));
            let rows = next_division(context, day, &groups).with_site_of(site, &new);
            spellings.fold(rows, |rows, spelling| rows.with_site_of(spelling, &new))
        }
        None => new,
    };
    with_rows(context, day, &rows, &groups).await
}

async fn recount_inputs(
    context: &JobContext,
    day: &DayHistory,
    buckets: &[BucketStart],
    coverage: &CoverageByBucket,
    request: &RebuildRequest,
) -> Result<Vec<InputGroup>, JobError> {
    let mut inputs = open_queried(context, day, request.repairs(day.start())).await?;
    for input in &mut inputs {
        request.narrow(input);
    }
    let rows = inputs.iter().map(|input| input.segment.rows).sum();
    let mut groups = by_schema(inputs);
    let group = group_of(&mut groups, &request.schema);
    group.schema = Arc::clone(&request.schema);
    group.raw_rows = rows;
    let record = day.next_record();
    group.raw = buckets
        .iter()
        .map(|&bucket| {
            let segments = record.raw_events(bucket).unwrap_or_default().to_vec();
            // Blocks of which `forget` deleted all events cannot be recounted.
            let is_whole = segments.iter().all(|segment| is_table(segment) || segment.removed_events == 0);
            let coverage = coverage.get(&bucket).filter(|_| is_whole).cloned().unwrap_or_default();
            RawInput { bucket, segments, coverage, site: request.site.clone() }
        })
        .collect();
    Ok(groups)
}

impl RebuildRequest {
    /// Narrows the copied rows of a segment to those that are not recounted.
    fn narrow(&self, input: &mut SegmentInput) {
        let all = Selection::everything(input.footer.schema());
        let select_site =
            |site: &Arc<str>| Selection { sites: Some(input.footer.spellings(site)), ..all.clone() };
        let mine = self.site.as_ref().map_or_else(|| all.clone(), select_site);
        let before = Selection { to: self.from, ..mine.clone() };
        let after = Selection { from: self.to, ..mine.clone() };
        let within = Selection { from: self.from, to: self.to, rows: false, ..mine };
        let others = self.site.as_ref().map(|site| {
            let others = input.footer.sites().filter(|name| !is_same_site(name, site)).map(str::to_owned);
            Selection { sites: Some(others.collect()), ..all.clone() }
        });
        let taken = others.into_iter().chain([before, after]);
        input.picks = taken.map(|selection| RowPick { selection, duplicates_only: false }).collect();
        input.picks.push(RowPick { selection: within, duplicates_only: true });
    }
}
