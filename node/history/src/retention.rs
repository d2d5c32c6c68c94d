//! Periods for which a store keeps its data. [`crate::jobs::retention`] applies them.

use std::time::Duration;

const DAY: Duration = Duration::from_secs(86_400);

/// Minimum age of an unreferenced object at its deletion: longer than any flush, compaction or query takes.
pub const GARBAGE_AFTER: Duration = DAY;

/// Retention periods of committed data, from the end of its day. Longer periods answer more, shorter ones cost less.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// Period for the five-minute rows of [frozen days](crate::catalog::DayForm::Rows).
    pub five_minutes: Duration,
    /// Period for raw events, and for the hashes of visitors in cold tables. Searches and rebuilds need them.
    pub raw: Duration,
    /// Period for cold tables, rows of days, and everything else about a day.
    pub days: Duration,
}

impl Retention {
    /// Periods that delete nothing.
    pub const FOREVER: Self = Self { five_minutes: Duration::MAX, raw: Duration::MAX, days: Duration::MAX };
}

impl Default for Retention {
    fn default() -> Self {
        Self { five_minutes: 9 * DAY, raw: 30 * DAY, days: 730 * DAY }
    }
}

/// Periods that settings give. Only these can shorten what a store keeps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GivenRetention {
    /// See [`Retention::five_minutes`].
    pub five_minutes: Option<Duration>,
    /// See [`Retention::raw`].
    pub raw: Option<Duration>,
    /// See [`Retention::days`].
    pub days: Option<Duration>,
}

impl GivenRetention {
    /// Returns the given periods, and the missing ones from `others`.
    pub fn or(self, others: Retention) -> Retention {
        Retention {
            five_minutes: self.five_minutes.unwrap_or(others.five_minutes),
            raw: self.raw.unwrap_or(others.raw),
            days: self.days.unwrap_or(others.days),
        }
    }

    /// Returns the periods for a new store.
    pub fn or_default(self) -> Retention {
        self.or(Retention::default())
    }
}

impl From<Retention> for GivenRetention {
    fn from(Retention { five_minutes, raw, days }: Retention) -> Self {
        Self { five_minutes: Some(five_minutes), raw: Some(raw), days: Some(days) }
    }
}
