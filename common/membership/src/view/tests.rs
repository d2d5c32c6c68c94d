//! Tests of the roster.

use super::*;
use crate::event::MembershipEvent::*;
use crate::wire::identity::Phase;
use crate::wire::identity::tests::node;

const JOINING: Phase = Phase::Is(MemberState::Joining);
const ACTIVE: Phase = Phase::Is(MemberState::Active);
const LEAVING: Phase = Phase::Is(MemberState::Leaving);
const TIMING: FailureTiming =
    FailureTiming { silent: Duration::from_millis(1600), suspect: Duration::from_secs(1) };

fn id(name: &str) -> NodeId {
    NodeId::new(name).unwrap()
}

fn known(name: &str) -> KnownNode {
    KnownNode { id: id(name), gossip: node(name, 0, ACTIVE).gossip }
}

fn roster(remembered: &[&str]) -> (Roster, Instant) {
    let now = Instant::now();
    let remembered = remembered.iter().map(|name| known(name)).collect();
    (Roster::new(node("me", 1, ACTIVE), remembered, TIMING, now), now)
}

fn failed(roster: &Roster) -> Vec<NodeId> {
    roster.view().failed().to_vec()
}

#[tokio::test]
async fn a_node_that_does_not_answer_is_suspect_then_failed_until_it_is_active_again() {
    let (mut roster, now) = roster(&[]);
    roster.up(&node("a", 1, ACTIVE));
    roster.down(&node("a", 1, ACTIVE), now);
    assert!(roster.view().member(&id("a")).unwrap().is_suspect);
    assert_eq!(roster.next_due(), Some(now + TIMING.suspect));
    roster.tick(now + TIMING.suspect);
    assert_eq!((roster.view().member(&id("a")), failed(&roster)), (None, vec![id("a")]));
    roster.up(&node("a", 2, JOINING));
    assert_eq!(failed(&roster), [id("a")]);
    roster.renamed(&node("a", 3, ACTIVE));
    assert!(failed(&roster).is_empty());
    let id = id("a");
    assert_eq!(
        roster.take_events(),
        [
            Joined { id: id.clone(), role: Role::Node, address: "a:7100".into(), state: MemberState::Active },
            Suspected { id: id.clone(), role: Role::Node, silent: TIMING.silent, fails_in: TIMING.suspect },
            Failed { id: id.clone() },
            Returned { id: id.clone(), state: MemberState::Joining },
            StateChanged { id: id.clone(), state: MemberState::Active },
            Recovered { id },
        ]
    );
}

#[tokio::test]
async fn a_node_that_returns_while_it_is_suspect_stays_in_view_and_counts_as_failed_until_it_has_joined() {
    let (mut roster, now) = roster(&[]);
    roster.up(&node("a", 1, ACTIVE));
    roster.down(&node("a", 1, ACTIVE), now);
    roster.renamed(&node("a", 2, JOINING));
    roster.up(&node("a", 2, JOINING));
    roster.tick(now + TIMING.suspect * 2);
    let view = roster.view();
    let member = view.member(&id("a")).unwrap();
    assert_eq!((member.is_suspect, member.state), (false, MemberState::Joining));
    assert_eq!(view.failed(), [id("a")], "other nodes may have its shards and lack its blocks");
    roster.renamed(&node("a", 3, ACTIVE));
    assert!(roster.view().failed().is_empty());
}

#[tokio::test]
async fn a_read_only_node_is_no_member_and_counts_as_failed_until_it_is_active_again() {
    let (mut roster, now) = roster(&[]);
    roster.up(&node("a", 1, ACTIVE));
    roster.renamed(&Identity { is_read_only: true, ..node("a", 2, JOINING) });
    let view = roster.view();
    assert_eq!((view.member(&id("a")), view.failed()), (None, &[id("a")][..]));
    assert_eq!(view.read_only().len(), 1);
    roster.down(&Identity { is_read_only: true, ..node("a", 2, JOINING) }, now);
    assert_eq!((roster.view().read_only(), roster.view().failed()), (&[][..], &[id("a")][..]));
    roster.up(&node("a", 3, JOINING));
    assert!(roster.view().member(&id("a")).is_some());
    roster.renamed(&node("a", 4, ACTIVE));
    assert!(roster.view().failed().is_empty());
}

#[tokio::test]
async fn a_member_that_left_is_neither_suspect_nor_failed() {
    let (mut roster, now) = roster(&["b"]);
    roster.up(&node("a", 1, LEAVING));
    roster.renamed(&node("a", 2, Phase::Gone));
    roster.down(&node("a", 2, Phase::Gone), now);
    roster.tick(now + JOIN_GRACE);
    assert_eq!((roster.view().members().len(), failed(&roster)), (1, vec![id("b")]));
    roster.left(&id("b"));
    assert!(failed(&roster).is_empty());
    assert_eq!(roster.take_known(), Some(vec![]));
}

#[tokio::test]
async fn a_node_that_crashes_while_it_is_leaving_is_failed() {
    let (mut roster, now) = roster(&[]);
    roster.up(&node("a", 1, LEAVING));
    roster.down(&node("a", 1, LEAVING), now);
    roster.tick(now + TIMING.suspect);
    assert_eq!(failed(&roster), [id("a")]);
}

#[tokio::test]
async fn a_coordinator_that_crashes_is_not_a_failed_node() {
    let (mut roster, now) = roster(&[]);
    let coordinator = Identity { role: Role::Coordinator, ..node("c", 1, ACTIVE) };
    roster.up(&coordinator);
    roster.down(&coordinator, now);
    roster.tick(now + TIMING.suspect);
    assert_eq!((roster.view().members().len(), failed(&roster)), (1, vec![]));
    let suspected =
        Suspected { id: id("c"), role: Role::Coordinator, silent: TIMING.silent, fails_in: TIMING.suspect };
    assert_eq!(roster.take_events()[1..], [suspected]);
}

#[tokio::test]
async fn a_remembered_node_is_failed_only_if_it_does_not_come_within_the_grace() {
    let (mut roster, now) = roster(&["a", "b", "me"]);
    roster.up(&node("a", 1, JOINING));
    roster.tick(now + JOIN_GRACE / 2);
    assert!(failed(&roster).is_empty());
    roster.tick(now + JOIN_GRACE);
    assert_eq!(failed(&roster), [id("b")]);
}

#[tokio::test]
async fn the_number_of_remembered_nodes_is_bounded() {
    let (mut roster, _) = roster(&[]);
    for at in 0..MAX_NODES + 5 {
        roster.up(&node(&format!("n{at}"), 1, ACTIVE));
    }
    assert_eq!(roster.take_known().unwrap().len(), MAX_NODES);
    let warnings =
        roster.take_events().into_iter().filter(|event| matches!(event, TooManyNodes { limit: 10_000 }));
    assert_eq!(warnings.count(), 1);
}

#[tokio::test]
async fn a_member_is_not_among_the_others_in_its_own_view() {
    let (mut roster, now) = roster(&[]);
    roster.up(&node("me", 9, ACTIVE));
    roster.down(&node("me", 9, ACTIVE), now);
    assert_eq!(roster.view().members(), [node("me", 1, ACTIVE).member(false)]);
}
