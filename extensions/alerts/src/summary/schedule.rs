//! Sends each summary once to each receiver, across restarts and changes of the member that is on duty.
//!
//! The store has what each receiver got. So a summary that became due during a stop is sent later, and only to those who lack it.

use super::{Occasion, Summary};
use crate::config::AlertConfig;
use crate::delivery::message::AlertMessage;
use crate::delivery::{Delivery, STORE_AGAIN_AFTER};
use futures::future::join_all;
use std::time::Duration;
use tidemark_coordinator::{ApiError, CoordinatorApi};
use tidemark_model::data::text::one_line;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;
use tokio::sync::Mutex;
use tokio::time::sleep;
use tokio_util::sync::{CancellationToken, DropGuard};

const RETRY: Duration = Duration::from_secs(60);
/// Attempts to get a complete summary. Then it is sent with a note.
const MAX_ATTEMPTS: u32 = 10;
/// Characters of a stored error.
const MAX_ERROR: usize = 300;

pub(crate) struct SummarySchedule {
    /// Start of the alert, if the store knows nothing about it.
    since: EventTime,
    /// Summaries that were due until this time are done, or on their way. A period would not do, because the site's time zone can change.
    /// `None` until the store has told.
    done_until: Option<EventTime>,
    attempts: u32,
    next_attempt: EventTime,
    /// Summaries that wait for those of other audiences.
    finished: Vec<Summary>,
    /// Ends the attempts for the last summary, when the next one replaces it or the alert is gone.
    sending: Option<DropGuard>,
}

/// Receivers who get the same numbers.
pub(crate) struct Audience {
    /// Empty for a whole site.
    pub(crate) view: v1::SavedView,
    pub(crate) deliveries: Vec<Delivery>,
}

/// Summary that some receivers lack.
struct DueSummary {
    api: CoordinatorApi,
    alert: String,
    /// By audience.
    messages: Vec<AlertMessage>,
    at: EventTime,
    stored: Mutex<v1::Deliveries>,
}

impl SummarySchedule {
    pub(crate) const fn new(since: EventTime) -> Self {
        Self {
            since,
            done_until: None,
            attempts: 0,
            next_attempt: EventTime::EPOCH,
            finished: Vec::new(),
            sending: None,
        }
    }

    /// Returns true if it is time to call [`send`](Self::send), which only the member on duty may do.
    pub(crate) fn is_time(&mut self, api: &CoordinatorApi, alert: &AlertConfig) -> bool {
        let now = api.now();
        let is_time =
            now >= self.next_attempt && is_due(api, alert, self.done_until.unwrap_or(EventTime::EPOCH));
        if is_time {
            self.next_attempt = now.plus(RETRY);
        }
        is_time
    }

    /// Begins to send the summary that is due, unless the store says that it was sent.
    pub(crate) async fn send(&mut self, api: &CoordinatorApi, alert: &AlertConfig, audiences: Vec<Audience>) {
        match self.read(api, alert, &audiences).await {
            Ok(None) => {}
            Ok(Some(summary)) => {
                let stop = CancellationToken::new();
                tokio::spawn(stop.clone().run_until_cancelled_owned(summary.send(audiences)));
                self.sending = Some(stop.drop_guard());
            }
            Err(error) => tracing::warn!(alert = alert.name, %error, "cannot read a summary; retrying later"),
        }
    }

    async fn read(
        &mut self,
        api: &CoordinatorApi,
        alert: &AlertConfig,
        audiences: &[Audience],
    ) -> Result<Option<DueSummary>, ApiError> {
        let mut stored = api.deliveries(&alert.name, None).await?;
        if stored.done_until_ms == 0 {
            stored.done_until_ms = self.since.as_unix_ms();
            api.deliveries(&alert.name, Some(stored.clone())).await?;
        }
        let done_until = *self.done_until.insert(EventTime::from_unix_ms(stored.done_until_ms));
        let Some(interval) = alert.summary.filter(|_| is_due(api, alert, done_until)) else {
            self.next_attempt = EventTime::EPOCH;
            return Ok(None);
        };
        let now = api.now();
        self.attempts += 1;
        let period = interval.last_due(now, &api.calendar(&alert.site));
        let mut messages = Vec::new();
        for Audience { view, .. } in audiences {
            let known =
                self.finished.iter().find(|summary| (summary.period.to, &summary.view) == (period.to, view));
            let numbers = match known {
                Some(summary) => summary.clone(),
                None => {
                    let summary = Summary::read(api, &alert.site, view, interval, period).await?;
                    if !summary.is_final() && self.attempts < MAX_ATTEMPTS {
                        return Ok(None);
                    }
                    self.finished.retain(|earlier| earlier.period.to == period.to);
                    self.finished.push(summary.clone());
                    summary
                }
            };
            messages.push(numbers.message(alert, alert.dashboard_url(api).as_ref(), Occasion::Due, now));
        }
        self.finished = Vec::new();
        (self.done_until, self.attempts) = (Some(now), 0);
        // The id names the alert and the period, so all messages have the same one.
        if let Some(message) = messages.first().filter(|message| message.id != stored.message) {
            (stored.message, stored.deliveries) = (message.id.clone(), Vec::new());
        }
        Ok(Some(DueSummary {
            api: api.clone(),
            alert: alert.name.clone(),
            messages,
            at: now,
            stored: Mutex::new(stored),
        }))
    }
}

fn is_due(api: &CoordinatorApi, alert: &AlertConfig, done_until: EventTime) -> bool {
    let calendar = api.calendar(&alert.site);
    alert.summary.is_some_and(|interval| {
        interval.last_due(api.now(), &calendar).to > interval.last_due(done_until, &calendar).to
    })
}

impl DueSummary {
    /// Gives the summary to each receiver that lacks it, and stores each outcome. That can take a day.
    async fn send(self, mut audiences: Vec<Audience>) {
        for settled in self.stored.lock().await.deliveries.iter().filter(|delivery| !delivery.is_pending) {
            for audience in &mut audiences {
                audience.deliveries.retain(|delivery| delivery.receiver != settled.receiver);
            }
        }
        let mut sending = Vec::new();
        for (audience, message) in audiences.iter().zip(&self.messages) {
            sending.extend(audience.deliveries.iter().map(|delivery| self.send_to(delivery, message)));
        }
        join_all(sending).await;
        let mut stored = self.stored.lock().await;
        stored.done_until_ms = self.at.as_unix_ms();
        self.store(&stored).await;
    }

    async fn send_to(&self, delivery: &Delivery, message: &AlertMessage) {
        let receiver = &delivery.receiver;
        let outcome = delivery.deliver(message, |error| self.note(receiver, error, true)).await;
        self.note(receiver, outcome.err().unwrap_or_default(), false).await;
    }

    async fn note(&self, receiver: &str, error: String, is_pending: bool) {
        let mut stored = self.stored.lock().await;
        stored.deliveries.retain(|delivery| delivery.receiver != receiver);
        stored.deliveries.push(v1::Delivery {
            receiver: receiver.to_owned(),
            at_ms: self.api.now().as_unix_ms(),
            error: one_line(&error, " ").chars().take(MAX_ERROR).collect(),
            is_pending,
        });
        self.store(&stored).await;
    }

    async fn store(&self, deliveries: &v1::Deliveries) {
        while self.api.deliveries(&self.alert, Some(deliveries.clone())).await.is_err() {
            sleep(STORE_AGAIN_AFTER).await;
        }
    }
}
