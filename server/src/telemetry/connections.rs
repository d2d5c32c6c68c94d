//! Metrics of connections.
//!
//! Owns: counting them.
//! Does not own: accepting and limiting them (`listener`).

use crate::telemetry::server_kind::ServerKind;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ServerLabel {
    server: ServerKind,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct ConnectionMetrics {
    open: Family<ServerLabel, Gauge>,
    accepted: Family<ServerLabel, Counter>,
}

impl ConnectionMetrics {
    pub(crate) fn register(&self, registry: &mut Registry) {
        registry.register("connections_open", "Open connections", self.open.clone());
        registry.register("connections_accepted", "Accepted connections", self.accepted.clone());
    }

    pub(crate) fn open(&self, server: ServerKind) -> CountedConnection {
        self.accepted.get_or_create(&ServerLabel { server }).inc();
        let open = self.open.get_or_create_owned(&ServerLabel { server });
        open.inc();
        CountedConnection(open)
    }
}

/// Open connection in the metrics, until it is dropped.
#[derive(Debug)]
pub struct CountedConnection(Gauge);

impl Drop for CountedConnection {
    fn drop(&mut self) {
        self.0.dec();
    }
}
