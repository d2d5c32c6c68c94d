//! Agreement on one claim, without a leader or a lock.
//!
//! A shard only collects blocks, and a node can die when just one owner has its block. So "the first vote wins" does not work: two owners may
//! each have got another vote first. Instead, claims race through rounds, as in the *lean consensus* of Aspnes. A voter alternates two steps:
//!
//! 1. It reads the votes of all owners. The [`leader`] is one claim of the highest round.
//! 2. It writes the leader's vote to all owners. If it has just done so, it writes that claim into the next round.
//!
//! A claim has won once its voter finds no rival in the round that it has written, nor in the one before. Any rival that arrives later reads
//! after that write, and so follows the leader. Without a rival this takes two writes.

use crate::data::blocks::block::ProducerId;
use xxhash_rust::xxh3::xxh3_64;

/// Bits of a sequence number that hold the round.
const ROUND_BITS: u32 = 4;
/// Round of the vote which says that the winner is stored.
const STORED: u64 = (1 << ROUND_BITS) - 1;
/// Round of a [`RowNote`].
const NOTE: u64 = STORED - 1;
/// Bits that tell the producers of rows apart.
const ROW_PRODUCER_BITS: u32 = 34;
/// Bits that remain for a claim.
pub(super) const CLAIM_BITS: u32 = u64::BITS - ROUND_BITS;

/// Vote for a claim. It is the sequence number of a block without events, so the shard remembers it as long as any other block.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Vote {
    round: u64,
    pub(super) claim: u64,
}

/// Next step of a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tally {
    /// Write this vote to all owners, and read again.
    Cast(Vote),
    /// This claim has won.
    Won(u64),
    /// This claim has won, and all owners of its shard have its event.
    Stored(u64),
}

impl Vote {
    pub(super) const fn stored(claim: u64) -> Self {
        Self { round: STORED, claim }
    }

    /// Returns `None` for a [`RowNote`].
    pub(super) fn from_seq(seq: u64) -> Option<Self> {
        Some(Self { round: seq & STORED, claim: seq >> ROUND_BITS }).filter(|vote| vote.round != NOTE)
    }

    pub(super) const fn is_stored(self) -> bool {
        self.round == STORED
    }

    /// The votes for a claim are neighbours, so a coverage keeps them in one word.
    pub(super) const fn seq(self) -> u64 {
        self.claim << ROUND_BITS | self.round
    }
}

/// Sequence number by which a row names its producer before it votes. Its claim has no room for that, and a stand-in needs it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct RowNote(pub(super) u64);

impl RowNote {
    pub(super) fn new(claim: u64, producer: ProducerId) -> Self {
        let producer = producer.as_u128() as u64 % (1 << ROW_PRODUCER_BITS);
        Self((xxh3_64(&claim.to_le_bytes()) << ROW_PRODUCER_BITS | producer) << ROUND_BITS | NOTE)
    }

    /// Returns the producer if this is a note of that claim.
    pub(super) fn producer(self, claim: u64) -> Option<ProducerId> {
        let producer = ProducerId::derived((self.0 >> ROUND_BITS) % (1 << ROW_PRODUCER_BITS));
        (self == Self::new(claim, producer)).then_some(producer)
    }
}

/// Returns the vote that others follow. Among those of the highest round, the greatest and the least claim win in turn: a voter who is always a
/// moment behind sees the vote of a rival who does not see its own, and must give way in one of two rounds.
pub(super) fn leader(votes: &[Vote]) -> Option<Vote> {
    let greatest = *votes.iter().max()?;
    if greatest.round.is_multiple_of(2) || greatest.is_stored() {
        return Some(greatest);
    }
    votes.iter().copied().filter(|vote| vote.round == greatest.round).min()
}

/// Returns the next step of a voter that proposes `own`. It has read `votes` after all owners acknowledged `written`.
pub(super) fn tally(own: u64, written: Option<Vote>, votes: &[Vote]) -> Tally {
    let Some(leader) = leader(votes) else { return Tally::Cast(Vote { round: 0, claim: own }) };
    if leader.is_stored() {
        return Tally::Stored(leader.claim);
    }
    if written != Some(leader) {
        return Tally::Cast(leader);
    }
    let has_rival = votes.iter().any(|vote| vote.claim != leader.claim && vote.round + 1 >= leader.round);
    // Rivals get to the last round only if they overtake each other in every round, or with forged votes.
    if (leader.round == 0 || has_rival) && leader.round + 1 < NOTE {
        Tally::Cast(Vote { round: leader.round + 1, ..leader })
    } else {
        Tally::Won(leader.claim)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    #[derive(Clone, Copy, Default)]
    struct Voter {
        written: Option<Vote>,
        in_flight: Option<Vote>,
    }

    #[derive(Default)]
    struct Election {
        voters: [Voter; 3],
        at_all_owners: Vec<Vote>,
        /// Votes of voters that died while they wrote. A read finds them only while their owner is present.
        at_one_owner: Vec<Vote>,
        winners: BTreeSet<u64>,
    }

    impl Election {
        fn step(&mut self, number: usize, dies: bool, present: u32) {
            let voter = &mut self.voters[number];
            match voter.in_flight.take() {
                Some(vote) if dies => {
                    self.at_one_owner.push(vote);
                    voter.written = None;
                }
                Some(vote) => {
                    self.at_all_owners.push(vote);
                    voter.written = Some(vote);
                }
                None => {
                    let mut votes = self.at_all_owners.clone();
                    let visible = (0..32).zip(&self.at_one_owner).filter(|(bit, _)| present >> bit & 1 == 1);
                    votes.extend(visible.map(|(_, vote)| vote));
                    match tally(number as u64, voter.written, &votes) {
                        Tally::Cast(vote) => voter.in_flight = Vote::from_seq(vote.seq()),
                        Tally::Won(claim) | Tally::Stored(claim) => _ = self.winners.insert(claim),
                    }
                }
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(5_000))]
        #[test]
        fn one_claim_wins_however_voters_interleave_and_die(
            steps in prop::collection::vec((0..3_usize, prop::bool::weighted(0.2), any::<u32>()), 0..50),
        ) {
            let mut election = Election::default();
            for (voter, dies, present) in steps {
                election.step(voter, dies, present);
            }
            for voter in (0..3).cycle().take(36) {
                election.step(voter, false, u32::MAX);
            }
            prop_assert_eq!(election.winners.len(), 1);
        }
    }

    /// A read of other regions takes long, so a voter stays the same few milliseconds behind another in each round.
    #[test]
    fn one_claim_wins_if_a_voter_keeps_following_another() {
        for (first, second) in [(0, 1), (1, 0)] {
            let mut election = Election::default();
            election.step(first, false, 0);
            election.step(second, false, 0);
            for voter in [first, first, second, second].into_iter().cycle().take(80) {
                election.step(voter, false, 0);
            }
            assert_eq!(election.winners.len(), 1, "{first} is ahead");
            assert!(election.at_all_owners.iter().all(|vote| vote.round <= 4));
        }
    }

    #[test]
    fn the_last_round_decides_despite_a_rival() {
        let votes = [1, 2].map(|claim| Vote { round: NOTE - 1, claim });
        assert_eq!(tally(2, Some(votes[0]), &votes), Tally::Won(1));
    }
}
