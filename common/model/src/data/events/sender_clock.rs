//! Times of posts that say when they were sent.
//!
//! Clocks of devices can be wrong by millennia. The distance between an event and its post is right nevertheless, so only this distance is used.

use crate::data::events::json::{self, WrongValue};
use crate::data::time::EventTime;
use serde_json::Value;

/// Times from 2020 to 2100, in milliseconds since the Unix epoch. A clock that shows one of them may be right.
const PLAUSIBLE_MS: std::ops::Range<i64> = 1_577_836_800_000..4_102_444_800_000;

/// Clock of a sender, as its post shows it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SenderClock {
    sent_ms: Option<i64>,
}

impl SenderClock {
    /// Reads the time at which the post was sent; null if the post does not say it.
    ///
    /// # Errors
    /// If the value is not a time.
    pub fn of_post(sent: &Value) -> Result<Self, WrongValue> {
        if sent.is_null() {
            return Ok(Self::default());
        }
        let sent_ms = match json::time_ms("sent", sent) {
            Ok(sent_ms) if PLAUSIBLE_MS.contains(&sent_ms) => sent_ms,
            other => far_off_ms(sent).map_or(other, Ok)?,
        };
        Ok(Self { sent_ms: Some(sent_ms) })
    }

    /// Returns the time at which the post was sent, by the sender's clock.
    pub fn sent_ms(self) -> Option<i64> {
        self.sent_ms
    }

    /// Reads the time of an event of the post, by the sender's clock.
    ///
    /// # Errors
    /// If the value is not a time.
    pub fn time_ms(self, field: &str, time: &Value) -> Result<i64, WrongValue> {
        let is_far_off = self.sent_ms.is_some_and(|sent_ms| !PLAUSIBLE_MS.contains(&sent_ms));
        let far_off = far_off_ms(time).filter(|_| is_far_off);
        far_off.map_or_else(|| json::time_ms(field, time), Ok)
    }
}

/// Part that the receiver's clock has in the times of a batch. A repetition of the batch has other such times.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReceiverClock {
    /// True if the seal time is the time of receipt.
    pub is_seal_time: bool,
    /// Milliseconds that were added to the sender's times; `None` if these are unchanged.
    pub offset_ms: Option<i64>,
}

impl ReceiverClock {
    /// Returns the time of an event as its sender gave it. Identities depend only on this one.
    pub fn sender_time(self, time: EventTime) -> EventTime {
        EventTime::from_unix_ms(time.as_unix_ms().saturating_sub(self.offset_ms.unwrap_or(0)))
    }
}

/// Returns a number of a clock that is far off. It is in milliseconds, like all numbers of clocks in browsers: its size shows no other unit.
fn far_off_ms(time: &Value) -> Option<i64> {
    time.as_i64()
}

/// Converts the time of an event to the receiver's clock. Without the time of the post, the event's time is used unchanged; without its own time, the event
/// happens now. The result is never 0, which means "not set" on the wire.
pub fn time_by_receiver(time_ms: Option<i64>, sent_ms: Option<i64>, now: EventTime) -> i64 {
    let now_ms = now.as_unix_ms();
    let ms = match (time_ms, sent_ms) {
        (None, _) => now_ms,
        (Some(time_ms), None) => time_ms,
        (Some(time_ms), Some(sent_ms)) => now_ms.saturating_sub(sent_ms.saturating_sub(time_ms).max(0)),
    };
    if ms == 0 { 1 } else { ms }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const NOW: EventTime = EventTime::from_unix_ms(1_797_820_200_000);
    const TEN_MINUTES_MS: i64 = 600_000;

    #[test]
    fn an_event_of_ten_minutes_ago_is_so_by_any_clock() {
        let year_10026_ms = 254_253_436_200_000_i64;
        let number = |sent_ms: i64| (json!(sent_ms), json!(sent_ms - TEN_MINUTES_MS));
        for (sent, time) in [
            number(1_797_820_200_000),
            number(year_10026_ms),
            // Clocks that began in 1970, and the last time of JavaScript.
            number(700_000),
            number(200_000_000),
            number(8_640_000_000_000_000),
            (json!(1_797_820_200), json!(1_797_819_600)),
            (json!("2026-12-21T02:30:00Z"), json!(1_797_819_600_000_i64)),
            (json!("+010026-12-21T02:30:00.000Z"), json!("+010026-12-21T02:20:00.000Z")),
            (json!("1970-01-01T00:10:00Z"), json!("1970-01-01T00:00:00Z")),
        ] {
            let clock = SenderClock::of_post(&sent).unwrap();
            let time_ms = clock.time_ms("time", &time).unwrap();
            let age_ms = NOW.as_unix_ms() - time_by_receiver(Some(time_ms), clock.sent_ms(), NOW);
            assert!((TEN_MINUTES_MS - 1..=TEN_MINUTES_MS).contains(&age_ms), "{sent} {time}: {age_ms}");
        }
    }

    #[test]
    fn without_a_time_an_event_is_of_now_and_without_a_sender_clock_its_time_stays() {
        assert_eq!(time_by_receiver(None, Some(5), NOW), NOW.as_unix_ms());
        assert_eq!(time_by_receiver(Some(7), None, NOW), 7);
        assert_eq!(time_by_receiver(Some(9), Some(5), NOW), NOW.as_unix_ms(), "after the post");
        assert_eq!(SenderClock::of_post(&Value::Null).unwrap().sent_ms(), None);
        assert!(SenderClock::of_post(&json!("noon")).is_err());
    }
}
