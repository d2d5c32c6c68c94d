//! Stories that a site publishes in its feeds.
//!
//! Senders of events cannot write to a feed, and cannot choose an address to fetch: the token of a list covers its feeds.
//!
//! Nothing is stored. The older pages of a feed give a coordinator the stories from before its start.

mod archive;
mod document;
mod fetch;
mod stories;
#[cfg(test)]
mod tests;
mod text;

use super::cache::{has_passed, locked};
use crate::delivery::client;
use crate::reading::pages::{self, Headlines};
use archive::{Archive, RETENTION};
use fetch::Fetcher;
pub(super) use fetch::is_same_server;
use futures::future::join_all;
use parking_lot::Mutex;
use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use stories::Stories;
use tidemark_model::data::time::EventTime;
use tidemark_server::backoff::Backoff;
use tidemark_server::work;
use tokio::time::Instant;
use url::Url;

const MAX_FEEDS: usize = 1_000;
/// An owner can make and revoke any number of lists, whose feeds stay.
const MAX_SITE_FEEDS: usize = 64;
/// Pause after a refresh for each of its files, so that a large index is read less often.
const PAUSE_PER_FILE: Duration = Duration::from_secs(5);
const BACKOFF: Backoff = Backoff { first: Duration::from_secs(2), most: Duration::from_secs(30) };
const MAX_RETRY_AFTER: Duration = Duration::from_secs(3_600);
const OLDER_PAGES_INTERVAL: Duration = Duration::from_secs(3_600);
const OLDER_PAGES_BACKOFF: Backoff = Backoff { first: Duration::from_secs(30), most: OLDER_PAGES_INTERVAL };
/// The first request for a list waits for the older pages. A retry has more time.
const TIME_FOR_OLDER_PAGES: Duration = Duration::from_secs(5);
/// A refresh begins no further check of a page after these limits. The next one continues.
const MAX_CHECKS: usize = 20;
const TIME_FOR_CHECKS: Duration = Duration::from_secs(3);
/// A feed's warnings name each page once in this time, and a limited number of pages.
const WARNING_INTERVAL: Duration = Duration::from_secs(86_400);
const MAX_WARNINGS: usize = 100;

type SharedFeed = Arc<tokio::sync::Mutex<Feed>>;

/// Feeds by site and address.
#[derive(Default)]
pub(super) struct FeedCache(Mutex<HashMap<(String, Url), CachedFeed>>);

struct CachedFeed {
    feed: SharedFeed,
    used_at: EventTime,
}

impl FeedCache {
    /// Returns the feeds of a list, after the refreshes that are due.
    pub(super) async fn read(&self, site: &str, addresses: &[Url], now: EventTime) -> Feeds {
        let feeds: Vec<_> = addresses.iter().map(|address| self.feed(site, address, now)).collect();
        let mut refreshes = Vec::new();
        for feed in &feeds {
            refreshes.push(async move { feed.lock().await.refresh(now).await });
        }
        join_all(refreshes).await;
        Feeds(feeds)
    }

    fn feed(&self, site: &str, address: &Url, now: EventTime) -> SharedFeed {
        let key = (site.to_owned(), address.clone());
        let mut feeds = locked(&self.0);
        feeds.retain(|_, cached| now.since(cached.used_at) <= RETENTION);
        let feed = feeds
            .remove(&key)
            .map_or_else(|| Arc::new(Feed::new(site, address).into()), |cached| cached.feed);
        if let Some(oldest) = displaced_by(&feeds, site) {
            feeds.remove(&oldest);
        }
        feeds.insert(key, CachedFeed { feed: Arc::clone(&feed), used_at: now });
        feed
    }
}

/// Returns the feed that must make room for another one of a site: the oldest of that site, or else of the largest.
fn displaced_by(feeds: &HashMap<(String, Url), CachedFeed>, site: &str) -> Option<(String, Url)> {
    let mut counts: HashMap<&str, usize> = HashMap::new();
    for (site, _) in feeds.keys() {
        *counts.entry(site.as_str()).or_default() += 1;
    }
    let is_site_full = counts.get(site).is_some_and(|&count| count >= MAX_SITE_FEEDS);
    let candidates =
        feeds.iter().filter(|(key, _)| if is_site_full { key.0 == site } else { feeds.len() >= MAX_FEEDS });
    let oldest = candidates.min_by_key(|(key, cached)| (Reverse(counts[key.0.as_str()]), cached.used_at));
    oldest.map(|(key, _)| key.clone())
}

/// Feeds of one list.
pub(super) struct Feeds(Vec<SharedFeed>);

impl Feeds {
    /// Returns true if each feed has failed, and has no story from before.
    pub(super) async fn are_unknown(&self) -> bool {
        for feed in &self.0 {
            let feed = feed.lock().await;
            if feed.failures == 0 || feed.archive.stories().next().is_some() {
                return false;
            }
        }
        true
    }

    /// Returns the headlines of counted URLs, which begin with the most read one. The list has room for `limit` of them.
    pub(super) async fn headlines(&self, urls: &[String], limit: usize, now: EventTime) -> Headlines {
        let unchecked = self.look_up(urls).await;
        // The second half takes the places of withdrawn stories.
        let leading: HashSet<_> = urls.iter().filter_map(|url| unchecked.of(url)).take(2 * limit).collect();
        let deadline = Instant::now() + TIME_FOR_CHECKS;
        for feed in &self.0 {
            feed.lock().await.check_pages(&leading, deadline, now).await;
        }
        let headlines = self.look_up(urls).await;
        if let Some(first) = self.0.first().filter(|_| headlines.is_complete) {
            first.lock().await.warn_of_missing(urls, limit, &headlines);
        }
        headlines
    }

    async fn look_up(&self, urls: &[String]) -> Headlines {
        let mut is_complete = true;
        let mut all = Stories::default();
        let mut listed = Stories::default();
        for feed in &self.0 {
            let feed = feed.lock().await;
            is_complete &= feed.failures == 0 && !feed.lacks_older_pages;
            all.add(feed.archive.stories());
            listed.add(feed.archive.listed());
        }
        let urls = urls.to_vec();
        work::run(move || {
            let mut by_url = all.headlines(urls.clone()).by_url;
            // The current entry of a story wins over earlier ones, with other headlines or parameters.
            by_url.extend(listed.headlines(urls).by_url);
            Headlines { by_url, is_complete }
        })
        .await
    }
}

struct Feed {
    site: String,
    address: Url,
    archive: Archive,
    /// Start and length of the time without refreshes.
    paused_at: Option<EventTime>,
    pause: Duration,
    /// True if the server has asked for the pause.
    is_throttled: bool,
    /// Refreshes in a row in which a file has failed.
    failures: u32,
    older_pages_read_at: Option<EventTime>,
    older_pages_failures: u32,
    /// True if the older pages have failed since the start, or since a gap.
    lacks_older_pages: bool,
    /// Subjects of the warnings since a time.
    warned: HashSet<String>,
    warned_since: Option<EventTime>,
}

impl Feed {
    fn new(site: &str, address: &Url) -> Self {
        Self {
            site: site.to_owned(),
            address: address.clone(),
            archive: Archive::default(),
            paused_at: None,
            pause: Duration::ZERO,
            is_throttled: false,
            failures: 0,
            older_pages_read_at: None,
            older_pages_failures: 0,
            lacks_older_pages: false,
            warned: HashSet::new(),
            warned_since: None,
        }
    }

    async fn refresh(&mut self, now: EventTime) {
        if !has_passed(self.paused_at, self.pause, now) {
            return;
        }
        if has_passed(self.warned_since, WARNING_INTERVAL, now) {
            self.warned.clear();
            self.warned_since = Some(now);
        }
        match self.read(now).await {
            Ok(()) => self.failures = 0,
            Err(reason) => {
                self.failures = self.failures.saturating_add(1);
                self.pause = self.pause.max(BACKOFF.delay(self.failures, 1.0));
                let error = format!("feed {}: {reason}", self.address);
                tracing::warn!(%error, "cannot read the most read pages");
            }
        }
    }

    /// Adds the readable files to the archive, also if it returns the failure of another one.
    async fn read(&mut self, now: EventTime) -> Result<(), String> {
        self.paused_at = Some(now);
        let mut fetcher = Fetcher::new(work::run(client).await?, &self.site, &self.address, now);
        let current = fetcher.current().await;
        // The backoff alone decides the retry of a single file.
        self.pause = PAUSE_PER_FILE * fetcher.files().saturating_sub(u32::from(current.is_err()));
        let (interval, time) = match self.older_pages_failures {
            0 => (OLDER_PAGES_INTERVAL, TIME_FOR_OLDER_PAGES),
            failures => (OLDER_PAGES_BACKOFF.delay(failures, 1.0), fetch::MAX_TIME),
        };
        let mut older = Vec::new();
        if let Ok([(_, first)]) = current.as_deref()
            && (self.archive.has_gap_before(first) || has_passed(self.older_pages_read_at, interval, now))
        {
            self.older_pages_read_at = Some(now);
            older = fetcher.older_pages(first, time).await;
            self.lacks_older_pages =
                fetcher.is_interrupted && (self.lacks_older_pages || self.archive.has_gap_before(first));
            self.older_pages_failures =
                if fetcher.is_interrupted { self.older_pages_failures.saturating_add(1) } else { 0 };
        }
        let Fetcher { retry_after, failure, skipped, .. } = fetcher;
        self.throttle(retry_after, now);
        if let Some(reason) = skipped
            && self.may_warn("index")
        {
            let remedy = "make the list with the address of the news sitemap";
            tracing::warn!(feed = %self.address, reason, remedy, "sitemap index is read only in part");
        }
        if self.lacks_older_pages && self.may_warn("older pages") {
            tracing::warn!(feed = %self.address, "cannot read all older pages: retrying");
        }
        self.archive.update(current?, older, now);
        failure.map_or(Ok(()), Err)
    }

    fn throttle(&mut self, retry_after: Option<Duration>, now: EventTime) {
        self.is_throttled = retry_after.is_some();
        if let Some(retry_after) = retry_after {
            self.paused_at = Some(now);
            self.pause = self.pause.max(retry_after.min(MAX_RETRY_AFTER));
        }
    }

    /// Asks the site if the stories with these headlines still exist, once the feed no longer tells.
    async fn check_pages(&mut self, headlines: &HashSet<String>, deadline: Instant, now: EventTime) {
        let is_on_site =
            pages::link(&self.site, "/").is_some_and(|home| is_same_server(&home, &self.address));
        if !is_on_site || self.is_throttled {
            return;
        }
        let mut due = self.archive.due_for_check(headlines, now);
        due.truncate(MAX_CHECKS);
        if due.is_empty() {
            return;
        }
        let Ok(client) = work::run(client).await else { return };
        let mut fetcher = Fetcher::new(client, &self.site, &self.address, now);
        for archived in due {
            if fetcher.retry_after.is_some() || Instant::now() >= deadline {
                break;
            }
            archived.checked_at = Some(now);
            let is_gone = fetcher.is_gone(&archived.story.link).await;
            archived.is_gone = is_gone.unwrap_or(archived.is_gone);
        }
        let retry_after = fetcher.retry_after;
        self.throttle(retry_after, now);
    }

    /// Logs the pages that would be in the list if a feed had them.
    fn warn_of_missing(&mut self, urls: &[String], limit: usize, headlines: &Headlines) {
        let mut pages = Vec::new();
        let mut listed = 0;
        for url in urls {
            if listed == limit || pages.len() == limit {
                break;
            }
            if headlines.by_url.contains_key(url) {
                listed += 1;
            } else if self.may_warn(url) {
                pages.push(url);
            }
        }
        if !pages.is_empty() {
            let remedy = "if they are stories, lengthen the feed or add a news sitemap";
            tracing::warn!(site = %self.site, ?pages, remedy, "most read pages are in no feed");
        }
    }

    fn may_warn(&mut self, subject: &str) -> bool {
        self.warned.len() < MAX_WARNINGS && self.warned.insert(subject.to_owned())
    }
}

/// Parses a feed of `a.example`, and returns its links with their headlines. Also resolves its addresses, and looks up each link without its
/// last parameter. The first line also serves as the content type.
#[cfg(any(test, feature = "fuzzing"))]
pub fn fuzz_feed(body: &[u8]) -> std::collections::BTreeMap<String, String> {
    let content_type = String::from_utf8_lossy(body.split(|&byte| byte == b'\n').next().unwrap_or_default());
    let mut archive = Archive::default();
    if let Ok(document) = fetch::parse("a.example", body.to_vec(), &content_type, &mut 0)
        && let Some(feed) = pages::link("a.example", "/feed")
    {
        for text in document.sitemaps.iter().take(fetch::MAX_FILES).chain(&document.next) {
            if let Some(address) = fetch::nested_address(&feed, &feed, text) {
                assert!(matches!(address.authority(), "a.example" | "www.a.example"), "{address}");
            }
        }
        archive.update(vec![(feed, document)], Vec::new(), EventTime::EPOCH);
    }
    let mut stories = Stories::default();
    stories.add(archive.stories());
    let shorter = stories.0.keys().filter_map(|link| Some(link.rsplit_once(['?', '&'])?.0.to_owned()));
    stories.headlines(shorter.collect());
    assert!(stories.0.len() <= document::MAX_STORIES);
    stories.0
}
