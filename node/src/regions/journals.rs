//! Follows the journals of another region.
//!
//! All owners of a shard list its blocks, so that each can show that it has them. The first owner pulls them, and writes them to all
//! owners. The others pull only blocks that do not arrive.

use super::progress::OwnDay;
use super::wire::{read_coverage, unpack, within, write_coverage};
use super::{
    Exchange, ExchangeError, LIST_WITHIN, OtherRegion, POLL_EVERY, RegionClient, SHARD_WITHIN,
    TRANSFER_WITHIN,
};
use crate::replication::router::AdmittedBlock;
use futures::future::try_join_all;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tidemark_history::regions::parts::CoverageByShard;
use tidemark_model::cluster::member::{Member, NodeId};
use tidemark_model::cluster::placement::Placement;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_proto::v1;
use tidemark_server::work;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::task::AbortOnDropHandle;

/// Time without any arriving block after which another owner than the first one pulls, and the interval at which it checks.
const PATIENCE: Duration = Duration::from_millis(1_500);
const CHECK_EVERY: Duration = Duration::from_millis(100);
/// Blocks that are written at a time. More would fill the queues to other owners.
const BLOCKS_AT_A_TIME: usize = 1024;

/// Journal of a node in the other region, and the own shards that follow it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Source {
    node: Member,
    shards: Vec<ShardId>,
    /// True if this node is the first owner of the shards. Waiting for other owners must not delay these.
    is_first: bool,
}

/// Time of the last failed call, by node.
type Failures = Arc<Mutex<BTreeMap<NodeId, Instant>>>;

/// Position of a source.
#[derive(Default)]
struct Cursor {
    /// This node has all blocks up to this place.
    after: Option<v1::JournalCursor>,
    /// Rebuilds of shards up to then. A rebuild drops blocks that the journal failed to store.
    rebuilds: u64,
    /// Timeline and tag of the commits that were listed last.
    commits: Option<(String, u64)>,
}

impl Exchange {
    /// Runs one task for each source, as the owners in both regions change.
    pub(super) async fn follow_journals(self: &Arc<Self>, region: &Arc<OtherRegion>) {
        let failures = Failures::default();
        let mut tasks: BTreeMap<Source, AbortOnDropHandle<()>> = BTreeMap::new();
        loop {
            region.progress().follow(&self.own_shards());
            let sources = self.sources(region, &failures);
            tasks.retain(|source, _| sources.contains(source));
            for source in sources {
                tasks.entry(source.clone()).or_insert_with(|| {
                    let following =
                        Arc::clone(self).follow(Arc::clone(region), source, Arc::clone(&failures));
                    AbortOnDropHandle::new(tokio::spawn(following))
                });
            }
            sleep(POLL_EVERY).await;
        }
    }

    /// Chooses for each own shard the owner in the other region that has failed least recently.
    fn sources(&self, region: &OtherRegion, failures: &Failures) -> Vec<Source> {
        let Some(contact) = region.watcher.contact() else { return Vec::new() };
        let view = Arc::clone(&region.watcher.view().borrow());
        let theirs = Placement::of(&view, self.node.resources.rules.shards, contact.replication);
        let routing = self.routing();
        let mut failures = failures.lock();
        failures.retain(|id, _| view.member(id).is_some());
        let mut sources: BTreeMap<(&Member, bool), Vec<ShardId>> = BTreeMap::new();
        for shard in routing.placement.shards_of(&routing.me) {
            if let Some(node) =
                theirs.readers(shard).min_by_key(|node| (node.is_suspect, failures.get(&node.id)))
            {
                sources.entry((node, routing.rank(shard) == Some(0))).or_default().push(shard);
            }
        }
        sources
            .into_iter()
            .map(|((node, is_first), shards)| Source { node: node.clone(), shards, is_first })
            .collect()
    }

    async fn follow(self: Arc<Self>, region: Arc<OtherRegion>, source: Source, failures: Failures) {
        let mut cursor = Cursor::default();
        loop {
            let began = Instant::now();
            match self.round(&region, &source, &mut cursor).await {
                Ok(has_more) if has_more => continue,
                Ok(_) => {}
                Err(error) => {
                    if matches!(error, ExchangeError::Call(_)) {
                        failures.lock().insert(source.node.id.clone(), Instant::now());
                    }
                    region.note_failure(&error);
                }
            }
            sleep_until(began + POLL_EVERY).await;
        }
    }

    /// Lists and pulls the blocks after the cursor. Returns true if further ones wait.
    async fn round(
        &self,
        region: &OtherRegion,
        source: &Source,
        cursor: &mut Cursor,
    ) -> Result<bool, ExchangeError> {
        let began = Instant::now();
        let rebuilds = self.node.resources.rebuilds.load(Ordering::Relaxed);
        if std::mem::replace(&mut cursor.rebuilds, rebuilds) != rebuilds {
            cursor.after = None;
        }
        let mut client = region.client(&source.node)?;
        let request = v1::ListJournalRequest {
            region: self.name().to_owned(),
            shards: source.shards.iter().map(|shard| shard.get()).collect(),
            after: cursor.after,
            nodes: region.watcher.view().borrow().settled_nodes(),
        };
        let listed = within(LIST_WITHIN, client.list_journal(request)).await?.into_inner();
        self.node.acceptance.add_region(listed.scoped_from_ms);
        let mut missing =
            self.unknown(read_coverage(&listed.holds, self.node.resources.rules.shards)?).await?;
        if !source.is_first {
            missing = self.wait_for_first_owner(missing).await?;
        }
        if !missing.is_empty() {
            self.pull_journal(region, &mut client, &missing, cursor.after).await?;
            missing = self.unknown(missing).await?;
        }
        self.list_commits(region, &mut client, cursor, listed.commits_tag).await?;
        // Blocks that did not come were committed after the listing. The next one has that commit.
        if missing.is_empty() {
            cursor.after = listed.until;
        }
        if !listed.has_more {
            let is_complete =
                |shard: &ShardId| listed.complete.contains(&shard.get()) && !missing.contains_key(shard);
            region.progress().note_round(source.shards.iter().copied().filter(is_complete), began);
        }
        Ok(listed.has_more && missing.is_empty())
    }

    /// Returns those of these blocks that the shards of this node have not counted.
    pub(super) async fn unknown(&self, blocks: CoverageByShard) -> Result<CoverageByShard, ExchangeError> {
        let asked = blocks.into_iter().map(|(shard, blocks)| async move {
            let unknown =
                self.node.router.local_shards[shard.index()].unknown_blocks(blocks, SHARD_WITHIN).await;
            unknown.map(|unknown| (shard, unknown))
        });
        Ok(try_join_all(asked).await?.into_iter().filter(|(_, unknown)| !unknown.is_empty()).collect())
    }

    /// Waits as long as missing blocks keep arriving. Returns the rest.
    async fn wait_for_first_owner(
        &self,
        mut missing: CoverageByShard,
    ) -> Result<CoverageByShard, ExchangeError> {
        let count =
            |missing: &CoverageByShard| missing.values().map(Coverage::len).fold(0, u64::saturating_add);
        let mut arrived_at = Instant::now();
        while !missing.is_empty() && arrived_at.elapsed() < PATIENCE {
            sleep(CHECK_EVERY).await;
            let before = count(&missing);
            missing = self.unknown(missing).await?;
            if count(&missing) < before {
                arrived_at = Instant::now();
            }
        }
        Ok(missing)
    }

    async fn pull_journal(
        &self,
        region: &OtherRegion,
        client: &mut RegionClient,
        wanted: &CoverageByShard,
        after: Option<v1::JournalCursor>,
    ) -> Result<(), ExchangeError> {
        let request =
            v1::PullJournalRequest { region: self.name().to_owned(), wanted: write_coverage(wanted), after };
        let mut messages = within(LIST_WITHIN, client.pull_journal(request)).await?.into_inner();
        while let Some(message) = within(TRANSFER_WITHIN, messages.message()).await? {
            let parts = work::run_sized(message.packed.len(), move || unpack(&message.packed)).await?;
            // The other region has accepted these events, so the limits of this one do not apply.
            let blocks: Vec<v1::Block> = parts.into_iter().map(|part| part.block).collect();
            for blocks in blocks.chunks(BLOCKS_AT_A_TIME) {
                region.series.events_pulled.add(self.count(blocks).await?);
            }
        }
        Ok(())
    }

    /// Writes blocks to all their owners. Returns the number of new events.
    async fn count(&self, blocks: &[v1::Block]) -> Result<u64, ExchangeError> {
        let bytes = blocks.iter().map(|block| block.columns.len()).sum();
        let permit = self
            .node
            .admission
            .admit(bytes)
            .map_err(|refused| ExchangeError::Refused(refused.to_string()))?;
        let refused = |refusal: v1::Refusal| ExchangeError::Refused(refusal.message);
        self.node.router.check_room(blocks).map_err(refused)?;
        let admitted =
            blocks.iter().map(|block| AdmittedBlock { block: block.clone(), permit: permit.clone() });
        let mut events = 0;
        for ack in self.node.router.replicate_copies(admitted.collect()).await {
            events += u64::from(ack.accepted.saturating_sub(ack.duplicate));
            ack.refused.map_or(Ok(()), |refusal| Err(refused(refusal)))?;
        }
        Ok(events)
    }

    /// Lists the commits of a source if they have changed.
    async fn list_commits(
        &self,
        region: &OtherRegion,
        client: &mut RegionClient,
        cursor: &mut Cursor,
        tag: u64,
    ) -> Result<(), ExchangeError> {
        let (timeline, tags) = {
            let progress = region.progress();
            (progress.timeline().to_owned(), progress.tags())
        };
        if cursor.commits == Some((timeline.clone(), tag)) {
            return Ok(());
        }
        let request = v1::ListCommitsRequest { region: self.name().to_owned(), tags };
        let listing = within(LIST_WITHIN, client.list_commits(request)).await?.into_inner();
        // If another source has changed the timeline meanwhile, the days that this listing leaves out are no longer known.
        let is_whole = timeline != listing.timeline || region.progress().timeline() == timeline;
        if !is_whole {
            return Err(ExchangeError::Refused("its nodes use different stores".to_owned()));
        }
        cursor.commits = Some((listing.timeline.clone(), tag));
        region.progress().note_listing(listing);
        self.note_own_days(region);
        region.listed.notify_one();
        Ok(())
    }

    /// Tells the progress which days this region has.
    pub(super) fn note_own_days(&self, region: &OtherRegion) {
        let committed = self.node.history.committed();
        let Some(history) = committed.history() else { return };
        let kept_from = self.node.clock.now().minus(self.node.retention.days);
        region.progress().note_own_days(|day| match history.day(day) {
            _ if day.end() <= kept_from => OwnDay::Expired,
            None => OwnDay::Absent,
            Some(_) => OwnDay::Present {
                coverage_checksum: history.coverage_segment(day).map_or(0, |segment| segment.checksum),
            },
        });
    }
}
