//! Plain queries about pages.
//!
//! Owns: their text, and reading their rows.
//! Does not own: their order and meaning (`search`).
//!
//! They use measures of the schema and no filter on kinds, so that totals, the sums of earlier releases, and nodes of these releases can answer.
//! Hours, today and votes have no totals, so their readers are only the visitors with a view. Otherwise open tabs would give one sender a quorum.

use super::rule::Tally;
use super::{ByFact, Days, Fact};
use crate::data::calendar::Calendar;
use crate::data::schema::{Aggregate, Measure, Schema};
use crate::data::time::{BucketStart, EventTime, Granularity};
use crate::query::MAX_LIMIT;
use crate::query::stories::with_all_rows;
use std::ops::Range;
use std::time::Duration;
use tidemark_proto::v1;
use v1::value::Kind;

/// Start of all history: a day after the epoch, which is a whole day in every time zone.
const FIRST_DAY: EventTime = EventTime::from_unix_ms(86_400_000);
/// Longer lists are asked like the page of an export, which gets more rows and time, and is not ranked in a pass of its own.
const FEW_PAGES: usize = 256;
/// Length of [`Days::Week`].
pub(super) const WEEK_DAYS: i64 = 7;
const VIEWERS: &str = "unique(visitor, view)";

/// Views of a site, up to the end of today.
#[derive(Debug)]
pub struct FactSource {
    site: String,
    calendar: Calendar,
    pub(super) now: EventTime,
    /// Wanted facts that the schema has.
    pub(super) facts: Vec<Fact>,
    /// All facts that the schema has.
    all_facts: Vec<Fact>,
    views: String,
    visitors: String,
    /// False if another measure stands in for views.
    has_views: bool,
}

/// Query of a [`Search`](super::Search).
#[derive(Clone, Debug)]
pub struct Question {
    pub(super) topic: Topic,
    pub(super) granularity: Granularity,
    pub(super) range: Range<EventTime>,
    /// Positions among the pages of the search, ascending.
    pub(super) pages: Vec<usize>,
    /// Conditions on the facts of the views.
    filters: Vec<v1::Filter>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Topic {
    /// Readers by step.
    Readers,
    /// Views by all facts.
    Variants,
    /// All views.
    Views,
    /// Views without any fact.
    Blanks,
    /// Readers by step and by the value of a fact.
    Votes(Fact),
    /// The same for the days before an undecided vote.
    EarlierVotes(Fact),
    /// Views of a first day by step and by the value of a fact.
    FirstViews(Fact),
}

pub(super) struct Row<'a> {
    pub(super) step: EventTime,
    pub(super) url: &'a str,
    /// Empty for the facts that the question does not name.
    pub(super) values: ByFact<&'a str>,
    pub(super) tally: Tally,
}

impl Question {
    pub(super) fn new(
        topic: Topic,
        granularity: Granularity,
        range: Range<EventTime>,
        pages: Vec<usize>,
    ) -> Self {
        Self { topic, granularity, range, pages, filters: Vec::new() }
    }

    /// Divides a question that is too large; `None` if it is about one page.
    pub fn halves(&self) -> Option<[Self; 2]> {
        let (first, second) = self.pages.split_at(self.pages.len() / 2);
        (!first.is_empty()).then(|| [first, second].map(|pages| self.about(pages.to_vec())))
    }

    fn about(&self, pages: Vec<usize>) -> Self {
        Self { pages, range: self.range.clone(), filters: self.filters.clone(), ..*self }
    }
}

impl FactSource {
    /// Describes the views of a site, which has this calendar.
    pub fn new(site: &str, schema: &Schema, calendar: Calendar, now: EventTime) -> Self {
        let all_facts: Vec<Fact> =
            Fact::ALL.into_iter().filter(|fact| schema.dimension_index(fact.name()).is_some()).collect();
        Self {
            site: site.to_owned(),
            calendar,
            now,
            facts: all_facts.clone(),
            all_facts,
            views: measure_name(schema, "count(view)", &Aggregate::Count),
            visitors: measure_name(schema, "unique(visitor)", &Aggregate::Unique),
            has_views: viewers_measure(schema).is_some(),
        }
    }

    /// Leaves out all other facts. Headlines and times have a text for each page, so they cost much more than authors.
    #[must_use]
    pub fn only(mut self, facts: &[Fact]) -> Self {
        self.facts.retain(|fact| facts.contains(fact));
        self
    }

    /// Returns the site's current day.
    pub(super) fn today(&self) -> Range<EventTime> {
        self.step(Granularity::Day, self.now)
    }

    /// Returns the time of some days.
    pub fn range(&self, days: Days) -> Range<EventTime> {
        let today = self.today();
        match days {
            Days::Today => today,
            Days::Week => self.days_ago(WEEK_DAYS)..today.start,
            Days::Older => FIRST_DAY..self.days_ago(WEEK_DAYS),
            Days::Past => FIRST_DAY..today.start,
            Days::All => FIRST_DAY..today.end,
        }
    }

    /// Returns the query for the pages that have an event which passes a filter.
    pub fn candidates_query(&self, filter: &v1::Filter) -> v1::Query {
        self.views_by_url(&self.range(Days::All), vec![filter.clone()])
    }

    /// Returns the query for all pages of a range, and perhaps their values of a fact.
    pub fn pages_query(&self, range: &Range<EventTime>, fact: Option<Fact>) -> v1::Query {
        let mut query = self.views_by_url(range, Vec::new());
        query.group_by.extend(fact.map(|fact| fact.name().to_owned()));
        with_all_rows(query)
    }

    /// Returns the wanted fact if it is the only one, and the summaries of history list it for each page.
    pub fn summarized_fact(&self) -> Option<Fact> {
        matches!(self.facts[..], [Fact::Author | Fact::Section]).then(|| self.facts[0])
    }

    /// Returns the query of a question for data and nodes that know no kinds; `None` if it is the same.
    pub fn without_kinds(&self, query: v1::Query) -> Option<v1::Query> {
        if query.order_by != VIEWERS {
            return None;
        }
        let measures = vec![self.views.clone(), self.visitors.clone()];
        Some(v1::Query { measures, order_by: self.visitors.clone(), ..query })
    }

    pub(super) fn step(&self, granularity: Granularity, time: EventTime) -> Range<EventTime> {
        let bucket = BucketStart::containing(time);
        self.calendar.step_start(granularity, bucket).time()..self.calendar.step_end(granularity, bucket)
    }

    /// Returns the start of the day that was some days before today.
    pub(super) fn days_ago(&self, days: i64) -> EventTime {
        self.step(Granularity::Day, self.calendar.add_days(self.now, -days)).start.max(FIRST_DAY)
    }

    pub(super) fn day_before(&self, day: EventTime) -> EventTime {
        self.step(Granularity::Day, day.minus(Duration::from_secs(1))).start.max(FIRST_DAY)
    }

    /// Divides a question into several that leave out the views without any fact. Filters have no "or", so each is about the views whose first
    /// fact is a certain one.
    pub(super) fn without_blanks(&self, question: &Question) -> Vec<Question> {
        let mut facts = self.all_facts.clone();
        // All readers of a value are then in one answer.
        facts.sort_by_key(|fact| self.grouped_facts(question) != [*fact]);
        let mut questions = Vec::new();
        for (at, &fact) in facts.iter().enumerate() {
            let stated = v1::Filter { r#in: Vec::new(), not_in: vec![String::new()], ..unset(fact) };
            let filters = facts[..at].iter().copied().map(unset).chain([stated]).collect();
            questions.push(Question { filters, ..question.clone() });
        }
        questions
    }

    pub(super) fn query(&self, question: &Question, urls: Vec<String>) -> v1::Query {
        let listed = v1::Filter { dimension: "url".to_owned(), r#in: urls, ..v1::Filter::default() };
        let mut query = self.views_by_url(&question.range, vec![listed]);
        query.filters.extend_from_slice(&question.filters);
        if question.topic == Topic::Blanks {
            query.filters.extend(self.all_facts.iter().copied().map(unset));
        }
        query.granularity = question.granularity.name().to_owned();
        query.group_by.extend(self.grouped_facts(question).iter().map(|fact| fact.name().to_owned()));
        if !matches!(question.topic, Topic::Variants | Topic::Views | Topic::Blanks | Topic::FirstViews(_)) {
            let reads_events = question.topic != Topic::Readers
                || question.granularity == Granularity::Hour
                || question.range.start >= self.today().start;
            query.order_by =
                if reads_events && self.has_views { VIEWERS.to_owned() } else { self.visitors.clone() };
            query.measures.push(query.order_by.clone());
        }
        if question.pages.len() > FEW_PAGES { with_all_rows(query) } else { query }
    }

    /// Returns the rows that have views, the latest step first.
    pub(super) fn rows<'a>(
        &'a self,
        question: &'a Question,
        answer: &'a v1::Answer,
    ) -> impl Iterator<Item = Row<'a>> {
        answer.rows.iter().rev().filter_map(move |row| {
            let mut cells = row.values.iter();
            let step = match question.granularity {
                Granularity::All => question.range.start,
                _ => EventTime::parse_rfc3339(text(cells.next())).ok()?,
            };
            let url = text(cells.next());
            let mut values = [""; Fact::ALL.len()];
            for &fact in self.grouped_facts(question) {
                values[fact as usize] = text(cells.next());
            }
            let views = number(cells.next());
            let tally = Tally::new(views, number(cells.next()));
            (views > 0).then_some(Row { step, url, values, tally })
        })
    }

    fn grouped_facts<'a>(&'a self, question: &'a Question) -> &'a [Fact] {
        match &question.topic {
            Topic::Readers | Topic::Views | Topic::Blanks => &[],
            Topic::Variants => &self.facts,
            Topic::Votes(fact) | Topic::EarlierVotes(fact) | Topic::FirstViews(fact) => {
                std::slice::from_ref(fact)
            }
        }
    }

    fn views_by_url(&self, range: &Range<EventTime>, filters: Vec<v1::Filter>) -> v1::Query {
        v1::Query {
            site: self.site.clone(),
            from: range.start.to_string(),
            to: range.end.to_string(),
            timezone: self.calendar.timezone.to_string(),
            measures: vec![self.views.clone()],
            group_by: vec!["url".to_owned()],
            filters,
            limit: MAX_LIMIT as u32,
            ..v1::Query::default()
        }
    }
}

fn unset(fact: Fact) -> v1::Filter {
    v1::Filter { dimension: fact.name().to_owned(), r#in: vec![String::new()], ..v1::Filter::default() }
}

/// Returns the measure for the visitors with a view, if the schema counts views.
pub(crate) fn viewers_measure(schema: &Schema) -> Option<&'static str> {
    equivalent_measure(schema, "count(view)").map(|_| VIEWERS)
}

/// Returns the measure for a definition. A schema without it, such as one of orders, has its first measure of that sort stand in.
fn measure_name(schema: &Schema, definition: &str, sort: &Aggregate) -> String {
    let same = equivalent_measure(schema, definition);
    let position = same.or_else(|| schema.measures().iter().position(|measure| measure.aggregate == *sort));
    position.map_or(definition, |at| schema.measures()[at].name.as_str()).to_owned()
}

fn equivalent_measure(schema: &Schema, definition: &str) -> Option<usize> {
    schema.equivalent_measure(&Measure::from_definition(definition)?)
}

fn text(cell: Option<&v1::Value>) -> &str {
    match cell.and_then(|cell| cell.kind.as_ref()) {
        Some(Kind::Text(text)) => text,
        _ => "",
    }
}

fn number(cell: Option<&v1::Value>) -> u64 {
    match cell.and_then(|cell| cell.kind.as_ref()) {
        Some(&Kind::Integer(number)) => number,
        _ => 0,
    }
}
