//! Settings of a load test.

use super::schedule::Schedule;
use crate::traffic::profile::{Profile, ProfileError, seconds};
use crate::traffic::views::ViewGenerator;
use serde::Serialize;
use std::fmt::Debug;
use std::ops::RangeInclusive;
use std::time::Duration;
use tidemark_client::Dialer;
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::time::EventTime;

/// Valid values of [`RunOptions::linger`].
pub const LINGER: RangeInclusive<Duration> = Duration::from_millis(1)..=Duration::from_secs(1);

/// Time from the first to the last millisecond of a day.
const DAY: Duration = Duration::from_millis(86_399_999);

/// Format in which events are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum WireFormat {
    /// Blocks, made by the client.
    Blocks,
    /// Rows, which a node turns into blocks.
    Rows,
}

/// Settings of a run.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct RunOptions {
    /// Addresses of nodes, `http://host:port`; at least one.
    pub nodes: Vec<String>,
    /// Address of a coordinator, `http://host:port`, for queries, subscribers and verification.
    pub coordinator: Option<String>,
    /// Connection settings for nodes and the coordinator.
    #[serde(skip)]
    pub dial: Dialer,
    /// Settings of generated events.
    pub profile: Profile,
    /// Times at which events are due.
    pub schedule: Schedule,
    /// Seed of the random generator. The same seed makes the same events.
    pub seed: u64,
    /// Name of the run. It is part of each site's name, so that runs do not share counts.
    pub run: String,
    /// Random ids of the producers, at least one. Each has a connection of its own. Reports contain only their number.
    #[serde(serialize_with = "count")]
    pub producers: Vec<ProducerId>,
    /// Format in which events are sent.
    pub form: WireFormat,
    /// Longest time that an event waits for others in its batch, as in the client. Within [`LINGER`].
    #[serde(rename = "lingerS", serialize_with = "seconds")]
    pub linger: Duration,
    /// Queries that are due per second.
    pub queries_per_second: f64,
    /// Number of subscribers. They share fifty queries.
    pub subscribers: u32,
    /// Keeps a record of sent events for verification. It takes about 40 bytes for each event.
    #[serde(rename = "verify")]
    pub keeps_sent: bool,
    /// Time during which a block is retried. After the last event is due, the run waits this long for acknowledgements and answers.
    #[serde(skip)]
    pub retry_for: Duration,
}

impl RunOptions {
    pub(super) fn generator(&self, now: EventTime) -> ViewGenerator {
        let span = if self.profile.day.is_some() { DAY } else { self.schedule.duration };
        let events_per_second = self.schedule.total() as f64 / span.as_secs_f64();
        ViewGenerator::new(
            &self.profile,
            self.seed,
            &self.run,
            self.profile.day.unwrap_or(now),
            events_per_second,
        )
    }

    /// Returns the time of an event that is due this long after the start of the run.
    pub(super) fn event_time(&self, started_at: EventTime, due: Duration) -> EventTime {
        match self.profile.day {
            Some(day) => day.plus(DAY.mul_f64(due.div_duration_f64(self.schedule.duration).min(1.0))),
            None => started_at.plus(due),
        }
    }

    /// Checks that all settings are within bounds.
    ///
    /// # Errors
    /// Names the first setting that is out of bounds.
    pub fn check(&self) -> Result<(), ProfileError> {
        let wrong = |setting, value: &dyn Debug, bounds| {
            Err(ProfileError { setting, value: format!("{value:?}"), bounds })
        };
        if self.producers.is_empty() {
            return wrong("producers", &0, "at least 1");
        }
        if LINGER.contains(&self.linger) {
            self.profile.check()
        } else {
            wrong("linger", &self.linger, "1ms to 1s")
        }
    }
}

fn count<S: serde::Serializer>(producers: &[ProducerId], to: S) -> Result<S::Ok, S::Error> {
    to.serialize_u64(producers.len() as u64)
}
