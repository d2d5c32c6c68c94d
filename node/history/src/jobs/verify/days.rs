//! Compares the day rows of an old store with their inputs.
//!
//! Owns: comparing them with the tables or five-minute rows, or with recounted raw events if only day rows are left.
//! Does not own: making them (`compact`).
//!
//! The inputs themselves are compared with raw events, bucket by bucket. So a day that matches them is right, too.

use super::compare::{FactsBySite, RowComparison, add_day_facts, compare_facts, uncapped_schema};
use super::report::{ComparedPart, Difference, DifferenceKind, VerifyReport};
use crate::catalog::replacement::DayCoverage;
use crate::catalog::{DayForm, DayHistory};
use crate::jobs::JobError;
use crate::jobs::files::batches::ShardBatches;
use crate::jobs::files::inputs::{InputGroup, InputLoader, by_schema, is_same};
use crate::jobs::files::sums;
use crate::legacy::rows::recount::from_raw;
use std::sync::Arc;
use tidemark_model::data::rows::SegmentRows;
use tidemark_server::work;

/// Compares a day's rows with those that `five_minutes` make.
pub(super) async fn compare_days(
    loader: &InputLoader,
    rows_at_once: u64,
    day: &DayHistory,
    five_minutes: Vec<InputGroup>,
    coverage: &DayCoverage,
    report: &mut VerifyReport,
) -> Result<(), JobError> {
    let (DayForm::Rows { days, .. } | DayForm::DayRows { days }) = day.form() else { return Ok(()) };
    let mut days = by_schema(loader.open(days).await?);
    let recounts = matches!(day.form(), DayForm::DayRows { .. });
    let inputs = if recounts { from_raw(day, &days, coverage) } else { five_minutes };
    if inputs.is_empty() {
        return Ok(());
    }
    report.days += 1;
    // Each group of inputs became rows with its schema.
    let mut pairs: Vec<(InputGroup, InputGroup)> = Vec::new();
    for input in inputs {
        let same = days.iter().position(|group| is_same(&group.schema, &input.schema));
        let day_group =
            same.map_or_else(|| InputGroup::new(Arc::clone(&input.schema)), |at| days.swap_remove(at));
        pairs.push((input, day_group));
    }
    for extra in days {
        let what = format!("rows of {} segments", extra.inputs.len());
        report.add(Difference::of(
            ComparedPart::Day(day.start()),
            DifferenceKind::Object,
            what,
            "none of their schema",
        ));
    }
    let (inputs, days): (Vec<InputGroup>, Vec<InputGroup>) = pairs.into_iter().unzip();
    report.merge(compare_groups(loader, rows_at_once, day, &inputs, &days).await?);
    Ok(())
}

/// Compares the rows that each group of inputs makes with the group of `days` at its position.
async fn compare_groups(
    loader: &InputLoader,
    rows_at_once: u64,
    day: &DayHistory,
    inputs: &[InputGroup],
    days: &[InputGroup],
) -> Result<VerifyReport, JobError> {
    let mut report = VerifyReport::default();
    let batches = ShardBatches::new(loader, inputs, rows_at_once);
    let mut facts = (FactsBySite::new(), FactsBySite::new());
    for at in 0..batches.len() {
        let (loaded, schema, shards) = batches.get(at).await?;
        let day_group = &days[batches.batch(at).group];
        let stored_day = loader.load(day_group, &batches.batch(at).shards).await?;
        let Some(&shard) = shards.first() else { continue };
        let day_rows = day.division();
        let at = ComparedPart::Day(day.start());
        let (batch_report, all_facts) = work::run_on_own_thread(move || {
            let mut stored = sums::days(&schema, &stored_day, &day_rows, shard);
            if let Some(uncapped) = uncapped_schema(&stored) {
                stored = sums::days(&uncapped, &stored_day, &day_rows, shard);
            }
            let recomputed = sums::days(&stored.schema, &loaded, &day_rows, shard);
            let mut report = VerifyReport::default();
            RowComparison { at, stored: &stored, recomputed: &recomputed, sites: None }.compare(&mut report);
            add_facts(&stored, &mut facts.0);
            add_facts(&recomputed, &mut facts.1);
            (report, facts)
        })
        .await;
        facts = all_facts;
        report.merge(batch_report);
    }
    // Raw events do not contain the number of duplicates.
    let has_duplicates = !matches!(day.form(), DayForm::DayRows { .. });
    compare_facts(ComparedPart::Day(day.start()), &facts.0, &facts.1, has_duplicates, &mut report);
    Ok(report)
}

fn add_facts(rows: &SegmentRows, by_site: &mut FactsBySite) {
    for facts in &rows.facts {
        add_day_facts(by_site, &rows.sites[facts.site as usize], [&facts.facts]);
    }
}
