//! Metrics of the edge.

use crate::api::refusal::RefusalReason;
use tidemark_client::{CopyTotals, Totals};
use tidemark_proto::v1::{self, Reason};
use tidemark_server::metrics::{Counter, Family, Gauge, Histogram, Registry};

tidemark_server::metrics! {
    /// Metrics of an edge. Created once per registry.
    pub struct EdgeMetrics { prefix: "tidemark_edge", from: "edge", scope: [] }
    "Edges" {
        /// Events accepted from senders.
        events_taken: Counter,
        /// Time until a request's events are on disk or acknowledged.
        safe_seconds: Histogram,
        /// Refused requests.
        requests_refused: Family<Counter> [reason],
        /// Elements of posts that are not events.
        events_unreadable: Counter,
        /// Values that became `(other)`, because their address brought too many new ones (`--address-rate`).
        values_capped: Counter,
        /// Events acknowledged by nodes, with duplicates.
        events_delivered: Counter,
        /// Of these, counted before: a block was resent, or an order or an own event was repeated.
        events_duplicate: Counter,
        /// Posts that other edges have passed to this one, because it owns their site.
        posts_of_other_edges: Counter,
        /// Edges of its sites that this one knows and cannot reach. If they run, visits are split between them. Must return to 0.
        absent_edges: Gauge,
        /// Visits of the last 40 minutes that did not fit into `--memory-budget`. Their next view begins a new visit. Must stay 0.
        visits_evicted: Counter,
        /// Ids of posts that did not fit into `--memory-budget` while a retry could come. Such a retry counts twice. Must stay 0.
        post_ids_evicted: Counter,
        /// Rejected events.
        events_rejected: Family<Counter> [reason],
        /// Events in blocks that nodes refused for good, or that are unreadable. Must stay 0.
        events_lost: Counter,
        /// Resent blocks.
        blocks_sent_again: Counter,
        /// Events on disk without an acknowledgement. Steady growth: no node accepts them.
        events_spooled: Gauge,
        /// 1 while the spool is full (`--spool-limit`): the edge refuses events until nodes accept the oldest.
        spool_full: Gauge,
        /// Acknowledged events that wait on disk for another region (`--also-to`).
        copies_spooled: Gauge,
        /// Acknowledged events that found no room on their way to another region. The regions exchange them instead.
        copies_dropped: Counter,
        /// Open connections.
        connections: Gauge,
        /// Requests whose proxy header is ignored because the edge does not trust that proxy. All clients of that proxy count as one visitor.
        requests_with_ignored_proxy: Counter,
        /// Requests of other products' trackers for old systems, with `--forward` only. `refused`: for good; `lost`: not stored, unreadable
        /// or too old.
        requests_forwarded: Family<Counter> [product, outcome],
    }
}

impl EdgeMetrics {
    /// Registers the metrics.
    pub fn new(registry: &mut Registry) -> Self {
        let metrics = Self::register(registry).of([]);
        metrics.requests_refused.start_at_zero(RefusalReason::ALL.map(|reason| reason.name));
        metrics.events_rejected.start_at_zero(Reason::ALL.map(Reason::name));
        metrics
    }

    /// Returns the numbers that the page System shows.
    pub(crate) fn report(&self) -> v1::EdgeReport {
        let rejected = Reason::ALL.into_iter().map(|reason| {
            let unread = if reason == Reason::Unreadable { self.events_unreadable.get() } else { 0 };
            v1::StagePart {
                name: reason.name(),
                count: self.events_rejected.with([&reason.name()]).get() + unread,
            }
        });
        let refused =
            RefusalReason::ALL.into_iter().filter(|reason| reason.is_error()).map(|reason| v1::StagePart {
                name: reason.name.to_owned(),
                count: self.requests_refused.with([reason.name]).get(),
            });
        v1::EdgeReport {
            spooled_events: self.events_spooled.get() as u64,
            is_spool_full: self.spool_full.get() > 0,
            rejected_events: rejected.filter(|part| part.count > 0).collect(),
            refused_requests: refused.filter(|part| part.count > 0).collect(),
            ..v1::EdgeReport::default()
        }
    }

    pub(crate) fn show_copies(&self, copies: CopyTotals) {
        self.copies_spooled.set(copies.spooled);
        self.copies_dropped.follow(copies.dropped);
    }

    /// Follows the totals of the edge's producer.
    pub(crate) fn show_totals(&self, totals: &Totals, repeated_events: u64, held_sales: usize) {
        self.events_delivered.follow(totals.accepted + repeated_events);
        self.events_duplicate.follow(totals.duplicate + repeated_events);
        self.events_lost.follow(totals.refused + totals.given_up);
        self.blocks_sent_again.follow(totals.retries);
        self.events_spooled.set(totals.spooled + held_sales as u64);
        for (reason, events) in &totals.rejected {
            let rejected = self.events_rejected.with([&reason.name()]);
            rejected.add(events.saturating_sub(rejected.get()));
        }
    }
}
