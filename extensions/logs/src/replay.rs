//! Replays an access log into a running cluster.

use crate::log::{LineParser, LogFormat, LogHosts, ParseOptions};
use crate::log_sender::{BATCH_EVENTS, LogSender};
use crate::reader::{LogReader, newest_time, shift};
use crate::tally::Tally;
use crate::visits::LogVisits;
use anyhow::Context as _;
use bytes::Bytes;
use hdrhistogram::Histogram;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tidemark_client::ProducerConfig;
use tidemark_client::{Dialer, Totals};
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::time::Clock;
use tidemark_model::data::web::visitor::Salt;
use tidemark_proto::v1;
use tidemark_server::net::link::Connect;
use tokio::time::Instant;

/// Longest time between two batches, if a speed is set.
const FLUSH_EVERY: Duration = Duration::from_millis(50);

/// Source, target and speed of a replay.
#[derive(Clone, Debug)]
pub struct ReplayOptions {
    /// Path of the log, plain or compressed.
    pub path: PathBuf,
    /// Site that the events count for.
    pub site: String,
    /// Address of a node, `http://host:port`.
    pub to: String,
    /// Connection settings.
    pub dial: Dialer,
    /// Format of the lines.
    pub format: LogFormat,
    /// Keeps the query in URLs.
    pub keep_query: bool,
    /// Header with the client's address; see [`ParseOptions::client`].
    pub client: Option<String>,
    /// Format as the server's configuration defines it; see [`ParseOptions::definition`].
    pub definition: Option<String>,
    /// Secret key for hashing visitors; see [`ParseOptions::salt`].
    pub salt: Option<Salt>,
    /// Offset added to event times, in milliseconds: 0, or the result of [`shift_lines_to_end_now`].
    pub shift_ms: i64,
    /// Speed of the replay.
    pub speed: Speed,
    /// Random id of the producer.
    pub producer: ProducerId,
}

/// Speed of a replay.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Speed {
    /// As fast as the cluster accepts events.
    Max,
    /// This multiple of the original speed.
    Times(f64),
}

/// Progress of a replay or an import.
#[derive(Clone, Copy, Debug, Default)]
pub struct Progress {
    /// Bytes of the file that were read.
    pub bytes_read: u64,
    /// Size of the file in bytes.
    pub total_bytes: u64,
    /// Lines that were read.
    pub lines: u64,
}

/// Result of a replay.
#[derive(Clone, Debug)]
pub struct ReplayReport {
    /// Counts of the log's lines.
    pub tally: Tally,
    /// Lines by the format that parsed them.
    pub formats: BTreeMap<&'static str, u64>,
    /// Lines by virtual host.
    pub hosts: LogHosts,
    /// Outcome of the events.
    pub totals: Totals,
    /// Offset added to event times, in milliseconds.
    pub shifted_ms: i64,
    /// Duration of the replay.
    pub took: Duration,
    /// Latency from sending a block to its acknowledgement, in microseconds.
    pub latency_us: Histogram<u64>,
}

/// Returns the offset, in milliseconds, that moves the newest event of these logs to the present. It is a multiple of the bucket length, so
/// events of one bucket stay in one bucket.
///
/// # Errors
/// If a log cannot be read, or the definition of its format is invalid.
pub fn shift_lines_to_end_now(
    paths: &[PathBuf],
    options: ParseOptions,
    clock: &dyn Clock,
) -> anyhow::Result<i64> {
    let mut parser = LineParser::new(options)?;
    let mut newest = None;
    for path in paths {
        let of_log = newest_time(path, |line| Some(parser.parse(line).ok()??.time_ms))
            .with_context(|| format!("cannot read {}", path.display()))?;
        newest = newest.max(of_log);
    }
    Ok(newest.map_or(0, |newest| shift(newest, clock.now().as_unix_ms())))
}

/// Replays a log, and returns when everything is acknowledged.
///
/// # Errors
/// If the file cannot be read, or events could not be delivered. Unusable lines are not errors.
pub async fn replay(
    options: &ReplayOptions,
    clock: &dyn Clock,
    on_progress: impl FnMut(Progress),
) -> anyhow::Result<ReplayReport> {
    let lines = ParseOptions {
        keep_query: options.keep_query,
        client: options.client.clone(),
        definition: options.definition.clone(),
        salt: options.salt,
        ..ParseOptions::new(options.format, options.site.clone())
    };
    replay_lines(options, lines, clock, on_progress).await
}

/// Same as [`replay`], for lines that are parsed with these options instead of those in `options`.
///
/// # Errors
/// As [`replay`].
pub async fn replay_lines(
    options: &ReplayOptions,
    lines: ParseOptions,
    clock: &dyn Clock,
    mut on_progress: impl FnMut(Progress),
) -> anyhow::Result<ReplayReport> {
    let started = Instant::now();
    let path = options.path.display();
    let mut reader = LogReader::open(&options.path).with_context(|| format!("cannot open {path}"))?;
    let mut batches = BatchSender::connect(options).await?;
    let mut tally = Tally::default();
    let mut pacer = ReplayPacer::new(options.speed, started);
    let mut hosts = LogHosts::new(&lines);
    let mut parser = LineParser::new(lines.clone())?;
    while let Some(line) = reader.next_line().with_context(|| format!("cannot read {path}"))? {
        let parsed = line.and_then(|line| parser.parse(line));
        if let Ok(Some(event)) = &parsed
            && !hosts.admits(&event.host, |hosts| has_own_host(&options.path, &lines, hosts))
        {
            tally.add_other_host();
            continue;
        }
        tally.add(tally.lines + 1, line.unwrap_or_default(), &parsed);
        if let Ok(Some(event)) = parsed {
            if let Some(due) = pacer.due(event.time_ms) {
                batches.wait_until(due, clock).await?;
            }
            let mut event = event.to_event(&batches.site);
            event.time_ms = event.time_ms.saturating_add(options.shift_ms);
            batches.push(event, clock).await?;
        }
        if tally.lines.is_multiple_of(1024) {
            let bytes_read = reader.bytes_read();
            let total_bytes = reader.total_bytes();
            on_progress(Progress { bytes_read, total_bytes, lines: tally.lines });
        }
    }
    batches.flush(clock).await?;
    batches.sender.flush(clock.now()).await?;
    let total_bytes = reader.total_bytes();
    on_progress(Progress { bytes_read: total_bytes, total_bytes, lines: tally.lines });
    Ok(ReplayReport {
        tally,
        formats: parser.formats().clone(),
        hosts,
        totals: batches.sender.events().totals().clone(),
        shifted_ms: options.shift_ms,
        took: started.elapsed(),
        latency_us: batches.sender.events().latency_us().clone(),
    })
}

/// Returns true if a log has lines of the site's host. A pipe can be read only once, so it has none.
fn has_own_host(path: &Path, options: &ParseOptions, hosts: &LogHosts) -> bool {
    let is_file = std::fs::metadata(path).is_ok_and(|file| file.is_file());
    let (Ok(mut parser), Some(Ok(mut reader))) =
        (LineParser::new(options.clone()), is_file.then(|| LogReader::open(path)))
    else {
        return false;
    };
    while let Ok(Some(line)) = reader.next_line() {
        if let Ok(Some(event)) = line.and_then(|line| parser.parse(line))
            && hosts.is_own_host(&event.host)
        {
            return true;
        }
    }
    false
}

/// Collects events into batches, and adds their visits.
struct BatchSender {
    sender: LogSender,
    visits: LogVisits,
    site: Bytes,
    batch: Vec<v1::Event>,
    last_flush: Instant,
}

impl BatchSender {
    async fn connect(options: &ReplayOptions) -> anyhow::Result<Self> {
        let dial: Arc<dyn Connect> = Arc::new(options.dial.clone());
        Ok(Self {
            sender: LogSender::connect(ProducerConfig::new(options.to.clone()), &dial, options.producer)
                .await?,
            visits: LogVisits::new(),
            site: Bytes::copy_from_slice(options.site.as_bytes()),
            batch: Vec::new(),
            last_flush: Instant::now(),
        })
    }

    async fn push(&mut self, event: v1::Event, clock: &dyn Clock) -> anyhow::Result<()> {
        self.batch.push(event);
        if self.batch.len() >= BATCH_EVENTS { self.flush(clock).await } else { Ok(()) }
    }

    async fn wait_until(&mut self, due: Instant, clock: &dyn Clock) -> anyhow::Result<()> {
        if due > Instant::now() + FLUSH_EVERY || self.last_flush.elapsed() > FLUSH_EVERY {
            self.flush(clock).await?;
            // Reads acknowledgements as they arrive, and not when the next batch is sent.
            self.sender.flush(clock.now()).await?;
        }
        tokio::time::sleep_until(due).await;
        Ok(())
    }

    async fn flush(&mut self, clock: &dyn Clock) -> anyhow::Result<()> {
        self.last_flush = Instant::now();
        let batch = std::mem::take(&mut self.batch);
        self.sender.add(batch, &mut self.visits, clock.now())?;
        Ok(self.sender.send().await?)
    }
}

struct ReplayPacer {
    speed: Speed,
    started: Instant,
    first_ms: Option<i64>,
}

impl ReplayPacer {
    fn new(speed: Speed, started: Instant) -> Self {
        Self { speed, started, first_ms: None }
    }

    /// Returns the time at which an event is due; `None` if all events are due at once.
    fn due(&mut self, time_ms: i64) -> Option<Instant> {
        let Speed::Times(times) = self.speed else { return None };
        let first_ms = *self.first_ms.get_or_insert(time_ms);
        // Events older than the first one are due at once.
        let since_first_ms = u64::try_from(time_ms - first_ms).unwrap_or(0);
        Some(self.started + Duration::from_secs_f64(since_first_ms as f64 / 1000.0 / times.max(1e-6)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_due_at_their_distance_from_the_first_divided_by_the_speed() {
        let started = Instant::now();
        let mut pacer = ReplayPacer::new(Speed::Times(60.0), started);
        assert_eq!(pacer.due(1_000_000), Some(started));
        assert_eq!(pacer.due(1_060_000), Some(started + Duration::from_secs(1)));
        assert_eq!(pacer.due(900_000), Some(started));
        assert_eq!(ReplayPacer::new(Speed::Max, started).due(5), None);
    }
}
