//! Metrics of a coordinator.
//!
//! Owns: the metrics and the values of their labels.
//! Does not own: the registry, which is an argument.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};
use std::time::Duration;
use tidemark_proto::v1::Reason;

/// Upper bounds of the buckets of query times, in seconds.
const QUERY_SECONDS: [f64; 13] = [0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0];

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OutcomeLabel {
    outcome: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ReasonLabel {
    reason: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QueryOutcome {
    /// The answer includes every shard.
    Complete,
    /// The answer lacks shards, and is marked as incomplete.
    Partial,
    /// The query is invalid, forbidden, or over a limit.
    Refused,
    /// The coordinator is at fault.
    Failed,
}

impl QueryOutcome {
    const ALL: [Self; 4] = [Self::Complete, Self::Partial, Self::Refused, Self::Failed];

    const fn label(self) -> OutcomeLabel {
        let outcome = match self {
            Self::Complete => "complete",
            Self::Partial => "partial",
            Self::Refused => "refused",
            Self::Failed => "failed",
        };
        OutcomeLabel { outcome }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PostOutcome {
    /// A node acknowledged the events, or the body contains no valid event.
    Taken,
    /// The post is malformed, too large or empty.
    Invalid,
    /// The cluster cannot accept events at the moment.
    Unavailable,
}

impl PostOutcome {
    const ALL: [Self; 3] = [Self::Taken, Self::Invalid, Self::Unavailable];

    const fn label(self) -> OutcomeLabel {
        let outcome = match self {
            Self::Taken => "taken",
            Self::Invalid => "invalid",
            Self::Unavailable => "unavailable",
        };
        OutcomeLabel { outcome }
    }
}

/// Metrics of a coordinator. Create them once per registry.
#[derive(Clone, Debug)]
pub struct CoordinatorMetrics {
    queries: Family<OutcomeLabel, Counter>,
    query_seconds: Histogram,
    census_rounds: Counter,
    hedges: Counter,
    hedges_won: Counter,
    asked_next: Counter,
    shards_missing: Counter,
    subscriptions: Gauge,
    subscriptions_refused: Counter,
    subscription_answers: Family<OutcomeLabel, Counter>,
    flow_watchers: Gauge,
    posts: Family<OutcomeLabel, Counter>,
    resumed: Counter,
    accepted: Counter,
    duplicate: Counter,
    rejected: Family<ReasonLabel, Counter>,
}

impl CoordinatorMetrics {
    /// Registers the metrics. Series for all outcomes and reasons exist from the start, with the value zero.
    pub fn new(registry: &mut Registry) -> Self {
        let metrics = Self {
            queries: Family::default(),
            query_seconds: Histogram::new(QUERY_SECONDS),
            census_rounds: Counter::default(),
            hedges: Counter::default(),
            hedges_won: Counter::default(),
            asked_next: Counter::default(),
            shards_missing: Counter::default(),
            subscriptions: Gauge::default(),
            subscriptions_refused: Counter::default(),
            subscription_answers: Family::default(),
            flow_watchers: Gauge::default(),
            posts: Family::default(),
            resumed: Counter::default(),
            accepted: Counter::default(),
            duplicate: Counter::default(),
            rejected: Family::default(),
        };
        metrics.register(registry.sub_registry_with_prefix("tidemark"));
        for outcome in &QueryOutcome::ALL {
            let _ = metrics.queries.get_or_create(&outcome.label());
        }
        for &changed in &[true, false] {
            metrics.count_subscription_answers(changed, 0);
        }
        for &outcome in &PostOutcome::ALL {
            metrics.count_posts(outcome, 0);
        }
        for &reason in &Reason::ALL {
            metrics.rejected(reason, 0);
        }
        metrics
    }

    fn register(&self, registry: &mut Registry) {
        registry.register("queries", "Queries, by outcome", self.queries.clone());
        registry.register_with_unit("query", "Time to answer", Unit::Seconds, self.query_seconds.clone());
        registry.register(
            "query_census_rounds",
            "Queries with an extra round, to agree on values beyond the limit",
            self.census_rounds.clone(),
        );
        self.register_failover(registry);
        registry.register("subscriptions", "Open subscriptions", self.subscriptions.clone());
        registry.register(
            "subscriptions_refused",
            "Subscriptions refused because a limit is reached",
            self.subscriptions_refused.clone(),
        );
        registry.register(
            "subscription_answers",
            "Updates of subscriptions, changed or not",
            self.subscription_answers.clone(),
        );
        registry.register("flow_watchers", "Open streams of the event flow", self.flow_watchers.clone());
        registry.register("http_posts", "Posts of events, by outcome", self.posts.clone());
        registry.register(
            "http_posts_resumed",
            "Repeated posts that continued an unacknowledged one",
            self.resumed.clone(),
        );
        registry.register(
            "http_events_accepted",
            "Posted events that count, with duplicates",
            self.accepted.clone(),
        );
        registry.register(
            "http_events_duplicate",
            "Posted events that had counted before",
            self.duplicate.clone(),
        );
        registry.register("http_events_rejected", "Rejected posted events, by reason", self.rejected.clone());
    }

    fn register_failover(&self, registry: &mut Registry) {
        registry.register(
            "query_hedges",
            "Shard requests sent to another owner because the first was slow",
            self.hedges.clone(),
        );
        registry.register(
            "query_hedges_won",
            "Of these, requests that the other owner answered first",
            self.hedges_won.clone(),
        );
        registry.register(
            "query_asked_next",
            "Shard requests repeated at another owner after a failure",
            self.asked_next.clone(),
        );
        registry.register("query_shards_missing", "Shards missing in answers", self.shards_missing.clone());
    }

    pub(crate) fn query_ended(&self, outcome: QueryOutcome, took: Duration) {
        self.queries.get_or_create(&outcome.label()).inc();
        self.query_seconds.observe(took.as_secs_f64());
    }

    pub(crate) fn subscriptions(&self) -> &Gauge {
        &self.subscriptions
    }

    pub(crate) fn subscription_refused(&self) {
        self.subscriptions_refused.inc();
    }

    pub(crate) fn subscription_answered(&self, changed: bool) {
        self.count_subscription_answers(changed, 1);
    }

    fn count_subscription_answers(&self, changed: bool, times: u64) {
        let outcome = if changed { "changed" } else { "unchanged" };
        self.subscription_answers.get_or_create(&OutcomeLabel { outcome }).inc_by(times);
    }

    pub(crate) fn flow_watchers(&self) -> &Gauge {
        &self.flow_watchers
    }

    pub(crate) fn census_round(&self) {
        self.census_rounds.inc();
    }

    pub(crate) fn hedged(&self) {
        self.hedges.inc();
    }

    pub(crate) fn hedge_won(&self) {
        self.hedges_won.inc();
    }

    pub(crate) fn asked_next(&self) {
        self.asked_next.inc();
    }

    pub(crate) fn shards_missing(&self, shards: usize) {
        self.shards_missing.inc_by(shards as u64);
    }

    pub(crate) fn posted(&self, outcome: PostOutcome) {
        self.count_posts(outcome, 1);
    }

    fn count_posts(&self, outcome: PostOutcome, times: u64) {
        self.posts.get_or_create(&outcome.label()).inc_by(times);
    }

    pub(crate) fn resumed(&self) {
        self.resumed.inc();
    }

    pub(crate) fn accepted(&self, accepted: u32, duplicate: u32) {
        self.accepted.inc_by(u64::from(accepted));
        self.duplicate.inc_by(u64::from(duplicate));
    }

    pub(crate) fn rejected(&self, reason: Reason, events: u64) {
        self.rejected.get_or_create(&ReasonLabel { reason: reason.name() }).inc_by(events);
    }
}
