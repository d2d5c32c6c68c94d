//! Time limits of the concurrent transfers that share the link to a store.
//!
//! The progress of an upload is hidden in the buffers of the system. So the limit assumes the slowest accepted link, and gives each
//! transfer an equal share of it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::sleep;

/// Default rate of the slowest accepted link, in bytes per second.
const SLOWEST_RATE: u64 = 64 << 10;
/// Most time that other transfers add to that of one. This bounds the wait for a store that never replies.
const MAX_DELAY: Duration = Duration::from_secs(300);
const SECOND: Duration = Duration::from_secs(1);

/// Clones count their transfers together.
#[derive(Clone)]
pub(super) struct Link {
    transfers: Arc<AtomicU64>,
    /// In bytes per second.
    pub(super) slowest_rate: u64,
}

impl Default for Link {
    fn default() -> Self {
        Self { transfers: Arc::default(), slowest_rate: SLOWEST_RATE }
    }
}

impl Link {
    /// Counts as a transfer of `bytes`, and completes when that transfer is overdue. Returns the time that it has waited.
    pub(super) async fn overdue(&self, timeout: Duration, mut bytes: u64) -> Duration {
        let _transfer = (bytes > 0).then(|| Transfer::begin(&self.transfers));
        sleep(timeout).await;
        let mut waited = timeout;
        let longest = timeout + Duration::from_secs(bytes / self.slowest_rate) + MAX_DELAY;
        while waited < longest
            && let Some(left) = bytes.checked_sub(self.share())
        {
            bytes = left;
            sleep(SECOND).await;
            waited += SECOND;
        }
        waited
    }

    /// Returns the current rate of one transfer, in bytes per second.
    fn share(&self) -> u64 {
        (self.slowest_rate / self.transfers.load(Ordering::Relaxed).max(1)).max(1)
    }
}

struct Transfer<'a>(&'a AtomicU64);

impl<'a> Transfer<'a> {
    fn begin(transfers: &'a AtomicU64) -> Self {
        transfers.fetch_add(1, Ordering::Relaxed);
        Self(transfers)
    }
}

impl Drop for Transfer<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::future::join_all;

    #[tokio::test(start_paused = true)]
    async fn concurrent_transfers_share_the_slowest_rate() {
        let link = Link::default();
        for (transfers, seconds) in [(32, 20 + 32 * 4), (200, 20 + 4 + 300), (1, 20 + 4)] {
            let waits = join_all((0..transfers).map(|_| link.overdue(20 * SECOND, 256 << 10))).await;
            assert_eq!(waits, vec![seconds * SECOND; transfers]);
        }
    }
}
