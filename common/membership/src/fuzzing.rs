//! Entry points for `tests/fuzz/`: a member without a socket, which gets bytes and time as arguments.
//!
//! Invariant: the same bytes at the same times have the same outcome.

use crate::cluster_config::ClusterConfig;
use crate::config::{MembershipConfig, Timing};
use crate::protocol::{Action, Now, Protocol};
use crate::wire::key::ClusterKey;
use crate::wire::message::Envelope;
use crate::wire::seal::{MAX_SEALED_BYTES, Opener, SEAL_BYTES, Sealer};
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;
use tidemark_model::cluster::member::{Incarnation, MemberState, NodeId, Role};
use tidemark_model::cluster::placement::Replication;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::schema::Schema;
use tokio::time::Instant;

/// Size of the configuration fingerprint before each message.
pub const HEAD_BYTES: usize = 8;

/// Member whose input is chosen by the fuzzer.
pub struct FuzzedMember {
    opener: Opener,
    /// Seals the fuzzer's messages as another member with the same key.
    sealer: Sealer,
    protocol: Protocol,
    fingerprint: u64,
    started: Instant,
    passed: Duration,
}

impl fmt::Debug for FuzzedMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FuzzedMember")
    }
}

/// Receiver and content of a datagram that a member sends. The content is the message with its fingerprint.
pub type Sent = (SocketAddr, Vec<u8>);

impl FuzzedMember {
    /// Creates the node `name` at port `port`, in its first incarnation. Its only seed is at port 2.
    pub fn new(name: &str, port: u16) -> Option<Self> {
        let key = ClusterKey::of("secret");
        let cluster = ClusterConfig {
            name: "test".into(),
            shards: ShardCount::DEFAULT,
            replication: Replication::DEFAULT,
            schema: Schema::default().fingerprint(),
        };
        let fingerprint = cluster.fingerprint();
        let config = MembershipConfig {
            id: NodeId::new(name).ok()?,
            role: Role::Node,
            zone: None,
            address: format!("{name}:1"),
            gossip: SocketAddr::from(([10, 0, 0, 1], port)),
            seeds: vec!["10.0.0.1:2".to_owned()],
            cluster,
            key: key.clone(),
            timing: Timing::default(),
            folder: None,
            version: String::new(),
        };
        let started = Instant::now();
        Some(Self {
            opener: Opener::new(&key),
            sealer: Sealer::new(&key, [7; 16]),
            protocol: Protocol::new(&config, Incarnation(1), Vec::new(), [port as u8; 32], started),
            fingerprint,
            started,
            passed: Duration::ZERO,
        })
    }

    /// Handles a datagram. Returns `true` if it could be opened and decoded.
    ///
    /// # Panics
    /// If encoding the decoded message gives another one.
    pub fn datagram(&mut self, datagram: &[u8], from: SocketAddr) -> bool {
        let opened = self.opener.open(datagram).ok();
        let Some(envelope) = opened.and_then(|message| Envelope::decode(&message)) else { return false };
        assert_eq!(Envelope::decode(&envelope.encode()).as_ref(), Some(&envelope));
        let now = self.now();
        self.protocol.receive(&envelope, from, now);
        true
    }

    /// Handles a message, its kind and body, from a member with the same key and configuration.
    pub fn message(&mut self, message: &[u8], from: SocketAddr) -> bool {
        let message = [&self.fingerprint.to_le_bytes()[..], message].concat();
        self.sealed(&message, from)
    }

    /// Handles a message that begins with a fingerprint, from a member with the same key.
    pub fn sealed(&mut self, message: &[u8], from: SocketAddr) -> bool {
        let sealed = self.sealer.seal(message);
        sealed.is_some_and(|sealed| self.datagram(&sealed, from))
    }

    /// Advances the time, and handles the timers that are due.
    pub fn pass(&mut self, time: Duration) {
        self.passed = self.passed.saturating_add(time);
        let now = self.now();
        self.protocol.tick(now);
    }

    /// Leaves the cluster, or becomes active.
    pub fn become_state(&mut self, leave: bool) {
        let now = self.now().instant;
        if leave {
            self.protocol.leave(now)
        } else {
            _ = self.protocol.set_state(MemberState::Active, None, now);
        }
    }

    /// Returns the datagrams that the member sends now.
    ///
    /// # Panics
    /// If a message is too large to be sent, or decodes to another one.
    pub fn sends(&mut self) -> Vec<Sent> {
        let actions = self.protocol.take_actions(self.now().instant);
        let sends = actions.into_iter().filter_map(|action| match action {
            Action::Send { to, envelope } => Some((to, envelope)),
            _ => None,
        });
        let sends = sends.map(|(to, envelope)| {
            let bytes = envelope.encode();
            assert!(bytes.len() + SEAL_BYTES <= MAX_SEALED_BYTES, "{} bytes cannot be sent", bytes.len());
            assert_eq!(Envelope::decode(&bytes).as_ref(), Some(&envelope));
            (to, bytes)
        });
        sends.collect()
    }

    /// Number of members in its view, including itself.
    pub fn members(&self) -> usize {
        self.protocol.view().members().len()
    }

    /// Gossip address of the member.
    pub fn address(&self) -> SocketAddr {
        self.protocol.own().gossip
    }

    fn now(&self) -> Now {
        // The start is half an hour after the epoch, an arbitrary fixed time.
        let unix_ms = 1_800_000 + u64::try_from(self.passed.as_millis()).unwrap_or(u64::MAX / 2);
        Now { instant: self.started + self.passed, unix_ms }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_members_receive_each_others_messages_and_meet() {
        let mut a = FuzzedMember::new("a", 1).unwrap();
        let mut b = FuzzedMember::new("b", 2).unwrap();
        for _ in 0..10 {
            a.pass(Duration::from_millis(100));
            b.pass(Duration::from_millis(100));
            let of_a = a.sends();
            let of_b = b.sends();
            for (_, message) in &of_a {
                let _ = b.sealed(message, a.address());
            }
            for (_, message) in &of_b {
                assert!(a.message(&message[HEAD_BYTES..], b.address()));
            }
        }
        assert_eq!((a.members(), b.members()), (2, 2));
        assert!(!a.datagram(b"no datagram", b.address()));
    }
}
