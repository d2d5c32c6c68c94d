//! Reads each file once for all queries of a call.
//!
//! Each pass announces its files, and waits until the other queries have announced those of their first pass. The second pass of a ranking waits
//! for the other rankings in the same way. The first one to reach a file then reads it for all. Sharing only saves work: a query that gets no
//! rows here reads the file itself, within its own budget.

use super::QueryExecutor;
use super::job::Job;
use super::pass::ReadPass;
use super::read::ColdRequests;
use super::segment_selection::{SelectedCold, SelectedSegment};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use tidemark_history::format::cold::ColdRows;
use tidemark_history::reader::{ReadError, Reader, ScanRequest, ShardFilter};
use tidemark_model::data::frames::frame::Frame;
use tidemark_proto::v1;
use tidemark_server::explain::Step;
use tokio::sync::{oneshot, watch};

/// Claims to the rows of announced reads.
pub(super) type ColdTicket = oneshot::Receiver<FileRows<Arc<ColdRows>>>;
pub(super) type SegmentTicket = oneshot::Receiver<FileRows<Vec<Arc<Frame>>>>;

type Reply<Rows> = oneshot::Sender<FileRows<Rows>>;

/// Result of a read, with the reader that keeps its memory reserved.
pub(super) struct FileRows<Rows> {
    pub(super) rows: Result<Rows, ReadError>,
    pub(super) reader: Arc<Reader>,
}

/// Announced reads of one call.
pub(crate) struct SharedReads {
    /// Pays for reads of several queries. If it exceeds its memory, the sharing ends.
    job: Job,
    queries: usize,
    cold: ByFile<ColdRead>,
    segments: ByFile<SegmentRead>,
    /// Each query holds a receiver for as long as the others should wait for its pass.
    first_passes: watch::Sender<()>,
    second_passes: watch::Sender<()>,
}

struct ColdRead {
    /// Gone if the pass has ended.
    requests: Weak<ColdRequests>,
    file: SelectedCold,
    reply: Reply<Arc<ColdRows>>,
}

struct SegmentRead {
    request: Arc<ScanRequest>,
    filter: Arc<ShardFilter>,
    reply: Reply<Vec<Arc<Frame>>>,
}

/// The ranges of sites in one table differ by their size.
struct ByFile<Read>(Mutex<BTreeMap<(String, u64), Vec<Read>>>);

impl<Read> ByFile<Read> {
    fn push(&self, file: &v1::Segment, read: Read) {
        self.0.lock().entry((file.path.clone(), file.size_bytes)).or_default().push(read);
    }

    /// Removes the reads of a file. Returns them if they are several, and the job can pay for them.
    fn take(&self, file: &v1::Segment, job: &Job) -> Option<Vec<Read>> {
        let reads = self.0.lock().remove(&(file.path.clone(), file.size_bytes))?;
        (reads.len() > 1 && job.check().is_ok()).then_some(reads)
    }
}

/// A query's part in the shared reads.
pub(crate) struct Participant {
    reads: Arc<SharedReads>,
    /// For the second pass, and then for the first one.
    awaited: Mutex<Vec<watch::Receiver<()>>>,
}

impl SharedReads {
    pub(crate) fn new(job: &Job, queries: usize) -> Arc<Self> {
        Arc::new(Self {
            job: job.clone(),
            queries,
            cold: ByFile(Mutex::default()),
            segments: ByFile(Mutex::default()),
            first_passes: watch::Sender::new(()),
            second_passes: watch::Sender::new(()),
        })
    }

    /// Adds a query. All must have joined before the first one runs.
    pub(crate) fn join(self: &Arc<Self>) -> Arc<Participant> {
        let awaited = Mutex::new(vec![self.second_passes.subscribe(), self.first_passes.subscribe()]);
        Arc::new(Participant { reads: Arc::clone(self), awaited })
    }

    async fn read_cold(&self, executor: &QueryExecutor, table: &v1::Segment) {
        let Some(reads) = self.cold.take(table, &self.job) else { return };
        let mut requests = Vec::new();
        let mut replies = Vec::new();
        for read in reads {
            if let Some(pass) = read.requests.upgrade() {
                requests.push(pass.for_file(&read.file));
                replies.push(read.reply);
            }
        }
        let reader = executor.reader(&self.job);
        let results = reader.cold_rows_together(table, requests).await;
        self.hand_out(reader, replies, results);
    }

    async fn read_segment(&self, executor: &QueryExecutor, segment: &v1::Segment) {
        let Some(mut reads) = self.segments.take(segment, &self.job) else { return };
        reads.retain(|read| !read.reply.is_closed());
        let requests: Vec<_> = reads.iter().map(|read| (&*read.request, &*read.filter)).collect();
        let reader = executor.reader(&self.job);
        let results = match reader.frames_together(segment, &requests).await {
            Ok(frames) => frames.into_iter().map(Ok).collect(),
            // Some queries may not need the damaged column.
            Err(ReadError::Damaged(_)) => return,
            Err(error) => vec![Err(error); reads.len()],
        };
        self.hand_out(reader, reads.into_iter().map(|read| read.reply).collect(), results);
    }

    fn hand_out<Rows>(
        &self,
        reader: Reader,
        replies: Vec<Reply<Rows>>,
        results: Vec<Result<Rows, ReadError>>,
    ) {
        if self.job.check().is_ok() {
            Step::current().count("files read for several queries", 1);
            let reader = Arc::new(reader);
            for (reply, rows) in replies.into_iter().zip(results) {
                _ = reply.send(FileRows { rows, reader: Arc::clone(&reader) });
            }
        }
    }
}

impl Participant {
    pub(super) fn has_others(&self) -> bool {
        self.reads.queries > 1
    }

    pub(super) fn announce_cold(&self, file: &SelectedCold, requests: &Arc<ColdRequests>) -> ColdTicket {
        let (reply, ticket) = oneshot::channel();
        let read = ColdRead { requests: Arc::downgrade(requests), file: file.clone(), reply };
        self.reads.cold.push(&file.segment, read);
        ticket
    }

    pub(super) fn announce_segment(
        &self,
        file: &SelectedSegment,
        filter: &Arc<ShardFilter>,
    ) -> SegmentTicket {
        let (reply, ticket) = oneshot::channel();
        let read = SegmentRead { request: Arc::clone(&file.request), filter: Arc::clone(filter), reply };
        self.reads.segments.push(&file.segment, read);
        ticket
    }

    /// Ends the wait of the other queries for the files of this pass. After a ranking, they still wait for its second pass.
    pub(super) fn end_announcements(&self, pass: &ReadPass) {
        let further_passes = usize::from(matches!(pass, ReadPass::UrlSums(_)));
        self.awaited.lock().truncate(further_passes);
    }

    /// Ends all waits of the other queries for this one.
    pub(super) fn release_others(&self) {
        self.awaited.lock().clear();
    }

    pub(super) async fn wait_for_others(&self, pass: &ReadPass) {
        let is_second = matches!(pass, ReadPass::Winners(_));
        let passes = if is_second { &self.reads.second_passes } else { &self.reads.first_passes };
        passes.closed().await;
    }

    /// Returns the rows of a cold table; `None` if the query must read them itself.
    pub(super) async fn cold_rows(
        &self,
        executor: &QueryExecutor,
        table: &v1::Segment,
        ticket: Option<ColdTicket>,
    ) -> Option<FileRows<Arc<ColdRows>>> {
        redeem(ticket?, self.reads.read_cold(executor, table)).await
    }

    /// Returns the frames of a segment; `None` if the query must read them itself.
    pub(super) async fn frames(
        &self,
        executor: &QueryExecutor,
        segment: &v1::Segment,
        ticket: Option<SegmentTicket>,
    ) -> Option<FileRows<Vec<Arc<Frame>>>> {
        redeem(ticket?, self.reads.read_segment(executor, segment)).await
    }
}

/// Returns the rows of a ticket, and reads its file unless another query has done so. That query may be in its second pass already, whose
/// announcement a further read would take away.
async fn redeem<T>(mut ticket: oneshot::Receiver<T>, read: impl Future<Output = ()>) -> Option<T> {
    match ticket.try_recv() {
        Err(oneshot::error::TryRecvError::Empty) => {
            read.await;
            ticket.await.ok()
        }
        answered => answered.ok(),
    }
}

impl std::fmt::Debug for Participant {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Participant")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_an_open_ticket_reads_its_file() {
        for served in [Some(7), None] {
            let (reply, ticket) = oneshot::channel();
            _ = served.map(|rows| reply.send(rows));
            assert_eq!(redeem(ticket, async { unreachable!() }).await, served);
        }
        let (reply, ticket) = oneshot::channel();
        assert_eq!(redeem(ticket, async { _ = reply.send(8) }).await, Some(8));
    }
}
