//! Numbers that grow in lumps: a sum by whole orders, and views by whole visits.
//!
//! The variance of such a number is the sum of the squares of its lumps. No measure stores that sum. It is estimated from the percentiles of
//! the amounts, or from the views per reader.

use super::{Observed, Scale, VALUE_VARIANCE, median};

/// Percentiles that describe amounts. The large ones make most of the variance.
pub(in crate::usual) const PERCENTILES: [u8; 5] = [50, 75, 90, 97, 99];
/// Most views that are put down to one reader. Beyond that, a sender probably names only some of its visitors.
const LONGEST_VISIT: f64 = 300.0;
/// The same for the mean of all readers.
const DEEPEST_MEAN: f64 = 30.0;

/// Distribution of the amounts of a period.
pub(in crate::usual) struct Amounts {
    pub(in crate::usual) count: f64,
    pub(in crate::usual) mean: f64,
    pub(in crate::usual) max: f64,
    pub(in crate::usual) percentiles: [f64; PERCENTILES.len()],
}

impl Amounts {
    /// Estimates the sum of their squares.
    pub(in crate::usual) fn squares(&self) -> f64 {
        let others = (self.count - 1.0).max(0.0);
        let mut squares = 0.0;
        let mut unexplained = self.count * self.mean - self.max;
        let mut counted = 0.0;
        let mut low = self.percentiles[0];
        for (percent, high) in PERCENTILES.into_iter().zip(self.percentiles).chain([(100, self.max)]) {
            let between = (self.count * f64::from(percent) / 100.0).min(others) - counted;
            let typical = (low * high).sqrt();
            let sum = (between * typical).min(unexplained).max(0.0);
            squares += sum * typical;
            unexplained -= sum;
            counted += between;
            low = high;
        }
        // A shop with one expensive product has its largest amount many times.
        squares + (self.max + unexplained) * self.max
    }
}

/// Returns the typical lump of a total: its variance, divided by the total itself.
pub(in crate::usual) fn lump(scale: Scale, own: Observed, weeks: &[Observed]) -> f64 {
    let amount = if scale == Scale::Count { 1.0 } else { amount_lump(own, weeks) };
    amount * visit_lump(own, weeks)
}

/// Returns the lump of the views in a rate like `views/visitors`.
pub(super) fn rate_lump(own: Observed, weeks: &[Observed]) -> f64 {
    let views = |rate: &Observed| Observed { events: rate.value * rate.events, ..*rate };
    visit_lump(views(&own), &weeks.iter().map(views).collect::<Vec<_>>())
}

fn amount_lump(own: Observed, weeks: &[Observed]) -> f64 {
    let with_sales = weeks.iter().filter(|week| week.value != 0.0);
    let usual = median(with_sales.map(|week| week.weighted_amount()));
    if usual == 0.0 {
        return own.weighted_amount();
    }
    // A large order widens the range of its own period. Higher prices for all do not.
    usual.max(own.likely_dispersion().map_or(0.0, |dispersion| (dispersion - 1.0) * own.mean_amount()))
}

fn visit_lump(own: Observed, weeks: &[Observed]) -> f64 {
    let named: Vec<&Observed> = weeks.iter().filter(|week| week.readers.min(week.events) > 0.0).collect();
    let depth = median(named.iter().map(|week| week.events / week.readers)).clamp(1.0, DEEPEST_MEAN);
    // Readers who go on with the same chance after each page would give `2 * depth - 1`. Real ones differ by more.
    let mut lump = 3.0 * depth - 2.0;
    if named.len() > 1 {
        let measured: f64 = named.iter().map(|week| week.surplus_lump(depth)).sum();
        lump = lump.max(depth + measured / (named.len() - 1) as f64);
    }
    // One reader may have made all the views that the number of readers does not explain.
    if own.readers > 0.0 && own.events > depth * own.readers { lump + own.surplus_lump(depth) } else { lump }
}

impl Observed {
    /// Most periods lack the rare large amounts, so the dispersion that they show is too small.
    pub(super) fn likely_dispersion(self) -> Option<f64> {
        self.dispersion.map(|dispersion| dispersion.max(1.5 * dispersion - 0.5))
    }

    fn mean_amount(self) -> f64 {
        self.value.abs() / self.events.max(1.0)
    }

    fn weighted_amount(self) -> f64 {
        self.likely_dispersion().unwrap_or(VALUE_VARIANCE) * self.mean_amount()
    }

    fn surplus_lump(self, depth: f64) -> f64 {
        // Visitors beyond that have only events of other kinds.
        let expected = depth * self.readers.min(self.events);
        (self.events - expected).abs().min(LONGEST_VISIT).powi(2) / self.events.max(expected)
    }
}
