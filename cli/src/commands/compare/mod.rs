//! `tidemark compare`: the numbers of another product or cluster beside Tidemark's.
//!
//! The exit code is 1 if the unexplained difference exceeds `--fail-over`.

pub(crate) mod api;
mod cluster;
mod clusters;
mod import;
mod show;

use crate::commands::history::receipt;
use crate::connection::{ConnectionOptions, CoordinatorOption};
use crate::failure::UsageError;
use crate::output;
use crate::settings::values;
use anyhow::Context as _;
use api::ApiOptions;
use clap::Args;
use cluster::Cluster;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan as _};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use tidemark_compare::clusters::ComparedCluster as _;
use tidemark_compare::export::{Choice, Date, MAX_EXPORT_BYTES};
use tidemark_compare::numbers::Numbers;
use tidemark_compare::{Comparison, CountedElsewhere, Export, ExportError, NumbersError, Request, report};
use tidemark_model::data::time::Clock as _;
use tidemark_node::clock::SystemClock;

/// Pages in JSON.
const JSON_PAGES: usize = 1_000;
/// Days that are requested from an API by default.
const API_DAYS: i32 = 30;

/// Options of `tidemark compare`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  tidemark compare --site example.com pages.csv
  tidemark compare --site example.com --from 2026-12-01 --to 2027-01-01 report.csv --csv > differences.csv
  tidemark compare --site example.com --from-api plausible=https://plausible.io
  tidemark compare --site example.com --import pages.csv --dry-run
  tidemark compare --site example.com --with http://127.0.0.1:8101 --since 2h")]
pub(crate) struct CompareOptions {
    /// Export of the other product; - for standard input
    ///
    /// File of Plausible, Matomo, Umami or Google Analytics, or CSV with the columns date,page,views,visitors.
    #[arg(value_name = "FILE", required_unless_present_any = ["from_api", "with"], conflicts_with = "from_api")]
    file: Option<PathBuf>,

    /// Site to compare
    #[arg(long, value_name = "SITE")]
    site: String,

    /// Coordinator of another cluster to compare with, instead of an export
    ///
    /// Rows and single events of both clusters are compared. Up to two days have steps of five minutes, and longer ranges have steps of a
    /// day. The step that is still running is left out.
    #[arg(long, value_name = "URL", value_parser = values::server, conflicts_with_all = ["file", "from_api"])]
    with: Option<String>,

    /// File with a token for the other cluster, which never gets the token of this one
    #[arg(long, value_name = "FILE", requires = "with")]
    with_token_file: Option<PathBuf>,

    #[command(flatten)]
    api: ApiOptions,

    /// First day, like 2026-12-01; for --with also a time, like -2h [default: the start of the export]
    #[arg(long, value_name = "DAY", allow_hyphen_values = true)]
    from: Option<String>,

    /// End of the range (exclusive), in the same formats [default: the end of the export]
    #[arg(long, value_name = "DAY", allow_hyphen_values = true)]
    to: Option<String>,

    /// Time range until now, for --with: a length like 2h or 7d [default: 1d]
    #[arg(long, value_name = "LENGTH", value_parser = values::since, requires = "with", conflicts_with_all = ["from", "to"])]
    since: Option<String>,

    /// Time zone of the export's days, like America/New_York [default: the one that fits]
    #[arg(long, value_name = "ZONE", value_parser = values::timezone)]
    timezone: Option<String>,

    /// Node that knows the number of duplicates; without it, they are not counted
    #[arg(long, value_name = "URL", value_parser = values::server)]
    node: Option<String>,

    /// Requests of the range that asked edges not to be tracked
    ///
    /// This is the increase of tidemark_edge_requests_refused_total{reason="do_not_track"}.
    #[arg(long, value_name = "COUNT")]
    do_not_track: Option<u64>,

    /// Exit with 1 if more than this part of the views is unexplained, like 5%
    ///
    /// For --with: if more than this part of the rows or events differs. Missing data is a failure, too.
    #[arg(long, value_name = "PERCENT", value_parser = percent)]
    fail_over: Option<f64>,

    /// Pages and days in the tables
    #[arg(long, value_name = "COUNT", default_value_t = 10)]
    top: usize,

    /// Store the export's days from before the site's first view, as numbers apart from its own
    ///
    /// They are the measures imported_views and imported_visitors. They replace what earlier imports have for these days.
    #[arg(long, conflicts_with_all = ["with", "json", "csv", "fail_over", "node", "do_not_track"])]
    import: bool,

    /// Show what --import would store, and store nothing
    #[arg(long, requires = "import")]
    dry_run: bool,

    /// Table or segment of the file, if it has several [default: that of all users]
    #[arg(long, value_name = "NAME", requires = "file")]
    table: Option<String>,

    /// Column of the file for date, page, views or visitors, like views=Vues [default: by its content]
    #[arg(long, value_name = "ROLE=NAME", requires = "file")]
    column: Vec<String>,

    #[command(flatten)]
    coordinator: CoordinatorOption,

    #[command(flatten)]
    connection: ConnectionOptions,

    /// Print JSON
    #[arg(long)]
    json: bool,

    /// Print all pages and days as CSV
    #[arg(long, conflicts_with = "json")]
    csv: bool,
}

fn day(flag: &str, text: &str) -> Result<Date, UsageError> {
    text.parse()
        .map_err(|_| UsageError::new(format!("{flag}: {text:?} is not a day: write it like 2026-12-21")))
}

fn percent(text: &str) -> Result<f64, String> {
    let number = text.trim_end_matches('%').trim().parse().ok();
    let valid = number.filter(|percent| (0.0..=100.0).contains(percent));
    valid.ok_or_else(|| format!("{text:?} is not a percentage: give a number from 0 to 100, like 5%"))
}

pub(crate) async fn run(options: &CompareOptions) -> anyhow::Result<()> {
    if let Some(other) = &options.with {
        return clusters::run(options, other).await;
    }
    let mut request = options.request()?;
    let bytes = options.file.as_deref().map(read_file).transpose()?;
    let dial = options.connection.dial([&options.coordinator.at])?;
    let cluster = Cluster::connect(&options.coordinator.at, dial).await?;
    let export = match (&options.api.from_api, options.file.as_deref().zip(bytes)) {
        (Some(address), _) => options.api.read(address, &options.site, last_days(&request)?).await?,
        (None, Some((file, bytes))) => {
            let choice = options.choice(&cluster).await?;
            Export::read(&bytes, &choice).map_err(|error| unreadable(file, &error))?
        }
        (None, None) => return Err(UsageError::new("give a FILE, --from-api or --with").into()),
    };
    if options.import {
        return import::run(options, export).await;
    }
    let schema = cluster.describe().await?;
    let has = |name: &str| schema.measures.iter().any(|measure| measure.name == name);
    request.lacks_bots = !has("requests") || !schema.dimensions.iter().any(|name| name == "device");
    request.lacks_visitors = !has("visitors");
    let numbers = Numbers::read(&cluster, &request, &export).await.map_err(|error| match error {
        NumbersError::Failed(error) => error,
        error => UsageError::new(error.to_string()).into(),
    })?;
    let numbers = Numbers { elsewhere: options.counted_elsewhere(&numbers).await?, ..numbers };
    let comparison = Comparison::of(&export, &numbers);
    if options.json {
        let json = report::to_json(&comparison, &export, &numbers, JSON_PAGES);
        output::print_json(&format!("{json}\n"))?;
    } else if options.csv {
        output::print_csv(&report::to_csv(&comparison))?;
    } else {
        output::print(&show::tables(&comparison, &export, &numbers, options.top, output::terminal_width()))?;
    }
    for note in &show::notes(&comparison, &export, &numbers) {
        output::note(note);
    }
    if options.fail_over.is_some() && !numbers.complete {
        anyhow::bail!("the comparison is incomplete");
    }
    check_limit(&comparison, options.fail_over)
}

/// Returns the days to request from an API, by default those of the last month that have ended.
fn last_days(request: &Request) -> anyhow::Result<(Date, Date)> {
    let now = Timestamp::from_millisecond(SystemClock.now().as_unix_ms())?;
    let to = request.to.map_or_else(|| TimeZone::UTC.to_datetime(now).date().yesterday(), Ok)?;
    let from = request.from.map_or_else(|| to.checked_sub((API_DAYS - 1).days()), Ok)?;
    Ok((from, to))
}

fn read_file(file: &Path) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    // One byte more than the limit shows that a file is too large.
    let limit = MAX_EXPORT_BYTES as u64 + 1;
    let outcome = if file.as_os_str() == "-" {
        std::io::stdin().lock().take(limit).read_to_end(&mut bytes)
    } else {
        std::fs::File::open(file).and_then(|file| file.take(limit).read_to_end(&mut bytes))
    };
    outcome.with_context(|| format!("cannot read {}", file.display()))?;
    Ok(bytes)
}

fn unreadable(file: &Path, error: &ExportError) -> UsageError {
    let is_ambiguous = matches!(error, ExportError::Ambiguous { .. });
    let flags = if is_ambiguous { " (with --table NAME, or like --column views=NAME)" } else { "" };
    UsageError::new(format!("{}: {error}{flags}", file.display()))
}

fn check_limit(comparison: &Comparison, limit: Option<f64>) -> anyhow::Result<()> {
    // Not rounded, so that a limit of 0% permits no difference.
    let unexplained = match comparison.views.theirs {
        0 => 100.0,
        theirs => comparison.unexplained.unsigned_abs() as f64 / theirs as f64 * 100.0,
    };
    match limit {
        Some(limit) if unexplained > limit => {
            anyhow::bail!(
                "{unexplained:.3}% of the views are unexplained, which is over --fail-over {limit}%"
            )
        }
        _ => Ok(()),
    }
}

impl CompareOptions {
    fn request(&self) -> Result<Request, UsageError> {
        let from = self.from.as_ref().map(|from| day("--from", from)).transpose()?;
        let to = self.to.as_ref().map(|to| day("--to", to)).transpose()?;
        let to = to.map(|to| to.yesterday().unwrap_or(to));
        if from.zip(to).is_some_and(|(from, to)| from > to) {
            return Err(UsageError::new("the range is empty: --from must be before --to"));
        }
        Ok(Request {
            site: self.site.clone(),
            from,
            to,
            timezone: self.timezone.clone(),
            ..Request::default()
        })
    }

    async fn choice(&self, cluster: &Cluster) -> anyhow::Result<Choice> {
        let timezone = match &self.timezone {
            Some(name) => name.clone(),
            None => cluster.timezone(&self.site).await?,
        };
        let mut choice = Choice {
            table: self.table.clone(),
            timezone: TimeZone::get(&timezone).ok(),
            ..Choice::default()
        };
        for column in &self.column {
            match column.split_once('=').map(|(role, name)| (role, Some(name.to_owned()))) {
                Some(("date", name)) => choice.date = name,
                Some(("page", name)) => choice.page = name,
                Some(("views", name)) => choice.views = name,
                Some(("visitors", name)) => choice.visitors = name,
                _ => {
                    let message = format!(
                        "--column: {column:?} has no role: begin it with date=, page=, views= or visitors="
                    );
                    return Err(UsageError::new(message).into());
                }
            }
        }
        Ok(choice)
    }

    async fn counted_elsewhere(&self, numbers: &Numbers) -> anyhow::Result<CountedElsewhere> {
        let duplicates = match (&self.node, numbers.buckets()) {
            (Some(node), Some(range)) => {
                Some(receipt::duplicates(&self.site, range, node, &self.connection).await?)
            }
            _ => None,
        };
        Ok(CountedElsewhere { duplicates, do_not_track: self.do_not_track })
    }
}
