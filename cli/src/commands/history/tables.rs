//! `tidemark tables`: writes the tables of history for other engines.

use super::MaintenanceOptions;
use crate::output;
use clap::Args;
use std::collections::BTreeMap;
use tidemark_history::jobs::publish::HistoryAccess;
use tidemark_tables::{DeltaReport, DeltaTable, Tables};

/// Options of `tidemark tables`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Example:
  tidemark tables --store s3://bucket/tidemark --tables rows,receipts

Nodes with the setting `tables` keep the same tables up to date.")]
pub(crate) struct TablesOptions {
    /// Tables to write, separated by commas: rows, receipts, raw, events and all_events
    #[arg(long, value_name = "TABLE", value_delimiter = ',', default_value = "rows,receipts,events")]
    tables: Vec<DeltaTable>,

    #[command(flatten)]
    pub(crate) tool: MaintenanceOptions,
}

pub(crate) async fn run(options: &TablesOptions) -> anyhow::Result<()> {
    let maintenance = options.tool.open().await?;
    let context = maintenance.job_context("tables")?;
    maintenance.convert_old_files(&context).await?;
    let tables = Tables(options.tables.iter().copied().collect());
    let reports = tables.update(&HistoryAccess::new(context, maintenance.rules.schema)).await?;
    Ok(output::print(&to_text(&reports))?)
}

fn to_text(reports: &BTreeMap<DeltaTable, DeltaReport>) -> String {
    let line = |(table, report): (&DeltaTable, &DeltaReport)| {
        let DeltaReport { version, added, removed } = report;
        format!("{}: version {version}, files added: {added}, removed: {removed}\n", table.folder())
    };
    reports.iter().map(line).collect()
}
