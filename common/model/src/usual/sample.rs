//! The stories of a week, with which a story is compared.
//!
//! A story's *exposure* is the site's ordinary traffic since its publication, weighted by the interest that stories have at each age. The views
//! of each peer are scaled to the exposure of the judged story. Ordinary traffic is that of the hour of day over the whole week: the actual traffic
//! would hold a story's own success against it.
//!
//! Invariant: each peer was counted from its publication until the end of the comparison, so all ages have the same peers.

use super::rule::{against_stories, median};
use super::{BUCKET, Curve, DAY, HOUR, Judgement, Reason, floor};
use crate::data::time::EventTime;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

/// Age until which a story is compared.
pub(super) const MAX_AGE: Duration = Duration::from_secs(48 * 3_600);
const MIN_PEERS: usize = 10;
/// Span of ages within which the interest is taken as constant.
const SLICE: Duration = Duration::from_secs(1_800);
const SLICES: u32 = (MAX_AGE.as_secs() / SLICE.as_secs()) as u32;
/// Share of the mean traffic that each hour has at least. An hour without views would make any view remarkable.
const QUIETEST_HOUR: f64 = 0.03;
/// A day without any view is an outage if the hours before and after it have this many. No weekend begins and ends so suddenly.
const BUSY_HOUR: f64 = 100.0;

/// Page with a time of publication.
#[derive(Clone, Debug)]
pub struct Story {
    /// Address of the page.
    pub url: String,
    /// Time of publication as the page states it. It has a length if only the day is known.
    pub stated: Range<EventTime>,
    /// Start of the story's life: the stated time, unless its first view tells better.
    pub published: EventTime,
    /// Empty if it has none.
    pub section: String,
    /// Views since the publication.
    pub views: Curve,
}

impl Story {
    /// Returns the views until an age.
    pub fn views_at(&self, age: Duration) -> f64 {
        self.views.until(self.published.plus(age))
    }
}

#[derive(Debug)]
struct Peer {
    story: Story,
    exposure: Curve,
}

/// Stories of a site, and its traffic by the hour of day.
#[derive(Debug)]
pub struct Sample {
    peers: Vec<Peer>,
    /// End of the first bucket with views.
    counted_from: Option<EventTime>,
    /// Time until which the views of the peers are known.
    known_until: EventTime,
    /// Times in which nothing was counted, ascending.
    outages: Vec<Range<EventTime>>,
    /// Ordinary views of each hour of UTC.
    rhythm: [f64; 24],
    /// Views of a story per unit of traffic, for each slice of ages.
    interest: Vec<f64>,
}

impl Sample {
    /// Makes a sample of stories whose views are known until a time. `traffic` has the site's views by bucket.
    pub fn new(
        mut stories: Vec<Story>,
        traffic: &BTreeMap<EventTime, f64>,
        outages: Vec<Range<EventTime>>,
        known_until: EventTime,
    ) -> Self {
        let counted_from = traffic.keys().next().map(|first| first.plus(BUCKET));
        stories.retain(|story| Some(story.published.min(story.stated.start)) >= counted_from);

        let mut sample = Self {
            peers: Vec::new(),
            counted_from,
            known_until,
            rhythm: rhythm(traffic, &outages),
            outages,
            interest: Vec::new(),
        };
        sample.interest = (0..SLICES).map(|slice| sample.interest_at(&stories, slice * SLICE)).collect();
        sample.peers = stories
            .into_iter()
            .map(|story| Peer { exposure: sample.exposure(story.published), story })
            .collect();
        sample
    }

    /// Estimates the memory of the sample.
    pub fn bytes(&self) -> usize {
        let peers = self.peers.iter().map(|Peer { story, exposure }| {
            size_of::<Peer>() + story.url.len() + story.section.len() + story.views.bytes() + exposure.bytes()
        });
        size_of::<Self>() + size_of_val(self.interest.as_slice()) + peers.sum::<usize>()
    }

    /// Returns the start of the first outage in a story's life.
    fn counted_until(&self, story: &Story) -> EventTime {
        self.outages
            .iter()
            .find(|outage| story.published.min(story.stated.start) < outage.end)
            .map_or(EventTime::MAX, |outage| outage.start)
    }

    fn known_until(&self, peer: &Story) -> EventTime {
        self.known_until.min(self.counted_until(peer))
    }

    fn traffic_in_slice(&self, start: EventTime) -> f64 {
        let in_first_hour = floor(start, HOUR).plus(HOUR).since(start).min(SLICE).div_duration_f64(SLICE);
        let hour = hour_of_day(start);
        in_first_hour * self.rhythm[hour] + (1.0 - in_first_hour) * self.rhythm[(hour + 1) % 24]
    }

    fn interest_at(&self, stories: &[Story], age: Duration) -> f64 {
        let mut views = 0.0;
        let mut traffic = 0.0;
        for story in stories.iter().filter(|story| story.published.plus(age) < self.known_until(story)) {
            views += story.views_at(age + SLICE) - story.views_at(age);
            traffic += self.traffic_in_slice(story.published.plus(age));
        }
        // Exposures are divided by each other, so none may be 0.
        if views > 0.0 { views / traffic } else { f64::EPSILON }
    }

    fn exposure(&self, published: EventTime) -> Curve {
        let mut exposure = Curve::default();
        let mut start = published;
        for interest in &self.interest {
            exposure.push(start..start.plus(SLICE), interest * self.traffic_in_slice(start));
            start = start.plus(SLICE);
        }
        exposure
    }

    /// Chooses the peers of a story of this age: those of its section if there are enough, and for its whole curve if enough are that old.
    pub fn yardstick<'a>(&'a self, story: &'a Story, age: Duration) -> Yardstick<'a> {
        let mut yardstick = Yardstick {
            story,
            exposure: self.exposure(story.published),
            is_counted: Some(story.published.min(story.stated.start)) >= self.counted_from
                && story.published.plus(age) <= self.counted_until(story),
            peers: Vec::new(),
            section: "",
            until: horizon(age),
        };
        for section in [story.section.as_str(), ""] {
            for until in [horizon(age), age] {
                let peers = self.peers.iter().filter(|Peer { story: other, .. }| {
                    other.published.plus(until) <= self.known_until(other)
                        && (section.is_empty() || other.section == section)
                        && other.url != story.url
                });
                yardstick.peers = peers.collect();
                if yardstick.peers.len() >= MIN_PEERS {
                    return Yardstick { section, until, ..yardstick };
                }
            }
        }
        yardstick
    }
}

/// Peers of one story.
#[derive(Debug)]
pub struct Yardstick<'a> {
    story: &'a Story,
    exposure: Curve,
    is_counted: bool,
    peers: Vec<&'a Peer>,
    /// Empty for stories of the whole site.
    pub(super) section: &'a str,
    /// Age at which the curve of the story ends.
    pub(super) until: Duration,
}

impl Yardstick<'_> {
    /// Compares the views of the story until an age.
    pub fn judge(&self, age: Duration) -> Judgement {
        if !self.is_counted {
            return Judgement::none(Reason::BeforeCounting);
        }
        if self.peers.len() < MIN_PEERS {
            return Judgement { samples: self.peers.len(), ..Judgement::none(Reason::TooFewStories) };
        }
        let exposed = age.max(Duration::from_secs(1));
        let own_exposure = self.exposure.until(self.story.published.plus(exposed));
        let others = self.peers.iter().map(|Peer { story, exposure }| {
            story.views_at(age) * own_exposure / exposure.until(story.published.plus(exposed))
        });
        against_stories(self.story.views_at(age), others.collect())
    }
}

/// Returns a round age that leaves a story's curve some room to grow.
fn horizon(age: Duration) -> Duration {
    [3_u32, 6, 12, 24]
        .map(|hours| HOUR * hours)
        .into_iter()
        .find(|&horizon| horizon >= age + age / 4)
        .unwrap_or(MAX_AGE)
}

fn hour_of_day(time: EventTime) -> usize {
    time.as_unix_ms().div_euclid(HOUR.as_millis() as i64).rem_euclid(24) as usize
}

/// Returns the times in which a site was not counted, given all its views by bucket. With a filter, a paused campaign would look the same.
pub fn outages(traffic: &BTreeMap<EventTime, f64>) -> Vec<Range<EventTime>> {
    let is_busy = |start: EventTime| views_in_hour(traffic, start) >= BUSY_HOUR;
    let silences = traffic.keys().zip(traffic.keys().skip(1)).map(|(last, &next)| last.plus(BUCKET)..next);
    silences
        .filter(|Range { start, end }| {
            end.since(*start) >= DAY && is_busy(start.minus(HOUR)) && is_busy(*end)
        })
        .collect()
}

fn views_in_hour(traffic: &BTreeMap<EventTime, f64>, start: EventTime) -> f64 {
    traffic.range(start..start.plus(HOUR)).map(|(_, views)| views).sum()
}

/// Returns the median views of each hour of the day, which one viral story does not move. Without a whole day of traffic, all hours are equal.
fn rhythm(traffic: &BTreeMap<EventTime, f64>, outages: &[Range<EventTime>]) -> [f64; 24] {
    let mut by_hour: [Vec<f64>; 24] = Default::default();
    let first = traffic.keys().next().map(|&first| floor(first, HOUR));
    let hours = std::iter::successors(first, |hour| Some(hour.plus(HOUR)));
    for hour in hours.take_while(|hour| Some(hour) <= traffic.keys().next_back()) {
        if !outages.iter().any(|outage| outage.contains(&hour)) {
            by_hour[hour_of_day(hour)].push(views_in_hour(traffic, hour));
        }
    }
    if by_hour.iter().any(Vec::is_empty) {
        return [1.0; 24];
    }
    // Half a view evens out the hours of a small site.
    let medians = by_hour.map(|days| median(days.into_iter()) + 0.5);
    let quietest = QUIETEST_HOUR * medians.iter().sum::<f64>() / 24.0;
    medians.map(|views| views.max(quietest))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(hour: u32) -> EventTime {
        EventTime::EPOCH.plus(hour * HOUR)
    }

    fn traffic(silent: &Range<u32>, views: f64) -> BTreeMap<EventTime, f64> {
        let hours = (0..192).filter(|hour| !silent.contains(hour));
        hours.flat_map(|hour| [(at(hour), 1.0), (at(hour + 1).minus(BUCKET), views - 1.0)]).collect()
    }

    #[test]
    fn an_outage_is_a_silent_day_between_busy_hours() {
        assert_eq!(outages(&traffic(&(30..54), BUSY_HOUR)), Vec::from_iter(Some(at(30)..at(54))));
        assert_eq!(outages(&traffic(&(30..53), BUSY_HOUR)), []);
        assert_eq!(outages(&traffic(&(30..54), BUSY_HOUR - 1.0)), []);
    }

    #[test]
    fn stories_of_an_outage_are_neither_peers_nor_judged() {
        let silent = 30..160;
        let story = |hour: u32| {
            let mut views = Curve::default();
            for later in (hour..hour + 48).filter(|later| !silent.contains(later)) {
                views.push(at(later)..at(later + 1), 50.0);
            }
            Story {
                url: format!("/{hour}"),
                stated: at(hour)..at(hour),
                published: at(hour),
                section: String::new(),
                views,
            }
        };
        let traffic = traffic(&silent, 1_000.0);
        let sample = Sample::new((1..190).map(story).collect(), &traffic, outages(&traffic), at(192));
        let judge = |hour| sample.yardstick(&story(hour), 2 * HOUR).judge(2 * HOUR);
        assert_eq!(judge(190).range.map(|range| range.median.round()), Some(100.0));
        assert_eq!([29, 159].map(|hour| judge(hour).verdict), [Err(Reason::BeforeCounting); 2]);
    }
}
