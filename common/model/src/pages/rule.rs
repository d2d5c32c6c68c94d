//! The rule that chooses the facts of a page: its latest readers decide. A view without any fact counts in none of the steps.
//!
//! 1. Go back through the page's days until they have ten readers. A day with a single reader does not count toward them.
//! 2. If no value had two readers on one of these days, the last day on which one had takes their place.
//! 3. If an hour of these days had ten readers, the last such hour decides alone.
//! 4. The value with the most readers wins. If no value had two readers on one day, the first one stays.
//!
//! The first step needs only totals by URL. So a lookup reads the events of a few days, however long a page has been read.

use super::{Fact, is_name};
use crate::data::events::list::MAX_GROUPED_ITEMS;
use crate::data::time::{EventTime, Granularity};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::AddAssign;
use std::time::Duration;

/// Readers who decide.
pub(super) const QUORUM: u64 = 10;
/// Readers who decide for a page that is rarely read. Two of them must be of one day, and outvote a single sender. Ten would take all history to find.
const SMALL_QUORUM: u64 = 3;
/// Distance from a page's last day from which the small quorum applies: 30 days, even if clocks were set forward.
const SMALL_QUORUM_AFTER: Duration = Duration::from_secs((30 * 24 - 1) * 3_600);

/// Weight of some views. The order of the fields is that of the comparison.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Tally {
    /// Readers of the steps that had several. Visitors get a new id each day, so single ones may all be the same sender.
    confirmed: u64,
    /// Steps without visitors. They come from the site's own servers, or from an edge that tells no readers apart.
    unnamed: u64,
    readers: u64,
    pub(super) views: u64,
}

impl Tally {
    /// Weighs the events of one day or hour. Totals count the visitors of all kinds of events, and some senders name no visitors.
    pub(super) fn new(views: u64, visitors: u64) -> Self {
        let readers = visitors.max(1).min(views);
        Self {
            confirmed: if readers > 1 { readers } else { 0 },
            readers,
            views,
            unnamed: u64::from(visitors == 0),
        }
    }

    /// Joins other views of the same step. Their readers may be the same ones.
    pub(super) fn union(self, other: Self) -> Self {
        Self { views: self.views.saturating_add(other.views), ..self.max(other) }
    }

    /// Returns false if one stranger can have sent all the views.
    fn is_credible(self) -> bool {
        self.confirmed > 0 || self.unnamed > 0
    }

    fn has_quorum(self) -> bool {
        self.confirmed >= QUORUM
    }
}

impl AddAssign for Tally {
    fn add_assign(&mut self, other: Self) {
        self.confirmed = self.confirmed.saturating_add(other.confirmed);
        self.readers = self.readers.saturating_add(other.readers);
        self.views = self.views.saturating_add(other.views);
        self.unnamed = self.unnamed.saturating_add(other.unnamed);
    }
}

/// The days or the hour whose views decide the facts of a page.
#[derive(Clone, Debug, Default)]
pub(super) struct Period {
    /// Starts of the days with views, descending, or the start of the hour.
    steps: Vec<EventTime>,
    tally: Tally,
    state: PeriodState,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum PeriodState {
    /// Earlier days would count.
    #[default]
    Open,
    Days,
    /// The earliest day has a quorum of its own, so one of its hours may have one.
    DaysOrHour,
    Hour,
}

impl Period {
    /// Adds the next earlier day with views, unless the period has enough readers.
    pub(super) fn add_day(&mut self, start: EventTime, day: Tally) {
        if !self.is_open() {
            return;
        }
        debug_assert!(self.steps.last().is_none_or(|&later| start < later));
        self.steps.push(start);
        self.tally += day;
        let is_rarely_read = self.steps[0].since(start) >= SMALL_QUORUM_AFTER;
        let has_small_quorum = self.tally.readers >= SMALL_QUORUM && self.tally.is_credible();
        if day.has_quorum() {
            self.state = PeriodState::DaysOrHour;
        } else if self.tally.has_quorum() || (is_rarely_read && has_small_quorum) {
            self.state = PeriodState::Days;
        }
    }

    /// Narrows the period to an hour with a quorum. Later hours must be offered first.
    pub(super) fn offer_hour(&mut self, start: EventTime, hour: Tally) {
        let is_inside = self.steps.last().is_none_or(|&earliest| earliest <= start);
        if self.state != PeriodState::Hour && is_inside && hour.has_quorum() {
            *self = Self { steps: vec![start], tally: hour, state: PeriodState::Hour };
        }
    }

    pub(super) fn is_open(&self) -> bool {
        self.state == PeriodState::Open
    }

    pub(super) fn steps(&self) -> &[EventTime] {
        &self.steps
    }

    pub(super) fn granularity(&self) -> Granularity {
        if self.state == PeriodState::Hour { Granularity::Hour } else { Granularity::Day }
    }
}

/// Values of the earliest step that has any, with their views.
#[derive(Debug, Default)]
struct FirstValues {
    step: Option<EventTime>,
    views: BTreeMap<String, u64>,
}

impl FirstValues {
    fn offer(&mut self, step: EventTime, value: &str, views: u64) {
        if !is_name(value) || self.step.is_some_and(|first| first < step) {
            return;
        }
        if self.step.replace(step) != Some(step) {
            self.views.clear();
        }
        self.views.insert(value.to_owned(), views);
    }

    fn most_viewed(&self) -> impl Iterator<Item = &str> {
        let most = self.views.values().max();
        self.views.iter().filter(move |&(_, views)| Some(views) == most).map(|(value, _)| value.as_str())
    }
}

/// Vote on a fact whose values differ. It has its own period, so that no other fact changes its result.
#[derive(Debug)]
pub(super) struct Ballot {
    pub(super) period: Period,
    /// Empty until the period is counted.
    votes: BTreeMap<String, Tally>,
    /// They decide if all votes may be those of one sender.
    first_day: FirstValues,
    first_minutes: FirstValues,
}

impl Ballot {
    pub(super) fn new(period: Period) -> Self {
        Self {
            period,
            votes: BTreeMap::new(),
            first_day: FirstValues::default(),
            first_minutes: FirstValues::default(),
        }
    }

    pub(super) fn needs_votes(&self) -> bool {
        self.votes.is_empty()
    }

    /// Counts the readers of a value in a step, if the period has that step.
    pub(super) fn add_votes(&mut self, step: EventTime, value: &str, tally: Tally) {
        if self.period.steps.contains(&step) {
            *self.votes.entry(value.to_owned()).or_default() += tally;
            self.first_day.offer(step, value, tally.views);
        }
    }

    /// Returns true if one sender would win, and a day from `start` on may prevent that.
    pub(super) fn needs_day_from(&self, start: EventTime) -> bool {
        self.is_undecided() && self.period.steps.last().is_some_and(|&earliest| start < earliest)
    }

    /// Returns true if the days have enough readers, but no two of a day agree.
    pub(super) fn is_undecided(&self) -> bool {
        matches!(self.period.state, PeriodState::Days | PeriodState::DaysOrHour)
            && !self.needs_votes()
            && self.votes.values().all(|tally| !tally.is_credible())
    }

    /// Moves an undecided vote to an earlier day, given the tally of one of its values. Later days must be offered first.
    pub(super) fn offer_day(&mut self, start: EventTime, value: &str, tally: Tally) {
        if self.is_undecided() {
            self.first_day.offer(start, value, tally.views);
        }
        // The largest value stands for all readers of the day.
        let is_larger = self.needs_votes() && self.period.steps == [start] && tally > self.period.tally;
        if tally.is_credible() && (is_larger || self.needs_day_from(start)) {
            *self = Self::new(Period { steps: vec![start], tally, state: PeriodState::DaysOrHour });
        }
    }

    pub(super) fn may_narrow(&self) -> bool {
        self.period.state == PeriodState::DaysOrHour && self.votes.len() > 1
    }

    /// See [`Period::offer_hour`].
    pub(super) fn offer_hour(&mut self, start: EventTime, hour: Tally) {
        if self.may_narrow() {
            self.period.offer_hour(start, hour);
            if self.period.state == PeriodState::Hour {
                *self = Self::new(self.period.clone());
            }
        }
    }

    /// Returns the start of the first day, if the first value decides and that day has several.
    pub(super) fn disputed_first_day(&self) -> Option<EventTime> {
        self.first_day.step.filter(|_| self.first_day.views.len() > 1 && !self.has_credible_name())
    }

    /// Counts the views of a value in five minutes of that day.
    pub(super) fn add_first_views(&mut self, step: EventTime, value: &str, views: u64) {
        self.first_minutes.offer(step, value, views);
    }

    fn has_credible_name(&self) -> bool {
        self.votes.iter().any(|(value, tally)| is_name(value) && tally.is_credible())
    }

    pub(super) fn winners(&self, fact: Fact) -> Vec<&str> {
        let Self { period, votes, first_day, first_minutes } = self;
        let limit = if fact.list().is_some() { MAX_GROUPED_ITEMS } else { 1 };
        let named = votes.iter().filter(|(value, _)| is_name(value));
        let mut ranking: Vec<_> = named.map(|(value, &tally)| (Reverse(tally), value.as_str())).collect();
        ranking.sort_unstable();
        let Some(&(Reverse(best), _)) = ranking.first() else { return Vec::new() };
        // Other trackers state only the title, so views without a value outvote only single readers.
        if best.confirmed == 0 && votes.get("").is_some_and(|unset| unset.readers > best.readers) {
            return Vec::new();
        }
        if !self.has_credible_name() {
            // The sums of earlier releases may have only whole days.
            let first = if first_minutes.step.is_some() { first_minutes } else { first_day };
            return first.most_viewed().take(limit).collect();
        }
        ranking.retain(|&(Reverse(tally), _)| {
            tally == best || tally.confirmed > period.tally.confirmed / 2 || tally.views == period.tally.views
        });
        ranking.truncate(limit);
        ranking.into_iter().map(|(_, value)| value).collect()
    }
}
