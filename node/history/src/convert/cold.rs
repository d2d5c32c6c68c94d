//! Turns the cold tables of days without raw events into parts, one table at a time.

use super::REASON;
use crate::catalog::DayForm;
use crate::catalog::part::{SiteHash, is_part};
use crate::day::DayStart;
use crate::jobs::files::ObjectError;
use crate::jobs::files::cold_files::{ColdChange, ColdFile, WrittenCold, rewrite_cold};
use crate::jobs::steps::replace::{ReplaceAttempt, replace_cold};
use crate::jobs::{JobContext, JobError};
use tidemark_proto::v1;
use tidemark_server::work;

/// Returns false if another writer has replaced one of the tables.
pub(super) async fn make_parts(context: &JobContext, days: &[DayStart]) -> Result<bool, JobError> {
    for &day in days {
        loop {
            let history = context.catalog.current();
            let Some(DayForm::Cold { cold }) = history.day(day).map(|day| day.form()) else { break };
            let Some(table) = cold.iter().find(|table| !is_part(table)) else { break };
            let change = ColdChange { old: vec![table.clone()], new: parts(context, table, day).await? };
            if let ReplaceAttempt::Raced = replace_cold(context, &history, REASON, &[change]).await? {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

async fn parts(
    context: &JobContext,
    table: &v1::Segment,
    day: DayStart,
) -> Result<Vec<WrittenCold>, JobError> {
    let store = context.segments();
    let mut old = ColdFile::open(store, table).await?;
    let sites: Vec<String> = old.footer.sites().map(str::to_owned).collect();
    let mut heads = Vec::new();
    for site in &sites {
        heads.extend(old.heads(site).await?);
    }
    // A slice is decoded as a whole. If one would not fit into memory, the file stays, and only its entry gets the index of a part.
    if heads.iter().any(|head| head.events as u64 > 2 * context.settings.merged_events) {
        let buckets = || heads.iter().flat_map(|head| [head.first, head.last]);
        let part = v1::Segment {
            site_hashes: sites.iter().map(|site| SiteHash::new(site).0).collect(),
            first_bucket_s: buckets().min().map_or(0, |bucket| bucket.as_unix_seconds()),
            last_bucket_s: buckets().max().map_or(0, |bucket| bucket.as_unix_seconds()),
            ..table.clone()
        };
        return Ok(vec![(part, buckets().map(DayStart::of).collect())]);
    }
    let file = ColdFile::open(store, table).await?;
    let written =
        rewrite_cold(context, table, file, |_, section, position| section.slice(position).map(Some)).await?;
    // No raw events are left to repair these days from, so all of the copy is read back.
    let parts: Vec<v1::Segment> = written.iter().map(|(part, _)| part.clone()).collect();
    let mut new = ColdFile::open_all(store, &parts).await?;
    for site in sites {
        if content_hash(&mut new, &site).await? != content_hash(std::slice::from_mut(&mut old), &site).await?
        {
            return Err(JobError::Miscounted { day, site });
        }
    }
    Ok(written)
}

/// Returns a hash of a site's slices, whichever files have them.
async fn content_hash(files: &mut [ColdFile<'_>], site: &str) -> Result<u64, ObjectError> {
    let mut sum = 0_u64;
    for file in files {
        let Some(mut section) = file.section(site).await? else { continue };
        let add = move || {
            (0..section.heads().len()).try_fold(sum, |sum, at| {
                section.slice(at).map(|slice| sum.wrapping_add(slice.content_hash()))
            })
        };
        sum = work::run(add).await?;
    }
    Ok(sum)
}
