//! Verifies cold tables by themselves: all checksums, the events against the receipts, totals and copies against the events, and summaries against the totals.

use super::report::{ComparedPart, Difference, DifferenceKind, VerifyReport};
use crate::day::DayStart;
use crate::jobs::files::ObjectError;
use crate::jobs::files::cold_files::ColdFile;
use crate::jobs::files::segment_store::SegmentStore;
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;
use tidemark_server::work;

/// Verifies the slices of a site, or of all sites, that have buckets in a range.
pub(super) async fn verify_table(
    store: &SegmentStore,
    segment: &v1::Segment,
    site: Option<&str>,
    range: &Range<BucketStart>,
) -> Result<VerifyReport, ObjectError> {
    let mut report = VerifyReport::default();
    let mut file = ColdFile::open(store, segment).await?;
    let footer = file.footer.clone();
    for site in footer.spellings(site) {
        let Some(mut section) = file.section(&site).await? else { continue };
        let range = range.clone();
        let schema = Arc::clone(footer.schema());
        let verify = move || {
            let heads = section.heads().into_iter().enumerate();
            let heads = heads.filter(|(_, head)| range.start <= head.last && head.first < range.end);
            for (nth, (position, head)) in heads.enumerate() {
                let of_summary = if nth == 0 { section.summary_inconsistency(&site)? } else { None };
                report.cold_events += head.events as u64;
                let slice = section.slice(position)?;
                let of_copies = section.rare_inconsistency(position, &slice)?;
                let of_totals = section.totals_inconsistency(position, &slice)?;
                if let Some(stored) =
                    slice.inconsistency(&schema).or(of_summary.or(of_copies).or(of_totals).map(str::to_owned))
                {
                    let day = ComparedPart::Day(DayStart::of(head.first));
                    report.add(
                        Difference::of(day, DifferenceKind::Object, stored, "what its events give").on(&site),
                    );
                }
            }
            Ok::<_, ObjectError>(report)
        };
        report = work::run_on_own_thread(verify).await?;
    }
    Ok(report)
}
