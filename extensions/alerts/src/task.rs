//! Background task of one alert.

use crate::config::AlertConfig;
use crate::delivery::incidents::IncidentSender;
use crate::delivery::{Delivery, message};
use crate::detection::detector::Detector;
use crate::detection::outbox::Outbox;
use crate::reading::views::{ReadError, ViewsReader};
use crate::reading::why;
use crate::status::SharedStatus;
use crate::summary::schedule::SummarySchedule;
use std::collections::BTreeSet;
use std::time::Duration;
use tidemark_coordinator::CoordinatorApi;
use tidemark_model::data::time::EventTime;
use tidemark_model::query::corrections::Corrections;
use tokio::time::{MissedTickBehavior, interval};

/// Time for which usual views are valid.
const USUAL_INTERVAL: Duration = Duration::from_secs(900);
/// Time after which a failed query for usual views is repeated.
const RETRY: Duration = Duration::from_secs(60);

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
    incidents: IncidentSender,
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
            incidents: IncidentSender::new(queries.clone(), alert, deliveries.clone()),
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
            let calendar = self.queries.calendar(&self.alert.site);
            self.outbox.calendar = calendar.clone();
            let before = std::mem::replace(&mut self.corrections, settings.corrections(&self.alert.site));
            if !self.watched.is_empty() {
                self.incidents.follow_duty().await;
            }
            let now = self.queries.now();
            for (at, watched) in self.watched.iter_mut().enumerate() {
                if before != self.corrections {
                    watched.usual_due = now;
                }
                let outcome = watched.read(now).await;
                watched.log(&self.alert.name, outcome.err());
                self.status.lock().watched[at].1 =
                    (!watched.is_failing).then(|| watched.detector.readiness());
                for incident in watched.detector.judge() {
                    self.status.lock().record(incident.clone());
                    if self.incidents.is_news(&incident) {
                        self.outbox.push(incident);
                    }
                }
            }
            if let Some(report) = self.outbox.due(now) {
                tracing::info!(alert = self.alert.name, incidents = report.incidents.len(), "alert");
                let corrections =
                    BTreeSet::from_iter(self.watched.iter().flat_map(|watched| watched.reader.corrections()));
                let reasons = why::for_incidents(&self.queries, &self.alert.site, &report.incidents).await;
                let message = message::of_incidents(&self.alert, &calendar, &report, &reasons, now);
                self.incidents.send(message.with_corrections(&corrections), &report.incidents).await;
            }
            if !self.outbox.is_quiet(now)
                && self.summary.is_time(&self.queries, &self.alert)
                && self.queries.is_on_duty(&self.alert.name).await
            {
                self.summary.send(&self.queries, &self.alert, self.deliveries.clone()).await;
            }
        }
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
