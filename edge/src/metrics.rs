//! Metrics of the edge.
//!
//! Owns: the metrics and the values of their labels.
//! Does not own: the registry.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tidemark_client::Totals;
use tidemark_proto::v1::Reason;

/// Upper bounds of the histogram of storage times, in seconds.
const SAFE_SECONDS: [f64; 12] = [0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0];

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RefusalLabel {
    reason: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ReasonLabel {
    reason: String,
}

/// Reasons why a request's events do not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RefusalReason {
    /// The edge does not accept events of this site.
    UnknownSite,
    /// Pages of this origin may not send events of the site.
    Origin,
    /// The browser asks not to be tracked.
    DoNotTrack,
    /// The client's address is over its rate.
    AddressRate,
    /// The site is over its rate.
    SiteRate,
    TooLarge,
    /// The body did not arrive in time.
    Slow,
    Malformed,
    /// The edge or its disk is full, or the edge is not ready.
    Unavailable,
    /// The events could not be stored, and are lost.
    Lost,
    /// The post is a retry, and the first copy counts.
    Repeated,
}

impl RefusalReason {
    const ALL: [Self; 11] = [
        Self::UnknownSite,
        Self::Origin,
        Self::DoNotTrack,
        Self::AddressRate,
        Self::SiteRate,
        Self::TooLarge,
        Self::Slow,
        Self::Malformed,
        Self::Unavailable,
        Self::Lost,
        Self::Repeated,
    ];

    /// Returns the name in JSON and metrics.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::UnknownSite => "unknown_site",
            Self::Origin => "origin",
            Self::DoNotTrack => "do_not_track",
            Self::AddressRate => "address_rate",
            Self::SiteRate => "site_rate",
            Self::TooLarge => "too_large",
            Self::Slow => "slow",
            Self::Malformed => "malformed",
            Self::Unavailable => "unavailable",
            Self::Lost => "lost",
            Self::Repeated => "repeated",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ForwardingOutcome {
    Delivered,
    /// The old system refused it for good.
    Refused,
    /// It could not be stored or read, or was too old.
    Lost,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ForwardingLabels {
    product: String,
    outcome: &'static str,
}

/// Metrics of an edge. Created once per registry.
#[derive(Clone, Debug)]
pub struct EdgeMetrics {
    taken: Counter,
    safe_seconds: Histogram,
    refused: Family<RefusalLabel, Counter>,
    unreadable: Counter,
    delivered: Counter,
    duplicate: Counter,
    rejected: Family<ReasonLabel, Counter>,
    lost: Counter,
    retries: Counter,
    spooled: Gauge,
    spool_full: Gauge,
    connections: Gauge,
    ignored_proxy: Counter,
    forwarded: Family<ForwardingLabels, Counter>,
    /// Totals that the counters already include.
    shown: Arc<Mutex<Totals>>,
}

impl EdgeMetrics {
    /// Registers the metrics. Counters exist for all reasons from the start, at zero.
    pub fn new(registry: &mut Registry) -> Self {
        let metrics = Self {
            taken: Counter::default(),
            safe_seconds: Histogram::new(SAFE_SECONDS),
            refused: Family::default(),
            unreadable: Counter::default(),
            delivered: Counter::default(),
            duplicate: Counter::default(),
            rejected: Family::default(),
            lost: Counter::default(),
            retries: Counter::default(),
            spooled: Gauge::default(),
            spool_full: Gauge::default(),
            connections: Gauge::default(),
            ignored_proxy: Counter::default(),
            forwarded: Family::default(),
            shown: Arc::default(),
        };
        metrics.register(registry.sub_registry_with_prefix("tidemark_edge"));
        for &reason in &RefusalReason::ALL {
            let _ = metrics.refused.get_or_create(&RefusalLabel { reason: reason.name() });
        }
        for &reason in &Reason::ALL {
            let _ = metrics.rejected.get_or_create(&ReasonLabel { reason: reason.name() });
        }
        metrics
    }

    fn register(&self, registry: &mut Registry) {
        registry.register("events_taken", "Events accepted from senders", self.taken.clone());
        registry.register_with_unit(
            "safe",
            "Time until a request's events are on disk or acknowledged",
            Unit::Seconds,
            self.safe_seconds.clone(),
        );
        registry.register("requests_refused", "Refused requests, by reason", self.refused.clone());
        registry.register(
            "events_unreadable",
            "Elements of posts that are not events",
            self.unreadable.clone(),
        );
        registry.register(
            "events_delivered",
            "Events acknowledged by nodes, with duplicates",
            self.delivered.clone(),
        );
        registry.register(
            "events_duplicate",
            "Acknowledged events that were counted before, because a block was resent",
            self.duplicate.clone(),
        );
        registry.register("events_rejected", "Rejected events, by reason", self.rejected.clone());
        registry.register(
            "events_lost",
            "Events in blocks that nodes refused for good, or that are unreadable",
            self.lost.clone(),
        );
        registry.register("blocks_sent_again", "Resent blocks", self.retries.clone());
        registry.register(
            "events_spooled",
            "Events on disk without an acknowledgement",
            self.spooled.clone(),
        );
        registry.register(
            "spool_full",
            "1 while the spool is full and no node acknowledges events, so that senders have to retry",
            self.spool_full.clone(),
        );
        registry.register("connections", "Open connections", self.connections.clone());
        registry.register(
            "requests_with_ignored_proxy",
            "Requests whose proxy header is ignored, because --trusted-proxies is 0",
            self.ignored_proxy.clone(),
        );
        registry.register(
            "requests_forwarded",
            "Requests of other products' trackers for old systems, by product and outcome",
            self.forwarded.clone(),
        );
    }

    pub(crate) fn forwarded(&self, product: &str, outcome: ForwardingOutcome) {
        let outcome = match outcome {
            ForwardingOutcome::Delivered => "delivered",
            ForwardingOutcome::Refused => "refused",
            ForwardingOutcome::Lost => "lost",
        };
        self.forwarded.get_or_create(&ForwardingLabels { product: product.to_owned(), outcome }).inc();
    }

    pub(crate) fn accepted(&self, events: usize, after: Duration) {
        self.taken.inc_by(events as u64);
        self.safe_seconds.observe(after.as_secs_f64());
    }

    pub(crate) fn refused(&self, reason: RefusalReason) {
        self.refused.get_or_create(&RefusalLabel { reason: reason.name() }).inc();
    }

    pub(crate) fn unreadable(&self, events: usize) {
        self.unreadable.inc_by(events as u64);
    }

    pub(crate) fn ignored_proxy(&self) {
        self.ignored_proxy.inc();
    }

    pub(crate) fn connections(&self) -> &Gauge {
        &self.connections
    }

    pub(crate) fn show_full(&self, is_full: bool) {
        self.spool_full.set(i64::from(is_full));
    }

    /// Adds the producer's progress since the last call.
    pub(crate) fn show_totals(&self, totals: &Totals) {
        let mut shown = self.shown.lock().unwrap_or_else(PoisonError::into_inner);
        self.delivered.inc_by(totals.accepted - shown.accepted);
        self.duplicate.inc_by(totals.duplicate - shown.duplicate);
        self.lost.inc_by(totals.refused + totals.given_up - shown.refused - shown.given_up);
        self.retries.inc_by(totals.retries - shown.retries);
        self.spooled.set(i64::try_from(totals.spooled).unwrap_or(i64::MAX));
        for (reason, events) in &totals.rejected {
            let before = shown.rejected.get(reason).copied().unwrap_or_default();
            self.rejected.get_or_create(&ReasonLabel { reason: reason.name() }).inc_by(events - before);
        }
        shown.clone_from(totals);
    }
}

/// Counts a connection as open until it is dropped.
#[derive(Debug)]
pub(crate) struct OpenConnection(Gauge);

impl OpenConnection {
    pub(crate) fn of(connections: &Gauge) -> Self {
        connections.inc();
        Self(connections.clone())
    }
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.0.dec();
    }
}
