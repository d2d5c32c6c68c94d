//! Hours of the day without messages.

use std::fmt;
use std::str::FromStr;
use tidemark_model::data::calendar::Calendar;
use tidemark_model::data::time::EventTime;

const DAY_MINUTES: u32 = 24 * 60;

/// Hours without messages, in local time. The end is exclusive, and may be on the next day.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuietHours {
    from_minute: u32,
    to_minute: u32,
}

/// Error of quiet hours.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} are not quiet hours: give two different times of the day, like 22:00-07:00")]
pub struct QuietHoursError(String);

impl QuietHours {
    /// Returns whether messages wait at this time.
    pub fn contain(&self, time: EventTime, calendar: &Calendar) -> bool {
        let minute = calendar.minute_of_day(time);
        if self.from_minute < self.to_minute {
            (self.from_minute..self.to_minute).contains(&minute)
        } else {
            minute >= self.from_minute || minute < self.to_minute
        }
    }
}

impl fmt::Display for QuietHours {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { from_minute: from, to_minute: to } = self;
        write!(f, "{:02}:{:02}-{:02}:{:02}", from / 60, from % 60, to / 60, to % 60)
    }
}

impl FromStr for QuietHours {
    type Err = QuietHoursError;

    fn from_str(text: &str) -> Result<Self, QuietHoursError> {
        let ends = text.split_once('-').and_then(|(from, to)| Some((minute(from)?, minute(to)?)));
        match ends {
            Some((from_minute, to_minute)) if from_minute != to_minute => Ok(Self { from_minute, to_minute }),
            _ => Err(QuietHoursError(text.to_owned())),
        }
    }
}

/// Parses `HH:MM`.
fn minute(text: &str) -> Option<u32> {
    let (hours, minutes) = text.trim().split_once(':')?;
    let is_number =
        |text: &str| (1..=2).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_digit());
    if !is_number(hours) || !is_number(minutes) {
        return None;
    }
    let hours: u32 = hours.parse().ok()?;
    let minutes: u32 = minutes.parse().ok()?;
    (hours < 24 && minutes < 60).then_some((hours * 60 + minutes) % DAY_MINUTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quiet_hours_follow_the_time_zone_and_may_include_midnight() {
        let calendar = Calendar { timezone: "America/New_York".parse().unwrap(), ..Calendar::default() };
        let quiet: QuietHours = "22:00-07:00".parse().unwrap();
        for (time, expected) in [
            ("2026-12-22T02:59:00Z", false),
            ("2026-12-22T03:00:00Z", true),
            ("2026-12-22T11:59:59Z", true),
            ("2026-12-22T12:00:00Z", false),
        ] {
            let time = EventTime::parse_rfc3339(time).unwrap();
            assert_eq!(quiet.contain(time, &calendar), expected, "{time}");
        }
        assert_eq!(quiet.to_string(), "22:00-07:00");
    }

    #[test]
    fn other_texts_are_refused() {
        for text in ["", "22:00", "22-7", "24:00-07:00", "07:00-07:00", "7:60-8:00", "+7:00-8:00", "a:b-c:d"]
        {
            assert!(text.parse::<QuietHours>().is_err(), "{text}");
        }
    }
}
