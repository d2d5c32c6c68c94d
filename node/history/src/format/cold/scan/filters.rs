//! Results of filters, which the requests of a batch share.

use super::SiteScan;
use super::selection::SelectedEvents;
use super::texts::{KnownTexts, TextSet};
use crate::format::SegmentError;
use crate::format::ShardSet;
use crate::format::cold::Span;
use crate::format::cold::bitmap::Bitmap;
use crate::format::cold::column::Column;
use crate::format::cold::footer::{EventColumn, EventsPlace, IndexedSlice};
use crate::format::cold::plan::ColdPlan;
use crate::format::cold::section::{NO_BUCKET, NO_KEY, NO_VALUE};
use crate::format::cold::slice::URL;
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::allowance::{Allowance, MemoryMeter, Stopped};
use tidemark_model::data::blocks::event_table::MoreObject;
use tidemark_model::data::blocks::hot_keys::url_of;
use tidemark_model::data::frames::rows::builder::TextList as _;
use tidemark_model::data::schema::REVENUE;
use tidemark_model::data::time::BucketStart;
use tidemark_model::query::Predicate;
use tidemark_model::query::corrections::HiddenEvents;

/// Size of the selections of a slice that are kept for further requests.
const MAX_SELECTION_BYTES: usize = 4 << 20;

/// Texts of a field that a request includes. Not set if it includes all.
pub(super) type PassingTexts = Option<Arc<TextSet>>;

/// The parts of a request that decide on the texts of a field.
#[derive(PartialEq)]
pub(super) struct TextFilter<'a> {
    pub(super) field: usize,
    pub(super) predicates: &'a [Predicate],
    pub(super) pages: Option<&'a [String]>,
    pub(super) shards: Option<&'a ShardSet>,
}

impl<'a> TextFilter<'a> {
    fn new(plan: &'a ColdPlan, field: usize) -> Self {
        Self {
            field,
            predicates: plan.predicates(field),
            pages: plan.request.pages.as_deref().filter(|_| field == URL),
            shards: plan.request.shards.as_ref().filter(|_| field == URL),
        }
    }
}

/// Condition on the events of a slice.
#[derive(Clone, PartialEq)]
pub(super) enum Condition {
    /// A field, and positions among its keys, ascending.
    Keys(usize, Vec<u32>),
    /// Positions among the buckets.
    Buckets(Range<u32>),
    /// All events but these.
    Without(Arc<HiddenEvents>),
}

impl Condition {
    /// Returns the number of the keys or buckets that pass, and that of all.
    fn share(&self, slice: &IndexedSlice) -> (usize, usize) {
        match self {
            Self::Keys(field, keys) => (keys.len(), slice.keys[*field].range.len()),
            Self::Buckets(buckets) => (buckets.len(), slice.head.bucket_count() as usize),
            Self::Without(_) => (0, 1),
        }
    }
}

/// The events of the current slice that pass some conditions.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Passing {
    pub(super) len: usize,
    pub(super) most_urls: usize,
    are_rare: bool,
    /// Position of the last condition's [`FilterStep`]; not set for all events.
    step: Option<usize>,
}

impl Passing {
    pub(super) fn all(place: &EventsPlace) -> Self {
        let len = place.events.range.len();
        Self { len, most_urls: len, are_rare: place.is_rare(), step: None }
    }
}

/// A condition that was tested on the events that the ones before it have left.
struct FilterStep {
    before: Passing,
    condition: Condition,
    after: Passing,
    events: Bitmap,
}

pub(super) struct SharedFilters<'a> {
    /// Lists of pages, each with those that the section has.
    pub(super) listed_pages: Vec<(Vec<&'a str>, KnownTexts)>,
    texts: Vec<(TextFilter<'a>, PassingTexts)>,
    steps: Vec<FilterStep>,
    steps_memory: MemoryMeter,
    /// The least recently used one is first.
    selections: Vec<SelectedEvents>,
    selections_memory: MemoryMeter,
}

impl SharedFilters<'_> {
    pub(super) fn new(allowance: &Allowance) -> Self {
        Self {
            listed_pages: Vec::new(),
            texts: Vec::new(),
            steps: Vec::new(),
            steps_memory: allowance.meter(),
            selections: Vec::new(),
            selections_memory: allowance.meter(),
        }
    }

    /// Takes the selection of these events that an earlier request has left, or makes it.
    pub(super) fn take_selection(&mut self, passing: Passing) -> SelectedEvents {
        match self.selections.iter().position(|selected| selected.passing == passing) {
            Some(position) => self.selections.remove(position),
            None => SelectedEvents::new(self.events(passing), passing),
        }
    }

    fn events(&self, passing: Passing) -> Bitmap {
        passing.step.map_or_else(|| Bitmap::full(passing.len), |step| self.steps[step].events.clone())
    }

    pub(super) fn keep_selection(&mut self, selected: SelectedEvents) -> Result<(), Stopped> {
        if selected.heap_bytes() <= MAX_SELECTION_BYTES {
            self.selections.push(selected);
        }
        let mut bytes: usize = self.selections.iter().map(SelectedEvents::heap_bytes).sum();
        while bytes > MAX_SELECTION_BYTES {
            bytes -= self.selections.remove(0).heap_bytes();
        }
        self.selections_memory.set(bytes)
    }

    pub(super) fn end_slice(&mut self) {
        self.selections.clear();
        self.selections_memory.subtract(self.selections_memory.bytes());
        self.steps.clear();
        self.steps_memory.subtract(self.steps_memory.bytes());
    }
}

impl SiteScan<'_, '_> {
    /// Returns the texts of a field that the request includes.
    pub(super) fn passes(&mut self, field: usize) -> Result<PassingTexts, SegmentError> {
        if let Some(passes) = self.state.passes.get(&field) {
            return Ok(passes.clone());
        }
        let filter = TextFilter::new(self.plan, field);
        let passes = if let Some((_, passes)) = self.filters.texts.iter().find(|(other, _)| *other == filter)
        {
            passes.clone()
        } else {
            let passes = self.test_texts(&filter)?.map(Arc::new);
            self.filters.texts.push((filter, passes.clone()));
            passes
        };
        self.state.passes.insert(field, passes.clone());
        Ok(passes)
    }

    /// Returns the conditions of the filters and the shards; `None` if one of them passes no key of the slice.
    pub(super) fn conditions(
        &mut self,
        slice: &IndexedSlice,
    ) -> Result<Option<Vec<Condition>>, SegmentError> {
        let plan = self.plan;
        let mut conditions = Vec::new();
        // The URL is first: of a slice without the listed pages, nothing else was fetched.
        let others = plan.fields.iter().map(|named| named.field).filter(|&field| field != URL);
        for field in std::iter::once(URL).chain(others) {
            if self.passes(field)?.is_none() {
                continue;
            }
            let keys = self.passing_keys(slice, field)?;
            if keys.is_empty() {
                return Ok(None);
            }
            conditions.push(Condition::Keys(field, keys));
        }
        // A condition that leaves most pages saves the others little. If it comes last, requests without it share their results.
        if let Some(urls @ Condition::Keys(URL, _)) = conditions.first() {
            let (wanted, count) = urls.share(slice);
            if 2 * (count - wanted) < wanted {
                conditions.rotate_left(1);
            }
        }
        conditions.extend(plan.hidden_in(slice).cloned().map(Condition::Without));
        Ok(Some(conditions))
    }

    /// Returns the positions of the slice's keys that the request includes.
    pub(super) fn passing_keys(
        &mut self,
        slice: &IndexedSlice,
        field: usize,
    ) -> Result<Vec<u32>, SegmentError> {
        // Most parts lack a story, and have far more keys than a lookup reads.
        if self.passes(field)?.is_some_and(|passes| passes.is_empty()) {
            return Ok(Vec::new());
        }
        let keys = self.section.keys(slice, field)?;
        self.select_keys(field, &keys)
    }

    /// Returns those of some events that pass a condition.
    pub(super) fn filter(
        &mut self,
        before: Passing,
        condition: &Condition,
        slice: &IndexedSlice,
        place: &EventsPlace,
    ) -> Result<Passing, SegmentError> {
        let (wanted, count) = condition.share(slice);
        if wanted == count || before.len == 0 {
            return Ok(before);
        }
        let mut steps = self.filters.steps.iter();
        if let Some(step) = steps.find(|step| step.before == before && step.condition == *condition) {
            return Ok(step.after);
        }
        let bytes = place.events.range.len() / 8 + wanted * size_of::<u32>();
        self.plan.allowed(self.filters.steps_memory.add(bytes))?;
        let mut events = self.filters.events(before);
        self.retain(&mut events, condition, slice, place)?;
        let most_urls = if matches!(condition, Condition::Keys(URL, _)) { wanted } else { before.most_urls };
        let after =
            Passing { len: events.count(), most_urls, step: Some(self.filters.steps.len()), ..before };
        self.filters.steps.push(FilterStep { before, condition: condition.clone(), after, events });
        Ok(after)
    }

    fn retain(
        &mut self,
        events: &mut Bitmap,
        condition: &Condition,
        slice: &IndexedSlice,
        place: &EventsPlace,
    ) -> Result<(), SegmentError> {
        let (wanted, count) = condition.share(slice);
        if wanted == count {
            return Ok(());
        }
        match condition {
            Condition::Keys(field, urls) if place.has_runs(*field) => {
                events.intersect(&self.events_of_urls(urls, place)?)
            }
            Condition::Keys(field, keys) => {
                let column = self.section.column(place, EventColumn::Key(*field as u8))?;
                column.retain(events, keys, count).ok_or_else(|| self.section.invalid(NO_KEY))?;
            }
            Condition::Without(hidden) => {
                events.subtract(&self.find_hidden(events.clone(), hidden, slice, place)?)
            }
            Condition::Buckets(buckets) => match self.section.column(place, EventColumn::Bucket)? {
                column if place.has_plain_buckets => column
                    .retain(events, &Vec::from_iter(buckets.clone()), count)
                    .ok_or_else(|| self.section.invalid(NO_BUCKET))?,
                Column::Packed(distances) => distances
                    .retain_sums(events, buckets, count as u32)
                    .ok_or_else(|| self.section.invalid(NO_BUCKET))?,
                Column::Planes(_) => events
                    .intersect(&Bitmap::from_values(&self.section.buckets(slice, place)?, |at| {
                        buckets.contains(&at)
                    })),
            },
        }
        Ok(())
    }

    /// Returns those of some events that a correction hides.
    fn find_hidden(
        &mut self,
        mut events: Bitmap,
        hidden: &HiddenEvents,
        slice: &IndexedSlice,
        place: &EventsPlace,
    ) -> Result<Bitmap, SegmentError> {
        let footer = &self.plan.footer;
        let none = || Ok(Bitmap::empty(place.events.range.len()));
        for filter in &hidden.filters {
            let Some((field, own_name)) = footer.hidden_field(&filter.field) else {
                if filter.predicate.passes_on(self.site, "") {
                    continue;
                }
                return none();
            };
            let texts = self.section.texts(field)?;
            let keys = Bitmap::from_lookups(&self.section.keys(slice, field)?, |key| {
                let text = texts.text(key);
                let passes = |text: &str| filter.predicate.passes_on(self.site, text);
                match own_name {
                    Some(name) => passes(
                        &MoreObject::parse(text).unwrap_or_default().dimension(name).unwrap_or_default(),
                    ),
                    None => passes(if field == URL { url_of(text) } else { text }),
                }
            });
            if keys.count() == 0 {
                return none();
            }
            self.retain(&mut events, &Condition::Keys(field, keys.positions()), slice, place)?;
        }
        let head = slice.head;
        let Span { first, last } = Span::until(BucketStart::containing(hidden.times.start), hidden.times.end);
        let buckets = head.offset_of(first.max(head.first))..head.offset_of(last.min(head.last)) + 1;
        self.retain(&mut events, &Condition::Buckets(buckets), slice, place)?;
        if let Some((amount, value)) = hidden.amount.zip(footer.schema().value_index(REVENUE)) {
            // A value is stored plus one.
            self.retain_numbers(&mut events, place, EventColumn::Value(value as u8), |stored| {
                stored.saturating_sub(1) == amount
            })?;
        }
        Ok(events)
    }

    fn retain_numbers(
        &mut self,
        events: &mut Bitmap,
        place: &EventsPlace,
        column: EventColumn,
        passes: impl Fn(u64) -> bool,
    ) -> Result<(), SegmentError> {
        let positions = events.positions();
        let numbers = self
            .section
            .column(place, column)?
            .gather(&positions)
            .ok_or_else(|| self.section.invalid(NO_VALUE))?;
        *events = Bitmap::empty(place.events.range.len());
        for (position, _) in positions.into_iter().zip(numbers).filter(|&(_, number)| passes(number)) {
            events.set(position as usize);
        }
        Ok(())
    }

    fn events_of_urls(&mut self, urls: &[u32], place: &EventsPlace) -> Result<Bitmap, SegmentError> {
        let ends = self.section.url_ends(place)?;
        let mut events = Bitmap::empty(place.events.range.len());
        for adjacent in urls.chunk_by(|url, next| url + 1 == *next) {
            let start = adjacent[0].checked_sub(1).map_or(0, |before| ends[before as usize]);
            events.insert(start as usize..ends[adjacent[adjacent.len() - 1] as usize] as usize);
        }
        Ok(events)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kept_selections_are_limited() {
        const MOST: usize = MAX_SELECTION_BYTES;
        let mut filters = SharedFilters::new(&Allowance::default());
        for (bytes, kept) in [(8, 8), (MOST + 8, 8), (MOST - 8, MOST), (16, 16)] {
            let selected =
                SelectedEvents::new(Bitmap::empty(8 * bytes - 1), Passing::all(&EventsPlace::default()));
            filters.keep_selection(selected).unwrap();
            assert_eq!(filters.selections_memory.bytes(), kept);
        }
    }
}
