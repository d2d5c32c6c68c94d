//! Number of events per site in an encoded block.
//!
//! The counts are read without decoding or validating the whole block. A malformed block may have any counts here; its owner rejects it.

use crate::data::blocks::block::{MAX_BLOCK_EVENTS, read_lengths};
use crate::data::wire::UintColumn;
use bytes::Bytes;
use prost::Message as _;
use std::ops::Range;
use tidemark_proto::v1;

/// Sites and their numbers of events.
#[derive(Clone, Debug, Default)]
pub struct SiteEvents {
    dictionary: Bytes,
    sites: Vec<(Range<usize>, u32)>,
}

impl SiteEvents {
    /// Reads the counts of a block; `None` if it is malformed.
    pub fn of(block: &v1::Block) -> Option<Self> {
        let columns = v1::Columns::decode(block.columns.clone()).ok()?;
        let events = Some(block.event_count as usize).filter(|&events| events <= MAX_BLOCK_EVENTS)?;
        let page_sites: Vec<u64> = read_lengths(&columns.page_site)?.collect();
        let mut starts = vec![0_usize];
        for length in read_lengths(&columns.dictionary_lengths)? {
            let start = *starts.last()?;
            starts.push(start.checked_add(usize::try_from(length).ok()?)?);
        }
        let mut sites: Vec<(usize, u32)> = Vec::new();
        // Most blocks have pages of one site only.
        match page_sites.first().filter(|&first| page_sites.iter().all(|site| site == first)) {
            Some(&site) => sites.push((usize::try_from(site).ok()?, block.event_count)),
            None => {
                let mut pages = Vec::new();
                let mut by_site = vec![0_u32; starts.len()];
                UintColumn::of(columns.page, events)?.read_ids(events, u32::MAX, &mut pages)?;
                for page in pages {
                    let site = usize::try_from(*page_sites.get(page as usize)?).ok()?;
                    *by_site.get_mut(site)? += 1;
                }
                sites.extend(by_site.into_iter().enumerate().filter(|&(_, events)| events > 0));
            }
        }
        let place = |(site, events): (usize, u32)| {
            let place = *starts.get(site)?..*starts.get(site.checked_add(1)?)?;
            (place.end <= columns.dictionary.len()).then_some((place, events))
        };
        let sites = sites.into_iter().map(place).collect::<Option<_>>()?;
        Some(Self { dictionary: columns.dictionary, sites })
    }

    /// Returns each site with its number of events. Names that are not valid UTF-8 are skipped.
    pub fn iter(&self) -> impl Iterator<Item = (&str, u32)> {
        let named = self.sites.iter().map(|(place, events)| {
            Some((std::str::from_utf8(self.dictionary.get(place.clone())?).ok()?, *events))
        });
        named.flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::blocks::block::DecodedBlock;
    use crate::data::blocks::sharding::ShardCount;
    use crate::data::blocks::split::{SplitRules, split};
    use crate::data::events::event::TimeRules;
    use crate::data::time::EventTime;
    use crate::data::web::canonical::KeepParams;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    fn blocks(sites: &[u8]) -> Vec<v1::Block> {
        let event = |(at, site): (usize, &u8)| v1::Event {
            site: format!("s{site}.example").into(),
            url: format!("/{}", at % 7).into(),
            time_ms: 1_700_000_000_000,
            kind: "view".into(),
            ..v1::Event::default()
        };
        let batch = v1::EventBatch {
            producer: vec![7; 16].into(),
            seq: 1,
            sealed_at_ms: 1_700_000_000_000,
            events: sites.iter().enumerate().map(event).collect(),
        };
        let keep_params = KeepParams::default();
        let shards = ShardCount::new(2).unwrap();
        let rules =
            SplitRules { schema: None, keep_params: &keep_params, times: TimeRules::default(), shards };
        split(&batch, &rules, EventTime::from_unix_ms(1_700_000_000_000)).unwrap().blocks
    }

    fn by_site<'a>(counts: impl Iterator<Item = (&'a str, u32)>) -> BTreeMap<String, u32> {
        let mut by_site = BTreeMap::new();
        for (site, events) in counts {
            *by_site.entry(site.to_owned()).or_default() += events;
        }
        by_site
    }

    proptest! {
        #[test]
        fn the_counts_are_those_of_the_decoded_block(sites in prop::collection::vec(0..4_u8, 1..60)) {
            for block in blocks(&sites) {
                let mut decoded = DecodedBlock::default();
                decoded.read(&block, ShardCount::new(2).unwrap()).unwrap();
                let events = decoded.to_events();
                let whole = events.iter().map(|event| (std::str::from_utf8(&event.site).unwrap(), 1));
                prop_assert_eq!(by_site(SiteEvents::of(&block).unwrap().iter()), by_site(whole));
            }
        }

        #[test]
        fn arbitrary_bytes_never_panic(columns in prop::collection::vec(any::<u8>(), 0..200), event_count: u32) {
            let block = v1::Block { columns: columns.into(), event_count, ..v1::Block::default() };
            if let Some(site_events) = SiteEvents::of(&block) {
                prop_assert!(site_events.iter().count() <= block.columns.len());
            }
        }
    }
}
