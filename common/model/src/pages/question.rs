//! Plain queries about the views of pages, and their rows.
//!
//! A question gets a row for each *variant* of a page: a combination of facts that some of its views state. Nearly all pages have one. Events are
//! stored by page, so a node finds a variant as one run of equal values, however many views it has. Readers cost by their number.

use super::rule::{Step, Tally, Vote};
use super::{Fact, page_name, split_page_name};
use crate::data::calendar::Calendar;
use crate::data::events::list::{MAX_GROUPED_ITEMS, SEPARATOR};
use crate::data::frames::measure::MeasureColumn;
use crate::data::frames::measure::unique::Unique;
use crate::data::schema::{Aggregate, Measure, Schema};
use crate::data::time::{BucketStart, EventTime, Granularity};
use crate::data::web::canonical::{is_site_list, join_sites, site_name};
use crate::query::MAX_LIMIT;
use crate::query::partial::{Partial, counted_hash};
use crate::query::stories::regroup::value;
use crate::query::stories::with_all_rows;
use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::time::Duration;
use tidemark_proto::v1;

/// Start of all history: a day after the epoch, which is a whole day in every time zone.
const FIRST_DAY: EventTime = EventTime::from_unix_ms(86_400_000);

/// Ages in days that divide the questions about readers. A page that is still read needs only the first of them.
const AGES: [i64; 6] = [1, WEEK_DAYS, 35, 90, 180, 400];

const WEEK_DAYS: i64 = 7;

/// Values of a fact that a step keeps, the most read ones. That is room for two whole lists, and bounds a flood of made-up headlines.
const MAX_VOTES: usize = 2 * (MAX_GROUPED_ITEMS + 1);

/// Open tabs would otherwise give one sender a quorum.
const VIEWERS: &str = "unique(visitor, view)";

/// Part of a site's history. What is known about an earlier one stays valid while later ones change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Days {
    /// The running hour and the one before, as far as they are of today.
    LastHours,
    /// The hours of today before these.
    EarlierToday,
    /// The seven days before today, which still get late events and are compacted.
    Week,
    /// All days before these.
    Older,
}

impl Days {
    /// All parts, the latest first.
    pub const ALL: [Self; 4] = [Self::LastHours, Self::EarlierToday, Self::Week, Self::Older];
}

/// Views of a site or a [list of sites](super::site_lists()), up to the end of today.
#[derive(Debug)]
pub struct FactSource {
    site: String,
    calendar: Calendar,
    /// The end of today, and the start of each of [`Days::ALL`].
    bounds: [EventTime; Days::ALL.len() + 1],
    /// The end of today, its start, the days of [`AGES`], and the first day.
    reader_bounds: Vec<EventTime>,
    /// Wanted facts that the schema has.
    pub(super) facts: Vec<Fact>,
    /// All facts that the schema has.
    all_facts: Vec<Fact>,
    views: String,
    visitors: String,
    /// False if another measure stands in for views.
    has_views: bool,
}

/// Question about the views of a range. They sort in the order in which a lookup asks them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Question {
    /// True for a closer look at one day.
    pub(super) is_detail: bool,
    end: Reverse<EventTime>,
    pub(super) topic: Topic,
    start: EventTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Topic {
    /// Views by the wanted facts.
    Variants,
    /// Views and readers by all facts, and by these steps.
    Days,
    Hours,
    FiveMinutes,
    /// Views alone, which also the days have that keep only totals.
    Views,
}

impl Question {
    pub(super) fn new(topic: Topic, range: &Range<EventTime>) -> Self {
        Self { is_detail: false, end: Reverse(range.end), topic, start: range.start }
    }

    /// Returns the time of its views.
    pub fn range(&self) -> Range<EventTime> {
        self.start..self.end.0
    }

    /// Returns false if it needs no visitors.
    pub fn counts_readers(&self) -> bool {
        self.granularity() != Granularity::All
    }

    fn granularity(&self) -> Granularity {
        match self.topic {
            Topic::Variants | Topic::Views => Granularity::All,
            Topic::Days => Granularity::Day,
            Topic::Hours => Granularity::Hour,
            Topic::FiveMinutes => Granularity::FiveMinutes,
        }
    }
}

impl FactSource {
    /// Describes the views of a site, which has this calendar.
    pub fn new(site: &str, schema: &Schema, calendar: Calendar, now: EventTime) -> Self {
        let all_facts: Vec<Fact> =
            Fact::ALL.into_iter().filter(|fact| schema.dimension_index(fact.name()).is_some()).collect();
        let today = step(&calendar, Granularity::Day, now);
        let last_hour = step(&calendar, Granularity::Hour, now.minus(Duration::from_hours(1)));
        let days_ago =
            |days: i64| step(&calendar, Granularity::Day, calendar.add_days(now, -days)).start.max(FIRST_DAY);
        Self {
            site: site.to_owned(),
            bounds: [
                today.end,
                last_hour.start.max(today.start),
                today.start,
                days_ago(WEEK_DAYS),
                FIRST_DAY,
            ],
            reader_bounds: [today.end, today.start]
                .into_iter()
                .chain(AGES.map(days_ago))
                .chain([FIRST_DAY])
                .collect(),
            calendar,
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

    /// Returns the time of some days. That of [`Days::EarlierToday`] can be empty.
    pub fn range(&self, days: Days) -> Range<EventTime> {
        self.bounds[days as usize + 1]..self.bounds[days as usize]
    }

    /// Returns the time of all days.
    pub fn all_time(&self) -> Range<EventTime> {
        FIRST_DAY..self.bounds[0]
    }

    pub(super) fn site_of<'a>(&'a self, page_name: &'a str) -> &'a str {
        split_page_name(&self.site, page_name).0
    }

    /// Returns the questions for the readers of each day of a range, the latest first.
    pub(super) fn by_day(&self, range: Range<EventTime>) -> impl Iterator<Item = Question> {
        let parts = self
            .reader_bounds
            .windows(2)
            .map(move |bounds| bounds[1].max(range.start)..bounds[0].min(range.end));
        parts.filter(|part| !part.is_empty()).map(|part| Question::new(Topic::Days, &part))
    }

    /// Returns a question about the day that has a time.
    pub(super) fn detail(&self, topic: Topic, time: EventTime) -> Question {
        Question { is_detail: true, ..Question::new(topic, &step(&self.calendar, Granularity::Day, time)) }
    }

    /// Returns the query for the pages that have an event which passes a filter.
    pub fn candidates_query(&self, filter: &v1::Filter) -> v1::Query {
        self.views_by_url(&self.all_time(), vec![filter.clone()])
    }

    /// Returns the query for all pages of a range, and perhaps their values of a fact.
    pub fn pages_query(&self, range: &Range<EventTime>, fact: Option<Fact>) -> v1::Query {
        let mut query = self.views_by_url(range, Vec::new());
        // The summaries of history list these times together with the authors.
        let has_summary = fact == Some(Fact::PublishedAt) && self.facts.contains(&Fact::Author);
        query.group_by.extend(has_summary.then(|| Fact::Author.name().to_owned()));
        query.group_by.extend(fact.map(|fact| fact.name().to_owned()));
        with_all_rows(query)
    }

    /// Returns the query for the views of the whole site.
    pub fn total_query(&self, range: &Range<EventTime>) -> v1::Query {
        v1::Query { group_by: Vec::new(), ..self.views_by_url(range, Vec::new()) }
    }

    /// Returns the wanted fact if it is the only one, and the summaries of history list it for each page of a single site.
    pub fn summarized_fact(&self) -> Option<Fact> {
        let is_listed = matches!(self.facts[..], [Fact::Author | Fact::Section]) && !is_site_list(&self.site);
        is_listed.then(|| self.facts[0])
    }

    /// Returns the query of a question for stored sums that know no kinds; `None` if it is the same.
    pub fn without_kinds(&self, mut query: v1::Query) -> Option<v1::Query> {
        query.measures.iter_mut().find(|measure| *measure == VIEWERS)?.clone_from(&self.visitors);
        Some(query)
    }

    /// Returns the query of a question, and its [sought pages](crate::query::Query::sought_pages). Their rows keep whole lists, which tell
    /// co-authors from a corrected name.
    pub(super) fn query(&self, question: Question, names: &[&str]) -> (v1::Query, Vec<u64>) {
        let pages = Vec::from_iter(names.iter().map(|name| split_page_name(&self.site, name)));
        let mut sought = Vec::from_iter(pages.iter().map(|(site, url)| counted_hash(&site_name(site), url)));
        sought.sort_unstable();
        let urls = BTreeSet::from_iter(pages.iter().map(|&(_, url)| url)).into_iter().map(str::to_owned);
        let listed =
            v1::Filter { dimension: "url".to_owned(), r#in: urls.collect(), ..v1::Filter::default() };
        let mut query = self.views_by_url(&question.range(), vec![listed]);
        query.granularity = question.granularity().name().to_owned();
        query.group_by.extend(self.grouped_facts(question).iter().map(|fact| fact.name().to_owned()));
        if is_site_list(&self.site) {
            query.site = join_sites(pages.iter().map(|&(site, _)| site));
            query.group_by.push("site".to_owned());
        }
        if question.counts_readers() {
            query.measures.push(if self.has_views { VIEWERS } else { &self.visitors }.to_owned());
        }
        (with_all_rows(query), sought)
    }

    /// Returns the rows with views by the names of their pages, given the answer to a question. Other kinds of events have rows, too.
    pub(super) fn viewed_rows<'a>(&self, answer: &'a Partial) -> HashMap<Cow<'a, str>, Vec<usize>> {
        let mut by_name: HashMap<Cow<'a, str>, Vec<usize>> = HashMap::new();
        // Only the answer for a list needs the site, and has it as its last group.
        let site_group = answer.groups.len() - 1;
        for row in (0..answer.len()).filter(|&row| answer.measures[0].number(row) > 0) {
            let name = page_name(&self.site, value(answer, site_group, row), value(answer, 0, row));
            by_name.entry(name).or_default().push(row);
        }
        by_name
    }

    /// Returns the steps of a page, the latest first, given its rows in the answer to a question.
    pub(super) fn steps(&self, question: Question, answer: &Partial, mut rows: Vec<usize>) -> Vec<Step> {
        let facts = self.grouped_facts(question);
        if facts == self.all_facts {
            // A view without any fact has no vote.
            rows.retain(|&row| (1..=facts.len()).any(|group| !value(answer, group, row).is_empty()));
        }
        let wanted =
            Vec::from_iter((1..).zip(facts.iter().copied()).filter(|(_, fact)| self.facts.contains(fact)));
        rows.sort_unstable_by_key(|&row| Reverse(answer.time[row]));
        rows.chunk_by(|&a, &b| answer.time[a] == answer.time[b])
            .map(|rows| read_step(answer, rows, &wanted))
            .collect()
    }

    fn grouped_facts(&self, question: Question) -> &[Fact] {
        match question.topic {
            Topic::Views => &[],
            Topic::Variants => &self.facts,
            Topic::Days | Topic::Hours | Topic::FiveMinutes => &self.all_facts,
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

fn step(calendar: &Calendar, granularity: Granularity, time: EventTime) -> Range<EventTime> {
    let bucket = BucketStart::containing(time);
    calendar.step_start(granularity, bucket).time()..calendar.step_end(granularity, bucket)
}

/// Turns the variants of one page and step into votes. Each fact comes with its position among the groups.
fn read_step(answer: &Partial, variants: &[usize], facts: &[(usize, Fact)]) -> Step {
    let all = tally(answer, variants);
    let mut votes = Vec::with_capacity(facts.len());
    for &(group, fact) in facts {
        let mut by_value: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        let is_list = fact.list().is_some();
        for &row in variants {
            for item in value(answer, group, row).split(|letter| is_list && letter == SEPARATOR) {
                by_value.entry(item).or_default().push(row);
            }
        }
        let weigh = |rows: &[usize]| if rows == variants { all } else { tally(answer, rows) };
        let mut ranking = Vec::from_iter(by_value.iter().map(|(&value, rows)| (Reverse(weigh(rows)), value)));
        ranking.sort_unstable();
        ranking.truncate(MAX_VOTES);
        votes.extend(ranking.into_iter().map(|(Reverse(tally), value)| Vote {
            fact,
            value: value.to_owned(),
            tally,
        }));
    }
    Step { start: EventTime::from_unix_ms(i64::from(answer.time[variants[0]]) * 1_000), all, votes }
}

/// A reader of several rows counts once.
fn tally(answer: &Partial, rows: &[usize]) -> Tally {
    let mut visitors = Unique::default();
    if let Some(MeasureColumn::Uniques(sets)) = answer.measures.get(1) {
        for &row in rows {
            visitors.merge(&sets[row]);
        }
    }
    Tally::new(
        rows.iter().map(|&row| answer.measures[0].number(row)).fold(0, u64::saturating_add),
        visitors.count(),
    )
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
