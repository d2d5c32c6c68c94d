//! One loop for the separate queries of a site, while they need nothing but increments.
//!
//! Owns: the cards that their upstreams have lent it, and their common rounds.
//! Does not own: first answers, moving ranges and failures. For these it returns a card to its upstream (`live::upstream`).

use super::board::Board;
use super::card::{Card, Progress};
use super::pace::{Delay, Pace};
use super::ticker::{Tick, Ticker, lock};
use super::upstream::{UpstreamContext, until_next_step};
use crate::query::{FollowedQuery, MAX_FOLLOWED};
use futures::FutureExt as _;
use futures::future::join_all;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::DropGuard;

pub(super) struct Loan {
    pub(super) card: Card,
    pub(super) board: Arc<Board>,
    /// Changes of the site that its answer covers.
    pub(super) notifications: u64,
    /// Time at which its answer changes even without new events, and the distance of such times.
    pub(super) next_step: Instant,
    pub(super) period_seconds: u64,
    /// Gets the card back, with the tick that it has yet to answer.
    pub(super) lender: oneshot::Sender<(Card, Arc<Tick>)>,
}

/// Handle of the loop, which ends with its last lender.
pub(super) struct Steady {
    /// The limit on subscriptions bounds it.
    loans: mpsc::UnboundedSender<Loan>,
    _task: DropGuard,
}

impl Steady {
    /// Returns the loop of a ticker, and starts it if necessary.
    pub(super) fn for_ticker(
        ticker: &Arc<Ticker>,
        context: &Arc<UpstreamContext>,
        interval: Duration,
    ) -> Arc<Self> {
        let mut running = lock(&ticker.steady);
        if let Some(steady) = running.upgrade() {
            return steady;
        }
        let (loans, offered) = mpsc::unbounded_channel();
        let task = SteadyTask {
            loans: Vec::new(),
            offered,
            pace: Pace::new(interval),
            ticker: Arc::clone(ticker),
            context: Arc::clone(context),
        };
        let steady = Arc::new(Self { loans, _task: ticker.spawn(task.run().boxed()) });
        *running = Arc::downgrade(&steady);
        steady
    }

    pub(super) fn lend(&self, loan: Loan) {
        // Without the loop, the lender ends, and its subscribers reconnect.
        _ = self.loans.send(loan);
    }
}

struct SteadyTask {
    loans: Vec<Loan>,
    offered: mpsc::UnboundedReceiver<Loan>,
    pace: Pace,
    ticker: Arc<Ticker>,
    context: Arc<UpstreamContext>,
}

impl SteadyTask {
    async fn run(mut self) {
        loop {
            if let Some(rest) = self.pace.rest() {
                sleep(rest).await;
            }
            let passed = self.wait_for_work().await;
            let tick = self.ticker.next(passed, &self.context).await;
            let started = Instant::now();
            self.advance(&tick);
            self.follow().await;
            self.publish(&tick);
            self.pace.note_round(started.elapsed(), !self.loans.is_empty());
        }
    }

    /// Returns the newest tick that a card may have answered.
    async fn wait_for_work(&mut self) -> u64 {
        loop {
            let passed = self.ticker.passed();
            self.loans.retain(|loan| !loan.lender.is_closed());
            let seen = self.loans.iter().map(|loan| loan.notifications).min();
            let next_step = self.loans.iter().map(|loan| loan.next_step).min();
            let loans = &mut self.loans;
            let lender_left = poll_fn(move |context| {
                let has_left = loans.iter_mut().any(|loan| loan.lender.poll_closed(context).is_ready());
                if has_left { Poll::Ready(()) } else { Poll::Pending }
            });
            let offered = tokio::select! {
                biased;
                () = self.ticker.listener.changed(seen.unwrap_or_default()), if seen.is_some() => return passed,
                () = sleep_until(next_step.unwrap_or_else(Instant::now)), if next_step.is_some() => return passed,
                Some(loan) = self.offered.recv() => Some(loan),
                () = lender_left => None,
            };
            self.loans.extend(offered);
            self.accept_offers();
        }
    }

    fn accept_offers(&mut self) {
        while let Ok(loan) = self.offered.try_recv() {
            self.loans.push(loan);
        }
    }

    /// Moves all cards to the time of a tick, and returns those that cannot follow.
    fn advance(&mut self, tick: &Arc<Tick>) {
        self.accept_offers();
        let routing = self.context.peers.routing();
        let now = self.context.queries.now();
        let started = Instant::now();
        self.keep(tick, |loan| {
            loan.notifications = tick.changes;
            loan.next_step = started + until_next_step(loan.period_seconds, now);
            loan.card.query.advance_to(now, &routing).is_some()
        });
    }

    async fn follow(&mut self) {
        let mut followed: Vec<&mut FollowedQuery> =
            self.loans.iter_mut().filter_map(|loan| loan.card.query.followed()).collect();
        let mut calls = Vec::new();
        for together in followed.chunks_mut(MAX_FOLLOWED) {
            calls.push(self.context.queries.follow(together, 0));
        }
        join_all(calls).await;
    }

    fn publish(&mut self, tick: &Arc<Tick>) {
        let context = Arc::clone(&self.context);
        let listener = Arc::clone(&self.ticker.listener);
        let delay_ms =
            Delay { ms: self.pace.delay_ms(), listener, changes: tick.changes, started: None }.current_ms();
        let mut updates = Vec::with_capacity(self.loans.len());
        self.keep(tick, |loan| {
            let progress = loan.card.answer_followed(&context.queries, delay_ms);
            if progress == Some(Progress::Changed) {
                updates.push((Arc::clone(&loan.board), loan.card.at, loan.card.state()));
            }
            progress.is_some()
        });
        let answers = &context.metrics.subscription_answers;
        answers.with([Progress::Changed.name()]).add(updates.len() as u64);
        answers.with([Progress::Unchanged.name()]).add((self.loans.len() - updates.len()) as u64);
        // All at once, so that a subscriber gets them with one write.
        for (board, at, state) in updates {
            board.publish(state.map(|state| (at, state)));
        }
    }

    /// Returns all other cards to their upstreams.
    fn keep(&mut self, tick: &Arc<Tick>, mut is_steady: impl FnMut(&mut Loan) -> bool) {
        for Loan { card, lender, .. } in self.loans.extract_if(.., |loan| !is_steady(loan)) {
            _ = lender.send((card, Arc::clone(tick)));
        }
    }
}
