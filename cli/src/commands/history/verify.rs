//! `tidemark verify`: recounts raw events, and compares the result with the stored counts.

use super::{BucketRange, MaintenanceOptions};
use crate::output;
use crate::settings::values;
use crate::show::grid::{Align, Grid};
use clap::Args;
use serde_json::json;
use std::collections::BTreeSet;
use std::sync::Arc;
use tidemark_history::day::DayStart;
use tidemark_history::jobs::verify::{Difference, Verifier, VerifyReport};
use tidemark_history::jobs::{self, JobContext};

/// Options of `tidemark verify`.
#[derive(Clone, Debug, Args)]
pub(crate) struct VerifyOptions {
    /// Site, or * for all sites
    ///
    /// One site reads little of the others. It leaves out the checksums of blocks, which cover all sites.
    #[arg(long, value_name = "SITE", value_parser = values::site_or_all, default_value = "*")]
    site: String,

    #[command(flatten)]
    pub(crate) range: BucketRange,

    /// Print JSON
    #[arg(long)]
    json: bool,

    /// Repair the days that differ from their raw events, and verify again
    ///
    /// Drops blocks that were committed twice, and makes cold tables again. Nodes may keep running.
    #[arg(long)]
    repair: bool,

    #[command(flatten)]
    pub(crate) tool: MaintenanceOptions,
}

/// Verifies the range, prints the differences, and fails if there are any.
pub(crate) async fn run(options: &VerifyOptions) -> anyhow::Result<()> {
    let (from, to) = options.range.buckets()?;
    let maintenance = options.tool.open().await?;
    let settings = maintenance.job_settings("verify")?;
    let verifier = Verifier::new(maintenance.store.clone(), Arc::clone(&maintenance.catalog), &settings);
    let verifier = verifier.for_site(Some(options.site.clone()).filter(|site| site != "*"));
    let mut report = verifier.verify(from, to).await?;
    if options.repair && !report.is_equal() {
        repair(&maintenance.job_context("repair")?, &report.different_days).await?;
        report = verifier.verify(from, to).await?;
    }
    let text = if options.json { to_json(&report) } else { to_text(&report, output::terminal_width()) };
    output::print(&text)?;
    if !report.is_equal() {
        anyhow::bail!("{} differences", report.different);
    }
    if report.buckets + report.cold_events + report.checksummed_days == 0 {
        anyhow::bail!(
            "nothing was compared: the range has no committed bucket with raw events. \
             A bucket is committed half a minute after its end"
        );
    }
    Ok(())
}

/// Repairs each day that can be repaired, and names the others.
async fn repair(context: &JobContext, days: &BTreeSet<DayStart>) -> anyhow::Result<()> {
    for &day in days {
        output::note(&match jobs::repair(context, day).await {
            Ok(Some(record)) => format!("{day}: written again as {}", record.path()),
            Ok(None) => format!("{day}: has no tables to repair it from: rebuild it, or restore its files"),
            Err(error) if error.is_damage() => format!("{day}: cannot be repaired: {error}"),
            Err(error) => return Err(error.into()),
        });
    }
    Ok(())
}

fn to_text(report: &VerifyReport, max_width: Option<usize>) -> String {
    let mut text = String::new();
    if !report.differences.is_empty() {
        let column = |name: &str| (name.to_owned(), Align::Left);
        let mut grid = Grid::new(["where", "what", "of", "stored", "recounted"].map(column).to_vec());
        for difference in &report.differences {
            grid.push(vec![
                difference.at.to_string(),
                difference.differs.to_string(),
                row_name(difference),
                difference.stored.clone(),
                difference.recomputed.clone(),
            ]);
        }
        text += &grid.draw(max_width);
        text.push('\n');
        if report.different > report.differences.len() as u64 {
            text += &format!("and {} more\n", report.different - report.differences.len() as u64);
        }
    }
    text += &format!(
        "{}: {} buckets and {} days, {} rows, {} values, from {} events in {} blocks\n",
        verdict(report),
        report.buckets,
        report.days,
        report.rows,
        report.cells,
        report.events,
        report.blocks,
    );
    if report.cold_events > 0 {
        text += &format!(
            "{} events of cold tables were compared with their receipts and totals\n",
            report.cold_events
        );
    }
    if report.without_raw > 0 {
        text +=
            &format!("{} buckets could not be verified: their raw events are expired\n", report.without_raw);
    }
    if report.checksummed_days > 0 {
        text += &format!(
            "{} days were verified only by the checksums of their files: they have only rows, or are not converted yet\n",
            report.checksummed_days
        );
    }
    if report.without_rows > 0 {
        text += &format!(
            "{} buckets were verified only in their cold tables: the other raw events of their days are expired\n",
            report.without_rows
        );
    }
    text
}

fn verdict(report: &VerifyReport) -> &'static str {
    match (report.is_equal(), report.buckets + report.cold_events) {
        (false, _) => "DIFFERENT",
        (true, 0) if report.checksummed_days > 0 => "INTACT",
        (true, 0) => "NOTHING COMPARED",
        (true, _) => "EQUAL",
    }
}

fn row_name(difference: &Difference) -> String {
    let dimensions = difference.dimensions.iter().map(|(name, value)| format!(" {name}={value}"));
    format!("{}{}{}", difference.site, difference.url, dimensions.collect::<String>())
}

fn to_json(report: &VerifyReport) -> String {
    let differences: Vec<_> = report
        .differences
        .iter()
        .map(|difference| {
            let dimensions: serde_json::Map<String, serde_json::Value> =
                difference.dimensions.iter().map(|(name, value)| (name.clone(), json!(value))).collect();
            json!({
                "at": difference.at.to_string(),
                "what": difference.differs.to_string(),
                "site": difference.site,
                "url": difference.url,
                "dimensions": dimensions,
                "stored": difference.stored,
                "recomputed": difference.recomputed,
            })
        })
        .collect();
    let all = json!({
        "equal": report.is_equal() && report.buckets + report.cold_events > 0,
        "buckets": report.buckets,
        "days": report.days,
        "rows": report.rows,
        "values": report.cells,
        "events": report.events,
        "blocks": report.blocks,
        "coldEvents": report.cold_events,
        "withoutRaw": report.without_raw,
        "withoutRows": report.without_rows,
        "checksummedDays": report.checksummed_days,
        "different": report.different,
        "differentDays": report.different_days.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "differences": differences,
    });
    format!("{all:#}\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_history::jobs::verify::{ComparedPart, DifferenceKind};
    use tidemark_model::data::time::BucketStart;

    #[test]
    fn an_empty_comparison_is_not_equal() {
        let nothing = VerifyReport::default();
        assert!(to_text(&nothing, None).starts_with("NOTHING COMPARED: 0 buckets"));
        assert!(to_json(&nothing).contains("\"equal\": false"));
        let one = VerifyReport { buckets: 1, ..VerifyReport::default() };
        assert!(to_text(&one, None).starts_with("EQUAL: 1 buckets"));
    }

    #[test]
    fn a_difference_is_a_row_of_the_table() {
        let difference = Difference {
            at: ComparedPart::Bucket(BucketStart::from_unix_seconds(300).unwrap()),
            site: "s.de".to_owned(),
            url: "/a".to_owned(),
            dimensions: vec![("device".to_owned(), "mobile".to_owned())],
            differs: DifferenceKind::Measure("views".to_owned()),
            stored: "3".to_owned(),
            recomputed: "4".to_owned(),
        };
        let report = VerifyReport {
            buckets: 1,
            differences: vec![difference],
            different: 3,
            ..VerifyReport::default()
        };
        let text = to_text(&report, None);
        for part in
            ["bucket 1970-01-01T00:05:00Z", "views", "s.de/a device=mobile", "and 2 more", "DIFFERENT"]
        {
            assert!(text.contains(part), "{part} is not in\n{text}");
        }
    }
}
