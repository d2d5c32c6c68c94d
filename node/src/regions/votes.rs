//! Asks the other regions for their votes on orders.
//!
//! A buyer's page may report an order in Europe while the shop's server reports it in America. Regions take about half a second to exchange their
//! blocks, so each of them could let its own copy win. To prevent that, a node writes a vote only in its own region, like any block, but reads the
//! votes of all regions.

use super::{Exchange, OtherRegion};
use futures::future::try_join_all;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tidemark_proto::v1;
use tidemark_proto::v1::acceptance_client::AcceptanceClient;
use tidemark_server::net::link::cause_of;
use tokio::time::timeout;
use tonic::Status;

impl Exchange {
    /// Returns true if another region may accept events of this site.
    pub(crate) fn shares_site(&self, site: &str) -> bool {
        !self.others.is_empty() && !self.bindings.is_bound(site)
    }

    /// Returns the votes that each other region has in these contests. Skips an unreachable region that an operator has given up.
    ///
    /// # Errors
    /// If any other region does not answer. The text says why orders must wait.
    pub(crate) async fn find_votes(&self, contests: &v1::BlockSet) -> Result<Vec<v1::BlockSet>, String> {
        let calls: Vec<_> =
            self.others.iter().map(|region| region.find_votes(contests, self.node.router.timeout)).collect();
        Ok(try_join_all(calls).await?.into_iter().flatten().collect())
    }
}

impl OtherRegion {
    async fn find_votes(
        &self,
        contests: &v1::BlockSet,
        within: Duration,
    ) -> Result<Option<v1::BlockSet>, String> {
        let name = self.watcher.name();
        if self.watcher.contact().is_none() {
            if self.progress().is_given_up() {
                return Ok(None);
            }
            return Err(format!(
                "region {name} is unreachable, and may have another copy of the order: restore it, or give it up with `tidemark members --forget {name}`"
            ));
        }
        let turn = self.turn.load(Ordering::Relaxed);
        let asking = async {
            let link = self.watcher.quick_link(&self.node_in_turn()?.address);
            let link = link.map_err(|error| Status::unavailable(error.to_string()))?;
            AcceptanceClient::new(link).find_votes(contests.clone()).await
        };
        let outcome = timeout(within, asking)
            .await
            .unwrap_or_else(|_| Err(Status::deadline_exceeded("no reply in time")));
        if !outcome.as_ref().is_ok_and(|reply| reply.get_ref().incomplete.is_empty()) {
            // The next call goes to the region's next node. Many concurrent calls fail together, and if each of them added one to the turn, it could
            // come back to the node that has failed. So they all set the same value.
            self.turn.fetch_max(turn + 1, Ordering::Relaxed);
        }
        match outcome {
            Ok(reply) => Ok(Some(reply.into_inner())),
            Err(status) => Err(format!("region {name}: {}", cause_of(&status))),
        }
    }
}
