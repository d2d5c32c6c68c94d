//! `tidemark doctor`: checks a running cluster, and prints problems with their remedies.
//!
//! The exit code is 0 without problems, 1 with problems, and 2 if no member answers.

mod findings;
pub(crate) mod gather;
mod member_certificates;
pub(crate) mod report;
#[cfg(test)]
mod tests;

use crate::connection::{CoordinatorOption, NodeOptions};
use crate::failure::UsageError;
use crate::output;
use crate::settings::values;
use clap::Args;
use gather::Observation;
use std::time::Duration;
use tidemark_node::clock::SystemClock;
use tidemark_proto::v1::Finding;

/// Options of `tidemark doctor`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Exits with 0 if it finds nothing or only notices, with 1 if it finds a problem, and with 2 if no member answers.

Examples:
  tidemark doctor
  tidemark doctor --node http://node-1:7100 --at http://front:8100 --json")]
pub(crate) struct DoctorOptions {
    #[command(flatten)]
    node: NodeOptions,

    #[command(flatten)]
    coordinator: CoordinatorOption,

    /// Time to watch the cluster; some checks need to see changes
    #[arg(long = "for", value_name = "DURATION", value_parser = values::timeout, default_value = "6s")]
    watch_for: Duration,

    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Watches a cluster. Returns its state and the findings, the most severe first.
///
/// # Errors
/// If neither the node nor the coordinator answers.
pub(crate) async fn examine(
    node: &NodeOptions,
    at: &String,
    watch_for: Duration,
) -> anyhow::Result<(Observation, Vec<Finding>)> {
    let to = &node.address;
    let dial = node.connection.dial([to, at])?;
    let observed = gather::gather(to, at, &dial, watch_for, &SystemClock).await;
    if let (Err(node), Err(coordinator)) = (&observed.node, &observed.coordinators[0].report) {
        let message = match [node, coordinator].into_iter().find(|failure| failure.is_denied) {
            Some(denied) => format!(
                "the token is refused: {}; give one for all sites with the scopes admin and query",
                denied.message
            ),
            None => format!(
                "no member answers: neither a node at {to} ({}) nor a coordinator at {at} ({}); give their addresses with --node and --at",
                node.message, coordinator.message
            ),
        };
        return Err(UsageError::new(message).into());
    }
    let findings = findings::all(&observed);
    Ok((observed, findings))
}

pub(crate) async fn run(options: &DoctorOptions) -> anyhow::Result<()> {
    let (observed, findings) = examine(&options.node, &options.coordinator.at, options.watch_for).await?;
    let text =
        if options.json { report::json(&observed, &findings) } else { report::text(&observed, &findings) };
    output::print(&text)?;
    match findings.iter().filter(|finding| report::is_problem(finding)).count() {
        0 => Ok(()),
        1 => anyhow::bail!("1 finding"),
        count => anyhow::bail!("{count} findings"),
    }
}
