//! Tests of packed columns against plain numbers.

use super::stripe::{RUNS, STRIPE};
use super::{Bitmap, PackedColumn, pack};
use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::BTreeSet;

const KEYS: usize = 3_000;

/// Returns columns with 1 to 3,000 usual keys, with and without stray ones, and with and without runs.
fn columns(len: usize) -> Vec<Vec<u64>> {
    let mut random = StdRng::seed_from_u64(len as u64);
    let mut columns = Vec::new();
    for usual in [1, 2, 3, 5, 16, 17, KEYS as u64 - 1] {
        for (strays, changes) in [(0.0, 1.0), (0.001, 1.0), (0.2, 1.0), (0.2, 0.02)] {
            let mut number = 1;
            let next = |_| {
                if random.random_bool(changes) {
                    let keys = if random.random_bool(strays) { 0..KEYS as u64 } else { 1..usual + 1 };
                    number = random.random_range(keys);
                }
                number
            };
            columns.push((0..len).map(next).collect());
        }
    }
    columns
}

fn packed(numbers: &[u64]) -> PackedColumn {
    PackedColumn::parse(&pack(numbers).into(), numbers.len()).unwrap()
}

fn assert_reads(column: &PackedColumn, numbers: &[u64], events: &Bitmap) {
    let positions = events.positions();
    let at_positions = |all: &[u32]| Some(positions.iter().map(|&at| all[at as usize]).collect::<Vec<_>>());
    let running = |add: fn(u32, u32) -> u32| {
        let totals = numbers.iter().scan(0, |total, &number| {
            *total = add(*total, number as u32);
            Some(*total)
        });
        at_positions(&totals.collect::<Vec<_>>())
    };
    assert_eq!(column.gather(&positions, |number| number as u32), running(|_, number| number));
    assert_eq!(column.count_ones(&positions), running(|ones, number| ones + u32::from(number == 1)));
    assert_eq!(column.sums_modulo(&positions, 288), running(|sum, number| (sum + number) % 288));

    let mut in_time = events.clone();
    column.retain_sums(&mut in_time, &(3..90), KEYS as u32).unwrap();
    let sums = positions.iter().zip(running(|sum, number| (sum + number) % KEYS as u32).unwrap());
    assert_eq!(
        in_time.positions(),
        Vec::from_iter(sums.filter(|(_, sum)| (3..90).contains(sum)).map(|(&at, _)| at))
    );

    let mut counts = vec![0; KEYS];
    for &at in &positions {
        counts[numbers[at as usize] as usize] += 1;
    }
    assert_eq!(column.count(events, KEYS), Some(counts));

    let stray = numbers.iter().copied().max().unwrap();
    for (listed, is_negated) in [([1, 1], false), ([1, stray], false), ([1, 2], true), ([1, stray], true)] {
        let passes = |key: u64| listed.contains(&key) != is_negated;
        let wanted: Vec<u32> = (0..KEYS as u32).filter(|&key| passes(key.into())).collect();
        let mut expected = Bitmap::from_values(numbers, passes);
        expected.intersect(events);
        let mut kept = events.clone();
        column.retain(&mut kept, &wanted, KEYS).unwrap();
        assert_eq!(kept, expected);
    }
}

#[test]
fn each_form_reads_like_plain_numbers() {
    for len in [STRIPE - 1, STRIPE, 2 * STRIPE + 1] {
        let all: Vec<usize> = (0..len).collect();
        let few = Bitmap::from_values(&all, |at| at % 7 == 3 && at > len / 2);
        for numbers in columns(len) {
            let column = packed(&numbers);
            assert_eq!(column.unpack(|number| number).as_ref(), Some(&numbers));
            let starts = Bitmap::from_values(&all, |at| at % STRIPE == 0 || numbers[at] != numbers[at - 1]);
            for mut events in [Bitmap::full(len), few.clone()] {
                let mut expected = starts.clone();
                expected.intersect(&events);
                column.retain_changes(&mut events).unwrap();
                assert_eq!(events, expected);
            }
            assert_reads(&column, &numbers, &Bitmap::full(len));
            assert_reads(&column, &numbers, &few);
        }
    }
}

#[test]
fn a_stripe_keeps_nothing_of_the_one_before() {
    let numbers = columns(STRIPE).concat();
    let all: Vec<usize> = (0..numbers.len()).collect();
    let column = packed(&numbers);
    assert_reads(&column, &numbers, &Bitmap::from_values(&all, |at| at % 101 == 7));
    assert_eq!(column.unpack(|number| number), Some(numbers));
}

#[test]
fn the_writer_uses_each_form() {
    let form = |numbers: &Vec<u64>| {
        let chunk = pack(numbers);
        let size = prost::encoding::decode_varint(&mut &chunk[1..]).unwrap() as usize;
        chunk[chunk.len() - size_of::<u64>() - size]
    };
    assert_eq!(columns(STRIPE).iter().map(form).collect::<BTreeSet<u8>>(), (0..=RUNS).collect());
}

#[test]
fn numbers_of_each_width_come_back() {
    let mut random = StdRng::seed_from_u64(1);
    for shift in 0..u64::BITS {
        let numbers: Vec<u64> = (0..300).map(|_| random.random::<u64>() >> shift).collect();
        assert_eq!(packed(&numbers).unpack(|number| number), Some(numbers));
    }
    assert!(pack(&[0; 300]).is_empty());
}

#[test]
fn only_the_stripes_of_selected_events_are_read() {
    let mut chunk = pack(&[1; 2 * STRIPE]);
    // Each stripe has its form, one frequent number with its count, and an empty list.
    let first_form = chunk.len() - size_of::<u64>() - 2 * 4;
    chunk[first_form] = RUNS + 1;
    let column = PackedColumn::parse(&chunk.into(), 2 * STRIPE).unwrap();
    assert_eq!(column.unpack(|number| number), None);
    let mut page = Bitmap::empty(2 * STRIPE);
    page.insert(STRIPE..STRIPE + 10);
    assert_reads(&column, &[1; 2 * STRIPE], &page);
}

#[test]
fn no_changed_byte_causes_a_panic() {
    const LEN: usize = 70;
    for numbers in columns(LEN).iter().step_by(3) {
        let chunk = pack(numbers);
        for at in 0..chunk.len() {
            for byte in [chunk[at] ^ 1, 65, 0xFF] {
                let mut changed = chunk.clone();
                changed[at] = byte;
                let Some(column) = PackedColumn::parse(&Bytes::from(changed), LEN) else { continue };
                let mut events = Bitmap::full(LEN);
                assert!(column.unpack(|number| number).is_none_or(|numbers| numbers.len() == LEN));
                assert!(column.gather(&[0, 69], |number| number).is_none_or(|numbers| numbers.len() == 2));
                assert!(
                    column.count(&events, KEYS).is_none_or(|counts| counts.iter().sum::<u32>() == LEN as u32)
                );
                column.retain_sums(&mut events.clone(), &(1..9), 288);
                column.retain_changes(&mut events.clone());
                column.retain(&mut events, &[1], KEYS);
            }
        }
    }
}
