//! Usual value of a number: that of the same period in earlier weeks.
//!
//! Owns: the statistics, and the rules for differences that are worth telling.
//! Does not own: queries (`read`).

use super::Compared;
use crate::reading::rows::Rows;
use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use tidemark_model::data::cardinality::OTHER;

/// Earlier weeks that are compared, and the fewest of them that tell the usual.
pub(super) const MAX_WEEKS: i64 = 8;
pub(super) const MIN_WEEKS: usize = 3;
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
    lowest: u64,
    highest: u64,
}

impl Usual {
    /// Returns `None` for too few weeks.
    pub(super) fn of(weeks: impl Iterator<Item = u64>) -> Option<Self> {
        let mut values: Vec<u64> = weeks.collect();
        if values.len() < MIN_WEEKS {
            return None;
        }
        values.sort_unstable();
        let last = values.len() - 1;
        let median = values[last / 2].midpoint(values[last.div_ceil(2)]);
        Some(Self { median, lowest: values[0], highest: values[last] })
    }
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
        let Some(usual) = Usual::of(earlier.iter().map(views)) else { continue };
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
