//! Metrics of a coordinator.

use std::time::Duration;
use tidemark_proto::v1::Reason;
use tidemark_server::metrics::{Counter, Family, Gauge, Histogram, Registry};

/// Time from which on a query is slow.
const SLOW_QUERY: Duration = Duration::from_secs(1);

tidemark_server::metrics! {
    /// Metrics of a coordinator. Create them once per registry.
    pub struct CoordinatorMetrics { prefix: "tidemark", from: "coordinator", scope: [] }
    "Coordinators" {
        /// Open streams of the event flow.
        flow_watchers: Gauge,
        /// Posted events that count, with duplicates.
        http_events_accepted: Counter,
        /// Posted events that had counted before.
        http_events_duplicate: Counter,
        /// Rejected posted events.
        http_events_rejected: Family<Counter> [reason],
        /// Repeated posts that continued an unacknowledged one.
        http_posts_resumed: Counter,
        /// Posts of events.
        http_posts: Family<Counter> [outcome],
        /// Queries. `partial`: shards are missing; `refused`: malformed or over a limit; `failed`: report it.
        queries: Family<Counter> [outcome],
        /// Answers and updates that the nodes of another region gave.
        queries_from_other_region: Counter,
        /// Shard requests repeated at another owner after a failure.
        query_asked_next: Counter,
        /// Always 0, because queries keep all values.
        query_census_rounds: Counter,
        /// Shard requests sent to another owner because the first was slow.
        query_hedges: Counter,
        /// Of these, requests that the other owner answered first.
        query_hedges_won: Counter,
        /// Time to answer.
        query_seconds: Histogram,
        /// Shards missing in answers.
        query_shards_missing: Counter,
        /// Part of `--memory-budget` that is for queries, live answers and unsent replies.
        reader_memory_budget_bytes: Gauge,
        /// Memory that queries, live answers and unsent replies have reserved.
        reader_memory_bytes: Gauge,
        /// Updates of subscriptions, changed or not.
        subscription_answers: Family<Counter> [outcome],
        /// Open subscriptions.
        subscriptions: Gauge,
        /// Subscriptions refused because of `--max-subscriptions`, `--max-connections` or `--memory-budget`. Browsers retry.
        subscriptions_refused: Counter,
        /// Queries that took longer than a second.
        slow_queries: Counter,
    }
}

/// Values of the label `outcome` of queries.
pub(crate) mod query_outcome {
    pub(crate) const COMPLETE: &str = "complete";
    pub(crate) const PARTIAL: &str = "partial";
    pub(crate) const REFUSED: &str = "refused";
    pub(crate) const FAILED: &str = "failed";
    pub(crate) const ALL: [&str; 4] = [COMPLETE, PARTIAL, REFUSED, FAILED];
}

/// Values of the label `outcome` of posts.
pub(crate) mod post_outcome {
    /// A node acknowledged the events, or the body contains no valid event.
    pub(crate) const TAKEN: &str = "taken";
    pub(crate) const INVALID: &str = "invalid";
    pub(crate) const UNAVAILABLE: &str = "unavailable";
    pub(crate) const ALL: [&str; 3] = [TAKEN, INVALID, UNAVAILABLE];
}

impl CoordinatorMetrics {
    /// Registers the metrics.
    pub fn new(registry: &mut Registry) -> Self {
        let metrics = Self::register(registry).of([]);
        metrics.queries.start_at_zero(query_outcome::ALL);
        metrics.subscription_answers.start_at_zero(["changed", "unchanged"]);
        metrics.http_posts.start_at_zero(post_outcome::ALL);
        metrics.http_events_rejected.start_at_zero(Reason::ALL.map(Reason::name));
        metrics
    }

    pub(crate) fn own_counters(&self) -> OwnCounters {
        let queries = |outcome| self.queries.with([outcome]).get();
        let posts = |outcome| self.http_posts.with([outcome]).get();
        OwnCounters {
            posts: post_outcome::ALL.map(posts).iter().sum(),
            posts_unavailable: posts(post_outcome::UNAVAILABLE),
            queries: query_outcome::ALL.map(queries).iter().sum(),
            queries_partial: queries(query_outcome::PARTIAL),
            queries_failed: queries(query_outcome::FAILED),
            queries_slow: self.slow_queries.get(),
            subscriptions_refused: self.subscriptions_refused.get(),
        }
    }

    pub(crate) fn query_ended(&self, outcome: &str, took: Duration) {
        self.queries.with([outcome]).inc();
        self.query_seconds.observe(took);
        self.slow_queries.add((took > SLOW_QUERY).into());
    }
}

/// Counters of the coordinator itself.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct OwnCounters {
    pub(crate) posts: u64,
    pub(crate) posts_unavailable: u64,
    pub(crate) queries: u64,
    pub(crate) queries_partial: u64,
    pub(crate) queries_failed: u64,
    pub(crate) queries_slow: u64,
    pub(crate) subscriptions_refused: u64,
}

impl OwnCounters {
    pub(crate) fn since(self, before: Self) -> Self {
        Self {
            posts: self.posts - before.posts,
            posts_unavailable: self.posts_unavailable - before.posts_unavailable,
            queries: self.queries - before.queries,
            queries_partial: self.queries_partial - before.queries_partial,
            queries_failed: self.queries_failed - before.queries_failed,
            queries_slow: self.queries_slow - before.queries_slow,
            subscriptions_refused: self.subscriptions_refused - before.subscriptions_refused,
        }
    }
}
