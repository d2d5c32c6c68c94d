//! Access logs: `tidemark import` and `tidemark replay`.

pub(crate) mod import;
mod options;
pub(crate) mod replay;
mod report;
pub(crate) mod state;

use console::truncate_str;
use indicatif::{HumanCount, ProgressBar, ProgressDrawTarget, ProgressState, ProgressStyle};
use std::fmt::Write;
use std::path::Path;
use std::time::Duration;
use tidemark_client::ClientError;
use tidemark_logs::log::LogHosts;
use tidemark_logs::replay::Progress;
use tidemark_logs::tally::{LineSample, Tally};
use tidemark_model::data::digits::thousands;
use tidemark_model::data::time::EventTime;

const TICK: Duration = Duration::from_millis(200);
/// Longer names of files are cut beside the progress bar.
const LONGEST_NAME: usize = 40;
const MOST_HOSTS: usize = 10;
const MS_PER_YEAR: i64 = 366 * 86_400_000;

/// Progress on stderr. Hidden if stderr is not a terminal, or a program reads the report.
struct LogProgress(ProgressBar);

impl LogProgress {
    fn new(file: &Path, is_hidden: bool) -> Self {
        let target = if is_hidden { ProgressDrawTarget::hidden() } else { ProgressDrawTarget::stderr() };
        let bar = ProgressBar::with_draw_target(None, target);
        let template = "{msg:.bold} [{wide_bar}] {percent:>3} %  {lines}  {eta} left";
        let style = ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar());
        bar.set_style(style.progress_chars("=> "));
        let name = file.file_name().unwrap_or(file.as_os_str());
        bar.set_message(truncate_str(&name.to_string_lossy(), LONGEST_NAME, "…").into_owned());
        bar.enable_steady_tick(TICK);
        Self(bar)
    }

    fn show(&self, progress: Progress) {
        self.0.set_length(progress.total_bytes);
        self.0.set_position(progress.bytes_read);
        let lines = progress.lines;
        let show = move |state: &ProgressState, text: &mut dyn Write| {
            let per_second = lines as f64 / state.elapsed().as_secs_f64().max(0.001);
            let _ = write!(text, "{} lines, {} a second", HumanCount(lines), HumanCount(per_second as u64));
        };
        self.0.set_style(self.0.style().with_key("lines", show));
    }

    fn end(&self) {
        self.0.finish_and_clear();
    }
}

/// Returns an error if most lines of a file cannot be used. It has the first of them, and what to do.
fn unreadable_file(file: &Path, tally: &Tally) -> Option<String> {
    let (fault, LineSample { numbers, text }) = tally.first_fault().filter(|_| tally.is_unreadable())?;
    let file = file.display();
    let number = numbers.first()?;
    let formats = "Supported formats: common and combined (Apache, nginx), JSON (nginx, Caddy, Traefik), W3C with #Fields (IIS, CloudFront), \
                   load balancers of AWS, and HAProxy.\nFor another format, copy its definition from the server's configuration: \
                   --log-format '$remote_addr [$time_local] ...'";
    Some(format!("most lines of {file} cannot be read. Line {number}: {fault}: {text}\n{formats}"))
}

/// Names the flags for a log with lines of several hosts.
fn host_hint(site: &str, hosts: &LogHosts) -> Option<String> {
    let list = |is_listed: &dyn Fn(bool) -> bool| {
        let listed = hosts.by_lines().into_iter().filter(|&(.., counts)| is_listed(counts)).take(MOST_HOSTS);
        listed.map(|(host, lines, _)| format!("{host} ({})", thousands(lines))).collect::<Vec<_>>().join(", ")
    };
    if hosts.counted_too_early() > 0 {
        return Some(format!(
            "hint: {} lines of other hosts count for {site}, because they came long before its first line. Name the hosts of this site, each with --host",
            thousands(hosts.counted_too_early())
        ));
    }
    if hosts.left_out() > 0 {
        return Some(format!(
            "hint: {} lines of other hosts do not count for {site}: {}. Import the log for their own sites too, like --site shop.example; \
             or name all hosts of this site, each with --host",
            thousands(hosts.left_out()),
            list(&|counts| !counts)
        ));
    }
    let all = hosts.are_mixed().then(|| list(&|_| true))?;
    Some(format!(
        "hint: no line is of the host {site}, so those of all hosts count: {all}. Name the hosts of this site, each with --host"
    ))
}

/// Names the flag for a log behind a proxy, if all its lines have one or two private addresses.
fn proxy_hint(tally: &Tally) -> Option<String> {
    let proxies: Vec<String> = tally.proxies().map(ToString::to_string).collect();
    let all = if proxies.is_empty() { return None } else { proxies.join(" and ") };
    Some(format!(
        "hint: all lines come from {all}. If that is a proxy, all its clients count as one visitor: log the header X-Forwarded-For, or name another one with their address, like --client x-real-ip"
    ))
}

/// Returns a hint about events that the node rejected because of their age.
fn old_hint(events: u64, oldest: EventTime, now: EventTime) -> String {
    let are = if events == 1 { "event is" } else { "events are" };
    format!(
        "hint: {} {are} older than the node accepts, the oldest is of {}: {}",
        thousands(events),
        &oldest.to_string()[..10],
        remedy_for_old(oldest, now),
    )
}

/// Names the settings with which a node accepts events as old as this.
fn remedy_for_old(oldest: EventTime, now: EventTime) -> String {
    let years = (now.as_unix_ms() - oldest.as_unix_ms()) / MS_PER_YEAR + 1;
    format!(
        "start a single node with --keep-days {years}years, nodes of a cluster with --accept-late {years}years as well"
    )
}

fn name_remedy(error: anyhow::Error, to: &str) -> anyhow::Error {
    match error.downcast_ref::<ClientError>() {
        Some(ClientError::Unreachable { message, .. }) => anyhow::anyhow!(
            "no node answers at {to} ({message}): start one with `tidemark demo` or `tidemark node`, \
             or give its address with --node"
        ),
        _ => error,
    }
}
