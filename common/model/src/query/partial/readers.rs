//! The latest event of each reader, from which a partial has the measure `reading`.
//!
//! The pages of a reader are in different shards, so no node knows which is the latest. Each partial therefore lists its readers, also those whose
//! latest event fails a filter: that event takes them off their earlier pages.
//!
//! Invariant: the column of the measure has the number of readers in each row, after any scan or merge.

use super::{GroupColumn, MAX_PARTIAL_ROWS, Partial, compare_groups};
use crate::data::allowance::Stopped;
use crate::data::frames::dictionary::mix;
use crate::data::frames::measure::{MeasureColumn, NO_ROW};
use crate::data::schema::{Aggregate, READING};
use crate::query::{Query, QueryColumn};
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use smallvec::SmallVec;
use std::cmp::Ordering;
use tidemark_proto::v1;

/// Memory of a reader in a table that can be half empty.
pub(crate) const READER_BYTES: usize = 2 * size_of::<Reader>();

/// Event of a reader.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sighting {
    /// Hash of site and visitor.
    pub(crate) reader: u64,
    /// Larger for later events.
    pub(crate) order: u64,
}

#[derive(Clone, Copy, Debug)]
struct Reader {
    latest: Sighting,
    /// 0 if the event fails a filter, and more than 1 if it has several authors or tags.
    row_count: u32,
    /// The only row, or the position of the first one in [`Readers::lists`].
    first: u32,
}

impl Reader {
    fn rows<'a>(&'a self, lists: &'a [u32]) -> &'a [u32] {
        match self.row_count {
            1 => std::slice::from_ref(&self.first),
            count => &lists[self.first as usize..][..count as usize],
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Readers {
    /// Position of `reading` among the measures.
    pub(super) column: Option<usize>,
    table: HashTable<Reader>,
    /// Rows of readers who have several, end to end.
    lists: Vec<u32>,
    /// While this is set, it gains each reader who is placed.
    pub(super) moved: Option<Vec<u64>>,
}

impl Readers {
    pub(super) fn new(query: &Query) -> Self {
        Self { column: query.columns.iter().position(QueryColumn::counts_readers), ..Self::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.table.is_empty()
    }

    /// Returns the latest event of a reader, and its rows.
    pub(super) fn find(&self, reader: u64) -> Option<(Sighting, &[u32])> {
        let known = self.table.find(mix(reader), |known| known.latest.reader == reader)?;
        Some((known.latest, known.rows(&self.lists)))
    }

    pub(super) fn to_wire(&self) -> Option<v1::Readers> {
        let mut wire = v1::Readers::default();
        for reader in &self.table {
            wire.readers.push(reader.latest.reader);
            wire.orders.push(reader.latest.order);
            wire.row_counts.push(reader.row_count);
            wire.rows.extend_from_slice(reader.rows(&self.lists));
        }
        self.column.is_some().then_some(wire)
    }
}

impl QueryColumn {
    /// Returns true for `reading`, unless that is a measure of the schema.
    pub fn counts_readers(&self) -> bool {
        self.aggregate == Aggregate::Active && self.name == READING
    }

    /// Returns the aggregate whose cells the column has in a partial.
    pub(crate) fn cell_aggregate(&self) -> &Aggregate {
        if self.counts_readers() { &Aggregate::Count } else { &self.aggregate }
    }
}

impl Query {
    /// Returns true if the query has `reading`. No row may then be dropped before all partials are merged, and a merge can lower a number.
    pub fn counts_readers(&self) -> bool {
        self.columns.iter().any(QueryColumn::counts_readers)
    }
}

impl Partial {
    /// Moves a reader to these rows, unless a later event is known. The measures must have these rows.
    pub(crate) fn place_reader(
        &mut self,
        seen: Sighting,
        rows: impl Iterator<Item = u32>,
    ) -> Result<(), Stopped> {
        let Some(column) = self.readers.column else { return Ok(()) };
        let rows: SmallVec<u32, 4> = rows.filter(|&row| row != NO_ROW).collect();
        let Self { readers: Readers { table, lists, moved, .. }, groups, measures, memory, .. } = self;
        let MeasureColumn::Integers(counts) = &mut measures[column] else {
            unreachable!("readers are counted exactly")
        };
        let is_full = table.len() >= MAX_PARTIAL_ROWS;
        let is_same = |known: &Reader| known.latest.reader == seen.reader;
        let entry = table.entry(mix(seen.reader), is_same, |known| mix(known.latest.reader));
        match &entry {
            Entry::Occupied(known) if compare_event(seen, &rows, known.get(), lists, groups).is_le() => {
                return Ok(());
            }
            Entry::Occupied(_) => {}
            Entry::Vacant(_) if is_full => {
                self.over_limit = true;
                return Err(Stopped);
            }
            Entry::Vacant(_) => memory.add(READER_BYTES)?,
        }
        let mut new = Reader { latest: seen, row_count: rows.len() as u32, first: lists.len() as u32 };
        if let [row] = rows[..] {
            new.first = row;
        } else {
            memory.add(size_of_val(rows.as_slice()))?;
            lists.extend_from_slice(&rows);
        }
        for &row in &rows {
            counts[row as usize] += 1;
        }
        if let Entry::Occupied(known) = &entry {
            for &row in known.get().rows(lists) {
                counts[row as usize] -= 1;
            }
        }
        entry.insert(new);
        if let Some(moved) = moved {
            moved.push(seen.reader);
        }
        Ok(())
    }

    /// Takes the readers whose latest event is before this order out of their rows.
    pub(super) fn drop_readers_before(&mut self, order: u64) {
        let Readers { column: Some(column), table, lists, .. } = &mut self.readers else { return };
        let MeasureColumn::Integers(counts) = &mut self.measures[*column] else {
            unreachable!("readers are counted exactly")
        };
        let earlier_lists = std::mem::take(lists);
        let earlier_readers = table.len();
        table.retain(|reader| {
            let stays = reader.latest.order >= order;
            if !stays {
                for &row in reader.rows(&earlier_lists) {
                    counts[row as usize] -= 1;
                }
            } else if reader.row_count != 1 {
                let first = lists.len() as u32;
                lists.extend_from_slice(reader.rows(&earlier_lists));
                reader.first = first;
            }
            stays
        });
        let list_bytes = (earlier_lists.len() - lists.len()) * size_of::<u32>();
        self.memory.subtract((earlier_readers - table.len()) * READER_BYTES + list_bytes);
    }

    /// Replaces the readers, whose numbers the rows have already. `own_rows` has the own row for each of theirs.
    pub(super) fn take_readers(&mut self, mut readers: Readers, own_rows: &[u32]) {
        let Readers { table, lists, .. } = &mut readers;
        // The meter counts a table that is at least half full, and the one of a peak may be far larger.
        table.shrink_to(table.len(), |known| mix(known.latest.reader));
        let earlier_lists = std::mem::take(lists);
        for reader in table.iter_mut() {
            if reader.row_count == 1 {
                reader.first = own_rows[reader.first as usize];
            } else {
                let first = lists.len() as u32;
                lists.extend(reader.rows(&earlier_lists).iter().map(|&row| own_rows[row as usize]));
                reader.first = first;
            }
            debug_assert!(!reader.rows(lists).contains(&NO_ROW), "a row with a reader is taken");
        }
        // The meter remembers a refusal.
        _ = self.memory.add(table.len() * READER_BYTES + size_of_val(lists.as_slice()));
        self.readers = readers;
    }

    /// `own_rows` has the own row for each one of `other`.
    pub(super) fn merge_readers(&mut self, other: &Self, own_rows: &[u32]) -> Result<(), Stopped> {
        // In the order of a larger table, readers would pile up in a few slots of this one.
        let more = other.readers.table.len().saturating_sub(self.readers.table.len());
        self.readers.table.reserve(more, |known| mix(known.latest.reader));
        for reader in &other.readers.table {
            let rows = reader.rows(&other.readers.lists);
            self.place_reader(reader.latest, rows.iter().map(|&row| own_rows[row as usize]))?;
        }
        Ok(())
    }

    /// Returns `None` if the list is malformed, or missing because the sender's schema has a measure of that name.
    pub(super) fn read_readers(&mut self, wire: Option<v1::Readers>) -> Option<()> {
        let Some(column) = self.readers.column else { return wire.is_none().then_some(()) };
        let v1::Readers { readers, orders, row_counts, rows } = wire?;
        let fits = readers.len() <= MAX_PARTIAL_ROWS
            && orders.len() == readers.len()
            && row_counts.len() == readers.len();
        if !fits || rows.iter().any(|&row| row as usize >= self.len()) {
            return None;
        }
        self.measures[column] = MeasureColumn::Integers(vec![0; self.len()]);
        self.readers.table = HashTable::with_capacity(readers.len());
        let mut rest = rows.as_slice();
        for ((reader, order), count) in readers.into_iter().zip(orders).zip(row_counts) {
            let rows = rest.split_off(..count as usize)?;
            self.place_reader(Sighting { reader, order }, rows.iter().copied()).ok()?;
        }
        rest.is_empty().then_some(())
    }
}

/// Breaks ties by the names of the rows, because their positions depend on the order of merging.
fn compare_event(
    seen: Sighting,
    rows: &[u32],
    known: &Reader,
    lists: &[u32],
    groups: &[GroupColumn],
) -> Ordering {
    let known_rows = known.rows(lists);
    (seen.order, rows.len()).cmp(&(known.latest.order, known_rows.len())).then_with(|| {
        let mut orders = rows.iter().zip(known_rows).map(|(&a, &b)| compare_groups(groups, a, b));
        orders.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::schema::Schema;
    use crate::data::time::EventTime;

    fn query() -> Query {
        let wire =
            v1::Query { site: "a.example".into(), measures: vec![READING.into()], ..Default::default() };
        Query::parse(&wire, &Schema::default(), EventTime::from_unix_ms(1_700_000_000_000)).unwrap()
    }

    fn with_readers(count: usize) -> Partial {
        let mut partial = Partial::new(&query());
        let row = partial.row(0, &[]);
        partial.fit_measures();
        for reader in 1..=count as u64 {
            partial.place_reader(Sighting { reader, order: 1 }, [row].into_iter()).unwrap();
        }
        partial
    }

    #[test]
    fn readers_have_the_limit_of_rows() {
        let mut partial = with_readers(MAX_PARTIAL_ROWS);
        partial.merge(&with_readers(1));
        assert_eq!(
            (partial.is_over_limit(), partial.measures[0].number(0)),
            (false, MAX_PARTIAL_ROWS as u64)
        );
        assert!(partial.place_reader(Sighting { reader: 0, order: 1 }, std::iter::empty()).is_err());
        assert!(partial.is_over_limit());
    }

    #[test]
    fn a_missing_or_malformed_list_is_refused() {
        let wire = with_readers(2).to_wire();
        let list = wire.readers.clone().unwrap();
        assert_eq!(Partial::from_wire(wire.clone(), &query()).unwrap().measures[0].number(0), 2);
        for readers in [
            None,
            Some(v1::Readers { rows: vec![0, 1], ..list.clone() }),
            Some(v1::Readers { rows: vec![0], ..list.clone() }),
            Some(v1::Readers { rows: vec![0; 3], ..list.clone() }),
            Some(v1::Readers { orders: vec![1], ..list }),
        ] {
            assert!(Partial::from_wire(v1::Partial { readers, ..wire.clone() }, &query()).is_none());
        }
    }
}
