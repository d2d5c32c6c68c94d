//! Notifies coordinators of new data.
//!
//! Owns: collecting the changed sites of all shards, and sending them to all subscribers.
//! Does not own: the changes themselves: subscribers query them (`query`).
//!
//! Counting a block takes no lock and sends no message here. It writes to memory once, and twice for the first block of a site since the
//! last notification. Without subscribers it costs nothing.

use crate::committed::commit_snapshot::CommitSnapshot;
use crate::replication::routing::ShardRouting;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tidemark_model::cluster::site_mask::{SiteMask, WORDS};
use tidemark_proto::v1;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{Notify, broadcast, watch};
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// Time for which changes are collected before a notification.
const GATHER_FOR: Duration = Duration::from_millis(10);
/// Time after a notification in which no other one begins. Each wakes all coordinators.
const QUIET_FOR: Duration = Duration::from_millis(30);
/// Notifications that a subscriber may lag behind. Beyond this it is notified that all sites may have changed.
const MAX_LAG: usize = 16;

/// Sites that changed since the last notification, and the subscribers.
pub(crate) struct ChangeNotifier {
    words: [AtomicU64; WORDS],
    is_dirty: AtomicBool,
    dirty: Notify,
    subscribers: broadcast::Sender<SiteMask>,
}

impl Default for ChangeNotifier {
    fn default() -> Self {
        Self {
            words: Default::default(),
            is_dirty: AtomicBool::new(false),
            dirty: Notify::new(),
            subscribers: broadcast::Sender::new(MAX_LAG),
        }
    }
}

impl fmt::Debug for ChangeNotifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChangeNotifier")
            .field("subscribers", &self.subscribers.receiver_count())
            .finish_non_exhaustive()
    }
}

impl ChangeNotifier {
    pub(crate) fn has_subscribers(&self) -> bool {
        self.subscribers.receiver_count() > 0
    }

    /// Records that blocks of these sites were counted.
    pub(crate) fn mark<'a>(&self, sites: impl Iterator<Item = &'a str>) {
        for (word, bit) in sites.map(SiteMask::position) {
            if self.words[word].load(Ordering::Relaxed) & bit == 0 {
                // Acquires what `take` releases: if `take` has cleared the bit, its change of the flag is visible below, and the flag is
                // set again.
                self.words[word].fetch_or(bit, Ordering::AcqRel);
            }
        }
        self.wake();
    }

    /// Marks all sites as changed.
    pub(crate) fn mark_all(&self) {
        for word in &self.words {
            word.fetch_or(u64::MAX, Ordering::AcqRel);
        }
        self.wake();
    }

    fn wake(&self) {
        if !self.is_dirty.swap(true, Ordering::AcqRel) {
            self.dirty.notify_one();
        }
    }

    fn take(&self) -> SiteMask {
        // The flag comes first: a site that is marked from now on is part of the next notification, if not of this one.
        self.is_dirty.store(false, Ordering::Release);
        SiteMask::from_words(std::array::from_fn(|word| self.words[word].swap(0, Ordering::AcqRel)))
    }

    /// Sends notifications until `stop`. New commits and new owners may change the data of all sites.
    pub(crate) async fn run(
        self: Arc<Self>,
        mut committed: watch::Receiver<Arc<CommitSnapshot>>,
        mut routing: watch::Receiver<Arc<ShardRouting>>,
        stop: CancellationToken,
    ) {
        loop {
            let mask = tokio::select! {
                biased;
                () = stop.cancelled() => return,
                Ok(()) = committed.changed() => SiteMask::ALL,
                Ok(()) = routing.changed() => SiteMask::ALL,
                () = self.dirty.notified() => {
                    tokio::time::sleep(GATHER_FOR).await;
                    self.take()
                }
                else => return,
            };
            if !mask.is_empty() {
                // Fails only if there are no subscribers.
                let _ = self.subscribers.send(mask);
                tokio::time::sleep(QUIET_FOR).await;
            }
        }
    }

    /// Returns all changes from now on.
    pub(crate) fn subscribe(
        &self,
        stop: CancellationToken,
    ) -> BoxStream<'static, Result<v1::ChangesReply, Status>> {
        let changes = stream::unfold(self.subscribers.subscribe(), |mut changes| async move {
            let mask = match changes.recv().await {
                Ok(mask) => mask,
                Err(RecvError::Lagged(_)) => SiteMask::ALL,
                Err(RecvError::Closed) => return None,
            };
            Some((Ok(v1::ChangesReply { sites: mask.to_wire().into() }), changes))
        });
        changes.take_until(stop.cancelled_owned()).boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_marked_site_is_taken_once() {
        let changes = ChangeNotifier::default();
        assert!(!changes.has_subscribers());
        changes.mark(["a.com", "b.com"].into_iter());
        let mask = changes.take();
        assert!(mask.may_hold("a.com") && mask.may_hold("b.com"));
        assert!(changes.take().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_change_after_each_notification_wakes_the_notifier() {
        let changes = ChangeNotifier::default();
        for _ in 0..3 {
            changes.mark(std::iter::once("a.com"));
            changes.mark(std::iter::once("a.com"));
            tokio::time::timeout(GATHER_FOR, changes.dirty.notified()).await.unwrap();
            assert!(!changes.take().is_empty());
        }
        assert!(tokio::time::timeout(GATHER_FOR, changes.dirty.notified()).await.is_err());
    }

    #[tokio::test]
    async fn a_subscriber_that_lags_receives_all_sites() {
        let changes = ChangeNotifier::default();
        let mut received = changes.subscribe(CancellationToken::new());
        let (word, bit) = SiteMask::position("a.com");
        let mut words = [0; WORDS];
        words[word] = bit;
        for _ in 0..MAX_LAG + 5 {
            changes.subscribers.send(SiteMask::from_words(words)).unwrap();
        }
        let first = received.next().await.unwrap().unwrap();
        assert_eq!(SiteMask::from_wire(&first.sites), SiteMask::ALL);
    }
}
