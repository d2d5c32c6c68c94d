//! Chooses the split of a batch that may have been counted in part under other settings, which give some of its URLs other names and shards.

use super::SplitBatch;
use crate::data::blocks::block::{BlockId, ProducerId};
use crate::data::blocks::sharding::ShardCount;
use std::collections::HashMap;
use tidemark_proto::v1;

/// Known blocks, each with its number of events, or `None` if only its identity is known.
pub type KnownBlockSizes = HashMap<BlockId, Option<u32>>;

impl SplitBatch {
    /// Returns the identity and the number of events of each block.
    pub fn block_sizes(&self, shards: ShardCount) -> HashMap<BlockId, u32> {
        let sizes =
            self.blocks.iter().map(|block| Some((BlockId::of(block, shards).ok()?, block.event_count)));
        sizes.flatten().collect()
    }
}

/// Returns the split whose blocks are known. A batch without known blocks is new: it has the `current` split.
///
/// `earlier` are the splits under other rules. Each event with an id is chosen alone, because another batch may have had it.
pub fn choose_split(
    current: SplitBatch,
    earlier: Vec<SplitBatch>,
    known_sizes: &KnownBlockSizes,
    shards: ShardCount,
) -> SplitBatch {
    let mut splits: Vec<SplitBatch> = std::iter::once(current).chain(earlier).collect();
    let events: Vec<Vec<v1::Block>> = splits.iter_mut().map(take_single_events).collect();
    let of_batch = known_sizes.iter().filter(|(id, _)| !id.producer.has_single_events());
    let of_batch: KnownBlockSizes = of_batch.map(|(id, size)| (*id, *size)).collect();
    let sizes: Vec<_> = splits.iter().map(|split| split.block_sizes(shards)).collect();
    let chosen = sizes.iter().skip(1).position(|split| is_known(split, &sizes[0], &of_batch));
    let chosen = chosen.map_or(0, |at| at + 1);
    let is_counted =
        |block: &&v1::Block| BlockId::of(block, shards).is_ok_and(|id| known_sizes.contains_key(&id));
    // The first known block of each identity, or else its first one: that of the current rules.
    let mut by_identity: HashMap<(&[u8], u64), &v1::Block> = HashMap::new();
    for block in events.iter().flatten().filter(is_counted).chain(events.iter().flatten()) {
        by_identity.entry((&block.producer, block.seq)).or_insert(block);
    }
    let mut split = splits.swap_remove(chosen);
    for block in &events[chosen] {
        split.blocks.push(by_identity[&(&block.producer[..], block.seq)].clone());
    }
    split
}

/// Removes the blocks of events with ids from a split.
fn take_single_events(split: &mut SplitBatch) -> Vec<v1::Block> {
    let has_id =
        |block: &v1::Block| ProducerId::from_wire(&block.producer).is_some_and(ProducerId::has_single_events);
    let (events, others) = std::mem::take(&mut split.blocks).into_iter().partition(has_id);
    split.blocks = others;
    events
}

/// Returns true if a batch has the `earlier` split, according to the known blocks of the batch.
fn is_known(
    earlier: &HashMap<BlockId, u32>,
    current: &HashMap<BlockId, u32>,
    known_sizes: &KnownBlockSizes,
) -> bool {
    let has_known = |split: &HashMap<BlockId, u32>| {
        known_sizes
            .iter()
            .all(|(id, size)| split.get(id).is_some_and(|of_split| size.is_none_or(|size| size == *of_split)))
    };
    let is_complete = |split: &HashMap<BlockId, u32>| split.keys().all(|id| known_sizes.contains_key(id));
    // If both splits have the known blocks, only a complete one is certain.
    !known_sizes.is_empty()
        && has_known(earlier)
        && (!has_known(current) || is_complete(earlier) && !is_complete(current))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::blocks::split::{SplitRules, split};
    use crate::data::events::event::TimeRules;
    use crate::data::time::EventTime;
    use crate::data::web::canonical::KeepParams;
    use proptest::prelude::*;
    use std::collections::HashSet;

    const SHARDS: ShardCount = ShardCount::DEFAULT;

    /// Returns the splits that keep no parameter, the parameter `a`, and all parameters. An event whose URL has a fragment has it as its id.
    fn splits(urls: &[String]) -> [SplitBatch; 3] {
        let event = |url: &String| v1::Event {
            site: "example.com".into(),
            url: url.clone().into(),
            id: url.split_once('#').map_or("", |(_, id)| id).to_owned().into(),
            ..v1::Event::default()
        };
        let events = urls.iter().map(event).collect();
        let batch = v1::EventBatch { producer: vec![1; 16].into(), seq: 1, sealed_at_ms: 0, events };
        [KeepParams::default(), KeepParams::parse(["*:a"]).unwrap(), KeepParams::all()].map(|keep_params| {
            let rules = SplitRules {
                schema: None,
                keep_params: &keep_params,
                times: TimeRules::default(),
                shards: SHARDS,
            };
            split(&batch, &rules, EventTime::from_unix_ms(1_431_857_100_000)).unwrap()
        })
    }

    fn sizes(urls: &[String]) -> [HashMap<BlockId, u32>; 3] {
        splits(urls).map(|split| split.block_sizes(SHARDS))
    }

    fn known<'a>(
        blocks: impl IntoIterator<Item = (&'a BlockId, &'a u32)>,
        has_size: bool,
    ) -> KnownBlockSizes {
        blocks.into_iter().map(|(id, size)| (*id, has_size.then_some(*size))).collect()
    }

    /// Returns the blocks that a batch gets if the cluster has these.
    fn chosen(urls: &[String], known_sizes: &KnownBlockSizes) -> HashMap<BlockId, u32> {
        let [current, second, first] = splits(urls);
        choose_split(current, vec![second, first], known_sizes, SHARDS).block_sizes(SHARDS)
    }

    #[test]
    fn a_batch_has_the_blocks_of_the_settings_that_counted_it() {
        // Each setting has another name for it.
        let urls = ["/ann?a=1&b=2".to_owned()];
        let by_setting = sizes(&urls);
        assert_eq!(by_setting.iter().flat_map(HashMap::keys).collect::<HashSet<_>>().len(), 3);
        for counted in &by_setting {
            assert_eq!(chosen(&urls, &known(counted, false)), *counted);
        }
        assert_eq!(chosen(&urls, &KnownBlockSizes::new()), by_setting[0], "a new batch");
    }

    #[test]
    fn each_event_with_an_id_has_the_block_of_the_settings_that_counted_it() {
        let urls = ["/r?a=1#1", "/s?a=1#2", "/t?a=1#3", "/u?a=1"].map(str::to_owned);
        let [current, second, _] = splits(&urls);
        // The first event has counted with its parameter, and the second one without. The other two are new.
        let counted = [&second.blocks[1], &current.blocks[2]];
        let expected = [&current.blocks[0], &second.blocks[1], &current.blocks[2], &current.blocks[3]];
        let id = |block: &&v1::Block| BlockId::of(block, SHARDS).unwrap();
        let known_sizes = counted.iter().map(|block| (id(block), None)).collect();
        assert_eq!(chosen(&urls, &known_sizes), expected.iter().map(|block| (id(block), 1)).collect());
        assert_ne!(id(&&current.blocks[1]), id(&&second.blocks[1]));
    }

    proptest! {
        #[test]
        fn a_counted_batch_is_recognized_with_and_without_the_sizes_of_its_blocks(
            urls in prop::collection::vec(r"/[a-e](\?a=1|\?b=1|\?a=1&b=1)?", 1..12), has_size: bool,
        ) {
            let by_setting = sizes(&urls);
            let ids = by_setting.each_ref().map(|sizes| sizes.keys().collect::<HashSet<_>>());
            for (at, counted) in by_setting.iter().enumerate() {
                // Splits with the same identities are equivalent for a batch that was counted completely.
                let is_unique = ids.iter().enumerate().all(|(other, others)| other == at || !ids[at].is_subset(others));
                if is_unique {
                    prop_assert_eq!(&chosen(&urls, &known(counted, has_size)), counted);
                }
            }
        }

        #[test]
        fn a_batch_that_was_counted_in_part_is_recognized_by_a_block_of_one_split_alone(
            urls in prop::collection::vec(r"/[a-e](\?a=1|\?b=1|\?a=1&b=1)?", 1..12),
        ) {
            let by_setting = sizes(&urls);
            for (at, counted) in by_setting.iter().enumerate() {
                let is_alone = |(id, size): &(&BlockId, &u32)| {
                    by_setting.iter().enumerate().all(|(other, sizes)| other == at || sizes.get(id) != Some(size))
                };
                for block in counted.iter().filter(is_alone) {
                    prop_assert_eq!(&chosen(&urls, &known([block], true)), counted);
                }
            }
        }
    }
}
