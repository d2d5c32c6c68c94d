//! Answers plain queries: those that nodes understand.

mod collector;
mod error;
mod event_search;
mod failover;
pub mod field_access;
mod form;
mod latency;
pub(crate) mod link_scope;
mod missing;
mod node_partial;
mod partial_cache;
mod probe;
pub mod quotas;
mod receipts;
mod refresh;
mod round;
mod scheduler;
mod shortlist;
pub(crate) mod sites;
mod stored_urls;

pub(crate) use collector::is_export_page;
pub use error::AnswerError;
pub(crate) use error::BUSY_RETRY;
pub(crate) use event_search::{CheckedSearch, EVENT_FACTOR, place_of};
pub(crate) use form::{Form, Merged};
pub(crate) use refresh::FollowedQuery;
pub use refresh::RefreshCache;

use crate::admission::{Held, Job, ReadResources, Reader};
use crate::cluster::fanout::Deadline;
use crate::cluster::peers::Peers;
use crate::cluster::regions::Regions;
use crate::cluster::settings::FollowedSettings;
use crate::metrics::{CoordinatorMetrics, query_outcome};
use collector::{Gatherings, PartialCollector};
use field_access::FieldAccess;
use form::Merging;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use latency::LatencyTracker;
use link_scope::LinkScope;
use node_partial::CollectedPartials;
use partial_cache::PartialCache;
use quotas::{QuotaTracker, SiteQuotas};
use refresh::FollowCalls;
use shortlist::{RankedList, needs_ranking};
use std::borrow::Cow;
use std::num::NonZeroUsize;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tidemark_model::data::calendar::{ALL_SITES, Calendar, SiteCalendars};
use tidemark_model::data::frames::dictionary::mix;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_model::data::web::canonical::first_site;
use tidemark_model::plan::Plan;
use tidemark_model::query::answer::size;
use tidemark_model::query::{Field, Filter, Predicate};
use tidemark_model::query::{Query, QueryError};
use tidemark_proto::v1;
use tidemark_server::access::token::Scope;
use tidemark_server::access::{Access, Caller, Forbidden};
use tidemark_server::explain::Step;
use tidemark_server::log_throttle::LogThrottle;
use tidemark_server::work::budget::{Budget, Reservation};
use tokio::time::Instant;

/// Length beyond which a range may take seconds until the nodes have its rows in their caches.
const LONG_RANGE: Duration = Duration::from_secs(14 * 86_400);

/// Time limit for a page of an export and for a long range of a screen or subscription, unless that of queries is longer. Their callers ask
/// again anyway, so giving up early only repeats the work.
pub(crate) const LONG_TIMEOUT: Duration = Duration::from_secs(20);

/// Most time of a live query that has no complete answer to show.
pub(crate) const LONGEST_TIMEOUT: Duration = Duration::from_mins(5);

/// Memory of an answer without rows.
const FACTS_BYTES: usize = 2 << 10;

/// The settings of a coordinator that concern queries.
pub(crate) struct QuerySettings {
    pub(crate) schema: Arc<Schema>,
    pub(crate) shard_count: u32,
    pub(crate) calendars: Arc<SiteCalendars>,
    pub(crate) timeout: Duration,
    pub(crate) max_queries: NonZeroUsize,
    pub(crate) memory_bytes: u64,
    pub(crate) site_quotas: SiteQuotas,
    pub(crate) field_access: FieldAccess,
}

/// Answers queries. Apart from quotas and the latencies of nodes, it keeps no state between queries.
pub(crate) struct QueryService {
    settings: QuerySettings,
    regions: Arc<Regions>,
    /// Nodes of the own region.
    peers: Arc<Peers>,
    clock: Arc<dyn Clock>,
    busy_log: LogThrottle,
    panic_log: LogThrottle,
    permits: Budget,
    resources: Arc<ReadResources>,
    quotas: Arc<QuotaTracker>,
    gatherings: Gatherings,
    follow_calls: Arc<FollowCalls>,
    latencies: LatencyTracker,
    metrics: CoordinatorMetrics,
    access: Access,
    /// Starts at random, because nodes keep the names of all coordinators.
    next_name: AtomicU64,
}

impl QueryService {
    pub(crate) fn new(
        settings: QuerySettings,
        regions: Arc<Regions>,
        clock: Arc<dyn Clock>,
        metrics: CoordinatorMetrics,
        access: Access,
        random: u128,
    ) -> Self {
        Self {
            next_name: AtomicU64::new(mix(mix((random >> 64) as u64) ^ random as u64) | 1),
            peers: Arc::clone(&regions.own.peers),
            follow_calls: FollowCalls::new(Arc::clone(&regions.own.peers), settings.timeout),
            regions,
            clock,
            access,
            busy_log: LogThrottle::default(),
            panic_log: LogThrottle::default(),
            permits: Budget::new(settings.max_queries.get() as u64),
            resources: ReadResources::new(settings.memory_bytes),
            quotas: Arc::new(QuotaTracker::new(settings.site_quotas.clone())),
            gatherings: Gatherings::default(),
            latencies: LatencyTracker::default(),
            metrics,
            settings,
        }
    }

    /// Answers a plain query, from another region if its answer is more complete.
    pub(crate) fn answer_plain<'a, F: Form>(
        &'a self,
        job: &'a Job,
        plan: &'a Plan,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Held<F>, AnswerError>> {
        Box::pin(async move {
            let _turn = job.turn().await;
            let query = &plan.query;
            let own =
                self.answer_from(&self.peers, query, self.own_timeout(&query.site, timeout), job).await?;
            derive(plan, self.most_complete(own, query, timeout).await).await
        })
    }

    /// Counts the outcome of a caller's query.
    pub(crate) fn count(&self, answer: Result<&Held<v1::Answer>, &AnswerError>, start: Instant) {
        let outcome = match answer {
            Ok(answer) if answer.value.facts.as_ref().is_some_and(|facts| facts.complete) => {
                query_outcome::COMPLETE
            }
            Ok(_) => query_outcome::PARTIAL,
            Err(error) => error.outcome(),
        };
        self.metrics.query_ended(outcome, start.elapsed());
    }

    /// Answers a query from the nodes of one region.
    async fn answer_from<F: Form>(
        &self,
        peers: &Peers,
        query: &Arc<Query>,
        timeout: Duration,
        job: &Job,
    ) -> Result<Held<F>, AnswerError> {
        let measures = self.measure_definitions(query);
        let mut deadline = Deadline::after(timeout);
        let (query, unknown_urls) = self.with_stored_urls(job, peers, query, deadline, None).await?;
        let mut list = None;
        loop {
            let query = &self.staged(job, peers, &query, deadline, list.as_mut()).await?;
            let probe = query.versus_probe().map(Arc::new);
            let answering = self.collector(job, peers, query, &measures, deadline, None);
            let probing =
                probe.as_ref().map(|probe| self.collector(job, peers, probe, &measures, deadline, None));
            let asked_at = Instant::now();
            let (collected, probed) = tokio::try_join!(answering.run(), probe::collect_probe(probing))?;
            for collected in probed.iter().chain([&collected]) {
                self.charge(job, query, collected);
            }
            if list.is_none() && needs_ranking(&collected, probed.as_ref()) {
                // That reply takes no time, unless it has waited for the other queries of a screen.
                deadline = deadline.postponed(asked_at.elapsed());
                list = Some(RankedList::new(None));
                continue;
            }
            let mut answer = self.merge::<F>(peers, collected, Arc::clone(query), job).await?;
            missing::add(answer.value.facts(), unknown_urls);
            return self.with_probe(peers, answer, query, probe.zip(probed)).await;
        }
    }

    /// Counts scanned rows against the site's quota, if the job has permits. A live answer has none.
    fn charge(&self, job: &Job, query: &Query, collected: &CollectedPartials) {
        if job.has_permits() {
            self.quotas.charge(first_site(query.site.name()), collected.rows_scanned(), self.clock.now());
        }
    }

    /// Returns the definitions of the query's measures, as the schema spells them. `active` and ad hoc ones are the same everywhere, and left out.
    fn measure_definitions(&self, query: &Query) -> Vec<String> {
        let measures = query.columns.iter().filter_map(|column| self.settings.schema.measure(&column.name));
        measures.map(ToString::to_string).collect()
    }

    fn collector<'a>(
        &'a self,
        job: &'a Job,
        peers: &'a Peers,
        query: &'a Arc<Query>,
        measures: &'a [String],
        deadline: Deadline,
        cache: Option<&'a PartialCache>,
    ) -> PartialCollector<'a> {
        PartialCollector {
            job,
            peers,
            query,
            measures,
            shard_count: self.settings.shard_count,
            deadline,
            gatherings: &self.gatherings,
            latencies: &self.latencies,
            metrics: &self.metrics,
            follower: cache.map_or(0, |cache| cache.follower(self)),
            cache,
        }
    }

    /// Merges the partials into an answer.
    async fn merge<F: Form>(
        &self,
        peers: &Peers,
        collected: CollectedPartials,
        query: Arc<Query>,
        job: &Job,
    ) -> Result<Held<F>, AnswerError> {
        let bytes = collected.work_bytes(&query);
        self.metrics.query_shards_missing.add(collected.missing.len() as u64);
        let routing = peers.routing();
        // Read after the nodes replied, because their newest event may be younger than the query.
        let now = self.clock.now();
        let merging = job.compute(bytes, move |job| {
            let lease = job.lease(FACTS_BYTES)?;
            let merging = Merging { collected: &collected, query: &query, now, job, lease: &lease };
            let (partial, memory) = merging.all_rows()?;
            let mut answer = F::from_partial(partial, &memory, &merging)?;
            missing::note_shards(answer.facts(), &collected, &routing);
            Ok::<_, AnswerError>(job.hold(answer, lease))
        });
        // A panic must not close the connection, which other queries share.
        let merged = AssertUnwindSafe(Step::new("merge the replies").run(merging))
            .catch_unwind()
            .await
            .map_err(|_| {
                if let Some(left_out) = self.panic_log.due() {
                    tracing::error!(left_out, "merging an answer panicked");
                }
                AnswerError::Failed
            });
        merged?
    }

    /// Returns a query as it counts for a caller: `*` stands for the caller's own sites, and a link adds [its filters](link_scope::restrict).
    pub(crate) fn restrict<'a>(
        &self,
        query: &'a v1::Query,
        caller: &Caller,
    ) -> Result<Cow<'a, v1::Query>, AnswerError> {
        let mut query = Cow::Borrowed(query);
        if query.site == ALL_SITES
            && let Some(sites) = caller.own_sites()
        {
            query.to_mut().site = sites;
        }
        let query = link_scope::restrict(query, caller, &self.settings.schema)?;
        if LinkScope::for_caller(caller).is_some() {
            link_scope::check_steps(&query, &self.parse(&query)?)?;
        }
        Ok(query)
    }

    /// Checks a query, for callers that need only its site and its times.
    pub(crate) fn parse(&self, query: &v1::Query) -> Result<Query, QueryError> {
        Ok(Arc::unwrap_or_clone(self.plan(query, self.now())?.query))
    }

    pub(crate) fn plan(&self, query: &v1::Query, now: EventTime) -> Result<Plan, QueryError> {
        self.plan_with(&self.followed(), query.uncorrected, query, now)
    }

    /// Plans a query under one version of the owners' settings.
    pub(crate) fn plan_with(
        &self,
        FollowedSettings { settings, calendars, .. }: &FollowedSettings,
        is_uncorrected: bool,
        query: &v1::Query,
        now: EventTime,
    ) -> Result<Plan, QueryError> {
        let mut plan = Plan::new(query, self.schema(), calendars, now)?;
        self.regions.check_site(&plan.query.site)?;
        let query = Arc::make_mut(&mut plan.query);
        if !is_uncorrected {
            query.corrections = settings.corrections(query.site.name());
        }
        // A removed site looks like one that has never had an event.
        let removed = settings.removed_among(&query.site);
        if !removed.is_empty() {
            query.filters.push(Filter { field: Field::Site, predicate: Predicate::NotIn(removed) });
        }
        Ok(plan)
    }

    /// Returns the newest settings of owners.
    pub(crate) fn followed(&self) -> Arc<FollowedSettings> {
        self.peers.settings.known().unwrap_or_else(|| {
            Arc::new(FollowedSettings {
                settings: Arc::default(),
                calendars: Arc::clone(&self.settings.calendars),
                is_known: false,
            })
        })
    }

    /// Checks that the caller may query these sites and names. Every query passes here before it can share an answer.
    pub(crate) fn authorize(&self, query: &Query, caller: &Caller) -> Result<(), AnswerError> {
        self.authorize_sites(query.site.listed(), caller)?;
        if !caller.sees_events(query.site.listed()) {
            let checked = self.field_access().check(query, &self.settings.schema);
            checked.inspect_err(|_| self.access.refused(Forbidden::Scope(Scope::Events)))?;
        }
        Ok(())
    }

    /// Checks that the caller may query a site or a list, or with `None` all sites.
    pub(crate) fn authorize_sites(&self, site: Option<&str>, caller: &Caller) -> Result<(), Forbidden> {
        let result = match site {
            Some(site) => caller.may(Scope::Query, site),
            None => caller.may_for_all_sites(Scope::Query),
        };
        result.inspect_err(|forbidden| self.access.refused(*forbidden))
    }

    pub(crate) fn schema(&self) -> &Schema {
        &self.settings.schema
    }

    pub(crate) fn peers(&self) -> &Arc<Peers> {
        &self.peers
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.settings.timeout
    }

    pub(crate) fn field_access(&self) -> &FieldAccess {
        &self.settings.field_access
    }

    pub(crate) fn calendar(&self, site: &str) -> Calendar {
        self.followed().calendars.of(site)
    }

    pub(crate) fn now(&self) -> EventTime {
        self.clock.now()
    }

    /// Returns a name for a snapshot or a repeated query. It is odd, because 0 stands for none.
    pub(crate) fn unique_name(&self) -> u64 {
        self.next_name.fetch_add(2, Ordering::Relaxed)
    }

    /// Starts a job that has a limit of its own, like a subscription.
    pub(crate) fn job(&self, reader: &Reader) -> Job {
        self.resources.job(reader, None)
    }

    /// Starts a job with a permit for concurrent queries, and one of the site's quota.
    pub(crate) fn admit_for(&self, reader: &Reader) -> Result<Job, AnswerError> {
        let quota_permit = self.quotas.admit(first_site(reader.site()), self.clock.now())?;
        Ok(self.resources.job(reader, Some(Box::new((self.permit(reader)?, quota_permit)))))
    }

    /// Starts a job that is about no single site, with a permit for concurrent queries.
    pub(crate) fn admit(&self, caller: &Caller) -> Result<Job, AnswerError> {
        let reader = Reader::without_site(caller);
        Ok(self.resources.job(&reader, Some(Box::new(self.permit(&reader)?))))
    }

    pub(crate) fn memory(&self) -> Budget {
        self.resources.memory.clone()
    }

    pub(crate) fn update_gauges(&self) {
        self.metrics.reader_memory_bytes.set(self.resources.memory.used());
        self.metrics.reader_memory_budget_bytes.set(self.resources.memory.total());
    }

    fn permit(&self, reader: &Reader) -> Result<Reservation, AnswerError> {
        self.permits.reserve(reader.owner(), 1).map_err(|_| {
            if let Some(left_out) = self.busy_log.due() {
                tracing::warn!(
                    max_queries = self.settings.max_queries,
                    left_out,
                    "refused a query: max_queries reached"
                );
            }
            let max = self.settings.max_queries;
            if self.permits.used() < self.permits.total() {
                AnswerError::OverShare { max }
            } else {
                AnswerError::Busy { max }
            }
        })
    }

    pub(crate) fn deadline(&self, caller_timeout: Option<Duration>) -> Deadline {
        Deadline::after(
            caller_timeout.map_or(self.settings.timeout, |timeout| timeout.min(self.settings.timeout)),
        )
    }
}

/// Computes the derived measures of a plan from the answer to their inputs.
async fn derive<F: Form>(Plan { wire, stages, .. }: &Plan, answer: Held<F>) -> Result<Held<F>, AnswerError> {
    let Some(derived) = stages.derived.clone() else { return Ok(answer) };
    let ranges = if wire.versus.is_empty() { 1 } else { 2 };
    let added_columns = ranges * wire.measures.len().saturating_sub(derived.inputs.measures.len());
    answer.lease.grow(answer.value.row_count() * added_columns * size::VALUE_BYTES)?;
    Ok(answer.map(move |answer| answer.with_derived(derived)).await)
}

/// Estimates the memory of a query or search itself: its task, its parsed forms, and its copies for the nodes.
pub(crate) fn request_bytes(request: &impl prost::Message, filters: &[v1::Filter]) -> usize {
    let values: usize = filters.iter().map(|filter| filter.r#in.len() + filter.not_in.len()).sum();
    (24 << 10) + 8 * (request.encoded_len() + values * 2 * size_of::<String>())
}

pub(crate) fn has_long_range(query: &Query) -> bool {
    query.to.since(query.from) > LONG_RANGE
}
