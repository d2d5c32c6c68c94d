//! Formats parts, times and names for explanations.

use std::time::Duration;

const MAX_NAMES: usize = 3;

/// Formats as `2.5 %`.
pub(crate) fn percent(share: f64) -> String {
    format!("{:.1} %", share * 100.0)
}

/// Returns the time since a moment of the wire: seconds since the Unix epoch, or 0 if there is none.
pub(crate) fn since(now_ms: i64, seconds: u32) -> Duration {
    let elapsed_ms = if seconds == 0 { 0 } else { now_ms - i64::from(seconds) * 1000 };
    Duration::from_millis(u64::try_from(elapsed_ms).unwrap_or(0))
}

/// Formats as `45 s`, `12 min`, `3 h` or `5 days`.
pub(crate) fn duration(time: Duration) -> String {
    match time.as_secs() {
        seconds @ 0..120 => format!("{seconds} s"),
        seconds @ 120..7200 => format!("{} min", seconds / 60),
        seconds @ 7200..259_200 => format!("{} h", seconds / 3600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

/// Formats as `n1`, `n1 and n2`, or `n1, n2, n3 and 4 more`.
pub(crate) fn names(names: &[&str]) -> String {
    match names {
        [] => String::new(),
        [one] => (*one).to_owned(),
        [first @ .., last] if names.len() <= MAX_NAMES => format!("{} and {last}", first.join(", ")),
        many => format!("{} and {} more", many[..MAX_NAMES].join(", "), many.len() - MAX_NAMES),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_times_and_names_are_short() {
        assert_eq!(percent(0.0249), "2.5 %");
        let times = [0, 119, 150, 7_199, 7_200].map(|seconds| duration(Duration::from_secs(seconds)));
        assert_eq!(times, ["0 s", "119 s", "2 min", "119 min", "2 h"]);
        assert_eq!(names(&["a"]), "a");
        assert_eq!(names(&["a", "b"]), "a and b");
        assert_eq!(names(&["a", "b", "c"]), "a, b and c");
        assert_eq!(names(&["a", "b", "c", "d", "e"]), "a, b, c and 2 more");
    }
}
