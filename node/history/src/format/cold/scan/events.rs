//! Scans the events of a slice: selects them, finds their rows, and adds them to the measures.

use super::SiteScan;
use crate::format::SegmentError;
use crate::format::cold::footer::{EventsPlace, IndexedSlice};
use crate::format::cold::numbers::passing_positions;
use crate::format::cold::plan::{PageNames, PlannedMeasure};
use crate::format::cold::slice::{KIND, URL};
use std::borrow::Cow;
use tidemark_model::data::allowance::MemoryMeter;
use tidemark_model::data::measure::distribution::Distribution;
use tidemark_model::data::measure::unique::{PendingHashes, Unique};
use tidemark_model::data::measure::{MeasureColumn, NO_ROW};
use tidemark_model::data::rows::builder::TextList as _;
use tidemark_model::query::scan::Groups;

/// Events per row from which visitors are gathered by row first. A set that takes them one by one sorts them several times.
const MANY_EVENTS_PER_ROW: usize = 16;
/// Adjacent events of one row from which their values are recorded together.
const LONG_RUN: usize = 1_024;
/// Temporary bytes for each selected event: at least, and for each field of the request.
const SCRATCH_BYTES: usize = 16;
const SCRATCH_BYTES_PER_FIELD: usize = 4;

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
        let plan = self.plan;
        let event_bytes = SCRATCH_BYTES + SCRATCH_BYTES_PER_FIELD * plan.fields.len();
        let _scratch = plan.allowed(plan.allowance.reserve(events.len() * event_bytes))?;
        let rows = self.rows_of(slice, place, &events)?;
        plan.allowed(self.rows.reserve())?;
        let kind_texts = self.section.texts(KIND)?;
        let kind_keys = self.section.keys(slice, KIND)?;
        let section_plan = self.section_plan;
        let totals_field = |measure| plan.totals_beside_events(slice, section_plan, measure);
        if let (Some(field), Some(totals)) = (plan.measures.iter().find_map(totals_field), &slice.totals) {
            self.add_key_totals(slice, totals, field)?;
        }
        let columns =
            self.rows.measures().zip(&plan.measures).filter(|(_, measure)| totals_field(measure).is_none());
        for ((column, pending), PlannedMeasure { definition: measure, .. }) in columns {
            plan.check()?;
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
            let values = plan.value_of(measure).map(|value| self.section.values(place, value)).transpose()?;
            let values = values.map(|values| values.gather(&events, |value| value));
            match (column, values.as_deref()) {
                (MeasureColumn::Integers(counts), None) => add_amounts(&rows, std::iter::repeat(1), counts),
                (MeasureColumn::Integers(sums), Some(values)) => {
                    add_amounts(&rows, values.iter().map(|plus_one| plus_one.saturating_sub(1)), sums);
                }
                (MeasureColumn::Distributions(distributions), values) => {
                    record_values(&rows, values.unwrap_or_default(), distributions, pending.memory());
                }
                (MeasureColumn::Uniques(sets), _) => {
                    let visitors = gather(&self.section.visitors(slice, place)?, &events);
                    let list = self.section.list(place)?;
                    let list = list.to_wide();
                    let form = slice.head.visitors;
                    add_visitors(&rows, &visitors, |number| form.hash(number, &list), sets, pending);
                }
            }
        }
        Ok(())
    }

    /// Returns the positions of the events that pass the filters and belong to the shards.
    fn select(&mut self, slice: &IndexedSlice, place: &EventsPlace) -> Result<Vec<u32>, SegmentError> {
        // Not set while all events pass.
        let mut selected: Option<Vec<u32>> = None;
        if self.passes(URL)?.is_some() {
            let keys = self.section.keys(slice, URL)?;
            let urls = self.select_keys(URL, &keys)?;
            if urls.is_empty() {
                return Ok(Vec::new());
            }
            let ends = self.section.url_ends(place)?;
            let events = selected.insert(Vec::new());
            for url in urls {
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

        let mut columns = Vec::new();
        let mut texts_by_key = Vec::new();
        for &field in &grouped {
            columns.push(self.selected_keys(slice, place, field, events)?);
            texts_by_key.push(self.section.keys(slice, field)?);
        }
        if !is_divided && let Some(rows) = self.rows_by_run(spans.start, &columns, &texts_by_key) {
            return Ok(rows);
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
        for (keys, texts) in columns.iter().zip(&texts_by_key) {
            groups.split(keys, texts.len());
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

    /// Returns the rows of events if most have the keys of the event before, as with the titles and authors of pages.
    fn rows_by_run(
        &mut self,
        span: usize,
        columns: &[Vec<u32>],
        texts_by_key: &[Vec<u32>],
    ) -> Option<Vec<u32>> {
        let len = columns.first()?.len();
        let mut is_last = vec![0_u8; len];
        *is_last.last_mut()? = 1;
        for keys in columns {
            for ((is_last, key), next) in is_last.iter_mut().zip(keys).zip(&keys[1..]) {
                *is_last |= u8::from(key != next);
            }
        }
        let lasts = passing_positions(&is_last, &[false, true]);
        if lasts.len() > len / 4 {
            return None;
        }
        let mut rows = Vec::with_capacity(len);
        let mut key = Vec::new();
        for last in lasts {
            key.clear();
            key.extend(
                columns.iter().zip(texts_by_key).map(|(keys, texts)| texts[keys[last as usize] as usize]),
            );
            rows.resize(last as usize + 1, self.rows.row(span, &key));
        }
        Some(rows)
    }

    fn selected_keys(
        &mut self,
        slice: &IndexedSlice,
        place: &EventsPlace,
        field: usize,
        events: &[u32],
    ) -> Result<Vec<u32>, SegmentError> {
        Ok(match field {
            URL if self.section_plan.names == PageNames::Listed => {
                find_urls(events, &self.section.url_ends(place)?)
            }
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

/// Adds an amount for each event. [`NO_ROW`] is beyond all rows.
fn add_amounts(rows: &[u32], amounts: impl Iterator<Item = u64>, sums: &mut [u64]) {
    for (&row, amount) in rows.iter().zip(amounts) {
        if let Some(sum) = sums.get_mut(row as usize) {
            *sum = sum.saturating_add(amount);
        }
    }
}

fn record_values(
    rows: &[u32],
    plus_one: &[u64],
    distributions: &mut [Distribution],
    memory: &mut MemoryMeter,
) {
    let mut start = 0;
    for run in rows.chunk_by(|a, b| a == b) {
        let values = plus_one[start..][..run.len()].iter().filter_map(|plus_one| plus_one.checked_sub(1));
        start += run.len();
        let Some(distribution) = distributions.get_mut(run[0] as usize) else { continue };
        memory.track(distribution, Distribution::heap_bytes, |distribution| {
            if run.len() >= LONG_RUN {
                distribution.record_all(values.collect());
            } else {
                for value in values {
                    distribution.record(value);
                }
            }
        });
    }
}

fn add_visitors(
    rows: &[u32],
    visitors: &[u32],
    hash: impl Fn(u32) -> u64,
    sets: &mut [Unique],
    pending: &mut PendingHashes,
) {
    let gathered_rows = if rows.len() >= sets.len() * MANY_EVENTS_PER_ROW { sets.len() } else { 0 };
    let mut by_row = vec![Vec::new(); gathered_rows];
    for (&row, &visitor) in
        rows.iter().zip(visitors).filter(|&(&row, &visitor)| row != NO_ROW && visitor != 0)
    {
        let hash = hash(visitor);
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

/// Returns the position of each event's URL. Fast if the events, which ascend, have few URLs.
fn find_urls(events: &[u32], url_ends: &[u32]) -> Vec<u32> {
    let mut urls = Vec::with_capacity(events.len());
    while let Some(&event) = events.get(urls.len()) {
        let url = url_ends.partition_point(|&end| end <= event);
        let run = events[urls.len()..].partition_point(|&event| event < url_ends[url]);
        urls.resize(urls.len() + run.max(1), url as u32);
    }
    urls
}

fn gather(column: &[u32], positions: &[u32]) -> Vec<u32> {
    positions.iter().map(|&at| column[at as usize]).collect()
}
