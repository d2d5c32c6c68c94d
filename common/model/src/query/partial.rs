//! Mergeable parts of an answer.
//!
//! Invariant: merging is commutative and associative. The same parts give the same answer in any order.

mod facts;
mod gaps;
mod increment;
mod kept;
mod memory;
mod pages;
mod readers;
mod sent;
mod window;

pub use facts::{MAX_GAPS, PartialFacts};
pub use gaps::Gaps;
pub use increment::{ChangedRows, FollowedRows};
pub(crate) use kept::GrowthLog;
pub use kept::{Growth, KeptPartial};
pub(crate) use pages::{PAGE_BYTES, PageSet};
pub use pages::{PageList, counted_hash};
pub(crate) use readers::{READER_BYTES, Sighting};

use crate::data::allowance::{Allowance, MemoryMeter, Stopped};
use crate::data::blocks::hot_keys::pages_of;
use crate::data::frames::dictionary::{Dictionary, hash_text, mix};
use crate::data::frames::frame::MAX_MISSED_NAMES;
use crate::data::frames::measure::unique::PendingHashes;
use crate::data::frames::measure::{MeasureColumn, NO_ROW};
use crate::data::wire::{UintColumn, id_column};
use crate::query::statistic::{order_key, read};
use crate::query::{Field, Query};
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use memory::{VALUE_BYTES, row_bytes};
use pages::PackedPages;
use readers::Readers;
use std::collections::{BTreeMap, BTreeSet};
use tidemark_proto::v1;

/// Most rows of a partial. A query that needs more is refused.
pub const MAX_PARTIAL_ROWS: usize = 1_000_000;

/// Remedy for a query that exceeds a limit on groups.
pub const ASK_FOR_LESS: &str = "narrow the range, filter, or group by less";

/// Words in the gap for stored days that know no kinds of events. The lookup of facts of pages searches gaps for them.
pub const ONLY_SUMS: &str = "only sums in place of events";

/// The query needs more rows than a node may hold for it. Narrow the range, filter, or group by less.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the query has more than {MAX_PARTIAL_ROWS} groups: {ASK_FOR_LESS}")]
pub struct TooManyRows;

/// Mergeable part of an answer.
#[derive(Clone, Debug)]
pub struct Partial {
    /// Start of each row's time step, in seconds since the Unix epoch.
    pub(crate) time: Vec<u32>,
    pub(crate) groups: Vec<GroupColumn>,
    pub(crate) measures: Vec<MeasureColumn>,
    /// A partial with these is never truncated.
    pages: PackedPages,
    /// A truncated partial has only their numbers.
    readers: Readers,
    index: HashTable<u32>,
    /// New rows are dropped instead of added.
    has_fixed_rows: bool,
    over_limit: bool,
    memory: MemoryMeter,
    row_bytes: usize,
    /// URLs that also have rows in other shards. Their rows are kept even if they are small here, and a second pass reads their salted pages.
    pub(crate) salted_urls: BTreeSet<String>,
    /// Facts about the rows.
    pub facts: PartialFacts,
}

/// Values of a group, and the id of each row's value.
#[derive(Clone, Debug, Default)]
pub(crate) struct GroupColumn {
    pub(crate) values: Dictionary,
    pub(crate) ids: Vec<u32>,
}

impl Partial {
    /// Empty part of the answer to `query`.
    pub fn new(query: &Query) -> Self {
        Self::with_columns(query, query.empty_columns())
    }

    pub(crate) fn with_columns(query: &Query, measures: Vec<MeasureColumn>) -> Self {
        Self {
            time: Vec::new(),
            groups: vec![GroupColumn::default(); query.group_by.len()],
            memory: MemoryMeter::default(),
            row_bytes: row_bytes(query.group_by.len(), &measures),
            measures,
            pages: PackedPages::default(),
            readers: Readers::new(query),
            index: HashTable::new(),
            has_fixed_rows: false,
            over_limit: false,
            salted_urls: BTreeSet::new(),
            facts: PartialFacts::default(),
        }
    }

    /// Returns the rows of `self`, with other, empty measures. No rows can be added later.
    pub(crate) fn with_fixed_rows(
        &self,
        measures: Vec<MeasureColumn>,
        allowance: &Allowance,
    ) -> Result<Self, Stopped> {
        let row_bytes = row_bytes(self.groups.len(), &measures);
        let values_bytes: usize = self.groups.iter().map(|group| group.values.heap_bytes()).sum();
        let mut fixed = Self {
            memory: allowance.reserve(self.len() * row_bytes + values_bytes)?,
            row_bytes,
            time: self.time.clone(),
            groups: self.groups.clone(),
            measures,
            pages: PackedPages::default(),
            readers: Readers::default(),
            index: self.index.clone(),
            has_fixed_rows: true,
            over_limit: self.is_over_limit(),
            salted_urls: self.salted_urls.clone(),
            facts: self.facts.clone(),
        };
        fixed.fit_measures();
        Ok(fixed)
    }

    /// Number of rows.
    pub fn len(&self) -> usize {
        self.time.len()
    }

    /// Returns whether there is no row, and no reader who has left all rows.
    pub fn is_empty(&self) -> bool {
        self.time.is_empty() && self.readers.is_empty()
    }

    /// Time steps that have rows, each once, in seconds since the Unix epoch.
    pub fn steps(&self) -> Vec<u32> {
        let distinct: BTreeSet<u32> = self.time.iter().copied().collect();
        distinct.into_iter().collect()
    }

    /// Returns whether some time step has at least this many rows.
    pub fn has_step_with(&self, rows: usize) -> bool {
        let mut counts: BTreeMap<u32, usize> = BTreeMap::new();
        for &step in &self.time {
            *counts.entry(step).or_default() += 1;
        }
        counts.values().any(|&count| count >= rows)
    }

    /// Returns whether rows were dropped because of the row limit, or the [allowance](Self::within).
    pub fn is_over_limit(&self) -> bool {
        self.over_limit || self.memory.is_refused()
    }

    /// Returns the partial if it has all its rows.
    ///
    /// # Errors
    /// If the partial exceeded its row limit.
    pub fn checked(self) -> Result<Self, TooManyRows> {
        if self.is_over_limit() { Err(TooManyRows) } else { Ok(self) }
    }

    /// All rows as (step, site, URL, number of the first measure). The groups are the URL, or the site and the URL. Without that group the site is empty.
    pub(crate) fn url_numbers(&self) -> impl Iterator<Item = (u32, &str, &str, u64)> {
        (0..self.len()).map(|row| {
            let mut names = self.groups.iter().rev().map(|group| group.values.get(group.ids[row]));
            let url = names.next().unwrap_or_default();
            (self.time[row], names.next().unwrap_or_default(), url, self.measures[0].number(row))
        })
    }

    /// Adds a row as [`url_numbers`](Self::url_numbers) returns it. The number is dropped unless the first measure is an integer.
    pub(crate) fn add_url(&mut self, step: u32, site: &str, url: &str, number: u64) {
        let names = [site, url].into_iter().skip(2 - self.groups.len()).enumerate();
        let ids: Vec<u32> =
            names.filter_map(|(group, name)| self.intern(group, name, hash_text(name))).collect();
        let row = self.row(step, &ids);
        self.fit_measures();
        if let (MeasureColumn::Integers(integers), true) = (&mut self.measures[0], row != NO_ROW) {
            integers[row as usize] = number;
        }
    }

    /// Notes URLs that also have rows in other shards, so that no truncation drops their rows.
    pub fn note_salted_urls(&mut self, urls: &BTreeSet<String>, query: &Query) {
        if query.group_by.contains(&Field::Url) {
            self.salted_urls.extend(urls.iter().cloned());
        }
    }

    /// Returns all names under which segments may store the URLs of these rows, in ascending order; `None` if the rows have no
    /// URLs.
    pub fn page_names(&self, query: &Query) -> Option<Vec<String>> {
        let urls = query.group_by.iter().position(|field| *field == Field::Url)?;
        let mut names: Vec<String> = self.groups[urls].values.iter().map(str::to_owned).collect();
        for (_, moves) in query.corrections.all_moves() {
            names.extend(self.groups[urls].values.iter().flat_map(|url| moves.addresses(url)));
        }
        names.extend(self.salted_urls.iter().flat_map(|url| pages_of(url)));
        names.sort_unstable();
        names.dedup();
        Some(names)
    }

    /// Returns the distinct URLs of a site's rows, if no rows can be added.
    pub(crate) fn only_urls(&self, site: &str, query: &Query) -> Option<Vec<&str>> {
        let group_of =
            |field: Field| query.group_by.iter().position(|group| *group == field).map(|at| &self.groups[at]);
        let urls = group_of(Field::Url).filter(|_| self.has_fixed_rows)?;
        let Some(sites) = group_of(Field::Site) else { return Some(urls.values.iter().collect()) };
        let site = sites.values.find(site);
        let rows = sites.ids.iter().zip(&urls.ids).filter(|&(&row_site, _)| Some(row_site) == site);
        let ids: BTreeSet<u32> = rows.map(|(_, &url)| url).collect();
        Some(ids.into_iter().map(|url| urls.values.get(url)).collect())
    }

    /// Returns whether each of these time steps has its first rows above a number. Rows of salted URLs do not count, because they are incomplete.
    pub(crate) fn has_first_rows_above(&self, numbers: &BTreeMap<u32, u64>, query: &Query) -> bool {
        let keys = self.order_keys(query);
        let mut above: BTreeMap<u32, usize> = numbers.keys().map(|&step| (step, 0)).collect();
        for row in self.rows_by_spread(query).1 {
            let step = self.time[row as usize];
            if numbers
                .get(&step)
                .is_some_and(|&number| keys[row as usize] > order_key(Some(v1::value::Kind::Integer(number))))
            {
                *above.entry(step).or_default() += 1;
            }
        }
        above.values().all(|&rows| rows >= query.limit)
    }

    /// Id of a group's value, or `None` if no row can have it.
    pub(crate) fn intern(&mut self, group: usize, value: &str, hash: u64) -> Option<u32> {
        let values = &mut self.groups[group].values;
        if self.has_fixed_rows || self.memory.is_refused() {
            return values.find_hashed(value, hash);
        }
        let known = values.len();
        let id = values.intern_hashed(value, hash);
        if values.len() > known {
            self.memory.add(value.len() + VALUE_BYTES).ok()?;
        }
        Some(id)
    }

    /// Returns the row of this key, which is added if it is new, or [`NO_ROW`] if it cannot be added.
    pub(crate) fn row(&mut self, time: u32, ids: &[u32]) -> u32 {
        let times = &self.time;
        let groups = &self.groups;
        let same = |&row: &u32| {
            let row = row as usize;
            times[row] == time && groups.iter().zip(ids).all(|(group, &id)| group.ids[row] == id)
        };
        // In most lists, a row was added with its first value. That saves a visit to the index.
        if let Some(&row) = ids.first().filter(|&row| (*row as usize) < times.len() && same(row)) {
            return row;
        }
        let hash = hash_key(time, ids.iter().copied());
        match self.index.entry(hash, same, |&row| hash_of_row(times, groups, row as usize)) {
            Entry::Occupied(entry) => *entry.get(),
            Entry::Vacant(_) if self.has_fixed_rows => NO_ROW,
            Entry::Vacant(_)
                if times.len() >= MAX_PARTIAL_ROWS
                    || self.memory.is_refused()
                    || self.memory.add(self.row_bytes).is_err() =>
            {
                self.over_limit = true;
                NO_ROW
            }
            Entry::Vacant(vacant) => {
                let row = times.len() as u32;
                vacant.insert(row);
                self.time.push(time);
                for (group, &id) in self.groups.iter_mut().zip(ids) {
                    group.ids.push(id);
                }
                row
            }
        }
    }

    /// Extends all measures to the number of rows.
    pub(crate) fn fit_measures(&mut self) {
        let len = self.time.len();
        for measure in &mut self.measures {
            measure.resize(len);
        }
    }

    /// Adds another part of the answer to the same query.
    pub fn merge(&mut self, other: &Self) {
        self.merge_all([other]);
    }

    /// Adds other parts of the answer to the same query. This costs less than adding them one by one, because large sets insert
    /// hashes in batches.
    pub fn merge_all<'a>(&mut self, others: impl IntoIterator<Item = &'a Self>) {
        let mut waiting = self.pending_hashes();
        for other in others {
            if self.merge_waiting(other, &mut waiting).is_err() {
                break;
            }
        }
        self.finish(waiting);
    }

    /// Merges like [`merge`](Self::merge), but defers hashes of large sets to `waiting`, which has an entry for each measure.
    fn merge_waiting(&mut self, other: &Self, waiting: &mut [PendingHashes]) -> Result<Vec<u32>, Stopped> {
        self.facts.merge(&other.facts);
        self.over_limit |= other.is_over_limit();
        self.salted_urls.extend(other.salted_urls.iter().cloned());
        let mut ids_of: Vec<Vec<u32>> = Vec::with_capacity(self.groups.len());
        for (mine, theirs) in self.groups.iter_mut().zip(&other.groups) {
            let mut ids = Vec::with_capacity(theirs.values.len());
            for id in 0..theirs.values.len() as u32 {
                let value = theirs.values.get(id);
                let known = mine.values.len();
                ids.push(mine.values.intern_hashed(value, theirs.values.hash_of(id)));
                if mine.values.len() > known {
                    self.memory.add(value.len() + VALUE_BYTES)?;
                }
            }
            ids_of.push(ids);
        }
        let mut key = vec![0; self.groups.len()];
        let mut rows = Vec::with_capacity(other.len());
        for row in 0..other.len() {
            for (group, id) in key.iter_mut().enumerate() {
                *id = ids_of[group][other.groups[group].ids[row] as usize];
            }
            rows.push(self.row(other.time[row], &key));
        }
        self.fit_measures();
        for (at, (mine, waiting)) in self.measures.iter_mut().zip(waiting).enumerate() {
            self.memory.allowance().check()?;
            if let Some(theirs) = other.measures.get(at).filter(|_| self.readers.column != Some(at)) {
                mine.merge_rows_deferred(theirs, &rows, waiting);
            }
        }
        self.merge_readers(other, &rows)?;
        self.merge_pages(other, &rows)?;
        Ok(rows)
    }

    /// Keeps the first `query.limit` rows of each time step in the query's order, and all rows of salted URLs.
    ///
    /// The result is exact only if each other group has all its rows in this partial.
    pub fn truncate_to_limit(&mut self, query: &Query) {
        self.truncate_steps_before(u32::MAX, query);
    }

    /// Truncates the time steps before `end` as [`truncate_to_limit`](Self::truncate_to_limit) does. Later steps keep all rows.
    pub fn truncate_steps_before(&mut self, end: u32, query: &Query) {
        let kept = self.top_rows(end, query);
        if kept.len() < self.len() {
            self.select(&kept);
        }
    }

    /// Returns a copy that is truncated as by [`truncate_to_limit`](Self::truncate_to_limit).
    pub fn truncated(&self, query: &Query) -> Self {
        self.pick(&self.top_rows(u32::MAX, query))
    }

    /// Returns a copy with these distinct rows.
    pub(crate) fn pick(&self, rows: &[u32]) -> Self {
        let groups = self.groups.iter().map(|group| {
            let mut values = Dictionary::default();
            let ids = rows.iter().map(|&row| {
                let id = group.ids[row as usize];
                values.intern_hashed(group.values.get(id), group.values.hash_of(id))
            });
            GroupColumn { ids: ids.collect(), values }
        });
        let mut first = Self {
            time: rows.iter().map(|&row| self.time[row as usize]).collect(),
            groups: groups.collect(),
            measures: self.measures.iter().map(|measure| measure.pick(rows)).collect(),
            pages: PackedPages::default(),
            readers: Readers::default(),
            index: HashTable::new(),
            has_fixed_rows: self.has_fixed_rows,
            over_limit: self.is_over_limit(),
            memory: MemoryMeter::default(),
            row_bytes: self.row_bytes,
            salted_urls: self.salted_urls.clone(),
            facts: self.facts.clone(),
        };
        first.index_rows();
        first.recount();
        first
    }

    /// Returns the first rows of each time step before `first_open`, and all rows of the others.
    fn top_rows(&self, first_open: u32, query: &Query) -> Vec<u32> {
        debug_assert!(self.pages.is_empty());
        let keys = self.order_keys(query);
        let (mut kept, mut rows): (Vec<u32>, Vec<u32>) = self.rows_by_spread(query);
        rows.sort_by_key(|&row| self.time[row as usize]);
        let mut rest = rows.as_mut_slice();
        while let Some(&first) = rest.first() {
            let time = self.time[first as usize];
            let end = rest.partition_point(|&row| self.time[row as usize] <= time);
            let (step, tail) = rest.split_at_mut(end);
            let limit = if time < first_open { query.limit } else { usize::MAX };
            kept.extend_from_slice(select_top(step, limit, &keys, |a, b| self.compare_groups(a, b)));
            rest = tail;
        }
        kept
    }

    fn has_spread_rows(&self, query: &Query) -> bool {
        !self.salted_urls.is_empty() || query.has_spread_moves()
    }

    /// Returns true if other shards may add to the rows of a URL.
    fn is_spread(&self, url: &str, query: &Query) -> bool {
        self.salted_urls.contains(url) || query.keeps_moved(url)
    }

    /// Returns the rows of such URLs, and all others.
    fn rows_by_spread(&self, query: &Query) -> (Vec<u32>, Vec<u32>) {
        let rows = 0..self.len() as u32;
        let urls = query.group_by.iter().position(|field| *field == Field::Url);
        let Some(urls) = urls.map(|at| &self.groups[at]).filter(|_| self.has_spread_rows(query)) else {
            return (Vec::new(), rows.collect());
        };
        let is_spread: Vec<bool> = urls.values.iter().map(|url| self.is_spread(url, query)).collect();
        rows.partition(|&row| is_spread[urls.ids[row as usize] as usize])
    }

    /// Sort key of each row in the query's order; the largest comes first.
    pub(crate) fn order_keys(&self, query: &Query) -> Vec<u64> {
        if let Some(derived) = &query.derived_order {
            return derived.order_keys(self, query);
        }
        let measure = &query.measures[query.order_by];
        let column = &self.measures[measure.column];
        (0..self.len()).map(|row| order_key(read(column, row, measure.statistic))).collect()
    }

    /// Compares two rows by the values of their groups.
    pub(crate) fn compare_groups(&self, a: u32, b: u32) -> std::cmp::Ordering {
        compare_groups(&self.groups, a, b)
    }

    /// Keeps these rows, in this order.
    fn select(&mut self, rows: &[u32]) {
        self.readers = Readers::default();
        self.time = rows.iter().map(|&row| self.time[row as usize]).collect();
        for group in &mut self.groups {
            let values = std::mem::take(&mut group.values);
            let kept = rows.iter().map(|&row| group.ids[row as usize]);
            group.ids =
                kept.map(|id| group.values.intern_hashed(values.get(id), values.hash_of(id))).collect();
        }
        for measure in &mut self.measures {
            measure.select(rows);
        }
        self.index_rows();
        self.recount();
    }

    fn index_rows(&mut self) {
        self.index = HashTable::with_capacity(self.len());
        let times = &self.time;
        let groups = &self.groups;
        for row in 0..times.len() {
            let hash = hash_of_row(times, groups, row);
            self.index.insert_unique(hash, row as u32, |&row| hash_of_row(times, groups, row as usize));
        }
    }

    /// Encodes the partial.
    pub fn to_wire(&self) -> v1::Partial {
        let groups = self.groups.iter().map(|group| v1::GroupColumn {
            values: group.values.iter().map(str::to_owned).collect(),
            ids: id_column(&group.ids),
        });
        v1::Partial {
            time: id_column(&self.time),
            row_count: self.len() as u32,
            groups: groups.collect(),
            measures: self.measures.iter().map(MeasureColumn::to_wire).collect(),
            page_sets: self.pages.to_wire(),
            readers: self.readers.to_wire(),
            facts: Some(v1::PartialFacts {
                newest_event_ms: self.facts.newest_event_ms,
                rollups_from_memory: self.facts.rollups_from_memory,
                rollups_from_history: self.facts.rollups_from_history,
                gaps: self.facts.gaps.texts(),
                gap_causes: self.facts.gaps.wire_causes(),
                late: self.facts.late,
                rejected: self.facts.rejected,
                capped: self.facts.capped.iter().cloned().collect(),
                ignored: self.facts.missed_names.iter().cloned().collect(),
                rows_scanned: self.facts.rows_scanned,
                other_days: self.facts.other_days.clone().into_iter().collect(),
                ask_another_owner: self.facts.ask_another_owner,
                from_tables: self.facts.from_tables.iter().cloned().collect(),
                history_digest: self.facts.history_digest,
                spellings: self.facts.spellings,
            }),
        }
    }

    /// Decodes a part of the answer to `query`; `None` if it is malformed.
    pub fn from_wire(wire: v1::Partial, query: &Query) -> Option<Self> {
        let len = wire.row_count as usize;
        let mut partial = Self::new(query);
        let shape_fits =
            wire.groups.len() == partial.groups.len() && wire.measures.len() == partial.measures.len();
        if len > MAX_PARTIAL_ROWS || !shape_fits {
            return None;
        }
        let mut times = Vec::new();
        UintColumn::of(wire.time, len)?.read_ids(len, u32::MAX, &mut times)?;
        let mut ids = vec![Vec::new(); wire.groups.len()];
        for ((group, wire), ids) in partial.groups.iter_mut().zip(&wire.groups).zip(&mut ids) {
            for value in &wire.values {
                group.values.intern(value);
            }
            let distinct = group.values.len() == wire.values.len();
            let bound = u32::try_from(wire.values.len()).ok().filter(|_| distinct)?;
            UintColumn::of(wire.ids.clone(), len)?.read_ids(len, bound, ids)?;
        }
        let mut key = vec![0; ids.len()];
        for (row, &time) in times.iter().enumerate() {
            for (id, ids) in key.iter_mut().zip(&ids) {
                *id = ids[row];
            }
            if partial.row(time, &key) as usize != row {
                return None;
            }
        }
        for (at, wire) in wire.measures.into_iter().enumerate() {
            let aggregate = query.columns[at % query.columns.len()].cell_aggregate();
            partial.measures[at] = MeasureColumn::from_wire(wire, aggregate, len)?;
        }
        partial.read_pages(wire.page_sets, query)?;
        partial.read_readers(wire.readers)?;
        let facts = wire.facts.unwrap_or_default();
        partial.facts = PartialFacts {
            newest_event_ms: facts.newest_event_ms,
            rollups_from_memory: facts.rollups_from_memory,
            rollups_from_history: facts.rollups_from_history,
            gaps: Gaps::default(),
            late: facts.late,
            rejected: facts.rejected,
            capped: facts.capped.into_iter().collect(),
            missed_names: facts.ignored.into_iter().take(MAX_MISSED_NAMES).collect(),
            rows_scanned: facts.rows_scanned,
            other_days: facts.other_days.into_iter().collect(),
            ask_another_owner: facts.ask_another_owner,
            from_tables: facts.from_tables.into_iter().collect(),
            history_digest: facts.history_digest,
            spellings: facts.spellings,
        };
        let mut gaps = Gaps::default();
        gaps.note_wire(facts.gaps, &facts.gap_causes);
        partial.facts.note_gaps(&gaps);
        Some(partial)
    }
}

/// Returns the first `limit` of these rows by descending key, then by `tie`. The result is unordered.
pub(crate) fn select_top<'a>(
    rows: &'a mut [u32],
    limit: usize,
    keys: &[u64],
    tie: impl Fn(u32, u32) -> std::cmp::Ordering,
) -> &'a [u32] {
    if rows.len() <= limit {
        return rows;
    }
    // The smallest key that is selected, found among numbers. Names are compared only to break ties on it.
    let mut candidates: Vec<u64> = rows.iter().map(|&row| keys[row as usize]).collect();
    let (_, &mut last, _) = candidates.select_nth_unstable_by(limit - 1, |a, b| b.cmp(a));
    // Partition into rows ahead of this key, rows tied with it, and the others.
    rows.sort_unstable_by_key(|&row| last.cmp(&keys[row as usize]));
    let ahead = rows.partition_point(|&row| keys[row as usize] > last);
    let tied = rows.partition_point(|&row| keys[row as usize] >= last);
    rows[ahead..tied].select_nth_unstable_by(limit - ahead - 1, |&a, &b| tie(a, b));
    &rows[..limit]
}

fn compare_groups(groups: &[GroupColumn], a: u32, b: u32) -> std::cmp::Ordering {
    let value = |group: &GroupColumn, row: u32| group.ids[row as usize];
    let mut orders = groups.iter().map(|group| {
        let a = value(group, a);
        let b = value(group, b);
        if a == b { std::cmp::Ordering::Equal } else { group.values.get(a).cmp(group.values.get(b)) }
    });
    orders.find(|order| order.is_ne()).unwrap_or(std::cmp::Ordering::Equal)
}

fn hash_key(time: u32, ids: impl Iterator<Item = u32>) -> u64 {
    ids.fold(mix(u64::from(time)), |hash, id| mix(hash.rotate_left(32) ^ u64::from(id)))
}

fn hash_of_row(times: &[u32], groups: &[GroupColumn], row: usize) -> u64 {
    hash_key(times[row], groups.iter().map(|group| group.ids[row]))
}
