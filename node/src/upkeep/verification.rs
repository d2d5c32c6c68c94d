//! Verifies this node's commits in the background.
//!
//! Each commit is verified once per start of the node that made it, newest first, so that a new fault is found soon while older commits
//! still wait. Commits that are compacted meanwhile, and commits of nodes that are gone, are left to `tidemark verify`.

use super::context::TaskContext;
use crate::committed::history::NodeHistory;
use crate::metrics::NodeMeter;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::catalog::commit::CommitRecord;
use tidemark_history::jobs::JobSettings;
use tidemark_history::jobs::verify::{Verifier, VerifyError, VerifyReport};
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::time::{BucketStart, Clock, EventTime};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Age at which a commit is verified. Before that, the node is busy with other commits.
const VERIFY_AFTER: Duration = Duration::from_secs(10);
/// Shortest pause between two commits, whatever is configured.
const SHORTEST_PAUSE: Duration = Duration::from_millis(50);
/// Pause as a multiple of the time that the last verification took.
const PAUSE_FACTOR: u32 = 9;
/// Wait of the oldest commit from which verification takes half of the time instead of a tenth.
const HURRY_AFTER: Duration = Duration::from_hours(1);
/// Concurrent reads of objects.
const PARALLEL: usize = 1;
/// Logged differences of a bucket. All are counted.
const MAX_LOGGED: usize = 5;

type Key = (BucketStart, u64);

pub(super) struct CommitVerifier {
    history: Arc<NodeHistory>,
    clock: Arc<dyn Clock>,
    id: NodeId,
    shards: ShardCount,
    every: Duration,
    started: EventTime,
    meter: NodeMeter,
}

impl CommitVerifier {
    /// Returns `None` if verification is disabled.
    pub(super) fn new(context: &TaskContext) -> Option<Self> {
        context.meter.flow().verifies(context.config.verify_every.is_some());
        Some(Self {
            history: Arc::clone(&context.history),
            clock: Arc::clone(&context.clock),
            id: context.config.id.clone(),
            shards: context.config.shards,
            every: context.config.verify_every?.max(SHORTEST_PAUSE),
            started: context.clock.now(),
            meter: context.meter.clone(),
        })
    }

    pub(super) async fn run(self, stop: CancellationToken) {
        let verifying = async {
            // Only current commits: the set does not grow beyond their number.
            let mut done: BTreeSet<Key> = BTreeSet::new();
            let mut backlog = Backlog::default();
            let mut range = None;
            loop {
                let pause = self.step(&mut done, &mut backlog).await;
                self.report_range(&done, &mut range);
                tokio::time::sleep(pause).await;
            }
        };
        stop.run_until_cancelled(verifying).await;
    }

    /// Verifies one commit, if one is due. Returns the pause before the next one.
    async fn step(&self, done: &mut BTreeSet<Key>, backlog: &mut Backlog) -> Duration {
        let unverified = self.unverified(done);
        let since = |commit: &Arc<CommitRecord>| made_at(commit).max(self.started);
        self.meter.flow().unverified_since(backlog.update(unverified.iter().map(since).min()));
        let (Some(commit), Some(verifier)) = (unverified.last(), self.verifier()) else {
            return self.every;
        };
        let began = Instant::now();
        let verified = verifier.verify_commit(Arc::clone(commit)).await;
        let took = began.elapsed();
        let has_failed = verified.is_err();
        self.record(commit, verified, took, done);
        let oldest = backlog.update(self.unverified(done).iter().map(since).min());
        self.meter.flow().unverified_since(oldest);
        match oldest {
            Some(oldest) if !has_failed => pause_in_backlog(took, self.clock.now().since(oldest)),
            _ => self.every.max(took * PAUSE_FACTOR),
        }
    }

    /// Returns the unverified commits of this node, by bucket.
    fn unverified(&self, done: &mut BTreeSet<Key>) -> Vec<Arc<CommitRecord>> {
        let committed = self.history.committed();
        let Some(history) = committed.history() else { return Vec::new() };
        let mine = |commit: &&Arc<CommitRecord>| self.is_writer(commit);
        let commits =
            history.all_days().filter(|day| !day.has_old_files()).flat_map(|day| day.commits()).filter(mine);
        let commits: Vec<Arc<CommitRecord>> = commits.cloned().collect();
        let all: BTreeSet<Key> = commits.iter().map(|commit| key(commit)).collect();
        done.retain(|key| all.contains(key));
        let newest = self.clock.now().minus(VERIFY_AFTER);
        let waits = |commit: &Arc<CommitRecord>| !done.contains(&key(commit)) && made_at(commit) <= newest;
        commits.into_iter().filter(waits).collect()
    }

    fn report_range(&self, done: &BTreeSet<Key>, range: &mut Option<VerifiedRange>) {
        let committed = self.history.committed();
        let Some(history) = committed.history() else { return };
        let commits = || history.all_days().flat_map(|day| day.commits());
        let range = range.get_or_insert_with(|| {
            // Nothing tells if an earlier run, or a node that has left, has verified these.
            let merged =
                history.all_days().filter(|day| day.replacement().is_some()).map(|day| day.replaced_until());
            let foreign =
                commits().filter(|commit| !self.is_writer(commit)).map(|commit| commit.bucket().end());
            VerifiedRange {
                from: merged.chain(foreign).max().unwrap_or(EventTime::EPOCH),
                waiting: BTreeSet::new(),
            }
        });
        range.update(commits().filter(|commit| self.is_writer(commit)).map(|commit| key(commit)), done);
        self.meter.flow().verified_range(range.from, range.waiting.first().map(|&(bucket, _)| bucket));
    }

    fn is_writer(&self, commit: &CommitRecord) -> bool {
        commit.message().writer == self.id.as_str()
    }

    fn verifier(&self) -> Option<Verifier> {
        let catalog = Arc::clone(self.history.catalog()?);
        let settings = JobSettings::new(self.shards, self.id.clone(), self.history.new_attempt());
        let settings = JobSettings { parallel: PARALLEL, ..settings };
        Some(Verifier::new(self.history.store().clone(), catalog, &settings))
    }

    fn record(
        &self,
        commit: &CommitRecord,
        verified: Result<VerifyReport, VerifyError>,
        took: Duration,
        done: &mut BTreeSet<Key>,
    ) {
        let bucket = commit.bucket();
        match verified {
            Err(error) => {
                self.meter.verify_failures.inc();
                tracing::warn!(%error, bucket = %bucket.time(), "cannot verify a bucket; retrying later");
            }
            // The day of this commit was replaced meanwhile, so its objects may be deleted. `tidemark verify` covers replacements.
            Ok(_) if !self.is_current(commit) => {}
            Ok(report) => {
                done.insert(key(commit));
                if report.buckets > 0 || !report.is_equal() {
                    self.meter.flow().verified(bucket, report.is_equal(), took);
                }
                if report.is_equal() {
                    tracing::debug!(bucket = %bucket.time(), ?took, events = report.events, "verified a bucket");
                } else {
                    log(commit, &report);
                }
            }
        }
    }

    fn is_current(&self, commit: &CommitRecord) -> bool {
        let committed = self.history.committed();
        let commits = committed.history().map(|history| history.bucket(commit.bucket()).commits);
        commits.is_some_and(|commits| commits.iter().any(|held| held.number() == commit.number()))
    }
}

/// Time since which commits wait. The merge takes the oldest ones away, and that must not hide a node that never catches up.
#[derive(Default)]
struct Backlog(Option<EventTime>);

impl Backlog {
    fn update(&mut self, oldest: Option<EventTime>) -> Option<EventTime> {
        self.0 = oldest.and(self.0.or(oldest));
        self.0
    }
}

/// Time in which this run has verified each commit of the node. It ends with the first one that waits.
struct VerifiedRange {
    from: EventTime,
    waiting: BTreeSet<Key>,
}

impl VerifiedRange {
    fn update(&mut self, commits: impl Iterator<Item = Key>, done: &BTreeSet<Key>) {
        let waiting: BTreeSet<Key> = commits.filter(|key| !done.contains(key)).collect();
        // The merge has taken these away before their turn.
        let skipped = self.waiting.difference(&waiting).filter(|key| !done.contains(key));
        self.from = skipped.map(|(bucket, _)| bucket.end()).fold(self.from, EventTime::max);
        self.waiting = waiting;
    }
}

/// Returns the pause while commits wait. It depends on the work alone: any fixed pause is too long from some rate of commits on.
fn pause_in_backlog(took: Duration, longest_wait: Duration) -> Duration {
    SHORTEST_PAUSE.max(if longest_wait > HURRY_AFTER { took } else { took * PAUSE_FACTOR })
}

fn key(commit: &CommitRecord) -> Key {
    (commit.bucket(), commit.number())
}

fn made_at(commit: &CommitRecord) -> EventTime {
    EventTime::from_unix_ms(commit.message().committed_at_ms)
}

fn log(commit: &CommitRecord, report: &VerifyReport) {
    let bucket = commit.bucket().time();
    tracing::error!(
        %bucket, commit = %commit.path(), differences = report.different, remedy = "tidemark verify, tidemark rebuild",
        "committed bucket differs from its raw events"
    );
    for difference in report.differences.iter().take(MAX_LOGGED) {
        tracing::error!(%bucket, %difference, "difference to raw events");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backlog_lasts_until_no_commit_waits() {
        let [first, second] = [1, 2].map(|ms| Some(EventTime::from_unix_ms(ms)));
        let mut backlog = Backlog::default();
        assert_eq!(
            [first, second, None, second].map(|oldest| backlog.update(oldest)),
            [first, first, None, second]
        );
    }

    #[test]
    fn the_verified_range_begins_after_a_commit_that_was_merged_before_its_turn() {
        let [first, second, third] =
            [1, 2, 3].map(|at| (BucketStart::from_unix_seconds(300 * at).unwrap(), 1));
        let mut range = VerifiedRange { from: EventTime::EPOCH, waiting: BTreeSet::new() };
        range.update([first, second, third].into_iter(), &BTreeSet::new());
        range.update([second, third].into_iter(), &[first].into());
        assert_eq!(range.from, EventTime::EPOCH);
        range.update([third].into_iter(), &BTreeSet::new());
        assert_eq!((range.from, range.waiting), (second.0.end(), [third].into()));
    }

    #[test]
    fn verification_takes_a_tenth_of_the_time_and_half_if_it_is_behind() {
        let second = Duration::from_secs(1);
        assert_eq!(pause_in_backlog(second, HURRY_AFTER), 9 * second);
        assert_eq!(pause_in_backlog(second, HURRY_AFTER + second), second);
    }
}
