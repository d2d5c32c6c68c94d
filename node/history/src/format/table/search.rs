//! Searches tables for single events.
//!
//! A search reads the most selective column first, and of the next columns only the rows that are left. All columns are read only for the
//! events that are returned.

use super::FlushId;
use super::columns::{TableColumn, TableColumns, read_columns};
use super::flat_events::{FlatEvents, parse_producer};
use super::index::TableIndex;
use super::read::open_table;
use crate::format::parquet::chunk::Chunk;
use crate::format::parquet::column::{read_integers, read_texts};
use crate::format::parquet::file::chunk_of;
use crate::format::parquet::page::Unpacker;
use crate::format::{FormatError, SegmentError};
use bytes::Bytes;
use parquet::file::metadata::{ParquetMetaData, RowGroupMetaData};
use parquet::file::statistics::Statistics;
use serde_json::Value;
use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use tidemark_model::data::allowance::Allowance;
use tidemark_model::data::blocks::block::{DecodedBlock, ProducerId};
use tidemark_model::data::blocks::hot_keys::url_of;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::events::event_id::EventId;
use tidemark_model::data::frames::dictionary::Dictionary;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::BucketStart;
use tidemark_model::data::web::canonical::{is_same_site, site_name, site_spellings};
use tidemark_model::query::event_search::{EventCursor, EventField, EventSearch, NewestEvents, stored_event};
use tidemark_model::query::{Field, Predicate, SiteSelection};
use tidemark_proto::v1;

/// Search in a table.
#[derive(Clone, Copy, Debug)]
pub struct RawSearch<'a> {
    /// Criteria of the events.
    pub search: &'a EventSearch,
    /// Flushes of the segment to search, each with the number of its commit.
    pub flushes: &'a BTreeMap<FlushId, u64>,
    /// Shards of the cluster.
    pub shards: ShardCount,
    /// By shard: whether its events are searched.
    pub wanted_shards: &'a [bool],
    /// Stops the search between two row groups.
    pub allowance: &'a Allowance,
}

/// Bucket and commit number of a flush that is searched.
type SearchedFlush = (BucketStart, u64);

/// Matching event in a file.
#[derive(Clone, Copy)]
struct FoundRow {
    group: usize,
    row: u32,
    flush: SearchedFlush,
}

impl RawSearch<'_> {
    /// Adds the matching events of a table to the newest ones, which must not have events of others yet.
    ///
    /// # Errors
    /// If the bytes differ from the committed ones, or are invalid.
    pub fn run(
        &self,
        table: &v1::Segment,
        bytes: &Bytes,
        newest: &mut NewestEvents<v1::StoredEvent>,
    ) -> Result<(), SegmentError> {
        let (metadata, body) = open_table(table, bytes)?;
        let searched = self.search_columns(table, &metadata, &body, newest);
        self.allowance.check().map_err(|_| SegmentError::Stopped { path: table.path.clone() })?;
        searched.map_err(|error| error.unreadable(&table.path))
    }

    fn search_columns(
        &self,
        segment: &v1::Segment,
        metadata: &ParquetMetaData,
        body: &Bytes,
        newest: &mut NewestEvents<v1::StoredEvent>,
    ) -> Result<(), FormatError> {
        let (head, columns) = read_columns(metadata)?;
        let index = TableIndex::read(metadata, columns.clone(), segment, head.shards)?;
        let searched = |flush: FlushId| Some((flush.0, *self.flushes.get(&flush)?));
        let origins: Vec<Option<SearchedFlush>> =
            index.origins.iter().map(|origin| searched(origin.flush)).collect();
        let mut places = NewestEvents::new(self.search.limit);
        for (at, group) in metadata.row_groups().iter().enumerate() {
            if self.allowance.is_stopped() {
                return Ok(());
            }
            let group = GroupSearch {
                of: *self,
                group,
                columns: &columns,
                origins: &origins,
                body,
                unpacker: Unpacker::shared()?,
            };
            group.add_places(at, &mut places, newest)?;
        }
        let mut rows: BTreeMap<usize, BTreeMap<u32, (EventCursor, SearchedFlush)>> = BTreeMap::new();
        for (place, FoundRow { group, row, flush }) in places.into_events() {
            if newest.admits(place.time_ms) {
                rows.entry(group).or_default().insert(row, (place, flush));
            }
        }
        for (at, rows) in rows {
            self.read_events(metadata.row_group(at), (&head.schema, &columns), body, &rows, newest)?;
        }
        Ok(())
    }

    fn wants(&self, shard: u32) -> bool {
        self.wanted_shards.get(shard as usize).copied().unwrap_or(false)
    }

    /// Reads these events of a row group.
    fn read_events(
        &self,
        group: &RowGroupMetaData,
        (schema, columns): (&Schema, &TableColumns),
        body: &Bytes,
        rows: &BTreeMap<u32, (EventCursor, SearchedFlush)>,
        newest: &mut NewestEvents<v1::StoredEvent>,
    ) -> Result<(), FormatError> {
        let mut flat = FlatEvents::new(schema);
        flat.read(group, columns, body, &ranges(rows.keys().copied()))?;
        let table = flat.into_blocks()?;
        let mut places = rows.values();
        let mut decoded = DecodedBlock::default();
        for (block, head) in table.to_blocks(schema)?.into_iter().zip(&table.blocks) {
            decoded.read(&block, self.shards).map_err(|error| error.to_string())?;
            for (event, &(place, (bucket, commit))) in decoded.to_events().into_iter().zip(places.by_ref()) {
                newest.add(
                    place,
                    v1::StoredEvent {
                        commit,
                        ..stored_event(place, (head.producer, head.seq), event, block.sealed_at_ms, bucket)
                    },
                );
            }
        }
        Ok(())
    }
}

struct GroupSearch<'a> {
    of: RawSearch<'a>,
    group: &'a RowGroupMetaData,
    columns: &'a [(String, TableColumn)],
    /// By origin: its flush, if that is searched.
    origins: &'a [Option<SearchedFlush>],
    body: &'a Bytes,
    unpacker: Rc<RefCell<Unpacker>>,
}

impl GroupSearch<'_> {
    /// Adds the places of the matching events, each with the number of the row group and the row.
    fn add_places(
        &self,
        number: usize,
        places: &mut NewestEvents<FoundRow>,
        newest: &NewestEvents<v1::StoredEvent>,
    ) -> Result<(), FormatError> {
        if !self.may_match() {
            return Ok(());
        }
        let (rows, times) = self.matching()?;
        if rows.is_empty() {
            return Ok(());
        }
        let mut producers = Dictionary::default();
        let producer_ids = read_texts(
            &self.chunk(TableColumn::Producer)?,
            &ranges(rows.iter().copied()),
            &mut producers,
            0,
        )?;
        let producers: Vec<ProducerId> = producers.iter().map(parse_producer).collect::<Result<_, _>>()?;
        let seqs = self.integers(TableColumn::Seq, &rows)?;
        let shards = self.integers(TableColumn::Shard, &rows)?;
        let positions = self.integers(TableColumn::Position, &rows)?;
        let origins = self.integers(TableColumn::Origin, &rows)?;
        let order = match &self.of.search.order {
            Some(order) => Some((order, self.texts(TableColumn::Kind, &rows)?)),
            None => None,
        };
        for (at, (&row, &time_ms)) in rows.iter().zip(&times).enumerate() {
            let flush = self.origins.get(origins[at] as usize).ok_or("an event has no origin")?;
            // A forgotten event has no position.
            let (Some(flush), Some(position)) = (*flush, positions[at].checked_sub(1)) else { continue };
            let shard = shards[at] as u32;
            if !self.of.wants(shard) || !places.admits(time_ms) || !newest.admits(time_ms) {
                continue;
            }
            let producer = producer_ids
                .get(at)
                .and_then(|&id| producers.get(id as usize))
                .ok_or("a column ends early")?;
            if let Some((order, (kinds, kind_ids))) = &order
                && !order.matches(*producer, seqs[at], kinds.get(kind_ids[at]))
            {
                continue;
            }
            let place = EventCursor {
                time_ms,
                id: EventId::of((*producer, shard, seqs[at]), flush.0, position as u32),
            };
            if self.of.search.continues_at(place) {
                places.add(place, FoundRow { group: number, row, flush });
            }
        }
        Ok(())
    }

    /// Returns whether the statistics allow a matching event.
    fn may_match(&self) -> bool {
        let EventSearch { from, to, site, .. } = self.of.search;
        let times = match self.statistics(TableColumn::Time) {
            Some(Statistics::Int64(statistics)) => statistics.min_opt().zip(statistics.max_opt()),
            _ => None,
        };
        let sites = match self.statistics(TableColumn::Site) {
            Some(Statistics::ByteArray(statistics)) => statistics.min_opt().zip(statistics.max_opt()),
            _ => None,
        };
        let has_site = match (site, sites) {
            // Long texts are cut in the statistics, and then compare as their beginning.
            (SiteSelection::One(site), Some((least, most))) if site.is_ascii() => {
                site_spellings(site).iter().map(String::as_bytes).any(|site| {
                    least.data() <= site && &site[..site.len().min(most.data().len())] <= most.data()
                })
            }
            _ => true,
        };
        has_site && times.is_none_or(|(&least, &most)| least < to.as_unix_ms() && most >= from.as_unix_ms())
    }

    /// Returns the matching rows, and their times.
    fn matching(&self) -> Result<(Vec<u32>, Vec<i64>), FormatError> {
        let search = self.of.search;
        let mut rows: Vec<u32> = (0..self.len()?).collect();
        if !search.visitors.is_empty() {
            let visitors = self.integers(TableColumn::Visitor, &rows)?;
            retain(&mut rows, |at| search.has_visitor(visitors[at]));
        }
        if let SiteSelection::One(name) = &search.site {
            self.retain_texts(TableColumn::Site, &mut rows, |site| is_same_site(site, name))?;
        }
        for (field, predicate) in &search.filters {
            match field {
                EventField::Kind => {
                    self.retain_texts(TableColumn::Kind, &mut rows, |kind| predicate.passes(kind))?;
                }
                EventField::Query(Field::Site) => {
                    self.retain_texts(TableColumn::Site, &mut rows, |site| {
                        predicate.passes(&site_name(site))
                    })?;
                }
                EventField::Query(Field::Url) => {
                    self.retain_passing(TableColumn::Url, &mut rows, predicate, |url| url_of(url).into())?;
                }
                EventField::Query(Field::Dimension(name)) => {
                    self.retain_dimension(name, predicate, &mut rows)?;
                }
                EventField::Query(Field::Date(_)) => unreachable!("a search has no derived fields"),
            }
        }
        let mut times = self.integers(TableColumn::Time, &rows)?.into_iter().map(|time| time as i64);
        let matches: Vec<(u32, i64)> =
            rows.into_iter().zip(&mut times).filter(|&(_, time)| search.has_time(time)).collect();
        Ok(matches.into_iter().unzip())
    }

    fn retain_dimension(
        &self,
        name: &str,
        predicate: &Predicate,
        rows: &mut Vec<u32>,
    ) -> Result<(), FormatError> {
        let is_column = |column: &&(String, TableColumn)| {
            column.0 == name && matches!(column.1, TableColumn::Dimension(_))
        };
        match self.columns.iter().find(is_column) {
            Some(&(_, column)) => self.retain_passing(column, rows, predicate, |text| text.into()),
            // The schema had no such dimension when the segment was written.
            None => self.retain_passing(TableColumn::More, rows, predicate, |more| {
                let more: Value = serde_json::from_str(more).unwrap_or_default();
                more["dimensions"][name].as_str().unwrap_or_default().to_owned().into()
            }),
        }
    }

    /// Removes the rows that fail a condition. `value` returns the tested value from the text of the column.
    fn retain_passing(
        &self,
        column: TableColumn,
        rows: &mut Vec<u32>,
        predicate: &Predicate,
        value: impl Fn(&str) -> Cow<'_, str>,
    ) -> Result<(), FormatError> {
        if !predicate.depends_on_site() || rows.is_empty() {
            return self.retain_texts(column, rows, |text| predicate.passes(&value(text)));
        }
        let (sites, site_ids) = self.texts(TableColumn::Site, rows)?;
        let (texts, ids) = self.texts(column, rows)?;
        let mut verdicts = BTreeMap::new();
        retain(rows, |at| {
            *verdicts
                .entry((site_ids[at], ids[at]))
                .or_insert_with(|| predicate.passes_on(sites.get(site_ids[at]), &value(texts.get(ids[at]))))
        });
        Ok(())
    }

    /// Returns the distinct texts of these rows, and the id of each row's text.
    fn texts(&self, column: TableColumn, rows: &[u32]) -> Result<(Dictionary, Vec<u32>), FormatError> {
        let mut texts = Dictionary::default();
        texts.intern("");
        let ids = read_texts(&self.chunk(column)?, &ranges(rows.iter().copied()), &mut texts, 0)?;
        if ids.len() == rows.len() { Ok((texts, ids)) } else { Err("a column ends early".into()) }
    }

    /// Removes the rows whose text fails the test. A missing text is an empty one.
    fn retain_texts(
        &self,
        column: TableColumn,
        rows: &mut Vec<u32>,
        passes: impl Fn(&str) -> bool,
    ) -> Result<(), FormatError> {
        if rows.is_empty() {
            return Ok(());
        }
        let (texts, ids) = self.texts(column, rows)?;
        let passing: Vec<bool> = texts.iter().map(passes).collect();
        retain(rows, |at| passing[ids[at] as usize]);
        Ok(())
    }

    fn integers(&self, column: TableColumn, rows: &[u32]) -> Result<Vec<u64>, FormatError> {
        let mut values = Vec::with_capacity(rows.len());
        if !rows.is_empty() {
            let wanted = ranges(rows.iter().copied());
            read_integers(&self.chunk(column)?, column.width(), &wanted, |value| {
                values.push(column.in_memory(value))
            })?;
        }
        if values.len() == rows.len() { Ok(values) } else { Err("a column ends early".into()) }
    }

    fn len(&self) -> Result<u32, FormatError> {
        Ok(u32::try_from(self.group.num_rows()).map_err(|_| "a row group has too many rows")?)
    }

    fn position(&self, column: TableColumn) -> Option<usize> {
        self.columns.iter().position(|(_, candidate)| *candidate == column)
    }

    fn statistics(&self, column: TableColumn) -> Option<&Statistics> {
        self.group.column(self.position(column)?).statistics()
    }

    fn chunk(&self, column: TableColumn) -> Result<Chunk, FormatError> {
        let at = self.position(column).ok_or("it lacks a column")?;
        chunk_of(self.group, at, self.body, &self.unpacker)
    }
}

/// Keeps the rows at positions that pass.
fn retain(rows: &mut Vec<u32>, mut passes: impl FnMut(usize) -> bool) {
    let mut at = 0;
    rows.retain(|_| {
        at += 1;
        passes(at - 1)
    });
}

/// Returns ascending rows as ranges.
fn ranges(rows: impl Iterator<Item = u32>) -> Vec<Range<u32>> {
    let mut ranges: Vec<Range<u32>> = Vec::new();
    for row in rows {
        match ranges.last_mut() {
            Some(last) if last.end == row => last.end = row + 1,
            _ => ranges.push(row..row + 1),
        }
    }
    ranges
}
