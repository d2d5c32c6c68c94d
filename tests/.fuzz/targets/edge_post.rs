//! Requests to an edge: the body of `POST /v1/collect` or, after a question mark, the query string of `GET /t.gif`.
//!
//! The edge and the producer must reject the same events.
#![no_main]

use libfuzzer_sys::fuzz_target;
use std::sync::LazyLock;
use tidemark_edge::fuzzing::{CollectedEvent, Collector};
use tidemark_fuzz::counting::{NOW, shards, split_as_producer};
use tidemark_proto::v1;

static EDGE: LazyLock<Collector> = LazyLock::new(Collector::default);

/// Checks that the producer of the edge rejects exactly the events that the edge reports as rejected.
fn check(made: Vec<CollectedEvent>) {
    let (events, rejected): (Vec<v1::Event>, Vec<bool>) = made.into_iter().unzip();
    let producer = vec![7; 16].into();
    let batch = v1::EventBatch { producer, seq: 1, sealed_at_ms: NOW.as_unix_ms(), events };
    let Some(split) = split_as_producer(&batch, shards(16)) else { return };
    for (at, &is_reported) in rejected.iter().enumerate() {
        let is_rejected = split.rejected.iter().any(|rejection| rejection.index as usize == at);
        assert_eq!(is_rejected, is_reported, "{:?}", batch.events[at]);
    }
}

fuzz_target!(|input: &[u8]| {
    let made = match input.strip_prefix(b"?") {
        Some(query) => {
            std::str::from_utf8(query).ok().and_then(|query| EDGE.pixel(query, Some("https://a.example/")))
        }
        None => EDGE.body(input),
    };
    if let Some(events) = made {
        check(events);
    }
});
