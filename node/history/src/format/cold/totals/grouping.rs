//! Groupings of totals: their rows, and the chunk of each measure.
//!
//! | grouping | answers | counts and sums | visitors |
//! | --- | --- | --- | --- |
//! | the site | a range that has the whole slice | always | always |
//! | a field | its card, or a filter on it | always | a number, and sketches for fields with few keys |
//! | buckets | a chart, the ends of a range, another time zone | always | in a busy slice |
//! | a group of readers, and buckets | the same under a filter on that group | in a busy slice | in a busy slice |

use crate::format::SegmentError;
use crate::format::cold::codec::IN_PARTS;
use crate::format::cold::footer::{BucketsPlace, Chunk, Entries, FieldPart, IndexedSlice};
use crate::format::cold::section::SectionReader;
use crate::format::cold::slice::URL;
use prost::encoding::{decode_varint, encode_varint};
use tidemark_model::data::frames::measure::MeasureColumn;
use tidemark_model::data::frames::measure::unique::Unique;
use tidemark_model::data::schema::{Aggregate, Schema};

/// A field with more keys, such as the headline, has few visitors for each. Their sketches would be a copy of the events.
pub(super) const MAX_SKETCHED_KEYS: usize = 4_096;
/// The same limit for totals by key and bucket.
pub(in crate::format::cold) const MAX_BUCKET_KEYS: usize = 8;

/// Rows of some totals of a slice: one for each key, or one for each bucket of each key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::format::cold) struct Grouping {
    /// Not set for the whole site, which is like a single key.
    pub(in crate::format::cold) field: Option<usize>,
    pub(in crate::format::cold) by_bucket: bool,
}

impl Grouping {
    pub(in crate::format::cold) const SITE: Self = Self { field: None, by_bucket: false };

    pub(in crate::format::cold) const fn by_key(field: usize) -> Self {
        Self { field: Some(field), by_bucket: false }
    }

    pub(in crate::format::cold) const fn by_bucket(field: Option<usize>) -> Self {
        Self { field, by_bucket: true }
    }

    /// Returns true if its rows cannot be divided by shard.
    pub(in crate::format::cold) const fn lacks_shards(self) -> bool {
        !matches!(self.field, Some(URL))
    }
}

/// Place of one measure of some totals.
#[derive(Clone, Copy)]
pub(in crate::format::cold) struct TotalsColumn<'a> {
    pub(in crate::format::cold) chunk: Chunk,
    pub(in crate::format::cold) rows: &'a Entries,
    /// Position in the schema.
    pub(in crate::format::cold) measure: usize,
}

impl IndexedSlice {
    /// Returns the place of a measure of the schema, if the slice has it in this grouping.
    pub(in crate::format::cold) fn totals_column(
        &self,
        schema: &Schema,
        grouping: Grouping,
        measure: usize,
    ) -> Option<TotalsColumn<'_>> {
        let place = self.totals.as_ref()?;
        let aggregate = &schema.measures()[measure].aggregate;
        let at = measure as u8;
        let (chunk, rows) = match grouping {
            Grouping { field, by_bucket: true } => {
                let buckets = self.buckets(field)?;
                (buckets.chunk(aggregate, at)?, &buckets.entries)
            }
            Grouping { field: None, .. } => (Chunk::SiteTotals(at), &place.site),
            Grouping { field: Some(field), .. }
                if *aggregate == Aggregate::Unique && self.has_sketches(field) =>
            {
                (Chunk::KeySketches(field as u8, at, place.site.range.start as u32), &place.by_key[field])
            }
            Grouping { field: Some(field), .. } => {
                (Chunk::Field(field as u8, FieldPart::Totals(at)), &place.by_key[field])
            }
        };
        Some(TotalsColumn { chunk, rows, measure })
    }

    /// Returns the totals by bucket of a field's keys, or of the whole site.
    pub(in crate::format::cold) fn buckets(&self, field: Option<usize>) -> Option<&BucketsPlace> {
        self.totals.as_ref()?.by_bucket.iter().find(|place| place.field == field)
    }

    /// Returns true if the visitors of a field's keys are sketches, which merge. Otherwise they are only numbers.
    pub(in crate::format::cold) fn has_sketches(&self, field: usize) -> bool {
        self.totals.as_ref().is_some_and(|place| place.sketched_fields.contains(&(field as u32)))
            && self.keys[field].range.len() <= MAX_SKETCHED_KEYS
    }
}

impl BucketsPlace {
    /// Returns the chunk with the number of events of each row. A row with events is in an answer, even if no measure counts them.
    pub(in crate::format::cold) fn events_chunk(&self) -> Chunk {
        Chunk::BucketEvents(self.field.map(|field| field as u8))
    }

    /// Returns the chunk of a measure, if these totals have it.
    pub(in crate::format::cold) fn chunk(&self, aggregate: &Aggregate, measure: u8) -> Option<Chunk> {
        let field = self.field.map(|field| field as u8);
        match aggregate {
            Aggregate::Count | Aggregate::Sum(_) => Some(Chunk::BucketSums(field, measure)),
            Aggregate::Distribution(_) if field.is_some() => None,
            _ => self.has_sketches.then_some(Chunk::BucketSketches(
                field,
                measure,
                self.entries.range.start as u32,
            )),
        }
    }
}

impl SectionReader {
    /// Returns some rows of a column, which ascend. Visitors without sketches are integers.
    pub(in crate::format::cold) fn totals_at(
        &mut self,
        column: TotalsColumn<'_>,
        positions: &[u32],
    ) -> Result<MeasureColumn, SegmentError> {
        let TotalsColumn { chunk, rows, measure } = column;
        match chunk {
            Chunk::SiteTotals(_) => Ok(self.site_totals(measure, rows)?.pick(positions)),
            Chunk::BucketSketches(..) | Chunk::KeySketches(..) => {
                let bytes = self.bytes(chunk)?;
                let is_unique = matches!(
                    self.footer.schema().measures()[measure].aggregate,
                    Aggregate::Unique | Aggregate::Active
                );
                let Some(packed) = bytes.strip_prefix(&[IN_PARTS]).filter(|_| is_unique) else {
                    return Ok(self
                        .measure_column(chunk, &bytes, measure, rows.range.len())?
                        .pick(positions));
                };
                self.decoded_bytes += packed.len() as u64;
                let sets = unpack_sets(packed, positions)
                    .ok_or_else(|| self.invalid("its sketches are malformed"))?;
                Ok(MeasureColumn::Uniques(sets))
            }
            _ => Ok(MeasureColumn::Integers(self.numbers(chunk, rows)?.gather(positions))),
        }
    }
}

/// Encodes sets, each after its size, so that a reader can skip them. They would hardly compress.
pub(in crate::format::cold) fn pack_sets(sets: &[Unique]) -> Vec<u8> {
    let mut chunk = vec![IN_PARTS];
    let mut packed = Vec::new();
    for set in sets {
        set.pack(&mut packed);
        encode_varint(packed.len() as u64, &mut chunk);
        chunk.append(&mut packed);
    }
    chunk
}

fn unpack_sets(mut packed: &[u8], positions: &[u32]) -> Option<Vec<Unique>> {
    let mut sets = Vec::with_capacity(positions.len());
    let mut row = 0;
    while let Some(&wanted) = positions.get(sets.len()) {
        let size = usize::try_from(decode_varint(&mut packed).ok()?).ok()?;
        let bytes = packed.split_off(..size)?;
        if row == wanted {
            sets.push(Unique::unpack(bytes)?);
        }
        row += 1;
    }
    Some(sets)
}
