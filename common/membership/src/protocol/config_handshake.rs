//! Exchange of cluster configurations between members that do not have the same one.
//!
//! A message under an unknown configuration is ignored. Its sender gets a challenge with the receiver's configuration, and
//! replies with its own. If the two are compatible, both members store the other's fingerprint and accept each other's messages
//! from then on.
//!
//! A refused member stops if it knows no compatible member. It waits [`GRACE`] first, because a cluster may start with the one
//! member that is misconfigured, before the others have met. Schemas are different: two that are compatible with a third, older
//! one may define a new name in two ways. The member that joined the cluster later stops then.

use crate::cluster_config::{ClusterConfig, ConfigDifference};
use crate::event::MembershipEvent;
use crate::failure::MembershipFailure;
use crate::protocol::address_throttle::AddressThrottle;
use crate::protocol::compatible_configs::CompatibleConfigs;
use crate::wire::message::{Message, PeerConfig};
use std::net::SocketAddr;
use std::time::Duration;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::cluster::protocol::ProtocolNumber;
use tokio::time::Instant;

/// Time that a refused member has to find a compatible one.
pub(crate) const GRACE: Duration = Duration::from_secs(2);
/// Time after its first contact in which a member counts as new. It greets all members that it hears of in this time.
const NEW_FOR: Duration = Duration::from_secs(10);
/// Shortest interval between two configurations sent to an address.
const REPLY_INTERVAL: Duration = Duration::from_secs(1);
/// Shortest interval between two log lines about an address.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Relation of another configuration to the member's own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConfigRelation {
    Same,
    /// Different, and known to be compatible.
    Compatible,
    /// Not compared yet, or incompatible.
    Unknown,
}

/// Reaction to a message from a member with another configuration.
#[derive(Debug, Default)]
pub(crate) struct HandshakeOutcome {
    pub(crate) reply: Option<Message>,
    pub(crate) event: Option<MembershipEvent>,
    /// The message showed for the first time that the configurations are compatible.
    pub(crate) is_newly_compatible: bool,
}

/// State of a member towards members with other configurations.
#[derive(Debug)]
pub(crate) struct ConfigHandshake {
    own: PeerConfig,
    fingerprint: u64,
    compatible: CompatibleConfigs,
    replies: AddressThrottle,
    logs: AddressThrottle,
    /// A member with the same configuration was met.
    has_met_same: bool,
    /// Failure of a refused member, and when it takes effect.
    failing: Option<(Instant, MembershipFailure)>,
}

impl ConfigHandshake {
    pub(crate) fn new(id: NodeId, config: ClusterConfig) -> Self {
        Self {
            fingerprint: config.fingerprint(),
            own: PeerConfig { id, config },
            compatible: CompatibleConfigs::default(),
            replies: AddressThrottle::new(REPLY_INTERVAL),
            logs: AddressThrottle::new(LOG_INTERVAL),
            has_met_same: false,
            failing: None,
        }
    }

    pub(crate) fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    /// Returns the relation of the configuration with this fingerprint to the member's own.
    pub(crate) fn relation(&mut self, fingerprint: u64) -> ConfigRelation {
        if fingerprint == self.fingerprint {
            ConfigRelation::Same
        } else if self.compatible.contains(fingerprint) {
            ConfigRelation::Compatible
        } else {
            ConfigRelation::Unknown
        }
    }

    /// Handles a message that has a configuration or was sent under an unknown one. `established` is the time of the member's
    /// first contact with others.
    pub(crate) fn receive(
        &mut self,
        message: &Message,
        from: SocketAddr,
        established: Option<Instant>,
        now: Instant,
    ) -> HandshakeOutcome {
        match message {
            Message::Challenge(peer) => self.receive_challenge(peer, from, established, now),
            Message::Config(peer) => match self.own.config.difference(&peer.config) {
                None => self.accept(peer, from, now),
                Some(difference) => {
                    let refused = MembershipEvent::Refused { from, id: peer.id.clone(), difference };
                    let event = self.logs.allows(from, now).then_some(refused);
                    HandshakeOutcome { event, ..HandshakeOutcome::default() }
                }
            },
            _ => HandshakeOutcome { reply: self.challenge(from, now), ..HandshakeOutcome::default() },
        }
    }

    fn receive_challenge(
        &mut self,
        peer: &PeerConfig,
        from: SocketAddr,
        established: Option<Instant>,
        now: Instant,
    ) -> HandshakeOutcome {
        let reply = self.replies.allows(from, now).then(|| self.own_config());
        let Some(difference) = self.own.config.difference(&peer.config) else {
            return HandshakeOutcome { reply, ..self.accept(peer, from, now) };
        };
        let by = peer.id.clone();
        if self.must_stop(&difference, established, now) && self.failing.is_none() {
            let failure =
                MembershipFailure::Refused { by: by.clone(), address: from, difference: difference.clone() };
            self.failing = Some((now + GRACE, failure));
        }
        let refused = MembershipEvent::RefusedBy { from, id: by, difference };
        let event = self.logs.allows(from, now).then_some(refused);
        HandshakeOutcome { reply, event, is_newly_compatible: false }
    }

    fn accept(&mut self, peer: &PeerConfig, from: SocketAddr, now: Instant) -> HandshakeOutcome {
        let fingerprint = peer.config.fingerprint();
        let is_newly_compatible = fingerprint != self.fingerprint && self.compatible.insert(fingerprint);
        let compatible = || MembershipEvent::Compatible { from, id: peer.id.clone() };
        let event = (is_newly_compatible && self.logs.allows(from, now)).then(compatible);
        HandshakeOutcome { reply: None, event, is_newly_compatible }
    }

    /// Returns `true` if a member that is refused for this difference must stop, unless it meets a compatible member in time.
    fn must_stop(&self, difference: &ConfigDifference, established: Option<Instant>, now: Instant) -> bool {
        if difference.is_of_schemas() {
            // Members that are compatible with both have neither of the two definitions. The member that joined later stops.
            let is_new = established.is_none_or(|at| now.duration_since(at) < NEW_FOR);
            is_new && !self.has_met_same
        } else {
            established.is_none()
        }
    }

    fn challenge(&mut self, to: SocketAddr, now: Instant) -> Option<Message> {
        self.replies.allows(to, now).then(|| Message::Challenge(self.own.clone()))
    }

    pub(crate) fn own_config(&self) -> Message {
        Message::Config(self.own.clone())
    }

    /// Handles the configuration of a member with another protocol. The reply tells that member why it is ignored.
    pub(crate) fn refuse_protocol(
        &mut self,
        id: &NodeId,
        protocol: ProtocolNumber,
        from: SocketAddr,
        now: Instant,
    ) -> HandshakeOutcome {
        let refused = MembershipEvent::OtherProtocol { from, id: id.clone(), protocol };
        let event = self.logs.allows(from, now).then_some(refused);
        HandshakeOutcome { reply: self.challenge(from, now), event, is_newly_compatible: false }
    }

    /// Notes a compatible member: the refusing ones are of another cluster, unless they refuse a name of the schema.
    pub(crate) fn met_compatible(&mut self) {
        self.failing.take_if(|(_, failure)| !failure.is_of_schemas());
    }

    /// Notes a member with the same configuration: the refusing ones are of another cluster.
    pub(crate) fn met_same(&mut self) {
        self.has_met_same = true;
        self.failing = None;
    }

    /// Returns the time at which a failure takes effect.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        self.failing.as_ref().map(|(at, _)| *at)
    }

    /// Returns the failure once its grace has passed.
    pub(crate) fn take_failure(&mut self, now: Instant) -> Option<MembershipFailure> {
        self.failing.take_if(|(at, _)| *at <= now).map(|(_, failure)| failure)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster_config::tests::{config, with_measures};
    use tidemark_model::data::blocks::sharding::ShardCount;

    fn id(name: &str) -> NodeId {
        NodeId::new(name).unwrap()
    }

    fn from() -> SocketAddr {
        SocketAddr::from(([10, 0, 0, 1], 7))
    }

    fn challenge(config: ClusterConfig) -> Message {
        Message::Challenge(PeerConfig { id: id("n1"), config })
    }

    /// Returns the state of n2 after a challenge by n1, which has another number of shards.
    fn refused(established: Option<Instant>, now: Instant) -> ConfigHandshake {
        let theirs = ClusterConfig { shards: ShardCount::new(32).unwrap(), ..config() };
        let mut handshake = ConfigHandshake::new(id("n2"), config());
        let outcome = handshake.receive(&challenge(theirs), from(), established, now);
        assert!(matches!(outcome.reply, Some(Message::Config(_))) && !outcome.is_newly_compatible);
        let Some(MembershipEvent::RefusedBy { difference, .. }) = outcome.event else {
            panic!("{:?}", outcome.event)
        };
        assert_eq!((difference.setting, difference.theirs.as_str()), ("shard count", "32"));
        assert_eq!(handshake.take_failure(now), None);
        handshake
    }

    #[tokio::test]
    async fn a_refused_member_stops_only_if_it_meets_no_compatible_one() {
        let now = Instant::now();
        let failure = refused(None, now).take_failure(now + GRACE).unwrap();
        assert_eq!(
            failure.to_string(),
            "n1 (10.0.0.1:7) refuses this member: its shard count is 32, and here it is 64"
        );
        assert_eq!(refused(Some(now), now).take_failure(now + GRACE), None);
        let mut joined = refused(None, now);
        joined.met_compatible();
        assert_eq!(joined.take_failure(now + GRACE), None);
    }

    /// Returns the state of n2, which counts likes, after a challenge by n1, which defines them differently.
    fn contradicted(established: Option<Instant>, now: Instant) -> ConfigHandshake {
        let mut handshake = ConfigHandshake::new(id("n2"), with_measures(&["likes=count(like)"]));
        let theirs = with_measures(&["likes=count(love)"]);
        handshake.receive(&challenge(theirs), from(), established, now);
        handshake
    }

    #[tokio::test]
    async fn of_two_members_that_define_a_new_name_differently_the_later_one_stops() {
        let now = Instant::now();
        let mut joined = contradicted(None, now);
        joined.met_compatible();
        assert_eq!(
            joined.take_failure(now + GRACE).unwrap().to_string(),
            "n1 (10.0.0.1:7) refuses this member: its schema is one where likes means something else, \
             and here it is one with likes=count(like)"
        );
        assert!(contradicted(Some(now), now + NEW_FOR / 2).take_failure(now + NEW_FOR).is_some());
        assert_eq!(contradicted(Some(now), now + NEW_FOR).take_failure(now + NEW_FOR * 2), None);
        let mut not_alone = contradicted(Some(now), now);
        not_alone.met_same();
        assert_eq!(not_alone.take_failure(now + GRACE), None);
    }

    #[tokio::test]
    async fn a_compatible_configuration_is_accepted_once_it_is_known_and_answered_with_the_own_one() {
        let mut handshake = ConfigHandshake::new(id("n2"), config());
        let now = Instant::now();
        let theirs = with_measures(&["likes=count(like)"]);
        let fingerprint = theirs.fingerprint();
        assert_eq!(handshake.relation(fingerprint), ConfigRelation::Unknown);
        let ignored = handshake.receive(&Message::Gossip(vec![1]), from(), None, now);
        assert!(matches!(ignored.reply, Some(Message::Challenge(_))) && !ignored.is_newly_compatible);
        assert_eq!(handshake.relation(fingerprint), ConfigRelation::Unknown);

        let later = now + REPLY_INTERVAL;
        let first = handshake.receive(&challenge(theirs.clone()), from(), None, later);
        assert!(matches!(first.reply, Some(Message::Config(_))) && first.is_newly_compatible);
        assert_eq!(first.event, Some(MembershipEvent::Compatible { from: from(), id: id("n1") }));
        assert_eq!(handshake.relation(fingerprint), ConfigRelation::Compatible);
        // The reply was lost.
        let again = handshake.receive(&challenge(theirs.clone()), from(), None, later + REPLY_INTERVAL);
        assert!(matches!(again.reply, Some(Message::Config(_))) && !again.is_newly_compatible);
        let reply = Message::Config(PeerConfig { id: id("n1"), config: theirs });
        assert!(handshake.receive(&reply, from(), None, later + REPLY_INTERVAL).reply.is_none());
        assert_eq!(handshake.take_failure(later + GRACE), None);
    }
}
