//! This coordinator's cache of the shared links.
//!
//! One task loads all links, and only while some are in use or asked for. So requests with made-up secrets cause a bounded number of calls.

use crate::cluster::notes::exchange_links;
use crate::cluster::peers::Peers;
use prost::Message as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_model::owner::view::link_filters;
use tidemark_proto::v1;
use tidemark_server::access::Access;
use tidemark_server::access::caller::LinkGrant;
use tidemark_server::access::token::hash_secret;
use tidemark_server::log_throttle::LogThrottle;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use xxhash_rust::xxh3::xxh3_128;

const CACHE_TTL: Duration = Duration::from_secs(1);
/// Shortest pause between two loads.
const MIN_PAUSE: Duration = Duration::from_millis(100);
/// Long enough for a failover from one node that hangs.
const LOAD_TIMEOUT: Duration = Duration::from_secs(6);
/// A failed load ends no link if it starts within this time after a good one.
const GRACE: Duration = Duration::from_secs(4);

pub(crate) enum LinkRejection {
    /// The link has expired, was revoked, or never existed.
    Ended,
    /// No node has listed the links.
    Unconfirmed,
}

pub(crate) struct SharedLinks {
    peers: Arc<Peers>,
    access: Access,
    clock: Arc<dyn Clock>,
    listing: watch::Sender<Listing>,
    load_wanted: Notify,
}

#[derive(Default)]
struct Listing {
    /// Start of the last load.
    asked_at: Option<Instant>,
    is_confirmed: bool,
    /// End of the last good load.
    confirmed_at: Option<Instant>,
    /// Links by the hash of their secret.
    grants: BTreeMap<String, Arc<LinkGrant>>,
}

impl SharedLinks {
    pub(crate) fn new(peers: Arc<Peers>, access: Access, clock: Arc<dyn Clock>) -> Self {
        Self { peers, access, clock, listing: watch::Sender::default(), load_wanted: Notify::new() }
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
        let reply = timeout(
            LOAD_TIMEOUT,
            exchange_links(&self.peers, &self.access, v1::SharedLinksRequest::default()),
        )
        .await;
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
        if self.is_confirmed {
            self.confirmed_at = Some(Instant::now());
        } else if self.confirmed_at.is_some_and(|at| asked_at < at + GRACE) {
            (self.grants, previous) = previous.into_iter().partition(|(_, grant)| now < grant.expires);
        }
        for link in links
            .into_iter()
            .flatten()
            .filter(|link| now.as_unix_ms() < link.expires_ms && link.id == content_id(link))
        {
            let hash = link.secret_hash.clone();
            let grant = previous.remove(&hash).unwrap_or_else(|| Arc::new(new_grant(link)));
            self.grants.insert(hash, grant);
        }
        for grant in previous.values() {
            grant.ended.cancel();
        }
    }
}

/// Returns the id that a node gives this content. It differs if decoding has dropped a field of a later version, which may restrict the link.
fn content_id(link: &v1::SharedLink) -> String {
    let content = v1::SharedLink { id: String::new(), maker: String::new(), ..link.clone() };
    format!("{:032x}", xxh3_128(&content.encode_to_vec()))
}

fn new_grant(link: v1::SharedLink) -> LinkGrant {
    let filters = link_filters(&link);
    let v1::SharedLink { site, origins, expires_ms, shows_goals, shows_basis, .. } = link;
    LinkGrant {
        site,
        shows_goals,
        shows_basis,
        filters,
        origins,
        expires: EventTime::from_unix_ms(expires_ms),
        ended: CancellationToken::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn link(secret_hash: &str, expires_ms: i64) -> v1::SharedLink {
        let link = v1::SharedLink {
            secret_hash: secret_hash.to_owned(),
            dimension: "author".to_owned(),
            expires_ms,
            ..v1::SharedLink::default()
        };
        v1::SharedLink { id: content_id(&link), ..link }
    }

    #[test]
    fn links_outlast_a_short_outage_unless_they_expire() {
        let mut listing = Listing::default();
        let start = Instant::now();
        listing.replace(Some(vec![link("a", 1), link("b", 2)]), start, EventTime::EPOCH);
        let [expiring, lasting] = ["a", "b"].map(|hash| listing.grants[hash].ended.clone());
        let now = EventTime::from_unix_ms(1);
        listing.replace(None, start + GRACE / 2, now);
        assert!(expiring.is_cancelled() && !lasting.is_cancelled());
        listing.replace(None, Instant::now() + GRACE, now);
        assert!(lasting.is_cancelled() && listing.grants.is_empty());
    }

    #[test]
    fn a_link_that_has_lost_a_field_is_refused() {
        let mut listing = Listing::default();
        let widened = v1::SharedLink { dimension: String::new(), ..link("a", 1) };
        listing.replace(Some(vec![widened, link("b", 1)]), Instant::now(), EventTime::EPOCH);
        assert!(listing.grants.keys().eq(["b"]));
    }
}
