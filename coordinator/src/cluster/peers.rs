//! Current nodes of the cluster, and the connections to them.

use super::settings::SettingsReplica;
use crate::admission::{Lease, metered_link};
use crate::cluster::routing::ReadRouting;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use tidemark_model::cluster::member::View;
use tidemark_model::cluster::placement::Replication;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_proto::MAX_MEMBER_MESSAGE_BYTES;
use tidemark_proto::v1::admin_client::AdminClient;
use tidemark_proto::v1::cluster_client::ClusterClient;
use tidemark_proto::v1::ingest_client::IngestClient;
use tidemark_server::net::link::{AddressError, Connect, Link, LinkPool};
use tokio::sync::watch;

/// Routing for the current view, and connections to its nodes.
#[derive(Debug)]
pub(crate) struct Peers {
    /// Only those of the own region are followed.
    pub(crate) settings: SettingsReplica,
    view: watch::Receiver<Arc<View>>,
    shards: ShardCount,
    replication: Replication,
    routing: Mutex<Arc<ReadRouting>>,
    links: LinkPool,
}

impl Peers {
    pub(crate) fn new(
        view: watch::Receiver<Arc<View>>,
        shards: ShardCount,
        replication: Replication,
        connect: Arc<dyn Connect>,
    ) -> Self {
        let routing = Mutex::new(Arc::new(ReadRouting::of(&view.borrow(), shards, replication)));
        Self {
            settings: SettingsReplica::default(),
            view,
            shards,
            replication,
            routing,
            links: LinkPool::new(connect),
        }
    }

    pub(crate) fn routing(&self) -> Arc<ReadRouting> {
        let view = Arc::clone(&self.view.borrow());
        let mut routing = self.routing.lock();
        if *routing.view() != view {
            let addresses: BTreeSet<&str> = view.members().iter().map(|node| node.address.as_str()).collect();
            self.links.keep(&addresses);
            *routing = Arc::new(ReadRouting::of(&view, self.shards, self.replication));
        }
        Arc::clone(&routing)
    }

    /// Returns a listener for later changes of the view.
    pub(crate) fn view_changes(&self) -> ViewChanges {
        let mut view = self.view.clone();
        view.mark_unchanged();
        ViewChanges(view)
    }

    /// Returns the connection to an address. The first call opens it, and the first call after an error reopens it.
    pub(crate) fn link(&self, address: &str) -> Result<Link, AddressError> {
        self.links.to(address)
    }

    pub(crate) fn cluster(&self, address: &str) -> Result<ClusterClient<Link>, AddressError> {
        let client = ClusterClient::new(self.link(address)?);
        Ok(client.max_decoding_message_size(MAX_MEMBER_MESSAGE_BYTES))
    }

    /// Returns a client whose replies add `factor` times their encoded size to the lease.
    pub(crate) fn metered_cluster(
        &self,
        address: &str,
        lease: &Arc<Lease>,
        factor: usize,
    ) -> Result<ClusterClient<Link>, AddressError> {
        let client = ClusterClient::new(metered_link(self.link(address)?, lease, factor));
        Ok(client.max_decoding_message_size(MAX_MEMBER_MESSAGE_BYTES))
    }

    pub(crate) fn metered_admin(
        &self,
        address: &str,
        lease: &Arc<Lease>,
        factor: usize,
    ) -> Result<AdminClient<Link>, AddressError> {
        let client = AdminClient::new(metered_link(self.link(address)?, lease, factor));
        Ok(client.max_decoding_message_size(MAX_MEMBER_MESSAGE_BYTES))
    }

    pub(crate) fn ingest(&self, address: &str) -> Result<IngestClient<Link>, AddressError> {
        Ok(IngestClient::new(self.link(address)?))
    }
}

#[derive(Debug)]
pub(crate) struct ViewChanges(watch::Receiver<Arc<View>>);

impl ViewChanges {
    pub(crate) async fn next(&mut self) {
        if self.0.changed().await.is_err() {
            // The sender is gone, so the last view stays.
            std::future::pending().await
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_model::cluster::member::{Member, NodeId};
    use tidemark_server::net::link::Dialer;

    fn view(addresses: &[&str]) -> Arc<View> {
        let member =
            |(at, address): (usize, &&str)| Member::node(NodeId::new(format!("n{at}")).unwrap(), *address);
        Arc::new(View::new(addresses.iter().enumerate().map(member).collect()).unwrap())
    }

    #[tokio::test]
    async fn a_new_view_makes_a_new_routing_and_closes_connections_to_members_that_left() {
        let (sender, receiver) = watch::channel(view(&["a:1", "b:1"]));
        let peers = Peers::new(receiver, ShardCount::DEFAULT, Replication::ONE, Arc::new(Dialer::default()));
        let before = peers.routing();
        assert!(Arc::ptr_eq(&before, &peers.routing()));
        for address in ["a:1", "b:1", "a:1"] {
            peers.link(address).unwrap();
        }
        assert_eq!(peers.links.count(), 2);

        sender.send(view(&["b:1"])).unwrap();
        let routing = peers.routing();
        assert!(routing.shards().all(|shard| routing.readers(shard)[0].address == "b:1"));
        assert_eq!(peers.links.count(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_change_is_reported_once_and_the_end_of_views_is_no_change() {
        let (sender, receiver) = watch::channel(view(&["a:1"]));
        let peers = Peers::new(receiver, ShardCount::DEFAULT, Replication::ONE, Arc::new(Dialer::default()));
        let mut changes = peers.view_changes();
        let is_notified = async |changes: &mut ViewChanges| {
            tokio::time::timeout(std::time::Duration::from_secs(1), changes.next()).await.is_ok()
        };
        assert!(!is_notified(&mut changes).await);
        sender.send(view(&["b:1"])).unwrap();
        assert!(is_notified(&mut changes).await);
        assert!(!is_notified(&mut changes).await);
        drop(sender);
        assert!(!is_notified(&mut changes).await);
    }
}
