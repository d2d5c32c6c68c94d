//! Reads and searches the raw events of a segment, in any format.
//!
//! Owns: the choice between a table and the two raw formats of old stores.
//! Does not own: these formats (`format::table`, `legacy`), fetching bytes (the callers).

use crate::format::SegmentError;
use crate::format::parquet::file::open_file;
use crate::format::table::{RawSearch, is_table, read_table};
use crate::legacy::{raw_v1, raw_v2};
use bytes::Bytes;
use tidemark_model::query::event_search::NewestEvents;
use tidemark_proto::v1;

/// Reads the blocks of a raw segment or a table from all of its bytes, without forgotten events.
///
/// # Errors
/// If the bytes differ from the committed ones, or are invalid.
pub fn read_raw(segment: &v1::Segment, bytes: &Bytes) -> Result<Vec<v1::Block>, SegmentError> {
    let path = &segment.path;
    if is_table(segment) {
        return read_table(segment, bytes)?.into_visible_blocks().map_err(|error| error.unreadable(path));
    }
    let (metadata, body) = open_file(segment, bytes)?;
    let read = if raw_v2::has_event_columns(&metadata) { raw_v2::read } else { raw_v1::read };
    let blocks = read(&metadata, &body).and_then(|blocks| {
        if blocks.len() as u64 != segment.rows {
            return Err(
                format!("it has {} blocks, and its commit says {}", blocks.len(), segment.rows).into()
            );
        }
        Ok(blocks)
    });
    blocks.map_err(|error| error.unreadable(path))
}

/// Adds the matching events of a segment to the newest ones, which must not have events of others yet.
///
/// # Errors
/// If the bytes differ from the committed ones, or are invalid.
pub fn search_raw(
    segment: &v1::Segment,
    bytes: &Bytes,
    search: RawSearch<'_>,
    newest: &mut NewestEvents<v1::StoredEvent>,
) -> Result<(), SegmentError> {
    let (metadata, body) = open_file(segment, bytes)?;
    let searched = if raw_v2::has_event_columns(&metadata) {
        search.search_columns(segment, &metadata, &body, newest)
    } else {
        raw_v1::read(&metadata, &body).and_then(|blocks| search.search_blocks(&blocks, newest))
    };
    search.allowance.check().map_err(|_| SegmentError::Stopped { path: segment.path.clone() })?;
    searched.map_err(|error| error.unreadable(&segment.path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::legacy::raw_v2::write_raw;
    use proptest::prelude::*;
    use std::collections::BTreeMap;
    use tidemark_model::data::allowance::Allowance;
    use tidemark_model::data::calendar::Calendar;
    use tidemark_model::data::canonical::KeepParams;
    use tidemark_model::data::event::TimeRules;
    use tidemark_model::data::event_id::EventId;
    use tidemark_model::data::schema::Schema;
    use tidemark_model::data::sharding::ShardCount;
    use tidemark_model::data::split::{SplitRules, split};
    use tidemark_model::data::time::{BucketStart, EventTime};
    use tidemark_model::query::condition::parse_filter;
    use tidemark_model::query::event_search::{EventCursor, EventSearch};
    use v1::event::DimensionsEntry;

    const START_MS: i64 = 1_795_000_200_000;

    fn any_event() -> impl Strategy<Value = v1::Event> {
        let one_of = |names: &'static [&'static str]| prop::sample::select(names);
        let texts =
            (one_of(&["a.example", "b.example"]), one_of(&["/", "/a", "/b"]), one_of(&["view", "buy"]));
        (texts, 0_i64..2_000, 0_u64..5, one_of(&["", "mobile", "tv"]), one_of(&["", "gold"])).prop_map(
            |((site, url, kind), time_ms, visitor_hash, device, plan)| v1::Event {
                site: site.into(),
                url: url.into(),
                kind: kind.into(),
                time_ms: START_MS + time_ms,
                visitor_hash,
                dimensions: [("device", device), ("plan", plan)]
                    .map(|(key, value)| DimensionsEntry { key: key.into(), value: value.into() })
                    .into(),
                ..v1::Event::default()
            },
        )
    }

    fn any_search() -> impl Strategy<Value = v1::EventsRequest> {
        let site = prop::sample::select(vec!["*", "a.example"]);
        let filters = ["kind=buy", "url=/a", "device=mobile", "device=", "plan=gold", "site^=b"];
        let filters = prop::sample::subsequence(filters.to_vec(), 0..3);
        let visitor = prop::sample::select(vec!["", "0000000000000003"]);
        (site, filters, visitor, 1_u32..20, prop::option::of(0_i64..2_000)).prop_map(
            |(site, filters, visitor, limit, before)| v1::EventsRequest {
                site: site.into(),
                filters: filters.into_iter().map(|text| parse_filter(text).unwrap()).collect(),
                visitor: visitor.into(),
                limit,
                before: before.map_or_else(String::new, |before| {
                    EventCursor { time_ms: START_MS + before, id: EventId::from_u128(1 << 127) }.to_string()
                }),
                ..v1::EventsRequest::default()
            },
        )
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn a_segment_and_its_blocks_have_the_same_events(
            events in prop::collection::vec(any_event(), 1..150),
            wire in any_search(),
        ) {
            let shards = ShardCount::new(4).unwrap();
            // The archive was written before the dimension `plan` existed.
            let dimensions = [Schema::default().dimensions(), &["plan".to_owned()]].concat();
            let schema = Schema::new(dimensions, Schema::default().measures().to_vec()).unwrap();
            let now = EventTime::from_unix_ms(START_MS + 5_000);
            let batch = v1::EventBatch {
                producer: vec![1; 16].into(), seq: 1, sealed_at_ms: now.as_unix_ms(), events,
            };
            let rules = SplitRules {
                schema: Some(&schema), keep_params: &KeepParams::default(), times: TimeRules::default(), shards,
            };
            let blocks = split(&batch, &rules, now).unwrap().blocks;
            let search = EventSearch::parse(&wire, &schema, &Calendar::default(), now).unwrap();
            let bucket = BucketStart::containing(EventTime::from_unix_ms(START_MS));
            let wanted_shards = [true, true, false, true];
            let flushes = BTreeMap::from([((bucket, 7), 1)]);
            let raw_search = RawSearch { search: &search, flushes: &flushes, shards, wanted_shards: &wanted_shards, allowance: &Allowance::default() };
            let mut expected = NewestEvents::new(search.limit);
            let mut actual = NewestEvents::new(search.limit);
            raw_search.search_blocks(&blocks, &mut expected).unwrap();
            let encoded = write_raw(&blocks, shards).unwrap();
            search_raw(&encoded.to_segment("raw/x"), &encoded.bytes, raw_search, &mut actual).unwrap();
            let sorted = |newest: NewestEvents<v1::StoredEvent>| newest.into_events().map(|(_, mut event)| {
                if let Some(event) = &mut event.event { event.dimensions.sort_by(|a, b| a.key.cmp(&b.key)); }
                event
            }).collect::<Vec<_>>();
            prop_assert_eq!(sorted(actual), sorted(expected));
        }
    }
}
