//! Sorts rows by several columns of ids.

/// Returns the positions of `len` rows, ordered by these columns; the first column is the most significant. Equal rows keep their order.
///
/// This is a counting sort by each column, from the last to the first. It needs no comparisons, and skips columns with a single value. An empty column
/// stands for zeros.
pub fn order_by(columns: &[&[u32]], len: usize) -> Vec<u32> {
    let mut order: Vec<u32> = (0..len as u32).collect();
    let mut next = vec![0; len];
    for column in columns.iter().rev() {
        let (lowest, highest) =
            column.iter().fold((u32::MAX, 0), |(low, high), &id| (low.min(id), high.max(id)));
        if lowest >= highest {
            continue;
        }
        let mut ends = vec![0_u32; highest as usize + 1];
        for &id in *column {
            ends[id as usize] += 1;
        }
        let mut start = 0;
        for end in &mut ends {
            start += std::mem::replace(end, start);
        }
        for &row in &order {
            let slot = &mut ends[column[row as usize] as usize];
            next[*slot as usize] = row;
            *slot += 1;
        }
        std::mem::swap(&mut order, &mut next);
    }
    order
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn rows_ascend_by_all_columns(rows in prop::collection::vec((0..4_u32, 0..3_u32, 0..500_u32), 0..200)) {
            let column = |field: fn(&(u32, u32, u32)) -> u32| rows.iter().map(field).collect::<Vec<u32>>();
            let columns = [column(|row| row.0), column(|row| row.1), column(|row| row.2)];
            let order = order_by(&[&columns[0], &[], &columns[1], &columns[2]], rows.len());
            let mut expected: Vec<u32> = (0..rows.len() as u32).collect();
            expected.sort_by_key(|&row| rows[row as usize]);
            prop_assert_eq!(order, expected);
        }
    }
}
