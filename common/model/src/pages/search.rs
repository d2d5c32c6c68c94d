//! Search for the facts of many pages, in rounds of plain queries.
//!
//! Owns: the rounds, and the pages and days that each of them reads.
//! Does not own: the rule (`rule`), the text of the queries (`question`), asking them (the caller).
//!
//! Each round is about the pages that still need it. Most lists need two: one finds the periods, and one reads their values.
//! The period of a quiet page can be years. If all its views agree, the search need not know where it ends. So values come before
//! readers, who cost far more on a large site.
//!
//! Totals also count *blanks*: views without any fact, as from an app. These have no vote. So a page whose period has some gets a second pass of all
//! rounds, which leaves them out, and must read events for that.

use super::question::{FactSource, Question, Row, Topic, WEEK_DAYS};
use super::rule::{Ballot, Period, QUORUM, Tally};
use super::variants::Variants;
use super::{ByFact, Fact, PageFacts};
use crate::data::time::{EventTime, Granularity};
use crate::query::MAX_FILTER_VALUES;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tidemark_proto::v1::{self, Cause};

/// Ages in days up to which the rounds of totals go back. A last round reads the rest.
const AGES: [i64; 6] = [1, WEEK_DAYS, 35, 90, 180, 400];
/// Ages in days that divide the questions about events, as months do. Pages that are still read have many events on the days before their period.
const RECENT_AGES: [i64; 3] = [0, 2, WEEK_DAYS + 1];
/// Limits on the URLs of a query. A shared link adds a value of its own, and so may each fact.
const MAX_URLS: usize = MAX_FILTER_VALUES - 1 - Fact::ALL.len();
const MAX_URL_BYTES: usize = 1 << 20;

/// Days that a search reads. Findings about earlier days stay valid while later ones change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Days {
    /// The site's current day.
    Today,
    /// The seven days before it, which still get late events and are compacted.
    Week,
    /// All days before these.
    Older,
    /// All days before today.
    Past,
    /// The past and today.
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
    /// Returns the finding for a page whose stored views all have these facts.
    pub fn agreed(facts: PageFacts) -> Self {
        Self { facts: Arc::new(facts), is_final: true, basis: Basis::Agreement }
    }

    /// Joins a finding with that of all days before its own; `None` if that takes a search of both together.
    pub fn with_past<'a>(&'a self, past: &'a Self) -> Option<&'a Self> {
        match (self.basis, past.basis) {
            _ if self.is_final => Some(self),
            (Basis::NoViews, _) => Some(past),
            (_, Basis::NoViews) => Some(self),
            // Later readers can only shorten the period of the past.
            (Basis::Agreement, Basis::Agreement) if self.facts == past.facts => Some(past),
            _ => None,
        }
    }

    /// Returns true if the facts are unknown, because only totals are left of the deciding views.
    pub fn is_lost(&self) -> bool {
        self.basis == Basis::OnlyTotals
    }
}

#[derive(Clone, Debug)]
enum Round {
    /// Finds periods, going back in time.
    Readers(Granularity, Range<EventTime>),
    /// Reads the values in each period, and beside it. Open periods include these earlier days.
    Variants(Option<Range<EventTime>>),
    /// Drops the values of quiet pages, unless they agree and have fewer views than this.
    Agreement { below_views: u64 },
    /// Counts the views of pages with several authors or tags, and the blanks, in the ranges of these questions.
    Views(Vec<Question>),
    /// Opens a vote for each fact whose values differ.
    Ballots,
    /// Counts the readers of values that differ, for periods with such steps.
    Votes(Granularity),
    /// Moves undecided votes to one of these days.
    EarlierVotes(Range<EventTime>),
    /// Narrows the periods within which values differ.
    Hours,
    /// Finds the first value of pages that had only single readers.
    FirstViews,
}

#[derive(Debug, Default)]
struct Page {
    period: Period,
    variants: Variants,
    /// True if neither its period nor its variants need to grow.
    has_variants: bool,
    /// True if the page needs the second pass.
    has_blanks: bool,
    /// Set in the second pass, if the first one was enough.
    settled: Option<Finding>,
    /// Without the facts on which all views agree.
    ballots: BTreeMap<Fact, Ballot>,
}

/// Row of the second pass, whose views come in several answers.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct RowKey {
    step: EventTime,
    page: usize,
    topic: Topic,
    is_hour: bool,
    values: ByFact<String>,
}

/// Search in progress. Answer all questions of a round before asking for the next.
#[derive(Debug)]
pub struct Search<'a> {
    source: &'a FactSource,
    urls: &'a [&'a str],
    pages: Vec<Page>,
    rounds: VecDeque<Round>,
    /// Rounds of the second pass, until it begins.
    second_pass: Option<VecDeque<Round>>,
    /// Rows of the current round of that pass.
    pending: BTreeMap<RowKey, Tally>,
    /// Causes for which variants are incomplete.
    gaps: BTreeSet<Cause>,
}

impl<'a> Search<'a> {
    /// Starts a search for distinct URLs, which are spelled as in the rows of answers.
    pub fn new(source: &'a FactSource, urls: &'a [&'a str], days: Days) -> Self {
        let mut rounds = VecDeque::new();
        if matches!(days, Days::Today | Days::All) {
            // Busy pages are decided by their last hours, and the rest of their day is never read.
            let today = source.today();
            let last_hour = source.step(Granularity::Hour, source.now.minus(Duration::from_secs(3_600)));
            rounds.push_back(Round::Readers(Granularity::Hour, last_hour.start.max(today.start)..today.end));
            rounds.push_back(Round::Readers(Granularity::Day, today));
        }
        let windows = past_windows(source, days);
        let quiet = source.range(days).start..source.days_ago(WEEK_DAYS);
        if days == Days::Week {
            // With more views, the readers may spare a page the older days.
            rounds.extend([
                Round::Variants(Some(source.range(days))),
                Round::Agreement { below_views: QUORUM },
            ]);
        }
        for window in &windows {
            if window.end == quiet.end {
                rounds.extend([
                    Round::Variants(Some(quiet.clone())),
                    Round::Agreement { below_views: u64::MAX },
                ]);
            }
            rounds.push_back(Round::Readers(Granularity::Day, window.clone()));
        }
        rounds.extend([Round::Variants(None), Round::Ballots, Round::Votes(Granularity::Day)]);
        rounds.extend(windows.into_iter().map(Round::EarlierVotes));
        rounds.extend([Round::Votes(Granularity::Day), Round::Hours, Round::Votes(Granularity::Hour)]);
        rounds.push_back(Round::FirstViews);
        if source.facts.is_empty() || urls.is_empty() {
            rounds.clear();
        }
        Self {
            source,
            urls,
            pages: urls.iter().map(|_| Page::default()).collect(),
            second_pass: Some(rounds.clone()),
            pending: BTreeMap::new(),
            rounds,
            gaps: BTreeSet::new(),
        }
    }

    /// Returns the questions of the next round, which may have none; `None` after the last round.
    pub fn next_round(&mut self) -> Option<Vec<Question>> {
        for (key, tally) in std::mem::take(&mut self.pending).into_iter().rev() {
            let values = key.values.each_ref().map(String::as_str);
            let row = Row { step: key.step, url: self.urls[key.page], values, tally };
            self.pages[key.page].take(key.topic, key.is_hour, &row);
        }
        if self.rounds.is_empty() && self.pages.iter().any(|page| page.has_blanks) {
            self.rounds = self.second_pass.take()?;
            for page in &mut self.pages {
                *page = Page { settled: (!page.has_blanks).then(|| page.finding()), ..Page::default() };
            }
        }
        let round = self.rounds.pop_front()?;
        let mut questions = self.begin(round);
        if self.second_pass.is_none() {
            questions.retain(|question| question.topic != Topic::Blanks);
            questions = questions.iter().flat_map(|question| self.source.without_blanks(question)).collect();
        }
        Some(questions.iter().flat_map(|question| self.within_limits(question)).collect())
    }

    fn begin(&mut self, round: Round) -> Vec<Question> {
        let mut questions = Vec::new();
        match round {
            Round::Readers(granularity, range) => {
                let pages = self.positions(|page| page.period.is_open() && !page.has_variants);
                questions.push(Question::new(Topic::Readers, granularity, range, pages));
            }
            Round::Variants(earlier) => {
                questions = self.about_periods(Topic::Variants, Granularity::All, |page| {
                    (!page.has_variants).then_some(&page.period)
                });
                if let Some(range) = earlier {
                    let pages = self.positions(|page| page.period.is_open());
                    questions.push(Question::new(Topic::Variants, Granularity::All, range, pages));
                }
                self.rounds.push_front(Round::Views(questions.clone()));
            }
            Round::Agreement { below_views } => {
                for page in &mut self.pages {
                    page.check_agreement(below_views, &self.gaps);
                }
            }
            Round::FirstViews => questions = self.about_first_days(),
            Round::Views(about_variants) => {
                for mut views in about_variants {
                    let mut blanks = views.clone();
                    blanks.topic = Topic::Blanks;
                    blanks.pages.retain(|&at| self.pages[at].variants.may_have_blanks());
                    views.topic = Topic::Views;
                    views.pages.retain(|&at| self.pages[at].variants.needs_views());
                    questions.extend([views, blanks]);
                }
            }
            Round::Ballots => {
                for page in self.pages.iter_mut().filter(|page| !page.has_blanks) {
                    page.open_ballots(&self.source.facts);
                }
            }
            Round::Votes(granularity) => {
                for &fact in &self.source.facts {
                    questions.extend(self.about_periods(Topic::Votes(fact), granularity, |page| {
                        let ballot = page.ballots.get(&fact).filter(|ballot| ballot.needs_votes())?;
                        (ballot.period.granularity() == granularity).then_some(&ballot.period)
                    }));
                }
            }
            Round::EarlierVotes(range) => {
                for &fact in &self.source.facts {
                    let pages = self.positions(|page| {
                        page.ballots.get(&fact).is_some_and(|ballot| ballot.needs_day_from(range.start))
                    });
                    let topic = Topic::EarlierVotes(fact);
                    questions.push(Question::new(topic, Granularity::Day, range.clone(), pages));
                }
            }
            Round::Hours => {
                questions = self.about_periods(Topic::Readers, Granularity::Hour, |page| {
                    page.ballots.values().filter(|ballot| ballot.may_narrow()).map(|ballot| &ballot.period)
                });
            }
        }
        questions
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
        if question.topic == Topic::Variants {
            self.gaps.extend(answer.facts.iter().flat_map(|facts| &facts.missing).map(v1::Missing::cause));
        }
        // A filter also finds other spellings of a URL, which are other pages.
        let positions: HashMap<&str, usize> = question.pages.iter().map(|&at| (self.urls[at], at)).collect();
        let mut bytes = 0;
        for row in self.source.rows(question, answer) {
            let Some(&at) = positions.get(row.url) else { continue };
            let is_hour = question.granularity == Granularity::Hour;
            if self.second_pass.is_some() {
                self.pages[at].take(question.topic, is_hour, &row);
                // No round has looked for blanks on these days.
                self.pages[at].has_blanks |= matches!(question.topic, Topic::EarlierVotes(fact) if row.values[fact as usize].is_empty());
            } else {
                let values = row.values.map(str::to_owned);
                let key = RowKey { step: row.step, page: at, topic: question.topic, is_hour, values };
                let tally = self.pending.entry(key).or_default();
                *tally = tally.union(row.tally);
                bytes += size_of::<(RowKey, Tally)>();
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
        self.pages.iter().map(|page| page.settled.clone().unwrap_or_else(|| page.finding())).collect()
    }

    /// Returns questions whose ranges include the periods of some pages. A month is one file, whose texts each query must decode, so its
    /// pages share a question.
    fn about_periods<'s, P: IntoIterator<Item = &'s Period>>(
        &'s self,
        topic: Topic,
        granularity: Granularity,
        periods: impl Fn(&'s Page) -> P,
    ) -> Vec<Question> {
        let today = self.source.today().start;
        let mut by_step: BTreeMap<(bool, EventTime), Vec<usize>> = BTreeMap::new();
        for (at, page) in self.pages.iter().enumerate() {
            for period in periods(page) {
                // Totals take open tabs for readers. The views that opened these tabs are of the day before, and must agree too.
                let earliest =
                    period.steps().last().filter(|&&start| topic == Topic::Variants && start < today);
                let day_before = earliest.map(|&start| self.source.day_before(start));
                for start in period.steps().iter().copied().chain(day_before) {
                    by_step.entry((period.granularity() == Granularity::Hour, start)).or_default().push(at);
                }
            }
        }

        let recent = RECENT_AGES.map(|age| self.source.days_ago(age));
        let mut questions: BTreeMap<(bool, EventTime), Question> = BTreeMap::new();
        for ((is_hour, start), pages) in by_step {
            let month = self.source.step(Granularity::Month, start).start;
            let first = recent.into_iter().filter(|&day| day <= start).fold(month, Ord::max);
            let empty = Question::new(topic, granularity, start..start, Vec::new());
            let question = questions.entry((is_hour, first)).or_insert(empty);
            let step = if is_hour { Granularity::Hour } else { Granularity::Day };
            question.range.end = self.source.step(step, start).end;
            question.pages.extend(pages);
        }
        for question in questions.values_mut() {
            question.pages.sort_unstable();
            question.pages.dedup();
        }
        questions.into_values().collect()
    }

    fn about_first_days(&self) -> Vec<Question> {
        let mut by_day: BTreeMap<(Fact, EventTime), Vec<usize>> = BTreeMap::new();
        for (at, page) in self.pages.iter().enumerate() {
            for (&fact, ballot) in &page.ballots {
                if let Some(start) = ballot.disputed_first_day() {
                    by_day.entry((fact, start)).or_default().push(at);
                }
            }
        }
        let questions = by_day.into_iter().map(|((fact, start), pages)| {
            Question::new(
                Topic::FirstViews(fact),
                Granularity::FiveMinutes,
                self.source.step(Granularity::Day, start),
                pages,
            )
        });
        questions.collect()
    }

    fn positions(&self, is_wanted: impl Fn(&Page) -> bool) -> Vec<usize> {
        let open =
            self.pages.iter().enumerate().filter(|(_, page)| page.settled.is_none() && !page.has_blanks);
        open.filter(|(_, page)| is_wanted(page)).map(|(at, _)| at).collect()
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

/// Divides those of some days that are before today, the latest first.
fn past_windows(source: &FactSource, days: Days) -> Vec<Range<EventTime>> {
    let range = source.range(days);
    let mut end = range.end.min(source.today().start);
    let mut windows = Vec::new();
    for start in AGES.into_iter().map(|age| source.days_ago(age)).chain([range.start]) {
        if (range.start..end).contains(&start) {
            windows.push(start..end);
            end = start;
        }
    }
    windows
}

impl Page {
    fn take(&mut self, topic: Topic, is_hour: bool, row: &Row<'_>) {
        match topic {
            Topic::Blanks => {
                self.has_blanks = true;
                self.variants.add_blanks(row.tally.views);
            }
            Topic::Readers if is_hour => {
                self.period.offer_hour(row.step, row.tally);
                for ballot in self.ballots.values_mut() {
                    ballot.offer_hour(row.step, row.tally);
                }
            }
            Topic::Readers => self.period.add_day(row.step, row.tally),
            Topic::Variants => self.variants.add_row(row.values, row.tally.views),
            Topic::Views => self.variants.add_views(row.tally.views),
            Topic::Votes(fact) => {
                if let Some(ballot) = self.ballots.get_mut(&fact) {
                    ballot.add_votes(row.step, row.values[fact as usize], row.tally);
                }
            }
            Topic::EarlierVotes(fact) => {
                if let Some(ballot) = self.ballots.get_mut(&fact) {
                    ballot.offer_day(row.step, row.values[fact as usize], row.tally);
                }
            }
            Topic::FirstViews(fact) => {
                if let Some(ballot) = self.ballots.get_mut(&fact) {
                    ballot.add_first_views(row.step, row.values[fact as usize], row.tally.views);
                }
            }
        }
    }

    fn check_agreement(&mut self, below_views: u64, gaps: &BTreeSet<Cause>) {
        // The variants of an open period are those of all days, so a second pass would find nothing. That is the case of a home page.
        if self.period.is_open() && self.variants.are_all_blanks() {
            *self = Self { has_variants: true, ..Self::default() };
            return;
        }
        // Only its readers show if days of which only totals are left decide for a page.
        let may_be_lost =
            gaps.contains(&Cause::WholeDaysOnly) || (self.variants.is_empty() && !gaps.is_empty());
        let agree = !may_be_lost && Fact::ALL.into_iter().all(|fact| self.variants.agreed(fact).is_some());
        self.has_variants = (agree && self.variants.most_views() < below_views) || !self.period.is_open();
        if !self.has_variants {
            // The blanks may be outside of its period.
            self.has_blanks = false;
            self.variants = Variants::default();
        }
    }

    fn open_ballots(&mut self, facts: &[Fact]) {
        for &fact in facts {
            if self.variants.agreed(fact).is_none() {
                self.ballots.insert(fact, Ballot::new(self.period.clone()));
            }
        }
    }

    fn finding(&self) -> Finding {
        let mut values = Vec::new();
        for fact in Fact::ALL {
            values
                .extend(self.variants.agreed(fact).into_iter().flatten().map(|value| (fact, value.as_str())));
        }
        for (&fact, ballot) in &self.ballots {
            values.extend(ballot.winners(fact).into_iter().map(|value| (fact, value)));
        }
        let is_final = !self.period.is_open() && !self.ballots.values().any(Ballot::is_undecided);
        let mut basis = if self.ballots.is_empty() { Basis::Agreement } else { Basis::Votes };
        if self.variants.is_empty() {
            basis = if self.period.steps().is_empty() { Basis::NoViews } else { Basis::OnlyTotals };
        }
        Finding { facts: Arc::new(values.into_iter().collect()), is_final, basis }
    }
}
