//! Decision that a subject has far more or far fewer views than usual.
//!
//! Views of a subject are tested every few seconds, so there are billions of tests a year, and each must be very strict. A subject has far
//! more views than usual if chance explains them with a probability below 1 in 70 billion, even if its usual views were larger by the factor of the
//! site ([`Usual::factor`]).
//!
//! Invariants:
//! * A subject has at most one incident at a time in each direction.
//! * Missing data never means fewer views: callers pass complete answers only, and a subject must have been as usual before.

use super::counts::{Sample, Samples, Window};
use super::incident::{Direction, Incident, IncidentId};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use tidemark_model::usual::surges::{Counts, DAYS, Past, Usual, UsualRate, is_far_fewer, is_far_more};
use tidemark_proto::v1;

/// Window in which a large page is noticed soon. The long one notices smaller pages.
const SHORT_WINDOW: Duration = Duration::from_secs(20);
/// Windows in which fewer views are noticed. Both are longer than the usual delays of events.
const FEWER_WINDOWS: [Duration; 2] = [Duration::from_secs(60), LONG_WINDOW];
const LONG_WINDOW: Duration = Duration::from_secs(300);

/// Share of the average views of [`LONG_WINDOW`] below which events are probably delayed.
const STALLED: f64 = 0.65;
/// Least views in a window that are worth a message.
const MIN_VIEWS: u64 = 20;
/// Time during which views must be as usual until an incident has ended. An incident that pauses is still one.
const CALM: Duration = Duration::from_secs(1800);
/// Precision with which the last unusual time of an incident is stored. Each step causes a write.
const STORED_STEP_MS: i64 = 300_000;
/// Most incidents at a time. Until one has ended, the detector is [`Readiness::Full`].
pub const MAX_INCIDENTS: usize = 1_000;
/// Most subjects to look up at a time.
const MAX_LOOKUPS: usize = 100;
/// Value that stands for all values beyond the limit of a dimension.
const OTHER: &str = "(other)";

/// Watches one dimension of a site.
#[derive(Debug)]
pub struct Detector {
    site: String,
    dimension: String,
    samples: Samples,
    usual: Usual,
    incidents: BTreeMap<(String, Direction), Ongoing>,
    /// Subjects whose views were as usual since the start.
    seen_as_usual: HashSet<String>,
    /// Last time at which events were probably delayed.
    stalled_at: Option<EventTime>,
    /// Time at which it has taken over the incidents of another detector. Views before that are unknown.
    resumed_at: EventTime,
}

/// Ability of a detector to judge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// It has not observed five minutes yet.
    Starting,
    /// Usual views are unknown.
    NoHistory,
    /// It follows [`MAX_INCIDENTS`] incidents, and notices no further one.
    Full,
    /// It judges.
    Ready,
}

#[derive(Debug)]
struct Ongoing {
    incident: Incident,
    /// Last time at which the views were unusual.
    unusual_at: EventTime,
}

impl Detector {
    /// Returns a detector for the values of `dimension` on a site.
    pub fn new(site: &str, dimension: &str) -> Self {
        Self {
            site: site.to_owned(),
            dimension: dimension.to_owned(),
            samples: Samples::default(),
            usual: Usual::default(),
            incidents: BTreeMap::new(),
            seen_as_usual: HashSet::new(),
            stalled_at: None,
            resumed_at: EventTime::EPOCH,
        }
    }

    /// Replaces the usual views, which change with the time of the week.
    pub fn set_usual(&mut self, past: &Past) {
        let usual = Usual::new(past);
        self.seen_as_usual.retain(|subject| matches!(usual.of(subject), UsualRate::Known { .. }));
        self.usual = usual;
    }

    /// Adds the views of [`unknown`](Self::unknown) subjects on the last days, yesterday first.
    pub fn add_usual(&mut self, subjects: &[String], days: &[Counts; DAYS]) {
        self.usual.add(subjects, days);
    }

    /// Adds the views of the last minutes. They must be complete.
    pub fn observe(&mut self, sample: Sample) {
        let at = sample.at;
        self.samples.push(sample);
        if self.is_stalled() {
            self.stalled_at = Some(at);
        }
    }

    /// Returns subjects that may be unusual, but whose usual views are not known yet.
    pub fn unknown(&self) -> Vec<String> {
        let mut candidates: Vec<(u64, &str)> = Vec::new();
        for window in self.more_windows() {
            for subject in self.recent_subjects() {
                let views = window.views(subject).least;
                if self.is_notable(views, &window) && self.usual.of(subject) == UsualRate::Unknown {
                    candidates.push((views, subject));
                }
            }
        }
        candidates.sort_unstable_by(|one, other| other.cmp(one));
        let mut subjects: Vec<String> = Vec::new();
        for (_, subject) in candidates {
            if subjects.len() < MAX_LOOKUPS && !subjects.iter().any(|listed| listed == subject) {
                subjects.push(subject.to_owned());
            }
        }
        subjects
    }

    /// Returns the ability to judge. Unless the detector is ready, the lack of incidents means nothing.
    pub fn readiness(&self) -> Readiness {
        if self.samples.window(LONG_WINDOW).is_none() {
            Readiness::Starting
        } else if !self.usual.has_past() {
            Readiness::NoHistory
        } else if self.incidents.len() >= MAX_INCIDENTS {
            Readiness::Full
        } else {
            Readiness::Ready
        }
    }

    /// Returns the incidents that have begun or ended since the last call.
    pub fn judge(&mut self) -> Vec<Incident> {
        let Some(now) = self.samples.latest().map(|sample| sample.at) else { return Vec::new() };
        if matches!(self.readiness(), Readiness::Starting | Readiness::NoHistory) {
            return Vec::new();
        }
        let mut unusual = self.find_more();
        unusual.extend(self.find_fewer());
        let mut changes = Vec::new();
        for incident in unusual {
            let key = (incident.subject.clone(), incident.direction);
            let is_full = self.incidents.len() >= MAX_INCIDENTS;
            match self.incidents.get_mut(&key) {
                Some(ongoing) => ongoing.unusual_at = now,
                None if is_full => {}
                None => {
                    changes.push(incident.clone());
                    self.incidents.insert(key, Ongoing { incident, unusual_at: now });
                }
            }
        }
        let lasting: Vec<(String, Direction)> = self
            .incidents
            .keys()
            .filter(|(subject, direction)| !self.may_have_ended(subject, *direction))
            .cloned()
            .collect();
        for key in lasting {
            self.incidents.entry(key).and_modify(|ongoing| ongoing.unusual_at = now);
        }
        self.incidents.retain(|_, ongoing| {
            let has_ended = now.since(ongoing.unusual_at) >= CALM;
            if has_ended {
                // After a long stop, the end is only known to be before the restart.
                let is_unseen = self.resumed_at.since(ongoing.unusual_at) >= CALM;
                let until = Some(if is_unseen { self.resumed_at } else { ongoing.unusual_at });
                changes.push(Incident { until, ..ongoing.incident.clone() });
            }
            !has_ended
        });
        changes
            .sort_by(|one, other| other.views.cmp(&one.views).then_with(|| one.subject.cmp(&other.subject)));
        changes
    }

    /// Returns the incidents that have not ended.
    pub(crate) fn lasting(&self) -> impl Iterator<Item = &Incident> {
        self.incidents.values().map(|ongoing| &ongoing.incident)
    }

    /// Adds the incidents that have not ended to the state of the alert.
    pub(crate) fn save(&self, state: &mut v1::Deliveries) {
        for Ongoing { incident, unusual_at } in self.incidents.values() {
            let until_ms = Some((unusual_at.as_unix_ms() / STORED_STEP_MS + 1) * STORED_STEP_MS);
            state.lasting.push(v1::StoredIncident { until_ms, ..incident.to_stored() });
        }
    }

    /// Continues the incidents of an earlier sender. Returns the incidents of this detector that the sender has missed. `is_held` is true for those
    /// whose beginning waits for a message, so that they need an end.
    pub(crate) fn resume(
        &mut self,
        state: &v1::Deliveries,
        now: EventTime,
        is_held: impl Fn(&Incident) -> bool,
    ) -> Vec<Incident> {
        let mut own = std::mem::take(&mut self.incidents);
        self.resumed_at = now;
        for stored in state.lasting.iter().filter(|stored| stored.dimension == self.dimension) {
            let mut incident = Incident::from_stored(&self.site, stored);
            let key = (incident.subject.clone(), incident.direction);
            let unusual_at = incident.until.take().max(own.remove(&key).map(|own| own.unusual_at));
            self.incidents.insert(key, Ongoing { incident, unusual_at: unusual_at.unwrap_or(now).min(now) });
        }
        // The sender may have reported the end of an incident a little before this detector has seen it.
        own.retain(|_, ongoing| now.since(ongoing.unusual_at) < CALM / 2 || is_held(&ongoing.incident));
        let missed = own.values().map(|ongoing| ongoing.incident.clone()).collect();
        self.incidents.append(&mut own);
        missed
    }

    /// Returns whether the views of a subject with an incident are known, and not far fewer than usual. At night, and after days without views,
    /// they are too few for the strict test that begins an incident.
    fn may_have_ended(&self, subject: &str, direction: Direction) -> bool {
        let Some(window) = self.samples.window(LONG_WINDOW) else { return false };
        match (direction, self.usual.of(subject)) {
            (Direction::Fewer, UsualRate::Known { usual, .. }) => {
                let views = window.views(subject).least as f64;
                views > 0.0 && views * 2.0 >= usual * window.length.as_secs_f64()
            }
            _ => true,
        }
    }

    /// Returns the windows in which more views are noticed. The short one is left out while delayed events may arrive all at once. The long
    /// one holds at most twice the usual views then, because only two buckets are counted.
    fn more_windows(&self) -> impl Iterator<Item = Window<'_>> {
        let now = self.samples.latest().map_or(EventTime::EPOCH, |sample| sample.at);
        let long = self.samples.window(LONG_WINDOW);
        let is_punctual = long.is_some() && self.stalled_at.is_none_or(|at| now.since(at) >= LONG_WINDOW);
        let short = if is_punctual { self.samples.window(SHORT_WINDOW) } else { None };
        [short, long].into_iter().flatten()
    }

    /// Returns whether far fewer events of the whole site arrive than in the last minutes. They probably arrive later.
    fn is_stalled(&self) -> bool {
        let (Some(short), Some(long)) = (self.samples.window(SHORT_WINDOW), self.samples.window(LONG_WINDOW))
        else {
            return false;
        };
        let average = long.total() as f64 * short.length.as_secs_f64() / long.length.as_secs_f64();
        short.total() == 0 || is_far_fewer(short.total() as f64, average * STALLED)
    }

    /// Returns the subjects that can have enough views for a message.
    fn recent_subjects(&self) -> impl Iterator<Item = &str> {
        let subjects = self.samples.latest().map(|sample| sample.subjects_above(MIN_VIEWS));
        subjects.into_iter().flatten().filter(|subject| !matches!(*subject, "" | OTHER))
    }

    /// Returns true if this number of views is worth a message.
    fn is_notable(&self, views: u64, window: &Window<'_>) -> bool {
        views >= MIN_VIEWS && views as f64 >= self.usual.notable() * window.length.as_secs_f64()
    }

    fn find_more(&self) -> Vec<Incident> {
        let mut incidents: HashMap<&str, Incident> = HashMap::new();
        for window in self.more_windows() {
            for subject in self.recent_subjects() {
                let views = window.views(subject).least;
                if incidents.contains_key(subject) || !self.is_notable(views, &window) {
                    continue;
                }
                let (usual, compared) = match self.usual.of(subject) {
                    UsualRate::Known { usual, .. } => (usual, usual),
                    // A new page is compared with the largest new pages of the last days.
                    UsualRate::New => (0.0, self.usual.newcomer()),
                    UsualRate::Unknown => continue,
                };
                let seconds = window.length.as_secs_f64();
                if is_far_more(views as f64, compared * seconds * self.usual.factor()) {
                    incidents.insert(
                        subject,
                        self.incident(subject, Direction::More, views, usual, window.length),
                    );
                }
            }
        }
        incidents.into_values().collect()
    }

    fn find_fewer(&mut self) -> Vec<Incident> {
        let mut incidents: HashMap<&str, Incident> = HashMap::new();
        let mut as_usual: Vec<String> = Vec::new();
        for window in FEWER_WINDOWS.iter().filter_map(|&length| self.samples.window(length)) {
            let seconds = window.length.as_secs_f64();
            for (subject, usual, least) in self.usual.regular() {
                let tolerated = least * seconds / self.usual.factor();
                if !is_far_fewer(0.0, tolerated) || matches!(subject, "" | OTHER) {
                    continue;
                }
                let views = window.views(subject);
                if views.least as f64 * 2.0 >= least * seconds {
                    as_usual.push(subject.to_owned());
                } else if self.seen_as_usual.contains(subject) && is_far_fewer(views.most as f64, tolerated) {
                    let incident =
                        || self.incident(subject, Direction::Fewer, views.most, usual, window.length);
                    incidents.entry(subject).or_insert_with(incident);
                }
            }
        }
        let incidents = incidents.into_values().collect();
        self.seen_as_usual.extend(as_usual);
        incidents
    }

    fn incident(
        &self,
        subject: &str,
        direction: Direction,
        views: u64,
        usual: f64,
        length: Duration,
    ) -> Incident {
        let since = self.samples.latest().map_or(EventTime::EPOCH, |sample| sample.at);
        Incident {
            id: IncidentId::new(&self.site, &self.dimension, subject, direction, since),
            dimension: self.dimension.clone(),
            subject: subject.to_owned(),
            direction,
            views,
            usual: usual * length.as_secs_f64(),
            length,
            since,
            until: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    fn counts(rows: &[(&str, u64)]) -> Counts {
        Counts::new(rows.iter().map(|&(subject, views)| (subject.to_owned(), views)), false)
    }

    /// Returns a detector of a site on which `/` has 10 views a second, and `/a` one.
    fn detector() -> Detector {
        let mut detector = Detector::new("example.com", "url");
        let hours = std::array::from_fn(|_| counts(&[("/", 36_000), ("/a", 3_600)]));
        detector.set_usual(&Past { length: HOUR, hours, weekdays: Vec::new() });
        detector
    }

    /// Feeds the detector for `seconds` from `from`, with views per second that count from the bucket's start.
    fn run(
        detector: &mut Detector,
        from: i64,
        seconds: i64,
        rate: impl Fn(i64) -> [(&'static str, u64); 2],
    ) -> Vec<Incident> {
        let total = |from: i64, to: i64| {
            let sum = |at: usize| (from..to).map(|second| rate(second)[at].1).sum::<u64>();
            counts(&[(rate(from)[0].0, sum(0)), (rate(from)[1].0, sum(1))])
        };
        let mut changes = Vec::new();
        for at in (from..=from + seconds).step_by(5) {
            let open = at - at % 300;
            let sample = Sample {
                at: EventTime::from_unix_ms(at * 1000),
                previous: total(open - 300, open),
                open: total(open, at),
            };
            detector.observe(sample);
            changes.extend(detector.judge());
        }
        changes
    }

    #[test]
    fn a_page_with_twenty_times_its_views_is_noticed_once_within_20_seconds_and_its_end_later() {
        let mut detector = detector();
        let spike = 1_000_000_200;
        let rate = |at| [("/", 10), ("/a", if (spike..spike + 900).contains(&at) { 20 } else { 1 })];
        let begun = run(&mut detector, spike - 600, 1_500, rate);
        assert_eq!(begun.len(), 1, "{begun:?}");
        assert_eq!((begun[0].subject.as_str(), begun[0].direction), ("/a", Direction::More));
        assert!(begun[0].since.as_unix_ms() <= (spike + 20) * 1000);
        assert_eq!(begun[0].usual.round() as u64, begun[0].length.as_secs());
        let ended = run(&mut detector, spike + 905, 3_600, rate);
        assert_eq!(ended.len(), 1, "{ended:?}");
        assert_eq!(ended[0].id, begun[0].id);
        assert!(ended[0].until.is_some());
    }

    #[test]
    fn a_page_without_views_is_noticed_if_it_had_its_usual_ones_before() {
        let stop = 1_000_000_300;
        let rate = |at| [("/", if at < stop { 10 } else { 0 }), ("/a", 1)];
        let changes = run(&mut detector(), stop - 600, 700, rate);
        assert_eq!(changes.len(), 1, "{changes:?}");
        assert_eq!((changes[0].subject.as_str(), changes[0].direction), ("/", Direction::Fewer));
        assert!(changes[0].since.as_unix_ms() <= (stop + 60) * 1000);
        // A site whose log is imported hours later never had its usual views.
        assert_eq!(run(&mut detector(), stop + 300, 900, rate), []);
    }

    #[test]
    fn a_page_without_views_has_not_recovered_when_the_night_begins() {
        let stop = 1_000_000_200;
        let mut detector = detector();
        let rate = |at| [("/", if at < stop { 10 } else { 0 }), ("/a", 1)];
        assert_eq!(run(&mut detector, stop - 600, 900, rate).len(), 1);
        // Ten views in five minutes are usual at night.
        let hours = std::array::from_fn(|_| counts(&[("/", 120), ("/a", 120)]));
        detector.set_usual(&Past { length: HOUR, hours, weekdays: Vec::new() });
        let at_night = |end: i64| {
            move |at| [("/", u64::from(at >= end && at % 30 == 0)), ("/a", u64::from(at % 30 == 0))]
        };
        assert_eq!(run(&mut detector, stop + 305, 4_000, at_night(i64::MAX)), []);
        let ended = run(&mut detector, stop + 4_310, 4_000, at_night(stop + 4_310));
        assert_eq!(ended.len(), 1, "{ended:?}");
        assert!(ended[0].until.is_some());
    }

    #[test]
    fn events_that_were_delayed_for_minutes_are_no_spike() {
        let from = 1_000_000_200;
        let until = 1_000_000_420;
        let mut detector = detector();
        assert_eq!(run(&mut detector, from - 300, 300, |_| [("/", 10), ("/a", 1)]), []);
        // Nothing arrives until `until`, and then everything.
        let stalled = |at| [("/", if at < from { 10 } else { 0 }), ("/a", 1)];
        let stalled = run(&mut detector, from + 5, until - from - 5, stalled);
        assert!(stalled.iter().all(|incident| incident.direction == Direction::Fewer), "{stalled:?}");
        assert_eq!(run(&mut detector, until + 5, 600, |_| [("/", 10), ("/a", 1)]), []);
    }

    #[test]
    fn a_new_page_is_compared_with_the_new_pages_of_former_days() {
        let hours =
            ["/1", "/2", "/3", "/4", "/5", "/6", "/7"].map(|new| counts(&[("/", 36_000), (new, 7_200)]));
        let past = Past { length: HOUR, hours, weekdays: Vec::new() };
        for (views, expected) in [(4, 0), (20, 1)] {
            let mut detector = Detector::new("example.com", "url");
            detector.set_usual(&past);
            detector.add_usual(&["/new".to_owned()], &Default::default());
            let from = 1_000_000_200;
            let rate = |at| [("/", 10), ("/new", if at < from { 0 } else { views })];
            assert_eq!(run(&mut detector, from - 300, 600, rate).len(), expected, "{views}");
        }
    }

    #[test]
    fn one_incident_past_the_limit_leaves_the_detector_full_until_others_have_ended() {
        let pages: Vec<String> = (0..=MAX_INCIDENTS).map(|page| format!("/{page}")).collect();
        let each = |views: i64| Counts::new(pages.iter().map(|page| (page.clone(), views as u64)), false);
        let mut detector = Detector::new("example.com", "url");
        let hours = std::array::from_fn(|_| each(3_600));
        detector.set_usual(&Past { length: HOUR, hours, weekdays: Vec::new() });
        let start = 1_000_000_200;
        let spike = start + 600..start + 900;
        let rate = |bucket: i64| if spike.contains(&bucket) { 50 } else { 1 };
        let mut begun = 0;
        for at in (start..spike.end + 3_000).step_by(20) {
            let open = at - at % 300;
            detector.observe(Sample {
                at: EventTime::from_unix_ms(at * 1000),
                previous: each(300 * rate(open - 300)),
                open: each((at - open) * rate(open)),
            });
            begun += detector.judge().iter().filter(|incident| incident.until.is_none()).count();
            if at == spike.end {
                assert_eq!((begun, detector.readiness()), (MAX_INCIDENTS, Readiness::Full));
            }
        }
        assert_eq!(detector.readiness(), Readiness::Ready);
    }

    const SURGE: i64 = 1_000_000_200;

    fn surging(at: i64) -> [(&'static str, u64); 2] {
        [("/", 10), ("/a", if at < SURGE { 1 } else { 50 })]
    }

    /// Returns the incident that begins at [`SURGE`], and a new detector that has taken it over at this second.
    fn resumed_at(second: i64) -> (Incident, Detector) {
        let mut first = detector();
        let begun = run(&mut first, SURGE - 300, 600, surging).remove(0);
        let mut state = v1::Deliveries::default();
        first.save(&mut state);
        let mut second_detector = detector();
        assert_eq!(second_detector.resume(&state, EventTime::from_unix_ms(second * 1000), |_| false), []);
        (begun, second_detector)
    }

    #[test]
    fn an_incident_that_outlasts_a_restart_has_no_second_beginning_and_one_end() {
        let (begun, mut detector) = resumed_at(SURGE + 600);
        let rate = |at| surging(if at < SURGE + 7_200 { at } else { 0 });
        let [ended] = &run(&mut detector, SURGE + 600, 10_000, rate)[..] else { panic!() };
        assert!(ended.id == begun.id && ended.until >= Some(begun.since.plus(HOUR)), "{ended:?}");
    }

    #[test]
    fn an_incident_that_has_ended_during_a_stop_hides_no_later_one() {
        let restart = SURGE + 6 * 3_600;
        let (begun, mut detector) = resumed_at(restart);
        let changes = run(&mut detector, restart, 900, |at| surging(if at < restart + 600 { 0 } else { at }));
        let [ended, next] = &changes[..] else { panic!("{changes:?}") };
        assert_eq!(*ended, Incident { until: Some(EventTime::from_unix_ms(restart * 1000)), ..begun });
        assert!(next.id != ended.id && next.until.is_none());
    }

    #[test]
    fn a_restart_in_the_calm_after_an_incident_does_not_move_its_end() {
        let restart = SURGE + 1_800;
        let (_, mut detector) = resumed_at(restart);
        let [ended] = &run(&mut detector, restart, 1_800, |_| surging(0))[..] else { panic!() };
        assert!(ended.until <= Some(EventTime::from_unix_ms((SURGE + 600) * 1000)), "{ended:?}");
    }

    #[test]
    fn a_standby_reports_only_the_recent_incidents_that_the_sender_lacks() {
        for (calm_seconds, is_held, missed) in [(60, false, 1), (1_700, false, 0), (1_700, true, 1)] {
            let mut standby = detector();
            run(&mut standby, SURGE - 300, 600 + calm_seconds, |at| {
                surging(if at < SURGE + 300 { at } else { 0 })
            });
            assert_eq!(standby.lasting().count(), 1);
            let now = EventTime::from_unix_ms((SURGE + 300 + calm_seconds) * 1000);
            assert_eq!(standby.resume(&v1::Deliveries::default(), now, |_| is_held).len(), missed);
        }
    }

    #[test]
    fn without_a_past_nothing_is_unusual() {
        let mut detector = Detector::new("example.com", "url");
        assert_eq!(run(&mut detector, 1_000_000_200, 600, |_| [("/", 1000), ("/a", 1)]), []);
    }
}
