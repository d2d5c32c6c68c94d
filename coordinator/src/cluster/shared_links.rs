//! This coordinator's cache of the shared links.
//!
//! Owns: finding the link of a secret, and ending the links that are revoked, have expired, or cannot be confirmed.
//! Does not own: the routes that a link reaches (`http::link_gateway`), the numbers that it shows (`query::link_scope`).
//!
//! One task loads all links, and only while some are in use or asked for. So requests with made-up secrets cause a bounded number of calls.

use crate::cluster::notes::exchange_links;
use crate::cluster::peers::Peers;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_proto::v1;
use tidemark_server::access::caller::{LinkFilter, LinkGrant};
use tidemark_server::access::token::TokenHash;
use tidemark_server::log_throttle::LogThrottle;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

const CACHE_TTL: Duration = Duration::from_secs(1);
/// Shortest pause between two loads.
const MIN_PAUSE: Duration = Duration::from_millis(100);
/// Long enough for a failover from one node that hangs.
const LOAD_TIMEOUT: Duration = Duration::from_secs(6);

pub(crate) enum LinkRejection {
    /// The link has expired, was revoked, or never existed.
    Ended,
    /// No node has listed the links.
    Unconfirmed,
}

pub(crate) struct SharedLinks {
    peers: Arc<Peers>,
    clock: Arc<dyn Clock>,
    listing: watch::Sender<Listing>,
    load_wanted: Notify,
}

#[derive(Default)]
struct Listing {
    /// Start of the last load.
    asked_at: Option<Instant>,
    is_confirmed: bool,
    /// Links by the hash of their secret.
    grants: BTreeMap<String, Arc<LinkGrant>>,
}

/// Returns the form in which a secret is stored.
pub(crate) fn hash_secret(secret: &str) -> String {
    TokenHash::of(secret).to_hex()
}

impl SharedLinks {
    pub(crate) fn new(peers: Arc<Peers>, clock: Arc<dyn Clock>) -> Self {
        Self { peers, clock, listing: watch::Sender::default(), load_wanted: Notify::new() }
    }

    /// Returns the link of a secret. The link is watched as long as the result is held.
    pub(crate) async fn find(&self, secret: &str) -> Result<Arc<LinkGrant>, LinkRejection> {
        let hash = hash_secret(secret);
        let arrival = Some(Instant::now());
        let mut listings = self.listing.subscribe();
        // A link may be newer than the cache, so only a load that starts after the request can reject it.
        let decisive = listings.wait_for(|listing| {
            let decides = listing.grants.contains_key(&hash) || listing.asked_at >= arrival;
            if !decides {
                self.load_wanted.notify_one();
            }
            decides
        });
        let Ok(Ok(listing)) = timeout(LOAD_TIMEOUT, decisive).await else {
            return Err(LinkRejection::Unconfirmed);
        };
        match listing.grants.get(&hash) {
            Some(grant) if self.clock.now() < grant.expires => Ok(Arc::clone(grant)),
            _ if listing.is_confirmed => Err(LinkRejection::Ended),
            _ => Err(LinkRejection::Unconfirmed),
        }
    }

    /// Keeps the cache up to date, forever.
    pub(crate) async fn follow(self: Arc<Self>) {
        let failures = LogThrottle::default();
        self.load_wanted.notified().await;
        loop {
            let asked_at = Instant::now();
            let links = self.load().await;
            if let Err(error) = &links
                && let Some(left_out) = failures.due()
            {
                tracing::warn!(error, left_out, "cannot confirm shared links");
            }
            self.listing.send_modify(|listing| listing.replace(links.ok(), asked_at, self.clock.now()));
            sleep(MIN_PAUSE).await;
            let is_wanted = timeout(CACHE_TTL, self.load_wanted.notified()).await.is_ok();
            if !is_wanted && self.listing.send_if_modified(Listing::clear_if_unused) {
                self.load_wanted.notified().await;
            }
        }
    }

    async fn load(&self) -> Result<Vec<v1::SharedLink>, String> {
        let reply =
            timeout(LOAD_TIMEOUT, exchange_links(&self.peers, v1::SharedLinksRequest::default())).await;
        reply.map_err(|error| error.to_string())?.map_err(|error| error.message)
    }
}

impl Listing {
    /// Empties the cache if no request holds a link. Returns true if the cache is empty.
    fn clear_if_unused(&mut self) -> bool {
        let is_unused = self.grants.values().all(|grant| Arc::strong_count(grant) == 1);
        if is_unused {
            *self = Self::default();
        }
        is_unused
    }

    /// Takes the result of a load, and ends all other links.
    fn replace(&mut self, links: Option<Vec<v1::SharedLink>>, asked_at: Instant, now: EventTime) {
        let mut previous = std::mem::take(&mut self.grants);
        self.asked_at = Some(asked_at);
        self.is_confirmed = links.is_some();
        for link in links.into_iter().flatten().filter(|link| now.as_unix_ms() < link.expires_ms) {
            let hash = link.secret_hash.clone();
            let grant = previous.remove(&hash).unwrap_or_else(|| Arc::new(new_grant(link)));
            self.grants.insert(hash, grant);
        }
        for grant in previous.values() {
            grant.ended.cancel();
        }
    }
}

fn new_grant(link: v1::SharedLink) -> LinkGrant {
    let v1::SharedLink { site, dimension, value, origins, expires_ms, .. } = link;
    LinkGrant {
        site,
        filter: (!dimension.is_empty()).then_some(LinkFilter { dimension, value }),
        origins,
        expires: EventTime::from_unix_ms(expires_ms),
        ended: CancellationToken::new(),
    }
}
