//! Calls to a node, once a second: for the sites that owners have added, their salts, and the other edges.
//!
//! A file keeps the last two, so that an edge also has them after a restart while the nodes are away.

use super::{Peers, Roster, token_id};
use crate::private_file;
use crate::readers::old_files;
use crate::sites::Sites;
use bytes::Bytes;
use prost::Message as _;
use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_model::data::web::canonical::site_name;
use tidemark_proto::v1::{self, edges_client::EdgesClient};
use tidemark_server::log_throttle::LogThrottle;
use tidemark_server::net::link::{Link, LinkPool};
use tidemark_server::work;
use tokio::time::{sleep, timeout};
use tonic::Code;

const FILE: &str = "salts";
const CALL_EVERY: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(2);
const MAX_REPLY_BYTES: usize = 64 << 20;
const RENEW_EVERY: Duration = Duration::from_secs(10);
/// A time zone can bring another day, and a changed version asks for all state.
const ROUNDS: usize = 4;

#[derive(Clone, PartialEq, prost::Message)]
struct StoredState {
    #[prost(bytes = "bytes", tag = "1")]
    secret: Bytes,
    #[prost(message, repeated, tag = "2")]
    sites: Vec<v1::SiteSalts>,
    #[prost(message, repeated, tag = "3")]
    edges: Vec<v1::OtherEdge>,
    #[prost(message, repeated, tag = "4")]
    former_edges: Vec<v1::OtherEdge>,
    #[prost(string, repeated, tag = "5")]
    nodes: Vec<String>,
}

pub(crate) struct CheckIn {
    peers: Arc<Peers>,
    clock: Arc<dyn Clock>,
    links: LinkPool,
    folder: PathBuf,
    stored: StoredState,
    /// Names of the sites, as nodes spell them.
    names: Vec<String>,
    /// Addresses of the nodes, as the last of them has named them.
    nodes: Vec<String>,
    /// Edges of the last full reply.
    named: Vec<v1::OtherEdge>,
    /// Ids of the tokens of other edges that the last reply calls ended.
    ended_tokens: Vec<String>,
    renewed: EventTime,
    /// Version of the last full reply; `None` if this edge has news.
    version: Option<u64>,
    failures: LogThrottle,
}

impl CheckIn {
    /// Gives the edge the state of its last run.
    ///
    /// # Errors
    /// If the system has no random numbers.
    pub(crate) async fn open(peers: Arc<Peers>, clock: Arc<dyn Clock>, folder: PathBuf) -> io::Result<Self> {
        let file = folder.join(FILE);
        let bytes = work::run(move || std::fs::read(file).unwrap_or_default()).await;
        let stored = StoredState::decode(Bytes::from(bytes)).unwrap_or_default();
        let mut check_in = Self {
            links: LinkPool::new(Arc::clone(&peers.parts.connect)),
            peers,
            clock,
            folder,
            nodes: stored.nodes.clone(),
            stored,
            names: Vec::new(),
            named: Vec::new(),
            ended_tokens: Vec::new(),
            renewed: EventTime::EPOCH,
            version: None,
            failures: LogThrottle::default(),
        };
        let Self { peers, stored, clock, .. } = &mut check_in;
        if stored.secret.is_empty() {
            draw_secret(peers)?;
        } else {
            peers.set_secret(stored.secret.clone());
            peers.roster.write().former.clone_from(&stored.former_edges);
            peers.set_others(&stored.edges, &[]);
        }
        peers.parts.memory.salts.merge(&stored.sites, clock.now());
        Ok(check_in)
    }

    /// Runs forever. It stays with a node until a call fails. Then `configured` nodes and the others take turns: those may be out of its reach.
    pub(crate) async fn run(mut self, configured: Vec<String>) {
        let is_new = self.stored.sites.is_empty();
        let known = self.peers.parts.sites.clone();
        self.follow(&known.get());
        self.store().await;
        let mut turn = 0;
        let mut node = configured[0].clone();
        loop {
            let client = self
                .links
                .to(&node)
                .ok()
                .map(|link| EdgesClient::new(link).max_decoding_message_size(MAX_REPLY_BYTES));
            let added = list_sites(client.clone()).await.map(|reply| {
                known.set_shown_stories(reply.stories);
                reply.sites.join("\n")
            });
            let sites = added.as_deref().and_then(|added| known.if_changed(added));
            if let Some(sites) = &sites {
                self.follow(sites);
            }
            let has_agreed = self.agree(client).await;
            // The first post of a new site finds its salts.
            if let Some((sites, added)) = sites.zip(added.as_deref()) {
                known.replace(sites, added).await;
                self.peers.note_change();
            }
            let has_all = has_agreed && added.is_some();
            if !has_all {
                turn += 1;
                let others = Vec::from_iter(self.nodes.iter().filter(|other| !configured.contains(other)));
                node = match (others.len(), turn % 2) {
                    (0, _) => configured[turn % configured.len()].clone(),
                    (_, 0) => configured[turn / 2 % configured.len()].clone(),
                    (count, _) => others[turn / 2 % count].clone(),
                };
            }
            // An edge that has run before needs no node, but tries each.
            if has_all || !is_new && turn >= configured.len() {
                self.peers.is_introduced.send_replace(true);
            }
            let is_early =
                !*self.peers.is_introduced.borrow() && self.peers.started.elapsed() < 10 * CALL_EVERY;
            let absent = self.peers.all().iter().filter(|peer| peer.standing().is_none()).count();
            self.peers.parts.metrics.absent_edges.set(absent as u64);
            sleep(if is_early { CALL_EVERY / 20 } else { CALL_EVERY }).await;
        }
    }

    fn follow(&mut self, sites: &Sites) {
        let names: BTreeSet<String> = sites.names().map(|site| site_name(site).into_owned()).collect();
        self.names = names.into_iter().collect();
        self.version = None;
        self.renew();
    }

    fn renew(&mut self) {
        self.renewed = self.clock.now();
        self.peers.parts.memory.salts.renew(&self.names, self.renewed);
    }

    /// Returns true if the node has all that this edge knows, and the other way round.
    async fn agree(&mut self, client: Option<EdgesClient<Link>>) -> bool {
        let now = self.clock.now();
        let mut may_have_changed = now.since(self.renewed).max(self.renewed.since(now)) >= RENEW_EVERY;
        if may_have_changed {
            self.renew();
        }
        for _ in 0..ROUNDS {
            if self.peers.parts.memory.salts.take_has_drawn() {
                self.version = None;
                may_have_changed = true;
            }
            let is_full = self.version.is_none();
            let Some(reply) = self.call(client.clone()).await else { break };
            self.nodes.clone_from(&reply.nodes);
            let has_other_tokens = self.ended_tokens != reply.ended_tokens;
            self.ended_tokens.clone_from(&reply.ended_tokens);
            if reply.has_twin {
                tracing::info!("another edge runs with a copy of this spool: taking a new id");
                _ = draw_secret(&self.peers);
                self.version = None;
            } else if is_full {
                self.take(&reply).await;
                may_have_changed = true;
            } else if self.version != Some(reply.version) {
                self.version = None;
            } else {
                if has_other_tokens {
                    self.peers.set_others(&self.named, &self.ended_tokens);
                }
                if may_have_changed || has_other_tokens {
                    self.store().await;
                }
                return true;
            }
        }
        if may_have_changed {
            self.store().await;
        }
        false
    }

    async fn call(&self, client: Option<EdgesClient<Link>>) -> Option<v1::CheckInReply> {
        let Peers { parts, roster, unreported_evictions, is_refused, .. } = &*self.peers;
        let evictions = unreported_evictions.load(Relaxed).min(u32::MAX.into());
        let mut request =
            v1::CheckInRequest { evictions: evictions as u32, ..self.peers.check_in_request(false) };
        let mut tokens = BTreeSet::from_iter(self.peers.other_tokens());
        tokens.extend(self.named.iter().map(|edge| token_id(edge).to_owned()));
        request.other_tokens = tokens.into_iter().collect();
        if self.version.is_none() {
            request.contact = Some(parts.contact.clone());
            request.sites = parts.memory.salts.shared(self.clock.now());
            request.sites.retain(|salts| self.names.binary_search(&salts.site).is_ok());
        }
        let mut node = client?;
        let reply = timeout(TIMEOUT, node.check_in(request)).await.ok()?;
        let reply = reply.inspect_err(|status| {
            let lacks_right = matches!(status.code(), Code::Unauthenticated | Code::PermissionDenied);
            is_refused.fetch_or(lacks_right, Relaxed);
            if (lacks_right || status.code() == Code::ResourceExhausted) && self.failures.due().is_some() {
                tracing::warn!(
                    error = status.message(),
                    "a node refuses this edge: it counts its readers apart"
                );
            }
        });
        let reply = reply.ok()?.into_inner();
        is_refused.store(false, Relaxed);
        roster.write().node = Some(node);
        unreported_evictions.fetch_sub(evictions, Relaxed);
        Some(reply)
    }

    async fn take(&mut self, reply: &v1::CheckInReply) {
        let salts = self.peers.parts.memory.salts.clone();
        self.version = Some(reply.version);
        salts.merge(&reply.sites, self.clock.now());
        self.named.clone_from(&reply.edges);
        self.peers.set_others(&self.named, &self.ended_tokens);
        self.renew();
        let has_zones = !reply.sites.is_empty() && reply.sites.iter().all(|site| !site.timezone.is_empty());
        if has_zones && salts.settle_inherited(self.clock.now()) {
            self.store().await;
            let file = self.folder.join(old_files::SALT);
            _ = work::run(move || private_file::remove(&file)).await;
        }
    }

    async fn store(&mut self) {
        let sites = self.peers.parts.memory.salts.shared(self.clock.now());
        let state = {
            let Roster { secret, others, former, .. } = &*self.peers.roster.read();
            let edges = others.values().map(|peer| peer.describe()).collect();
            StoredState {
                secret: secret.clone(),
                sites,
                edges,
                former_edges: former.clone(),
                nodes: self.nodes.clone(),
            }
        };
        if state == self.stored {
            return;
        }
        let file = self.folder.join(FILE);
        let bytes = state.encode_to_vec();
        match work::run(move || private_file::write(&file, [bytes])).await {
            Ok(()) => self.stored = state,
            Err(error) if self.failures.due().is_some() => {
                tracing::warn!(%error, spool = %self.folder.display(), "cannot store the salts: a restart may change visitors");
            }
            Err(_) => {}
        }
    }
}

fn draw_secret(peers: &Peers) -> io::Result<()> {
    let random: [u8; 32] = peers.parts.memory.salts.draw()?;
    peers.set_secret([&random[..], &peers.parts.run.to_be_bytes()].concat().into());
    Ok(())
}

async fn list_sites(client: Option<EdgesClient<Link>>) -> Option<v1::EdgeSitesReply> {
    let reply = timeout(TIMEOUT, client?.list_sites(v1::EdgeSitesRequest {})).await.ok()?.ok()?;
    Some(reply.into_inner())
}
