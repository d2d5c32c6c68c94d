//! Parses the timestamp formats of servers and programs.

use jiff::civil::{Date, DateTime};

const EPOCH: Date = Date::constant(1970, 1, 1);

/// Smallest numbers of digits of milliseconds, microseconds and nanoseconds since the Unix epoch. Milliseconds are from 1973 on, the others from 2001
/// on: with a digit less, they are milliseconds of a clock that is thousands of years ahead.
const EPOCH_DIGITS: [(usize, i64); 3] = [(12, 1), (16, 1_000), (19, 1_000_000)];

/// The Gregorian calendar repeats after this number of years, which have whole weeks.
const CYCLE_YEARS: i64 = 400;
const CYCLE_MS: i64 = 146_097 * 86_400_000;

const MONTHS: [&[u8]; 12] =
    [b"Jan", b"Feb", b"Mar", b"Apr", b"May", b"Jun", b"Jul", b"Aug", b"Sep", b"Oct", b"Nov", b"Dec"];

/// Parses a timestamp: `12/Mar/2024:10:00:00 +0100`, RFC 3339, `Tue, 12 Mar 2024 10:00:00 GMT`, or seconds, milli-, micro- or nanoseconds since the
/// Unix epoch. The default time zone is UTC. Returns milliseconds since the Unix epoch.
pub fn parse_unix_ms(text: &[u8]) -> Option<i64> {
    let text = text.trim_ascii();
    match text {
        [_, _, b'/', ..] => parse_common_log(text),
        [_, _, _, _, b'-', ..] => parse_rfc_3339(text),
        [b'+' | b'-', ..] => parse_far_year(text),
        [_, _, _, b',', ..] => Some(
            jiff::fmt::rfc2822::parse(std::str::from_utf8(text).ok()?).ok()?.timestamp().as_millisecond(),
        ),
        _ => parse_epoch(text),
    }
}

/// Parses `12/Mar/2024:10:00:00`, with an optional fraction `.655` and an optional time zone ` +0100`.
fn parse_common_log(text: &[u8]) -> Option<i64> {
    let (seconds, rest) = text.split_at_checked(20)?;
    let fraction = rest.strip_prefix(b".").unwrap_or_default();
    let digits = fraction.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let zone = if digits > 0 { &fraction[digits..] } else { rest }.trim_ascii();
    let zone = if zone.is_empty() { &b"+0000"[..] } else { zone };
    let is_shaped = |text: &[u8], shape: &[u8]| {
        text.len() == shape.len()
            && std::iter::zip(text, shape).all(|(&byte, &form)| match form {
                b'0' => byte.is_ascii_digit(),
                b'a' => byte.is_ascii_alphabetic(),
                b'+' => matches!(byte, b'+' | b'-'),
                _ => byte == form,
            })
    };
    if !is_shaped(seconds, b"00/aaa/0000:00:00:00") || !is_shaped(zone, b"+0000") {
        return None;
    }
    let whole = parse_common_log_ms(&[seconds, b" ", zone].concat())?;
    Some(whole + milliseconds(&fraction[..digits]))
}

fn parse_rfc_3339(text: &[u8]) -> Option<i64> {
    let text = std::str::from_utf8(text).ok()?;
    if let Ok(time) = text.parse::<jiff::Timestamp>() {
        return Some(time.as_millisecond());
    }
    let local = text.parse::<DateTime>().ok()?;
    Some(jiff::tz::TimeZone::UTC.to_timestamp(local).ok()?.as_millisecond())
}

/// Parses exactly the form `2024-03-12T10:00:00Z`, without the general parser.
pub(crate) fn parse_plain_utc(text: &[u8]) -> Option<i64> {
    const SHAPE: &[u8; 20] = b"0000-00-00T00:00:00Z";
    let text: &[u8; 20] = text.try_into().ok()?;
    // Without an early end, the compiler tests many bytes at once.
    let misfits =
        text.iter().zip(SHAPE).map(|(&byte, &shape)| byte.wrapping_sub(shape) > 9 * u8::from(shape == b'0'));
    if misfits.map(u8::from).sum::<u8>() > 0 {
        return None;
    }
    let [century, year, month, day, hour, minute, second] =
        [0_usize, 2, 5, 8, 11, 14, 17].map(|at| i64::from((text[at] - b'0') * 10 + (text[at + 1] - b'0')));
    let date = Date::new((century * 100 + year) as i16, month as i8, day as i8).ok()?;
    (hour < 24 && minute < 60 && second < 60)
        .then(|| (date.duration_since(EPOCH).as_secs() + (hour * 60 + minute) * 60 + second) * 1_000)
}

/// Parses RFC 3339 with a sign and six digits for the year, as JavaScript writes years after 9999: `+010026-12-21T02:30:00Z`.
fn parse_far_year(text: &[u8]) -> Option<i64> {
    let (year, rest) = std::str::from_utf8(text).ok()?.split_at_checked(7)?;
    let year: i64 = year.parse().ok()?;
    let same_calendar = 2000 + year.rem_euclid(CYCLE_YEARS);
    let ms = parse_rfc_3339(format!("{same_calendar}{rest}").as_bytes())?;
    Some(ms + (year - same_calendar) / CYCLE_YEARS * CYCLE_MS)
}

fn parse_epoch(text: &[u8]) -> Option<i64> {
    let mut parts = text.splitn(2, |&byte| byte == b'.');
    let whole = parts.next()?;
    let fraction = parts.next().unwrap_or_default();
    if whole.is_empty() || !whole.iter().chain(fraction).all(u8::is_ascii_digit) || whole.len() > 19 {
        return None;
    }
    let number = whole_number(whole);
    match EPOCH_DIGITS.iter().rev().find(|(digits, _)| whole.len() >= *digits) {
        Some((_, in_a_millisecond)) => Some(number / in_a_millisecond),
        None => number.checked_mul(1_000).map(|ms| ms + milliseconds(fraction)),
    }
}

/// Converts the digits after the decimal point of seconds.
fn milliseconds(fraction: &[u8]) -> i64 {
    let digit = |at: usize| fraction.get(at).map_or(0, |digit| i64::from(digit - b'0'));
    digit(0) * 100 + digit(1) * 10 + digit(2)
}

/// Parses a timestamp in the form `12/Mar/2024:10:00:00 +0100`. The day may have one digit. Returns milliseconds since the Unix epoch.
///
/// The only possible error is an invalid month. A field beyond its range carries over, as in C's `timegm`: second 60 is the first second of the next
/// minute.
pub fn parse_common_log_ms(time: &[u8]) -> Option<i64> {
    let (day, time) = time.split_at(time.iter().position(|&byte| byte == b'/')?);
    let part = |from: usize, to: usize| whole_number(&time[from..to]);
    let month = MONTHS.iter().position(|&name| name == &time[1..4])?;
    let first_day = Date::new(part(5, 9) as i16, month as i8 + 1, 1).ok()?;
    let midnight = first_day.duration_since(EPOCH).as_secs() + (whole_number(day) - 1) * 86_400;
    let local_seconds = midnight + part(10, 12) * 3_600 + part(13, 15) * 60 + part(16, 18);
    let offset_seconds = (part(20, 22) * 60 + part(22, 24)) * 60;
    let seconds =
        if time[19] == b'+' { local_seconds - offset_seconds } else { local_seconds + offset_seconds };
    Some(seconds * 1_000)
}

/// Parses a number, ignoring all characters except digits. The result saturates, and is 0 for `-`.
pub fn whole_number(digits: &[u8]) -> i64 {
    digits
        .iter()
        .filter(|byte| byte.is_ascii_digit())
        .fold(0_i64, |number, digit| number.saturating_mul(10).saturating_add(i64::from(digit - b'0')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_formats_of_a_time_have_the_same_result() {
        for text in [
            "12/Mar/2024:11:00:01 +0100",
            "12/Mar/2024:10:00:01",
            "2024-03-12T10:00:01Z",
            "2024-03-12T11:00:01+01:00",
            "2024-03-12 10:00:01",
            "2024-03-12T11:00:01+0100",
            "Tue, 12 Mar 2024 10:00:01 GMT",
            "1710237601",
            "1710237601.0",
            "1710237601000",
            "1710237601000000",
            "1710237601000000000",
        ] {
            assert_eq!(parse_unix_ms(text.as_bytes()), Some(1_710_237_601_000), "{text}");
        }
        for text in ["12/Mar/2024:10:00:01.655", "2024-03-12T10:00:01.655Z", "1710237601.655"] {
            assert_eq!(parse_unix_ms(text.as_bytes()), Some(1_710_237_601_655), "{text}");
        }
    }

    #[test]
    fn a_clock_that_is_thousands_of_years_ahead_has_a_time() {
        let year_10026 = 254_253_436_200_000;
        for text in ["+010026-12-21T02:30:00Z", "+010026-12-21T02:30:00.000Z", "254253436200000"] {
            assert_eq!(parse_unix_ms(text.as_bytes()), Some(year_10026), "{text}");
        }
        assert_eq!(parse_unix_ms(b"-000001-01-01T00:00:00Z"), Some(-62_198_755_200_000));
    }

    #[test]
    fn other_texts_are_refused() {
        for text in [
            "",
            "-",
            "-5",
            "now",
            "12/Mar/2024",
            "12/Foo/2024:10:00:01 +0000",
            "1e9",
            "99999999999999999999",
            "+010026",
            "+01002é-12-21T02:30:00Z",
        ] {
            assert_eq!(parse_unix_ms(text.as_bytes()), None, "{text}");
        }
    }

    #[test]
    fn the_time_zone_of_the_line_is_applied() {
        for (time, seconds) in [
            (b"01/Jan/1970:00:00:00 +0000", 0),
            (b"01/Jan/1970:00:00:00 +0130", -5_400),
            (b"31/Dec/1969:22:30:00 -0130", 0),
            (b"29/Feb/2024:23:59:60 +0000", 1_709_251_200),
            (b"01/Mar/2000:00:00:00 +0000", 951_868_800),
            (b"01/Mar/1900:00:00:00 +0000", -2_203_891_200),
            (b"31/Dec/9999:23:59:59 +0000", 253_402_300_799),
        ] {
            assert_eq!(parse_common_log_ms(time), Some(seconds * 1_000), "{}", String::from_utf8_lossy(time));
        }
    }
}
