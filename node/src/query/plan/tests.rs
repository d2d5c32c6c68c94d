//! Plans of queries, and the fallbacks between their attempts.

use super::*;
use crate::query::segment_selection::{SelectedCold, SelectedSegment};
use crate::query::{AttemptFailed, QueryRefused, run};
use std::cell::RefCell;
use std::sync::Arc;
use tidemark_history::day::DayStart;
use tidemark_history::reader::ScanRequest;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::query::condition::parse_filter;
use tidemark_model::query::partial::TooManyRows;
use tidemark_proto::v1;
use tidemark_server::explain::Step;

const NOW: EventTime = EventTime::from_unix_ms(1 << 40);

/// Plans a case like `by=url cold=12`. By default the query is for views, and the node has all eight shards in memory.
fn plan_case(case: &str) -> Plan {
    let (query, snapshot) = parse_case(case);
    plan(&query, snapshot)
}

fn parse_case(case: &str) -> (Query, Snapshot) {
    let mut wire = v1::Query { site: "example.com".into(), limit: 10, ..v1::Query::default() };
    let shards = ShardScope { asked: 8, all: 8 };
    let mut snapshot = Snapshot { shards, files: SelectedSegments::default(), stored_rows: 0 };
    let mut has_spread_urls = false;
    for (name, value) in case.split_whitespace().map(|word| word.split_once('=').unwrap()) {
        match name {
            "site" => wire.site = value.into(),
            "from" => wire.from = value.into(),
            "by" => wire.group_by = value.split(',').map(String::from).collect(),
            "measure" => wire.measures = value.split(',').map(String::from).collect(),
            "where" => wire.filters.push(parse_filter(value).unwrap()),
            "urls" => {
                let urls: Vec<String> =
                    (0..value.parse().unwrap()).map(|url: usize| format!("/{url}")).collect();
                wire.filters.push(parse_filter(&format!("url={}", urls.join(","))).unwrap());
            }
            "part" => wire.filters.push(v1::Filter {
                dimension: "url".into(),
                part: Some(value.into()),
                ..v1::Filter::default()
            }),
            "versus" => wire.versus = value.into(),
            "top" => wire.limit = value.parse().unwrap(),
            "spellings" => has_spread_urls = true,
            "shards" => snapshot.shards.asked = value.parse().unwrap(),
            "segments" => snapshot.files.segments = vec![segment(); value.parse().unwrap()],
            "cold" => snapshot.files.cold = vec![cold_table(); value.parse().unwrap()],
            "rows" => snapshot.stored_rows = value.parse().unwrap(),
            _ => panic!("{name}"),
        }
    }
    let mut query = Query::parse(&wire, &Schema::default(), NOW).unwrap();
    query.has_spread_urls = has_spread_urls;
    (query, snapshot)
}

fn segment() -> SelectedSegment {
    let bucket = BucketStart::containing(NOW);
    SelectedSegment {
        segment: v1::Segment::default(),
        day: DayStart::of(bucket),
        request: Arc::new(ScanRequest {
            site: None,
            urls: None,
            url_prefix: None,
            from: bucket,
            to: bucket.next(),
            dimensions: Vec::new(),
            measures: Vec::new(),
            with_urls: false,
            rows: true,
            facts: false,
        }),
        other_days: None,
    }
}

fn cold_table() -> SelectedCold {
    SelectedCold {
        times: EventTime::EPOCH..EventTime::MAX,
        segment: v1::Segment::default(),
        days: vec![DayStart::containing(NOW)],
    }
}

/// Names a strategy, in capitals if its read is large.
fn name(strategy: Strategy) -> String {
    let name = match strategy {
        Strategy::OnePass => "all",
        Strategy::Halves => "halves",
        Strategy::Ranked { by: Ranking::FirstPages(pages), .. } => &format!("first-{pages}"),
        Strategy::Ranked { by: Ranking::UrlSums, .. } => "sums",
    };
    if matches!(strategy, Strategy::Ranked { is_large: true, .. }) {
        name.to_uppercase()
    } else {
        name.to_owned()
    }
}

#[test]
fn the_query_and_its_sources_decide_the_strategies() {
    for (case, expected) in [
        // Nothing to drop.
        ("measure=views,visitors", "all"),
        ("by=country", "all"),
        ("by=url site=*", "all"),
        // Groups that are in all shards.
        ("by=country measure=views,visitors", "all"),
        // URLs in memory.
        ("by=url", "sums all SUMS"),
        ("by=site,url site=* shards=4", "sums all SUMS"),
        ("by=url measure=views,visitors", "sums all SUMS"),
        ("by=url measure=visitors", "sums all halves"),
        ("by=url measure=visitors shards=1", "sums all"),
        ("by=url measure=load_ms.p95,views", "all halves"),
        ("by=url,country", "all halves"),
        ("by=url spellings=2 shards=4", "all"),
        // Many small files are read once.
        ("by=url segments=16", "sums all SUMS"),
        ("by=url segments=17 rows=249999", "all SUMS"),
        ("by=url segments=17 rows=250000", "SUMS all SUMS"),
        // A page of an export.
        ("by=url measure=views,visitors rows=250000 part=0/4", "all SUMS"),
        // A year.
        ("by=url cold=12", "first-4096 sums all SUMS"),
        ("by=url cold=12 top=257", "first-4112 sums all SUMS"),
        ("by=url cold=12 rows=250000 measure=visitors,views", "FIRST-4096 SUMS all halves"),
        ("by=url cold=12 where=country=DE", "first-4096 sums all SUMS"),
        ("by=url cold=12 urls=256", "all SUMS"),
        ("by=url cold=12 urls=257", "first-4096 sums all SUMS"),
        ("by=url cold=12 versus=week", "sums all SUMS"),
        ("by=url cold=12 spellings=2", "sums all SUMS"),
    ] {
        let names: Vec<String> =
            plan_case(case).attempts.iter().map(|attempt| name(attempt.strategy)).collect();
        assert_eq!(names.join(" "), expected, "{case}");
    }
}

#[test]
fn a_live_list_of_many_large_days_is_ranked_instead_of_cached() {
    for (case, expected) in [
        ("by=url cold=2 rows=250000", true),
        ("by=url cold=1 rows=250000", false),
        ("by=url cold=2 rows=250000 from=-24h", false),
        ("by=url cold=2 rows=250000 from=-1501m", true),
        ("by=url cold=2 rows=249999", false),
        ("by=url cold=2 rows=250000 urls=18", false),
        ("by=url cold=2 rows=250000 where=author=Ann", false),
        ("by=url cold=2 rows=250000 where=author!=Ann", true),
        ("by=country cold=2 rows=250000", false),
    ] {
        let (query, snapshot) = parse_case(&format!("from=-7d {case}"));
        assert_eq!(ranks_each_update(&query, &snapshot), expected, "{case}");
    }
}

/// Runs a plan whose first attempts fail. Returns the strategy that answers.
async fn run_case(case: &str, failures: &str) -> Result<String, QueryRefused> {
    let failures = RefCell::new(failures.split_whitespace());
    let plan = plan_case(case);
    let running = run(&plan.attempts, |strategy| {
        std::future::ready(match failures.borrow_mut().next() {
            None => Ok(name(strategy)),
            Some("bound") => Err(AttemptFailed::BoundTooWide),
            Some("shard") => Err(AttemptFailed::SilentShard),
            Some("limit") => Err(TooManyRows.into()),
            Some(other) => panic!("{other}"),
        })
    });
    running.await
}

#[tokio::test]
async fn a_failed_attempt_falls_back_unless_no_other_needs_less_memory() {
    for (case, failures, expected) in [
        ("by=url cold=12", "", Some("first-4096")),
        ("by=url cold=12", "bound", Some("sums")),
        ("by=url cold=12", "limit", Some("sums")),
        ("by=url cold=12", "bound limit", None),
        ("by=url segments=17", "limit", Some("SUMS")),
        ("by=url segments=17", "limit shard", None),
        ("by=url measure=visitors", "limit limit", Some("halves")),
        ("by=url spellings=2", "shard", Some("all")),
        ("by=country", "limit", None),
    ] {
        assert_eq!(run_case(case, failures).await.ok().as_deref(), expected, "{case}: {failures}");
    }
}

#[tokio::test]
async fn an_explanation_has_failed_and_unused_attempts() {
    let root = Step::root();
    root.run(run_case("by=url measure=visitors", "bound")).await.unwrap();
    let steps = root.to_wire();
    let lines: Vec<_> = steps.iter().map(|step| (&*step.name, &*step.note, step.time_us.is_some())).collect();
    let expected = [
        ("rank all URLs", "failed: a dropped URL may be among the first", true),
        ("read all groups", "", true),
        ("split the shards in halves", "fallback, not needed", false),
    ];
    assert_eq!(lines, expected);
}
