//! `Regions`: answers the calls of other regions.
//!
//! Invariant: no reply has an event of a site that is bound to another region than the caller's. Only the identities of its blocks leave.

use super::comparison::{committed_blocks, newest_commit};
use super::wire::{
    MESSAGE_BYTES, digest, malformed, pack, read_bucket, read_coverage, write_bucket, write_coverage,
};
use super::{Exchange, ExchangeError, OtherRegion};
use crate::committed::history::HistoryError;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use prost::Message;
use std::collections::BTreeSet;
use std::sync::Arc;
use tidemark_history::catalog::{DayHistory, DayRecord};
use tidemark_history::day::DayStart;
use tidemark_history::erasures;
use tidemark_history::reader::archive::ArchiveReader;
use tidemark_history::regions::old_days;
use tidemark_history::regions::parts::{CoverageByShard, SharedPart, WantedParts, shared_parts};
use tidemark_journal::{Entry, ReadError};
use tidemark_model::cluster::region::SiteBindings;
use tidemark_model::data::blocks::block::DecodedBlock;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::blocks::slice::BlockPart;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical::is_same_site;
use tidemark_proto::v1;
use tidemark_server::regions::check_protocol;
use tidemark_server::work;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

/// Blocks in one listing of the journal.
const MAX_LISTED: usize = 500_000;
/// Erasures in one reply. Each is a request to the store.
const MAX_ERASURES: usize = 50;

type Replies<T> = BoxStream<'static, Result<T, Status>>;

impl From<ExchangeError> for Status {
    fn from(error: ExchangeError) -> Self {
        match error {
            ExchangeError::Call(status) => status,
            error => Self::unavailable(error.to_string()),
        }
    }
}

impl OtherRegion {
    /// Counts a message against the bandwidth. Returns the time at which it may be sent.
    fn charge(&self, message: &impl Message) -> Instant {
        let bytes = message.encoded_len();
        self.series.sent_bytes.add(bytes as u64);
        self.pacer.reserve(bytes, Instant::now())
    }

    async fn paced<T: Message>(&self, message: T) -> T {
        sleep_until(self.charge(&message)).await;
        message
    }
}

/// Sender of the messages of one call.
struct Transfer<T> {
    region: Arc<OtherRegion>,
    messages: mpsc::Sender<Result<T, Status>>,
}

impl<T: Message> Transfer<T> {
    async fn send(&self, message: T) {
        // If the caller has left, the task is cancelled.
        _ = self.messages.send(Ok(self.region.paced(message).await)).await;
    }
}

/// Splits items into runs of about `size` bytes.
fn messages_of<T>(items: Vec<T>, size: usize, bytes_of: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let mut messages: Vec<Vec<T>> = Vec::new();
    let mut bytes = size;
    for item in items {
        if bytes >= size {
            messages.push(Vec::new());
            bytes = 0;
        }
        bytes += bytes_of(&item);
        if let Some(message) = messages.last_mut() {
            message.push(item);
        }
    }
    messages
}

impl Exchange {
    /// Returns the size of a message before compression. New events wait behind it, so it takes half a second at most.
    fn message_bytes(&self) -> usize {
        (self.node.config.region_bandwidth / 2).min(MESSAGE_BYTES as u64) as usize
    }

    fn caller(&self, name: &str, metadata: &MetadataMap) -> Result<&Arc<OtherRegion>, Status> {
        let unknown = || format!("region {:?} does not have {name:?} in --region-nodes", self.name());
        let region = self.other(name).ok_or_else(|| Status::permission_denied(unknown()))?;
        check_protocol(metadata, name).map_err(Status::failed_precondition)?;
        Ok(region)
    }

    /// Returns the sites whose events a region must not get. It gets those of its own sites, which were accepted here before their binding.
    fn withheld_from(&self, region: &OtherRegion) -> SiteBindings {
        self.bindings.outside(Some(region.watcher.name()))
    }

    fn timeline(&self) -> String {
        self.node.history.timeline().map(|timeline| timeline.to_string()).unwrap_or_default()
    }

    /// Returns the journal's blocks of these shards after a cursor, in the order of their places.
    fn entries_after(
        &self,
        shards: impl Iterator<Item = ShardId>,
        after: Option<v1::JournalCursor>,
    ) -> Vec<Entry> {
        let journal = &self.node.resources.journal;
        let of_shard = |shard| match after.filter(|cursor| cursor.run == self.node.run) {
            Some(cursor) => journal.blocks_after(shard, (cursor.file, cursor.offset)),
            None => journal.blocks(shard),
        };
        let mut entries: Vec<Entry> = shards.flat_map(of_shard).collect();
        entries.sort_by_key(Entry::place);
        entries
    }

    /// Blocks the thread.
    fn list_journal(&self, request: &v1::ListJournalRequest) -> Result<v1::ListJournalReply, ExchangeError> {
        let shards: Option<BTreeSet<ShardId>> =
            request.shards.iter().map(|&shard| self.node.resources.rules.shards.shard(shard)).collect();
        let shards = shards.ok_or_else(|| malformed("the shards"))?;
        // Completeness is checked first. Each block that it covers is then in the journal, or in the commits that are listed last.
        let routing = self.routing();
        let is_complete = |shard: &&ShardId| {
            routing.has_reconciled_with(&request.nodes) && self.is_complete(&routing, **shard)
        };
        let complete = shards.iter().filter(is_complete).map(|shard| shard.get()).collect();
        // A block that is written meanwhile could have an earlier place than one of a shard that is read later.
        let end = self.node.resources.journal.last_place();
        let mut entries = self.entries_after(shards.into_iter(), request.after);
        entries.retain(|entry| Some(entry.place()) <= end);
        let has_more = entries.len() > MAX_LISTED;
        entries.truncate(MAX_LISTED);
        let mut holds = CoverageByShard::new();
        for Entry { id, .. } in &entries {
            holds.entry(id.shard).or_default().insert(id.producer, id.seq);
        }
        let until = entries.last().map(Entry::place).map(|(file, offset)| v1::JournalCursor {
            run: self.node.run,
            file,
            offset,
        });
        let committed = self.committed()?;
        let timeline = xxh3_64(self.timeline().as_bytes());
        let now = self.node.clock.now();
        let mut commits_tag = Xxh3::with_seed(timeline);
        for day in committed.history().into_iter().flat_map(|history| history.all_days()) {
            commits_tag.update(&self.tag_of(day, timeline, now).to_le_bytes());
        }
        Ok(v1::ListJournalReply {
            holds: write_coverage(&holds),
            until: until.or(request.after),
            scoped_from_ms: self.node.acceptance.scopes().scoped_from_ms(),
            has_more,
            complete,
            commits_tag: commits_tag.digest(),
        })
    }

    /// Returns a hash that changes with each commit and replacement of a day.
    fn tag_of(&self, day: &DayHistory, timeline: u64, now: EventTime) -> u64 {
        let mut tag = Xxh3::with_seed(timeline);
        let replacement = day.replacement().map_or(0, |replacement| replacement.number);
        let is_old = old_days::is_old(day, &self.node.retention, now);
        let commits =
            day.commits().flat_map(|commit| [commit.bucket().as_unix_seconds().into(), commit.number()]);
        for number in
            [day.start().as_unix_seconds().into(), replacement, is_old.into()].into_iter().chain(commits)
        {
            tag.update(&u64::to_le_bytes(number));
        }
        tag.digest()
    }

    /// Blocks the thread.
    fn list_days(&self, known_tags: &BTreeSet<u64>) -> Result<v1::ListCommitsReply, ExchangeError> {
        let committed = self.committed()?;
        let timeline = self.timeline();
        let seed = xxh3_64(timeline.as_bytes());
        let now = self.node.clock.now();
        let tagged = committed
            .history()
            .into_iter()
            .flat_map(|history| history.all_days())
            .map(|day| (day, self.tag_of(day, seed, now)));
        let days = tagged.filter(|(_, tag)| !known_tags.contains(tag)).map(|(day, tag)| v1::ListedDay {
            day_start_s: day.start().as_unix_seconds(),
            tag,
            is_old: old_days::is_old(day, &self.node.retention, now),
            coverage_checksum: day
                .record()
                .and_then(DayRecord::coverage)
                .map_or(0, |segment| segment.checksum),
            replaced: day.start().buckets().map(|bucket| day.bucket(bucket).through).collect(),
            newest: day.start().buckets().map(|bucket| day.next_number(bucket) - 1).collect(),
        });
        Ok(v1::ListCommitsReply { days: days.collect(), timeline })
    }

    /// Reads and compresses blocks of the journal. Blocks the thread.
    fn pack_journaled(&self, entries: &[Entry], withheld: &SiteBindings) -> Result<v1::PackedBlocks, Status> {
        let mut blocks = Vec::with_capacity(entries.len());
        let mut decoded = DecodedBlock::default();
        for entry in entries {
            let block = match self.node.resources.journal.read(entry) {
                Ok(block) => block,
                Err(ReadError::Trimmed { .. }) => continue,
                Err(error) => return Err(Status::data_loss(error.to_string())),
            };
            if self.bindings.is_empty() {
                blocks.push(block);
                continue;
            }
            decoded
                .read(&block, self.node.resources.rules.shards)
                .map_err(|error| Status::data_loss(error.to_string()))?;
            // The region of the original may still expect it from a sender, and would take that for a repetition.
            if decoded.is_reduced() {
                continue;
            }
            let mut part = BlockPart::whole(&decoded);
            blocks.push(if withheld.remove_bound(&decoded, &mut part) {
                part.to_reduced_block(&block, &decoded)
            } else {
                block
            });
        }
        let parts = blocks.into_iter().map(|block| SharedPart { block, forgotten: Vec::new() });
        Ok(v1::PackedBlocks { packed: pack(parts)?, bucket_start_s: 0 })
    }

    async fn send_journaled(
        self: Arc<Self>,
        request: v1::PullJournalRequest,
        transfer: &Transfer<v1::PackedBlocks>,
    ) -> Result<(), ExchangeError> {
        let size = self.message_bytes();
        let wanted = read_coverage(&request.wanted, self.node.resources.rules.shards)?;
        let exchange = Arc::clone(&self);
        let select = move || {
            let mut entries = exchange.entries_after(wanted.keys().copied(), request.after);
            entries.retain(|Entry { id, .. }| wanted[&id.shard].contains(id.producer, id.seq));
            messages_of(entries, size, |entry| entry.record_bytes() as usize)
        };
        for entries in work::run(select).await {
            let exchange = Arc::clone(&self);
            let withheld = self.withheld_from(&transfer.region);
            transfer.send(work::run(move || exchange.pack_journaled(&entries, &withheld)).await?).await;
        }
        Ok(())
    }

    async fn compare_buckets(
        &self,
        request: v1::CompareCommitsRequest,
    ) -> Result<v1::CompareCommitsReply, ExchangeError> {
        let committed = self.committed()?;
        if request.timeline != self.timeline() {
            return Err(Status::failed_precondition("its store was replaced").into());
        }
        let buckets = request.buckets.iter().map(|asked| Ok((read_bucket(asked.bucket_start_s)?, *asked)));
        let buckets = buckets.collect::<Result<Vec<_>, Status>>()?;
        let &(first, _) = buckets.first().ok_or_else(|| malformed("the buckets"))?;
        if buckets.iter().any(|(bucket, asked)| newest_commit(&committed, *bucket) < asked.newest) {
            self.node.history.refresh_buckets(&[first]).await;
        }
        let committed = self.node.history.load_day(DayStart::of(first)).await?;
        let shards = self.node.resources.rules.shards;
        let compare = move || {
            let mut reply = v1::CompareCommitsReply::default();
            let mut bytes = 0;
            for (bucket, asked) in buckets {
                let newest = newest_commit(&committed, bucket);
                if newest < asked.newest {
                    return Err(HistoryError::Outdated);
                }
                let mut coverage = write_bucket(bucket, &committed_blocks(&committed, bucket, shards)?);
                if digest(&coverage) == asked.digest {
                    coverage.shards.clear();
                }
                bytes += coverage.encoded_len();
                reply.buckets.push(v1::ComparedBucket { coverage: Some(coverage), newest });
                if bytes >= MESSAGE_BYTES {
                    break;
                }
            }
            Ok(reply)
        };
        Ok(work::run(compare).await?)
    }

    async fn send_committed(
        &self,
        request: v1::PullCommitsRequest,
        transfer: &Transfer<v1::PackedBlocks>,
    ) -> Result<(), ExchangeError> {
        // The semaphore is never closed.
        let _turn = self.history_transfers.acquire().await;
        let context = self.job_context()?;
        let history = self.committed()?.history().cloned().ok_or(HistoryError::NotLoaded)?;
        let archive = ArchiveReader::default();
        for v1::BucketCoverage { bucket_start_s, shards } in request.wanted {
            let blocks = read_coverage(&shards, self.node.resources.rules.shards)?;
            let wanted = Arc::new(WantedParts { bucket: read_bucket(bucket_start_s)?, blocks });
            for segment in wanted.segments(&history) {
                let parts = shared_parts(
                    &context,
                    &archive,
                    &segment,
                    Arc::clone(&wanted),
                    self.withheld_from(&transfer.region),
                )
                .await?;
                for parts in messages_of(parts, self.message_bytes(), |part| part.block.encoded_len()) {
                    transfer
                        .send(v1::PackedBlocks {
                            packed: work::run(move || pack(parts)).await?,
                            bucket_start_s,
                        })
                        .await;
                }
            }
        }
        Ok(())
    }

    async fn send_segment(
        &self,
        request: v1::PullSegmentRequest,
        transfer: &Transfer<v1::SegmentChunk>,
    ) -> Result<(), ExchangeError> {
        let _turn = self.history_transfers.acquire().await;
        let segment = request.segment.ok_or_else(|| malformed("a file"))?;
        let Some((copy, bytes)) =
            old_days::shared_segment(&self.job_context()?, &segment, &self.withheld_from(&transfer.region))
                .await?
        else {
            transfer.send(v1::SegmentChunk::default()).await;
            return Ok(());
        };
        // Files are compressed already.
        let size = self.message_bytes() / 4;
        for start in (request.offset as usize..bytes.len()).step_by(size) {
            let bytes = bytes.slice(start..bytes.len().min(start + size));
            transfer.send(v1::SegmentChunk { segment: Some(copy.clone()), bytes }).await;
        }
        Ok(())
    }

    async fn new_erasures(
        &self,
        request: v1::ListErasuresRequest,
    ) -> Result<v1::ListErasuresReply, ExchangeError> {
        self.committed()?;
        let ids: BTreeSet<u64> = request.ids.into_iter().collect();
        let store = self.node.history.store();
        let kept_from = self.node.clock.now().minus(erasures::KEEP).as_unix_ms();
        let mut reply = v1::ListErasuresReply::default();
        for &id in erasures::list(store).await?.requested.difference(&ids) {
            // An expired request would come back to the region that has deleted it.
            let erasure = erasures::read(store, id).await?.filter(|erasure| erasure.time_ms > kept_from);
            let Some(erasure) = erasure else { continue };
            // The hash of a visitor of a bound site goes only to regions that have events of the site.
            let is_stored = request.stored_bound_sites.iter().any(|site| is_same_site(site, &erasure.site));
            if is_stored || !self.bindings.is_bound(&erasure.site) {
                reply.erasures.push(erasure);
            }
            if reply.erasures.len() == MAX_ERASURES {
                break;
            }
        }
        Ok(reply)
    }
}

/// Service of a node for other regions.
#[derive(Clone)]
pub(crate) struct RegionService {
    pub(crate) exchange: Arc<Exchange>,
    /// Ends open streams.
    pub(crate) shutdown: CancellationToken,
}

impl RegionService {
    /// Runs a transfer until it ends, its caller leaves, or the node stops. Only a complete transfer ends without an error.
    fn transfer<T: Message + 'static, F: Future<Output = Result<(), ExchangeError>> + Send + 'static>(
        &self,
        region: &Arc<OtherRegion>,
        send: impl FnOnce(Arc<Exchange>, Transfer<T>) -> F,
    ) -> Response<Replies<T>> {
        let region = Arc::clone(region);
        let (messages, replies) = mpsc::channel(1);
        let sending = send(Arc::clone(&self.exchange), Transfer { region, messages: messages.clone() });
        let shutdown = self.shutdown.clone();
        tokio::spawn(async move {
            let outcome = tokio::select! {
                biased;
                () = messages.closed() => return,
                () = shutdown.cancelled() => Err(Status::unavailable("the node is stopping")),
                outcome = sending => outcome.map_err(Status::from),
            };
            if let Err(status) = outcome {
                _ = messages.send(Err(status)).await;
            }
        });
        Response::new(ReceiverStream::new(replies).boxed())
    }
}

#[tonic::async_trait]
impl v1::regions_server::Regions for RegionService {
    async fn list_journal(
        &self,
        request: Request<v1::ListJournalRequest>,
    ) -> Result<Response<v1::ListJournalReply>, Status> {
        let region = self.exchange.caller(&request.get_ref().region, request.metadata())?;
        let exchange = Arc::clone(&self.exchange);
        let reply = work::run(move || exchange.list_journal(request.get_ref())).await?;
        // Listings do not wait for their share: they decide whether answers are complete.
        region.charge(&reply);
        Ok(Response::new(reply))
    }

    type PullJournalStream = Replies<v1::PackedBlocks>;

    async fn pull_journal(
        &self,
        request: Request<v1::PullJournalRequest>,
    ) -> Result<Response<Self::PullJournalStream>, Status> {
        let region = self.exchange.caller(&request.get_ref().region, request.metadata())?;
        let request = request.into_inner();
        Ok(self.transfer(region, |exchange, transfer| async move {
            exchange.send_journaled(request, &transfer).await
        }))
    }

    async fn list_commits(
        &self,
        request: Request<v1::ListCommitsRequest>,
    ) -> Result<Response<v1::ListCommitsReply>, Status> {
        let region = self.exchange.caller(&request.get_ref().region, request.metadata())?;
        let exchange = Arc::clone(&self.exchange);
        let reply =
            work::run(move || exchange.list_days(&request.into_inner().tags.into_iter().collect())).await?;
        region.charge(&reply);
        Ok(Response::new(reply))
    }

    async fn compare_commits(
        &self,
        request: Request<v1::CompareCommitsRequest>,
    ) -> Result<Response<v1::CompareCommitsReply>, Status> {
        let region = self.exchange.caller(&request.get_ref().region, request.metadata())?;
        let reply = self.exchange.compare_buckets(request.into_inner()).await?;
        Ok(Response::new(region.paced(reply).await))
    }

    type PullCommitsStream = Replies<v1::PackedBlocks>;

    async fn pull_commits(
        &self,
        request: Request<v1::PullCommitsRequest>,
    ) -> Result<Response<Self::PullCommitsStream>, Status> {
        let region = self.exchange.caller(&request.get_ref().region, request.metadata())?;
        let request = request.into_inner();
        Ok(self.transfer(region, |exchange, transfer| async move {
            exchange.send_committed(request, &transfer).await
        }))
    }

    async fn list_old_days(
        &self,
        request: Request<v1::ListOldDaysRequest>,
    ) -> Result<Response<v1::ListOldDaysReply>, Status> {
        let node = &self.exchange.node;
        let region = self.exchange.caller(&request.get_ref().region, request.metadata())?;
        let bindings = &self.exchange.withheld_from(region);
        let committed = self.exchange.committed().map_err(ExchangeError::from)?;
        let days = committed
            .history()
            .map(|history| old_days::records(history, bindings, &node.retention, node.clock.now()));
        Ok(Response::new(region.paced(v1::ListOldDaysReply { days: days.unwrap_or_default() }).await))
    }

    type PullSegmentStream = Replies<v1::SegmentChunk>;

    async fn pull_segment(
        &self,
        request: Request<v1::PullSegmentRequest>,
    ) -> Result<Response<Self::PullSegmentStream>, Status> {
        let region = self.exchange.caller(&request.get_ref().region, request.metadata())?;
        let request = request.into_inner();
        Ok(self.transfer(region, |exchange, transfer| async move {
            exchange.send_segment(request, &transfer).await
        }))
    }

    async fn list_erasures(
        &self,
        request: Request<v1::ListErasuresRequest>,
    ) -> Result<Response<v1::ListErasuresReply>, Status> {
        let region = self.exchange.caller(&request.get_ref().region, request.metadata())?;
        let reply = self.exchange.new_erasures(request.into_inner()).await?;
        region.charge(&reply);
        Ok(Response::new(reply))
    }
}
