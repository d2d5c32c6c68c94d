//! First goal of a site in a summary: its conversions, its revenue, and the pages that won most conversions.
//!
//! The last story of a visit gets the credit. A site without stories, such as a shop, credits the first page.

use super::read::{ask_versus, listed_pages, page_list};
use super::{Compared, ListedPage, Usual};
use crate::config::VIEWS;
use crate::reading::pages::{PUBLISHED_AT, TITLE};
use crate::reading::rows::has_value;
use crate::reading::views::ReadError;
use serde_json::{Value, json};
use tidemark_coordinator::CoordinatorApi;
use tidemark_model::data::calendar::ALL_SITES;
use tidemark_model::data::web::visits::{VISIT_ENTRY, VISIT_STORY};
use tidemark_model::query::condition::filter_by;
use tidemark_model::usual::USUAL;
use tidemark_proto::v1;

const CONVERSIONS: &str = "goal.conversions";
const REVENUE: &str = "goal.revenue";
const CURRENCY: &str = "currency";
/// A site has stories if an event of the last 30 days has one of these. The dashboard has the same rule.
const SIGNS_OF_STORIES: [&str; 2] = [PUBLISHED_AT, VISIT_STORY];
const WINNERS: u32 = 3;
/// More than ISO 4217 has. Any sender can make up further ones.
const MAX_CURRENCIES: u32 = 200;

#[derive(Clone, Debug)]
pub(super) struct GoalSummary {
    /// Query for `total`.
    pub(super) query: v1::Query,
    /// Conversions, under the name of the goal.
    pub(super) total: Compared,
    /// The currency with most conversions first; `None` if data is missing.
    pub(super) revenue: Option<Vec<Money>>,
    pub(super) stories: Vec<ListedPage>,
    pub(super) first_pages: Vec<ListedPage>,
}

#[derive(Clone, Debug)]
pub(super) struct Money {
    pub(super) currency: String,
    /// In the smallest unit of the currency.
    pub(super) amount: i128,
}

impl GoalSummary {
    /// Reads the goal for the site and range of `period`; `None` if the site has no goal, or `period` has filters.
    pub(super) async fn read(api: &CoordinatorApi, period: &v1::Query) -> Result<Option<Self>, ReadError> {
        if period.site == ALL_SITES || !period.filters.is_empty() {
            return Ok(None);
        }
        let goals = api.goals(&period.site).await.map_err(|_| ReadError::Incomplete)?;
        let Some(goal) = goals.first() else { return Ok(None) };
        let query = v1::Query {
            measures: vec![CONVERSIONS.to_owned()],
            filters: vec![filter_by("goal.id", [&goal.id])],
            ..period.clone()
        };
        let rows = ask_versus(api, &query, "").await?;
        // The number stands without a verdict if earlier weeks cannot be read.
        let weeks = ask_versus(api, &query, USUAL).await.ok();
        let usual = weeks.as_ref().and_then(|weeks| Usual::read(weeks.iter().next()?, CONVERSIONS));
        let total = Compared { usual, ..Compared::new(&goal.name, rows.total(CONVERSIONS)) };
        let revenue = revenue(api, &query).await.ok();
        let stories = winners(api, &query, VISIT_STORY).await?;
        let first_pages = if total.value > 0 && stories.is_empty() && lacks_stories(api, &period.site).await {
            winners(api, &query, VISIT_ENTRY).await.unwrap_or_default()
        } else {
            Vec::new()
        };
        Ok(Some(Self { query, total, revenue, stories, first_pages }))
    }

    pub(super) fn details(&self) -> Value {
        let total = &self.total;
        let revenue: Option<Value> = self.revenue.as_ref().map(|revenue| {
            revenue
                .iter()
                .map(|money| json!({ "currency": money.currency, "amount": money.amount }))
                .collect()
        });
        let [stories, first_pages] =
            [&self.stories, &self.first_pages].map(|pages| pages.iter().map(page_details).collect::<Value>());
        json!({
            "name": total.name, "conversions": total.value, "usual": total.median(), "verdict": total.verdict(),
            "revenue": revenue, "stories": stories, "firstPages": first_pages,
        })
    }
}

fn page_details(page: &ListedPage) -> Value {
    json!({ "url": page.url, "title": page.headline, "conversions": page.count })
}

async fn revenue(api: &CoordinatorApi, goal: &v1::Query) -> Result<Vec<Money>, ReadError> {
    let field = if api.schema().dimension_index(CURRENCY).is_some() { CURRENCY } else { "more.currency" };
    let mut query = v1::Query { group_by: vec![field.to_owned()], limit: MAX_CURRENCIES, ..goal.clone() };
    query.measures.push(REVENUE.to_owned());
    let rows = ask_versus(api, &query, "").await?;
    let amounts =
        rows.iter().map(|row| Money { currency: row.text(field).to_owned(), amount: row.amount(REVENUE) });
    Ok(amounts.filter(|money| money.amount != 0).collect())
}

/// Returns the pages in the dimension `credit` that have most conversions.
async fn winners(api: &CoordinatorApi, goal: &v1::Query, credit: &str) -> Result<Vec<ListedPage>, ReadError> {
    if [credit, TITLE].iter().any(|name| api.schema().dimension_index(name).is_none()) {
        return Ok(Vec::new());
    }
    let mut query = page_list(api, goal, credit, CONVERSIONS, WINNERS);
    query.filters.push(has_value(credit));
    Ok(listed_pages(&ask_versus(api, &query, "").await?, credit, CONVERSIONS))
}

async fn lacks_stories(api: &CoordinatorApi, site: &str) -> bool {
    for sign in SIGNS_OF_STORIES {
        if api.schema().dimension_index(sign).is_none() {
            continue;
        }
        let query = v1::Query {
            site: site.to_owned(),
            from: "-30d".to_owned(),
            measures: vec![VIEWS.to_owned()],
            group_by: vec![sign.to_owned()],
            // One of two rows has a value.
            limit: 2,
            ..v1::Query::default()
        };
        let rows = ask_versus(api, &query, "").await;
        if !rows.is_ok_and(|rows| rows.iter().all(|row| row.text(sign).is_empty())) {
            return false;
        }
    }
    true
}
