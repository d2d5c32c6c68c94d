use super::*;
use crate::cluster::placement::Replication;

const SHARDS: u32 = 16;

fn id(name: &str) -> NodeId {
    NodeId::new(name).unwrap()
}

fn node(name: &str, state: MemberState) -> Member {
    Member { state, incarnation: Incarnation(1), ..Member::node(id(name), format!("{name}:1")) }
}

fn ids(names: &[&str]) -> BTreeSet<NodeId> {
    names.iter().map(|name| id(name)).collect()
}

struct World {
    ownership: Ownership,
    members: Vec<Member>,
    failed: Vec<NodeId>,
    replication: Replication,
}

impl World {
    fn new(me: &str, replication: u8, members: Vec<Member>) -> Self {
        let ownership = Ownership::new(id(me), ShardCount::new(SHARDS).unwrap());
        let failed = Vec::new();
        let mut world =
            Self { ownership, members, failed, replication: Replication::new(replication).unwrap() };
        world.update();
        world
    }

    fn update(&mut self) -> OwnershipChanges {
        let view = View::new(self.members.clone()).unwrap().with_failed(self.failed.clone());
        let placement = Placement::of(&view, ShardCount::new(SHARDS).unwrap(), self.replication);
        self.ownership.update(&view, &placement)
    }

    fn set(&mut self, name: &str, change: impl Fn(&mut Member)) -> OwnershipChanges {
        for member in self.members.iter_mut().filter(|member| member.id == id(name)) {
            change(member);
        }
        self.update()
    }

    fn compare_all(&mut self) {
        for (with, shards) in self.ownership.to_compare() {
            self.compared(&with, &shards);
        }
    }

    fn compared(&mut self, with: &NodeId, shards: &[ShardId]) {
        let comparison = self.ownership.begin_comparison(with, shards);
        self.ownership.finish_comparison(&comparison, &with_complete(shards));
    }

    /// Nodes whose blocks this one may lack.
    fn lacking(&self) -> BTreeSet<NodeId> {
        self.ownership.may_lack().into_keys().collect()
    }
}

/// Result of a comparison with a peer that lacks nothing.
fn with_complete(shards: &[ShardId]) -> Compared {
    let done: BTreeSet<ShardId> = shards.iter().copied().collect();
    Compared { complete: done.clone(), done, ..Compared::default() }
}

use MemberState::{Active, Joining, Leaving};

#[test]
fn a_node_alone_is_ready_at_once() {
    let world = World::new("a", 2, vec![node("a", Joining)]);
    assert_eq!(world.ownership.owned_and_ready(), (16, 16));
    assert!(world.ownership.has_joined(&BTreeSet::new()));
}

#[test]
fn a_node_that_joined_alone_has_no_ready_shard_once_it_sees_peers() {
    let mut world = World::new("a", 2, vec![node("a", Joining)]);
    world.members.extend([node("b", Active), node("c", Active), node("d", Joining)]);
    world.update();
    let (owned, ready) = world.ownership.owned_and_ready();
    assert!(owned > 0 && ready == 0, "{ready} of {owned} are ready");
    assert!(!world.ownership.has_joined(&BTreeSet::new()));
    let due = world.ownership.to_compare();
    assert_eq!(due.keys().map(NodeId::as_str).collect::<Vec<_>>(), ["b", "c", "d"]);
    world.compare_all();
    assert_eq!(world.ownership.owned_and_ready(), (owned, owned));
    assert!(world.ownership.has_joined(&BTreeSet::new()));
}

#[test]
fn a_joining_node_waits_while_all_peers_are_suspects() {
    let suspect = Member { is_suspect: true, ..node("b", Active) };
    let mut world = World::new("a", 2, vec![node("a", Joining), suspect]);
    assert_eq!(world.ownership.owned_and_ready().1, 0);
    world.set("b", |member| member.is_suspect = false);
    assert_eq!(world.ownership.owned_and_ready().1, 0, "it is back");
    world.set("b", |member| member.is_suspect = true);
    assert_eq!(world.ownership.owned_and_ready().1, 0);
    world.members.pop();
    world.update();
    assert_eq!(world.ownership.owned_and_ready(), (16, 16), "it is given up");
}

#[test]
fn a_joining_node_also_compares_with_peers_that_it_sees_late() {
    let mut world = World::new("a", 2, vec![node("a", Joining), node("b", Active)]);
    world.compare_all();
    assert!(world.ownership.has_joined(&BTreeSet::new()));
    world.members.push(node("c", Active));
    world.update();
    assert_eq!(world.ownership.owned_and_ready().1, 0);
    assert!(!world.ownership.has_joined(&BTreeSet::new()));
    world.compare_all();
    assert!(world.ownership.has_joined(&BTreeSet::new()));
}

#[test]
fn a_node_that_started_alone_has_to_compare_with_active_nodes_that_it_sees_later() {
    let mut world = World::new("a", 2, vec![node("a", Joining)]);
    world.set("a", |me| me.state = Active);
    assert_eq!(world.ownership.owned_and_ready(), (16, 16));
    world.members.extend([node("b", Active), node("c", Active)]);
    world.update();
    assert_eq!(world.lacking(), ids(&["b", "c"]));
    let (owned, ready) = world.ownership.owned_and_ready();
    assert!(owned > 0 && owned == ready, "it answers, and says that blocks may be missing");
    world.compare_all();
    assert!(world.lacking().is_empty());
}

/// `a` and `b`, both active; `a` has compared its shards with `b`.
fn settled_pair(replication: u8) -> World {
    let mut world = World::new("a", replication, vec![node("a", Joining), node("b", Active)]);
    world.compare_all();
    world.set("a", |me| me.state = Active);
    assert!(world.lacking().is_empty());
    world
}

#[test]
fn a_peer_is_unreconciled_unless_it_compared_while_it_joined() {
    let mut world = settled_pair(2);
    world.members.push(node("c", Joining));
    world.update();
    world.ownership.note_comparison_by(&id("c"), Incarnation(1));
    world.set("c", |c| (c.state, c.incarnation) = (Active, Incarnation(2)));
    assert!(world.lacking().is_empty(), "it compared before it became active");
    world.set("c", |c| (c.state, c.incarnation) = (Leaving, Incarnation(3)));
    assert!(world.lacking().is_empty(), "the same run");

    world.members.push(node("d", Joining));
    world.update();
    world.set("d", |d| (d.state, d.incarnation) = (Active, Incarnation(2)));
    assert_eq!(world.lacking(), ids(&["d"]), "it joined without a comparison");
}

#[test]
fn an_unreconciled_peer_does_not_void_comparisons_with_others() {
    let mut world = settled_pair(2);
    world.members.push(node("c", Joining));
    world.update();
    let due = world.ownership.to_compare()[&id("c")].clone();
    let begun = world.ownership.begin_comparison(&id("c"), &due);
    world.members.push(node("d", Active));
    world.update();
    world.ownership.finish_comparison(&begun, &with_complete(&due));
    let left = world.ownership.to_compare();
    assert!(left.get(&id("c")).is_none_or(|left| due.iter().all(|done| !left.contains(done))), "{left:?}");
    assert!(!due.is_empty() && due.iter().all(|shard| left[&id("d")].contains(shard)), "{left:?}");
}

#[test]
fn a_comparison_by_an_earlier_incarnation_does_not_count_for_a_later_one() {
    let mut world = settled_pair(2);
    world.members.push(node("c", Joining));
    world.update();
    world.ownership.note_comparison_by(&id("c"), Incarnation(1));
    world.set("c", |c| (c.state, c.incarnation) = (Active, Incarnation(2)));
    world.compare_all();
    let all: Vec<ShardId> = ShardCount::new(SHARDS).unwrap().shards().collect();
    let begun = world.ownership.begin_comparison(&id("c"), &all);
    world.set("c", |c| c.is_suspect = true);
    world.set("c", |c| (c.is_suspect, c.incarnation) = (false, Incarnation(9)));
    assert_eq!(world.lacking(), ids(&["c"]), "it restarted alone");
    let due = world.ownership.to_compare();
    assert_eq!(due[&id("c")].len(), world.ownership.owned_and_ready().0);
    // A comparison with the earlier run is void.
    world.ownership.finish_comparison(&begun, &with_complete(&all));
    assert_eq!(world.lacking(), ids(&["c"]));
    world.compare_all();
    assert!(world.lacking().is_empty());

    world.set("c", |c| c.is_suspect = true);
    world.ownership.note_comparison_by(&id("c"), Incarnation(20));
    world.set("c", |c| (c.is_suspect, c.incarnation) = (false, Incarnation(21)));
    assert!(world.lacking().is_empty(), "it restarted and compared");
}

#[test]
fn shards_that_move_to_a_joining_node_are_compared_with_unreconciled_peers_too() {
    let mut world = settled_pair(1);
    // `a` keeps the shards of `c` until `c` has synchronized.
    world.members.push(node("c", Joining));
    world.update();
    world.members.push(node("d", Active));
    world.update();
    let owned = world.ownership.owned_and_ready().0;
    let due = world.ownership.to_compare();
    assert_eq!(due[&id("d")].len(), owned, "all that it is written to for");
    world.compared(&id("d"), &due[&id("d")]);
    assert!(world.lacking().is_empty());
    assert_eq!(world.ownership.owned_and_ready(), (owned, owned));
}

#[test]
fn a_failed_unreconciled_peer_stays_due_until_it_is_back_and_one_that_left_does_not() {
    let mut world = settled_pair(2);
    world.members.push(node("c", Active));
    world.update();
    world.set("c", |c| c.is_suspect = true);
    assert_eq!(world.lacking(), ids(&["c"]));
    world.members.pop();
    world.failed.push(id("c"));
    world.update();
    assert_eq!(world.lacking(), ids(&["c"]), "it may hold the only copy of a block");
    world.set("a", |me| (me.state, me.incarnation) = (Joining, Incarnation(9)));
    world.compare_with_joining(&["c"]);
    world.set("a", |me| (me.state, me.incarnation) = (Active, Incarnation(10)));
    assert_eq!(world.ownership.owned_and_ready(), (16, 16));
    assert_eq!(world.lacking(), ids(&["c"]), "joining again does not bring its blocks");
    let mut left = World { ownership: world.ownership.clone(), members: world.members.clone(), ..world };
    left.failed.clear();
    left.update();
    assert!(left.lacking().is_empty(), "it pushed its blocks before it left");

    let mut world = left;
    world.members.push(node("c", Active));
    world.update();
    world.members.pop();
    world.failed.push(id("c"));
    world.update();
    world.failed.clear();
    world.members.push(Member { incarnation: Incarnation(7), ..node("c", Joining) });
    world.update();
    assert_eq!(world.lacking(), ids(&["c"]), "it is back");
    world.compare_all();
    assert!(world.lacking().is_empty());
}

#[test]
fn a_peer_that_restarts_between_its_comparison_and_active_is_unreconciled() {
    let mut world = settled_pair(2);
    world.members.push(Member { incarnation: Incarnation(100), ..node("c", Joining) });
    world.update();
    world.ownership.note_comparison_by(&id("c"), Incarnation(100));
    world.set("c", |c| (c.state, c.incarnation) = (Active, Incarnation(501)));
    assert_eq!(world.lacking(), ids(&["c"]));
}

#[test]
fn a_peer_is_known_up_to_the_next_expected_incarnation() {
    let mut world = settled_pair(2);
    let known_up_to = |world: &World| world.ownership.known_peers().get(&id("c").key()).copied();
    assert_eq!(known_up_to(&world), None);
    world.members.push(Member { incarnation: Incarnation(100), ..node("c", Joining) });
    world.update();
    assert_eq!(known_up_to(&world), Some(Incarnation(100)), "its next incarnation is not known yet");
    world.ownership.note_comparison_by(&id("c"), Incarnation(100));
    assert_eq!(known_up_to(&world), Some(Incarnation(101)), "it may become active");
    world.set("c", |c| (c.state, c.incarnation) = (Active, Incarnation(101)));
    assert_eq!(known_up_to(&world), Some(Incarnation(102)), "it may leave");
    world.members.pop();
    world.update();
    assert_eq!(known_up_to(&world), Some(Incarnation(102)), "it has left");
    world.members.push(Member { incarnation: Incarnation(500), ..node("c", Joining) });
    world.update();
    assert_eq!(known_up_to(&world), Some(Incarnation(500)), "it is back, and compares again");
}

#[test]
fn a_peer_first_seen_as_a_suspect_is_unreconciled_once_it_answers() {
    let mut world = settled_pair(2);
    world.members.push(Member { is_suspect: true, ..node("c", Active) });
    world.update();
    assert!(!world.ownership.known_peers().contains_key(&id("c").key()));
    world.set("c", |c| c.is_suspect = false);
    assert_eq!(world.lacking(), ids(&["c"]));
}

#[test]
fn a_gained_shard_is_ready_after_a_comparison_with_every_peer() {
    let mut world = World::new("a", 1, vec![node("a", Joining), node("b", Active), node("c", Active)]);
    let (owned, ready) = world.ownership.owned_and_ready();
    assert!(owned > 0 && ready == 0, "{owned}");
    let due = world.ownership.to_compare();
    assert_eq!(due.keys().map(NodeId::as_str).collect::<Vec<_>>(), ["b", "c"]);
    world.compared(&id("b"), &due[&id("b")]);
    assert_eq!(world.ownership.owned_and_ready().1, 0);
    world.compared(&id("c"), &due[&id("c")]);
    assert_eq!(world.ownership.owned_and_ready().1, owned);
    assert!(world.ownership.has_joined(&BTreeSet::new()));
}

#[test]
fn a_node_that_joins_again_has_no_ready_shard() {
    let mut world = World::new("a", 2, vec![node("a", Joining), node("b", Active)]);
    world.compare_all();
    world.set("a", |me| (me.state, me.incarnation) = (Active, Incarnation(2)));
    assert_eq!(world.ownership.owned_and_ready(), (16, 16));
    world.set("a", |me| (me.state, me.incarnation) = (Joining, Incarnation(3)));
    assert_eq!(world.ownership.owned_and_ready(), (16, 0));
    assert_eq!(world.ownership.incarnation(), Incarnation(3));
}

#[test]
fn a_kept_shard_stays_ready_and_is_compared_again_when_its_owners_change() {
    let mut world = World::new("a", 2, vec![node("a", Joining), node("b", Active)]);
    world.compare_all();
    world.set("a", |me| me.state = Active);
    assert!(world.ownership.to_compare().is_empty());
    world.members.push(node("c", Joining));
    let changes = world.update();
    assert_eq!(changes, OwnershipChanges::default());
    assert_eq!(world.ownership.owned_and_ready(), (16, 16));
    let due = world.ownership.to_compare();
    assert!(!due[&id("c")].is_empty());
    world.compare_all();
    assert!(world.ownership.to_compare().is_empty());
}

#[test]
fn a_shard_that_is_lost_and_gained_again_is_compared_again() {
    let mut world = World::new("a", 1, vec![node("a", Joining), node("b", Active)]);
    world.compare_all();
    world.set("a", |me| me.state = Active);
    let before = world.ownership.owned_and_ready().0;
    world.members.push(node("c", Active));
    let lost = world.update().lost;
    assert!(!lost.is_empty());
    assert!(lost.iter().all(|&shard| !world.ownership.is_ready(shard)));
    world.members.pop();
    assert_eq!(world.update().gained, lost);
    assert_eq!(world.ownership.owned_and_ready(), (before, before - lost.len()));
    world.compare_all();
    assert_eq!(world.ownership.owned_and_ready(), (before, before));
}

#[test]
fn a_suspect_does_not_delay_joining() {
    let mut world = World::new("a", 2, vec![node("a", Joining), node("b", Active), node("c", Active)]);
    let due = world.ownership.to_compare();
    world.compared(&id("b"), &due[&id("b")]);
    assert!(!world.ownership.has_joined(&BTreeSet::new()));
    world.set("c", |member| member.is_suspect = true);
    assert!(world.ownership.has_joined(&BTreeSet::new()));
}

#[test]
fn a_node_that_joins_with_blocks_pushes_them_to_the_other_owners_first() {
    let mut world = World::new("a", 2, vec![node("a", Joining), node("b", Active), node("c", Active)]);
    let holds: BTreeSet<ShardId> = ShardCount::new(SHARDS).unwrap().shards().collect();
    world.compare_all();
    assert!(!world.ownership.has_joined(&holds));
    for (to, shards) in world.ownership.to_push(&holds) {
        world.ownership.note_pushed(&to, shards);
    }
    assert!(world.ownership.has_joined(&holds));
    let foreign = holds.iter().find(|shard| !world.ownership.is_writer(**shard)).unwrap();
    assert!(world.ownership.can_release(*foreign));
}

#[test]
fn a_leaving_node_pushes_all_its_blocks() {
    let mut world = World::new("a", 1, vec![node("a", Joining), node("b", Active)]);
    world.compare_all();
    world.set("a", |me| me.state = Active);
    let holds: BTreeSet<ShardId> =
        ShardCount::new(SHARDS).unwrap().shards().filter(|&shard| world.ownership.is_writer(shard)).collect();
    assert!(world.ownership.to_push(&holds).is_empty());
    world.ownership.begin_leaving();
    world.set("a", |me| me.state = Leaving);
    assert!(!world.ownership.has_left(&holds));
    let due = world.ownership.to_push(&holds);
    assert_eq!(due[&id("b")].len(), holds.len());
    world.ownership.note_pushed(&id("b"), due[&id("b")].clone());
    assert!(world.ownership.has_left(&holds));
}

#[test]
fn a_comparison_does_not_count_if_the_shard_was_lost_meanwhile() {
    let mut world = World::new("a", 1, vec![node("a", Joining), node("b", Active)]);
    let due = world.ownership.to_compare()[&id("b")].clone();
    let begun = world.ownership.begin_comparison(&id("b"), &due);
    world.members.push(node("c", Active));
    let lost = world.update().lost;
    world.members.pop();
    assert_eq!(world.update().gained, lost);
    world.ownership.finish_comparison(&begun, &with_complete(&due));
    assert!(!lost.is_empty() && lost.iter().all(|&shard| !world.ownership.is_ready(shard)));
    world.compare_all();
    assert!(lost.iter().all(|&shard| world.ownership.is_ready(shard)));
}

#[test]
fn a_leaving_node_waits_for_the_successor_of_a_suspect_owner() {
    let mut world = World::new("a", 1, vec![node("a", Active), node("b", Active), node("c", Active)]);
    world.compare_all();
    let holds: BTreeSet<ShardId> =
        ShardCount::new(SHARDS).unwrap().shards().filter(|&shard| world.ownership.is_writer(shard)).collect();
    world.set("b", |member| member.is_suspect = true);
    world.set("a", |me| me.state = Leaving);
    for (to, shards) in world.ownership.to_push(&holds) {
        world.ownership.note_pushed(&to, shards);
    }
    assert!(!world.ownership.has_left(&holds), "some of it would have gone to b");
    world.members.retain(|member| member.id != id("b"));
    world.update();
    for (to, shards) in world.ownership.to_push(&holds) {
        world.ownership.note_pushed(&to, shards);
    }
    assert!(world.ownership.has_left(&holds));
}

#[test]
fn a_leaving_node_waits_for_no_owner_that_leaves_too() {
    let mut world = World::new("a", 1, vec![node("a", Active), node("b", Active), node("c", Active)]);
    world.compare_all();
    let holds: BTreeSet<ShardId> =
        ShardCount::new(SHARDS).unwrap().shards().filter(|&shard| world.ownership.is_writer(shard)).collect();
    world.set("a", |me| me.state = Leaving);
    world.set("b", |member| member.state = Leaving);
    assert!(!world.ownership.has_left(&holds), "c stays");
    assert_eq!(world.ownership.without_successor(&holds), 0);
    let to_c = world.ownership.to_push(&holds).remove(&id("c")).unwrap();
    world.ownership.note_pushed(&id("c"), to_c);
    assert!(world.ownership.has_left(&holds));
    world.set("c", |member| member.state = Leaving);
    world.ownership.begin_leaving();
    assert!(world.ownership.has_left(&holds));
    assert_eq!(world.ownership.without_successor(&holds), holds.len(), "their journals keep the blocks");
}

#[test]
fn the_last_node_leaves_without_a_push() {
    let mut world = World::new("a", 2, vec![node("a", Active)]);
    world.set("a", |me| me.state = Leaving);
    let holds: BTreeSet<ShardId> = ShardCount::new(SHARDS).unwrap().shards().collect();
    assert!(world.ownership.has_left(&holds));
}

#[test]
fn a_peer_that_left_stays_known_and_a_failed_one_does_not() {
    let mut world = World::new("a", 2, vec![node("a", Joining), node("b", Active), node("c", Active)]);
    let keys = |names: &[&str]| names.iter().map(|name| id(name).key()).collect::<BTreeSet<u64>>();
    let known_keys = |world: &World| world.ownership.known_peers().keys().copied().collect::<BTreeSet<u64>>();
    world.members.truncate(1);
    world.failed = vec![id("c")];
    world.update();
    assert_eq!(known_keys(&world), keys(&["a", "b"]));
    for passing in 0..3_000 {
        let name = format!("passing-{passing}");
        world.members.push(node(&name, Joining));
        world.update();
        let peer_keys = known_keys(&world);
        assert!(peer_keys.contains(&id("a").key()) && peer_keys.contains(&id(&name).key()));
        assert!(peer_keys.len() <= 1_026, "{}", peer_keys.len());
        world.members.pop();
    }
}

/// Result of a comparison with a peer that may lack blocks of these nodes.
fn with_lacking(shards: &[ShardId], lacking: &[&str]) -> Compared {
    Compared { done: shards.iter().copied().collect(), lacking: ids(lacking), ..Compared::default() }
}

impl World {
    /// Compares all that is due with peers that joined at the same time as this node.
    fn compare_with_joining(&mut self, lacking: &[&str]) {
        for (peer, shards) in self.ownership.to_compare() {
            let comparison = self.ownership.begin_comparison(&peer, &shards);
            self.ownership.finish_comparison(&comparison, &with_lacking(&shards, lacking));
        }
    }

    fn activate(&mut self, name: &str) {
        self.set(name, |member| (member.state, member.incarnation) = (Active, Incarnation(2)));
    }
}

#[test]
fn a_node_that_was_away_may_lack_blocks_of_a_missing_node_until_it_is_back() {
    let mut world = World::new("a", 2, vec![node("a", Joining)]);
    world.failed = vec![id("b")];
    world.set("a", |me| me.incarnation = Incarnation(5));
    world.activate("a");
    assert_eq!(world.ownership.owned_and_ready(), (16, 16));
    assert_eq!(world.ownership.may_lack()[&id("b")].len(), 16, "b may have accepted events alone");

    world.failed.clear();
    world.members.push(node("b", Joining));
    world.update();
    assert_eq!(world.lacking(), ids(&["b"]), "it is back, and not compared yet");
    world.compare_with_joining(&[]);
    assert!(world.lacking().is_empty());
}

#[test]
fn an_owner_that_was_there_all_the_time_makes_up_for_a_missing_node() {
    let mut world = World::new("a", 2, vec![node("a", Joining), node("b", Active)]);
    world.failed = vec![id("c")];
    world.set("a", |me| me.incarnation = Incarnation(5));
    world.compare_all();
    world.activate("a");
    assert!(world.lacking().is_empty());
}

#[test]
fn two_nodes_that_were_away_together_may_lack_blocks_of_a_third_one() {
    let mut world = World::new("a", 2, vec![node("a", Joining), node("b", Joining)]);
    world.failed = vec![id("z")];
    world.set("a", |me| me.incarnation = Incarnation(5));
    world.compare_with_joining(&["a", "z"]);
    world.activate("a");
    assert_eq!(world.lacking(), ids(&["z"]));
    // The operator gives it up.
    world.failed.clear();
    world.update();
    assert!(world.lacking().is_empty());
}

#[test]
fn a_new_node_learns_from_its_peers_whose_blocks_may_be_missing() {
    let mut world = World::new("new", 2, vec![node("new", Joining), node("a", Active)]);
    world.compare_with_joining(&["z"]);
    world.activate("new");
    assert_eq!(world.lacking(), ids(&["z"]), "it has never seen z");
    let all: Vec<ShardId> = ShardCount::new(SHARDS).unwrap().shards().collect();
    world.compared(&id("a"), &all);
    assert!(world.lacking().is_empty(), "a has its blocks now");

    world.compare_with_joining(&["z"]);
    world.ownership.give_up(&id("z"));
    assert!(world.lacking().is_empty());
}

#[test]
fn shards_whose_owners_disappear_together_may_lack_blocks_until_one_of_them_is_back() {
    let members = ["a", "b", "c"].map(|name| node(name, Active)).to_vec();
    let mut world = World::new("a", 2, members);
    world.compare_all();
    assert!(world.lacking().is_empty());
    let owned = world.ownership.owned_and_ready().0;
    world.members.truncate(1);
    world.failed = vec![id("b"), id("c")];
    world.update();
    assert_eq!(world.lacking(), ids(&["b", "c"]));
    assert_eq!(
        world.ownership.may_lack()[&id("b")].len(),
        16 - owned,
        "it had the other shards all the time"
    );
    assert_eq!(
        world.ownership.cut_off_from(),
        ids(&["b", "c"]),
        "they may accept events behind a broken network"
    );

    let all: BTreeSet<ShardId> = ShardCount::new(SHARDS).unwrap().shards().collect();
    assert_eq!(world.ownership.evidence(&id("new"), &all).lacking, ids(&["b", "c"]));
    assert!(world.ownership.evidence(&id("b"), &all).lacking.is_empty(), "b has these blocks itself");
    world.members.push(Member { incarnation: Incarnation(9), ..node("b", Joining) });
    world.update();
    world.compare_with_joining(&["c"]);
    assert!(world.lacking().is_empty(), "both had the same blocks");
    world.failed = vec![id("c")];
    world.update();
    assert!(world.ownership.cut_off_from().is_empty());
}

#[test]
fn lost_blocks_of_the_own_journal_are_missing_unless_another_owner_has_them() {
    let lost = || Some(LostJournal { name: id("a:damaged-journal"), companions: ids(&["c"]) });
    let mut alone = World::new("a", 2, Vec::new());
    alone.ownership = alone.ownership.with_lost_journal(lost());
    alone.members.push(node("a", Joining));
    alone.update();
    alone.activate("a");
    assert_eq!(alone.lacking(), ids(&["a:damaged-journal"]));
    alone.ownership.give_up(&id("a:damaged-journal"));
    alone.update();
    assert!(alone.lacking().is_empty());

    let mut world = World::new("a", 2, Vec::new());
    world.ownership = world.ownership.with_lost_journal(lost());
    world.members.extend([node("a", Joining), node("b", Active)]);
    world.update();
    world.compare_all();
    world.activate("a");
    assert!(world.lacking().is_empty());

    // All nodes stopped at once.
    let mut world = World::new("a", 2, Vec::new());
    world.ownership = world.ownership.with_lost_journal(lost());
    world.members.extend([node("a", Joining), node("b", Joining)]);
    world.failed = vec![id("c")];
    world.update();
    world.compare_with_joining(&["c"]);
    world.activate("a");
    assert_eq!(world.lacking(), ids(&["a:damaged-journal", "c"]));
    world.failed.clear();
    world.members.push(node("c", Joining));
    world.update();
    world.compare_with_joining(&["a:damaged-journal"]);
    assert!(world.lacking().is_empty(), "c was there when a stopped");
}

#[test]
fn a_node_tells_others_which_shards_it_has_completely() {
    let all: BTreeSet<ShardId> = ShardCount::new(SHARDS).unwrap().shards().collect();
    let mut world = World::new("a", 2, vec![node("a", Joining), node("b", Active)]);
    world.failed = vec![id("z")];
    world.update();
    let evidence = world.ownership.evidence(&id("x"), &all);
    assert!(evidence.complete.is_empty() && evidence.lacking.contains(&id("z")));
    world.compare_all();
    let evidence = world.ownership.evidence(&id("x"), &all);
    assert_eq!((evidence.complete, evidence.lacking, evidence.missing), (all, ids(&[]), ids(&["z"])));
}

#[test]
fn the_lost_journal_of_a_peer_is_missing_until_the_peer_has_found_its_blocks() {
    let lost = LostJournal::name_of(&id("b")).unwrap();
    assert_eq!(LostJournal::name_of(&id(&"n".repeat(64))).unwrap().as_str().len(), 64);
    let mut world = World::new("a", 2, vec![node("a", Joining), node("b", Joining)]);
    world.compare_with_joining(&[lost.as_str()]);
    world.activate("a");
    assert_eq!(world.lacking(), [lost.clone()].into());
    let due = world.ownership.to_check()[&id("b")].clone();
    let check = |world: &mut World, lacking: &[&str]| {
        let comparison = world.ownership.begin_comparison(&id("b"), &due);
        world.ownership.finish_comparison(&comparison, &with_lacking(&due, lacking));
    };
    check(&mut world, &[lost.as_str()]);
    assert_eq!(world.lacking(), [lost].into());
    check(&mut world, &[]);
    assert!(world.lacking().is_empty());
}

#[test]
fn a_former_owner_that_left_is_not_missing() {
    let mut world = World::new("a", 1, vec![node("a", Active), node("b", Active), node("c", Active)]);
    world.compare_all();
    world.members.retain(|member| member.id != id("b"));
    world.update();
    assert!(world.ownership.to_compare().contains_key(&id("c")));
    world.members.retain(|member| member.id != id("c"));
    world.failed = vec![id("c")];
    world.update();
    assert_eq!(world.lacking(), ids(&["c"]));
}
