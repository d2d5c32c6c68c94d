//! Comparison of a complete answer with the rows of the model.
//!
//! A row whose numbers are all 0 or null means the same as no row. Rows with equal numbers may come in any order, so either of them may be
//! the last one within the limit.

use crate::life::Checked;
use crate::life::calendar::timestamp;
use crate::life::measures::Number;
use crate::life::model::{RowKey, Rows};
use crate::life::question::{Question, Ranges};
use std::collections::BTreeMap;
use tidemark_proto::v1::{self, value::Kind};

struct Row {
    key: RowKey,
    numbers: Vec<Option<f64>>,
}

pub(crate) fn compare(
    question: &Question,
    ranges: &Ranges,
    expected: &Rows,
    answer: &v1::Answer,
    now: i64,
) -> Checked {
    let rows: Vec<Row> = answer.rows.iter().map(|row| read(question, ranges, row)).collect();
    let mut steps: BTreeMap<i64, Vec<&Row>> = BTreeMap::new();
    let mut by_key = BTreeMap::new();
    for row in &rows {
        check_numbers(row, expected.get(&row.key))?;
        if by_key.insert(&row.key, row).is_some() {
            return Err(format!("{} occurs twice", name(&row.key)));
        }
        steps.entry(row.key.0).or_default().push(row);
    }
    for (&step, rows) in &steps {
        // Filling adds a row for each group of any step.
        let are_too_many = rows.len() > question.limit && !question.fill;
        if are_too_many
            || !rows.is_sorted_by(|a, b| a.numbers[question.order_by] >= b.numbers[question.order_by])
        {
            return Err(format!("the rows of {} are too many, or not in order", timestamp(step)));
        }
    }
    let is_truncated = answer.facts.as_ref().is_some_and(|facts| facts.truncated);
    for (key, numbers) in expected {
        if by_key.contains_key(key) || numbers.iter().all(|number| number.lowest().unwrap_or(0.0) == 0.0) {
            continue;
        }
        let last = steps.get(&key.0).and_then(|rows| rows.get(question.limit - 1));
        let is_beyond_limit =
            last.is_some_and(|last| numbers[question.order_by].lowest() <= last.numbers[question.order_by]);
        if !(is_beyond_limit && is_truncated) {
            return Err(format!("{} is missing; the model has {numbers:?}", name(key)));
        }
    }
    if question.fill && question.group_by.is_empty() {
        let missing = ranges.steps_until(now).into_iter().find(|step| !steps.contains_key(step));
        if let Some(step) = missing {
            return Err(format!("{} is not filled", timestamp(step)));
        }
    }
    Ok(())
}

fn check_numbers(row: &Row, expected: Option<&Vec<Number>>) -> Checked {
    let is_right = match expected {
        Some(numbers) => {
            numbers.len() == row.numbers.len()
                && numbers.iter().zip(&row.numbers).all(|(number, &actual)| number.allows(actual))
        }
        None => row.numbers.iter().all(|number| number.unwrap_or(0.0) == 0.0),
    };
    if is_right {
        Ok(())
    } else {
        Err(format!("{} has {:?}; the model has {expected:?}", name(&row.key), row.numbers))
    }
}

fn read(question: &Question, ranges: &Ranges, row: &v1::Row) -> Row {
    let mut texts = texts(row);
    let numbers = row.values[texts.len()..].iter().map(|value| match value.kind {
        Some(Kind::Integer(integer)) => Some(integer as f64),
        Some(Kind::Number(number)) => Some(number),
        _ => None,
    });
    let step = match question.granularity {
        "all" => ranges.current.start,
        _ => texts.remove(0).parse::<jiff::Timestamp>().unwrap().as_millisecond(),
    };
    Row { key: (step, texts), numbers: numbers.collect() }
}

/// Returns the texts at the beginning of a row: its time and groups.
pub(crate) fn texts(row: &v1::Row) -> Vec<String> {
    let texts = row.values.iter().map_while(|value| match &value.kind {
        Some(Kind::Text(text)) => Some(text.clone()),
        _ => None,
    });
    texts.collect()
}

fn name((step, groups): &RowKey) -> String {
    format!("the row {} {groups:?}", timestamp(*step))
}
