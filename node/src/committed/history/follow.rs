//! Finds the records that other nodes and commands have written, with few requests to the store.
//!
//! Clouds charge for each listing, and a busy day has thousands of commits. So every ten seconds a node asks two cheaper questions:
//!
//! 1. It asks the other nodes for the next commit number of each recent bucket, and lists only the buckets in which one of them is ahead.
//! 2. It asks the store for the replacement with the next number. That finds the work of commands such as `forget`, and an outage.
//!
//! In any doubt it lists the recent days: if a node is silent or has just left, or if history is damaged. Every five minutes it lists
//! everything, which finds commits of older days and lost records.

use super::NodeHistory;
use crate::upkeep::TaskContext;
use futures::future::join_all;
use std::collections::BTreeSet;
use std::iter::successors;
use std::time::Duration;
use tidemark_history::catalog::{Catalog, RefreshScope};
use tidemark_history::day::DayStart;
use tidemark_history::store::paths::ObjectPath;
use tidemark_model::cluster::member::{Member, View};
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;
use tokio::time::{Instant, sleep, timeout};

pub(super) const LOOK_EVERY: Duration = Duration::from_secs(10);
/// The next look follows within five minutes.
const LIST_ALL_AFTER: Duration = Duration::from_secs(290);
const RECENT_DAYS: usize = 3;
/// Largest number of buckets that are listed one by one.
const MAX_BUCKETS: usize = 16;
/// Timeout of both questions. Without an answer the node lists.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

impl NodeHistory {
    /// Loads new records until the node stops. Drops coverage and blocks that are no longer needed.
    pub(crate) async fn follow_commits(&self, context: &TaskContext) {
        let mut views = context.view.clone();
        let mut listed_all = Instant::now();
        loop {
            let lacks_replacement = tokio::select! {
                biased;
                () = self.shutdown.cancelled() => return,
                () = sleep(LOOK_EVERY) => false,
                () = self.look_now.notified() => true,
            };
            let Some(catalog) = self.catalog.get() else { continue };
            if lacks_replacement {
                // A query waits, so this comes before any call to a node.
                self.refresh(catalog, RefreshScope::Days(&[])).await;
            }
            if listed_all.elapsed() > LIST_ALL_AFTER {
                listed_all = Instant::now();
                self.refresh(catalog, RefreshScope::All).await;
                // Not each time: a transfer between regions would load its day again and again.
                self.drop_spare_days().await;
            } else {
                let today = DayStart::containing(context.clock.now());
                let has_changed = views.has_changed().unwrap_or(false);
                let view = views.borrow_and_update().clone();
                let behind =
                    if has_changed { None } else { self.buckets_behind(context, &view, today).await };
                self.refresh_recent(catalog, today, behind).await;
            }
            let now = context.clock.now();
            let window = context.acceptance.rules().times_since(now).dedup_window();
            self.committed_blocks.rotate(now, window);
            // The next round reads the days that fail.
            _ = self.read_unread_days(now.minus(window)).await;
        }
    }

    async fn refresh_recent(&self, catalog: &Catalog, today: DayStart, behind: Option<Vec<BucketStart>>) {
        let Some(buckets) = behind.filter(|buckets| buckets.len() <= MAX_BUCKETS) else {
            let days: Vec<DayStart> = recent_days(today).collect();
            self.refresh(catalog, RefreshScope::Days(&days)).await;
            return;
        };
        let next = ObjectPath::Replacement { number: catalog.current().next_replacement() }.to_string();
        if buckets.is_empty() && timeout(ANSWER_WITHIN, self.store.lacks(&next)).await == Ok(true) {
            // A job may have refreshed the catalog.
            self.publish().await;
        } else {
            self.refresh(catalog, RefreshScope::Buckets(&buckets)).await;
        }
    }

    /// Returns the recent buckets of which another node knows more commits; `None` if only the store can tell.
    async fn buckets_behind(
        &self,
        context: &TaskContext,
        view: &View,
        today: DayStart,
    ) -> Option<Vec<BucketStart>> {
        // A node that counts as failed may still reach the store.
        if view.absent().next().is_some() || !self.catalog.get()?.current().damaged().is_empty() {
            return None;
        }
        let others = view.nodes().chain(view.read_only()).filter(|node| node.id != context.config.id);
        let calls: Vec<_> = others.map(|node| ask_next_commits(context, node, today)).collect();
        let replies = join_all(calls).await;
        let own = self.next_commits(today)?;
        let mut behind = BTreeSet::new();
        for reply in replies {
            let theirs = reply.filter(|theirs| theirs.len() == own.len())?;
            for (at, bucket) in recent_days(today).flat_map(DayStart::buckets).enumerate() {
                if theirs[at] > own[at] {
                    behind.insert(bucket);
                }
            }
        }
        Some(behind.into_iter().collect())
    }

    /// Returns the next commit number of each recent bucket. `None` during an outage, in which a commit may have succeeded unnoticed.
    pub(crate) fn next_commits(&self, today: DayStart) -> Option<Vec<u64>> {
        let history = self.catalog.get().filter(|_| self.outage().is_none())?.current();
        Some(
            recent_days(today)
                .flat_map(DayStart::buckets)
                .map(|bucket| history.next_number(bucket))
                .collect(),
        )
    }
}

fn recent_days(today: DayStart) -> impl Iterator<Item = DayStart> {
    successors(Some(today), |day| day.previous()).take(RECENT_DAYS)
}

async fn ask_next_commits(context: &TaskContext, node: &Member, today: DayStart) -> Option<Vec<u64>> {
    let request = v1::CompareRequest {
        shard_count: context.config.shards.get(),
        asker: context.config.id.to_string(),
        commits_day_s: Some(today.as_unix_seconds()),
        ..v1::CompareRequest::default()
    };
    let mut client = context.peers.client(node).ok()?;
    let reply = timeout(ANSWER_WITHIN, client.compare_coverage(request)).await.ok()?.ok()?;
    Some(reply.into_inner().next_commits)
}
