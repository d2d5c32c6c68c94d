//! Exports the segments of the archive to one destination.
//!
//! Invariants:
//! * A segment is marked only after the destination has accepted or refused each of its events.
//! * At most one segment and one batch are in memory, and none during a long outage.

use crate::batch::{Batch, BatchLimits};
use crate::config::DestinationConfig;
use crate::destination::SendError;
use crate::event::ArchivedEvent;
use crate::segment_events::{ReadError, SegmentEvents};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::catalog::History;
use tidemark_history::day::DayStart;
use tidemark_history::export::{Exporter, ExporterParts, Step, StoredFlush, exported, mark, stored_flushes};
use tidemark_history::format::table::is_table;
use tidemark_history::reader::archive::ArchiveReader;
use tidemark_history::store::StoreError;
use tidemark_history::store::paths::BucketSegment;
use tidemark_history::store::retry::SplitMix64;
use tidemark_model::data::time::BucketStart;
use tidemark_model::owner::Settings;
use tidemark_server::backoff::Backoff;
use tokio::time::Instant;

/// Delays after failures. Services ask for seconds at first, and a minute later.
const BACKOFF: Backoff = Backoff { first: Duration::from_secs(1), most: Duration::from_secs(60) };
/// Longest delay that a service can ask for.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(3600);
/// Delay up to which the segment stays in memory.
const KEEP_FOR: Duration = Duration::from_secs(5);
/// Interval of marking the progress in a segment. A node that takes over repeats at most the events of this time.
const MARK_EVERY: Duration = Duration::from_secs(5);
/// Delay before damaged segments are tried again.
const DAMAGED_RETRY: Duration = Duration::from_secs(60);

/// Exports events to one destination.
pub(crate) struct SegmentExporter {
    config: Arc<DestinationConfig>,
    parts: ExporterParts,
    settings: Arc<Settings>,
    /// Limits that the service has accepted.
    limits: BatchLimits,
    /// Segments that are exported completely.
    complete: BTreeSet<BucketSegment>,
    /// Segments of this node that wait, the oldest bucket first.
    backlog: Vec<StoredFlush>,
    /// Damaged segments, which do not hold up the others.
    damaged: BTreeSet<BucketSegment>,
    current: Option<Current>,
    archive: ArchiveReader,
    failures: u32,
    random: SplitMix64,
    is_closed: bool,
}

struct Current {
    name: BucketSegment,
    /// Position up to which all events are exported.
    position: u64,
    marked: Instant,
    /// Absent during a long outage.
    events: Option<SegmentEvents>,
    /// Batch that was not accepted yet.
    batch: Option<Batch>,
}

#[derive(Debug, thiserror::Error)]
enum ExportError {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("cannot use the cursor: {0}")]
    Cursor(#[from] StoreError),
    #[error(transparent)]
    Send(#[from] SendError),
}

impl ExportError {
    /// Returns whether only this segment is affected.
    fn is_damage(&self) -> bool {
        match self {
            Self::Read(ReadError::Store(error)) => error.is_not_found(),
            Self::Read(_) => true,
            Self::Cursor(_) | Self::Send(_) => false,
        }
    }
}

#[async_trait::async_trait]
impl Exporter for SegmentExporter {
    fn update(
        &mut self,
        history: &History,
        settings: &Arc<Settings>,
        is_mine: &dyn Fn(&BucketSegment) -> bool,
    ) {
        if let Some(current) = self.current.as_mut().filter(|_| settings.removed() != self.settings.removed())
        {
            // A batch that waits for the destination may have events of a site that was just removed.
            (current.events, current.batch) = (None, None);
        }
        self.settings = Arc::clone(settings);
        self.find_backlog(history, is_mine);
    }

    async fn step(&mut self) -> Step {
        self.export_oldest().await
    }
}

impl SegmentExporter {
    /// Begins without any knowledge. The cursor is in the store.
    pub(crate) fn new(config: DestinationConfig, parts: ExporterParts) -> Self {
        Self {
            limits: config.service.limits(),
            config: Arc::new(config),
            settings: Arc::default(),
            complete: BTreeSet::new(),
            backlog: Vec::new(),
            damaged: BTreeSet::new(),
            current: None,
            archive: ArchiveReader::default(),
            failures: 0,
            random: SplitMix64::new(parts.seed),
            is_closed: false,
            parts,
        }
    }

    /// Finds the segments that wait. `is_mine` selects those of this node.
    fn find_backlog(&mut self, history: &History, is_mine: &dyn Fn(&BucketSegment) -> bool) {
        let since = self.config.since.map(BucketStart::containing);
        let is_due = |raw: &StoredFlush| since.is_none_or(|since| raw.name.bucket >= since);
        let all: Vec<StoredFlush> = stored_flushes(history).filter(is_due).collect();
        let names: BTreeSet<&BucketSegment> = all.iter().map(|raw| &raw.name).collect();
        let expired = self.backlog.iter().filter(|raw| !names.contains(&raw.name)).count();
        if expired > 0 {
            tracing::error!(
                destination = %self.config.name, segments = expired, remedy = "raise --keep-raw",
                "events expired before they were exported"
            );
            self.parts.observer.expired(expired as u64);
        }
        self.complete.retain(|name| names.contains(name));
        self.backlog = all.into_iter().filter(|raw| is_mine(&raw.name)).collect();
        self.remove_complete();
    }

    fn remove_complete(&mut self) {
        let Self { complete, backlog, .. } = self;
        backlog.retain(|raw| !complete.contains(&raw.name));
        self.parts.observer.waiting(backlog.len(), backlog.first().map(|raw| raw.name.bucket));
    }

    /// Exports the oldest segment that waits.
    async fn export_oldest(&mut self) -> Step {
        if self.is_closed {
            return Step::Idle;
        }
        // Any other segment waits for the converter.
        let next = self
            .backlog
            .iter()
            .find(|raw| is_table(&raw.segment) && !self.damaged.contains(&raw.name))
            .cloned();
        let Some(raw) = next else {
            self.archive = ArchiveReader::default();
            let some_damaged = !std::mem::take(&mut self.damaged).is_empty();
            return if some_damaged { Step::Wait(DAMAGED_RETRY) } else { Step::Idle };
        };
        match self.exporter(&raw).await {
            Ok(()) => {
                self.remove_complete();
                Step::Continue
            }
            Err(error) => self.failed(&raw, &error),
        }
    }

    fn failed(&mut self, raw: &StoredFlush, error: &ExportError) -> Step {
        let destination = &self.config.name;
        self.parts.observer.failed(&error.to_string());
        if error.is_damage() {
            tracing::error!(%destination, path = %raw.segment.path, %error, "cannot export a damaged segment");
            self.damaged.insert(raw.name.clone());
            return Step::Continue;
        }
        if let ExportError::Send(SendError::Closed) = error {
            tracing::error!(%destination, %error, remedy = "correct or remove it, and restart", "destination is closed");
            self.is_closed = true;
            self.current = None;
            return Step::Idle;
        }
        self.failures = self.failures.saturating_add(1);
        if self.failures == 1 {
            tracing::warn!(%destination, %error, "cannot export events; retrying later");
        }
        let asked = match error {
            ExportError::Send(SendError::Unavailable { retry_after, .. }) => *retry_after,
            _ => None,
        };
        let delay = BACKOFF.delay(self.failures, self.random.next_share());
        let delay = delay.max(asked.unwrap_or_default().min(MAX_RETRY_AFTER));
        if let Some(current) = self.current.as_mut().filter(|_| delay > KEEP_FOR) {
            (current.events, current.batch) = (None, None);
            self.archive = ArchiveReader::default();
        }
        Step::Wait(delay)
    }

    async fn exporter(&mut self, raw: &StoredFlush) -> Result<(), ExportError> {
        let mut current = match self.current.take().filter(|current| current.name == raw.name) {
            Some(current) => current,
            None => match self.begin(raw).await? {
                Some(current) => current,
                None => return Ok(()),
            },
        };
        let done = self.send_all(raw, &mut current).await;
        if done.is_err() {
            self.current = Some(current);
        }
        done
    }

    /// Reads the cursor. Returns `None` if another node has exported the segment.
    async fn begin(&mut self, raw: &StoredFlush) -> Result<Option<Current>, StoreError> {
        let day = DayStart::of(raw.name.bucket);
        let mut marked = exported(&self.parts.store, &self.config.name, day).await?;
        self.complete.append(&mut marked.complete);
        if self.complete.contains(&raw.name) {
            return Ok(None);
        }
        self.limits = self.config.service.limits();
        Ok(Some(Current {
            name: raw.name.clone(),
            position: marked.partial.get(&raw.name).copied().unwrap_or_default(),
            marked: Instant::now(),
            events: None,
            batch: None,
        }))
    }

    async fn send_all(&mut self, raw: &StoredFlush, current: &mut Current) -> Result<(), ExportError> {
        let store = self.parts.store.clone();
        let name = self.config.name.clone();
        loop {
            let batch = match current.batch.take() {
                Some(batch) => batch,
                None => self.collect(raw, current).await?,
            };
            if batch.records.is_empty() {
                break;
            }
            match self.config.service.send(&batch, self.parts.clock.now()).await {
                Ok(refused) => self.accepted(&batch, refused),
                Err(SendError::TooLarge) if batch.records.len() > 1 => {
                    self.limits.events = batch.records.len() / 2;
                    if let Some(events) = &mut current.events {
                        events.seek(batch.from);
                    }
                    continue;
                }
                Err(SendError::TooLarge) => {
                    tracing::error!(destination = %name, event = %batch.id(), "event is too large for the destination");
                    self.accepted(&batch, 1);
                }
                Err(error) => {
                    current.batch = Some(batch);
                    return Err(error.into());
                }
            }
            current.position = batch.to;
            if current.marked.elapsed() >= MARK_EVERY {
                mark(&store, &name, &current.name, Some(current.position)).await?;
                current.marked = Instant::now();
            }
        }
        mark(&store, &name, &current.name, None).await?;
        self.complete.insert(current.name.clone());
        Ok(())
    }

    fn accepted(&mut self, batch: &Batch, refused: u64) {
        if std::mem::take(&mut self.failures) > 0 {
            tracing::info!(destination = %self.config.name, "destination accepts events again");
        }
        let refused = refused + batch.uncounted;
        self.parts.observer.delivered(batch.events().saturating_sub(refused));
        self.parts.observer.refused(refused);
    }

    /// Collects the next batch on a thread of its own.
    async fn collect(&self, raw: &StoredFlush, current: &mut Current) -> Result<Batch, ExportError> {
        let mut events = match current.events.take() {
            Some(events) => events,
            None => {
                let mut events =
                    SegmentEvents::read(&self.parts.store, &self.archive, raw, self.parts.shards).await?;
                events.seek(current.position);
                events
            }
        };
        let config = Arc::clone(&self.config);
        let limits = self.limits;
        let segment = raw.clone();
        let settings = Arc::clone(&self.settings);
        let collect = move || {
            let passes = |event: &ArchivedEvent| {
                config.filter.passes(event)
                    && !settings.is_removed(&String::from_utf8_lossy(&event.fields.site))
            };
            let batch = Batch::collect(&segment, &mut events, &passes, &*config.service, limits);
            (events, batch)
        };
        let (events, batch) = tidemark_server::work::run_on_own_thread(collect).await;
        current.events = Some(events);
        Ok(batch.map_err(ReadError::from)?)
    }
}

#[cfg(test)]
pub(crate) mod tests;
