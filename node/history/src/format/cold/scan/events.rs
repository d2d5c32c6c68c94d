//! Scans the events of a slice: selects them, finds their rows, and adds them to the measures.

use super::SiteScan;
use super::event_rows::EventRows;
use super::filters::{Condition, Passing};
use super::selection::{KeyCounts, KeyRuns, Selection};
use crate::format::SegmentError;
use crate::format::cold::bitmap::Bitmap;
use crate::format::cold::footer::IndexedSlice;
use crate::format::cold::numbers::gather;
use crate::format::cold::request::Span;
use crate::format::cold::slice::{KIND, URL};
use crate::format::cold::totals::grouping::Grouping;
use foldhash::fast::RandomState;
use std::collections::{BTreeMap, HashSet};
use tidemark_model::data::frames::measure::{MeasureColumn, NO_ROW};
use tidemark_model::data::frames::rows::builder::TextList as _;
use tidemark_model::data::schema::Aggregate;
use tidemark_model::query::scan::Groups;

/// Temporary bytes for each selected event: at least, and for each field of the request.
const SCRATCH_BYTES: usize = 16;
const SCRATCH_BYTES_PER_FIELD: usize = 4;

/// Kinds of a slice, by the positions of the measures that read their events.
type KindsByMeasures = BTreeMap<Vec<usize>, Vec<u32>>;

impl SiteScan<'_, '_> {
    /// Returns the number of events that it has read. If pages are the first condition on packed columns, those are only theirs.
    pub(super) fn add_events(&mut self, slice: &IndexedSlice) -> Result<usize, SegmentError> {
        let plan = self.plan;
        let (Some(place), Some(conditions)) =
            (plan.events(slice, self.section_plan), self.conditions(slice)?)
        else {
            return Ok(0);
        };
        self.section_plan.has_disjoint_keys = self.has_disjoint_keys(slice)?;
        let section_plan = self.section_plan;
        let totals_field =
            plan.measures.iter().find_map(|measure| plan.totals_beside_events(slice, section_plan, measure));
        if let Some(field) = totals_field {
            self.add_totals(slice, Grouping::by_key(field))?;
        }
        let mut kinds = self.group_kinds(slice)?;
        // Events that no measure reads only add rows.
        if plan.has_rows_of_keys(slice) && kinds.remove(&Vec::new()).is_some() {
            self.add_rows_of_keys(slice)?;
        }
        if kinds.is_empty() {
            return Ok(0);
        }
        let mut passing = Passing::all(place);
        let mut scanned = passing.len;
        for (at, condition) in conditions.iter().enumerate() {
            passing = self.filter(passing, condition, slice, place)?;
            if at == 0 && matches!(condition, Condition::Keys(URL, _)) && place.is_packed {
                scanned = passing.len;
            }
        }
        let mut span = plan.only_span(slice);
        // At an end of its range, a request has a part of the slice in one span. That is one more filter, which the cards of a screen share.
        if span.is_none() && plan.spans_of(slice).len() == 1 && !place.is_rare() {
            let head = slice.head;
            let Span { first, last } = plan.request.spans[*span.insert(plan.spans_of(slice).start)];
            let buckets = head.offset_of(first.max(head.first))..head.offset_of(last.min(head.last)) + 1;
            passing = self.filter(passing, &Condition::Buckets(buckets), slice, place)?;
        }
        // The kinds without measures come last.
        for (measures, keys) in kinds.into_iter().rev() {
            if measures.is_empty() && !self.may_lack_rows(slice) {
                break;
            }
            let events = self.filter(passing, &Condition::Keys(KIND, keys), slice, place)?;
            if events.len > 0 {
                let selected = self.filters.take_selection(events);
                self.add_selection(&Selection::new(slice, place, &selected), span, &measures)?;
                plan.allowed(self.filters.keep_selection(selected))?;
            }
        }
        Ok(scanned)
    }

    /// Returns false if events that no measure reads can add no row that matters. Sought pages count only with views.
    fn may_lack_rows(&self, slice: &IndexedSlice) -> bool {
        self.plan.request.sought_pages.is_empty()
            && !self.state.rows.ends_with_only_rows(self.plan.spans_of(slice))
    }

    /// Returns true if the request counts visitors by a list or by forms of a value, and each row has one key of the slice, as on a day without co-authors.
    fn has_disjoint_keys(&mut self, slice: &IndexedSlice) -> Result<bool, SegmentError> {
        let plan = self.plan;
        let [named] = &plan.fields[..] else { return Ok(false) };
        let may_use_totals = slice.totals.is_some() && plan.has(|aggregate| *aggregate == Aggregate::Unique);
        if !may_use_totals || (named.name.list().is_none() && !named.joins_forms()) {
            return Ok(false);
        }
        let passing = self.passing_keys(slice, named.field)?;
        let Some(list) = named.name.list().filter(|_| named.is_grouped) else {
            return Ok(passing.len() == 1);
        };
        let texts = self.section.texts(named.field)?;
        let keys = gather(&self.section.keys(slice, named.field)?, &passing);
        let mut rows = HashSet::with_capacity_and_hasher(keys.len(), RandomState::default());
        Ok(keys.into_iter().flat_map(|key| list.groups(texts.text(key))).all(|row| rows.insert(row)))
    }

    /// Groups the kinds that pass the filters, so that no measure has to test the kind of an event.
    fn group_kinds(&mut self, slice: &IndexedSlice) -> Result<KindsByMeasures, SegmentError> {
        let texts = self.section.texts(KIND)?;
        let keys = self.section.keys(slice, KIND)?;
        let mut kinds = KindsByMeasures::new();
        for key in self.select_keys(KIND, &keys)? {
            let measures =
                self.plan.measures_for_kind(texts.text(keys[key as usize]), slice, self.section_plan);
            kinds.entry(measures).or_default().push(key);
        }
        Ok(kinds)
    }

    fn add_rows_of_keys(&mut self, slice: &IndexedSlice) -> Result<(), SegmentError> {
        let span = self.plan.spans_of(slice).start;
        if let [field] = self.grouped_fields()[..] {
            let keys = self.passing_keys(slice, field)?;
            self.rows_of_keys(span, slice, field, &keys)?;
        } else {
            self.state.rows.row(span, &[]);
        }
        self.plan.allowed(self.state.rows.reserve())
    }

    /// Adds events to the measures at these positions. `span` is set if it has all of them.
    fn add_selection(
        &mut self,
        events: &Selection<'_>,
        span: Option<usize>,
        measures: &[usize],
    ) -> Result<(), SegmentError> {
        let plan = self.plan;
        let event_bytes = SCRATCH_BYTES + SCRATCH_BYTES_PER_FIELD * plan.fields.len();
        let _scratch = plan.allowed(plan.allowance.reserve(events.len * event_bytes))?;
        let only_counts =
            measures.iter().all(|&at| plan.measures[at].definition.aggregate == Aggregate::Count);
        let rows = match (span, &self.grouped_fields()[..]) {
            (Some(span), []) => EventRows::Runs {
                rows: vec![self.state.rows.row(span, &[])],
                counts: vec![events.len as u32],
            },
            // Counts do not depend on the order of the events.
            (Some(span), &[field]) if only_counts || events.are_sorted_by(field) => {
                let KeyCounts { keys, counts } = events.count_by_key(self.section, field)?;
                EventRows::Runs { rows: self.rows_of_keys(span, events.slice, field, &keys)?, counts }
            }
            (Some(span), &[field]) => EventRows::Single(self.rows_by_field(span, events, field)?),
            (span, grouped) => self.rows_by_fields(events, span, grouped)?,
        };
        plan.allowed(self.state.rows.reserve())?;
        for (at, (column, pending)) in
            self.state.rows.measures().enumerate().filter(|(at, _)| measures.contains(at))
        {
            plan.check()?;
            let value = plan.value_of(&plan.measures[at].definition);
            let values = value.map(|value| events.values(self.section, value)).transpose()?;
            match (column, values.as_deref()) {
                (_, Some([])) => {}
                (MeasureColumn::Integers(sums), None) => rows.count(sums),
                (MeasureColumn::Integers(sums), Some(values)) => rows.add_values(values, sums),
                (MeasureColumn::Distributions(distributions), values) => {
                    rows.record_values(values.unwrap_or_default(), distributions, pending.memory());
                }
                (MeasureColumn::Moments(part, moments), _) => {
                    rows.record_moments(events.visitors(self.section)?, *part, moments, pending.memory());
                }
                (MeasureColumn::Uniques(sets), _) => {
                    rows.add_visitors(events.visitors(self.section)?, sets, pending)
                }
            }
        }
        Ok(())
    }

    fn grouped_fields(&self) -> Vec<usize> {
        self.plan.fields.iter().filter(|named| named.is_grouped).map(|named| named.field).collect()
    }

    /// Returns the rows of some keys of the only grouped field, which ascend.
    fn rows_of_keys(
        &mut self,
        span: usize,
        slice: &IndexedSlice,
        field: usize,
        keys: &[u32],
    ) -> Result<Vec<u32>, SegmentError> {
        let texts = self.row_keys(slice, field)?;
        Ok(self.state.rows.rows_by_first_field(span, &gather(&texts, keys)))
    }

    /// Returns the row of each event, by the only grouped field.
    fn rows_by_field(
        &mut self,
        span: usize,
        events: &Selection<'_>,
        field: usize,
    ) -> Result<Vec<u32>, SegmentError> {
        let keys = events.keys(self.section, field)?;
        let mut rows = vec![0_u32; events.slice.keys[field].range.len()];
        for &key in &keys {
            rows[key as usize] = 1;
        }
        let used = Bitmap::from_values(&rows, |mark| mark != 0).positions();
        for (&key, row) in used.iter().zip(self.rows_of_keys(span, events.slice, field, &used)?) {
            rows[key as usize] = row;
        }
        Ok(gather(&rows, &keys))
    }

    /// Returns the rows of the events. Those that no span has get [`NO_ROW`].
    fn rows_by_fields(
        &mut self,
        events: &Selection<'_>,
        span: Option<usize>,
        grouped: &[usize],
    ) -> Result<EventRows, SegmentError> {
        let plan = self.plan;
        let slice = events.slice;
        let is_divided = span.is_none();
        let KeyRuns { keys, buckets, counts } = events.runs(self.section, grouped, is_divided)?;
        let texts_by_key: Vec<_> =
            grouped.iter().map(|&field| self.row_keys(slice, field)).collect::<Result<_, _>>()?;
        let counts = match (span, counts) {
            (Some(span), Some(counts)) => {
                let columns =
                    Vec::from_iter(texts_by_key.iter().zip(&keys).map(|(texts, keys)| gather(texts, keys)));
                return Ok(EventRows::Runs { rows: self.state.rows.rows_by_columns(span, &columns), counts });
            }
            (_, counts) => counts,
        };
        let spans = plan.spans_of(slice);
        let mut groups = Groups::new(counts.as_ref().map_or(events.len, Vec::len));
        if let Some(buckets) = buckets {
            // Buckets without a span get the position after the last one.
            let span_at =
                |offset| plan.span_of(slice.head.bucket_at(offset)).unwrap_or(spans.end) - spans.start;
            let by_bucket: Vec<u32> =
                (0..slice.head.bucket_count()).map(|offset| span_at(offset) as u32).collect();
            groups.split(&gather(&by_bucket, &buckets), spans.len() + 1);
        }
        for (keys, texts) in keys.iter().zip(&texts_by_key) {
            groups.split(keys, texts.len());
        }
        let mut key = Vec::new();
        let rows = groups.rows(|ids| {
            let (span, ids) = ids.split_at(usize::from(is_divided));
            let span = spans.start + span.first().map_or(0, |&span| span as usize);
            key.clear();
            key.extend(ids.iter().zip(&texts_by_key).map(|(&id, texts)| texts[id as usize]));
            if spans.contains(&span) { self.state.rows.row(span, &key) } else { NO_ROW }
        });
        Ok(match counts {
            Some(counts) => EventRows::Runs { rows, counts },
            None => EventRows::Single(rows),
        })
    }
}
