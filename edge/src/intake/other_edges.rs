//! Exchange with the other edges of a site, through the nodes.
//!
//! Invariants:
//! * An id is published only after its post is stored, so no event is lost to it.
//! * No post waits for the exchange. Without a node, each edge counts as if it were alone.

use super::IntakeParts;
use crate::config::EdgeConfig;
use crate::event::visitor::Visitors;
use crate::known_sites::KnownSites;
use crate::metrics::EdgeMetrics;
use crate::visits::budget::{MemoryBudget, RETRY_WINDOW};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::quota::fair_tables::{Evictions, FairTable, FairTables};
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_proto::v1::edges_client::EdgesClient;
use tidemark_proto::{MAX_MESSAGE_BYTES, v1};
use tidemark_server::backoff::Backoff;
use tidemark_server::net::link::{Link, LinkPool};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Hashes of one call.
const MAX_IDS: usize = 100_000;
/// Pause between two calls of an edge that knows of no other one.
const PAUSE_IF_ALONE: Duration = Duration::from_secs(1);
const ALONE_AFTER: Duration = Duration::from_secs(600);
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(2);
/// Nodes end a poll after ten seconds.
const POLL_TIMEOUT: Duration = Duration::from_secs(12);
const BACKOFF: Backoff = Backoff { first: Duration::from_millis(100), most: Duration::from_secs(10) };

pub(super) struct OtherEdges {
    edge: u64,
    sites: KnownSites,
    nodes: Vec<String>,
    links: LinkPool,
    visitors: Arc<Visitors>,
    clock: Arc<dyn Clock>,
    metrics: EdgeMetrics,
    spare_ids: usize,
    state: Mutex<ExchangeState>,
    has_unpublished: Notify,
    has_company: Notify,
}

struct ExchangeState {
    posts: FairTables<PostIds>,
    unpublished: Hashes,
    unreported_evictions: u32,
    last_heard: Option<Instant>,
}

/// Ids of other edges' posts.
#[derive(Default)]
struct PostIds {
    all: HashSet<u64>,
    by_age: VecDeque<(u64, EventTime)>,
}

impl PostIds {
    fn forget_before(&mut self, time: EventTime, most: usize) {
        let old = self.by_age.iter().take(most).take_while(|(_, learned)| *learned < time).count();
        self.forget_oldest(old);
    }

    fn forget_oldest(&mut self, count: usize) {
        for (id, _) in self.by_age.drain(..count) {
            self.all.remove(&id);
        }
        if self.by_age.capacity() > 3 * self.by_age.len() {
            self.all.shrink_to(2 * self.by_age.len());
            self.by_age.shrink_to(2 * self.by_age.len());
        }
    }
}

impl FairTable for PostIds {
    fn size(&self) -> usize {
        self.by_age.len()
    }

    fn make_room(&mut self) {
        self.forget_oldest(self.by_age.len().div_ceil(8));
    }
}

/// Hashes by site for one call. Those beyond [`MAX_IDS`] are dropped.
#[derive(Default)]
pub(crate) struct Hashes {
    by_site: BTreeMap<String, v1::SiteHashes>,
    count: usize,
}

impl Hashes {
    pub(super) fn add_post(&mut self, site: &str, id: u64) {
        if let Some(hashes) = self.room(site, 1) {
            hashes.posts.push(id);
        }
    }

    pub(crate) fn add_reader(&mut self, site: &str, hash: u64, time_ms: i64) {
        if let Some(hashes) = self.room(site, 1) {
            hashes.readers.push(hash);
            hashes.reader_times_ms.push(time_ms);
        }
    }

    pub(crate) fn into_sites(self) -> impl Iterator<Item = v1::SiteHashes> {
        self.by_site.into_values()
    }

    fn room(&mut self, site: &str, count: usize) -> Option<&mut v1::SiteHashes> {
        self.count = Some(self.count + count).filter(|&count| count <= MAX_IDS)?;
        if !self.by_site.contains_key(site) {
            self.by_site.insert(
                site.to_owned(),
                v1::SiteHashes { site: site.to_owned(), ..v1::SiteHashes::default() },
            );
        }
        self.by_site.get_mut(site)
    }
}

impl OtherEdges {
    pub(super) fn new(config: &EdgeConfig, parts: &IntakeParts) -> Self {
        let mut announcement = Hashes::default();
        for site in parts.sites.get().names() {
            announcement.room(site, 0);
        }
        let ids = MemoryBudget::new(config.memory_budget_bytes).other_ids;
        let posts = FairTables::new(ids.limit, PostIds::default);
        Self {
            edge: parts.producer.as_u128() as u64,
            sites: parts.sites.clone(),
            nodes: config.plain_nodes(),
            links: LinkPool::new(Arc::clone(&parts.connect)),
            visitors: Arc::clone(&parts.visitors),
            clock: Arc::clone(&parts.clock),
            metrics: parts.metrics.clone(),
            spare_ids: ids.spare,
            state: Mutex::new(ExchangeState {
                posts,
                unpublished: announcement,
                unreported_evictions: 0,
                last_heard: None,
            }),
            has_unpublished: Notify::new(),
            has_company: Notify::new(),
        }
    }

    pub(super) fn have_posts(&self) -> bool {
        !self.state.lock().posts.is_empty()
    }

    pub(super) fn have_posts_for(&self, site: &str) -> bool {
        self.state.lock().posts.get(site).is_some_and(|ids| !ids.all.is_empty())
    }

    pub(super) fn have_stored(&self, site: &str, id: u64) -> bool {
        self.state.lock().posts.get(site).is_some_and(|ids| ids.all.contains(&id))
    }

    /// Trims the ids for which no retry is due. Returns the evictions since the last call.
    pub(super) fn forget_old(&self, now: EventTime) -> Evictions {
        let posts = &mut self.state.lock().posts;
        posts.trim(self.spare_ids, |ids, most| ids.forget_before(now.minus(RETRY_WINDOW), most));
        posts.take_evictions()
    }

    /// Queues evictions for a node, because coordinators judge the cluster without knowing its edges.
    pub(super) fn report_evictions(&self, evictions: u64) {
        if evictions > 0 {
            let unreported = &mut self.state.lock().unreported_evictions;
            *unreported = u32::try_from(u64::from(*unreported) + evictions).unwrap_or(u32::MAX);
            self.has_unpublished.notify_one();
        }
    }

    /// Queues the hashes of stored posts.
    pub(super) fn publish(&self, sites: Vec<v1::SiteHashes>) {
        let mut state = self.state.lock();
        for new in sites {
            let Some(queued) = state.unpublished.room(&new.site, new.posts.len() + new.readers.len()) else {
                continue;
            };
            queued.posts.extend(new.posts);
            queued.readers.extend(new.readers);
            queued.reader_times_ms.extend(new.reader_times_ms);
            self.has_unpublished.notify_one();
        }
    }

    /// Runs until `stop`, and then publishes the last hashes.
    pub(super) async fn exchange(&self, stop: &CancellationToken) {
        tokio::select! {
            biased;
            () = self.keep_publishing(stop) => {}
            () = self.keep_polling() => {}
        }
    }

    async fn keep_publishing(&self, stop: &CancellationToken) {
        let mut route = Route::default();
        loop {
            let is_last = stop.is_cancelled();
            let sites: Vec<_> = std::mem::take(&mut self.state.lock().unpublished).into_sites().collect();
            let evictions = std::mem::take(&mut self.state.lock().unreported_evictions);
            let is_sent = (sites.is_empty() && evictions == 0)
                || self.send(&route, sites.clone(), evictions).await.is_some();
            if is_last {
                return;
            }
            if is_sent {
                route.failures = 0;
                stop.run_until_cancelled(self.until_due()).await;
            } else {
                self.publish(sites);
                self.report_evictions(evictions.into());
                stop.run_until_cancelled(sleep(route.fail())).await;
            }
        }
    }

    async fn until_due(&self) {
        let is_alone = self.state.lock().last_heard.is_none_or(|heard| heard.elapsed() > ALONE_AFTER);
        if is_alone {
            _ = timeout(PAUSE_IF_ALONE, self.has_company.notified()).await;
        }
        self.has_unpublished.notified().await;
    }

    async fn send(&self, route: &Route, sites: Vec<v1::SiteHashes>, evictions: u32) -> Option<()> {
        let request = v1::PublishRequest { edge: self.edge, sites, is_forwarded: false, evictions };
        let mut client = self.client(route)?;
        timeout(PUBLISH_TIMEOUT, client.publish(request)).await.ok()?.ok().map(drop)
    }

    async fn keep_polling(&self) {
        let mut route = Route::default();
        let mut request = v1::PollRequest { edge: self.edge, ..v1::PollRequest::default() };
        let mut sites = self.sites.changes();
        loop {
            request.sites = sites.borrow_and_update().names().map(str::to_owned).collect();
            let reply = tokio::select! {
                biased;
                _ = sites.changed() => continue,
                reply = self.poll(&route, request.clone()), if !request.sites.is_empty() => reply,
            };
            let Some(reply) = reply else {
                sleep(route.fail()).await;
                continue;
            };
            route.failures = 0;
            request.log = reply.log;
            request.position = reply.position;
            for hashes in &reply.sites {
                self.learn(hashes);
            }
        }
    }

    async fn poll(&self, route: &Route, request: v1::PollRequest) -> Option<v1::PollReply> {
        let mut client = self.client(route)?;
        let reply = timeout(POLL_TIMEOUT, client.poll(request)).await.ok()?.ok()?;
        Some(reply.into_inner())
    }

    fn learn(&self, hashes: &v1::SiteHashes) {
        self.visitors.add_readers(hashes, self.clock.now());
        self.state.lock().last_heard = Some(Instant::now());
        self.metrics.posts_of_other_edges.add(self.remember(hashes) as u64);
        self.has_company.notify_one();
    }

    /// Adds the ids of stored posts, or of single events. Returns the number of new ones.
    pub(super) fn remember(&self, hashes: &v1::SiteHashes) -> usize {
        let now = self.clock.now();
        self.state.lock().posts.update(&hashes.site, |PostIds { all, by_age }| {
            let before = by_age.len();
            by_age.extend(hashes.posts.iter().copied().filter(|&id| all.insert(id)).map(|id| (id, now)));
            by_age.len() - before
        })
    }

    fn client(&self, route: &Route) -> Option<EdgesClient<Link>> {
        let link = self.links.to(&self.nodes[route.turn.checked_rem(self.nodes.len())?]).ok()?;
        Some(EdgesClient::new(link).max_decoding_message_size(MAX_MESSAGE_BYTES))
    }
}

/// Choice of the node, which stays until a call fails.
#[derive(Default)]
struct Route {
    turn: usize,
    failures: u32,
}

impl Route {
    /// Returns the pause before the next node is called.
    fn fail(&mut self) -> Duration {
        self.turn += 1;
        self.failures = self.failures.saturating_add(1);
        BACKOFF.delay(self.failures, 1.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_that_wait_for_a_node_are_bounded() {
        let mut hashes = Hashes::default();
        for id in 0..=MAX_IDS as u64 {
            hashes.add_post("a.example", id);
        }
        assert_eq!(hashes.into_sites().map(|site| site.posts.len()).sum::<usize>(), MAX_IDS);
    }

    #[test]
    fn only_ids_from_before_a_time_are_spared() {
        let by_age = (0..4).map(|id| (id, EventTime::from_unix_ms(id as i64))).collect();
        let mut ids = PostIds { all: (0..4).collect(), by_age };
        ids.forget_before(EventTime::from_unix_ms(3), 1);
        assert_eq!(ids.all, HashSet::from([1, 2, 3]));
        ids.forget_before(EventTime::from_unix_ms(3), 9);
        assert_eq!(ids.all, HashSet::from([3]));
    }
}
