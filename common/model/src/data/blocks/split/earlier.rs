//! Batches that may have been counted under other rules for URLs: those of an earlier release, or of earlier settings.
//!
//! Owns: recognizing from the identities of known blocks which rules have split a batch.
//! Does not own: finding the known blocks (nodes), the names of URLs (`canonical::earlier`).

use super::{BatchError, ReceivedBatch, SplitBatch, SplitRules};
use crate::data::blocks::block::{BlockId, ProducerId};
use crate::data::blocks::sharding::ShardCount;
use crate::data::events::sender_clock::ReceiverClock;
use crate::data::time::EventTime;
use crate::data::web::canonical::EarlierRelease;
use std::collections::HashMap;
use tidemark_proto::encoded::EncodedBatch;
use tidemark_proto::v1;

/// Known blocks, each with its number of events, or `None` if only its identity is known.
pub type KnownBlockSizes = HashMap<BlockId, Option<u32>>;

/// Same as [`split_encoded`](super::split_encoded), with the URLs and therefore the shards of an earlier release.
///
/// # Errors
/// Same as [`split`](super::split).
pub fn split_as(
    release: EarlierRelease,
    batch: &EncodedBatch,
    rules: &SplitRules<'_>,
    now: EventTime,
) -> Result<SplitBatch, BatchError> {
    ReceivedBatch { batch, clock: ReceiverClock::default(), now }.split_as(release, rules)
}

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
    // Another spelling of its site gives an event another identity. Splits that reject the same events have it at the same position.
    let aligned: Vec<&[v1::Block]> = (splits.iter().zip(&events))
        .filter(|(split, _)| split.rejected == splits[chosen].rejected)
        .map(|(_, events)| events.as_slice())
        .collect();
    let mut split = splits.swap_remove(chosen);
    for position in 0..events[chosen].len() {
        let forms = aligned.iter().filter_map(|events| events.get(position));
        let mut forms = forms.map(|block| by_identity[&(&block.producer[..], block.seq)]);
        split.blocks.extend(forms.clone().find(is_counted).or_else(|| forms.next()).cloned());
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

/// Returns true if an earlier release has split a batch, according to the known blocks of the batch.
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
    use crate::data::blocks::split::{split, split_encoded};
    use crate::data::events::event::TimeRules;
    use crate::data::web::canonical::KeepParams;
    use proptest::prelude::*;
    use prost::Message as _;
    use std::collections::HashSet;

    const SHARDS: ShardCount = ShardCount::DEFAULT;

    /// Returns the splits of today, of the second release, and of the first. An event whose URL has a fragment has it as its id.
    fn splits(urls: &[String]) -> [SplitBatch; 3] {
        let event = |url: &String| v1::Event {
            site: "example.com".into(),
            url: url.clone().into(),
            id: url.split_once('#').map_or("", |(_, id)| id).to_owned().into(),
            ..v1::Event::default()
        };
        let events = urls.iter().map(event).collect();
        let batch = v1::EventBatch { producer: vec![1; 16].into(), seq: 1, sealed_at_ms: 0, events };
        let batch = EncodedBatch::decode(batch.encode_to_vec().as_slice()).unwrap();
        let keep_params = &KeepParams::default();
        let rules = SplitRules { schema: None, keep_params, times: TimeRules::default(), shards: SHARDS };
        let now = EventTime::from_unix_ms(1_431_857_100_000);
        let [second, first] =
            EarlierRelease::ALL.map(|release| split_as(release, &batch, &rules, now).unwrap());
        [split_encoded(&batch, &rules, now).unwrap(), second, first]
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
    fn a_batch_has_the_blocks_of_the_release_that_counted_it() {
        // Each release has another name for it.
        let urls = ["/%7Eann%26bob".to_owned()];
        let of_releases = sizes(&urls);
        assert_eq!(of_releases.iter().flat_map(HashMap::keys).collect::<HashSet<_>>().len(), 3);
        for of_release in &of_releases {
            assert_eq!(chosen(&urls, &known(of_release, false)), *of_release);
        }
        assert_eq!(chosen(&urls, &KnownBlockSizes::new()), of_releases[0], "a new batch");
    }

    #[test]
    fn each_event_with_an_id_has_the_block_of_the_release_that_counted_it() {
        let urls = ["/R%26D#1", "/a%26b#2", "/c%26d#3", "/e%26f"].map(str::to_owned);
        let [current, second, _] = splits(&urls);
        // The second release has counted the first event, and this version the second one. The other two are new.
        let counted = [&second.blocks[1], &current.blocks[2]];
        let expected = [&current.blocks[0], &second.blocks[1], &current.blocks[2], &current.blocks[3]];
        let id = |block: &&v1::Block| BlockId::of(block, SHARDS).unwrap();
        let known_sizes = counted.iter().map(|block| (id(block), None)).collect();
        assert_eq!(chosen(&urls, &known_sizes), expected.iter().map(|block| (id(block), 1)).collect());
        assert_ne!(id(&&current.blocks[1]), id(&&second.blocks[1]));
    }

    #[test]
    fn an_event_that_was_counted_under_another_spelling_of_its_site_keeps_its_block() {
        let event = |id: &'static str| v1::Event {
            site: "www.a.example".into(),
            url: "/".into(),
            id: id.into(),
            ..v1::Event::default()
        };
        let events = vec![event("old"), event("new")];
        let batch = v1::EventBatch { producer: vec![1; 16].into(), seq: 1, sealed_at_ms: 0, events };
        let [current, spelled] =
            [KeepParams::default(), KeepParams::default().with_sites_as_spelled()].map(|keep| {
                let rules = SplitRules {
                    schema: None,
                    keep_params: &keep,
                    times: TimeRules::default(),
                    shards: SHARDS,
                };
                split(&batch, &rules, EventTime::from_unix_ms(1_431_857_100_000)).unwrap()
            });
        let expected = [spelled.blocks[0].clone(), current.blocks[1].clone()];
        let known_sizes = [(BlockId::of(&expected[0], SHARDS).unwrap(), None)].into();
        assert_eq!(choose_split(current, vec![spelled], &known_sizes, SHARDS).blocks, expected);
    }

    proptest! {
        #[test]
        fn a_counted_batch_is_recognized_with_and_without_the_sizes_of_its_blocks(
            urls in prop::collection::vec("/(%7E|%2D|%26)?[a-e]", 1..12), has_size: bool,
        ) {
            let of_releases = sizes(&urls);
            let ids = of_releases.each_ref().map(|sizes| sizes.keys().collect::<HashSet<_>>());
            for (at, of_release) in of_releases.iter().enumerate() {
                // Splits with the same identities are equivalent for a batch that was counted completely.
                let is_unique = ids.iter().enumerate().all(|(other, others)| other == at || !ids[at].is_subset(others));
                if is_unique {
                    prop_assert_eq!(&chosen(&urls, &known(of_release, has_size)), of_release);
                }
            }
        }

        #[test]
        fn a_batch_that_was_counted_in_part_is_recognized_by_a_block_of_one_split_alone(
            urls in prop::collection::vec("/(%7E|%2D|%26)?[a-e]", 1..12),
        ) {
            let of_releases = sizes(&urls);
            for (at, of_release) in of_releases.iter().enumerate() {
                let is_alone = |(id, size): &(&BlockId, &u32)| {
                    of_releases.iter().enumerate().all(|(other, sizes)| other == at || sizes.get(id) != Some(size))
                };
                for block in of_release.iter().filter(is_alone) {
                    prop_assert_eq!(&chosen(&urls, &known([block], true)), of_release);
                }
            }
        }
    }
}
