//! Requests to the server of a feed.
//!
//! Invariant: each request goes to the server of the feed that the token covers. No redirect is followed.

use super::document::{Document, names_news};
use super::text::{self, MAX_BYTES};
use crate::most_read::question::feed_address;
use reqwest::header::{CONTENT_TYPE, HeaderName, LOCATION, RETRY_AFTER, USER_AGENT};
use reqwest::{Client, Response};
use std::collections::HashSet;
use std::time::Duration;
use tidemark_model::data::events::timestamp::parse_unix_ms;
use tidemark_model::data::excerpt::quoted;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical::is_host_of;
use tidemark_server::work;
use tokio::time::{Instant, timeout_at};
use url::Url;

/// A refresh begins no further file after any of these limits. Bytes count before and after decompression.
pub(super) const MAX_FILES: usize = 32;
pub(super) const MAX_TOTAL_BYTES: usize = 32 << 20;
pub(super) const MAX_TIME: Duration = Duration::from_secs(20);
/// Indexes above a sitemap. The protocol allows one, but some generators write two.
pub(super) const MAX_INDEX_LEVELS: usize = 3;
pub(super) const MAX_OLDER_PAGES: usize = 20;
/// The word `bot` keeps the request out of the views that are counted from access logs.
const AGENT: &str = concat!("tidemark-feed-bot/", env!("CARGO_PKG_VERSION"));

/// One refresh of a feed.
pub(super) struct Fetcher<'a> {
    client: Client,
    site: &'a str,
    feed: &'a Url,
    now: EventTime,
    deadline: Instant,
    requested: HashSet<Url>,
    spent_bytes: usize,
    /// Pause that the server has asked for.
    pub(super) retry_after: Option<Duration>,
    /// True if the last request has failed for a reason that may pass.
    pub(super) is_interrupted: bool,
    /// First failure of a sitemap that may have stories.
    pub(super) failure: Option<String>,
    /// First reason for which another sitemap stays unread, such as one of images on another host.
    pub(super) skipped: Option<String>,
}

impl<'a> Fetcher<'a> {
    pub(super) fn new(client: Client, site: &'a str, feed: &'a Url, now: EventTime) -> Self {
        Self {
            client,
            site,
            feed,
            now,
            deadline: Instant::now() + MAX_TIME,
            requested: HashSet::new(),
            spent_bytes: 0,
            retry_after: None,
            failure: None,
            skipped: None,
            is_interrupted: false,
        }
    }

    pub(super) fn files(&self) -> u32 {
        self.requested.len() as u32
    }

    /// Returns the feed itself, and then the readable sitemaps below it.
    pub(super) async fn current(&mut self) -> Result<Vec<(Url, Document)>, String> {
        let mut documents = Vec::new();
        let mut has_empty_news = false;
        let mut has_other_pages = false;
        let mut pending = vec![(self.feed.clone(), 0)];
        while let Some((address, level)) = pending.pop() {
            if self.requested.contains(&address) {
                continue;
            }
            if level > MAX_INDEX_LEVELS || self.is_exhausted() {
                self.skipped.get_or_insert_with(|| "the index is too large".to_owned());
                continue;
            }
            let mut document = match self.document(&address).await {
                Ok(document) => document,
                Err(reason) if level == 0 => return Err(reason),
                Err(reason) => {
                    self.fail(address.as_str(), &reason);
                    continue;
                }
            };
            has_empty_news |= document.is_empty_feed && names_news(address.as_str());
            has_other_pages |= !document.is_empty_feed && document.sitemaps.is_empty();
            for sitemap in std::mem::take(&mut document.sitemaps).iter().take(MAX_FILES).rev() {
                match nested_address(self.feed, &address, sitemap) {
                    Some(nested) => pending.push((nested, level + 1)),
                    None => self.fail(sitemap, "it is not on the server of the index: give it as a feed"),
                }
            }
            documents.push((address, document));
        }
        // An empty sitemap beside plain ones does not show that the site has a news sitemap.
        let is_quiet = has_empty_news
            || (!has_other_pages && documents.iter().any(|(_, document)| document.is_empty_feed));
        if !is_quiet && documents.iter().all(|(_, document)| document.stories.is_empty()) {
            return Err(self.failure.take().or(self.skipped.take()).unwrap_or_else(|| {
                format!("it has no headline with a link to {}: give RSS, Atom or a news sitemap", self.site)
            }));
        }
        Ok(documents)
    }

    /// Returns the pages after the first one. A failure ends them: WordPress answers 404 after the last one.
    pub(super) async fn older_pages(&mut self, first: &Document, time: Duration) -> Vec<Document> {
        let deadline = Instant::now() + time;
        let mut pages: Vec<Document> = Vec::new();
        let mut address = self.feed.clone();
        while pages.len() < MAX_OLDER_PAGES && !self.is_exhausted() {
            let previous = pages.last().unwrap_or(first);
            let next = match &previous.next {
                Some(next) => nested_address(self.feed, &address, next),
                None => first.is_wordpress.then(|| wordpress_page(self.feed, pages.len() + 2)),
            };
            let Some(next) = next.filter(|next| !self.requested.contains(next)) else { break };
            let outcome = timeout_at(deadline, self.document(&next)).await;
            self.is_interrupted |= outcome.is_err();
            let Ok(Ok(page)) = outcome else { break };
            // A cache that ignores parameters has the same page at each address.
            if page
                .stories
                .last()
                .is_none_or(|last| previous.stories.iter().any(|story| story.link == last.link))
            {
                break;
            }
            address = next;
            pages.push(page);
        }
        pages
    }

    /// Returns true if the page of a story is gone; `None` if the server does not tell.
    pub(super) async fn is_gone(&mut self, link: &str) -> Option<bool> {
        // Some applications answer HEAD with 404. The body is not read.
        let response = self.get(&nested_address(self.feed, self.feed, link)?).await.ok()?;
        match response.status().as_u16() {
            404 | 410 | 451 => Some(true),
            200..300 => Some(false),
            // Some sites send the readers of a deleted story to the homepage.
            300..400 => {
                let target = response.url().join(header(&response, LOCATION)).ok()?;
                (target.path() == "/" && target.query().is_none()).then_some(true)
            }
            _ => None,
        }
    }

    fn is_exhausted(&self) -> bool {
        self.requested.len() >= MAX_FILES
            || self.spent_bytes >= MAX_TOTAL_BYTES
            || self.retry_after.is_some()
            || Instant::now() >= self.deadline
    }

    fn fail(&mut self, sitemap: &str, reason: &str) {
        let first =
            if self.is_interrupted || names_news(sitemap) { &mut self.failure } else { &mut self.skipped };
        first.get_or_insert_with(|| format!("sitemap {}: {reason}", quoted(sitemap)));
    }

    fn interrupt(&mut self, error: &reqwest::Error) -> String {
        self.is_interrupted = true;
        innermost_cause(error)
    }

    async fn get(&mut self, address: &Url) -> Result<Response, String> {
        let request = self.client.get(address.clone()).header(USER_AGENT, AGENT);
        let response = request.send().await.map_err(|error| self.interrupt(&error))?;
        self.is_interrupted = matches!(response.status().as_u16(), 408 | 429 | 500..);
        if !response.status().is_success() {
            let text = header(&response, RETRY_AFTER);
            let until_date =
                parse_unix_ms(text.as_bytes()).map(|ms| EventTime::from_unix_ms(ms).since(self.now));
            // Some CDNs add a pause of 0 to each error.
            self.retry_after =
                text.parse().ok().map(Duration::from_secs).or(until_date).filter(|pause| !pause.is_zero());
        }
        Ok(response)
    }

    async fn document(&mut self, address: &Url) -> Result<Document, String> {
        self.requested.insert(address.clone());
        let mut response = self.get(address).await?;
        if !response.status().is_success() {
            return Err(match response.headers().get(LOCATION) {
                Some(target) => format!("it redirects to {target:?}: make the list with that address"),
                None => format!("its status is {}", response.status()),
            });
        }
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(|error| self.interrupt(&error))? {
            self.spent_bytes += chunk.len();
            if body.len() + chunk.len() > MAX_BYTES {
                return Err(text::too_large());
            }
            body.extend_from_slice(&chunk);
        }
        let site = self.site.to_owned();
        let content_type = header(&response, CONTENT_TYPE).to_owned();
        let (document, plain_bytes) = work::run(move || {
            let mut plain_bytes = 0;
            (parse(&site, body, &content_type, &mut plain_bytes), plain_bytes)
        })
        .await;
        self.spent_bytes += plain_bytes;
        document
    }
}

pub(super) fn parse(
    site: &str,
    body: Vec<u8>,
    content_type: &str,
    spent_bytes: &mut usize,
) -> Result<Document, String> {
    Document::parse(site, &text::decode(&text::decompress(body, spent_bytes)?, content_type))
}

/// Resolves an address in the file at `base`. Returns `None` unless it would be a valid feed on the server of `feed`.
pub(super) fn nested_address(feed: &Url, base: &Url, text: &str) -> Option<Url> {
    let mut address = feed_address(base.join(text).ok()?.as_str()).ok()?;
    address.set_fragment(None);
    // A generator behind a proxy writes `http` for a site with TLS.
    if feed.scheme() == "https" {
        address.set_scheme("https").ok()?;
    }
    is_same_server(feed, &address).then_some(address)
}

/// Compares hosts without `www.`, and ports other than the default.
pub(in crate::most_read) fn is_same_server(a: &Url, b: &Url) -> bool {
    a.port() == b.port() && a.host_str().zip(b.host_str()).is_some_and(|(a, b)| is_host_of(a, b))
}

fn wordpress_page(feed: &Url, page: usize) -> Url {
    let mut address = feed.clone();
    address.query_pairs_mut().append_pair("paged", &page.to_string());
    address
}

fn header(response: &Response, name: HeaderName) -> &str {
    response.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default().trim()
}

fn innermost_cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), innermost_cause)
}
