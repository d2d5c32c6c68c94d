//! Packed pages: sets of hashes in the place of a row for each page, for queries that only count pages.
//!
//! A page may be in a set and have a row, too. So each source and each node can choose its form. Among a million pages, two have the same hash
//! in one count of ten million.

use super::{MAX_PARTIAL_ROWS, Partial};
use crate::data::allowance::Stopped;
use crate::data::blocks::hot_keys::url_of;
use crate::data::blocks::sharding::page_hash;
use crate::data::frames::dictionary::mix;
use crate::data::frames::measure::NO_ROW;
use crate::data::schema::Aggregate;
use crate::data::time::{BucketStart, EventTime};
use crate::query::scan::item_keys;
use crate::query::stories::counts::{COUNT_BITS, CountedPage, PageCount};
use crate::query::{Field, Query};
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use std::borrow::Cow;
use std::collections::BTreeMap;
use tidemark_proto::v1;

/// Memory of a page in a set, whose table can be half empty.
pub(crate) const PAGE_BYTES: usize = 20;
const SET_BYTES: usize = 128;
const MINUTE_MS: i64 = 60_000;

/// Returns the hash by which a page is counted. The site must be a name, and not another spelling.
pub fn counted_hash(site: &str, page: &str) -> u64 {
    page_hash(site, url_of(page)) & !COUNT_BITS
}

/// Pages with the same time and groups. It depends on no range, so that a cached list outlasts a range that moves.
#[derive(Clone, Debug)]
pub struct PageList {
    start: BucketStart,
    groups: Vec<(Field, String)>,
    hashes: Vec<u64>,
    /// Minutes since the Unix epoch. Ranges are whole minutes. Empty if the query reads no times.
    published: Vec<i32>,
}

impl PageList {
    /// The [`minute`](Self::minute) of a page without a time of publication.
    pub const UNPUBLISHED: i32 = i32::MIN;

    /// Starts a list with room for some pages. Groups that it does not name are empty.
    pub fn new(start: BucketStart, groups: Vec<(Field, String)>, pages: usize) -> Self {
        Self { start, groups, hashes: Vec::with_capacity(pages), published: Vec::with_capacity(pages) }
    }

    /// Returns a complete list. `published` has the [`minute`](Self::minute) of each page, or is empty.
    pub fn from_columns(
        start: BucketStart,
        groups: Vec<(Field, String)>,
        hashes: Vec<u64>,
        published: Vec<i32>,
    ) -> Self {
        Self { start, groups, hashes, published }
    }

    /// Returns a time of publication as a list keeps it.
    #[inline]
    pub fn minute(published: Option<EventTime>) -> i32 {
        published.map_or(Self::UNPUBLISHED, |time| time.as_unix_ms().div_euclid(MINUTE_MS) as i32)
    }

    /// Adds a page by its [`page_hash`] or [`counted_hash`]. It may be listed already.
    #[inline]
    pub fn push(&mut self, hash: u64, minute: i32) {
        self.hashes.push(hash);
        self.published.push(minute);
    }

    /// Estimates the size in memory.
    pub fn bytes(&self) -> usize {
        let groups = self.groups.iter().map(|(field, value)| field.name().len() + value.len());
        size_of::<Self>()
            + size_of_val(self.groups.as_slice())
            + groups.sum::<usize>()
            + self.hashes.capacity() * size_of::<u64>()
            + self.published.capacity() * size_of::<i32>()
    }

    fn value(&self, field: &Field) -> &str {
        self.groups.iter().find(|(named, _)| named == field).map_or("", |(_, value)| value.as_str())
    }

    fn entries(&self, query: &Query) -> Vec<CountedPage> {
        let mut pages =
            Vec::from_iter(self.hashes.iter().map(|&hash| CountedPage::new(hash, PageCount::Pages)));
        for (site, moves) in query.corrections.all_moves() {
            let moved = moves.current_hashes(site);
            for page in &mut pages {
                page.0 = moved.get(&page.0).copied().unwrap_or(page.0);
            }
        }
        let range = query.step_range(query.step_of(self.start.time()));
        // A list does not tell if a time had a zone. Near the ends of the range a story thus gets both counts, and its facts decide.
        let zone = &query.calendar.timezone;
        let local_range = zone.local_time(range.start)..zone.local_time(range.end);
        let [utc, local] =
            [range, local_range].map(|range| Self::minute(Some(range.start))..Self::minute(Some(range.end)));
        for (page, &minute) in pages.iter_mut().zip(&self.published) {
            let minute = (minute != Self::UNPUBLISHED).then_some(minute);
            page.0 |= PageCount::narrowest(minute, &utc) as u64 | PageCount::narrowest(minute, &local) as u64;
        }
        pages
    }
}

/// Set of pages.
#[derive(Clone, Debug, Default)]
pub(crate) struct PageSet {
    distinct: HashTable<CountedPage>,
    /// The first pages, which may repeat. Most sets get no others before they are merged into a larger one.
    first: Vec<CountedPage>,
}

impl PageSet {
    /// Returns an upper bound on the number of pages.
    pub(crate) fn len(&self) -> usize {
        self.distinct.len() + self.first.len()
    }

    pub(crate) fn count(&mut self, count: PageCount) -> u64 {
        self.extend(std::iter::empty());
        self.pages().filter(|page| page.is_in(count)).count() as u64
    }

    pub(crate) fn pages(&self) -> impl Iterator<Item = CountedPage> {
        self.distinct.iter().chain(&self.first).copied()
    }

    pub(crate) fn extend(&mut self, pages: impl Iterator<Item = CountedPage>) {
        if self.len() == 0 {
            self.first = pages.collect();
            return;
        }
        let first = std::mem::take(&mut self.first);
        self.distinct.reserve(first.len(), slot_hash);
        self.insert(first.into_iter());
        self.insert(pages);
    }

    fn insert(&mut self, pages: impl Iterator<Item = CountedPage>) {
        for new in pages {
            let slot = slot_hash(&new);
            // Most pages are known from an earlier file. A write would keep the next lookups waiting.
            if self.distinct.find(slot, |known| known.0 == new.0).is_some() {
                continue;
            }
            match self.distinct.entry(slot, |known| known.hash() == new.hash(), slot_hash) {
                Entry::Occupied(known) => known.into_mut().0 |= new.0,
                Entry::Vacant(vacant) => {
                    vacant.insert(new);
                }
            }
        }
    }
}

/// The top bits of a page's hash are its shard, so they hardly differ on one node.
fn slot_hash(page: &CountedPage) -> u64 {
    mix(page.hash())
}

/// Sets of a partial, by row.
#[derive(Clone, Debug, Default)]
pub(super) struct PackedPages {
    sets: BTreeMap<u32, PageSet>,
    /// Pages in all sets. They have the limit of the rows that they stand for.
    len: usize,
}

impl PackedPages {
    pub(super) fn is_empty(&self) -> bool {
        self.sets.is_empty()
    }

    pub(super) fn to_wire(&self) -> Vec<v1::PageSet> {
        self.sets
            .iter()
            .map(|(&row, set)| v1::PageSet { row, pages: set.pages().map(|page| page.0).collect() })
            .collect()
    }
}

impl Query {
    /// Returns true if no node may drop a row, because the coordinator regroups all of them.
    pub fn needs_all_rows(&self) -> bool {
        self.has_spread_urls && self.is_part()
    }

    /// Returns true if the query can have [`packs_pages`](Self::packs_pages).
    pub fn can_pack_pages(&self) -> bool {
        self.needs_all_rows()
            && self.group_by.contains(&Field::Url)
            && self.versus.is_none()
            && !self.has_minute_steps()
            && matches!(self.columns[0].aggregate, Aggregate::Count | Aggregate::Sum(_) | Aggregate::Unique)
    }
}

impl Partial {
    /// Adds the pages of lists to their rows. If memory is refused, the partial is over the limit.
    pub fn add_page_lists(&mut self, lists: &[PageList], query: &Query) {
        'lists: for list in lists {
            let step = query.step_of(list.start.time());
            let entries = list.entries(query);
            let texts = query.group_by.iter().map(|field| Cow::Borrowed(list.value(field)));
            for key in item_keys(query, texts, self) {
                let row = self.row(step, &key);
                if self.add_pages(row, entries.iter().copied()).is_err() {
                    break 'lists;
                }
            }
        }
        self.fit_measures();
    }

    pub(crate) fn packed_pages(&self, row: usize) -> Option<&PageSet> {
        self.pages.sets.get(&(row as u32))
    }

    /// `rows` has the own row for each one of `other`.
    pub(super) fn merge_pages(&mut self, other: &Self, rows: &[u32]) -> Result<(), Stopped> {
        for (&row, set) in &other.pages.sets {
            self.add_pages(rows[row as usize], set.pages())?;
        }
        Ok(())
    }

    pub(super) fn read_pages(&mut self, sets: Vec<v1::PageSet>, query: &Query) -> Option<()> {
        for v1::PageSet { row, pages } in sets {
            if !query.packs_pages || row as usize >= self.len() {
                return None;
            }
            self.add_pages(row, pages.into_iter().map(CountedPage)).ok()?;
        }
        Some(())
    }

    fn add_pages(&mut self, row: u32, entries: impl Iterator<Item = CountedPage>) -> Result<(), Stopped> {
        if row == NO_ROW {
            return Err(Stopped);
        }
        let set = self.pages.sets.entry(row).or_default();
        let before = set.len();
        set.extend(entries);
        let added = set.len().saturating_sub(before);
        self.pages.len = self.pages.len - before + set.len();
        if self.pages.len > MAX_PARTIAL_ROWS {
            self.over_limit = true;
            return Err(Stopped);
        }
        self.memory.add(added * PAGE_BYTES + if before == 0 { SET_BYTES } else { 0 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::schema::Schema;
    use std::ops::Range;

    fn query() -> Query {
        let wire = v1::Query { site: "a.example".into(), group_by: vec!["url".into()], ..Default::default() };
        let now = EventTime::from_unix_ms(1_700_000_000_000);
        Query { packs_pages: true, ..Query::parse(&wire, &Schema::default(), now).unwrap() }
    }

    fn packed(pages: Range<u64>, published: Option<EventTime>) -> Partial {
        let query = query();
        let mut list = PageList::new(BucketStart::containing(query.from), Vec::new(), 0);
        for page in pages {
            list.push(page << 2, PageList::minute(published));
        }
        let mut partial = Partial::new(&query);
        partial.add_page_lists(&[list], &query);
        partial
    }

    #[test]
    fn a_page_of_several_partials_counts_once_with_its_narrowest_count() {
        let query = query();
        let just_before = EventTime::from_unix_ms(query.from.as_unix_ms() - 1);
        let mut all = packed(0..2, Some(query.from));
        all.merge_all(&[packed(0..9, None), packed(1..4, Some(just_before)), packed(4..5, Some(query.to))]);
        let mut wire = all.to_wire();
        let received = Partial::from_wire(wire.clone(), &query).unwrap();
        assert_eq!(
            PageCount::ALL.map(|count| received.packed_pages(0).unwrap().clone().count(count)),
            [9, 5, 2]
        );
        wire.page_sets[0].row = 1;
        assert!(Partial::from_wire(wire, &query).is_none());
    }

    #[test]
    fn packed_pages_have_the_limit_of_rows() {
        let mut all = packed(1..MAX_PARTIAL_ROWS as u64 + 1, None);
        all.merge(&packed(1..2, None));
        assert!(!all.is_over_limit());
        all.merge(&packed(0..1, None));
        assert!(all.is_over_limit());
    }
}
