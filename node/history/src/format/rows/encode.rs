//! Values of the columns of rows.

use super::layout::{ColumnKind, DerivedNumber, FactColumn};
use super::reasons::format_reasons;
use super::row_slices::RowSlice;
use crate::format::WriteError;
use crate::format::parquet::chunk_writer::{ColumnValues, Values};
use std::cell::RefCell;
use std::ops::Range;
use tidemark_model::data::frames::measure::MeasureColumn;
use tidemark_model::data::frames::measure::distribution::Distribution;
use tidemark_model::data::frames::measure::unique::Unique;
use tidemark_model::data::frames::rows::{FactsRow, SegmentRows};
use tidemark_proto::v1;

/// Encoder of the columns of one row group.
pub struct RowGroupEncoder<'a> {
    rows: &'a SegmentRows,
    slice: RowSlice,
    sites: Vec<SiteRanges>,
}

/// Positions of a site's facts and rows.
struct SiteRanges {
    site: u32,
    facts: Range<usize>,
    rows: Range<usize>,
}

impl<'a> RowGroupEncoder<'a> {
    /// Creates an encoder for a slice of rows that `check` has accepted.
    pub fn new(rows: &'a SegmentRows, slice: RowSlice) -> Self {
        let mut facts = slice.facts.start;
        let mut row = slice.rows.start;
        let of_facts = &rows.facts[..slice.facts.end];
        let of_rows = &rows.site[..slice.rows.end];
        let mut sites = Vec::new();
        loop {
            let next = [of_facts.get(facts).map(|facts| facts.site), of_rows.get(row).copied()];
            let Some(site) = next.into_iter().flatten().min() else { break };
            let first = (facts, row);
            facts += of_facts[facts..].iter().take_while(|facts| facts.site == site).count();
            row += of_rows[row..].iter().take_while(|&&row_site| row_site == site).count();
            sites.push(SiteRanges { site, facts: first.0..facts, rows: first.1..row });
        }
        Self { rows, slice, sites }
    }

    /// Returns the number of rows, without the facts.
    pub(crate) fn row_count(&self) -> usize {
        self.slice.rows.len()
    }

    /// Returns the positions of each site's rows.
    pub(crate) fn sites(&self) -> Vec<v1::SiteRows> {
        let site_rows = |ranges: &SiteRanges| v1::SiteRows {
            site: self.rows.sites[ranges.site as usize].clone(),
            first: (ranges.facts.start + ranges.rows.start - self.slice.facts.start - self.slice.rows.start)
                as u32,
            facts: ranges.facts.len() as u32,
            rows: ranges.rows.len() as u32,
        };
        self.sites.iter().map(site_rows).collect()
    }

    /// Returns the values of a column. Fails if a measure has another type than its column.
    pub fn column(&self, kind: ColumnKind) -> Result<ColumnValues<'_>, WriteError> {
        let rows = self.rows;
        Ok(match kind {
            ColumnKind::Time => self.integers(
                |facts| Some(facts.bucket.time().as_unix_ms() as u64),
                |row| Some(rows.bucket[row].time().as_unix_ms() as u64),
            ),
            ColumnKind::Site => {
                let (present, ids) = self.each(|facts| Some(facts.site), |row| Some(rows.site[row]));
                ColumnValues { present, values: Values::Texts(&rows.sites, ids) }
            }
            ColumnKind::Url => {
                let (present, ids) = self.each(|_| None, |row| Some(rows.url[row]));
                ColumnValues { present, values: Values::Texts(&rows.urls, ids) }
            }
            ColumnKind::Dimension(at) => {
                let column = &rows.dimensions[at];
                let (present, ids) = self.each(|_| None, |row| Some(column[row]).filter(|&id| id != 0));
                ColumnValues { present, values: Values::Texts(&rows.values[at], ids) }
            }
            ColumnKind::Integers(at) | ColumnKind::Derived(at, DerivedNumber::Estimate) => {
                match &rows.measures[at] {
                    MeasureColumn::Integers(values) => {
                        self.integers(|_| None, |row| Some(values.get(row).copied().unwrap_or_default()))
                    }
                    MeasureColumn::Uniques(values) => {
                        self.integers(|_| None, |row| Some(values.get(row).map_or(0, Unique::count)))
                    }
                    MeasureColumn::Distributions(_) | MeasureColumn::Moments(..) => return Err(OTHER_TYPE),
                }
            }
            ColumnKind::Derived(at, derived) => {
                let MeasureColumn::Distributions(values) = &rows.measures[at] else { return Err(OTHER_TYPE) };
                self.integers(|_| None, |row| derive(derived, values.get(row)?))
            }
            ColumnKind::Sketches(at) => {
                self.binaries(|_, _| {}, |row, out| encode(&rows.measures[at], row, out))
            }
            ColumnKind::Fact(FactColumn::Reasons) => self.binaries(
                |facts, out| {
                    out.extend(format_reasons(&facts.facts.rejected).unwrap_or_default().into_bytes());
                },
                |_, _| {},
            ),
            ColumnKind::Fact(fact) => self.integers(|facts| number(fact, facts), |_| None),
        })
    }

    fn integers(
        &self,
        of_facts: impl FnMut(&FactsRow) -> Option<u64>,
        of_row: impl FnMut(usize) -> Option<u64>,
    ) -> ColumnValues<'_> {
        let (present, values) = self.each(of_facts, of_row);
        ColumnValues { present, values: Values::Integers(values) }
    }

    /// Returns a column of bytes. An empty value is NULL.
    fn binaries(
        &self,
        of_facts: impl Fn(&FactsRow, &mut Vec<u8>),
        of_row: impl Fn(usize, &mut Vec<u8>),
    ) -> ColumnValues<'_> {
        let bytes = RefCell::new(Vec::new());
        let append = |write: &dyn Fn(&mut Vec<u8>)| {
            let mut bytes = bytes.borrow_mut();
            let before = bytes.len();
            write(&mut bytes);
            (bytes.len() > before).then_some(bytes.len())
        };
        let (present, ends) =
            self.each(|facts| append(&|out| of_facts(facts, out)), |row| append(&|out| of_row(row, out)));
        ColumnValues { present, values: Values::Binaries(bytes.into_inner(), ends) }
    }

    /// Returns for each row of the file if it has a value, and all values.
    fn each<T>(
        &self,
        of_facts: impl FnMut(&FactsRow) -> Option<T>,
        mut of_row: impl FnMut(usize) -> Option<T>,
    ) -> (Vec<bool>, Vec<T>) {
        let len = self.slice.rows.len() + self.slice.facts.len();
        let mut present = Vec::with_capacity(len);
        let mut values = Vec::with_capacity(len);
        let mut of_facts = of_facts;
        for ranges in &self.sites {
            let facts = self.rows.facts[ranges.facts.clone()].iter();
            for value in facts.map(&mut of_facts).chain(ranges.rows.clone().map(&mut of_row)) {
                present.push(value.is_some());
                values.extend(value);
            }
        }
        (present, values)
    }
}

const OTHER_TYPE: WriteError = WriteError::Rows("a measure has another type than its column");

/// Checks the invariants of rows that readers rely on.
pub(crate) fn check(rows: &SegmentRows) -> Result<(), WriteError> {
    let len = rows.len();
    let dimensions = rows.schema.dimensions().len();
    let lengths = rows.url.len() == len
        && rows.bucket.len() == len
        && rows.dimensions.iter().all(|column| column.len() == len)
        && rows.measures.iter().all(|column| measure_len(column) <= len);
    let widths = rows.dimensions.len() == dimensions
        && rows.values.len() == dimensions
        && rows.measures.len() == rows.schema.measures().len();
    if !lengths || !widths {
        return Err(WriteError::Rows("columns have different lengths"));
    }
    if len.saturating_add(rows.facts.len()) > u32::MAX as usize {
        return Err(WriteError::Rows("there are more than 2^32 rows"));
    }
    let within = |ids: &[u32], texts: &[String]| ids.iter().all(|&id| (id as usize) < texts.len());
    let ids_are_valid = within(&rows.site, &rows.sites)
        && within(&rows.url, &rows.urls)
        && rows.dimensions.iter().zip(&rows.values).all(|(ids, values)| within(ids, values))
        && rows.facts.iter().all(|facts| (facts.site as usize) < rows.sites.len());
    if !ids_are_valid {
        return Err(WriteError::Rows("a row has a text that is not in its dictionary"));
    }
    if !rows.site.is_sorted() || !rows.facts.is_sorted_by_key(|facts| facts.site) {
        return Err(WriteError::Rows("rows or facts do not ascend by site"));
    }
    if !rows.sites.is_sorted_by(|a, b| a < b) {
        return Err(WriteError::Rows("sites do not ascend"));
    }
    if rows.values.iter().any(|values| values.first().is_some_and(|first| !first.is_empty())) {
        return Err(WriteError::Rows("the first value of a dimension is not the empty one"));
    }
    Ok(())
}

fn measure_len(column: &MeasureColumn) -> usize {
    match column {
        MeasureColumn::Integers(values) => values.len(),
        MeasureColumn::Uniques(values) => values.len(),
        MeasureColumn::Distributions(values) => values.len(),
        MeasureColumn::Moments(_, values) => values.len(),
    }
}

fn number(fact: FactColumn, row: &FactsRow) -> Option<u64> {
    let facts = &row.facts;
    match fact {
        FactColumn::Shard => Some(row.shard.get().into()),
        FactColumn::Counted => Some(facts.counted),
        FactColumn::Late => Some(facts.late),
        FactColumn::Duplicate => Some(facts.duplicate),
        FactColumn::Rejected => {
            Some(facts.rejected.values().fold(0_u64, |sum, &events| sum.saturating_add(events)))
        }
        FactColumn::Newest => facts.newest_event_ms.map(|time| time as u64),
        FactColumn::Reasons => None,
    }
}

fn derive(derived: DerivedNumber, values: &Distribution) -> Option<u64> {
    if matches!(values, Distribution::Empty) {
        return None;
    }
    match derived {
        DerivedNumber::Count | DerivedNumber::Estimate => Some(values.count()),
        DerivedNumber::Sum => Some(values.sum()),
        DerivedNumber::Max => values.max(),
        DerivedNumber::Percentile(percent) => {
            let quantile = f64::from(percent) / 100.0;
            let count = values.count() as f64;
            // Of few values, the percentile is the largest. Most rows have few, and need no sorting.
            let is_largest = !values.is_estimated() && quantile * count > count - 1.0;
            if is_largest { values.max() } else { values.quantile(quantile) }
        }
    }
}

/// Appends the sketch of a row, or nothing if it is empty.
fn encode(column: &MeasureColumn, row: usize, out: &mut Vec<u8>) {
    match column {
        MeasureColumn::Uniques(values) => match values.get(row) {
            None | Some(Unique::Empty) => {}
            Some(value) => value.encode(out),
        },
        MeasureColumn::Distributions(values) => match values.get(row) {
            None | Some(Distribution::Empty) => {}
            Some(value) => value.encode(out),
        },
        MeasureColumn::Integers(_) | MeasureColumn::Moments(..) => {}
    }
}
