//! Usual value of a number: that of the same period in earlier weeks.
//!
//! Owns: the statistics, and the rules for differences that are worth telling.
//! Does not own: queries (`read`).
//!
//! The dashboard has the same rules in `queries/usual`. Change both together, so that a mail and the page behind its link agree.

use super::Compared;
use crate::reading::rows::Rows;
use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use tidemark_model::data::cardinality::OTHER;

/// Earlier weeks that are compared, and the fewest of them that tell the usual.
pub(super) const MAX_WEEKS: i64 = 8;
pub(super) const MIN_WEEKS: usize = 3;
/// Number below which a difference is mostly chance.
const MIN_FOR_VERDICT: u64 = 10;
/// Smallest change of a source or section: in views, as a share of the site's views, and as a share of its own usual views.
const MIN_VIEWS: u64 = 20;
const MIN_SHARE_OF_SITE: f64 = 0.02;
const MIN_SHARE_OF_USUAL: f64 = 0.25;
/// Changes of one dimension.
const MAX_CHANGES: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Usual {
    /// Unlike a mean, it ignores a holiday or a viral story.
    pub(super) median: u64,
    first_quartile: u64,
    third_quartile: u64,
    lowest: u64,
    highest: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Better,
    AsUsual,
    Weaker,
}

impl Usual {
    /// Returns `None` for too few weeks.
    pub(super) fn from_weeks(weeks: impl Iterator<Item = u64>) -> Option<Self> {
        let mut values: Vec<u64> = weeks.collect();
        if values.len() < MIN_WEEKS {
            return None;
        }
        values.sort_unstable();
        Some(Self {
            median: quartile(&values, 2),
            first_quartile: quartile(&values, 1),
            third_quartile: quartile(&values, 3),
            lowest: quartile(&values, 0),
            highest: quartile(&values, 4),
        })
    }

    /// Leaves out the oldest weeks while they have 0: the page or source did not exist yet. `weeks` has the last week first.
    pub(super) fn since_first_count(weeks: impl DoubleEndedIterator<Item = u64>) -> Option<Self> {
        Self::from_weeks(weeks.rev().skip_while(|&value| value == 0))
    }

    /// Returns `None` if the numbers are too small to tell.
    pub(super) fn verdict(&self, value: u64) -> Option<Verdict> {
        if value.max(self.third_quartile) < MIN_FOR_VERDICT {
            None
        } else if value > self.third_quartile {
            Some(Verdict::Better)
        } else if value < self.first_quartile {
            Some(Verdict::Weaker)
        } else {
            Some(Verdict::AsUsual)
        }
    }
}

/// Interpolates as `QUARTILE` of spreadsheets does, and rounds a half up.
fn quartile(sorted: &[u64], quarters: usize) -> u64 {
    let rank_in_quarters = quarters * (sorted.len() - 1);
    let below = sorted[rank_in_quarters / 4];
    let above = sorted[rank_in_quarters.div_ceil(4)];
    below + ((above - below) as f64 * (rank_in_quarters % 4) as f64 / 4.0).round() as u64
}

/// Returns true if all dates have views. The first of all counted dates does not qualify, because counting may have begun in its middle.
pub(super) fn is_counted_in_full(dates: &[String], counted_dates: &BTreeSet<String>) -> bool {
    dates.iter().all(|date| counted_dates.contains(date) && counted_dates.first() != Some(date))
}

/// Returns the values of a dimension whose views are unlike those of every earlier week, the largest change first.
pub(super) fn changes(current: &Rows, earlier: &[Rows], site_views: u64) -> Vec<Compared> {
    fn by_value(rows: &Rows) -> HashMap<&str, u64> {
        let named = rows.rows.iter().filter(|row| !["", OTHER].contains(&row.group(0)));
        named.map(|row| (row.group(0), row.count(0))).collect()
    }
    let current = by_value(current);
    // In a week before the site sent this dimension, each value would look unread.
    let earlier: Vec<_> = earlier.iter().map(by_value).filter(|week| !week.is_empty()).collect();
    let names: BTreeSet<&str> = earlier.iter().chain([&current]).flat_map(HashMap::keys).copied().collect();
    let mut changes = Vec::new();
    for name in names {
        let views = |period: &HashMap<&str, u64>| period.get(name).copied().unwrap_or(0);
        let weeks = earlier.iter().map(views);
        // A new source is worth telling too, so it is compared with the weeks without it.
        let usual = Usual::since_first_count(weeks.clone()).or_else(|| Usual::from_weeks(weeks));
        let Some(usual) = usual else { continue };
        let value = views(&current);
        let difference = value.abs_diff(usual.median);
        let threshold = (site_views as f64 * MIN_SHARE_OF_SITE).max(usual.median as f64 * MIN_SHARE_OF_USUAL);
        let is_large = difference >= MIN_VIEWS && difference as f64 >= threshold;
        if is_large && !(usual.lowest..=usual.highest).contains(&value) {
            let change = Compared { name: name.to_owned(), value, week_earlier: None, usual: Some(usual) };
            changes.push((difference, change));
        }
    }
    changes.sort_by_key(|&(difference, _)| Reverse(difference));
    changes.into_iter().take(MAX_CHANGES).map(|(_, change)| change).collect()
}
