//! Permit that is counted in a gauge.

use tidemark_server::metrics::{Gauge, Raised};
use tokio::sync::OwnedSemaphorePermit;

/// Permit of a semaphore or a budget. The gauge shows how many such permits exist.
pub(crate) struct Permit<P = OwnedSemaphorePermit> {
    _raised: Raised,
    _permit: P,
}

impl<P> Permit<P> {
    pub(crate) fn new(permit: P, gauge: &Gauge) -> Self {
        Self { _raised: gauge.raise(), _permit: permit }
    }
}
