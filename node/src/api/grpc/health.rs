//! Health of a node, for members, operators and `tidemark doctor`.

use super::{Inner, Services};
use crate::api::http::readiness;
use std::sync::atomic::Ordering;
use tidemark_proto::v1;

impl Services {
    /// Returns whether `/readyz` answers 200.
    pub(crate) fn is_ready(&self) -> bool {
        let Inner { router, recovered, drain, .. } = &*self.0;
        readiness(&router.local_shards, recovered, drain, &router.routing).0.is_success()
    }
}

impl Inner {
    pub(super) fn status(&self) -> v1::StatusReply {
        let status = self.anti_entropy.status();
        let flow = status.flow.map(|flow| v1::NodeFlow { regions: self.regions.flows(), ..flow });
        v1::StatusReply {
            health: Some(self.health()),
            flow,
            edges: self.edge_reports.lock().statuses(),
            ..status
        }
    }

    fn health(&self) -> v1::NodeHealth {
        let journal = self.resources.journal.usage();
        let outage = self.history.outage();
        v1::NodeHealth {
            time_ms: self.clock.now().as_unix_ms(),
            shards_down: self.router.local_shards.iter().filter(|shard| !shard.is_up()).count() as u32,
            memory_bytes: self.admission.memory_used_bytes(),
            memory_budget_bytes: self.admission.memory_budget_bytes(),
            in_flight_bytes: self.admission.in_flight_bytes() as u64,
            in_flight_limit_bytes: self.admission.in_flight_limit_bytes() as u64,
            journal_bytes: journal.disk_bytes,
            journal_limit_bytes: journal.limit_bytes.unwrap_or(0),
            disk_free_bytes: journal.free_bytes,
            disk_reserve_bytes: journal.min_free_bytes,
            store_away_ms: outage.as_ref().map_or(0, |outage| outage.since.elapsed().as_millis() as u64),
            store_away: outage.map(|outage| outage.error).unwrap_or_default(),
            shard_count: self.rules.shards.get(),
            replication: u32::from(self.replication.get()),
            gossip_dropped: self.anti_entropy.gossip_dropped(),
            recovering: !self.recovered.load(Ordering::Relaxed),
            store_identity: self.history.store().pinned().map(|id| id.to_string()).unwrap_or_default(),
            last_hour: Some(self.metrics.last_hour(
                self.clock.now(),
                self.anti_entropy.rejoins(),
                journal.free_bytes,
            )),
            peer_failures: self.metrics.peer_failures.since_start(),
            store_failures: self.metrics.store_failures.since_start(),
            certificate_ends_ms: self.tls.as_ref().and_then(|tls| Some(tls.certificate_ends()?.as_unix_ms())),
        }
    }
}
