//! Feeds on a web server that changes them, fails and throttles.

use super::fetch::{MAX_FILES, MAX_INDEX_LEVELS, MAX_OLDER_PAGES, MAX_TOTAL_BYTES};
use super::text::MAX_BYTES;
use super::*;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use std::io::Write as _;

pub(super) fn rss(items: &[(&str, &str)]) -> String {
    let items: Vec<_> = items
        .iter()
        .map(|(link, title)| format!("<item><title>{title}</title><link>{link}</link></item>"))
        .collect();
    format!(
        "<rss><channel><title>News</title><image><url>/a.png</url></image>{}</channel></rss>",
        items.concat()
    )
}

pub(super) fn index(addresses: &[&str]) -> String {
    format!(
        "<sitemapindex><sitemap><loc>{}</loc></sitemap></sitemapindex>",
        addresses.join("</loc></sitemap><sitemap><loc>")
    )
}

pub(super) fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

/// Web server, and a coordinator's state of its feeds.
#[derive(Default)]
struct Site {
    host: String,
    files: Mutex<HashMap<String, Vec<u8>>>,
    retry_after: Mutex<Option<&'static str>>,
    requests: Mutex<Vec<String>>,
    cache: FeedCache,
}

async fn serve(State(site): State<Arc<Site>>, uri: Uri) -> Response {
    locked(&site.requests).push(uri.to_string());
    if let Some(pause) = *locked(&site.retry_after) {
        return (StatusCode::TOO_MANY_REQUESTS, [("retry-after", pause)]).into_response();
    }
    let body = locked(&site.files).get(&uri.to_string()).cloned();
    match body.as_deref() {
        Some(b"busy") => return StatusCode::SERVICE_UNAVAILABLE.into_response(),
        Some(b"home") => return (StatusCode::FOUND, [("location", "/")]).into_response(),
        _ => {}
    }
    ([("content-type", "text/xml; charset=ISO-8859-1")], body.ok_or(StatusCode::NOT_FOUND)).into_response()
}

impl Site {
    async fn start() -> Arc<Self> {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let site = Arc::new(Self { host: listener.local_addr().unwrap().to_string(), ..Self::default() });
        let routes = axum::Router::new().fallback(serve).with_state(Arc::clone(&site));
        tokio::spawn(async { axum::serve(listener, routes).await });
        site
    }

    fn put(&self, path: &str, body: impl Into<Vec<u8>>) {
        locked(&self.files).insert(path.to_owned(), body.into());
    }

    fn address(&self, path: &str) -> Url {
        format!("http://{}{path}", self.host).parse().unwrap()
    }

    fn take_requests(&self) -> Vec<String> {
        std::mem::take(&mut *locked(&self.requests))
    }

    /// Returns the headlines of `/a`, `/b` and `/c`, and a question mark if they are incomplete.
    async fn list(&self, paths: &[&str], second: i64) -> String {
        let now = EventTime::from_unix_ms(1_797_811_200_000 + second * 1_000);
        let addresses: Vec<_> = paths.iter().map(|path| self.address(path)).collect();
        let urls = ["/a", "/b", "/c"].map(str::to_owned);
        let headlines = self.cache.read(&self.host, &addresses, now).await.headlines(&urls, 2, now).await;
        let list: String = urls.iter().filter_map(|url| headlines.of(url)).collect();
        list + if headlines.is_complete { "" } else { "?" }
    }

    async fn failure(&self, path: &str) -> String {
        Feed::new(&self.host, &self.address(path)).read(EventTime::EPOCH).await.unwrap_err()
    }
}

#[tokio::test]
async fn a_story_outlasts_its_entry_while_its_page_exists() {
    let site = Site::start().await;
    site.put("/a", "page");
    site.put("/feed", rss(&[("/b", "B"), ("/a", "A")]));
    assert_eq!(site.list(&["/feed"], 0).await, "AB");
    site.put("/feed", rss(&[("/c", "C"), ("/b", "b")]));
    assert_eq!(site.list(&["/feed"], 30).await, "AbC");
    locked(&site.files).remove("/a");
    assert_eq!(site.list(&["/feed"], 329).await, "AbC");
    assert_eq!(site.list(&["/feed"], 330).await, "bC");
    assert_eq!(site.take_requests(), ["/feed", "/feed", "/a", "/feed", "/a"]);
    site.put("/a", "page");
    assert_eq!(site.list(&["/feed"], 630).await, "AbC");
    site.put("/a", "home");
    assert_eq!(site.list(&["/feed"], 930).await, "bC");
}

#[tokio::test]
async fn the_current_entry_of_a_story_wins() {
    let site = Site::start().await;
    for (second, link, headline) in [(0, "/a?v=1", "A"), (30, "/a?v=2", "a")] {
        site.put("/feed", rss(&[(link, headline)]));
        let now = EventTime::from_unix_ms(second * 1_000);
        let feeds = site.cache.read("a.example", &[site.address("/feed")], now).await;
        assert_eq!(feeds.headlines(&["/a".to_owned()], 1, now).await.of("/a").unwrap(), headline);
    }
}

#[tokio::test]
async fn a_new_coordinator_finds_stories_on_older_pages() {
    for hint in
        ["<generator>https://wordpress.org/?v=6.8</generator>", "<atom:link rel='next' href='?paged=NEXT'/>"]
    {
        let site = Site::start().await;
        for page in 1..=MAX_OLDER_PAGES + 2 {
            let link = if page == 3 { "/a".to_owned() } else { format!("/{page}") };
            let head = hint.replace("NEXT", &(page + 1).to_string()) + "<item>";
            let path = if page == 1 { "/feed".to_owned() } else { format!("/feed?paged={page}") };
            site.put(&path, rss(&[(&link, "A")]).replace("<item>", &head));
            site.put(&link, "page");
        }
        for (second, files) in [(0, 1 + MAX_OLDER_PAGES), (30, 1)] {
            assert_eq!(site.list(&["/feed"], second).await, "A");
            assert_eq!(site.take_requests().iter().filter(|path| path.starts_with("/feed")).count(), files);
        }
    }
}

#[tokio::test]
async fn older_pages_are_retried_soon_after_a_failure() {
    let site = Site::start().await;
    site.put("/a", "page");
    site.put("/feed", rss(&[("/b", "B")]).replace("<item>", "<link rel='next' href='/older'/><item>"));
    site.put("/older", "busy");
    assert_eq!(site.list(&["/feed"], 0).await, "B?");
    site.put("/older", rss(&[("/a", "A")]));
    assert_eq!(site.list(&["/feed"], 30).await, "AB");
    site.put("/older", "busy");
    assert_eq!(site.list(&["/feed"], 3_630).await, "AB");
}

#[tokio::test]
async fn only_sitemaps_that_may_have_news_decide_if_an_index_is_complete() {
    let site = Site::start().await;
    site.put("/news", "<urlset/>");
    site.put("/empty", "<urlset/>");
    site.put("/plain", "<urlset><url><loc>/b</loc></url></urlset>");
    site.put("/busy", "busy");
    let cases = [
        (["/news", "/gone"], ""),
        (["/news", "/busy"], "?"),
        (["/news", "/plain"], ""),
        (["/empty", "/plain"], "?"),
    ];
    for (minute, (sitemaps, expected)) in (0..).zip(cases) {
        site.put("/index", index(&sitemaps));
        assert_eq!(site.list(&["/index"], minute * 60).await, expected, "{sitemaps:?}");
    }
}

#[tokio::test]
async fn an_empty_feed_is_complete_and_a_broken_one_spares_the_others() {
    let site = Site::start().await;
    site.put("/feed", &b"<rss><item><title>\xc4</title><guid>/a</guid></item></rss>"[..]);
    site.put("/news", "<urlset/>");
    site.put("/home", "<urlset><url><loc>/</loc></url></urlset>");
    site.put("/quiet", rss(&[]));
    assert_eq!(site.list(&["/news"], 0).await, "");
    assert_eq!(site.list(&["/feed", "/news", "/home", "/quiet"], 0).await, "Ä");
    assert_eq!(site.list(&["/feed", "/missing"], 0).await, "Ä?");
}

#[tokio::test]
async fn a_cut_feed_and_a_page_of_html_are_errors() {
    let site = Site::start().await;
    let feed = rss(&[("/a", "A")]);
    for (body, reason) in [
        ("", "no headline"),
        ("<html><title>Not found</title></html>", "no headline"),
        ("<urlset><url><loc>/a</loc></url></urlset>", "no headline"),
        ("<rss><item><title>A</title><guid>7</guid></item></rss>", "no headline"),
        ("<rss><item><title>A</title><guid isPermaLink='false'>/a</guid></item></rss>", "no headline"),
        (feed.trim_end_matches("</rss>"), "end is missing"),
        ("<a>".repeat(100_000).as_str(), "levels"),
        (" ".repeat(MAX_BYTES + 1).as_str(), "it has more than 8 MiB"),
    ] {
        site.put("/feed", body);
        assert!(site.failure("/feed").await.contains(reason), "{reason}");
    }
}

#[tokio::test]
async fn an_index_leads_to_each_sitemap_of_its_server_once() {
    let site = Site::start().await;
    let other = Site::start().await;
    site.put("/index", index(&["/index#again", "/pages", site.address("/news.xml.gz").as_str(), "/pages"]));
    site.put("/pages", "<urlset><url><loc>/b</loc></url></urlset>");
    site.put(
        "/news.xml.gz",
        gzip(b"<urlset><url><loc>/a</loc><n:news><n:title>A</n:title></n:news></url></urlset>"),
    );
    assert_eq!(site.list(&["/index"], 0).await, "A");
    assert_eq!(site.take_requests(), ["/index", "/news.xml.gz", "/pages"]);
    site.put("/outer", index(&[other.address("/news").as_str(), "/missing", "/index"]));
    assert_eq!(site.list(&["/outer"], 0).await, "A?");
    assert!(other.take_requests().is_empty());
}

#[test]
fn a_nested_address_has_the_guards_of_a_feed() {
    let feed = Url::parse("https://a.example/index").unwrap();
    for text in ["//b.example/", "//x.a.example/", "//a.example:81/", "//ann@a.example/", "ftp://a.example/"]
    {
        assert_eq!(fetch::nested_address(&feed, &feed, text), None, "{text}");
    }
    assert_eq!(
        fetch::nested_address(&feed, &feed, "http://www.a.example/n").unwrap().as_str(),
        "https://www.a.example/n"
    );
}

#[tokio::test]
async fn the_work_for_an_index_is_bounded() {
    let site = Site::start().await;
    let paths: Vec<_> = (0..MAX_FILES).map(|file| format!("/{file}")).collect();
    let paths: Vec<_> = paths.iter().map(String::as_str).collect();
    site.put("/wide", index(&paths));
    site.failure("/wide").await;
    assert_eq!(site.take_requests().len(), MAX_FILES);
    for pair in paths.windows(2) {
        site.put(pair[0], index(&pair[1..]));
    }
    site.failure("/0").await;
    assert_eq!(site.take_requests().len(), MAX_INDEX_LEVELS + 1);
    for path in paths {
        site.put(path, gzip(&[b' '; 1 << 13]).repeat(MAX_BYTES >> 12));
    }
    assert!(site.failure("/wide").await.contains("8 MiB"));
    assert_eq!(site.take_requests().len(), 1 + MAX_TOTAL_BYTES / MAX_BYTES);
}

#[tokio::test]
async fn a_failing_feed_gets_the_pause_that_it_asks_for_or_a_growing_one() {
    for (retry_after, seconds) in [
        ("600", [600, 1_200]),
        ("Mon, 21 Dec 2026 00:10:00 GMT", [600, 604]),
        ("3601", [3_600, 7_200]),
        ("soon", [2, 6]),
    ] {
        let site = Site::start().await;
        *locked(&site.retry_after) = Some(retry_after);
        site.list(&["/feed"], 0).await;
        for second in seconds {
            site.list(&["/feed"], second - 1).await;
            assert_eq!(site.take_requests().len(), 1, "{retry_after}");
            assert_eq!(site.list(&["/feed"], second).await, "?");
        }
        assert_eq!(site.take_requests().len(), 1, "{retry_after}");
    }
}

#[test]
fn warnings_name_a_limited_number_of_pages_that_would_be_listed() {
    let mut feed = Feed::new("a.example", &"https://a.example/feed".parse().unwrap());
    let urls: Vec<_> = (0..MAX_WARNINGS + 2).map(|page| format!("/{page}")).collect();
    let headlines = Headlines { by_url: [("/1".to_owned(), "A".to_owned())].into(), is_complete: true };
    for _ in 0..2 {
        feed.warn_of_missing(&urls, 1, &headlines);
        assert_eq!(feed.warned, HashSet::from(["/0".to_owned()]));
    }
    feed.warn_of_missing(&urls, urls.len(), &headlines);
    assert_eq!(feed.warned.len(), MAX_WARNINGS);
}

#[test]
fn the_number_of_feeds_is_bounded_for_each_site_and_for_all() {
    let cache = FeedCache::default();
    let add = |site: &str, number: usize| {
        let address = format!("https://{site}/{number}").parse().unwrap();
        cache.feed(site, &address, EventTime::from_unix_ms(number as i64));
    };
    add("b.example", 0);
    for number in 0..=MAX_SITE_FEEDS {
        add("a.example", number);
    }
    assert_eq!(locked(&cache.0).len(), 1 + MAX_SITE_FEEDS);
    for number in 0..MAX_FEEDS {
        add(&format!("{}.example", number / 2), number);
    }
    assert!(locked(&cache.0).keys().any(|(site, _)| site == "b.example"));
    assert_eq!(locked(&cache.0).len(), MAX_FEEDS);
}
