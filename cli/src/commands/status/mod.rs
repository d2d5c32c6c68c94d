//! `tidemark status`: members, health, costs, and the time until disks are full, on one screen.

mod report;
mod scrape;
mod screen;
#[cfg(test)]
mod tests;

use crate::commands::doctor;
use crate::connection::{CoordinatorOption, NodeOptions};
use crate::output;
use clap::Args;
use report::Report;
use std::time::Duration;

/// Rates need two reports of a coordinator.
const WATCH_FOR: Duration = Duration::from_millis(1500);

/// Options of `tidemark status`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Exits with 0 if a member answers, and otherwise with 2. `tidemark doctor` has remedies, and an exit code for problems.

Examples:
  tidemark status
  tidemark status --node http://node-1:7100 --at http://front:8100 --json")]
pub(crate) struct StatusOptions {
    #[command(flatten)]
    node: NodeOptions,

    #[command(flatten)]
    coordinator: CoordinatorOption,

    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(options: &StatusOptions) -> anyhow::Result<()> {
    let node = &options.node;
    let at = &options.coordinator.at;
    let (observed, findings) = doctor::examine(node, at, WATCH_FOR).await?;
    let processes = scrape::processes(&node.connection, [&node.address, at], observed.members()).await;
    let report = Report::of(&observed, &findings, &processes);
    if options.json {
        output::print_json(&format!("{}\n", serde_json::to_string(&report)?))?;
    } else {
        output::print(&screen::draw(&report, output::terminal_width()))?;
    }
    Ok(())
}
