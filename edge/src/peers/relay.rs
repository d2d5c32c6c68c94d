//! Calls through a node, for edges that cannot reach each other: behind a firewall, or on the loopback of two machines.

use super::Peers;
use bytes::Bytes;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;
use tidemark_proto::v1::{self, edges_client::EdgesClient};
use tidemark_server::net::link::{Link, cause_of};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// A node ends its wait for calls earlier.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(7);
const RETRY_AFTER: Duration = Duration::from_millis(200);

impl Peers {
    fn relaying_node(&self) -> Option<(EdgesClient<Link>, Bytes)> {
        let roster = self.roster.read();
        Some((roster.node.clone().filter(|_| self.parts.may_relay)?, roster.secret.clone()))
    }

    pub(super) async fn relay(&self, to: u64, call: Vec<u8>) -> Result<Bytes, String> {
        let (mut node, secret) = self.relaying_node().ok_or("no node relays")?;
        let reply = node.relay(v1::RelayRequest { secret, to, call: call.into(), is_forwarded: false }).await;
        reply.map(|reply| reply.into_inner().sealed).map_err(|status| cause_of(&status))
    }

    /// Answers relayed calls until the edge has stopped. `answer` gets the caller and its sealed call.
    pub(crate) fn receive_relayed(
        self: &Arc<Self>,
        answer: impl Fn(u64, Bytes) -> BoxFuture<'static, Option<Vec<u8>>> + Send + 'static,
    ) {
        let peers = Arc::clone(self);
        tokio::spawn(self.closed.clone().run_until_cancelled_owned(async move {
            let mut answering = JoinSet::new();
            loop {
                while answering.try_join_next().is_some() {}
                let Some((node, secret, calls)) = peers.receive().await else {
                    sleep(RETRY_AFTER).await;
                    continue;
                };
                for call in calls {
                    let answered = answer(call.caller, call.sealed.clone());
                    let mut node = node.clone();
                    let secret = secret.clone();
                    answering.spawn(async move {
                        let reply =
                            v1::RelayedMessage { sealed: answered.await.unwrap_or_default().into(), ..call };
                        let request = v1::ReceiveRequest { secret, reply: Some(reply), is_forwarded: false };
                        _ = timeout(RECEIVE_TIMEOUT, node.receive(request)).await;
                    });
                }
            }
        }));
    }

    async fn receive(&self) -> Option<(EdgesClient<Link>, Bytes, Vec<v1::RelayedMessage>)> {
        let (mut node, secret) = self.relaying_node()?;
        let request = v1::ReceiveRequest { secret: secret.clone(), ..v1::ReceiveRequest::default() };
        let calls = timeout(RECEIVE_TIMEOUT, node.receive(request)).await.ok()?.ok()?.into_inner().calls;
        Some((node, secret, calls))
    }
}
