//! Imports access logs. Events keep their times, and each line counts once.
//!
//! A line is known by its place in its log. Its event is decided once: before a chunk is sent, its extent, its identity and its events are written to
//! disk. An interrupted import sends these events under the same identity again, and nodes count them once.
//!
//! The import also claims the chunk in the cluster's store. If another machine continues, it makes the same events of these lines, with the same identity.
//! A live log has a chunk each second, so its import claims all further lines at once.
//!
//! Lines have no ids of their own, because an event with an id costs a whole block.

mod batches;
mod chunk;
mod known;
mod selection;
mod shared;
mod source;

pub(crate) use batches::ChunkBatches;
pub use known::{ChangedLog, folders_of_site};
pub use selection::{AnotherTimezone, TooOld};
pub use shared::share_states;

use crate::log::{LineParser, LogHosts, ParseOptions};
use crate::log_sender::LogSender;
use crate::reader::LogReader;
use crate::replay::Progress;
use crate::tally::{LineSample, Tally};
use anyhow::Context as _;
use chunk::LogChunk;
use known::{Fingerprint, KnownLog, KnownLogs};
use selection::LineSelector;
use shared::Overtaken;
use source::LogSource;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tidemark_client::{ClientError, ProducerConfig, Totals};
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_proto::v1::RefusalReason;
use tidemark_server::net::link::Connect;
use tokio::time::Instant;

/// Lines in a chunk. After a crash, at most this many are sent again.
const CHUNK_LINES: usize = 65_536;
/// Largest text of a chunk in memory.
const CHUNK_BYTES: usize = 32 << 20;
/// Attempts with a file while other machines claim lines of the same log, or of one with the same first line.
const MAX_STARTS: usize = 8;
/// A log without a host in this many first lines has a format without hosts.
const LINES_WITHOUT_HOST: usize = 1_000;

/// Source format, target and limits of an import.
pub struct ImportOptions {
    /// Options of the parser. Events count for its site.
    pub lines: ParseOptions,
    /// Address of a node, `http://host:port`.
    pub to: String,
    /// Connection settings.
    pub dial: Arc<dyn Connect>,
    /// Folder with the state of imported logs of this site. It is named after the site.
    pub known: PathBuf,
    /// Imports lines again that were imported before.
    pub again: bool,
    /// Oldest time that nodes accept; `None` sends lines of any age.
    pub accepted_since: Option<EventTime>,
    /// Skips older lines, however many there are. Otherwise the import ends if most lines of a chunk are older.
    pub skip_older: bool,
    /// Time of the site's last erasure, or 0. [`share_states`] sets it.
    pub erased_ms: i64,
}

/// Outcome of an import.
#[derive(Clone, Debug, Default)]
pub struct ImportReport {
    /// Lines that were imported before, and were not sent.
    pub known: u64,
    /// Lines of an interrupted import, whose events were sent again as they were recorded. They are among the known ones.
    pub resumed: u64,
    /// True if the last line is half written. It counts in a later import, when it is whole.
    pub has_half_line: bool,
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
/// If the log cannot be read or [was changed](ChangedLog), the cluster does not accept its events, most lines are too old ([`TooOld`]), or their
/// times are not in UTC ([`AnotherTimezone`]).
pub async fn import(
    options: &ImportOptions,
    path: &Path,
    clock: &dyn Clock,
    mut on_progress: impl FnMut(Progress),
) -> anyhow::Result<ImportReport> {
    for _ in 1..MAX_STARTS {
        match import_once(options, path, clock, &mut on_progress).await {
            // A pipe cannot be read again, and `again` would count the lines once more with each attempt.
            Err(error) if error.is::<Overtaken>() && path.is_file() && !options.again => {}
            outcome => return outcome,
        }
    }
    import_once(options, path, clock, on_progress).await
}

async fn import_once(
    options: &ImportOptions,
    path: &Path,
    clock: &dyn Clock,
    mut on_progress: impl FnMut(Progress),
) -> anyhow::Result<ImportReport> {
    let started = Instant::now();
    let shown = path.display();
    let logs = KnownLogs::open(&options.known, options.erased_ms)?;
    let mut source = LogSource::open(path).with_context(|| format!("cannot open {shown}"))?;
    let mut chunk = LogChunk::default();
    let failed = || format!("cannot read {shown}");
    while !source.fill(&mut chunk, |chunk| chunk.len() == 1).with_context(failed)? && chunk.len() == 0 {}
    let Some(first_line) = chunk.lines().next().map(|line| line.unwrap_or_default().to_vec()) else {
        return Ok(ImportReport { has_half_line: source.has_half_line(), ..ImportReport::default() });
    };
    let may_be_known = !options.again && logs.has_beginning(&first_line)?;
    // A pipe can be read only once, so known lines are searched in a copy.
    let copy = if may_be_known && source.is_pipe() {
        Some(source.copy_after(std::mem::take(&mut chunk)).with_context(failed)?)
    } else {
        None
    };
    let copy_lacks_line = source.has_half_line();
    let file = copy.as_ref().map_or(path, |copy| copy.path());
    if copy.is_some() {
        source = LogSource::open(file).with_context(failed)?;
    }
    let known_log = if may_be_known { logs.find(file, &first_line)? } else { None };
    let mut log = known_log.unwrap_or_else(|| logs.new_log(&first_line));
    anyhow::ensure!(
        !log.is_followed_elsewhere,
        "another machine or user follows this log, or was stopped while it did: import the log once more there, or leave {} out in Settings and \
         import it with --again",
        log.title
    );
    log.entitle(&path.file_name().unwrap_or_default().to_string_lossy(), clock.now());
    let mut import = Import {
        options,
        clock,
        selector: LineSelector::new(options, logs.has_own_host(), &log.title)?,
        logs: &logs,
        log,
        has_sent: false,
        is_following: false,
        read: Fingerprint::default(),
        in_flight: None,
    };
    import.resume().await?;
    loop {
        let foreign =
            import.log.sent_end(import.read.lines()).map(|end| (end - import.read.lines()) as usize);
        let is_full = |chunk: &LogChunk| is_full(chunk) || foreign.is_some_and(|lines| chunk.len() >= lines);
        let has_ended = source.fill(&mut chunk, is_full).with_context(failed)?;
        import.selector.report.has_half_line = copy_lacks_line || source.has_half_line();
        if import.skip(&mut chunk) == 0 && chunk.len() > 0 {
            if has_ended && foreign.is_some() {
                // The file is an older copy of the log that the other machine has read.
                import.selector.report.known += chunk.len() as u64;
                break;
            }
            import.selector.recall_visits(file).with_context(failed)?;
            let is_live = source.is_pipe() && !has_ended && !is_full(&chunk);
            import.send(&chunk, &mut source, is_live).await?;
            chunk.clear();
            if import.selector.report.hosts.has_own() && !logs.has_own_host() {
                logs.note_own_host()?;
            }
        }
        let lines = import.selector.report.known + import.selector.report.tally.lines;
        on_progress(Progress { bytes_read: source.bytes_read(), total_bytes: source.total_bytes(), lines });
        if has_ended && chunk.len() == 0 {
            break;
        }
    }
    import.settle().await?;
    if import.has_sent {
        // If this fails, the next import stores the state.
        _ = shared::publish(options, &import.log).await;
    }
    Ok(ImportReport { took: started.elapsed(), ..import.selector.into_report() })
}

/// Records if one of these new files has lines of the site's host. Then the order of their imports does not decide which hosts count.
///
/// # Errors
/// If the state cannot be read or written. A file that cannot be read is left to its import.
pub fn find_own_host(options: &ImportOptions, paths: &[PathBuf]) -> anyhow::Result<()> {
    let logs = KnownLogs::open(&options.known, options.erased_ms)?;
    if logs.has_own_host() || !options.lines.hosts.is_empty() {
        return Ok(());
    }
    let hosts = LogHosts::new(&options.lines);
    for path in paths.iter().filter(|path| path.is_file()) {
        let Ok(mut reader) = LogReader::open(path) else { continue };
        let mut parser = LineParser::new(options.lines.clone())?;
        let mut has_hosts = false;
        for number in 0.. {
            let Ok(Some(line)) = reader.next_whole_line() else { break };
            let line = line.unwrap_or_default();
            if (number == 0 && logs.has_beginning(line)?) || (number == LINES_WITHOUT_HOST && !has_hosts) {
                break;
            }
            let Ok(Some(event)) = parser.parse(line) else { continue };
            if hosts.is_own_host(&event.host) {
                return logs.note_own_host();
            }
            has_hosts |= !event.host.is_empty();
        }
    }
    Ok(())
}

fn is_full(chunk: &LogChunk) -> bool {
    chunk.len() >= CHUNK_LINES || chunk.bytes() >= CHUNK_BYTES
}

struct Import<'a> {
    options: &'a ImportOptions,
    clock: &'a dyn Clock,
    selector: LineSelector<'a>,
    logs: &'a KnownLogs,
    log: KnownLog,
    has_sent: bool,
    /// The import has claimed all further lines.
    is_following: bool,
    /// Lines of the log that were read so far.
    read: Fingerprint,
    /// Sender of the pending lines. It waits for their acknowledgements while the next chunk is parsed.
    in_flight: Option<(LogSender, EventTime)>,
}

impl Import<'_> {
    /// Removes lines that are counted already from the beginning of a chunk, and returns their number.
    fn skip(&mut self, chunk: &mut LogChunk) -> usize {
        let mut skipped = 0;
        for line in chunk.lines() {
            let line = line.unwrap_or_default();
            if self.read.lines() + 1 == self.log.lines
                && self.log.pending.is_none()
                && let Some(length) = self.log.half_line.take()
                && !self.selector.has_event(line.get(..length).unwrap_or(line))
            {
                self.log.rewind(self.log.lines - 1);
            }
            if self.read.lines() >= self.log.lines {
                break;
            }
            self.read.add(line);
            self.selector.skip(line);
            skipped += 1;
        }
        chunk.drop_first(skipped);
        skipped
    }

    /// Decides the events of a chunk, stores them, and sends them.
    async fn send(&mut self, chunk: &LogChunk, source: &mut LogSource, is_live: bool) -> anyhow::Result<()> {
        let now = self.clock.now();
        let too_old = self.selector.report.too_old;
        let first_limit = self.log.first_limit(self.read.lines());
        let mut with_chunk = self.read.clone();
        for line in chunk.lines() {
            with_chunk.add(line.unwrap_or_default());
        }
        let mut sender = self.connect(self.log.producer(&with_chunk)).await?;
        let selected = self.selector.select(chunk, self.read.lines(), source, now, first_limit, &mut sender);
        self.settle().await?;
        selected?;
        let batches = sender.unsent();
        let was_sent = self.log.sent_end(self.read.lines()).is_some();
        for line in chunk.lines() {
            self.read.add(line.unwrap_or_default());
            self.log.note(&self.read);
        }
        // Unusable lines alone are not marked as imported: the log may have another format, which the user names the next time.
        if batches.events.is_empty() && self.selector.report.too_old == too_old && !was_sent {
            return Ok(());
        }
        self.log.begin(
            &self.read,
            now.as_unix_ms(),
            self.options.accepted_since,
            batches,
            is_live || self.is_following,
        )?;
        self.claim().await?;
        self.is_following |= is_live;
        if batches.events.is_empty() {
            return self.log.settle();
        }
        self.start(sender, now).await?;
        // The next lines of a pipe may take long.
        if source.is_pipe() { self.settle().await } else { Ok(()) }
    }

    async fn claim(&mut self) -> anyhow::Result<()> {
        if self.log.needs_claim() && !self.is_following {
            shared::claim(self.options, self.logs, &self.log).await?;
        }
        self.has_sent = true;
        Ok(())
    }

    /// Completes an interrupted import from its stored events.
    async fn resume(&mut self) -> anyhow::Result<()> {
        let Some(batches) = self.log.pending_batches()? else { return Ok(()) };
        let counted = self.log.lines;
        self.claim().await?;
        self.send_again(batches).await?;
        self.selector.report.resumed = self.log.lines.saturating_sub(counted);
        Ok(())
    }

    /// Sends pending events that nodes may have counted, and settles them.
    async fn send_again(&mut self, batches: ChunkBatches) -> anyhow::Result<()> {
        let sent = async { self.start_again(batches.clone()).await.and(self.settle().await) }.await;
        let Err(error) = sent else { return Ok(()) };
        let is_late = matches!(
            error.downcast_ref(),
            Some(ClientError::Refused { reason: RefusalReason::BadSealTime, .. })
        );
        let Some(pending) = self.log.pending.as_mut().filter(|_| is_late) else { return Err(error) };
        // The identities stay, and the buckets of the events know them however old they are.
        pending.sealed_at_ms = self.clock.now().as_unix_ms();
        self.log.save()?;
        self.start_again(batches).await?;
        self.settle().await
    }

    async fn connect(&self, producer: ProducerId) -> Result<LogSender, ClientError> {
        LogSender::connect(ProducerConfig::new(self.options.to.clone()), &self.options.dial, producer).await
    }

    /// Hands the stored events of the pending lines to a new sender.
    async fn start_again(&mut self, batches: ChunkBatches) -> anyhow::Result<()> {
        let damaged = "the state of an interrupted import is damaged";
        let pending = self.log.pending.as_ref().context(damaged)?;
        let producer =
            u128::from_str_radix(&pending.producer, 16).map(ProducerId::from_u128).context(damaged)?;
        let sealed_at = EventTime::from_unix_ms(pending.sealed_at_ms);
        let mut sender = self.connect(producer).await?;
        sender.resume(batches, sealed_at)?;
        self.start(sender, sealed_at).await
    }

    async fn start(&mut self, mut sender: LogSender, sealed_at: EventTime) -> anyhow::Result<()> {
        sender.send().await?;
        self.in_flight = Some((sender, sealed_at));
        Ok(())
    }

    /// Waits until the events in flight are acknowledged, and marks their lines as counted.
    async fn settle(&mut self) -> anyhow::Result<()> {
        let Some((sender, sealed_at)) = self.in_flight.take() else { return Ok(()) };
        add(&mut self.selector.report.totals, &sender.finish(sealed_at).await?);
        self.log.settle()
    }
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
