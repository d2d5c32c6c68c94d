//! Queries of a summary.
//!
//! The period is asked for by itself first, so that a summary has its numbers even if earlier weeks cannot be read.

use super::goal::GoalSummary;
use super::imported::ImportedDays;
use super::{Compared, Summary, TopEntry, Usual, group};
use super::{ListedPage, has_several};
use crate::config::{VIEWS, VISITORS};
use crate::detection::summary::{SummaryInterval, SummaryPeriod};
use crate::reading::pages::{self, HEADLINE, TITLE};
use crate::reading::rows::{Row, Rows, corrections};
use crate::reading::views::ReadError;
use crate::reading::why;
use futures::future::{OptionFuture, join_all};
use std::cmp::Reverse;
use tidemark_coordinator::{AnswerError, CoordinatorApi};
use tidemark_model::data::web::canonical::is_site_list;
use tidemark_model::data::web::visits::VISIT_SOURCE;
use tidemark_model::query::MAX_LIMIT;
use tidemark_model::query::condition::filter_by;
use tidemark_model::usual::{Part, STORY_COLUMNS, USUAL, Verdict};
use tidemark_proto::v1;

/// Pages or sites in a summary.
pub(super) const TOP: u32 = 10;
/// Dimensions of the field `changes`, if the schema has them.
const DIMENSIONS: [&str; 2] = ["source", "section"];
/// Changes of one dimension.
const MAX_CHANGES: usize = 3;
/// Smallest change that is listed, as a share of the site's views.
const MIN_SHARE_OF_SITE: f64 = 0.02;

impl Summary {
    /// Reads the numbers of a period, and compares them with earlier weeks as far as possible.
    ///
    /// The summary of a part may go to an outsider. So it has no goal, no revenue, and no corrections, which name other pages and orders.
    pub(crate) async fn read(
        api: &CoordinatorApi,
        site: &str,
        view: &v1::SavedView,
        interval: SummaryInterval,
        period: SummaryPeriod,
    ) -> Result<Self, AnswerError> {
        let measures = [VIEWS, VISITORS].into_iter().filter(|name| api.schema().measure(name).is_some());
        let query = v1::Query {
            site: site.to_owned(),
            from: period.from.to_string(),
            to: period.to.to_string(),
            measures: measures.map(str::to_owned).collect(),
            filters: view.filters.clone(),
            ..v1::Query::default()
        };
        let mut list = views_by(&query, group(site), TOP);
        if !has_several(site) && api.schema().dimension_index(TITLE).is_some() {
            list.group_by.push(HEADLINE.to_owned());
        }
        let totals = Rows::read(api, &query).await?;
        let top = Rows::read(api, &list).await?;
        let by_page = is_site_list(site).then(|| page_list(api, &query, "url", VIEWS, TOP));
        let by_page =
            OptionFuture::from(by_page.as_ref().map(|list| Rows::read(api, list))).await.transpose()?;
        let goal = GoalSummary::read(api, &query).await.unwrap_or_else(|error| {
            tracing::warn!(site, %error, "cannot read the goal for a summary");
            None
        });
        let imported = ImportedDays::read(api, &query, interval, period).await;
        let entries = top.iter().filter(|row| row.count(VIEWS) > 0).map(|row| TopEntry {
            views: Compared::new(row.text(group(site)), row.count(VIEWS)),
            headline: pages::headline(row.text(HEADLINE)),
            median: None,
        });
        let mut summary = Self {
            site: site.to_owned(),
            view: view.clone(),
            calendar: api.calendar(site),
            interval,
            period,
            totals: query.measures.iter().map(|name| Compared::new(name, totals.total(name))).collect(),
            top: entries.collect(),
            pages: by_page.iter().flat_map(|rows| listed_pages(rows, "url", VIEWS)).collect(),
            goal,
            reasons: Vec::new(),
            changes: Vec::new(),
            weeks: None,
            is_earlier_counted: false,
            has_daily_visitors: totals.has_daily_visitors(),
            is_complete: totals.is_complete()
                && top.is_complete()
                && by_page.iter().all(Rows::is_complete)
                && imported.is_ok(),
            imported: imported.unwrap_or_default(),
            corrections: corrections(&top.0).collect(),
        };
        if summary.is_complete {
            match summary.clone().compare(api, &query).await {
                Ok(compared) => summary = compared,
                Err(error) => tracing::warn!(site, %error, "cannot read earlier weeks for a summary"),
            }
        }
        if !view.filters.is_empty() {
            summary.corrections.clear();
        }
        Ok(summary)
    }

    async fn compare(mut self, api: &CoordinatorApi, totals: &v1::Query) -> Result<Self, ReadError> {
        if self.interval == SummaryInterval::Monthly {
            return self.compare_month(api, totals).await;
        }
        let usual = ask_versus(api, totals, USUAL).await?;
        self.corrections.extend(corrections(&usual.0));
        let last_week = ask_versus(api, totals, "week").await?;
        for total in &mut self.totals {
            total.earlier = Some(last_week.total(&format!("versus.{}", total.name)));
            total.usual = usual.iter().next().and_then(|row| Usual::read(row, &total.name));
        }
        self.weeks = Some(usual.total(&Part::Samples.column(VIEWS)));
        self.is_earlier_counted = last_week.is_earlier_counted();
        self.compare_top(api, totals).await?;
        let site_views = usual.total(VIEWS);
        for dimension in DIMENSIONS {
            if site_views > 0 && api.schema().dimension_index(dimension).is_some() {
                let field = if dimension == "source" && has_visits(api, totals).await? {
                    VISIT_SOURCE
                } else {
                    dimension
                };
                let rows = ask_versus(api, &views_by(totals, field, MAX_LIMIT as u32), USUAL).await?;
                self.changes
                    .extend(changes(&rows, field, site_views).into_iter().map(|change| (dimension, change)));
            }
        }
        self.reasons = self.read_reasons(api, totals).await;
        Ok(self)
    }

    async fn read_reasons(&self, api: &CoordinatorApi, totals: &v1::Query) -> Vec<v1::Why> {
        let views = v1::Query { measures: vec![VIEWS.to_owned()], ..totals.clone() };
        let mut reading = Vec::new();
        if self.totals.first().is_some_and(Compared::is_unusual) {
            reading.push(why::for_total(api, &views));
        }
        if let Some(goal) = self.goal.as_ref().filter(|goal| goal.total.is_unusual()) {
            reading.push(why::for_total(api, &goal.query));
        }
        join_all(reading).await.into_iter().flatten().collect()
    }

    /// Months differ in their lengths and weekdays, so they have no usual.
    async fn compare_month(mut self, api: &CoordinatorApi, totals: &v1::Query) -> Result<Self, ReadError> {
        // As one time step, the month stands beside that of the calendar, and not beside the days four weeks earlier.
        let granularity = self.interval.granularity().name().to_owned();
        let months =
            ask_versus(api, &v1::Query { granularity, fill: Some(true), ..totals.clone() }, "month").await?;
        self.is_earlier_counted = months.is_earlier_counted();
        for total in &mut self.totals {
            total.earlier = self.is_earlier_counted.then(|| months.total(&format!("versus.{}", total.name)));
        }
        if let Some(goal) = &mut self.goal {
            goal.total.usual = None;
        }
        self.corrections.extend(corrections(&months.0));
        Ok(Self { weeks: Some(0), ..self })
    }

    async fn compare_top(&mut self, api: &CoordinatorApi, totals: &v1::Query) -> Result<(), ReadError> {
        if self.top.is_empty() {
            return Ok(());
        }
        let field = group(&self.site);
        let mut list = views_by(totals, field, MAX_LIMIT as u32);
        list.filters.push(filter_by(field, self.top.iter().map(|entry| &entry.views.name)));
        let usual = ask_versus(api, &list, USUAL).await?;
        let last_week = ask_versus(api, &list, "week").await?;
        // As one time step, the period stands beside earlier weeks for stories as well.
        list.granularity = self.interval.granularity().name().to_owned();
        let weeks = ask_versus(api, &list, USUAL).await?;
        for TopEntry { views, median, .. } in &mut self.top {
            *median = weeks.find(field, &views.name).and_then(|row| row.number(&Part::Usual.column(VIEWS)));
            views.earlier = last_week.find(field, &views.name).map(|row| row.count("versus.views"));
            views.usual = usual.find(field, &views.name).and_then(|row| Usual::read(row, VIEWS));
            // A verdict by age comes from all stories of the site, also from those outside of the filters.
            views.usual.take_if(|usual| usual.story_views.is_some() && !totals.filters.is_empty());
        }
        Ok(())
    }
}

impl Compared {
    pub(super) fn new(name: &str, value: u64) -> Self {
        Self { name: name.to_owned(), value, earlier: None, usual: None }
    }

    fn is_unusual(&self) -> bool {
        self.usual.is_some_and(|usual| matches!(usual.verdict, Some(Verdict::Better | Verdict::Weaker)))
    }
}

impl Usual {
    pub(super) fn read(row: Row<'_>, measure: &str) -> Option<Self> {
        let [story_views, ..] = STORY_COLUMNS;
        Some(Self {
            median: row.number(&Part::Usual.column(measure))?,
            verdict: Verdict::from_name(row.text(&Part::Verdict.column(measure))),
            story_views: row.number(story_views),
        })
    }
}

/// Returns the query for the first pages in a field, with their sites and headlines.
pub(super) fn page_list(
    api: &CoordinatorApi,
    totals: &v1::Query,
    field: &str,
    measure: &str,
    limit: u32,
) -> v1::Query {
    let mut group_by = vec!["site".to_owned(), field.to_owned()];
    group_by.extend(api.schema().dimension_index(TITLE).map(|_| format!("{field}.{TITLE}")));
    v1::Query { measures: vec![measure.to_owned()], group_by, limit, ..totals.clone() }
}

/// Reads the answer to a [`page_list`].
pub(super) fn listed_pages(rows: &Rows, field: &str, measure: &str) -> Vec<ListedPage> {
    let pages = rows.iter().filter(|row| row.count(measure) > 0).map(|row| ListedPage {
        site: row.text("site").to_owned(),
        url: row.text(field).to_owned(),
        headline: pages::headline(row.text(&format!("{field}.{TITLE}"))),
        count: row.count(measure),
    });
    pages.collect()
}

fn views_by(totals: &v1::Query, field: &str, limit: u32) -> v1::Query {
    v1::Query { measures: vec![VIEWS.to_owned()], group_by: vec![field.to_owned()], limit, ..totals.clone() }
}

/// Returns true if most views of a period have visits. Their sources count then, as in the dashboard: a payment provider is none.
async fn has_visits(api: &CoordinatorApi, totals: &v1::Query) -> Result<bool, ReadError> {
    const VISIT_VIEWS: &str = "visit_views";
    if api.schema().dimension_index(VISIT_SOURCE).is_none() {
        return Ok(false);
    }
    let mut sources = views_by(totals, VISIT_SOURCE, MAX_LIMIT as u32);
    if api.schema().measure(VISIT_VIEWS).is_some() {
        sources.measures.push(VISIT_VIEWS.to_owned());
    }
    let rows = ask_versus(api, &sources, "").await?;
    let views: u64 = rows.iter().map(|row| row.count(VIEWS)).sum();
    let without_visit =
        rows.find(VISIT_SOURCE, "").map_or(0, |row| row.count(VIEWS).saturating_sub(row.count(VISIT_VIEWS)));
    Ok(2 * without_visit < views)
}

pub(super) async fn ask_versus(
    api: &CoordinatorApi,
    query: &v1::Query,
    versus: &str,
) -> Result<Rows, ReadError> {
    let rows = Rows::read(api, &v1::Query { versus: versus.to_owned(), ..query.clone() }).await?;
    if rows.is_complete() { Ok(rows) } else { Err(ReadError::Incomplete) }
}

/// Returns the values of a dimension that did better or weaker than usual, the largest change first.
pub(super) fn changes(rows: &Rows, dimension: &str, site_views: u64) -> Vec<Compared> {
    let mut changes = Vec::new();
    for row in rows.iter().filter(|row| !row.text(dimension).is_empty()) {
        let Some(usual) = Usual::read(row, VIEWS) else { continue };
        let views = Compared { usual: Some(usual), ..Compared::new(row.text(dimension), row.count(VIEWS)) };
        let difference = views.value.abs_diff(usual.median);
        if views.is_unusual() && difference as f64 >= site_views as f64 * MIN_SHARE_OF_SITE {
            changes.push((difference, views));
        }
    }
    changes.sort_by_key(|&(difference, _)| Reverse(difference));
    changes.into_iter().take(MAX_CHANGES).map(|(_, change)| change).collect()
}
