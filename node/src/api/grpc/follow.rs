//! The call of `Cluster` for the changes of live queries.

use super::Inner;
use crate::query::cursor::watermark::SnapshotName;
use crate::query::job::JobOwner;
use crate::query::live::follow::{FollowedSite, Progress};
use crate::replication::routing::ShardRouting;
use crate::shard::ShardReader;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream, FuturesUnordered};
use prost::Message as _;
use std::sync::Arc;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical::site_name;
use tidemark_proto::{MAX_FOLLOWED_SITES, MAX_MEMBER_MESSAGE_BYTES, MAX_QUERIES_PER_CALL, v1};
use tidemark_server::work::budget::Reservation;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

pub(super) type FollowStream = BoxStream<'static, Result<v1::FollowReply, Status>>;

struct FollowCall {
    node: Arc<Inner>,
    /// Taken before anything is read: the answer need not include later blocks.
    routing: Arc<ShardRouting>,
    shards: Arc<[ShardReader]>,
    as_of: EventTime,
}

pub(super) async fn follow(node: Arc<Inner>, request: v1::FollowRequest) -> Result<FollowStream, Status> {
    check_sizes(&request.sites)?;
    let routing = Arc::clone(&node.router.routing.borrow());
    let (shards, not_ready) = node.shards(&routing, &request.shards, request.shard_count, &request.nodes)?;
    let is_ready = not_ready.is_empty() && !node.resources.unreadable.has_any();
    let as_of =
        if request.as_of_ms > 0 { EventTime::from_unix_ms(request.as_of_ms) } else { node.clock.now() };
    let call = Arc::new(FollowCall { node, routing, shards: shards.into(), as_of });
    let sites: Vec<_> = (0..).zip(request.sites).map(|(at, site)| call.read_site(at, site)).collect();
    let lacks_marks = sites.iter().any(|site| site.marks.is_none());
    if !is_ready || (lacks_marks && !call.node.queries.count_backlogs(&call.shards).await) {
        return Ok(stream::iter(0..sites.len() as u32).map(lost).map(Ok).boxed());
    }
    let tasks = FuturesUnordered::new();
    for batch in call.node.queries.divide_sites(sites) {
        // In a task, so that a caller who does not read holds no turn.
        tasks.push(AbortOnDropHandle::new(tokio::spawn(Arc::clone(&call).replies(batch))));
    }
    // After a panic, the call ends without the replies of that batch.
    let replies = tasks.flat_map(|replies| stream::iter(replies.unwrap_or_default()));
    Ok(replies.map(|(reply, _)| Ok(reply)).boxed())
}

impl FollowCall {
    fn read_site(&self, at: u32, wire: v1::FollowedSite) -> FollowedSite {
        let site = (wire.site != "*").then(|| site_name(&wire.site).into_owned());
        let snapshot = SnapshotName { number: wire.snapshot, routing: Arc::clone(&self.routing) };
        FollowedSite {
            at,
            job: self.node.queries.budgets.start_for(JobOwner::new(site.as_deref(), wire.is_for_link)),
            marks: self.node.queries.known_watermark(&snapshot, site.as_deref(), &self.shards).map(Arc::new),
            site,
            snapshot,
            queries: wire.followers.into_iter().zip(wire.known_versions).collect(),
        }
    }

    /// The memory of each reply stays reserved until the connection takes it.
    async fn replies(
        self: Arc<Self>,
        batch: Vec<FollowedSite>,
    ) -> Vec<(v1::FollowReply, Option<Reservation>)> {
        let node = &self.node;
        let shards: Vec<ShardId> = self.shards.iter().map(ShardReader::id).collect();
        let has_gaps = |site: Option<&str>, ranges: &[(EventTime, EventTime)]| {
            !node.gaps(&self.routing, site, &shards, ranges).is_empty()
        };
        let by_site = node.queries.follow(&batch, &self.shards, self.as_of, has_gaps).await;
        // A rebuild may have left out blocks meanwhile.
        let mut by_site = by_site.filter(|_| !node.resources.unreadable.has_any()).unwrap_or_default();
        by_site.resize_with(batch.len(), Vec::new);
        let mut replies = Vec::new();
        for (site, queries) in batch.iter().zip(by_site) {
            let reply =
                v1::FollowReply { site: site.at, queries: queries.into_iter().map(write_progress).collect() };
            let bytes = reply.encoded_len();
            let memory = site.job.reserve_reply(bytes).ok().filter(|_| bytes <= MAX_MEMBER_MESSAGE_BYTES);
            replies.push((if memory.is_some() { reply } else { lost(site.at) }, memory));
        }
        replies
    }
}

fn check_sizes(sites: &[v1::FollowedSite]) -> Result<(), Status> {
    if sites.len() > MAX_FOLLOWED_SITES {
        let message = format!("sites: has {} entries; at most {MAX_FOLLOWED_SITES}", sites.len());
        return Err(Status::invalid_argument(message));
    }
    for site in sites {
        if site.followers.len() > MAX_QUERIES_PER_CALL || site.followers.len() != site.known_versions.len() {
            let message = format!("followers: send at most {MAX_QUERIES_PER_CALL}, each with its version");
            return Err(Status::invalid_argument(message));
        }
    }
    Ok(())
}

fn lost(site: u32) -> v1::FollowReply {
    v1::FollowReply { site, queries: Vec::new() }
}

fn write_progress(Progress { version, increment }: Progress) -> v1::FollowedQuery {
    v1::FollowedQuery { version, increment: increment.into() }
}
