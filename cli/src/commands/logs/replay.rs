//! `tidemark replay`: sends the hits of access logs as events.

use super::options::LogOptions;
use super::{LogProgress, host_hint, name_remedy, old_hint, proxy_hint, report, state, unreadable_file};
use crate::connection::DEFAULT_NODE;
use crate::output;
use crate::process::random;
use anyhow::Context as _;
use clap::Args;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tempfile::NamedTempFile;
use tidemark_client::{ClientError, Dialer, open};
use tidemark_logs::log::ParseOptions;
use tidemark_logs::replay::{ReplayOptions, ReplayReport, Speed, replay_lines, shift_lines_to_end_now};
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_model::data::web::visitor::salt_of_key;
use tidemark_node::clock::SystemClock;
use tidemark_proto::v1::admin_client::AdminClient;
use tidemark_proto::v1::{self, Cause, Reason};

/// Timeout of the call that tells a coordinator from a node that is down.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// Options of `tidemark replay`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  tidemark replay access.log --site example.com
  tidemark replay access.log.2.gz access.log.1 --site example.com --keep-time
  tidemark replay clicks.json.gz --site 1.usa.gov --format bitly --speed 60")]
pub(crate) struct ReplayCommand {
    #[command(flatten)]
    logs: LogOptions,

    /// Speed relative to the original times, like 60; or max, without pauses
    #[arg(long, value_name = "FACTOR", value_parser = speed, default_value = "max")]
    speed: Speed,

    /// Keep the times of the logs, instead of shifting the last hit to now
    ///
    /// The node must accept events of that age: see --accept-late of tidemark node.
    #[arg(long)]
    keep_time: bool,
}

fn speed(text: &str) -> Result<Speed, String> {
    match text.parse::<f64>() {
        _ if text == "max" => Ok(Speed::Max),
        Ok(times) if times.is_finite() && times > 0.0 => Ok(Speed::Times(times)),
        _ => Err(format!("{text:?} is not a speed: give a number over 0, like 60, or max")),
    }
}

pub(crate) async fn run(command: &ReplayCommand) -> anyhow::Result<()> {
    let mut copies = Vec::new();
    let mut opened = |file: &PathBuf| {
        if !command.keep_time {
            // Finding the newest time needs a pass of its own.
            readable_twice(file, &mut copies)
        } else if file == Path::new("-") {
            Ok(PathBuf::from("/dev/stdin"))
        } else {
            Ok(file.clone())
        }
    };
    let files: Vec<PathBuf> = command.logs.files.iter().map(&mut opened).collect::<anyhow::Result<_>>()?;
    let shift_ms = if command.keep_time {
        0
    } else {
        shift_lines_to_end_now(&files, command.logs.parse_options()?, &SystemClock)?
    };
    let mut unreadable = Vec::new();
    for (at, (name, file)) in std::iter::zip(&command.logs.files, &files).enumerate() {
        let report = replay_file(command, file, shift_ms).await?;
        let text = if command.logs.json {
            format!("{}\n", report::json(name, &report))
        } else if at > 0 {
            format!("\n{}", report::text(name, &report))
        } else {
            report::text(name, &report)
        };
        output::print(&text)?;
        let hints = [hint(&report), proxy_hint(&report.tally), host_hint(&command.logs.site, &report.hosts)];
        for hint in hints.into_iter().flatten() {
            eprintln!("{hint}");
        }
        unreadable.extend(unreadable_file(name, &report.tally));
    }
    anyhow::ensure!(unreadable.is_empty(), "{}", unreadable.join("\n"));
    Ok(())
}

/// Returns a file that can be read from its beginning again. Standard input and other pipes are copied to the temporary folder.
fn readable_twice(file: &Path, copies: &mut Vec<NamedTempFile>) -> anyhow::Result<PathBuf> {
    let is_input = file == Path::new("-");
    let file = if is_input { Path::new("/dev/stdin") } else { file };
    let failed = || format!("cannot read {}", file.display());
    if !is_input && std::fs::metadata(file).with_context(failed)?.is_file() {
        return Ok(file.to_owned());
    }
    let mut copy = NamedTempFile::new().context("cannot create a temporary file")?;
    let mut input: Box<dyn Read> = if is_input {
        Box::new(std::io::stdin().lock())
    } else {
        Box::new(File::open(file).with_context(failed)?)
    };
    std::io::copy(&mut input, &mut copy).with_context(failed)?;
    let path = copy.path().to_owned();
    copies.push(copy);
    Ok(path)
}

async fn replay_file(command: &ReplayCommand, file: &Path, shift_ms: i64) -> anyhow::Result<ReplayReport> {
    let logs = &command.logs;
    // A replay is often a trial, which needs no persistent key.
    let salt =
        state::salt(logs).or_else(|_| random::producer_id().map(|key| salt_of_key(&key.to_string())))?;
    let options = ReplayOptions {
        dial: logs.node.connection.dial([&logs.node.address])?,
        path: file.to_owned(),
        site: command.logs.site.clone(),
        to: logs.node.address.clone(),
        format: logs.format,
        keep_query: logs.keep_query,
        client: logs.client.clone(),
        definition: logs.log_format.clone(),
        salt: Some(salt),
        shift_ms,
        speed: command.speed,
        producer: random::producer_id()?,
    };
    let bar = LogProgress::new(file, logs.json);
    let lines = ParseOptions { salt: options.salt, ..logs.parse_options()? };
    let replayed = replay_lines(&options, lines, &SystemClock, |progress| bar.show(progress)).await;
    bar.end();
    match replayed {
        Ok(report) => Ok(report),
        Err(error) => {
            Err(diagnose(error, &options).await.context(format!("cannot replay {}", file.display())))
        }
    }
}

/// Adds the remedy. To a producer, a coordinator is just another address at which no node answers.
async fn diagnose(error: anyhow::Error, options: &ReplayOptions) -> anyhow::Error {
    let to = &options.to;
    let is_unreachable = matches!(error.downcast_ref::<ClientError>(), Some(ClientError::Unreachable { .. }));
    if is_unreachable
        && tokio::time::timeout(PROBE_TIMEOUT, is_coordinator(to, &options.dial)).await == Ok(true)
    {
        return anyhow::anyhow!(
            "{to} is the port of a coordinator: give the address of a node with --node, like {DEFAULT_NODE}"
        );
    }
    name_remedy(error, to)
}

async fn is_coordinator(address: &str, dial: &Dialer) -> bool {
    let Ok(link) = open(address, dial).await else { return false };
    let reply = AdminClient::new(link).placement(v1::PlacementRequest {}).await;
    reply.is_err_and(|status| Cause::from_status(&status) == Cause::UnknownCall)
}

/// Returns a hint that names the setting for events that were rejected because of their age.
fn hint(report: &ReplayReport) -> Option<String> {
    let too_late = report.totals.rejected.get(&Reason::TooLate).copied().filter(|&events| events > 0)?;
    let oldest = EventTime::from_unix_ms(report.tally.oldest_ms?.saturating_add(report.shifted_ms));
    Some(old_hint(too_late, oldest, SystemClock.now()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_speed_is_a_number_over_0_or_max() {
        assert_eq!(speed("max"), Ok(Speed::Max));
        assert_eq!(speed("0.5"), Ok(Speed::Times(0.5)));
        for text in ["0", "-1", "fast", "inf", "NaN", ""] {
            assert!(speed(text).expect_err(text).contains("or max"));
        }
    }

    #[test]
    fn events_that_are_too_old_come_with_a_hint() {
        let mut report = report::sample();
        assert_eq!(hint(&report), None);
        report.totals.rejected.insert(Reason::TooLate, 1_200);
        (report.tally.oldest_ms, report.shifted_ms) = (Some(1_100_000_000_000), 0);
        let hint = hint(&report).unwrap();
        assert!(
            hint.starts_with(
                "hint: 1,200 events are older than the node accepts, the oldest is of 2004-11-09"
            )
        );
        let now = EventTime::from_unix_ms(1_797_000_000_000);
        assert!(old_hint(1, EventTime::from_unix_ms(1_100_000_000_000), now).contains("--keep-days 23years"));
    }
}
