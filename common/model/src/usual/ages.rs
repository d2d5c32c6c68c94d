//! Stories beside others at the same age.
//!
//! Invariants:
//! * The views of a story have no influence on its place in a sample.
//! * Each query is about the stories of one day of UTC, and all but the last hour of it has ended. So most answers are reused for days.

use super::columns::{integer_cell, is_truncated, number, text, text_cell, time};
use super::measures::{JudgedMeasures, traffic_measure};
use super::rule::{SumPoint, remove_falls};
use super::sample::{MAX_AGE, Sample, Story};
use super::weeks::MAX_WEEKS;
use super::{
    BUCKET, Curve, DAY, HOUR, Judgement, LONGEST_TOTAL, Mode, Reason, STORY_COLUMNS, WEEK, elapsed, floor,
    has_steps, url_filter, with_range,
};
use crate::data::calendar::Timezone;
use crate::data::frames::dictionary::hash_text;
use crate::data::schema::Schema;
use crate::data::time::EventTime;
use crate::data::web::canonical::{self, KeepParams};
use crate::data::web::story::date::Publication;
use crate::pages::{Fact, PageFacts};
use crate::query::DateField;
use crate::query::stories::goal::has_goal;
use crate::query::stories::sites::has_site_rows;
use crate::query::{MAX_LIMIT, Query};
use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::time::Duration;
use tidemark_proto::v1;

/// Most stories of a list that are judged.
pub const MAX_STORIES: usize = 200;
/// Most stories of one day in a sample.
const PEERS_PER_DAY: usize = 40;
/// Age from which a story is compared. It also covers clocks that differ a little.
const MIN_AGE: Duration = Duration::from_secs(60);
/// Steps of the curve of a story, at most.
const CURVE_STEPS: u32 = 144;
/// Time within which a first view confirms a stated midnight.
const PROMPT_VIEW: Duration = Duration::from_secs(15 * 60);
/// Most views before the stated time that are taken for previews of its editors.
const PREVIEWS: f64 = 10.0;
/// Most time by which clocks differ from UTC.
const MAX_OFFSET: Duration = Duration::from_secs(14 * 3_600);
/// Time before the stated publication in which the first view is sought. It exceeds [`MAX_AGE`], so that an old page with a new date is noticed.
const LOOKBACK: Duration = Duration::from_secs(3 * 86_400);

/// Returns true if each row of the answer is a page.
pub fn lists_pages(query: &v1::Query) -> bool {
    let groups = &query.group_by;
    !has_steps(query)
        && groups.iter().any(|field| field == "url")
        && groups.iter().all(|field| field == "url" || field == "site" || field.starts_with("url."))
}

/// Returns the page of a query for the total or the curve of one page.
pub(super) fn single_page(query: &v1::Query) -> Option<&str> {
    let fits = query.group_by.is_empty() && (!has_steps(query) || query.granularity == "5m");
    let filter = query.filters.iter().find(|filter| filter.dimension == "url" && filter.r#in.len() == 1)?;
    fits.then(|| filter.r#in[0].as_str())
}

impl Story {
    /// Facts that [`from_facts`](Self::from_facts) reads.
    pub const FACTS: [Fact; 2] = [Fact::Section, Fact::PublishedAt];

    /// Returns a page as a story without views; `None` if it has no time of publication. `zone` is that of the site.
    pub fn from_facts(url: &str, facts: &PageFacts, zone: &Timezone) -> Option<Self> {
        let publication = Publication::parse(facts.value(Fact::PublishedAt))?;
        let published = publication.time_in(zone);
        // The day may be one of a later zone, if the site has set none.
        let latest = if publication.may_be_only_day() { published.plus(DAY + MAX_OFFSET) } else { published };
        let section = facts.value(Fact::Section).to_owned();
        Some(Self {
            url: url.to_owned(),
            stated: published..latest,
            published,
            section,
            views: Curve::default(),
        })
    }

    /// Returns the start of the day of publication, in UTC.
    pub fn day(&self) -> EventTime {
        floor(self.published, DAY)
    }
}

/// Query for the views of stories in a part of their lives.
#[derive(Debug)]
pub struct ViewsQuery {
    /// The query.
    pub wire: v1::Query,
    step: Duration,
}

/// Result for a page.
#[derive(Clone, Debug)]
pub struct Standing {
    judgement: Judgement,
    views: Option<f64>,
    age: Option<Duration>,
    time: Option<EventTime>,
    section: Option<String>,
}

/// Results by URL: one for each time step, or only one.
pub type Standings = HashMap<String, Vec<Standing>>;

impl From<Reason> for Standing {
    fn from(reason: Reason) -> Self {
        Self { judgement: Judgement::none(reason), views: None, age: None, time: None, section: None }
    }
}

/// Comparison of the stories of a query by their age.
#[derive(Clone, Debug)]
pub struct Ages<'a> {
    mode: Mode,
    wire: &'a v1::Query,
    query: &'a Query,
    measures: JudgedMeasures,
    /// Query for the views that count on both sides, without a range.
    views: v1::Query,
    /// Reason for which no page of the query can be judged by age.
    pub obstacle: Option<Reason>,
    /// Time at which the stories are judged.
    judged_at: EventTime,
    /// End of the hours that hardly get further events.
    settled: EventTime,
}

impl<'a> Ages<'a> {
    /// Begins the comparison of a query. `query` is its parsed stand-in.
    pub fn new(mode: Mode, wire: &'a v1::Query, query: &'a Query, schema: &Schema) -> Self {
        let measures = JudgedMeasures::new(wire, schema);
        let views = v1::Query {
            site: query.site.name().to_owned(),
            measures: vec![traffic_measure(schema).to_owned()],
            filters: wire.filters.iter().filter(|filter| !selects_pages(filter)).cloned().collect(),
            timezone: "UTC".to_owned(),
            limit: MAX_LIMIT as u32,
            ..v1::Query::default()
        };
        let tells_sites = query.site.only().is_some() || (lists_pages(wire) && has_site_rows(wire));
        let obstacle = if !tells_sites || has_goal(wire, schema) {
            Some(Reason::NotComparable)
        } else if lists_pages(wire) && elapsed(query) > LONGEST_TOTAL {
            Some(Reason::TooLong)
        } else {
            schema.dimension_index(Fact::PublishedAt.name()).is_none().then_some(Reason::NotAStory)
        };
        let judged_at = if lists_pages(wire) { query.to.min(query.as_of) } else { query.as_of };
        let settled = floor(query.as_of.minus(BUCKET), HOUR);
        Self { mode, wire, query, measures, views, obstacle, judged_at, settled }
    }

    /// Returns the site.
    pub fn site(&self) -> &str {
        &self.views.site
    }

    /// Returns the query for the rows of a list. For a single page it only provides the columns and the facts.
    pub fn own_query(&self) -> v1::Query {
        let own = v1::Query { measures: self.measures.names(), versus: String::new(), ..self.wire.clone() };
        if lists_pages(self.wire) {
            own
        } else {
            v1::Query { from: "-5m".to_owned(), to: String::new(), ..own }
        }
    }

    /// Returns the page of each row of a list, or the single page, with the comparison within their site. Sites come in the order of their rows.
    pub fn pages_by_site(&self, own: &v1::Answer) -> Vec<(Self, Vec<String>)> {
        let Some(column) = self.url_column() else {
            return vec![(self.clone(), self.single_page().into_iter().collect())];
        };
        let mut sites: Vec<(Self, Vec<String>)> = Vec::new();
        let mut positions = HashMap::new();
        for row in &own.rows {
            let site = self.row_site(row);
            let at = *positions.entry(site).or_insert(sites.len());
            if at == sites.len() {
                let views = v1::Query { site: site.to_owned(), ..self.views.clone() };
                sites.push((Self { views, ..self.clone() }, Vec::new()));
            }
            sites[at].1.push(text(row, column).to_owned());
        }
        sites
    }

    fn row_site<'r>(&'r self, row: &'r v1::Row) -> &'r str {
        let column = self.wire.group_by.iter().position(|field| field == "site");
        column.map_or(self.site(), |column| text(row, column))
    }

    fn url_column(&self) -> Option<usize> {
        self.wire.group_by.iter().position(|field| field == "url")
    }

    /// Returns the single page as rows spell it. People paste whole addresses.
    fn single_page(&self) -> Option<String> {
        let typed = single_page(self.wire)?;
        let is_plain = typed.starts_with('/') && typed.is_ascii() && !typed.contains('?');
        let canonical = canonical::url(self.site(), typed, &KeepParams::all()).ok().filter(|_| !is_plain);
        Some(canonical.map_or_else(|| typed.to_owned(), |page| page.url.into_owned()))
    }

    /// Returns true if a story with this time of publication is compared by age.
    ///
    /// # Errors
    /// If it is too old for a verdict.
    pub fn selects(&self, published: EventTime) -> Result<bool, Reason> {
        let age_at_start = self.query.from.since(published);
        if self.mode == Mode::Weeks && age_at_start > MAX_WEEKS as u32 * WEEK {
            // By now it is a page like any other. Before, its earlier weeks would include its first days.
            Ok(false)
        } else if lists_pages(self.wire) && age_at_start > MAX_AGE {
            Err(Reason::OldStory)
        } else if published < EventTime::EPOCH.plus(WEEK) {
            Err(Reason::BeforeCounting)
        } else {
            Ok(true)
        }
    }

    /// Returns the reason for which a selected story has no verdict, once it is [placed](Self::place).
    pub fn story_obstacle(&self, story: &Story) -> Option<Reason> {
        self.selects(story.published)
            .err()
            .or((!self.has_known_start(story)).then_some(Reason::BeforeCounting))
            .or((self.age(story) < MIN_AGE).then_some(Reason::TooYoung))
    }

    /// Returns false if a placed story may have views before those that were sought.
    pub fn has_known_start(&self, story: &Story) -> bool {
        story.published >= self.first_view_range(story).start.plus(LOOKBACK).minus(MAX_AGE)
    }

    /// Returns the buckets in which a first view takes the place of the stated time.
    fn first_view_range(&self, story: &Story) -> Range<EventTime> {
        let Range { start, end } = story.stated;
        let running_hour_end = floor(self.query.as_of, HOUR).plus(HOUR);
        floor(start.min(running_hour_end), HOUR).minus(LOOKBACK)..floor(end, BUCKET).min(running_hour_end)
    }

    /// Returns the queries for the first views of the stories that state one day. The age of a story depends on no filter.
    pub fn first_view_queries(&self, stories: &[Story]) -> Vec<v1::Query> {
        let ranges = stories.iter().map(|story| self.first_view_range(story));
        let Some(Range { start, end }) = ranges.reduce(|a, b| a.start.min(b.start)..a.end.max(b.end)) else {
            return Vec::new();
        };
        let spans = [(start..end.min(self.settled), BUCKET), (self.settled..end, BUCKET)];
        let mut queries = Vec::new();
        for ViewsQuery { mut wire, .. } in self.views_queries(stories, spans) {
            wire.filters.retain(selects_pages);
            queries.push(wire);
        }
        queries
    }

    /// Lets stories begin with their first view, if they state only a day, or had readers before their stated time. `answers` are those to these queries.
    pub fn place(&self, stories: &mut [Story], answers: &[v1::Answer]) {
        let mut unplaced: BTreeMap<String, &mut Story> =
            stories.iter_mut().map(|story| (story.url.clone(), story)).collect();
        let rows = answers.iter().flat_map(|answer| &answer.rows);
        let steps = rows
            .filter_map(|row| Some((text(row, 1), time(row)?, number(row, 2).filter(|&views| views > 0.0)?)));
        // A page that had readers long before its stated time is an old one with a new date, and has no previews.
        let mut long_before: HashMap<&str, f64> = HashMap::new();
        for (url, start, views) in steps.clone() {
            if unplaced.get(url).is_some_and(|story| {
                self.first_view_range(story).start <= start && start.plus(HOUR) < story.stated.start
            }) {
                *long_before.entry(url).or_default() += views;
            }
        }
        let mut previews_left: HashMap<&str, f64> = HashMap::new();
        for (url, start, views) in steps {
            if let Some(story) = unplaced.get_mut(url)
                && self.first_view_range(story).contains(&start)
            {
                let left = previews_left.entry(url).or_insert(PREVIEWS);
                *left -= views;
                if start < story.stated.start && *left >= 0.0 && long_before.get(url) <= Some(&PREVIEWS) {
                    continue;
                }
                if !(story.stated.start..story.stated.start.plus(PROMPT_VIEW)).contains(&start) {
                    story.published = start;
                }
                unplaced.remove(url);
            }
        }
    }

    fn age(&self, story: &Story) -> Duration {
        Duration::from_secs(self.judged_at.since(story.published).as_secs()).min(MAX_AGE)
    }

    /// Returns the days of the sample for the stories of a day: the last week, or else the week around it. The first day precedes the
    /// week, and only proves that counting had begun.
    pub fn sample_days(&self, day: EventTime) -> Vec<EventTime> {
        let today = floor(self.settled, DAY);
        let last = if today.since(day) < WEEK { today } else { day.plus(3 * DAY) };
        (0..=7_u32).rev().map(|ago| last.minus(DAY * ago)).filter(|&day| day < self.settled).collect()
    }

    /// Returns the range of the events that the sample of these days depends on, and a name that only equal samples have.
    pub fn sample_identity(&self, days: &[EventTime]) -> (Range<EventTime>, String) {
        let start = days.first().copied().unwrap_or(self.settled);
        let range =
            start.minus(LOOKBACK).max(EventTime::EPOCH)..self.life_end(days.last().copied().unwrap_or(start));
        let name = format!("stories of {} in {range:?} with {:?}", self.site(), self.views.filters);
        (range, name)
    }

    fn life_end(&self, day: EventTime) -> EventTime {
        day.plus(DAY + MAX_AGE).min(self.settled)
    }

    /// Returns the end of the first hours of a day's stories, in which minutes matter.
    fn youth_end(&self, day: EventTime) -> EventTime {
        day.plus(DAY + 2 * HOUR).min(self.settled)
    }

    /// Returns the query for the site's traffic on a day of a sample.
    pub fn traffic_query(&self, day: EventTime) -> v1::Query {
        v1::Query {
            granularity: "5m".to_owned(),
            ..with_range(&self.views, &(day..day.plus(DAY).min(self.settled)))
        }
    }

    /// Returns queries for the stories that state a date, each for a smaller part of them. The first one whose answer is not cut gives a fair sample.
    pub fn candidate_queries(&self, day: EventTime) -> [v1::Query; 3] {
        let date = day.to_string().split('T').next().map(str::to_owned);
        let published = v1::Filter {
            dimension: Fact::PublishedAt.name().to_owned(),
            prefix: date,
            ..v1::Filter::default()
        };
        let in_any_zone = day.minus(MAX_OFFSET)..day.plus(DAY + MAX_OFFSET).min(self.settled);
        [None, Some("0/64"), Some("0/4096")].map(|part| {
            let part = part.map(|part| v1::Filter {
                dimension: "url".to_owned(),
                part: Some(part.to_owned()),
                ..v1::Filter::default()
            });
            v1::Query {
                group_by: vec!["url".to_owned()],
                // A story that the selected readers did not open belongs to the sample, too.
                filters: std::iter::once(published.clone()).chain(part).collect(),
                ..with_range(&self.views, &in_any_zone)
            }
        })
    }

    /// Returns the queries for the views of the stories of a day in a sample, in the order of time.
    pub fn peer_queries(&self, day: EventTime, stories: &[Story]) -> Vec<ViewsQuery> {
        let youth_end = self.youth_end(day);
        self.views_queries(stories, [(day..youth_end, BUCKET), (youth_end..self.life_end(day), HOUR)])
    }

    /// Returns the same for the judged stories of a day.
    pub fn story_queries(&self, day: EventTime, stories: &[Story]) -> Vec<ViewsQuery> {
        let start = stories.iter().map(|story| floor(story.published, HOUR)).min().unwrap_or(day);
        let end = day.plus(DAY + MAX_AGE).min(floor(self.query.as_of, HOUR).plus(HOUR));
        // The last hour of a range that has ended has later views, too.
        let has_ended = self.judged_at < self.query.as_of;
        let step = if lists_pages(self.wire) && !has_ended { HOUR } else { BUCKET };
        let end = if has_ended { end.min(self.judged_at) } else { end };
        self.views_queries(stories, [(start..end.min(self.settled), step), (self.settled..end, step)])
    }

    fn views_queries(&self, stories: &[Story], spans: [(Range<EventTime>, Duration); 2]) -> Vec<ViewsQuery> {
        let mut queries = Vec::new();
        for (range, step) in spans.into_iter().filter(|(range, _)| !range.is_empty() && !stories.is_empty()) {
            let mut wire = with_range(&self.views, &range);
            wire.granularity = if step == HOUR { "1h" } else { "5m" }.to_owned();
            wire.group_by.push("url".to_owned());
            wire.filters.push(url_filter(stories.iter().map(|story| story.url.clone())));
            queries.push(ViewsQuery { wire, step });
        }
        queries
    }

    /// Appends the views of an answer to those of the stories.
    pub fn add_views(&self, stories: &mut [Story], query: &ViewsQuery, answer: &v1::Answer) {
        let mut by_url: BTreeMap<String, &mut Story> =
            stories.iter_mut().map(|story| (story.url.clone(), story)).collect();
        for row in &answer.rows {
            let (Some(start), Some(story)) = (time(row), by_url.get_mut(text(row, 1))) else { continue };
            // All views of the hour of publication count, so that steps of both lengths give the same sums.
            if (floor(story.published, HOUR)..=self.query.as_of).contains(&start) {
                let latest = story
                    .published
                    .plus(Duration::from_secs(self.query.as_of.since(story.published).as_secs()));
                let [start, end] =
                    [start, start.plus(query.step)].map(|time| time.clamp(story.published, latest));
                story.views.push(start..end, number(row, 2).unwrap_or_default());
            }
        }
    }

    /// Judges a story at its age. For a curve, returns its standing at each step, too.
    pub fn standings(&self, story: &Story, sample: &Sample) -> Vec<Standing> {
        let current = self.age(story);
        let yardstick = sample.yardstick(story, current);
        let mut ages = vec![current];
        if has_steps(self.wire) {
            let step = BUCKET * yardstick.until.div_duration_f64(CURVE_STEPS * BUCKET).ceil() as u32;
            ages.extend(
                (0..=CURVE_STEPS).map(|count| step * count).take_while(|&age| age <= yardstick.until),
            );
            ages.sort_unstable();
            ages.dedup();
        }
        let mut points = Vec::new();
        for &age in &ages {
            let judgement = yardstick.judge(age);
            points.push(SumPoint {
                value: (age <= current).then(|| story.views_at(age)),
                judgement: if age > current { judgement.without_verdict(Reason::Running) } else { judgement },
            });
        }
        remove_falls(&mut points);
        let standings = ages.into_iter().zip(points).map(|(age, point)| Standing {
            judgement: point.judgement,
            views: point.value,
            age: Some(age),
            time: Some(story.published.plus(age)),
            section: Some(yardstick.section.to_owned()),
        });
        standings.collect()
    }

    /// Adds the standings of its pages to an answer. With [`Mode::Weeks`], the other rows keep the comparison that they have.
    pub fn finish(&self, mut own: v1::Answer, by_site: &HashMap<String, Standings>) -> v1::Answer {
        let keys = usize::from(has_steps(self.wire)) + self.wire.group_by.len();
        let no_story = [Standing::from(self.obstacle.unwrap_or(Reason::NotAStory))];
        if let Some(url) = self.single_page() {
            let standings = by_site.get(self.site()).and_then(|pages| pages.get(&url));
            let standings = standings.map_or(&no_story[..], Vec::as_slice);
            own.rows = standings.iter().map(|standing| self.single_row(standing)).collect();
        } else if let Some(column) = self.url_column() {
            for row in &mut own.rows {
                let pages = by_site.get(self.row_site(row));
                match pages.and_then(|pages| pages.get(text(row, column))?.first()) {
                    Some(standing) => self.set_cells(row, keys, standing),
                    None if self.mode == Mode::Age => self.set_cells(row, keys, &no_story[0]),
                    None => row.values.extend(STORY_COLUMNS.map(|_| v1::Value::default())),
                }
            }
        }
        self.measures.set_columns(&mut own, keys);
        own.columns.extend(STORY_COLUMNS.map(str::to_owned));
        own
    }

    fn single_row(&self, standing: &Standing) -> v1::Row {
        let mut row = v1::Row::default();
        if has_steps(self.wire) {
            let time = standing.time.unwrap_or(floor(self.query.as_of, BUCKET));
            row.values.push(text_cell(Some(&self.query.calendar.format(time))));
        }
        let keys = row.values.len();
        for measure in &self.measures.0 {
            row.values
                .push(integer_cell(standing.views.filter(|_| self.views.measures.contains(&measure.name))));
        }
        self.set_cells(&mut row, keys, standing);
        row
    }

    fn set_cells(&self, row: &mut v1::Row, keys: usize, standing: &Standing) {
        let judgements = self.measures.0.iter().map(|measure| {
            if self.views.measures.contains(&measure.name) {
                standing.judgement
            } else {
                Judgement::none(Reason::NotComparable)
            }
        });
        self.measures.set_cells(row, keys, judgements);
        let age = integer_cell(standing.age.map(|age| age.as_secs_f64()));
        row.values.extend([integer_cell(standing.views), age, text_cell(standing.section.as_deref())]);
    }
}

/// Returns true for a filter that other stories would not pass.
fn selects_pages(filter: &v1::Filter) -> bool {
    let field = filter.dimension.as_str();
    let is_date = DateField::OF_PAGES.iter().any(|date| date.name() == field);
    field == "url" || field.starts_with("url.") || Fact::from_name(field).is_some() || is_date
}

/// Chooses the pages of a sample from the answer to one of the [`Ages::candidate_queries`]; `None` if the answer is cut.
pub fn candidates(answer: &v1::Answer) -> Option<Vec<&str>> {
    let viewed = answer.rows.iter().filter(|row| number(row, 1) > Some(0.0));
    let mut urls: Vec<&str> = viewed.map(|row| text(row, 0)).collect();
    urls.sort_by_cached_key(|url| hash_text(url));
    urls.truncate(PEERS_PER_DAY);
    (!is_truncated(answer)).then_some(urls)
}

/// Returns the buckets with views from the answer to a [`Ages::traffic_query`].
pub fn traffic(answer: &v1::Answer) -> Vec<(EventTime, f64)> {
    answer
        .rows
        .iter()
        .filter_map(|row| time(row).zip(number(row, 1)))
        .filter(|&(_, views)| views > 0.0)
        .collect()
}
