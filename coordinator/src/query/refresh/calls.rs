//! Calls of `Follow`, which the live queries of all sites share.
//!
//! There is no failover: a query that lacks a reply is asked in full.

use crate::admission::Lease;
use crate::cluster::peers::Peers;
use crate::cluster::routing::ReadRouting;
use parking_lot::Mutex;
use prost::Message as _;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::frames::active::ACTIVE_INTERVAL;
use tidemark_model::data::time::EventTime;
use tidemark_proto::{MAX_FOLLOWED_SITES, MAX_QUERIES_PER_CALL, v1};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

/// Time without a further request after which the calls begin. Each call makes a node count the backlogs of all its shards.
const QUIET_FOR: Duration = Duration::from_millis(2);
const MAX_WAITS: usize = 10;

/// Request for the increments of some queries of a site.
pub(super) struct Wanted {
    pub(super) routing: Arc<ReadRouting>,
    pub(super) now: EventTime,
    pub(super) site: String,
    pub(super) is_for_link: bool,
    pub(super) snapshot: u64,
    pub(super) followers: Vec<u64>,
    /// By [node](ReadRouting::first_readers) and follower.
    pub(super) versions: Vec<Vec<u64>>,
    /// Pays for the replies.
    pub(super) memory: Arc<Lease>,
}

/// By node and follower. The list of a node that has failed is empty.
pub(super) type Replies = Vec<Vec<v1::FollowedQuery>>;

/// The calls to all nodes share it, and the last one to drop it wakes the caller.
struct Pending {
    wanted: Wanted,
    replies: Mutex<Replies>,
    caller: Option<oneshot::Sender<Replies>>,
}

impl Drop for Pending {
    fn drop(&mut self) {
        if let Some(caller) = self.caller.take() {
            _ = caller.send(std::mem::take(&mut *self.replies.lock()));
        }
    }
}

/// Requests that share a `FollowedSite`.
type SiteRequests = Vec<Arc<Pending>>;

pub(in crate::query) struct FollowCalls {
    peers: Arc<Peers>,
    /// Longest time without any reply of a node.
    patience: Duration,
    waiting: Mutex<Vec<Pending>>,
}

impl FollowCalls {
    pub(in crate::query) fn new(peers: Arc<Peers>, patience: Duration) -> Arc<Self> {
        Arc::new(Self { peers, patience, waiting: Mutex::default() })
    }

    pub(super) fn ask(self: &Arc<Self>, wanted: Wanted) -> oneshot::Receiver<Replies> {
        debug_assert!(wanted.followers.len() <= MAX_QUERIES_PER_CALL);
        let (caller, replied) = oneshot::channel();
        let replies = Mutex::new(vec![Vec::new(); wanted.versions.len()]);
        let mut waiting = self.waiting.lock();
        if waiting.is_empty() {
            tokio::spawn(Arc::clone(self).gather());
        }
        waiting.push(Pending { wanted, replies, caller: Some(caller) });
        replied
    }

    async fn gather(self: Arc<Self>) {
        for _ in 0..MAX_WAITS {
            let before = self.waiting.lock().len();
            sleep(QUIET_FOR).await;
            if self.waiting.lock().len() == before {
                break;
            }
        }
        let waiting = std::mem::take(&mut *self.waiting.lock());
        self.start_calls(waiting.into_iter().map(Arc::new).collect());
    }

    fn start_calls(self: &Arc<Self>, mut all: Vec<Arc<Pending>>) {
        all.sort_by(|a, b| (a.call_key(), a.site_key()).cmp(&(b.call_key(), b.site_key())));
        for together in all.chunk_by(|a, b| a.call_key() == b.call_key()) {
            let Wanted { routing, now, .. } = &together[0].wanted;
            for sites in by_site(together).chunks(MAX_FOLLOWED_SITES) {
                for (node, (peer, shards)) in routing.first_readers().iter().enumerate() {
                    let request = v1::FollowRequest {
                        shards: shards.clone(),
                        shard_count: routing.shard_count(),
                        nodes: routing.settled_nodes().to_vec(),
                        as_of_ms: now.as_unix_ms(),
                        sites: sites.iter().map(|requests| followed_site(requests, node)).collect(),
                    };
                    tokio::spawn(Arc::clone(self).call(peer.address.clone(), request, node, sites.to_vec()));
                }
            }
        }
    }

    async fn call(
        self: Arc<Self>,
        address: String,
        request: v1::FollowRequest,
        node: usize,
        mut sites: Vec<SiteRequests>,
    ) {
        let mut view_changes = self.peers.view_changes();
        let calling = async {
            let mut client = self.peers.cluster(&address).ok()?;
            // The head of a response needs no query, so it tells a frozen node early.
            let response = timeout(self.patience / 2, client.follow(request)).await.ok()?;
            let mut replies = response.ok()?.into_inner();
            while let Some(reply) = timeout(self.patience, replies.message()).await.ok()?.ok()? {
                deliver(std::mem::take(sites.get_mut(reply.site as usize)?), node, reply.queries);
            }
            Some(())
        };
        tokio::select! {
            biased;
            ended = calling => if ended.is_none() {
                tracing::debug!(%address, "following live queries failed");
            },
            () = view_changes.next() => {}
        }
    }
}

impl Pending {
    /// A call has one time. It stands for all times between the same two steps of the window of `active`.
    fn call_key(&self) -> (usize, [i64; 2]) {
        let now_ms = self.wanted.now.as_unix_ms();
        let steps = [now_ms - 1, now_ms].map(|ms| ms.div_euclid(ACTIVE_INTERVAL.as_millis() as i64));
        (Arc::as_ptr(&self.wanted.routing).addr(), steps)
    }

    fn site_key(&self) -> (&str, bool, u64) {
        (&self.wanted.site, self.wanted.is_for_link, self.wanted.snapshot)
    }
}

fn by_site(sorted: &[Arc<Pending>]) -> Vec<SiteRequests> {
    let mut sites: Vec<SiteRequests> = Vec::new();
    let mut followers = 0;
    for pending in sorted {
        followers += pending.wanted.followers.len();
        match sites.last_mut() {
            Some(site) if followers <= MAX_QUERIES_PER_CALL && site[0].site_key() == pending.site_key() => {
                site.push(Arc::clone(pending));
            }
            _ => {
                followers = pending.wanted.followers.len();
                sites.push(vec![Arc::clone(pending)]);
            }
        }
    }
    sites
}

fn followed_site(requests: &[Arc<Pending>], node: usize) -> v1::FollowedSite {
    let (site, is_for_link, snapshot) = requests[0].site_key();
    let mut site =
        v1::FollowedSite { site: site.to_owned(), is_for_link, snapshot, ..v1::FollowedSite::default() };
    for pending in requests {
        site.followers.extend(&pending.wanted.followers);
        site.known_versions.extend(&pending.wanted.versions[node]);
    }
    site
}

fn deliver(requests: SiteRequests, node: usize, queries: Vec<v1::FollowedQuery>) {
    let asked: usize = requests.iter().map(|pending| pending.wanted.followers.len()).sum();
    if queries.len() != asked {
        return;
    }
    let mut queries = queries.into_iter();
    for pending in requests {
        let own: Vec<v1::FollowedQuery> = queries.by_ref().take(pending.wanted.followers.len()).collect();
        if pending.wanted.memory.grow(own.iter().map(|query| query.encoded_len()).sum()).is_ok() {
            pending.replies.lock()[node] = own;
        }
    }
}
