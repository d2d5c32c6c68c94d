//! Totals of a slice: of the whole site, by URL, and by each single dimension.

pub(super) mod grouping;
pub(super) mod optional;

use super::numbers::gather;
use super::slice::{Events, KIND, Slice, URL, Visitors, has_totals};
use foldhash::fast::RandomState;
use std::collections::HashMap;
use std::ops::Range;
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

/// Inputs of a measure in the events of a slice.
struct Inputs<'a> {
    events: &'a Events,
    aggregate: &'a Aggregate,
    /// By key of the kind.
    is_counted: Vec<bool>,
    /// Not set if the measure reads no value.
    values: Option<&'a [u64]>,
    /// Number of events; 0 if none of them has an input. Most sites lack the kinds or values of most measures.
    len: usize,
}

impl<'a> Inputs<'a> {
    fn new(
        slice: &Slice,
        events: &'a Events,
        schema: &Schema,
        measure: &'a Measure,
        counts: KindRule,
    ) -> Self {
        let is_counted = Vec::from_iter(slice.keys[KIND].iter().map(|kind| counts(measure, kind)));
        let value = measure.aggregate.value().and_then(|name| schema.value_index(name));
        let values = value.map(|value| &events.values[value][..]);
        let is_unused = !is_counted.contains(&true) || values.is_some_and(<[u64]>::is_empty);
        let len = if is_unused { 0 } else { slice.head.events };
        Self { events, aggregate: &measure.aggregate, is_counted, values, len }
    }

    /// Lists those of some events that add to the measure, each with its amount, its value or the hash of its visitor.
    fn read(&self, events: Range<usize>, batch: &mut Vec<(usize, u64)>) {
        match (self.aggregate, self.values) {
            // A value is stored plus one, so that 0 means none.
            (Aggregate::Distribution(_), Some(values)) => {
                self.list(events, batch, |event| (values[event] > 0, values[event].wrapping_sub(1)))
            }
            (_, Some(values)) => {
                self.list(events, batch, |event| (values[event] > 1, values[event].wrapping_sub(1)))
            }
            (Aggregate::Count, None) => self.list(events, batch, |_| (true, 1)),
            (_, None) => self.list(events, batch, |event| {
                (self.events.visitor[event] != 0, self.events.listed_visitor(event))
            }),
        }
    }

    /// `input` tells if an event has an input, and returns it. The loop has no branch on that, which the processor cannot predict.
    fn list(
        &self,
        events: Range<usize>,
        batch: &mut Vec<(usize, u64)>,
        input: impl Fn(usize) -> (bool, u64),
    ) {
        batch.resize(events.len(), (0, 0));
        let mut len = 0;
        for event in events {
            let (is_set, input) = input(event);
            batch[len] = (event, input);
            len += usize::from(is_set & self.is_counted[self.events.key(KIND, event)]);
        }
        batch.truncate(len);
    }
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
        let inputs = Inputs::new(self.slice, self.events, self.schema, measure, self.counts);
        match measure.aggregate {
            Aggregate::Count | Aggregate::Sum(_) => self.sums(&inputs),
            Aggregate::Moments(_) => unreachable!("no file stores moments"),
            Aggregate::Unique | Aggregate::Active => {
                let mut events = self.by_visitor[..inputs.len].to_vec();
                events.retain(|&event| {
                    self.events.visitor[event as usize] != 0
                        && inputs.is_counted[self.events.key(KIND, event as usize)]
                });
                self.visitors(&events)
            }
            Aggregate::Distribution(_) => {
                let mut distribution = Distribution::default();
                let mut values = Vec::new();
                inputs.read(0..inputs.len, &mut values);
                distribution.record_all(values.into_iter().map(|(_, value)| value).collect());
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
    fn sums(&self, amounts: &Inputs<'_>) -> MeasureTotals {
        let mut all = 0_u64;
        let mut by_key = self.by_key(0, |_, _| {});
        let mut batch = Vec::new();
        for first in (0..amounts.len).step_by(BATCH_EVENTS) {
            amounts.read(first..amounts.len.min(first + BATCH_EVENTS), &mut batch);
            all = batch.iter().fold(all, |sum, &(_, amount)| sum.saturating_add(amount));
            for (field, (sums, keys)) in by_key.iter_mut().zip(&self.events.keys).enumerate() {
                match &mut sums[..] {
                    _ if !has_totals(field, self.schema) => {}
                    [only] => *only = all,
                    sums => add_by_key(&batch, keys, sums),
                }
            }
        }
        MeasureTotals { site: MeasureColumn::Integers(vec![all]), by_key }
    }

    /// Counts the visitors of events that are sorted by visitor.
    fn visitors(&self, events: &[u32]) -> MeasureTotals {
        let visitors: Vec<u32> = events.iter().map(|&event| self.events.visitor[event as usize]).collect();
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
            let mut last_visitor = vec![0; counts.len()];
            for (events, visitors) in events.chunks(BATCH_EVENTS).zip(visitors.chunks(BATCH_EVENTS)) {
                // In a loop of their own, the cache misses of these lookups overlap.
                for (key, &visitor) in gather(&self.events.keys[field], events).into_iter().zip(visitors) {
                    let row = rows[key as usize];
                    counts[row] += u64::from(std::mem::replace(&mut last_visitor[row], visitor) != visitor);
                }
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
