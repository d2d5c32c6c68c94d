//! Classifies requests of a web server: pages that a person looked at, and all other requests.
//!
//! Most lines of a log are such other requests. They are kept, so that users can see what bots read, and can check that every line has counted. They
//! have a kind of their own, so that numbers about people need no filter.

use super::{PAGE, PageLoad, UserAgent};
use crate::data::events::event::OTHER_REQUEST;

/// Extensions of files that belong to a page, or are downloads.
const FILES: [&str; 84] = [
    "js",
    "mjs",
    "map",
    "css",
    "less",
    "scss",
    "png",
    "jpg",
    "jpeg",
    "jpe",
    "gif",
    "webp",
    "avif",
    "jxl",
    "svg",
    "svgz",
    "ico",
    "cur",
    "bmp",
    "tif",
    "tiff",
    "heic",
    "woff",
    "woff2",
    "ttf",
    "otf",
    "eot",
    "mp3",
    "m4a",
    "aac",
    "ogg",
    "oga",
    "opus",
    "wav",
    "flac",
    "mp4",
    "m4v",
    "m4s",
    "webm",
    "ogv",
    "mov",
    "avi",
    "mkv",
    "wmv",
    "flv",
    "swf",
    "m3u8",
    "mpd",
    "ts",
    "vtt",
    "srt",
    "pdf",
    "doc",
    "docx",
    "xls",
    "xlsx",
    "ppt",
    "pptx",
    "odt",
    "ods",
    "odp",
    "rtf",
    "epub",
    "csv",
    // Calendar programs load it every hour.
    "ics",
    "txt",
    "json",
    "webmanifest",
    "wasm",
    "zip",
    "gz",
    "tgz",
    "bz2",
    "xz",
    "7z",
    "rar",
    "tar",
    "exe",
    "msi",
    "dmg",
    "deb",
    "rpm",
    "apk",
    "jar",
];

/// Extensions and last path segments of feeds.
const FEEDS: [&str; 12] = [
    "rss",
    "atom",
    "rdf",
    "feed",
    "feeds",
    "rss.xml",
    "atom.xml",
    "feed.xml",
    "index.rdf",
    "index.xml",
    "rss2",
    "feed.json",
];

/// Query parameters that select a feed by their value.
const FEED_PARAMETERS: [&[u8]; 7] = [b"flav", b"feed", b"format", b"type", b"output", b"alt", b"view"];

/// Paths of health checks.
const HEALTH_CHECKS: [&str; 18] = [
    "/health",
    "/healthz",
    "/healthcheck",
    "/health-check",
    "/health_check",
    "/_health",
    "/livez",
    "/readyz",
    "/alive",
    "/ready",
    "/ping",
    "/heartbeat",
    "/server-status",
    "/nginx_status",
    "/stub_status",
    "/status",
    "/up",
    "/metrics",
];

/// Prefixes of paths that scripts request, and not readers.
const SCRIPT_PATHS: [&str; 14] = [
    "/api/",
    "/graphql",
    "/wp-json/",
    "/wp-admin/",
    "/wp-cron.php",
    "/wp-login.php",
    "/xmlrpc.php",
    "/_next/",
    "/_nuxt/",
    "/cdn-cgi/",
    "/.well-known/",
    "/socket.io/",
    "/rest/",
    "/matomo.php",
];

/// Request from the access log of a web server.
#[derive(Clone, Copy, Debug)]
pub struct LoggedRequest<'a> {
    /// `GET`; empty if the log does not have it.
    pub method: &'a [u8],
    /// Path without the query.
    pub path: &'a [u8],
    /// Query without `?`.
    pub query: &'a [u8],
    /// HTTP status; 0 if the log does not have it.
    pub status: u16,
}

impl LoggedRequest<'_> {
    /// Returns the [purpose](PageLoad::purpose) of a request for a page. Other requests are a `file`, a `feed`, a `check` of health, or a `call` of a
    /// script.
    pub fn purpose(&self, agent: &UserAgent) -> &'static str {
        self.purpose_with_prefetch(agent, false)
    }

    /// Same as [`purpose`](Self::purpose), for a log that tells if the request was a prefetch.
    pub fn purpose_with_prefetch(&self, agent: &UserAgent, is_prefetch: bool) -> &'static str {
        let purpose = PageLoad { agent, query: self.query, status: self.status, is_prefetch }.purpose();
        if purpose != PAGE {
            return purpose;
        }
        let path = String::from_utf8_lossy(self.path).to_ascii_lowercase();
        match self.status {
            _ if is_feed(&path, self.query) => "feed",
            _ if is_file(&path) => "file",
            _ if HEALTH_CHECKS.contains(&path.trim_end_matches('/')) => "check",
            1..=199 | 204 | 205 => "call",
            _ if !matches!(self.method, b"" | b"GET")
                || SCRIPT_PATHS.iter().any(|call| path.starts_with(call)) =>
            {
                "call"
            }
            _ => PAGE,
        }
    }
}

/// Returns the kind of event for requests with this purpose.
pub fn kind_of(purpose: &str) -> &'static str {
    if purpose == PAGE { "view" } else { OTHER_REQUEST }
}

fn last_segment(path: &str) -> &str {
    let segment = path.trim_end_matches('/').rsplit('/').next().unwrap_or(path);
    // `/style.css;jsessionid=1` is a file.
    segment.split(';').next().unwrap_or(segment)
}

fn is_file(path: &str) -> bool {
    let name = last_segment(path);
    let is_listed = name.rsplit_once('.').is_some_and(|(_, ending)| FILES.contains(&ending));
    // Sitemaps and similar files. Pages in XHTML end with `xhtml`.
    is_listed || name.ends_with(".xml")
}

fn is_feed(path: &str, query: &[u8]) -> bool {
    let name = last_segment(path);
    let ending = name.rsplit_once('.').map_or("", |(_, ending)| ending);
    // `?flav=rss20`, `?feed=rss2`, `?format=feed&type=atom`.
    let asks = |pair: &[u8]| {
        let (name, value) = pair.split_at(pair.iter().position(|&byte| byte == b'=').unwrap_or(pair.len()));
        let value = value.get(1..).unwrap_or_default().to_ascii_lowercase();
        FEED_PARAMETERS.contains(&name)
            && [&b"rss"[..], b"atom", b"feed"].iter().any(|feed| value.starts_with(feed))
    };
    FEEDS.contains(&name) || FEEDS[..3].contains(&ending) || query.split(|&byte| byte == b'&').any(asks)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::web::enrich::agent;

    const FIREFOX: &[u8] = b"Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0";

    fn purpose(target: &str, status: u16, user_agent: &[u8]) -> &'static str {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let request =
            LoggedRequest { method: b"GET", path: path.as_bytes(), query: query.as_bytes(), status };
        request.purpose(&agent(user_agent))
    }

    #[test]
    fn a_page_is_what_a_person_looked_at() {
        for (target, status, expected) in [
            ("/", 200, PAGE),
            ("/news/a-story.html", 200, PAGE),
            ("/projects/xdotool/xdotool.xhtml", 200, PAGE),
            ("/release/v1.2", 200, PAGE),
            ("/search?q=rss", 304, PAGE),
            ("/style.css", 200, "file"),
            ("/style.css;jsessionid=5F3A.node1", 200, "file"),
            ("/favicon.ico", 200, "file"),
            ("/Report.PDF", 200, "file"),
            ("/events.ics", 200, "file"),
            ("/robots.txt", 200, "file"),
            ("/sitemap.xml", 200, "file"),
            ("/gone", 404, "error"),
            ("/storm?_rsc=1x9a", 200, "prefetch"),
            ("/?p=7&preview=true", 200, "preview"),
            ("/match?tab=preview", 200, PAGE),
            ("/old", 301, "redirect"),
            ("/feed/", 200, "feed"),
            ("/blog/?flav=rss20", 200, "feed"),
            ("/healthz", 200, "check"),
            ("/wp-json/wp/v2/posts", 200, "call"),
            ("/beacon", 204, "call"),
        ] {
            assert_eq!(purpose(target, status, FIREFOX), expected, "{target}");
        }
        assert_eq!(purpose("/", 200, b"Mozilla/5.0 (compatible; GPTBot/1.2)"), "ai crawler");
        let post = LoggedRequest { method: b"POST", path: b"/login", query: b"", status: 200 };
        assert_eq!(post.purpose(&agent(FIREFOX)), "call");
    }
}
