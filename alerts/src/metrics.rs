//! Metrics of alerts.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

/// Outcome of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeliveryOutcome {
    Delivered,
    /// All attempts failed, or too many messages waited.
    Undelivered,
}

#[derive(Clone, Debug)]
pub(crate) struct AlertMetrics {
    delivered: Counter,
    undelivered: Counter,
}

impl AlertMetrics {
    pub(crate) fn new(registry: &mut Registry) -> Self {
        let messages: Family<[(&str, &str); 1], Counter> = Family::default();
        let counter = |outcome| messages.get_or_create(&[("outcome", outcome)]).clone();
        let metrics = Self { delivered: counter("delivered"), undelivered: counter("undelivered") };
        registry.register(
            "tidemark_alert_messages",
            "Messages of alerts and summaries, by outcome",
            messages,
        );
        metrics
    }

    pub(crate) fn message(&self, outcome: DeliveryOutcome) {
        match outcome {
            DeliveryOutcome::Delivered => self.delivered.inc(),
            DeliveryOutcome::Undelivered => self.undelivered.inc(),
        };
    }
}
