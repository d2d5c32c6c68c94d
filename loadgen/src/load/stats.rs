//! Measurements of a run.
//!
//! Latencies are kept in HDR histograms (Tene, hdrhistogram.org) of up to ten minutes, with three significant digits for the whole run and
//! two for each part of it. Histograms are merged, percentiles never averaged.

use hdrhistogram::Histogram;
use std::time::Duration;

/// Longest latency; longer ones count as this.
const LONGEST: Duration = Duration::from_secs(600);

/// Histogram of durations, in microseconds.
#[derive(Clone, Debug)]
pub struct Latencies(Histogram<u64>);

impl Default for Latencies {
    fn default() -> Self {
        Self::of_digits(3)
    }
}

impl Latencies {
    fn of_digits(digits: u8) -> Self {
        // The library accepts these constant bounds.
        let histogram = Histogram::new_with_bounds(1, LONGEST.as_micros() as u64, digits);
        Self(histogram.unwrap_or_else(|error| unreachable!("constant bounds: {error}")))
    }

    /// Adds one duration.
    pub fn add(&mut self, latency: Duration) {
        self.add_all(latency, 1);
    }

    /// Adds the same duration `count` times.
    pub fn add_all(&mut self, latency: Duration, count: u64) {
        self.0.saturating_record_n(latency.min(LONGEST).as_micros() as u64, count);
    }

    /// Adds all durations of another histogram.
    pub fn merge(&mut self, other: &Self) {
        // Both have the same bounds.
        if let Err(error) = self.0.add(&other.0) {
            unreachable!("equal bounds: {error}");
        }
    }

    /// Returns the number of durations.
    pub fn count(&self) -> u64 {
        self.0.len()
    }

    /// Returns the quantile of `share`, from 0 to 1; `None` if the histogram is empty.
    pub fn quantile(&self, share: f64) -> Option<Duration> {
        (!self.0.is_empty()).then(|| Duration::from_micros(self.0.value_at_quantile(share)))
    }

    /// Returns the longest duration; `None` if the histogram is empty.
    pub fn max(&self) -> Option<Duration> {
        (!self.0.is_empty()).then(|| Duration::from_micros(self.0.max()))
    }
}

/// Names of the kinds of queries.
pub const QUERY_KINDS: [&str; 3] = ["topUrls", "series", "topReferrers"];

/// Counters and latencies of a period.
#[derive(Clone, Debug, Default)]
pub struct LoadStats {
    /// Events that were due.
    pub due: u64,
    /// Due events that were passed to the client.
    pub sent: u64,
    /// Events that were acknowledged as counted.
    pub accepted: u64,
    /// Events whose block was refused or given up.
    pub undelivered: u64,
    /// Events that were rejected.
    pub rejected: u64,
    /// Events that were sent a second time on purpose, and acknowledged as duplicates.
    pub duplicates: u64,
    /// Latency from the time at which an event was due to its acknowledgement.
    pub acknowledged: Latencies,
    /// Latency from the time at which a query was due to its answer, by [kind](QUERY_KINDS).
    pub answered: [Latencies; QUERY_KINDS.len()],
    /// Queries that failed.
    pub failed_queries: u64,
    /// Queries that were answered in part.
    pub partial_queries: u64,
    /// Updates that subscribers received.
    pub updates: u64,
    /// Lost connections of subscribers, including failed first attempts.
    pub lost_subscribers: u64,
    /// Reconnects of subscribers.
    pub returned_subscribers: u64,
}

impl LoadStats {
    fn coarse() -> Self {
        Self {
            acknowledged: Latencies::of_digits(2),
            answered: std::array::from_fn(|_| Latencies::of_digits(2)),
            ..Self::default()
        }
    }

    /// Returns the latencies of all kinds of queries together.
    pub fn answers(&self) -> Latencies {
        let mut all = Latencies(Histogram::new_from(&self.answered[0].0));
        for of_kind in &self.answered {
            all.merge(of_kind);
        }
        all
    }

    /// Adds another period.
    pub fn merge(&mut self, other: &Self) {
        self.due += other.due;
        self.sent += other.sent;
        self.accepted += other.accepted;
        self.undelivered += other.undelivered;
        self.rejected += other.rejected;
        self.duplicates += other.duplicates;
        self.acknowledged.merge(&other.acknowledged);
        for (mine, theirs) in self.answered.iter_mut().zip(&other.answered) {
            mine.merge(theirs);
        }
        self.failed_queries += other.failed_queries;
        self.partial_queries += other.partial_queries;
        self.updates += other.updates;
        self.lost_subscribers += other.lost_subscribers;
        self.returned_subscribers += other.returned_subscribers;
    }
}

const MAX_PARTS: u32 = 600;

/// Measurements by part of the run, and in total. An acknowledgement or an answer belongs to the part in which it was due.
#[derive(Clone, Debug)]
pub struct Timeline {
    part: Duration,
    /// Number of parts in the whole run.
    most_parts: usize,
    parts: Vec<LoadStats>,
    total: LoadStats,
}

impl Timeline {
    /// Makes an empty timeline for a run of this length. Parts are seconds, or longer if there would be more than 600 of them.
    pub fn of(duration: Duration) -> Self {
        let seconds = (duration.as_secs_f64() / f64::from(MAX_PARTS)).ceil().max(1.0);
        let most_parts = (duration.as_secs_f64() / seconds).ceil().max(1.0) as usize;
        let part = Duration::from_secs_f64(seconds);
        Self { part, most_parts, parts: Vec::new(), total: LoadStats::default() }
    }

    /// Records a change in the part of this moment. Later moments belong to the last part.
    pub fn note(&mut self, elapsed: Duration, note: impl Fn(&mut LoadStats)) {
        let part = self.part_of(elapsed);
        while self.parts.len() <= part {
            self.parts.push(LoadStats::coarse());
        }
        note(&mut self.parts[part]);
        note(&mut self.total);
    }

    /// Returns the position of the part that contains this moment.
    pub fn part_of(&self, elapsed: Duration) -> usize {
        let part = (elapsed.as_secs_f64() / self.part.as_secs_f64()) as usize;
        part.min(self.most_parts - 1)
    }

    /// Returns the length of a part.
    pub fn part(&self) -> Duration {
        self.part
    }

    /// Returns the parts so far.
    pub fn parts(&self) -> &[LoadStats] {
        &self.parts
    }

    /// Returns the total.
    pub fn total(&self) -> &LoadStats {
        &self.total
    }

    /// Adds the timeline of another run with the same length.
    pub fn merge(&mut self, other: &Self) {
        while self.parts.len() < other.parts.len() {
            self.parts.push(LoadStats::coarse());
        }
        for (mine, theirs) in self.parts.iter_mut().zip(&other.parts) {
            mine.merge(theirs);
        }
        self.total.merge(&other.total);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_percentile_of_the_run_is_computed_from_all_values() {
        let mut timeline = Timeline::of(Duration::from_secs(10));
        let mut add = |at_ms, ms, count| {
            let at = Duration::from_millis(at_ms);
            let latency = Duration::from_millis(ms);
            timeline.note(at, |stats| stats.acknowledged.add_all(latency, count));
        };
        add(100, 1, 990);
        add(2_100, 500, 10);
        add(10_000, 1, 0);
        let mut merged = Timeline::of(Duration::from_secs(10));
        merged.merge(&timeline);
        assert_eq!(merged.parts().len(), 10, "what comes after the end belongs to the last part");
        let total = &merged.total().acknowledged;
        let near = |share, ms: f64| {
            let actual = total.quantile(share).unwrap().as_secs_f64() * 1e3;
            assert!((actual / ms - 1.0).abs() < 0.002, "{actual} ms instead of {ms}");
        };
        near(0.5, 1.0);
        near(0.99, 1.0);
        near(0.995, 500.0);
        assert!(merged.parts()[0].acknowledged.quantile(1.0).unwrap() < Duration::from_micros(1_010));
        assert_eq!((total.count(), Latencies::default().quantile(0.5)), (1000, None));
    }
}
