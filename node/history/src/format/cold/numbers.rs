//! Decompressed numbers of a chunk, still in planes: the lowest byte of all numbers, then the next one.

use super::bitmap::Bitmap;
use bytes::Bytes;
use std::ops::{BitOrAssign, Range, Shl};

/// Numbers up to which a search for each is faster than a lookup for each position.
const FEW_NUMBERS: usize = 4;

/// Some consecutive numbers of a chunk. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Numbers {
    planes: Bytes,
    /// Numbers of the whole chunk, and at least 1.
    stride: usize,
    range: Range<usize>,
}

trait Integer: Copy + From<u8> + From<u16> + BitOrAssign + Shl<usize, Output = Self> {}
impl Integer for u32 {}
impl Integer for u64 {}

impl Numbers {
    /// Takes the planes of `len` numbers. Returns `None` if their size does not fit.
    pub(super) fn from_planes(planes: Bytes, len: usize) -> Option<Self> {
        let fits = planes.len().is_multiple_of(len) && planes.len() <= len * size_of::<u64>();
        fits.then(|| Self { planes, stride: len.max(1), range: 0..len })
    }

    /// Returns the numbers at these positions of the whole chunk.
    pub(super) fn part(&self, range: Range<usize>) -> Self {
        Self { range, ..self.clone() }
    }

    pub(super) fn are_zeros(&self) -> bool {
        self.planes().flatten().all(|&byte| byte == 0)
    }

    pub(super) fn to_wide(&self) -> Vec<u64> {
        self.join()
    }

    /// Returns all numbers; `None` if they have more than 32 bits.
    pub(super) fn to_narrow(&self) -> Option<Vec<u32>> {
        self.are_narrow().then(|| self.join())
    }

    /// Returns the numbers at some positions.
    pub(super) fn gather(&self, positions: &[u32]) -> Vec<u64> {
        self.join_at(positions)
    }

    /// The same; `None` if they have more than 32 bits.
    pub(super) fn gather_narrow(&self, positions: &[u32]) -> Option<Vec<u32>> {
        self.are_narrow().then(|| self.join_at(positions))
    }

    /// Returns the largest number that is not at one of these positions.
    pub(super) fn max_except(&self, positions: &[u32]) -> u64 {
        let mut others = self.to_wide();
        for &at in positions {
            others[at as usize] = 0;
        }
        others.into_iter().fold(0, Ord::max)
    }

    /// Returns the sum up to each number; `None` if all together exceed `most`.
    pub(super) fn running_sums(&self, most: u32) -> Option<Vec<u32>> {
        // A chunk has too few numbers to overflow 64 bits.
        let mut sum = 0_u64;
        let mut add = |number: u32| {
            sum += u64::from(number);
            sum as u32
        };
        let sums: Vec<u32> = match self.planes().collect::<Vec<_>>()[..] {
            [only] => only.iter().map(|&byte| add(byte.into())).collect(),
            [low, high] => low
                .iter()
                .zip(high)
                .map(|(&low, &high)| add(u16::from_le_bytes([low, high]).into()))
                .collect(),
            _ => self.to_narrow()?.into_iter().map(add).collect(),
        };
        (sum <= u64::from(most)).then_some(sums)
    }

    /// Returns the positions of a number.
    pub(super) fn find(&self, number: u32) -> Bitmap {
        let bytes = u64::from(number).to_le_bytes();
        if bytes[self.planes().len()..].iter().any(|&byte| byte != 0) {
            return Bitmap::empty(self.range.len());
        }
        let mut positions = Bitmap::full(self.range.len());
        for (plane, wanted) in self.planes().zip(bytes) {
            positions.intersect(&Bitmap::from_values(plane, |byte| byte == wanted));
        }
        positions
    }

    /// Returns the positions of some of the numbers below `count`; `None` if the numbers have more than 32 bits. `wanted` ascends.
    pub(super) fn find_all(&self, wanted: &[u32], count: usize) -> Option<Bitmap> {
        if wanted.len() <= FEW_NUMBERS.min(count / 2) {
            return Some(self.find_each(wanted.iter().copied()));
        }
        let mut is_wanted = vec![false; count.max(1 << u8::BITS)];
        for &number in wanted {
            is_wanted[number as usize] = true;
        }
        if count - wanted.len() <= FEW_NUMBERS {
            let mut positions = Bitmap::full(self.range.len());
            positions
                .subtract(&self.find_each((0..count as u32).filter(|&number| !is_wanted[number as usize])));
            return Some(positions);
        }
        if let ([plane], Some(by_byte)) =
            (&self.planes().collect::<Vec<_>>()[..], is_wanted.first_chunk::<256>())
        {
            return Some(Bitmap::from_lookups(plane, |byte| by_byte[usize::from(byte)]));
        }
        Some(Bitmap::from_lookups(&self.to_narrow()?, |number| {
            is_wanted.get(number as usize).copied().unwrap_or(false)
        }))
    }

    /// Returns the positions whose number differs from the one before.
    pub(super) fn changes(&self) -> Bitmap {
        let mut marks = vec![0_u8; self.range.len() + 1];
        for plane in self.planes() {
            for ((mark, byte), next) in
                marks[1..].iter_mut().zip(plane).zip(plane.get(1..).unwrap_or_default())
            {
                *mark |= byte ^ next;
            }
        }
        Bitmap::from_values(&marks[..self.range.len()], |mark| mark != 0)
    }

    fn find_each(&self, numbers: impl Iterator<Item = u32>) -> Bitmap {
        let mut positions = Bitmap::empty(self.range.len());
        for number in numbers {
            positions.unite(&self.find(number));
        }
        positions
    }

    fn planes(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        self.planes.chunks_exact(self.stride).map(|plane| &plane[self.range.clone()])
    }

    fn are_narrow(&self) -> bool {
        self.planes().len() <= size_of::<u32>()
    }

    fn join<T: Integer>(&self) -> Vec<T> {
        join(self.range.len(), self.planes().map(|plane| plane.iter().copied()))
    }

    fn join_at<T: Integer>(&self, positions: &[u32]) -> Vec<T> {
        // Many columns have two planes, and one loop for both is faster.
        if let [low, high] = self.planes().collect::<Vec<_>>()[..] {
            let high = &high[..low.len()];
            return positions
                .iter()
                .map(|&at| T::from(u16::from_le_bytes([low[at as usize], high[at as usize]])))
                .collect();
        }
        join(positions.len(), self.planes().map(|plane| positions.iter().map(move |&at| plane[at as usize])))
    }
}

fn join<T: Integer>(len: usize, mut planes: impl Iterator<Item = impl Iterator<Item = u8>>) -> Vec<T> {
    let Some(lowest) = planes.next() else { return vec![T::from(0_u8); len] };
    let mut numbers: Vec<T> = lowest.map(T::from).collect();
    for (byte, plane) in (1_usize..).zip(planes) {
        for (number, bits) in numbers.iter_mut().zip(plane) {
            *number |= T::from(bits) << (8 * byte);
        }
    }
    numbers
}

/// Returns true if all numbers are below a limit. It does not stop early, so that the compiler uses vector instructions.
pub(super) fn are_below(numbers: &[u32], limit: usize) -> bool {
    numbers.iter().fold(true, |are_below, &number| are_below & (number < limit as u32))
}

pub(super) fn gather<T: Copy>(column: &[T], positions: &[u32]) -> Vec<T> {
    positions.iter().map(|&at| column[at as usize]).collect()
}

#[cfg(test)]
mod tests {
    use super::super::codec::{Encoder, decode_numbers};
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn planes_are_filtered_and_gathered_like_plain_numbers(
            small in prop::collection::vec(0..5_u64, 1..200),
            factor in prop::sample::select(vec![0_u64, 1, 128]),
            listed in prop::collection::vec(prop::sample::select(vec![0_u32, 1, 2, 5, 6, 128, 256, 512]), 0..12),
            is_negated: bool,
        ) {
            let plain: Vec<u64> = small.iter().map(|number| number * factor).collect();
            let chunk = Encoder::new().unwrap().numbers(&plain).unwrap();
            let numbers = decode_numbers(chunk.into(), plain.len()).unwrap().part(1..plain.len());
            let plain = &plain[1..];
            let wanted: Vec<u32> = (0..513).filter(|number| listed.contains(number) != is_negated).collect();
            let expected: Vec<u32> = (0..plain.len() as u32).filter(|&at| wanted.contains(&(plain[at as usize] as u32))).collect();
            prop_assert_eq!(&numbers.find_all(&wanted, 513).unwrap().positions(), &expected);
            prop_assert_eq!(numbers.gather(&expected), gather(plain, &expected));
        }
    }
}
