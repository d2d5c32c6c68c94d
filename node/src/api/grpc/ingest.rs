//! `Ingest`: receives events.

mod block_scope;
mod blocks;
mod earlier_limits;
mod future_events;
mod identities;
pub(crate) mod orders;
mod permitted_events;
mod repetitions;
mod rows;
mod site_parts;
mod votes;

use super::{Inner, Services};
use crate::ingest::admission::{Permit, main_site};
use crate::ingest::imported_days;
use crate::ingest::refusal::refusal;
use crate::replication::router::AdmittedBlock;
use blocks::accept_groups;
use futures::stream::{self, BoxStream, Stream, TryReadyChunksError};
use futures::{StreamExt as _, TryStreamExt as _};
use permitted_events::{PermittedEvents, RefusedRows};
use prost::Message as _;
use rows::RowBlocks;
use site_parts::site_name;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::identity_scope::SiteSet;
use tidemark_model::data::blocks::split::{BatchError, ReceivedBatch, SplitBatch, SplitRules};
use tidemark_model::data::events::event_ref::{EventRef, site_of};
use tidemark_model::data::events::rejection::{self, MAX_EXPLAINED};
use tidemark_model::data::events::sender_clock::ReceiverClock;
use tidemark_model::data::time::EventTime;
use tidemark_proto::encoded::EncodedBatch;
use tidemark_proto::v1;
use tidemark_proto::v1::{IgnoredWhy, Reason, RefusalReason};
use tidemark_proto::{
    CLOCK_OFFSET_METADATA, MAX_BATCH_BYTES, SEALED_ON_RECEIPT_METADATA, WITHHELD_SITES_METADATA,
};
use tidemark_server::access::Caller;
use tidemark_server::telemetry::trace::TraceContext;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status, Streaming};

/// Idle time after which a stream ends. A sender with new events opens another one, as after a restart.
const IDLE: Duration = Duration::from_secs(10 * 60);
/// Concurrent batches of rows per stream. They are acknowledged in order.
const BATCHES_PER_STREAM: usize = 64;
/// Blocks that are handled together if they arrive together. A client sends one block for each shard at a time.
const BLOCKS_PER_GROUP: usize = 256;
/// Concurrent blocks of one batch of rows. Without event ids a batch has at most one block per shard. Each event with an id is a block of
/// its own, and more of them would fill the queues to other nodes.
const BLOCKS_AT_A_TIME: usize = 1024;
const MAX_LOGGED_NAMES: usize = 8;

impl Inner {
    async fn accept_batch(
        &self,
        mut batch: EncodedBatch,
        clock: ReceiverClock,
        withheld: Option<SiteSet>,
        caller: &Caller,
    ) -> v1::BatchAck {
        let ack =
            v1::BatchAck { producer: batch.producer.clone(), seq: batch.seq, ..v1::BatchAck::default() };
        let refuse_batch = |refusal: v1::Refusal| {
            self.metrics.batches_refused.with([&refusal.reason().name()]).inc();
            v1::BatchAck { refused: Some(refusal), nothing_counted: true, ..ack.clone() }
        };
        let refuse_for = |reason: RefusalReason, message: String| refuse_batch(refusal(reason, message));
        let size_bytes = batch.encoded_len();
        if size_bytes > MAX_BATCH_BYTES {
            let message = format!("the batch has {size_bytes} bytes; at most {MAX_BATCH_BYTES} are possible");
            return refuse_for(RefusalReason::TooLarge, message);
        }
        let sealed_at = match batch.sealed_at_ms {
            0 => self.clock.now(),
            ms => EventTime::from_unix_ms(ms),
        };
        let permitted = PermittedEvents::of(&mut batch, caller);
        if batch.events.is_empty() && !permitted.refused.is_empty() {
            self.count_fields(&permitted.refused, &[]);
            self.keep_refused(&ack, sealed_at, permitted.refused_rows());
            return v1::BatchAck { rejected: permitted.refused, ..ack };
        }
        let keep_days = (clock == ReceiverClock::default()).then_some(self.keep_days);
        if let Err(refusal) = self.acceptance.admit_seal_time(sealed_at, self.clock.now(), keep_days) {
            return refuse_batch(refusal);
        }
        if !self.regions.foreign_sites().is_empty()
            && let Err(refusal) = self.check_region(events_by_site(&batch).keys().map(|site| &**site))
        {
            return refuse_batch(refusal);
        }
        if self.quotas.are_set()
            && let Err(over) = self.quotas.take(&events_by_site(&batch), size_bytes, self.clock.now())
        {
            self.log_refusal(&over);
            return refuse_batch(over.into());
        }
        let mut permit = match self.admission.admit_from(size_bytes, caller, || first_site(&batch)) {
            Ok(permit) => permit,
            Err(refused) => {
                self.log_refusal(&refused);
                return refuse_batch(refused.into());
            }
        };
        let rules = SplitRules {
            schema: Some(&self.rules.schema),
            keep_params: &self.row_params,
            times: if imported_days::is_import(&batch) { self.import_times } else { self.rules.times },
            shards: self.rules.shards,
        };
        let clock = ReceiverClock { is_seal_time: clock.is_seal_time || batch.sealed_at_ms == 0, ..clock };
        let received = ReceivedBatch { batch: &batch, clock, now: self.clock.now() };
        let withheld =
            if matches!(caller, Caller::Token(_)) { Some(permitted.withheld_sites()) } else { withheld };
        let RowBlocks { records, split: SplitBatch { blocks, mut rejected, ignored } } =
            match self.make_blocks(received, &rules, withheld).await {
                Ok(blocks) => blocks,
                Err(refusal) => return refuse_batch(refusal),
            };
        explain(&mut rejected, &batch);
        let refused_rows = permitted.with_rejected(&batch, &rejected);
        drop(batch);
        // Columns have a cell for each event and name, so they can be many times as large as the rows.
        let block_bytes: usize = blocks.iter().map(|block| block.columns.len()).sum();
        if block_bytes > 2 * size_bytes {
            drop(permit);
            permit = match self.admission.admit_from(block_bytes, caller, || main_site(&blocks)) {
                Ok(permit) => permit,
                Err(refused) => return refuse_batch(refused.into()),
            };
        }
        if let Err(refusal) = self.router.check_room(&blocks) {
            return refuse_batch(refusal);
        }
        if let Err(refusal) = self.replicate_all(records, &permit).await {
            return refuse_batch(refusal);
        }
        let acks = match self.replicate_rows(blocks, &permit, caller).await {
            Ok(acks) => acks,
            // Other blocks of the batch may have been counted.
            Err(refused) => {
                self.metrics.batches_refused.with([&refused.reason().name()]).inc();
                return v1::BatchAck { refused: Some(refused), ..ack };
            }
        };
        permitted.add_to(&mut rejected);
        self.count_fields(&rejected, &ignored);
        self.keep_refused(&ack, sealed_at, refused_rows);
        v1::BatchAck {
            accepted: acks.iter().map(|ack| ack.accepted).sum(),
            duplicate: acks.iter().map(|ack| ack.duplicate).sum(),
            rejected,
            ignored,
            ..ack
        }
    }

    /// Keeps copies of refused events. The sender does not repeat them.
    fn keep_refused(&self, ack: &v1::BatchAck, sealed_at: EventTime, rows: RefusedRows) {
        if let Some(refused) = &self.refused {
            refused.add_rows(ack, sealed_at, &rows);
        }
    }

    /// Replicates the blocks of a batch, some at a time.
    ///
    /// # Errors
    /// The first refusal.
    async fn replicate_all(
        &self,
        blocks: Vec<v1::Block>,
        permit: &Permit,
    ) -> Result<Vec<v1::BlockAck>, v1::Refusal> {
        let mut acks = Vec::with_capacity(blocks.len());
        let mut blocks = blocks.into_iter();
        while blocks.len() > 0 {
            let some = blocks.by_ref().take(BLOCKS_AT_A_TIME);
            let some = some.map(|block| AdmittedBlock { block, permit: permit.clone() }).collect();
            acks.extend(self.router.replicate(some).finish(&self.router).await);
            if let Some(refused) = acks.iter_mut().find_map(|ack| ack.refused.take()) {
                return Err(refused);
            }
        }
        Ok(acks)
    }

    /// Refuses events of sites that are bound to another region. Rejecting them would keep copies and receipts here, and give the same
    /// identity other events than in that region.
    fn check_region<'a>(&self, mut sites: impl Iterator<Item = &'a str>) -> Result<(), v1::Refusal> {
        let foreign = sites.find_map(|site| Some((site, self.regions.foreign_sites().region_of(site)?)));
        let Some((site, region)) = foreign else { return Ok(()) };
        let message =
            format!("{site} is bound to region {region}, so no event was counted: send its events there");
        Err(refusal(RefusalReason::SiteNotAllowed, message))
    }

    fn log_refusal(&self, refused: &dyn Error) {
        if let Some(left_out) = self.overloaded.due() {
            tracing::warn!(node = %self.id, reason = %refused, left_out, "refusing events: a limit is reached");
        }
    }

    fn count_fields(&self, rejected: &[v1::Rejection], ignored: &[v1::Ignored]) {
        let mut by_reason: BTreeMap<Reason, u64> = BTreeMap::new();
        for rejection in rejected {
            *by_reason.entry(rejection.reason()).or_default() += 1;
        }
        for (reason, events) in by_reason {
            self.metrics.events_rejected.with([&reason.name()]).add(events);
        }
        let mut by_why: BTreeMap<IgnoredWhy, u64> = BTreeMap::new();
        for ignored in ignored {
            *by_why.entry(ignored.why()).or_default() += u64::from(ignored.events);
        }
        for (why, fields) in by_why {
            self.metrics.fields_ignored.with([&why.name()]).add(fields);
        }
        self.log_ignored(ignored);
    }

    /// Logs values that events have and the schema lacks. The numbers do not show that they are missing.
    fn log_ignored(&self, ignored: &[v1::Ignored]) {
        let is_missed = |ignored: &&v1::Ignored| ignored.why() == IgnoredWhy::UnknownValue;
        let mut names = ignored.iter().filter(is_missed).map(|ignored| ignored.name.as_str()).peekable();
        if names.peek().is_some()
            && let Some(left_out) = self.ignored_names.due()
        {
            let names: Vec<&str> = names.take(MAX_LOGGED_NAMES).collect();
            let remedy = "count them with --add-measures, or stop sending them";
            tracing::info!(node = %self.id, ?names, left_out, remedy, "events have names that the schema lacks");
        }
    }
}

fn first_site(batch: &EncodedBatch) -> Option<String> {
    String::from_utf8(site_of(batch.events.first()?)?.to_vec()).ok()
}

/// Counts the events by site. Events of invalid sites are rejected later, and are left out.
fn events_by_site(batch: &EncodedBatch) -> BTreeMap<Cow<'_, str>, u32> {
    let sites: Vec<&[u8]> = batch.events.iter().filter_map(|event| site_of(event)).collect();
    let mut by_site = BTreeMap::new();
    // Batches mostly have runs of events of the same site.
    for events in sites.chunk_by(|a, b| a == b) {
        if let Some(site) = site_name(events[0]) {
            *by_site.entry(site).or_default() += events.len() as u32;
        }
    }
    by_site
}

/// Reads what a coordinator says about the times of the batches of a call.
fn receiver_clock(metadata: &MetadataMap) -> ReceiverClock {
    let offset = metadata.get(CLOCK_OFFSET_METADATA).and_then(|offset| offset.to_str().ok());
    ReceiverClock {
        is_seal_time: metadata.contains_key(SEALED_ON_RECEIPT_METADATA),
        offset_ms: offset.and_then(|offset| offset.parse().ok()),
    }
}

/// Reads the sites whose events a coordinator has removed from the batch of a call.
fn withheld_sites(metadata: &MetadataMap) -> Option<SiteSet> {
    let lines = metadata.get_bin(WITHHELD_SITES_METADATA)?.to_bytes().ok()?;
    Some(lines.split(|&byte| byte == b'\n').filter_map(site_name).map(Cow::into_owned).collect())
}

fn refusal_reason(error: &BatchError) -> RefusalReason {
    match error {
        BatchError::Empty => RefusalReason::Empty,
        BatchError::Producer(_) => RefusalReason::BadProducer,
        BatchError::TooManyEvents(_) => RefusalReason::TooLarge,
        BatchError::SealTime(_) => RefusalReason::BadSealTime,
    }
}

/// Adds a message to the first rejections of a batch.
fn explain(rejected: &mut [v1::Rejection], batch: &EncodedBatch) {
    let mut event = EventRef::default();
    for rejection in rejected.iter_mut().take(MAX_EXPLAINED) {
        let encoded = batch.events.get(rejection.index as usize);
        if encoded.is_none_or(|encoded| event.read(encoded).is_err()) {
            event = EventRef::default();
        }
        rejection.message = rejection::explain(rejection.reason(), &event);
    }
}

/// Ends a stream after [`IDLE`] without an item.
fn until_idle<T>(stream: impl Stream<Item = T>) -> impl Stream<Item = T> {
    use tokio_stream::StreamExt;
    StreamExt::map_while(StreamExt::timeout(stream, IDLE), Result::ok)
}

type AckStream<T> = BoxStream<'static, Result<T, Status>>;

#[tonic::async_trait]
impl v1::ingest_server::Ingest for Services {
    type SendRowsStream = AckStream<v1::BatchAck>;

    async fn send_rows(
        &self,
        request: Request<Streaming<EncodedBatch>>,
    ) -> Result<Response<AckStream<v1::BatchAck>>, Status> {
        let inner = Arc::clone(&self.0);
        let caller = Caller::of(request.extensions());
        // On shutdown, accepted batches are acknowledged and the stream ends. The sender opens another one elsewhere.
        let trace = TraceContext::current();
        let clock = receiver_clock(request.metadata());
        let withheld = withheld_sites(request.metadata());
        let batches = request.into_inner().take_until(self.0.shutdown.clone().cancelled_owned());
        let batches = caller.while_allowed(until_idle(batches));
        let acks = batches.map(move |batch| {
            let inner = Arc::clone(&inner);
            let caller = caller.clone();
            let trace = trace.clone();
            let withheld = withheld.clone();
            async move {
                let batch = batch?;
                let events = batch.events.len();
                inner.acceptance.until_peers_are_met(&inner.view).await;
                let ack = trace.attach(inner.accept_batch(batch, clock, withheld, &caller)).await;
                inner.metrics.flow().batch(events, &ack);
                Ok(ack)
            }
        });
        Ok(Response::new(acks.buffered(BATCHES_PER_STREAM).boxed()))
    }

    type SendBlocksStream = AckStream<v1::BlockAck>;

    async fn send_blocks(
        &self,
        request: Request<Streaming<v1::Block>>,
    ) -> Result<Response<AckStream<v1::BlockAck>>, Status> {
        let inner = Arc::clone(&self.0);
        let caller = Caller::of(request.extensions());
        // On shutdown, accepted blocks are acknowledged and the stream ends. The sender opens another one elsewhere.
        let blocks = request.into_inner().take_until(self.0.shutdown.clone().cancelled_owned());
        let groups = caller.while_allowed(until_idle(blocks)).try_ready_chunks(BLOCKS_PER_GROUP);
        let groups = groups.flat_map(|group| match group {
            Ok(blocks) => stream::iter(vec![Ok(blocks)]),
            Err(TryReadyChunksError(blocks, status)) => stream::iter(vec![Ok(blocks), Err(status)]),
        });
        let acks = accept_groups(inner, caller, groups).flat_map(|acks| match acks {
            Ok(acks) => stream::iter(acks.into_iter().map(Ok).collect::<Vec<_>>()),
            Err(status) => stream::iter(vec![Err(status)]),
        });
        Ok(Response::new(acks.boxed()))
    }

    type SendBlockBatchesStream = AckStream<v1::BlockAcks>;

    async fn send_block_batches(
        &self,
        request: Request<Streaming<v1::BlockBatch>>,
    ) -> Result<Response<AckStream<v1::BlockAcks>>, Status> {
        let caller = Caller::of(request.extensions());
        let batches = request.into_inner().take_until(self.0.shutdown.clone().cancelled_owned());
        let groups = caller.while_allowed(until_idle(batches)).map_ok(|batch| batch.blocks);
        let acks = accept_groups(Arc::clone(&self.0), caller, groups);
        Ok(Response::new(acks.map(|acks| Ok(v1::BlockAcks { acks: acks? })).boxed()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::{Instant, sleep};

    #[tokio::test(start_paused = true)]
    async fn only_a_stream_that_sends_nothing_for_the_idle_time_ends() {
        let now_and_then = stream::unfold(0, async |sent| {
            // No item for a very long time after the fifth.
            sleep(if sent < 5 { IDLE / 2 } else { IDLE * 100 }).await;
            Some((sent, sent + 1))
        });
        let start = Instant::now();
        let came: Vec<u32> = futures::StreamExt::collect(until_idle(now_and_then)).await;
        assert_eq!(came, [0, 1, 2, 3, 4]);
        assert_eq!(start.elapsed(), IDLE / 2 * 5 + IDLE);
    }
}
