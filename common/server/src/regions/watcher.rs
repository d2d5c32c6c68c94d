//! Follows the nodes of another region.

use super::check_protocol;
use crate::log_throttle::LogThrottle;
use crate::net::link::{AddressError, Connect, Link, LinkPool, cause_of};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::member::{Member, MemberState, View};
use tidemark_model::cluster::placement::Replication;
use tidemark_model::cluster::region::{RegionName, SiteBindings};
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;
use tidemark_proto::v1::admin_client::AdminClient;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

const POLL_EVERY: Duration = Duration::from_millis(500);
const POLL_TIMEOUT: Duration = Duration::from_secs(3);
/// Time without a reply after which a region is unreachable. It outlasts one node that hangs.
const REACHABLE_FOR: Duration = Duration::from_secs(5);

/// Last reply of a region.
#[derive(Clone, Copy, Debug)]
pub struct RegionContact {
    /// Number of owners per shard there.
    pub replication: Replication,
    /// Time that the call took.
    pub round_trip: Duration,
    at: Instant,
}

#[derive(Debug, Default)]
struct PollState {
    contact: Option<RegionContact>,
    /// Oldest time of an event that the region accepted at the last contact.
    accepted_since: Option<EventTime>,
    /// Error of the last poll.
    error: Option<String>,
}

/// View of another region, and the connections to its nodes.
#[derive(Debug)]
pub struct RegionWatcher {
    name: RegionName,
    configured: Vec<String>,
    shards: ShardCount,
    bindings: SiteBindings,
    links: LinkPool,
    /// Polls and votes have their own connections. On a slow link they would time out behind a transfer.
    quick_links: LinkPool,
    view: watch::Sender<Arc<View>>,
    state: Mutex<PollState>,
}

impl RegionWatcher {
    pub(super) fn new(
        name: RegionName,
        configured: Vec<String>,
        shards: ShardCount,
        bindings: SiteBindings,
        connect: Arc<dyn Connect>,
    ) -> Self {
        Self {
            name,
            configured,
            shards,
            bindings,
            links: LinkPool::new(Arc::clone(&connect)),
            quick_links: LinkPool::new(connect),
            view: watch::Sender::default(),
            state: Mutex::default(),
        }
    }

    /// Returns the name of the region.
    pub fn name(&self) -> &RegionName {
        &self.name
    }

    /// Returns the nodes of the region, as one of them last saw them.
    pub fn view(&self) -> watch::Receiver<Arc<View>> {
        self.view.subscribe()
    }

    /// Returns the last reply; `None` if the region is unreachable, or its protocol or settings do not fit.
    pub fn contact(&self) -> Option<RegionContact> {
        self.state.lock().contact.filter(|contact| contact.at.elapsed() < REACHABLE_FOR)
    }

    /// Returns the oldest time of an event that the region accepted when it last answered.
    pub fn accepted_since(&self) -> Option<EventTime> {
        self.state.lock().accepted_since
    }

    /// Returns the reason for which there is no [`contact`](Self::contact).
    pub fn error(&self) -> Option<String> {
        self.contact().is_none().then(|| self.state.lock().error.clone())?
    }

    /// Returns the connection to a node.
    ///
    /// # Errors
    /// If the address is invalid.
    pub fn link(&self, address: &str) -> Result<Link, AddressError> {
        self.links.to(address)
    }

    /// Like [`link`](Self::link), for small calls that must not wait behind a transfer.
    ///
    /// # Errors
    /// If the address is invalid.
    pub fn quick_link(&self, address: &str) -> Result<Link, AddressError> {
        self.quick_links.to(address)
    }

    /// Polls one node until it fails, and then the next one. Never returns.
    pub async fn run(&self) {
        let failures = LogThrottle::default();
        let mut address = self.configured[0].clone();
        loop {
            let began = Instant::now();
            let polled = self.poll(&address).await.map_err(|error| format!("{address}: {error}"));
            self.state.lock().error = polled.clone().err();
            let addresses = self.addresses();
            for links in [&self.links, &self.quick_links] {
                links.keep(&addresses.iter().map(String::as_str).collect());
            }
            if let Err(error) = polled {
                if let Some(left_out) = failures.due() {
                    tracing::warn!(region = %self.name, error, left_out, "cannot reach another region");
                }
                let next = addresses.iter().position(|other| *other == address).map_or(0, |at| at + 1);
                address.clone_from(&addresses[next % addresses.len()]);
            }
            sleep_until(began + POLL_EVERY).await;
        }
    }

    /// Returns the configured addresses and those of the view, each once.
    fn addresses(&self) -> Vec<String> {
        let view = Arc::clone(&self.view.borrow());
        let mut addresses = self.configured.clone();
        addresses.extend(view.nodes().map(|node| node.address.clone()));
        addresses.sort_unstable();
        addresses.dedup();
        addresses
    }

    async fn poll(&self, address: &str) -> Result<(), String> {
        let began = Instant::now();
        let mut client = AdminClient::new(self.quick_links.to(address).map_err(|error| error.to_string())?);
        let reply = timeout(POLL_TIMEOUT, client.placement(v1::PlacementRequest {})).await;
        let reply = reply.map_err(|_| format!("no answer within {POLL_TIMEOUT:?}"))?;
        let reply = reply.map_err(|status| cause_of(&status))?;
        check_protocol(reply.metadata(), self.name.as_str())?;
        let reply = reply.into_inner();
        self.state.lock().accepted_since = Some(EventTime::from_unix_ms(reply.accepted_since_ms));
        let (view, replication) = self.check(&reply)?;
        if **self.view.borrow() != view {
            self.view.send_replace(Arc::new(view));
        }
        self.state.lock().contact =
            Some(RegionContact { replication, round_trip: began.elapsed(), at: Instant::now() });
        Ok(())
    }

    fn check(&self, reply: &v1::PlacementReply) -> Result<(View, Replication), String> {
        if reply.region != self.name.as_str() {
            return Err(format!("its region is {:?}: start it with --region {}", reply.region, self.name));
        }
        if reply.shard_count != self.shards.get() {
            return Err(format!("it has {} shards: give all regions the same --shards", reply.shard_count));
        }
        if SiteBindings::from_wire(&reply.bindings) != self.bindings {
            return Err("it binds other sites: give all regions the same --site-region".to_owned());
        }
        let nodes: Option<Vec<Member>> = reply.nodes.iter().map(Member::node_from_wire).collect();
        let view = nodes.and_then(|nodes| View::new(nodes).ok());
        let replication = u8::try_from(reply.replication).ok().and_then(Replication::new);
        let (view, replication) = view.zip(replication).ok_or("its placement is malformed")?;
        if view.nodes().all(|node| node.state == MemberState::Joining) {
            return Err("it sees no active node yet".to_owned());
        }
        Ok((view, replication))
    }
}
