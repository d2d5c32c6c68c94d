//! Calls to one other edge.
//!
//! One task copies the memory, one call at a time. It calls twice a second at least, and so learns if the edge is there. Another task sends the
//! changes of each batch at once. A third one gathers posts, and has several calls open, because each waits for a batch of the other edge.

use super::message::{self, Call, Fitness, Outcome, Reply, Standing};
use super::{Peers, STALE_AFTER};
use crate::readers::Changes;
use axum::body::Body;
use axum::http::Request;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::web::visitor::Salt;
use tidemark_proto::v1;
use tidemark_server::net::link::Link;
use tidemark_server::work;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};
use tower::ServiceExt as _;

const WAYS: u32 = 2;
const CALL_EVERY: Duration = Duration::from_millis(500);
/// Longer than the other edge waits for its disk.
const POSTS_TIMEOUT: Duration = Duration::from_secs(8);
/// Time for the last changes of a crashed edge to arrive, before its unanswered posts go to the next one.
const AFTER_CRASH: Duration = Duration::from_millis(50);
/// While a node relays, the direct way is tried this often, and for this long.
const PROBE_EVERY: Duration = Duration::from_secs(5);
const PROBE_TIMEOUT: Duration = Duration::from_millis(200);
const CALL_BYTES: usize = 1 << 20;
/// Beyond these unsent changes, the edge gets a new copy of the memory instead.
const MAX_QUEUED_BYTES: usize = 12 << 20;
/// Changes do not wait for the reply to earlier ones, because a crash would lose them meanwhile.
const OPEN_CHANGES: usize = 4;

/// Another edge. Its tasks end when it is dropped, except for the calls with posts.
pub(crate) struct Peer {
    pub(super) id: u64,
    connection: Arc<Connection>,
    /// Bounded by the callers.
    posts: mpsc::UnboundedSender<QueuedPost>,
    _stop: DropGuard,
}

struct QueuedPost {
    encoded: Bytes,
    outcome: oneshot::Sender<Outcome>,
}

struct Connection {
    edge: u64,
    key: Salt,
    route: RwLock<Arc<Route>>,
    sites: RwLock<BTreeSet<String>>,
    state: watch::Sender<PeerState>,
    changes: Mutex<QueuedChanges>,
    has_changes: Notify,
    /// Asks for a call that finds out how the edge is.
    wake: Notify,
}

/// Address of an edge, with the connection to it.
struct Route {
    contact: v1::EdgeContact,
    link: Link,
}

impl Route {
    fn new(peers: &Peers, described: &v1::OtherEdge) -> Option<Arc<Self>> {
        let contact = described.contact.clone()?;
        let link = peers.parts.connect.connect_anonymously(&contact.address, contact.has_tls).ok()?;
        Some(Arc::new(Self { contact, link }))
    }
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Way {
    #[default]
    Direct,
    ThroughNode,
}

#[derive(Default)]
struct PeerState {
    /// `None` while the edge does not answer.
    standing: Option<Standing>,
    /// Way of the next call. It changes after each failure.
    way: Way,
    /// Failures since the last reply.
    failures: u32,
    has_sent_memory: bool,
    /// Counts the calls that have left no changes behind.
    drained: u64,
}

#[derive(Default)]
struct QueuedChanges {
    bytes: Vec<u8>,
    /// True if some are lost, so that the edge needs a new copy.
    has_gap: bool,
}

impl Peer {
    /// Returns `None` if the description is invalid.
    pub(super) fn start(peers: &Arc<Peers>, described: &v1::OtherEdge) -> Option<Arc<Self>> {
        let connection = Arc::new(Connection {
            edge: described.id,
            route: RwLock::new(Route::new(peers, described)?),
            key: described.key[..].try_into().ok()?,
            sites: RwLock::new(described.sites.iter().cloned().collect()),
            state: watch::Sender::default(),
            changes: Mutex::default(),
            has_changes: Notify::new(),
            wake: Notify::new(),
        });
        let (posts, queued) = mpsc::unbounded_channel();
        let stop: CancellationToken = peers.closed.child_token();
        for task in [
            Arc::clone(&connection).send_memory(Arc::clone(peers)).boxed(),
            Arc::clone(&connection).send_changes(Arc::clone(peers)).boxed(),
            Arc::clone(&connection).send_posts(Arc::clone(peers), queued).boxed(),
        ] {
            tokio::spawn(stop.clone().run_until_cancelled_owned(task));
        }
        Some(Arc::new(Self { id: described.id, connection, posts, _stop: stop.drop_guard() }))
    }

    /// Takes the sites and the address of a new description. Returns false if it needs another peer.
    ///
    /// An edge that has restarted may own its sites through a node before its new address is known. If it counted as away until that address
    /// has answered, a second edge would place their posts meanwhile, and one of the two would lose a part of a visit.
    pub(super) fn update(&self, peers: &Peers, described: &v1::OtherEdge) -> bool {
        let connection = &self.connection;
        if described.key[..] != connection.key {
            return false;
        }
        if described.contact.as_ref() != Some(&connection.route().contact) {
            let Some(route) = Route::new(peers, described) else { return false };
            *connection.route.write() = route;
            connection.wake.notify_one();
        }
        *connection.sites.write() = described.sites.iter().cloned().collect();
        true
    }

    pub(super) fn describe(&self) -> v1::OtherEdge {
        v1::OtherEdge {
            id: self.id,
            contact: Some(self.connection.route().contact.clone()),
            key: self.connection.key.to_vec().into(),
            sites: self.connection.sites.read().iter().cloned().collect(),
        }
    }

    pub(super) fn token_id(&self) -> String {
        self.connection.route().contact.token.clone()
    }

    pub(super) fn has_site(&self, name: &str) -> bool {
        self.connection.sites.read().contains(name)
    }

    pub(super) fn standing(&self) -> Option<Standing> {
        self.connection.state.borrow().standing
    }

    pub(super) fn fitness(&self) -> Fitness {
        self.standing().map_or(Fitness::Unfit, |standing| standing.fitness)
    }

    /// Returns true if the edge answers, or if both ways to it have failed.
    pub(super) fn was_called(&self) -> bool {
        let state = self.connection.state.borrow();
        state.standing.is_some() || state.failures >= WAYS
    }

    pub(super) fn has_sent_memory(&self) -> bool {
        self.connection.state.borrow().has_sent_memory
    }

    pub(super) fn await_memory_again(&self) {
        self.connection.state.send_modify(|state| state.has_sent_memory = false);
    }

    /// Notes a call from this edge. Returns true if it has news.
    pub(super) fn note_call(&self, caller: Standing, has_sent_memory: bool) -> bool {
        let known = self.standing().map(|known| (known.run, known.fitness));
        if known != Some((caller.run, caller.fitness)) {
            // Only a reply shows that calls in this direction arrive.
            self.connection.wake.notify_one();
        }
        has_sent_memory
            && self
                .connection
                .state
                .send_if_modified(|state| !std::mem::replace(&mut state.has_sent_memory, true))
    }

    /// Passes on an encoded post. The channel closes if the edge has not answered.
    pub(crate) fn pass(&self, encoded: Bytes) -> oneshot::Receiver<Outcome> {
        let (outcome, receiver) = oneshot::channel();
        _ = self.posts.send(QueuedPost { encoded, outcome });
        receiver
    }

    pub(super) fn queue_changes<'a>(&self, changes: impl Iterator<Item = &'a [u8]>) {
        let mut queued = self.connection.changes.lock();
        for changes in changes {
            queued.bytes.extend_from_slice(changes);
        }
        if queued.bytes.len() > MAX_QUEUED_BYTES {
            *queued = QueuedChanges { bytes: Vec::new(), has_gap: true };
        }
        self.connection.has_changes.notify_one();
    }

    pub(super) async fn until_changes_are_sent(&self) {
        let mut state = self.connection.state.subscribe();
        let before = state.borrow().drained;
        self.connection.has_changes.notify_one();
        _ = state.wait_for(|state| state.standing.is_none() || state.drained > before).await;
    }
}

/// Progress of the copy of this edge's memory.
#[derive(Default)]
struct MemoryCopy {
    /// Run of the edge that gets it.
    run: Option<u64>,
    /// Sites that it has, or is getting.
    copied: BTreeSet<String>,
    waiting: Vec<String>,
    pieces: Vec<Changes>,
}

impl MemoryCopy {
    /// Follows the sites whose memory an edge should keep.
    fn plan(&mut self, peers: &Peers, edge: u64) {
        let sites = peers.parts.sites.get();
        let kept = sites.names().filter(|site| peers.keepers(site).iter().any(|keeper| keeper.id == edge));
        let kept: BTreeSet<String> = kept.map(str::to_owned).collect();
        self.waiting.extend(kept.difference(&self.copied).cloned());
        self.copied = kept;
    }

    /// Fills a call. Returns true if nothing is left.
    async fn add_to(&mut self, changes: &mut Vec<u8>, peers: &Peers) -> bool {
        while changes.len() < CALL_BYTES {
            if let Some(piece) = self.pieces.pop() {
                changes.extend_from_slice(piece.as_bytes());
                continue;
            }
            let Some(site) = self.waiting.pop() else { return true };
            let memory = Arc::clone(&peers.parts.memory);
            self.pieces = work::run(move || memory.copy(&site)).await;
            self.pieces.reverse();
        }
        false
    }
}

impl Connection {
    fn route(&self) -> Arc<Route> {
        Arc::clone(&self.route.read())
    }

    async fn send_changes(self: Arc<Self>, peers: Arc<Peers>) {
        let mut calls: FuturesUnordered<BoxFuture<'_, bool>> = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                Some(has_answered) = calls.next() => {
                    let mut queued = self.changes.lock();
                    queued.has_gap |= !has_answered;
                    if calls.is_empty() && queued.bytes.is_empty() {
                        self.state.send_modify(|state| state.drained += 1);
                    }
                }
                () = self.has_changes.notified(), if calls.len() < OPEN_CHANGES => {
                    calls.push(self.tell(&peers, std::mem::take(&mut self.changes.lock().bytes), false).boxed());
                }
            }
        }
    }

    /// Sends changes, and notes the reply. Returns true if there is one.
    async fn tell(&self, peers: &Peers, changes: Vec<u8>, has_sent_memory: bool) -> bool {
        let call = Call { has_sent_memory, changes: &changes, ..self.empty_call(peers) };
        let way = self.state.borrow().way;
        let sent = Instant::now();
        let reply = timeout(STALE_AFTER, self.call(peers, &call, way))
            .await
            .unwrap_or_else(|_| Err("it is silent".to_owned()));
        let has_answered = reply.is_ok();
        // If the time limit was noticed late, it is this edge that has stood still.
        if has_answered || sent.elapsed() < STALE_AFTER + CALL_EVERY {
            self.note_reply(peers, way, reply.map(|reply| reply.standing));
        }
        has_answered
    }

    async fn send_memory(self: Arc<Self>, peers: Arc<Peers>) {
        let mut roster_changes = peers.changes.subscribe();
        let mut planned = None;
        let mut copy = MemoryCopy::default();
        let mut probed = Instant::now();
        loop {
            if probed.elapsed() > PROBE_EVERY {
                probed = Instant::now();
                self.probe(&peers).await;
            }
            let run = self.state.borrow().standing.map(|standing| standing.run);
            if std::mem::take(&mut self.changes.lock().has_gap) || copy.run != run {
                copy = MemoryCopy { run, ..MemoryCopy::default() };
                planned = None;
            }
            let roster = *roster_changes.borrow_and_update();
            if planned.replace(roster) != Some(roster) {
                copy.plan(&peers, self.edge);
            }
            let mut pieces = Vec::new();
            let has_sent_memory = copy.add_to(&mut pieces, &peers).await && run.is_some();
            let has_answered = self.tell(&peers, pieces, has_sent_memory).await;
            if !has_answered && self.state.borrow().failures % WAYS == 1 {
                continue;
            }
            if !has_answered {
                // An edge that this one cannot reach may call all the time.
                sleep(CALL_EVERY / 10).await;
            }
            if has_sent_memory || !has_answered {
                tokio::select! {
                    biased;
                    () = self.wake.notified() => {}
                    _ = roster_changes.changed() => {}
                    () = sleep(CALL_EVERY) => {}
                }
            }
        }
    }

    async fn probe(&self, peers: &Peers) {
        let is_relayed = self.state.borrow().way == Way::ThroughNode;
        if is_relayed
            && matches!(
                timeout(PROBE_TIMEOUT, self.call(peers, &self.empty_call(peers), Way::Direct)).await,
                Ok(Ok(_))
            )
        {
            self.state.send_modify(|state| state.way = Way::Direct);
        }
    }

    async fn send_posts(self: Arc<Self>, peers: Arc<Peers>, mut queued: mpsc::UnboundedReceiver<QueuedPost>) {
        while let Some(first) = queued.recv().await {
            if queued.is_empty() {
                sleep(peers.parts.gather).await;
            }
            let mut posts = first.encoded.to_vec();
            let mut waiting = vec![first.outcome];
            while posts.len() < CALL_BYTES
                && let Ok(next) = queued.try_recv()
            {
                posts.extend_from_slice(&next.encoded);
                waiting.push(next.outcome);
            }
            // The edge may be storing these posts when it leaves the roster. Another owner would not know their ids yet.
            let call = Arc::clone(&self).pass(Arc::clone(&peers), posts, waiting);
            tokio::spawn(peers.closed.clone().run_until_cancelled_owned(call));
        }
    }

    async fn pass(
        self: Arc<Self>,
        peers: Arc<Peers>,
        posts: Vec<u8>,
        waiting: Vec<oneshot::Sender<Outcome>>,
    ) {
        let sent = Instant::now();
        let mut state = self.state.subscribe();
        if state.borrow().standing.is_none() {
            return;
        }
        let way = state.borrow().way;
        let call = Call { posts: &posts, ..self.empty_call(&peers) };
        let given_up = async {
            _ = timeout(POSTS_TIMEOUT, state.wait_for(|state| state.standing.is_none())).await;
            // An edge that only stands still would act on the call until then.
            sleep_until(sent + STALE_AFTER).await;
        };
        let reply = tokio::select! {
            biased;
            reply = self.call(&peers, &call, way) => reply,
            () = given_up => Err("it is silent".to_owned()),
        };
        match reply {
            Ok(Reply { outcomes, .. }) if !outcomes.is_empty() => {
                for (waiting, outcome) in waiting.into_iter().zip(outcomes) {
                    _ = waiting.send(outcome);
                }
            }
            Ok(Reply { standing, .. }) => self.note_reply(&peers, way, Ok(standing)),
            Err(why) => {
                self.note_reply(&peers, way, Err(why));
                sleep(AFTER_CRASH).await;
            }
        }
    }

    fn empty_call(&self, peers: &Peers) -> Call<'static> {
        let last_seen = self.state.borrow().standing;
        Call { caller: peers.standing(), last_seen, has_sent_memory: false, changes: &[], posts: &[] }
    }

    async fn call(&self, peers: &Peers, call: &Call<'_>, way: Way) -> Result<Reply, String> {
        let nonce = peers.parts.memory.salts.draw().map_err(|error| error.to_string())?;
        let sealed = message::seal(&self.key, message::CALL, nonce, call).ok_or("the call is too large")?;
        let reply = match way {
            Way::Direct => self.post(peers.id(), sealed).await?,
            Way::ThroughNode => peers.relay(self.edge, sealed).await?,
        };
        let reply = message::open(&self.key, message::REPLY, &reply)
            .and_then(|plain| postcard::from_bytes(&plain).ok());
        reply.ok_or_else(|| "its reply is unreadable: it may be another version".to_owned())
    }

    async fn post(&self, caller: u64, sealed: Vec<u8>) -> Result<Bytes, String> {
        let route = self.route();
        let request = Request::post(format!("{}{}", route.contact.path, message::PATH))
            .header(message::CALLER, message::caller_header(caller, &self.key))
            .body(tonic::body::Body::new(Body::from(sealed)));
        let reply = route.link.clone().oneshot(request.map_err(|error| cause(&error))?).await;
        let (head, body) = reply.map_err(|error| cause(&error))?.into_parts();
        if !head.status.is_success() {
            return Err(format!("its address answers {}", head.status));
        }
        axum::body::to_bytes(Body::new(body), message::MAX_BYTES).await.map_err(|error| cause(&error))
    }

    fn note_reply(&self, peers: &Peers, way: Way, reply: Result<Standing, String>) {
        let rank = |state: &PeerState| {
            (state.standing.map(|standing| (standing.run, standing.fitness)), state.failures >= WAYS)
        };
        let route = self.route();
        let edge = &route.contact.address;
        let mut has_news = false;
        self.state.send_modify(|state| {
            // Several calls may have been open on the way that has failed.
            if way != state.way {
                return;
            }
            let before = rank(state);
            match &reply {
                Ok(_) if state.standing.is_none() => {
                    tracing::info!(edge, through_node = way == Way::ThroughNode, "working with another edge");
                }
                Ok(_) => {}
                Err(why) => {
                    state.way = if way == Way::Direct { Way::ThroughNode } else { Way::Direct };
                    if state.failures + 1 == WAYS {
                        let remedy = "if it runs, let the edges reach each other at their --listen";
                        tracing::warn!(edge, why, remedy, "another edge is away");
                    }
                }
            }
            state.failures = if reply.is_ok() { 0 } else { state.failures.wrapping_add(1) };
            state.standing = reply.as_ref().ok().copied();
            has_news = rank(state) != before;
        });
        if has_news {
            peers.note_change();
        }
    }
}

fn cause(error: &(dyn std::error::Error + 'static)) -> String {
    std::iter::successors(Some(error), |error| error.source())
        .last()
        .map(ToString::to_string)
        .unwrap_or_default()
}
