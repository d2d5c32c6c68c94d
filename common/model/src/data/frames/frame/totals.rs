//! Totals of a large site in a closed table.
//!
//! A dashboard asks for the last 24 hours by country, by device and as a whole, again and again. Five minutes of a newspaper have 35,000 events,
//! but only 150 countries. So a table adds up its events once: for the whole site, and by each dimension that has few values.
//!
//! Totals have no keys of their own. The first event of each group stands for the group, so a scan filters and groups these few events like
//! any others, and only takes their measures from here. A goal is about a rare kind, and reads the listed events of such kinds.

use super::SiteRows;
use crate::data::frames::column::positions_where;
use crate::data::frames::measure::unique::PendingHashes;
use crate::data::frames::measure::{MeasureColumn, NO_ROW, TargetRows, add_by_key};
use crate::data::schema::{Aggregate, DimensionSource, MAX_DIMENSIONS, Measure};

/// Events of a site in a table from which it gets totals.
const MIN_EVENTS: usize = 2_048;
/// A dimension gets totals if its values have this many events on average. That limits each sum to two bits for each event.
const MIN_EVENTS_PER_VALUE: usize = 32;
/// A kind is rare if at most one in this many events has it.
const EVENTS_PER_RARE_ONE: usize = 50;

/// A bit for each dimension of the schema.
pub(crate) type DimensionSet = u64;
const _: () = assert!(MAX_DIMENSIONS <= DimensionSet::BITS as usize);

#[derive(Clone, Debug)]
pub(crate) struct SiteTotals {
    /// Dimensions in which all events agree. Any totals answer for these.
    constant: DimensionSet,
    /// Those of the whole site come first.
    all: Vec<Totals>,
    /// By id of the kind.
    pub(super) is_common_kind: Vec<bool>,
    /// Positions in the frame, ascending.
    pub(super) rare_events: Vec<u32>,
}

/// Measures of groups of events.
#[derive(Clone, Debug)]
pub(super) struct Totals {
    grouped: DimensionSet,
    /// By group: the position of its first event in the frame. Ascending.
    pub(super) first_events: Vec<u32>,
    /// By measure of the schema.
    pub(super) measures: Vec<MeasureColumn>,
}

impl SiteTotals {
    /// Adds up the events of a site, unless they are few.
    pub(super) fn new(site: &SiteRows<'_>) -> Option<Self> {
        if site.len() < MIN_EVENTS {
            return None;
        }
        let mut constant = 0;
        let mut all = vec![Totals::new(0, site.in_frame(&[0]))];
        let mut groups = vec![vec![0; site.len()]];
        for dimension in 0..site.frame.dictionaries.len() {
            match group_by(site, dimension) {
                Some((first_events, _)) if first_events.len() == 1 => constant |= 1 << dimension,
                Some((first_events, by_event)) => {
                    all.push(Totals::new(1 << dimension, site.in_frame(&first_events)));
                    groups.push(by_event);
                }
                None => {}
            }
        }
        let each = Vec::from_iter(0..site.len() as u32);
        for (at, measure) in site.frame.schema.measures().iter().enumerate() {
            let amounts = amounts(site, measure, &each);
            for (totals, groups) in all.iter_mut().zip(&groups) {
                // Most sites lack the kinds or values of most measures.
                let mut sums = vec![0; if amounts.is_empty() { 0 } else { totals.first_events.len() }];
                add_by_key(&amounts, groups, &mut sums);
                totals.measures.push(MeasureColumn::Integers(sums));
            }
            if !is_sum(measure) {
                all[0].measures[at] = add_up(site, measure, TargetRows::All(0), 1);
            }
        }
        let kinds = site.ids(DimensionSource::Kind);
        let mut counts = vec![0; site.frame.kinds.len()];
        for &kind in &*kinds {
            counts[kind as usize] += 1;
        }
        let is_common_kind =
            Vec::from_iter(counts.iter().map(|count| count * EVENTS_PER_RARE_ONE > site.len()));
        let rare_events = site.in_frame(&positions_where(&kinds, |kind| !is_common_kind[kind as usize]));
        Some(Self { constant, all, is_common_kind, rare_events })
    }

    /// Returns the totals that tell the values of these dimensions apart.
    pub(super) fn by(&self, dimensions: DimensionSet) -> Option<&Totals> {
        self.all.iter().find(|totals| totals.grouped == dimensions & !self.constant)
    }

    pub(super) fn heap_bytes(&self) -> usize {
        size_of::<Self>()
            + self.all.iter().map(Totals::heap_bytes).sum::<usize>()
            + self.is_common_kind.len()
            + size_of_val(self.rare_events.as_slice())
    }
}

impl Totals {
    const fn new(grouped: DimensionSet, first_events: Vec<u32>) -> Self {
        Self { grouped, first_events, measures: Vec::new() }
    }

    /// Only the whole site has sketches. Those of five minutes of a country would be nearly as large as its events.
    pub(super) const fn can_have(&self, measure: &Measure) -> bool {
        self.grouped == 0 || is_sum(measure)
    }

    fn heap_bytes(&self) -> usize {
        let bytes =
            |column: &MeasureColumn| size_of_val(column) + column.column_bytes() + column.sketch_bytes();
        size_of::<Self>()
            + size_of_val(self.first_events.as_slice())
            + self.measures.iter().map(bytes).sum::<usize>()
    }
}

const fn is_sum(measure: &Measure) -> bool {
    matches!(measure.aggregate, Aggregate::Count | Aggregate::Sum(_))
}

fn add_up(site: &SiteRows<'_>, measure: &Measure, rows: TargetRows<'_>, len: usize) -> MeasureColumn {
    let mut column = MeasureColumn::new(&measure.aggregate);
    let mut pending = PendingHashes::default();
    column.resize(len);
    site.merge_measure(measure, rows, (&mut column, &mut pending));
    column.finish(&mut pending);
    column
}

/// Returns the events that add to a count or sum, with their amounts. `each` has the positions of all events.
fn amounts(site: &SiteRows<'_>, measure: &Measure, each: &[u32]) -> Vec<(usize, u64)> {
    let Some(MeasureColumn::Integers(all)) = (is_sum(measure) && site.may_have(measure))
        .then(|| add_up(site, measure, TargetRows::Each(each), each.len()))
    else {
        return Vec::new();
    };
    positions_where(&all, |amount| amount > 0)
        .into_iter()
        .map(|event| (event as usize, all[event as usize]))
        .collect()
}

/// Returns the first event of each value, and the group of each event; `None` if the values are too many.
fn group_by(site: &SiteRows<'_>, dimension: usize) -> Option<(Vec<u32>, Vec<u16>)> {
    if site.lacks_dimension(dimension) {
        return Some((vec![0], Vec::new()));
    }
    let mut by_value = vec![NO_ROW; site.frame.dictionaries[dimension].len()];
    let mut first_events = Vec::new();
    let mut groups = site.dimension_ids(dimension).into_owned();
    for (event, id) in (0..).zip(&mut groups) {
        let group = &mut by_value[*id as usize];
        if *group == NO_ROW {
            if first_events.len() == (site.len() / MIN_EVENTS_PER_VALUE).min(u16::MAX.into()) {
                return None;
            }
            *group = first_events.len() as u32;
            first_events.push(event);
        }
        *id = *group;
    }
    Some((first_events, groups.into_iter().map(|group| group as u16).collect()))
}
