use super::*;
use crate::ingest::imported_days::ranges_at_risk;
use tidemark_model::cluster::acceptance::AcceptanceRules;
use tidemark_model::cluster::member::{Incarnation, Member, MemberState, View};
use tidemark_model::cluster::ownership::Ownership;
use tidemark_model::cluster::placement::Replication;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::schema::Schema;
use tidemark_model::query::Query;

const HOUR: Duration = Duration::from_secs(3600);

fn rules() -> RuleHistory {
    let times = TimeRules { accept_late: HOUR, accept_old: HOUR };
    RuleHistory::new(AcceptanceRules { times, keep_params: Vec::new() }, &[], at(0))
}

fn id(name: &str) -> NodeId {
    NodeId::new(name).unwrap()
}

fn at(hour: u32) -> EventTime {
    EventTime::from_unix_ms(1_700_000_000_000).plus(HOUR * hour)
}

/// Routing of node `a`, which was away and is back without `b`.
fn routing_without_b(completeness: &Completeness) -> ShardRouting {
    let shards = ShardCount::new(4).unwrap();
    let mut ownership = Ownership::new(id("a"), shards).with_lost_journal(completeness.lost_journal());
    let mut routing = |state, incarnation| {
        let me = Member { state, incarnation: Incarnation(incarnation), ..Member::node(id("a"), "a:1") };
        let view = Arc::new(View::new(vec![me]).unwrap().with_failed(vec![id("b")]));
        let routing = ShardRouting::of(id("a"), Arc::clone(&view), true, shards, Replication::DEFAULT);
        ownership.update(&view, &routing.placement);
        routing.with_ready(&ownership)
    };
    routing(MemberState::Joining, 1);
    routing(MemberState::Active, 2)
}

fn gaps(completeness: &Completeness, routing: &ShardRouting, from: u32, to: u32) -> Vec<String> {
    let shards: Vec<ShardId> = routing.placement.shards().collect();
    completeness.gaps(routing, &shards, &[(at(from), at(to))], &rules(), at(to))
}

#[test]
fn answers_about_the_time_of_an_absence_name_the_missing_node_after_restarts_too() {
    let data = tempfile::tempdir().unwrap();
    let open = |now| Completeness::open(data.path(), &id("a"), &[], None, &rules(), now);
    open(at(0)).confirm(at(10));
    for back in [20, 30] {
        let completeness = open(at(back));
        let routing = routing_without_b(&completeness);
        completeness.observe(routing.may_lack(), true, at(back));
        completeness.observe(routing.may_lack(), false, at(back));
        completeness.observe(routing.may_lack(), false, at(back + 5));
        let named = |from, to| {
            gaps(&completeness, &routing, from, to).concat().contains("events of b, which is missing")
        };
        assert!(named(0, 40) && named(9, 11) && named(back - 1, back));
        assert!(named(7, 9), "an event may be an hour late, in a block that has waited for an hour");
        assert!(!named(0, 7), "it had these events before it was away");
        assert!(!named(back + 1, back + 2), "it gets all later events");
        let other: BTreeSet<ShardId> = BTreeSet::new();
        let other: Vec<ShardId> = other.into_iter().collect();
        assert!(completeness.gaps(&routing, &other, &[(at(0), at(40))], &rules(), at(40)).is_empty());
    }
}

#[test]
fn lost_events_of_the_journal_are_missing_until_they_are_given_up() {
    let data = tempfile::tempdir().unwrap();
    let damage = Damage { file: "journal/journal-1.log".into(), offset: 64, bytes: 9, set_aside: None };
    let oldest = Some(BucketStart::containing(at(10)));
    let open =
        |damaged: &[Damage]| Completeness::open(data.path(), &id("a"), damaged, oldest, &rules(), at(12));
    let is_named = |completeness: &Completeness, from, to| {
        let routing = routing_without_b(completeness);
        gaps(completeness, &routing, from, to).concat().contains("events of a, whose journal is damaged")
    };
    assert_eq!(open(&[]).lost_journal(), None);
    open(&[]).record_companions([id("c"), id("b")].into());
    for damaged in [std::slice::from_ref(&damage), &[]] {
        let completeness = open(damaged);
        let lost = completeness.lost_journal().unwrap();
        assert_eq!((lost.name, lost.companions), (id("a:damaged-journal"), [id("b"), id("c")].into()));
        assert!(is_named(&completeness, 9, 10) && is_named(&completeness, 12, 13));
        assert!(!is_named(&completeness, 0, 7) && !is_named(&completeness, 13, 20));
    }
    open(std::slice::from_ref(&damage)).give_up(&id("a:damaged-journal"));
    assert_eq!(open(&[damage]).lost_journal(), None, "the journal still has the damaged part");
}

#[test]
fn answers_that_count_imported_days_name_the_missing_node_at_any_age() {
    let data = tempfile::tempdir().unwrap();
    let open = |now| Completeness::open(data.path(), &id("a"), &[], None, &rules(), now);
    open(at(0)).confirm(at(10));
    let completeness = open(at(20));
    let routing = routing_without_b(&completeness);
    completeness.observe(routing.may_lack(), true, at(20));
    let shards: Vec<ShardId> = routing.placement.shards().collect();
    for (measure, kind, is_partial) in [
        ("imported_views", None, true),
        ("imported_visitors", None, true),
        ("count()", None, true),
        ("count(*)", None, true),
        ("count(view|imported-2)", None, true),
        ("count()", Some("imported-2"), true),
        ("count()", Some("purchase"), false),
        ("views", None, false),
        ("visitors", None, false),
    ] {
        let filter = kind.map(|kind| tidemark_proto::v1::Filter {
            dimension: "kind".to_owned(),
            r#in: vec![kind.to_owned()],
            ..Default::default()
        });
        let wire = tidemark_proto::v1::Query {
            site: "a.example".to_owned(),
            from: at(0).to_string(),
            to: at(1).to_string(),
            measures: vec![measure.to_owned()],
            filters: Vec::from_iter(filter),
            ..Default::default()
        };
        let query = Query::parse(&wire, &Schema::default(), at(20)).unwrap();
        let gaps =
            completeness.gaps(&routing, &shards, &Vec::from_iter(ranges_at_risk(&query)), &rules(), at(20));
        assert_eq!(!gaps.is_empty(), is_partial, "{measure} of {kind:?}");
    }
}
