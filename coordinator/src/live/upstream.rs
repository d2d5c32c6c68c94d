//! Keeps the answers of a group of queries up to date, for all its subscribers.
//!
//! The queries are repeated when a node reports a change, when an answer that they refer to changes, when time alone changes theirs (a step
//! begins, or visitors of five minutes ago no longer count as active), and regularly while data is missing or another region answers. The
//! first round starts at once, and the others with a tick of the site (`live::ticker`). A separate subscription is a group of one.

use super::card::{Card, CardState, Health, SourceStates};
use super::context::UpstreamContext;
use super::group::{Group, GroupKey, Source};
use super::latest_cards::LatestCards;
use super::pace::{Delay, Pace};
use super::ticker::{Tick, Ticker};
use crate::admission::{Lease, Reader, Turn};
use crate::query::{BUSY_RETRY, link_scope};
use crate::screen::Asker;
use dashmap::DashMap;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tidemark_model::data::frames::active::ACTIVE_INTERVAL;
use tidemark_model::data::schema::{ACTIVE, READING};
use tidemark_model::data::time::{BUCKET_SECONDS, EventTime};
use tidemark_model::query::MINUTE_STEPS;
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tokio_util::sync::DropGuard;

/// Time for which an answer waits for the others of its round.
const WAIT_FOR_OTHERS: Duration = Duration::from_millis(500);
/// Time in which a new notifier usually has its streams open.
const OPENING_STREAMS: Duration = Duration::from_millis(50);

pub(super) type UpstreamRegistry = DashMap<GroupKey, Weak<Upstream>>;

/// Registry entry of an upstream. Dropping it removes the entry.
pub(super) struct UpstreamRegistration {
    pub(super) key: GroupKey,
    pub(super) registry: Arc<UpstreamRegistry>,
}

impl Drop for UpstreamRegistration {
    fn drop(&mut self) {
        // A new upstream may have replaced the entry already.
        self.registry.remove_if(&self.key, |_, upstream| upstream.strong_count() == 0);
    }
}

/// Upstream of one group. It ends when its last subscriber drops it, and outside of a screen with its first error.
pub(super) struct Upstream {
    pub(super) latest: Arc<LatestCards>,
    is_in_screen: bool,
    _registration: UpstreamRegistration,
    _sources: BTreeMap<usize, Source>,
    /// Memory of the queries and the task.
    _memory: Lease,
    _task: DropGuard,
}

impl Upstream {
    pub(super) fn has_ended(&self) -> bool {
        let published = self.latest.read();
        published.has_ended || (!self.is_in_screen && published.cards.iter().flatten().any(Result::is_err))
    }

    /// Starts an upstream. Its memory is charged to `caller`, the first subscriber.
    pub(super) fn start(
        Group { queries, sources, fallback_for, interval, is_in_screen }: Group,
        caller: &Caller,
        context: Arc<UpstreamContext>,
        ticker: &Arc<Ticker>,
        registration: UpstreamRegistration,
        memory: Lease,
    ) -> Arc<Self> {
        let latest = LatestCards::new(vec![None; queries.len()]);
        let notify = Arc::new(Notify::new());
        for source in sources.values() {
            source.upstream.latest.notify_on_change(&notify);
        }
        let (returns, returned) = mpsc::unbounded_channel();
        let followed = sources.iter().map(|(&position, source)| FollowedSource {
            position,
            card: source.card,
            latest: Arc::clone(&source.upstream.latest),
            version: None,
        });
        let task = UpstreamTask {
            reader: Reader::new(queries[0].site().name(), caller),
            scope: link_scope::filters(caller).to_vec(),
            is_uncorrected: queries[0].wire().uncorrected,
            period_seconds: queries.iter().map(|query| period_seconds(query.wire())).fold(u64::MAX, u64::min),
            idle: queries
                .into_iter()
                .enumerate()
                .map(|(at, query)| Card::new(at, query, fallback_for, &context.queries))
                .collect(),
            late_rounds: JoinSet::new(),
            returns,
            returned,
            changes: 1,
            notifications: 0,
            pace: Pace::new(interval),
            next_step: Instant::now(),
            sources: followed.collect(),
            interval,
            is_in_screen,
            context,
            latest: Arc::clone(&latest),
            notify,
            ticker: Arc::clone(ticker),
        };
        Arc::new(Self {
            latest,
            is_in_screen,
            _registration: registration,
            _sources: sources,
            _memory: memory,
            _task: ticker.spawn(task.run().boxed()),
        })
    }
}

/// Returns the interval in which an answer changes by time alone.
fn period_seconds(query: &v1::Query) -> u64 {
    match query.granularity.as_str() {
        _ if query.measures.iter().any(|measure| measure == ACTIVE || measure == READING) => {
            ACTIVE_INTERVAL.as_secs()
        }
        MINUTE_STEPS => 60,
        _ => BUCKET_SECONDS.into(),
    }
}

/// Background task of an upstream.
struct UpstreamTask {
    reader: Reader,
    scope: Vec<v1::Filter>,
    is_uncorrected: bool,
    /// Cards that are in no round.
    idle: Vec<Card>,
    /// Earlier rounds that still have slow cards. They return each card when it is done.
    late_rounds: JoinSet<()>,
    returns: mpsc::UnboundedSender<Vec<Card>>,
    returned: mpsc::UnboundedReceiver<Vec<Card>>,
    /// Number of reasons to repeat all queries. The start is the first.
    changes: u64,
    /// Changes of the site that the last round covers.
    notifications: u64,
    pace: Pace,
    /// Time at which an answer changes even without new events.
    next_step: Instant,
    sources: Vec<FollowedSource>,
    period_seconds: u64,
    interval: Duration,
    is_in_screen: bool,
    context: Arc<UpstreamContext>,
    latest: Arc<LatestCards>,
    /// Notified when a source changes.
    notify: Arc<Notify>,
    ticker: Arc<Ticker>,
}

struct FollowedSource {
    /// Position in the request.
    position: usize,
    card: usize,
    /// Number of the version that the last round has seen.
    version: Option<u64>,
    latest: Arc<LatestCards>,
}

impl FollowedSource {
    fn has_changed(&self) -> bool {
        self.latest.read().cards[self.card].as_ref().and_then(version_number) != self.version
    }
}

fn version_number(state: &CardState) -> Option<u64> {
    state.as_ref().ok().map(|version| version.number)
}

impl UpstreamTask {
    async fn run(mut self) {
        self.context.peers.wait_for_settings().await;
        if self.is_in_screen && self.idle.iter().any(|card| card.query.is_slow()) {
            // Each stream of a new notifier begins with a notification, which would repeat an expensive first round.
            sleep_until(self.ticker.notifier.started_at + OPENING_STREAMS).await;
        }
        let mut tick: Option<Arc<Tick>> = None;
        while let Some(sources) = self.source_states().await {
            let started = Instant::now();
            let cards = self.take_due(tick.as_deref());
            self.run_round(cards, sources, tick.as_deref()).await;
            if tick.take().is_some() {
                let is_settled = !self.idle.iter().any(Card::lacks_nodes);
                self.pace.note_round(started.elapsed(), is_settled);
            }
            match self.idle.first().filter(|_| !self.is_in_screen).map(|card| card.health) {
                Some(Health::Failed { .. }) => return,
                Some(Health::Refused { .. }) => sleep(BUSY_RETRY).await,
                _ => tick = Some(self.next_tick().await),
            }
        }
    }

    /// Waits for the tick of the next round.
    async fn next_tick(&mut self) -> Arc<Tick> {
        // The snapshot of an earlier tick may be older than the answers.
        let passed = self.ticker.passed();
        if let Some(rest) = self.pace.rest() {
            sleep(rest).await;
        }
        self.wait_for_work().await;
        self.ticker.next(passed, &self.context).await
    }

    /// Waits until each source has a state. Returns `None` if one has ended.
    async fn source_states(&mut self) -> Option<SourceStates> {
        let mut states = SourceStates::new();
        for FollowedSource { position, card, latest, version } in &mut self.sources {
            let newest = latest.wait_for(*card, &self.notify).await?;
            let number = version_number(&newest);
            self.changes += u64::from(std::mem::replace(version, number) != number);
            states.insert(*position, newest);
        }
        Some(states)
    }

    fn take_due(&mut self, tick: Option<&Tick>) -> Vec<Card> {
        while self.late_rounds.try_join_next().is_some() {}
        while let Ok(cards) = self.returned.try_recv() {
            self.idle.extend(cards);
        }
        let notifications = tick.map_or(self.ticker.listener.changes(), |tick| tick.changes);
        self.changes += u64::from(std::mem::replace(&mut self.notifications, notifications) != notifications);
        if self.next_step <= Instant::now() {
            self.changes += 1;
        }
        self.next_step = Instant::now() + until_next_step(self.period_seconds, self.context.queries.now());
        // An inner query that several cards ask keeps its partials with the first one.
        self.idle.sort_unstable_by_key(|card| card.at);
        self.idle.extract_if(.., |card| card.is_due(self.changes)).collect()
    }

    /// Repeats queries in one evaluation. Slow ones go on in the background, and miss the rounds until they are done.
    async fn run_round(&mut self, mut cards: Vec<Card>, sources: SourceStates, tick: Option<&Tick>) {
        if cards.is_empty() {
            return;
        }
        let turn = self.turn(&mut cards, tick).await;
        let mut round = self.start_round(cards, sources, tick, turn);
        // Cards that are not in this round must not wait for its first answer. Failed ones can, and the pace needs the round's length.
        let may_wait = self.idle.iter().all(|card| matches!(card.health, Health::Failed { .. }));
        if may_wait && self.late_rounds.is_empty() {
            self.idle.extend(round.publish_next().await);
        }
        if round.running.is_empty() {
            return;
        }
        let returns = self.returns.clone();
        self.late_rounds.spawn(async move {
            while !round.running.is_empty() {
                // The receiver outlives this task.
                let _ = returns.send(round.publish_next().await);
            }
        });
    }

    /// Returns `None` if the queries take the turns of their tick. Most need none, so that all sites can share a call for increments.
    async fn turn(&self, cards: &mut [Card], tick: Option<&Tick>) -> Option<Turn> {
        // The increments of a long range are as small as any others.
        let UpstreamContext { queries, peers, .. } = &*self.context;
        if cards.iter_mut().any(|card| {
            card.query.is_slow() && card.query.advance_to(queries.now(), &peers.routing()).is_none()
        }) {
            return Some(self.context.long_ranges.turn(&self.reader).await);
        }
        if tick.is_some() && (self.is_in_screen || cards[0].query.is_kept()) {
            return None;
        }
        Some(self.context.short_ranges.turn(&self.reader).await)
    }

    fn start_round(
        &self,
        cards: Vec<Card>,
        sources: SourceStates,
        tick: Option<&Tick>,
        turn: Option<Turn>,
    ) -> Round {
        let queries = &self.context.queries;
        let has_answers = self.latest.read().cards.iter().flatten().any(Result::is_ok);
        let job =
            if has_answers { queries.job(&self.reader) } else { queries.job(&self.reader.subscribing()) };
        if let Some(tick) = tick {
            job.join_tick(tick.name);
            if turn.is_none() {
                job.take_turns(&tick.turns);
            }
            if self.is_in_screen {
                job.name_snapshot(tick.name);
            }
        } else if cards.len() > 1 {
            self.context.screens.share_snapshot(&job);
        }
        let listener = Arc::clone(&self.ticker.listener);
        let delay = Delay {
            ms: self.pace.delay_ms(),
            listener,
            changes: self.notifications,
            started: tick.map(|_| Instant::now()),
        };
        let asker = Asker::new(&self.context.screens, job, self.scope.clone(), self.is_uncorrected, None);
        if let Some(tick) = tick {
            asker.reuse_stamps(&tick.stamps);
        }
        let running = cards.into_iter().map(|mut card| {
            card.changes = self.changes;
            let asker = asker.clone();
            let sources = sources.clone();
            let delay = delay.clone();
            let context = Arc::clone(&self.context);
            let updating = async move {
                let state = card.update(&asker, &sources, &delay, &context.metrics).await;
                Updated { card, state }
            };
            updating.boxed()
        });
        Round { running: running.collect(), latest: Arc::clone(&self.latest), _turn: turn }
    }

    async fn wait_for_work(&mut self) {
        while !self.sources.iter().any(FollowedSource::has_changed) {
            let retries = self.idle.iter().filter_map(|card| card.retry_at(self.interval));
            let wake_at = retries.fold(self.next_step, Instant::min);
            tokio::select! {
                biased;
                () = self.ticker.listener.changed(self.notifications) => return,
                () = self.notify.notified() => {}
                () = sleep_until(wake_at) => return,
                Some(cards) = self.returned.recv() => {
                    let has_missed_a_change = cards.iter().any(|card| card.changes < self.changes);
                    self.idle.extend(cards);
                    if has_missed_a_change {
                        return;
                    }
                }
            }
        }
    }
}

impl Drop for UpstreamTask {
    fn drop(&mut self) {
        self.latest.end();
    }
}

fn until_next_step(period_seconds: u64, now: EventTime) -> Duration {
    let period_ms = period_seconds * 1000;
    let now_ms = now.as_unix_ms().rem_euclid(period_ms as i64) as u64;
    // At the very start of a period, a range until now and the window of `active` have not moved yet.
    Duration::from_millis(period_ms - now_ms + 1)
}

/// Queries that have started together.
struct Round {
    running: FuturesUnordered<BoxFuture<'static, Updated>>,
    _turn: Option<Turn>,
    latest: Arc<LatestCards>,
}

struct Updated {
    card: Card,
    state: Option<CardState>,
}

impl Round {
    /// Waits for the next query, and a moment for the others. Publishes their states at once, and returns their cards.
    async fn publish_next(&mut self) -> Vec<Card> {
        let mut done = Vec::from_iter(self.running.next().await);
        let until = Instant::now() + WAIT_FOR_OTHERS;
        while let Ok(Some(updated)) = timeout_at(until, self.running.next()).await {
            done.push(updated);
        }
        if done.iter().any(|updated| updated.state.is_some()) {
            // The other rounds of the tick finish meanwhile, so a subscriber gets all updates with one write.
            tokio::task::yield_now().await;
            self.latest.publish(
                done.iter_mut().filter_map(|updated| Some((updated.card.at, updated.state.take()?))),
            );
        }
        done.into_iter().map(|updated| updated.card).collect()
    }
}
