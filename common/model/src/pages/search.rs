//! Search for the facts of many pages, in rounds of plain queries.
//!
//! Owns: the rounds, and the pages and days that each of them reads.
//! Does not own: the rule (`rule`), the text of the queries (`question`), asking them (the caller).
//!
//! Each round is about the pages that still need it. Most lists need two: one finds the periods, and one reads their values.

use super::question::{FactSource, Question, Topic};
use super::rule::{Period, Tally};
use super::variants::Variants;
use super::{ByFact, Fact, PageFacts};
use crate::data::time::{EventTime, Granularity};
use crate::query::MAX_FILTER_VALUES;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tidemark_proto::v1;

/// Ages in days up to which the rounds of totals go back. A last round reads the rest.
const AGES: [i64; 6] = [1, 7, 35, 90, 180, 400];
/// Ages in days that divide the questions about events, as months do. Pages that are still read have many events on the days before their period.
const RECENT_AGES: [i64; 3] = [0, 1, 7];
/// Limits on the URLs of a query. A shared link adds a value of its own.
const MAX_URLS: usize = MAX_FILTER_VALUES - 1;
const MAX_URL_BYTES: usize = 1 << 20;

/// Days that a search reads. Findings about the past stay valid while today's events arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Days {
    /// The site's current day.
    Today,
    /// All days before it.
    Past,
    /// Both.
    All,
}

/// Facts of a page according to some days.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The facts.
    pub facts: Arc<PageFacts>,
    /// True if earlier days cannot change the facts.
    pub is_final: bool,
    basis: Basis,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Basis {
    NoViews,
    OnlyTotals,
    Agreement,
    Votes,
}

impl Finding {
    /// Joins the finding of today with that of the past; `None` if that takes a search of [all days](Days::All).
    pub fn with_past<'a>(&'a self, past: &'a Self) -> Option<&'a Self> {
        match (self.basis, past.basis) {
            _ if self.is_final => Some(self),
            (Basis::NoViews, _) => Some(past),
            (_, Basis::NoViews) => Some(self),
            // Today's readers can only shorten the period of the past.
            (Basis::Agreement, Basis::Agreement) if self.facts == past.facts => Some(past),
            _ => None,
        }
    }

    /// Returns true if the facts are unknown, because only totals are left of the deciding views.
    pub fn is_lost(&self) -> bool {
        self.basis == Basis::OnlyTotals
    }
}

#[derive(Debug)]
enum Round {
    /// Finds periods, going back in time.
    Readers(Granularity, Range<EventTime>),
    /// Reads the values in each period, and beside it.
    Variants,
    /// Counts the views of pages with several authors or tags, in the ranges of these questions.
    Views(Vec<Question>),
    /// Counts the readers of values that differ, for periods with such steps.
    Votes(Granularity),
    /// Narrows the periods within which values differ.
    Hours,
}

#[derive(Debug, Default)]
struct Page {
    period: Period,
    variants: Variants,
    /// Empty for the facts on which all views agree.
    votes: ByFact<BTreeMap<String, Tally>>,
}

/// Search in progress. Answer all questions of a round before asking for the next.
#[derive(Debug)]
pub struct Search<'a> {
    source: &'a FactSource,
    urls: &'a [&'a str],
    pages: Vec<Page>,
    rounds: VecDeque<Round>,
}

impl<'a> Search<'a> {
    /// Starts a search for distinct URLs, which are spelled as in the rows of answers.
    pub fn new(source: &'a FactSource, urls: &'a [&'a str], days: Days) -> Self {
        let mut rounds = VecDeque::new();
        if days != Days::Past {
            // Busy pages are decided by their last hours, and the rest of their day is never read.
            let today = source.today();
            let last_hour = source.step(Granularity::Hour, source.now.minus(Duration::from_secs(3_600)));
            rounds.push_back(Round::Readers(Granularity::Hour, last_hour.start.max(today.start)..today.end));
            rounds.push_back(Round::Readers(Granularity::Day, today));
        }
        if days != Days::Today {
            let Range { start: first, mut end } = source.past();
            for start in AGES.into_iter().map(|age| source.days_ago(age)).chain([first]) {
                rounds.push_back(Round::Readers(Granularity::Day, start..end));
                end = start;
            }
        }
        rounds.extend([
            Round::Variants,
            Round::Votes(Granularity::Day),
            Round::Hours,
            Round::Votes(Granularity::Hour),
        ]);
        if source.facts.is_empty() {
            rounds.clear();
        }
        Self { source, urls, pages: urls.iter().map(|_| Page::default()).collect(), rounds }
    }

    /// Returns the questions of the next round, which may have none; `None` after the last round.
    pub fn next_round(&mut self) -> Option<Vec<Question>> {
        let mut questions = Vec::new();
        match self.rounds.pop_front()? {
            Round::Readers(_, range) if range.is_empty() => {}
            Round::Readers(granularity, range) => {
                let pages = (0..self.pages.len()).filter(|&at| self.pages[at].period.is_open()).collect();
                questions.push(Question { topic: Topic::Readers, granularity, range, pages });
            }
            Round::Variants => {
                questions = self.about_periods(Topic::Variants, Granularity::All, |_| true);
                self.rounds.push_front(Round::Views(questions.clone()));
            }
            Round::Views(about_variants) => {
                for mut question in about_variants {
                    question.pages.retain(|&at| self.pages[at].variants.needs_views());
                    questions.push(Question { topic: Topic::Views, ..question });
                }
            }
            Round::Votes(granularity) => {
                for page in self.pages.iter_mut().filter(|page| page.period.granularity() == granularity) {
                    page.votes = Default::default();
                }
                for &fact in &self.source.facts {
                    questions.extend(self.about_periods(Topic::Votes(fact), granularity, |page| {
                        page.period.granularity() == granularity && page.variants.agreed(fact).is_none()
                    }));
                }
            }
            Round::Hours => {
                questions = self.about_periods(Topic::Readers, Granularity::Hour, |page| {
                    page.period.may_narrow() && page.votes.iter().any(|votes| votes.len() > 1)
                });
            }
        }
        Some(questions.iter().flat_map(|question| self.within_limits(question)).collect())
    }

    /// Returns the query of a question.
    pub fn query(&self, question: &Question) -> v1::Query {
        self.source.query(question, question.pages.iter().map(|&at| self.urls[at].to_owned()).collect())
    }

    /// Takes the answer to a question. Returns an upper bound on the bytes that the search keeps of it.
    pub fn take(&mut self, question: &Question, answer: &v1::Answer) -> usize {
        if answer.facts.as_ref().is_some_and(|facts| facts.truncated) && self.skip(question) {
            return 0;
        }
        // A filter also finds other spellings of a URL, which are other pages.
        let positions: HashMap<&str, usize> = question.pages.iter().map(|&at| (self.urls[at], at)).collect();
        let mut bytes = 0;
        for row in self.source.rows(question, answer) {
            let Some(&at) = positions.get(row.url) else { continue };
            let Page { period, variants, votes } = &mut self.pages[at];
            match question.topic {
                Topic::Readers if question.granularity == Granularity::Hour => {
                    period.offer_hour(row.step, row.tally)
                }
                Topic::Readers => period.add_day(row.step, row.tally),
                Topic::Variants => variants.add_row(row.values, row.tally.views),
                Topic::Views => variants.add_views(row.tally.views),
                Topic::Votes(fact) if period.steps().contains(&row.step) => {
                    *votes[fact as usize].entry(row.values[fact as usize].to_owned()).or_default() +=
                        row.tally;
                }
                Topic::Votes(_) => continue,
            }
            let values = row.values.iter().filter(|value| !value.is_empty());
            bytes += values.map(|value| value.len() + size_of::<(String, Tally)>()).sum::<usize>();
        }
        bytes
    }

    /// Goes on without the answer to a question that is too large. Returns false if the facts may be wrong without it.
    pub fn skip(&mut self, question: &Question) -> bool {
        if question.topic != Topic::Variants {
            return false;
        }
        for &at in &question.pages {
            self.pages[at].variants.give_up();
        }
        true
    }

    /// Returns a finding for each URL, in their order.
    pub fn finish(self) -> Vec<Finding> {
        self.pages.iter().map(Page::finding).collect()
    }

    /// Returns questions whose ranges include the periods of some pages. A month is one file, whose texts each query must decode, so its
    /// pages share a question.
    fn about_periods(
        &self,
        topic: Topic,
        granularity: Granularity,
        is_wanted: impl Fn(&Page) -> bool,
    ) -> Vec<Question> {
        let mut by_step: BTreeMap<(bool, EventTime), Vec<usize>> = BTreeMap::new();
        for (at, page) in self.pages.iter().enumerate().filter(|(_, page)| is_wanted(page)) {
            for &start in page.period.steps() {
                by_step.entry((page.period.granularity() == Granularity::Hour, start)).or_default().push(at);
            }
        }

        let recent = RECENT_AGES.map(|age| self.source.days_ago(age));
        let mut questions: BTreeMap<(bool, EventTime), Question> = BTreeMap::new();
        for ((is_hour, start), pages) in by_step {
            let month = self.source.step(Granularity::Month, start).start;
            let first = recent.into_iter().filter(|&day| day <= start).fold(month, Ord::max);
            let empty = Question { topic, granularity, range: start..start, pages: Vec::new() };
            let question = questions.entry((is_hour, first)).or_insert(empty);
            question.range.end = self.source.step(self.pages[pages[0]].period.granularity(), start).end;
            question.pages.extend(pages);
        }
        for question in questions.values_mut() {
            question.pages.sort_unstable();
            question.pages.dedup();
        }
        questions.into_values().collect()
    }

    fn within_limits(&self, question: &Question) -> Vec<Question> {
        let bytes: usize = question.pages.iter().map(|&at| self.urls[at].len()).sum();
        let is_too_long = question.pages.len() > MAX_URLS || bytes > MAX_URL_BYTES;
        match question.halves().filter(|_| is_too_long) {
            Some(halves) => halves.iter().flat_map(|half| self.within_limits(half)).collect(),
            None if question.pages.is_empty() => Vec::new(),
            None => vec![question.clone()],
        }
    }
}

impl Page {
    fn finding(&self) -> Finding {
        let mut basis = Basis::Agreement;
        let mut values = Vec::new();
        for fact in Fact::ALL {
            if let Some(agreed) = self.variants.agreed(fact) {
                values.extend(agreed.iter().map(|value| (fact, value.as_str())));
            } else {
                basis = Basis::Votes;
                let winners = self.period.winners(fact, &self.votes[fact as usize]);
                values.extend(winners.into_iter().map(|value| (fact, value)));
            }
        }
        if self.variants.is_empty() {
            basis = if self.period.steps().is_empty() { Basis::NoViews } else { Basis::OnlyTotals };
        }
        Finding { facts: Arc::new(values.into_iter().collect()), is_final: !self.period.is_open(), basis }
    }
}
