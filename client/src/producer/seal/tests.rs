//! Events of strangers in one batch.

use super::*;
use crate::placement::routes::Routes;
use proptest::prelude::*;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::blocks::block::{DecodedBlock, MAX_BLOCK_COLUMNS};
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::events::event::{MAX_VALUE, TimeRules};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::web::canonical::KeepParams;
use v1::event::{DimensionsEntry, ValuesEntry};

const NOW_MS: i64 = 1_773_144_000_000;

fn routes(placement: v1::PlacementReply) -> Routes {
    Routes::of(&v1::PlacementReply { shard_count: 1, ..placement }, &[], None).unwrap()
}

/// Returns the events of each block as a node reads them, in a cluster with one shard.
fn blocks(events: &[v1::Event], schema: Option<&Schema>, routes: Routes) -> Vec<Vec<v1::Event>> {
    let shards = ShardCount::new(1).unwrap();
    let rules = SplitRules { schema, keep_params: &KeepParams::all(), times: TimeRules::ANY_AGE, shards };
    let now = EventTime::from_unix_ms(NOW_MS);
    let sealed =
        seal(events.to_vec(), ProducerId::from_u128(1), now, &rules, &Arc::new(routes).into()).unwrap();
    let mut blocks = Vec::new();
    for block in &sealed.blocks {
        assert!(block.columns.len() + BLOCK_OVERHEAD_BYTES <= MAX_BATCH_BYTES);
        let mut decoded = DecodedBlock::default();
        decoded.read(block, shards).unwrap();
        blocks.push(decoded.to_events());
    }
    assert_eq!(blocks.iter().flatten().count() + sealed.outcome.rejected_at.len(), events.len());
    blocks
}

/// Returns the events that count, ordered by visitor and with ordered names.
fn counted(events: &[v1::Event], schema: Option<&Schema>) -> Vec<v1::Event> {
    let mut counted = blocks(events, schema, routes(v1::PlacementReply::default())).concat();
    counted.sort_by_key(|event| event.visitor_hash);
    for event in &mut counted {
        event.dimensions.sort_by_key(|entry| entry.key.clone());
        event.values.sort_by_key(|entry| entry.key.clone());
    }
    counted
}

fn event(site: &str, names: Range<usize>) -> v1::Event {
    let names = names.map(|number| format!("n{number:03}"));
    v1::Event {
        site: site.to_owned().into(),
        url: "/".into(),
        dimensions: names
            .clone()
            .map(|name| DimensionsEntry { key: name.into(), value: "x".into() })
            .collect(),
        values: names.map(|name| ValuesEntry { key: name.into(), value: 1 }).collect(),
        ..v1::Event::default()
    }
}

#[test]
fn one_name_past_the_limit_begins_another_block() {
    for (names, expected) in [(MAX_BLOCK_COLUMNS, 1), (MAX_BLOCK_COLUMNS + 1, 2)] {
        let events = [event("b.example", 1..names), event("a.example", 0..1)];
        let blocks = blocks(&events, None, routes(v1::PlacementReply::default()));
        assert_eq!(blocks.len(), expected);
        assert_eq!(blocks.iter().flatten().map(|event| event.values.len()).sum::<usize>(), names);
    }
}

#[test]
fn events_with_the_same_excess_of_names_share_a_block() {
    let events = vec![event("a.example", 0..70); 10];
    assert_eq!(blocks(&events, None, routes(v1::PlacementReply::default())).len(), 1);
}

#[test]
fn a_site_that_nodes_may_refuse_has_blocks_of_its_own() {
    let events = ["a.example", "b.example", "www.a.example", "c.example"].map(|site| event(site, 0..0));
    let token_sites = vec!["a.example".to_owned(), "c.example".to_owned()];
    for (routes, expected) in [
        (routes(v1::PlacementReply::default()), &[3][..]),
        (routes(v1::PlacementReply { token_sites, ..v1::PlacementReply::default() }), &[2, 1]),
        (routes(v1::PlacementReply { has_site_quotas: true, ..v1::PlacementReply::default() }), &[1, 1, 1]),
        (Routes::unknown(&[]), &[1, 1, 1]),
    ] {
        let mut site_counts = Vec::new();
        for block in blocks(&events, None, routes) {
            site_counts.push(block.iter().map(|event| &event.site[..]).collect::<BTreeSet<_>>().len());
        }
        assert_eq!(site_counts, expected);
    }
}

#[test]
fn a_block_that_is_too_large_keeps_its_events_in_order() {
    let urls: Vec<String> = (0..2_200).map(|page| format!("/{page:02000}")).collect();
    let mut events = vec![event("no site", 0..0)];
    events.extend(urls.iter().map(|url| v1::Event { url: url.clone().into(), ..event("a.example", 0..1) }));
    let blocks = blocks(&events, None, routes(v1::PlacementReply::default()));
    assert_eq!(blocks.len(), 2);
    assert!(blocks.iter().flatten().map(|event| &event.url[..]).eq(urls.iter().map(String::as_bytes)));
}

prop_compose! {
    fn awkward_event()(
        site in prop_oneof![3 => r"(www\.)?[aA]\.example", 1 => r"(www\.|xn--|bcher-kva|[.İß㍿ :]|a{125}){0,4}"],
        origin in r"(((https|foo|file)://|foo:)(www\.)?a\.example(:1)?)?",
        path in r"(/|/\.\.|/a{2045,2048}|/é{341}|;jsessionid=1|\?x|\?utm_campaign=c|#1|%){0,2}",
        kind in "( |k{63,65})?",
        time_ms in prop_oneof![5 => Just(0), 1 => -1..2_i64, 1 => NOW_MS + 59_999..NOW_MS + 60_002, 1 => any::<i64>()],
        first_name in 0..80_usize,
        names in prop_oneof![0..3_usize, 30..67_usize],
        odd_name in "(n{64,65})?",
        value in prop_oneof![-1..9_i64, MAX_VALUE - 3..MAX_VALUE + 2],
        properties in r#"(\{\}|\[|"p{4094,4095}")?"#,
    ) -> v1::Event {
        let mut event = event(&site, first_name..first_name + names);
        event.values.push(ValuesEntry { key: odd_name.into(), value });
        v1::Event { url: (origin + &path).into(), kind: kind.into(), time_ms, properties: properties.into(), ..event }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn nodes_read_each_accepted_event_as_if_it_had_been_alone(
        mut events in prop::collection::vec(awkward_event(), 1..12),
        has_schema in any::<bool>(),
    ) {
        for (visitor_hash, event) in (1..).zip(&mut events) {
            event.visitor_hash = visitor_hash;
        }
        let schema = has_schema.then(Schema::default);
        let alone: Vec<v1::Event> = events.chunks(1).flat_map(|event| counted(event, schema.as_ref())).collect();
        prop_assert_eq!(counted(&events, schema.as_ref()), alone);
    }
}
