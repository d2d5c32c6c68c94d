//! `Ingest`: receives events.
//!
//! Owns: accepting batches of rows and blocks, and acknowledging them.
//! Does not own: splitting batches into blocks (`tidemark_model::data::split`), replicating blocks (`router`).

pub(crate) mod earlier_releases;
mod permitted_events;
mod repetitions;

use super::{Inner, Services};
use crate::ingest::admission::Permit;
use crate::ingest::refusal::{refusal, refuse};
use crate::replication::router::AdmittedBlock;
use crate::shard::ApplyError;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream, Stream};
use permitted_events::{PermittedEvents, RefusedRows};
use prost::Message as _;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::block::{BlockId, DecodedBlock};
use tidemark_model::data::canonical;
use tidemark_model::data::event::TimeRules;
use tidemark_model::data::event_ref::{EventRef, site_of};
use tidemark_model::data::rejection::{self, MAX_EXPLAINED};
use tidemark_model::data::sender_clock::ReceiverClock;
use tidemark_model::data::site_events::SiteEvents;
use tidemark_model::data::split::{BatchError, ReceivedBatch, SplitBatch, SplitRules};
use tidemark_model::data::time::EventTime;
use tidemark_model::data::time_filter::{FilteredBlock, filter_by_time};
use tidemark_proto::encoded::EncodedBatch;
use tidemark_proto::v1;
use tidemark_proto::v1::{IgnoredWhy, Reason, RefusalReason};
use tidemark_proto::{CLOCK_OFFSET_METADATA, MAX_BATCH_BYTES, SEALED_ON_RECEIPT_METADATA};
use tidemark_server::access::Caller;
use tidemark_server::telemetry::trace::TraceContext;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status, Streaming};

/// Idle time after which a stream ends. A sender with new events opens another one, as after a restart.
const IDLE: Duration = Duration::from_secs(10 * 60);
/// Concurrent batches of rows per stream. They are acknowledged in order.
const BATCHES_PER_STREAM: usize = 64;
/// Concurrent groups of blocks per stream. More than the queue of one slow owner accepts, so that it does not delay the other owners.
const GROUPS_PER_STREAM: usize = 512;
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
        let permit = match self.admission.admit(size_bytes) {
            Ok(permit) => permit,
            Err(refused) => {
                self.log_refusal(&refused);
                return refuse_batch(refused.into());
            }
        };
        let rules = SplitRules {
            schema: Some(&self.rules.schema),
            keep_params: &self.keep_params,
            times: self.rules.times,
            shards: self.rules.shards,
        };
        let clock = ReceiverClock { is_seal_time: clock.is_seal_time || batch.sealed_at_ms == 0, ..clock };
        let received = ReceivedBatch { batch: &batch, clock, now: self.clock.now() };
        let split = match received.split(&rules) {
            Ok(split) => split,
            Err(error) => return refuse_for(refusal_reason(&error), error.to_string()),
        };
        let SplitBatch { blocks, mut rejected, ignored } =
            match self.split_as_before(received, &rules, sealed_at, split).await {
                Ok(split) => split,
                Err(refusal) => return refuse_batch(refusal),
            };
        explain(&mut rejected, &batch);
        let refused_rows = permitted.with_rejected(&batch, &rejected);
        drop(batch);
        if let Err(refusal) = self.router.check_room(&blocks.iter().collect::<Vec<_>>()) {
            return refuse_batch(refusal);
        }
        let acks = match self.replicate_all(blocks, &permit).await {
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
            acks.extend(self.router.replicate(some).await);
            if let Some(refused) = acks.iter_mut().find_map(|ack| ack.refused.take()) {
                return Err(refused);
            }
        }
        Ok(acks)
    }

    /// Replicates blocks. Returns an acknowledgement for each, in any order. Events with unacceptable times are removed here, and
    /// nowhere else.
    async fn accept_blocks(&self, blocks: Vec<v1::Block>, caller: &Caller) -> Vec<v1::BlockAck> {
        let mut acks = Vec::new();
        let mut admitted = Vec::new();
        let mut removed = Vec::new();
        let times = self.acceptance.rules().times_for_block(self.clock.now());
        for block in blocks {
            let event_count = block.event_count;
            match self.admit(&block, times, caller) {
                Err(refusal) if refusal.reason() == RefusalReason::BadSealTime => {
                    acks.push((event_count, self.acknowledge_if_committed(&block, refusal).await));
                }
                Err(refusal) => acks.push((event_count, refuse(&block, refusal))),
                Ok(permit) => match filter_by_time(&block, times, self.rules.shards) {
                    None => {
                        admitted.push(AdmittedBlock { block, permit });
                        removed.push((event_count, None));
                    }
                    Some(FilteredBlock { block: filtered, rejected }) => {
                        admitted.push(AdmittedBlock { block: filtered, permit });
                        removed.push((event_count, Some((block, rejected))));
                    }
                },
            }
        }
        let room =
            self.router.check_room(&admitted.iter().map(|admitted| &admitted.block).collect::<Vec<_>>());
        let replicated = match room {
            Ok(()) => self.router.replicate(admitted).await,
            Err(refusal) => {
                admitted.iter().map(|admitted| refuse(&admitted.block, refusal.clone())).collect()
            }
        };
        for (ack, (event_count, removed)) in replicated.into_iter().zip(removed) {
            let Some((block, rejected)) = removed else {
                acks.push((event_count, ack));
                continue;
            };
            if let Some(refused) = self.refused.as_ref().filter(|_| ack.refused.is_none()) {
                refused.add_block(&block, times, self.rules.shards);
            }
            acks.push((event_count, self.with_rejected(ack, rejected)));
        }
        for (event_count, ack) in &acks {
            if !ack.ignored.is_empty() {
                self.count_fields(&[], &ack.ignored);
            }
            if let Some(refused) = &ack.refused {
                self.metrics.batches_refused.with([&refused.reason().name()]).inc();
            }
            self.metrics.flow().block(*event_count, ack);
        }
        acks.into_iter().map(|(_, ack)| ack).collect()
    }

    /// Adds the events that were removed from a block to its acknowledgement.
    fn with_rejected(&self, mut ack: v1::BlockAck, rejected: BTreeMap<Reason, u32>) -> v1::BlockAck {
        if ack.refused.is_none() {
            for (&reason, &events) in &rejected {
                self.metrics.events_rejected.with([&reason.name()]).add(events.into());
            }
            let counts = rejected.into_iter();
            ack.rejected
                .extend(counts.map(|(reason, events)| v1::ReasonCount { reason: reason.into(), events }));
        }
        ack
    }

    /// Checks size, seal time, identity, sites and quotas of a block, and reserves memory for it.
    fn admit(&self, block: &v1::Block, times: TimeRules, caller: &Caller) -> Result<Permit, v1::Refusal> {
        let size_bytes = block.encoded_len();
        if size_bytes > MAX_BATCH_BYTES {
            let message = format!("the block has {size_bytes} bytes; at most {MAX_BATCH_BYTES} are possible");
            return Err(refusal(RefusalReason::TooLarge, message));
        }
        let sealed_at = EventTime::from_unix_ms(block.sealed_at_ms);
        if let Err(wrong) = times.check_seal_time(sealed_at, self.clock.now()) {
            return Err(refusal(RefusalReason::BadSealTime, wrong.to_owned()));
        }
        BlockId::of(block, self.rules.shards).map_err(|error| v1::Refusal::from(&ApplyError::from(error)))?;
        self.check_sites(block, caller)?;
        // Blocks are forwarded without being read. An owner refuses a block that cannot be read.
        if self.quotas.are_set()
            && let Some(site_events) = SiteEvents::of(block)
        {
            let mut by_site = BTreeMap::new();
            for (site, events) in site_events.iter() {
                *by_site.entry(canonical::site_name(site)).or_default() += events;
            }
            self.quotas.take(&by_site, size_bytes, self.clock.now()).map_err(|over| {
                self.log_refusal(&over);
                v1::Refusal::from(over)
            })?;
        }
        self.admission.admit(size_bytes).map_err(|refused| {
            self.log_refusal(&refused);
            refused.into()
        })
    }

    /// Checks that the sender may write all sites of a block, and that this region may have them. Reads the block only if a token has a
    /// list of sites, or sites are bound to other regions.
    fn check_sites(&self, block: &v1::Block, caller: &Caller) -> Result<(), v1::Refusal> {
        if caller.only_sites().is_none() && self.regions.foreign_sites().is_empty() {
            return Ok(());
        }
        let mut decoded = DecodedBlock::default();
        if let Err(error) = decoded.read(block, self.rules.shards) {
            return Err(refusal(RefusalReason::Malformed, error.to_string()));
        }
        if caller
            .only_sites()
            .is_some_and(|sites| !decoded.sites().all(|site| sites.contains(&*canonical::site_name(site))))
        {
            let message = "the block has events of a site that the token is not for".to_owned();
            return Err(refusal(RefusalReason::SiteNotAllowed, message));
        }
        // A spool may have events that its edge acknowledged before their site was bound. The site's region pulls them from here.
        let sealed_at = EventTime::from_unix_ms(block.sealed_at_ms);
        let mut foreign = Vec::new();
        for site in decoded.sites().filter(|site| self.regions.foreign_sites().is_bound(site)) {
            let is_earlier = self.regions.was_bound_after(site, sealed_at).ok_or_else(|| {
                let message = "the node has not read the bindings of sites yet; send the same again";
                refusal(RefusalReason::OwnerUnavailable, message.to_owned())
            })?;
            foreign.extend((!is_earlier).then_some(site));
        }
        self.check_region(foreign.into_iter())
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

    /// Logs names that events have and the schema lacks. The numbers do not show that they are missing.
    fn log_ignored(&self, ignored: &[v1::Ignored]) {
        let is_missed = |ignored: &&v1::Ignored| {
            let why = ignored.why();
            why == IgnoredWhy::UnknownDimension || why == IgnoredWhy::UnknownValue
        };
        let mut names = ignored.iter().filter(is_missed).map(|ignored| ignored.name.as_str()).peekable();
        if names.peek().is_some()
            && let Some(left_out) = self.ignored_names.due()
        {
            let names: Vec<&str> = names.take(MAX_LOGGED_NAMES).collect();
            let remedy = "count them with --add-dimensions or --add-measures, or stop sending them";
            tracing::info!(node = %self.id, ?names, left_out, remedy, "events have names that the schema lacks");
        }
    }
}

/// Counts the events by site. Events of invalid sites are rejected later, and are left out.
fn events_by_site(batch: &EncodedBatch) -> BTreeMap<Cow<'_, str>, u32> {
    let sites: Vec<&[u8]> = batch.events.iter().filter_map(|event| site_of(event)).collect();
    let mut by_site = BTreeMap::new();
    // Batches mostly have runs of events of the same site.
    for events in sites.chunk_by(|a, b| a == b) {
        let site = std::str::from_utf8(events[0]).ok().and_then(|site| canonical::site(site).ok());
        if let Some(site) = site {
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

/// Accepts groups of blocks that arrived together. Returns their acknowledgements in any order.
fn accept_groups(
    inner: Arc<Inner>,
    caller: Caller,
    groups: impl Stream<Item = Vec<Result<v1::Block, Status>>>,
) -> impl Stream<Item = Result<Vec<v1::BlockAck>, Status>> {
    let receiver = Arc::clone(&inner);
    let by_owners = groups.flat_map(move |received| {
        let mut blocks = Vec::with_capacity(received.len());
        let mut failed = None;
        for block in received {
            match block {
                Ok(block) => blocks.push(block),
                Err(status) => failed = Some(Err(status)),
            }
        }
        let groups = receiver.router.group_by_owners(blocks).into_iter().map(Ok);
        stream::iter(groups.chain(failed).collect::<Vec<_>>())
    });
    let acks = by_owners.map(move |blocks| {
        let inner = Arc::clone(&inner);
        let caller = caller.clone();
        async move { Ok(inner.accept_blocks(blocks?, &caller).await) }
    });
    acks.buffer_unordered(GROUPS_PER_STREAM)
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
        let batches = request.into_inner().take_until(self.0.shutdown.clone().cancelled_owned());
        let batches = caller.while_allowed(until_idle(batches));
        let acks = batches.map(move |batch| {
            let inner = Arc::clone(&inner);
            let caller = caller.clone();
            let trace = trace.clone();
            async move {
                let batch = batch?;
                let events = batch.events.len();
                let ack = trace.attach(inner.accept_batch(batch, clock, &caller)).await;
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
        let groups = caller.while_allowed(until_idle(blocks)).ready_chunks(BLOCKS_PER_GROUP);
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
        let groups = caller.while_allowed(until_idle(batches)).map(|batch| match batch {
            Ok(batch) => batch.blocks.into_iter().map(Ok).collect(),
            Err(status) => vec![Err(status)],
        });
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
