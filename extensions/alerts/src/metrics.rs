//! Metrics of alerts.

use tidemark_server::metrics::{Counter, Family, Registry};

tidemark_server::metrics! {
    /// Metrics of alerts and summaries.
    pub struct AlertMetrics { prefix: "tidemark", from: "coordinator", scope: [] }
    "Coordinators" {
        /// Messages of alerts and summaries, once for each destination and mailbox. `undelivered`: the log has the reason.
        alert_messages: Family<Counter> [outcome],
    }
}

pub(crate) const DELIVERED: &str = "delivered";
/// All attempts failed, or too many messages waited.
pub(crate) const UNDELIVERED: &str = "undelivered";

impl AlertMetrics {
    pub(crate) fn new(registry: &mut Registry) -> Self {
        let metrics = Self::register(registry).of([]);
        metrics.alert_messages.start_at_zero([DELIVERED, UNDELIVERED]);
        metrics
    }
}
