//! `tidemark demo`: a cluster with traffic in one process.

mod cluster;
mod goal;
mod headline_test;
mod history;
mod intro;
mod live;
mod traffic;
mod website;

use crate::output;
use crate::process::listen::listen;
use crate::settings::history::history_in;
use crate::settings::{ConfigFileOption, DEFAULT_HTTP, DEFAULT_LISTEN, LogFormatOption, values};
use anyhow::Context as _;
use clap::Args;
use cluster::DemoCluster;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::day::DayStart;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{BucketStart, Clock as _, EventTime};
use tidemark_node::clock::SystemClock;
use tokio_util::sync::CancellationToken;
use traffic::{DemoSites, TrafficGenerator};

const DAY: Duration = Duration::from_secs(86_400);
const RATES: RangeInclusive<f64> = 0.01..=100_000.0;
/// Limit for events of the history, so that it takes seconds.
const MAX_HISTORY_EVENTS: f64 = 1_500_000.0;
/// Length of the past that is sent like current events.
const BACKFILL: Duration = Duration::from_secs(30 * 60);
const MAX_BACKFILL_EVENTS: f64 = 400_000.0;

/// Settings of the demo.
#[derive(Clone, Debug, Args)]
pub(crate) struct DemoSettings {
    #[command(flatten)]
    pub(crate) sources: ConfigFileOption,

    /// Log filter: error, warn, info, debug or trace, also per module
    ///
    /// The log goes to stderr. Levels below error disturb the table.
    #[arg(
        long,
        value_name = "FILTER",
        value_parser = values::log_filter,
        default_value = "error",
        help_heading = "Program"
    )]
    pub(crate) log: String,

    #[command(flatten)]
    pub(crate) form: LogFormatOption,

    /// Address of the coordinator for HTTP and gRPC, IP:PORT
    #[arg(long, value_name = "ADDRESS", value_parser = values::listen, default_value_t = DEFAULT_HTTP)]
    http: SocketAddr,

    /// Address of the first node for gRPC, IP:PORT; the others use free ports
    #[arg(long, value_name = "ADDRESS", value_parser = values::listen, default_value_t = DEFAULT_LISTEN)]
    listen: SocketAddr,

    /// Average number of page views per second, like 0.3 or 200
    ///
    /// There are more by day, and fewer at night. More views take more processor time and memory, and have a shorter history.
    #[arg(long, value_name = "COUNT", value_parser = rate, default_value_t = 0.3)]
    rate: f64,

    /// Days of history
    ///
    /// Fewer days start sooner. The dashboard needs four weeks to show what is usual for a week.
    #[arg(
        long,
        value_name = "COUNT",
        value_parser = clap::value_parser!(u32).range(0..=365),
        default_value_t = 28
    )]
    days: u32,

    /// Seed of pages, visitors and their behaviour: the same seed gives the same traffic
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    seed: u64,
}

fn rate(text: &str) -> Result<f64, String> {
    let rate = text.parse().ok().filter(|rate| RATES.contains(rate));
    rate.ok_or_else(|| format!("it must be a number from {} to {}", RATES.start(), RATES.end()))
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct DemoRange {
    /// Start of the history.
    from: BucketStart,
    /// End of the history. Later events are sent.
    until: BucketStart,
}

impl DemoRange {
    /// Returns the range for this number of days. A high rate has a shorter past, so that it does not take minutes to make.
    fn new(now: EventTime, days: u32, rate: f64) -> Self {
        let longest = |events: f64| Duration::from_secs_f64(events / rate);
        let past = (DAY * days).min(longest(MAX_HISTORY_EVENTS));
        let from = if days > 0 && past == DAY * days {
            DayStart::containing(now.minus(past)).time()
        } else {
            now.minus(past)
        };
        let until = BucketStart::containing(now.minus(BACKFILL.min(longest(MAX_BACKFILL_EVENTS))));
        Self { from: BucketStart::containing(from).min(until), until }
    }

    fn has_history(&self) -> bool {
        self.from < self.until
    }
}

pub(crate) async fn run(settings: &DemoSettings, shutdown: CancellationToken) -> anyhow::Result<()> {
    // The history takes some seconds. A port that is taken is an error before that.
    drop((listen(settings.listen, "--listen").await?, listen(settings.http, "--http").await?));
    let folder = tempfile::Builder::new().prefix("tidemark-demo-").tempdir();
    let folder = folder.context("cannot create a folder for the demo")?;
    let now = SystemClock.now();
    let defaults = Schema::default();
    // `doctor` warns of a dimension that events have and the schema lacks.
    let dimensions = [defaults.dimensions(), &["plan".to_owned()]].concat();
    let schema = Arc::new(Schema::new(dimensions, defaults.measures().to_vec())?);
    let range = DemoRange::new(now, settings.days, settings.rate);
    let mut sites = DemoSites::new(settings.seed, range.from.time(), now, settings.rate);
    if range.has_history() {
        let is_terminal = output::terminal_width().is_some();
        if is_terminal {
            output::print("Writing the history ...")?;
        }
        let store = history_in(folder.path());
        let written = history::write(&store, &schema, sites, (range.from, range.until));
        sites = match shutdown.run_until_cancelled(written).await {
            Some(written) => written.context("cannot write the history of the demo")?,
            None => return Ok(()),
        };
        if is_terminal {
            output::print("\r\x1b[K")?;
        }
    }
    let website = website::Website { seed: settings.seed, started: now };
    let cluster =
        DemoCluster::start(settings.listen, settings.http, folder.path(), &schema, website, &shutdown)
            .await?;
    let addresses = cluster.addresses();
    let has_goal = shutdown
        .run_until_cancelled(goal::register(addresses.coordinator))
        .await
        .is_none_or(|result| result.is_ok());
    output::print(&intro::text(&addresses, folder.path(), now.since(range.from.time()), &intro::program()))?;

    let traffic = TrafficGenerator::connect(&addresses, sites, range.until.time()).await?;
    let progress = traffic.progress();
    if !has_goal {
        tokio::spawn(goal::register_after_first_event(addresses.coordinator, traffic.progress()));
    }
    let traffic = tokio::spawn(traffic.run(shutdown.clone()));
    let display = live::show(&addresses, progress, &shutdown);
    tokio::select! {
        shown = display => shown?,
        ended = traffic => ended.context("the traffic ended")??,
    }
    if output::terminal_width().is_some() {
        // Overwrites the ^C that the terminal shows.
        output::print("\r\x1b[KStopping.\n")?;
    }
    shutdown.cancel();
    cluster.stopped().await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOON: EventTime = EventTime::from_unix_ms(1_710_244_800_000);

    #[test]
    fn the_history_has_whole_days_and_ends_before_the_last_half_hour() {
        let range = DemoRange::new(NOON, 28, 0.3);
        assert_eq!(range.from.time(), DayStart::containing(NOON.minus(28 * DAY)).time());
        assert_eq!(range.until.time(), NOON.minus(BACKFILL));
    }

    #[test]
    fn a_high_rate_has_a_shorter_past() {
        let past = |rate| NOON.since(DemoRange::new(NOON, 28, rate).from.time());
        assert!(past(200.0) < DAY, "{:?}", past(200.0));
        assert!(!DemoRange::new(NOON, 28, 100_000.0).has_history());
        assert!(past(100_000.0) <= Duration::from_secs(300), "{:?}", past(100_000.0));
        assert!(!DemoRange::new(NOON, 0, 5.0).has_history());
    }
}
