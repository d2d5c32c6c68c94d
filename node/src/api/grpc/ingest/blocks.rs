//! Accepts the blocks of producers.

use super::Inner;
use super::block_scope::{BlockScope, ScopesBySites};
use super::earlier_limits::AgedBlock;
use super::identities::{Candidates, Lookup};
use super::orders::AdmittedOrder;
use crate::ingest::admission::{Permit, main_site};
use crate::ingest::refusal::{refusal, refuse};
use crate::replication::router::{AdmittedBlock, SenderPace, SettledBlock};
use crate::shard::ApplyError;
use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::ready;
use futures::stream::{self, Stream};
use prost::Message as _;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_model::data::blocks::block::{BlockId, DecodedBlock, ProducerId};
use tidemark_model::data::blocks::order::OrderCopy;
use tidemark_model::data::blocks::site_events::SiteEvents;
use tidemark_model::data::blocks::time_filter::{FilteredBlock, filter_by_time};
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical;
use tidemark_proto::v1::{Reason, RefusalReason};
use tidemark_proto::{MAX_BATCH_BYTES, v1};
use tidemark_server::access::Caller;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Status;

/// Concurrent groups of blocks per stream. More than the queue of one slow owner accepts, so that it does not delay the other owners.
const GROUPS_PER_STREAM: usize = 512;

/// Accepts groups of blocks that arrived together. Returns their acknowledgements in any order.
pub(super) fn accept_groups(
    inner: Arc<Inner>,
    caller: Caller,
    groups: impl Stream<Item = Result<Vec<v1::Block>, Status>>,
) -> impl Stream<Item = Result<Vec<v1::BlockAck>, Status>> {
    let (acks, acknowledged) = mpsc::unbounded_channel();
    let scope = BlockScope::open(&inner, &caller);
    let sender = BlockSender { inner, caller, scope, pace: SenderPace::default(), acks };
    let failure = stream::once(sender.accept_all(groups)).filter_map(|ended| ready(ended.err().map(Err)));
    stream::select(UnboundedReceiverStream::new(acknowledged).map(|group| Ok(group.acks)), failure)
}

/// The sender on one stream.
struct BlockSender {
    inner: Arc<Inner>,
    caller: Caller,
    scope: BlockScope,
    pace: SenderPace,
    /// Sending fails if the stream has closed.
    acks: mpsc::UnboundedSender<GroupAcks>,
}

/// Some acknowledgements of a group.
struct GroupAcks {
    acks: Vec<v1::BlockAck>,
    /// A group keeps its slot until the stream has taken all its acknowledgements, which bounds their channel.
    _slot: Arc<OwnedSemaphorePermit>,
}

/// Admitted blocks of a group. Both lists have the same order.
struct AdmittedGroup {
    blocks: Vec<AdmittedBlock>,
    received: Vec<ReceivedBlock>,
    stream: mpsc::UnboundedSender<GroupAcks>,
    slot: Arc<OwnedSemaphorePermit>,
}

/// Block as it arrived.
struct ReceivedBlock {
    /// Its producer, if it is stored under another one.
    producer: Option<Bytes>,
    event_count: u32,
    unfiltered: Option<Box<UnfilteredBlock>>,
}

/// Block that has events with unacceptable times.
struct UnfilteredBlock {
    block: v1::Block,
    times: TimeRules,
    rejected: BTreeMap<Reason, u32>,
}

impl BlockSender {
    async fn accept_all(
        mut self,
        groups: impl Stream<Item = Result<Vec<v1::Block>, Status>>,
    ) -> Result<(), Status> {
        let mut groups = std::pin::pin!(groups);
        let slots = Arc::new(Semaphore::new(GROUPS_PER_STREAM));
        // Only the identities of such a sender depend on the scopes that other nodes know.
        if self.caller.only_sites().is_some() {
            self.inner.acceptance.until_peers_are_met(&self.inner.view).await;
        }
        while let Ok(slot) = Arc::clone(&slots).acquire_owned().await
            && let Some(blocks) = groups.next().await
        {
            self.accept(blocks?, Arc::new(slot));
        }
        Ok(())
    }

    /// Checks blocks and sends them to their owners. Events with unacceptable times are removed here, and nowhere else.
    fn accept(&mut self, blocks: Vec<v1::Block>, slot: Arc<OwnedSemaphorePermit>) {
        let inner = Arc::clone(&self.inner);
        let now = inner.clock.now();
        let rules = inner.acceptance.rules();
        let present = rules.limits_since(now);
        let full_owners = inner.router.full_owners(blocks.iter());
        let below_present = inner.lower_limits(present, now);
        let mut aged = Vec::new();
        let mut orders = Vec::new();
        let mut early_acks = Vec::new();
        let mut admitted = Vec::with_capacity(blocks.len());
        let mut received = Vec::with_capacity(blocks.len());
        let mut identities = Vec::with_capacity(blocks.len());
        let mut lookup = Lookup::Commits;
        let mut scopes = ScopesBySites::new();
        for block in blocks {
            let event_count = block.event_count;
            let sealed_at = EventTime::from_unix_ms(block.sealed_at_ms);
            // A block that has waited for long was acknowledged under the limits of its time.
            let times =
                if now.since(sealed_at) > present.oldest() { rules.limits_since(sealed_at) } else { present };
            let lower_limits = if times == present {
                Cow::from(&below_present)
            } else {
                inner.lower_limits(times, now).into()
            };
            let order =
                OrderCopy::from_block(&block, inner.rules.shards, matches!(self.caller, Caller::Token(_)));
            let ack = match (inner.admit(&block, now, &self.caller), full_owners.refusal(&block)) {
                (Err(refusal), _) => refuse(&block, refusal),
                (Ok(_), Some(refusal)) => refuse(&block, refusal.clone()),
                (Ok((given, permit)), None) => {
                    let (candidates, needed) = self.scope.candidates(&inner, given, &block, now, &mut scopes);
                    if let Some(copy) = order
                        && times.check(copy.time(), sealed_at).is_ok()
                    {
                        let mut numbered = candidates.others;
                        numbered.push(candidates.own);
                        orders.push(AdmittedOrder { copy, numbered, permit });
                        continue;
                    }
                    if !candidates.others.is_empty() {
                        lookup = lookup.max(needed);
                    }
                    identities.push(candidates);
                    aged.extend(inner.aged_block(admitted.len(), &block, times, &lower_limits));
                    let (block, unfiltered) = inner.filter_block(block, times);
                    admitted.push(AdmittedBlock { block, permit });
                    received.push(ReceivedBlock { producer: None, event_count, unfiltered });
                    continue;
                }
            };
            inner.count_ack(event_count, &ack);
            early_acks.push(ack);
        }
        if !early_acks.is_empty() {
            _ = self.acks.send(GroupAcks { acks: early_acks, _slot: Arc::clone(&slot) });
        }
        if !orders.is_empty() {
            self.answer_orders(orders, Arc::clone(&slot));
        }
        if admitted.is_empty() {
            return;
        }
        let group = AdmittedGroup { blocks: admitted, received, stream: self.acks.clone(), slot };
        if lookup == Lookup::Commits && aged.is_empty() {
            group.replicate(&inner, identities.iter().map(|candidates| candidates.own), &mut self.pace);
        } else {
            // The stream must not wait for one slow owner.
            tokio::spawn(group.look_up_and_replicate(inner, identities, lookup, aged));
        }
    }

    /// Accepts orders in a task of their own. Voting takes several round trips, and the other blocks of the stream must not wait for it.
    fn answer_orders(&self, mut orders: Vec<AdmittedOrder>, slot: Arc<OwnedSemaphorePermit>) {
        let inner = Arc::clone(&self.inner);
        let stream = self.acks.clone();
        tokio::spawn(async move {
            orders.sort_by_key(|order| order.copy.time());
            let acks = inner.accept_orders(orders).await;
            for ack in &acks {
                inner.count_ack(1, ack);
            }
            _ = stream.send(GroupAcks { acks, _slot: slot });
        });
    }
}

impl AdmittedGroup {
    /// Gives repeated blocks the events of their first attempts. Returns the identity of each block.
    async fn follow_first_attempts(
        &mut self,
        inner: &Inner,
        identities: &[Candidates],
        lookup: Lookup,
        aged: Vec<AgedBlock>,
    ) -> Result<Vec<BlockId>, v1::Refusal> {
        let ids = inner.choose_identities(identities, lookup).await?;
        if aged.is_empty() {
            return Ok(ids);
        }
        // Without an answer the present limit holds. No event counts twice for that, so spools need not wait for the store.
        let limits = inner.find_first_limits(&aged, &ids).await.unwrap_or_default();
        for (AgedBlock { position, received, .. }, times) in aged.into_iter().zip(limits) {
            (self.blocks[position].block, self.received[position].unfiltered) =
                inner.filter_block(received, times);
        }
        Ok(ids)
    }

    async fn look_up_and_replicate(
        mut self,
        inner: Arc<Inner>,
        identities: Vec<Candidates>,
        lookup: Lookup,
        aged: Vec<AgedBlock>,
    ) {
        match self.follow_first_attempts(&inner, &identities, lookup, aged).await {
            Ok(ids) => self.replicate(&inner, ids, &mut SenderPace::default()),
            Err(refusal) => {
                let mut acks = Vec::with_capacity(self.blocks.len());
                for (admitted, received) in self.blocks.iter().zip(&self.received) {
                    acks.push(received.complete(refuse(&admitted.block, refusal.clone()), &inner));
                }
                _ = self.stream.send(GroupAcks { acks, _slot: self.slot });
            }
        }
    }

    /// Sends the blocks to their owners under these identities.
    fn replicate(self, inner: &Arc<Inner>, ids: impl IntoIterator<Item = BlockId>, pace: &mut SenderPace) {
        let Self { mut blocks, mut received, stream, slot } = self;
        for ((AdmittedBlock { block, .. }, received), id) in blocks.iter_mut().zip(&mut received).zip(ids) {
            if ProducerId::from_wire(&block.producer) != Some(id.producer) {
                received.producer = Some(std::mem::replace(&mut block.producer, id.producer.to_wire()));
            }
        }
        let node = Arc::clone(inner);
        let on_settled = Box::new(move |settled: Vec<SettledBlock>| {
            let acks =
                settled.into_iter().map(|settled| received[settled.position].complete(settled.ack, &node));
            _ = stream.send(GroupAcks { acks: acks.collect(), _slot: Arc::clone(&slot) });
        });
        inner.router.join_round(pace, blocks, on_settled);
    }
}

impl ReceivedBlock {
    /// Adds the events that were removed from the block to its acknowledgement, and keeps copies of them.
    fn complete(&self, mut ack: v1::BlockAck, inner: &Inner) -> v1::BlockAck {
        let Self { producer, event_count, unfiltered } = self;
        if let Some(producer) = producer {
            ack.producer = producer.clone();
        }
        if let Some(UnfilteredBlock { block, times, rejected }) =
            unfiltered.as_deref().filter(|_| ack.refused.is_none())
        {
            if let Some(refused) = &inner.refused {
                refused.add_block(block, *times, inner.rules.shards);
            }
            for (&reason, &events) in rejected {
                inner.metrics.events_rejected.with([&reason.name()]).add(events.into());
                ack.rejected.push(v1::ReasonCount { reason: reason.into(), events });
            }
        }
        inner.count_ack(*event_count, &ack);
        ack
    }
}

impl Inner {
    /// Returns a block without its events of unacceptable times, and the whole block if it had some.
    fn filter_block(&self, block: v1::Block, times: TimeRules) -> (v1::Block, Option<Box<UnfilteredBlock>>) {
        match filter_by_time(&block, times, self.rules.shards) {
            None => (block, None),
            Some(FilteredBlock { block: filtered, rejected }) => {
                (filtered, Some(Box::new(UnfilteredBlock { block, times, rejected })))
            }
        }
    }

    /// Checks size, seal time, identity, sites and quotas of a block, and reserves memory for it.
    fn admit(
        &self,
        block: &v1::Block,
        now: EventTime,
        caller: &Caller,
    ) -> Result<(BlockId, Permit), v1::Refusal> {
        let size_bytes = block.encoded_len();
        if size_bytes > MAX_BATCH_BYTES {
            let message = format!("the block has {size_bytes} bytes; at most {MAX_BATCH_BYTES} are possible");
            return Err(refusal(RefusalReason::TooLarge, message));
        }
        let sealed_at = EventTime::from_unix_ms(block.sealed_at_ms);
        self.acceptance.admit_seal_time(sealed_at, now, Some(self.keep_days))?;
        let id = BlockId::of(block, self.rules.shards)
            .map_err(|error| v1::Refusal::from(&ApplyError::from(error)))?;
        self.check_sites(block, caller)?;
        // Blocks are forwarded without being read. An owner refuses a block that cannot be read.
        if self.quotas.are_set()
            && let Some(site_events) = SiteEvents::of(block)
        {
            let mut by_site = BTreeMap::new();
            for (site, events) in site_events.iter() {
                *by_site.entry(canonical::site_name(site)).or_default() += events;
            }
            self.quotas.take(&by_site, size_bytes, now).map_err(|over| {
                self.log_refusal(&over);
                v1::Refusal::from(over)
            })?;
        }
        self.admission
            .admit_from(size_bytes, caller, || main_site(std::slice::from_ref(block)))
            .map(|permit| (id, permit))
            .map_err(|refused| {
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
        // The receipt of an event without a valid site belongs to no token.
        if caller.only_sites().is_some_and(|sites| {
            !decoded.sites().all(|site| site.is_empty() || sites.contains(&*canonical::site_name(site)))
        }) {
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

    fn count_ack(&self, event_count: u32, ack: &v1::BlockAck) {
        if !ack.ignored.is_empty() {
            self.count_fields(&[], &ack.ignored);
        }
        if let Some(refused) = &ack.refused {
            self.metrics.batches_refused.with([&refused.reason().name()]).inc();
        }
        self.metrics.flow().block(event_count, ack);
    }
}
