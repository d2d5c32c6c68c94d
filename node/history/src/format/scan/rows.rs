//! Reads the parts of stored rows that a query needs.

use super::plan::{GroupPlan, measure_kind, row_count, row_ranges};
use super::read::{GroupMeasures, GroupRows, TextRows, narrow, retain};
use super::verified_columns::VerifiedColumns;
use crate::format::parquet::chunk::Chunk;
use crate::format::parquet::column::{read_binaries, read_integers, read_texts};
use crate::format::parquet::page::NULL;
use crate::format::rows::layout::ColumnKind;
use crate::format::{FormatError, SegmentError};
use std::ops::Range;
use tidemark_model::data::frames::measure::MeasureColumn;
use tidemark_model::data::frames::measure::distribution::Distribution;
use tidemark_model::data::frames::measure::unique::Unique;
use tidemark_model::data::frames::rows::builder::PackedTexts;

pub(super) struct RowsReader<'a> {
    pub(super) columns: &'a VerifiedColumns<'a>,
}

impl RowsReader<'_> {
    /// Reads the selected rows of a row group.
    pub(super) fn rows(&self, group: &GroupPlan) -> Result<GroupRows, SegmentError> {
        let mut rows = self.pick(group)?;
        let group = group.group;
        let wanted = row_ranges(&rows.spans);
        for &dimension in &self.columns.plan.projection.dimensions {
            let chunk = self.columns.chunk(group, ColumnKind::Dimension(dimension))?;
            let mut values = TextRows::unset(0);
            let ids = read_texts(&chunk, &wanted, &mut values.texts, 0);
            values.rows = ids.map_err(|error| self.columns.unreadable(error))?;
            rows.dimensions.push(values);
        }
        let projection = &self.columns.plan.projection;
        let mut measures = Vec::new();
        for (measure, at) in projection.schema.measures().iter().zip(&projection.measures) {
            let mut column = MeasureColumn::new(&measure.aggregate);
            if let &Some(at) = at {
                let chunk =
                    self.columns.chunk(group, measure_kind(&self.columns.plan.segment.head.schema, at))?;
                let outcome = read_measure(&chunk, &wanted, &mut column);
                outcome.map_err(|error| self.columns.unreadable(error))?;
            }
            measures.push(column);
        }
        self.check_lengths(&rows, &measures)?;
        Ok(GroupRows { measures: GroupMeasures::Rows(measures), ..rows })
    }

    /// Selects rows by time and URL. Their dimensions and measures are read later.
    fn pick(&self, group: &GroupPlan) -> Result<GroupRows, SegmentError> {
        let selection = &self.columns.plan.selection;
        let mut spans = group.rows.clone();
        let mut times = self.columns.times(group.group, &spans)?;
        let kept: Vec<bool> = times.iter().map(|&start| selection.includes_time(start)).collect();
        narrow(&mut spans, &kept);
        retain(&mut times, &kept);
        let dimensions = Vec::new();
        let measures = GroupMeasures::Rows(Vec::new());
        if !selection.with_urls && !selection.filters_urls() {
            let urls = TextRows::unset(times.len());
            return Ok(GroupRows { spans, times, urls, dimensions, measures });
        }
        let chunk = self.columns.chunk(group.group, ColumnKind::Url)?;
        let mut texts = PackedTexts::default();
        let rows = read_texts(&chunk, &row_ranges(&spans), &mut texts, NULL);
        let mut rows = rows.map_err(|error| self.columns.unreadable(error))?;
        if rows.len() != times.len() || rows.contains(&NULL) {
            return Err(self.columns.unreadable("a row has no URL".into()));
        }
        if selection.filters_urls() {
            // Evaluates the filter once per URL, not per row.
            let included: Vec<bool> = texts.iter().map(|url| selection.includes_url(url)).collect();
            let kept: Vec<bool> = rows.iter().map(|&at| included[at as usize]).collect();
            narrow(&mut spans, &kept);
            retain(&mut times, &kept);
            retain(&mut rows, &kept);
        }
        let urls = if selection.with_urls { TextRows { texts, rows } } else { TextRows::unset(times.len()) };
        Ok(GroupRows { spans, times, urls, dimensions, measures })
    }

    /// Checks that all columns have the same length. A shorter column would shift the rows of the next row group.
    fn check_lengths(&self, rows: &GroupRows, measures: &[MeasureColumn]) -> Result<(), SegmentError> {
        let len = row_count(&rows.spans);
        let measures = measures.iter().zip(&self.columns.plan.projection.measures);
        let same = rows.times.len() == len
            && rows.urls.rows.len() == len
            && rows.dimensions.iter().all(|column| column.rows.len() == len)
            && measures.into_iter().all(|(column, at)| at.is_none() || measure_len(column) == len);
        if same { Ok(()) } else { Err(self.columns.unreadable("its columns have different lengths".into())) }
    }
}

fn read_measure(chunk: &Chunk, wanted: &[Range<u32>], column: &mut MeasureColumn) -> Result<(), FormatError> {
    match column {
        MeasureColumn::Integers(values) => {
            read_integers(chunk, 8, wanted, |value| values.push(value.unwrap_or_default()))
        }
        MeasureColumn::Uniques(values) => read_binaries(chunk, wanted, |bytes| {
            values.push(decode(bytes, Unique::decode)?);
            Ok(())
        }),
        MeasureColumn::Moments(..) => unreachable!("no file stores moments"),
        MeasureColumn::Distributions(values) => read_binaries(chunk, wanted, |bytes| {
            values.push(decode(bytes, Distribution::decode)?);
            Ok(())
        }),
    }
}

fn measure_len(column: &MeasureColumn) -> usize {
    match column {
        MeasureColumn::Integers(values) => values.len(),
        MeasureColumn::Uniques(values) => values.len(),
        MeasureColumn::Distributions(values) => values.len(),
        MeasureColumn::Moments(_, values) => values.len(),
    }
}

fn decode<T: Default>(bytes: Option<&[u8]>, decode: impl Fn(&[u8]) -> Option<T>) -> Result<T, FormatError> {
    match bytes {
        None => Ok(T::default()),
        Some(bytes) => decode(bytes).ok_or_else(|| "a sketch is malformed".into()),
    }
}
