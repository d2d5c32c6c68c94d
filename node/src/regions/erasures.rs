//! Carries out `tidemark forget` in all regions.
//!
//! A request of another region runs when it arrives. Events of the visitor may still be uncommitted, or on their way between regions. So
//! each region runs every request again, once it has been in step with all others for as long as a commit takes.

use super::wire::within;
use super::{ALL_TIMES, Exchange, ExchangeError, LIST_WITHIN};
use std::collections::BTreeMap;
use std::time::Duration;
use tidemark_history::erasures;
use tidemark_history::jobs;
use tidemark_history::jobs::forget::{ForgetRequest, UNCOMMITTED};
use tidemark_proto::v1;
use tidemark_server::log_throttle::LogThrottle;
use tokio::time::{Instant, sleep};

const LOOK_EVERY: Duration = Duration::from_secs(10);
const MARK_EVERY: Duration = Duration::from_secs(3600);

/// Times of a request that is not done. Pure.
#[derive(Debug)]
struct Schedule {
    /// Runs that do not wait for other regions.
    runs_at: Vec<Instant>,
    /// First moment since the request at which this node lacked nothing.
    in_step_at: Option<Instant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Run {
    Early,
    Last,
}

impl Schedule {
    fn new(is_pulled: bool, now: Instant) -> Self {
        // The later one covers uncommitted events while another region is away.
        let runs_at =
            is_pulled.then_some(now).into_iter().chain([now + UNCOMMITTED + 2 * LOOK_EVERY]).collect();
        Self { runs_at, in_step_at: None }
    }

    fn due(&mut self, is_in_step: bool, now: Instant) -> Option<Run> {
        self.in_step_at = self.in_step_at.or(is_in_step.then_some(now));
        if is_in_step && self.in_step_at.is_some_and(|at| now >= at + UNCOMMITTED) {
            return Some(Run::Last);
        }
        self.runs_at.iter().any(|&at| now >= at).then_some(Run::Early)
    }

    fn after_run(&self, began: Instant) -> Self {
        Self {
            runs_at: self.runs_at.iter().copied().filter(|&at| at > began).collect(),
            in_step_at: self.in_step_at,
        }
    }
}

#[derive(Default)]
struct ErasureState {
    marked_at: Option<Instant>,
    stored_bound_sites: Vec<String>,
    /// Version of the commits in which these sites were found.
    sites_version: u64,
    schedules: BTreeMap<u64, Schedule>,
}

impl Exchange {
    /// Pulls and runs requests, forever. One node does this for the cluster.
    pub(super) async fn follow_erasures(&self) {
        let mut state = ErasureState::default();
        let failures = LogThrottle::default();
        loop {
            if self.routing().is_maintainer() && self.committed().is_ok() {
                if let Err(error) = self.erase(&mut state).await
                    && let Some(left_out) = failures.due()
                {
                    tracing::warn!(%error, left_out, "cannot forget a visitor; retrying");
                }
                sleep(LOOK_EVERY).await;
            } else {
                sleep(LOOK_EVERY / 10).await;
            }
        }
    }

    async fn erase(&self, state: &mut ErasureState) -> Result<(), ExchangeError> {
        let store = self.node.history.store();
        if state.marked_at.is_none_or(|at| at.elapsed() >= MARK_EVERY) {
            erasures::mark_connected(store).await?;
            state.marked_at = Some(Instant::now());
        }
        let committed = self.node.history.committed();
        if let Some(history) = committed.history().filter(|_| committed.version() != state.sites_version) {
            state.stored_bound_sites = self.stored_bound_sites(history);
            state.sites_version = committed.version();
        }
        let mut listed = erasures::list(store).await?;
        for region in self.others.iter().filter(|region| region.watcher.contact().is_some()) {
            let pulling = async {
                let request = v1::ListErasuresRequest {
                    region: self.name().to_owned(),
                    ids: listed.requested.iter().copied().collect(),
                    stored_bound_sites: state.stored_bound_sites.clone(),
                };
                let reply = within(LIST_WITHIN, region.history_client()?.list_erasures(request)).await?;
                for erasure in reply.into_inner().erasures {
                    erasures::write(store, &erasure).await?;
                    listed.requested.insert(erasure.id);
                    state.schedules.insert(erasure.id, Schedule::new(true, Instant::now()));
                }
                Ok(())
            };
            region.note_history_step(pulling.await).await;
        }
        state.schedules.retain(|id, _| listed.requested.contains(id) && !listed.done.contains(id));
        let mut outcome = Ok(());
        for &id in listed.requested.difference(&listed.done) {
            let began = Instant::now();
            let schedule = state.schedules.entry(id).or_insert_with(|| Schedule::new(false, began));
            let Some(run) = schedule.due(self.is_in_step(), began) else { continue };
            let ran = self.run_erasure(id, run).await;
            // A damaged day fails every run, after the other days are done.
            *schedule = if ran.is_ok() { schedule.after_run(began) } else { Schedule::new(false, began) };
            outcome = outcome.and(ran);
        }
        outcome
    }

    fn is_in_step(&self) -> bool {
        let shards = self.own_shards();
        self.others
            .iter()
            .all(|region| !region.progress().is_given_up() && self.gap(region, &shards, &ALL_TIMES).is_none())
    }

    async fn run_erasure(&self, id: u64, run: Run) -> Result<(), ExchangeError> {
        let store = self.node.history.store();
        if let Some(v1::Erasure { site, visitor_hash, .. }) = erasures::read(store, id).await? {
            let request = ForgetRequest { site, visitor: visitor_hash, dry_run: false };
            let report = jobs::forget(&self.job_context()?, &request).await?;
            self.node.history.publish().await;
            tracing::info!(
                request = format!("{id:016x}"),
                events = report.events,
                is_last = run == Run::Last,
                "forgot a visitor"
            );
        }
        if run == Run::Last {
            erasures::mark_done(store, id).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the minutes at which a request runs, if the regions are in step from a minute on.
    fn runs(is_pulled: bool, in_step_from: u32) -> Vec<(u32, Run)> {
        let start = Instant::now();
        let mut schedule = Schedule::new(is_pulled, start);
        let mut runs = Vec::new();
        for minute in 0..100 {
            let now = start + minute * Duration::from_secs(60);
            let Some(run) = schedule.due(minute >= in_step_from, now) else { continue };
            runs.push((minute, run));
            schedule = schedule.after_run(now);
            if run == Run::Last {
                break;
            }
        }
        runs
    }

    #[test]
    fn the_last_run_follows_the_commit_of_all_events_of_all_regions() {
        assert_eq!(runs(false, 0), [(6, Run::Last)]);
        assert_eq!(runs(true, 0), [(0, Run::Early), (6, Run::Last)]);
        assert_eq!(runs(true, 50), [(0, Run::Early), (7, Run::Early), (56, Run::Last)]);
        assert_eq!(runs(false, 100), [(7, Run::Early)]);
    }
}
