//! `tidemark retain`: lists and deletes expired history.

use super::{MaintenanceOptions, open};
use crate::output;
use crate::settings::history::RetentionSettings;
use clap::Args;
use std::sync::Arc;
use tidemark_history::compact::Compactor;
use tidemark_history::retention::{Expiry, GARBAGE_AFTER, plan};
use tidemark_model::data::time::Clock as _;
use tidemark_node::clock::SystemClock;

/// Options of `tidemark retain`.
#[derive(Clone, Debug, Args)]
pub(crate) struct RetainOptions {
    /// Delete the listed data; without this flag nothing is changed
    ///
    /// Expired parts of a day are replaced at once. The old files are deleted a day later, so that current readers can finish.
    #[arg(long)]
    delete: bool,

    #[command(flatten)]
    pub(crate) tool: MaintenanceOptions,

    #[command(flatten)]
    pub(crate) retention: RetentionSettings,
}

pub(crate) async fn run(options: &RetainOptions) -> anyhow::Result<()> {
    let tool = &options.tool;
    let retention = options.retention.retention();
    let (store, catalog) = open(&tool.store, tool.cluster.shards).await?;
    let expired = plan(&catalog.current(), SystemClock.now(), &retention);
    let compactor = Compactor::new(store, catalog, tool.compactor_settings("retain")?, Arc::new(SystemClock));
    let garbage = if options.delete {
        compactor.expire(&retention).await?;
        compactor.merge_months(&retention).await?;
        compactor.collect_garbage(GARBAGE_AFTER).await?
    } else {
        compactor.garbage(GARBAGE_AFTER).await?
    };
    let mut text: String = expired.iter().map(format_expiry).collect();
    for path in &garbage.paths {
        text += &format!("{path}\n");
    }
    let (expired_by, deleted) =
        if options.delete { ("expired", "deleted") } else { ("would expire", "would be deleted") };
    text += &format!(
        "{} days have data that {expired_by}; {} unused objects of {} bytes {deleted}\n",
        expired.len(),
        garbage.paths.len(),
        garbage.bytes
    );
    Ok(output::print(&text)?)
}

fn format_expiry(expiry: &Expiry) -> String {
    let kinds =
        [(expiry.five_minutes, "five-minute rows"), (expiry.raw, "raw events"), (expiry.all, "everything")];
    let kinds: Vec<&str> =
        kinds.into_iter().filter(|(is_expired, _)| *is_expired).map(|(_, name)| name).collect();
    format!("{}: {}\n", expiry.day, kinds.join(", "))
}
