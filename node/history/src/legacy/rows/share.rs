//! Copies rows for another region, without the sites that are bound to this one.

use crate::format::EncodedSegment;
use crate::format::rows::{RowGroup, RowsWriter};
use crate::format::scan::Selection;
use crate::jobs::{JobContext, JobError};
use tidemark_model::cluster::region::SiteBindings;
use tidemark_proto::v1;
use tidemark_server::work;

pub(crate) async fn unbound_rows(
    context: &JobContext,
    segment: &v1::Segment,
    bindings: &SiteBindings,
) -> Result<Option<EncodedSegment>, JobError> {
    let store = context.segments();
    let footer = store.footer(segment).await?;
    let sites: Vec<String> =
        footer.sites().filter(|site| !bindings.is_bound(site)).map(str::to_owned).collect();
    if sites.is_empty() {
        return Ok(None);
    }
    let selection = Selection { sites: Some(sites), ..Selection::everything(footer.schema()) };
    let mut writer = RowsWriter::new(footer.schema(), footer.row_seconds(), footer.shard_count())?;
    for group in 0..footer.row_groups() {
        let (plan, shards) = footer.plan(&selection).only_group(group);
        let rows = store.planned_rows(footer.path(), plan).await?;
        let copy = move || writer.push(RowGroup { shards: &shards, rows: &rows }).map(|()| writer);
        writer = work::run_on_own_thread(copy).await?;
    }
    Ok(Some(writer.finish()?))
}
