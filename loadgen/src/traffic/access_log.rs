//! Access log of a newspaper, in Combined Log Format with the request time in seconds at the end.
//!
//! The log has what makes real logs difficult: addresses, files, failed requests, odd referrers and queries, and lines out of order.

use super::newspaper::profile::{AGENTS, BOTS, LINKS};
use super::newspaper::{Action, Hit, Newspaper};
use super::random::{Random, pick, stream, vary};
use super::text;
use jiff::Timestamp;
use rand::RngExt as _;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use tidemark_model::data::time::EventTime;

/// Fraction of lines that are written late, as servers do for slow requests.
const LATE_SHARE: f64 = 0.15;
const MAX_LATE_MS: i64 = 59_000;
/// Fraction of views that load a file as well. Browsers have the other files in their caches.
const FILE_SHARE: f64 = 0.45;
const PICTURES: u32 = 800;
/// Fraction of visits with an odd referrer, and of views with an odd query.
const ODD_SHARE: f64 = 0.12;

const FILES: [&str; 7] = [
    "/assets/site.css",
    "/assets/app.js",
    "/assets/logo.svg",
    "/assets/serif.woff2",
    "/favicon.ico",
    "/feed.xml",
    "/robots.txt",
];
/// Pages that are mistyped, deleted, or probed by vulnerability scanners.
const MISSING: [&str; 6] = ["/wp-login.php", "/.env", "/admin/", "/news/2019/", "/index.php", "/banner.gif"];
const ODD_REFERRERS: [&str; 10] = [
    "https://www.google.co.uk/",
    "https://search.yahoo.com/",
    "https://l.facebook.com/",
    "https://m.facebook.com/",
    "https://news.ycombinator.com/item?id=39674521",
    "https://Forum.Example.NET:8443/t/4711",
    "http://neighbour.example/links.html",
    "https://mail.google.com/mail/u/0/",
    "android-app://com.google.android.gm/",
    "about:blank",
];
const ODD_QUERIES: [&str; 6] = [
    "q=ferry+times",
    "q=caf%C3%A9",
    "q=%22night+bus%22",
    "page=2",
    "v=20240226",
    "utm_source=partner-site&utm_medium=referral&utm_campaign=weekend%20reads",
];

/// Line of a log.
#[derive(Clone, Debug, PartialEq)]
pub struct LogLine {
    /// Time at which the server writes the line. The time in the line is the same, or up to 59 seconds earlier.
    pub written_ms: i64,
    /// Text, without a line feed.
    pub text: String,
}

/// Returns the lines for the newspaper's traffic before `until`, in the order in which a server writes them.
pub fn lines(mut newspaper: Newspaper, until: EventTime) -> Vec<LogLine> {
    let random = &mut stream(newspaper.seed, "log", 0);
    let mut lines = Vec::new();
    while let Some(hit) = newspaper.next_hit_before(until) {
        for request in requests(&newspaper, &hit, random) {
            lines.push(LogLine { written_ms: hit.time_ms, text: request.line(hit.time_ms, random) });
        }
    }
    lines
}

struct Request {
    visitor_hash: u64,
    agent: &'static str,
    protocol: &'static str,
    path: String,
    query: &'static str,
    referrer: String,
    bytes: i64,
    median_seconds: f64,
    cached_share: f64,
}

fn requests(newspaper: &Newspaper, hit: &Hit, random: &mut Random) -> Vec<Request> {
    let absolute = |path| format!("https://{}{}", text(&newspaper.site), text(path));
    let request = |visitor_hash, agent, protocol| Request {
        visitor_hash,
        agent,
        protocol,
        path: text(&hit.page.url).to_owned(),
        query: "",
        referrer: String::new(),
        bytes: hit.page.median_bytes as i64,
        median_seconds: 0.1,
        cached_share: 0.0,
    };
    match &hit.action {
        Action::Crawl(bot) => vec![request(newspaper.bot_hash(*bot), BOTS[*bot].1, "HTTP/1.1")],
        Action::View { step, bytes, .. } => {
            let reader = &step.person.reader;
            let of_reader = || request(reader.hash, AGENTS[usize::from(reader.agent)].2, "HTTP/2.0");
            let (_, link_referrer, link_query, _) = LINKS[usize::from(reader.link)];
            let (referrer, query) = match &step.previous_page {
                Some(page) => (absolute(&page.url), ""),
                None => (sometimes_odd(random, link_referrer, &ODD_REFERRERS).to_owned(), link_query),
            };
            let query = sometimes_odd(random, query, &ODD_QUERIES);
            let mut requests = vec![Request { query, referrer, bytes: *bytes, ..of_reader() }];
            if random.random_bool(FILE_SHARE) {
                requests.push(Request {
                    path: file(random),
                    referrer: absolute(&hit.page.url),
                    bytes: random.random_range(1_500..180_000),
                    median_seconds: 0.004,
                    cached_share: 0.25,
                    ..of_reader()
                });
            }
            requests
        }
        // Other actions request no page, and the log has failed requests of its own.
        _ => Vec::new(),
    }
}

fn sometimes_odd(random: &mut Random, usual: &'static str, odd: &[&'static str]) -> &'static str {
    if random.random_bool(ODD_SHARE) { pick(random, odd) } else { usual }
}

fn file(random: &mut Random) -> String {
    if random.random_bool(0.35) {
        format!("/images/{:03}.jpg", random.random_range(0..PICTURES))
    } else {
        pick(random, &FILES).to_owned()
    }
}

impl Request {
    /// Draws the response, and returns its line.
    fn line(self, written_ms: i64, random: &mut Random) -> String {
        let Self { agent, protocol, path, query, bytes, median_seconds, .. } = self;
        let target = if query.is_empty() { path.clone() } else { format!("{path}?{query}") };
        let (status, target, bytes, median_seconds) = match random.random::<f64>() {
            ..0.004 => (500, target, "176".to_owned(), 2.0),
            ..0.025 => (404, pick(random, &MISSING).to_owned(), "5120".to_owned(), median_seconds),
            ..0.04 => (301, format!("/old{path}"), "162".to_owned(), 0.01),
            _ if random.random_bool(self.cached_share) => (304, target, "-".to_owned(), 0.001),
            _ => (200, target, bytes.to_string(), median_seconds),
        };
        let seconds = median_seconds * vary(random, 0.5);
        let late_ms = if random.random_bool(LATE_SHARE) { random.random_range(0..=MAX_LATE_MS) } else { 0 };
        let time = Timestamp::from_millisecond(written_ms - late_ms).unwrap_or_default();
        let time = time.strftime("%d/%b/%Y:%H:%M:%S +0000");
        let address = address(self.visitor_hash);
        let referrer = if self.referrer.is_empty() { "-" } else { &self.referrer };
        format!(
            r#"{address} - - [{time}] "GET {target} {protocol}" {status} {bytes} "{referrer}" "{agent}" {seconds:.3}"#
        )
    }
}

/// Returns an address from 198.18.0.0/15 (reserved for benchmarks) or 2001:db8::/32 (reserved for documentation).
fn address(visitor_hash: u64) -> IpAddr {
    let host = (visitor_hash >> 16) as u32;
    match visitor_hash % 100 {
        // Addresses of one /64 network count as one client.
        0..8 => Ipv6Addr::from((0x2001_0db8_u128 << 96) | (u128::from(host) << 64) | 1).into(),
        // Households and offices share an address, so an address alone does not identify a visitor.
        8..20 => Ipv4Addr::from(0xc612_0100 | (host & 0x3f)).into(),
        _ => Ipv4Addr::from(0xc612_0000 | (host & 0x0001_ffff)).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::{HashMap, HashSet};
    use std::time::Duration;
    use tidemark_logs::log::{LogEvent, LogFormat, ParseOptions, parse_line};

    const NOON: EventTime = EventTime::from_unix_ms(1_710_244_800_000);

    /// Returns about 20,000 lines.
    fn log_of_a_day(seed: u64) -> Vec<LogLine> {
        let until = NOON.plus(Duration::from_secs(86_400));
        let after_viral_stories = until.plus(Duration::from_secs(86_400));
        lines(Newspaper::new(seed, "example.com", NOON, after_viral_stories, 0.14), until)
    }

    fn parse(line: &LogLine) -> LogEvent<'_> {
        let options = ParseOptions::new(LogFormat::Combined, "example.com");
        parse_line(line.text.as_bytes(), &options).unwrap().unwrap()
    }

    #[test]
    fn the_same_seed_gives_the_same_log_and_another_gives_another() {
        let log = log_of_a_day(7);
        assert_eq!(log, log_of_a_day(7));
        assert_ne!(log, log_of_a_day(8));
    }

    #[test]
    fn every_line_is_an_event_with_a_load_time_within_a_minute() {
        for line in log_of_a_day(1) {
            let event = parse(&line);
            assert!(event.value("load_ms").is_some(), "{line:?}");
            assert!((0..60_000).contains(&(line.written_ms - event.time_ms)), "{line:?}");
        }
    }

    #[test]
    fn the_traffic_has_the_shape_of_a_real_site() {
        let log = log_of_a_day(2);
        let events: Vec<LogEvent<'_>> = log.iter().map(parse).collect();
        for (name, value, expected) in [
            ("device", "desktop", 0.25..0.45),
            ("device", "mobile", 0.45..0.6),
            ("device", "tablet", 0.02..0.07),
            ("device", "bot", 0.05..0.1),
            ("status", "2xx", 0.85..0.97),
            ("status", "3xx", 0.02..0.12),
            ("status", "4xx", 0.01..0.04),
            ("status", "5xx", 0.001..0.01),
            ("channel", "internal", 0.5..0.7),
            ("channel", "search", 0.05..0.2),
            ("channel", "social", 0.03..0.15),
            ("channel", "email", 0.001..0.05),
            ("channel", "direct", 0.1..0.3),
            ("campaign", "morning-briefing", 0.002..0.02),
        ] {
            let matching = events.iter().filter(|event| event.dimension(name) == Some(value.as_bytes()));
            let share = matching.count() as f64 / events.len() as f64;
            assert!(expected.contains(&share), "{name}={value}: {share}");
        }
    }

    #[test]
    fn a_few_pages_get_most_hits_and_many_visitors_come() {
        let log = log_of_a_day(3);
        let mut hits: HashMap<Vec<u8>, usize> = HashMap::new();
        let mut visitors = HashSet::new();
        for event in log.iter().map(parse) {
            visitors.insert(event.visitor_hash);
            *hits.entry(event.url.into_owned()).or_default() += 1;
        }
        let mut counts: Vec<usize> = hits.values().copied().collect();
        counts.sort_unstable_by(|a, b| b.cmp(a));
        assert_eq!(hits[b"/".as_slice()], counts[0]);
        assert!(counts.iter().take(20).sum::<usize>() > log.len() / 2);
        assert!((750..1_000).contains(&hits.len()), "{} urls", hits.len());
        assert!((4_000..6_000).contains(&visitors.len()), "{} visitors", visitors.len());
    }
}
