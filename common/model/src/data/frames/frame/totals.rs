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
use crate::data::frames::measure::{MeasureColumn, NO_ROW, TargetRows};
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
        let mut all = vec![Totals::new(site, 0, &[0], TargetRows::All(0))];
        for dimension in 0..site.frame.dictionaries.len() {
            match group_by(site, dimension) {
                Some((first_events, _)) if first_events.len() == 1 => constant |= 1 << dimension,
                Some((first_events, groups)) => {
                    all.push(Totals::new(site, 1 << dimension, &first_events, TargetRows::Each(&groups)));
                }
                None => {}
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
    fn new(site: &SiteRows<'_>, grouped: DimensionSet, first_events: &[u32], groups: TargetRows<'_>) -> Self {
        let mut totals = Self { grouped, first_events: site.in_frame(first_events), measures: Vec::new() };
        for measure in site.frame.schema.measures() {
            let mut column = MeasureColumn::new(&measure.aggregate);
            if totals.can_have(measure) {
                let mut pending = PendingHashes::default();
                column.resize(first_events.len());
                site.merge_measure(measure, groups, (&mut column, &mut pending));
                column.finish(&mut pending);
            }
            // Most sites lack the kinds or values of most measures.
            let is_unused =
                matches!(&column, MeasureColumn::Integers(sums) if sums.iter().all(|&sum| sum == 0));
            totals.measures.push(if is_unused { MeasureColumn::Integers(Vec::new()) } else { column });
        }
        totals
    }

    /// Only the whole site has sketches. Those of five minutes of a country would be nearly as large as its events.
    pub(super) const fn can_have(&self, measure: &Measure) -> bool {
        self.grouped == 0 || matches!(measure.aggregate, Aggregate::Count | Aggregate::Sum(_))
    }

    fn heap_bytes(&self) -> usize {
        let bytes =
            |column: &MeasureColumn| size_of_val(column) + column.column_bytes() + column.sketch_bytes();
        size_of::<Self>()
            + size_of_val(self.first_events.as_slice())
            + self.measures.iter().map(bytes).sum::<usize>()
    }
}

/// Returns the first event of each value, and the group of each event; `None` if the values are too many.
fn group_by(site: &SiteRows<'_>, dimension: usize) -> Option<(Vec<u32>, Vec<u32>)> {
    if site.lacks_dimension(dimension) {
        return Some((vec![0], Vec::new()));
    }
    let mut by_value = vec![NO_ROW; site.frame.dictionaries[dimension].len()];
    let mut first_events = Vec::new();
    let mut groups = site.dimension_ids(dimension).into_owned();
    for (event, id) in (0..).zip(&mut groups) {
        let group = &mut by_value[*id as usize];
        if *group == NO_ROW {
            if first_events.len() == site.len() / MIN_EVENTS_PER_VALUE {
                return None;
            }
            *group = first_events.len() as u32;
            first_events.push(event);
        }
        *id = *group;
    }
    Some((first_events, groups))
}
