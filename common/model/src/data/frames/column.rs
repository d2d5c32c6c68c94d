//! Columns of unsigned integers, each as narrow as its largest value.
//!
//! Invariant: a column of zeros takes no memory, so a dimension or value that no event has is free.

mod packed;

use crate::data::frames::measure::make_room;
use packed::Packed;
use std::borrow::Cow;
use std::ops::Range;

/// Positions of some rows of a frame: a range, and further positions.
#[derive(Clone, Debug, Default)]
pub(crate) struct RowSet {
    pub(crate) range: Range<usize>,
    pub(crate) rest: Vec<u32>,
}

impl RowSet {
    pub(crate) fn len(&self) -> usize {
        self.range.len() + self.rest.len()
    }

    /// Returns the rows without the first `count` of them.
    pub(crate) fn skip(mut self, count: usize) -> Self {
        let in_range = count.min(self.range.len());
        self.range.start += in_range;
        self.rest.drain(..(count - in_range).min(self.rest.len()));
        self
    }

    /// Returns the first `count` rows.
    pub(crate) fn take(mut self, count: usize) -> Self {
        self.range.end = self.range.start + count.min(self.range.len());
        self.rest.truncate(count - self.range.len());
        self
    }

    /// Returns the position of one of the rows.
    pub(crate) fn position(&self, row: usize) -> u32 {
        row.checked_sub(self.range.len()).map_or((self.range.start + row) as u32, |at| self.rest[at])
    }

    /// Returns the positions in the order of the rows.
    pub(crate) fn positions(&self) -> impl Iterator<Item = u32> + '_ {
        (self.range.start as u32..self.range.end as u32).chain(self.rest.iter().copied())
    }

    fn read<T: Copy, U>(&self, values: &[T], convert: impl Fn(T) -> U) -> Vec<U> {
        let mut converted = Vec::with_capacity(self.len());
        converted.extend(values[self.range.clone()].iter().map(|&value| convert(value)));
        converted.extend(self.rest.iter().map(|&at| convert(values[at as usize])));
        converted
    }
}

/// Returns the positions of the values that pass. It has no branch on the result, which the processor cannot predict.
pub(crate) fn positions_where<T: Copy>(values: &[T], passes: impl Fn(T) -> bool) -> Vec<u32> {
    let mut positions = vec![0; values.len()];
    let mut len = 0;
    for (position, &value) in (0..).zip(values) {
        positions[len] = position;
        len += usize::from(passes(value));
    }
    positions.truncate(len);
    positions
}

/// Growing list of unsigned integers.
#[derive(Clone, Debug)]
pub(crate) enum Column {
    /// This many zeros.
    Zeros(usize),
    U8(Vec<u8>),
    U16(Vec<u16>),
    U32(Vec<u32>),
    U64(Vec<u64>),
    /// Cannot grow.
    Packed(Box<Packed>),
}

impl Default for Column {
    fn default() -> Self {
        Self::Zeros(0)
    }
}

impl Column {
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Zeros(len) => *len,
            Self::U8(values) => values.len(),
            Self::U16(values) => values.len(),
            Self::U32(values) => values.len(),
            Self::U64(values) => values.len(),
            Self::Packed(values) => values.len(),
        }
    }

    #[inline]
    pub(crate) fn get(&self, at: usize) -> u64 {
        match self {
            Self::Zeros(_) => 0,
            Self::U8(values) => values[at].into(),
            Self::U16(values) => values[at].into(),
            Self::U32(values) => values[at].into(),
            Self::U64(values) => values[at],
            Self::Packed(values) => values.get(at).into(),
        }
    }

    /// Appends values. If one of them is too large for the column, the column gets wider.
    pub(crate) fn extend(&mut self, values: impl Iterator<Item = u64> + Clone) {
        let (len, bits) = values.clone().fold((0, 0), |(len, bits), value| (len + 1, bits | value));
        self.widen(bits);
        match self {
            Self::Zeros(all) => *all += len,
            Self::U8(all) => append(all, len, values.map(|value| value as u8)),
            Self::U16(all) => append(all, len, values.map(|value| value as u16)),
            Self::U32(all) => append(all, len, values.map(|value| value as u32)),
            Self::U64(all) => append(all, len, values),
            Self::Packed(_) => unreachable!("only the columns of closed tables are packed"),
        }
    }

    pub(crate) fn extend_zeros(&mut self, len: usize) {
        match self {
            Self::Zeros(all) => *all += len,
            _ => self.extend(std::iter::repeat_n(0, len)),
        }
    }

    /// Packs a complete column, if that saves a quarter of its memory. A smaller saving is not worth unpacking it for each query.
    pub(crate) fn packed(self) -> Self {
        if matches!(self, Self::Zeros(_) | Self::U64(_) | Self::Packed(_)) {
            return self;
        }
        let packed = Packed::new(&self.ids(&self.all()), self.heap_bytes() / 4 * 3);
        packed.map_or(self, |packed| Self::Packed(Box::new(packed)))
    }

    fn widen(&mut self, bits: u64) {
        let fits = match self {
            Self::Zeros(_) => bits == 0,
            Self::U8(_) => bits <= u64::from(u8::MAX),
            Self::U16(_) => bits <= u64::from(u16::MAX),
            Self::U32(_) => bits <= u64::from(u32::MAX),
            Self::U64(_) | Self::Packed(_) => true,
        };
        if fits {
            return;
        }
        let values = self.values(&self.all());
        *self = match bits {
            0..=0xFF => Self::U8(values.iter().map(|&value| value as u8).collect()),
            0x100..=0xFFFF => Self::U16(values.iter().map(|&value| value as u16).collect()),
            0x1_0000..=0xFFFF_FFFF => Self::U32(values.iter().map(|&value| value as u32).collect()),
            _ => Self::U64(values.into_owned()),
        };
    }

    /// Returns the values of some rows as ids.
    ///
    /// The column must not contain values above `u32::MAX`.
    pub(crate) fn ids(&self, rows: &RowSet) -> Cow<'_, [u32]> {
        Cow::Owned(match self {
            Self::Zeros(_) => vec![0; rows.len()],
            Self::U8(values) => rows.read(values, u32::from),
            Self::U16(values) => rows.read(values, u32::from),
            Self::U32(values) if rows.rest.is_empty() => return Cow::Borrowed(&values[rows.range.clone()]),
            Self::U32(values) => rows.read(values, |value| value),
            Self::U64(values) => rows.read(values, |value| value as u32),
            Self::Packed(values) => values.read(rows),
        })
    }

    pub(crate) fn values(&self, rows: &RowSet) -> Cow<'_, [u64]> {
        Cow::Owned(match self {
            Self::Zeros(_) => vec![0; rows.len()],
            Self::U8(values) => rows.read(values, u64::from),
            Self::U16(values) => rows.read(values, u64::from),
            Self::U32(values) => rows.read(values, u64::from),
            Self::U64(values) if rows.rest.is_empty() => return Cow::Borrowed(&values[rows.range.clone()]),
            Self::U64(values) => rows.read(values, |value| value),
            Self::Packed(values) => values.read(rows),
        })
    }

    pub(crate) fn select(&self, rows: &RowSet) -> Self {
        match self {
            Self::Zeros(_) => Self::Zeros(rows.len()),
            Self::U8(values) => Self::U8(rows.read(values, |value| value)),
            Self::U16(values) => Self::U16(rows.read(values, |value| value)),
            Self::U32(values) => Self::U32(rows.read(values, |value| value)),
            Self::U64(values) => Self::U64(rows.read(values, |value| value)),
            Self::Packed(values) => Self::U32(values.read(rows)),
        }
    }

    /// Returns the positions of the rows with this value, from the row `from` on. That row has the position `first`.
    pub(crate) fn positions_of(&self, value: u32, from: usize, first: usize) -> Vec<u32> {
        /// Number of rows that are compared at once. Nearly all groups have no match.
        const GROUP: usize = 32;
        fn find<T: Copy + PartialEq>(values: &[T], value: T, first: usize) -> Vec<u32> {
            let mut positions = Vec::new();
            for (group, start) in values.chunks(GROUP).zip((first..).step_by(GROUP)) {
                if group.iter().fold(false, |any, &other| any | (other == value)) {
                    let matches = group.iter().zip(start as u32..).filter(|&(&other, _)| other == value);
                    positions.extend(matches.map(|(_, at)| at));
                }
            }
            positions
        }
        match self {
            Self::Zeros(len) if value == 0 => (first as u32..(first + len - from) as u32).collect(),
            Self::Zeros(_) => Vec::new(),
            Self::U8(values) => {
                let Ok(value) = u8::try_from(value) else { return Vec::new() };
                memchr::memchr_iter(value, &values[from..]).map(|at| (first + at) as u32).collect()
            }
            Self::U16(values) => {
                u16::try_from(value).map_or_else(|_| Vec::new(), |value| find(&values[from..], value, first))
            }
            Self::U32(values) => find(&values[from..], value, first),
            Self::U64(values) => find(&values[from..], value.into(), first),
            Self::Packed(_) => find(&self.ids(&self.all())[from..], value, first),
        }
    }

    pub(crate) fn all(&self) -> RowSet {
        RowSet { range: 0..self.len(), rest: Vec::new() }
    }

    pub(crate) fn is_zero(&self) -> bool {
        matches!(self, Self::Zeros(_))
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        match self {
            Self::Zeros(_) => 0,
            Self::U8(values) => values.capacity(),
            Self::U16(values) => values.capacity() * size_of::<u16>(),
            Self::U32(values) => values.capacity() * size_of::<u32>(),
            Self::U64(values) => values.capacity() * size_of::<u64>(),
            Self::Packed(values) => values.heap_bytes(),
        }
    }
}

fn append<T>(all: &mut Vec<T>, len: usize, values: impl Iterator<Item = T>) {
    make_room(all, len);
    all.extend(values);
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_column_returns_what_was_appended(
            parts in prop::collection::vec((prop::collection::vec(any::<u64>(), 0..9), 0..64_u32), 0..9),
            from in 0.0..1.0_f64,
        ) {
            let (mut column, mut expected) = (Column::default(), Vec::new());
            for (values, shift) in parts {
                let values = values.iter().map(|value| value >> shift);
                column.extend(values.clone());
                expected.extend(values);
            }
            prop_assert_eq!(column.len(), expected.len());
            prop_assert_eq!(&*column.values(&column.all()), expected.as_slice());
            // Some rows: a range, and every second row after it.
            let from = (expected.len() as f64 * from) as usize;
            let rest: Vec<u32> = (from as u32..expected.len() as u32).step_by(2).collect();
            let rows = RowSet { range: from / 2..from, rest };
            let expected: Vec<u64> = rows.positions().map(|at| expected[at as usize]).collect();
            prop_assert_eq!(&*column.values(&rows), expected.as_slice());
            let selected = column.select(&rows);
            prop_assert_eq!(&*selected.values(&selected.all()), expected.as_slice());
            let skipped = rows.clone().skip(expected.len() / 3);
            prop_assert_eq!(&*column.values(&skipped), &expected[expected.len() / 3..]);
            let (value, ids) = (selected.values(&selected.all()).first().copied().unwrap_or(0), column.values(&column.all()));
            if let Ok(value) = u32::try_from(value) {
                let expected: Vec<u32> = (7..).zip(&ids[ids.len() / 3..]).filter(|&(_, &id)| id == u64::from(value)).map(|(at, _)| at).collect();
                prop_assert_eq!(column.positions_of(value, ids.len() / 3, 7), expected);
            }
        }
    }

    #[test]
    fn zeros_take_no_memory_and_small_values_a_byte() {
        let mut column = Column::default();
        column.extend_zeros(1_000);
        assert_eq!((column.len(), column.heap_bytes()), (1_000, 0));
        column.extend([255].into_iter());
        column.extend_zeros(1);
        assert!(matches!(&column, Column::U8(values) if values[999..] == [0, 255, 0]));
        column.extend([256].into_iter());
        assert!(
            matches!(&column, Column::U16(values) if values.len() == 1_003 && values[1_000..] == [255, 0, 256])
        );
    }
}
