//! Sign-outs that coordinators exchange through this node.
//!
//! Replies come from memory, so sign-outs also spread during an outage of the store. The polls of coordinators drive the retries.

use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::sign_outs;
use tidemark_history::store::{Store, StoreError};
use tidemark_model::cluster::sign_outs::{SignOut, SignOuts};
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;
use tidemark_server::log_throttle::LogThrottle;
use tokio::sync::OwnedMutexGuard;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

/// Interval of listings without a change. They find sign-outs that no running coordinator has.
const LIST_INTERVAL: Duration = Duration::from_secs(150);
const STORE_WAIT: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(crate) struct SignOutCache {
    state: Mutex<CacheState>,
    /// Locked during a synchronization.
    last_sync: Arc<tokio::sync::Mutex<Option<LastSync>>>,
    failures: LogThrottle,
}

#[derive(Default)]
struct CacheState {
    sign_outs: SignOuts,
    has_read_store: bool,
}

#[derive(Clone, Copy)]
struct LastSync {
    at: Instant,
    digest: u64,
}

impl SignOutCache {
    /// `store` is `None` until its identity is known.
    pub(crate) async fn exchange(
        self: &Arc<Self>,
        store: Option<&Store>,
        request: v1::SignOutsRequest,
        now: EventTime,
    ) -> v1::SignOutsReply {
        self.state.lock().sign_outs.merge(request.add.iter().filter_map(|text| SignOut::parse(text)), now);
        if let Some(store) = store {
            let last_sync = Arc::clone(&self.last_sync);
            if request.waits_for_store {
                let synced = async { self.spawn_sync(last_sync.lock_owned().await, store, now).await };
                // The task goes on after the timeout, and logs its failure.
                _ = timeout(STORE_WAIT, synced).await;
            } else if let Ok(last_sync) = last_sync.try_lock_owned()
                && last_sync.is_none_or(|last| self.is_outdated(last))
            {
                self.spawn_sync(last_sync, store, now);
            }
        }
        let state = self.state.lock();
        let is_same = state.sign_outs.digest() == request.digest;
        let sign_outs =
            if is_same { Vec::new() } else { state.sign_outs.all().iter().map(SignOut::to_string).collect() };
        v1::SignOutsReply { is_same, sign_outs, complete: state.has_read_store }
    }

    fn is_outdated(&self, last: LastSync) -> bool {
        last.at.elapsed() >= LIST_INTERVAL || last.digest != self.state.lock().sign_outs.digest()
    }

    fn spawn_sync(
        self: &Arc<Self>,
        mut last_sync: OwnedMutexGuard<Option<LastSync>>,
        store: &Store,
        now: EventTime,
    ) -> JoinHandle<()> {
        let cache = Arc::clone(self);
        let store = store.clone();
        tokio::spawn(async move {
            let outcome = cache.sync(&store, now).await;
            if let Err(error) = &outcome
                && let Some(left_out) = cache.failures.due()
            {
                tracing::warn!(%error, left_out, "cannot synchronize sign-outs with the store");
            }
            *last_sync = outcome.ok();
        })
    }

    async fn sync(&self, store: &Store, now: EventTime) -> Result<LastSync, StoreError> {
        let stored = sign_outs::read(store).await?;
        let wanted = {
            let mut state = self.state.lock();
            state.sign_outs.merge(stored.iter().copied(), now);
            state.has_read_store = true;
            state.sign_outs.clone()
        };
        sign_outs::replace(store, &stored, wanted.all()).await?;
        Ok(LastSync { at: Instant::now(), digest: wanted.digest() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_sign_out_spreads_without_the_store_is_stored_later_and_is_deleted_when_it_expires() {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::open(&folder.path().to_str().unwrap().parse().unwrap()).unwrap();
        let sign_out =
            SignOut { at: EventTime::EPOCH, until: EventTime::from_unix_ms(9), owner: 1, session: 2 };
        let read = v1::SignOutsRequest { waits_for_store: true, ..v1::SignOutsRequest::default() };
        let add = v1::SignOutsRequest { add: vec![sign_out.to_string()], ..read.clone() };
        let first = Arc::new(SignOutCache::default());
        let reply = first.exchange(None, add.clone(), sign_out.at).await;
        assert_eq!((&reply.sign_outs, reply.complete), (&add.add, false));

        first.exchange(Some(&store), v1::SignOutsRequest::default(), sign_out.at).await;
        drop(first.last_sync.lock().await);
        let second = Arc::new(SignOutCache::default());
        let reply = second.exchange(Some(&store), read.clone(), sign_out.at).await;
        assert_eq!((&reply.sign_outs, reply.complete), (&add.add, true));

        assert!(second.exchange(Some(&store), read, sign_out.until).await.is_same);
        assert!(sign_outs::read(&store).await.unwrap().is_empty());
    }
}
