//! The attempts to read a summary that has become due.

use super::{Occasion, Summary};
use crate::config::AlertConfig;
use crate::delivery::message::AlertMessage;
use std::time::Duration;
use tidemark_coordinator::CoordinatorApi;
use tidemark_model::data::time::EventTime;

const RETRY: Duration = Duration::from_secs(60);
/// Attempts to get a complete summary. Then it is sent with a note.
const MAX_ATTEMPTS: u32 = 10;
/// A summary that became due so shortly before the start is sent, because the coordinator was probably restarted.
const RESTART: Duration = Duration::from_secs(600);

pub(crate) struct SummarySchedule {
    /// Summaries that were due until this time are done. A period would not do, because the site's time zone can change.
    done_until: EventTime,
    attempts: u32,
    next_attempt: EventTime,
}

impl SummarySchedule {
    pub(crate) fn new(start: EventTime, not_before: EventTime) -> Self {
        Self { done_until: start.minus(RESTART).max(not_before), attempts: 0, next_attempt: EventTime::EPOCH }
    }

    /// Returns the message of each period once.
    pub(crate) async fn due(&mut self, api: &CoordinatorApi, alert: &AlertConfig) -> Option<AlertMessage> {
        let interval = alert.summary?;
        let now = api.now();
        let calendar = api.calendar(&alert.site);
        let period = interval.last_due(now, &calendar);
        if period.to <= interval.last_due(self.done_until, &calendar).to || now < self.next_attempt {
            return None;
        }
        self.attempts += 1;
        self.next_attempt = now.plus(RETRY);
        let is_last = self.attempts >= MAX_ATTEMPTS;
        let message = match Summary::read(api, &alert.site, interval, period).await {
            Ok(numbers) if numbers.is_final() || is_last => {
                Some(numbers.message(alert, alert.dashboard_url(api).as_ref(), Occasion::Due, now))
            }
            Ok(_) => None,
            Err(error) => {
                tracing::warn!(alert = alert.name, %error, is_last, "cannot read a summary");
                None
            }
        };
        if message.is_some() || is_last {
            self.done_until = now;
            self.attempts = 0;
        }
        message
    }
}
