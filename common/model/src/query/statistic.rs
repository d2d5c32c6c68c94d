//! Statistics that queries compute from measures.

use crate::data::frames::measure::MeasureColumn;
use crate::query::Statistic;
use tidemark_proto::v1::value::Kind;

pub(crate) fn read(column: &MeasureColumn, row: usize, statistic: Statistic) -> Option<Kind> {
    match column {
        MeasureColumn::Integers(values) => Some(Kind::Integer(values[row])),
        MeasureColumn::Uniques(sets) => Some(Kind::Integer(sets[row].count())),
        MeasureColumn::Moments(_, moments) => Some(Kind::Integer(moments[row].count())),
        MeasureColumn::Distributions(distributions) => {
            let distribution = &distributions[row];
            match statistic {
                Statistic::Quantile(quantile) => distribution.quantile(quantile).map(Kind::Integer),
                Statistic::Max => distribution.max().map(Kind::Integer),
                Statistic::Mean => distribution.mean().map(Kind::Number),
                Statistic::Count | Statistic::Value => Some(Kind::Integer(distribution.count())),
            }
        }
    }
}

/// Returns a sort key in the order of the numbers. Missing numbers come first.
pub(crate) fn order_key(number: Option<Kind>) -> u64 {
    match number {
        None | Some(Kind::Text(_)) => 0,
        Some(Kind::Integer(integer)) => integer.saturating_add(1),
        // The bits of non-negative floats are in the order of the floats.
        Some(Kind::Number(number)) => number.max(0.0).to_bits().saturating_add(1),
    }
}

/// Reverses [`order_key`] for an integer.
pub(crate) fn integer_of_key(key: u64) -> u64 {
    key.saturating_sub(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn order_keys_are_in_the_order_of_the_numbers() {
        let integers =
            [None, Some(0), Some(1), Some(1 << 60)].map(|number| order_key(number.map(Kind::Integer)));
        let floats =
            [None, Some(0.0), Some(0.25), Some(1e9)].map(|number| order_key(number.map(Kind::Number)));
        assert!(integers.is_sorted_by(|a, b| a < b) && floats.is_sorted_by(|a, b| a < b));
    }
}
