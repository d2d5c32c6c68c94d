//! Scans the events of a slice: selects them, finds their rows, and adds them to the measures.

use super::SiteScan;
use crate::format::SegmentError;
use crate::format::cold::footer::{EventsPlace, IndexedSlice};
use crate::format::cold::numbers::passing_positions;
use crate::format::cold::slice::{KIND, URL};
use std::borrow::Cow;
use tidemark_model::data::measure::unique::{PendingHashes, Unique};
use tidemark_model::data::measure::{MeasureColumn, NO_ROW};
use tidemark_model::data::rows::builder::TextList as _;
use tidemark_model::data::schema::Aggregate;
use tidemark_model::query::scan::Groups;

/// Events per row from which visitors are gathered by row first. A set that takes them one by one sorts them several times.
const MANY_EVENTS_PER_ROW: usize = 16;

impl SiteScan<'_> {
    pub(super) fn add_events(
        &mut self,
        slice: &IndexedSlice,
        place: &EventsPlace,
    ) -> Result<(), SegmentError> {
        let events = self.select(slice, place)?;
        if events.is_empty() {
            return Ok(());
        }
        let rows = self.rows_of(slice, place, &events)?;
        let plan = self.plan;
        let kind_texts = self.section.texts(KIND)?;
        let kind_keys = self.section.keys(slice, KIND)?;
        let has_visitors = plan.has(|aggregate| *aggregate == Aggregate::Unique);
        let visitors =
            if has_visitors { gather(&self.section.visitors(slice, place)?, &events) } else { Vec::new() };
        for ((column, pending), measure) in self.rows.measures().zip(plan.definitions()) {
            let counts: Vec<bool> =
                kind_keys.iter().map(|&kind| measure.counts(kind_texts.text(kind))).collect();
            if !counts.contains(&true) {
                continue;
            }
            let mut rows = Cow::Borrowed(rows.as_slice());
            if counts.contains(&false) {
                let is_counted = self
                    .section
                    .event_keys(slice, place, KIND)?
                    .gather(&events, |kind| counts[kind as usize]);
                rows = rows
                    .iter()
                    .zip(is_counted)
                    .map(|(&row, counts)| if counts { row } else { NO_ROW })
                    .collect();
            }
            // Positions among the selected events, with their rows.
            let counted = rows.iter().copied().enumerate().filter(|&(_, row)| row != NO_ROW);
            let values = plan.value_of(measure).map(|value| self.section.values(place, value)).transpose()?;
            let values = values.map(|values| values.gather(&events, |value| value));
            match (column, values.as_deref()) {
                (MeasureColumn::Integers(counts), None) => {
                    for (_, row) in counted {
                        counts[row as usize] = counts[row as usize].saturating_add(1);
                    }
                }
                (MeasureColumn::Integers(sums), Some(values)) => {
                    for (event, row) in counted {
                        sums[row as usize] =
                            sums[row as usize].saturating_add(values[event].saturating_sub(1));
                    }
                }
                (MeasureColumn::Distributions(distributions), values) => {
                    let values = values.unwrap_or_default();
                    for (event, row) in counted.filter(|&(event, _)| values[event] != 0) {
                        distributions[row as usize].record(values[event] - 1);
                    }
                }
                (MeasureColumn::Uniques(sets), _) => {
                    let list = self.section.list(place)?;
                    let list = list.to_wide();
                    let counted = counted.filter(|&(event, _)| visitors[event] != 0);
                    let hashes =
                        counted.map(|(event, row)| (row, slice.head.visitors.hash(visitors[event], &list)));
                    add_visitors(hashes, events.len(), sets, pending);
                }
            }
        }
        Ok(())
    }

    /// Returns the positions of the events that pass the filters and belong to the shards.
    fn select(&mut self, slice: &IndexedSlice, place: &EventsPlace) -> Result<Vec<u32>, SegmentError> {
        // Not set while all events pass.
        let mut selected: Option<Vec<u32>> = None;
        if let Some(passes) = self.passes(URL)? {
            let ends = self.section.url_ends(place)?;
            let events = selected.insert(Vec::new());
            for url in passing_positions(&self.section.keys(slice, URL)?, &passes) {
                let start = url.checked_sub(1).map_or(0, |before| ends[before as usize]);
                events.extend(start..ends[url as usize]);
            }
        }
        for named in self.plan.fields.iter().filter(|named| named.field != URL) {
            let Some(passes) = self.passes_by_key(slice, named.field)? else { continue };
            if selected.as_ref().is_some_and(Vec::is_empty) || !passes.contains(&true) {
                return Ok(Vec::new());
            }
            if passes.contains(&false) {
                let keys = self.section.event_keys(slice, place, named.field)?;
                match &mut selected {
                    Some(events) => keys.filter(events, &passes),
                    None => selected = Some(keys.select(&passes)),
                }
            }
        }
        Ok(selected.unwrap_or_else(|| (0..slice.head.events as u32).collect()))
    }

    /// Returns for each key of a slice whether the request includes it; `None` if it includes all.
    fn passes_by_key(
        &mut self,
        slice: &IndexedSlice,
        field: usize,
    ) -> Result<Option<Vec<bool>>, SegmentError> {
        let Some(passes) = self.passes(field)? else { return Ok(None) };
        Ok(Some(self.section.keys(slice, field)?.iter().map(|&text| passes[text as usize]).collect()))
    }

    /// Returns the row of each of these events, or [`NO_ROW`] if no span has it.
    fn rows_of(
        &mut self,
        slice: &IndexedSlice,
        place: &EventsPlace,
        events: &[u32],
    ) -> Result<Vec<u32>, SegmentError> {
        let plan = self.plan;
        let spans = plan.spans_of(slice);
        let is_divided = plan.only_span(slice).is_none();
        let grouped: Vec<usize> =
            plan.fields.iter().filter(|named| named.is_grouped).map(|named| named.field).collect();
        match grouped[..] {
            [] if !is_divided => return Ok(vec![self.rows.row(spans.start, &[]); events.len()]),
            [field] if !is_divided => {
                let texts = self.section.keys(slice, field)?;
                let keys = self.selected_keys(slice, place, field, events)?;
                return Ok(self.rows_by_key(spans.start, &texts, keys));
            }
            _ => {}
        }

        let mut groups = Groups::new(events.len());
        if is_divided {
            // Buckets without a span get the position after the last one.
            let span_at =
                |offset| plan.span_of(slice.head.bucket_at(offset)).unwrap_or(spans.end) - spans.start;
            let by_bucket: Vec<u32> =
                (0..slice.head.bucket_count()).map(|offset| span_at(offset) as u32).collect();
            let buckets = self.section.buckets(slice, place)?;
            let ids: Vec<u32> =
                events.iter().map(|&event| by_bucket[buckets[event as usize] as usize]).collect();
            groups.split(&ids, spans.len() + 1);
        }
        let mut texts_by_key = Vec::new();
        for field in grouped {
            let texts = self.section.keys(slice, field)?;
            groups.split(&self.selected_keys(slice, place, field, events)?, texts.len());
            texts_by_key.push(texts);
        }
        let mut key = Vec::new();
        Ok(groups.rows(|ids| {
            let (span, ids) = ids.split_at(usize::from(is_divided));
            let span = spans.start + span.first().map_or(0, |&span| span as usize);
            key.clear();
            key.extend(ids.iter().zip(&texts_by_key).map(|(&id, texts)| texts[id as usize]));
            if spans.contains(&span) { self.rows.row(span, &key) } else { NO_ROW }
        }))
    }

    fn selected_keys(
        &mut self,
        slice: &IndexedSlice,
        place: &EventsPlace,
        field: usize,
        events: &[u32],
    ) -> Result<Vec<u32>, SegmentError> {
        Ok(match field {
            URL => gather(&self.section.event_urls(place)?, events),
            _ => self.section.event_keys(slice, place, field)?.gather(events, |key| key as u32),
        })
    }

    /// Replaces keys by their rows. `texts` has the text of each key.
    fn rows_by_key(&mut self, span: usize, texts: &[u32], mut keys: Vec<u32>) -> Vec<u32> {
        let mut rows = vec![0_u32; texts.len()];
        for &key in &keys {
            rows[key as usize] = 1;
        }
        let used = passing_positions(&rows, &[false, true]);
        for (&key, row) in used.iter().zip(self.rows.rows_by_first_field(span, &gather(texts, &used))) {
            rows[key as usize] = row;
        }
        for key in &mut keys {
            *key = rows[*key as usize];
        }
        keys
    }
}

/// Adds the hashes of some events to the sets of their rows.
fn add_visitors(
    hashes: impl Iterator<Item = (u32, u64)>,
    events: usize,
    sets: &mut [Unique],
    pending: &mut PendingHashes,
) {
    let gathered_rows = if events >= sets.len() * MANY_EVENTS_PER_ROW { sets.len() } else { 0 };
    let mut by_row = vec![Vec::new(); gathered_rows];
    for (row, hash) in hashes {
        match (&mut sets[row as usize], by_row.get_mut(row as usize)) {
            (set @ Unique::Registers(_), _) => set.insert(hash),
            (_, Some(gathered)) => gathered.push(hash),
            (_, None) => pending.insert(sets, row, hash),
        }
    }
    for (row, hashes) in (0..).zip(by_row) {
        pending.insert_all(sets, row, hashes);
    }
}

fn gather(column: &[u32], positions: &[u32]) -> Vec<u32> {
    positions.iter().map(|&at| column[at as usize]).collect()
}
