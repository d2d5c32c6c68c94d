//! The layers' access to the nodes, for one evaluation of a screen.

use super::past::{self, AnyValue, Key, Loaded};
use super::repeats::Repeats;
use super::stamps::{PAST_AGE, PastStamps, Stamps};
use super::{ScreenService, is_lasting};
use crate::admission::{Held, Job, Lease, Turn, rows_bytes, run_in_place};
use crate::cluster::fanout::Deadline;
use crate::cluster::peers::Peers;
use crate::cluster::settings::{self, FollowedSettings};
use crate::query::link_scope;
use crate::query::{
    AnswerError, Form, LONG_TIMEOUT, LONGEST_TIMEOUT, Merged, QueryService, RefreshCache, has_long_range,
    is_export_page, request_bytes,
};
use futures::TryFutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use prost::Message as _;
use std::any::TypeId;
use std::collections::HashMap;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tidemark_model::data::calendar::Calendar;
use tidemark_model::data::calendar::SiteCalendars;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical;
use tidemark_model::plan::Plan;
use tidemark_model::query::{Query, QueryError};
use tidemark_proto::v1;
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout};

/// Time limit of an evaluation, in long queries one after another.
const LONG_QUERIES: u32 = 3;

type Results = HashMap<(TypeId, Vec<u8>), Arc<OnceCell<Result<AnyValue, AnswerError>>>>;

/// Answers plain queries. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Asker {
    evaluation: Arc<Evaluation>,
    /// Set for a live query.
    repeats: Option<Arc<Repeats>>,
    /// True if that shows no complete answer, so that a long wait cannot pass an old one off as current.
    is_loading: bool,
    /// False for a query that has the scope of its link in another form.
    is_scoped: bool,
}

struct Evaluation {
    screens: Arc<ScreenService>,
    job: Job,
    scope: Vec<v1::Filter>,
    followed: Arc<FollowedSettings>,
    is_uncorrected: bool,
    now: EventTime,
    started: Instant,
    time_limit: Duration,
    memory: Lease,
    results: Mutex<Results>,
    stamps: Stamps,
    past_stamps: OnceLock<Arc<PastStamps>>,
    /// Turns for past ranges, by their start.
    turns: Mutex<HashMap<EventTime, Weak<OnceCell<Turn>>>>,
}

/// Result of a plain query.
struct Answered<F> {
    value: Arc<F>,
    at: EventTime,
    /// `None` within the cache of the past, which counts its own memory.
    _memory: Option<Lease>,
}

/// State of an inner query between two live answers.
struct Repeat<F> {
    cache: RefreshCache,
    last: Option<Arc<Answered<F>>>,
    _request: Lease,
}

/// Value that a live query keeps although events arrive.
struct Reused<T> {
    value: Arc<T>,
    stamp: Option<u64>,
    until: Instant,
}

impl Asker {
    /// Starts an evaluation. `scope` has the filters of a shared link.
    pub(crate) fn new(
        screens: &Arc<ScreenService>,
        job: Job,
        scope: Vec<v1::Filter>,
        is_uncorrected: bool,
        caller_timeout: Option<Duration>,
    ) -> Self {
        let time_limit = screens.queries.timeout().max(LONG_TIMEOUT).saturating_mul(LONG_QUERIES);
        let evaluation = Evaluation {
            screens: Arc::clone(screens),
            now: screens.queries.now(),
            started: Instant::now(),
            time_limit: caller_timeout.map_or(time_limit, |timeout| timeout.min(time_limit)),
            memory: job.empty_lease(),
            job,
            scope,
            followed: screens.queries.followed(),
            is_uncorrected,
            results: Mutex::default(),
            stamps: Stamps::default(),
            past_stamps: OnceLock::new(),
            turns: Mutex::default(),
        };
        Self { evaluation: Arc::new(evaluation), repeats: None, is_loading: false, is_scoped: true }
    }

    /// Returns an asker whose queries the nodes do not keep, for a value that is [reused](Self::reused).
    pub(super) fn unrepeated(&self) -> Self {
        Self { repeats: None, ..self.clone() }
    }

    pub(super) fn repeating(&self, repeats: &Arc<Repeats>, is_loading: bool) -> Self {
        Self { repeats: Some(Arc::clone(repeats)), is_loading, ..self.clone() }
    }

    /// Returns an asker that adds no filters of a link.
    pub(super) fn unscoped(&self) -> Self {
        Self { is_scoped: false, ..self.clone() }
    }

    pub(crate) fn service(&self) -> &QueryService {
        &self.screens().queries
    }

    pub(super) fn screens(&self) -> &ScreenService {
        &self.evaluation.screens
    }

    pub(crate) fn job(&self) -> &Job {
        &self.evaluation.job
    }

    pub(crate) fn scope(&self) -> &[v1::Filter] {
        if self.is_scoped { &self.evaluation.scope } else { &[] }
    }

    pub(crate) fn now(&self) -> EventTime {
        self.evaluation.now
    }

    pub(crate) fn schema(&self) -> &Schema {
        self.service().schema()
    }

    pub(crate) fn calendar(&self, site: &str) -> Calendar {
        self.calendars().of(site)
    }

    pub(super) fn calendars(&self) -> &Arc<SiteCalendars> {
        &self.evaluation.followed.calendars
    }

    /// Returns a digest of the owners' settings under which a site is read. A cached value serves only readers with the same one.
    pub(super) fn settings_digest(&self, site: &str) -> u64 {
        self.evaluation.followed.digest(site) ^ u64::from(self.evaluation.is_uncorrected)
    }

    /// Returns false if a site would harm the others of a query. With moved pages, nodes cannot search for listed URLs. And no other region may
    /// answer for a site that is bound to this one.
    pub(super) fn may_share_query(&self, site: &str) -> bool {
        !self.evaluation.followed.settings.corrections(site).has_moves()
            && !self.service().is_bound_to_region(site)
    }

    /// Names the corrections of an answer. If they are unknown, it must not look complete.
    pub(super) fn note_corrections(&self, plan: &Plan, facts: &mut v1::Facts) {
        let followed = &self.evaluation.followed;
        facts.corrections = followed.settings.applied(plan);
        if self.job().is_for_link() {
            for correction in &mut facts.corrections {
                correction.reason.clear();
            }
        }
        if !followed.is_known && std::mem::take(&mut facts.complete) {
            let reason = settings::UNKNOWN.to_owned();
            facts.missing.push(v1::Missing {
                reason,
                cause: v1::Cause::Unavailable.into(),
                ..v1::Missing::default()
            });
        }
    }

    pub(crate) fn peers(&self) -> &Arc<Peers> {
        self.service().peers()
    }

    /// Returns the deadline for a call that starts now.
    pub(crate) fn deadline(&self) -> Deadline {
        Deadline::after(self.timeout())
    }

    pub(super) fn timeout(&self) -> Duration {
        self.service().timeout().min(self.long_timeout())
    }

    pub(super) fn long_timeout(&self) -> Duration {
        self.service().timeout().max(LONG_TIMEOUT).min(self.remaining())
    }

    /// Plans a query at the time of the evaluation.
    pub(super) fn plan(&self, query: &v1::Query) -> Result<Plan, QueryError> {
        self.service().plan_with(&self.evaluation.followed, self.evaluation.is_uncorrected, query, self.now())
    }

    /// Brings an earlier plan to that time.
    pub(super) fn renew(&self, plan: &Plan) -> Result<Plan, QueryError> {
        plan.at(self.now()).map_or_else(|| self.plan(&plan.wire), Ok)
    }

    /// Reserves memory until the evaluation ends.
    pub(crate) fn reserve(&self, bytes: usize) -> Result<(), AnswerError> {
        Ok(self.evaluation.memory.grow(bytes)?)
    }

    pub(super) fn repeats(&self) -> Option<&Repeats> {
        self.repeats.as_deref()
    }

    pub(crate) fn is_live(&self) -> bool {
        self.repeats.is_some()
    }

    /// Makes a live query run again even without new events.
    pub(crate) fn repeat_soon(&self) {
        if let Some(repeats) = &self.repeats {
            repeats.needs_polling.store(true, Ordering::Relaxed);
        }
    }

    /// Polls for missing data, and for the changes of another region, whose nodes report none to this coordinator.
    pub(super) fn poll_unless_lasting(&self, facts: Option<&v1::Facts>) {
        if !facts.is_some_and(is_lasting) {
            self.repeat_soon();
        }
    }

    /// Answers a plain query.
    pub(crate) async fn ask(&self, query: &v1::Query) -> Result<v1::Answer, AnswerError> {
        self.answer(&self.plan(query)?).await
    }

    /// Does the same for one that is planned already.
    pub(super) async fn answer(&self, plan: &Plan) -> Result<v1::Answer, AnswerError> {
        let answered = self.plain::<v1::Answer>(&self.within_scope(plan.clone())?).await?;
        let bytes = rows_bytes(&answered.value.rows);
        self.reserve(bytes)?;
        let mut answer = run_in_place(bytes, || v1::Answer::clone(&answered.value));
        if let Some(age_ms) = &mut answer.facts().freshness_ms {
            *age_ms = age_ms.saturating_add(self.now().since(answered.at).as_millis() as u64);
        }
        self.poll_unless_lasting(answer.facts.as_ref());
        Ok(answer)
    }

    /// Returns the rows of a plain query before they are ordered and cut. See [`Query::packs_pages`].
    pub(crate) async fn partial(
        &self,
        query: &v1::Query,
        packs_pages: bool,
    ) -> Result<Arc<Merged>, AnswerError> {
        let answered = self.plain::<Merged>(&self.plan_all_rows(query, packs_pages)?).await?;
        self.poll_unless_lasting(Some(&answered.value.facts));
        Ok(Arc::clone(&answered.value))
    }

    /// Like [`partial`](Self::partial) with packed pages, for a query that will not be asked again. See [`Query::sought_pages`].
    pub(super) async fn packed_uncached(
        &self,
        query: &v1::Query,
        sought_pages: Vec<u64>,
    ) -> Result<Held<Merged>, AnswerError> {
        let _request = self.job().lease(request_bytes(query, &query.filters))?;
        let mut plan = self.plan_all_rows(query, true)?;
        Arc::make_mut(&mut plan.query).sought_pages = sought_pages;
        self.ask_nodes(&plan).await
    }

    /// Computes the value of a name once per evaluation.
    pub(crate) async fn once<T: Send + Sync + 'static>(
        &self,
        name: &str,
        compute: impl Future<Output = Result<T, AnswerError>> + Send,
    ) -> Result<Arc<T>, AnswerError> {
        self.memoized(name.into(), Box::pin(compute.map_ok(Arc::new))).await
    }

    /// Loads the value of a name once for all readers, until the events of the range change.
    pub(crate) async fn shared<T: Send + Sync + 'static>(
        &self,
        name: String,
        site: &str,
        from: EventTime,
        to: EventTime,
        load: impl Future<Output = Result<Loaded<T>, AnswerError>> + Send,
    ) -> Result<Arc<T>, AnswerError> {
        let load: BoxFuture<'_, _> = Box::pin(load);
        match self.stamp(site, from, to).await {
            Some(stamp) => self.cached(name.into(), site, (from, to), stamp, load).await,
            None => Ok(Arc::new(load.await?.value)),
        }
    }

    /// Like [`shared`](Self::shared), for a value that new events seldom change. A live query keeps it for the [`reuse_time`].
    pub(super) async fn reused<T: Send + Sync + 'static>(
        &self,
        name: String,
        site: &str,
        Range { start, end }: Range<EventTime>,
        load: BoxFuture<'_, Result<Loaded<T>, AnswerError>>,
    ) -> Result<Arc<T>, AnswerError> {
        let Some(repeats) = &self.repeats else { return self.shared(name, site, start, end, load).await };
        let stamp = self.stamp(site, start, end).await;
        let started = Instant::now();
        let reused = match repeats.take::<Reused<T>>(name.clone().into()) {
            Some(last) if started < last.until => {
                if stamp.is_none() || stamp != last.stamp {
                    self.repeat_soon();
                }
                last
            }
            _ => {
                let value = self.shared(name.clone(), site, start, end, load).await?;
                Reused { value, stamp, until: Instant::now() + reuse_time(started.elapsed()) }
            }
        };
        let value = Arc::clone(&reused.value);
        repeats.keep(name.into(), reused);
        Ok(value)
    }

    /// Loads a value that no event can change, once for all readers.
    pub(super) async fn constant<T: Send + Sync + 'static>(
        &self,
        name: Vec<u8>,
        site: &str,
        load: BoxFuture<'_, Result<Loaded<T>, AnswerError>>,
    ) -> Result<Arc<T>, AnswerError> {
        self.cached(name, site, (EventTime::EPOCH, EventTime::EPOCH), 0, load).await
    }

    /// Returns a number that stays the same as long as the events of a range; `None` if a node is old or silent.
    pub(crate) async fn stamp(&self, site: &str, from: EventTime, to: EventTime) -> Option<u64> {
        let site = site_key(site);
        let past = self.evaluation.past_stamps.get().filter(|_| to <= self.now().minus(PAST_AGE));
        if let Some(stamp) = past.and_then(|past| past.get(&site, (from, to))) {
            return Some(stamp);
        }
        // Without its stamps, a live query would read all past ranges again, just when the nodes are busy.
        let deadline = if self.is_live() { Deadline::after(self.long_timeout()) } else { self.deadline() };
        let stamp = self.evaluation.stamps.get(self.peers(), self.job(), &site, (from, to), deadline).await?;
        if let Some(past) = past {
            past.insert(site, (from, to), stamp);
        }
        Some(stamp)
    }

    pub(crate) fn reuse_stamps(&self, stamps: &Arc<PastStamps>) {
        _ = self.evaluation.past_stamps.set(Arc::clone(stamps));
    }

    fn within_scope(&self, plan: Plan) -> Result<Plan, QueryError> {
        let lacking = self.scope().iter().filter(|filter| !plan.wire.filters.contains(filter));
        let lacking = Vec::from_iter(lacking.cloned());
        if lacking.is_empty() {
            return Ok(plan);
        }
        let mut scoped = Arc::unwrap_or_clone(plan.wire);
        scoped.filters.extend(lacking);
        self.plan(&scoped)
    }

    fn plan_all_rows(&self, query: &v1::Query, packs_pages: bool) -> Result<Plan, QueryError> {
        let mut plan = self.within_scope(self.plan(query)?)?;
        let query = Arc::make_mut(&mut plan.query);
        // Otherwise nodes send only the first URLs.
        query.has_spread_urls = true;
        query.packs_pages = packs_pages;
        Ok(plan)
    }

    async fn plain<F: Form>(&self, plan: &Plan) -> Result<Arc<Answered<F>>, AnswerError> {
        let mut name = result_name(&plan.wire, &plan.query);
        // A complete card must not inherit the wait of a loading one.
        name.push((self.is_loading && past::range(&plan.query).is_some()).into());
        self.memoized(name, Box::pin(self.fetch(plan))).await
    }

    async fn fetch<F: Form>(&self, plan: &Plan) -> Result<Arc<Answered<F>>, AnswerError> {
        let query = &*plan.wire;
        let request = self.job().lease(request_bytes(query, &query.filters))?;
        if let Some((from, to)) = past::range(&plan.query)
            && let Some(stamp) = self.stamp(&query.site, from, to).await
        {
            let range = plan.query.range();
            let absolute =
                v1::Query { from: range.start.to_string(), to: range.end.to_string(), ..query.clone() };
            let name = result_name(&absolute, &plan.query);
            let load = Box::pin(self.load_past(plan));
            return self.cached(name, &query.site, (from, to), stamp, load).await;
        }
        let _turn = self.turn_if_past(&plan.query).await;
        let Some(repeats) = &self.repeats else {
            return Ok(self.keep(self.ask_nodes(plan).await?));
        };
        let name = result_name(query, &plan.query);
        let mut repeat: Repeat<F> = repeats.take(name.clone()).unwrap_or_else(|| Repeat {
            cache: RefreshCache::default(),
            last: None,
            _request: request,
        });
        if let Some(result) = self.service().refresh(self.job(), plan, &mut repeat.cache).await? {
            repeat.last = Some(self.keep(result));
        }
        let answered = repeat.last.clone().ok_or(AnswerError::Failed);
        repeats.keep(name, repeat);
        answered
    }

    async fn ask_nodes<F: Form>(&self, plan: &Plan) -> Result<Held<F>, AnswerError> {
        let timeout = if is_export_page(&plan.query) || has_long_range(&plan.query) {
            self.long_timeout()
        } else {
            self.timeout()
        };
        self.service().answer_plain(self.job(), plan, timeout).await
    }

    async fn load_past<F: Form>(&self, plan: &Plan) -> Result<Loaded<Answered<F>>, AnswerError> {
        let _turn = self.turn_if_past(&plan.query).await;
        // All nodes have just sent their stamps, and giving up early would only make the next reader repeat the work.
        let waits = self.is_loading && !self.service().has_other_region(&plan.query.site);
        let time = if waits { self.remaining() } else { self.long_timeout() };
        let Held { mut value, lease, .. } = self.service().answer_plain::<F>(self.job(), plan, time).await?;
        let bytes = value.kept_bytes(&lease);
        // The cache may refuse the value.
        lease.shrink_to(bytes);
        self.evaluation.memory.absorb(&lease);
        let is_lasting = is_lasting(value.facts());
        Ok(Loaded {
            value: Answered { value: Arc::new(value), at: self.now(), _memory: None },
            bytes,
            is_lasting,
        })
    }

    /// Waits until the site may read another past range. Queries with the same start share a call, and so a turn.
    async fn turn_if_past(&self, query: &Query) -> Option<Arc<OnceCell<Turn>>> {
        past::range(query)?;
        let turn: Arc<OnceCell<Turn>> = {
            let mut turns = self.evaluation.turns.lock();
            let turn = turns.get(&query.from).and_then(Weak::upgrade).unwrap_or_default();
            turns.insert(query.from, Arc::downgrade(&turn));
            turn
        };
        let waiting = self.screens().past.reads.turn(self.job().reader());
        timeout(self.remaining(), turn.get_or_init(|| waiting)).await.ok()?;
        Some(turn)
    }

    fn remaining(&self) -> Duration {
        let Evaluation { time_limit, started, .. } = *self.evaluation;
        let limit = if self.is_loading { time_limit.max(LONGEST_TIMEOUT) } else { time_limit };
        // In whole milliseconds, because the facts of an answer may quote the limit.
        limit.saturating_sub(Duration::from_millis(started.elapsed().as_millis() as u64))
    }

    fn keep<F: Form>(&self, Held { value, lease, .. }: Held<F>) -> Arc<Answered<F>> {
        lease.shrink_to(value.kept_bytes(&lease));
        Arc::new(Answered { value: Arc::new(value), at: self.now(), _memory: Some(lease) })
    }

    async fn memoized<T: Send + Sync + 'static>(
        &self,
        name: Vec<u8>,
        compute: BoxFuture<'_, Result<Arc<T>, AnswerError>>,
    ) -> Result<Arc<T>, AnswerError> {
        let cell = Arc::clone(self.evaluation.results.lock().entry((TypeId::of::<T>(), name)).or_default());
        let computing = cell.get_or_init(|| async move { Ok(compute.await? as AnyValue) });
        downcast(computing.await.clone()?)
    }

    async fn cached<T: Send + Sync + 'static>(
        &self,
        name: Vec<u8>,
        site: &str,
        range: (EventTime, EventTime),
        stamp: u64,
        load: BoxFuture<'_, Result<Loaded<T>, AnswerError>>,
    ) -> Result<Arc<T>, AnswerError> {
        let key = Key {
            owner: cache_owner(site, self.job().is_for_link()),
            sites: site_key(site),
            range,
            scope: link_scope::to_key(self.scope()),
            settings: self.settings_digest(&site_key(site)),
            kind: TypeId::of::<T>(),
            name,
        };
        let mut load: BoxFuture<'_, Result<Loaded<AnyValue>, AnswerError>> = Box::pin(async move {
            let Loaded { value, bytes, is_lasting } = load.await?;
            Ok(Loaded { value: Arc::new(value) as AnyValue, bytes, is_lasting })
        });
        let sharing = self.screens().past.get_or_load(key, stamp, Box::pin(&mut load));
        let shared = timeout(self.remaining(), sharing).await;
        // The load of another reader may have more time. The own one then reports the gaps.
        downcast(match shared {
            Ok(value) => value?,
            Err(_) => load.await?.value,
        })
    }
}

/// Returns the time for which live answers keep a value that seldom changes, given the time that it took.
pub(super) fn reuse_time(cost: Duration) -> Duration {
    (50 * cost).clamp(Duration::from_secs(1), Duration::from_secs(30))
}

/// Returns the name of a query's result in the caches.
fn result_name(query: &v1::Query, parsed: &Query) -> Vec<u8> {
    let mut name = query.encode_to_vec();
    name.push(parsed.packs_pages.into());
    name
}

/// Shared links have a part of each cache to themselves, so that they do not displace the editors of their site.
pub(super) fn cache_owner(site: &str, is_link: bool) -> String {
    let sites = site_key(site);
    let payer = canonical::first_site(&sites);
    if is_link { format!("links of {payer}") } else { payer.to_owned() }
}

/// Returns the same name for all spellings of a site or a list, and `*` as it is.
fn site_key(sites: &str) -> String {
    canonical::site_list(sites).unwrap_or_else(|_| sites.to_owned())
}

/// Never fails, because the type of a value is a part of its key.
fn downcast<T: Send + Sync + 'static>(value: AnyValue) -> Result<Arc<T>, AnswerError> {
    value.downcast().map_err(|_| AnswerError::Failed)
}
