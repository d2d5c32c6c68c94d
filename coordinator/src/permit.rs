//! Semaphore permit that is counted in a gauge.

use tidemark_server::metrics::{Gauge, Raised};
use tokio::sync::OwnedSemaphorePermit;

/// Semaphore permit. The gauge shows how many such permits exist.
pub(crate) struct Permit {
    _raised: Raised,
    _permit: OwnedSemaphorePermit,
}

impl Permit {
    pub(crate) fn new(permit: OwnedSemaphorePermit, gauge: &Gauge) -> Self {
        Self { _raised: gauge.raise(), _permit: permit }
    }
}
