//! Sketch of distinct visitors.
//!
//! The sketch is a mergeable set of 64-bit hashes. It counts exactly up to `EXACT_MAX` hashes, and with HyperLogLog beyond.
//!
//! Invariants:
//! * The value is a function of the set of inserted hashes. Order, repetition and the way of merging do not matter. Anonymous visitors are the
//!   exception: like counts, they must be added once.
//! * Small sets are small: a single hash needs no heap memory, and registers exist only beyond `EXACT_MAX` hashes.
//!
//! Sources: Flajolet et al., "HyperLogLog" (2007), for the registers; Ertl, "New cardinality estimation algorithms
//! for HyperLogLog sketches" (2017), algorithm 6, for the estimate, which needs no bias tables and no threshold.

mod packed;
mod pending;

pub use pending::PendingHashes;

use crate::data::wire::{put_varint, take_varint};
use smallvec::SmallVec;

/// Largest number of hashes that are stored individually and counted exactly. They take as much memory as the registers.
pub const EXACT_MAX: usize = REGISTERS / size_of::<u64>();
/// Number of hash bits that select a register.
const PRECISION: u32 = 14;
/// Number of registers, of one byte each.
const REGISTERS: usize = 1 << PRECISION;
/// Largest value of a register.
const MAX_RANK: usize = 64 - PRECISION as usize + 1;
/// Number of hashes that fit into one heap block of 32 bytes, together with their count.
const INLINE_MAX: usize = 3;
/// Number of hashes up to which inserting each into a much larger set is faster than a copy of both.
const SINGLY_MAX: usize = 32;
/// Standard error of the estimate: 1.04 / sqrt(2^14).
pub const STANDARD_ERROR: f64 = 0.0081;

/// Set of hashes that counts its elements.
#[derive(Debug, Default, PartialEq, Eq)]
pub enum Unique {
    /// No hash.
    #[default]
    Empty,
    /// One hash.
    One(u64),
    /// 2 to [`EXACT_MAX`] hashes, ascending.
    // Boxed to keep the enum at 16 bytes: a frame has one set per row, and nearly all of them have a single hash.
    Exact(Box<SmallVec<u64, INLINE_MAX>>),
    /// More hashes, as HyperLogLog registers.
    Registers(Box<[u8; REGISTERS]>),
    /// Number of anonymous visitors, who are in no other set. Such numbers add up.
    Counted(u64),
    /// The same, and a set of hashes.
    Mixed(Box<(u64, Self)>),
}

const _: () = assert!(size_of::<Unique>() == 16);
const _: () = assert!(size_of::<SmallVec<u64, INLINE_MAX>>() == 32);

/// Implemented manually, because the `clone` of `SmallVec` copies one element at a time and allocates the next power of two.
impl Clone for Unique {
    fn clone(&self) -> Self {
        match self {
            Self::Empty => Self::Empty,
            Self::One(hash) => Self::One(*hash),
            Self::Exact(hashes) => Self::Exact(Box::new(SmallVec::from(hashes.as_slice()))),
            Self::Registers(registers) => Self::Registers(registers.clone()),
            Self::Counted(visitors) => Self::Counted(*visitors),
            Self::Mixed(both) => Self::Mixed(both.clone()),
        }
    }
}

impl Unique {
    /// Adds a hash. All of its bits must be well distributed.
    #[inline]
    pub fn insert(&mut self, hash: u64) {
        match self {
            Self::Registers(registers) => observe(registers, hash),
            _ => self.insert_in_any_form(hash),
        }
    }

    fn insert_in_any_form(&mut self, hash: u64) {
        match self {
            Self::Registers(registers) => observe(registers, hash),
            Self::Counted(_) | Self::Mixed(_) => self.hashes_mut().insert(hash),
            Self::Empty => *self = Self::One(hash),
            Self::One(only) if *only == hash => {}
            Self::One(only) => {
                *self = Self::Exact(Box::new(SmallVec::from([hash.min(*only), hash.max(*only)])));
            }
            Self::Exact(hashes) => {
                let Err(at) = hashes.binary_search(&hash) else { return };
                if hashes.len() < EXACT_MAX {
                    hashes.insert(at, hash);
                } else {
                    let mut registers = registers_of(hashes);
                    observe(&mut registers, hash);
                    *self = Self::Registers(registers);
                }
            }
        }
    }

    /// Adds all hashes of `other`.
    pub fn merge(&mut self, other: &Self) {
        match (&mut *self, other) {
            (_, Self::Empty) => {}
            (_, Self::One(hash)) => self.insert(*hash),
            (_, Self::Counted(visitors)) => self.add_anonymous(*visitors),
            (_, Self::Mixed(both)) => {
                self.add_anonymous(both.0);
                self.merge(&both.1);
            }
            (Self::Counted(_) | Self::Mixed(_), _) => self.hashes_mut().merge(other),
            (Self::Registers(mine), Self::Registers(theirs)) => {
                for (mine, theirs) in mine.iter_mut().zip(theirs.iter()) {
                    *mine = (*mine).max(*theirs);
                }
            }
            (Self::Registers(mine), Self::Exact(hashes)) => {
                for &hash in hashes.iter() {
                    observe(mine, hash);
                }
            }
            (Self::Empty, _) => *self = other.clone(),
            (Self::Exact(mine), Self::Exact(theirs)) if theirs.len() <= SINGLY_MAX.min(mine.len() / 4) => {
                for &hash in theirs.iter() {
                    self.insert(hash);
                }
            }
            (Self::One(_) | Self::Exact(_), Self::Registers(theirs)) => {
                let mut registers = theirs.clone();
                for &hash in self.exact() {
                    observe(&mut registers, hash);
                }
                *self = Self::Registers(registers);
            }
            (Self::One(_) | Self::Exact(_), Self::Exact(theirs)) => {
                *self = Self::from_ascending(union(self.exact(), theirs))
            }
        }
    }

    /// Adds visitors who are in no other set.
    pub fn add_anonymous(&mut self, visitors: u64) {
        match self {
            _ if visitors == 0 => {}
            Self::Empty => *self = Self::Counted(visitors),
            Self::Counted(count) => *count = count.saturating_add(visitors),
            Self::Mixed(both) => both.0 = both.0.saturating_add(visitors),
            Self::One(_) | Self::Exact(_) | Self::Registers(_) => {
                *self = Self::Mixed(Box::new((visitors, std::mem::take(self))));
            }
        }
    }

    /// Returns the part without anonymous visitors. The caller adds a hash to it.
    fn hashes_mut(&mut self) -> &mut Self {
        if let Self::Counted(visitors) = *self {
            *self = Self::Mixed(Box::new((visitors, Self::Empty)));
        }
        match self {
            Self::Mixed(both) => &mut both.1,
            hashes => hashes,
        }
    }

    /// Returns the number of distinct hashes: exact up to [`EXACT_MAX`], and estimated beyond.
    pub fn count(&self) -> u64 {
        match self {
            Self::Empty => 0,
            Self::One(_) => 1,
            Self::Exact(hashes) => hashes.len() as u64,
            Self::Registers(registers) => estimate(registers).round() as u64,
            Self::Counted(visitors) => *visitors,
            Self::Mixed(both) => both.0.saturating_add(both.1.count()),
        }
    }

    /// Returns true if [`count`](Self::count) is an estimate.
    pub fn is_estimated(&self) -> bool {
        match self {
            Self::Mixed(both) => both.1.is_estimated(),
            _ => matches!(self, Self::Registers(_)),
        }
    }

    /// Returns the size on the heap in bytes.
    pub fn heap_bytes(&self) -> usize {
        match self {
            Self::Empty | Self::One(_) | Self::Counted(_) => 0,
            Self::Mixed(both) => size_of_val(&**both) + both.1.heap_bytes(),
            Self::Exact(hashes) => {
                let hashes_bytes = if hashes.spilled() { hashes.capacity() * size_of::<u64>() } else { 0 };
                size_of_val(&**hashes) + hashes_bytes
            }
            Self::Registers(_) => REGISTERS,
        }
    }

    /// Appends the encoded set. Equal sets have equal bytes.
    ///
    /// There are three forms. Up to [`EXACT_MAX`] hashes: their number as a varint, and the hashes, ascending, 8 bytes little-endian each. Dense
    /// registers: the tag `EXACT_MAX + 1`, and all registers. Sparse registers, if that is shorter: the tag `EXACT_MAX + 2`, the number of set
    /// registers as a varint, and for each of them the number of empty registers before it (varint) and its value (one byte).
    /// Anonymous visitors precede these forms: the tag `EXACT_MAX + 3`, and their number as a varint.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let (anonymous, hashes) = match self {
            Self::Counted(visitors) => (*visitors, &Self::Empty),
            Self::Mixed(both) => (both.0, &both.1),
            hashes => (0, hashes),
        };
        if anonymous > 0 {
            put_varint(ENCODED_ANONYMOUS, out);
            put_varint(anonymous, out);
        }
        hashes.encode_hashes(out);
    }

    fn encode_hashes(&self, out: &mut Vec<u8>) {
        let Self::Registers(registers) = self else {
            let hashes = self.exact();
            put_varint(hashes.len() as u64, out);
            for hash in hashes {
                out.extend(hash.to_le_bytes());
            }
            return;
        };
        let set = count_set(registers);
        // A distance takes one or two bytes, so a set register takes at most three.
        if set * 3 >= REGISTERS {
            put_varint(ENCODED_DENSE, out);
            out.extend(registers.iter());
            return;
        }
        put_varint(ENCODED_SPARSE, out);
        put_varint(set as u64, out);
        let mut next = 0;
        for (first, ranks) in (0..).step_by(64).zip(registers.as_chunks().0) {
            let mut bitmap = set_registers(ranks);
            while bitmap != 0 {
                let slot = first + bitmap.trailing_zeros() as usize;
                put_varint((slot - next) as u64, out);
                out.push(registers[slot]);
                next = slot + 1;
                bitmap &= bitmap - 1;
            }
        }
    }

    /// Decodes the output of [`encode`](Self::encode); `None` if the input is malformed.
    pub fn decode(input: &[u8]) -> Option<Self> {
        let mut rest = input;
        if take_varint(&mut rest)? != ENCODED_ANONYMOUS {
            return Self::decode_hashes(input);
        }
        let anonymous = take_varint(&mut rest)?;
        let mut set = Self::decode_hashes(rest)?;
        set.add_anonymous(anonymous);
        Some(set)
    }

    fn decode_hashes(mut input: &[u8]) -> Option<Self> {
        let tag = take_varint(&mut input)?;
        let decoded = match tag {
            ENCODED_DENSE => {
                let (registers, rest) = input.split_at_checked(REGISTERS)?;
                input = rest;
                let registers: Box<[u8; REGISTERS]> =
                    registers.to_vec().into_boxed_slice().try_into().ok()?;
                Self::Registers(registers)
            }
            ENCODED_SPARSE => Self::Registers(decode_sparse(&mut input)?),
            len => {
                let len = usize::try_from(len).ok().filter(|&len| len <= EXACT_MAX)?;
                let (hashes, rest) = input.split_at_checked(len * 8)?;
                input = rest;
                let hashes: Vec<u64> =
                    hashes.as_chunks::<8>().0.iter().map(|&hash| u64::from_le_bytes(hash)).collect();
                if !hashes.is_sorted_by(|a, b| a < b) {
                    return None;
                }
                Self::from_ascending(hashes)
            }
        };
        let valid = match &decoded {
            Self::Registers(registers) => usize::from(registers.iter().copied().fold(0, u8::max)) <= MAX_RANK,
            _ => true,
        };
        (input.is_empty() && valid).then_some(decoded)
    }

    /// Adds hashes in any order, and empties the list.
    pub fn insert_all(&mut self, more: &mut Vec<u64>) {
        if matches!(self, Self::Counted(_) | Self::Mixed(_)) {
            if !more.is_empty() {
                self.hashes_mut().insert_all(more);
            }
            return;
        }
        if let Self::Registers(registers) = self {
            for hash in more.drain(..) {
                observe(registers, hash);
            }
            return;
        }
        if let Some(registers) = registers_of_many(self.exact(), more) {
            *self = Self::Registers(registers);
        } else {
            more.sort_unstable();
            more.dedup();
            *self = Self::from_ascending(union(self.exact(), more));
        }
        more.clear();
        if let Self::Registers(_) = self {
            // No more hashes are deferred for this set.
            more.shrink_to_fit();
        }
    }

    fn exact(&self) -> &[u64] {
        match self {
            Self::One(hash) => std::slice::from_ref(hash),
            Self::Exact(hashes) => hashes,
            Self::Empty | Self::Registers(_) | Self::Counted(_) | Self::Mixed(_) => &[],
        }
    }

    fn from_ascending(hashes: Vec<u64>) -> Self {
        match hashes.len() {
            0 => Self::Empty,
            1 => Self::One(hashes[0]),
            // A copy is stored inline, even if the list has more capacity.
            len if len <= INLINE_MAX => Self::Exact(Box::new(SmallVec::from(&hashes[..]))),
            len if len <= EXACT_MAX => Self::Exact(Box::new(hashes.into())),
            _ => Self::Registers(registers_of(&hashes)),
        }
    }
}

/// Returns the registers of two lists, if they prove that these have more than [`EXACT_MAX`] distinct hashes. This is faster than sorting them.
fn registers_of_many(first: &[u64], second: &[u64]) -> Option<Box<[u8; REGISTERS]>> {
    if first.len() + second.len() <= EXACT_MAX {
        return None;
    }
    let mut registers = registers_of(first);
    for &hash in second {
        observe(&mut registers, hash);
    }
    (count_set(&registers) > EXACT_MAX).then_some(registers)
}

fn count_set(registers: &[u8; REGISTERS]) -> usize {
    registers.iter().map(|&rank| u16::from(rank > 0)).sum::<u16>().into()
}

const ENCODED_DENSE: u64 = EXACT_MAX as u64 + 1;
const ENCODED_SPARSE: u64 = EXACT_MAX as u64 + 2;
const ENCODED_ANONYMOUS: u64 = EXACT_MAX as u64 + 3;

/// Returns a bit for each register that is set. It tests eight at a time, because the processor cannot predict a branch on each.
fn set_registers(ranks: &[u8; 64]) -> u64 {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    /// Moves the lowest bit of each byte into the highest byte.
    const GATHER: u64 = 0x0102_0408_1020_4080;
    ranks.as_chunks().0.iter().rfold(0, |bitmap, &ranks| {
        // Ranks are below 128, so the sum carries into no other byte.
        let is_set = u64::from_le_bytes(ranks).wrapping_add(0x7F * ONES) >> 7 & ONES;
        bitmap << 8 | is_set.wrapping_mul(GATHER) >> 56
    })
}

fn decode_sparse(input: &mut &[u8]) -> Option<Box<[u8; REGISTERS]>> {
    let set = take_varint(input)?;
    let mut registers = Box::new([0; REGISTERS]);
    let mut next = 0_usize;
    for _ in 0..set {
        let slot = next.checked_add(usize::try_from(take_varint(input)?).ok()?)?;
        let (&rank, rest) = input.split_first()?;
        *input = rest;
        *registers.get_mut(slot)? = rank;
        next = slot + 1;
    }
    Some(registers)
}

fn union(a: &[u64], b: &[u64]) -> Vec<u64> {
    let mut merged = Vec::with_capacity(a.len() + b.len());
    let mut at_a = 0;
    let mut at_b = 0;
    // Without a branch on the order, which is random.
    while let (Some(&x), Some(&y)) = (a.get(at_a), b.get(at_b)) {
        merged.push(x.min(y));
        at_a += usize::from(x <= y);
        at_b += usize::from(y <= x);
    }
    merged.extend_from_slice(&a[at_a..]);
    merged.extend_from_slice(&b[at_b..]);
    merged
}

fn registers_of(hashes: &[u64]) -> Box<[u8; REGISTERS]> {
    let mut registers = Box::new([0; REGISTERS]);
    for &hash in hashes {
        observe(&mut registers, hash);
    }
    registers
}

#[inline]
fn observe(registers: &mut [u8; REGISTERS], hash: u64) {
    let slot = (hash >> (64 - PRECISION)) as usize;
    // The guard bit limits the rank if all remaining bits are zero.
    let rank = ((hash << PRECISION) | (1 << (PRECISION - 1))).leading_zeros() as u8 + 1;
    registers[slot] = registers[slot].max(rank);
}

/// Computes Ertl's improved estimate.
fn estimate(registers: &[u8; REGISTERS]) -> f64 {
    // Neighbours often have the same rank. With one counter each would wait for the one before.
    const LANES: usize = 4;
    let mut lanes = [[0_u32; LANES]; 256];
    for ranks in registers.as_chunks::<LANES>().0 {
        for (lane, &rank) in ranks.iter().enumerate() {
            lanes[usize::from(rank)][lane] += 1;
        }
    }
    let histogram: [u32; MAX_RANK + 1] = std::array::from_fn(|rank| lanes[rank].iter().sum());
    let m = REGISTERS as f64;
    let mut z = m * tau(1.0 - f64::from(histogram[MAX_RANK]) / m);
    for &count in histogram[1..MAX_RANK].iter().rev() {
        z = 0.5 * (z + f64::from(count));
    }
    z += m * sigma(f64::from(histogram[0]) / m);
    m * m / (2.0 * std::f64::consts::LN_2 * z)
}

fn sigma(mut x: f64) -> f64 {
    if x == 1.0 {
        return f64::INFINITY;
    }
    let mut y = 1.0;
    let mut z = x;
    loop {
        x *= x;
        let previous = z;
        z += x * y;
        y += y;
        if z == previous {
            return z;
        }
    }
}

fn tau(mut x: f64) -> f64 {
    if x == 0.0 || x == 1.0 {
        return 0.0;
    }
    let mut y = 1.0;
    let mut z = 1.0 - x;
    loop {
        x = x.sqrt();
        let previous = z;
        y *= 0.5;
        z -= (1.0 - x).powi(2) * y;
        if z == previous {
            return z / 3.0;
        }
    }
}

#[cfg(test)]
mod tests;
