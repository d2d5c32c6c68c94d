//! Daily, weekly and monthly summaries.

use std::str::FromStr;
use std::time::Duration;
use tidemark_model::data::calendar::Calendar;
use tidemark_model::data::time::{BucketStart, EventTime, Granularity};

/// Local time at which a summary is sent, in minutes. Late events of the day before have arrived by then.
const SENT_AT_MINUTE: u32 = 8 * 60;

/// Interval of summaries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SummaryInterval {
    /// The day before.
    Daily,
    /// The week before.
    Weekly,
    /// The month before.
    Monthly,
}

/// Error of an interval.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not an interval of summaries: give daily, weekly or monthly")]
pub struct SummaryIntervalError(String);

impl FromStr for SummaryInterval {
    type Err = SummaryIntervalError;

    fn from_str(text: &str) -> Result<Self, SummaryIntervalError> {
        match text {
            "daily" => Ok(Self::Daily),
            "weekly" => Ok(Self::Weekly),
            "monthly" => Ok(Self::Monthly),
            _ => Err(SummaryIntervalError(text.to_owned())),
        }
    }
}

/// Day, week or month of a summary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SummaryPeriod {
    /// Start of the period.
    pub from: EventTime,
    /// End of the period, exclusive.
    pub to: EventTime,
}

impl SummaryInterval {
    /// Returns the name in settings and messages.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Daily => "daily",
            Self::Weekly => "weekly",
            Self::Monthly => "monthly",
        }
    }

    pub(crate) const fn granularity(self) -> Granularity {
        match self {
            Self::Daily => Granularity::Day,
            Self::Weekly => Granularity::Week,
            Self::Monthly => Granularity::Month,
        }
    }

    /// Returns the last period whose summary became due until `now`.
    pub fn last_due(self, now: EventTime, calendar: &Calendar) -> SummaryPeriod {
        let is_due = calendar.minute_of_day(now) >= SENT_AT_MINUTE;
        // Until then, the last summary is that of the day before.
        let time = if is_due { now } else { Self::Daily.last_ended(now, calendar).from };
        self.last_ended(time, calendar)
    }

    /// Returns the last period that ended until `now`.
    pub fn last_ended(self, now: EventTime, calendar: &Calendar) -> SummaryPeriod {
        let granularity = self.granularity();
        let start = |time| calendar.step_start(granularity, BucketStart::containing(time)).time();
        let to = start(now);
        SummaryPeriod { from: start(to.minus(Duration::from_secs(1))), to }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(text: &str) -> EventTime {
        EventTime::parse_rfc3339(text).unwrap()
    }

    #[test]
    fn the_summary_of_a_day_is_due_at_eight_local_time() {
        let calendar = Calendar { timezone: "America/New_York".parse().unwrap(), ..Calendar::default() };
        let [early, due] = ["2026-12-22T12:59:00Z", "2026-12-22T13:00:00Z"]
            .map(|now| SummaryInterval::Daily.last_due(at(now), &calendar));
        assert_eq!(early.to, at("2026-12-21T05:00:00Z"));
        assert_eq!(due, SummaryPeriod { from: at("2026-12-21T05:00:00Z"), to: at("2026-12-22T05:00:00Z") });
        // Clocks are turned back on 1 November, and forward on 8 March.
        for (due, to) in [
            ("2026-11-01T13:00:00Z", "2026-11-01T04:00:00Z"),
            ("2026-03-08T12:00:00Z", "2026-03-08T05:00:00Z"),
        ] {
            assert_eq!(SummaryInterval::Daily.last_due(at(due), &calendar).to, at(to));
            let early = at(due).minus(Duration::from_secs(1));
            assert!(SummaryInterval::Daily.last_due(early, &calendar).to < at(to));
        }
    }

    #[test]
    fn the_summary_of_a_week_covers_the_week_before() {
        let week = SummaryInterval::Weekly.last_due(at("2026-12-23T10:00:00Z"), &Calendar::default());
        assert_eq!(week, SummaryPeriod { from: at("2026-12-14T00:00:00Z"), to: at("2026-12-21T00:00:00Z") });
        assert!("yearly".parse::<SummaryInterval>().is_err());
    }

    #[test]
    fn the_summary_of_a_month_is_due_on_the_first_of_the_next() {
        let [early, due] = ["2027-03-01T07:59:00Z", "2027-03-01T08:00:00Z"]
            .map(|now| SummaryInterval::Monthly.last_due(at(now), &Calendar::default()));
        assert_eq!(due, SummaryPeriod { from: at("2027-02-01T00:00:00Z"), to: at("2027-03-01T00:00:00Z") });
        assert_eq!(early.to, due.from);
    }
}
