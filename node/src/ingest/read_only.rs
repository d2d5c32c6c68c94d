//! Makes a node read-only while it cannot write to its data disk.
//!
//! A block is acknowledged once all owners have it, so one owner that cannot write stops all ingestion into its shards. A read-only node
//! owns none: others treat it as failed, although it still hands over the blocks that it can read. It returns as a joining node.

use crate::replication::anti_entropy::AntiEntropy;
use crate::shard::ShardResources;
use futures::future::join_all;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;
use tidemark_journal::Full;
use tidemark_model::cluster::member::{Member, MemberState};
use tidemark_proto::v1;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

const LOOK_EVERY: Duration = Duration::from_millis(250);
/// Time for which a full journal refuses blocks before the node becomes read-only: the next commit may free space.
const FULL_FOR: Duration = Duration::from_secs(3);
/// The same for a failing disk. A disk that stalls has done so for a while when the journal reports it.
const FAILING_FOR: Duration = Duration::from_millis(500);
/// Time for which the journal accepts blocks before the node rejoins. It doubles with each return, so that an unstable disk moves shards
/// less and less often.
const WELL_FOR: Duration = Duration::from_secs(2);
const MAX_DOUBLED: u32 = 7;
/// Time without becoming read-only after which the next return is quick again.
const FORGIVEN_AFTER: Duration = Duration::from_secs(3600);

/// Watches the journal of a node, and changes its membership.
pub(crate) struct ReadOnlySwitch {
    pub(crate) resources: Arc<ShardResources>,
    pub(crate) anti_entropy: Arc<AntiEntropy>,
    pub(crate) min_owners: NonZeroUsize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Transition {
    /// Become read-only, if other nodes can take over.
    EnterReadOnly,
    /// Become read-only, if other nodes also have space for this node's blocks.
    EnterReadOnlyIfPeersHaveSpace,
    Rejoin,
}

/// Decides on transitions. Pure: times are arguments.
#[derive(Debug, Default)]
struct ReadOnlyPolicy {
    /// Last change between accepting and refusing blocks.
    since: Option<(bool, Instant)>,
    rejoined: u32,
    stepped_back_at: Option<Instant>,
}

impl ReadOnlyPolicy {
    fn next(&mut self, accepting: &Result<(), Full>, is_read_only: bool, now: Instant) -> Option<Transition> {
        let accepts = accepting.is_ok();
        let since = match self.since {
            Some((before, since)) if before == accepts => since,
            _ => {
                self.since = Some((accepts, now));
                now
            }
        };
        let lasted = now.duration_since(since);
        match (accepting, is_read_only) {
            (Ok(()), true) => (lasted >= WELL_FOR * 2_u32.pow(self.rejoined)).then_some(Transition::Rejoin),
            (Err(Full::Disk { .. } | Full::Limit { .. }), false) => {
                (lasted >= FULL_FOR).then_some(Transition::EnterReadOnlyIfPeersHaveSpace)
            }
            (Err(Full::Failing { .. }), false) => {
                (lasted >= FAILING_FOR).then_some(Transition::EnterReadOnly)
            }
            (Err(Full::Stalled { .. }), false) => Some(Transition::EnterReadOnly),
            (Ok(()), false) | (Err(_), true) => None,
        }
    }

    fn stepped_back(&mut self, now: Instant) {
        let is_forgiven = self.stepped_back_at.is_some_and(|at| now.duration_since(at) >= FORGIVEN_AFTER);
        if is_forgiven {
            self.rejoined = 0;
        }
        self.stepped_back_at = Some(now);
    }

    fn rejoined(&mut self) {
        self.rejoined = (self.rejoined + 1).min(MAX_DOUBLED);
    }
}

impl ReadOnlySwitch {
    /// Watches until `stop`.
    pub(crate) async fn run(self, stop: CancellationToken) {
        let mut policy = ReadOnlyPolicy::default();
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                () = tokio::time::sleep(LOOK_EVERY) => {}
            }
            let is_read_only = self.anti_entropy.is_read_only();
            if is_read_only && self.possible_owners().is_empty() {
                // Without other nodes its shards have no owner, and this node can still answer for them.
                self.anti_entropy.rejoin().await;
                continue;
            }
            let now = Instant::now();
            let steps_back = match policy.next(&self.resources.journal.accepting(), is_read_only, now) {
                None => false,
                Some(Transition::Rejoin) => {
                    policy.rejoined();
                    self.anti_entropy.rejoin().await;
                    false
                }
                Some(Transition::EnterReadOnly) => self.can_be_replaced(),
                Some(Transition::EnterReadOnlyIfPeersHaveSpace) => {
                    self.can_be_replaced() && self.peers_have_space().await
                }
            };
            if steps_back && self.anti_entropy.enter_read_only().await {
                policy.stepped_back(now);
            }
        }
    }

    /// Returns the nodes that can own its shards at once.
    fn possible_owners(&self) -> Vec<Member> {
        let routing = self.resources.routing.borrow();
        let can_own =
            |node: &&Member| node.id != routing.me && node.state == MemberState::Active && !node.is_suspect;
        routing.view.nodes().filter(can_own).cloned().collect()
    }

    fn can_be_replaced(&self) -> bool {
        self.possible_owners().len() >= self.min_owners.get()
    }

    /// Returns whether other nodes can store twice the uncommitted data of this one. While the store is away all journals fill up. A
    /// read-only node would only fill the others sooner, and answers would lose a node.
    async fn peers_have_space(&self) -> bool {
        let possible_owners = self.possible_owners();
        let asked = possible_owners.iter().map(|node| self.anti_entropy.peer_health(node));
        let free = join_all(asked).await.into_iter().flatten().map(|health| free_journal_bytes(&health));
        let all: u64 = free.fold(0, u64::saturating_add);
        all >= self.resources.journal.usage().live_bytes.saturating_mul(2).max(1)
    }
}

/// Returns the free space for a node's journal, in bytes.
fn free_journal_bytes(health: &v1::NodeHealth) -> u64 {
    let of_disk =
        health.disk_free_bytes.map_or(u64::MAX, |free| free.saturating_sub(health.disk_reserve_bytes));
    let of_limit = match health.journal_limit_bytes {
        0 => u64::MAX,
        limit => limit.saturating_sub(health.journal_bytes),
    };
    of_disk.min(of_limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    const FULL: Result<(), Full> = Err(Full::Limit { used_bytes: 1, limit_bytes: 1 });

    fn failing() -> Result<(), Full> {
        Err(Full::Failing { why: "it is dead".into() })
    }

    #[tokio::test]
    async fn a_dead_disk_makes_the_node_read_only_at_once_and_a_full_one_after_a_while() {
        let start = Instant::now();
        let after = |ms| start + Duration::from_millis(ms);
        let mut policy = ReadOnlyPolicy::default();
        assert_eq!(policy.next(&Ok(()), false, start), None);
        assert_eq!(policy.next(&failing(), false, after(10)), None);
        assert_eq!(policy.next(&failing(), false, after(510)), Some(Transition::EnterReadOnly));
        let mut policy = ReadOnlyPolicy::default();
        assert_eq!(policy.next(&FULL, false, start), None);
        assert_eq!(policy.next(&Ok(()), false, after(2_000)), None, "a commit made room");
        assert_eq!(policy.next(&FULL, false, after(2_500)), None);
        assert_eq!(policy.next(&FULL, false, after(5_500)), Some(Transition::EnterReadOnlyIfPeersHaveSpace));
    }

    #[tokio::test]
    async fn each_return_of_an_unstable_disk_waits_longer() {
        let mut now = Instant::now();
        let mut policy = ReadOnlyPolicy::default();
        let mut waited = Vec::new();
        for _ in 0..4 {
            policy.stepped_back(now);
            assert_eq!(policy.next(&failing(), true, now), None);
            let well = now;
            while policy.next(&Ok(()), true, now) != Some(Transition::Rejoin) {
                now += Duration::from_secs(1);
            }
            policy.rejoined();
            waited.push((now - well).as_secs());
        }
        assert_eq!(waited, [2, 4, 8, 16]);
    }

    #[test]
    fn room_is_what_the_disk_and_the_limit_leave() {
        let health = v1::NodeHealth {
            disk_free_bytes: Some(100),
            disk_reserve_bytes: 30,
            journal_bytes: 10,
            ..v1::NodeHealth::default()
        };
        assert_eq!(free_journal_bytes(&health), 70);
        assert_eq!(free_journal_bytes(&v1::NodeHealth { journal_limit_bytes: 15, ..health.clone() }), 5);
        assert_eq!(free_journal_bytes(&v1::NodeHealth { disk_free_bytes: None, ..health }), u64::MAX);
    }
}
