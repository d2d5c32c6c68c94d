//! Queries of a summary.
//!
//! Owns: the numbers of the period, and those of the same period in earlier weeks.
//! Does not own: their comparison (`usual`).
//!
//! Incomplete numbers are never compared, because missing views would look like fewer views.

use super::usual::{self, MAX_WEEKS, Usual};
use super::{Compared, Summary, TopEntry, date_part, group};
use crate::config::{VIEWS, VISITORS};
use crate::detection::summary::{SummaryInterval, SummaryPeriod};
use crate::reading::pages::Headlines;
use crate::reading::rows::{Rows, one_of};
use crate::reading::views::ReadError;
use std::collections::{BTreeMap, BTreeSet};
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

    fn dates(&self, weeks_ago: i64) -> Vec<String> {
        let calendar = self.api.calendar(self.site);
        let mut dates = Vec::new();
        let mut day = self.period.from;
        while day < self.period.to {
            dates.push(date_part(&calendar.format(calendar.add_days(day, -7 * weeks_ago))));
            day = calendar.add_days(day, 1);
        }
        dates
    }

    /// Returns the numbers of the earlier weeks whose period was counted in full, from 1 for the last week.
    async fn counted_weeks(&self, filters: &[v1::Filter]) -> Result<Vec<i64>, ReadError> {
        let calendar = self.api.calendar(self.site);
        let mut counted_dates = BTreeSet::new();
        for weeks_ago in 1..=MAX_WEEKS {
            let days = v1::Query {
                // Views on the day before the period prove that counting had begun.
                from: calendar.add_days(self.period.from, -7 * weeks_ago - 1).to_string(),
                granularity: "1d".to_owned(),
                measures: vec![VIEWS.to_owned()],
                filters: filters.to_vec(),
                ..self.totals(weeks_ago)
            };
            let days = Rows::read(self.api, &days).await?;
            if days.lacks_shards {
                return Err(ReadError::Incomplete);
            }
            for day in days.rows {
                if days.is_complete && day.count(0) > 0 {
                    counted_dates.insert(date_part(day.group(0)));
                }
            }
        }
        Ok((1..=MAX_WEEKS)
            .filter(|&week| usual::is_counted_in_full(&self.dates(week), &counted_dates))
            .collect())
    }

    /// Repeats a query for the last week, and for the counted ones.
    async fn earlier_weeks(
        &self,
        query: v1::Query,
        counted: &[i64],
    ) -> Result<BTreeMap<i64, Rows>, ReadError> {
        let mut weeks = BTreeMap::new();
        for weeks_ago in (1..=MAX_WEEKS).filter(|week| *week == 1 || counted.contains(week)) {
            let v1::Query { from, to, .. } = self.totals(weeks_ago);
            weeks.insert(weeks_ago, self.complete(v1::Query { from, to, ..query.clone() }).await?);
        }
        Ok(weeks)
    }

    async fn compare_top(&self, top: &mut [TopEntry], counted_weeks: &[i64]) -> Result<(), ReadError> {
        if top.is_empty() {
            return Ok(());
        }
        let dimension = group(self.site);
        let filters = vec![one_of(dimension, top.iter().map(|entry| entry.views.name.clone()).collect())];
        let weeks = self
            .earlier_weeks(v1::Query { filters, ..self.grouped(0, dimension, TOP) }, counted_weeks)
            .await?;
        for TopEntry { views, .. } in top {
            let name = &views.name;
            let counted = if self.site == ALL_SITES {
                // Each site has its own first day.
                self.counted_weeks(&[one_of(dimension, vec![name.clone()])]).await?
            } else {
                counted_weeks.to_vec()
            };
            views.week_earlier = Some(weeks[&1].count_of(name));
            views.usual = Usual::since_first_count(
                counted.iter().filter_map(|week| Some(weeks.get(week)?.count_of(name))),
            );
        }
        Ok(())
    }

    async fn compare(&self, mut summary: Summary) -> Result<Summary, ReadError> {
        let counted_weeks = self.counted_weeks(&[]).await?;
        let weeks = self.earlier_weeks(self.totals(0), &counted_weeks).await?;
        for (at, total) in summary.totals.iter_mut().enumerate() {
            total.week_earlier = Some(weeks[&1].total(at));
            total.usual = Usual::since_first_count(counted_weeks.iter().map(|week| weeks[week].total(at)));
        }
        self.compare_top(&mut summary.top, &counted_weeks).await?;
        let site_views = summary.totals.first().map_or(0, |views| views.value);
        for dimension in DIMENSIONS {
            if site_views == 0 || self.api.schema().dimension_index(dimension).is_none() {
                continue;
            }
            let current = self.complete(self.grouped(0, dimension, VALUES)).await?;
            let mut earlier = Vec::new();
            for &weeks_ago in &counted_weeks {
                earlier.push(self.complete(self.grouped(weeks_ago, dimension, VALUES)).await?);
            }
            for change in usual::changes(&current, &earlier, site_views) {
                summary.changes.push((dimension, change));
            }
        }
        summary.weeks = Some(counted_weeks.len());
        Ok(summary)
    }
}
