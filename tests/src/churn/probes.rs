//! Continuous queries to each coordinator, and the invariants of their answers.

use super::Spawn;
use super::load::{SITE, Tally};
use crate::http::Http;
use futures::FutureExt as _;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Largest number of unanswered queries to a coordinator.
const OPEN: usize = 4;
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

/// Query and its result.
#[derive(Clone, Debug)]
pub struct Probe {
    /// Number of the coordinator.
    pub coordinator: usize,
    /// Time of the query.
    pub asked: Instant,
    /// Time of the answer.
    pub answered: Instant,
    /// True if the answer is complete; false if it is partial or missing.
    pub complete: bool,
    /// Views in the answer.
    pub views: u64,
    /// Events that were acknowledged before the query.
    pub acknowledged: u64,
    /// Events that were sent before the answer.
    pub sent: u64,
    /// Reason why the answer is not complete.
    pub why: String,
}

/// Continuous queries to several coordinators.
#[derive(Debug)]
pub struct Probes {
    tally: Arc<Tally>,
    every: Duration,
    all: Arc<Mutex<Vec<Probe>>>,
    asked: Vec<Arc<AtomicBool>>,
    stop: CancellationToken,
    _stop: DropGuard,
}

/// Success rate of queries.
#[derive(Clone, Copy, Debug)]
pub struct Success {
    /// Number of queries.
    pub asked: usize,
    /// Number of complete answers.
    pub complete: usize,
}

impl Success {
    /// Returns the success rate in percent.
    pub fn percent(&self) -> f64 {
        self.complete as f64 / self.asked.max(1) as f64 * 100.0
    }
}

impl Probes {
    /// Makes probes that query at this interval.
    pub fn new(tally: &Arc<Tally>, every: Duration) -> Self {
        let stop = CancellationToken::new();
        let all = Arc::default();
        let guard = stop.clone().drop_guard();
        Self { tally: Arc::clone(tally), every, all, asked: Vec::new(), stop, _stop: guard }
    }

    /// Starts querying a coordinator (`host:port`). Coordinators are numbered in this order.
    pub fn add(&mut self, address: &str, spawn: Spawn<'_>) {
        let is_asked = Arc::new(AtomicBool::new(true));
        let asker = Asker {
            coordinator: self.asked.len(),
            address: address.to_owned(),
            tally: Arc::clone(&self.tally),
            all: Arc::clone(&self.all),
        };
        spawn(ask_all_the_time(asker, self.every, Arc::clone(&is_asked), self.stop.clone()).boxed());
        self.asked.push(is_asked);
    }

    /// Pauses or resumes the queries to a coordinator.
    pub fn ask(&self, coordinator: usize, is_asked: bool) {
        self.asked[coordinator].store(is_asked, Ordering::SeqCst);
    }

    /// Stops all queries.
    pub fn stop(&self) {
        self.stop.cancel();
    }

    /// Returns all results so far, in the order of the answers.
    pub fn all(&self) -> Vec<Probe> {
        self.all.lock().clone()
    }

    /// Returns the number of complete answers so far.
    pub fn complete(&self) -> usize {
        self.all.lock().iter().filter(|probe| probe.complete).count()
    }

    /// Returns the time of the complete answer to the first query that was sent to a coordinator after this moment.
    pub fn first_complete(&self, coordinator: usize, after: Instant) -> Option<Instant> {
        let all = self.all.lock();
        let complete = all
            .iter()
            .filter(|probe| probe.coordinator == coordinator && probe.complete && probe.asked >= after);
        complete.map(|probe| probe.answered).min()
    }

    /// Returns the success rate without queries that were open during one of these windows, and the counted queries that failed.
    pub fn success(&self, windows: &[RangeInclusive<Instant>]) -> (Success, Vec<Probe>) {
        let all = self.all();
        let in_window = |probe: &Probe| {
            windows.iter().any(|window| probe.answered >= *window.start() && probe.asked <= *window.end())
        };
        let counted: Vec<&Probe> = all.iter().filter(|probe| !in_window(probe)).collect();
        let failed: Vec<Probe> =
            counted.iter().filter(|probe| !probe.complete).map(|&probe| probe.clone()).collect();
        (Success { asked: counted.len(), complete: counted.len() - failed.len() }, failed)
    }

    /// Returns complete answers that are wrong: with fewer events than were acknowledged before the query, or more than were sent.
    pub fn wrong(&self) -> Vec<Probe> {
        self.wrong_beyond(Duration::ZERO)
    }

    /// Returns complete answers that are wrong, if they may lack the events of this time before the query.
    pub fn wrong_beyond(&self, lag: Duration) -> Vec<Probe> {
        let mut all = self.all();
        all.sort_by_key(|probe| probe.asked);
        let least = |probe: &Probe| {
            let earlier = &all[..all.partition_point(|earlier| earlier.asked + lag <= probe.asked)];
            earlier.last().map_or(0, |earlier| earlier.acknowledged)
        };
        let is_wrong = |probe: &&Probe| probe.complete && !(least(probe)..=probe.sent).contains(&probe.views);
        all.iter().filter(is_wrong).cloned().collect()
    }

    /// Returns complete answers of a coordinator with fewer events than an earlier answer had.
    pub fn regressions(&self) -> Vec<(Probe, u64)> {
        let all: Vec<Probe> = self.all().into_iter().filter(|probe| probe.complete).collect();
        let mut regressions = Vec::new();
        for (at, probe) in all.iter().enumerate() {
            let before = all[..at]
                .iter()
                .filter(|before| before.coordinator == probe.coordinator && before.answered < probe.asked);
            match before.map(|before| before.views).max() {
                Some(most) if most > probe.views => regressions.push((probe.clone(), most)),
                _ => {}
            }
        }
        regressions
    }
}

#[derive(Clone)]
struct Asker {
    coordinator: usize,
    address: String,
    tally: Arc<Tally>,
    all: Arc<Mutex<Vec<Probe>>>,
}

async fn ask_all_the_time(asker: Asker, every: Duration, is_asked: Arc<AtomicBool>, stop: CancellationToken) {
    let http = Http::new(&asker.address);
    let open = Arc::new(Semaphore::new(OPEN));
    let mut ticks = tokio::time::interval(every);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    while !stop.is_cancelled() {
        ticks.tick().await;
        let permit = Arc::clone(&open).acquire_owned().await.unwrap();
        if is_asked.load(Ordering::SeqCst) {
            let asker = asker.clone();
            let http = http.clone();
            tokio::spawn(async move {
                asker.ask(&http).await;
                drop(permit);
            });
        }
    }
    // The runtime may end with this task, so it waits for the open queries.
    let _ = open.acquire_many(OPEN as u32).await;
}

impl Asker {
    async fn ask(&self, http: &Http) {
        let question = json!({"site": SITE, "from": "-2h", "to": "now"}).to_string();
        let acknowledged = self.tally.acknowledged();
        let asked = Instant::now();
        let asking = async { http.try_post("/v1/query", question).await?.text().await };
        let text = match tokio::time::timeout(ANSWER_WITHIN, asking).await {
            Ok(text) => text.map_err(|error| format!("{error:?}")),
            Err(_) => Err("no answer in time".to_owned()),
        };
        let answered = Instant::now();
        let sent = self.tally.sent();
        let answer: Value = match text {
            Ok(text) => serde_json::from_str(&text).unwrap_or(Value::String(text)),
            Err(error) => Value::String(error),
        };
        let complete = answer["facts"]["complete"] == true;
        let views = answer["rows"][0][0].as_u64().unwrap_or(0);
        let why = match &answer["facts"]["missing"] {
            _ if complete => String::new(),
            Value::Null => answer.to_string(),
            missing => missing.to_string(),
        };
        let probe = Probe {
            coordinator: self.coordinator,
            asked,
            answered,
            complete,
            views,
            acknowledged,
            sent,
            why,
        };
        self.all.lock().push(probe);
    }
}
