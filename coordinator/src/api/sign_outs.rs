//! This coordinator's replica of the cluster's sign-outs.
//!
//! Each round compares digests, and then copies in both directions. So a sign-out survives while one member or the store has it, and
//! no request of a person waits for a node.

use super::extension::CoordinatorApi;
use crate::cluster::notes;
use crate::cluster::peers::Peers;
use futures::future::{BoxFuture, join_all};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tidemark_model::cluster::sign_outs::{SignOut, SignOuts};
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;
use tidemark_proto::v1::note_store_client::NoteStoreClient;
use tidemark_server::http_error::ApiError;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

const INTERVAL: Duration = Duration::from_secs(1);
/// First pause while the sign-outs are unknown. It grows to the interval.
const FIRST_RETRY: Duration = Duration::from_millis(20);
/// Time that a person waits for a sign-out to reach a node.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(3);

/// Replica of the cluster's sign-outs.
#[derive(Debug, Default)]
pub struct SignOutReplica {
    sign_outs: Mutex<SignOuts>,
    loaded: CancellationToken,
    /// Nodes of the own region, once the replica follows them.
    peers: OnceLock<Arc<Peers>>,
}

impl SignOutReplica {
    /// Locks the sign-outs. Added ones spread with the next round.
    pub fn lock(&self) -> MutexGuard<'_, SignOuts> {
        self.sign_outs.lock()
    }

    /// Returns a signal that is cancelled once the replica has the sign-outs from before its start.
    pub fn loaded(&self) -> &CancellationToken {
        &self.loaded
    }

    /// Sends a new sign-out to the store without waiting for the next round.
    pub fn publish(&self, sign_out: SignOut) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let Some(peers) = self.peers.get() else { return };
            let sent = self.ask(peers, vec![sign_out.to_string()], true);
            if !matches!(timeout(PUBLISH_TIMEOUT, sent).await, Ok(Ok(_))) {
                tracing::warn!("a sign-out has not reached a node yet");
            }
        })
    }

    /// Exchanges sign-outs with all regions, forever.
    pub fn follow<'a>(&'a self, api: &'a CoordinatorApi) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            tokio::join!(self.follow_own_region(api), self.follow_other_regions(api));
        })
    }

    async fn follow_own_region(&self, api: &CoordinatorApi) {
        let peers = self.peers.get_or_init(|| Arc::clone(&api.0.peers));
        let mut pause = FIRST_RETRY;
        loop {
            self.exchange(peers, api.now()).await;
            pause = if self.loaded.is_cancelled() { INTERVAL } else { INTERVAL.min(pause + FIRST_RETRY) };
            sleep(pause).await;
        }
    }

    async fn follow_other_regions(&self, api: &CoordinatorApi) {
        while api.0.regions.has_others() {
            sleep(INTERVAL).await;
            let regions = api.0.regions.reachable();
            join_all(regions.iter().map(|region| self.exchange(&region.peers, api.now()))).await;
        }
    }

    /// Runs one round. The next one makes up for a failure, and the health of nodes is reported elsewhere.
    async fn exchange(&self, peers: &Peers, now: EventTime) {
        let Ok(reply) = self.ask(peers, Vec::new(), !self.loaded.is_cancelled()).await else { return };
        let theirs: BTreeSet<SignOut> =
            reply.sign_outs.iter().filter_map(|text| SignOut::parse(text)).collect();
        self.lock().merge(theirs.iter().copied(), now);
        if reply.complete {
            self.loaded.cancel();
        }
        if reply.is_same {
            return;
        }
        let lacking: Vec<String> = self.lock().all().difference(&theirs).map(SignOut::to_string).collect();
        if !lacking.is_empty() {
            _ = self.ask(peers, lacking, false).await;
        }
    }

    async fn ask(
        &self,
        peers: &Peers,
        add: Vec<String>,
        waits_for_store: bool,
    ) -> Result<v1::SignOutsReply, ApiError> {
        let request = v1::SignOutsRequest { add, digest: self.lock().digest(), waits_for_store };
        notes::call(peers, "sign-outs", request, |link, request| async move {
            NoteStoreClient::new(link).exchange_sign_outs(request).await
        })
        .await
    }
}
