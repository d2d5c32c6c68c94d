//! The reason for an unusual count.
//!
//! A day has 5,100 views where 3,000 are usual. Phones have 1,400 of the further views, but they always have two thirds of all. Reddit has 1,700
//! of them, and usually none. So Reddit is the *culprit*: it makes most of the difference, and the rest of the site has hardly changed.
//!
//! 1. Of the weeks behind the verdict, the three whose totals are nearest to the usual stand for it.
//! 2. If a count has fallen, and has had no event for a time that explains most of the fall, it has *stopped*.
//! 3. Otherwise the period and these weeks are listed by source, page, country and device. Totals answer such lists.
//! 4. The most surprising [change](Change) that stands out is the culprit. If none does, the change is *broad*.
//! 5. One more list tells if most of a culprit's change is on one page.
//!
//! The coordinator finds the reason, and not each client, so that screens, mails and assistants agree, and the filter of a shared link applies.

mod sentence;
#[cfg(test)]
mod tests;

use super::columns::{is_truncated, named_number, number, text, texts, time};
use super::measures::traffic_measure;
use super::period::Period;
use super::rule::lumps::lump;
use super::rule::{Observed, Scale, median};
use super::{BUCKET, EarlierWeeks, MIN_WEEKS, Part, Verdict, elapsed, with_range};
use crate::data::frames::cardinality::OTHER;
use crate::data::time::{EventTime, Granularity};
use crate::data::web::visits::VISIT_ENTRY;
use crate::query::condition::filter_by;
use crate::query::stories::goal::{has_goal, names_goal};
use crate::query::stories::sites::narrowed;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use tidemark_proto::v1;

/// Only an edge derives the first two, so other senders may have only the last one.
const SOURCES: [&str; 3] = ["visit_source", "source", "referrer"];
const COUNTRY: &str = "country";
const DEVICE: &str = "device";
const SITE: &str = "site";
const URL: &str = "url";

/// Rows of a list. A value beyond them has under a hundredth of the count, and a culprit needs a tenth.
const ROWS: u32 = 100;
/// Share of a difference that counts as most of it.
const MOST: f64 = 0.5;
/// Factor by which a culprit must have changed more than the rest, each in percent.
const CONTRAST: f64 = 3.0;
/// Standard deviations by which its share must have moved.
const DEVIATIONS: f64 = 3.0;
/// Standard deviation of the odds of a value, such as phones against all other devices, between an ordinary day and its usual.
const SHARE_DRIFT: f64 = 0.15;
/// Least move of its share. Estimates of visitors and a part of a bucket can be off by less.
const MIN_MOVE: f64 = 0.02;
/// A newspaper has a new top story each day. A culprit must gain this many times what such a story would.
const NEWS_FACTOR: f64 = 1.75;
/// Surprise by which a country or device must lead a source, which people can act on.
const SOURCE_BONUS: f64 = 0.15;
/// Usual lumps of a silence that is a stop. Chance gives such a silence less than once in a hundred times.
const MISSED_LUMPS: f64 = 5.0;

/// A count that is better or weaker than usual.
///
/// Its queries come as lists: the first one is for the period, and the others are for the earlier weeks.
#[derive(Debug)]
pub struct Unusual<'a> {
    period: &'a Period<'a>,
    /// The site of its row, or the sites of a total.
    pub site: String,
    /// The query for this count alone.
    pub total: v1::Query,
    count: f64,
    usual: f64,
    lump: f64,
    weeks: Vec<OrdinaryWeek>,
}

#[derive(Debug)]
struct OrdinaryWeek {
    weeks_ago: i64,
    range: Range<EventTime>,
    /// Factor that brings its count to the usual.
    scale: f64,
}

/// The value of a field that has moved most in the direction of the total.
#[derive(Clone, Debug)]
pub struct Change {
    field: &'static str,
    value: String,
    difference: f64,
    /// Its share of the difference, less its usual share of the count. `None` if it does not stand out.
    surprise: Option<f64>,
}

impl Period<'_> {
    /// Returns the unusual counts in the [finished](Self::finish) answer of a total, or of a list with one row a site.
    pub fn unusual_counts(&self, answer: &v1::Answer, earlier: &EarlierWeeks) -> Vec<Unusual<'_>> {
        let mut counts = Vec::new();
        for row in &answer.rows {
            let measures = 0..self.measures.0.len();
            counts.extend(measures.filter_map(|at| Unusual::new(self, at, &answer.columns, row, earlier)));
        }
        counts
    }
}

/// Returns the sites of some counts, each once. The one with the largest difference comes first.
pub fn unusual_sites<'c>(counts: &'c [Unusual<'_>]) -> Vec<&'c str> {
    let mut counts = Vec::from_iter(counts);
    counts.sort_by(|a, b| b.difference().abs().total_cmp(&a.difference().abs()));
    let mut seen = BTreeSet::new();
    counts.into_iter().map(|count| count.site.as_str()).filter(|site| seen.insert(*site)).collect()
}

impl<'a> Unusual<'a> {
    fn new(
        period: &'a Period<'a>,
        at: usize,
        columns: &[String],
        row: &v1::Row,
        earlier: &EarlierWeeks,
    ) -> Option<Self> {
        let measure = &period.measures.0[at];
        let verdict = columns.iter().rposition(|column| *column == Part::Verdict.column(&measure.name))?;
        if Verdict::from_name(text(row, verdict))? == Verdict::Usual || measure.scale()? != Scale::Count {
            return None;
        }
        let usual = named_number(columns, row, &Part::Usual.column(&measure.name))?;
        let group = texts(row, period.group_columns());
        let series = earlier.series(&group, at)?;
        let totals = &series.numbers;
        let weeks = Vec::from_iter(earlier.weeks.iter().map(|week| (week, week.range.start)));
        let mut by_distance = Vec::new();
        for (week, _) in period.silence(&measure.name).select(Some(series), &weeks) {
            let count = totals.get(&week.range.start).map_or(0.0, |total| total.value);
            // The lists of a week have all of its last bucket, which may just have begun today.
            let length = week.range.end.since(week.range.start);
            let scale = elapsed(period.query).div_duration_f64(length).min(1.0) * usual / count.max(1.0);
            by_distance.push((
                (count - usual).abs(),
                OrdinaryWeek { weeks_ago: week.weeks_ago, range: week.range.clone(), scale },
            ));
        }
        by_distance.sort_by(|a, b| a.0.total_cmp(&b.0));
        let mut own = period.own_query();
        if let [site] = &group[..] {
            // The site has passed these filters, which may list hundreds of others.
            own.filters.retain(|filter| filter.dimension != SITE);
            if names_goal(&own, period.schema) {
                // The id or the spelling may be that of another site's goal.
                own.filters.push(filter_by(SITE, [site]));
            } else {
                own = narrowed(&own, site, &period.query.calendar);
            }
        }
        Some(Self {
            period,
            site: group.first().unwrap_or(&own.site).clone(),
            total: v1::Query {
                group_by: Vec::new(),
                measures: vec![measure.name.clone()],
                order_by: String::new(),
                limit: ROWS,
                fill: None,
                ..own
            },
            count: number(row, group.len() + at)?,
            usual,
            lump: lump(Scale::Count, Observed::default(), &Vec::from_iter(totals.values().copied())),
            weeks: by_distance.into_iter().take(MIN_WEEKS).map(|(_, week)| week).collect(),
        })
    }

    /// Returns true if the count is below the usual.
    pub fn has_fallen(&self) -> bool {
        self.count < self.usual
    }

    /// Returns true if the count is that of views.
    pub fn counts_views(&self) -> bool {
        self.total.measures[0] == traffic_measure(self.period.schema)
    }

    fn difference(&self) -> f64 {
        self.count - self.usual
    }

    /// Returns the fields for source, page, country and device. Of each list, the first one that [has names](has_names) counts.
    pub fn fields(&self) -> [Vec<&'static str>; 4] {
        [&SOURCES[..], &[self.page_field()], &[COUNTRY], &[DEVICE]].map(|fields| {
            let known = fields
                .iter()
                .copied()
                .filter(|&field| field == URL || self.period.schema.dimension_index(field).is_some());
            if fields.iter().any(|field| self.is_fixed(field)) { Vec::new() } else { known.collect() }
        })
    }

    fn is_fixed(&self, field: &str) -> bool {
        self.total.filters.iter().any(|filter| filter.dimension == field && filter.r#in.len() == 1)
    }

    /// All conversions happen on the same few pages, so the first page of the visit says more.
    fn page_field(&self) -> &'static str {
        if has_goal(&self.total, self.period.schema) { VISIT_ENTRY } else { URL }
    }

    /// Returns the queries for the count by a field.
    pub fn list_queries(&self, field: &str) -> Vec<v1::Query> {
        self.with_weeks(v1::Query { group_by: vec![field.to_owned()], ..self.total.clone() })
    }

    fn with_weeks(&self, own: v1::Query) -> Vec<v1::Query> {
        let mut queries = Vec::from_iter(self.weeks.iter().map(|week| with_range(&own, &week.range)));
        queries.insert(0, own);
        queries
    }

    /// Reads the answers to these queries.
    pub fn largest_change(&self, field: &'static str, answers: &[v1::Answer]) -> Option<Change> {
        let (own, earlier) = answers.split_first()?;
        let lists = Lists {
            own: List::new(own, 1.0),
            weeks: earlier
                .iter()
                .zip(&self.weeks)
                .map(|(answer, week)| List::new(answer, week.scale))
                .collect(),
        };
        let unnamed = lists.difference("") / self.difference();
        let mut values: BTreeSet<&str> =
            lists.weeks.iter().chain([&lists.own]).flat_map(|list| list.counts.keys().copied()).collect();
        // Without a source, a reader came directly. Other fields are then just unknown.
        values.retain(|&value| value != OTHER && (!value.is_empty() || SOURCES.contains(&field)));
        let shares = values.into_iter().map(|value| (value, lists.difference(value) / self.difference()));
        let (value, share) = shares.max_by(|a, b| a.1.total_cmp(&b.1))?;
        // If a site begins or ceases to send a field, its counts move between the empty value and the others, and no reader has.
        let is_relabelled =
            has_names(&answers[..1]) != has_names(earlier) && !(-MOST..=1.0 + MOST).contains(&unnamed);
        let stands_out = !is_relabelled && self.stands_out(&lists, value);
        Some(Change {
            field,
            value: value.to_owned(),
            difference: lists.difference(value),
            surprise: stands_out.then(|| share.min(1.0) - lists.usual(value) / self.usual.max(1.0)),
        })
    }

    fn stands_out(&self, lists: &Lists<'_>, value: &str) -> bool {
        let explained = lists.difference(value) / self.difference();
        let all_now = self.count.max(1.0);
        let all_usual = self.usual.max(1.0);
        let usual_share = (lists.usual(value) / all_usual).min(1.0);
        let has_contrast =
            explained * (1.0 - usual_share) > CONTRAST * (1.0 - explained).max(0.0) * usual_share;

        // Half an event on each side keeps a share of 0 from looking certain. A median of three weeks varies half as much as one week.
        let likely_share = (usual_share * all_usual + 0.5) / (all_usual + 1.0);
        let spread = likely_share * (1.0 - likely_share);
        // Chance fades on a large site, but its shares still drift from week to week.
        let variance =
            self.lump * spread * (1.0 / all_now + 0.5 / all_usual) + (SHARE_DRIFT * spread).powi(2);
        let moved = (lists.own.count(value) / all_now - usual_share).abs();
        let is_beyond_chance = self.count > 0.0
            && (moved > MIN_MOVE.max(DEVIATIONS * variance.sqrt()) || lists.usual(value) == 0.0);

        // A surge of several times the usual is no ordinary day that has grown.
        let growth = (all_now / all_usual).min(2.0);
        let is_beyond_news =
            self.has_fallen() || lists.difference(value) > NEWS_FACTOR * growth * lists.ordinary_news();
        explained >= MOST && has_contrast && is_beyond_chance && is_beyond_news
    }

    /// Returns the source, country or device that stands out most, and the page that has changed most.
    fn suspects<'c>(&self, changes: &'c [Change]) -> (Option<&'c Change>, Option<&'c Change>) {
        let others =
            changes.iter().filter(|change| change.field != self.page_field() && change.surprise.is_some());
        (
            others.max_by(|a, b| a.rank().total_cmp(&b.rank())),
            changes.iter().find(|change| change.field == self.page_field()),
        )
    }

    /// Returns the queries for the count that these two have in common; none if the page cannot have most of the other's change.
    pub fn overlap_queries(&self, changes: &[Change]) -> Vec<v1::Query> {
        match self.suspects(changes) {
            (Some(first), Some(page)) if page.difference / first.difference >= MOST => {
                let mut query = self.total.clone();
                query
                    .filters
                    .extend([filter_by(first.field, [&first.value]), filter_by(page.field, [&page.value])]);
                self.with_weeks(query)
            }
            _ => Vec::new(),
        }
    }

    /// Returns the culprits, given the answers to those queries. A broad change has none.
    pub fn culprits(&self, changes: &[Change], overlap: &[v1::Answer]) -> Vec<v1::Culprit> {
        let (first, page) = self.suspects(changes);
        let (count, usual) = own_and_usual(overlap);
        if let Some((first, page)) = first.zip(page)
            && (count - usual) / first.difference >= MOST
        {
            return vec![first.culprit(), Change { difference: count - usual, ..page.clone() }.culprit()];
        }
        let candidates = first.into_iter().chain(page).filter(|change| change.surprise.is_some());
        Vec::from_iter(candidates.max_by(|a, b| a.rank().total_cmp(&b.rank())).map(Change::culprit))
    }

    /// Returns true if a culprit is a page, whose headline makes a better label than its URL.
    pub fn is_page(&self, culprit: &v1::Culprit) -> bool {
        culprit.dimension == self.page_field()
    }

    /// Returns the query that tells the time of the last event.
    pub fn timeline_query(&self) -> v1::Query {
        v1::Query { granularity: Granularity::FiveMinutes.name().to_owned(), ..self.total.clone() }
    }

    /// Returns the start of the silence at the end of the period, if there is one.
    pub fn silent_since(&self, timeline: &v1::Answer) -> Option<EventTime> {
        let query = self.period.query;
        let last = timeline.rows.iter().filter(|row| number(row, 1) > Some(0.0)).filter_map(time).max();
        let since = last.map_or(query.from, |start| start.plus(BUCKET));
        let is_in_all_weeks =
            self.weeks.iter().all(|week| self.period.shift(since, week.weeks_ago) < week.range.end);
        (is_in_all_weeks && since.plus(BUCKET) <= query.to.min(query.as_of)).then_some(since)
    }

    /// Returns the queries for the count in that silence, and those for all views of the site.
    pub fn silence_queries(&self, since: EventTime) -> [Vec<v1::Query>; 2] {
        let measures = vec![traffic_measure(self.period.schema).to_owned()];
        let mut views = v1::Query { measures, ..self.total.clone() };
        views.filters.retain(|filter| filter.dimension == SITE);
        [self.total.clone(), views].map(|query| {
            let earlier =
                self.weeks.iter().map(|week| self.period.shift(since, week.weeks_ago)..week.range.end);
            std::iter::once(since..self.period.query.to)
                .chain(earlier)
                .map(|range| with_range(&query, &range))
                .collect()
        })
    }

    /// Returns the reason if the silence explains most of the fall.
    pub fn stop(&self, since: EventTime, counts: &[v1::Answer], views: &[v1::Answer]) -> Option<v1::Why> {
        let (count, missed) = own_and_usual(counts);
        let (views, usual_views) = own_and_usual(views);
        let is_stop = count == 0.0 && missed >= (MISSED_LUMPS * self.lump).max(MOST * -self.difference());
        is_stop.then(|| self.stopped(since, views > MOST * usual_views))
    }
}

impl Change {
    fn rank(&self) -> f64 {
        self.surprise.unwrap_or_default() + if SOURCES.contains(&self.field) { SOURCE_BONUS } else { 0.0 }
    }

    fn culprit(&self) -> v1::Culprit {
        let label = if self.value.is_empty() { "direct or unknown sources" } else { &self.value };
        v1::Culprit {
            dimension: self.field.to_owned(),
            value: self.value.clone(),
            label: label.to_owned(),
            difference: self.difference.round(),
        }
    }
}

/// Returns false if no counted event of these lists has their field.
pub fn has_names(lists: &[v1::Answer]) -> bool {
    lists.iter().flat_map(|list| &list.rows).any(|row| !text(row, 0).is_empty() && number(row, 1) > Some(0.0))
}

/// Returns the first total, and the median of the others.
fn own_and_usual(answers: &[v1::Answer]) -> (f64, f64) {
    let mut totals =
        answers.iter().map(|answer| answer.rows.first().and_then(|row| number(row, 0)).unwrap_or(0.0));
    (totals.next().unwrap_or(0.0), median(totals))
}

/// Counts by the values of one field.
struct List<'a> {
    counts: BTreeMap<&'a str, f64>,
    /// The most that a value without a row can have.
    bound: f64,
}

impl<'a> List<'a> {
    fn new(answer: &'a v1::Answer, scale: f64) -> Self {
        let last = answer.rows.last().filter(|_| is_truncated(answer));
        Self {
            counts: answer
                .rows
                .iter()
                .filter_map(|row| Some((text(row, 0), scale * number(row, 1)?)))
                .collect(),
            bound: scale * last.and_then(|row| number(row, 1)).unwrap_or(0.0),
        }
    }

    fn count(&self, value: &str) -> f64 {
        self.counts.get(value).copied().unwrap_or(self.bound)
    }
}

struct Lists<'a> {
    own: List<'a>,
    weeks: Vec<List<'a>>,
}

impl Lists<'_> {
    fn usual(&self, value: &str) -> f64 {
        median(self.weeks.iter().map(|week| week.count(value)))
    }

    fn difference(&self, value: &str) -> f64 {
        self.own.count(value) - self.usual(value)
    }

    /// Returns the most that one value exceeds its usual by in an ordinary week.
    fn ordinary_news(&self) -> f64 {
        median(self.weeks.iter().map(|week| {
            week.counts.iter().map(|(value, count)| count - self.usual(value)).fold(0.0, f64::max)
        }))
    }
}
