//! Independent second count of distinct visitors.
//!
//! The count uses the crate `hyperloglogplus`, which shares no code with Tidemark's sketches.

use super::recount::RowComparison;
use super::report::{ComparedPart, Difference, DifferenceKind, VerifyReport};
use foldhash::fast::RandomState;
use hyperloglogplus::{HyperLogLog as _, HyperLogLogPlus};
use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasherDefault, DefaultHasher};
use tidemark_model::data::frames::measure::MeasureColumn;
use tidemark_model::data::frames::measure::unique::Unique;
use tidemark_model::data::schema::{Aggregate, Measure};

/// Precision with a standard error of 0.41 %, and almost none for small sets.
const PRECISION: u8 = 16;
/// Tolerance if the first count is exact.
const EXACT_SHARE: f64 = 0.03;
/// Tolerance if the first count is an estimate, too. It is five times the combined standard error: chance exceeds it once
/// in 10^7 buckets.
const ESTIMATED_SHARE: f64 = 0.05;
const FEW: f64 = 2.0;

/// The fixed hasher makes the count reproducible.
type Hll = HyperLogLogPlus<u64, BuildHasherDefault<DefaultHasher>>;

impl RowComparison<'_> {
    /// Compares the visitors of each stored site with a second count.
    pub(super) fn compare_visitors(&self, report: &mut VerifyReport) {
        for measure in self.schema.measures().iter().filter(|measure| measure.aggregate == Aggregate::Unique)
        {
            let mut second_counts = self.count_again(measure);
            for (site, ours) in self.stored_visitors(measure) {
                let theirs = second_counts.get_mut(site).map_or(0.0, |count| count.count());
                if self.includes(site) && !agree(&ours, theirs) {
                    let differs = DifferenceKind::Visitors(measure.name.clone());
                    let theirs = format!("about {theirs:.0}");
                    report.add(
                        Difference::of(ComparedPart::Bucket(self.bucket), differs, ours.count(), theirs)
                            .on(site),
                    );
                }
            }
        }
    }

    fn count_again(&self, measure: &Measure) -> BTreeMap<&str, Hll> {
        let mut counts = BTreeMap::new();
        for flush in self.raw {
            let table = &flush.table;
            let mut by_site: HashMap<u32, Vec<u64>, RandomState> = HashMap::default();
            let mut is_counted: HashMap<u32, bool, RandomState> = HashMap::default();
            for event in (0..table.site.len()).filter(|&event| table.visitor[event] != 0) {
                let kind = table.kind[event];
                if *is_counted.entry(kind).or_insert_with(|| measure.counts(&table.texts[kind as usize])) {
                    by_site.entry(table.site[event]).or_default().push(table.visitor[event]);
                }
            }
            for (site, visitors) in by_site {
                let count = counts.entry(table.texts[site as usize].as_str()).or_insert_with(new_count);
                for visitor in &visitors {
                    count.insert(visitor);
                }
            }
        }
        counts
    }

    /// Merges the visitors of all rows of each site.
    fn stored_visitors(&self, measure: &Measure) -> BTreeMap<&str, Unique> {
        let mut by_name: BTreeMap<&str, Unique> = BTreeMap::new();
        for rows in self.stored {
            let Some(at) = rows.schema.measures().iter().position(|other| other == measure) else { continue };
            let mut by_site = MeasureColumn::Uniques(vec![Unique::Empty; rows.sites.len()]);
            by_site.merge_rows(&rows.measures[at], &rows.site);
            let MeasureColumn::Uniques(sets) = by_site else { unreachable!("a column keeps its kind") };
            for (site, set) in rows.sites.iter().zip(&sets) {
                by_name.entry(site).or_default().merge(set);
            }
        }
        by_name
    }
}

fn new_count() -> Hll {
    Hll::new(PRECISION, BuildHasherDefault::default())
        .unwrap_or_else(|_| unreachable!("the precision is valid"))
}

fn agree(ours: &Unique, theirs: f64) -> bool {
    let share = if ours.is_estimated() { ESTIMATED_SHARE } else { EXACT_SHARE };
    let ours = ours.count() as f64;
    (ours - theirs).abs() <= share * ours.max(theirs) + FEW
}
