//! Decoded numbers of a chunk, each as narrow as the largest one.
//!
//! Owns: one loop for each width, so that a column of bytes is scanned as bytes.
//! Does not own: decompression (`codec`), the meaning of the numbers (`section`).

use std::borrow::Cow;
use std::ops::{BitOrAssign, Range, Shl};
use std::sync::Arc;

#[derive(Debug)]
enum Decoded {
    U8(Vec<u8>),
    U16(Vec<u16>),
    U32(Vec<u32>),
    U64(Vec<u64>),
}

/// Some consecutive numbers of a chunk. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Numbers(Arc<Decoded>, Range<usize>);

/// Evaluates an expression with the numbers as a slice of their own type.
macro_rules! with_slice {
    ($numbers:expr, |$slice:ident| $body:expr) => {
        with_slice!($numbers, $slice, $body, U8 U16 U32 U64)
    };
    ($numbers:expr, $slice:ident, $body:expr, $($width:ident)*) => {
        match &*$numbers.0 {
            $(Decoded::$width(all) => {
                let $slice = &all[$numbers.1.clone()];
                $body
            })*
        }
    };
}

impl Numbers {
    /// Joins the bytes of `len` numbers, which are stored by byte. Returns `None` if their size does not fit.
    pub(super) fn from_planes(planes: Vec<u8>, len: usize) -> Option<Self> {
        if !planes.len().is_multiple_of(len) {
            return None;
        }
        let decoded = match planes.len().checked_div(len).unwrap_or(0) {
            0 => Decoded::U8(vec![0; len]),
            1 => Decoded::U8(planes),
            2 => Decoded::U16(join(&planes, len)),
            3 | 4 => Decoded::U32(join(&planes, len)),
            5..=8 => Decoded::U64(join(&planes, len)),
            _ => return None,
        };
        Some(Self(Arc::new(decoded), 0..len))
    }

    /// Returns the numbers at these positions of the whole chunk.
    pub(super) fn part(&self, range: Range<usize>) -> Self {
        Self(Arc::clone(&self.0), range)
    }

    /// Returns the largest number, or 0.
    pub(super) fn max(&self) -> u64 {
        with_slice!(self, |numbers| wide(numbers.iter().copied().fold(0, Ord::max)))
    }

    /// Returns the largest number that is not at one of these positions.
    pub(super) fn max_except(&self, positions: &[u32]) -> u64 {
        with_slice!(self, |numbers| {
            let mut others = numbers.to_vec();
            for &at in positions {
                others[at as usize] = 0;
            }
            wide(others.into_iter().fold(0, Ord::max))
        })
    }

    /// Returns the sum up to each number; `None` if all together exceed `most`.
    pub(super) fn running_sums(&self, most: u32) -> Option<Vec<u32>> {
        // A chunk has too few numbers to overflow 64 bits with such ones.
        if self.max() > most.into() {
            return None;
        }
        let mut sums = vec![0; self.1.len()];
        let mut sum = 0;
        with_slice!(self, |numbers| {
            for (up_to, &number) in sums.iter_mut().zip(numbers) {
                sum += wide(number);
                *up_to = sum as u32;
            }
        });
        (sum <= most.into()).then_some(sums)
    }

    pub(super) fn to_wide(&self) -> Cow<'_, [u64]> {
        match &*self.0 {
            Decoded::U64(all) => Cow::Borrowed(&all[self.1.clone()]),
            _ => Cow::Owned(self.map(|number| number)),
        }
    }

    pub(super) fn map<T>(&self, mut convert: impl FnMut(u64) -> T) -> Vec<T> {
        with_slice!(self, |numbers| numbers.iter().map(|&number| convert(wide(number))).collect())
    }

    /// Converts the numbers at some positions.
    pub(super) fn gather<T>(&self, positions: &[u32], convert: impl Fn(u64) -> T) -> Vec<T> {
        with_slice!(self, |numbers| positions.iter().map(|&at| convert(wide(numbers[at as usize]))).collect())
    }

    /// Returns the positions whose number passes. `passes` has an entry for each number.
    pub(super) fn select(&self, passes: &[bool]) -> Vec<u32> {
        with_slice!(self, |numbers| passing_positions(numbers, passes))
    }

    /// The same among some positions.
    pub(super) fn filter(&self, positions: &mut Vec<u32>, passes: &[bool]) {
        let kept = with_slice!(self, |numbers| move_to_front(positions, numbers, passes));
        positions.truncate(kept);
    }
}

/// Returns the positions whose number passes. A byte counts them within a step, so that writing one needs neither a branch nor a check.
pub(super) fn passing_positions<T: Copy + Into<u64>>(numbers: &[T], passes: &[bool]) -> Vec<u32> {
    const STEP: usize = u8::MAX as usize;
    let mut positions = Vec::new();
    let mut found = [0; STEP + 1];
    for (numbers, first) in numbers.chunks(STEP).zip((0..).step_by(STEP)) {
        let mut count = 0_u8;
        for (position, &number) in (first..).zip(numbers) {
            found[usize::from(count)] = position;
            count += u8::from(passes[wide(number) as usize]);
        }
        positions.extend_from_slice(&found[..usize::from(count)]);
    }
    positions
}

/// Has no branch, because the processor cannot predict which numbers pass.
fn move_to_front<T: Copy + Into<u64>>(positions: &mut [u32], numbers: &[T], passes: &[bool]) -> usize {
    let mut kept = 0;
    for at in 0..positions.len() {
        let position = positions[at];
        positions[kept] = position;
        kept += usize::from(passes[wide(numbers[position as usize]) as usize]);
    }
    kept
}

fn wide(number: impl Into<u64>) -> u64 {
    number.into()
}

fn join<T: From<u8> + BitOrAssign + Shl<usize, Output = T>>(planes: &[u8], len: usize) -> Vec<T> {
    let mut numbers: Vec<T> = planes[..len].iter().map(|&byte| T::from(byte)).collect();
    for (byte, plane) in planes.chunks(len).enumerate().skip(1) {
        for (number, &bits) in numbers.iter_mut().zip(plane) {
            *number |= T::from(bits) << (8 * byte);
        }
    }
    numbers
}
