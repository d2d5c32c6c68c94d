//! `tidemark import`: access logs with the times they have, each line once.

use super::options::LogOptions;
use super::{
    LogProgress, host_hint, name_remedy, old_hint, proxy_hint, remedy_for_old, report, state, unreadable_file,
};
use crate::failure::UsageError;
use crate::output;
use anyhow::Context as _;
use clap::Args;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tidemark_client::{Dialer, open};
use tidemark_logs::import::{
    AnotherTimezone, ChangedLog, ImportOptions, ImportReport, TooOld, find_own_host, import, share_states,
};
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_model::data::web::visitor::salt_of_key;
use tidemark_model::data::web::visits::PAUSE;
use tidemark_node::clock::SystemClock;
use tidemark_proto::v1;
use tidemark_proto::v1::admin_client::AdminClient;
use tokio::time::{Instant, sleep};

/// Time limit for a new node to join its store.
const JOINS_WITHIN: Duration = Duration::from_secs(10);
const ASK_EVERY: Duration = Duration::from_millis(200);

/// Options of `tidemark import`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  tidemark import access.log --site example.com
  tidemark import /var/log/nginx/access.log* --site example.com
  zcat access.log.2.gz | tidemark import - --site example.com

A line counts once: if a log has grown, was renamed or compressed, import it again, and only its new lines are sent.")]
pub(crate) struct ImportCommand {
    #[command(flatten)]
    logs: LogOptions,

    /// Import lines again that were imported before
    #[arg(long)]
    again: bool,

    /// Skip lines that are older than the node accepts, however many there are
    ///
    /// Without this flag, the import ends if most lines are older.
    #[arg(long)]
    skip_old: bool,
}

pub(crate) async fn run(command: &ImportCommand) -> anyhow::Result<()> {
    let logs = &command.logs;
    let dial = logs.node.connection.dial([&logs.node.address])?;
    let placement =
        placement(&logs.node.address, &dial).await.map_err(|error| name_remedy(error, &logs.node.address))?;
    let mut lines = logs.parse_options()?;
    let imports = state::folder(logs.state.as_deref())?.join("imports");
    let known = state::site_folder(&imports, &logs.node.address, &placement.store, &logs.site)?;
    // Hashes of visitors depend on the spelling of the site, so that of the first import stays.
    if let Some(spelling) = known.file_name().and_then(|name| name.to_str()) {
        spelling.clone_into(&mut lines.site);
    }
    let mut options = ImportOptions {
        lines,
        to: logs.node.address.clone(),
        dial: Arc::new(dial),
        known,
        again: command.again,
        accepted_since: Some(EventTime::from_unix_ms(placement.accepted_since_ms)),
        skip_older: command.skip_old,
        erased_ms: 0,
    };
    // A given key stays on this machine.
    let own_key = logs.visitor_key.is_none().then(|| state::own_key(logs)).transpose()?;
    let site_key = share_states(&mut options, own_key.as_deref())
        .await
        .map_err(|error| name_remedy(error, &options.to))?;
    options.lines.salt = Some(salt_of_key(logs.visitor_key.as_ref().unwrap_or(&site_key)));
    if logs.files.len() > 1 {
        find_own_host(&options, &logs.files)?;
    }
    let mut unreadable = Vec::new();
    let mut imported = Vec::new();
    for (at, name) in logs.files.iter().enumerate() {
        let report = import_file(&options, name, logs.json).await?;
        let text = if logs.json {
            format!("{}\n", report::import_json(name, &report))
        } else if at > 0 {
            format!("\n{}", report::import_text(name, &report))
        } else {
            report::import_text(name, &report)
        };
        output::print(&text)?;
        let too_old = report.oldest.filter(|_| !command.skip_old);
        let hints = [
            proxy_hint(&report.tally),
            host_hint(&logs.site, &report.hosts),
            report.has_half_line.then(|| {
                format!(
                    "hint: the last line of {} is half written, and counts in a later import. If it is whole, end it with a line feed",
                    name.display()
                )
            }),
            too_old.map(|oldest| old_hint(report.too_old, oldest, SystemClock.now())),
        ];
        for hint in hints.into_iter().flatten() {
            eprintln!("{hint}");
        }
        if let Some(times) = report.tally.oldest_ms.zip(report.tally.newest_ms) {
            if let Some(hint) = overlap_hint(name, times, &imported) {
                eprintln!("{hint}");
            }
            imported.push((name.as_path(), times));
        }
        unreadable.extend(unreadable_file(name, &report.tally));
    }
    anyhow::ensure!(unreadable.is_empty(), "{}", unreadable.join("\n"));
    Ok(())
}

/// Returns a hint if a log has the times of another one, as those of several servers have. Each log has its own visits.
fn overlap_hint(name: &Path, times: (i64, i64), others: &[(&Path, (i64, i64))]) -> Option<String> {
    let pause_ms = i64::try_from(PAUSE.as_millis()).unwrap_or(i64::MAX);
    let together = |other: (i64, i64)| times.1.min(other.1) - times.0.max(other.0) > pause_ms;
    let (other, _) = others.iter().find(|(_, other)| together(*other))?;
    Some(format!(
        "hint: {} has the same times as {}. If visitors reach several servers, their visits count once per log: merge the logs by time \
         before the import, as `tidemark docs logs` shows",
        name.display(),
        other.display()
    ))
}

async fn import_file(options: &ImportOptions, name: &Path, is_hidden: bool) -> anyhow::Result<ImportReport> {
    let file = if name == Path::new("-") { Path::new("/dev/stdin") } else { name };
    let bar = LogProgress::new(name, is_hidden);
    let imported = import(options, file, &SystemClock, |progress| bar.show(progress)).await;
    bar.end();
    imported
        .map_err(|error| {
            if let Some(TooOld { oldest, .. }) = error.downcast_ref() {
                let remedy = remedy_for_old(*oldest, SystemClock.now());
                return UsageError::new(format!(
                    "{error}: {remedy}; or leave such lines out with --skip-old"
                ))
                .into();
            }
            if error.is::<AnotherTimezone>() {
                let remedy = "name the time zone of the server, like --timezone Europe/Berlin";
                return UsageError::new(format!("{error}: {remedy}")).into();
            }
            if error.is::<ChangedLog>() {
                let remedy =
                    "import its new lines as a file of their own, or count all lines once more with --again";
                return anyhow::anyhow!("{error}: {remedy}");
            }
            name_remedy(error, &options.to)
        })
        .with_context(|| format!("cannot import {}", name.display()))
}

/// Queries a node for the identity of its cluster's store. A node that has just started does not know it yet.
async fn placement(to: &str, dial: &Dialer) -> anyhow::Result<v1::PlacementReply> {
    let deadline = Instant::now() + JOINS_WITHIN;
    let mut admin = AdminClient::new(open(to, dial).await?);
    loop {
        let reply = admin.placement(v1::PlacementRequest {}).await;
        let reply =
            reply.map_err(|status| anyhow::anyhow!("{to} is not a node: {}", status.message()))?.into_inner();
        if !reply.store.is_empty() {
            return Ok(reply);
        }
        // Without the store's name, all logs would seem new.
        anyhow::ensure!(
            Instant::now() < deadline,
            "{to} has not reached its store, so the lines that it has are unknown: import again when `tidemark doctor` finds the store"
        );
        sleep(ASK_EVERY).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_of_the_same_time_cause_a_hint_and_rotated_ones_do_not() {
        let hour = |hour: i64| hour * 3_600_000;
        let before = [(Path::new("a.log"), (hour(0), hour(24)))];
        let hint = |times| overlap_hint(Path::new("b.log"), times, &before);
        assert!(hint((hour(1), hour(25))).unwrap().contains("b.log has the same times as a.log"));
        // A server writes some lines after the log was rotated.
        assert_eq!(hint((hour(24) - 60_000, hour(48))), None);
    }
}
