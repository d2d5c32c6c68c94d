//! Queries of a summary.
//!
//! Owns: the numbers of the period, and those of the same period in earlier weeks.
//! Does not own: their comparison (`usual`).
//!
//! Incomplete numbers are never compared, because missing views would look like fewer views.

use super::usual::{self, MAX_WEEKS, Usual};
use super::{Compared, Summary, TopEntry, group};
use crate::config::{VIEWS, VISITORS};
use crate::detection::summary::{SummaryInterval, SummaryPeriod};
use crate::reading::pages::Headlines;
use crate::reading::rows::{Rows, one_of};
use crate::reading::views::ReadError;
use tidemark_coordinator::{AnswerError, CoordinatorApi};
use tidemark_model::data::calendar::ALL_SITES;
use tidemark_proto::v1;

/// Pages or sites in a summary.
const TOP: u32 = 10;
/// Dimensions whose changes are told, if the schema has them.
const DIMENSIONS: [&str; 2] = ["source", "section"];
/// Values of such a dimension in a period. Any further one has less than a thousandth of the views.
const VALUES: u32 = 1_000;

struct SummaryReader<'a> {
    api: &'a CoordinatorApi,
    site: &'a str,
    period: SummaryPeriod,
}

impl Summary {
    /// Reads the numbers of a period, and compares them with earlier weeks as far as possible.
    pub(crate) async fn read(
        api: &CoordinatorApi,
        site: &str,
        interval: SummaryInterval,
        period: SummaryPeriod,
    ) -> Result<Self, AnswerError> {
        let reader = SummaryReader { api, site, period };
        let query = reader.totals(0);
        let totals = Rows::read(api, &query).await?;
        let top = Rows::read(api, &reader.grouped(0, group(site), TOP)).await?;
        let mut urls = Vec::new();
        if site != ALL_SITES {
            urls.extend(top.rows.iter().map(|row| row.group(0).to_owned()));
        }
        let headlines = Headlines::read(api, &query, urls, 0).await?;
        let alone =
            |name: &str, value| Compared { name: name.to_owned(), value, week_earlier: None, usual: None };
        let entries = top.rows.iter().map(|row| TopEntry {
            views: alone(row.group(0), row.count(0)),
            headline: headlines.of(row.group(0)),
        });
        let summary = Self {
            site: site.to_owned(),
            calendar: api.calendar(site),
            interval,
            period,
            totals: query.measures.iter().zip(0..).map(|(name, at)| alone(name, totals.total(at))).collect(),
            top: entries.collect(),
            changes: Vec::new(),
            weeks: None,
            is_complete: totals.is_complete && top.is_complete && headlines.is_complete,
        };
        if !summary.is_complete {
            return Ok(summary);
        }
        match reader.compare(summary.clone()).await {
            Ok(compared) => Ok(compared),
            Err(error) => {
                tracing::warn!(site, %error, "cannot read earlier weeks for a summary");
                Ok(summary)
            }
        }
    }
}

impl SummaryReader<'_> {
    fn totals(&self, weeks_ago: i64) -> v1::Query {
        let calendar = self.api.calendar(self.site);
        let measures = [VIEWS, VISITORS].into_iter().filter(|name| self.api.schema().measure(name).is_some());
        v1::Query {
            site: self.site.to_owned(),
            from: calendar.add_days(self.period.from, -7 * weeks_ago).to_string(),
            to: calendar.add_days(self.period.to, -7 * weeks_ago).to_string(),
            measures: measures.map(str::to_owned).collect(),
            ..v1::Query::default()
        }
    }

    fn grouped(&self, weeks_ago: i64, dimension: &str, limit: u32) -> v1::Query {
        let group_by = vec![dimension.to_owned()];
        v1::Query { measures: vec![VIEWS.to_owned()], group_by, limit, ..self.totals(weeks_ago) }
    }

    async fn complete(&self, query: v1::Query) -> Result<Rows, ReadError> {
        let rows = Rows::read(self.api, &query).await?;
        if rows.is_complete { Ok(rows) } else { Err(ReadError::Incomplete) }
    }

    async fn compare(&self, mut summary: Summary) -> Result<Summary, ReadError> {
        let mut totals = Vec::new();
        let mut top = Vec::new();
        // A week without views was before the site's first event, or during an outage of its tracker.
        let mut weeks_with_views = Vec::new();
        let names: Vec<String> = summary.top.iter().map(|entry| entry.views.name.clone()).collect();
        for weeks_ago in 1..=MAX_WEEKS {
            let week = self.complete(self.totals(weeks_ago)).await?;
            let mut entries = Rows::default();
            if week.total(0) > 0 {
                weeks_with_views.push(weeks_ago);
                if !names.is_empty() {
                    let filters = vec![one_of(group(self.site), names.clone())];
                    let query = v1::Query { filters, ..self.grouped(weeks_ago, group(self.site), TOP) };
                    entries = self.complete(query).await?;
                }
            }
            totals.push(week);
            top.push(entries);
        }
        for (at, total) in summary.totals.iter_mut().enumerate() {
            total.set_earlier(totals.iter().map(|week| week.total(at)).collect());
        }
        for TopEntry { views, .. } in &mut summary.top {
            let weeks = top.iter().map(|week| week.count_of(&views.name)).collect();
            views.set_earlier(weeks);
        }
        let site_views = summary.totals.first().map_or(0, |views| views.value);
        for dimension in DIMENSIONS {
            if site_views == 0 || self.api.schema().dimension_index(dimension).is_none() {
                continue;
            }
            let current = self.complete(self.grouped(0, dimension, VALUES)).await?;
            let mut earlier = Vec::new();
            for &weeks_ago in &weeks_with_views {
                earlier.push(self.complete(self.grouped(weeks_ago, dimension, VALUES)).await?);
            }
            for change in usual::changes(&current, &earlier, site_views) {
                summary.changes.push((dimension, change));
            }
        }
        summary.weeks = Some(weeks_with_views.len());
        Ok(summary)
    }
}

impl Compared {
    /// Sets the numbers of earlier weeks, the last week first. Weeks with 0 do not count: the page did not exist yet.
    fn set_earlier(&mut self, weeks: Vec<u64>) {
        self.week_earlier = weeks.first().copied();
        self.usual = Usual::of(weeks.into_iter().filter(|&value| value > 0));
    }
}
