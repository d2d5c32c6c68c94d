//! Notifies coordinators of new data.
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
use tidemark_model::data::time::{BucketStart, Clock};
use tidemark_proto::v1;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{Notify, broadcast, watch};
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// Time for which changes are collected before a notification.
const GATHER_FOR: Duration = Duration::from_millis(10);
/// Time after a notification in which no other one begins. Each wakes all coordinators.
const QUIET_FOR: Duration = Duration::from_millis(70);
/// Notifications that a subscriber may lag behind. Beyond this it is notified that all sites may have changed.
const MAX_LAG: usize = 16;
/// Age of a bucket from which coordinators expect no changes.
const LATE_AFTER: Duration = Duration::from_secs(600);

/// Sites that changed since the last notification, and the subscribers.
pub(crate) struct ChangeNotifier {
    clock: Arc<dyn Clock>,
    recent: [AtomicU64; WORDS],
    late: [AtomicU64; WORDS],
    is_dirty: AtomicBool,
    dirty: Notify,
    subscribers: broadcast::Sender<Notification>,
}

#[derive(Clone, Copy, Debug)]
struct Notification {
    sites: SiteMask,
    /// A part of `sites`.
    late_sites: SiteMask,
}

impl Notification {
    const ALL: Self = Self { sites: SiteMask::ALL, late_sites: SiteMask::ALL };
}

impl fmt::Debug for ChangeNotifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChangeNotifier")
            .field("subscribers", &self.subscribers.receiver_count())
            .finish_non_exhaustive()
    }
}

impl ChangeNotifier {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            recent: Default::default(),
            late: Default::default(),
            is_dirty: AtomicBool::new(false),
            dirty: Notify::new(),
            subscribers: broadcast::Sender::new(MAX_LAG),
        }
    }

    pub(crate) fn has_subscribers(&self) -> bool {
        self.subscribers.receiver_count() > 0
    }

    /// Records that a block of these sites and buckets was counted.
    pub(crate) fn mark<'a>(&self, sites: impl Iterator<Item = &'a str>, buckets: &[BucketStart]) {
        let late_before = self.clock.now().minus(LATE_AFTER);
        let words =
            if buckets.iter().any(|start| start.time() < late_before) { &self.late } else { &self.recent };
        for (word, bit) in sites.map(SiteMask::position) {
            if words[word].load(Ordering::Relaxed) & bit == 0 {
                // Acquires what `take` releases: if `take` has cleared the bit, its change of the flag is visible below, and the flag is
                // set again.
                words[word].fetch_or(bit, Ordering::AcqRel);
            }
        }
        self.wake();
    }

    /// Marks all sites as changed.
    pub(crate) fn mark_all(&self) {
        for word in &self.late {
            word.fetch_or(u64::MAX, Ordering::AcqRel);
        }
        self.wake();
    }

    fn wake(&self) {
        if !self.is_dirty.swap(true, Ordering::AcqRel) {
            self.dirty.notify_one();
        }
    }

    fn take(&self) -> Notification {
        // The flag comes first: a site that is marked from now on is part of the next notification, if not of this one.
        self.is_dirty.store(false, Ordering::Release);
        let late = self.late.each_ref().map(|word| word.swap(0, Ordering::AcqRel));
        let all = std::array::from_fn(|word| late[word] | self.recent[word].swap(0, Ordering::AcqRel));
        Notification { sites: SiteMask::from_words(all), late_sites: SiteMask::from_words(late) }
    }

    /// Sends notifications until `stop`. New commits and new owners may change the data of all sites.
    pub(crate) async fn run(
        self: Arc<Self>,
        mut committed: watch::Receiver<Arc<CommitSnapshot>>,
        mut routing: watch::Receiver<Arc<ShardRouting>>,
        stop: CancellationToken,
    ) {
        let mut known = Arc::clone(&routing.borrow());
        loop {
            let changed = tokio::select! {
                biased;
                () = stop.cancelled() => return,
                Ok(()) = committed.changed() => Notification::ALL,
                Ok(()) = routing.changed() => {
                    let before = std::mem::replace(&mut known, Arc::clone(&routing.borrow_and_update()));
                    // Each round of anti-entropy publishes the routing again. All live answers would then check their past.
                    if Arc::ptr_eq(&before.view, &known.view) && before.is_as_complete_as(&known) {
                        continue;
                    }
                    Notification::ALL
                }
                () = self.dirty.notified() => {
                    tokio::time::sleep(GATHER_FOR).await;
                    self.take()
                }
                else => return,
            };
            if !changed.sites.is_empty() {
                // Fails only if there are no subscribers.
                let _ = self.subscribers.send(changed);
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
            let Notification { sites, late_sites } = match changes.recv().await {
                Ok(changed) => changed,
                Err(RecvError::Lagged(_)) => Notification::ALL,
                Err(RecvError::Closed) => return None,
            };
            let reply =
                v1::ChangesReply { sites: sites.to_wire().into(), late_sites: late_sites.to_wire().into() };
            Some((Ok(reply), changes))
        });
        changes.take_until(stop.cancelled_owned()).boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_model::cluster::member::{Member, NodeId, View};
    use tidemark_model::cluster::placement::Replication;
    use tidemark_model::data::blocks::sharding::ShardCount;
    use tidemark_model::data::time::EventTime;

    struct FixedClock(EventTime);

    impl Clock for FixedClock {
        fn now(&self) -> EventTime {
            self.0
        }
    }

    fn notifier() -> ChangeNotifier {
        ChangeNotifier::new(Arc::new(FixedClock(
            BucketStart::containing(EventTime::EPOCH).end().plus(LATE_AFTER),
        )))
    }

    #[test]
    fn a_site_is_late_if_any_bucket_of_its_block_is() {
        let changes = notifier();
        let old = BucketStart::containing(EventTime::EPOCH);
        for (buckets, is_late) in [([old.next(), old], true), ([old.next(); 2], false)] {
            changes.mark(std::iter::once("a.com"), &buckets);
            let Notification { sites, late_sites } = changes.take();
            assert_eq!((sites.may_hold("a.com"), late_sites.may_hold("a.com")), (true, is_late));
        }
    }

    #[test]
    fn a_marked_site_is_taken_once() {
        let changes = notifier();
        assert!(!changes.has_subscribers());
        changes.mark(["a.com", "b.com"].into_iter(), &[]);
        let mask = changes.take().sites;
        assert!(mask.may_hold("a.com") && mask.may_hold("b.com"));
        assert!(changes.take().sites.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_change_after_each_notification_wakes_the_notifier() {
        let changes = notifier();
        for _ in 0..3 {
            changes.mark(std::iter::once("a.com"), &[]);
            changes.mark(std::iter::once("a.com"), &[]);
            tokio::time::timeout(GATHER_FOR, changes.dirty.notified()).await.unwrap();
            assert!(!changes.take().sites.is_empty());
        }
        assert!(tokio::time::timeout(GATHER_FOR, changes.dirty.notified()).await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_routing_that_is_published_again_is_no_change() {
        let new_view = || {
            let me = NodeId::new("a").unwrap();
            let view = View::new(vec![Member::node(me.clone(), "a:1")]).unwrap();
            Arc::new(ShardRouting::of(
                me,
                Arc::new(view),
                false,
                ShardCount::new(1).unwrap(),
                Replication::DEFAULT,
            ))
        };
        let changes = Arc::new(notifier());
        let mut received = changes.subscribe(CancellationToken::new());
        let committed = watch::Sender::default();
        let routing = watch::Sender::new(new_view());
        tokio::spawn(changes.run(committed.subscribe(), routing.subscribe(), CancellationToken::new()));
        routing.send_modify(|_| {});
        assert!(tokio::time::timeout(QUIET_FOR, received.next()).await.is_err());
        routing.send_replace(new_view());
        assert!(tokio::time::timeout(QUIET_FOR, received.next()).await.is_ok());
    }

    #[tokio::test]
    async fn a_subscriber_that_lags_receives_all_sites() {
        let changes = notifier();
        let mut received = changes.subscribe(CancellationToken::new());
        let (word, bit) = SiteMask::position("a.com");
        let mut words = [0; WORDS];
        words[word] = bit;
        for _ in 0..MAX_LAG + 5 {
            changes
                .subscribers
                .send(Notification { sites: SiteMask::from_words(words), late_sites: SiteMask::default() })
                .unwrap();
        }
        let first = received.next().await.unwrap().unwrap();
        assert_eq!(SiteMask::from_wire(&first.sites), SiteMask::ALL);
        assert_eq!(first.late_sites, first.sites);
    }
}
