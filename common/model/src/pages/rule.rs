//! The rule that chooses the facts of a page: its latest readers decide. A view without any fact counts in none of the steps.
//!
//! 1. Go back through the page's days until they have ten readers. A day with a single reader does not count toward them.
//! 2. If no value had two readers on one of these days, the last day on which one had takes their place.
//! 3. If an hour of these days had ten readers, the last such hour decides alone.
//! 4. The value with the most readers wins. If no value had two readers on one day, the first one stays.

use super::{Fact, PageFacts, is_name};
use crate::data::events::list::MAX_GROUPED_ITEMS;
use crate::data::time::EventTime;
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
    /// Weighs the events of one day or hour. Some senders name no visitors.
    pub(super) fn new(views: u64, visitors: u64) -> Self {
        let readers = visitors.max(1).min(views);
        Self {
            confirmed: if readers > 1 { readers } else { 0 },
            readers,
            views,
            unnamed: u64::from(visitors == 0),
        }
    }

    /// Returns false if one stranger can have sent all the views.
    fn is_credible(self) -> bool {
        self.confirmed > 0 || self.unnamed > 0
    }

    pub(super) fn has_quorum(self) -> bool {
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

/// Views of a page in a day, an hour, or any other time.
#[derive(Debug)]
pub(super) struct Step {
    pub(super) start: EventTime,
    pub(super) all: Tally,
    pub(super) votes: Vec<Vote>,
}

/// Views with one value. A view has a vote for each of its authors and tags, and one for the empty text if it lacks the fact.
#[derive(Debug)]
pub(super) struct Vote {
    pub(super) fact: Fact,
    pub(super) value: String,
    pub(super) tally: Tally,
}

impl Step {
    fn votes(&self, fact: Fact) -> impl Iterator<Item = &Vote> {
        self.votes.iter().filter(move |vote| vote.fact == fact)
    }

    fn has_credible_vote(&self, fact: Fact) -> bool {
        self.votes(fact).any(|vote| vote.tally.is_credible())
    }

    fn has_name(&self, fact: Fact) -> bool {
        self.votes(fact).any(|vote| is_name(&vote.value))
    }
}

/// Closer looks at the day that has a time. Each returns its steps, the latest first, or says that they have yet to be read.
pub(super) trait DayDetails {
    type Unread;

    fn hours(&self, time: EventTime) -> Result<&[Step], Self::Unread>;

    fn five_minutes(&self, time: EventTime) -> Result<&[Step], Self::Unread>;
}

pub(super) fn total(steps: &[&Step]) -> Tally {
    let mut total = Tally::default();
    for step in steps {
        total += step.all;
    }
    total
}

fn count_votes<'a>(steps: &[&'a Step], fact: Fact) -> BTreeMap<&'a str, Tally> {
    let mut votes: BTreeMap<&str, Tally> = BTreeMap::new();
    for vote in steps.iter().flat_map(|step| step.votes(fact)) {
        *votes.entry(&vote.value).or_default() += vote.tally;
    }
    votes
}

fn agree(steps: &[&Step], fact: Fact) -> bool {
    let views = total(steps).views;
    count_votes(steps, fact).values().all(|tally| tally.views == views)
}

/// Returns the facts if all views state the same. Then it does not matter which of their readers decide.
pub(super) fn agreed(steps: &[&Step], facts: &[Fact]) -> Option<PageFacts> {
    let votes = steps.iter().take(1).flat_map(|step| &step.votes);
    facts
        .iter()
        .all(|&fact| agree(steps, fact))
        .then(|| votes.map(|vote| (vote.fact, vote.value.as_str())).collect())
}

/// Returns the number of days of step 1, given the latest first; `None` if they have too few readers.
fn period_len(days: &[&Step]) -> Option<usize> {
    let mut tally = Tally::default();
    let earliest = days.iter().position(|day| {
        tally += day.all;
        let is_rarely_read = days[0].start.since(day.start) >= SMALL_QUORUM_AFTER;
        tally.has_quorum() || (is_rarely_read && tally.readers >= SMALL_QUORUM && tally.is_credible())
    });
    Some(earliest? + 1)
}

/// Returns the number of days that steps 1 and 2 look at, whatever later days there are; `None` if they need earlier ones, too.
pub(super) fn needed_days(days: &[&Step], facts: &[Fact]) -> Option<usize> {
    facts.iter().try_fold(period_len(days)?, |needed, &fact| {
        Some(needed.max(days.iter().position(|day| day.has_credible_vote(fact))? + 1))
    })
}

/// Applies the rule to the [needed days](needed_days), or to all days of a page.
pub(super) fn choose<'a, D: DayDetails>(
    fact: Fact,
    days: &[&'a Step],
    details: &'a D,
) -> Result<Vec<&'a str>, D::Unread> {
    let len = period_len(days).unwrap_or(days.len());
    let credible = days.iter().position(|day| day.has_credible_vote(fact));
    let period = credible.filter(|&at| at >= len).map_or(&days[..len], |at| &days[at..=at]);
    // A later day with ten readers would have ended the period.
    if let Some(day) = period.last().filter(|day| day.all.has_quorum() && !agree(period, fact))
        && let Some(hour) = details.hours(day.start)?.iter().find(|hour| hour.all.has_quorum())
    {
        return choose_in_hour(fact, hour, details);
    }
    most_read(fact, period)
        .map_or_else(|| first_stated(fact, if credible.is_some() { period } else { days }, details), Ok)
}

/// Applies step 4 to the hour of step 3.
pub(super) fn choose_in_hour<'a, D: DayDetails>(
    fact: Fact,
    hour: &'a Step,
    details: &'a D,
) -> Result<Vec<&'a str>, D::Unread> {
    most_read(fact, &[hour]).map_or_else(|| first_stated(fact, &[hour], details), Ok)
}

/// Returns `None` if each value may be that of one sender.
fn most_read<'a>(fact: Fact, period: &[&'a Step]) -> Option<Vec<&'a str>> {
    let votes = count_votes(period, fact);
    let named = votes.iter().filter(|(value, _)| is_name(value));
    let mut ranking: Vec<_> = named.map(|(&value, &tally)| (Reverse(tally), value)).collect();
    ranking.sort_unstable();
    let Some(&(Reverse(best), _)) = ranking.first() else { return Some(Vec::new()) };
    // Other trackers state only the title, so views without a value outvote only single readers.
    if best.confirmed == 0 && votes.get("").is_some_and(|unset| unset.readers > best.readers) {
        return Some(Vec::new());
    }
    let all = total(period);
    ranking.retain(|&(Reverse(tally), _)| {
        tally == best || tally.confirmed > all.confirmed / 2 || tally.views == all.views
    });
    best.is_credible().then(|| ranking.into_iter().take(max_values(fact)).map(|(_, value)| value).collect())
}

/// Returns the most viewed values of the first five minutes that have any.
fn first_stated<'a, D: DayDetails>(
    fact: Fact,
    steps: &[&'a Step],
    details: &'a D,
) -> Result<Vec<&'a str>, D::Unread> {
    let Some(mut first) = steps.iter().copied().rfind(|step| step.has_name(fact)) else {
        return Ok(Vec::new());
    };
    if !agree(&[first], fact) {
        // Stored sums may have only whole days.
        first = details.five_minutes(first.start)?.iter().rfind(|step| step.has_name(fact)).unwrap_or(first);
    }
    let mut votes = count_votes(&[first], fact);
    votes.retain(|value, _| is_name(value));
    let most = votes.values().map(|tally| tally.views).max();
    votes.retain(|_, tally| Some(tally.views) == most);
    Ok(votes.into_keys().take(max_values(fact)).collect())
}

fn max_values(fact: Fact) -> usize {
    if fact.list().is_some() { MAX_GROUPED_ITEMS } else { 1 }
}
