//! Protocol of two members without a network.

use super::*;
use crate::cluster_config::tests::config as cluster_config;
use crate::wire::key::ClusterKey;
use tidemark_model::cluster::member::{MemberState, Role};
use tidemark_model::cluster::protocol::ProtocolNumber;

fn protocol(name: &str, port: u16, seeds: &[&str], now: Instant) -> Protocol {
    let config = MembershipConfig {
        id: NodeId::new(name).unwrap(),
        role: Role::Node,
        zone: None,
        address: format!("{name}:1"),
        gossip: SocketAddr::from(([10, 0, 0, 1], port)),
        seeds: seeds.iter().map(ToString::to_string).collect(),
        cluster: cluster_config(),
        key: ClusterKey::of("secret"),
        timing: Timing::default(),
        folder: None,
        version: String::new(),
    };
    Protocol::new(&config, Incarnation(1), Vec::new(), [port as u8; 32], now)
}

/// Delivers messages in both directions until there are none left. Returns the actions of both members.
fn exchange(a: &mut Protocol, b: &mut Protocol, now: Now) -> (Vec<Action>, Vec<Action>) {
    let mut of_a = Vec::new();
    let mut of_b = Vec::new();
    loop {
        let new_a = a.take_actions(now.instant);
        let new_b = b.take_actions(now.instant);
        if new_a.is_empty() && new_b.is_empty() {
            return (of_a, of_b);
        }
        let sent = |actions: &[Action]| {
            actions
                .iter()
                .filter_map(|action| match action {
                    Action::Send { envelope, .. } => Some(envelope.clone()),
                    _ => None,
                })
                .collect::<Vec<_>>()
        };
        let to_b = sent(&new_a);
        let to_a = sent(&new_b);
        for envelope in &to_b {
            b.receive(envelope, a.own().gossip, now);
        }
        for envelope in &to_a {
            a.receive(envelope, b.own().gossip, now);
        }
        of_a.extend(new_a);
        of_b.extend(new_b);
    }
}

#[tokio::test]
async fn a_new_identity_is_persisted_and_published_before_anything_is_sent_under_it() {
    let now = Now { instant: Instant::now(), unix_ms: 1 };
    let mut a = protocol("a", 1, &["10.0.0.1:2"], now.instant);
    let mut b = protocol("b", 2, &[], now.instant);
    a.tick(now);
    exchange(&mut a, &mut b, now);
    assert_eq!(a.view().members().len(), 2);
    assert!(a.set_state(MemberState::Active, None, now.instant));
    let actions = a.take_actions(now.instant);
    let at = |is: fn(&Action) -> bool| actions.iter().position(is).unwrap();
    let sent = at(|action| matches!(action, Action::Send { .. }));
    assert!(at(|action| matches!(action, Action::PersistIncarnation(Incarnation(2)))) < sent);
    assert!(at(|action| matches!(action, Action::Publish(_))) < sent);
}

#[tokio::test]
async fn a_member_that_falls_silent_while_the_only_other_one_changes_its_state_is_declared_failed() {
    let mut now = Now { instant: Instant::now(), unix_ms: 1 };
    let mut a = protocol("a", 1, &["10.0.0.1:2"], now.instant);
    let mut b = protocol("b", 2, &[], now.instant);
    a.tick(now);
    exchange(&mut a, &mut b, now);
    assert!(a.set_state(MemberState::Active, None, now.instant));
    let deadline = now.instant + Duration::from_secs(15);
    while a.view().members().len() == 2 {
        assert!(now.instant < deadline, "b is still present");
        now.instant += Duration::from_millis(50);
        a.tick(now);
        a.take_actions(now.instant);
    }
}

#[tokio::test]
async fn a_node_that_restarts_before_its_departure_has_spread_is_seen_again() {
    let now = Instant::now();
    let mut a = protocol("a", 1, &[], now);
    let first = protocol("b", 2, &[], now).own().clone();
    let departed = first.next(Phase::Gone);
    let restarted = departed.next(Phase::Is(MemberState::Joining));
    // No update says that the departed identity is down.
    for (identity, members) in [(first, 2), (departed, 1), (restarted, 2)] {
        a.foca.apply_many([foca::Member::alive(identity)].into_iter(), true, &mut a.runtime).unwrap();
        a.process_foca_output(now);
        assert_eq!(a.view().members().len(), members);
    }
}

proptest::proptest! {
    #[test]
    fn arbitrary_packets_never_panic(kind in 0_u8..9, bytes in proptest::collection::vec(proptest::prelude::any::<u8>(), 0..300)) {
        let now = Now { instant: Instant::now(), unix_ms: 1 };
        let mut a = protocol("a", 1, &[], now.instant);
        let head = cluster_config().fingerprint().to_le_bytes();
        if let Some(envelope) = Envelope::decode(&[&head[..], &[kind], &bytes].concat()) {
            a.receive(&envelope, SocketAddr::from(([10, 0, 0, 1], 9)), now);
            a.take_actions(now.instant);
        }
    }
}

/// Returns the actions of a member that has met another one of its protocol, and hears of a third one this long after its start.
fn meet_other_protocol(protocol_number: ProtocolNumber, after: Duration) -> Vec<Action> {
    let start = Now { instant: Instant::now(), unix_ms: 1 };
    let mut a = protocol("a", 1, &["10.0.0.1:2"], start.instant);
    let mut b = protocol("b", 2, &[], start.instant);
    a.tick(start);
    exchange(&mut a, &mut b, start);
    let now = Now { instant: start.instant + after, ..start };
    let message = Message::OtherProtocol { id: NodeId::new("c").unwrap(), protocol: protocol_number };
    let envelope = Envelope { fingerprint: 1, message };
    for _ in 0..2 {
        a.receive(&envelope, SocketAddr::from(([10, 0, 0, 1], 3)), now);
    }
    assert_eq!(a.view().members().len(), 2);
    a.take_actions(now.instant)
}

fn sent_messages(actions: &[Action]) -> Vec<&Message> {
    let mut messages = Vec::new();
    for action in actions {
        if let Action::Send { envelope, .. } = action {
            messages.push(&envelope.message);
        }
    }
    messages
}

#[tokio::test]
async fn a_member_that_starts_beside_another_protocol_stops_with_the_remedy() {
    for (number, name) in
        [(ProtocolNumber::NONE, "a protocol without a number"), (ProtocolNumber(99), "protocol 99")]
    {
        let actions = meet_other_protocol(number, Duration::from_secs(1));
        let Some(Action::Fail(failure)) = actions.iter().find(|action| matches!(action, Action::Fail(_)))
        else {
            panic!("{actions:?}")
        };
        let text = failure.to_string();
        assert!(text.starts_with(&format!("c (10.0.0.1:3) speaks {name}, and")), "{text}");
        assert!(text.contains("stop all nodes and coordinators"), "{text}");
        assert!(matches!(sent_messages(&actions)[..], [Message::Config(_)]), "{actions:?}");
    }
}

#[tokio::test]
async fn a_running_member_refuses_another_protocol_and_goes_on() {
    let actions = meet_other_protocol(ProtocolNumber::NONE, other_protocols::STARTS_FOR);
    assert!(!actions.iter().any(|action| matches!(action, Action::Fail(_))), "{actions:?}");
    let logged =
        actions.iter().filter(|action| matches!(action, Action::Log(MembershipEvent::OtherProtocol { .. })));
    assert_eq!(logged.count(), 1);
    assert!(matches!(sent_messages(&actions)[..], [Message::Challenge(_)]), "{actions:?}");
}
