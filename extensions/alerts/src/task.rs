//! Background task of one alert.

use crate::config::AlertConfig;
use crate::delivery::incidents::IncidentSender;
use crate::delivery::message::AlertMessage;
use crate::delivery::{Delivery, message};
use crate::detection::detector::Detector;
use crate::detection::incident::Incident;
use crate::detection::outbox::{Outbox, forget_old};
use crate::reading::views::{ReadError, ViewsReader};
use crate::reading::why;
use crate::status::SharedStatus;
use crate::summary::schedule::{Audience, SummarySchedule};
use std::collections::BTreeSet;
use std::time::Duration;
use tidemark_coordinator::CoordinatorApi;
use tidemark_model::data::time::EventTime;
use tidemark_model::query::corrections::Corrections;
use tidemark_proto::v1;
use tokio::time::{MissedTickBehavior, interval};

/// Time for which usual views are valid.
const USUAL_INTERVAL: Duration = Duration::from_secs(900);
/// Time after which a failed query for usual views is repeated.
const RETRY: Duration = Duration::from_secs(60);
/// Checks in a row that must find no other sender. A member that has just started may not know the others yet, and one reply may be slow.
const CHECKS_BEFORE_DUTY: u32 = 2;

pub(crate) struct AlertTask {
    alert: AlertConfig,
    /// Corrections with which the usual views were read.
    corrections: Corrections,
    queries: CoordinatorApi,
    watched: Vec<WatchedDimension>,
    status: SharedStatus,
    outbox: Outbox,
    summary: SummarySchedule,
    deliveries: Vec<Delivery>,
    /// `None` while another member is on duty.
    sender: Option<IncidentSender>,
    /// Number of the latest checks that have found no other sender.
    checks_on_duty: u32,
}

/// Dimension whose values are compared with their usual views.
struct WatchedDimension {
    reader: ViewsReader,
    detector: Detector,
    /// Time at which usual views are read again.
    usual_due: EventTime,
    /// Views cannot be read. Logged once, because it may last for long.
    is_failing: bool,
}

impl AlertTask {
    pub(crate) fn new(alert: &AlertConfig, queries: CoordinatorApi, deliveries: Vec<Delivery>) -> Self {
        let watch = |dimension: &String| WatchedDimension {
            reader: ViewsReader::new(queries.clone(), &alert.site, dimension),
            detector: Detector::new(&alert.site, dimension),
            usual_due: EventTime::EPOCH,
            is_failing: false,
        };
        let summary = SummarySchedule::new(queries.now());
        Self {
            watched: alert.watch.iter().map(watch).collect(),
            status: SharedStatus::new(alert, queries.now()),
            outbox: Outbox::new(alert.quiet, queries.calendar(&alert.site)),
            alert: alert.clone(),
            corrections: Corrections::default(),
            sender: None,
            checks_on_duty: 0,
            queries,
            summary,
            deliveries,
        }
    }

    pub(crate) fn status(&self) -> SharedStatus {
        self.status.clone()
    }

    /// Reads views at this interval and sends messages, without end.
    pub(crate) async fn run(mut self, read_interval: Duration) {
        let mut ticks = interval(read_interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let settings = self.queries.settings().unwrap_or_default();
            if settings.is_removed(&self.alert.site) {
                continue;
            }
            self.outbox.calendar = self.queries.calendar(&self.alert.site);
            let now = self.queries.now();
            if !self.watched.is_empty() {
                let changes = self.judge(settings.corrections(&self.alert.site), now).await;
                self.report(changes, now).await;
            }
            if !self.outbox.is_quiet(now)
                && self.summary.is_time(&self.queries, &self.alert)
                && self.queries.is_on_duty(&self.alert.name).await
            {
                let everyone =
                    Audience { view: v1::SavedView::default(), deliveries: self.deliveries.clone() };
                self.summary.send(&self.queries, &self.alert, vec![everyone]).await;
            }
        }
    }

    /// Reads the views, and returns the incidents that have begun or ended.
    async fn judge(&mut self, corrections: Corrections, now: EventTime) -> Vec<Incident> {
        let before = std::mem::replace(&mut self.corrections, corrections);
        let mut changes = Vec::new();
        for (at, watched) in self.watched.iter_mut().enumerate() {
            if before != self.corrections {
                watched.usual_due = now;
            }
            let outcome = watched.read(now).await;
            watched.log(&self.alert.name, outcome.err());
            let mut status = self.status.lock();
            status.watched[at].1 = (!watched.is_failing).then(|| watched.detector.readiness());
            for incident in watched.detector.judge() {
                status.record(incident.clone());
                changes.push(incident);
            }
        }
        changes
    }

    /// Sends what is due and stores the rest, if this member is on duty.
    async fn report(&mut self, mut changes: Vec<Incident>, now: EventTime) {
        let is_on_duty = self.queries.is_on_duty(&self.alert.name).await;
        self.checks_on_duty = if is_on_duty { self.checks_on_duty.saturating_add(1) } else { 0 };
        if !is_on_duty {
            self.sender = None;
            return self.outbox.clear();
        }
        if self.sender.is_none() {
            self.outbox.hold(changes);
            let Some(missed) = self.take_over(now).await else { return };
            changes = missed;
        }
        for incident in changes {
            self.outbox.push(incident);
        }
        let message = self.due_message(now).await;
        let mut state = v1::Deliveries::default();
        self.outbox.save(&mut state);
        for watched in &self.watched {
            watched.detector.save(&mut state);
        }
        if let Some(sender) = &self.sender {
            sender.update(state, message, now);
        }
    }

    /// Continues from the stored state. Returns the incidents that the earlier sender has missed; `None` if the duty is not certain yet, or
    /// the store is away.
    async fn take_over(&mut self, now: EventTime) -> Option<Vec<Incident>> {
        if self.checks_on_duty < CHECKS_BEFORE_DUTY {
            return None;
        }
        // The name of an alert has no dot.
        let record = format!("{}.{}", self.alert.name, self.alert.site);
        let mut stored = match self.queries.deliveries(&record, None).await {
            Ok(stored) => stored,
            Err(error) => {
                if self.checks_on_duty == CHECKS_BEFORE_DUTY {
                    tracing::warn!(record, %error, "cannot read the state of an alert; its messages wait");
                }
                return None;
            }
        };
        forget_old(&mut stored, now);
        self.outbox.resume(&self.alert.site, &stored);
        let mut missed = Vec::new();
        let mut lasting = Vec::new();
        for watched in &mut self.watched {
            missed.extend(watched.detector.resume(&stored, now, |incident| self.outbox.has(incident)));
            lasting.extend(watched.detector.lasting().cloned());
        }
        self.status.lock().set_lasting(lasting);
        self.sender = Some(IncidentSender::start(&self.queries, record, &self.deliveries, stored));
        Some(missed)
    }

    async fn due_message(&mut self, now: EventTime) -> Option<AlertMessage> {
        let report = self.outbox.due(now)?;
        tracing::info!(alert = self.alert.name, incidents = report.incidents.len(), "alert");
        let corrections =
            BTreeSet::from_iter(self.watched.iter().flat_map(|watched| watched.reader.corrections()));
        let reasons = why::for_incidents(&self.queries, &self.alert.site, &report.incidents).await;
        let message = message::of_incidents(&self.alert, &self.outbox.calendar, &report, &reasons, now);
        Some(message.with_corrections(&corrections))
    }
}

impl WatchedDimension {
    /// Reads recent views, and usual ones if they are due. After an error, what was read before stays valid.
    async fn read(&mut self, now: EventTime) -> Result<(), ReadError> {
        self.detector.observe(self.reader.recent().await?);
        if now >= self.usual_due {
            self.usual_due = now.plus(RETRY);
            self.detector.set_usual(&self.reader.past().await?);
            self.usual_due = now.plus(USUAL_INTERVAL);
        }
        let unknown = self.detector.unknown();
        if !unknown.is_empty() {
            self.detector.add_usual(&unknown, &self.reader.past_of(&unknown).await?);
        }
        Ok(())
    }

    fn log(&mut self, alert: &str, error: Option<ReadError>) {
        if let Some(error) = error.as_ref().filter(|_| !self.is_failing) {
            tracing::warn!(alert, %error, "cannot read views for an alert");
        }
        self.is_failing = error.is_some();
    }
}
