//! A node's copy of the [settings of owners](tidemark_model::owner), and the erasure of the sites that they have removed.

use super::TaskContext;
use crate::committed::history::NodeHistory;
use std::collections::BTreeSet;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::jobs::{self, JobContext};
use tidemark_history::store::Store;
use tidemark_history::{imported_logs, settings, site_records};
use tidemark_model::data::web::canonical::is_same_site;
use tidemark_model::owner::{Content, Settings, change, only_site};
use tidemark_proto::v1;
use tidemark_server::access::Access;
use tidemark_server::log_throttle::LogThrottle;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep};

/// Time after which a change through another node is known.
const LOOK_EVERY: Duration = Duration::from_secs(3);
const _: () = assert!(4 * LOOK_EVERY.as_secs() < settings::KEPT_FOR.as_secs());
/// Interval of listings. Polling for the next number misses a version that was deleted by hand.
const LIST_EVERY: Duration = Duration::from_mins(10);
const ERASE_EVERY: Duration = Duration::from_mins(1);
const ERASE_AGAIN_AFTER: Duration = Duration::from_hours(1);

pub(crate) struct SettingsCache {
    history: Arc<NodeHistory>,
    access: Access,
    /// `None` until the store has answered.
    pub(crate) newest: watch::Sender<Option<KnownSettings>>,
    /// Held during a read, so that an older version never replaces a newer one.
    reading: Mutex<()>,
}

#[derive(Clone)]
pub(crate) struct KnownSettings {
    pub(crate) settings: Arc<Settings>,
    listed_at: Instant,
    confirmed_at: Instant,
}

impl KnownSettings {
    /// Returns false while the store is away. Another node may then know a later version.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.confirmed_at.elapsed() < 2 * LOOK_EVERY
    }
}

impl SettingsCache {
    pub(crate) fn new(history: Arc<NodeHistory>, access: Access) -> Self {
        Self { history, access, newest: watch::Sender::new(None), reading: Mutex::new(()) }
    }

    pub(crate) fn known(&self) -> Option<KnownSettings> {
        self.newest.borrow().clone()
    }

    /// Until the store has shown its identity, it may be another one, or an empty mount point.
    pub(crate) fn store(&self) -> Result<&Store, String> {
        let store = self.history.identity().map(|_| self.history.store());
        store.ok_or_else(|| "the store has not answered since the node started".to_owned())
    }

    /// Returns the newest version in the store.
    pub(crate) async fn read(&self) -> Result<Arc<Settings>, String> {
        let _reading = self.reading.lock().await;
        let now = Instant::now();
        let known = self.known();
        let number = known.as_ref().map(|known| known.settings.version.number);
        let other = settings::read_unless(self.store()?, number).await.map_err(|error| error.to_string())?;
        let other = other.inspect(|settings| self.access.follow(settings)).map(Arc::new);
        let settings = other.or(known.map(|known| known.settings)).unwrap_or_default();
        self.newest.send_replace(Some(KnownSettings {
            settings: Arc::clone(&settings),
            listed_at: now,
            confirmed_at: now,
        }));
        Ok(settings)
    }

    /// Keeps the copy up to date, forever.
    pub(super) async fn follow(self: Arc<Self>) {
        let failures = LogThrottle::default();
        while self.store().is_err() {
            sleep(LOOK_EVERY / 30).await;
        }
        loop {
            if let Some(known) =
                self.known().filter(|known| known.is_confirmed() && known.listed_at.elapsed() < LIST_EVERY)
                && settings::seems_newest(self.history.store(), known.settings.version.number).await
            {
                self.newest.send_modify(|newest| newest.get_or_insert(known).confirmed_at = Instant::now());
            } else if let Err(error) = self.read().await
                && self.history.outage().is_none()
                && let Some(left_out) = failures.due()
            {
                tracing::warn!(
                    error,
                    left_out,
                    "cannot read the settings of owners, which answers and merges need"
                );
            }
            sleep(LOOK_EVERY).await;
        }
    }
}

/// Erases each removed site once its week is over, forever. One node does this for the cluster.
pub(super) async fn erase_removed_sites(node: TaskContext) {
    loop {
        sleep(ERASE_EVERY).await;
        let is_due = node.settings.known().is_some_and(|KnownSettings { settings, .. }| {
            !settings.removed().is_empty()
                && !change::begin_erasures(&mut settings.version.clone(), node.clock.now()).is_empty()
        });
        let is_maintainer = node.resources.routing.borrow().is_maintainer();
        if is_due
            && is_maintainer
            && let Some(context) = node.job_contexts.get()
            && let Err(error) = erase_due(&node, &context).await
        {
            tracing::warn!(%error, "cannot erase a removed site; retrying later");
            sleep(ERASE_AGAIN_AFTER).await;
        }
    }
}

/// Drops the tables in memory that have events of an erased site, forever. The store answers for their buckets from then on.
pub(super) async fn forget_erased_sites(node: TaskContext) {
    let mut newest = node.settings.newest.subscribe();
    let mut forgotten = BTreeSet::new();
    loop {
        let settings = newest.borrow_and_update().clone().map(|known| known.settings).unwrap_or_default();
        // Each further erasure of a site has another time.
        let erased: BTreeSet<(String, Option<i64>)> = (settings.version.records.iter())
            .filter_map(|record| match &record.content {
                Some(Content::Removal(removal)) if removal.is_erased => {
                    Some((only_site(record).to_owned(), removal.erase_at_ms))
                }
                _ => None,
            })
            .collect();
        for (site, _) in erased.difference(&forgotten) {
            let committed = node.history.hand_over.current();
            let with_site = committed
                .tables()
                .iter()
                .filter(|(_, tables)| tables.sites().any(|other| is_same_site(other, site)));
            if let Some(last) = with_site.map(|(bucket, _)| bucket).max() {
                node.history.hand_over.drop_tables(last.next()).await;
            }
        }
        forgotten = erased;
        if newest.changed().await.is_err() {
            return;
        }
    }
}

async fn erase_due(node: &TaskContext, context: &JobContext) -> Result<(), Box<dyn Error + Send + Sync>> {
    let store = node.history.store();
    let now = node.clock.now();
    let mut outcome = Ok(());
    // The mark and a restore by an owner compete for the same version, so only one of them happens.
    for site in
        settings::change(store, node.history.new_attempt(), |version| change::begin_erasures(version, now))
            .await?
    {
        let erased = jobs::erase(context, &site).await;
        node.history.publish().await;
        if erased.is_err() {
            outcome = erased;
            continue;
        }
        site_records::delete_all::<v1::Note>(store, &site).await?;
        site_records::delete_all::<v1::Goal>(store, &site).await?;
        site_records::delete_all::<v1::SharedLink>(store, &site).await?;
        imported_logs::erase(store, &site, now).await?;
        settings::change(store, node.history.new_attempt(), |version| {
            change::end_erasure(version, &site, now)
        })
        .await?;
        tracing::info!(site, "erased a removed site");
    }
    Ok(outcome?)
}
