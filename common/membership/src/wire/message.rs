//! Messages between members.
//!
//! Owns: the kinds of messages and their encoding, `fingerprint of the configuration (8) | kind (1) | body`.
//! Does not own: the seal around a message (`seal`), packets of `foca`, handling a message (`protocol`).

use crate::cluster_config::ClusterConfig;
use crate::wire::seal::{MAX_SEALED_BYTES, SEAL_BYTES};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use tidemark_model::cluster::member::{Incarnation, NodeId};

/// Most names in one message.
pub(crate) const MAX_NAMES: usize = 12;
/// Size of the fingerprint and the kind.
pub(crate) const HEAD_BYTES: usize = 9;
/// Largest packet of `foca`. A sealed message with it stays below `MAX_SEALED_BYTES`.
pub(crate) const MAX_PACKET_BYTES: usize = 1300;

const _: () = assert!(MAX_PACKET_BYTES + HEAD_BYTES + SEAL_BYTES <= MAX_SEALED_BYTES);

/// Message with the fingerprint of the sender's cluster configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Envelope {
    pub(crate) fingerprint: u64,
    pub(crate) message: Message,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Message {
    /// Packet of `foca` to a known member.
    Gossip(Vec<u8>),
    /// Packet of `foca` that announces the sender to whichever member is at an address.
    Announce(Vec<u8>),
    /// The receiver had a larger incarnation before. It is ignored until it takes a still larger one.
    Outdated { id: NodeId, incarnation: Incarnation, gossip: SocketAddr },
    /// The receiver's configuration is unknown, so it is ignored until it sends its own. The message has the sender's. The
    /// receiver is refused if the two are incompatible.
    Challenge(PeerConfig),
    /// Reply to a challenge with the sender's configuration.
    Config(PeerConfig),
    /// The receiver is suspected in this incarnation. It must refute with a `foca` incarnation above the given one.
    Suspected { incarnation: Incarnation, foca_incarnation: u16 },
    /// Asks which of these nodes have left for good.
    WhoLeft(Vec<NodeId>),
    /// Names nodes that have left for good.
    HaveLeft(Vec<NodeId>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PeerConfig {
    pub(crate) id: NodeId,
    pub(crate) config: ClusterConfig,
}

#[derive(Serialize, Deserialize)]
struct WireOutdated {
    id: String,
    incarnation: u64,
    gossip: SocketAddr,
}

#[derive(Serialize, Deserialize)]
struct WirePeerConfig {
    id: String,
    config: Vec<u8>,
}

impl Envelope {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let (kind, body) = match &self.message {
            Message::Gossip(packet) => (0, packet.clone()),
            Message::Announce(packet) => (1, packet.clone()),
            Message::Outdated { id, incarnation, gossip } => (
                2,
                bytes_of(&WireOutdated { id: id.to_string(), incarnation: incarnation.0, gossip: *gossip }),
            ),
            Message::Challenge(peer) => (3, peer.encode()),
            Message::Config(peer) => (4, peer.encode()),
            Message::WhoLeft(ids) => (5, bytes_of(&names(ids))),
            Message::HaveLeft(ids) => (6, bytes_of(&names(ids))),
            Message::Suspected { incarnation, foca_incarnation } => {
                (7, bytes_of(&(incarnation.0, foca_incarnation)))
            }
        };
        [&self.fingerprint.to_le_bytes()[..], &[kind], &body].concat()
    }

    /// Decodes a message. Returns `None` for bytes that are not one.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (fingerprint, rest) = bytes.split_first_chunk::<8>()?;
        let (kind, body) = rest.split_first()?;
        let message = match kind {
            0 => Message::Gossip(body.to_vec()),
            1 => Message::Announce(body.to_vec()),
            2 => {
                let wire: WireOutdated = postcard::from_bytes(body).ok()?;
                if wire.incarnation > u64::MAX / 2 {
                    return None;
                }
                let id = NodeId::new(wire.id).ok()?;
                Message::Outdated { id, incarnation: Incarnation(wire.incarnation), gossip: wire.gossip }
            }
            3 => Message::Challenge(PeerConfig::decode(body)?),
            4 => Message::Config(PeerConfig::decode(body)?),
            5 => Message::WhoLeft(ids(body)?),
            6 => Message::HaveLeft(ids(body)?),
            7 => {
                let (incarnation, foca_incarnation) = postcard::from_bytes(body).ok()?;
                Message::Suspected { incarnation: Incarnation(incarnation), foca_incarnation }
            }
            _ => return None,
        };
        Some(Self { fingerprint: u64::from_le_bytes(*fingerprint), message })
    }
}

impl PeerConfig {
    fn encode(&self) -> Vec<u8> {
        bytes_of(&WirePeerConfig { id: self.id.to_string(), config: self.config.to_bytes() })
    }

    fn decode(body: &[u8]) -> Option<Self> {
        let wire: WirePeerConfig = postcard::from_bytes(body).ok()?;
        Some(Self { id: NodeId::new(wire.id).ok()?, config: ClusterConfig::from_bytes(&wire.config)? })
    }
}

fn bytes_of(wire: &impl Serialize) -> Vec<u8> {
    // Serializing into a vector cannot fail.
    postcard::to_stdvec(wire).unwrap_or_default()
}

fn names(ids: &[NodeId]) -> Vec<&str> {
    ids.iter().take(MAX_NAMES).map(NodeId::as_str).collect()
}

fn ids(body: &[u8]) -> Option<Vec<NodeId>> {
    let names: Vec<String> = postcard::from_bytes(body).ok()?;
    (names.len() <= MAX_NAMES).then_some(())?;
    names.into_iter().map(|name| NodeId::new(name).ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster_config::tests::config;
    use crate::wire::plain_text::MAX_CLUSTER_BYTES;
    use proptest::prelude::*;
    use tidemark_model::data::schema::{MAX_DIMENSIONS, MAX_MEASURES, Schema};

    fn largest_config() -> ClusterConfig {
        let dimensions = (0..MAX_DIMENSIONS).map(|at| format!("d{at}"));
        let measures = (0..MAX_MEASURES).map(|at| format!("m{at}=count()").parse().unwrap());
        let schema = Schema::new(dimensions.collect(), measures.collect()).unwrap();
        ClusterConfig { name: "c".repeat(MAX_CLUSTER_BYTES), schema: schema.fingerprint(), ..config() }
    }

    fn all() -> Vec<Message> {
        let id = |name: &str| NodeId::new(name).unwrap();
        let peer = || PeerConfig { id: id(&"n".repeat(64)), config: largest_config() };
        vec![
            Message::Gossip(vec![1, 2, 3]),
            Message::Announce(vec![]),
            Message::Outdated {
                id: id("n1"),
                incarnation: Incarnation(7),
                gossip: "[::1]:7000".parse().unwrap(),
            },
            Message::Challenge(peer()),
            Message::Config(peer()),
            Message::WhoLeft(vec![id(&"n".repeat(64)); MAX_NAMES]),
            Message::HaveLeft(vec![]),
            Message::Suspected { incarnation: Incarnation(7), foca_incarnation: 3 },
        ]
    }

    #[test]
    fn messages_survive_encoding_and_fit_into_a_datagram() {
        for message in all() {
            let envelope = Envelope { fingerprint: 42, message };
            let bytes = envelope.encode();
            assert!(bytes.len() + SEAL_BYTES <= MAX_SEALED_BYTES);
            assert_eq!(Envelope::decode(&bytes), Some(envelope));
        }
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(kind in 0_u8..9, bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            Envelope::decode(&bytes);
            Envelope::decode(&[&[0; 8][..], &[kind], &bytes].concat());
        }
    }
}
