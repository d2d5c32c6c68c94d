//! Rebuilds one site, or some buckets, of a day that has many sites.
//!
//! Queries find any name in a table, also without a column, and tables expire. So a site needs the new schema only in its parts. Its events
//! leave the parts that have them, and become new ones. All other files stay.

use super::RebuildRequest;
use super::tables::divide_tables;
use crate::catalog::part::{SiteHash, has_buckets, have_many_sites, time_range};
use crate::catalog::{DayForm, DayHistory, DayRecord};
use crate::format::cold::SliceBuilder;
use crate::format::scan::ColumnNames;
use crate::jobs::files::cold_files::{ColdFile, rewrite_cold};
use crate::jobs::files::inputs::is_same;
use crate::jobs::files::site_events::SiteEvents;
use crate::jobs::merge::compacted;
use crate::jobs::steps::cold_day::make_parts;
use crate::jobs::{JobContext, JobError};
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::BucketStart;
use tidemark_model::data::web::canonical::site_name;
use tidemark_proto::v1;

pub(super) async fn with_rebuilt_parts(
    context: &JobContext,
    day: &DayHistory,
    request: &RebuildRequest,
) -> Result<DayRecord, JobError> {
    let mut record =
        compacted(context, &day.with_commits(|commit| request.includes(commit.bucket()))).await?;
    // SQL reads the raw files, and they can get the columns only for all their sites.
    if request.site.is_none() {
        let tables = record.form.five_minutes().to_vec();
        let tables = divide_tables(context, &mut record, tables, request).await?;
        record.form = DayForm::Compacted { tables, cold: record.form.cold_tables().to_vec() };
    }
    replace_parts(context, record, request).await
}

/// Repeats the rebuilds of single sites, after a repair has made the parts of `record` under the schemas of their tables.
pub(crate) async fn with_earlier_rebuilds(
    context: &JobContext,
    mut record: DayRecord,
    old_parts: &[v1::Segment],
) -> Result<DayRecord, JobError> {
    if !have_many_sites(old_parts) {
        return Ok(record);
    }
    let new = schemas_by_site(context, record.form.cold_tables()).await?;
    for (site, old) in schemas_by_site(context, old_parts).await? {
        let Some(new) = new.get(&site) else { continue };
        for SchemaUse { schema, events, from, to } in old {
            // A repair may also drop repeated events.
            if !new
                .iter()
                .any(|kept| is_same(&kept.schema, &schema) && (kept.events >= events || new.len() == 1))
            {
                let request = RebuildRequest { site: Some(site.as_str().into()), from, to, schema };
                record = replace_parts(context, record, &request).await?;
            }
        }
    }
    Ok(record)
}

/// Events of a site that have one schema.
struct SchemaUse {
    schema: Arc<Schema>,
    events: u64,
    from: BucketStart,
    to: BucketStart,
}

/// Leaves out the parts whose footers are damaged.
async fn schemas_by_site(
    context: &JobContext,
    parts: &[v1::Segment],
) -> Result<BTreeMap<String, Vec<SchemaUse>>, JobError> {
    let mut by_site: BTreeMap<String, Vec<SchemaUse>> = BTreeMap::new();
    for part in parts {
        let footer = match context.segments().cold_footer(part).await {
            Err(error) if error.is_damage() => continue,
            footer => footer?,
        };
        let times = time_range(part);
        let [from, to] = [times.start, times.end].map(BucketStart::containing);
        for (site, events) in footer.events_by_site() {
            let uses = by_site.entry(site_name(site).into_owned()).or_default();
            match uses.iter_mut().find(|known| is_same(&known.schema, footer.schema())) {
                Some(known) => {
                    known.events += events;
                    known.from = known.from.min(from);
                    known.to = known.to.max(to);
                }
                None => uses.push(SchemaUse { schema: Arc::clone(footer.schema()), events, from, to }),
            }
        }
    }
    Ok(by_site)
}

async fn replace_parts(
    context: &JobContext,
    mut record: DayRecord,
    request: &RebuildRequest,
) -> Result<DayRecord, JobError> {
    let tables = record.form.five_minutes().to_vec();
    let site = request.site.as_deref();
    let chosen = SiteEvents {
        site,
        buckets: request.from..request.to,
        names: ColumnNames::default().with(&request.schema),
    };
    let mut cold = Vec::new();
    for part in record.form.cold_tables() {
        if has_buckets(part, &chosen.buckets) && site.is_none_or(|site| SiteHash::new(site).may_be_in(part)) {
            cold.extend(without_requested(context, part, request.clone()).await?);
        } else {
            cold.push(part.clone());
        }
    }
    cold.extend(make_parts(context, record.start(), &tables, &chosen, &request.schema).await?);
    record.form = DayForm::Compacted { tables, cold };
    Ok(record)
}

/// Returns what remains of a part.
async fn without_requested(
    context: &JobContext,
    part: &v1::Segment,
    request: RebuildRequest,
) -> Result<Vec<v1::Segment>, JobError> {
    let file = ColdFile::open(context.segments(), part).await?;
    let schema = Arc::clone(file.footer.schema());
    let written = rewrite_cold(context, part, file, move |site, section, position| {
        let slice = section.slice(position)?;
        if !request.includes_site(site) {
            return Ok(Some(slice));
        }
        let mut builder = SliceBuilder::new(&schema, slice.head.day);
        builder.push_slice(&slice);
        builder.remove(&(request.from..request.to));
        Ok(builder.finish())
    });
    Ok(written.await?.into_iter().map(|(part, _)| part).collect())
}
