//! Searches the events of a block.

use super::{EventCursor, EventField, EventSearch, NewestEvents};
use crate::data::blocks::block::{BlockId, DecodedBlock, ProducerId};
use crate::data::blocks::hot_keys::url_of;
use crate::data::blocks::order::stored::order_key;
use crate::data::events::event::GRACE;
use crate::data::events::event_id::EventId;
use crate::data::time::{BucketStart, EventTime};
use crate::data::web::canonical::{is_same_site, site_name};
use crate::query::{Field, SiteSelection};
use std::collections::BTreeMap;
use tidemark_proto::v1;

impl EventSearch {
    /// Adds the matching events of a block to the newest ones, and returns their number. `events` has the positions of the block's events in
    /// `bucket`.
    pub fn search_block(
        &self,
        (id, block): (BlockId, &DecodedBlock),
        bucket: BucketStart,
        events: &[u32],
        newest: &mut NewestEvents<v1::StoredEvent>,
    ) -> u64 {
        let mut matched = 0;
        // The last events of a block are mostly the newest ones.
        for row in self.matching(block, events).into_iter().rev() {
            let at = events[row as usize] as usize;
            if self
                .order
                .as_ref()
                .is_some_and(|order| !order.matches(id.producer, id.seq, block.text(block.kind[at])))
            {
                continue;
            }
            let time_ms = block.time_ms[at];
            let event_id = || EventId::of((id.producer, id.shard.get(), id.seq), bucket, row);
            if self.before.is_none() && !newest.admits(time_ms) {
                matched += 1;
                continue;
            }
            let place = EventCursor { time_ms, id: event_id() };
            if self.continues_at(place) {
                matched += 1;
                if newest.admits(time_ms) {
                    newest.add(
                        place,
                        stored_event(
                            place,
                            (id.producer, id.seq),
                            block.event(at),
                            block.sealed_at_ms,
                            bucket,
                        ),
                    );
                }
            }
        }
        matched
    }

    /// Returns the matching ones of these events, as positions in `events`.
    fn matching(&self, block: &DecodedBlock, events: &[u32]) -> Vec<u32> {
        let at = |row: u32| events[row as usize] as usize;
        let is_in_range =
            |&row: &u32| self.has_time(block.time_ms[at(row)]) && self.has_visitor(block.visitor[at(row)]);
        let mut rows: Vec<u32> = (0..events.len() as u32).filter(is_in_range).collect();
        let mut retain_pages = |passes: &dyn Fn(&str, &str) -> bool| {
            let pages = block.pages.iter().map(|page| passes(block.text(page.site), block.text(page.url)));
            let pages: Vec<bool> = pages.collect();
            rows.retain(|&row| pages[block.page[at(row)] as usize]);
        };
        if let SiteSelection::One(name) = &self.site {
            retain_pages(&|site, _| is_same_site(site, name));
        }
        for (field, predicate) in &self.filters {
            match field {
                EventField::Query(Field::Site) => retain_pages(&|site, _| predicate.passes(&site_name(site))),
                EventField::Query(Field::Url) => {
                    retain_pages(&|site, url| predicate.passes_on(site, url_of(url)))
                }
                _ => {}
            }
        }
        for (field, predicate) in &self.filters {
            let ids = match field {
                EventField::Kind => Some(&block.kind),
                EventField::Query(Field::Dimension(name)) => block
                    .dimensions
                    .iter()
                    .find(|dimension| dimension.name == *name)
                    .map(|dimension| &dimension.ids),
                // A search has no derived fields.
                EventField::Query(Field::Site | Field::Url | Field::Date(_)) => continue,
            };
            match ids {
                // A dimension that is not set is an empty text, as in queries.
                None if predicate.passes("") => {}
                None => rows.clear(),
                Some(_) if rows.is_empty() => {}
                Some(ids) if predicate.depends_on_site() => {
                    let mut verdicts = BTreeMap::new();
                    rows.retain(|&row| {
                        let site = block.pages[block.page[at(row)] as usize].site;
                        let id = ids[at(row)];
                        *verdicts
                            .entry((site, id))
                            .or_insert_with(|| predicate.passes_on(block.text(site), block.text(id)))
                    });
                }
                Some(ids) => {
                    let texts = 0..block.text_count() as u32;
                    let texts: Vec<bool> = texts.map(|id| predicate.passes(block.text(id))).collect();
                    rows.retain(|&row| texts[ids[at(row)] as usize]);
                }
            }
        }
        rows
    }
}

/// Returns an event with the facts that its block has.
pub fn stored_event(
    place: EventCursor,
    (producer, seq): (ProducerId, u64),
    mut event: v1::Event,
    sealed_at_ms: i64,
    bucket: BucketStart,
) -> v1::StoredEvent {
    // Shards have parts of viral URLs, under names of their own.
    let url = std::str::from_utf8(&event.url).map_or(event.url.len(), |url| url_of(url).len());
    event.url.truncate(url);
    let name = site_name(&String::from_utf8_lossy(&event.site)).into_owned();
    let event = v1::Event { site: name.into(), ..event };
    v1::StoredEvent {
        id: place.id.to_string(),
        order_key: order_key(producer, seq, &event),
        event: Some(event),
        sealed_at_ms,
        late: EventTime::from_unix_ms(sealed_at_ms) > bucket.end().plus(GRACE),
        ..v1::StoredEvent::default()
    }
}
