//! Closed tables answer from their totals and rare events as open buckets do from all events.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use super::common::{Cluster, NOW_MS, TestEvent, fill, now, parse, rows};
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_model::data::events::event::visitor_hash;
use tidemark_model::data::events::list::ListDimension;
use tidemark_model::data::frames::frame::Frame;
use tidemark_model::query::answer::answer;
use tidemark_model::query::condition::parse_filter;
use tidemark_model::query::scan::scan;
use tidemark_proto::v1;

/// Sites with their events in one bucket: at the limit for totals, one below it, and far above it.
const SITES: [(&str, u32); 3] = [("a.com", 2_048), ("b.com", 2_047), ("c.com", 6_000)];

fn event(site: &str, at: u32) -> TestEvent {
    let dice = |name: &str, sides: u64| (visitor_hash(format!("{site}{at}{name}").as_bytes()) % sides) as u32;
    let kind = match dice("kind", 100) {
        0 => "subscribe",
        1 => "share",
        2..20 => "visit_continued",
        20..50 => "engage",
        _ => "view",
    };
    let authors = ListDimension::from_name("author").unwrap().join(["Ann", "Bo"]);
    TestEvent {
        site: site.to_owned(),
        url: format!("/{}", dice("url", 30)),
        time_ms: NOW_MS - 1 - i64::from(dice("time", 300_000)),
        kind: kind.to_owned(),
        visitor: Some(dice("visitor", 5_000)).filter(|visitor| visitor % 9 != 0),
        dimensions: BTreeMap::from([
            // The first site has totals by 64 values at most.
            ("country", format!("c{}", at % 64)),
            ("section", format!("s{}", at % 65)),
            ("device", ["", "phone", "tv"][dice("device", 3) as usize].to_owned()),
            ("author", ["", "Bo", &authors][dice("author", 3) as usize].to_owned()),
            ("browser", site.to_owned()),
            ("plan", (at % 2).to_string()),
        ]),
        values: BTreeMap::from([(["engaged_ms", "load_ms", "likes"][at as usize % 3], dice("value", 50))]),
    }
}

fn any_query() -> impl Strategy<Value = v1::Query> {
    let fields =
        vec!["site", "url", "kind", "country", "section", "device", "author", "browser", "os", "more.plan"];
    let filters = vec![
        "kind=subscribe",
        "kind=subscribe,view",
        "kind=refund",
        "device=tv",
        "device=",
        "country^=c1",
        "author=Bo",
        "browser=c.com",
        "os=",
        "os=beos",
        "url=/3",
        "more.plan=1",
    ];
    let measures = vec![
        "views",
        "visitors",
        "engaged_ms",
        "load_ms.p95",
        "shares",
        "bytes",
        "continued_visits",
        "count(view)",
        "count()",
        "sum(likes)",
    ];
    let steps = select(vec![
        ("all", None),
        ("5m", None),
        ("1m", None),
        ("all", Some("active")),
        ("all", Some("reading")),
    ]);
    let site = select(vec!["a.com", "b.com", "c.com", "*"]);
    (site, steps, subsequence(fields, 0..=2), subsequence(filters, 0..=2), subsequence(measures, 1..=2))
        .prop_map(|(site, (granularity, recent), fields, filters, measures)| v1::Query {
            site: site.to_owned(),
            from: "-1h".to_owned(),
            granularity: granularity.to_owned(),
            group_by: fields.into_iter().map(str::to_owned).collect(),
            filters: filters.into_iter().map(|text| parse_filter(text).unwrap()).collect(),
            measures: measures.into_iter().chain(recent).map(str::to_owned).collect(),
            ..v1::Query::default()
        })
}

#[test]
fn totals_and_rare_events_answer_like_all_events() {
    let events = SITES.into_iter().flat_map(|(site, count)| (0..count).map(move |at| event(site, at)));
    let mut cluster = Cluster::new(1, 2);
    fill(&mut cluster, &Vec::from_iter(events), 500, &[]);
    let open = Vec::from_iter(cluster.shards.iter().flat_map(|shard| shard.buckets().cloned()));
    let closed = Vec::from_iter(cluster.merged_buckets().iter().map(|table| Arc::clone(table.rows())));
    proptest!(ProptestConfig::with_cases(600), |(wire in any_query())| {
        let query = parse(&wire);
        let ask = |frames: &[Arc<Frame>]| {
            let scanned = scan(std::iter::once(frames), &query);
            rows(&answer(scanned.partial, &query, now()))
        };
        prop_assert_eq!(ask(&closed), ask(&open));
    });
}
