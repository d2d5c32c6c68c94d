//! This coordinator's replica of the [settings of owners](tidemark_model::owner), and its changes to them.
//!
//! Requests read the replica, and never wait for the store. While the store is away, the last version stays in effect, and no change succeeds.

use super::notes;
use super::peers::Peers;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::calendar::{ALL_SITES, SiteCalendars};
use tidemark_model::data::web::canonical::listed_sites;
use tidemark_model::owner::Settings;
use tidemark_model::owner::change::MAX_BYTES;
use tidemark_proto::v1::{self, settings_store_client::SettingsStoreClient};
use tidemark_server::access::Access;
use tidemark_server::http_error::ApiError;
use tidemark_server::net::link::Link;
use tokio::sync::{Mutex, watch};
use tokio::time::{sleep, timeout};
use tonic::{Code, Request, Response, Status};
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub(crate) const UNKNOWN: &str = "no node has read the settings of owners from the store yet: retry later";

const RETRY: Duration = Duration::from_secs(1);
/// The same until the first version has arrived.
const FIRST_RETRY: Duration = Duration::from_millis(100);
/// Time that a request waits for that one.
const FIRST_WAIT: Duration = Duration::from_millis(250);
/// Time in which a version arrives that was written through another node.
const SPREAD: Duration = Duration::from_secs(5);
/// Time limit of a change, with its wait for others.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(15);

/// The settings of owners, together with this coordinator's own.
pub(crate) struct FollowedSettings {
    pub(crate) settings: Arc<Settings>,
    pub(crate) calendars: Arc<SiteCalendars>,
    /// False if `settings` only stands in for those that have not arrived.
    pub(crate) is_known: bool,
}

impl FollowedSettings {
    /// Returns a number that changes if the same events may give another answer about a site, a list of sites, or `*`.
    pub(crate) fn digest(&self, site: &str) -> u64 {
        let calendar = self.calendars.of(site);
        let removed = self
            .settings
            .removed()
            .iter()
            .map(String::as_str)
            .filter(|&removed| site == ALL_SITES || listed_sites(site).any(|site| site == removed));
        let start = self.settings.corrections(site).digest() ^ u64::from(self.is_known);
        removed
            .chain([calendar.timezone.name()])
            .fold(start, |digest, text| xxh3_64_with_seed(text.as_bytes(), digest))
    }
}

#[derive(Default)]
pub(crate) struct SettingsReplica {
    newest: watch::Sender<Option<Arc<FollowedSettings>>>,
    /// Changes at one coordinator take turns, so that only different coordinators race.
    changing: Mutex<()>,
}

impl std::fmt::Debug for SettingsReplica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SettingsReplica")
    }
}

impl SettingsReplica {
    pub(crate) fn known(&self) -> Option<Arc<FollowedSettings>> {
        self.newest.borrow().clone()
    }

    pub(crate) fn changes(&self) -> watch::Receiver<Option<Arc<FollowedSettings>>> {
        self.newest.subscribe()
    }

    /// Waits a moment for the first version.
    pub(crate) async fn wait_until_known(&self) -> Option<Arc<FollowedSettings>> {
        if self.newest.borrow().is_none() {
            _ = timeout(FIRST_WAIT, self.wait_for(|_| true)).await;
        }
        self.known()
    }

    /// Returns true if a version passes a test now, or within the time that a new one needs to arrive.
    pub(crate) async fn wait_for(&self, passes: impl Fn(&v1::OwnerSettings) -> bool) -> bool {
        let mut changes = self.changes();
        let passing =
            changes.wait_for(|known| known.as_ref().is_some_and(|known| passes(&known.settings.version)));
        timeout(SPREAD, passing).await.is_ok()
    }
}

impl Peers {
    /// Gives a coordinator that has just met its nodes a moment for the settings, so that its first answers are complete.
    pub(crate) async fn wait_for_settings(&self) {
        if self.settings.known().is_none() && self.routing().view().nodes().next().is_some() {
            self.settings.wait_until_known().await;
        }
    }
}

/// Keeps the replica and the access control up to date, forever.
pub(crate) async fn follow(peers: Arc<Peers>, calendars: SiteCalendars, access: Access) {
    loop {
        let (reply, pause) = match peers.settings.known() {
            Some(known) => (read_other(&peers, &known.settings.version, false).await.ok(), RETRY),
            None => (read_first(&peers).await.map(Some), FIRST_RETRY),
        };
        match reply.map(|version| version.map(Settings::new)) {
            Some(None) => {}
            Some(Some(Ok(settings))) => {
                access.follow(&settings);
                let calendars = Arc::new(settings.calendars(&calendars));
                let followed = FollowedSettings { settings: Arc::new(settings), calendars, is_known: true };
                peers.settings.newest.send_replace(Some(Arc::new(followed)));
            }
            Some(Some(Err(error))) => {
                tracing::error!(error, "cannot read the settings of owners");
                access.follow(&Settings::default());
                peers.settings.newest.send_replace(None);
                sleep(CHANGE_TIMEOUT).await;
            }
            None => sleep(pause).await,
        }
    }
}

async fn read(
    link: Link,
    request: Request<v1::ReadSettingsRequest>,
) -> Result<Response<v1::ReadSettingsReply>, Status> {
    SettingsStoreClient::new(link).max_decoding_message_size(2 * MAX_BYTES).read(request).await
}

/// Asks all nodes at once, because answers are partial meanwhile.
async fn read_first(peers: &Peers) -> Option<v1::OwnerSettings> {
    let routing = peers.routing();
    let mut replies = FuturesUnordered::new();
    for node in routing.view().nodes() {
        replies.push(notes::ask(peers, &node.address, v1::ReadSettingsRequest::default(), &read));
    }
    while let Some(reply) = replies.next().await {
        let Ok(first) = reply else { continue };
        // A node without its store may not know that a person was removed.
        let others: Vec<_> = replies.take_until(sleep(FIRST_RETRY)).collect().await;
        return others
            .into_iter()
            .flatten()
            .chain([first])
            .filter_map(|reply| reply.settings)
            .max_by_key(|version| version.number);
    }
    None
}

async fn read_other(
    peers: &Peers,
    known: &v1::OwnerSettings,
    is_for_change: bool,
) -> Result<Option<v1::OwnerSettings>, ApiError> {
    let request =
        v1::ReadSettingsRequest { number: Some(known.number), attempt: known.attempt, is_for_change };
    Ok(notes::call(peers, "the settings", request, read).await?.settings)
}

/// Applies a change to the newest version, and stores the result. Afterwards this coordinator's answers follow it. `attempt` must be unique.
pub(crate) async fn change<T>(
    peers: &Peers,
    attempt: u64,
    apply: impl Fn(&mut v1::OwnerSettings) -> Result<T, ApiError>,
) -> Result<T, ApiError> {
    let writing = async {
        let _turn = peers.settings.changing.lock().await;
        loop {
            let before = read_other(peers, &v1::OwnerSettings::default(), true).await?.unwrap_or_default();
            let before =
                Settings::new(before).map_err(|error| ApiError::of(Code::Unavailable, error, None))?.version;
            let mut next =
                v1::OwnerSettings { number: before.number + 1, attempt, records: before.records.clone() };
            let result = apply(&mut next)?;
            if next.records == before.records {
                return Ok::<_, ApiError>((before.number, result));
            }
            let write = |link, request| async move { SettingsStoreClient::new(link).write(request).await };
            if notes::call(peers, "the settings", next, write).await?.is_written {
                return Ok((before.number + 1, result));
            }
        }
    };
    let busy = |_| {
        ApiError::of(
            Code::Unavailable,
            "the change was not confirmed in time: look at the settings, and retry",
            Some(RETRY),
        )
    };
    let (number, result) = timeout(CHANGE_TIMEOUT, writing).await.map_err(busy)??;
    peers.settings.wait_for(|version| version.number >= number).await;
    Ok(result)
}
