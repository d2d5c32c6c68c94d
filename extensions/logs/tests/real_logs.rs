//! Compares whole logs with the answers of an independent script.
//!
//! The sample log is part of the project. Two logs of real traffic are not, because they contain data about real people. The tests look for
//! them in the folder `TIDEMARK_TEST_DATA` (relative to the workspace). A test whose log is missing prints a notice and passes.
// Helpers of tests may panic.
#![allow(clippy::unwrap_used)]

use serde_json::Value;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use tidemark_logs::log::{LineFault, LogEvent, LogFormat, ParseOptions, parse_line};
use tidemark_logs::reader::{LogReader, scan_newest_time};
use tidemark_model::data::web::canonical::{self, KeepParams};

const BUCKET_S: i64 = 300;
/// Differs from the logs' own site, whose pages would not count as referrers.
const SITE: &str = "another.example";

#[test]
fn the_sample_log_has_the_answers_of_the_reference() {
    let log = workspace().join("tests/data/sample-combined.log");
    let (mut counts, answers) = count(&log, ParseOptions::new(LogFormat::Combined, SITE));
    // The reference counts `about:blank`, which is no page, under a name.
    counts.without_referrer -= 12;
    counts.referrers.insert("(other)".to_owned(), 12);
    compare_referrers(&counts, &answers);
    compare_combined(&counts, &answers);
    assert_eq!(counts.hits, 4_998);
    // All lines except the one in Common Log Format.
    assert_eq!(counts.with_load_time, counts.hits - 1);
}

#[test]
fn a_real_access_log_has_the_answers_of_the_reference() {
    let Some(log) = real_log("elastic-apache-combined.log.gz") else { return };
    let (counts, answers) = compare(&log, ParseOptions::new(LogFormat::Combined, SITE));
    compare_combined(&counts, &answers);
    assert_eq!(counts.with_load_time, 0);
    assert!(!counts.dimensions.contains_key(&("channel", "internal".into())), "the site is another one");
}

#[test]
fn page_views_are_those_of_an_independent_count() {
    let real = real_log("elastic-apache-combined.log.gz").map(|log| (log, "semicomplete.com"));
    let sample = (workspace().join("tests/data/sample-combined.log"), "example.com");
    for (log, site) in [sample].into_iter().chain(real) {
        let script = workspace().join("tests/recounts/page_views.py");
        let Ok(output) = Command::new("python3").arg(script).arg(&log).arg(site).output() else {
            skipped("page views are not counted twice: there is no python3");
            return;
        };
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let expected: Value = serde_json::from_slice(&output.stdout).unwrap();
        let options = ParseOptions::new(LogFormat::Combined, site);
        let mut visitors = HashSet::new();
        let mut pages = HashMap::new();
        let mut clicks: HashMap<String, u64> = HashMap::new();
        let mut reader = LogReader::open(&log).unwrap();
        while let Some(line) = reader.next_line().unwrap() {
            let Ok(Some(event)) = line.and_then(|line| parse_line(line, &options)) else { continue };
            if event.kind == "view" {
                visitors.insert(event.visitor_hash);
                let url =
                    canonical::url(site, &text(&event.url), &KeepParams::default()).unwrap().url.into_owned();
                if event.dimension("previous_url") == Some(b"/") {
                    *clicks.entry(url.clone()).or_default() += 1;
                }
                *pages.entry(url).or_default() += 1;
            }
        }
        assert_eq!(expected["views"], pages.values().sum::<u64>(), "{site}");
        assert_eq!(expected["visitors"], visitors.len(), "{site}");
        assert_eq!(listed(&expected["top"]), top(&pages, 10), "{site}");
        assert!(!clicks.is_empty(), "{site}");
        assert_eq!(expected["clicks"], serde_json::json!(clicks), "{site}");
    }
}

#[test]
fn a_real_click_log_has_the_answers_of_the_reference() {
    let Some(log) = real_log("usagov-bitly-clicks.ndjson.gz") else { return };
    // The reference counts whole target URLs.
    let options = ParseOptions { keep_query: true, ..ParseOptions::new(LogFormat::Bitly, SITE) };
    let (mut counts, answers) = count(&log, options);
    // The reference counts these 27 referrers, which are no whole addresses, under one name. 17 of them are of files and apps.
    for (host, clicks) in [("t.co", 7), ("bitly.com", 1), ("go.nasa.gov", 1), ("1.usa.gov", 1)] {
        *counts.referrers.entry(host.to_owned()).or_default() -= clicks;
    }
    counts.referrers.retain(|_, clicks| *clicks > 0);
    counts.referrers.insert("(other)".to_owned(), 27);
    counts.without_referrer -= 17;
    compare_referrers(&counts, &answers);
    assert_eq!(
        counts.skipped,
        answers["totals"]["blank"].as_u64().unwrap() + number(&answers, "totals", "heartbeats")
    );
    assert_eq!(counts.visitors.len() as u64, number(&answers, "distinct", "visitor_standin"));
    assert_eq!(counts.pages.len() as u64, number(&answers, "distinct", "urls"));
    assert_eq!(top(&counts.pages, 10), listed(&answers["top_urls"]));
    assert_eq!(
        counts.dimensions[&("visitor_type", "returning".into())],
        number(&answers, "known_user_flag_nk", "1")
    );
    for (country, clicks) in listed(&answers["top_countries"]) {
        let counted = counts.dimensions.get(&("country", country.clone())).copied();
        // The reference lists clicks without a country under an empty name; an event omits the dimension.
        assert_eq!(counted, (!country.is_empty()).then_some(clicks), "{country}");
    }
}

#[derive(Default)]
struct Counts {
    lines: u64,
    skipped: u64,
    faults: BTreeMap<LineFault, u64>,
    hits: u64,
    bytes: i64,
    with_load_time: u64,
    newest_ms: Option<i64>,
    visitors: HashSet<u64>,
    pages: HashMap<String, u64>,
    referrers: HashMap<String, u64>,
    without_referrer: u64,
    dimensions: HashMap<(&'static str, String), u64>,
    buckets: BTreeMap<i64, (u64, HashSet<u64>)>,
}

impl Counts {
    fn of(log: &Path, options: &ParseOptions) -> Self {
        let mut counts = Self::default();
        let mut reader = LogReader::open(log).unwrap();
        while let Some(line) = reader.next_line().unwrap() {
            counts.lines += 1;
            match line.and_then(|line| parse_line(line, options)) {
                Ok(Some(event)) => counts.add(&event),
                Ok(None) => counts.skipped += 1,
                Err(fault) => *counts.faults.entry(fault).or_default() += 1,
            }
        }
        counts
    }

    fn add(&mut self, event: &LogEvent<'_>) {
        self.hits += 1;
        self.bytes += event.value("bytes").unwrap_or(0);
        self.with_load_time += u64::from(event.value("load_ms").is_some());
        self.newest_ms = self.newest_ms.max(Some(event.time_ms));
        self.visitors.insert(event.visitor_hash);
        *self.pages.entry(text(&event.url)).or_default() += 1;
        match event.dimension("referrer") {
            Some(host) => *self.referrers.entry(text(host)).or_default() += 1,
            None => self.without_referrer += 1,
        }
        for (name, value) in &event.dimensions {
            *self.dimensions.entry((*name, text(value))).or_default() += 1;
        }
        let seconds = event.time_ms.div_euclid(1_000);
        let (hits, visitors) = self.buckets.entry(seconds - seconds.rem_euclid(BUCKET_S)).or_default();
        *hits += 1;
        visitors.insert(event.visitor_hash);
    }

    fn with_status(&self, class: &str) -> u64 {
        self.dimensions.get(&("status", class.to_owned())).copied().unwrap_or(0)
    }
}

/// Counts a log, and compares the values that both formats have.
fn compare(log: &Path, options: ParseOptions) -> (Counts, Value) {
    let (counts, answers) = count(log, options);
    compare_referrers(&counts, &answers);
    (counts, answers)
}

fn compare_referrers(counts: &Counts, answers: &Value) {
    assert_eq!(counts.without_referrer, answers["no_referrer"].as_u64().unwrap());
    assert_eq!(counts.referrers.len() as u64, answers["distinct_referrer_hosts"].as_u64().unwrap());
    assert_eq!(top(&counts.referrers, 10), listed(&answers["top_referrer_hosts"]));
}

/// Same as [`compare`], without the referrers.
fn count(log: &Path, options: ParseOptions) -> (Counts, Value) {
    let counts = Counts::of(log, &options);
    let answers = answers_beside(log);
    assert_eq!(counts.lines, number(&answers, "totals", "lines"));
    assert_eq!(counts.faults.values().sum::<u64>(), number(&answers, "totals", "parse_failures"));
    assert_eq!(counts.hits, number(&answers, "totals", "hits"));

    let newest_ms = answers["time"]["max_epoch"].as_i64().unwrap() * 1_000;
    assert_eq!(counts.newest_ms, Some(newest_ms));
    assert_eq!(scan_newest_time(log, options.format).unwrap(), Some(newest_ms));
    compare_buckets(&counts, &answers);
    (counts, answers)
}

fn compare_buckets(counts: &Counts, answers: &Value) {
    assert_eq!(answers["bucket_seconds"].as_i64(), Some(BUCKET_S));
    let expected = answers["buckets"].as_object().unwrap();
    assert_eq!(counts.buckets.len(), expected.len());
    for (start, bucket) in expected {
        let start: jiff::Timestamp = start.parse().unwrap();
        let (hits, visitors) = &counts.buckets[&start.as_second()];
        assert_eq!(Some(*hits), bucket["hits"].as_u64(), "{start}");
        assert_eq!(Some(visitors.len() as u64), bucket["visitors"].as_u64(), "{start}");
    }
}

fn compare_combined(counts: &Counts, answers: &Value) {
    assert_eq!(
        number(answers, "totals", "malformed_requests"),
        0,
        "such lines would be hits there and faults here"
    );
    assert_eq!(counts.skipped, number(answers, "totals", "blank"));
    assert_eq!(counts.bytes.unsigned_abs(), number(answers, "totals", "bytes"));
    assert_eq!(counts.visitors.len() as u64, number(answers, "distinct", "visitors_host_ua"));
    assert_eq!(counts.pages.len() as u64, number(answers, "distinct", "paths"));
    assert_eq!(top(&counts.pages, 10), listed(&answers["top_paths"]));
    for class in ["1xx", "2xx", "3xx", "4xx", "5xx"] {
        let expected = answers["status_classes"][class].as_u64().unwrap_or(0);
        assert_eq!(counts.with_status(class), expected, "{class}");
    }
}

fn number(answers: &Value, group: &str, name: &str) -> u64 {
    answers[group][name].as_u64().unwrap_or_else(|| panic!("the answers have no {group}.{name}"))
}

/// Converts a list of names and counts from the answers.
fn listed(list: &Value) -> Vec<(String, u64)> {
    let pair = |pair: &Value| (pair[0].as_str().unwrap().to_owned(), pair[1].as_u64().unwrap());
    list.as_array().unwrap().iter().map(pair).collect()
}

/// Returns the most frequent names; ties are in the order of their code points.
fn top(counts: &HashMap<String, u64>, length: usize) -> Vec<(String, u64)> {
    let mut all: Vec<_> = counts.iter().map(|(name, count)| (name.clone(), *count)).collect();
    all.sort_by(|(a, a_count), (b, b_count)| b_count.cmp(a_count).then_with(|| a.cmp(b)));
    all.truncate(length);
    all
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn real_log(name: &str) -> Option<PathBuf> {
    let folder = std::env::var_os("TIDEMARK_TEST_DATA").unwrap_or_else(|| "../shared/data".into());
    let log = workspace().join(folder).join(name);
    if log.exists() {
        return Some(log);
    }
    skipped(&format!("no {}; set TIDEMARK_TEST_DATA to the folder that holds it", log.display()));
    None
}

/// Prints a notice. It does not use `eprintln`, whose output the test runner hides if a test passes.
fn skipped(why: &str) {
    io::stderr().write_all(format!("SKIPPED: {why}\n").as_bytes()).unwrap();
}

/// Reads the answers of a log: `x.log` and `x.log.gz` have theirs in `x.answers.json`.
fn answers_beside(log: &Path) -> Value {
    let name = log.file_name().unwrap().to_str().unwrap();
    let stem = name.split('.').next().unwrap();
    let answers = fs::read(log.with_file_name(format!("{stem}.answers.json"))).unwrap();
    serde_json::from_slice(&answers).unwrap()
}
