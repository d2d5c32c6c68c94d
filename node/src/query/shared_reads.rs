//! Reads each cold table once for all queries of a call.
//!
//! Owns: gathering the requests for a table, and handing out their rows.
//! Does not own: the requests (`read`), fetching, decoding and caching (`tidemark-history`).
//!
//! Each pass announces its tables, and waits until the other queries have announced those of their first pass. The first one to reach a table
//! then reads it for all. Sharing only saves work: a query that gets no rows here reads the table itself, within its own budget.

use super::QueryExecutor;
use super::job::Job;
use super::read::ColdRequests;
use super::segment_selection::SelectedCold;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use tidemark_history::day::DayStart;
use tidemark_history::format::cold::ColdRows;
use tidemark_history::reader::{ReadError, Reader};
use tidemark_proto::v1;
use tidemark_server::explain::Step;
use tokio::sync::{oneshot, watch};

/// Announced reads of one call.
pub(crate) struct SharedReads {
    /// Pays for reads of several queries. If it exceeds its memory, the sharing ends.
    job: Job,
    /// By the path of the table.
    announced: Mutex<BTreeMap<String, Vec<AnnouncedRead>>>,
    /// Each query holds a receiver for as long as the others should wait for it.
    awaited: watch::Sender<()>,
}

struct AnnouncedRead {
    /// Gone if the pass has ended.
    requests: Weak<ColdRequests>,
    days: Vec<DayStart>,
    reply: oneshot::Sender<TableRows>,
}

/// Result of a read, with the reader that keeps its memory reserved.
pub(super) struct TableRows {
    pub(super) rows: Result<Arc<ColdRows>, ReadError>,
    pub(super) reader: Arc<Reader>,
}

/// Claim to the rows of an announced read.
pub(super) struct Ticket(oneshot::Receiver<TableRows>);

/// A query's part in the shared reads.
pub(crate) struct Seat {
    reads: Arc<SharedReads>,
    awaited: Mutex<Option<watch::Receiver<()>>>,
}

impl SharedReads {
    pub(crate) fn new(job: &Job) -> Arc<Self> {
        Arc::new(Self { job: job.clone(), announced: Mutex::default(), awaited: watch::Sender::new(()) })
    }

    /// Adds a query. All must have their seats before the first one runs.
    pub(crate) fn seat(self: &Arc<Self>) -> Arc<Seat> {
        Arc::new(Seat { reads: Arc::clone(self), awaited: Mutex::new(Some(self.awaited.subscribe())) })
    }

    fn take(&self, table: &v1::Segment) -> Vec<AnnouncedRead> {
        self.announced.lock().unwrap_or_else(PoisonError::into_inner).remove(&table.path).unwrap_or_default()
    }
}

impl Seat {
    pub(super) fn announce(&self, file: &SelectedCold, requests: &Arc<ColdRequests>) -> Ticket {
        let (reply, rows) = oneshot::channel();
        let read = AnnouncedRead { requests: Arc::downgrade(requests), days: file.days.clone(), reply };
        let mut announced = self.reads.announced.lock().unwrap_or_else(PoisonError::into_inner);
        announced.entry(file.segment.path.clone()).or_default().push(read);
        Ticket(rows)
    }

    /// Ends the wait of the other queries for this one.
    pub(super) fn release_others(&self) {
        *self.awaited.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// Returns the rows of an announced read; `None` if the query must read them itself.
    pub(super) async fn rows(
        &self,
        executor: &QueryExecutor,
        table: &v1::Segment,
        ticket: Ticket,
    ) -> Option<TableRows> {
        let job = &self.reads.job;
        self.reads.awaited.closed().await;
        let announced = self.reads.take(table);
        if announced.len() > 1 && job.check().is_ok() {
            read_for_all(executor.reader(job), job, table, announced).await;
        } else {
            drop(announced);
        }
        ticket.0.await.ok()
    }
}

async fn read_for_all(reader: Reader, job: &Job, table: &v1::Segment, announced: Vec<AnnouncedRead>) {
    let mut requests = Vec::new();
    let mut replies = Vec::new();
    for read in announced {
        if let Some(pass) = read.requests.upgrade() {
            requests.push(pass.for_days(&read.days));
            replies.push(read.reply);
        }
    }
    Step::current().count("files read for several queries", 1);
    let results = reader.cold_rows_together(table, requests).await;
    if job.check().is_ok() {
        let reader = Arc::new(reader);
        for (reply, rows) in replies.into_iter().zip(results) {
            _ = reply.send(TableRows { rows, reader: Arc::clone(&reader) });
        }
    }
}

impl std::fmt::Debug for Seat {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Seat")
    }
}
