//! The rule that tells a difference from chance.
//!
//! A count of `n` events varies by `√n`, or by more if they come in [`lumps`]. Its level drifts by some percent from day to day. The usual range covers both, and the error of the
//! median. A few weeks are too few to measure that spread, so they only widen the range, if they clearly vary by more.
//!
//! Invariant: a verdict is `usual` exactly if the number lies in the range, as answers show both.

pub(super) mod lumps;

use super::{Reason, Verdict};

/// Fewest earlier weeks that give a usual.
pub const MIN_WEEKS: usize = 3;
/// Events that a number or its usual must have for a verdict.
const MIN_EVENTS: f64 = 10.0;
/// Divided by the lumps of a number, it gives the further deviations that keep the verdicts of chance under one in twenty.
const FEW_LUMPS: f64 = 4.0;
/// Variance of the median of a few numbers, as a multiple of that of their mean.
const MEDIAN_VARIANCE: f64 = 1.35;
/// Variance of a sum of prices or times, as a multiple of that of equal values, if their distribution is unknown.
pub(super) const VALUE_VARIANCE: f64 = 2.0;

/// Differences that get no verdict.
#[derive(Clone, Copy, Debug)]
struct Tolerance {
    /// Relative standard deviation of ordinary days, however many events they have.
    drift: f64,
    /// Half the width of the range, in standard deviations.
    deviations: f64,
    /// Smallest factor that matters.
    factor: f64,
}

/// With 1.9 deviations, chance marks about one day in twenty, and three weeks of 300 views a day still reveal the loss of a third.
const TOTALS: Tolerance = Tolerance { drift: 0.1, deviations: 1.9, factor: 1.25 };
const RATES: Tolerance = Tolerance { drift: 0.05, deviations: 1.9, factor: 1.1 };
/// The rows of a list are judged side by side, so chance may mark only one in a hundred.
const ROW_DEVIATIONS: f64 = 2.5;
const STORIES: Tolerance = Tolerance { drift: 0.1, deviations: ROW_DEVIATIONS, factor: 1.5 };

/// Place of a number in its answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    Alone,
    InList,
}

/// Kind of a number, which determines how much it varies by chance.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Scale {
    /// Events or visitors.
    Count,
    /// Sum of a value.
    Amount,
    /// One count per another.
    Rate,
    /// Rate that cannot exceed 1.
    Fraction,
    /// Mean or percentile. `variance` is the relative variance that one event contributes.
    Mean { variance: f64 },
}

impl Scale {
    /// Returns true for a whole number that grows with its range, and is 0 without events.
    pub(super) fn is_total(self) -> bool {
        matches!(self, Self::Count | Self::Amount)
    }
}

/// Number with the evidence for it.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Observed {
    pub(super) value: f64,
    /// Events behind the value; for a rate, its denominator.
    pub(super) events: f64,
    /// Visitors behind these events; 0 if they are unknown.
    pub(super) readers: f64,
    /// Variance of the sum of the events' amounts, as a multiple of that of equal ones.
    pub(super) dispersion: Option<f64>,
}

impl Observed {
    pub(super) fn new(value: f64, events: f64) -> Self {
        Self { value, events, ..Self::default() }
    }
}

/// Numbers that are usual, with both ends.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct UsualRange {
    /// Lower end.
    pub low: f64,
    /// Median. Unlike a mean, it ignores a holiday or a viral story.
    pub median: f64,
    /// Upper end.
    pub high: f64,
}

impl UsualRange {
    fn rounded(self) -> Self {
        Self { low: self.low.round(), median: self.median.round(), high: self.high.round() }
    }

    fn verdict(&self, value: f64, events: f64) -> Result<Verdict, Reason> {
        if events < MIN_EVENTS { Err(Reason::TooFewEvents) } else { Ok(self.compare(value)) }
    }

    fn compare(&self, value: f64) -> Verdict {
        if value > self.high {
            Verdict::Better
        } else if value < self.low {
            Verdict::Weaker
        } else {
            Verdict::Usual
        }
    }
}

/// Comparison of one number with the usual.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Judgement {
    /// Usual range. A number without a verdict may have one, too.
    pub range: Option<UsualRange>,
    /// Verdict for a measure of which more is better.
    pub verdict: Result<Verdict, Reason>,
    /// Number of the periods or stories that were compared.
    pub samples: usize,
}

impl Judgement {
    pub(super) fn none(reason: Reason) -> Self {
        Self { range: None, verdict: Err(reason), samples: 0 }
    }

    pub(super) fn without_verdict(self, reason: Reason) -> Self {
        if self.range.is_some() { Self { verdict: Err(reason), ..self } } else { self }
    }

    fn for_count(count: f64, range: UsualRange, samples: usize) -> Self {
        let range = range.rounded();
        let count = count.round();
        Self { range: Some(range), verdict: range.verdict(count, count.max(range.median)), samples }
    }
}

/// Variation of a number by chance.
struct Chance {
    /// Amount by which one event changes the number.
    unit: f64,
    tolerance: Tolerance,
}

impl Chance {
    /// Maps a number to a scale on which its standard deviation is 1 everywhere: a square root for few events, a logarithm for many.
    fn stabilize(&self, value: f64) -> f64 {
        let drift = self.tolerance.drift;
        2.0 / drift * (drift * (value.max(0.0) / self.unit).sqrt()).asinh()
    }

    fn restore(&self, stabilized: f64) -> f64 {
        let drift = self.tolerance.drift;
        ((stabilized.max(0.0) * drift / 2.0).sinh() / drift).powi(2) * self.unit
    }

    /// Returns the range for a difference from the median that has `spread` times the standard deviation of one number.
    fn range(&self, median: f64, spread: f64) -> UsualRange {
        let Tolerance { deviations, factor, .. } = self.tolerance;
        let centre = self.stabilize(median);
        // The tails of a few events are longer than those of a normal distribution.
        let deviations = deviations.max(TOTALS.deviations + (FEW_LUMPS * self.unit / median.abs()).min(0.3));
        UsualRange {
            low: self.restore(centre - deviations * spread).min(median / factor),
            median,
            high: self.restore(centre + deviations * spread).max(median * factor),
        }
    }

    /// Returns the factor by which the weeks vary more than ordinary ones do, at least 1.
    fn excess(&self, weeks: &[Observed], usual: f64) -> f64 {
        let centre = self.stabilize(usual);
        let distances: Vec<f64> =
            weeks.iter().map(|week| (self.stabilize(week.value) - centre).abs()).collect();
        // One viral day must not hide all changes for eight weeks.
        let cap = 3.0 * median(distances.iter().copied()).max(1.0);
        let freedom = (weeks.len() - 1) as f64;
        let measured =
            (distances.iter().map(|distance| distance.min(cap).powi(2)).sum::<f64>() / freedom).sqrt();
        // Ordinary weeks seldom exceed this. Beyond it the measurement takes over gradually, so that a band has no jumps.
        let plausible = 1.0 + 2.5 / freedom;
        (1.0 + 2.0 * (measured - plausible)).min(measured).max(1.0)
    }
}

/// Compares a number with those of earlier weeks. Without a number there is only the range.
///
/// `lump` is that of a total whose numbers do not tell it themselves.
pub(super) fn against_weeks(
    scale: Scale,
    place: Place,
    own: Option<Observed>,
    weeks: &[Observed],
    lump: Option<f64>,
) -> Judgement {
    let samples = weeks.len();
    if samples < MIN_WEEKS {
        return Judgement { samples, ..Judgement::none(Reason::TooFewWeeks) };
    }
    let usual = Observed::new(
        median(weeks.iter().map(|week| week.value)),
        median(weeks.iter().map(|week| week.events)),
    );
    let current = own.unwrap_or(usual);
    // A rate or a mean is as uncertain as the side with fewer events. For a total, their absence is evidence too.
    let fewer = usual.events.min(current.events).max(1.0);
    let more = usual.events.max(current.events);
    let hits = usual.value.max(current.value).min(1.0) * fewer;
    let priced = if usual.value > 0.0 { usual } else { current };
    let (unit, events) = match scale {
        Scale::Count | Scale::Amount => (lump.unwrap_or_else(|| lumps::lump(scale, current, weeks)), more),
        Scale::Rate => (usual.value.max(lumps::rate_lump(current, weeks)) / fewer, hits),
        Scale::Fraction => ((1.0 - usual.value).max(0.25) / fewer, hits),
        Scale::Mean { variance } => {
            let variance = variance.max(median(weeks.iter().filter_map(|week| week.likely_dispersion())));
            let own = (current.dispersion.unwrap_or(1.0) - 1.0) * current.value.abs();
            (own.max(variance * priced.value.abs()) / fewer, fewer)
        }
    };
    let mut tolerance = if scale.is_total() { TOTALS } else { RATES };
    if place == Place::InList {
        tolerance.deviations = ROW_DEVIATIONS;
    }
    let chance = Chance { unit: unit.max(f64::EPSILON), tolerance };
    let mut range = chance.range(usual.value, chance.excess(weeks, usual.value) * median_spread(samples));
    if range.low <= 0.0 {
        // The scale of chance ends at 0, but refunds can exceed the sales.
        range.low = weeks.iter().map(|week| week.value).fold(range.low, f64::min);
        if current.value < 0.0 {
            range.low = range.low.min(2.0 * range.median - range.high);
        }
    }
    if scale.is_total() {
        range = range.rounded();
    } else if scale == Scale::Fraction {
        range.high = range.high.min(1.0);
    }
    let verdict = own.map_or(Err(Reason::TooFewEvents), |own| range.verdict(own.value, events));
    Judgement { range: Some(range), verdict, samples }
}

/// Compares the views of a story with those of others. Stories differ by far more than chance, so their middle 80 % are usual, too.
pub(super) fn against_stories(views: f64, mut others: Vec<f64>) -> Judgement {
    others.sort_unstable_by(f64::total_cmp);
    let chance = Chance { unit: 1.0, tolerance: STORIES };
    let mut range = chance.range(quantile(&others, 0.5), median_spread(others.len()));
    range.low = range.low.min(quantile(&others, 0.1));
    range.high = range.high.max(quantile(&others, 0.9));
    Judgement::for_count(views, range, others.len())
}

/// Compares a count with `growth` times an earlier one, which is random too.
pub(super) fn against_share(count: f64, earlier: f64, growth: f64, lump: f64) -> Judgement {
    let chance = Chance { unit: lump, tolerance: STORIES };
    Judgement::for_count(count, chance.range(earlier * growth, (1.0 + growth).sqrt()), 1)
}

/// Point of a running sum.
#[derive(Clone, Copy, Debug)]
pub(super) struct SumPoint {
    /// `None` if the point lies ahead.
    pub(super) value: Option<f64>,
    pub(super) judgement: Judgement,
}

/// Keeps the usual range of a running sum from falling, as it would whenever the samples move apart or together.
///
/// The latest point with a value keeps its range, so that a curve has the same verdict as its total.
pub(super) fn remove_falls(points: &mut [SumPoint]) {
    let latest = points.iter().rposition(|point| point.value.is_some()).unwrap_or(0);
    clamp_ranges(points.iter_mut().take(latest + 1).rev(), f64::min);
    clamp_ranges(points.iter_mut().skip(latest), f64::max);
}

/// Clamps each range by the one before it in `points`.
fn clamp_ranges<'a>(points: impl Iterator<Item = &'a mut SumPoint>, clamp: fn(f64, f64) -> f64) {
    let mut previous: Option<UsualRange> = None;
    for SumPoint { value, judgement } in points {
        let Some(own) = judgement.range else { continue };
        let bound = previous.unwrap_or(own);
        let range = UsualRange {
            low: clamp(own.low, bound.low),
            median: clamp(own.median, bound.median),
            high: clamp(own.high, bound.high),
        };
        previous = Some(range);
        judgement.range = Some(range);
        if let Some(value) = *value {
            judgement.verdict = judgement.verdict.and(Ok(range.compare(value.round())));
        }
    }
}

fn median_spread(samples: usize) -> f64 {
    (1.0 + MEDIAN_VARIANCE / samples as f64).sqrt()
}

pub(super) fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.collect();
    values.sort_unstable_by(f64::total_cmp);
    quantile(&values, 0.5)
}

/// Interpolates between the two nearest values. Returns 0 if there are none.
fn quantile(sorted: &[f64], share: f64) -> f64 {
    let Some(last) = sorted.len().checked_sub(1) else { return 0.0 };
    let rank = share * last as f64;
    let below = sorted[rank.floor() as usize];
    below + (sorted[rank.ceil() as usize] - below) * rank.fract()
}

#[cfg(test)]
mod tests;
