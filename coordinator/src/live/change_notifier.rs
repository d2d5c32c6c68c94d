//! Notifies upstreams of changes on the nodes.
//!
//! Listeners learn the content of a change by querying the nodes again.
//!
//! A missed change is recovered: all listeners are notified whenever a stream breaks or the view changes.

use crate::cluster::peers::Peers;
use crate::screen::PastStamps;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tidemark_model::cluster::site_mask::SiteMask;
use tidemark_model::data::web::canonical::{listed_sites, site_spellings};
use tidemark_model::query::SiteSelection;
use tidemark_proto::v1;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;
use tonic::{Status, Streaming};

/// Pause before a broken stream is opened again. Also the interval of notifications for a node that does not report changes.
const RECONNECT_PAUSE: Duration = Duration::from_secs(1);

/// Follows the changes of all nodes. Dropping it closes the streams.
pub(super) struct ChangeNotifier {
    listeners: Arc<ChangeListeners>,
    pub(super) started_at: Instant,
    _following: AbortOnDropHandle<()>,
}

impl ChangeNotifier {
    /// Starts following the nodes in the view.
    pub(super) fn start(peers: Arc<Peers>) -> Arc<Self> {
        let listeners = Arc::new(ChangeListeners::default());
        let following = tokio::spawn(follow(peers, Arc::clone(&listeners)));
        Arc::new(Self {
            listeners,
            started_at: Instant::now(),
            _following: AbortOnDropHandle::new(following),
        })
    }

    /// Registers a listener for changes of these sites.
    pub(super) fn listen(&self, sites: &SiteSelection) -> Arc<ChangeListener> {
        let spellings =
            sites.listed().map(|sites| Vec::from_iter(listed_sites(sites).flat_map(site_spellings)));
        let mask = spellings.map_or(SiteMask::ALL, |spellings| SiteMask::for_sites(&spellings));
        let listener = Arc::new(ChangeListener::default());
        let mut listeners = self.listeners.0.lock();
        listeners.retain(|(_, listener)| listener.strong_count() > 0);
        listeners.push((mask, Arc::downgrade(&listener)));
        listener
    }
}

#[derive(Default)]
pub(super) struct ChangeListener {
    /// Replaced after each change of the past.
    past_stamps: Mutex<Arc<PastStamps>>,
    changes: AtomicU64,
    notify: Notify,
}

impl ChangeListener {
    /// Returns the number of notifications so far.
    pub(super) fn changes(&self) -> u64 {
        self.changes.load(Ordering::SeqCst)
    }

    pub(super) fn past_stamps(&self) -> Arc<PastStamps> {
        Arc::clone(&self.past_stamps.lock())
    }

    /// Waits until there are more than `seen`.
    pub(super) async fn changed(&self, seen: u64) {
        let notified = self.notify.notified();
        if self.changes() == seen {
            notified.await;
        }
    }
}

#[derive(Default)]
struct ChangeListeners(Mutex<Vec<(SiteMask, Weak<ChangeListener>)>>);

impl ChangeListeners {
    fn notify_all(&self) {
        self.notify(&v1::ChangesReply::default());
    }

    fn notify(&self, change: &v1::ChangesReply) {
        let sites = SiteMask::from_wire(&change.sites);
        let late_sites = SiteMask::from_wire(&change.late_sites);
        for (mask, listener) in &*self.0.lock() {
            let is_late = mask.overlaps(&late_sites);
            if (is_late || mask.overlaps(&sites))
                && let Some(listener) = listener.upgrade()
            {
                if is_late {
                    *listener.past_stamps.lock() = Arc::default();
                }
                listener.changes.fetch_add(1, Ordering::SeqCst);
                listener.notify.notify_waiters();
            }
        }
    }
}

/// Keeps a stream open to each node in the view. Never returns.
async fn follow(peers: Arc<Peers>, listeners: Arc<ChangeListeners>) {
    let mut view_changes = peers.view_changes();
    let mut settings = peers.settings.changes();
    let mut followed: BTreeSet<String> = BTreeSet::new();
    let mut streams: FuturesUnordered<BoxFuture<'static, String>> = FuturesUnordered::new();
    loop {
        let addresses: BTreeSet<String> =
            peers.routing().view().nodes().map(|node| node.address.clone()).collect();
        for address in &addresses {
            if followed.insert(address.clone()) {
                let peers = Arc::clone(&peers);
                let listeners = Arc::clone(&listeners);
                streams.push(Box::pin(follow_node(peers, address.clone(), listeners)));
            }
        }
        tokio::select! {
            biased;
            () = view_changes.next() => listeners.notify_all(),
            Ok(()) = settings.changed() => listeners.notify_all(),
            // The stream broke. The next iteration opens it again if the node is still in the view.
            Some(address) = streams.next() => {
                followed.remove(&address);
            }
        }
    }
}

/// Notifies listeners of a node's changes until its stream breaks. Returns the address.
async fn follow_node(peers: Arc<Peers>, address: String, listeners: Arc<ChangeListeners>) -> String {
    let error = match open(&peers, &address).await {
        Ok(mut stream) => {
            // Changes before the stream was open are not reported.
            listeners.notify_all();
            loop {
                match stream.message().await {
                    Ok(Some(change)) => listeners.notify(&change),
                    Ok(None) => break None,
                    Err(status) => break Some(status),
                }
            }
        }
        Err(status) => Some(status),
    };
    if let Some(error) = error {
        tracing::debug!(%address, %error, "stream of changes broke");
    }
    sleep(RECONNECT_PAUSE).await;
    listeners.notify_all();
    address
}

async fn open(peers: &Peers, address: &str) -> Result<Streaming<v1::ChangesReply>, Status> {
    let mut client = peers.cluster(address).map_err(|error| Status::unavailable(error.to_string()))?;
    Ok(client.watch_changes(v1::ChangesRequest {}).await?.into_inner())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stamps_of_the_past_end_with_a_late_event_of_their_site() {
        let [own, other] = ["a.example", "b.example"].map(|site| SiteMask::for_sites(&[site.to_owned()]));
        let listener = Arc::new(ChangeListener::default());
        let listeners = ChangeListeners(Mutex::new(vec![(own, Arc::downgrade(&listener))]));
        for (late, are_kept) in [(other, true), (own, false)] {
            let before = listener.past_stamps();
            let late_sites = late.to_wire().into();
            listeners.notify(&v1::ChangesReply { sites: own.to_wire().into(), late_sites });
            assert_eq!(Arc::ptr_eq(&before, &listener.past_stamps()), are_kept);
        }
        assert_eq!(listener.changes(), 2);
    }
}
