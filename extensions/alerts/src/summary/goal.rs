//! First goal of a site in a summary: its conversions, and the stories that won most of them.
//!
//! Owns: the questions.
//! Does not own: the numbers and the verdict (the coordinator), the words (`wording`).

use super::read::ask_versus;
use super::{Compared, Usual};
use crate::reading::pages::{self, TITLE};
use crate::reading::rows::{has_value, one_of};
use crate::reading::views::ReadError;
use tidemark_coordinator::CoordinatorApi;
use tidemark_model::data::calendar::ALL_SITES;
use tidemark_model::data::visits::VISIT_STORY;
use tidemark_model::usual::USUAL;
use tidemark_proto::v1;

const CONVERSIONS: &str = "goal.conversions";
const HEADLINE: &str = "visit_story.title";
const STORIES: u32 = 3;

#[derive(Clone, Debug)]
pub(super) struct GoalSummary {
    /// Conversions, under the name of the goal.
    pub(super) total: Compared,
    pub(super) stories: Vec<WinningStory>,
}

#[derive(Clone, Debug)]
pub(super) struct WinningStory {
    pub(super) url: String,
    pub(super) headline: Option<String>,
    pub(super) conversions: u64,
}

impl GoalSummary {
    /// Reads the goal for the site and range of `period`; `None` if the site has no goal.
    pub(super) async fn read(api: &CoordinatorApi, period: &v1::Query) -> Result<Option<Self>, ReadError> {
        if period.site == ALL_SITES {
            return Ok(None);
        }
        let goals = api.goals(&period.site).await.map_err(|_| ReadError::Incomplete)?;
        let Some(goal) = goals.first() else { return Ok(None) };
        let mut query = v1::Query {
            measures: vec![CONVERSIONS.to_owned()],
            filters: vec![one_of("goal.id", vec![goal.id.clone()])],
            ..period.clone()
        };
        let rows = ask_versus(api, &query, "").await?;
        // The number stands without a verdict if earlier weeks cannot be read.
        let weeks = ask_versus(api, &query, USUAL).await.ok();
        let usual = weeks.as_ref().and_then(|weeks| Usual::read(weeks.iter().next()?, CONVERSIONS));
        let total = Compared { usual, ..Compared::new(&goal.name, rows.total(CONVERSIONS)) };
        if [VISIT_STORY, TITLE].iter().any(|name| api.schema().dimension_index(name).is_none()) {
            return Ok(Some(Self { total, stories: Vec::new() }));
        }
        query.group_by = vec![VISIT_STORY.to_owned(), HEADLINE.to_owned()];
        query.filters.push(has_value(VISIT_STORY));
        query.limit = STORIES;
        let rows = ask_versus(api, &query, "").await?;
        let stories = rows.iter().map(|row| WinningStory {
            url: row.text(VISIT_STORY).to_owned(),
            headline: pages::headline(row.text(HEADLINE)),
            conversions: row.count(CONVERSIONS),
        });
        Ok(Some(Self { total, stories: stories.collect() }))
    }
}
