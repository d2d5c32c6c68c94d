//! Events of a raw segment.
//!
//! No other file of this crate knows the format of the archive.
//!
//! A position is the number of events before it, in the order of the segment. It does not depend on filters.

use crate::event::{ArchivedEvent, EventId, text};
use std::collections::BTreeSet;
use tidemark_history::export::StoredFlush;
use tidemark_history::format::SegmentError;
use tidemark_history::format::table::ArchivedBlocks;
use tidemark_history::reader::archive::ArchiveReader;
use tidemark_history::store::{Store, StoreError};
use tidemark_model::data::blocks::block::{BlockError, DecodedBlock};
use tidemark_model::data::blocks::hot_keys::url_of;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::time::BucketStart;
use tidemark_model::data::web::canonical::site_name;
use tidemark_proto::v1;

#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    /// Try again later.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Restore the segment.
    #[error(transparent)]
    Segment(#[from] SegmentError),
    /// Restore the segment.
    #[error(transparent)]
    Block(#[from] BlockError),
}

/// Events of a segment. Besides the encoded blocks, one decoded block is in memory.
#[derive(Debug)]
pub(crate) struct SegmentEvents {
    bucket: BucketStart,
    shards: ShardCount,
    blocks: Vec<v1::Block>,
    /// Positions of the events that are left out.
    forgotten: BTreeSet<u64>,
    /// Block with the next event.
    block: usize,
    /// Its events; empty until one is needed.
    events: Vec<v1::Event>,
    /// Position of the next event in `events`.
    next: usize,
    /// Position of the next event in the segment.
    position: u64,
}

impl SegmentEvents {
    pub(crate) async fn read(
        store: &Store,
        archive: &ArchiveReader,
        raw: &StoredFlush,
        shards: ShardCount,
    ) -> Result<Self, ReadError> {
        let fetch = async { Ok::<_, ReadError>(store.get(&raw.segment.path).await?) };
        let ArchivedBlocks { blocks, forgotten } = archive.read(&raw.segment, fetch).await?;
        Ok(Self { forgotten, ..Self::new(raw.name.bucket, shards, blocks) })
    }

    fn new(bucket: BucketStart, shards: ShardCount, blocks: Vec<v1::Block>) -> Self {
        Self {
            bucket,
            shards,
            blocks,
            forgotten: BTreeSet::new(),
            block: 0,
            events: Vec::new(),
            next: 0,
            position: 0,
        }
    }

    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// Continues at a position. A position after the end is the end.
    pub(crate) fn seek(&mut self, position: u64) {
        (self.block, self.next, self.position) = (0, 0, 0);
        self.events.clear();
        while let Some(block) = self.blocks.get(self.block) {
            let events = u64::from(block.event_count);
            if self.position + events > position {
                self.next = (position - self.position) as usize;
                self.position = position;
                return;
            }
            self.position += events;
            self.block += 1;
        }
    }

    /// Returns the next event without passing it; `None` at the end.
    ///
    /// # Errors
    /// If its block is damaged.
    pub(crate) fn peek(&mut self) -> Result<Option<ArchivedEvent>, BlockError> {
        while let Some(block) = self.blocks.get(self.block) {
            if self.events.is_empty() && block.event_count > 0 {
                let mut decoded = DecodedBlock::default();
                decoded.read(block, self.shards)?;
                self.events = decoded.to_events();
            }
            while self.next < self.events.len() && self.forgotten.contains(&self.position) {
                self.next += 1;
                self.position += 1;
            }
            if let Some(fields) = self.events.get(self.next) {
                let id = EventId::of(block, self.bucket, self.next as u32);
                let mut fields = fields.clone();
                // Shards have parts of viral URLs, under names of their own.
                fields.url.truncate(url_of(text(&fields.url)).len());
                let site = site_name(text(&fields.site));
                if site.as_bytes() != fields.site {
                    fields.site = site.into_owned().into();
                }
                return Ok(Some(ArchivedEvent { id, fields }));
            }
            self.block += 1;
            self.next = 0;
            self.events.clear();
        }
        Ok(None)
    }

    /// Passes the event that [`peek`](Self::peek) returned.
    pub(crate) fn advance(&mut self) {
        self.next += 1;
        self.position += 1;
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use tidemark_model::data::blocks::split::{SplitRules, split};
    use tidemark_model::data::events::event::TimeRules;
    use tidemark_model::data::schema::Schema;
    use tidemark_model::data::time::EventTime;
    use tidemark_model::data::web::canonical::KeepParams;
    use v1::event::{DimensionsEntry, ValuesEntry};

    pub(crate) const SHARDS: u32 = 4;

    /// Start of the bucket of all events here: 2026-11-22T10:05:00Z.
    pub(crate) fn bucket() -> BucketStart {
        BucketStart::containing(EventTime::parse_rfc3339("2026-11-22T10:05:00Z").unwrap())
    }

    fn wire(url: &str, kind: &str, dimensions: &[(&str, &str)]) -> v1::Event {
        let bytes = |text: &str| bytes::Bytes::copy_from_slice(text.as_bytes());
        let dimensions = dimensions.iter();
        v1::Event {
            site: bytes("example.com"),
            url: bytes(url),
            kind: bytes(kind),
            time_ms: bucket().time().as_unix_ms() + 1_000,
            visitor_hash: 9,
            dimensions: dimensions
                .map(|&(key, value)| DimensionsEntry { key: bytes(key), value: bytes(value) })
                .collect(),
            values: vec![ValuesEntry { key: bytes("engaged_ms"), value: 7 }],
            ..v1::Event::default()
        }
    }

    /// Returns an event as the archive has it.
    pub(crate) fn event(url: &str, kind: &str, dimensions: &[(&str, &str)]) -> ArchivedEvent {
        let block = v1::Block { producer: vec![1; 16].into(), seq: 1, ..v1::Block::default() };
        ArchivedEvent { id: EventId::of(&block, bucket(), 0), fields: wire(url, kind, dimensions) }
    }

    /// Returns the blocks of a batch with this many events, with the URLs `/0`, `/1` and so on.
    pub(crate) fn blocks(seq: u64, events: usize) -> Vec<v1::Block> {
        blocks_of(seq, &(0..events).map(|n| format!("/{n}")).collect::<Vec<_>>())
    }

    fn blocks_of(seq: u64, urls: &[String]) -> Vec<v1::Block> {
        let sealed_at_ms = bucket().time().as_unix_ms() + 2_000;
        let events = urls.iter().map(|url| wire(url, "view", &[("device", "mobile")])).collect();
        let batch = v1::EventBatch { producer: vec![1; 16].into(), seq, sealed_at_ms, events };
        let rules = SplitRules {
            schema: Some(&Schema::default()),
            keep_params: &KeepParams::default(),
            times: TimeRules::default(),
            shards: ShardCount::new(SHARDS).unwrap(),
        };
        split(&batch, &rules, EventTime::from_unix_ms(sealed_at_ms)).unwrap().blocks
    }

    #[test]
    fn events_of_a_viral_url_have_its_own_name() {
        let shards = ShardCount::new(SHARDS).unwrap();
        let blocks = blocks_of(1, &vec!["/viral".to_owned(); 20_000]);
        assert!(blocks.len() > 1, "the URL is split");
        let mut events = SegmentEvents::new(bucket(), shards, blocks);
        while let Some(event) = events.peek().unwrap() {
            assert_eq!(text(&event.fields.url), "/viral");
            events.advance();
        }
        assert_eq!(events.position(), 20_000);
    }

    #[test]
    fn every_event_has_an_id_of_its_own_that_stays_the_same() {
        let shards = ShardCount::new(SHARDS).unwrap();
        let blocks: Vec<v1::Block> = [blocks(1, 30), blocks(2, 12)].concat();
        let mut events = SegmentEvents::new(bucket(), shards, blocks.clone());
        let mut ids = Vec::new();
        while let Some(event) = events.peek().unwrap() {
            assert_eq!(events.position(), ids.len() as u64);
            ids.push(event.id);
            events.advance();
        }
        assert_eq!(ids.len(), 42);
        let distinct: std::collections::BTreeSet<EventId> = ids.iter().copied().collect();
        assert_eq!(distinct.len(), 42);
        for position in [41, 0, 7, 30, 31, 42, 99] {
            events.seek(position as u64);
            assert_eq!(events.position(), position.min(42) as u64);
            assert_eq!(events.peek().unwrap().map(|event| event.id), ids.get(position).copied());
        }
    }
}
