//! Active visitors depend only on the events and the time of the query. A naive count of the raw events gives the expected
//! values.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use super::common;

use common::{Cluster, NOW_MS, TestEvent, fill, parse_at, rows, selected};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use tidemark_model::data::time::EventTime;
use tidemark_model::query::Query;
use tidemark_proto::v1;

fn at(after_now_ms: i64) -> EventTime {
    EventTime::from_unix_ms(NOW_MS + after_now_ms)
}

/// Event of the last eleven minutes, or slightly in the future.
fn recent() -> impl Strategy<Value = TestEvent> {
    let strategy = (common::any_event(), prop_oneof![3 => -60_000_i64..310_000, 1 => 310_000_i64..660_000]);
    strategy.prop_map(|(event, ago)| TestEvent { time_ms: NOW_MS - ago, ..event })
}

/// Expected rows: groups with the views of the range and the active visitors, in order, up to the limit.
fn naive(events: &[TestEvent], query: &Query) -> Vec<Vec<String>> {
    let as_of = query.as_of.as_unix_ms();
    let newest_slice_end =
        (0..).map(|slice| as_of - as_of % 10_000 + slice * 10_000).find(|end| *end >= as_of).unwrap();
    let mut groups: BTreeMap<Vec<String>, (u64, BTreeSet<u32>)> = BTreeMap::new();
    for (event, key) in selected(events, query) {
        let in_range = (query.from..query.to).contains(&EventTime::from_unix_ms(event.time_ms));
        let slice_start = event.time_ms - event.time_ms % 10_000;
        let is_active = event.visitor.is_some() && slice_start >= newest_slice_end - 300_000;
        if !in_range && !is_active {
            continue;
        }
        let (views, active) = groups.entry(key).or_default();
        *views += u64::from(in_range && event.kind == "view");
        active.extend(event.visitor.filter(|_| is_active));
    }
    let mut groups: Vec<_> =
        groups.into_iter().map(|(key, (views, active))| (key, views, active.len() as u64)).collect();
    let by_active = query.measures[query.order_by].name == "active";
    let order = |&(_, views, active): &(Vec<String>, u64, u64)| if by_active { active } else { views };
    groups.sort_by(|a, b| order(b).cmp(&order(a)).then_with(|| a.0.cmp(&b.0)));
    groups.truncate(query.limit);
    let text = |(key, views, active): (Vec<String>, u64, u64)| {
        let key = key.iter().map(|text| format!("{text:?}"));
        key.chain([views.to_string(), active.to_string()]).collect()
    };
    groups.into_iter().map(text).collect()
}

fn any_query() -> impl Strategy<Value = v1::Query> {
    let texts = |list: &[&str]| list.iter().map(|&text| text.to_owned()).collect::<Vec<String>>();
    let groups = prop::sample::select(
        [&[][..], &["url"], &["country"], &["url", "country"], &["site"], &["site", "url"]]
            .map(texts)
            .to_vec(),
    );
    let filter = prop::sample::select(vec![
        None,
        Some(v1::Filter { dimension: "device".into(), r#in: texts(&["device1", ""]), ..Default::default() }),
        Some(v1::Filter {
            dimension: "country".into(),
            not_in: texts(&["country3", "(other)"]),
            ..Default::default()
        }),
        Some(v1::Filter { dimension: "url".into(), prefix: Some("/page/2".into()), ..Default::default() }),
    ]);
    let sites = prop::sample::select(vec!["site0.com", "*"]);
    let order_by = prop::sample::select(vec!["active", "views"]);
    (sites, groups, filter, prop::sample::select(vec![1_u32, 2, 0]), order_by).prop_map(
        |(site, group_by, filter, limit, order_by)| v1::Query {
            site: site.to_owned(),
            measures: ["views", "active"].map(str::to_owned).to_vec(),
            group_by,
            filters: filter.into_iter().collect(),
            order_by: order_by.to_owned(),
            limit,
            ..v1::Query::default()
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(192))]

    #[test]
    fn every_cluster_counts_the_visitors_that_the_events_have(
        events in prop::collection::vec(recent(), 0..80),
        size in 1_usize..40,
        order in prop::collection::vec(any::<prop::sample::Index>(), 0..20),
        wire in any_query(),
        from in prop::sample::select(vec!["-1h", "-1m", "-1s"]),
        slide in 1_i64..70_000,
    ) {
        let wire = v1::Query { from: from.to_owned(), ..wire };
        for (nodes, shards) in [(1, 1), (3, 16)] {
            let mut cluster = Cluster::new(nodes, shards);
            fill(&mut cluster, &events, size, &order);
            for moment in (0..7).map(|step| at(step * slide)) {
                let query = parse_at(&wire, moment);
                let expected = naive(&events, &query);
                let answer = cluster.answer(&query, order.len() % 2 == 1);
                prop_assert_eq!(rows(&answer), expected, "{} nodes, {} shards, as of {}", nodes, shards, moment);
            }
        }
    }
}

/// Returns the rows of `reading` that are not 0. All ways to ask the cluster must agree.
fn reading(cluster: &mut Cluster, wire: &v1::Query, moment: EventTime) -> BTreeMap<String, u64> {
    let measures = vec!["views".into(), "reading".into()];
    let query = parse_at(&v1::Query { measures, order_by: "reading".into(), ..wire.clone() }, moment);
    let answer = rows(&cluster.answer(&query, false));
    cluster.merges_buckets = !cluster.merges_buckets;
    assert_eq!(rows(&cluster.answer(&query, true)), answer);
    let groups = wire.group_by.len();
    let numbers =
        answer.iter().map(|row| (row[..groups].join(" ").replace('"', ""), row[groups + 1].parse().unwrap()));
    numbers.filter(|(_, readers)| *readers > 0).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn every_cluster_counts_a_reader_at_the_latest_event(
        mut events in prop::collection::vec(recent(), 0..80),
        wire in any_query(),
        moment in 0_i64..30,
    ) {
        // The times are distinct, and further apart than the lead of a view.
        for event in &mut events {
            event.time_ms -= event.time_ms % 2_000;
            event.visitor = event.visitor.map(|visitor| visitor % 7);
        }
        let mut times = BTreeSet::new();
        events.retain(|event| times.insert(event.time_ms));
        let mut latest = events.clone();
        latest.sort_by_key(|event| -event.time_ms);
        let mut readers = BTreeSet::new();
        latest.retain(|event| event.visitor.is_some() && readers.insert((event.site.clone(), event.visitor)));
        let moment = at(moment * 10_000);
        latest.retain(|event| event.time_ms >= moment.as_unix_ms() - 300_000);
        let query = parse_at(&wire, moment);
        let mut expected: BTreeMap<Vec<String>, u64> = BTreeMap::new();
        for (_, key) in selected(&latest, &query) {
            *expected.entry(key).or_default() += 1;
        }
        let mut ranked = Vec::from_iter(expected);
        ranked.sort_by_key(|&(_, readers)| std::cmp::Reverse(readers));
        let first: BTreeMap<String, u64> = ranked.iter().take(query.limit).map(|(key, readers)| (key.join(" "), *readers)).collect();
        for (nodes, shards) in [(1, 1), (3, 16)] {
            let mut cluster = Cluster::new(nodes, shards);
            fill(&mut cluster, &events, 9, &[]);
            prop_assert_eq!(&reading(&mut cluster, &wire, moment), &first);
        }
    }

    #[test]
    fn readers_with_simultaneous_events_still_add_up(
        mut events in prop::collection::vec(recent(), 0..80),
        wire in any_query(),
    ) {
        for event in &mut events {
            event.time_ms = NOW_MS;
            event.visitor = event.visitor.map(|visitor| visitor % 3);
        }
        let mut cluster = Cluster::new(3, 16);
        fill(&mut cluster, &events, 9, &[]);
        let list = reading(&mut cluster, &v1::Query { limit: 0, ..wire.clone() }, at(0));
        let total = reading(&mut cluster, &v1::Query { group_by: Vec::new(), ..wire }, at(0));
        prop_assert_eq!(list.values().sum::<u64>(), total.values().sum::<u64>());
    }
}

#[test]
fn the_last_report_of_a_page_does_not_take_its_reader_back() {
    let only_views = v1::Filter { dimension: "kind".into(), r#in: vec!["view".into()], ..Default::default() };
    let any_url = v1::Filter { dimension: "url".into(), prefix: Some("/".into()), ..Default::default() };
    for (report_ms, filters, page) in
        [(999, vec![], "/next"), (1_001, vec![], "/1"), (1_001, vec![only_views, any_url], "/next")]
    {
        let view = TestEvent { kind: "view".into(), url: "/next".into(), ..visit(1, 0) };
        let mut cluster = Cluster::new(3, 16);
        fill(&mut cluster, &[view, visit(1, report_ms)], 1, &[]);
        let wire = v1::Query {
            site: "site0.com".into(),
            group_by: vec!["url".into()],
            filters,
            ..Default::default()
        };
        assert_eq!(reading(&mut cluster, &wire, at(0)), BTreeMap::from([(page.to_owned(), 1)]));
    }
}

#[test]
fn a_reader_counts_for_each_author_of_the_latest_page() {
    let story = |url: &str, authors: &str, ms| TestEvent {
        url: url.into(),
        dimensions: BTreeMap::from([("author", authors.into())]),
        ..visit(1, ms)
    };
    let mut cluster = Cluster::new(3, 16);
    fill(&mut cluster, &[story("/a", "Ann Lee, Bo Chen", 0), story("/b", "Bo Chen, Cy Roe", 1)], 1, &[]);
    let wire = v1::Query { site: "site0.com".into(), group_by: vec!["author".into()], ..Default::default() };
    let expected = ["Bo Chen", "Cy Roe"].map(|name| (name.to_owned(), 1));
    assert_eq!(reading(&mut cluster, &wire, at(0)), BTreeMap::from(expected));
}

fn visit(visitor: u32, after_now_ms: i64) -> TestEvent {
    TestEvent {
        site: "site0.com".into(),
        url: format!("/{visitor}"),
        time_ms: NOW_MS + after_now_ms,
        kind: "engage".into(),
        visitor: Some(visitor),
        dimensions: BTreeMap::new(),
        values: BTreeMap::new(),
    }
}

fn active(cluster: &Cluster, moment: EventTime) -> Vec<Vec<String>> {
    let wire =
        v1::Query { site: "site0.com".into(), measures: vec!["active".into()], ..v1::Query::default() };
    rows(&cluster.answer(&parse_at(&wire, moment), false))
}

#[test]
fn a_visitor_is_active_for_at_most_five_minutes() {
    let mut cluster = Cluster::new(1, 4);
    fill(&mut cluster, &[visit(1, 0), visit(1, 9_999), visit(2, 9_999), visit(3, 10_000)], 10, &[]);
    assert_eq!(active(&cluster, at(0)), [["3"]], "times ahead of the clock count");
    assert_eq!(active(&cluster, at(300_000)), [["3"]]);
    assert_eq!(active(&cluster, at(300_001)), [["1"]]);
    assert_eq!(active(&cluster, at(310_000)), [["1"]]);
    assert_eq!(active(&cluster, at(310_001)), [["0"]]);
}

#[test]
fn active_has_no_value_for_an_earlier_range() {
    let mut cluster = Cluster::new(1, 4);
    let view = |ago: i64| TestEvent { kind: "view".into(), ..visit(1, -ago) };
    fill(&mut cluster, &[view(1_000), view(301_000), view(301_000)], 10, &[]);
    let wire = v1::Query {
        site: "site0.com".into(),
        from: "-5m".into(),
        measures: ["views", "active"].map(str::to_owned).to_vec(),
        versus: "5m".into(),
        ..Default::default()
    };
    assert_eq!(rows(&cluster.answer(&parse_at(&wire, at(0)), false)), [["1", "1", "2", "-"]]);
}
