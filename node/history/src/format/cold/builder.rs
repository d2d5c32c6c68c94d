//! Collects events into a slice.

use super::slice::{DIMENSIONS, Events, KIND, Slice, SliceHead, URL, Visitors, field_count, more_field};
use foldhash::fast::RandomState;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::blocks::event_table::{EventTable, MoreObject};
use tidemark_model::data::blocks::hot_keys::salted_page;
use tidemark_model::data::calendar::Calendar;
use tidemark_model::data::events::event::MAX_DIMENSION_BYTES;
use tidemark_model::data::frames::dictionary::Dictionary;
use tidemark_model::data::frames::frame::SiteFacts;
use tidemark_model::data::frames::rows::order_by;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{BucketStart, EventTime, Granularity};
use tidemark_model::data::web::visits::is_mark;

const UNKNOWN: u32 = u32::MAX;

/// Day of a site, in the time zone that it had when the day was compacted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LocalDay {
    pub(crate) first: BucketStart,
    pub(crate) last: BucketStart,
}

impl LocalDay {
    pub(crate) fn of(bucket: BucketStart, calendar: &Calendar) -> Self {
        let end = calendar.step_end(Granularity::Day, bucket);
        Self {
            first: calendar.step_start(Granularity::Day, bucket).min(bucket),
            last: BucketStart::containing(EventTime::from_unix_ms(end.as_unix_ms() - 1)).max(bucket),
        }
    }
}

/// Scratch space: the ids that the texts of a table have in one dictionary. It is empty between uses.
#[derive(Debug, Default)]
pub(crate) struct TextIds {
    ids: Vec<u32>,
    used: Vec<u32>,
}

impl TextIds {
    fn get_or_insert(&mut self, text: u32, intern: impl FnOnce() -> u32) -> u32 {
        if self.ids.len() <= text as usize {
            self.ids.resize(text as usize + 1, UNKNOWN);
        }
        let id = &mut self.ids[text as usize];
        if *id == UNKNOWN {
            *id = intern();
            self.used.push(text);
        }
        *id
    }

    fn clear(&mut self) {
        for text in self.used.drain(..) {
            self.ids[text as usize] = UNKNOWN;
        }
    }
}

/// Column of texts. Id 0 is the empty text, which events beyond the end of `ids` have.
#[derive(Debug)]
struct FieldColumn {
    texts: Dictionary,
    ids: Vec<u32>,
}

impl FieldColumn {
    fn new() -> Self {
        let mut texts = Dictionary::default();
        texts.intern("");
        Self { texts, ids: Vec::new() }
    }

    fn id(&self, event: usize) -> u32 {
        self.ids.get(event).copied().unwrap_or(0)
    }

    /// Returns the texts that `len` events use, ascending, and the position of each event's text. Without a choice there are no positions.
    fn ranked(mut self, len: usize) -> (Vec<String>, Vec<u32>) {
        let mut is_used = vec![false; self.texts.len()];
        is_used[0] = self.ids.len() < len;
        for &id in &self.ids {
            is_used[id as usize] = true;
        }
        let mut used = self.texts.sorted_ids();
        used.retain(|&id| is_used[id as usize]);
        let keys: Vec<String> = used.iter().map(|&id| self.texts.get(id).to_owned()).collect();
        if keys.len() <= 1 {
            return (keys, Vec::new());
        }
        let mut ranks = vec![0; self.texts.len()];
        for (rank, &id) in (0..).zip(&used) {
            ranks[id as usize] = rank;
        }
        self.ids.resize(len, 0);
        (keys, self.ids.iter().map(|&id| ranks[id as usize]).collect())
    }
}

/// Builder of a slice whose visitors have hashes. It takes about 120 bytes per event.
#[derive(Debug)]
pub(crate) struct SliceBuilder {
    day: LocalDay,
    fields: Vec<FieldColumn>,
    buckets: Vec<BucketStart>,
    visitors: Vec<u64>,
    /// Events beyond the end of a column have no value.
    values: Vec<Vec<u64>>,
    /// Without counted events, which follow from `buckets`.
    facts: BTreeMap<BucketStart, SiteFacts>,
    newest_event_ms: Option<i64>,
    capped: u64,
    lacks_more: bool,
    repeats_visitors: bool,
}

impl SliceBuilder {
    pub(crate) fn new(schema: &Arc<Schema>, day: LocalDay) -> Self {
        Self {
            day,
            fields: (0..field_count(schema)).map(|_| FieldColumn::new()).collect(),
            buckets: Vec::new(),
            visitors: Vec::new(),
            values: vec![Vec::new(); schema.values().len()],
            facts: BTreeMap::new(),
            newest_event_ms: None,
            capped: 0,
            lacks_more: false,
            repeats_visitors: false,
        }
    }

    pub(crate) fn event_count(&self) -> u64 {
        self.buckets.len() as u64
    }

    /// Adds these events of a table with the same schema.
    pub(crate) fn push_events(&mut self, table: &EventTable, events: &[u32], ids: &mut TextIds) {
        let before = self.buckets.len();
        let events = || events.iter().map(|&event| event as usize);
        let more = self.fields.len() - 1;
        let texts = [&table.url, &table.kind].into_iter().chain(&table.dimensions).chain([&table.more]);
        for (field, (column, texts)) in self.fields.iter_mut().zip(texts).enumerate() {
            if texts.is_empty() || events().all(|event| texts[event] == 0) {
                continue;
            }
            column.ids.resize(before, 0);
            for event in events() {
                let text = || table.texts[texts[event] as usize].as_str();
                let salt = if field == URL { table.salt[event].checked_sub(1) } else { None };
                let id = match salt {
                    Some(salt) => column.texts.intern(&salted_page(text(), salt as u32)),
                    None if field == more => {
                        ids.get_or_insert(texts[event], || column.texts.intern(&MoreObject::lasting(text())))
                    }
                    None => ids.get_or_insert(texts[event], || {
                        // Values that are too long are not set, as in memory.
                        let is_too_long = field >= DIMENSIONS && text().len() > MAX_DIMENSION_BYTES;
                        if is_too_long { 0 } else { column.texts.intern(text()) }
                    }),
                };
                column.ids.push(id);
            }
            ids.clear();
        }
        for (column, values) in
            self.values.iter_mut().zip(&table.values).filter(|(_, values)| !values.is_empty())
        {
            column.resize(before, 0);
            column.extend(events().map(|event| values[event]));
        }
        let times = || events().map(|event| table.time_ms[event]);
        self.buckets.extend(times().map(|time| BucketStart::containing(EventTime::from_unix_ms(time))));
        self.newest_event_ms = self.newest_event_ms.max(times().max());
        self.visitors.extend(events().map(|event| table.visitor[event]));
    }

    /// Adds a slice of the same day and schema, whose visitors have hashes.
    pub(crate) fn push_slice(&mut self, slice: &Slice) {
        for bucket in slice.erased_buckets() {
            self.keep_bucket(bucket);
        }
        let Some(events) = &slice.events else { return };
        debug_assert!(matches!(slice.head.visitors, Visitors::Hashes(_)));
        let before = self.buckets.len();
        let all = 0..slice.head.events;
        for (field, (column, keys)) in self.fields.iter_mut().zip(&slice.keys).enumerate() {
            let ids: Vec<u32> = keys.iter().map(|key| column.texts.intern(key)).collect();
            if ids.iter().any(|&id| id != 0) {
                column.ids.resize(before, 0);
                column.ids.extend(all.clone().map(|event| ids[events.key(field, event)]));
            }
        }
        for (column, values) in
            self.values.iter_mut().zip(&events.values).filter(|(_, values)| !values.is_empty())
        {
            column.resize(before, 0);
            column.extend(values);
        }
        self.buckets.extend(events.bucket.iter().map(|&offset| slice.head.bucket_at(offset)));
        self.visitors.extend(all.map(|event| events.listed_visitor(event)));
        for (&bucket, facts) in &slice.facts {
            self.newest_event_ms = self.newest_event_ms.max(facts.newest_event_ms);
            self.add_facts(bucket, facts);
        }
        self.capped |= slice.head.capped;
        self.repeats_visitors |= slice.head.repeats_visitors;
        self.lacks_more |= slice.head.lacks_more && slice.head.events > 0;
    }

    /// Adds the numbers of late, duplicate and rejected events.
    pub(crate) fn add_facts(&mut self, bucket: BucketStart, facts: &SiteFacts) {
        let others = SiteFacts { counted: 0, newest_event_ms: None, ..facts.clone() };
        if others != SiteFacts::default() {
            self.facts.entry(bucket).or_default().merge(&others);
        }
    }

    /// Keeps a bucket in the slice, even without events or facts.
    pub(crate) fn keep_bucket(&mut self, bucket: BucketStart) {
        self.facts.entry(bucket).or_default();
    }

    /// Removes a visitor, and the site's own dimensions, from the visitor's events. Returns their number.
    ///
    /// A mark has no visitor, but the dimensions of a view and the time of the next one. So a mark in the visitor's buckets loses its values, too,
    /// if it equals one of these events. If its view is in another slice, it loses those that no other visitor has here.
    pub(crate) fn forget(&mut self, visitor: u64, schema: &Schema) -> u64 {
        let kinds = &self.fields[KIND];
        let (marks, others): (Vec<usize>, Vec<usize>) = (0..self.buckets.len())
            .partition(|&at| self.visitors[at] == 0 && is_mark(kinds.texts.get(kinds.id(at))));
        let (events, others): (Vec<usize>, Vec<usize>) =
            others.into_iter().partition(|&at| self.visitors[at] == visitor);
        let buckets = BTreeSet::from_iter(events.iter().map(|&at| self.buckets[at]));
        let views = BTreeSet::from_iter(events.iter().map(|&at| self.texts_but_kind(at)));
        let (equal, near): (Vec<usize>, Vec<usize>) = (marks.into_iter())
            .filter(|&at| buckets.contains(&self.buckets[at]))
            .partition(|&at| views.contains(&self.texts_but_kind(at)));
        for field in schema.added_dimensions().map(|at| DIMENSIONS + at).chain([more_field(schema)]) {
            let column = &mut self.fields[field];
            let shared = BTreeSet::from_iter(others.iter().map(|&at| column.id(at)));
            let unshared = Vec::from_iter(near.iter().filter(|&&at| !shared.contains(&column.id(at))));
            for &at in events.iter().chain(&equal).chain(unshared) {
                if let Some(id) = column.ids.get_mut(at) {
                    *id = 0;
                }
            }
        }
        for &at in &events {
            // The exact time may be that of this visitor.
            self.newest_event_ms.take_if(|time| *time < self.buckets[at].end().as_unix_ms());
            self.visitors[at] = 0;
        }
        events.len() as u64
    }

    fn texts_but_kind(&self, event: usize) -> Vec<u32> {
        let fields = self.fields.iter().enumerate().filter(|&(field, _)| field != KIND);
        fields.map(|(_, column)| column.id(event)).collect()
    }

    /// Removes the events and facts of some buckets.
    pub(crate) fn remove(&mut self, buckets: &Range<BucketStart>) {
        let events = (0..).zip(&self.buckets);
        let kept: Vec<u32> =
            events.filter_map(|(event, bucket)| (!buckets.contains(bucket)).then_some(event)).collect();
        for field in &mut self.fields {
            field.ids = reordered(&field.ids, &kept);
        }
        for column in self.values.iter_mut().chain([&mut self.visitors]) {
            *column = reordered(column, &kept);
        }
        self.buckets.retain(|bucket| !buckets.contains(bucket));
        self.facts.retain(|bucket, _| !buckets.contains(bucket));
    }

    /// Returns the slice; `None` if it has neither events nor facts.
    pub(crate) fn finish(self) -> Option<Slice> {
        let Self {
            day,
            fields,
            buckets,
            visitors,
            values,
            mut facts,
            newest_event_ms,
            capped,
            lacks_more,
            repeats_visitors,
        } = self;
        let len = buckets.len();
        let first = *buckets.iter().chain(facts.keys()).min()?;
        let last = *buckets.iter().chain(facts.keys()).max()?;
        let mut head = SliceHead {
            day,
            first,
            last,
            events: len,
            visitors: Visitors::Hashes(0),
            capped,
            lacks_more,
            repeats_visitors,
        };
        let offsets: Vec<u32> = buckets.iter().map(|&bucket| head.offset_of(bucket)).collect();
        count_events(&head, &offsets, newest_event_ms, &mut facts);

        let (keys, positions): (Vec<_>, Vec<Vec<u32>>) =
            fields.into_iter().map(|field| field.ranked(len)).unzip();
        let order = order_by(&[&positions[URL], &positions[KIND], &offsets], len);
        let (visitor, list) = numbered(order.iter().map(|&event| visitors[event as usize]));
        head.visitors = Visitors::Hashes(list.len());
        let events = Events {
            keys: positions.into_iter().map(|column| reordered(&column, &order)).collect(),
            bucket: reordered(&offsets, &order),
            visitor,
            list,
            values: values.into_iter().map(|column| reordered(&column, &order)).collect(),
        };
        Some(Slice { head, keys, facts, events: Some(events), totals: None })
    }
}

impl Slice {
    /// Returns the ends of the empty slice that an erased site leaves. A day that lost its last file with it would count as expired.
    pub(super) fn erased_buckets(&self) -> impl Iterator<Item = BucketStart> {
        [self.head.first, self.head.last].into_iter().filter(|_| self.facts.is_empty())
    }
}

/// Adds the counted events to the facts. Only the newest event keeps its exact time.
fn count_events(
    head: &SliceHead,
    offsets: &[u32],
    newest_event_ms: Option<i64>,
    facts: &mut BTreeMap<BucketStart, SiteFacts>,
) {
    let mut counts = vec![0; head.bucket_count() as usize];
    for &offset in offsets {
        counts[offset as usize] += 1;
    }
    for (offset, counted) in (0..).zip(counts).filter(|(_, counted)| *counted > 0) {
        let bucket = head.bucket_at(offset);
        let exact = newest_event_ms.filter(|&time| time < bucket.end().as_unix_ms());
        let facts = facts.entry(bucket).or_default();
        facts.counted = counted;
        facts.newest_event_ms = exact.max(Some(bucket.time().as_unix_ms()));
    }
}

/// Returns the number of each event's visitor, and the hash of each number.
fn numbered(hashes: impl Iterator<Item = u64>) -> (Vec<u32>, Vec<u64>) {
    let mut numbers = HashMap::with_hasher(RandomState::default());
    numbers.insert(0, 0);
    let mut list = Vec::new();
    let number_of = |hash| {
        *numbers.entry(hash).or_insert_with(|| {
            list.push(hash);
            list.len() as u32
        })
    };
    (hashes.map(number_of).collect(), list)
}

/// Returns a column in this order. It stays empty if it has only zeros.
fn reordered<T: Copy + Default>(column: &[T], order: &[u32]) -> Vec<T> {
    if column.is_empty() {
        return Vec::new();
    }
    order.iter().map(|&event| column.get(event as usize).copied().unwrap_or_default()).collect()
}
