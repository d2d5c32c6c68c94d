//! Calls of `Cluster` for parts of answers.

use super::reads::reserved;
use super::{Inner, schema_mismatch};
use crate::ingest::imported_days;
use crate::query::cursor::watermark::SnapshotName;
use crate::query::job::{Job, JobGuard, JobOwner};
use crate::query::live::cache::Repetition;
use crate::query::part_readers::PartReaders;
use crate::query::{NodeAnswer, NodeQuery};
use crate::replication::routing::ShardRouting;
use crate::shard::{ShardHandle, ShardReader};
use prost::Message as _;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::allowance::MemoryMeter;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical::site_name;
use tidemark_model::query::corrections::Corrections;
use tidemark_model::query::scan::ranges_of;
use tidemark_model::query::{Query, StoredUrls};
use tidemark_proto::v1::{self, Cause};
use tidemark_proto::{MAX_MEMBER_MESSAGE_BYTES, MAX_QUERIES_PER_CALL, MAX_STAMPED_RANGES};
use tidemark_server::explain::Step;
use tokio::time::Instant;
use tonic::{Response, Status};
use xxhash_rust::xxh3::xxh3_128;

/// Copies of a query while it runs. Its filters can have megabytes.
const QUERY_COPIES: usize = 4;

/// A reply while its query runs.
struct PendingReply {
    job: JobGuard,
    _filters: MemoryMeter,
    ranges: Vec<(EventTime, EventTime)>,
    gaps: Vec<String>,
    steps: Step,
    /// Has the fields that are known before the query runs.
    reply: v1::PartialReply,
}

/// Shards of a request. Those of a call are mostly the same.
struct AskedShards {
    /// Has only the fields that select them.
    request: v1::PartialRequest,
    /// Taken before anything is read: the answer need not include later blocks.
    routing: Arc<ShardRouting>,
    ready: Arc<[ShardReader]>,
    not_ready: Vec<u32>,
}

impl Inner {
    pub(super) async fn query_partial(
        &self,
        request: v1::PartialRequest,
    ) -> Result<Response<v1::PartialReply>, Status> {
        let call = self.admit_call(&request)?;
        let reply = self.replies(&call, vec![request], None).await.remove(0)?;
        reserved(reply, &call)
    }

    pub(super) async fn query_partials(
        &self,
        v1::PartialsRequest { requests, patience_ms }: v1::PartialsRequest,
    ) -> Result<Response<v1::PartialsReply>, Status> {
        if !(1..=MAX_QUERIES_PER_CALL).contains(&requests.len()) {
            let message =
                format!("requests: has {} entries; send 1 to {MAX_QUERIES_PER_CALL}", requests.len());
            return Err(Status::invalid_argument(message));
        }
        let call = self.admit_call(&requests[0])?;
        let until =
            Instant::now().checked_add(Duration::from_millis(patience_ms)).filter(|_| patience_ms > 0);
        let replies = self.replies(&call, requests, until).await;
        let reply = v1::PartialsReply { outcomes: replies.into_iter().map(outcome).collect() };
        if reply.encoded_len() > MAX_MEMBER_MESSAGE_BYTES {
            let status = Status::invalid_argument("the replies exceed one message; ask for each alone");
            return Err(Cause::QueryTooLarge.attach_to(status));
        }
        reserved(reply, &call)
    }

    pub(super) async fn stamp_ranges(&self, request: v1::StampsRequest) -> Result<v1::StampsReply, Status> {
        if request.ranges.len() > MAX_STAMPED_RANGES {
            let message =
                format!("ranges: has {} entries; at most {MAX_STAMPED_RANGES}", request.ranges.len());
            return Err(Status::invalid_argument(message));
        }
        let mut ranges = Vec::new();
        for range in &request.ranges {
            ranges.push(EventTime::from_unix_ms(range.from_ms)..EventTime::from_unix_ms(range.to_ms));
        }
        let site = (request.site != "*").then(|| site_name(&request.site));
        let job = self.queries.budgets.start(site.as_deref());
        let shards: Vec<ShardReader> = self.router.local_shards.iter().map(ShardHandle::reader).collect();
        let snapshot = self.snapshot_name(request.snapshot);
        Ok(v1::StampsReply {
            stamps: self.queries.stamps(&job, snapshot, &shards, site.as_deref(), ranges).await?,
        })
    }

    fn snapshot_name(&self, number: u64) -> SnapshotName {
        SnapshotName { number, routing: Arc::clone(&self.router.routing.borrow()) }
    }

    /// Starts the job that has the permit of a call.
    fn admit_call(&self, first: &v1::PartialRequest) -> Result<JobGuard, Status> {
        let site = first.query.as_ref().map(|query| site_name(&query.site));
        Ok(self.queries.budgets.admit(JobOwner::new(site.as_deref(), first.is_for_link))?)
    }

    /// Returns a result for each request.
    async fn replies(
        &self,
        call: &Job,
        requests: Vec<v1::PartialRequest>,
        until: Option<Instant>,
    ) -> Vec<Result<v1::PartialReply, Status>> {
        let now = self.clock.now();
        let snapshot = requests.first().map_or(0, |first| first.snapshot);
        let mut replies = Vec::new();
        let mut queries = Vec::new();
        let mut pending = Vec::new();
        let mut shards = None;
        for (at, request) in requests.into_iter().enumerate() {
            match self.begin_reply(call, request, &mut shards, now).await {
                Ok((query, reply)) => {
                    queries.push(query);
                    pending.push((at, reply));
                }
                Err(status) => replies.push(Err(status)),
            }
        }
        let results = self.queries.answer(call, self.snapshot_name(snapshot), queries, now, until).await;
        for ((at, pending), result) in pending.into_iter().zip(results) {
            let reply = match result {
                Ok(partial) => self.finish_reply(pending, partial).await,
                Err(refused) => Err(refused.into()),
            };
            replies.insert(at, reply);
        }
        replies
    }

    /// Takes the shards out of a request. `last` has those of the one before.
    fn asked_shards<'a>(
        &self,
        request: &mut v1::PartialRequest,
        last: &'a mut Option<AskedShards>,
    ) -> Result<&'a AskedShards, Status> {
        let request = v1::PartialRequest {
            shards: take(&mut request.shards),
            nodes: take(&mut request.nodes),
            shard_count: request.shard_count,
            ..v1::PartialRequest::default()
        };
        if let Some(same) = last.take().filter(|last| last.request == request) {
            return Ok(last.insert(same));
        }
        let routing = Arc::clone(&self.router.routing.borrow());
        let (ready, not_ready) =
            self.shards(&routing, &request.shards, request.shard_count, &request.nodes)?;
        Ok(last.insert(AskedShards { request, routing, ready: ready.into(), not_ready }))
    }

    async fn begin_reply(
        &self,
        call: &Job,
        mut request: v1::PartialRequest,
        last_shards: &mut Option<AskedShards>,
        now: EventTime,
    ) -> Result<(NodeQuery, PendingReply), Status> {
        let AskedShards { routing, ready: shards, not_ready, .. } =
            self.asked_shards(&mut request, last_shards)?;
        let replacement = take(&mut request.replacement);
        let repetition = request.live.then(|| repetition(&mut request));
        let stage = request.stage();
        let request_bytes = request.encoded_len();
        let wire = request.query.ok_or_else(|| Status::invalid_argument("query: is missing"))?;
        // All nodes answer for the caller's time. The clock that closes buckets decides which of them are open.
        let as_of = if request.as_of_ms > 0 { EventTime::from_unix_ms(request.as_of_ms) } else { now };
        let mut query = Query::parse_on_node(&wire, &self.rules.schema, as_of)
            .map_err(|error| schema_mismatch::parse_error(&error, &self.id))?;
        query.has_spread_urls = request.has_spread_urls;
        query.packs_pages = request.packs_pages && query.can_pack_pages();
        query.sought_pages = request.sought_pages;
        let ranges: Vec<_> = ranges_of(&query).collect();
        let asked: Vec<ShardId> = shards.iter().map(ShardReader::id).collect();
        let at_risk = Vec::from_iter(imported_days::ranges_at_risk(&query));
        let gaps = self.gaps(routing, query.site.listed(), &asked, &at_risk);
        if let Some(order) = &request.derived_order {
            query.set_derived_order(order);
        }
        query.stored_urls = StoredUrls::from_wire(request.stored_urls);
        let keep_params = self.keep_params.clone();
        let job =
            self.queries.budgets.start_within(call, JobOwner::new(query.site.listed(), request.is_for_link));
        let filters = job.reserve(QUERY_COPIES * request_bytes)?;
        let matching = job.run_sized(wire.encoded_len(), move || (query.match_urls(&keep_params), query));
        let (removes_parameters, mut query) = matching.await?;
        query.enter_stage(stage, request.shortlist);
        query.correct(
            Corrections::parse(request.corrections.unwrap_or_default()).map_err(Status::invalid_argument)?,
        );
        query.lacks_shards = shards.len() < self.rules.shards.get() as usize;
        schema_mismatch::check_measures(&request.measures, &self.rules.schema, &self.id)?;
        let lacks_blocks = self.resources.unreadable.has_any();
        let is_kept = gaps.is_empty() && !lacks_blocks;
        if replacement > 0 {
            self.history.wait_for_replacement(replacement, &ranges).await;
        }
        let reply = v1::PartialReply {
            not_ready: not_ready.clone(),
            removes_parameters,
            replaced_days: Some(v1::ReplacedDays {
                before: self.history.newest_replacement(&ranges),
                after: 0,
            }),
            ..v1::PartialReply::default()
        };
        let steps = if request.explain { Step::root() } else { Step::default() };
        let query = NodeQuery {
            job: Job::clone(&job),
            shards: Arc::clone(shards),
            part_readers: PartReaders::new(&query, request.shares_parts),
            query,
            shares_totals: request.shares_totals,
            repetition: repetition.filter(|_| is_kept),
            steps: steps.clone(),
        };
        Ok((query, PendingReply { job, _filters: filters, ranges, gaps, steps, reply }))
    }

    async fn finish_reply(
        &self,
        PendingReply { job, ranges, gaps, steps, mut reply, .. }: PendingReply,
        NodeAnswer { partial, answered, version, slack, needs_ranking }: NodeAnswer,
    ) -> Result<v1::PartialReply, Status> {
        if let Some(days) = &mut reply.replaced_days {
            days.after = self.history.newest_replacement(&ranges);
        }
        reply.answered = answered.iter().map(|shard| shard.get()).collect();
        reply.unchanged = partial.is_none();
        if let Some(mut partial) = partial {
            let unreadable = self.resources.unreadable.gap(&answered, &ranges, &self.history.committed());
            for gap in gaps.into_iter().chain(unreadable) {
                partial.facts.note_unreadable(gap);
            }
            let rows_bytes = partial.counted_bytes();
            let _encoding = job.reserve(rows_bytes)?;
            reply.partial = Some(job.run_sized(rows_bytes, move || partial.to_wire()).await?);
        }
        Ok(v1::PartialReply { version, slack, needs_ranking, plan: steps.to_wire(), ..reply })
    }
}

fn repetition(request: &mut v1::PartialRequest) -> Repetition {
    let follower = take(&mut request.follower);
    let known_version = take(&mut request.known_version);
    let times = (take(&mut request.as_of_ms), take(&mut request.snapshot));
    let range = request.query.as_mut().map(|query| (take(&mut query.from), take(&mut query.to)));
    let timeless = request.encode_to_vec();
    (request.as_of_ms, request.snapshot) = times;
    if let Some((query, range)) = request.query.as_mut().zip(range) {
        (query.from, query.to) = range;
    }
    Repetition {
        follower,
        known_version,
        shape: xxh3_128(&timeless),
        query_bytes: QUERY_COPIES * timeless.len(),
    }
}

fn outcome(reply: Result<v1::PartialReply, Status>) -> v1::PartialOutcome {
    match reply {
        Ok(reply) => v1::PartialOutcome { reply: Some(reply), over_limit: String::new() },
        Err(status) if Cause::from_status(&status) == Cause::QueryTooLarge => {
            v1::PartialOutcome { reply: None, over_limit: status.message().to_owned() }
        }
        Err(_) => v1::PartialOutcome::default(),
    }
}
