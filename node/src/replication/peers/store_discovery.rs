//! Store of the other nodes, asked for before a new node joins one: an empty folder may be a store that is not mounted here.

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::store::StoreIdentity;
use tidemark_model::cluster::member::{Member, NodeId, View};
use tidemark_proto::v1;
use tidemark_proto::v1::cluster_client::ClusterClient;
use tidemark_server::net::link::{Connect, LinkPool};
use tokio::sync::watch;

/// Time that a new node waits for other nodes to appear, if it expects any.
const MEET_WITHIN: Duration = Duration::from_secs(1);
/// Timeout of the other nodes' answers. While a cluster starts, no node answers.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

/// The other nodes, as witnesses of the cluster's store.
#[derive(Debug)]
pub(crate) struct StoreDiscovery {
    me: NodeId,
    view: watch::Receiver<Arc<View>>,
    expects_others: bool,
    links: LinkPool,
}

impl StoreDiscovery {
    pub(crate) fn new(
        me: NodeId,
        view: watch::Receiver<Arc<View>>,
        expects_others: bool,
        connect: Arc<dyn Connect>,
    ) -> Self {
        Self { me, view, expects_others, links: LinkPool::new(connect) }
    }

    /// Returns the identity of the store that another node writes to, `forgotten` left out; `None` if none tells.
    pub(crate) async fn identity(&self, forgotten: Option<StoreIdentity>) -> Option<StoreIdentity> {
        let others = self.others().await;
        let mut answers: FuturesUnordered<_> = others.iter().map(|node| self.ask(node)).collect();
        let first = async {
            while let Some(answer) = answers.next().await {
                if answer.is_some() && answer != forgotten {
                    return answer;
                }
            }
            None
        };
        tokio::time::timeout(ANSWER_WITHIN, first).await.ok().flatten()
    }

    async fn others(&self) -> Vec<Member> {
        let others = |view: &View| -> Vec<Member> {
            view.nodes().filter(|node| node.id != self.me).cloned().collect()
        };
        let mut view = self.view.clone();
        if self.expects_others {
            let met = view.wait_for(|view| !others(view).is_empty());
            let _ = tokio::time::timeout(MEET_WITHIN, met).await;
        }
        let view = Arc::clone(&view.borrow());
        others(&view)
    }

    async fn ask(&self, node: &Member) -> Option<StoreIdentity> {
        let mut client = ClusterClient::new(self.links.to(&node.address).ok()?);
        let status = client.status(v1::StatusRequest {}).await.ok()?.into_inner();
        status.health?.store_identity.parse().ok()
    }
}
