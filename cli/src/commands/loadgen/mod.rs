//! `tidemark loadgen`: open-loop load, measured and verified.

mod live;
mod traffic;

use crate::connection::{ConnectionOptions, CoordinatorOption, NodesOption};
use crate::failure::UsageError;
use crate::output;
use crate::process::random;
use crate::process::shutdown;
use crate::settings::values;
use anyhow::Context as _;
use clap::{Args, ValueEnum};
use serde_json::json;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tidemark_client::BatchConfig;
use tidemark_loadgen::load::report;
use tidemark_loadgen::load::run::{RunError, RunOptions, RunReport, WireFormat, run as run_load};
use tidemark_loadgen::load::schedule::{Schedule, Shape};
use tidemark_loadgen::load::search::{RateSearch, holds};
use tidemark_node::clock::SystemClock;
use tokio_util::sync::CancellationToken;
use traffic::TrafficOptions;

/// Highest rate that is accepted and tried.
const MAX_RATE: f64 = 1e8;

/// Options of `tidemark loadgen`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  tidemark loadgen --rate 20000 --for 1min --verify
  tidemark loadgen --ramp 1000..100000 --for 2min --queries 20 --subscribers 50 --html run.html
  tidemark loadgen --find-max 25ms --rate 10000 --for 10s
  tidemark loadgen --rate 50000 --for 90s --viral 0.5 --verify

Events are due by the clock, whether or not earlier ones are acknowledged, and latencies count from the due time. Exits with 1 if an \
event that was due is not acknowledged, or with --verify if a count of the cluster is wrong.")]
pub(crate) struct LoadgenOptions {
    #[command(flatten)]
    nodes: NodesOption,

    #[command(flatten)]
    coordinator: CoordinatorOption,

    #[command(flatten)]
    connection: ConnectionOptions,

    /// Events per second
    #[arg(long, value_name = "RATE", value_parser = rate, default_value = "1000")]
    rate: f64,

    /// Duration of the load; with --find-max, of each trial
    #[arg(long = "for", value_name = "DURATION", value_parser = run_time, default_value = "30s")]
    duration: Duration,

    /// Ramp from one rate to another, like 1000..50000
    #[arg(long, value_name = "RATES", value_parser = ramp, conflicts_with_all = ["steps", "spike", "find_max"])]
    ramp: Option<(f64, f64)>,

    /// Rates for equal parts of the duration, separated by commas
    #[arg(long, value_name = "RATES", value_parser = rate, value_delimiter = ',', conflicts_with_all = ["spike", "find_max"])]
    steps: Vec<f64>,

    /// Rate from 40% to 60% of the duration; --rate otherwise
    #[arg(long, value_name = "RATE", value_parser = rate, conflicts_with = "find_max")]
    spike: Option<f64>,

    /// Find the highest rate that keeps the p99 of acknowledgements within this time
    ///
    /// The search begins with --rate.
    #[arg(long, value_name = "DURATION", value_parser = values::timeout)]
    find_max: Option<Duration>,

    /// Connections for events
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=256), default_value_t = 2)]
    producers: u32,

    /// Form of events on the wire: blocks, or rows that a node turns into blocks
    #[arg(long, value_enum, value_name = "FORM", default_value = "blocks")]
    form: WireFormatName,

    /// Longest time that an event waits in a batch, 1ms to 1s
    ///
    /// The default is that of the Rust client. A longer time makes larger blocks, which cost the cluster less. Latencies include it.
    #[arg(long, value_name = "DURATION", value_parser = values::duration, default_value = default_linger())]
    linger: Duration,

    /// Queries per second, of the kinds that a dashboard sends
    #[arg(long, value_name = "RATE", value_parser = rate_or_none, default_value = "0")]
    queries: f64,

    /// Subscribers, with fifty different queries
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(0..=10_000), default_value_t = 0)]
    subscribers: u32,

    /// Seed of the events: the same seed gives the same events
    #[arg(long, value_name = "N", default_value_t = 42)]
    seed: u64,

    /// Name of the run, part of each site's name [default: random, for each rate of --find-max]
    ///
    /// A new name keeps the counts of earlier runs apart.
    #[arg(long, value_name = "NAME", value_parser = run_name)]
    run: Option<String>,

    /// Query the cluster afterwards, and compare every count with what was sent
    ///
    /// Takes about 40 bytes of memory per event.
    #[arg(long, conflicts_with = "find_max")]
    verify: bool,

    /// Time limit for retries of a block, and for the last acknowledgements and answers
    #[arg(long, value_name = "DURATION", value_parser = values::timeout, default_value = "60s")]
    retry_for: Duration,

    /// Write an HTML page with plots of latency over time and by percentile
    #[arg(long, value_name = "FILE", conflicts_with = "find_max")]
    html: Option<PathBuf>,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    traffic: TrafficOptions,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum WireFormatName {
    Blocks,
    Rows,
}

fn default_linger() -> String {
    humantime::format_duration(BatchConfig::default().age).to_string()
}

fn rate(text: &str) -> Result<f64, String> {
    let rate: Option<f64> = text.replace('_', "").parse().ok();
    let possible = rate.filter(|rate| (0.01..=MAX_RATE).contains(rate));
    possible.ok_or_else(|| format!("{text:?} is not a rate: give 0.01 to 100000000 per second"))
}

fn rate_or_none(text: &str) -> Result<f64, String> {
    if text == "0" { Ok(0.0) } else { rate(text) }
}

fn ramp(text: &str) -> Result<(f64, f64), String> {
    let (from, to) = text
        .split_once("..")
        .ok_or_else(|| format!("{text:?} is not a ramp: give FROM..TO, like 1000..50000"))?;
    Ok((rate(from)?, rate(to)?))
}

fn run_time(text: &str) -> Result<Duration, String> {
    let time = values::duration(text)?;
    if time.is_zero() || time > Duration::from_hours(48) {
        return Err(format!("{text:?} is not the duration of a run: give more than 0s and at most 48h"));
    }
    Ok(time)
}

fn run_name(text: &str) -> Result<String, String> {
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    let possible = (1..=40).contains(&text.len()) && text.bytes().all(is_plain);
    possible
        .then(|| text.to_owned())
        .ok_or_else(|| format!("{text:?} is not a valid name: give up to 40 of a-z, 0-9 and -"))
}

pub(crate) async fn run(options: &LoadgenOptions) -> anyhow::Result<()> {
    let stop = shutdown::on_signal()?;
    match options.find_max {
        Some(p99) => find_max(options, p99, stop).await,
        None => {
            let report = run_once(options, options.shape(), options.run.clone(), stop).await?;
            if let Some(path) = &options.html {
                let write = std::fs::write(path, report::html(&report));
                write.with_context(|| format!("cannot write {}", path.display()))?;
            }
            if options.json {
                output::print(&format!("{}\n", report::json(&report)))?
            } else {
                output::print(&report::text(&report))?
            }
            verdict(&report)
        }
    }
}

fn verdict(report: &RunReport) -> anyhow::Result<()> {
    let total = report.total();
    match &report.verdict {
        Some(verdict) if !verdict.is_equal() => {
            anyhow::bail!("{} of {} numbers differ from what was sent", verdict.differing, verdict.compared)
        }
        _ if !report.is_good() => {
            let left = total.due.saturating_sub(total.accepted + total.rejected);
            anyhow::bail!("{left} of {} due events are not acknowledged", total.due)
        }
        _ => Ok(()),
    }
}

async fn run_once(
    options: &LoadgenOptions,
    shape: Shape,
    run: Option<String>,
    stop: CancellationToken,
) -> anyhow::Result<RunReport> {
    let run = match run {
        Some(run) => run,
        None => random_name()?,
    };
    let load = RunOptions {
        dial: options.connection.dial(options.nodes.addresses.iter().chain([&options.coordinator.at]))?,
        nodes: options.nodes.addresses.clone(),
        coordinator: Some(options.coordinator.at.clone()),
        profile: options.traffic.profile(),
        schedule: Schedule { shape, duration: options.duration },
        seed: options.seed,
        run,
        producers: (0..options.producers).map(|_| random::producer_id()).collect::<anyhow::Result<_>>()?,
        form: match options.form {
            WireFormatName::Blocks => WireFormat::Blocks,
            WireFormatName::Rows => WireFormat::Rows,
        },
        linger: options.linger,
        queries_per_second: options.queries,
        subscribers: options.subscribers,
        keeps_sent: options.verify,
        retry_for: options.retry_for,
    };
    let over = CancellationToken::new();
    let schedule = load.schedule.clone();
    let mut view = None;
    let on_start = |monitor| view = live::show(monitor, schedule, over.clone());
    let report = run_load(load, Arc::new(SystemClock), stop, on_start).await;
    over.cancel();
    if let Some(view) = view {
        // The report has everything that the view shows.
        _ = view.await;
    }
    report.map_err(|error| match error {
        RunError::Profile(error) => UsageError::new(format!("--{error}")).into(),
        error => error.into(),
    })
}

fn random_name() -> anyhow::Result<String> {
    Ok(format!("r{:08x}", u32::from_be_bytes(random::bytes()?)))
}

async fn find_max(options: &LoadgenOptions, p99: Duration, stop: CancellationToken) -> anyhow::Result<()> {
    let mut search = RateSearch::new(options.rate, MAX_RATE);
    let mut trials = Vec::new();
    while let Some(rate) = search.next_rate().filter(|_| !stop.is_cancelled()) {
        // With a given name all trials share their sites, and later trials add to existing data.
        let report = run_once(options, Shape::Constant { rate }, options.run.clone(), stop.clone()).await?;
        if stop.is_cancelled() {
            break;
        }
        let holds = holds(&report, p99);
        search.note(rate, holds);
        let latency = report.total().acknowledged.quantile(0.99).unwrap_or_default();
        let result = if holds { "holds" } else { "does not hold" };
        output::note(&format!(
            "{rate:>12.0} events/s  p99 {:>9.2} ms  {result}",
            latency.as_secs_f64() * 1e3
        ));
        trials.push(json!({ "ratePerS": rate, "holds": holds, "report": report::json(&report) }));
    }
    if options.json {
        output::print(&format!("{}\n", json!({ "heldPerS": search.held(), "trials": trials })))?;
    }
    match search.held() {
        Some(held) => {
            if !options.json {
                output::print(&format!(
                    "p99 stays within {} at up to {held:.0} events/s\n",
                    humantime::format_duration(p99)
                ))?;
            }
            Ok(())
        }
        None => anyhow::bail!("no tried rate keeps the p99 within {}", humantime::format_duration(p99)),
    }
}

impl LoadgenOptions {
    fn shape(&self) -> Shape {
        match (self.ramp, self.spike) {
            (Some((from, to)), _) => Shape::Ramp { from, to },
            (None, Some(peak)) => Shape::Spike { rate: self.rate, peak },
            (None, None) if !self.steps.is_empty() => Shape::Steps { rates: self.steps.clone() },
            (None, None) => Shape::Constant { rate: self.rate },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command_line::CommandLine;
    use clap::Parser as _;

    #[test]
    fn malformed_rates_ramps_and_names_are_errors_that_show_valid_ones() {
        assert_eq!((rate("20_000"), rate_or_none("0")), (Ok(20_000.0), Ok(0.0)));
        assert_eq!(ramp("100..2000"), Ok((100.0, 2_000.0)));
        for bad in ["", "0", "-1", "inf", "nan", "many"] {
            assert!(rate(bad).unwrap_err().contains("per second"), "{bad}");
        }
        assert!(ramp("100").unwrap_err().contains("FROM..TO"));
        assert_eq!(run_name("r-1"), Ok("r-1".to_owned()));
        assert!(run_name("R.1").is_err());
    }

    #[test]
    fn a_run_takes_up_to_two_days() {
        let is_accepted = |time| CommandLine::try_parse_from(["tidemark", "loadgen", "--for", time]).is_ok();
        assert_eq!(["0s", "90min", "48h", "49h"].map(is_accepted), [false, true, true, false]);
    }
}
