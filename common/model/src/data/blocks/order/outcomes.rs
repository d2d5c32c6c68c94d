//! The outcomes of past contests, in a form that is small enough to keep for weeks.
//!
//! A shard forgets the votes on an order after a few days, but a browser can open the thank-you page again much later. The coverage of a day
//! still lists all votes. Only the last one matters to a late copy, because it names the winner. So each contest shrinks to 16 bytes.

use super::copy::BallotBox;
use super::vote::Vote;
use crate::data::blocks::block::{BlockId, ProducerId};
use crate::data::blocks::coverage::Coverage;
use crate::data::blocks::sharding::ShardId;

/// Outcomes of the contests whose blocks were committed in some period, usually a day.
#[derive(Clone, Debug, Default)]
pub struct Outcomes {
    /// The entries are sorted, and each occurs once.
    entries: Vec<Entry>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    /// Lower 64 bits of the producer of the contest's votes. The upper 64 bits are the same for all contests.
    contest: u64,
    outcome: Outcome,
}

/// Outcome of one contest. Usually this is the sequence number of its last vote. If the winner is stored without a last vote, it is the winner's
/// *place* instead: its shard, and a bit that is set if the stored block is the record of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Outcome(u64);

impl Outcome {
    /// Encodes a place. Read as a vote, the number would be in round 0 or 1, so it is never mistaken for a last vote.
    fn for_place(shard: ShardId, is_record: bool) -> Self {
        Self(u64::from(shard.get()) << 32 | u64::from(is_record))
    }

    fn is_last_vote(self) -> bool {
        Vote::from_seq(self.0).is_some_and(Vote::is_stored)
    }
}

impl Outcomes {
    /// Adds the outcomes that these committed blocks show. Adding the same blocks again changes nothing.
    pub fn extend(&mut self, committed: impl IntoIterator<Item = (ShardId, Coverage)>) {
        for (shard, blocks) in committed {
            for producer in blocks.producers() {
                if producer.has_votes() {
                    let last_votes = blocks.seqs(producer).map(Outcome).filter(|vote| vote.is_last_vote());
                    self.entries.extend(last_votes.map(|outcome| Entry { contest: key(producer), outcome }));
                } else if producer.has_winners() || producer.has_order_records() {
                    // A node can die between storing a winner and casting the last vote.
                    let outcome = Outcome::for_place(shard, producer.has_order_records());
                    let contests = blocks.seqs(producer).map(|winner| key(ProducerId::for_votes(winner)));
                    self.entries.extend(contests.map(|contest| Entry { contest, outcome }));
                }
            }
        }
        // A last vote has the winner's whole claim, so its contest needs no place. The last votes are sorted first, and the places after them are
        // dropped.
        self.entries.sort_by_key(|entry| (entry.contest, !entry.outcome.is_last_vote(), entry.outcome));
        self.entries.dedup_by(|later, kept| {
            let is_needless = kept.outcome.is_last_vote() && !later.outcome.is_last_vote();
            later == kept || later.contest == kept.contest && is_needless
        });
        self.entries.shrink_to_fit();
    }

    /// Adds the remembered last votes of a contest to `known`, which has the blocks of the contest's shard.
    pub fn add_votes(&self, contest: BallotBox, known: &mut Coverage) {
        for vote in self.find(contest).filter(|outcome| outcome.is_last_vote()) {
            known.insert(contest.producer, vote.0);
        }
    }

    /// Returns the identities among `possible` under which the winner of a contest is stored without a last vote.
    pub fn find_unvoted(&self, contest: BallotBox, possible: &[BlockId]) -> Vec<BlockId> {
        let mut stored = Vec::new();
        for place in self.find(contest).filter(|outcome| !outcome.is_last_vote()) {
            let is_there =
                |id: &&BlockId| Outcome::for_place(id.shard, id.producer.has_order_records()) == place;
            stored.extend(possible.iter().filter(is_there));
        }
        stored
    }

    /// Returns the size on the heap in bytes.
    pub fn heap_bytes(&self) -> usize {
        self.entries.capacity() * size_of::<Entry>()
    }

    fn find(&self, contest: BallotBox) -> impl Iterator<Item = Outcome> {
        let contest = key(contest.producer);
        let first = self.entries.partition_point(|entry| entry.contest < contest);
        self.entries[first..]
            .iter()
            .take_while(move |entry| entry.contest == contest)
            .map(|entry| entry.outcome)
    }
}

const fn key(votes: ProducerId) -> u64 {
    votes.as_u128() as u64
}
