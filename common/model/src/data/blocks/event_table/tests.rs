//! Blocks keep their content through a table.

use super::*;
use crate::data::blocks::block::DecodedBlock;
use crate::data::blocks::checksum::EventsChecksum;
use crate::data::blocks::hot_keys::{HotKeySplitting, unsalted_url};
use crate::data::blocks::sharding::ShardCount;
use crate::data::blocks::slice::BlockPart;
use crate::data::blocks::split::{SplitRules, split_with};
use crate::data::events::event::TimeRules;
use crate::data::frames::shard::assign_bucket;
use crate::data::schema::Schema;
use crate::data::time::EventTime;
use crate::data::web::canonical::KeepParams;
use bytes::Bytes;
use proptest::prelude::*;
use prost::Message as _;
use std::sync::Arc;
use v1::event::{DimensionsEntry, ValuesEntry};

const NOW_MS: i64 = 1_795_000_200_000;

/// Returns the blocks of a batch whose frequent URLs are salted.
fn blocks(events: Vec<v1::Event>) -> Vec<v1::Block> {
    let batch = v1::EventBatch { producer: vec![7; 16].into(), seq: 3, sealed_at_ms: NOW_MS, events };
    let keep_params = KeepParams::default();
    let shards = ShardCount::new(4).unwrap();
    let rules = SplitRules { schema: None, keep_params: &keep_params, times: TimeRules::default(), shards };
    let splitting = HotKeySplitting { at_least_events: 4, times_average: 1 };
    split_with(splitting, &batch, &rules, EventTime::from_unix_ms(NOW_MS)).unwrap().blocks
}

/// Returns everything that a block says, without the order of its columns and texts.
fn content(block: &v1::Block) -> (v1::Block, Vec<String>, Vec<v1::Rejected>) {
    let mut decoded = DecodedBlock::default();
    decoded.read(block, ShardCount::new(4).unwrap()).unwrap();
    let events = decoded.to_events().into_iter().map(|mut event| {
        event.dimensions.sort_by(|a, b| a.key.cmp(&b.key));
        event.values.sort_by(|a, b| a.key.cmp(&b.key));
        format!("{event:?}")
    });
    let rejected = v1::Columns::decode(block.columns.clone()).unwrap().rejected;
    (v1::Block { columns: Bytes::new(), ..block.clone() }, events.collect(), rejected)
}

fn any_event() -> impl Strategy<Value = v1::Event> {
    let names = prop::sample::select(vec!["country", "device", "plan", "a \"b\"", "shard"]);
    let dimensions = prop::collection::btree_map(names, "[a-ü]{0,3}", 0..4);
    let values = prop::collection::btree_map(
        prop::sample::select(vec!["bytes", "load_ms", "price", "shard"]),
        prop_oneof![0_i64..5, Just(1 << 40)],
        0..4,
    );
    let properties = "(|7|\\{\"order\": [0-9]{1,3}\\})";
    (
        (0_u32..3, 0_u32..4, "(view|buy)?", properties),
        (-400_000_i64..70_000, any::<u64>()),
        dimensions,
        values,
    )
        .prop_map(|((site, url, kind, properties), (time_ms, visitor_hash), dimensions, values)| {
            v1::Event {
                // Site 0 is missing, so its events are rejected.
                site: if site == 0 { Bytes::new() } else { format!("{site}.example").into() },
                url: format!("/{url}").into(),
                time_ms: NOW_MS + time_ms,
                kind: kind.into(),
                properties: properties.into(),
                visitor_hash,
                dimensions: dimensions
                    .into_iter()
                    .map(|(key, value)| DimensionsEntry { key: key.into(), value: value.into() })
                    .collect(),
                values: values
                    .into_iter()
                    .map(|(key, value)| ValuesEntry { key: key.into(), value })
                    .collect(),
                ..v1::Event::default()
            }
        })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn a_part_has_the_events_of_its_bucket(events in prop::collection::vec(any_event(), 1..12), earlier_ms in 0..400_000_i64) {
        for block in blocks(events) {
            let mut decoded = DecodedBlock::default();
            // An earlier seal puts some events into the future.
            decoded.read(&v1::Block { sealed_at_ms: NOW_MS - earlier_ms, ..block }, ShardCount::new(4).unwrap()).unwrap();
            for bucket in decoded.buckets() {
                let expected = (0..decoded.len() as u32).filter(|&event| assign_bucket(&decoded, event as usize) == Ok(bucket));
                prop_assert_eq!(BlockPart::in_bucket(&decoded, bucket).events, expected.collect::<Vec<_>>());
            }
        }
    }

    #[test]
    fn blocks_of_a_table_say_what_they_said_before(events in prop::collection::vec(any_event(), 1..60)) {
        let (blocks, schema) = (blocks(events), Arc::new(Schema::default()));
        let mut builder = EventTableBuilder::new(Arc::clone(&schema));
        for block in &blocks { builder.push(block, ShardCount::new(4).unwrap()).unwrap(); }
        let table = builder.take();
        prop_assert!(builder.is_empty() && table.texts.is_sorted());
        prop_assert!(table.texts.iter().all(|text| unsalted_url(text).is_none()));
        let again = table.to_blocks(&schema).unwrap();
        let contents = |blocks: &[v1::Block]| blocks.iter().map(content).collect::<Vec<_>>();
        prop_assert_eq!(contents(&again), contents(&blocks));

        let hashes = table.hashes(&schema).unwrap();
        let mut decoded = DecodedBlock::default();
        let mut events = 0..0;
        for (at, block) in blocks.iter().enumerate() {
            decoded.read(block, ShardCount::new(4).unwrap()).unwrap();
            events = events.end..events.end + decoded.len();
            prop_assert_eq!(hashes.checksum(events.clone()), EventsChecksum::of(&decoded, 0..block.event_count));
            let alone = table.excerpt(at..at + 1, events.clone()).to_blocks(&schema).unwrap();
            prop_assert_eq!(contents(&alone), [content(block)]);
        }
    }

    #[test]
    fn a_table_has_hashes_only_if_its_blocks_can_be_read(
        events in prop::collection::vec(any_event(), 1..9),
        damage in 0..7,
    ) {
        let (schema, shards) = (Arc::new(Schema::default()), ShardCount::new(4).unwrap());
        let mut builder = EventTableBuilder::new(Arc::clone(&schema));
        for block in &blocks(events) { builder.push(block, shards).unwrap(); }
        let mut table = builder.take();
        prop_assume!(!table.site.is_empty());
        let rejected = v1::Rejected { reason: v1::Reason::BadUrl.into(), events: 1, ..v1::Rejected::default() };
        match damage {
            0 => table.kind[0] = 0,
            1 => table.site[0] = table.text_id("Not a site".into()),
            2 => table.url[0] = table.text_id("/".repeat(1 << 16)),
            3 => table.blocks[0].rejected.push(v1::Rejected { bucket_start_s: 1, ..rejected }),
            4 => table.blocks[0].rejected.push(v1::Rejected { reason: 0, ..rejected }),
            _ => table.blocks[0].rejected.push(rejected),
        }
        let blocks = table.to_blocks(&schema).unwrap();
        let can_be_read = blocks.iter().all(|block| DecodedBlock::default().read(block, shards).is_ok());
        prop_assert_eq!((table.hashes(&schema).is_ok(), can_be_read), (damage > 4, damage > 4));
    }
}
