//! Tidemark's numbers for the days of an export.
//!
//! Other products count days in the time zone of their account. `zone` finds it.

use crate::export::{Date, Export};
use crate::zone::{Hours, MIN_DAYS, MIN_HOURLY_DAYS, fits_better, zone_of_hours};
use jiff::ToSpan as _;
use std::collections::BTreeMap;
use std::future::Future;
use tidemark_model::data::calendar::Calendar;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::query::MAX_LIMIT;
use tidemark_model::query::export::{PageOutcome, PageTooLarge, Pages};
use tidemark_proto::v1;
use v1::value::Kind;

/// Most rows per query. Each has a page and a day.
pub(crate) const MAX_ROWS: usize = 1_000_000;
/// Days whose hours are compared to find the time zone. Hours exist as long as five-minute rows.
const HOURLY_DAYS: i64 = 8;
/// Zone that most products use by default.
const UTC: &str = "UTC";

/// Answers queries.
pub trait Coordinator: Sync {
    /// Error of a query that has no answer.
    type Error: Send + std::fmt::Display;

    /// Answers a query.
    fn answer(
        &self,
        query: v1::Query,
    ) -> impl Future<Output = Result<v1::Answer, AnswerError<Self::Error>>> + Send;
}

/// Error of a query.
#[derive(Debug)]
pub enum AnswerError<E> {
    /// The query has too many groups for one answer. Smaller ones follow.
    TooLarge,
    /// Follow the message of the error.
    Failed(E),
}

/// Error of a comparison.
#[derive(Debug, thiserror::Error)]
pub enum NumbersError<E> {
    /// Follow the message of the error.
    #[error("{0}")]
    Failed(E),
    /// Name the range.
    #[error("the export has no days: give its first and last day with --from and --to")]
    NoDays,
    /// Compare other days.
    #[error("the site has no views from {from} to {to}: compare days on which both products counted")]
    NoViews {
        /// First day.
        from: Date,
        /// Last day.
        to: Date,
    },
    /// Compare fewer days.
    #[error("the site has more than {0} rows of pages and days in this range: compare fewer days")]
    TooManyRows(usize),
    /// Compare fewer days.
    #[error(transparent)]
    PageTooLarge(#[from] PageTooLarge),
}

/// Events that nodes and edges counted apart from views. Unknown numbers are `None`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CountedElsewhere {
    /// Events that arrived again.
    pub duplicates: Option<u64>,
    /// Requests of browsers that ask not to be tracked.
    pub do_not_track: Option<u64>,
}

/// Site and days to compare.
#[derive(Clone, Debug, Default)]
pub struct Request {
    /// Site.
    pub site: String,
    /// First day, if not that of the export.
    pub from: Option<Date>,
    /// Last day, if not that of the export.
    pub to: Option<Date>,
    /// Time zone of the export, if known.
    pub timezone: Option<String>,
    /// The cluster does not count requests of bots.
    pub lacks_bots: bool,
    /// The cluster does not count visitors.
    pub lacks_visitors: bool,
    /// Most rows of a query, if fewer than a million.
    pub max_rows: Option<usize>,
}

/// Views per day.
pub type Days = BTreeMap<Date, u64>;

/// Numbers of a page on a day, or in the whole range.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NumbersRow {
    /// Day in the time zone of the export.
    pub day: Option<Date>,
    /// Canonical URL.
    pub url: String,
    /// Views.
    pub views: u64,
    /// Visitors.
    pub visitors: u64,
    /// Requests of bots, which are not views.
    pub bots: u64,
}

/// Tidemark's numbers for an export.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Numbers {
    /// Site.
    pub site: String,
    /// First and last day that are compared.
    pub range: Option<(Date, Date)>,
    /// Time zone of the site.
    pub site_timezone: String,
    /// Time zone of the export.
    pub timezone: String,
    /// Views per day in the time zone of the site.
    pub site_days: Days,
    /// Views per day in the time zone of the export.
    pub days: Days,
    /// Numbers per page.
    pub rows: Vec<NumbersRow>,
    /// The cluster does not count requests of bots.
    pub lacks_bots: bool,
    /// The cluster does not count visitors.
    pub lacks_visitors: bool,
    /// Rejected events of the range.
    pub rejected: u64,
    /// Other events of the range.
    pub elsewhere: CountedElsewhere,
    /// All shards answered.
    pub complete: bool,
}

impl Numbers {
    /// Returns the first bucket of the range, and the first one after it.
    pub fn buckets(&self) -> Option<(BucketStart, BucketStart)> {
        let calendar = Calendar { timezone: self.timezone.parse().ok()?, ..Calendar::default() };
        let start = |day: Date| EventTime::parse_in(&day.to_string(), EventTime::EPOCH, &calendar).ok();
        let (from, to) = self.range?;
        Some((BucketStart::containing(start(from)?), BucketStart::containing(start(to.tomorrow().ok()?)?)))
    }

    /// Queries the numbers for the days of an export.
    ///
    /// # Errors
    /// If the days are unknown or have no views, or a query fails.
    pub async fn read<C: Coordinator>(
        coordinator: &C,
        request: &Request,
        export: &Export,
    ) -> Result<Self, NumbersError<C::Error>> {
        let days = export.days();
        let from = request.from.or(days.map(|(first, _)| first)).ok_or(NumbersError::NoDays)?;
        let to = request.to.or(days.map(|(_, last)| last)).ok_or(NumbersError::NoDays)?;
        let max_rows = request.max_rows.unwrap_or(MAX_ROWS);
        let reader = Reader { coordinator, request, max_rows };
        let local = reader.days((from, to), "").await?;
        // Other products have counted for longer. Days without a view here show nothing.
        let (Some(first), Some(last)) = (local.first_day(), local.last_day()) else {
            return Err(NumbersError::NoViews { from, to });
        };
        let range =
            if export.is_daily() { local.whole_days((first, last), request, from) } else { (from, to) };
        let theirs = exported_days(export, range);
        let other = match &request.timezone {
            Some(zone) if *zone == local.timezone => None,
            Some(zone) => Some(reader.days(range, zone).await?),
            None => reader.fitting_days(range, &theirs, &local).await?,
        };
        let chosen = other.as_ref().unwrap_or(&local);
        let (rows, rejected, complete) = reader.pages(range, &chosen.timezone, export.is_daily()).await?;
        Ok(Self {
            site: request.site.clone(),
            range: Some(range),
            site_timezone: local.timezone.clone(),
            timezone: chosen.timezone.clone(),
            days: chosen.days.clone(),
            rows,
            lacks_bots: request.lacks_bots,
            lacks_visitors: request.lacks_visitors,
            rejected,
            elsewhere: CountedElsewhere::default(),
            complete: complete && local.complete && chosen.complete,
            site_days: local.days.into_iter().filter(|(day, _)| (range.0..=range.1).contains(day)).collect(),
        })
    }
}

/// Returns the views per day of an export.
fn exported_days(export: &Export, range: (Date, Date)) -> Days {
    let mut days = Days::new();
    for row in &export.rows {
        if let Some(day) = row.day.filter(|day| (range.0..=range.1).contains(day)) {
            *days.entry(day).or_default() += row.views;
        }
    }
    days
}

/// Views per day in a time zone.
struct ZoneDays {
    timezone: String,
    days: Days,
    complete: bool,
    /// Day that has not ended.
    running: Option<Date>,
}

impl ZoneDays {
    /// Leaves out the day on which the site began, if the export has earlier ones, and the day that has not ended. Both products have counted
    /// other parts of these days. Days that the request names stay, and so does the only one.
    fn whole_days(&self, (mut first, mut last): (Date, Date), request: &Request, from: Date) -> (Date, Date) {
        if request.to.is_none() && self.running == Some(last) && first < last {
            last = last.yesterday().unwrap_or(last);
        }
        if request.from.is_none() && from < first && first < last {
            first = first.tomorrow().unwrap_or(first);
        }
        (first, last)
    }

    fn first_day(&self) -> Option<Date> {
        self.days.iter().find(|(_, views)| **views > 0).map(|(day, _)| *day)
    }

    fn last_day(&self) -> Option<Date> {
        self.days.iter().rfind(|(_, views)| **views > 0).map(|(day, _)| *day)
    }
}

struct Reader<'a, C> {
    coordinator: &'a C,
    request: &'a Request,
    max_rows: usize,
}

impl<C: Coordinator> Reader<'_, C> {
    async fn days(&self, range: (Date, Date), zone: &str) -> Result<ZoneDays, NumbersError<C::Error>> {
        let table = self.read(self.query(range, zone, "1d", &["views"], &[])).await?;
        let days = table.rows.iter().filter_map(|row| Some((day(row)?, count(row, 1)))).collect();
        let v1::Facts { timezone, running_from, .. } = table.facts;
        let running = running_from.get(..10).and_then(|day| day.parse().ok());
        Ok(ZoneDays { timezone, days, complete: table.complete, running })
    }

    /// Returns the days of another zone than the site's, if they fit those of an export much better.
    async fn fitting_days(
        &self,
        range: (Date, Date),
        theirs: &Days,
        local: &ZoneDays,
    ) -> Result<Option<ZoneDays>, NumbersError<C::Error>> {
        if let Some(zone) = self.zone_by_hours(range, theirs, local).await? {
            let other = self.days(range, &zone).await?;
            // The site's zone may have another name.
            let is_same = theirs.keys().all(|day| other.days.get(day) == local.days.get(day));
            return Ok((!is_same).then_some(other));
        }
        if local.timezone == UTC || theirs.len() < MIN_DAYS {
            return Ok(None);
        }
        let utc = self.days(range, UTC).await?;
        Ok(fits_better(theirs, &utc.days, &local.days).then_some(utc))
    }

    /// Finds the zone of an export from the views per hour of its last days.
    async fn zone_by_hours(
        &self,
        range: (Date, Date),
        theirs: &Days,
        local: &ZoneDays,
    ) -> Result<Option<String>, NumbersError<C::Error>> {
        let first = range.1.checked_sub((HOURLY_DAYS - 1).days()).map_or(range.0, |first| first.max(range.0));
        let theirs: Days = theirs.range(first..).map(|(day, views)| (*day, *views)).collect();
        if theirs.len() < MIN_HOURLY_DAYS {
            return Ok(None);
        }
        // Days of other zones begin up to a day earlier, and end up to a day later.
        let around = (first.yesterday().unwrap_or(first), range.1.tomorrow().unwrap_or(range.1));
        // The export may include requests of bots.
        let measures: &[&str] = if self.request.lacks_bots { &["views"] } else { &["views", "requests"] };
        let table = self.read(self.query(around, UTC, "1h", measures, &[])).await?;
        if !table.facts.other_days.is_empty() {
            return Ok(None);
        }
        let hour =
            |row| Some(EventTime::parse_rfc3339(text(row, 0)).ok()?.as_unix_ms().div_euclid(3_600_000));
        let hours = (1..=measures.len())
            .map(|at| table.rows.iter().filter_map(|row| Some((hour(row)?, count(row, at)))).collect());
        Ok(zone_of_hours(&theirs, &hours.collect::<Vec<Hours>>(), &local.days))
    }

    /// Returns views, visitors and requests of bots per page, the number of rejected events, and whether all are complete.
    async fn pages(
        &self,
        range: (Date, Date),
        zone: &str,
        daily: bool,
    ) -> Result<(Vec<NumbersRow>, u64, bool), NumbersError<C::Error>> {
        let granularity = if daily { "1d" } else { "all" };
        let at = usize::from(daily);
        let measures: &[&str] = if self.request.lacks_visitors { &["views"] } else { &["views", "visitors"] };
        let query = self.query(range, zone, granularity, measures, &["url"]);
        let views = self.read(query).await?;
        let bots = v1::Query {
            filters: vec![v1::Filter {
                dimension: "device".to_owned(),
                r#in: vec!["bot".to_owned()],
                ..v1::Filter::default()
            }],
            ..self.query(range, zone, granularity, &["requests"], &["url"])
        };
        let bots = if self.request.lacks_bots {
            Table { complete: true, ..Table::default() }
        } else {
            self.read(bots).await?
        };
        let mut rows: BTreeMap<(Option<Date>, String), NumbersRow> = BTreeMap::new();
        let mut add = |row: &v1::Row, add: &dyn Fn(&mut NumbersRow)| {
            let day = day(row).filter(|_| daily);
            let url = text(row, at).to_owned();
            let entry = rows.entry((day, url.clone()));
            add(entry.or_insert_with(|| NumbersRow { day, url, ..NumbersRow::default() }));
        };
        for row in &views.rows {
            add(row, &|numbers| (numbers.views, numbers.visitors) = (count(row, at + 1), count(row, at + 2)));
        }
        for row in &bots.rows {
            add(row, &|numbers| numbers.bots = count(row, at + 1));
        }
        Ok((rows.into_values().collect(), views.facts.rejected, views.complete && bots.complete))
    }

    async fn read(&self, query: v1::Query) -> Result<Table, NumbersError<C::Error>> {
        read_table(self.coordinator, query, self.max_rows).await
    }

    fn query(
        &self,
        (from, to): (Date, Date),
        timezone: &str,
        granularity: &str,
        measures: &[&str],
        group_by: &[&str],
    ) -> v1::Query {
        let texts = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect();
        v1::Query {
            site: self.request.site.clone(),
            from: from.to_string(),
            to: to.tomorrow().unwrap_or(to).to_string(),
            granularity: granularity.to_owned(),
            measures: texts(measures),
            group_by: texts(group_by),
            timezone: timezone.to_owned(),
            ..v1::Query::default()
        }
    }
}

/// All rows of a query.
#[derive(Default)]
pub(crate) struct Table {
    pub(crate) rows: Vec<v1::Row>,
    /// Facts of the first page.
    pub(crate) facts: v1::Facts,
    pub(crate) complete: bool,
    /// The coordinator's region, if another one has answered for it.
    pub(crate) instead_of: String,
}

/// Reads the rows of a query that fit into one answer.
pub(crate) async fn read_page<C: Coordinator>(
    coordinator: &C,
    query: v1::Query,
) -> Result<Table, NumbersError<C::Error>> {
    match coordinator.answer(v1::Query { limit: MAX_LIMIT as u32, ..query }).await {
        Ok(v1::Answer { rows, facts, .. }) => {
            let facts = facts.unwrap_or_default();
            Ok(Table { rows, complete: facts.complete, instead_of: facts.instead_of.clone(), facts })
        }
        Err(AnswerError::TooLarge) => Err(PageTooLarge.into()),
        Err(AnswerError::Failed(error)) => Err(NumbersError::Failed(error)),
    }
}

/// Reads all rows of a query, page by page.
pub(crate) async fn read_table<C: Coordinator>(
    coordinator: &C,
    query: v1::Query,
    max_rows: usize,
) -> Result<Table, NumbersError<C::Error>> {
    let mut pages = Pages::of(query);
    let mut table = Table { complete: true, ..Table::default() };
    while let Some(query) = pages.next_query() {
        let answer = match coordinator.answer(query).await {
            Ok(answer) => answer,
            Err(AnswerError::TooLarge) => {
                pages.split()?;
                continue;
            }
            Err(AnswerError::Failed(error)) => return Err(NumbersError::Failed(error)),
        };
        if matches!(pages.judge(&answer)?, PageOutcome::Repeat(_) | PageOutcome::Split) {
            continue;
        }
        let facts = answer.facts.unwrap_or_default();
        if table.rows.len() + answer.rows.len() > max_rows {
            return Err(NumbersError::TooManyRows(max_rows));
        }
        table.complete &= facts.complete;
        if !facts.instead_of.is_empty() {
            table.instead_of.clone_from(&facts.instead_of);
        }
        if table.facts.timezone.is_empty() {
            table.facts = facts;
        }
        table.rows.extend(answer.rows);
    }
    Ok(table)
}

/// Returns the day of a row whose first value is a local time.
pub(crate) fn day(row: &v1::Row) -> Option<Date> {
    text(row, 0).get(..10)?.parse().ok()
}

pub(crate) fn text(row: &v1::Row, at: usize) -> &str {
    match row.values.get(at).and_then(|value| value.kind.as_ref()) {
        Some(Kind::Text(text)) => text,
        _ => "",
    }
}

pub(crate) fn count(row: &v1::Row, at: usize) -> u64 {
    match row.values.get(at).and_then(|value| value.kind.as_ref()) {
        Some(Kind::Integer(count)) => *count,
        // Many visitors are an estimate.
        Some(Kind::Number(estimate)) => estimate.round() as u64,
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_days_are_compared_unless_the_request_names_others() {
        let day = |day: i8| Date::constant(2026, 12, day);
        let local =
            ZoneDays { timezone: UTC.into(), days: Days::new(), complete: true, running: Some(day(22)) };
        let named = |from, to| Request { from, to, ..Request::default() };
        for (range, request, exported_from, expected) in [
            ((10, 22), named(None, None), 1, (11, 21)),
            ((10, 20), named(None, None), 10, (10, 20)),
            ((10, 22), named(Some(day(1)), Some(day(22))), 1, (10, 22)),
            ((22, 22), named(None, None), 1, (22, 22)),
            ((21, 22), named(None, None), 1, (21, 21)),
        ] {
            let days = local.whole_days((day(range.0), day(range.1)), &request, day(exported_from));
            assert_eq!(days, (day(expected.0), day(expected.1)), "{range:?} {request:?}");
        }
    }
}
