//! Looks up the facts of pages, going back in time only as far as it must.
//!
//! 1. A busy page has ten readers in one of the last two hours. That decides.
//! 2. Any other page gets its variants: of today, of the week, and of all older days. If they agree, those are its facts. Ten recent readers
//!    spare it the older days, which cannot outvote them.
//! 3. Only a page whose views differ gets the readers of each day and value, for the rule.
//!
//! [`Decision`] has these steps, as a function of the answers so far. It ends with the facts, or with the question that it lacks. A caller keeps
//! the answers as long as their events stay, so that a new view costs only the first step again.

use super::question::{Days, FactSource, Question, Topic};
use super::rule::{self, DayDetails, QUORUM, Step};
use super::{Fact, PageFacts, publication_time};
use crate::data::time::EventTime;
use crate::query::MAX_FILTER_VALUES;
use crate::query::partial::Partial;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tidemark_proto::v1;

/// Limits on the URLs of a query. A shared link adds a value of its own.
const MAX_URLS: usize = MAX_FILTER_VALUES - 1;
const MAX_URL_BYTES: usize = 1 << 20;
/// Part of the older days within which a story counts as new.
const FEW_DAYS: Duration = Duration::from_hours(28 * 24);

/// Result for a page.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Finding {
    /// The facts.
    pub facts: Arc<PageFacts>,
    /// True if they are unknown, because only totals are left of the page's views.
    pub is_lost: bool,
}

impl From<PageFacts> for Finding {
    fn from(facts: PageFacts) -> Self {
        Self { facts: Arc::new(facts), is_lost: false }
    }
}

/// State of the events behind an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quality {
    /// All of them were read.
    Complete,
    /// Some are no longer stored. The rule is about the others.
    Expired,
    /// Another attempt may read more.
    Temporary,
}

/// Answers about one page. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct PageViews(Vec<Answered>);

#[derive(Clone, Debug)]
struct Answered {
    question: Question,
    /// The latest first.
    steps: Arc<[Step]>,
    /// Views without any fact are in no step.
    has_views: bool,
    quality: Quality,
}

impl PageViews {
    /// Returns the answers that still hold after the events of some ranges have changed.
    #[must_use]
    pub fn outside(&self, changed: &[Range<EventTime>]) -> Self {
        let holds = |answered: &&Answered| {
            let Range { start, end } = answered.question.range();
            answered.quality != Quality::Temporary
                && changed.iter().all(|range| range.end <= start || end <= range.start)
        };
        Self(self.0.iter().filter(holds).cloned().collect())
    }

    /// Returns true if all answers hold as long as their events stay.
    pub fn is_lasting(&self) -> bool {
        self.0.iter().all(|answered| answered.quality != Quality::Temporary)
    }

    /// Estimates the size on the heap.
    pub fn bytes(&self) -> usize {
        self.0.iter().map(Answered::bytes).sum()
    }
}

impl Answered {
    fn bytes(&self) -> usize {
        let votes =
            self.steps.iter().flat_map(|step| &step.votes).map(|vote| size_of_val(vote) + vote.value.len());
        size_of::<Self>() + size_of_val(&*self.steps) + votes.sum::<usize>()
    }
}

struct Decision<'a> {
    source: &'a FactSource,
    views: &'a PageViews,
    /// True if another page of its site needs the variants of the older days.
    reads_older: bool,
}

impl Decision<'_> {
    fn find(&self) -> Result<Finding, Question> {
        if self.source.facts.is_empty() {
            return Ok(Finding::default());
        }
        let hours = &self.answer(Question::new(Topic::Hours, &self.source.range(Days::LastHours)))?.steps;
        if let Some(hour) = hours.iter().find(|hour| hour.all.has_quorum()) {
            return self.each_fact(|fact| rule::choose_in_hour(fact, hour, self));
        }
        let mut stated = Vec::from_iter(hours.iter());
        let mut facts = PageFacts::default();
        for days in [Days::EarlierToday, Days::Week, Days::Older] {
            if days == Days::Older && facts != *PageFacts::none() {
                match self.has_recent_quorum() {
                    Ok(true) => break,
                    Err(question) if self.counts_readers_first(&facts) && self.variants(days).is_err() => {
                        return Err(question);
                    }
                    _ => {}
                }
            }
            stated.extend(self.variants(days)?);
            let Some(agreed) = rule::agreed(&stated, &self.source.facts) else { return self.vote() };
            facts = agreed;
        }
        // Views that lack the wanted facts may lack all, and then have no vote.
        let is_lost = facts == *PageFacts::none()
            && self.has_only_totals()?
            && (stated.is_empty()
                || self.latest_days(self.source.all_time(), |days| !days.is_empty())?.is_empty());
        Ok(Finding { is_lost, ..facts.into() })
    }

    /// Returns false if the older days are read anyway, and the page adds little to that. An old page that is still read has events on all of them.
    fn counts_readers_first(&self, facts: &PageFacts) -> bool {
        let new_since = self.source.range(Days::Older).end.minus(FEW_DAYS);
        let is_old = self.source.facts.contains(&Fact::PublishedAt)
            && publication_time(facts.value(Fact::PublishedAt)).is_none_or(|time| time < new_since);
        is_old || !self.reads_older
    }

    fn variants(&self, days: Days) -> Result<&[Step], Question> {
        let range = self.source.range(days);
        if range.is_empty() {
            Ok(&[])
        } else {
            Ok(&self.answer(Question::new(Topic::Variants, &range))?.steps)
        }
    }

    fn has_recent_quorum(&self) -> Result<bool, Question> {
        let is_enough = |days: &[&Step]| rule::total(days).has_quorum();
        for days in [Days::EarlierToday, Days::Week] {
            let has_enough_views = self.variants(days)?.iter().any(|step| step.all.views >= QUORUM);
            if has_enough_views && is_enough(&self.latest_days(self.source.range(days), is_enough)?) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn vote(&self) -> Result<Finding, Question> {
        let days = self.latest_days(self.source.all_time(), |days| {
            rule::needed_days(days, &self.source.facts).is_some()
        })?;
        self.each_fact(|fact| rule::choose(fact, &days, self))
    }

    fn latest_days(
        &self,
        range: Range<EventTime>,
        is_enough: impl Fn(&[&Step]) -> bool,
    ) -> Result<Vec<&Step>, Question> {
        let mut days = Vec::new();
        for question in self.source.by_day(range) {
            days.extend(self.answer(question)?.steps.iter());
            if is_enough(&days) {
                break;
            }
        }
        Ok(days)
    }

    fn has_only_totals(&self) -> Result<bool, Question> {
        for Answered { question, has_views, quality, .. } in &self.views.0 {
            let may_lack_views =
                question.topic == Topic::Variants && *quality == Quality::Expired && !has_views;
            if may_lack_views && self.answer(Question::new(Topic::Views, &question.range()))?.has_views {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn each_fact<'v>(
        &self,
        choose: impl Fn(Fact) -> Result<Vec<&'v str>, Question>,
    ) -> Result<Finding, Question> {
        let mut values = Vec::new();
        for &fact in &self.source.facts {
            values.extend(choose(fact)?.into_iter().map(|value| (fact, value)));
        }
        Ok(PageFacts::from_iter(values).into())
    }

    fn answer(&self, question: Question) -> Result<&Answered, Question> {
        self.views.0.iter().find(|answered| answered.question == question).ok_or(question)
    }
}

impl DayDetails for Decision<'_> {
    type Unread = Question;

    fn hours(&self, time: EventTime) -> Result<&[Step], Question> {
        Ok(&self.answer(self.source.detail(Topic::Hours, time))?.steps)
    }

    fn five_minutes(&self, time: EventTime) -> Result<&[Step], Question> {
        Ok(&self.answer(self.source.detail(Topic::FiveMinutes, time))?.steps)
    }
}

/// A question about some pages of a [`Lookup`].
#[derive(Debug)]
pub struct Request {
    /// The question.
    pub question: Question,
    pages: Vec<usize>,
}

impl Request {
    /// Divides a request that is too large; `None` if it is about one page.
    pub fn halves(&self) -> Option<[Self; 2]> {
        let (first, second) = self.pages.split_at(self.pages.len() / 2);
        (!first.is_empty()).then(|| [first, second].map(|pages| Self { pages: pages.to_vec(), ..*self }))
    }
}

/// Lookup of many pages. Those with the same question share a query.
#[derive(Debug)]
pub struct Lookup<'a> {
    source: &'a FactSource,
    urls: &'a [&'a str],
    pages: Vec<(Finding, PageViews)>,
    waiting: BTreeMap<Question, Vec<usize>>,
    /// Sites with a page that needs the variants of the older days.
    reading_older: BTreeSet<&'a str>,
}

impl<'a> Lookup<'a> {
    /// Starts with what is known about each of some distinct URLs, which are spelled as in the rows of answers. For a list of sites they are
    /// [names of pages](super::page_name).
    pub fn new(source: &'a FactSource, urls: &'a [&'a str], known: Vec<PageViews>) -> Self {
        assert_eq!(urls.len(), known.len(), "each URL has an entry");
        let pages = known.into_iter().map(|views| (Finding::default(), views)).collect();
        let mut lookup =
            Self { source, urls, pages, waiting: BTreeMap::new(), reading_older: BTreeSet::new() };
        for page in 0..urls.len() {
            lookup.decide(page);
        }
        lookup
    }

    /// Returns the requests that must be answered before the next call; `None` at the end. Questions about earlier days wait for all pages that
    /// may come to need them, so that their files are read once.
    pub fn next_requests(&mut self) -> Option<Vec<Request>> {
        let older = Question::new(Topic::Variants, &self.source.range(Days::Older));
        let known_sites = self.reading_older.len();
        for &page in self.waiting.get(&older).into_iter().flatten() {
            self.reading_older.insert(self.source.site_of(self.urls[page]));
        }
        if self.reading_older.len() > known_sites {
            for page in std::mem::take(&mut self.waiting).into_values().flatten() {
                self.decide(page);
            }
        }
        let first = self.waiting.pop_first()?;
        let others = if first.0.is_detail { std::mem::take(&mut self.waiting) } else { BTreeMap::new() };
        let questions = std::iter::once(first).chain(others);
        Some(
            questions.flat_map(|(question, pages)| self.within_limits(Request { question, pages })).collect(),
        )
    }

    /// Returns the query of a request, and its [sought pages](crate::query::Query::sought_pages).
    pub fn query(&self, request: &Request) -> (v1::Query, Vec<u64>) {
        self.source
            .query(request.question, &Vec::from_iter(request.pages.iter().map(|&page| self.urls[page])))
    }

    /// Takes the rows of a request, if there are any. Returns the bytes that it keeps of them.
    pub fn take(
        &mut self,
        Request { question, pages }: Request,
        answer: Option<&Partial>,
        quality: Quality,
    ) -> usize {
        let mut by_url = answer.map(|answer| self.source.viewed_rows(answer)).unwrap_or_default();
        let mut bytes = 0;
        for page in pages {
            let rows = answer.zip(by_url.remove(self.urls[page]));
            let has_views = rows.is_some();
            let mut steps =
                rows.map(|(answer, rows)| self.source.steps(question, answer, rows)).unwrap_or_default();
            if question.topic == Topic::Days
                && let Some(needed) = rule::needed_days(&Vec::from_iter(&steps), &self.source.facts)
            {
                steps.truncate(needed);
            }
            let answered = Answered { question, steps: steps.into(), has_views, quality };
            bytes += answered.bytes();
            self.pages[page].1.0.push(answered);
            self.decide(page);
        }
        bytes
    }

    /// Returns the finding and the answers of each URL, in their order.
    pub fn finish(self) -> Vec<(Finding, PageViews)> {
        self.pages
    }

    fn decide(&mut self, page: usize) {
        let (finding, views) = &mut self.pages[page];
        let reads_older = self.reading_older.contains(self.source.site_of(self.urls[page]));
        match (Decision { source: self.source, views, reads_older }).find() {
            Ok(found) => *finding = found,
            Err(question) => self.waiting.entry(question).or_default().push(page),
        }
    }

    fn within_limits(&self, request: Request) -> Vec<Request> {
        let bytes: usize = request.pages.iter().map(|&page| self.urls[page].len()).sum();
        match request.halves().filter(|_| request.pages.len() > MAX_URLS || bytes > MAX_URL_BYTES) {
            Some(halves) => halves.into_iter().flat_map(|half| self.within_limits(half)).collect(),
            None => vec![request],
        }
    }
}
