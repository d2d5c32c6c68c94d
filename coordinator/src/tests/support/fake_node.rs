//! Fake node with real shards and the real gRPC interface, but without journal and peers. Its behavior can be changed at any time.

use super::fake_followers::Followers;
use futures::stream::BoxStream;
use futures::{StreamExt as _, future};
use parking_lot::Mutex;
use prost::Message as _;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::member::{Member, NodeId};
use tidemark_model::data::blocks::split::{SplitRules, split_encoded};
use tidemark_model::data::frames::frame::Frame;
use tidemark_model::data::frames::shard::{Shard, ShardRules};
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical::KeepParams;
use tidemark_model::query::partial::Partial;
use tidemark_model::query::scan::{ScanResult, scan};
use tidemark_model::query::{Query, StoredUrls};
use tidemark_proto::MAX_MEMBER_MESSAGE_BYTES;
use tidemark_proto::encoded::EncodedBatch;
use tidemark_proto::v1;
use tidemark_proto::v1::cluster_server::{Cluster, ClusterServer};
use tidemark_proto::v1::ingest_server::{Ingest, IngestServer};
use tidemark_proto::v1::settings_store_server::{SettingsStore, SettingsStoreServer};
use tokio::net::TcpListener;
use tokio::sync::broadcast;
use tokio::time::{Instant, sleep_until};
use tokio_stream::wrappers::{BroadcastStream, TcpListenerStream};
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::{Request, Response, Status, Streaming};
use xxhash_rust::xxh3::xxh3_64;

/// Reason of nodes that [lack history](Behavior::LacksHistory).
pub(crate) const HISTORY_GAP: &str = "history cannot be read";
const NO_STORE: &str = "a fake node has no store";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeCall {
    Partial,
    /// A call for this many partials.
    Partials(usize),
    /// A call for the increments of this many sites.
    Follow(usize),
    Rows,
    Changes,
    Status,
}

#[derive(Clone, Debug)]
pub(crate) enum Behavior {
    Healthy,
    /// Asks for a ranking of each top list.
    HasLargeParts {
        can_rank: bool,
    },
    /// Never replies to calls of this kind.
    HangsOn(NodeCall),
    Slow(Duration),
    /// Takes this long for the parts with this digest.
    SlowWithDigest(Duration, u64),
    /// Never replies to queries that are not limited to a part of the values.
    HangsOnWholeSites,
    /// Never replies to queries with steps of a day.
    HangsOnDays,
    Fails(Status),
    NotReadyFor(Vec<u32>),
    /// Has no data, and says that it cannot read history.
    LacksHistory,
    /// Reports these replacements before and after its read.
    SeesReplacedDaysAs(u64, u64),
    /// Reports these digests of old days: the first one if it may share totals, otherwise the second one.
    SeesOldDaysAs(u64, u64),
    /// Gives its partials a version, and does not send a known one again.
    KeepsQueries,
    /// Also answers `Follow`, which takes this long.
    SendsIncrements(Duration),
    /// Sends a partial that matches no query.
    SendsGarbage,
    RefusesRows(v1::RefusalReason),
    /// Takes this long for each batch, one after another, and also if its sender has gone.
    CountsSlowly(Duration),
    /// Counts the events of the first half of the shards, and refuses the others as overloaded.
    HalfOverloaded,
}

pub(crate) struct FakeNode {
    pub(crate) member: Member,
    state: Arc<FakeNodeState>,
    _stop: Option<DropGuard>,
}

struct FakeNodeState {
    rules: ShardRules,
    now: EventTime,
    shards: Mutex<Vec<Shard>>,
    followers: Mutex<Followers>,
    behavior: Mutex<Behavior>,
    calls: Mutex<Vec<NodeCall>>,
    changes: broadcast::Sender<()>,
    busy_until: Mutex<Instant>,
    status: Mutex<v1::StatusReply>,
}

impl FakeNode {
    /// Creates a node without a port.
    pub(crate) fn new(name: &str, address: String, rules: &ShardRules, now: EventTime) -> Self {
        let shards = rules.shards.shards().map(|id| Shard::new(id, rules.clone())).collect();
        let state = Arc::new(FakeNodeState {
            rules: rules.clone(),
            now,
            shards: Mutex::new(shards),
            behavior: Mutex::new(Behavior::Healthy),
            followers: Mutex::default(),
            calls: Mutex::default(),
            busy_until: Mutex::new(Instant::now()),
            changes: broadcast::Sender::new(1),
            status: Mutex::new(v1::StatusReply {
                flow: Some(v1::NodeFlow::default()),
                ..v1::StatusReply::default()
            }),
        });
        Self { member: Member::node(NodeId::new(name).unwrap(), address), state, _stop: None }
    }

    /// Starts a node on a free port.
    pub(crate) async fn start(name: &str, rules: &ShardRules, now: EventTime) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let node = Self::new(name, listener.local_addr().unwrap().to_string(), rules, now);
        let stop = CancellationToken::new();
        let server = Server::builder().add_routes(node.routes());
        let stopped = stop.clone();
        tokio::spawn(async move {
            let serving = server.serve_with_incoming(TcpListenerStream::new(listener));
            let _ = stopped.run_until_cancelled(serving).await;
        });
        Self { _stop: Some(stop.drop_guard()), ..node }
    }

    pub(crate) fn routes(&self) -> Routes {
        let (_, health) = tonic_health::server::health_reporter();
        let cluster = ClusterServer::from_arc(Arc::clone(&self.state))
            .max_decoding_message_size(MAX_MEMBER_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MEMBER_MESSAGE_BYTES);
        Routes::new(cluster)
            .add_service(IngestServer::from_arc(Arc::clone(&self.state)))
            .add_service(SettingsStoreServer::from_arc(Arc::clone(&self.state)))
            .add_service(health)
    }

    pub(crate) fn set_behavior(&self, behavior: Behavior) {
        *self.state.behavior.lock() = behavior;
    }

    pub(crate) fn set_status(&self, status: v1::StatusReply) {
        *self.state.status.lock() = status;
    }

    /// Returns the calls since the last use of this function.
    pub(crate) fn take_calls(&self) -> Vec<NodeCall> {
        std::mem::take(&mut self.state.calls.lock())
    }

    pub(crate) fn apply(&self, block: &v1::Block) {
        self.state.apply(block);
    }
}

impl FakeNodeState {
    fn apply(&self, block: &v1::Block) -> tidemark_model::data::frames::shard::ApplyOutcome {
        let applied = self.shards.lock()[block.shard as usize].apply(block).unwrap();
        self.followers.lock().blocks.push(block.clone());
        let _ = self.changes.send(());
        applied
    }

    /// Records a call, and applies the current behavior.
    async fn enter(&self, call: NodeCall) -> Result<Behavior, Status> {
        self.calls.lock().push(call);
        let behavior = self.behavior.lock().clone();
        match behavior {
            Behavior::HangsOn(hangs_on) if hangs_on == call => future::pending().await,
            Behavior::Fails(status) => Err(status),
            Behavior::Slow(by) => {
                tokio::time::sleep(by).await;
                Ok(Behavior::Healthy)
            }
            behavior => Ok(behavior),
        }
    }

    fn buckets(&self, shard: u32) -> Vec<Arc<Frame>> {
        self.shards.lock()[shard as usize].buckets().cloned().collect()
    }

    fn partial(&self, request: &v1::PartialRequest, lacks: &[u32]) -> v1::PartialReply {
        let as_of = EventTime::from_unix_ms(request.as_of_ms);
        let mut query = Query::parse(request.query.as_ref().unwrap(), &self.rules.schema, as_of).unwrap();
        if let Some(order) = &request.derived_order {
            query.set_derived_order(order);
        }
        query.stored_urls = StoredUrls::from_wire(request.stored_urls.clone());
        let removes_parameters = query.match_urls(&KeepParams::default());
        query.enter_stage(request.stage(), request.shortlist.clone());
        let answered: Vec<u32> =
            request.shards.iter().copied().filter(|shard| !lacks.contains(shard)).collect();
        let buckets: Vec<Vec<Arc<Frame>>> = answered.iter().map(|&shard| self.buckets(shard)).collect();
        let ScanResult { partial } = scan(buckets.iter().map(Vec::as_slice), &query);
        v1::PartialReply {
            removes_parameters,
            partial: Some(partial.to_wire()),
            answered,
            not_ready: request.shards.iter().copied().filter(|shard| lacks.contains(shard)).collect(),
            ..v1::PartialReply::default()
        }
    }

    fn staged_partial(&self, request: &v1::PartialRequest, can_rank: bool) -> v1::PartialReply {
        match request.stage() {
            v1::ListStage::Offer => {
                let no_rows = self.partial(request, &request.shards).partial;
                v1::PartialReply { partial: no_rows, needs_ranking: true, ..self.partial(request, &[]) }
            }
            v1::ListStage::Ranking if !can_rank => self.partial_without_history(request),
            _ => self.partial(request, &[]),
        }
    }

    fn partial_without_history(&self, request: &v1::PartialRequest) -> v1::PartialReply {
        let as_of = EventTime::from_unix_ms(request.as_of_ms);
        let query = Query::parse(request.query.as_ref().unwrap(), &self.rules.schema, as_of).unwrap();
        let mut partial = Partial::new(&query);
        partial.facts.note_unreadable(HISTORY_GAP.to_owned());
        v1::PartialReply {
            partial: Some(partial.to_wire()),
            answered: request.shards.clone(),
            ..v1::PartialReply::default()
        }
    }
}

/// Response to calls that only nodes make.
fn not_for_coordinators<T>() -> Result<Response<T>, Status> {
    Err(Status::unimplemented("coordinators do not ask for this"))
}

#[tonic::async_trait]
impl Cluster for FakeNodeState {
    type PullBlocksStream = BoxStream<'static, Result<v1::BlockBatch, Status>>;

    async fn apply(&self, _: Request<v1::ApplyRequest>) -> Result<Response<v1::ApplyReply>, Status> {
        not_for_coordinators()
    }

    type ApplyEachStream = BoxStream<'static, Result<v1::ApplyReply, Status>>;

    async fn apply_each(
        &self,
        _: Request<tonic::Streaming<v1::ApplyRequest>>,
    ) -> Result<Response<Self::ApplyEachStream>, Status> {
        not_for_coordinators()
    }

    async fn compare_coverage(
        &self,
        _: Request<v1::CompareRequest>,
    ) -> Result<Response<v1::CompareReply>, Status> {
        not_for_coordinators()
    }

    async fn pull_blocks(
        &self,
        _: Request<v1::PullRequest>,
    ) -> Result<Response<Self::PullBlocksStream>, Status> {
        not_for_coordinators()
    }

    async fn invite_pull(&self, _: Request<v1::InviteRequest>) -> Result<Response<v1::InviteReply>, Status> {
        not_for_coordinators()
    }

    async fn give_up(&self, _: Request<v1::ForgetRequest>) -> Result<Response<v1::ForgetReply>, Status> {
        Err(Status::unimplemented("no coordinator calls this"))
    }

    async fn status(&self, _: Request<v1::StatusRequest>) -> Result<Response<v1::StatusReply>, Status> {
        self.enter(NodeCall::Status).await?;
        Ok(Response::new(self.status.lock().clone()))
    }

    async fn query_partial(
        &self,
        request: Request<v1::PartialRequest>,
    ) -> Result<Response<v1::PartialReply>, Status> {
        let request = request.into_inner();
        assert_eq!(request.shard_count, self.rules.shards.get());
        let is_part =
            request.query.iter().flat_map(|query| &query.filters).any(|filter| filter.part.is_some());
        let has_days = request.query.as_ref().is_some_and(|query| query.granularity == "1d");
        let reply = match self.enter(NodeCall::Partial).await? {
            Behavior::HasLargeParts { can_rank } => self.staged_partial(&request, can_rank),
            Behavior::HangsOnDays if has_days => future::pending().await,
            Behavior::HangsOnWholeSites if !is_part => future::pending().await,
            Behavior::NotReadyFor(lacks) => self.partial(&request, &lacks),
            Behavior::KeepsQueries => {
                let reply = self.partial(&request, &[]);
                let version = xxh3_64(&reply.encode_to_vec());
                let unchanged = version == request.known_version;
                v1::PartialReply {
                    partial: reply.partial.filter(|_| !unchanged),
                    version,
                    unchanged,
                    ..reply
                }
            }
            Behavior::SendsIncrements(_) if request.live => {
                self.followers.lock().whole(&request, &self.rules)
            }
            Behavior::LacksHistory => self.partial_without_history(&request),
            Behavior::SlowWithDigest(time, digest) => {
                tokio::time::sleep(time).await;
                let mut reply = self.partial(&request, &[]);
                reply.partial.get_or_insert_default().facts.get_or_insert_default().history_digest = digest;
                reply
            }
            Behavior::SeesOldDaysAs(shared, own) => {
                let mut reply = self.partial(&request, &[]);
                let facts = reply.partial.get_or_insert_default().facts.get_or_insert_default();
                facts.history_digest = if request.shares_totals { shared } else { own };
                reply
            }
            Behavior::SeesReplacedDaysAs(before, after) => {
                let reply = self.partial(&request, &[]);
                v1::PartialReply { replaced_days: Some(v1::ReplacedDays { before, after }), ..reply }
            }
            Behavior::SendsGarbage => v1::PartialReply {
                partial: Some(v1::Partial { row_count: 7, ..v1::Partial::default() }),
                answered: request.shards,
                ..v1::PartialReply::default()
            },
            _ => self.partial(&request, &[]),
        };
        Ok(Response::new(reply))
    }

    /// Each query counts as a call of its own, too.
    async fn query_partials(
        &self,
        request: Request<v1::PartialsRequest>,
    ) -> Result<Response<v1::PartialsReply>, Status> {
        let requests = request.into_inner().requests;
        self.calls.lock().push(NodeCall::Partials(requests.len()));
        let calls: Vec<_> =
            requests.into_iter().map(|request| self.query_partial(Request::new(request))).collect();
        let mut outcomes = Vec::new();
        for reply in future::try_join_all(calls).await? {
            outcomes.push(v1::PartialOutcome { reply: Some(reply.into_inner()), over_limit: String::new() });
        }
        Ok(Response::new(v1::PartialsReply { outcomes }))
    }

    type FollowStream = BoxStream<'static, Result<v1::FollowReply, Status>>;

    async fn follow(
        &self,
        request: Request<v1::FollowRequest>,
    ) -> Result<Response<Self::FollowStream>, Status> {
        let request = request.into_inner();
        let Behavior::SendsIncrements(time) = self.enter(NodeCall::Follow(request.sites.len())).await? else {
            return Err(Status::unavailable("this fake sends no increments"));
        };
        let replies = self.followers.lock().follow(&request, &self.rules);
        tokio::time::sleep(time).await;
        Ok(Response::new(futures::stream::iter(replies).map(Ok).boxed()))
    }

    async fn stamp_ranges(
        &self,
        request: Request<v1::StampsRequest>,
    ) -> Result<Response<v1::StampsReply>, Status> {
        let buckets: Vec<Arc<Frame>> =
            (0..self.rules.shards.get()).flat_map(|shard| self.buckets(shard)).collect();
        let mut stamps: Vec<u64> = Vec::new();
        for range in request.into_inner().ranges {
            let times = range.from_ms..range.to_ms;
            let within = buckets.iter().filter(|bucket| times.contains(&bucket.start().time().as_unix_ms()));
            stamps.push(within.map(|bucket| bucket.position(None).events()).sum());
        }
        Ok(Response::new(v1::StampsReply { stamps }))
    }

    type WatchChangesStream = BoxStream<'static, Result<v1::ChangesReply, Status>>;

    async fn watch_changes(
        &self,
        _: Request<v1::ChangesRequest>,
    ) -> Result<Response<Self::WatchChangesStream>, Status> {
        self.enter(NodeCall::Changes).await?;
        let changes = BroadcastStream::new(self.changes.subscribe());
        Ok(Response::new(changes.map(|_| Ok(v1::ChangesReply::default())).boxed()))
    }

    async fn find_local_events(
        &self,
        request: Request<v1::LocalEventsRequest>,
    ) -> Result<Response<v1::LocalEventsReply>, Status> {
        self.enter(NodeCall::Partial).await?;
        let answered = request.into_inner().shards;
        Ok(Response::new(v1::LocalEventsReply { answered, ..v1::LocalEventsReply::default() }))
    }

    async fn find_arrivals(
        &self,
        _: Request<v1::ArrivalsRequest>,
    ) -> Result<Response<v1::ArrivalsReply>, Status> {
        self.enter(NodeCall::Partial).await?;
        Ok(Response::new(v1::ArrivalsReply::default()))
    }

    async fn local_sites(&self, _: Request<v1::SitesRequest>) -> Result<Response<v1::SitesReply>, Status> {
        self.enter(NodeCall::Partial).await?;
        let shards = 0..self.rules.shards.get();
        let buckets = shards.flat_map(|shard| self.buckets(shard));
        let sites: BTreeSet<String> =
            buckets.flat_map(|bucket| bucket.sites().map(str::to_owned).collect::<Vec<_>>()).collect();
        Ok(Response::new(v1::SitesReply {
            sites: sites.into_iter().collect(),
            complete: true,
            calendars: Vec::new(),
        }))
    }
}

/// Like a node whose store is away, and whose last settings were empty.
#[tonic::async_trait]
impl SettingsStore for FakeNodeState {
    async fn read(
        &self,
        request: Request<v1::ReadSettingsRequest>,
    ) -> Result<Response<v1::ReadSettingsReply>, Status> {
        if request.get_ref().number.is_some() {
            return Err(Status::unavailable(NO_STORE));
        }
        Ok(Response::new(v1::ReadSettingsReply { settings: Some(v1::OwnerSettings::default()) }))
    }

    async fn write(&self, _: Request<v1::OwnerSettings>) -> Result<Response<v1::WriteSettingsReply>, Status> {
        Err(Status::unavailable(NO_STORE))
    }
}

#[tonic::async_trait]
impl Ingest for FakeNodeState {
    type SendRowsStream = BoxStream<'static, Result<v1::BatchAck, Status>>;
    type SendBlocksStream = BoxStream<'static, Result<v1::BlockAck, Status>>;
    type SendBlockBatchesStream = BoxStream<'static, Result<v1::BlockAcks, Status>>;

    /// Counts the events of all shards, regardless of their owners.
    async fn send_rows(
        &self,
        request: Request<Streaming<EncodedBatch>>,
    ) -> Result<Response<Self::SendRowsStream>, Status> {
        let behavior = self.enter(NodeCall::Rows).await?;
        let mut batches = request.into_inner();
        let batch = batches.message().await?.ok_or_else(|| Status::invalid_argument("no batch"))?;
        let mut ack =
            v1::BatchAck { producer: batch.producer.clone(), seq: batch.seq, ..v1::BatchAck::default() };
        if let Behavior::RefusesRows(reason) = behavior {
            let retry_after_ms = if reason == v1::RefusalReason::Overloaded { 2_500 } else { 0 };
            ack.refused = Some(v1::Refusal {
                reason: reason.into(),
                retry_after_ms,
                message: "not now".into(),
                limit: None,
            });
            return Ok(Response::new(tokio_stream::once(Ok(ack)).boxed()));
        }
        let keep_params = KeepParams::default();
        let rules = SplitRules {
            schema: Some(&self.rules.schema),
            keep_params: &keep_params,
            times: self.rules.times,
            shards: self.rules.shards,
        };
        let split = split_encoded(&batch, &rules, self.now).unwrap();
        let half = self.rules.shards.get() / 2;
        if matches!(behavior, Behavior::HalfOverloaded)
            && split.blocks.iter().any(|block| block.shard >= half)
        {
            for block in split.blocks.iter().filter(|block| block.shard < half) {
                self.apply(block);
            }
            let reason = v1::RefusalReason::Overloaded.into();
            ack.refused = Some(v1::Refusal { reason, retry_after_ms: 100, ..v1::Refusal::default() });
            return Ok(Response::new(tokio_stream::once(Ok(ack)).boxed()));
        }
        for applied in split.blocks.iter().map(|block| self.apply(block)) {
            ack.accepted += applied.counted + applied.duplicate;
            ack.duplicate += applied.duplicate;
        }
        (ack.rejected, ack.ignored) = (split.rejected, split.ignored);
        if let Behavior::CountsSlowly(time) = behavior {
            let mut busy_until = self.busy_until.lock();
            *busy_until = Instant::now().max(*busy_until) + time;
            let counted = futures::stream::once(sleep_until(*busy_until));
            return Ok(Response::new(counted.map(move |()| Ok(ack.clone())).boxed()));
        }
        Ok(Response::new(tokio_stream::once(Ok(ack)).boxed()))
    }

    async fn send_blocks(
        &self,
        _: Request<Streaming<v1::Block>>,
    ) -> Result<Response<Self::SendBlocksStream>, Status> {
        Err(Status::unimplemented("coordinators send rows"))
    }

    async fn send_block_batches(
        &self,
        _: Request<Streaming<v1::BlockBatch>>,
    ) -> Result<Response<Self::SendBlockBatchesStream>, Status> {
        Err(Status::unimplemented("coordinators send rows"))
    }
}
