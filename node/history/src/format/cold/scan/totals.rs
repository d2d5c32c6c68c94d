//! Adds the totals of a slice, or the sums of a summary, to the rows.

use super::SiteScan;
use crate::format::SegmentError;
use crate::format::cold::footer::{Chunk, Entries, FieldPart, IndexedSlice, TotalsPlace};
use crate::format::cold::numbers::gather;
use crate::format::cold::plan::{PageNames, Source};
use crate::format::cold::request::Purpose;
use crate::format::cold::slice::{URL, made_up_hash};
use std::sync::Arc;
use tidemark_model::data::frames::dictionary::hash_text;
use tidemark_model::data::frames::measure::{MeasureColumn, NO_ROW};

impl SiteScan<'_, '_> {
    pub(super) fn add_site_totals(
        &mut self,
        slice: &IndexedSlice,
        place: &TotalsPlace,
    ) -> Result<(), SegmentError> {
        let Some(span) = self.plan.span_of(slice.head.first) else { return Ok(()) };
        let row = self.state.rows.row(span, &[]);
        for ((column, pending), measure) in self.state.rows.measures().zip(&self.plan.measures) {
            let Some(measure) = measure.totals else { continue };
            column.merge_rows_deferred(&self.section.site_totals(measure, &place.site)?, &[row], pending);
        }
        Ok(())
    }

    pub(super) fn add_bucket_totals(&mut self, slice: &IndexedSlice) -> Result<(), SegmentError> {
        let plan = self.plan;
        let Some(place) = &slice.buckets else { return Ok(()) };
        let mut rows = Vec::new();
        for (offset, events) in
            (0..).zip(self.section.numbers(Chunk::BucketEvents, &place.entries)?.to_wide())
        {
            let span = plan.span_of(slice.head.bucket_at(offset)).filter(|_| events > 0);
            rows.push(span.map_or(NO_ROW, |span| self.state.rows.row(span, &[])));
        }
        plan.allowed(self.state.rows.reserve())?;
        for ((column, pending), measure) in self.state.rows.measures().zip(&plan.measures) {
            let Some(measure) = measure.totals else { continue };
            let totals = self.section.bucket_totals(place, measure)?;
            let _sketches = plan.allowed(plan.allowance.reserve(totals.sketch_bytes()))?;
            column.merge_rows_deferred(&totals, &rows, pending);
        }
        Ok(())
    }

    pub(super) fn add_key_totals(
        &mut self,
        slice: &IndexedSlice,
        place: &TotalsPlace,
        field: usize,
    ) -> Result<(), SegmentError> {
        let Some(span) = self.plan.span_of(slice.head.first) else { return Ok(()) };
        let keys = self.section.keys(slice, field)?;
        self.add_by_key(span, field, &keys, &place.by_key[field], Some(slice))
    }

    /// Adds the sums of the summary, if they stand for the totals of all slices.
    pub(in crate::format::cold) fn add_sums(&mut self) -> Result<(), SegmentError> {
        let index = Arc::clone(&self.section.index);
        let sums = self.section_plan.sums.filter(|&field| self.plan.reads(Source::KeyTotals(field)));
        let (Some(span), Some(field), Some(summary)) = (self.section_plan.span, sums, &index.summary) else {
            return Ok(());
        };
        let entries = &summary.summed_keys[field];
        let keys = self.section.positions(field, FieldPart::SummedKeys, entries)?;
        self.add_by_key(span, field, &keys, entries, None)
    }

    /// Adds the totals of a slice, or the sums of all slices.
    fn add_by_key(
        &mut self,
        span: usize,
        field: usize,
        keys: &[u32],
        entries: &Entries,
        slice: Option<&IndexedSlice>,
    ) -> Result<(), SegmentError> {
        let plan = self.plan;
        let part = if slice.is_some() { FieldPart::Totals } else { FieldPart::Sums };
        let chunk = |measure: usize| Chunk::Field(field as u8, part(measure as u8));
        let positions = match plan.measures.first().and_then(|measure| measure.totals) {
            Some(order) if field == URL && self.section_plan.names == PageNames::Largest => {
                let totals = self.section.numbers(chunk(order), entries)?;
                self.select_named(keys, &totals)?
            }
            _ => self.select_keys(field, keys)?,
        };
        let keys = gather(keys, &positions);
        if keys.is_empty() {
            return Ok(());
        }
        let rows = self.state.rows.rows_by_first_field(span, &keys);
        plan.allowed(self.state.rows.reserve())?;
        let with_events = slice.filter(|slice| plan.source(slice) == Some(Source::Events));
        let exported = slice.filter(|_| self.plan.request.purpose == Purpose::Export);
        for ((column, pending), measure) in self.state.rows.measures().zip(&self.plan.measures) {
            if with_events
                .is_some_and(|slice| plan.totals_beside_events(slice, self.section_plan, measure).is_none())
            {
                continue;
            }
            let Some(measure) = measure.totals else { continue };
            if let Some(chunk) = slice.and_then(|slice| slice.sketches(plan.footer.schema(), field, measure))
            {
                let sketches = self.section.measure_column(chunk, measure, entries.range.len())?;
                let _sketches = plan.allowed(plan.allowance.reserve(sketches.sketch_bytes()))?;
                let mut by_key = vec![NO_ROW; entries.range.len()];
                for (&key, &row) in positions.iter().zip(&rows) {
                    by_key[key as usize] = row;
                }
                column.merge_rows_deferred(&sketches, &by_key, pending);
                continue;
            }
            let totals = self.section.numbers(chunk(measure), entries)?;
            let totals = rows.iter().map(|&row| row as usize).zip(totals.gather(&positions));
            match (column, exported) {
                (MeasureColumn::Integers(sums), _) => {
                    for (row, total) in totals {
                        sums[row] = sums[row].saturating_add(total);
                    }
                }
                (MeasureColumn::Uniques(sets), Some(slice)) => {
                    let seed = hash_text(self.site) ^ u64::from(slice.head.first.as_unix_seconds());
                    for (row, visitors) in totals {
                        for number in 0..visitors.min(slice.head.events as u64) {
                            sets[row].insert(made_up_hash(seed, (row as u64) << 32 | number));
                        }
                    }
                }
                (MeasureColumn::Uniques(sets), None) => {
                    for (row, visitors) in totals {
                        sets[row].add_anonymous(visitors);
                    }
                }
                (MeasureColumn::Distributions(_) | MeasureColumn::Moments(..), _) => {}
            }
        }
        Ok(())
    }
}
