//! Adds the totals of a slice, or the sums of a summary, to the rows.

use super::SiteScan;
use crate::format::SegmentError;
use crate::format::cold::footer::{BucketsPlace, Chunk, FieldPart, IndexedSlice};
use crate::format::cold::numbers::gather;
use crate::format::cold::plan::{PageNames, PlannedMeasure, Source};
use crate::format::cold::request::Purpose;
use crate::format::cold::slice::{URL, made_up_hash};
use crate::format::cold::totals::grouping::{Grouping, TotalsColumn};
use std::sync::Arc;
use tidemark_model::data::frames::dictionary::hash_text;
use tidemark_model::data::frames::measure::MeasureColumn;

/// Rows of some totals that a request includes.
#[derive(Default)]
struct ChosenRows {
    /// Positions among the totals, ascending.
    positions: Vec<u32>,
    /// The row of the request for each.
    targets: Vec<u32>,
}

/// By measure of the request; not set for those that the totals do not answer.
type Columns<'a> = Vec<Option<TotalsColumn<'a>>>;

impl SiteScan<'_, '_> {
    pub(super) fn add_totals(
        &mut self,
        slice: &IndexedSlice,
        grouping: Grouping,
    ) -> Result<(), SegmentError> {
        let plan = self.plan;
        let reads_events = plan.source(slice) == Some(Source::Events);
        let column = |measure: &PlannedMeasure| {
            let is_wanted =
                !reads_events || plan.totals_beside_events(slice, self.section_plan, measure).is_some();
            plan.totals_column(slice, grouping, measure).filter(|_| is_wanted)
        };
        let columns: Columns<'_> = plan.measures.iter().map(column).collect();
        let buckets = slice.buckets(grouping.field).filter(|_| grouping.by_bucket);
        let rows = match (buckets, plan.span_of(slice.head.first), grouping.field) {
            (Some(place), ..) => self.choose_buckets(slice, place)?,
            (None, None, _) => return Ok(()),
            (None, Some(span), None) => {
                ChosenRows { positions: vec![0], targets: vec![self.state.rows.row(span, &[])] }
            }
            (None, Some(span), Some(field)) => {
                let keys = self.section.keys(slice, field)?;
                self.choose_keys(span, field, &keys, &columns)?
            }
        };
        self.add_columns(&rows, &columns, (plan.request.purpose == Purpose::Export).then_some(slice))
    }

    /// Adds the sums of the summary, if they stand for the totals of all slices.
    pub(in crate::format::cold) fn add_sums(&mut self) -> Result<(), SegmentError> {
        let plan = self.plan;
        let index = Arc::clone(&self.section.index);
        let sums =
            self.section_plan.sums.filter(|&field| plan.reads(Source::Totals(Grouping::by_key(field))));
        let (Some(span), Some(field), Some(summary)) = (self.section_plan.span, sums, &index.summary) else {
            return Ok(());
        };
        let entries = &summary.summed_keys[field];
        let column = |measure: usize| TotalsColumn {
            chunk: Chunk::Field(field as u8, FieldPart::Sums(measure as u8)),
            rows: entries,
            measure,
        };
        let columns: Columns<'_> = plan.measures.iter().map(|measure| measure.totals.map(column)).collect();
        let keys = self.section.positions(field, FieldPart::SummedKeys, entries)?;
        let rows = self.choose_keys(span, field, &keys, &columns)?;
        self.add_columns(&rows, &columns, None)
    }

    fn choose_keys(
        &mut self,
        span: usize,
        field: usize,
        keys: &[u32],
        columns: &Columns<'_>,
    ) -> Result<ChosenRows, SegmentError> {
        let positions = match columns.first() {
            Some(Some(order)) if field == URL && self.section_plan.names == PageNames::Largest => {
                let totals = self.section.numbers(order.chunk, order.rows)?;
                self.select_named(keys, &totals)?
            }
            _ => self.select_keys(field, keys)?,
        };
        if positions.is_empty() {
            return Ok(ChosenRows::default());
        }
        let targets = self.state.rows.rows_by_first_field(span, &gather(keys, &positions));
        Ok(ChosenRows { positions, targets })
    }

    fn choose_buckets(
        &mut self,
        slice: &IndexedSlice,
        place: &BucketsPlace,
    ) -> Result<ChosenRows, SegmentError> {
        let plan = self.plan;
        let (keys, texts) = match place.field {
            Some(field) => (self.passing_keys(slice, field)?, self.section.keys(slice, field)?),
            None => (vec![0], Arc::default()),
        };
        let is_grouped = plan.fields.iter().any(|named| named.is_grouped);
        let events = self.section.numbers(place.events_chunk(), &place.entries)?.to_wide();
        let buckets = slice.head.bucket_count();
        let mut chosen = Vec::new();
        // The rows of a request are made span by span.
        for offset in 0..buckets {
            let Some(span) = plan.span_of(slice.head.bucket_at(offset)) else { continue };
            for &key in keys.iter().filter(|&&key| events[(key * buckets + offset) as usize] > 0) {
                let text = if is_grouped { &texts[key as usize..][..1] } else { &[] };
                chosen.push((key * buckets + offset, self.state.rows.row(span, text)));
            }
        }
        chosen.sort_unstable();
        let (positions, targets) = chosen.into_iter().unzip();
        Ok(ChosenRows { positions, targets })
    }

    /// `exported` is the slice of the totals, if visitors without sketches need hashes.
    fn add_columns(
        &mut self,
        rows: &ChosenRows,
        columns: &Columns<'_>,
        exported: Option<&IndexedSlice>,
    ) -> Result<(), SegmentError> {
        let plan = self.plan;
        if rows.positions.is_empty() {
            return Ok(());
        }
        plan.allowed(self.state.rows.reserve())?;
        for ((sums, pending), column) in self.state.rows.measures().zip(columns) {
            let Some(column) = column else { continue };
            let totals = self.section.totals_at(*column, &rows.positions)?;
            let _sketches = plan.allowed(plan.allowance.reserve(totals.sketch_bytes()))?;
            match (sums, &totals, exported) {
                (MeasureColumn::Uniques(sets), MeasureColumn::Integers(visitors), Some(slice)) => {
                    let seed = hash_text(self.site) ^ u64::from(slice.head.first.as_unix_seconds());
                    for (&row, &visitors) in rows.targets.iter().zip(visitors) {
                        for number in 0..visitors.min(slice.head.events as u64) {
                            sets[row as usize].insert(made_up_hash(seed, u64::from(row) << 32 | number));
                        }
                    }
                }
                (MeasureColumn::Uniques(sets), MeasureColumn::Integers(visitors), None) => {
                    for (&row, &visitors) in rows.targets.iter().zip(visitors) {
                        sets[row as usize].add_anonymous(visitors);
                    }
                }
                // An export of totals by URL has no percentiles.
                (
                    MeasureColumn::Distributions(_) | MeasureColumn::Moments(..),
                    MeasureColumn::Integers(_),
                    _,
                ) => {}
                (sums, ..) => sums.merge_rows_deferred(&totals, &rows.targets, pending),
            }
        }
        Ok(())
    }
}
