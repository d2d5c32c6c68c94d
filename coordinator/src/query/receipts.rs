//! Receipts of the whole cluster.

use super::round::{FanoutRound, NodeReply, ReplyData};
use super::scheduler::{FanoutScheduler, FanoutTiming, ShardRequest};
use super::{AnswerError, QueryService, missing};
use crate::admission::{Job, Lease};
use crate::cluster::fanout::{Deadline, NodeFailure};
use crate::cluster::peers::Peers;
use crate::cluster::routing::ReadRouting;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;

/// Memory of decoded receipts and of their sums, as a multiple of their encoded size.
const RECEIPT_FACTOR: usize = 10;

pub(crate) struct ClusterReceipts {
    /// One per bucket and site, in this order.
    pub(crate) receipts: Vec<v1::Receipt>,
    pub(crate) missing: Vec<v1::Missing>,
}

impl QueryService {
    /// Returns the receipts of a site, or of `*`. The end of the range is exclusive.
    pub(crate) async fn receipts(
        &self,
        job: &Job,
        site: &str,
        (from, to): (BucketStart, BucketStart),
        deadline: Deadline,
    ) -> Result<ClusterReceipts, AnswerError> {
        let wire = v1::ReceiptsRequest {
            site: site.to_owned(),
            from_s: from.as_unix_seconds(),
            to_s: to.as_unix_seconds(),
            ..v1::ReceiptsRequest::default()
        };
        let mut all = self.receipts_of(job, &self.peers, &wire, deadline).await?;
        let followed = self.followed();
        all.receipts.retain(|receipt| !followed.settings.is_removed(&receipt.site));
        Ok(all)
    }

    /// Returns the receipts of the nodes of one region.
    pub(crate) async fn receipts_of(
        &self,
        job: &Job,
        peers: &Peers,
        wire: &v1::ReceiptsRequest,
        deadline: Deadline,
    ) -> Result<ClusterReceipts, AnswerError> {
        let timing = FanoutTiming { hedge_delay: deadline.remaining() / 2, until: deadline.at() };
        let scheduler = |routing: &ReadRouting| FanoutScheduler::for_all_shards(routing, timing);
        let memory = Arc::new(job.empty_lease());
        let send = |request: &ShardRequest| request_receipts(peers, request, wire, &memory, deadline);
        let mut round = FanoutRound::new(peers, &self.metrics, scheduler, send);
        round.run_until(deadline.at()).await;
        let collected = round.finish(deadline);
        if let Some(refusal) = collected.refusal {
            return Err(refusal);
        }
        let routing = peers.routing();
        let mut missing = missing::shard_entries(&routing, &collected.missing);
        let mut sums: BTreeMap<(u32, String), v1::Receipt> = BTreeMap::new();
        for NodeReply { peer, content, .. } in collected.replies {
            for gap in content.gaps {
                missing.push(routing.missing_entry(peer.to_string(), 0, v1::Cause::Other, gap));
            }
            for receipt in content.receipts {
                let key = (receipt.bucket_start_s, receipt.site.clone());
                sums.entry(key).and_modify(|sum| add(sum, &receipt)).or_insert(receipt);
            }
        }
        Ok(ClusterReceipts { receipts: sums.into_values().collect(), missing })
    }
}

fn request_receipts(
    peers: &Peers,
    request: &ShardRequest,
    wire: &v1::ReceiptsRequest,
    memory: &Arc<Lease>,
    deadline: Deadline,
) -> BoxFuture<'static, Result<NodeReply<v1::ReceiptsReply>, NodeFailure>> {
    let client = peers.metered_admin(&request.peer.address, memory, RECEIPT_FACTOR);
    let ShardRequest { peer, shards, .. } = request.clone();
    let message = deadline.request(v1::ReceiptsRequest { shards: shards.clone(), ..wire.clone() });
    async move {
        let content = client?.receipts(message).await?.into_inner();
        let data = if content.gaps.is_empty() {
            ReplyData::Complete
        } else {
            ReplyData::Incomplete { rows: content.receipts.iter().map(|receipt| receipt.counted).sum() }
        };
        Ok(NodeReply { peer, answered: shards.clone(), requested: shards, data, content })
    }
    .boxed()
}

/// Adds a receipt. A reason of rejections can then be listed more than once.
fn add(sum: &mut v1::Receipt, other: &v1::Receipt) {
    sum.counted += other.counted;
    sum.late += other.late;
    sum.duplicate += other.duplicate;
    sum.rejected.extend_from_slice(&other.rejected);
}
