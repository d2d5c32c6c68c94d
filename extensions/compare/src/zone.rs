//! Time zone of an export's days.
//!
//! Exports do not name the time zone of their days. If the site's views per day differ from the exported ones, and those of another zone do
//! not, the export has days of that zone.

use crate::export::Date;
use crate::numbers::Days;
use jiff::ToSpan as _;
use std::collections::BTreeMap;

/// Days that an export must have for a guess from views per day.
pub(crate) const MIN_DAYS: usize = 3;
/// Days for a guess from views per hour. It has more candidates, of which one may fit by chance.
pub(crate) const MIN_HOURLY_DAYS: usize = 5;
/// Views for a guess from views per hour.
const MIN_VIEWS: u64 = 1_000;
/// Largest part of the differences per day that another time zone may leave to be the right one.
const MAX_LEFT: f64 = 0.5;
/// The same for a guess from views per hour.
const MAX_HOURLY_LEFT: f64 = 0.25;
/// Smallest difference per day, as a part of all views, that needs another time zone.
const MIN_MISFIT: f64 = 0.005;
/// Whole hours between UTC and local times.
const OFFSETS: std::ops::RangeInclusive<i64> = -12..=14;

/// Reports if the days of an export fit `other` much better than `local`.
pub(crate) fn fits_better(theirs: &Days, other: &Days, local: &Days) -> bool {
    let [other, local] = [other, local].map(|ours| misfit(theirs, ours));
    local > 0.0 && other <= local * MAX_LEFT
}

/// Counts per hour. Hours are numbered from the Unix epoch.
pub(crate) type Hours = BTreeMap<i64, u64>;

/// Returns the zone in which the sums of one of `counts` fit the days of an export; `None` if the days of the site fit as well.
pub(crate) fn zone_of_hours(theirs: &Days, counts: &[Hours], local: &Days) -> Option<String> {
    let here = misfit(theirs, local);
    if here < MIN_MISFIT || theirs.len() < MIN_HOURLY_DAYS || theirs.values().sum::<u64>() < MIN_VIEWS {
        return None;
    }
    let fits = counts
        .iter()
        .flat_map(|hours| OFFSETS.map(|offset| (misfit(theirs, &days_of(hours, offset)), offset)));
    let (best, offset) = fits.min_by(|a, b| a.0.total_cmp(&b.0))?;
    // The signs in these names are the opposite of those in times.
    let name = match offset {
        0 => "UTC".to_owned(),
        1.. => format!("Etc/GMT-{offset}"),
        _ => format!("Etc/GMT+{}", -offset),
    };
    (best <= here * MAX_HOURLY_LEFT).then_some(name)
}

/// Adds up hours to the days of an offset from UTC.
fn days_of(hours: &Hours, offset: i64) -> Days {
    let mut days = Days::new();
    for (hour, views) in hours {
        let day = Date::constant(1970, 1, 1).checked_add((hour + offset).div_euclid(24).days());
        if let Ok(day) = day {
            *days.entry(day).or_default() += views;
        }
    }
    days
}

/// Returns the differences per day, as a part of all views. Both products are scaled to the same total, because other causes affect all days
/// alike.
fn misfit(theirs: &Days, ours: &Days) -> f64 {
    let views_on = |days: &Days, day| days.get(day).copied().unwrap_or(0) as f64;
    let total = |days: &Days| theirs.keys().map(|day| views_on(days, day)).sum::<f64>().max(1.0);
    let all_theirs = total(theirs);
    let all_ours = total(ours);
    theirs.keys().map(|day| (views_on(theirs, day) / all_theirs - views_on(ours, day) / all_ours).abs()).sum()
}

/// Returns the name of a time zone for people: `Etc/GMT+5` is `UTC-5`.
pub fn zone_title(name: &str) -> String {
    match name.strip_prefix("Etc/GMT") {
        Some(offset) if offset.starts_with('+') => format!("UTC-{}", &offset[1..]),
        Some(offset) if offset.starts_with('-') => format!("UTC+{}", &offset[1..]),
        _ => name.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns views per hour of 7 days with different totals.
    fn hours(scale: u64) -> Hours {
        let views = |hour: u64| scale * (1 + hour / 24 % 3) * if hour % 24 < 7 { 1 } else { 4 };
        (0..7 * 24).map(|hour| (20_000 * 24 + hour as i64, views(hour))).collect()
    }

    #[test]
    fn the_zone_of_a_shifted_export_is_found() {
        let hours = hours(40);
        let inner = |days: Days| -> Days { days.into_iter().skip(1).take(5).collect() };
        let local = days_of(&hours, 0);
        for (offset, name) in [(-5, "Etc/GMT+5"), (9, "Etc/GMT-9")] {
            let theirs = inner(days_of(&hours, offset));
            assert_eq!(zone_of_hours(&theirs, std::slice::from_ref(&hours), &local).as_deref(), Some(name));
        }
        assert_eq!(zone_of_hours(&inner(local.clone()), std::slice::from_ref(&hours), &local), None);
    }

    #[test]
    fn few_views_prove_nothing() {
        let hours = hours(1);
        let theirs: Days = days_of(&hours, -5).into_iter().skip(1).take(5).collect();
        assert_eq!(zone_of_hours(&theirs, std::slice::from_ref(&hours), &days_of(&hours, 0)), None);
    }

    #[test]
    fn offsets_have_the_sign_that_people_expect() {
        assert_eq!(
            ["Etc/GMT+5", "Etc/GMT-9", "Asia/Tokyo"].map(zone_title),
            ["UTC-5", "UTC+9", "Asia/Tokyo"]
        );
    }
}
