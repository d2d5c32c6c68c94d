//! Accepts orders. The node reads and writes votes until each copy of an order is stored, is found to be a duplicate, or is refused for a retry.
//!
//! `tidemark_model::data::blocks::order` explains the votes and their terms, and decides each step. This module does the I/O:
//!
//! 1. It loads the outcomes of past days, and looks up the order that each refund belongs to.
//! 2. It searches for orders that are stored without a last vote.
//! 3. It reads the votes, asks each copy for its next step, and writes the blocks of that step. It repeats this until all copies are done.
//!
//! Copies that arrived together take their steps together. So a thousand orders need no more calls and syncs than a single one.

use super::identities::{Lookup, unchecked};
use super::votes::{Contests, Votes};
use super::{BLOCKS_AT_A_TIME, Inner};
use crate::ingest::admission::Permit;
use crate::ingest::refusal::{empty_ack, refuse};
use crate::replication::router::AdmittedBlock;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::day::DayStart;
use tidemark_model::data::blocks::block::BlockId;
use tidemark_model::data::blocks::order::{BallotBox, OrderCopy, Outcomes, Step};
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::log_throttle::LogThrottle;
use tokio::time::{Instant, sleep, timeout};

/// Largest number of identities in one search for orders without a vote. Each order has two possible identities in each shard.
const IDS_AT_ONCE: usize = 32_768;
/// Pause before the votes are read again, while copies wait for another node to store their winners.
const PAUSE: Duration = Duration::from_millis(25);
/// Number of steps after which the node refuses a copy, so that the copy waits at its sender and not in the node. Most copies take three or four
/// steps.
const MAX_STEPS: usize = 32;
/// Time after which a waiting copy stands in for a winner that was never stored. The winner's sender retries sooner than this, unless it is gone.
const OVERDUE_AFTER: Duration = Duration::from_secs(30);
/// Number of entries at which [`WaitingOrders`] is cleared. By then, most entries belong to orders that other nodes have finished. The copies that
/// still wait merely begin their wait again.
const MAX_WAITING: usize = 65_536;

pub(super) struct AdmittedOrder {
    pub(super) copy: OrderCopy,
    /// Identities that the block has if it was stored as a plain block, under its producer's own sequence number and without a vote. A spool can
    /// still contain a block that was delivered in this way, and sends it again.
    pub(super) numbered: Vec<BlockId>,
    pub(super) permit: Permit,
}

/// Contests in which this node has waited for a winner to be stored, each with the start of the wait. A wait spans several retries of the sender.
#[derive(Default)]
pub(crate) struct WaitingOrders {
    since: Mutex<BTreeMap<BallotBox, Instant>>,
    log: LogThrottle,
}

impl WaitingOrders {
    /// Notes that a copy waits for the winner of this contest. Returns true if that winner is overdue.
    fn wait(&self, contest: BallotBox) -> bool {
        let mut since = self.since.lock();
        if since.len() >= MAX_WAITING {
            since.clear();
        }
        since.entry(contest).or_insert_with(Instant::now).elapsed() >= OVERDUE_AFTER
    }

    fn end(&self, contest: BallotBox) {
        self.since.lock().remove(&contest);
    }
}

/// A copy of an order, with what the node has found out about it so far.
struct Voter {
    order: AdmittedOrder,
    /// Identities under which the node has found this order stored.
    stored: Vec<BlockId>,
    is_overdue: bool,
    /// Reply to the sender. It is set once the copy is stored, is a duplicate, or is refused.
    ack: Option<v1::BlockAck>,
}

impl Voter {
    fn refuse(&mut self, refusal: &v1::Refusal) {
        self.ack = Some(refuse(self.order.copy.sent(), refusal.clone()));
    }

    /// Sets the reply from the acknowledgement of the stored block. The sender expects the identity that it has sent, and a count of one event. But
    /// the stored block has a derived identity, and has two events if it is a correction.
    fn acknowledge(&mut self, ack: v1::BlockAck) {
        let v1::BlockAck { producer, shard, seq, .. } = empty_ack(self.order.copy.sent());
        self.ack = Some(v1::BlockAck {
            producer,
            shard,
            seq,
            accepted: ack.accepted.min(1),
            duplicate: ack.duplicate.min(1),
            ..ack
        });
    }
}

/// Blocks that a copy writes in one step.
struct Write<'a> {
    voter: &'a mut Voter,
    blocks: Vec<v1::Block>,
    purpose: Purpose,
}

enum Purpose {
    Vote,
    Event { then: Option<v1::Block> },
}

impl Inner {
    /// Replicates the blocks that were made from a batch of rows, and votes on the orders among them. The other events of the batch count even if its
    /// orders are refused for a retry.
    ///
    /// # Errors
    /// The first refusal.
    pub(super) async fn replicate_rows(
        &self,
        mut blocks: Vec<v1::Block>,
        permit: &Permit,
        caller: &Caller,
    ) -> Result<Vec<v1::BlockAck>, v1::Refusal> {
        let mut orders = Vec::new();
        blocks.retain(|block| {
            let Some(copy) =
                OrderCopy::from_row(block, self.rules.shards, matches!(caller, Caller::Token(_)))
            else {
                return true;
            };
            orders.push(AdmittedOrder { copy, numbered: Vec::new(), permit: permit.clone() });
            false
        });
        let mut acks = self.replicate_all(blocks, permit).await?;
        acks.extend(self.accept_orders(orders).await);
        acks.iter_mut().find_map(|ack| ack.refused.take()).map_or(Ok(acks), Err)
    }

    /// Takes each copy through its contests, and returns an acknowledgement or a refusal for each. If several copies belong to one order, the first
    /// of them votes first.
    pub(super) async fn accept_orders(&self, orders: Vec<AdmittedOrder>) -> Vec<v1::BlockAck> {
        let mut voters: Vec<Voter> = orders
            .into_iter()
            .map(|order| Voter { order, stored: Vec::new(), is_overdue: false, ack: None })
            .collect();
        // Refunds go last, because a refund looks up its order, which may have arrived together with it.
        voters.sort_by_cached_key(|voter| voter.order.copy.is_plain_refund());
        let first_refund = voters.partition_point(|voter| !voter.order.copy.is_plain_refund());
        let (sales, refunds) = voters.split_at_mut(first_refund);
        for voters in sales.chunks_mut(BLOCKS_AT_A_TIME / 2).chain(refunds.chunks_mut(BLOCKS_AT_A_TIME / 2)) {
            match self.load_past(voters).await {
                Ok(past) => self.vote(voters, &past).await,
                Err(refusal) => open(voters).for_each(|voter| voter.refuse(&refusal)),
            }
        }
        let acks: Vec<v1::BlockAck> = voters.into_iter().filter_map(|voter| voter.ack).collect();
        if let Some(refusal) = acks.iter().find_map(|ack| ack.refused.as_ref())
            && let Some(left_out) = self.orders.log.due()
        {
            tracing::warn!(node = %self.id, reason = refusal.message, left_out, "orders wait at their senders");
        }
        acks
    }

    /// Returns the outcomes of the past days in which other copies of these orders may have counted.
    async fn load_past(&self, voters: &[Voter]) -> Result<Vec<Arc<Outcomes>>, v1::Refusal> {
        let own_days = voters.iter().map(|voter| DayStart::containing(voter.order.copy.time())).collect();
        match timeout(self.router.timeout, self.past_orders.load(&own_days)).await {
            Ok(past) => past.map_err(|error| unchecked(&error.to_string())),
            Err(_) => Err(unchecked("the orders of past days are still being read")),
        }
    }

    /// Looks up the order that has the id of each plain refund, and notes the kind of that order in the refund.
    async fn find_refunded_orders(&self, voters: &mut [Voter], past: &[Arc<Outcomes>]) {
        let mut refunds = Vec::new();
        for voter in open(voters).filter(|voter| voter.order.copy.is_plain_refund()) {
            refunds.push((voter.order.copy.kind_lookup(), voter));
        }
        let places = refunds.iter().flat_map(|(lookup, _)| lookup.ballot_boxes()).collect();
        let routing = Arc::clone(&self.router.routing.borrow());
        let votes = self.ask_owners(&routing, &places, past).await;
        for (lookup, voter) in refunds {
            match lookup.find(|place| votes.get(place)) {
                Ok(Some(kind)) => voter.order.copy.note_order_kind(&kind),
                Ok(None) => {}
                Err(reason) => voter.refuse(&unchecked(reason)),
            }
        }
    }

    /// Reads and writes votes until each copy has its reply. A copy that is not done after [`MAX_STEPS`] is refused for a retry.
    async fn vote(&self, voters: &mut [Voter], past: &[Arc<Outcomes>]) {
        let mut won_ties = Contests::new();
        self.find_refunded_orders(voters, past).await;
        self.find_unvoted(voters, past).await;
        for _ in 0..MAX_STEPS {
            self.find_overdue(voters).await;
            let contests = open(voters).map(|voter| voter.order.copy.ballot_box()).collect();
            let shared = open(voters).filter(|voter| self.regions.shares_site(&voter.order.copy.site()));
            let shared = shared.map(|voter| voter.order.copy.ballot_box()).collect();
            let mut votes = self.read_votes(&contests, past, &mut won_ties).await;
            self.add_foreign_votes(&mut votes, &shared).await;
            let (mut writes, has_waiting) = self.decide(voters, &votes);
            if writes.is_empty() && has_waiting {
                sleep(PAUSE).await;
            }
            let mut refused = BTreeMap::new();
            while !writes.is_empty() {
                writes = self.write(writes, &mut refused).await;
            }
            // If an owner has refused a write for now, the other copies in that contest are refused too. They would only wait for the same owner.
            for voter in open(voters) {
                if let Some(refusal) = refused.get(&voter.order.copy.ballot_box()) {
                    voter.refuse(refusal);
                }
            }
            if open(voters).next().is_none() {
                return;
            }
        }
        for voter in open(voters) {
            voter.refuse(&unchecked("another copy of the order is being stored"));
        }
    }

    /// Decides the next step of each copy that has no reply yet. Returns the blocks to write, and true if any copy waits for another node.
    fn decide<'a>(&self, voters: &'a mut [Voter], votes: &Votes) -> (Vec<Write<'a>>, bool) {
        let mut writes = Vec::new();
        let mut has_waiting = false;
        // Only one copy in each contest writes in a step. The others skip the step, so that the copies of one batch do not race each other.
        let mut busy = BTreeSet::new();
        for voter in open(voters) {
            let contest = voter.order.copy.ballot_box();
            let step = match votes.get(contest) {
                Ok(_) if busy.contains(&contest) => continue,
                // The winner is stored only in another region so far. If the node acknowledged this copy and that region were then lost, the order
                // would be gone. So the copy waits for the winner to arrive.
                Ok(_) if votes.closed_elsewhere.contains(&contest) && !voter.is_overdue => Step::Wait,
                Ok(known) => voter.order.copy.next(known, &voter.stored, voter.is_overdue, self.clock.now()),
                Err(reason) => {
                    voter.refuse(&unchecked(reason));
                    continue;
                }
            };
            match step {
                Step::Write(vote) => {
                    busy.insert(contest);
                    writes.push(Write { voter, blocks: vec![vote], purpose: Purpose::Vote });
                }
                Step::Store { blocks, then } => {
                    // A row that is stored as it was sent does not make the other copies skip the step. Such rows do not depend on each other, and an
                    // import may have many of them with one id.
                    busy.extend(
                        (blocks[..] != *std::slice::from_ref(voter.order.copy.sent())).then_some(contest),
                    );
                    writes.push(Write { voter, blocks, purpose: Purpose::Event { then } });
                }
                Step::Read => {
                    voter.stored.clear();
                    voter.is_overdue = false;
                }
                Step::Wait => {
                    voter.is_overdue = self.orders.wait(contest);
                    has_waiting = true;
                }
                Step::Duplicate => {
                    self.orders.end(contest);
                    voter.acknowledge(v1::BlockAck { accepted: 1, duplicate: 1, ..v1::BlockAck::default() });
                }
            }
        }
        (writes, has_waiting)
    }

    /// Replicates the blocks of one step. Returns the last votes, which may be written now that their events are stored. Adds a contest to `refused`
    /// if one of its writes was refused for a retry.
    async fn write<'a>(
        &self,
        writes: Vec<Write<'a>>,
        refused: &mut BTreeMap<BallotBox, v1::Refusal>,
    ) -> Vec<Write<'a>> {
        let mut admitted = Vec::new();
        for Write { voter, blocks, .. } in &writes {
            admitted.extend(
                blocks
                    .iter()
                    .map(|block| AdmittedBlock { block: block.clone(), permit: voter.order.permit.clone() }),
            );
        }
        let mut acks = self.router.replicate(admitted).finish(&self.router).await.into_iter();
        let mut next = Vec::new();
        for Write { voter, blocks, purpose } in writes {
            let mut acks: Vec<v1::BlockAck> = acks.by_ref().take(blocks.len()).collect();
            if let Some(refusal) = acks.iter_mut().find_map(|ack| ack.refused.take()) {
                voter.refuse(&refusal);
                if refusal.retry_after_ms > 0 {
                    refused.insert(voter.order.copy.ballot_box(), refusal);
                }
            } else if let Purpose::Event { then } = purpose {
                voter.acknowledge(acks.swap_remove(0));
                next.extend(then.map(|vote| Write { voter, blocks: vec![vote], purpose: Purpose::Vote }));
            } else {
                voter.order.copy.note_written(&blocks[0]);
            }
        }
        next
    }

    /// Searches all shards for orders that are stored without a last vote.
    ///
    /// The node asks the owners only while their journals may still have orders that were stored without any vote. Otherwise it looks only at the
    /// commits and outcomes in its own memory, which takes no call.
    async fn find_unvoted(&self, voters: &mut [Voter], past: &[Arc<Outcomes>]) {
        let since = self.clock.now().minus(self.rules.times.accept_late);
        let is_recent = self.acceptance.scopes().has_unvoted_since(since);
        let lookup = if is_recent { Lookup::AllOwners } else { Lookup::Commits };
        for voters in voters.chunks_mut(IDS_AT_ONCE / 2 / self.rules.shards.get() as usize) {
            let mut searches = Vec::new();
            for voter in open(voters) {
                let mut ids: Vec<BlockId> = voter.order.copy.possible_ids().collect();
                let contest = voter.order.copy.ballot_box();
                voter.stored.extend(past.iter().flat_map(|day| day.find_unvoted(contest, &ids)));
                ids.extend(&voter.order.numbered);
                searches.push((voter, ids));
            }
            self.find_stored(searches, lookup).await;
        }
    }

    /// Asks the owners of each overdue winner's shard if they have its event. If they do, only the last vote is missing, and no stand-in is needed.
    async fn find_overdue(&self, voters: &mut [Voter]) {
        let mut searches = Vec::new();
        for voter in open(voters).filter(|voter| voter.is_overdue) {
            let ids = voter.order.copy.awaited_ids().collect();
            searches.push((voter, ids));
        }
        self.find_stored(searches, Lookup::AllOwners).await;
    }

    async fn find_stored(&self, searches: Vec<(&mut Voter, Vec<BlockId>)>, lookup: Lookup) {
        let all: Vec<BlockId> = searches.iter().flat_map(|(_, ids)| ids).copied().collect();
        let known = self.find_identities(&all, lookup).await;
        for (voter, ids) in searches {
            match &known {
                Ok(known) => voter.stored.extend(ids.into_iter().filter(|id| known.contains(id))),
                Err(refusal) => voter.refuse(refusal),
            }
        }
    }
}

/// Returns the copies that have no outcome yet.
fn open(voters: &mut [Voter]) -> impl Iterator<Item = &mut Voter> {
    voters.iter_mut().filter(|voter| voter.ack.is_none())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_model::data::blocks::block::ProducerId;
    use tidemark_model::data::blocks::sharding::ShardCount;

    fn contest(number: usize) -> BallotBox {
        BallotBox { shard: ShardCount::DEFAULT.shard_of(0), producer: ProducerId::from_u128(number as u128) }
    }

    #[tokio::test(start_paused = true)]
    async fn one_order_past_the_limit_still_becomes_overdue() {
        let orders = WaitingOrders::default();
        assert!((0..=MAX_WAITING).all(|number| !orders.wait(contest(number))));
        sleep(OVERDUE_AFTER).await;
        assert!(orders.wait(contest(MAX_WAITING)) && !orders.wait(contest(0)));
    }
}
