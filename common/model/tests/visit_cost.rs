//! Cost of visits: the same events with and without visits, from an edge's list of events to the columns of a node.
#![allow(clippy::unwrap_used, reason = "what cannot be here is a failed test")]

use bytes::Bytes;
use prost::Message as _;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::blocks::split::{SplitRules, split};
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::frames::shard::{Shard, ShardRules};
use tidemark_model::data::schema::{DEFAULT_DIMENSIONS, DEFAULT_MEASURES, Schema};
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical::KeepParams;
use tidemark_model::data::web::visits::VisitTracker;
use tidemark_proto::v1;
use v1::event::{DimensionsEntry, ValuesEntry};

const START_MS: i64 = 1_700_000_400_000;
/// Events of a batch, as a busy edge sends them.
const BATCH: usize = 2_000;
const ROUNDS: usize = 5;

/// Returns the CPU time of this thread. Unlike the time on a clock, it does not depend on other programs.
fn cpu_time() -> Duration {
    let stat = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap();
    Duration::from_nanos(stat.split(' ').next().unwrap().parse().unwrap())
}

/// Returns the events of an hour as the tracker sends them: each view is followed by two events with engaged time.
fn traffic(visits: usize) -> Vec<v1::Event> {
    let mut rng = StdRng::seed_from_u64(7);
    let mut events = Vec::new();
    for visitor in 1..=visits as u64 {
        let mut dimensions = Vec::new();
        for (name, values) in
            [("country", 40), ("device", 3), ("browser", 6), ("os", 5), ("source", 12), ("channel", 6)]
        {
            // The square makes some values much more frequent than others.
            let value = format!("{name} {}", (rng.random::<f64>().powi(2) * f64::from(values)) as u32);
            dimensions
                .push(DimensionsEntry { key: Bytes::from_static(name.as_bytes()), value: value.into() });
        }
        let mut time_ms = START_MS + rng.random_range(0..3_600_000);
        for view in 0..[1, 1, 1, 2, 2, 4][rng.random_range(0..6)] {
            let url =
                format!("/articles/some-words-of-a-title-{}", (rng.random::<f64>().powi(3) * 2_000.0) as u32);
            if view > 0 {
                dimensions.retain(|entry| entry.key != "source");
            }
            for kind in ["view", "engage", "engage"] {
                let (name, value) = if kind == "view" { ("load_ms", 900) } else { ("engaged_ms", 15_000) };
                events.push(v1::Event {
                    site: Bytes::from_static(b"a.example"),
                    url: url.clone().into(),
                    time_ms,
                    kind: Bytes::from_static(kind.as_bytes()),
                    visitor_hash: visitor,
                    dimensions: dimensions.clone(),
                    values: vec![ValuesEntry { key: Bytes::from_static(name.as_bytes()), value }],
                    ..v1::Event::default()
                });
                time_ms += rng.random_range(1_000..30_000);
            }
        }
    }
    events.sort_by_key(|event| event.time_ms);
    events
}

/// Returns the CPU time of counting these batches, as an edge and a node do it. Without a schema, the batches are only decoded.
fn cost(batches: &[Bytes], schema: Option<&Arc<Schema>>, mut visits: Option<VisitTracker>) -> Duration {
    let shards = ShardCount::new(8).unwrap();
    let times = TimeRules::default();
    let keep_params = KeepParams::default();
    let now = EventTime::from_unix_ms(START_MS + 7_200_000);
    let split_rules = SplitRules { schema: None, keep_params: &keep_params, times, shards };
    let rules = schema.map(|schema| ShardRules { schema: Arc::clone(schema), shards, times });
    let of_node = |rules: ShardRules| shards.shards().map(move |id| Shard::new(id, rules.clone())).collect();
    let mut node: Vec<Shard> = rules.map(of_node).unwrap_or_default();
    let started = cpu_time();
    for batch in batches {
        // Decoded just before, as on an edge, the events are still in the CPU caches.
        let mut batch = v1::EventBatch::decode(batch.clone()).unwrap();
        if let Some(visits) = &mut visits {
            let place = |event: &mut v1::Event| visits.place(event, event.time_ms).mark;
            let marks: Vec<v1::Event> = batch.events.iter_mut().filter_map(place).collect();
            batch.events.extend(marks);
        }
        if !node.is_empty() {
            for block in split(&batch, &split_rules, now).unwrap().blocks {
                _ = node[block.shard as usize].apply(&block).unwrap();
            }
        }
    }
    cpu_time() - started
}

#[test]
#[ignore = "measures: `tests/long` runs it"]
fn an_event_with_its_visit_costs_less_cpu_than_three_without() {
    let events = traffic(100_000);
    let batch = |(seq, events): (usize, &[v1::Event])| v1::EventBatch {
        producer: Bytes::from_static(&[1; 16]),
        seq: seq as u64 + 1,
        sealed_at_ms: START_MS + 7_200_000,
        events: events.to_vec(),
    };
    let batches = events.chunks(BATCH).enumerate().map(batch);
    let batches: Vec<Bytes> = batches.map(|batch| batch.encode_to_vec().into()).collect();
    let measures = DEFAULT_MEASURES[..7].iter().map(|line| line.parse().unwrap()).collect();
    let without =
        Schema::new(DEFAULT_DIMENSIONS[..13].iter().map(|&name| name.to_owned()).collect(), measures);
    let without = Arc::new(without.unwrap());
    let measures = DEFAULT_MEASURES[..12].iter().map(|line| line.parse().unwrap()).collect();
    let with = Schema::new(DEFAULT_DIMENSIONS[..15].iter().map(|&name| name.to_owned()).collect(), measures);
    let with = Arc::new(with.unwrap());
    // All take turns, and the fastest of each counts, so that other load on the machine, which shares the CPU caches, hardly matters.
    let [mut decoding, mut before, mut unused, mut after] = [Duration::MAX; 4];
    for _ in 0..ROUNDS {
        decoding = decoding.min(cost(&batches, None, None));
        before = before.min(cost(&batches, Some(&without), None));
        unused = unused.min(cost(&batches, Some(&with), None));
        after = after.min(cost(&batches, Some(&with), Some(VisitTracker::new(1 << 30))));
    }
    let of_event = |cost: Duration| cost.saturating_sub(decoding).as_nanos() as usize / events.len();
    let [before, unused, after] = [before, unused, after].map(of_event);
    // Written to the terminal directly, because the test runner hides the output of passing tests.
    let _ = writeln!(
        std::io::stderr().lock(),
        "{} events: {before} ns each without visits, {unused} ns with a schema that has them, {after} ns with visits",
        events.len(),
    );
    // The usual ratio is 2.1 in a release build. The limit leaves room for other load on the machine.
    assert!(after < 3 * before);
}
