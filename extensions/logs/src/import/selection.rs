//! Decides which lines of a log count, and as which events.

use super::chunk::LogChunk;
use super::source::LogSource;
use super::{ImportOptions, ImportReport};
use crate::log::{LineParser, LogEvent, LogHosts};
use crate::log_sender::{BATCH_EVENTS, LogSender};
use crate::reader::LogReader;
use crate::visits::LogVisits;
use bytes::Bytes;
use std::io;
use std::ops::RangeInclusive;
use std::path::Path;
use std::time::Duration;
use tidemark_model::data::schema::ACCESS_LOG;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;

/// Distance from the clock at which times without a zone are in another one. Server clocks differ by less.
const ANOTHER_ZONE_MS: RangeInclusive<i64> = 10 * 60_000..=14 * 3_600_000;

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

pub(super) struct LineSelector<'a> {
    options: &'a ImportOptions,
    parser: LineParser,
    site: Bytes,
    /// Dimension that names the log.
    title: v1::event::DimensionsEntry,
    visits: LogVisits,
    has_recalled_visits: bool,
    /// True if the whole log was searched for the site's host.
    has_searched_host: bool,
    pub(super) report: ImportReport,
}

impl<'a> LineSelector<'a> {
    pub(super) fn new(options: &'a ImportOptions, had_own_host: bool, title: &str) -> anyhow::Result<Self> {
        let mut hosts = LogHosts::new(&options.lines);
        if had_own_host {
            hosts.note_earlier_own();
        }
        Ok(Self {
            options,
            parser: LineParser::new(options.lines.clone())?,
            site: Bytes::copy_from_slice(options.lines.site.as_bytes()),
            title: v1::event::DimensionsEntry { key: ACCESS_LOG.into(), value: title.to_owned().into() },
            visits: LogVisits::new(),
            has_recalled_visits: false,
            has_searched_host: false,
            report: ImportReport { hosts, ..ImportReport::default() },
        })
    }

    pub(super) fn into_report(self) -> ImportReport {
        ImportReport { formats: self.parser.formats().clone(), ..self.report }
    }

    fn to_event(&self, line: &LogEvent<'_>) -> v1::Event {
        let mut event = line.to_event(&self.site);
        event.dimensions.push(self.title.clone());
        event
    }

    /// Passes a line that was imported before.
    pub(super) fn skip(&mut self, line: &[u8]) {
        // Directives name the columns of later lines.
        if line.strip_prefix(b"\xef\xbb\xbf").unwrap_or(line).starts_with(b"#") {
            let _ = self.parser.parse(line);
        }
        self.report.known += 1;
    }

    /// Returns true if this text, as the next line, is a request.
    pub(super) fn has_event(&self, line: &[u8]) -> bool {
        matches!(self.parser.clone().parse(line), Ok(Some(_)))
    }

    /// Finds the visits of the lines that were imported before, because new lines continue them. Reads the file at the first call only.
    pub(super) fn recall_visits(&mut self, file: &Path) -> anyhow::Result<()> {
        if std::mem::replace(&mut self.has_recalled_visits, true) || self.report.known == 0 {
            return Ok(());
        }
        // The report has only the formats and hosts of new lines.
        let mut parser = LineParser::new(self.options.lines.clone())?;
        let mut hosts = self.report.hosts.clone();
        let mut reader = LogReader::open(file)?;
        let mut events = Vec::with_capacity(BATCH_EVENTS);
        for _ in 0..self.report.known {
            let Some(line) = reader.next_line()? else { break };
            let Ok(Some(event)) = line.and_then(|line| parser.parse(line)) else { continue };
            if hosts.admits(&event.host, |_| false) {
                events.push(self.to_event(&event));
            }
            if events.len() == BATCH_EVENTS {
                self.visits.place(&mut events, &mut Vec::new());
                events.clear();
            }
        }
        self.visits.place(&mut events, &mut Vec::new());
        if hosts.has_own() {
            self.report.hosts.note_own();
        }
        Ok(())
    }

    /// Adds the events of new lines to a sender. The log has `earlier` lines before them, and `source` has the later ones.
    /// `first_limit` is the oldest time that an earlier attempt has accepted in these lines.
    pub(super) fn select(
        &mut self,
        chunk: &LogChunk,
        earlier: u64,
        source: &mut LogSource,
        now: EventTime,
        first_limit: Option<EventTime>,
        sender: &mut LogSender,
    ) -> anyhow::Result<()> {
        self.report.hosts.look_ahead_again();
        let mut events = Vec::with_capacity(chunk.len().min(BATCH_EVENTS));
        let mut has_checked_zone = self.options.lines.timezone.is_some();
        let mut has_checked_age = self.options.skip_older || first_limit.is_some();
        let accepted_since = first_limit.or(self.options.accepted_since);
        for (at, line) in chunk.lines().enumerate() {
            let number = earlier + at as u64 + 1;
            let parsed = line.and_then(|line| self.parser.parse(line));
            if let Ok(Some(event)) = &parsed
                && !self.admits_host(event, chunk, at, source)?
            {
                self.report.tally.add_other_host();
                continue;
            }
            self.report.tally.add(number, line.unwrap_or_default(), &parsed);
            let Ok(Some(event)) = parsed else { continue };
            if !event.has_zone && !std::mem::replace(&mut has_checked_zone, true) {
                self.check_timezone(&event, chunk, at, now)?;
            }
            let Some(since) = accepted_since.filter(|since| event.time_ms < since.as_unix_ms()) else {
                events.push(self.to_event(&event));
                if events.len() == BATCH_EVENTS {
                    let batch = std::mem::replace(&mut events, Vec::with_capacity(BATCH_EVENTS));
                    sender.add(batch, &mut self.visits, now)?;
                }
                continue;
            };
            if !std::mem::replace(&mut has_checked_age, true) {
                self.check_age(&event, chunk, at, since)?;
            }
            self.report.too_old += 1;
            self.report.too_old_lines.add(number, line.unwrap_or_default());
            let time = EventTime::from_unix_ms(event.time_ms);
            self.report.oldest = Some(self.report.oldest.map_or(time, |oldest| oldest.min(time)));
        }
        sender.add(events, &mut self.visits, now)?;
        Ok(sender.add_waiting_marks(now)?)
    }

    /// Returns true if the host of a line counts for the site. That depends on whether any line of the log has the site's own host.
    fn admits_host(
        &mut self,
        event: &LogEvent<'_>,
        chunk: &LogChunk,
        at: usize,
        source: &mut LogSource,
    ) -> io::Result<bool> {
        let mut failure = None;
        let is_admitted = self.report.hosts.admits(&event.host, |hosts| {
            let mut parser = self.parser.clone();
            let mut is_own =
                |line: &[u8]| matches!(parser.parse(line), Ok(Some(event)) if hosts.is_own_host(&event.host));
            if chunk.lines().skip(at + 1).flatten().any(&mut is_own) {
                return true;
            }
            source.can_search_after(chunk)
                && !std::mem::replace(&mut self.has_searched_host, true)
                && source.search(is_own).map_err(|error| failure = Some(error)).unwrap_or(false)
        });
        failure.map_or(Ok(is_admitted), Err)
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
        });
        if too_old * 2 > requests {
            return Err(TooOld { oldest: EventTime::from_unix_ms(oldest_ms), since });
        }
        Ok(())
    }
}

/// Passes the events of a chunk's lines after this one to `take`.
fn events_after(parser: &LineParser, chunk: &LogChunk, at: usize, mut take: impl FnMut(&LogEvent<'_>)) {
    // A copy, because each line counts once in the report.
    let mut parser = parser.clone();
    for line in chunk.lines().skip(at + 1).flatten() {
        if let Ok(Some(event)) = parser.parse(line) {
            take(&event);
        }
    }
}
