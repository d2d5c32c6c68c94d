//! Messages between members.
//!
//! A message is encoded as `fingerprint of the configuration (8) | kind (1) | body`.

use crate::cluster_config::ClusterConfig;
use crate::wire::seal::{MAX_SEALED_BYTES, SEAL_BYTES};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use tidemark_model::cluster::member::{Incarnation, NodeId};
use tidemark_model::cluster::protocol::ProtocolNumber;

/// Most names in one message.
pub(crate) const MAX_NAMES: usize = 12;
/// Size of the fingerprint and the kind.
pub(crate) const HEAD_BYTES: usize = 9;
/// Largest packet of `foca`. A sealed message with it stays below `MAX_SEALED_BYTES`.
pub(crate) const MAX_PACKET_BYTES: usize = 1300;
/// Name of the cluster that a member without a protocol number reads in a configuration. It prints the name with its refusal.
const REMEDY_AS_CLUSTER: &str = "of-another-protocol:stop-all-members-and-start-the-new-program";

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
    /// Challenge or reply of a member with another protocol, whose configuration cannot be read.
    OtherProtocol { id: NodeId, protocol: ProtocolNumber },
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

/// Start of a challenge and of its reply in every protocol. The number of the protocol follows, and then the configuration.
#[derive(Serialize, Deserialize)]
struct WireSender {
    id: String,
    /// Configuration for members without a protocol number, which read nothing after it.
    unnumbered_config: Vec<u8>,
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
            Message::Challenge(peer) => {
                (3, encode_config(&peer.id, ProtocolNumber::OWN, &peer.config.to_bytes()))
            }
            Message::Config(peer) => {
                (4, encode_config(&peer.id, ProtocolNumber::OWN, &peer.config.to_bytes()))
            }
            Message::OtherProtocol { id, protocol } => (3, encode_config(id, *protocol, &[])),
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
            3 => decode_config(body, Message::Challenge)?,
            4 => decode_config(body, Message::Config)?,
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

fn encode_config(id: &NodeId, protocol: ProtocolNumber, config: &[u8]) -> Vec<u8> {
    // A cluster with one shard, one owner and one name in its schema.
    let unnumbered_config = bytes_of(&(REMEDY_AS_CLUSTER, 1_u32, 1_u8, vec![0_u8; 8]));
    let mut bytes = bytes_of(&(WireSender { id: id.to_string(), unnumbered_config }, protocol.0));
    bytes.extend_from_slice(config);
    bytes
}

fn decode_config(body: &[u8], message: fn(PeerConfig) -> Message) -> Option<Message> {
    let (sender, rest): (WireSender, _) = postcard::take_from_bytes(body).ok()?;
    let id = NodeId::new(sender.id).ok()?;
    if rest.is_empty() {
        return Some(Message::OtherProtocol { id, protocol: ProtocolNumber::NONE });
    }
    let (number, config) = postcard::take_from_bytes(rest).ok()?;
    Some(match ProtocolNumber(number) {
        ProtocolNumber::OWN => message(PeerConfig { id, config: ClusterConfig::from_bytes(config)? }),
        protocol => Message::OtherProtocol { id, protocol },
    })
}

fn bytes_of(wire: &impl Serialize) -> Vec<u8> {
    // Serializing into a vector cannot fail.
    postcard::to_vec(wire).unwrap_or_default()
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
            Message::OtherProtocol { id: id("n1"), protocol: ProtocolNumber(300) },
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

    #[test]
    fn a_member_without_a_protocol_number_is_recognized_and_reads_the_remedy() {
        let id = NodeId::new("n1").unwrap();
        let theirs = bytes_of(&WireSender { id: id.to_string(), unnumbered_config: config().to_bytes() });
        let expected = Message::OtherProtocol { id: id.clone(), protocol: ProtocolNumber::NONE };
        assert_eq!(decode_config(&theirs, Message::Challenge), Some(expected));

        let ours = encode_config(&id, ProtocolNumber::OWN, &config().to_bytes());
        let sender: WireSender = postcard::from_bytes(&ours).unwrap();
        assert_eq!(ClusterConfig::from_bytes(&sender.unnumbered_config).unwrap().name, REMEDY_AS_CLUSTER);
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(kind in 0_u8..9, bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            Envelope::decode(&bytes);
            Envelope::decode(&[&[0; 8][..], &[kind], &bytes].concat());
        }
    }
}
