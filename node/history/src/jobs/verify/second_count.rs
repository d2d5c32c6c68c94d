//! Independent second count of distinct visitors.
//!
//! The count uses the crate `hyperloglogplus`, which shares no code with Tidemark's sketches.

use super::report::{ComparedPart, Difference, DifferenceKind, VerifyReport};
use hyperloglogplus::{HyperLogLog as _, HyperLogLogPlus};
use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasherDefault, DefaultHasher};
use tidemark_model::data::blocks::block::{BlockError, BlockId, DecodedBlock};
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_model::data::frames::dictionary::Dictionary;
use tidemark_model::data::frames::measure::MeasureColumn;
use tidemark_model::data::frames::measure::unique::Unique;
use tidemark_model::data::frames::rows::SegmentRows;
use tidemark_model::data::schema::{Aggregate, Measure, Schema};
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;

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

/// Distinct visitors by site and measure.
pub(super) struct SecondCount {
    bucket: BucketStart,
    shards: ShardCount,
    measures: Vec<Measure>,
    sites: Dictionary,
    /// By id in `sites`.
    counts: Vec<Vec<Hll>>,
    decoded: DecodedBlock,
    seen: HashMap<ShardId, Coverage>,
}

impl SecondCount {
    pub(super) fn new(bucket: BucketStart, shards: ShardCount, schema: &Schema) -> Self {
        let uniques = schema.measures().iter().filter(|measure| measure.aggregate == Aggregate::Unique);
        let measures = uniques.cloned().collect();
        let decoded = DecodedBlock::default();
        Self {
            bucket,
            shards,
            measures,
            sites: Dictionary::default(),
            counts: Vec::new(),
            decoded,
            seen: HashMap::new(),
        }
    }

    pub(super) fn add(&mut self, block: &v1::Block) -> Result<(), BlockError> {
        let id = BlockId::of(block, self.shards)?;
        let is_new = self.seen.entry(id.shard).or_default().insert(id.producer, id.seq);
        if self.measures.is_empty() || !is_new {
            return Ok(());
        }
        self.decoded.read(block, self.shards)?;
        let in_bucket = |&at: &usize| BucketStart::containing(self.decoded.time(at)) == self.bucket;
        for (site, kind, visitor) in
            (0..self.decoded.len()).filter(in_bucket).filter_map(|at| self.decoded.visitor(at))
        {
            let site = self.sites.intern(site) as usize;
            if site == self.counts.len() {
                let counts = self
                    .measures
                    .iter()
                    .filter_map(|_| Hll::new(PRECISION, BuildHasherDefault::default()).ok());
                self.counts.push(counts.collect());
            }
            for (measure, count) in self.measures.iter().zip(&mut self.counts[site]) {
                if measure.counts(kind) {
                    count.insert(&visitor);
                }
            }
        }
        Ok(())
    }

    /// Compares the counts with the stored ones of some sites, or of all sites if none are given.
    pub(super) fn compare(
        mut self,
        stored: &SegmentRows,
        sites: Option<&BTreeSet<String>>,
        report: &mut VerifyReport,
    ) {
        let at = ComparedPart::Bucket(self.bucket);
        for (site, name) in stored.sites.iter().enumerate() {
            if sites.is_some_and(|sites| !sites.contains(name)) {
                continue;
            }
            let counts = self.sites.find(name).map(|id| std::mem::take(&mut self.counts[id as usize]));
            let mut counts = counts.unwrap_or_default();
            for (at_measure, measure) in self.measures.iter().enumerate() {
                let ours = visitors(stored, site as u32, measure);
                let theirs = counts.get_mut(at_measure).map_or(0.0, |count| count.count());
                if !agree(&ours, theirs) {
                    let differs = DifferenceKind::Visitors(measure.name.clone());
                    let theirs = format!("about {theirs:.0}");
                    report.add(Difference::of(at, differs, ours.count(), theirs).on(name));
                }
            }
        }
    }
}

fn agree(ours: &Unique, theirs: f64) -> bool {
    let share = if ours.is_estimated() { ESTIMATED_SHARE } else { EXACT_SHARE };
    let ours = ours.count() as f64;
    (ours - theirs).abs() <= share * ours.max(theirs) + FEW
}

/// Merges the visitors of all rows of a site.
fn visitors(rows: &SegmentRows, site: u32, measure: &Measure) -> Unique {
    let mut all = Unique::default();
    let column = rows.schema.measures().iter().position(|candidate| candidate == measure);
    let Some(MeasureColumn::Uniques(values)) = column.map(|at| &rows.measures[at]) else { return all };
    let site_rows = rows.site.partition_point(|&row_site| row_site < site)
        ..rows.site.partition_point(|&row_site| row_site <= site);
    for value in site_rows.filter_map(|row| values.get(row)) {
        all.merge(value);
    }
    all
}
