//! `tidemark check SITE`: shows a site's events as they arrive, and ends in a verdict.

mod markup;
mod page;
mod reports;
mod show;

use crate::connection::{ConnectionOptions, CoordinatorOption};
use crate::output;
use crate::process::shutdown;
use crate::settings::values;
use clap::Args;
use reports::Reports;
use reqwest::Url;
use reqwest::header::HeaderMap;
use show::EventLines;
use std::time::Duration;
use tidemark_coordinator::check::{Report, Verdict};
use tokio::time::{Instant, timeout_at};

/// Default time to wait for the first event.
const FIRST_EVENT_WAIT: Duration = Duration::from_secs(60);
/// Default time to watch once there is something to judge.
const WATCH: Duration = Duration::from_secs(10);

/// Options of `tidemark check`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Exits with 0 if the site is counted right, with 1 if there is a problem or no event of a reader, and with 2 if the input is wrong.
Ctrl-C ends with the verdict so far.

Examples:
  tidemark check example.com
  tidemark check example.com --page https://example.com/news/a-story
  tidemark check example.com --since 0s --for 5min
  tidemark check example.com --for 0s --json")]
pub(crate) struct CheckOptions {
    /// Site to check
    #[arg(value_name = "SITE", value_parser = values::site)]
    site: String,

    /// Also fetch this page, look at its tracker, and ask if its edge would accept the events
    #[arg(long, value_name = "ADDRESS", value_parser = web_address)]
    page: Option<Url>,

    /// Edge to ask, if the HTML of --page does not name it, like `https://stats.example.com/r/`
    #[arg(long, value_name = "ADDRESS", value_parser = web_address, requires = "page")]
    edge: Option<Url>,

    /// Judge only the events of this page
    #[arg(long, value_name = "URL")]
    url: Option<String>,

    /// Age of the oldest event to judge, up to 24h; 0s for only those that arrive
    #[arg(long, value_name = "LENGTH", value_parser = values::offset, default_value = "10m")]
    since: String,

    /// Time to watch [default: up to a minute for the first event, and then 10s]
    #[arg(long = "for", value_name = "DURATION", value_parser = watch_time)]
    watch_for: Option<Duration>,

    #[command(flatten)]
    coordinator: CoordinatorOption,

    #[command(flatten)]
    connection: ConnectionOptions,

    /// Print only the last report, as JSON like GET /v1/check
    #[arg(long)]
    json: bool,
}

fn web_address(text: &str) -> Result<Url, String> {
    let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    url.ok_or_else(|| format!("{text:?} is not a whole address: write it like https://example.com/news"))
}

fn watch_time(text: &str) -> Result<Duration, String> {
    let time = values::duration(text)?;
    if time > Duration::from_secs(24 * 3600) {
        return Err(format!("{text:?} is over a day: give at most 24h"));
    }
    Ok(time)
}

pub(crate) async fn run(options: &CheckOptions) -> anyhow::Result<()> {
    let mut reports = Reports::open(options).await?;
    let first = reports.next().await?;
    let mut page_findings = Vec::new();
    if let Some(address) = &options.page {
        let inspection = page::inspect(address, options.edge.as_ref(), &first.site).await;
        page_findings = page::findings(&inspection, &first.site);
        if !options.json && page_findings.is_empty() {
            output::print(&show::line(&format!(
                "{address} has the tracker, and its edge accepts its events."
            )))?;
        }
    }
    let is_hopeless = page_findings.iter().any(page::stops_events);
    let mut report = watch(options, reports, first, is_hopeless).await?;
    report.add_findings(page_findings);
    if options.json {
        output::print_json(&format!("{}\n", serde_json::to_string(&report)?))?;
    } else {
        output::print(&show::conclusion(&report, options.page.is_some(), output::terminal_width()))?;
    }
    match report.verdict {
        Verdict::Ok => Ok(()),
        Verdict::Problems => anyhow::bail!("the check found problems"),
        Verdict::Incomplete => anyhow::bail!("the check is incomplete"),
        Verdict::Waiting => anyhow::bail!("no events to judge"),
    }
}

/// Prints events as they arrive, and returns the last report. By default it does not wait for events of a page that cannot send any.
async fn watch(
    options: &CheckOptions,
    mut reports: Reports,
    mut report: Report,
    is_hopeless: bool,
) -> anyhow::Result<Report> {
    let interrupted = shutdown::on_signal()?;
    let default_wait = if is_hopeless { Duration::ZERO } else { FIRST_EVENT_WAIT };
    let wait = options.watch_for.unwrap_or(default_wait);
    let mut deadline = Instant::now() + wait;
    let mut lines = EventLines::default();
    if !options.json && !wait.is_zero() {
        output::note(&format!("Watching {}. Open one of its pages in a browser; Ctrl-C ends.", report.site));
    }
    loop {
        if !options.json && !output::print_more(&lines.new_in(&report))? {
            return Ok(report);
        }
        if options.watch_for.is_none() && report.verdict != Verdict::Waiting {
            deadline = deadline.min(Instant::now() + WATCH);
        }
        if Instant::now() >= deadline {
            return Ok(report);
        }
        match interrupted.run_until_cancelled(timeout_at(deadline, reports.next())).await {
            Some(Ok(next)) => report = next?,
            None | Some(Err(_)) => return Ok(report),
        }
    }
}

/// Creates a client that sends these headers, and trusts only the CA certificates in `ca` (PEM), if it is set. It follows no redirect.
fn client_for(
    address: &str,
    headers: HeaderMap,
    ca: Option<&[u8]>,
    timeout: Duration,
) -> anyhow::Result<reqwest::Client> {
    let client =
        tidemark_destinations::client_with(headers, ca).map_err(anyhow::Error::msg)?.timeout(timeout);
    let client = if crate::connection::is_local(address) { client.no_proxy() } else { client };
    Ok(client.build()?)
}
