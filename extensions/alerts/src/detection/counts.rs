//! Views of many subjects, from answers that list only the largest.

use std::collections::VecDeque;
use std::time::Duration;
use tidemark_model::data::time::{BUCKET_SECONDS, BucketStart, EventTime};
use tidemark_model::usual::surges::{Bounds, Counts};

/// Views of the open bucket and of the one before, at a moment.
#[derive(Clone, Debug)]
pub struct Sample {
    /// Time of the answer.
    pub at: EventTime,
    /// Views of the bucket before the open one.
    pub previous: Counts,
    /// Views of the open bucket until then.
    pub open: Counts,
}

impl Sample {
    /// Returns the subjects that can have `views` in some window, each once. One of the two buckets has at least half of them.
    pub fn subjects_above(&self, views: u64) -> impl Iterator<Item = &str> {
        let half = views.div_ceil(2);
        let is_in_open = move |subject: &&str| self.open.of(subject).least >= half;
        let only_previous = self.previous.subjects_above(half).filter(move |subject| !is_in_open(subject));
        self.open.subjects_above(half).chain(only_previous)
    }
}

/// Recent samples. Differences between them are the views of the last seconds, which buckets of five minutes cannot tell.
#[derive(Debug, Default)]
pub struct Samples {
    latest: Option<Sample>,
    /// Earlier views of the bucket that was open then, the oldest first.
    earlier: VecDeque<(EventTime, Counts)>,
}

/// Age up to which all samples are kept. Older ones are kept every [`COARSE_INTERVAL`].
const FINE_AGE: Duration = Duration::from_secs(70);
const COARSE_INTERVAL: Duration = Duration::from_secs(30);
/// Age at which samples are dropped. An earlier sample may be up to one bucket older than the previous one.
const MAX_AGE: Duration = Duration::from_secs(400);

impl Samples {
    /// Adds a sample. One that is not later than the last one is ignored, because the clock was set back.
    pub fn push(&mut self, sample: Sample) {
        if let Some(last) = self.latest.take() {
            if sample.at <= last.at {
                self.latest = Some(last);
                return;
            }
            self.earlier.push_back((last.at, last.open));
        }
        let age = |at: EventTime| sample.at.since(at);
        while self.earlier.front().is_some_and(|(at, _)| age(*at) > MAX_AGE) {
            self.earlier.pop_front();
        }
        let mut kept: Option<EventTime> = None;
        self.earlier.retain(|(at, _)| {
            let is_kept = age(*at) <= FINE_AGE || kept.is_none_or(|kept| at.since(kept) >= COARSE_INTERVAL);
            if is_kept {
                kept = Some(*at);
            }
            is_kept
        });
        self.latest = Some(sample);
    }

    /// Returns the newest sample.
    pub fn latest(&self) -> Option<&Sample> {
        self.latest.as_ref()
    }

    /// Returns the last `length` of time, approximately. `None` if no sample is old enough, or if the views since then are in more than two
    /// buckets.
    pub fn window(&self, length: Duration) -> Option<Window<'_>> {
        let latest = self.latest.as_ref()?;
        let open = BucketStart::containing(latest.at).time();
        let first = open.minus(Duration::from_secs(u64::from(BUCKET_SECONDS)));
        let age = |at: EventTime| latest.at.since(at);
        let mut usable = self.earlier.iter().filter(|(at, _)| *at >= first);
        let old_enough = usable.clone().rev().find(|(at, _)| age(*at) >= length);
        // Old samples are far apart, so the right one may be just before the two buckets.
        let (at, before) = old_enough.or_else(|| usable.find(|(at, _)| age(*at) >= length * 4 / 5))?;
        Some(Window { length: age(*at), latest, before, has_previous: *at < open })
    }
}

/// Time between an earlier sample and the newest one.
#[derive(Clone, Copy, Debug)]
pub struct Window<'a> {
    /// Length of the window.
    pub length: Duration,
    latest: &'a Sample,
    before: &'a Counts,
    /// The window began in the previous bucket.
    has_previous: bool,
}

impl Window<'_> {
    /// Returns the views of all listed subjects in this time, approximately.
    pub fn total(&self) -> u64 {
        let previous = if self.has_previous { self.latest.previous.total() } else { 0 };
        (self.latest.open.total() + previous).saturating_sub(self.before.total())
    }

    /// Returns the views of a subject in this time.
    pub fn views(&self, subject: &str) -> Bounds {
        let open = self.latest.open.of(subject);
        let before = self.before.of(subject);
        let previous =
            if self.has_previous { self.latest.previous.of(subject) } else { Bounds { least: 0, most: 0 } };
        Bounds {
            least: (open.least + previous.least).saturating_sub(before.most),
            most: (open.most + previous.most).saturating_sub(before.least),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(rows: &[(&str, u64)], is_cut_off: bool) -> Counts {
        Counts::new(rows.iter().map(|&(subject, views)| (subject.to_owned(), views)), is_cut_off)
    }

    fn sample(seconds: i64, previous: Counts, open: Counts) -> Sample {
        Sample { at: EventTime::from_unix_ms(seconds * 1000), previous, open }
    }

    #[test]
    fn a_window_has_the_views_between_two_samples_across_the_end_of_a_bucket() {
        let mut samples = Samples::default();
        samples.push(sample(290, Counts::default(), counts(&[("/a", 100)], false)));
        assert!(samples.window(Duration::from_secs(10)).is_none());
        samples.push(sample(310, counts(&[("/a", 104)], false), counts(&[("/a", 3), ("/b", 2)], false)));
        let window = samples.window(Duration::from_secs(10)).unwrap();
        assert_eq!(window.length, Duration::from_secs(20));
        assert_eq!(window.views("/a"), Bounds { least: 7, most: 7 });
        assert_eq!(window.views("/b"), Bounds { least: 2, most: 2 });
        // Two buckets later, the end of the first one is unknown.
        samples.push(sample(610, Counts::default(), Counts::default()));
        assert!(samples.window(Duration::from_secs(300)).is_none_or(|window| window.length.as_secs() == 300));
    }

    #[test]
    fn a_list_that_was_cut_off_gives_bounds() {
        let mut samples = Samples::default();
        samples.push(sample(10, Counts::default(), counts(&[("/a", 50), ("/b", 20)], true)));
        samples.push(sample(40, Counts::default(), counts(&[("/a", 60), ("/c", 45)], true)));
        let window = samples.window(Duration::from_secs(30)).unwrap();
        assert_eq!(window.views("/c"), Bounds { least: 25, most: 45 });
        assert_eq!(window.views("/b"), Bounds { least: 0, most: 25 });
    }

    #[test]
    fn old_samples_are_thinned_out_and_dropped() {
        let mut samples = Samples::default();
        for step in 0..400 {
            samples.push(sample(step * 5, Counts::default(), Counts::default()));
        }
        assert!(samples.earlier.len() < 30, "{}", samples.earlier.len());
        let window = samples.window(Duration::from_secs(300)).unwrap();
        assert!(window.length.as_secs() <= 330, "{window:?}");
        // A clock that is set back adds nothing.
        samples.push(sample(5, Counts::default(), Counts::default()));
        assert_eq!(samples.latest().unwrap().at.as_unix_ms(), 399 * 5 * 1000);
    }
}
