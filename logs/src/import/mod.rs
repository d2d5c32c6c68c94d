//! Imports access logs. Events keep their times, and each line counts once.
//!
//! Owns: the chunks in which a log is sent, and their identities; which of their lines count.
//! Does not own: the lines that are imported already (`known`), parsing (`log`), the visits of lines (`visits`), sending (`log_sender`).
//!
//! Before a chunk is sent, its extent and its identity are written to disk. An interrupted import sends the same lines under the same
//! identity again, and nodes count them once.

mod chunk;
mod known;

use crate::log::{LineParser, LogEvent, LogHosts, ParseOptions};
use crate::log_sender::{BATCH_EVENTS, LogSender};
use crate::replay::Progress;
use crate::tally::{LineSample, Tally};
use crate::visits::LogVisits;
use anyhow::Context as _;
use bytes::Bytes;
use chunk::{LogChunk, LogSource};
use known::{Fingerprint, KnownLog, KnownLogs, Pending};
use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tidemark_client::{Dialer, Totals};
use tidemark_model::data::block::ProducerId;
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_proto::v1;
use tokio::time::Instant;

/// Lines in a chunk. After a crash, at most this many are sent again.
const CHUNK_LINES: usize = 65_536;
/// Largest text of a chunk in memory.
const CHUNK_BYTES: usize = 32 << 20;
/// Distance from the clock at which times without a zone are in another one. Server clocks differ by less.
const ANOTHER_ZONE_MS: RangeInclusive<i64> = 10 * 60_000..=14 * 3_600_000;

/// Source format, target and limits of an import.
pub struct ImportOptions {
    /// Options of the parser. Events count for its site.
    pub lines: ParseOptions,
    /// Address of a node, `http://host:port`.
    pub to: String,
    /// Connection settings.
    pub dial: Dialer,
    /// Folder with the state of imported logs of this site.
    pub known: PathBuf,
    /// Imports lines again that were imported before.
    pub again: bool,
    /// Oldest time that nodes accept; `None` if they do not report it.
    pub accepted_since: Option<EventTime>,
    /// Skips older lines, however many there are. Otherwise the import ends if most lines of a chunk are older.
    pub skip_older: bool,
    /// Generates the id of a producer.
    pub producer: fn() -> anyhow::Result<ProducerId>,
}

/// Error: the times have no time zone, and are not in UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the times of the log have no time zone, and are up to {} minutes ahead of the clock", .ahead.as_secs().div_ceil(60))]
pub struct AnotherTimezone {
    /// Time from now to the newest line.
    pub ahead: Duration,
}

/// Error: most lines are older than nodes accept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the log has lines of {oldest}, but the node accepts none before {since}")]
pub struct TooOld {
    /// Oldest time in the chunk that was read.
    pub oldest: EventTime,
    /// Oldest time that nodes accept.
    pub since: EventTime,
}

/// Outcome of an import.
#[derive(Clone, Debug, Default)]
pub struct ImportReport {
    /// Lines that were imported before, and were not sent.
    pub known: u64,
    /// Counts of all other lines.
    pub tally: Tally,
    /// Lines skipped because nodes do not accept their age.
    pub too_old: u64,
    /// Some of these lines.
    pub too_old_lines: LineSample,
    /// Oldest time of these lines.
    pub oldest: Option<EventTime>,
    /// Lines by virtual host.
    pub hosts: LogHosts,
    /// Lines by the format that parsed them.
    pub formats: BTreeMap<&'static str, u64>,
    /// Outcome of the events.
    pub totals: Totals,
    /// Duration of the import.
    pub took: Duration,
}

/// Imports a log.
///
/// Lines of a pipe are sent as they arrive.
///
/// # Errors
/// If the log cannot be read, the cluster does not accept its events, most lines are too old ([`TooOld`]), or their times are not in UTC
/// ([`AnotherTimezone`]).
pub async fn import(
    options: &ImportOptions,
    path: &Path,
    clock: &dyn Clock,
    mut on_progress: impl FnMut(Progress),
) -> anyhow::Result<ImportReport> {
    let started = Instant::now();
    let shown = path.display();
    let logs = KnownLogs::open(&options.known)?;
    let mut source = LogSource::open(path).with_context(|| format!("cannot open {shown}"))?;
    let mut chunk = LogChunk::default();
    let failed = || format!("cannot read {shown}");
    chunk.fill(&mut source, |chunk| chunk.len() == 1).with_context(failed)?;
    let Some(first_line) = chunk.lines().next().map(|line| line.unwrap_or_default().to_vec()) else {
        return Ok(ImportReport::default());
    };
    let may_be_known = !options.again && logs.has_beginning(&first_line)?;
    // A pipe can be read only once, so known lines are searched in a copy.
    let copy = if may_be_known && source.is_pipe() {
        Some(chunk.copy_with(&mut source).with_context(failed)?)
    } else {
        None
    };
    let file = copy.as_ref().map_or(path, |copy| copy.path());
    if copy.is_some() {
        (source, chunk) = (LogSource::open(file).with_context(failed)?, LogChunk::default());
    }
    let known_log = if may_be_known { logs.find(file, &first_line)? } else { None };
    let mut hosts = LogHosts::new(&options.lines);
    if logs.has_own_host() {
        hosts.note_earlier_own();
    }
    let mut import = Import {
        options,
        parser: LineParser::new(options.lines.clone())?,
        log: known_log.unwrap_or_else(|| logs.new_log(&first_line)),
        read: Fingerprint::default(),
        visits: LogVisits::new(),
        latest_known: VecDeque::new(),
        report: ImportReport { hosts, ..ImportReport::default() },
    };
    loop {
        let has_ended = chunk.fill(&mut source, |chunk| import.is_full(chunk)).with_context(failed)?;
        let is_full = import.is_full(&chunk);
        if import.skip(&mut chunk) == 0 && chunk.len() > 0 {
            if is_full || import.log.pending.is_none() {
                import.send(&mut chunk, clock).await?;
                if import.report.hosts.has_own() && !logs.has_own_host() {
                    logs.note_own_host()?;
                }
            } else {
                // An older copy of a log whose import was interrupted. The newer copy has these lines as well.
                import.report.known += chunk.len() as u64;
                break;
            }
        }
        let lines = import.report.known + import.report.tally.lines;
        on_progress(Progress { bytes_read: source.bytes_read(), total_bytes: source.total_bytes(), lines });
        if has_ended && chunk.len() == 0 {
            break;
        }
    }
    import.report.formats = import.parser.formats().clone();
    import.report.took = started.elapsed();
    Ok(import.report)
}

struct Import<'a> {
    options: &'a ImportOptions,
    parser: LineParser,
    log: KnownLog,
    /// Lines of the log that were read so far.
    read: Fingerprint,
    visits: LogVisits,
    /// Latest lines that were imported before, up to [`CHUNK_LINES`]. Their visits may continue in new lines.
    latest_known: VecDeque<Vec<u8>>,
    report: ImportReport,
}

impl Import<'_> {
    /// Returns true if a chunk is complete. A chunk whose import was interrupted gets the same lines again.
    fn is_full(&self, chunk: &LogChunk) -> bool {
        let lines = self.read.lines() + chunk.len() as u64;
        match &self.log.pending {
            Some(pending) if self.read.lines() >= self.log.lines => lines >= pending.lines,
            _ => chunk.len() >= CHUNK_LINES || chunk.bytes() >= CHUNK_BYTES,
        }
    }

    /// Removes lines that are counted already from the beginning of a chunk, and returns their number.
    fn skip(&mut self, chunk: &mut LogChunk) -> usize {
        let counted_lines =
            usize::try_from(self.log.lines.saturating_sub(self.read.lines())).unwrap_or(usize::MAX);
        let skipped = counted_lines.min(chunk.len());
        for line in chunk.lines().take(skipped) {
            let line = line.unwrap_or_default();
            self.read.add(line);
            // Directives name the columns of later lines.
            if line.starts_with(b"#") {
                let _ = self.parser.parse(line);
            }
            if self.latest_known.len() == CHUNK_LINES {
                self.latest_known.pop_front();
            }
            self.latest_known.push_back(line.to_vec());
        }
        chunk.drop_first(skipped);
        self.report.known += skipped as u64;
        skipped
    }

    /// Finds the visits of the latest lines that were imported before.
    fn recall_visits(&mut self, site: &Bytes) {
        // Copies, because the report has only the formats and hosts of new lines.
        let mut parser = self.parser.clone();
        let mut hosts = self.report.hosts.clone();
        let lines = std::mem::take(&mut self.latest_known);
        let parsed: Vec<LogEvent<'_>> = lines.iter().filter_map(|line| parser.parse(line).ok()?).collect();
        if parsed.iter().any(|event| hosts.is_own_host(&event.host)) {
            hosts.note_own();
            self.report.hosts.note_own();
        }
        let mut events: Vec<v1::Event> = Vec::with_capacity(parsed.len());
        for event in parsed {
            if hosts.admits(&event.host, |_| false) {
                events.push(event.to_event(site));
            }
        }
        self.visits.place(&mut events, &mut Vec::new());
    }

    /// Sends the lines of a chunk, each batch as soon as it is read.
    async fn send(&mut self, chunk: &mut LogChunk, clock: &dyn Clock) -> anyhow::Result<()> {
        let site = Bytes::copy_from_slice(self.options.lines.site.as_bytes());
        self.recall_visits(&site);
        let earlier = self.read.lines();
        for line in chunk.lines() {
            self.read.add(line.unwrap_or_default());
            self.log.note(&self.read);
        }
        self.report.hosts.look_ahead_again();
        let mut events = Vec::with_capacity(BATCH_EVENTS);
        let mut sender = None;
        let mut too_old = 0;
        let mut has_checked_zone = self.log.pending.is_some();
        for (at, line) in chunk.lines().enumerate() {
            let number = earlier + at as u64 + 1;
            let parsed = line.and_then(|line| self.parser.parse(line));
            if let Ok(Some(event)) = &parsed {
                let is_of_site = self.report.hosts.admits(&event.host, |hosts| {
                    events_after(&self.parser, chunk, at, |event| hosts.is_own_host(&event.host))
                });
                if !is_of_site {
                    self.report.tally.add_other_host();
                    continue;
                }
            }
            self.report.tally.add(number, line.unwrap_or_default(), &parsed);
            let Ok(Some(event)) = parsed else { continue };
            if !event.has_zone && !has_checked_zone && self.options.lines.timezone.is_none() {
                has_checked_zone = true;
                self.check_timezone(&event, chunk, at, clock.now())?;
            }
            match self.options.accepted_since.filter(|since| event.time_ms < since.as_unix_ms()) {
                None => events.push(event.to_event(&site)),
                Some(since) => {
                    if too_old == 0 && !self.options.skip_older {
                        self.check_age(&event, chunk, at, since)?;
                    }
                    too_old += 1;
                    self.report.too_old_lines.add(number, line.unwrap_or_default());
                    let time = EventTime::from_unix_ms(event.time_ms);
                    self.report.oldest = Some(self.report.oldest.map_or(time, |oldest| oldest.min(time)));
                }
            }
            if events.len() == BATCH_EVENTS {
                let batch = std::mem::replace(&mut events, Vec::with_capacity(BATCH_EVENTS));
                self.send_batch(batch, &mut sender, clock).await?;
            }
        }
        self.report.too_old += too_old;
        chunk.clear();
        if !events.is_empty() {
            self.send_batch(events, &mut sender, clock).await?;
        }
        match sender {
            Some((sender, sealed_at)) => add(&mut self.report.totals, &sender.finish(sealed_at).await?),
            // The lines are not marked as imported: the log may have another format, which the user names the next time.
            None if too_old == 0 && self.log.pending.is_none() => return Ok(()),
            None => _ = self.begin(clock)?,
        }
        self.log.settle()
    }

    /// Checks that the times from this line on are in UTC, before any of them is sent.
    fn check_timezone(
        &self,
        event: &LogEvent<'_>,
        chunk: &LogChunk,
        at: usize,
        now: EventTime,
    ) -> Result<(), AnotherTimezone> {
        let mut newest_ms = event.time_ms;
        events_after(&self.parser, chunk, at, |event| {
            newest_ms = newest_ms.max(event.time_ms);
            false
        });
        let ahead_ms = newest_ms.saturating_sub(now.as_unix_ms());
        if ANOTHER_ZONE_MS.contains(&ahead_ms) {
            return Err(AnotherTimezone { ahead: Duration::from_millis(ahead_ms.unsigned_abs()) });
        }
        Ok(())
    }

    /// Checks that most lines are new enough, up to the end of the chunk. A server whose clock was wrong has written some that are not.
    fn check_age(
        &self,
        event: &LogEvent<'_>,
        chunk: &LogChunk,
        at: usize,
        since: EventTime,
    ) -> Result<(), TooOld> {
        let mut requests: u64 = self.report.tally.requests.values().sum();
        let mut too_old = self.report.too_old + 1;
        let mut oldest_ms = event.time_ms;
        events_after(&self.parser, chunk, at, |event| {
            requests += 1;
            too_old += u64::from(event.time_ms < since.as_unix_ms());
            oldest_ms = oldest_ms.min(event.time_ms);
            false
        });
        if too_old * 2 > requests {
            return Err(TooOld { oldest: EventTime::from_unix_ms(oldest_ms), since });
        }
        Ok(())
    }

    /// Sends events of a chunk. The first ones need a sender. The same events of the same producer and time make the same blocks.
    async fn send_batch(
        &mut self,
        events: Vec<v1::Event>,
        sender: &mut Option<(LogSender, EventTime)>,
        clock: &dyn Clock,
    ) -> anyhow::Result<()> {
        let (sender, sealed_at) = match sender {
            Some(sender) => sender,
            None => {
                let pending = self.begin(clock)?;
                let producer = u128::from_str_radix(&pending.producer, 16)
                    .map(ProducerId::from_u128)
                    .context("the state of an interrupted import is damaged")?;
                let connected = LogSender::connect(&self.options.to, &self.options.dial, producer).await?;
                sender.insert((connected, EventTime::from_unix_ms(pending.sealed_at_ms)))
            }
        };
        Ok(sender.send(events, &mut self.visits, *sealed_at).await?)
    }

    /// Stores the extent and the identity of the lines that were read, before any of them is sent.
    fn begin(&mut self, clock: &dyn Clock) -> anyhow::Result<Pending> {
        let pending = match self.log.pending.take() {
            Some(pending) => pending,
            None => Pending {
                lines: self.read.lines(),
                producer: (self.options.producer)()?.to_string(),
                sealed_at_ms: clock.now().as_unix_ms(),
            },
        };
        self.log.begin(&self.read, pending.clone())?;
        Ok(pending)
    }
}

/// Parses the lines of a chunk after this one, and returns true at the first event for which `is_last` is true.
fn events_after(
    parser: &LineParser,
    chunk: &LogChunk,
    at: usize,
    mut is_last: impl FnMut(&LogEvent<'_>) -> bool,
) -> bool {
    // A copy, because each line counts once in the report.
    let mut parser = parser.clone();
    let later = chunk.lines().skip(at + 1);
    later.filter_map(|line| parser.parse(line.ok()?).ok()?).any(|event| is_last(&event))
}

fn add(sum: &mut Totals, chunk: &Totals) {
    sum.events += chunk.events;
    sum.accepted += chunk.accepted;
    sum.duplicate += chunk.duplicate;
    sum.retries += chunk.retries;
    for (reason, events) in &chunk.rejected {
        *sum.rejected.entry(*reason).or_default() += events;
    }
}
