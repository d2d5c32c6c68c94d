//! `tidemark retain`: lists and deletes expired history.

use super::MaintenanceOptions;
use crate::output;
use crate::settings::history::RetentionSettings;
use clap::Args;
use tidemark_history::convert;
use tidemark_history::jobs;
use tidemark_history::jobs::retention::{Expiry, plan};
use tidemark_history::retention::{GARBAGE_AFTER, Retention};
use tidemark_history::rules::{Loss, LossKind, losses};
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
    let mut maintenance = options.tool.open().await?;
    // Without recorded rules, the nodes may keep more than the defaults.
    let stored = maintenance.recorded.as_ref().map_or(Retention::FOREVER, |recorded| recorded.retention);
    let retention = options.retention.retention().or(stored);
    maintenance.rules.retention = retention;
    let now = SystemClock.now();
    let history = maintenance.catalog.current();
    let mut expired = plan(&history, now, &retention);
    match &maintenance.recorded {
        Some(recorded) => {
            let losses = losses(recorded, &maintenance.rules, &history, now);
            for Loss { setting, what, days, events, .. } in
                losses.iter().filter(|loss| loss.kind == LossKind::Deleted)
            {
                output::note(&format!(
                    "warning: {setting} deletes what the nodes keep: {what} ({days} days, {events} events)"
                ));
            }
        }
        None if history.all_days().next().is_none() => {}
        None => output::note(
            "warning: no node has recorded its rules in the store: only the periods that you give apply, and --site-old-events has its default",
        ),
    }
    let days = convert::days_left(&maintenance.catalog.current());
    if days > 0 {
        output::note(&format!(
            "warning: {days} days wait for a node to convert them, and keep their raw events until then"
        ));
    }
    let context = maintenance.job_context("retain")?;
    let garbage = if options.delete {
        jobs::expire(&context, &retention).await?;
        let left = plan(&maintenance.catalog.current(), now, &retention);
        for kept in expired.extract_if(.., |expiry| left.contains(expiry)) {
            output::note(&format!(
                "warning: {} keeps its data, because it is damaged: run tidemark verify",
                kept.day
            ));
        }
        jobs::merge_months(&context, &retention).await?;
        jobs::collect_garbage(&context, GARBAGE_AFTER).await?
    } else {
        jobs::find_garbage(&context, GARBAGE_AFTER).await?
    };
    for damage in &garbage.damage {
        output::note(&format!("warning: unused objects of a day stay, because {damage}"));
    }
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
