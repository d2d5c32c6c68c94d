//! Accepts orders: reads and writes their votes until each copy is stored, a duplicate, or refused for a retry.
//!
//! `tidemark_model::data::blocks::order` explains the votes, and decides each step. The copies that arrived together take their steps together, so a
//! thousand orders need as many calls and syncs as one.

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

/// Identities in one search for orders without a vote. Each order has two for each shard.
const IDS_AT_ONCE: usize = 32_768;
/// Pause of copies whose winners another node is storing.
const PAUSE: Duration = Duration::from_millis(25);
/// Steps after which a copy is refused, so that its sender waits in place of the node. Most take three or four.
const MAX_STEPS: usize = 32;
/// Time after which a copy takes the place of a winner that was never stored. The winner's sender retries sooner, unless it is gone.
const OVERDUE_AFTER: Duration = Duration::from_secs(30);
/// Limit of [`WaitingOrders`]. Most entries are then of orders that ended at other nodes, and the rest begin their wait again.
const MAX_WAITING: usize = 65_536;

pub(super) struct AdmittedOrder {
    pub(super) copy: OrderCopy,
    /// Identities under which the block may be stored as a plain one, with its producer's number. A spool may hold such a delivered block.
    pub(super) numbered: Vec<BlockId>,
    pub(super) permit: Permit,
}

/// Contests whose winner this node has waited for.
#[derive(Default)]
pub(crate) struct WaitingOrders {
    since: Mutex<BTreeMap<BallotBox, Instant>>,
    log: LogThrottle,
}

impl WaitingOrders {
    /// Notes a wait. Returns true if the winner is overdue.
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
    /// Identities under which other copies were found.
    stored: Vec<BlockId>,
    is_overdue: bool,
    /// Set once the copy has its outcome.
    ack: Option<v1::BlockAck>,
}

impl Voter {
    fn refuse(&mut self, refusal: &v1::Refusal) {
        self.ack = Some(refuse(self.order.copy.sent(), refusal.clone()));
    }

    /// The sender knows the block by the identity that it gave, and as one event. A correction has two.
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
    /// Replicates the blocks of a batch of rows. The other events count even if its orders must wait.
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

    /// Returns an acknowledgement for each copy. Among the copies of one order, the first one votes first.
    pub(super) async fn accept_orders(&self, orders: Vec<AdmittedOrder>) -> Vec<v1::BlockAck> {
        let mut voters: Vec<Voter> = orders
            .into_iter()
            .map(|order| Voter { order, stored: Vec::new(), is_overdue: false, ack: None })
            .collect();
        // A refund looks for its order, which may have arrived together with it.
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

    /// Tells each plain refund the kind of the order that has its id.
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

    /// Gives each copy its outcome.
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
            // The next copy of such an order would wait for the same owner.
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

    /// Takes one step with each open copy. Returns the writes, and true if a copy waits for another node.
    fn decide<'a>(&self, voters: &'a mut [Voter], votes: &Votes) -> (Vec<Write<'a>>, bool) {
        let mut writes = Vec::new();
        let mut has_waiting = false;
        // Further copies of an order follow the first one, so that they do not race it.
        let mut busy = BTreeSet::new();
        for voter in open(voters) {
            let contest = voter.order.copy.ballot_box();
            let step = match votes.get(contest) {
                Ok(_) if busy.contains(&contest) => continue,
                // If that region is lost now, this copy is the only one.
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
                    // Plain rows do not depend on each other, and an import may have many with one id.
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

    /// Replicates the blocks of one step. Returns the votes that follow stored events.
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

    /// Searches all shards for orders that are stored without a vote. Once no journal can have any, that takes no call.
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

    /// Asks the shards of overdue winners if only their last vote is missing.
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
