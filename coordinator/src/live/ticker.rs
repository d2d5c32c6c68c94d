//! The common beat of a site's live queries.
//!
//! Time is divided into slots of nineteen twentieths of the interval, so a change that just missed a tick shows within the interval. A slot has at most
//! one tick. That of a quiet site comes with its first change, and that of a busy one at the start of the slot. So all busy sites tick
//! together, and share one call to each node.

use super::change_notifier::{ChangeListener, ChangeNotifier};
use super::context::UpstreamContext;
use super::group::Group;
use crate::admission::SharedTurns;
use crate::cluster::peers::Peers;
use crate::screen::PastStamps;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tidemark_server::access::Caller;
use tokio::sync::mpsc;
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, sleep_until};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Time for which a round may join a tick that has begun. A notification wakes the upstreams one after another.
const OPEN_FOR: Duration = Duration::from_millis(10);

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct TickerKey {
    site: String,
    interval: Duration,
    /// Only screens need a snapshot that lasts beyond a call.
    is_in_screen: bool,
    is_for_link: bool,
}

/// Tickers of all sites, and their notifier. Each runs while it is in use.
#[derive(Default)]
pub(super) struct Tickers {
    by_key: BTreeMap<TickerKey, Weak<Ticker>>,
    notifier: Weak<ChangeNotifier>,
}

impl Tickers {
    pub(super) fn notifier(&mut self, peers: &Arc<Peers>) -> Arc<ChangeNotifier> {
        let notifier = self.notifier.upgrade().unwrap_or_else(|| ChangeNotifier::start(Arc::clone(peers)));
        self.notifier = Arc::downgrade(&notifier);
        notifier
    }

    pub(super) fn for_group(
        &mut self,
        group: &Group,
        caller: &Caller,
        context: &UpstreamContext,
    ) -> Arc<Ticker> {
        let site = group.queries[0].site();
        let key = TickerKey {
            site: site.name().to_owned(),
            interval: group.interval,
            is_in_screen: group.is_in_screen,
            is_for_link: matches!(caller, Caller::Link(_)),
        };
        if let Some(ticker) = self.by_key.get(&key).and_then(Weak::upgrade) {
            return ticker;
        }
        self.by_key.retain(|_, ticker| ticker.strong_count() > 0);
        let (upstreams, started) = mpsc::unbounded_channel::<BoxFuture<'static, ()>>();
        // A forced pause between two upstreams would divide their call.
        let running = UnboundedReceiverStream::new(started).for_each_concurrent(None, std::convert::identity);
        tokio::spawn(unconstrained(running));
        let notifier = self.notifier(&context.peers);
        let listener = notifier.listen(site);
        let ticker = Arc::new(Ticker {
            newest: Mutex::new(Tick::start(0, &listener, context)),
            listener,
            notifier,
            slot: group.interval * 19 / 20,
            upstreams,
        });
        self.by_key.insert(key, Arc::downgrade(&ticker));
        ticker
    }
}

pub(super) struct Ticker {
    pub(super) listener: Arc<ChangeListener>,
    pub(super) notifier: Arc<ChangeNotifier>,
    slot: Duration,
    newest: Mutex<Arc<Tick>>,
    /// The limit on subscriptions bounds it.
    upstreams: mpsc::UnboundedSender<BoxFuture<'static, ()>>,
}

impl Ticker {
    /// Runs an upstream in the common task, until the guard is dropped.
    pub(super) fn spawn(&self, upstream: BoxFuture<'static, ()>) -> DropGuard {
        let stop = CancellationToken::new();
        let running = stop.clone().run_until_cancelled_owned(upstream);
        // Without the task, the upstream ends at once, and its subscribers reconnect.
        _ = self.upstreams.send(Box::pin(async move { _ = running.await }));
        stop.drop_guard()
    }

    /// Returns the name of the newest tick.
    pub(super) fn passed(&self) -> u64 {
        self.newest.lock().name
    }

    /// Waits for a tick after the one that has `passed`.
    pub(super) async fn next(&self, passed: u64, context: &UpstreamContext) -> Arc<Tick> {
        let asked_at = Instant::now();
        loop {
            let due = {
                let mut newest = self.newest.lock();
                if newest.name != passed && newest.started + OPEN_FOR >= asked_at {
                    return Arc::clone(&newest);
                }
                let due = self.end_of_slot(newest.started);
                if due <= Instant::now() {
                    *newest = Tick::start(context.queries.unique_name(), &self.listener, context);
                    return Arc::clone(&newest);
                }
                due
            };
            sleep_until(due).await;
        }
    }

    fn end_of_slot(&self, time: Instant) -> Instant {
        let elapsed = (time - self.notifier.started_at).as_nanos() % self.slot.as_nanos();
        time + (self.slot - Duration::from_nanos(elapsed as u64))
    }
}

pub(super) struct Tick {
    /// Also the name of its snapshot.
    pub(super) name: u64,
    /// Changes of the site that its snapshot is sure to have.
    pub(super) changes: u64,
    started: Instant,
    pub(super) stamps: Arc<PastStamps>,
    pub(super) turns: Arc<SharedTurns>,
}

impl Tick {
    fn start(name: u64, listener: &ChangeListener, context: &UpstreamContext) -> Arc<Self> {
        // In this order, because a change that the stamps lack must cause another tick.
        let changes = listener.changes();
        let stamps = listener.past_stamps();
        let turns = SharedTurns::new(&context.short_ranges);
        Arc::new(Self { name, changes, started: Instant::now(), stamps, turns })
    }
}
