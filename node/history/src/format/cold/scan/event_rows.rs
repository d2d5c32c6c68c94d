//! The rows of selected events.
//!
//! Values are stored plus one, and 0 stands for no value or no visitor.

use tidemark_model::data::allowance::MemoryMeter;
use tidemark_model::data::frames::measure::NO_ROW;
use tidemark_model::data::frames::measure::distribution::Distribution;
use tidemark_model::data::frames::measure::moments::{Moments, VisitorPart};
use tidemark_model::data::frames::measure::unique::{EXACT_MAX, PendingHashes, Unique};

/// Events per row from which visitors are gathered by row first. A set that takes them one by one sorts them several times.
const MANY_EVENTS_PER_ROW: usize = 16;
/// Adjacent events of one row from which their values are recorded together.
const LONG_RUN: usize = 1_024;
const LONG_RUN_OF_VISITORS: usize = 8 * EXACT_MAX;

pub(super) enum EventRows {
    /// Each row, which may be [`NO_ROW`], has a number of adjacent events.
    Runs { rows: Vec<u32>, counts: Vec<u32> },
    /// The row of each event, or [`NO_ROW`], which is beyond all rows.
    Single(Vec<u32>),
}

impl EventRows {
    pub(super) fn count(&self, sums: &mut [u64]) {
        match self {
            Self::Runs { rows, counts } => {
                add_amounts(rows, counts.iter().map(|&count| u64::from(count)), sums)
            }
            Self::Single(rows) => add_amounts(rows, std::iter::repeat(1), sums),
        }
    }

    pub(super) fn add_values(&self, values: &[u64], sums: &mut [u64]) {
        let amounts = values.iter().map(|plus_one| plus_one.saturating_sub(1));
        match self {
            Self::Runs { rows, counts } => add_amounts(rows, split(values, counts).map(add_up), sums),
            Self::Single(rows) => add_amounts(rows, amounts, sums),
        }
    }

    pub(super) fn record_values(
        &self,
        values: &[u64],
        distributions: &mut [Distribution],
        memory: &mut MemoryMeter,
    ) {
        let (rows, counts) = self.runs();
        for (row, run) in rows.into_iter().zip(split(values, &counts)) {
            let Some(distribution) = distributions.get_mut(row as usize) else { continue };
            memory.track(distribution, Distribution::heap_bytes, |distribution| record(run, distribution));
        }
    }

    /// A cold table knows only the bucket of an event, so all offsets are 0.
    pub(super) fn record_moments(
        &self,
        visitors: &[u64],
        part: VisitorPart,
        moments: &mut [Moments],
        memory: &mut MemoryMeter,
    ) {
        let (rows, counts) = self.runs();
        for (row, run) in rows.into_iter().zip(split(visitors, &counts)) {
            let Some(row) = moments.get_mut(row as usize) else { continue };
            memory.track(row, Moments::heap_bytes, |row| {
                for &visitor in run {
                    row.record(part, visitor, 0);
                }
            });
        }
    }

    /// Returns the row and the length of each run.
    fn runs(&self) -> (Vec<u32>, Vec<u32>) {
        match self {
            Self::Runs { rows, counts } => (rows.clone(), counts.clone()),
            Self::Single(rows) => rows.chunk_by(|a, b| a == b).map(|run| (run[0], run.len() as u32)).unzip(),
        }
    }

    pub(super) fn add_visitors(&self, hashes: &[u64], sets: &mut [Unique], pending: &mut PendingHashes) {
        match self {
            Self::Runs { rows, counts } => {
                for (&row, run) in rows.iter().zip(split(hashes, counts)).filter(|(row, _)| **row != NO_ROW) {
                    add_visitors_to_row(row, run, sets, pending);
                }
            }
            Self::Single(rows) => add_single_visitors(rows, hashes, sets, pending),
        }
    }
}

fn split<'a>(mut column: &'a [u64], counts: &'a [u32]) -> impl Iterator<Item = &'a [u64]> {
    counts.iter().map_while(move |&count| column.split_off(..count as usize))
}

fn add_up(values: &[u64]) -> u64 {
    values.iter().map(|plus_one| plus_one.saturating_sub(1)).fold(0, u64::saturating_add)
}

/// Adds an amount for each entry of `rows`.
fn add_amounts(rows: &[u32], amounts: impl Iterator<Item = u64>, sums: &mut [u64]) {
    for (&row, amount) in rows.iter().zip(amounts) {
        if let Some(sum) = sums.get_mut(row as usize) {
            *sum = sum.saturating_add(amount);
        }
    }
}

fn record(run: &[u64], distribution: &mut Distribution) {
    let values = run.iter().filter_map(|plus_one| plus_one.checked_sub(1));
    if run.len() >= LONG_RUN {
        let mut all = Vec::with_capacity(run.len());
        all.extend(values);
        distribution.record_all(all);
    } else {
        for value in values {
            distribution.record(value);
        }
    }
}

fn add_visitors_to_row(row: u32, run: &[u64], sets: &mut [Unique], pending: &mut PendingHashes) {
    // After its first hashes, a large set takes the others without a copy.
    for hashes in run.chunks(LONG_RUN_OF_VISITORS) {
        let hashes = hashes.iter().copied().filter(|&hash| hash != 0);
        if let set @ Unique::Registers(_) = &mut sets[row as usize] {
            for hash in hashes {
                set.insert(hash);
            }
        } else if run.len() >= MANY_EVENTS_PER_ROW {
            pending.insert_all(sets, row, hashes.collect());
        } else {
            for hash in hashes {
                pending.insert(sets, row, hash);
            }
        }
    }
}

fn add_single_visitors(rows: &[u32], hashes: &[u64], sets: &mut [Unique], pending: &mut PendingHashes) {
    let gathered_rows = if rows.len() >= sets.len() * MANY_EVENTS_PER_ROW { sets.len() } else { 0 };
    let mut by_row = vec![Vec::new(); gathered_rows];
    if sets[..gathered_rows].iter().all(|set| matches!(set, Unique::Empty)) {
        // Lists that grow would be copied several times.
        let mut counts = vec![0; gathered_rows];
        add_amounts(rows, std::iter::repeat(1), &mut counts);
        by_row = counts.into_iter().map(|count| Vec::with_capacity(count as usize)).collect();
    }
    for (&row, &hash) in rows.iter().zip(hashes).filter(|&(&row, &hash)| row != NO_ROW && hash != 0) {
        match (&mut sets[row as usize], by_row.get_mut(row as usize)) {
            (set @ Unique::Registers(_), _) => set.insert(hash),
            (_, Some(gathered)) => gathered.push(hash),
            (_, None) => pending.insert(sets, row, hash),
        }
    }
    for (row, hashes) in (0..).zip(by_row) {
        pending.insert_all(sets, row, hashes);
    }
}
