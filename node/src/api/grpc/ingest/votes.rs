//! Reads the votes on orders, from the owners of their shards and from other regions.
//!
//! A copy wins if it finds no rival. So a read must find every vote that was acknowledged before the read began, or two copies could win. The node
//! trusts a read only if all of this holds:
//!
//! * All present owners of the contest's shard have answered.
//! * At least one of these owners is complete, which means that it can show that it has all acknowledged blocks of the shard.
//! * Each other region that may accept the site has read its own votes under the same rules.
//!
//! Otherwise the contest is *in doubt*. The node then refuses the copy, and its sender retries later.

use super::Inner;
use crate::api::grpc::acceptance::{read_blocks, write_blocks};
use crate::replication::routing::ShardRouting;
use futures::future::join_all;
use futures::{StreamExt as _, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_history::regions::parts::CoverageByShard;
use tidemark_history::ties::break_tie;
use tidemark_model::cluster::member::Member;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::order::{BallotBox, Outcomes};
use tidemark_proto::v1;
use tokio::time::timeout;

/// Number of concurrent requests to the store when the node breaks ties.
const TIES_AT_ONCE: usize = 32;

pub(super) type Contests = BTreeSet<BallotBox>;

/// Result of one read of the votes of several contests.
#[derive(Default)]
pub(super) struct Votes {
    /// Blocks that the read has found. Each shard that was asked has an entry, even if it has no votes.
    by_shard: CoverageByShard,
    /// Contests in which the read may have missed a vote, each with the reason.
    doubts: BTreeMap<BallotBox, String>,
    /// Contests whose winner is stored in another region, and has not arrived here yet.
    pub(super) closed_elsewhere: Contests,
}

impl Votes {
    /// Returns a coverage that includes all votes of a contest. If the contest is in doubt, returns the reason as the error.
    pub(super) fn get(&self, contest: BallotBox) -> Result<&Coverage, &str> {
        self.doubts.get(&contest).map_or(Ok(&self.by_shard[&contest.shard]), |reason| Err(reason))
    }

    /// Returns those of these contests that are neither closed nor in doubt.
    fn undecided(&self, contests: &Contests) -> Contests {
        let is_undecided =
            |contest: &BallotBox| self.get(*contest).is_ok_and(|known| !contest.is_closed(known));
        contests.iter().copied().filter(is_undecided).collect()
    }

    fn add(&mut self, more: &CoverageByShard) {
        for (&shard, blocks) in more {
            self.by_shard.entry(shard).or_default().merge(blocks);
        }
    }

    fn doubt<'a>(&mut self, contests: impl IntoIterator<Item = &'a BallotBox>, reason: &str) {
        for &contest in contests {
            self.doubts.entry(contest).or_insert_with(|| reason.to_owned());
        }
    }
}

impl Inner {
    /// Reads the votes that this region has in these contests.
    ///
    /// A node that has lost its only peer may decide a contest only if the store allows it (see [`break_tie`]). `won_ties` remembers the contests for
    /// which the store has done so, so that the next read need not ask again.
    pub(super) async fn read_votes(
        &self,
        contests: &Contests,
        past: &[Arc<Outcomes>],
        won_ties: &mut Contests,
    ) -> Votes {
        let routing = Arc::clone(&self.router.routing.borrow());
        let mut votes = self.ask_owners(&routing, contests, past).await;
        if routing.is_tied() {
            let undecided = votes.undecided(contests);
            won_ties.extend(self.break_ties(&undecided - won_ties).await);
            votes.doubt(
                undecided.difference(won_ties),
                "the other node is away, and may have another copy of the order",
            );
        }
        votes
    }

    /// Adds the votes of all other regions, for the contests that this region has not closed. If a region cannot give all its votes, these contests
    /// are in doubt.
    pub(super) async fn add_foreign_votes(&self, votes: &mut Votes, contests: &Contests) {
        let asked = votes.undecided(contests);
        if asked.is_empty() {
            return;
        }
        let shards = self.rules.shards;
        let replies = match self.regions.find_votes(&write_blocks(&all_blocks(&asked), shards)).await {
            Ok(replies) => replies,
            Err(reason) => return votes.doubt(&asked, &reason),
        };
        for reply in replies {
            match read_blocks(&reply, shards) {
                Ok(known) => votes.add(&known),
                Err(status) => votes.doubt(&asked, status.message()),
            }
            let incomplete = asked.iter().filter(|contest| reply.incomplete.contains(&contest.shard.get()));
            votes.doubt(
                incomplete,
                "a node of another region is away, and may have another copy of the order",
            );
        }
        votes.closed_elsewhere =
            asked.into_iter().filter(|contest| contest.is_closed(&votes.by_shard[&contest.shard])).collect();
    }

    /// Answers another region that asks for the votes of this one. Each producer in `asked` stands for one contest.
    pub(in crate::api::grpc) async fn reply_with_votes(&self, asked: &CoverageByShard) -> v1::BlockSet {
        let mut contests = Contests::new();
        for (&shard, blocks) in asked {
            contests.extend(blocks.producers().map(|producer| BallotBox { shard, producer }));
        }
        // The reply leaves out the outcomes of past days, because the other region has the commits of those days itself.
        let votes = self.read_votes(&contests, &[], &mut Contests::new()).await;
        let incomplete = votes.doubts.keys().map(|contest| contest.shard.get()).collect();
        v1::BlockSet { incomplete, ..write_blocks(&votes.by_shard, self.rules.shards) }
    }

    /// Returns the votes that the owners have, together with the last votes of past days.
    pub(super) async fn ask_owners(
        &self,
        routing: &ShardRouting,
        contests: &Contests,
        past: &[Arc<Outcomes>],
    ) -> Votes {
        let mut votes = Votes::default();
        let mut by_owner: BTreeMap<&Member, Contests> = BTreeMap::new();
        for &contest in contests {
            let known = votes.by_shard.entry(contest.shard).or_default();
            for day in past {
                day.add_votes(contest, known);
            }
            for owner in routing.placement.writers(contest.shard) {
                by_owner.entry(owner).or_default().insert(contest);
            }
        }
        let mut calls = Vec::new();
        for (owner, asked) in &by_owner {
            calls.push(async move { self.ask_owner(owner, &all_blocks(asked), self.router.timeout).await });
        }
        let mut complete = Contests::new();
        for (reply, asked) in join_all(calls).await.into_iter().zip(by_owner.values()) {
            match reply {
                Ok(reply) => {
                    votes.add(&reply.known);
                    complete.extend(
                        asked.iter().filter(|contest| !reply.incomplete.contains(&contest.shard.get())),
                    );
                }
                Err(status) => votes.doubt(asked, status.message()),
            }
        }
        votes.doubt(contests.difference(&complete), "a node that is away may have another copy of the order");
        votes
    }

    /// Asks the store which of these contests this node may decide alone, and returns them. The missing peer can then no longer decide them.
    async fn break_ties(&self, contests: Contests) -> Contests {
        let store = self.history.store();
        let mut outcomes = stream::iter(contests)
            .map(|contest| async move { (contest, break_tie(store, contest, &self.id).await) })
            .buffered(TIES_AT_ONCE);
        let mut won = Contests::new();
        while let Ok(Some((contest, Ok(is_won)))) = timeout(self.router.timeout, outcomes.next()).await {
            won.extend(is_won.then_some(contest));
        }
        won
    }
}

/// Returns the set of blocks to ask an owner for: every sequence number of each contest's producer.
fn all_blocks(contests: &Contests) -> CoverageByShard {
    let mut blocks = CoverageByShard::new();
    for contest in contests {
        blocks.entry(contest.shard).or_default().insert_all(contest.producer);
    }
    blocks
}
