//! Comparisons with an earlier range.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use super::common::{Cluster, NOW_MS, TestEvent, fill, parse_at};
use proptest::prelude::*;
use std::collections::BTreeMap;
use tidemark_model::data::time::EventTime;
use tidemark_model::query::versus::add_open_bucket;
use tidemark_proto::v1;
use v1::value::Kind;

/// An event of another visitor every ten seconds, for more than six hours.
fn steady_traffic(until_ms: i64) -> Vec<TestEvent> {
    let event = |n: i64| TestEvent {
        site: "site0.com".into(),
        url: "/".into(),
        time_ms: until_ms - n * 10_000,
        kind: "view".into(),
        visitor: Some(n as u32),
        dimensions: BTreeMap::new(),
        values: BTreeMap::from([("bytes", 100)]),
    };
    (0..2_300).map(event).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]
    #[test]
    fn steady_traffic_shows_no_change_at_any_moment_and_range(
        elapsed_s in 0_i64..300,
        minutes in 5_u32..180,
        versus in prop::sample::select(vec!["1h", "3h", "30m"]),
        group_by in prop::sample::select(vec!["", "url"]),
        granularity in prop::sample::select(vec!["all", "1h"]),
    ) {
        let as_of_ms = NOW_MS - 300_000 + elapsed_s * 1000;
        let mut cluster = Cluster::new(2, 4);
        fill(&mut cluster, &steady_traffic(as_of_ms), 1_000, &[]);
        let wire = v1::Query {
            site: "site0.com".into(),
            from: format!("-{minutes}m"),
            granularity: granularity.into(),
            measures: ["views", "visitors", "bytes"].map(str::to_owned).to_vec(),
            group_by: if group_by.is_empty() { Vec::new() } else { vec![group_by.into()] },
            versus: versus.into(),
            ..v1::Query::default()
        };
        let query = parse_at(&wire, EventTime::from_unix_ms(as_of_ms));
        let mut answer = cluster.answer(&query, false);
        if let Some(probe) = query.versus_probe() {
            let probed = cluster.answer(&probe, false);
            add_open_bucket(&mut answer, &probed, &query);
        }
        prop_assert!(!answer.rows.is_empty());
        let column = |name: &str| answer.columns.iter().position(|column| column == name).unwrap();
        for row in &answer.rows {
            for (name, event) in [("views", 1), ("visitors", 1), ("bytes", 100)] {
                let value = |name: &str| match row.values[column(name)].kind {
                    Some(Kind::Integer(integer)) => Some(integer),
                    _ => None,
                };
                let (Some(now), Some(then)) = (value(name), value(&format!("versus.{name}"))) else { continue };
                // The events at both ends may count in one range only. Visitors are estimated.
                let tolerance = if name == "visitors" { 2 + now / 30 } else { 2 * event };
                prop_assert!(now.abs_diff(then) <= tolerance, "{}: {} now, {} before", name, now, then);
            }
        }
    }
}
