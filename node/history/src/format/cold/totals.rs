//! Totals of a slice: of the whole site, by URL, and by each single dimension.

pub(super) mod buckets;
pub(super) mod visitors;

use super::slice::{Events, KIND, Slice, URL, Visitors, has_totals};
use foldhash::fast::RandomState;
use std::collections::HashMap;
use tidemark_model::data::blocks::hot_keys::{unsalted_url, url_of};
use tidemark_model::data::events::event::OTHER_REQUEST;
use tidemark_model::data::frames::measure::distribution::Distribution;
use tidemark_model::data::frames::measure::unique::Unique;
use tidemark_model::data::frames::measure::{MeasureColumn, add_by_key};
use tidemark_model::data::frames::rows::order_by;
use tidemark_model::data::schema::{Aggregate, Measure, Schema};

/// Number of events from which a slice gets totals.
pub(super) const TOTALS_FROM_EVENTS: usize = 16_384;

/// Events that are added up together. Their numbers stay in the CPU caches.
const BATCH_EVENTS: usize = 16_384;

/// Totals by measure of the schema.
#[derive(Debug)]
pub(super) struct Totals(pub(super) Vec<MeasureTotals>);

/// Totals of one measure.
#[derive(Debug)]
pub(super) struct MeasureTotals {
    /// One row.
    pub(super) site: MeasureColumn,
    /// By field and key: a count, a sum, or a number of distinct visitors. The first page of a hot URL has the visitors of all its pages. Kinds,
    /// dimensions outside the schema and distributions have only zeros.
    pub(super) by_key: Vec<Vec<u64>>,
}

impl Totals {
    /// Adds up the events of a slice, if it has them.
    pub(super) fn of(slice: &Slice, schema: &Schema) -> Option<Self> {
        Self::with_kinds(slice, schema, Measure::counts)
    }

    fn with_kinds(slice: &Slice, schema: &Schema, counts: KindRule) -> Option<Self> {
        let events = slice.events.as_ref()?;
        let by_visitor = order_by(&[&events.visitor], slice.head.events);
        let adder = Adder { slice, events, schema, counts, by_visitor };
        Some(Self(schema.measures().iter().map(|measure| adder.totals(measure)).collect()))
    }

    /// Returns the position of the first measure whose totals differ from the events, with marks and without them.
    pub(super) fn first_wrong_measure(&self, slice: &Slice, schema: &Schema) -> Option<usize> {
        let without_marks = self.first_difference(&Self::of(slice, schema)?)?;
        let with_marks = self.first_difference(&Self::with_kinds(slice, schema, counts_with_marks)?)?;
        Some(without_marks.max(with_marks))
    }

    fn first_difference(&self, other: &Self) -> Option<usize> {
        let mut pairs = self.0.iter().zip(&other.0);
        pairs.position(|(a, b)| a.by_key != b.by_key || a.site.to_wire() != b.site.to_wire())
    }
}

/// Returns true if a measure counts the events of a kind.
type KindRule = fn(&Measure, &str) -> bool;

/// Stored totals may include the visitors and values of the marks that a sender made itself.
fn counts_with_marks(measure: &Measure, kind: &str) -> bool {
    let adds_up = matches!(measure.aggregate, Aggregate::Count | Aggregate::Sum(_));
    if adds_up || measure.event_kind.is_some() { measure.counts(kind) } else { kind != OTHER_REQUEST }
}

struct Adder<'a> {
    counts: KindRule,
    slice: &'a Slice,
    events: &'a Events,
    schema: &'a Schema,
    /// All events, sorted by visitor.
    by_visitor: Vec<u32>,
}

impl Adder<'_> {
    fn totals(&self, measure: &Measure) -> MeasureTotals {
        let counts: Vec<bool> =
            self.slice.keys[KIND].iter().map(|kind| (self.counts)(measure, kind)).collect();
        let is_counted = |event: &usize| counts[self.events.key(KIND, *event)];
        let value =
            self.schema.values().iter().position(|name| Some(name.as_str()) == measure.aggregate.value());
        // Most sites lack the kinds or values of most measures.
        let is_unused =
            !counts.contains(&true) || value.is_some_and(|value| self.events.values[value].is_empty());
        let len = if is_unused { 0 } else { self.slice.head.events };
        // A value is stored plus one, so that 0 means none. A count adds up the value 1.
        let amount =
            |event: usize| value.map_or(Some(1), |value| self.events.values[value][event].checked_sub(1));
        let amounts = (0..len).filter(is_counted).filter_map(|event| Some((event, amount(event)?)));
        match measure.aggregate {
            Aggregate::Count | Aggregate::Sum(_) => self.sums(amounts.filter(|&(_, amount)| amount > 0)),
            Aggregate::Moments(_) => unreachable!("no file stores moments"),
            Aggregate::Unique | Aggregate::Active => {
                let events = self.by_visitor[..len].iter().map(|&event| event as usize).filter(is_counted);
                self.visitors(&events.filter(|&event| self.events.visitor[event] != 0).collect::<Vec<_>>())
            }
            Aggregate::Distribution(_) => {
                let mut distribution = Distribution::default();
                distribution.record_all(amounts.map(|(_, amount)| amount).collect());
                MeasureTotals {
                    site: MeasureColumn::Distributions(vec![distribution]),
                    by_key: self.by_key(0, |_, _| {}),
                }
            }
        }
    }

    /// Returns the totals by field and key. `add` fills those of a field with several keys; the only key of another one has `all`.
    fn by_key(&self, all: u64, add: impl Fn(usize, &mut [u64])) -> Vec<Vec<u64>> {
        let of_field = |(field, keys): (usize, &Vec<String>)| {
            let mut totals = vec![0; keys.len()];
            match totals.as_mut_slice() {
                _ if !has_totals(field, self.schema) => {}
                [only] => *only = all,
                totals => add(field, totals),
            }
            totals
        };
        self.slice.keys.iter().enumerate().map(of_field).collect()
    }

    /// Adds up the amounts of some events.
    fn sums(&self, mut amounts: impl Iterator<Item = (usize, u64)>) -> MeasureTotals {
        let mut all = 0_u64;
        let mut by_key = self.by_key(0, |_, _| {});
        let mut batch = Vec::from_iter(amounts.by_ref().take(BATCH_EVENTS));
        while !batch.is_empty() {
            all = batch.iter().fold(all, |sum, &(_, amount)| sum.saturating_add(amount));
            for (field, (sums, keys)) in by_key.iter_mut().zip(&self.events.keys).enumerate() {
                match &mut sums[..] {
                    _ if !has_totals(field, self.schema) => {}
                    [only] => *only = all,
                    sums => add_by_key(&batch, keys, sums),
                }
            }
            batch.clear();
            batch.extend(amounts.by_ref().take(BATCH_EVENTS));
        }
        MeasureTotals { site: MeasureColumn::Integers(vec![all]), by_key }
    }

    /// Counts the visitors of events that are sorted by visitor.
    fn visitors(&self, events: &[usize]) -> MeasureTotals {
        let visitors: Vec<u32> = events.iter().map(|&event| self.events.visitor[event]).collect();
        let mut distinct = visitors.clone();
        distinct.dedup();
        let all = distinct.len() as u64;
        let mut site = Unique::Empty;
        if let Visitors::Numbers(_) = self.slice.head.visitors {
            site.add_anonymous(all);
        } else {
            site.insert_all(
                &mut distinct.iter().map(|&number| self.events.list[number as usize - 1]).collect(),
            );
        }
        let by_key = self.by_key(all, |field, counts| {
            let has_salts =
                field == URL && self.slice.keys[URL].iter().any(|page| unsalted_url(page).is_some());
            let rows = if has_salts { self.first_pages() } else { (0..counts.len()).collect() };
            let keys = &self.events.keys[field];
            let mut last_visitor = vec![0; counts.len()];
            for (&event, &visitor) in events.iter().zip(&visitors) {
                let row = rows[keys[event] as usize];
                counts[row] += u64::from(std::mem::replace(&mut last_visitor[row], visitor) != visitor);
            }
        });
        MeasureTotals { site: MeasureColumn::Uniques(vec![site]), by_key }
    }

    /// Returns for each page the first page of its URL.
    fn first_pages(&self) -> Vec<usize> {
        let mut first = HashMap::with_capacity_and_hasher(self.slice.keys[URL].len(), RandomState::default());
        let pages = self.slice.keys[URL].iter().enumerate();
        pages.map(|(position, page)| *first.entry(url_of(page)).or_insert(position)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::LocalDay;
    use super::super::slice::SliceHead;
    use super::*;
    use std::collections::BTreeMap;
    use tidemark_model::data::calendar::Calendar;
    use tidemark_model::data::time::{BucketStart, EventTime};

    #[test]
    fn totals_with_the_visitors_of_marks_are_not_damaged() {
        let schema = Schema::new(Vec::new(), vec!["visitors=unique(visitor)".parse().unwrap()]).unwrap();
        let first = BucketStart::containing(EventTime::from_unix_ms(1_773_144_000_000));
        let day = LocalDay::of(first, &Calendar::default());
        let slice = Slice {
            head: SliceHead {
                day,
                first,
                last: first,
                events: 3,
                visitors: Visitors::Hashes(3),
                capped: 0,
                lacks_more: false,
                repeats_visitors: false,
            },
            keys: vec![
                vec!["/".to_owned()],
                [OTHER_REQUEST, "view", "visit_continued"].map(str::to_owned).into(),
            ],
            facts: BTreeMap::new(),
            events: Some(Events {
                keys: vec![Vec::new(), vec![0, 1, 2]],
                bucket: Vec::new(),
                visitor: vec![1, 2, 3],
                list: vec![11, 22, 33],
                values: Vec::new(),
            }),
            totals: None,
        };
        let rules: [KindRule; 3] = [Measure::counts, counts_with_marks, |_, _| true];
        let verdicts = rules.map(|rule| {
            let totals = Totals::with_kinds(&slice, &schema, rule).unwrap();
            (totals.0[0].by_key[URL][0], totals.first_wrong_measure(&slice, &schema))
        });
        assert_eq!(verdicts, [(1, None), (2, None), (3, Some(0))]);
    }
}
