//! Numbers for people.

use tidemark_model::data::digits::thousands;
use tidemark_model::data::schema::Measure;
use tidemark_model::query::{split_ratio, split_statistic};

/// Shorter times are mostly load times, which people compare in milliseconds.
const LONG_TIME_MS: u64 = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MeasureUnit {
    Count,
    Milliseconds,
    Bytes,
    /// A part of a whole.
    Share,
    /// A ratio without a unit, which may be tiny.
    Ratio,
}

impl MeasureUnit {
    /// Derives the unit from a measure's name: `load_ms.p95` is in milliseconds, `load_ms.count` is a count.
    pub(crate) fn of(measure: &str) -> Self {
        if let Some((sum, per)) = split_ratio(measure) {
            return match (Self::of(sum), Self::of(per)) {
                (unit @ (Self::Milliseconds | Self::Bytes), Self::Count) => unit,
                _ => Self::Ratio,
            };
        }
        let (name, reading) = split_statistic(measure.strip_prefix("goal.").unwrap_or(measure));
        let reading = reading.unwrap_or_default();
        let definition = Measure::from_definition(name);
        match definition.as_ref().and_then(|measure| measure.aggregate.value()).unwrap_or(name) {
            _ if reading == "count" => Self::Count,
            name if name.ends_with("_ms") => Self::Milliseconds,
            name if name == "bytes" || name.ends_with("_bytes") => Self::Bytes,
            name if reading.is_empty() && name.ends_with("_rate") => Self::Share,
            _ => Self::Count,
        }
    }
}

/// Formats a whole number with its unit: `1,234`, `180 ms`, `2 h 5 min`, `1.2 MiB`.
pub(crate) fn integer(number: u64, unit: MeasureUnit) -> String {
    match unit {
        // Only ratios are shares, and a ratio is not an integer.
        MeasureUnit::Count | MeasureUnit::Share | MeasureUnit::Ratio => thousands(number),
        MeasureUnit::Milliseconds if number >= LONG_TIME_MS => long_time(number as f64),
        MeasureUnit::Milliseconds => format!("{} ms", thousands(number)),
        MeasureUnit::Bytes => bytes(number as f64),
    }
}

/// Formats a number with one decimal place and its unit: `1,234.5`, `180.3 ms`.
pub(crate) fn decimal(number: f64, unit: MeasureUnit) -> String {
    match unit {
        // Three significant digits.
        MeasureUnit::Ratio if number > 0.0 && number < 10.0 => {
            format!("{number:.places$}", places = (2.0 - number.log10().floor()) as usize)
        }
        MeasureUnit::Count | MeasureUnit::Ratio => tenths(number),
        // Two significant digits, because a conversion rate is often below a tenth of a percent.
        MeasureUnit::Share if number > 0.0 && number < 0.01 => {
            format!("{:.places$} %", number * 100.0, places = (-1.0 - number.log10().floor()) as usize)
        }
        MeasureUnit::Share => format!("{} %", tenths(number * 100.0)),
        MeasureUnit::Milliseconds if number >= LONG_TIME_MS as f64 => long_time(number),
        MeasureUnit::Milliseconds => format!("{} ms", tenths(number)),
        MeasureUnit::Bytes => bytes(number),
    }
}

/// Formats a time as the dashboard does: `46 s`, `1 min 34 s`, `2 h 5 min`.
pub(crate) fn long_time(ms: f64) -> String {
    let seconds = (ms / 1_000.0).round() as u64;
    if seconds < 60 {
        return format!("{seconds} s");
    }
    if seconds >= 100 * 3_600 {
        return format!("{} h", thousands((ms / 3_600_000.0).round() as u64));
    }
    let (count, large_unit, small_unit) =
        if seconds < 3_600 { (seconds, "min", "s") } else { ((ms / 60_000.0).round() as u64, "h", "min") };
    let whole = format!("{} {large_unit}", count / 60);
    match count % 60 {
        0 => whole,
        rest => format!("{whole} {rest} {small_unit}"),
    }
}

fn tenths(number: f64) -> String {
    // Floats beyond 2^53 have no tenths; the cast saturates.
    let in_tenths = (number.abs() * 10.0).round() as u64;
    let sign = if number < 0.0 && in_tenths > 0 { "-" } else { "" };
    format!("{sign}{}.{}", thousands(in_tenths / 10), in_tenths % 10)
}

fn bytes(number: f64) -> String {
    const UNITS: [&str; 6] = ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    if number < 1024.0 {
        return format!("{number:.0} B");
    }
    let mut left = number / 1024.0;
    let mut unit = 0;
    // 1,023.96 would be formatted as 1,024.0.
    while left >= 1023.95 && unit + 1 < UNITS.len() {
        left /= 1024.0;
        unit += 1;
    }
    format!("{left:.1} {}", UNITS[unit])
}

/// Formats the change from `then` to `now`: `+12.3%`, `-4.0%`, `new` if `then` is 0, `=` if they are equal.
pub(crate) fn change(now: f64, then: f64) -> String {
    if now == then {
        return "=".to_owned();
    }
    if then == 0.0 {
        return "new".to_owned();
    }
    let percent = (now - then) / then.abs() * 100.0;
    if percent.abs() < 999.95 {
        format!("{percent:+.1}%")
    } else {
        format!("{}{}%", if percent < 0.0 { '-' } else { '+' }, thousands(percent.abs().round() as u64))
    }
}

/// Formats a fraction in percent: `0.81 %`, `33 %`.
pub(crate) fn percentage(share: f64) -> String {
    let percent = share * 100.0;
    let text = if percent < 10.0 { format!("{percent:.2}") } else { format!("{percent:.0}") };
    let text = if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { &text };
    format!("{text} %")
}

/// Formats a duration: `40 ms`, `1.2 s`, `3 min`, `5 h`, `2 days`.
pub(crate) fn age(ms: u64) -> String {
    const SECOND: u64 = 1_000;
    const MINUTE: u64 = 60 * SECOND;
    const HOUR: u64 = 60 * MINUTE;
    const DAY: u64 = 24 * HOUR;
    match ms {
        _ if ms < SECOND => format!("{ms} ms"),
        _ if ms < MINUTE => format!("{:.1} s", (ms - ms % 100) as f64 / 1000.0),
        _ if ms < HOUR => format!("{} min", ms / MINUTE),
        _ if ms < 2 * DAY => format!("{} h", ms / HOUR),
        _ => format!("{} days", thousands(ms / DAY)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_unit_of_a_measure_is_in_its_name() {
        for (name, unit) in [
            ("views", MeasureUnit::Count),
            ("load_ms.p95", MeasureUnit::Milliseconds),
            ("load_ms.count", MeasureUnit::Count),
            ("engaged_ms", MeasureUnit::Milliseconds),
            ("bytes", MeasureUnit::Bytes),
            ("body_bytes.p99", MeasureUnit::Bytes),
            ("items", MeasureUnit::Count),
            ("distribution(lcp_ms, page.load).p75", MeasureUnit::Milliseconds),
            ("engaged_ms/views", MeasureUnit::Milliseconds),
            ("count(signup)/engaged_ms", MeasureUnit::Ratio),
            ("bounce_rate", MeasureUnit::Share),
            ("frame_rate.p95", MeasureUnit::Count),
        ] {
            assert_eq!(MeasureUnit::of(name), unit, "{name}");
        }
    }

    #[test]
    fn numbers_have_their_unit() {
        assert_eq!(integer(1_234, MeasureUnit::Count), "1,234");
        assert_eq!(integer(1_234, MeasureUnit::Milliseconds), "1,234 ms");
        assert_eq!(decimal(1_234.56, MeasureUnit::Milliseconds), "1,234.6 ms");
        for (number, text) in [
            (9_999, "9,999 ms"),
            (10_000, "10 s"),
            (59_999, "1 min"),
            (94_000, "1 min 34 s"),
            (3_599_999, "1 h"),
            (7_500_000, "2 h 5 min"),
            (1_266_668_463, "352 h"),
            (36_000_000_000, "10,000 h"),
        ] {
            assert_eq!(integer(number, MeasureUnit::Milliseconds), text);
        }
        assert_eq!(decimal(90_000.5, MeasureUnit::Milliseconds), "1 min 30 s");
        assert_eq!(decimal(-0.01, MeasureUnit::Count), "0.0");
        assert_eq!(
            [0.000_412_3, 2.5, 1_250.0].map(|ratio| decimal(ratio, MeasureUnit::Ratio)),
            ["0.000412", "2.50", "1,250.0"]
        );
        assert_eq!(decimal(0.5499, MeasureUnit::Share), "55.0 %");
        assert_eq!(decimal(0.000_412, MeasureUnit::of("goal.conversion_rate")), "0.041 %");
        for (number, text) in [
            (0, "0 B"),
            (1_023, "1023 B"),
            (1_024, "1.0 KiB"),
            (1_536, "1.5 KiB"),
            ((1 << 20) - 1, "1.0 MiB"),
            (5 << 40, "5.0 TiB"),
            (u64::MAX, "16.0 EiB"),
        ] {
            assert_eq!(integer(number, MeasureUnit::Bytes), text);
        }
    }

    #[test]
    fn a_change_has_a_sign_or_says_that_the_number_is_new() {
        for (now, then, text) in [
            (110.0, 100.0, "+10.0%"),
            (96.0, 100.0, "-4.0%"),
            (0.0, 100.0, "-100.0%"),
            (5.0, 0.0, "new"),
            (0.0, 0.0, "="),
            (5.0, 5.0, "="),
            (1_250.0, 100.0, "+1,150%"),
        ] {
            assert_eq!(change(now, then), text);
        }
    }

    #[test]
    fn shares_and_ages_are_short() {
        for (share, text) in [(0.0081, "0.81 %"), (0.01, "1 %"), (0.328, "33 %"), (1.0, "100 %")] {
            assert_eq!(percentage(share), text);
        }
        for (ms, text) in [
            (40, "40 ms"),
            (1_290, "1.2 s"),
            (59_999, "59.9 s"),
            (200_000, "3 min"),
            (7_200_000, "2 h"),
            (400_000_000, "4 days"),
        ] {
            assert_eq!(age(ms), text);
        }
    }

    #[test]
    fn a_rise_from_a_negative_revenue_is_a_rise() {
        assert_eq!(change(990.0, -990.0), "+200.0%");
    }
}
