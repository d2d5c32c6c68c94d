//! Days of a summary that another product has counted. They end at the first own view, so no day counts twice.

use super::read::{TOP, ask_versus};
use crate::config::VIEWS;
use crate::reading::views::ReadError;
use serde_json::{Value, json};
use tidemark_coordinator::CoordinatorApi;
use tidemark_model::data::calendar::ALL_SITES;
use tidemark_model::owner::correction::IMPORTED_VIEWS;
use tidemark_proto::v1;

#[derive(Clone, Debug)]
pub(super) struct ImportedDays {
    pub(super) views: u64,
    /// Most viewed pages, with their views.
    pub(super) pages: Vec<(String, u64)>,
}

impl ImportedDays {
    pub(super) async fn read(api: &CoordinatorApi, period: &v1::Query) -> Result<Option<Self>, ReadError> {
        if period.site == ALL_SITES || api.schema().measure(IMPORTED_VIEWS).is_none() {
            return Ok(None);
        }
        let measures = [IMPORTED_VIEWS, VIEWS].map(str::to_owned).to_vec();
        let query = v1::Query { measures, ..period.clone() };
        let days = ask_versus(api, &v1::Query { granularity: "1d".to_owned(), ..query.clone() }, "").await?;
        let views =
            days.iter().take_while(|day| day.count(VIEWS) == 0).map(|day| day.count(IMPORTED_VIEWS)).sum();
        if views == 0 {
            return Ok(None);
        }
        let to = days
            .iter()
            .find(|day| day.count(VIEWS) > 0)
            .map_or(period.to.as_str(), |day| day.text("time"))
            .to_owned();
        let top =
            ask_versus(api, &v1::Query { to, group_by: vec!["url".to_owned()], limit: TOP, ..query }, "")
                .await?;
        let pages = top.iter().map(|row| (row.text("url").to_owned(), row.count(IMPORTED_VIEWS)));
        Ok(Some(Self { views, pages: pages.filter(|&(_, views)| views > 0).collect() }))
    }

    pub(super) fn details(&self) -> Value {
        let top: Value =
            self.pages.iter().map(|(url, views)| json!({ "url": url, "views": views })).collect();
        json!({ "views": self.views, "top": top })
    }
}
