//! Other nodes, each with one connection and one queue of the blocks that are sent to it.
//!
//! Queues have a size limit in bytes, and each has a sender task of its own. So a slow node delays only the blocks that are sent to it.

mod apply_streams;
mod circuit_breaker;
mod error;
mod full_journal;
pub(crate) mod patience;
mod send_queue;
pub(crate) mod store_discovery;

use crate::metrics::NodeMeter;
pub(crate) use error::PeerError;
use parking_lot::{Mutex, MutexGuard};
use send_queue::SendQueue;
pub(crate) use send_queue::{OutgoingBlocks, SendSettings};
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_model::cluster::member::{Member, View};
use tidemark_proto::MAX_MEMBER_MESSAGE_BYTES;
use tidemark_proto::v1;
use tidemark_proto::v1::acceptance_client::AcceptanceClient;
use tidemark_proto::v1::cluster_client::ClusterClient;
use tidemark_proto::v1::edges_client::EdgesClient;
use tidemark_server::net::link::{AddressError, Connect, Link, LinkPool};

/// Connections and send queues to the other nodes.
#[derive(Debug)]
pub(crate) struct Peers {
    settings: SendSettings,
    links: LinkPool,
    queues: Mutex<BTreeMap<String, SendQueue>>,
    metrics: NodeMeter,
}

impl Peers {
    pub(crate) fn new(settings: SendSettings, connect: Arc<dyn Connect>, metrics: NodeMeter) -> Self {
        Self { settings, links: LinkPool::new(connect), queues: Mutex::default(), metrics }
    }

    /// Returns a client of a node, for all calls but those of the send queue.
    ///
    /// # Errors
    /// If the node's address is invalid.
    pub(crate) fn client(&self, node: &Member) -> Result<ClusterClient<Link>, AddressError> {
        let link = self.links.to(&node.address)?;
        Ok(ClusterClient::new(link)
            .max_decoding_message_size(MAX_MEMBER_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MEMBER_MESSAGE_BYTES))
    }

    /// Returns a client for a node's rules and known blocks.
    ///
    /// # Errors
    /// If the node's address is invalid.
    pub(crate) fn acceptance_client(&self, node: &Member) -> Result<AcceptanceClient<Link>, AddressError> {
        Ok(AcceptanceClient::new(self.links.to(&node.address)?))
    }

    pub(crate) fn edges_client(&self, node: &Member) -> Result<EdgesClient<Link>, AddressError> {
        Ok(EdgesClient::new(self.links.to(&node.address)?))
    }

    /// Queues blocks for a node at once. The future returns their acknowledgements in order.
    ///
    /// # Errors
    /// If the queue to the node is full, or the node does not acknowledge the blocks.
    pub(crate) fn send(
        &self,
        node: &Member,
        blocks: OutgoingBlocks,
    ) -> impl Future<Output = Result<Vec<v1::BlockAck>, PeerError>> + use<> {
        let queued = self.send_queue(node).map_err(PeerError::from).and_then(|queue| queue.push(blocks));
        async move { queued?.await }
    }

    /// Returns the refusal of a node if its journal was full a moment ago. The node then gets no blocks.
    pub(crate) fn full_journal(&self, node: &Member) -> Option<v1::Refusal> {
        self.queues().get(&node.address)?.full_journal()
    }

    fn send_queue(&self, node: &Member) -> Result<SendQueue, AddressError> {
        if let Some(send_queue) = self.queues().get(&node.address) {
            return Ok(send_queue.clone());
        }
        let client = self.client(node)?;
        let start =
            || SendQueue::start(node.address.clone(), client, self.settings.clone(), self.metrics.clone());
        Ok(self.queues().entry(node.address.clone()).or_insert_with(start).clone())
    }

    /// The lock is held for a lookup only.
    fn queues(&self) -> MutexGuard<'_, BTreeMap<String, SendQueue>> {
        self.queues.lock()
    }

    /// Drops the queues and connections of nodes that left the view.
    pub(crate) fn retain_members(&self, view: &View) {
        let addresses = view.members().iter().map(|member| member.address.as_str()).collect();
        self.links.keep(&addresses);
        self.queues().retain(|address, _| addresses.contains(address.as_str()));
    }
}
