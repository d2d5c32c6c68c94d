//! Choice of the most read pages.
//!
//! Owns: the queries, the pages that are left out, and the JSON of a list.
//! Does not own: headlines and links (`pages`).
//!
//! Any sender can make up events. So each decision counts distinct readers, and a few of them change nothing. With feeds, events decide
//! only the order: pages and headlines come from the site.

use super::cache::{Ranking, RankingError};
use super::feed::FeedCache;
use super::question::MostReadQuestion;
use crate::config::VISITORS;
use crate::delivery::message::printable;
use crate::reading::pages::{self, Headlines};
use crate::reading::rows::{Rows, has_value};
use reqwest::Url;
use serde_json::json;
use std::time::Duration;
use tidemark_coordinator::{AnswerError, CoordinatorApi};
use tidemark_proto::v1;

const PUBLISHED_AT: &str = "published_at";
/// Pages that are read beyond the limit, in place of those that are left out.
const SPARE_PAGES: u32 = 50;
/// Pages among which the stories of feeds are found. A filter on their links would need a lookup for those with parameters.
const PAGES_FOR_FEEDS: u32 = 5_000;
/// A site marks its stories if one of ten readers has read one in the last day. At night a shorter time may have no reader of a story.
const STORY_WINDOW: Duration = Duration::from_secs(86_400);
const READERS_PER_STORY_READER: u64 = 10;

pub(super) async fn read(
    api: &CoordinatorApi,
    feeds: &FeedCache,
    question: &MostReadQuestion,
) -> Result<Ranking, RankingError> {
    let now = api.now();
    let readers = |window: Duration| v1::Query {
        site: question.site.clone(),
        from: now.minus(window).to_string(),
        measures: vec![VISITORS.to_owned()],
        filters: question.filters.iter().map(|(_, filter)| filter.clone()).collect(),
        ..v1::Query::default()
    };
    let published = if question.feeds.is_empty() {
        None
    } else {
        Some(feeds.read(&question.site, &question.feeds, now).await)
    };
    if let Some(published) = &published
        && published.are_unknown().await
    {
        return Err(RankingError::Feeds);
    }
    let has_stories =
        published.is_none() && has_stories(api, readers(STORY_WINDOW.max(question.window))).await?;
    let mut query = v1::Query {
        group_by: vec!["url".to_owned()],
        limit: if published.is_some() { PAGES_FOR_FEEDS } else { question.limit + SPARE_PAGES },
        ..readers(question.window)
    };
    if has_stories {
        query.filters.push(has_value(PUBLISHED_AT));
    }
    let ranked = Rows::read(api, &query).await?;
    let minimum = u64::from(question.minimum);
    let mut candidates = Vec::new();
    for row in ranked.rows.iter().filter(|row| row.count(0) >= minimum) {
        if let Some(link) = pages::link(&question.site, row.group(0)).filter(|link| !is_homepage(link)) {
            candidates.push((row, link));
        }
    }
    let urls: Vec<_> = candidates.iter().map(|(row, _)| row.group(0).to_owned()).collect();
    let headlines = match &published {
        Some(published) => published.headlines(&urls, question.limit as usize, now).await,
        None => Headlines::read(api, &query, urls, minimum).await?,
    };
    let has_titles = api.schema().dimension_index("title").is_some();
    let mut listed = Vec::new();
    for (row, link) in candidates {
        let path = row.group(0);
        let title = match headlines.of(path) {
            Some(headline) => headline,
            None if published.is_some() || (has_stories && has_titles) => continue,
            None => printable("url", path),
        };
        let mut page = json!({ "title": title, "url": link.as_str(), "path": path });
        if question.shows_numbers {
            page["readers"] = row.count(0).into();
        }
        listed.push(page);
    }
    listed.truncate(question.limit as usize);
    let is_complete = ranked.is_complete && headlines.is_complete;
    let list =
        json!({ "site": question.site, "time": now.to_string(), "complete": is_complete, "pages": listed });
    Ok(Ranking { json: list.to_string().into(), time: now, is_complete, is_empty: listed.is_empty() })
}

/// Returns true if `published_at` tells stories from other pages. A share is also right in a partial answer.
async fn has_stories(api: &CoordinatorApi, mut readers: v1::Query) -> Result<bool, AnswerError> {
    if api.schema().dimension_index(PUBLISHED_AT).is_none() {
        return Ok(false);
    }
    let all = Rows::read(api, &readers).await?.total(0);
    readers.filters.push(has_value(PUBLISHED_AT));
    let of_stories = Rows::read(api, &readers).await?.total(0);
    Ok(of_stories.saturating_mul(READERS_PER_STORY_READER) >= all)
}

/// With a parameter, the same path can be a story: `/?p=123`.
fn is_homepage(link: &Url) -> bool {
    link.query().is_none() && ["/", "/index.html", "/index.htm", "/index.php"].contains(&link.path())
}
