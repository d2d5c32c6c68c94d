//! A query without groups and filters reads whole tables. Its numbers equal those of a query that looks at each row.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use super::common;

use common::{Cluster, NOW_MS, TestEvent, batches, fill, parse, rows};
use proptest::prelude::*;
use std::collections::BTreeMap;
use tidemark_proto::v1;

/// Events that give two buckets of one shard many rows, and six others a few.
const EVENTS: u32 = 14_000;
const SIZE: usize = 1_500;

fn event(number: u32, visitors: u32, spread: u32) -> TestEvent {
    let scattered = number.wrapping_mul(2_654_435_761) >> 8;
    let ago_ms = match number % 16 {
        0 => 900_000 + i64::from(scattered % 1_800_000),
        of if of % 2 == 1 => 1 + i64::from(scattered % 290_000),
        _ => 310_000 + i64::from(scattered % 280_000),
    };
    let value = |name, share: u32, value| (scattered % 10 < share).then_some((name, value));
    TestEvent {
        site: if number.is_multiple_of(97) { "small.com" } else { "large.com" }.to_owned(),
        url: format!("/page/{}", number % spread),
        time_ms: NOW_MS - ago_ms,
        kind: if scattered.is_multiple_of(5) { "share" } else { "view" }.to_owned(),
        visitor: (!scattered.is_multiple_of(7)).then_some(scattered % visitors),
        dimensions: BTreeMap::from([("device", format!("device{}", number % 3))]),
        values: [value("bytes", 5, scattered % 10_000), value("load_ms", 8, scattered % 3_000)]
            .into_iter()
            .flatten()
            .collect(),
    }
}

fn query(site: &str, group_by: &str, filter: Option<v1::Filter>, granularity: &str) -> v1::Query {
    v1::Query {
        site: site.to_owned(),
        from: "-1h".to_owned(),
        granularity: granularity.to_owned(),
        measures: ["views", "shares", "visitors", "bytes", "load_ms.p95", "load_ms.max", "load_ms.mean"]
            .map(str::to_owned)
            .to_vec(),
        group_by: group_by.split_terminator(',').map(str::to_owned).collect(),
        filters: filter.into_iter().collect(),
        versus: "5m".to_owned(),
        ..v1::Query::default()
    }
}

/// Filter that lets everything pass, and thus forces a scan of the rows.
fn all(dimension: &str) -> v1::Filter {
    v1::Filter { dimension: dimension.to_owned(), prefix: Some(String::new()), ..Default::default() }
}

/// Counts the events, and queries whole sites from time to time.
fn assert_whole_equals_rows(events: &[TestEvent], shards: u32) {
    let mut cluster = Cluster::new(1, shards);
    let batches = batches(events, SIZE);
    for (at, batch) in batches.iter().enumerate() {
        for block in cluster.split(batch).blocks {
            cluster.apply(&block);
            // A repeated block counts nothing.
            cluster.apply(&block);
        }
        if at % 3 != 2 && at + 1 < batches.len() {
            continue;
        }
        for (site, group_by) in [("large.com", ""), ("*", ""), ("*", "site"), ("small.com", "site")] {
            for granularity in ["", "5m"] {
                let ask = |filter| {
                    rows(&cluster.answer(&parse(&query(site, group_by, filter, granularity)), false))
                };
                let whole = ask(None);
                assert!(!whole.is_empty());
                assert_eq!(whole, ask(Some(all("site"))));
                for row_by_row in ["url", "device"].map(|dimension| ask(Some(all(dimension)))) {
                    assert_eq!(whole, row_by_row, "{site} by {group_by:?}, {granularity:?}");
                }
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4))]
    #[test]
    fn whole_sites_give_the_same_answers_as_their_rows(
        visitors in prop::sample::select(vec![50_u32, 3_000, 1_000_000]),
        spread in 20_u32..EVENTS,
        shards in prop::sample::select(vec![1_u32, 4]),
        first in 0_u32..1_000,
    ) {
        let events: Vec<TestEvent> = (first..first + EVENTS).map(|number| event(number, visitors, spread)).collect();
        assert_whole_equals_rows(&events, shards);
    }
}

/// Cluster of one shard, in which nearly every event is a row.
fn with_a_large_site(visitors: u32) -> Cluster {
    let events: Vec<TestEvent> = (0..EVENTS).map(|number| event(number, visitors, 1_000_000)).collect();
    let mut cluster = Cluster::new(1, 1);
    fill(&mut cluster, &events, SIZE, &[]);
    cluster
}

#[test]
fn active_visitors_of_a_whole_site_equal_those_of_its_rows() {
    let cluster = with_a_large_site(3_000);
    let ask = |filter| {
        let wire = query("large.com", "", filter, "");
        let measures = vec!["visitors".to_owned(), "active".to_owned()];
        rows(&cluster.answer(&parse(&v1::Query { measures, versus: String::new(), ..wire }), false))
    };
    let whole = ask(None);
    let row_by_row = ask(Some(all("url")));
    assert_eq!(whole, row_by_row);
    let count = |column: usize| whole[0][column].parse::<u32>().unwrap();
    assert!(0 < count(1) && count(1) < count(0), "{whole:?}");
}
