//! Record of the current state and the recent incidents of an alert, which its task writes and `GET /v1/alerts` reads.
//!
//! Invariant: the record has no destination, so no reply can show a webhook or a mailbox.

use crate::config::AlertConfig;
use crate::detection::detector::Readiness;
use crate::detection::incident::Incident;
use parking_lot::{Mutex, MutexGuard};
use std::collections::VecDeque;
use std::sync::Arc;
use tidemark_model::data::time::EventTime;

/// The detectors limit the incidents that last.
const MAX_ENDED: usize = 200;

#[derive(Debug)]
pub(crate) struct AlertStatus {
    pub(crate) name: String,
    pub(crate) site: String,
    /// The record has all incidents that lasted beyond this time.
    pub(crate) since: EventTime,
    /// Watched dimensions. `None` while views cannot be read.
    pub(crate) watched: Vec<(String, Option<Readiness>)>,
    lasting: Vec<Incident>,
    ended: VecDeque<Incident>,
}

#[derive(Clone, Debug)]
pub(crate) struct SharedStatus(Arc<Mutex<AlertStatus>>);

impl SharedStatus {
    pub(crate) fn new(alert: &AlertConfig, now: EventTime) -> Self {
        Self(Arc::new(Mutex::new(AlertStatus::new(&alert.name, &alert.site, &alert.watch, now))))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, AlertStatus> {
        self.0.lock()
    }
}

impl AlertStatus {
    pub(crate) fn new(name: &str, site: &str, watch: &[String], now: EventTime) -> Self {
        Self {
            name: name.to_owned(),
            site: site.to_owned(),
            since: now,
            watched: watch.iter().map(|dimension| (dimension.clone(), Some(Readiness::Starting))).collect(),
            lasting: Vec::new(),
            ended: VecDeque::new(),
        }
    }

    /// Adds the begin or the end of an incident.
    pub(crate) fn record(&mut self, incident: Incident) {
        self.lasting.retain(|lasting| lasting.id != incident.id);
        if incident.until.is_none() {
            self.lasting.push(incident);
            return;
        }
        self.ended.push_back(incident);
        if self.ended.len() > MAX_ENDED
            && let Some(until) = self.ended.pop_front().and_then(|evicted| evicted.until)
        {
            self.since = self.since.max(until);
        }
    }

    /// Replaces the incidents that have not ended.
    pub(crate) fn set_lasting(&mut self, lasting: Vec<Incident>) {
        self.lasting = lasting;
    }

    pub(crate) fn incidents(&self) -> impl Iterator<Item = &Incident> {
        self.lasting.iter().chain(&self.ended)
    }
}
