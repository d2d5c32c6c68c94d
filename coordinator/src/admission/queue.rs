//! Queue in which no site waits behind the backlog of another.
//!
//! A reader first waits for a turn of its site, and only then for a common one. Shared links have turns of their own.

use super::Reader;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tidemark_proto::MAX_QUERIES_PER_CALL;
use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::sleep;

/// Time after which the next reader begins beside a slow one. A loading card may wait minutes for the nodes.
const LONGEST_TURN: Duration = Duration::from_mins(1);

pub(crate) struct FairQueue {
    editors: Lane,
    links: Lane,
}

struct Lane {
    per_site: usize,
    sites: Mutex<BTreeMap<Arc<str>, Weak<Semaphore>>>,
    common: Arc<Semaphore>,
}

/// Right to run, until it is dropped.
pub(crate) struct Turn {
    _permits: Arc<Mutex<Vec<OwnedSemaphorePermit>>>,
    _expiry: JoinSet<()>,
}

impl Turn {
    fn new(permits: Vec<OwnedSemaphorePermit>) -> Self {
        let permits = Arc::new(Mutex::new(permits));
        let held = Arc::downgrade(&permits);
        let mut expiry = JoinSet::new();
        expiry.spawn(async move {
            sleep(LONGEST_TURN).await;
            if let Some(permits) = held.upgrade() {
                permits.lock().clear();
            }
        });
        Self { _permits: permits, _expiry: expiry }
    }
}

impl FairQueue {
    /// Creates a queue with these turns at a time for a site, and for its links. All sites together have half as many more.
    pub(crate) fn new(per_site: usize, for_links_per_site: usize) -> Self {
        Self { editors: Lane::new(per_site), links: Lane::new(for_links_per_site) }
    }

    /// Waits for a turn. Call it in a task of its own: a future that a slow client stops polling would keep the turn.
    pub(crate) async fn turn(&self, reader: &Reader) -> Turn {
        let lane = if reader.is_link { &self.links } else { &self.editors };
        // The semaphores are never closed.
        let own = lane.site_turns(&reader.site).acquire_owned().await.ok();
        let common = Arc::clone(&lane.common).acquire_owned().await.ok();
        Turn::new(own.into_iter().chain(common).collect())
    }
}

/// Turns that as many queries share as fit into a call.
pub(crate) struct SharedTurns {
    queue: Arc<FairQueue>,
    newest: Mutex<Weak<OnceCell<Turn>>>,
}

impl SharedTurns {
    pub(crate) fn new(queue: &Arc<FairQueue>) -> Arc<Self> {
        Arc::new(Self { queue: Arc::clone(queue), newest: Mutex::default() })
    }

    pub(super) async fn turn(&self, reader: &Reader) -> Arc<OnceCell<Turn>> {
        let turn = {
            let mut newest = self.newest.lock();
            let has_room = newest.strong_count() < MAX_QUERIES_PER_CALL;
            let turn = newest.upgrade().filter(|_| has_room).unwrap_or_default();
            *newest = Arc::downgrade(&turn);
            turn
        };
        turn.get_or_init(|| self.queue.turn(reader)).await;
        turn
    }
}

impl Lane {
    fn new(per_site: usize) -> Self {
        let common = Arc::new(Semaphore::new(per_site + per_site.div_ceil(2)));
        Self { per_site, sites: Mutex::default(), common }
    }

    fn site_turns(&self, site: &Arc<str>) -> Arc<Semaphore> {
        let mut sites = self.sites.lock();
        if let Some(turns) = sites.get(site).and_then(Weak::upgrade) {
            return turns;
        }
        if sites.len().is_multiple_of(64) {
            sites.retain(|_, turns| turns.strong_count() > 0);
        }
        let turns = Arc::new(Semaphore::new(self.per_site));
        sites.insert(Arc::clone(site), Arc::downgrade(&turns));
        turns
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_server::access::Caller;
    use tokio::time::Instant;

    #[tokio::test(start_paused = true)]
    async fn the_next_reader_waits_until_a_turn_is_dropped_or_expires() {
        let queue = FairQueue::new(1, 1);
        let reader = Reader::new("a.example", &Caller::Anyone);
        let start = Instant::now();
        drop(queue.turn(&reader).await);
        let _slow = queue.turn(&reader).await;
        assert_eq!(start.elapsed(), Duration::ZERO);
        let _next = queue.turn(&reader).await;
        assert_eq!(start.elapsed().as_secs(), LONGEST_TURN.as_secs());
    }
}
