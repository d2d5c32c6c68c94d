//! Numbers and lists in the sentences of findings.

use std::time::Duration;

/// Formats a duration, in whole seconds from one second on.
pub(super) fn duration(time: Duration) -> String {
    let seconds = Duration::from_secs(time.as_secs());
    if seconds.is_zero() { format!("{time:?}") } else { humantime::format_duration(seconds).to_string() }
}

/// Returns a fraction in whole percent.
pub(super) fn percent(part: u64, whole: u64) -> u64 {
    if whole == 0 { 0 } else { (u128::from(part) * 100 / u128::from(whole)) as u64 }
}

pub(super) fn list<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    names.into_iter().collect::<Vec<_>>().join(", ")
}
