//! Background task of one alert.
//!
//! Owns: the times at which views are read, and the way of incidents and summaries to the destinations.
//! Does not own: reading (`views`), decisions (`detection`), messages (`message`, `summary`), delivery (`delivery`).

use crate::config::AlertConfig;
use crate::delivery::DeliveryQueue;
use crate::delivery::message::{self, AlertMessage};
use crate::detection::detector::Detector;
use crate::detection::outbox::Outbox;
use crate::detection::summary::{SummaryInterval, SummaryPeriod};
use crate::reading::views::{ReadError, ViewsReader};
use crate::status::SharedStatus;
use crate::summary::{Occasion, Summary};
use std::sync::Arc;
use std::time::Duration;
use tidemark_coordinator::CoordinatorApi;
use tidemark_model::data::calendar::Calendar;
use tidemark_model::data::time::EventTime;
use tokio::time::{MissedTickBehavior, interval};

/// Time for which usual views are valid.
const USUAL_INTERVAL: Duration = Duration::from_secs(900);
/// Time after which a failed query for usual views or a summary is repeated.
const RETRY: Duration = Duration::from_secs(60);
/// Attempts to get a complete summary. Then it is sent with a note.
const SUMMARY_ATTEMPTS: u32 = 10;
/// A summary that became due so shortly before the start is sent, because the coordinator was probably restarted.
const RESTART: Duration = Duration::from_secs(600);

pub(crate) struct AlertTask {
    alert: AlertConfig,
    calendar: Calendar,
    queries: CoordinatorApi,
    watched: Vec<WatchedDimension>,
    status: SharedStatus,
    outbox: Outbox,
    summary: Option<SummarySchedule>,
    queues: Vec<DeliveryQueue>,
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

struct SummarySchedule {
    interval: SummaryInterval,
    /// Last period that was sent, or that was due before the start.
    last: SummaryPeriod,
    attempts: u32,
    next_attempt: EventTime,
}

impl AlertTask {
    pub(crate) fn new(
        alert: &AlertConfig,
        calendar: Calendar,
        queries: CoordinatorApi,
        queues: Vec<DeliveryQueue>,
    ) -> Self {
        let watch = |dimension: &String| WatchedDimension {
            reader: ViewsReader::new(queries.clone(), &alert.site, dimension, calendar.clone()),
            detector: Detector::new(&alert.site, dimension),
            usual_due: EventTime::EPOCH,
            is_failing: false,
        };
        let before_start = queries.now().minus(RESTART);
        let summary = alert.summary.map(|interval| SummarySchedule {
            interval,
            last: interval.last_due(before_start, &calendar),
            attempts: 0,
            next_attempt: EventTime::EPOCH,
        });
        Self {
            watched: alert.watch.iter().map(watch).collect(),
            status: SharedStatus::new(alert, queries.now()),
            outbox: Outbox::new(alert.quiet, calendar.clone()),
            alert: alert.clone(),
            calendar,
            queries,
            summary,
            queues,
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
            let now = self.queries.now();
            for (at, watched) in self.watched.iter_mut().enumerate() {
                let outcome = watched.read(now).await;
                watched.log(&self.alert.name, outcome.err());
                self.status.lock().watched[at].1 =
                    (!watched.is_failing).then(|| watched.detector.readiness());
                for incident in watched.detector.judge() {
                    self.status.lock().record(incident.clone());
                    self.outbox.push(incident);
                }
            }
            if let Some(report) = self.outbox.due(now) {
                tracing::info!(alert = self.alert.name, incidents = report.incidents.len(), "alert");
                self.send(message::of_incidents(&self.alert, &self.calendar, &report, now)).await;
            }
            if !self.outbox.is_quiet(now)
                && let Some(message) = self.due_summary(now).await
            {
                self.send(message).await;
            }
        }
    }

    async fn send(&self, message: AlertMessage) {
        if !self.queries.is_on_duty(&self.alert.name).await {
            return tracing::info!(alert = self.alert.name, "another node sends the message");
        }
        let message = Arc::new(message);
        for queue in &self.queues {
            queue.push(Arc::clone(&message));
        }
    }

    async fn due_summary(&mut self, now: EventTime) -> Option<AlertMessage> {
        let summary = self.summary.as_mut()?;
        let period = summary.interval.last_due(now, &self.calendar);
        if period.to <= summary.last.to || now < summary.next_attempt {
            return None;
        }
        summary.attempts += 1;
        summary.next_attempt = now.plus(RETRY);
        let is_last = summary.attempts >= SUMMARY_ATTEMPTS;
        let outcome = Summary::read(&self.queries, &self.alert.site, summary.interval, period).await;
        let message = match outcome {
            Ok(numbers) if numbers.is_final() || is_last => {
                let dashboard = self.alert.dashboard_url(&self.queries);
                Some(numbers.message(&self.alert, dashboard.as_ref(), Occasion::Due, now))
            }
            Ok(_) => None,
            Err(error) => {
                tracing::warn!(alert = self.alert.name, %error, is_last, "cannot read a summary");
                None
            }
        };
        if message.is_some() || is_last {
            (summary.last, summary.attempts) = (period, 0);
        }
        message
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
