//! Choice of the most read pages.
//!
//! Any sender can make up events. So each decision counts distinct readers, and a few of them change nothing. With feeds, events decide
//! only the order: pages and headlines come from the site.

use super::cache::{Ranking, RankingError};
use super::feed::FeedCache;
use super::question::MostReadQuestion;
use crate::config::VISITORS;
use crate::delivery::message::printable;
use crate::reading::pages::{self, HEADLINE, Headlines, PUBLISHED_AT, TITLE};
use crate::reading::rows::{Rows, has_value};
use reqwest::Url;
use serde_json::json;
use std::collections::HashMap;
use std::time::Duration;
use tidemark_coordinator::{AnswerError, CoordinatorApi};
use tidemark_model::query::MAX_LIMIT;
use tidemark_model::query::condition::filter_by;
use tidemark_proto::v1;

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
    for row in ranked.iter().filter(|row| row.count(VISITORS) >= minimum) {
        if let Some(link) = pages::link(&question.site, row.text("url")).filter(|link| !is_homepage(link)) {
            candidates.push((row, link));
        }
    }
    let urls: Vec<_> = candidates.iter().map(|(row, _)| row.text("url").to_owned()).collect();
    let headlines = match &published {
        Some(published) => published.headlines(&urls, question.limit as usize, now).await,
        None => confirmed_headlines(api, &query, urls, minimum).await?,
    };
    let has_titles = api.schema().dimension_index(TITLE).is_some();
    let mut listed = Vec::new();
    for (row, link) in candidates {
        let path = row.text("url");
        let title = match headlines.of(path) {
            Some(headline) => headline,
            None if published.is_some() || (has_stories && has_titles) => continue,
            None => printable("url", path),
        };
        let mut page = json!({ "title": title, "url": link.as_str(), "path": path });
        if question.shows_numbers {
            page["readers"] = row.count(VISITORS).into();
        }
        listed.push(page);
    }
    listed.truncate(question.limit as usize);
    let is_complete = ranked.is_complete() && headlines.is_complete;
    let list =
        json!({ "site": question.site, "time": now.to_string(), "complete": is_complete, "pages": listed });
    Ok(Ranking { json: list.to_string().into(), time: now, is_complete, is_empty: listed.is_empty() })
}

/// Returns headlines that at least `minimum` readers have seen in the range of a query.
///
/// Fewer readers can rename a page, but must neither get their words published nor remove the page from the list. So until its headline has
/// that many, a page keeps the one that most have seen.
async fn confirmed_headlines(
    api: &CoordinatorApi,
    range: &v1::Query,
    urls: Vec<String>,
    minimum: u64,
) -> Result<Headlines, AnswerError> {
    let mut by_url = HashMap::new();
    if urls.is_empty() || api.schema().dimension_index(TITLE).is_none() {
        return Ok(Headlines { by_url, is_complete: true });
    }
    let query = v1::Query {
        group_by: ["url", HEADLINE, TITLE].map(str::to_owned).to_vec(),
        filters: vec![filter_by("url", urls), has_value(TITLE)],
        limit: MAX_LIMIT as u32,
        ..range.clone()
    };
    let seen = Rows::read(api, &query).await?;
    for row in seen.iter().filter(|row| row.count(VISITORS) >= minimum) {
        let url = row.text("url");
        if (row.text(TITLE) == row.text(HEADLINE) || !by_url.contains_key(url))
            && let Some(headline) = pages::headline(row.text(TITLE))
        {
            by_url.insert(url.to_owned(), headline);
        }
    }
    Ok(Headlines { by_url, is_complete: seen.is_complete() })
}

/// Returns true if `published_at` tells stories from other pages. A share is also right in a partial answer.
async fn has_stories(api: &CoordinatorApi, mut readers: v1::Query) -> Result<bool, AnswerError> {
    if api.schema().dimension_index(PUBLISHED_AT).is_none() {
        return Ok(false);
    }
    let all = Rows::read(api, &readers).await?.total(VISITORS);
    readers.filters.push(has_value(PUBLISHED_AT));
    let of_stories = Rows::read(api, &readers).await?.total(VISITORS);
    Ok(of_stories.saturating_mul(READERS_PER_STORY_READER) >= all)
}

/// With a parameter, the same path can be a story: `/?p=123`.
fn is_homepage(link: &Url) -> bool {
    link.query().is_none() && ["/", "/index.html", "/index.htm", "/index.php"].contains(&link.path())
}
