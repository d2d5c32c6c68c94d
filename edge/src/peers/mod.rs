//! The edges of a cluster act as one: each site has an owner among them, which places all of its posts.
//!
//! An edge that gets a post checks its origin and its rates, and passes it to the owner. So whoever a post names, by address, by name or by an
//! order, it meets all earlier ones. Rendezvous hashing ranks the edges of a site. The first two keep each other's [memory](crate::readers), so
//! the second one goes on where the first one has stopped.
//!
//! Nodes only introduce edges to each other (`check_in`). The edges call each other directly (`peer`), and so stay one while nodes are away.
//! If they cannot, a node passes their calls on (`relay`).
//!
//! Invariants:
//! * A post is passed on once. An edge places each post that another one hands it.
//! * An edge that starts, or that has stood still, owns nothing until the others have sent it their memory.
//! * An edge whose token the nodes refuse works with no other edge. The others do not rely on that: they drop it when its token has ended.

pub(crate) mod check_in;
pub(crate) mod message;
mod peer;
mod relay;

pub(crate) use peer::Peer;

use crate::known_sites::KnownSites;
use crate::metrics::EdgeMetrics;
use crate::readers::ReaderMemory;
use bytes::Bytes;
use futures::future::{join, join_all};
use message::{Call, Fitness, Standing};
use parking_lot::{Mutex, RwLock};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical::site_name;
use tidemark_model::data::web::visitor::{Salt, edge_id, key_for_caller};
use tidemark_proto::v1::{self, edges_client::EdgesClient};
use tidemark_server::net::link::{Connect, Link};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Longest wait of a starting edge for nodes and other edges, before it takes posts at all.
const INTRODUCTION: Duration = Duration::from_secs(3);
/// Longest wait for the memory of other edges, before it owns sites.
const CATCH_UP: Duration = Duration::from_secs(30);
/// Age from which a call is not acted on. Its sender may have given up on this edge, and placed the posts elsewhere.
const STALE_AFTER: Duration = Duration::from_secs(2);
/// Interval at which an edge notes that it runs.
const PULSE: Duration = Duration::from_millis(500);
const LAST_CHANGES: Duration = Duration::from_secs(1);
const MAX_FORMER_EDGES: usize = 16;

pub(crate) struct PeersParts {
    pub(crate) memory: Arc<ReaderMemory>,
    pub(crate) sites: KnownSites,
    pub(crate) connect: Arc<dyn Connect>,
    pub(crate) metrics: EdgeMetrics,
    /// Random number of this process.
    pub(crate) run: u64,
    pub(crate) contact: v1::EdgeContact,
    /// Time for which posts for one edge are gathered.
    pub(crate) gather: Duration,
    /// False if some posts must not pass through the nodes, because their site is bound to another region.
    pub(crate) may_relay: bool,
}

pub(crate) struct Peers {
    parts: PeersParts,
    started: Instant,
    roster: RwLock<Roster>,
    room: Mutex<Fitness>,
    has_caught_up: AtomicBool,
    /// Clock of the last pulse, and of the end of the last pause.
    pulse_ms: AtomicU64,
    woke_ms: AtomicU64,
    /// True while nodes refuse the token.
    is_refused: AtomicBool,
    /// True after the first attempt to check in.
    is_introduced: watch::Sender<bool>,
    /// Counts the changes that may rank edges differently.
    changes: watch::Sender<u64>,
    passes: AtomicU64,
    last_event_ms: AtomicI64,
    unreported_evictions: AtomicU64,
    closed: CancellationToken,
}

#[derive(Default)]
struct Roster {
    secret: Bytes,
    id: u64,
    others: BTreeMap<u64, Arc<Peer>>,
    /// Edges that have left, the latest first. One may return while no node can introduce it.
    former: Vec<v1::OtherEdge>,
    /// Node that has answered last.
    node: Option<EdgesClient<Link>>,
}

impl Roster {
    /// Returns the other edges of a site that answer, each with its weight.
    fn of_site<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (u64, &'a Arc<Peer>)> {
        let present =
            self.others.values().filter(move |peer| peer.standing().is_some() && peer.has_site(name));
        present.map(move |peer| (weight(name, peer.id), peer))
    }
}

fn token_id(edge: &v1::OtherEdge) -> &str {
    edge.contact.as_ref().map_or("", |contact| &contact.token)
}

fn weight(site: &str, edge: u64) -> u64 {
    xxh3_64_with_seed(site.as_bytes(), edge)
}

impl Peers {
    pub(crate) fn new(parts: PeersParts) -> Arc<Self> {
        Arc::new(Self {
            parts,
            started: Instant::now(),
            roster: RwLock::default(),
            room: Mutex::default(),
            has_caught_up: AtomicBool::new(false),
            pulse_ms: AtomicU64::new(0),
            woke_ms: AtomicU64::new(0),
            is_refused: AtomicBool::new(false),
            is_introduced: watch::Sender::new(false),
            changes: watch::Sender::new(0),
            passes: AtomicU64::new(0),
            last_event_ms: AtomicI64::new(0),
            unreported_evictions: AtomicU64::new(0),
            closed: CancellationToken::new(),
        })
    }

    pub(crate) fn id(&self) -> u64 {
        self.roster.read().id
    }

    /// Records that this edge has accepted events, or has passed them on.
    pub(crate) fn note_event(&self, now: EventTime) {
        self.last_event_ms.store(now.as_unix_ms(), Relaxed);
    }

    /// Returns a sign of life, with the report for the page System.
    fn check_in_request(&self, has_stopped: bool) -> v1::CheckInRequest {
        let last_event_ms = self.last_event_ms.load(Relaxed);
        v1::CheckInRequest {
            secret: self.roster.read().secret.clone(),
            run: self.parts.run,
            report: Some(v1::EdgeReport { last_event_ms, has_stopped, ..self.parts.metrics.report() }),
            ..v1::CheckInRequest::default()
        }
    }

    /// Tells the nodes that this edge stops on purpose.
    async fn check_out(&self) {
        let node = self.roster.read().node.clone();
        if let Some(mut node) = node {
            _ = node.check_in(self.check_in_request(true)).await;
        }
    }

    /// Returns a number for a post that is passed on, with that of this process.
    pub(crate) fn next_pass(&self) -> (u64, u64) {
        (self.parts.run, self.passes.fetch_add(1, Relaxed))
    }

    /// Returns false until the edge has got the memory of the others for the first time. Before that, it cannot replace them.
    pub(crate) fn has_joined(&self) -> bool {
        self.has_caught_up.load(Relaxed) || self.woke_ms.load(Relaxed) > 0
    }

    /// Returns the owner of a site; `None` if this edge is. Edges that cannot take posts come last.
    pub(crate) fn owner(&self, site: &str) -> Option<Arc<Peer>> {
        let roster = self.roster.read();
        if roster.others.is_empty() || self.is_refused() {
            return None;
        }
        let name = site_name(site);
        let ranked = roster.of_site(&name).map(|(weight, peer)| ((peer.fitness(), weight), peer));
        let (rank, first) = ranked.max_by_key(|&(rank, _)| rank)?;
        (rank > (self.fitness(), weight(&name, roster.id))).then(|| Arc::clone(first))
    }

    /// Returns the other edges among the first two of a site.
    fn keepers(&self, site: &str) -> Vec<Arc<Peer>> {
        let roster = self.roster.read();
        let name = site_name(site);
        let others = roster.of_site(&name).map(|(weight, peer)| (weight, Some(peer)));
        let mut ranked: Vec<_> = others.chain([(weight(&name, roster.id), None)]).collect();
        ranked.sort_unstable_by_key(|&(weight, _)| Reverse(weight));
        ranked.into_iter().take(2).filter_map(|(_, peer)| peer.cloned()).collect()
    }

    /// Queues changes for the edges that keep the memory of their sites.
    pub(crate) fn share(&self, by_site: &[(&str, &[u8])]) {
        if self.roster.read().others.is_empty() {
            return;
        }
        for of_site in by_site.chunk_by(|a, b| a.0 == b.0) {
            for keeper in self.keepers(of_site[0].0) {
                keeper.queue_changes(of_site.iter().map(|&(_, changes)| changes));
            }
        }
    }

    fn fitness(&self) -> Fitness {
        if self.has_caught_up.load(Relaxed) && !self.has_paused() {
            *self.room.lock()
        } else {
            Fitness::Unfit
        }
    }

    /// Returns true if the others may have gone on without this edge.
    fn has_paused(&self) -> bool {
        let silence = Duration::from_millis(self.clock_ms().saturating_sub(self.pulse_ms.load(Relaxed)));
        silence >= STALE_AFTER || self.is_refused()
    }

    pub(crate) fn is_refused(&self) -> bool {
        self.is_refused.load(Relaxed)
    }

    fn clock_ms(&self) -> u64 {
        self.started.elapsed().as_millis() as u64
    }

    pub(crate) fn set_room(&self, room: Fitness) {
        if std::mem::replace(&mut *self.room.lock(), room) != room {
            self.note_change();
        }
    }

    fn note_change(&self) {
        self.changes.send_modify(|changes| *changes += 1);
    }

    /// Queues evictions for a node, because coordinators judge the cluster without knowing its edges.
    pub(crate) fn report_evictions(&self, evictions: u64) {
        self.unreported_evictions.fetch_add(evictions, Relaxed);
    }

    /// Waits until the edge has its salts, and knows which other edges answer. Then it catches up in the background.
    pub(crate) async fn until_introduced(self: &Arc<Self>) {
        let introduction = async {
            _ = self.is_introduced.subscribe().wait_for(|&is_introduced| is_introduced).await;
            self.until_all(Peer::was_called).await;
        };
        _ = timeout(INTRODUCTION, introduction).await;
        tokio::spawn(self.closed.clone().run_until_cancelled_owned(Arc::clone(self).keep_up()));
    }

    /// Waits for the memory of the other edges, at first and after each pause.
    async fn keep_up(self: Arc<Self>) {
        let has_nothing_more =
            |peer: &Peer| peer.has_sent_memory() || peer.was_called() && peer.standing().is_none();
        loop {
            let until_pause = async {
                loop {
                    self.pulse_ms.store(self.clock_ms(), Relaxed);
                    sleep(PULSE).await;
                    if self.has_paused() {
                        break;
                    }
                }
            };
            let catch_up = async {
                _ = timeout(CATCH_UP, self.until_all(has_nothing_more)).await;
                self.has_caught_up.store(true, Relaxed);
                self.note_change();
                std::future::pending().await
            };
            tokio::select! {
                biased;
                () = until_pause => {}
                () = catch_up => {}
            }
            self.has_caught_up.store(false, Relaxed);
            self.woke_ms.store(self.clock_ms(), Relaxed);
            for peer in self.all() {
                peer.await_memory_again();
            }
        }
    }

    async fn until_all(&self, is_done: impl Fn(&Peer) -> bool) {
        _ = self.changes.subscribe().wait_for(|_| self.all().iter().all(|peer| is_done(peer))).await;
    }

    fn all(&self) -> Vec<Arc<Peer>> {
        self.roster.read().others.values().cloned().collect()
    }

    /// Returns the key of an edge's calls to this one.
    pub(crate) fn key_for(&self, caller: u64) -> Salt {
        key_for_caller(&self.roster.read().secret, caller)
    }

    pub(crate) fn standing(&self) -> Standing {
        Standing { run: self.parts.run, clock_ms: self.clock_ms(), fitness: self.fitness() }
    }

    /// Notes what a call says of its sender. Returns false if it is too old for its posts to count.
    pub(crate) fn note_call(self: &Arc<Self>, caller: u64, call: &Call<'_>) -> bool {
        let own = self.standing();
        let seen = call.last_seen.filter(|seen| seen.run == own.run);
        let peer = self.roster.read().others.get(&caller).cloned();
        let peer = peer.or_else(|| self.take_back(caller));
        // A call may have waited in the socket since before a pause.
        let is_current = seen.is_some_and(|seen| seen.clock_ms >= self.woke_ms.load(Relaxed));
        if peer.is_some_and(|peer| peer.note_call(call.caller, call.has_sent_memory && is_current)) {
            self.note_change();
        }
        seen.is_some_and(|seen| {
            Duration::from_millis(own.clock_ms.saturating_sub(seen.clock_ms)) < STALE_AFTER
        })
    }

    fn take_back(self: &Arc<Self>, edge: u64) -> Option<Arc<Peer>> {
        let mut roster = self.roster.write();
        let peer = Peer::start(self, roster.former.iter().find(|former| former.id == edge)?)?;
        Some(Arc::clone(roster.others.entry(edge).or_insert(peer)))
    }

    fn set_secret(&self, secret: Bytes) {
        // The keys for other edges belong to the former id.
        *self.roster.write() = Roster { id: edge_id(&secret), secret, ..Roster::default() };
    }

    /// Returns the ids of the tokens of the present and the former edges.
    fn other_tokens(&self) -> Vec<String> {
        let roster = self.roster.read();
        let former = roster.former.iter().map(token_id).map(str::to_owned);
        roster.others.values().map(|peer| peer.token_id()).chain(former).collect()
    }

    /// Follows the edges that a node names, unless their tokens have ended. One that it does not name stays while it answers: the node may
    /// have just started.
    fn set_others(self: &Arc<Self>, named: &[v1::OtherEdge], ended_tokens: &[String]) {
        let is_valid = |token: &str| ended_tokens.iter().all(|ended| ended != token);
        let mut others = BTreeMap::new();
        let mut before = self.roster.read().others.clone();
        before.retain(|_, peer| is_valid(&peer.token_id()));
        for described in named.iter().filter(|described| is_valid(token_id(described))) {
            let known = before.remove(&described.id).filter(|peer| peer.update(self, described));
            if described
                .contact
                .as_ref()
                .is_some_and(|contact| contact.settings != self.parts.contact.settings)
            {
                let remedy = "give both the same --visitor, --visitor-key, --places, --keep-params, --ignore-addresses and --also-to";
                tracing::warn!(edge = ?described.contact.as_ref().map(|contact| &contact.address), remedy, "another edge of a site has other settings: it counts its readers apart");
            } else if let Some(peer) = known.or_else(|| Peer::start(self, described)) {
                others.insert(described.id, peer);
            }
        }
        others.extend(before.extract_if(.., |_, peer| peer.standing().is_some()));
        let mut roster = self.roster.write();
        roster.others = others;
        roster
            .former
            .retain(|edge| !before.contains_key(&edge.id) && named.iter().all(|named| named.id != edge.id));
        roster.former.retain(|edge| is_valid(token_id(edge)));
        roster.former.splice(..0, before.values().map(|peer| peer.describe()));
        roster.former.truncate(MAX_FORMER_EDGES);
        drop(roster);
        self.note_change();
    }

    /// Sends the last changes, and ends all calls.
    pub(crate) async fn close(&self) {
        self.set_room(Fitness::Unfit);
        let all = self.all();
        let sending = join_all(all.iter().map(|peer| peer.until_changes_are_sent()));
        _ = timeout(LAST_CHANGES, join(sending, self.check_out())).await;
        self.closed.cancel();
    }
}
