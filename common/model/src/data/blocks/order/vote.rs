//! Agreement on one claim, without a leading node or a lock.
//!
//! A shard only collects blocks, and a node can die when just one owner has its block. So the rule "the first vote wins" does not work, because two
//! owners may have received different votes first. Instead, the claims race through numbered rounds, as in the *lean consensus* of Aspnes. A *voter*
//! is a node that acts for one copy of an order. It alternates between two steps:
//!
//! 1. It reads the votes from all owners. One of the votes in the highest round is the [`leader`].
//! 2. It writes the leader's vote to all owners, even if that vote is for another copy. If it has just written this very vote, it writes the same
//!    claim into the next round instead.
//!
//! A claim has won when a voter has written it into a round after round 0, and then finds no rival claim in that round or in the one before. Any
//! voter that arrives later reads after that write, and so follows the leader.
//!
//! For example, a copy without a rival writes its claim A into round 0, reads, writes A into round 1, reads again, and has won. If two voters write A
//! and B into round 0 at the same time, both then read both votes, and follow the same leader, say B. They write B into round 1, but A is still in
//! the round before. So they write B into round 2 as well, and then B has won.

use crate::data::blocks::block::ProducerId;
use xxhash_rust::xxh3::xxh3_64;

/// Number of low bits of a vote's sequence number that contain its round.
const ROUND_BITS: u32 = 4;
/// Round that is reserved for the last vote, which says that the winner is stored.
const STORED: u64 = (1 << ROUND_BITS) - 1;
/// Round that is reserved for a [`RowNote`], which is not a vote.
const NOTE: u64 = STORED - 1;
/// Number of low bits in which the derived producers of rows differ.
const ROW_PRODUCER_BITS: u32 = 34;
/// Number of bits of a vote's sequence number that contain its claim.
pub(super) const CLAIM_BITS: u32 = u64::BITS - ROUND_BITS;

/// Vote for a claim in one round. Both are encoded in the sequence number of a block without events. So the shard remembers a vote in its coverage,
/// for as long as it remembers any other block.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Vote {
    round: u64,
    pub(super) claim: u64,
}

/// Next step of a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tally {
    /// The voter must write this vote to all owners, and then read again.
    Cast(Vote),
    /// This claim has won, but no vote says yet that its event is stored.
    Won(u64),
    /// This claim has won, and all owners of its shard have stored its event.
    Stored(u64),
}

impl Vote {
    /// Returns the last vote of a contest, which says that the copy with this claim is stored.
    pub(super) const fn stored(claim: u64) -> Self {
        Self { round: STORED, claim }
    }

    /// Decodes a sequence number. Returns `None` if the number is a [`RowNote`].
    pub(super) fn from_seq(seq: u64) -> Option<Self> {
        Some(Self { round: seq & STORED, claim: seq >> ROUND_BITS }).filter(|vote| vote.round != NOTE)
    }

    pub(super) const fn is_stored(self) -> bool {
        self.round == STORED
    }

    /// Encodes the vote as a sequence number. The round is in the low bits, so all votes for one claim have adjacent numbers, and a coverage keeps
    /// them in one word.
    pub(super) const fn seq(self) -> u64 {
        self.claim << ROUND_BITS | self.round
    }
}

/// Sequence number that tells other copies the producer of a conversion that came as a row.
///
/// If such a row wins, it is stored under its own identity. A stand-in for the row must use the same identity, or both would count. The claim has no
/// room for the producer of that identity, so the row writes this note beside the votes before it casts its first one.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct RowNote(pub(super) u64);

impl RowNote {
    pub(super) fn new(claim: u64, producer: ProducerId) -> Self {
        let producer = producer.as_u128() as u64 % (1 << ROW_PRODUCER_BITS);
        Self((xxh3_64(&claim.to_le_bytes()) << ROW_PRODUCER_BITS | producer) << ROUND_BITS | NOTE)
    }

    /// Returns the row's producer if this number is the note for `claim`, and `None` for any other number.
    pub(super) fn producer(self, claim: u64) -> Option<ProducerId> {
        let producer = ProducerId::derived((self.0 >> ROUND_BITS) % (1 << ROW_PRODUCER_BITS));
        (self == Self::new(claim, producer)).then_some(producer)
    }
}

/// Returns the vote that all voters follow, which is one of those in the highest round. The greatest claim leads in an even round, and the least
/// claim in an odd round.
///
/// The rule alternates so that a race ends. Suppose that voter B is always a moment behind voter A, so that B sees A's vote in each round, but A does
/// not yet see B's. If the greater claim always led and B had it, neither would ever give way. As it is, B follows A in one of any two rounds.
pub(super) fn leader(votes: &[Vote]) -> Option<Vote> {
    let greatest = *votes.iter().max()?;
    if greatest.round.is_multiple_of(2) || greatest.is_stored() {
        return Some(greatest);
    }
    votes.iter().copied().filter(|vote| vote.round == greatest.round).min()
}

/// Returns the next step of a voter whose copy has the claim `own`. `written` is the voter's latest vote that all owners have acknowledged. The voter
/// must have read `votes` after that acknowledgement.
pub(super) fn tally(own: u64, written: Option<Vote>, votes: &[Vote]) -> Tally {
    let Some(leader) = leader(votes) else { return Tally::Cast(Vote { round: 0, claim: own }) };
    if leader.is_stored() {
        return Tally::Stored(leader.claim);
    }
    if written != Some(leader) {
        return Tally::Cast(leader);
    }
    let has_rival = votes.iter().any(|vote| vote.claim != leader.claim && vote.round + 1 >= leader.round);
    // The rounds are limited, so the leader of the final one wins even if it has a rival. Rivals get that far only if they overtake each other in
    // every round, or if votes are forged.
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
        /// Votes that reached only one owner, because their voter died during the write. A read finds such a vote only while that owner is present.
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

    /// Reading the votes of other regions takes long, so one voter can stay the same few milliseconds behind another in every round.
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
