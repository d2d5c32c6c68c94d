//! Changes of a [frozen day](DayForm::Rows). Its rows take in late events, and lose a site.

use super::files::inputs::InputGroup;
use super::files::row_files::{DaySegments, make_rows};
use super::steps::day::{collect_sites, open_queried};
use super::{JobContext, JobError};
use crate::catalog::{DayDivision, DayForm, DayHistory, DayRecord};
use crate::format::EncodedSegment;
use crate::format::rows::{RowGroup, RowsWriter};
use crate::format::scan::Selection;
use tidemark_proto::v1;
use tidemark_server::work;

/// Returns the record of a day with its commits added to its rows.
pub(crate) async fn compacted_rows(context: &JobContext, day: &DayHistory) -> Result<DayRecord, JobError> {
    let groups = open_queried(context, day).await?;
    let division = next_division(context, day, &groups);
    let DaySegments { five_minutes, days } =
        make_rows(context, &division, &groups, !day.form().has_only_day_rows()).await?;
    let mut record = day.next_record();
    record.form = DayForm::Rows { five_minutes, days };
    record.set_division(&division);
    record.set_sites(collect_sites(&groups, |_| true));
    Ok(record)
}

/// Returns the local midnights of the next day rows. If only day rows are left, their sums cannot be divided at another midnight. Then only
/// sites without rows get their present time zone.
fn next_division(context: &JobContext, day: &DayHistory, groups: &[InputGroup]) -> DayDivision {
    let present = DayDivision::new(day.start(), &context.settings.calendars);
    if !day.form().has_only_day_rows() {
        return present;
    }
    let stored = collect_sites(groups, |input| input.footer.has_day_rows());
    let all = collect_sites(groups, |_| true);
    all.difference(&stored).fold(day.division(), |division, site| division.with_site_of(site, &present))
}

/// Copies the rows and receipts of some sites.
pub(crate) async fn copy_sites(
    context: &JobContext,
    segment: &v1::Segment,
    is_kept: impl Fn(&str) -> bool,
) -> Result<EncodedSegment, JobError> {
    let store = context.segments();
    let footer = store.footer(segment).await?;
    let sites = footer.sites().filter(|site| is_kept(site)).map(str::to_owned).collect();
    let selection = Selection { sites: Some(sites), ..Selection::everything(footer.schema()) };
    let mut writer = RowsWriter::new(footer.schema(), footer.row_seconds(), footer.shard_count())?;
    for group in 0..footer.row_groups() {
        let (plan, shards) = footer.plan(&selection).only_group(group);
        let rows = store.planned_rows(footer.path(), plan).await?;
        let copy = move || writer.push(RowGroup { shards: &shards, rows: &rows }).map(|()| writer);
        writer = work::run_on_own_thread(copy).await?;
    }
    Ok(writer.finish()?)
}
