//! Time of a line, with or without a time zone.

use std::borrow::Cow;
use tidemark_model::data::calendar::Timezone;
use tidemark_model::data::events::timestamp::parse_unix_ms;
use tidemark_model::data::time::EventTime;

/// Time as a line has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LineTime {
    /// Milliseconds since the Unix epoch. Without a zone: as if the server's clock showed UTC.
    pub(super) ms: i64,
    pub(super) has_zone: bool,
}

impl LineTime {
    pub(super) fn parse(text: &[u8]) -> Option<Self> {
        let text = text.trim_ascii();
        let (text, rest) = match text {
            // 2024/03/12, as Caddy and Go write it.
            [_, _, _, _, b'/', _, _, b'/', ..] => {
                let date = text[..10].iter().map(|&byte| if byte == b'/' { b'-' } else { byte });
                (Cow::Owned(date.chain(text[10..].iter().copied()).collect()), &text[10..])
            }
            [_, _, b'/', ..] => (Cow::Borrowed(text), text.get(20..).unwrap_or_default()),
            [_, _, _, _, b'-', ..] => (Cow::Borrowed(text), text.get(10..).unwrap_or_default()),
            // Seconds since the Unix epoch, and the form of mails.
            _ => (Cow::Borrowed(text), &b"Z"[..]),
        };
        let has_zone = rest.iter().any(|byte| matches!(byte, b'Z' | b'z' | b'+' | b'-'));
        Some(Self { ms: parse_unix_ms(&text)?, has_zone })
    }

    /// Returns the time in milliseconds since the Unix epoch. `zone` is that of the server.
    pub(super) fn unix_ms(self, zone: Option<&Timezone>) -> i64 {
        match zone.filter(|_| !self.has_zone) {
            Some(zone) => zone.time_of_local(EventTime::from_unix_ms(self.ms)).as_unix_ms(),
            None => self.ms,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zone_applies_to_times_without_one() {
        let zone: Timezone = "Europe/Berlin".parse().unwrap();
        for text in ["12/Mar/2024:11:00:01.655", "2024-03-12 11:00:01", "2024/03/12 11:00:01.5"] {
            let time = LineTime::parse(text.as_bytes()).unwrap();
            assert_eq!(time.unix_ms(Some(&zone)) / 1_000, 1_710_237_601, "{text}");
            assert_eq!(time.unix_ms(None) / 1_000, 1_710_237_601 + 3_600, "{text}");
        }
        for text in
            ["12/Mar/2024:10:00:01 +0000", "2024-03-12T11:00:01+01:00", "1710237601", "2024-03-12T10:00:01Z"]
        {
            let time = LineTime::parse(text.as_bytes()).unwrap();
            assert_eq!(time.unix_ms(Some(&zone)), 1_710_237_601_000, "{text}");
        }
        assert_eq!(LineTime::parse(b"2024/"), None);
        assert_eq!(LineTime::parse(b"soon"), None);
    }
}
