//! `tidemark tables`: writes the tables of history for other engines.

use super::{MaintenanceOptions, open};
use crate::output;
use clap::Args;
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_history::compact::Compactor;
use tidemark_history::flat_files::FlatFiles;
use tidemark_node::clock::SystemClock;
use tidemark_tables::{TableName, TableReport, Tables};

/// Options of `tidemark tables`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Example:
  tidemark tables --store s3://bucket/tidemark --tables rows,receipts

Nodes with the setting `tables` keep the same tables up to date.")]
pub(crate) struct TablesOptions {
    /// Tables to write, separated by commas: rows, receipts, raw and events
    #[arg(long, value_name = "TABLE", value_delimiter = ',', default_value = "rows,receipts,events")]
    tables: Vec<TableName>,

    #[command(flatten)]
    pub(crate) tool: MaintenanceOptions,
}

pub(crate) async fn run(options: &TablesOptions) -> anyhow::Result<()> {
    let tool = &options.tool;
    let (store, catalog) = open(&tool.store, tool.cluster.shards).await?;
    let compactor = Compactor::new(store, catalog, tool.compactor_settings("tables")?, Arc::new(SystemClock));
    let tables = Tables(options.tables.iter().copied().collect());
    let reports = tables.update(&FlatFiles::new(compactor, tool.cluster.schema()?)).await?;
    Ok(output::print(&to_text(&reports))?)
}

fn to_text(reports: &BTreeMap<TableName, TableReport>) -> String {
    let line = |(table, report): (&TableName, &TableReport)| {
        let TableReport { version, added, removed } = report;
        format!("{}: version {version}, files added: {added}, removed: {removed}\n", table.folder())
    };
    reports.iter().map(line).collect()
}
