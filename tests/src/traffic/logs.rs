//! Access logs with independently computed answers.
//!
//! The project has a generated log. Tests look for real ones in the folder `TIDEMARK_TEST_DATA`, and skip missing ones with a notice.

use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tidemark_client::QueryClient;
use tidemark_logs::log::{LogEvent, LogFormat, ParseOptions, parse_line};
use tidemark_logs::reader::LogReader;
use tidemark_logs::replay::{ReplayOptions, ReplayReport, Speed, replay};
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_model::data::web::canonical::{self, KeepParams};
use tidemark_proto::v1;

/// Largest accepted age of events. The logs are years old.
pub const ACCEPT_LATE: Duration = Duration::from_secs(50 * 366 * 86_400);

/// Largest number of visitors that is counted exactly.
const EXACT_MAX: u64 = tidemark_model::data::frames::measure::unique::EXACT_MAX as u64;

/// Log with its expected answers.
#[derive(Clone, Debug)]
pub struct KnownLog {
    /// Path of the log.
    pub path: PathBuf,
    /// Answers, as printed by the reference script.
    pub answers: Value,
    /// Format of the log.
    pub format: LogFormat,
    /// Page views, counted at the first request of a test.
    page_views: Arc<OnceLock<PageViews>>,
}

/// Page views and their visitors. The reference counts the clients of all lines, and `tidemark-loadgen` compares its reader with those
/// counts.
#[derive(Debug, Default)]
struct PageViews {
    views: u64,
    all: BTreeSet<u64>,
    /// Visitors by the length of a step in seconds, and its start.
    by_step: BTreeMap<(i64, i64), BTreeSet<u64>>,
}

impl PageViews {
    fn in_step(&self, seconds: i64, start: &str) -> u64 {
        let start = EventTime::parse_rfc3339(start).unwrap().as_unix_ms() / 1000;
        self.by_step.get(&(seconds, start)).map_or(0, BTreeSet::len) as u64
    }
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_owned()
}

/// Returns the folder with test data that is too large for the repository.
pub(crate) fn test_data() -> PathBuf {
    std::env::var_os("TIDEMARK_TEST_DATA").map_or_else(|| root().join("../shared/data"), PathBuf::from)
}

impl KnownLog {
    fn open(path: PathBuf, answers: &Path, format: LogFormat) -> Self {
        let answers = std::fs::read_to_string(answers).unwrap();
        Self { path, answers: serde_json::from_str(&answers).unwrap(), format, page_views: Arc::default() }
    }

    /// Returns the page views of the log.
    pub fn views(&self, site: &str) -> u64 {
        self.page_views(site).views
    }

    fn page_views(&self, site: &str) -> &PageViews {
        self.page_views.get_or_init(|| {
            let options = ParseOptions::new(self.format, site);
            let mut page_views = PageViews::default();
            let mut reader = LogReader::open(&self.path).unwrap();
            while let Some(line) = reader.next_line().unwrap() {
                let Ok(Some(event)) = line.and_then(|line| parse_line(line, &options)) else { continue };
                if event.kind != "view" {
                    continue;
                }
                page_views.views += 1;
                page_views.all.insert(event.visitor_hash);
                for seconds in [300, 86_400] {
                    let at = event.time_ms.div_euclid(1000);
                    let step = (seconds, at - at.rem_euclid(seconds));
                    page_views.by_step.entry(step).or_default().insert(event.visitor_hash);
                }
            }
            page_views
        })
    }

    /// Returns the log that is part of the project.
    pub fn sample() -> Self {
        let folder = root().join("tests/data");
        let path = folder.join("sample-combined.log");
        Self::open(path, &folder.join("sample-combined.answers.json"), LogFormat::Combined)
    }

    /// Returns the real logs that are available.
    pub fn real() -> Vec<Self> {
        let folder = test_data();
        let logs = [
            ("elastic-apache-combined", "log.gz", LogFormat::Combined),
            ("usagov-bitly-clicks", "ndjson.gz", LogFormat::Bitly),
        ];
        let mut available = Vec::new();
        for (name, ending, format) in logs {
            let path = folder.join(format!("{name}.{ending}"));
            if path.exists() {
                available.push(Self::open(path, &folder.join(format!("{name}.answers.json")), format));
            } else {
                // Written to the terminal directly, because the test runner hides the output of passing tests.
                let _ = writeln!(
                    std::io::stderr().lock(),
                    "SKIPPED: no {}; set TIDEMARK_TEST_DATA",
                    path.display()
                );
            }
        }
        available
    }

    /// Returns an integer from the answers, by path: `totals.hits`.
    pub fn number(&self, path: &str) -> u64 {
        let answer = path.split('.').fold(&self.answers, |value, key| &value[key]);
        answer.as_u64().unwrap_or_else(|| panic!("the answers have no number {path}"))
    }

    /// Replays the unchanged log into a node.
    pub async fn replay(&self, site: &str, to: &str, producer: u128, clock: &dyn Clock) -> ReplayReport {
        let options = ReplayOptions {
            path: self.path.clone(),
            site: site.to_owned(),
            to: to.to_owned(),
            dial: Default::default(),
            format: self.format,
            keep_query: self.format == LogFormat::Bitly,
            client: None,
            definition: None,
            salt: None,
            shift_ms: 0,
            speed: Speed::Max,
            producer: ProducerId::from_u128(producer),
        };
        replay(&options, clock, |_| {}).await.unwrap()
    }

    /// Returns a query over the whole log.
    pub fn query(&self, site: &str, measures: &[&str]) -> v1::Query {
        let at = |key: &str, offset: i64| {
            let seconds = self.answers["time"][key].as_i64().unwrap();
            EventTime::from_unix_ms((seconds + offset) * 1000).to_string()
        };
        v1::Query {
            site: site.to_owned(),
            from: at("min_epoch", 0),
            to: at("max_epoch", 1),
            measures: measures.iter().map(|&measure| measure.to_owned()).collect(),
            limit: 10_000,
            ..v1::Query::default()
        }
    }
}

/// Asserts that a cluster gives the expected answers for the log. Returns the facts of the total.
pub async fn assert_answers(log: &KnownLog, site: &str, at: &str) -> v1::Facts {
    let client = QueryClient::connect(at).await.unwrap();
    let ask = async |query: v1::Query| {
        let answer = client.query(query.clone()).await.unwrap();
        assert!(answer.facts.as_ref().unwrap().complete, "{query:?}: {:?}", answer.facts);
        answer
    };
    let total = ask(log.query(site, &["requests", "visitors", "bytes"])).await;
    let numbers = numbers(&total.rows[0], 0);
    let combined = log.format == LogFormat::Combined;
    let malformed = if combined { log.number("totals.malformed_requests") } else { 0 };
    assert_eq!(malformed, 0, "a request without a target is a hit there and no event here");
    assert_eq!(numbers[0], log.number("totals.hits"));
    let page_views = log.page_views(site);
    let visitors = page_views.all.len() as u64;
    assert!(numbers[1].abs_diff(visitors) * 50 <= visitors, "{} visitors instead of {visitors}", numbers[1]);
    if combined {
        assert_eq!(numbers[2], log.number("totals.bytes"));
    }

    assert_buckets(
        log,
        page_views,
        ask(v1::Query { granularity: "5m".into(), ..log.query(site, &["requests", "visitors"]) }).await,
    );
    let days =
        ask(v1::Query { granularity: "1d".into(), ..log.query(site, &["requests", "visitors"]) }).await;
    for row in &days.rows {
        let day = text(&row.values[0]);
        let hits = log.answers["utc_days"][&day[..10]]["hits"].as_u64().unwrap();
        let visitors = page_views.in_step(86_400, &day);
        let actual = self::numbers(row, 1);
        assert_eq!(actual[0], hits);
        assert!(actual[1].abs_diff(visitors) * 50 <= visitors, "{} instead of {visitors}", actual[1]);
    }
    assert_eq!(days.rows.len(), log.answers["utc_days"].as_object().unwrap().len());

    let by = async |group: &str| {
        let query = v1::Query { group_by: vec![group.to_owned()], ..log.query(site, &["requests"]) };
        let answer = ask(query).await;
        answer.rows.iter().map(|row| (text(&row.values[0]), self::numbers(row, 1)[0])).collect::<Vec<_>>()
    };
    let top = |key: &str| -> Vec<(String, u64)> {
        let list = log.answers[key].as_array().unwrap_or_else(|| panic!("the answers have no list {key}"));
        list.iter().map(|pair| (pair[0].as_str().unwrap().to_owned(), pair[1].as_u64().unwrap())).collect()
    };
    let urls = by("url").await;
    let expected =
        if combined { top("top_paths") } else { recounted(log, site, canonical_url)[..10].to_vec() };
    assert_eq!(urls[..expected.len()], expected);

    let referrers: Vec<_> = by("referrer").await;
    let referrer = |event: &LogEvent<'_>, _: &str| {
        String::from_utf8(event.dimension("referrer").unwrap_or_default().to_vec()).unwrap()
    };
    assert_eq!(referrers, recounted(log, site, referrer));
    if combined {
        assert_eq!(urls.len() as u64, log.number("distinct.paths"));
        let classes: BTreeMap<String, u64> = by("status").await.into_iter().collect();
        let expected: BTreeMap<String, u64> =
            serde_json::from_value(log.answers["status_classes"].clone()).unwrap();
        assert_eq!(classes, expected);
    } else {
        assert_eq!(by("country").await[..10], top("top_countries"));
    }
    total.facts.unwrap()
}

/// Returns the number of events that a cluster has of the log: its hits, and the marks of their visits.
pub async fn stored_events(log: &KnownLog, site: &str, at: &str) -> u64 {
    let client = QueryClient::connect(at).await.unwrap();
    let marks = client.query(log.query(site, &["continued_views"])).await.unwrap();
    log.number("totals.hits") + numbers(&marks.rows[0], 0)[0]
}

/// Counts the lines of a log by some text, the most frequent first. The reference has URLs and referrers as written in the log, and several
/// spellings may have one name. `tidemark-loadgen` compares its reader with the reference.
fn recounted(
    log: &KnownLog,
    site: &str,
    text_of: impl Fn(&LogEvent<'_>, &str) -> String,
) -> Vec<(String, u64)> {
    let options = ParseOptions { keep_query: true, ..ParseOptions::new(log.format, site) };
    let mut reader = LogReader::open(&log.path).unwrap();
    let mut counts: BTreeMap<String, u64> = BTreeMap::new();
    while let Some(line) = reader.next_line().unwrap() {
        let Ok(Some(event)) = line.and_then(|line| parse_line(line, &options)) else { continue };
        *counts.entry(text_of(&event, site)).or_default() += 1;
    }
    let mut sorted: Vec<(String, u64)> = counts.into_iter().collect();
    sorted.sort_by(|a, b| b.1.cmp(&a.1).then_with(|| a.0.cmp(&b.0)));
    sorted
}

fn canonical_url(event: &LogEvent<'_>, site: &str) -> String {
    let url = std::str::from_utf8(&event.url).unwrap();
    canonical::url(site, url, &KeepParams::all()).unwrap().url.into_owned()
}

fn assert_buckets(log: &KnownLog, page_views: &PageViews, series: v1::Answer) {
    let expected = log.answers["buckets"].as_object().unwrap();
    assert_eq!(series.rows.len(), expected.len());
    for row in &series.rows {
        let time = text(&row.values[0]);
        let actual = numbers(row, 1);
        let hits = expected[&time]["hits"].as_u64().unwrap();
        let visitors = page_views.in_step(300, &time);
        assert_eq!(actual[0], hits, "hits at {time}");
        // Small numbers are exact.
        let slack = if visitors <= EXACT_MAX { 0 } else { visitors / 50 };
        assert!(
            actual[1].abs_diff(visitors) <= slack,
            "{} visitors instead of {visitors} at {time}",
            actual[1]
        );
    }
}

fn text(value: &v1::Value) -> String {
    match &value.kind {
        Some(v1::value::Kind::Text(text)) => text.clone(),
        other => panic!("{other:?} is no text"),
    }
}

fn numbers(row: &v1::Row, from: usize) -> Vec<u64> {
    let number = |value: &v1::Value| match value.kind {
        Some(v1::value::Kind::Integer(integer)) => integer,
        ref other => panic!("{other:?} is no integer"),
    };
    row.values[from..].iter().map(number).collect()
}
