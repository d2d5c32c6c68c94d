//! A batch of blocks on its way to their owners.
//!
//! A block is acknowledged as soon as its own owners have replied, so a slow node delays no blocks of other nodes.

use super::{AdmittedBlock, LocalBlock, Router};
use crate::ingest::refusal::{refusal, refuse};
use crate::replication::peers::{OutgoingBlocks, PeerError};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tidemark_model::cluster::member::Member;
use tidemark_proto::v1;
use tidemark_proto::v1::RefusalReason;
use tokio::time::Instant;

/// Pause before a block is sent again because views differ.
const VIEWS_DIFFER_PAUSE: Duration = Duration::from_millis(50);

/// Final acknowledgement of a block, with the block's position in its batch.
pub(crate) struct SettledBlock {
    pub(crate) position: usize,
    pub(crate) ack: v1::BlockAck,
}

/// Blocks that are being replicated.
pub(crate) struct BatchInFlight {
    /// By position; `None` once a block is settled, which frees its permit.
    blocks: Vec<Option<BlockInFlight>>,
    /// About one for each node. `FuturesUnordered` would yield after polling all of them, which wakes another thread.
    events: Vec<BoxFuture<'static, BatchEvent>>,
    /// Blocks that [`next`](Self::next) has not returned yet.
    settled: Vec<SettledBlock>,
    /// End of the retries.
    deadline: Instant,
}

struct BlockInFlight {
    admitted: AdmittedBlock,
    missing_replies: usize,
    /// The replies so far, merged.
    ack: Option<v1::BlockAck>,
}

enum BatchEvent {
    Replied { positions: Vec<usize>, acks: Result<Vec<v1::BlockAck>, PeerError> },
    RetryDue { positions: Vec<usize> },
}

/// Blocks of a batch for one other node.
struct PeerMessage<'a> {
    peer: &'a Member,
    positions: Vec<usize>,
    blocks: OutgoingBlocks,
}

impl BatchInFlight {
    pub(super) fn start(router: &Router, blocks: Vec<AdmittedBlock>, is_retry: bool) -> Self {
        let count = blocks.len();
        let blocks = blocks
            .into_iter()
            .map(|admitted| Some(BlockInFlight { admitted, missing_replies: 0, ack: None }));
        let mut batch = Self {
            blocks: blocks.collect(),
            events: Vec::new(),
            settled: Vec::new(),
            deadline: Instant::now() + router.timeout,
        };
        batch.send(router, 0..count, is_retry);
        batch
    }

    /// Waits until further blocks are settled. Returns `None` after the last one. Cancel safe.
    pub(crate) async fn next(&mut self, router: &Router) -> Option<Vec<SettledBlock>> {
        while self.settled.is_empty() {
            match std::future::poll_fn(|context| self.poll_event(context)).await? {
                BatchEvent::Replied { positions, acks } => self.add_reply(router, positions, acks),
                BatchEvent::RetryDue { positions } => self.send(router, positions.into_iter(), true),
            }
        }
        Some(std::mem::take(&mut self.settled))
    }

    /// Waits for all acknowledgements, and returns them in the order of the blocks.
    pub(crate) async fn finish(mut self, router: &Router) -> Vec<v1::BlockAck> {
        let mut all = Vec::with_capacity(self.blocks.len());
        while let Some(settled) = self.next(router).await {
            all.extend(settled);
        }
        assert_eq!(all.len(), self.blocks.len(), "each block is settled once");
        all.sort_unstable_by_key(|settled| settled.position);
        all.into_iter().map(|settled| settled.ack).collect()
    }

    fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<Option<BatchEvent>> {
        for at in 0..self.events.len() {
            if let Poll::Ready(event) = self.events[at].poll_unpin(context) {
                drop(self.events.swap_remove(at));
                return Poll::Ready(Some(event));
            }
        }
        if self.events.is_empty() { Poll::Ready(None) } else { Poll::Pending }
    }

    /// Sends blocks to their current owners.
    fn send(&mut self, router: &Router, positions: impl ExactSizeIterator<Item = usize>, is_retry: bool) {
        let routing = Arc::clone(&router.routing.borrow());
        let count = positions.len();
        let mut local_positions = Vec::with_capacity(count);
        let mut local_blocks = Vec::with_capacity(count);
        let mut messages = Vec::new();
        for position in positions {
            let Some(in_flight) = &mut self.blocks[position] else { continue };
            let AdmittedBlock { block, permit } = &in_flight.admitted;
            let (shard, targets) = match router.targets(&routing, block, is_retry) {
                Ok(targets) => targets,
                Err(refused) => {
                    let ack = refuse(block, refused);
                    self.settle(position, ack);
                    continue;
                }
            };
            in_flight.missing_replies = targets.writers.len();
            for writer in routing.placement.writers(shard) {
                if writer.id == routing.me {
                    local_positions.push(position);
                    let targets = Some(targets.clone());
                    local_blocks.push(LocalBlock { block: block.clone(), targets, permit: permit.clone() });
                } else {
                    let message = message_with_room(&mut messages, writer, block, count);
                    message.positions.push(position);
                    message.blocks.push(block.clone(), &targets);
                }
            }
        }
        // Other nodes come first, because their replies take longer.
        for PeerMessage { peer, positions, blocks } in messages {
            let reply = router.peers.send(peer, blocks);
            self.events.push(reply.map(|acks| BatchEvent::Replied { positions, acks }).boxed());
        }
        if !local_blocks.is_empty() {
            let reply = router.apply_all(local_blocks).map(Ok);
            self.events
                .push(reply.map(|acks| BatchEvent::Replied { positions: local_positions, acks }).boxed());
        }
    }

    /// Takes the reply of one owner. Settles the blocks that have all replies, unless they must be sent again.
    fn add_reply(
        &mut self,
        router: &Router,
        positions: Vec<usize>,
        mut acks: Result<Vec<v1::BlockAck>, PeerError>,
    ) {
        let mut retries = Vec::new();
        self.settled.reserve(positions.len());
        for (at, position) in positions.into_iter().enumerate() {
            let Some(in_flight) = &mut self.blocks[position] else { continue };
            let ack = match &mut acks {
                Ok(acks) => std::mem::take(&mut acks[at]),
                Err(error) => refuse(&in_flight.admitted.block, &*error),
            };
            let Some(ack) = in_flight.add_ack(ack) else { continue };
            let views_differ =
                ack.refused.as_ref().is_some_and(|refused| refused.reason() == RefusalReason::OwnersDiffer);
            if views_differ && Instant::now() + VIEWS_DIFFER_PAUSE < self.deadline {
                router.metrics.owners_differed.inc();
                retries.push(position);
            } else {
                self.settle(position, ack);
            }
        }
        if !retries.is_empty() {
            let pause = tokio::time::sleep(VIEWS_DIFFER_PAUSE);
            self.events.push(pause.map(|()| BatchEvent::RetryDue { positions: retries }).boxed());
        }
    }

    fn settle(&mut self, position: usize, ack: v1::BlockAck) {
        self.blocks[position] = None;
        self.settled.push(SettledBlock { position, ack });
    }
}

impl BlockInFlight {
    /// Returns the merged acknowledgement if this one is the last.
    fn add_ack(&mut self, ack: v1::BlockAck) -> Option<v1::BlockAck> {
        let merged = match self.ack.take() {
            Some(other) => merge(other, ack),
            None => ack,
        };
        self.missing_replies = self.missing_replies.saturating_sub(1);
        if self.missing_replies == 0 {
            return Some(merged);
        }
        self.ack = Some(merged);
        None
    }
}

/// Returns the last message for a peer, or a new one if the block does not fit.
fn message_with_room<'a, 'm>(
    messages: &'m mut Vec<PeerMessage<'a>>,
    peer: &'a Member,
    block: &v1::Block,
    batch_blocks: usize,
) -> &'m mut PeerMessage<'a> {
    let last = messages.iter().rposition(|message| message.peer.id == peer.id);
    let at = last.filter(|&at| messages[at].blocks.has_room_for(block)).unwrap_or(messages.len());
    if at == messages.len() {
        messages.push(PeerMessage {
            peer,
            positions: Vec::new(),
            blocks: OutgoingBlocks::with_capacity(batch_blocks),
        });
    }
    &mut messages[at]
}

impl From<&PeerError> for v1::Refusal {
    fn from(error: &PeerError) -> Self {
        let reason = match error {
            PeerError::Full { .. } => RefusalReason::Overloaded,
            _ => RefusalReason::OwnerUnavailable,
        };
        refusal(reason, error.to_string())
    }
}

/// Merges the acknowledgements of two owners of a block. Events are duplicates only if both had them: what one owner counts for the first
/// time was never acknowledged.
fn merge(one: v1::BlockAck, other: v1::BlockAck) -> v1::BlockAck {
    // A refusal precedes a count, and a final refusal precedes one that ends.
    let order = |ack: &v1::BlockAck| match &ack.refused {
        Some(refused) if refused.retry_after_ms == 0 => (0, 0),
        Some(_) => (1, 0),
        None => (2, ack.duplicate),
    };
    if order(&other) < order(&one) { other } else { one }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ack(duplicate: u32, refused: Option<RefusalReason>) -> v1::BlockAck {
        let refused = refused.map(|reason| refusal(reason, String::new()));
        v1::BlockAck { accepted: 5, duplicate, refused, ..v1::BlockAck::default() }
    }

    fn reason(one: v1::BlockAck, other: v1::BlockAck) -> Option<RefusalReason> {
        merge(one, other).refused.map(|refused| refused.reason())
    }

    #[test]
    fn a_block_is_a_duplicate_only_if_all_owners_had_it() {
        assert_eq!(merge(ack(5, None), ack(0, None)).duplicate, 0);
        assert_eq!(merge(ack(5, None), ack(5, None)).duplicate, 5);
    }

    #[test]
    fn one_owner_without_the_block_makes_a_refusal_and_a_final_refusal_wins() {
        use RefusalReason::{Malformed, Overloaded};
        assert_eq!(reason(ack(0, None), ack(0, Some(Overloaded))), Some(Overloaded));
        assert_eq!(reason(ack(0, Some(Overloaded)), ack(0, Some(Malformed))), Some(Malformed));
        assert_eq!(reason(ack(0, None), ack(0, None)), None);
    }
}
