//! Sets of visitors in the binary form of Apache DataSketches (HLL), which other engines merge.
//!
//! Source: the class `PreambleUtil` of Apache DataSketches' package `hll`, which documents the layout. A coupon has the number of a register in
//! its lower 26 bits and the value of the register above. The number has 14 bits here; the other 12 distinguish coupons of the same register.

use tidemark_model::data::frames::measure::unique::Unique;

/// Binary logarithm of the number of registers.
const REGISTER_BITS: u32 = 14;
const REGISTERS: usize = 1 << REGISTER_BITS;
/// Most coupons of a list. More are a set.
const MAX_LIST: usize = 8;
/// Most coupons of a set. More are registers.
const MAX_SET: usize = (REGISTERS / 8) / 4 * 3;

const SERIAL_VERSION: u8 = 1;
const FAMILY: u8 = 7;
/// One byte per register, as in `HLL_8`.
const TARGET: u8 = 2 << 2;
const IS_EMPTY: u8 = 4;
const IS_COMPACT: u8 = 8;
/// The estimate has to come from the registers alone.
const IS_OUT_OF_ORDER: u8 = 16;

/// Appends a set.
pub(crate) fn encode(set: &Unique, out: &mut Vec<u8>) {
    let hashes: &[u64] = match set {
        // Rows for other programs have a made-up hash for each anonymous visitor, and never their number.
        Unique::Empty | Unique::Counted(_) => &[],
        Unique::Mixed(both) => return encode(&both.1, out),
        Unique::One(hash) => std::slice::from_ref(hash),
        Unique::Exact(hashes) => hashes,
        Unique::Registers(registers) => return encode_registers(&registers[..], out),
    };
    let mut coupons: Vec<u32> = hashes.iter().map(|&hash| coupon(hash)).collect();
    coupons.sort_unstable();
    coupons.dedup();
    let count = coupons.len();
    if count > MAX_SET {
        let mut registers = [0; REGISTERS];
        for coupon in coupons {
            let register = &mut registers[coupon as usize % REGISTERS];
            *register = (coupon >> 26).max(u32::from(*register)) as u8;
        }
        return encode_registers(&registers, out);
    }
    let flags = if count == 0 { IS_EMPTY | IS_COMPACT } else { IS_COMPACT };
    if count <= MAX_LIST {
        // Binary logarithm of the size of the array that a reader allocates.
        let array_bits = 3;
        let list = [2, SERIAL_VERSION, FAMILY, REGISTER_BITS as u8, array_bits, flags, count as u8, TARGET];
        out.extend(list);
    } else {
        let array = (count * 4).div_ceil(3).next_power_of_two().max(32);
        let array_bits = array.trailing_zeros() as u8;
        out.extend([3, SERIAL_VERSION, FAMILY, REGISTER_BITS as u8, array_bits, flags, 0, TARGET | 1]);
        out.extend((count as u32).to_le_bytes());
    }
    for coupon in &coupons {
        out.extend(coupon.to_le_bytes());
    }
}

/// Returns the coupon of a hash. The register and its value are those of [`Unique`].
fn coupon(hash: u64) -> u32 {
    let register = (hash >> (64 - REGISTER_BITS)) as u32;
    let value = (hash << REGISTER_BITS).leading_zeros().min(64 - REGISTER_BITS) + 1;
    let others = (hash as u32 & 0xFFF) << REGISTER_BITS;
    value << 26 | others | register
}

fn encode_registers(registers: &[u8], out: &mut Vec<u8>) {
    let empty = registers.iter().filter(|&&value| value == 0).count() as u32;
    // Sums of 2^-value for values under 32, and for the others.
    let mut small = 0.0;
    let mut large = 0.0;
    for &value in registers {
        let sum = if value < 32 { &mut small } else { &mut large };
        *sum += 0.5_f64.powi(value.into());
    }
    let flags = IS_COMPACT | IS_OUT_OF_ORDER;
    out.extend([10, SERIAL_VERSION, FAMILY, REGISTER_BITS as u8, 0, flags, 0, TARGET | 2]);
    for sum in [0.0, small, large] {
        out.extend(f64::to_le_bytes(sum));
    }
    out.extend(empty.to_le_bytes());
    out.extend([0; 4]);
    out.extend(registers);
}

#[cfg(test)]
mod tests {
    use super::*;
    use xxhash_rust::xxh3::xxh3_64;

    fn encoded(hashes: u64) -> Vec<u8> {
        let mut set = Unique::default();
        for at in 0..hashes {
            set.insert(xxh3_64(&at.to_le_bytes()));
        }
        let mut bytes = Vec::new();
        encode(&set, &mut bytes);
        bytes
    }

    #[test]
    fn the_form_depends_on_the_number_of_visitors() {
        // Mode in the last byte of the first eight, and the size.
        for (hashes, mode, bytes) in [
            (0, 0, 8),
            (8, 0, 8 + 8 * 4),
            (9, 1, 12 + 9 * 4),
            (1_500, 1, 12 + 1_500 * 4),
            (2_048, 2, 40 + REGISTERS),
            (50_000, 2, 40 + REGISTERS),
        ] {
            let encoded = encoded(hashes);
            assert_eq!((encoded[7] & 3, encoded.len()), (mode, bytes), "{hashes} visitors");
        }
    }

    #[test]
    fn hashes_and_registers_agree() {
        let mut hashes = Vec::new();
        let mut set = Unique::default();
        for at in 0..3_000_u64 {
            let hash = xxh3_64(&at.to_le_bytes());
            hashes.push(coupon(hash));
            set.insert(hash);
        }
        let Unique::Registers(registers) = &set else { panic!("3,000 visitors are registers") };
        let mut mine = [0; REGISTERS];
        for coupon in hashes {
            let register = &mut mine[coupon as usize % REGISTERS];
            *register = (coupon >> 26).max(u32::from(*register)) as u8;
        }
        assert_eq!(&mine[..], &registers[..]);
    }
}
