//! Late values displace no earlier ones, and no values of another site.

use crate::common::{Cluster, NOW_MS, TestEvent, batch, parse, rows, to_wire};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use tidemark_model::data::dictionary::hash_text;
use tidemark_proto::v1;

const BUCKET_MS: i64 = NOW_MS - 600_000;
const CLOSED_MS: i64 = BUCKET_MS + 330_000;

fn view(site: &str, page: usize, author: u8) -> v1::Event {
    to_wire(&TestEvent {
        site: site.to_owned(),
        url: format!("/{page}"),
        time_ms: BUCKET_MS,
        kind: "view".to_owned(),
        visitor: None,
        dimensions: [("author", author.to_string())].into(),
        values: BTreeMap::new(),
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn the_earliest_values_keep_their_names_in_any_order_of_blocks(
        posts in prop::collection::vec((-1_i64..4, prop::collection::vec(0_u8..20, 1..9)), 1..7),
        limit in 1_u32..9,
        shards in prop::sample::select(vec![1_u32, 4]),
        merges_buckets: bool,
    ) {
        let mut cluster = Cluster::new(1, shards, limit);
        cluster.merges_buckets = merges_buckets;
        let mut ranked = Vec::new();
        for (seq, (after_ms, authors)) in (0..).zip(&posts) {
            let mut events: Vec<_> = (10..40).map(|author| view("neighbour.example", 0, author)).collect();
            for (page, &author) in authors.iter().enumerate() {
                events.push(view("a.example", page, author));
                ranked.push(((*after_ms).max(0), hash_text(&author.to_string()), author));
            }
            let post = v1::EventBatch { sealed_at_ms: CLOSED_MS + after_ms, ..batch(1, seq, events) };
            for block in cluster.split(&post).blocks {
                cluster.apply(&block);
            }
        }
        ranked.sort_unstable();
        let mut kept = BTreeSet::new();
        let mut views: BTreeMap<String, u32> = BTreeMap::new();
        for (_, _, author) in ranked {
            if kept.len() < limit as usize {
                kept.insert(author);
            }
            let name = if kept.contains(&author) { author.to_string() } else { "(other)".to_owned() };
            *views.entry(format!("{name:?}")).or_default() += 1;
        }
        let query = v1::Query { site: "a.example".into(), group_by: vec!["author".into()], ..v1::Query::default() };
        let mut answered = rows(&cluster.answer(&parse(&query), false));
        answered.sort();
        let expected: Vec<_> = views.into_iter().map(|(name, views)| vec![name, views.to_string()]).collect();
        prop_assert_eq!(answered, expected);
    }
}
