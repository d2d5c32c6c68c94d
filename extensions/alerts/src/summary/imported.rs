//! Days of a summary that another product has counted. They end at the first own view, so no day counts twice.

use super::has_several;
use super::read::{TOP, ask_versus};
use crate::config::VIEWS;
use crate::detection::summary::{SummaryInterval, SummaryPeriod};
use crate::reading::views::ReadError;
use serde_json::{Value, json};
use tidemark_coordinator::CoordinatorApi;
use tidemark_model::data::web::canonical::NO_PAGE;
use tidemark_model::owner::import::IMPORTED_VIEWS;
use tidemark_proto::v1;

#[derive(Clone, Debug, Default)]
pub(super) struct ImportedDays {
    pub(super) views: u64,
    /// Most viewed pages, with their views.
    pub(super) pages: Vec<(String, u64)>,
    /// Own and imported views of the week or month before, if it has imported ones.
    pub(super) earlier_total: Option<u64>,
}

/// Views of a period.
struct PeriodViews {
    own: u64,
    imported: u64,
    /// End of the imported days.
    end: String,
}

impl PeriodViews {
    async fn read(api: &CoordinatorApi, period: &v1::Query) -> Result<Self, ReadError> {
        let days = ask_versus(api, &v1::Query { granularity: "1d".to_owned(), ..period.clone() }, "").await?;
        let first_own = days.iter().find(|day| day.count(VIEWS) > 0);
        // Sites begin to count on different days.
        let counted = days.iter().take_while(|day| has_several(&period.site) || day.count(VIEWS) == 0);
        Ok(Self {
            own: days.iter().map(|day| day.count(VIEWS)).sum(),
            imported: counted.map(|day| day.count(IMPORTED_VIEWS)).sum(),
            end: first_own.map_or(period.to.as_str(), |day| day.text("time")).to_owned(),
        })
    }
}

impl ImportedDays {
    /// Returns `None` if neither the period nor the one that it is compared with has imported days. For several sites, the result has no numbers.
    pub(super) async fn read(
        api: &CoordinatorApi,
        totals: &v1::Query,
        interval: SummaryInterval,
        period: SummaryPeriod,
    ) -> Result<Option<Self>, ReadError> {
        // Imported days have no dimensions that a filter could select.
        if api.schema().measure(IMPORTED_VIEWS).is_none() || !totals.filters.is_empty() {
            return Ok(None);
        }
        let query =
            v1::Query { measures: [IMPORTED_VIEWS, VIEWS].map(str::to_owned).to_vec(), ..totals.clone() };
        let calendar = api.calendar(&query.site);
        let [from, to] = [period.from, period.to].map(|time| match interval {
            SummaryInterval::Monthly => calendar.add_months(time, -1).to_string(),
            SummaryInterval::Daily | SummaryInterval::Weekly => calendar.add_days(time, -7).to_string(),
        });
        let current = PeriodViews::read(api, &query).await?;
        // If the earlier period cannot be read, the summary compares nothing anyway.
        let earlier = PeriodViews::read(api, &v1::Query { from, to, ..query.clone() }).await.ok();
        let earlier_total =
            earlier.filter(|views| views.imported > 0).map(|views| views.own + views.imported);
        if current.imported == 0 && earlier_total.is_none() {
            return Ok(None);
        } else if has_several(&query.site) {
            return Ok(Some(Self::default()));
        }
        let mut pages = Vec::new();
        if current.imported > 0 {
            let top = v1::Query { to: current.end, group_by: vec!["url".to_owned()], limit: TOP, ..query };
            let top = ask_versus(api, &top, "").await?;
            pages.extend(top.iter().map(|row| (row.text("url").to_owned(), row.count(IMPORTED_VIEWS))));
            pages.retain(|(url, views)| *views > 0 && url != NO_PAGE);
        }
        Ok(Some(Self { views: current.imported, pages, earlier_total }))
    }

    pub(super) fn details(&self) -> Value {
        let top: Value =
            self.pages.iter().map(|(url, views)| json!({ "url": url, "views": views })).collect();
        json!({ "views": self.views, "top": top, "earlierTotal": self.earlier_total })
    }
}
