//! Compares one bucket with its raw events.
//!
//! The rows of a site may be in segments with several schemas. The comparison covers the dimensions and measures that all
//! of them have. Other ones were counted for an unknown part of the events.

use super::compare::{FactsBySite, RowComparison, compare_facts};
use super::report::{ComparedPart, Difference, DifferenceKind, VerifyReport};
use super::second_count::SecondCount;
use crate::jobs::JobError;
use crate::jobs::files::inputs::Recount;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_model::data::blocks::block::BlockId;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_model::data::events::event::MAX_KIND_BYTES;
use tidemark_model::data::frames::frame::Frame;
use tidemark_model::data::frames::rows::{FramePart, SegmentRows};
use tidemark_model::data::frames::shard::ShardRules;
use tidemark_model::data::schema::{Aggregate, Measure, Schema};
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;

/// Stored rows of a bucket under one schema.
#[derive(Debug)]
pub(super) struct StoredRows {
    pub(super) rows: SegmentRows,
    pub(super) facts: FactsBySite,
}

/// Converts frames of a bucket to rows of a schema.
pub(super) fn lay_out<'a>(
    schema: &Arc<Schema>,
    frames: impl Iterator<Item = &'a Frame>,
    start: BucketStart,
    shards: ShardCount,
) -> SegmentRows {
    let parts = frames.map(|bucket| FramePart { shard: shards.shard_of(0), bucket, start });
    SegmentRows::of(schema, &Vec::from_iter(parts))
}

/// Data of a bucket, or of one commit of it.
pub(super) struct BucketCheck {
    pub(super) bucket: BucketStart,
    pub(super) stored: Vec<StoredRows>,
    pub(super) blocks: Vec<v1::Block>,
    /// Blocks that the commits cover.
    pub(super) coverage: BTreeMap<ShardId, Coverage>,
    /// Rules for recounting. Their schema is ignored.
    pub(super) rules: ShardRules,
}

impl BucketCheck {
    /// Recounts the blocks, and compares the result with the stored rows.
    pub(super) fn verify(self) -> VerifyReport {
        let at = ComparedPart::Bucket(self.bucket);
        let mut report =
            VerifyReport { buckets: 1, blocks: self.blocks.len() as u64, ..VerifyReport::default() };
        self.compare_blocks(&mut report);
        let mut recomputed_facts = None;
        for (schema, sites) in self.classes() {
            match self.verify_class(&schema, sites.as_ref(), &mut report) {
                Ok(facts) => recomputed_facts = Some(facts),
                Err(error) => {
                    report.add(Difference::of(at, DifferenceKind::Object, "raw events", error));
                    return report;
                }
            }
        }
        let recomputed = recomputed_facts.unwrap_or_default();
        report.events += recomputed.values().map(|facts| facts.counted).sum::<u64>();
        let mut stored = FactsBySite::new();
        for (site, facts) in self.stored.iter().flat_map(|stored| &stored.facts) {
            stored.entry(site.clone()).or_default().merge(facts);
        }
        compare_facts(at, &stored, &recomputed, false, &mut report);
        report
    }

    fn compare_blocks(&self, report: &mut VerifyReport) {
        let at = ComparedPart::Bucket(self.bucket);
        let mut raw_coverage: BTreeMap<ShardId, Coverage> = BTreeMap::new();
        for block in &self.blocks {
            match BlockId::of(block, self.rules.shards) {
                Ok(id) if raw_coverage.entry(id.shard).or_default().insert(id.producer, id.seq) => {}
                Ok(id) => {
                    report.add(Difference::of(at, DifferenceKind::Blocks, format!("{id} twice"), "once"))
                }
                Err(error) => report.add(Difference::of(at, DifferenceKind::Blocks, error, "no such block")),
            }
        }
        let shards: BTreeSet<ShardId> = raw_coverage.keys().chain(self.coverage.keys()).copied().collect();
        let nothing = Coverage::default();
        for shard in shards {
            let archived = raw_coverage.get(&shard).unwrap_or(&nothing);
            let covered = self.coverage.get(&shard).unwrap_or(&nothing);
            if archived != covered && !(archived.is_empty() && covered.is_empty()) {
                let covered = format!("{} blocks of shard {shard} covered", covered.len());
                let archived = format!("{} archived", archived.len());
                report.add(Difference::of(at, DifferenceKind::Blocks, covered, archived));
            }
        }
    }

    /// Returns the schemas to compare under, each with its sites. A single schema applies to all sites.
    fn classes(&self) -> Vec<(Arc<Schema>, Option<BTreeSet<String>>)> {
        if let [only] = self.stored.as_slice() {
            return vec![(Arc::clone(&only.rows.schema), None)];
        }
        // Sites without stored rows belong to all schemas, so no other class contains them.
        let mut schemas_of: BTreeMap<&str, BTreeSet<usize>> = BTreeMap::new();
        for (at, stored) in self.stored.iter().enumerate() {
            for site in &stored.rows.sites {
                schemas_of.entry(site).or_default().insert(at);
            }
        }
        let mut classes: BTreeMap<BTreeSet<usize>, BTreeSet<String>> = BTreeMap::new();
        let all = (0..self.stored.len()).collect();
        let unknown =
            self.sites().into_iter().filter(|site| !schemas_of.contains_key(site.as_str())).collect();
        classes.insert(all, unknown);
        for (site, schemas) in schemas_of {
            classes.entry(schemas).or_default().insert(site.to_owned());
        }
        let schema =
            |positions: &BTreeSet<usize>| shared(positions.iter().map(|&at| &*self.stored[at].rows.schema));
        classes.retain(|_, sites| !sites.is_empty());
        classes.iter().map(|(positions, sites)| (Arc::new(schema(positions)), Some(sites.clone()))).collect()
    }

    /// Returns the sites of the events in the blocks.
    fn sites(&self) -> BTreeSet<String> {
        let rules = ShardRules { schema: Arc::new(shared(std::iter::empty())), ..self.rules.clone() };
        let recount = Recount::new(self.bucket, rules).add(&self.blocks);
        let made = recount.map(Recount::finish).unwrap_or_default();
        made.values().flat_map(|bucket| bucket.sites()).map(str::to_owned).collect()
    }

    fn verify_class(
        &self,
        schema: &Arc<Schema>,
        sites: Option<&BTreeSet<String>>,
        report: &mut VerifyReport,
    ) -> Result<FactsBySite, JobError> {
        let shards: ShardCount = self.rules.shards;
        let rules = ShardRules { schema: Arc::clone(schema), ..self.rules.clone() };
        let made = Recount::new(self.bucket, rules).add(&self.blocks)?.finish();
        let made: Vec<Arc<Frame>> = made.into_values().collect();
        let stored = match self.stored.as_slice() {
            [only] => Cow::Borrowed(&only.rows),
            all => {
                let frames =
                    Vec::from_iter(all.iter().flat_map(|stored| stored.rows.to_buckets(shards, None)));
                Cow::Owned(lay_out(schema, frames.iter(), self.bucket, shards))
            }
        };
        let recomputed = lay_out(schema, made.iter().map(Arc::as_ref), self.bucket, shards);
        RowComparison {
            at: ComparedPart::Bucket(self.bucket),
            stored: &stored,
            recomputed: &recomputed,
            sites,
        }
        .compare(report);
        let unreadable = |source| JobError::Block { bucket: self.bucket, source };
        let mut second = SecondCount::new(self.bucket, shards, schema);
        self.blocks.iter().try_for_each(|block| second.add(block)).map_err(unreadable)?;
        second.compare(&stored, sites, report);
        let mut facts = FactsBySite::new();
        for bucket in &made {
            for site in bucket.sites() {
                let site_facts = bucket.facts(site).cloned().unwrap_or_default();
                facts.entry(site.to_owned()).or_default().merge(&site_facts);
            }
        }
        Ok(facts)
    }
}

/// Returns the dimensions and measures that all schemas have. A schema needs at least one measure. If they have none in
/// common, adds one that no event matches.
fn shared<'a>(schemas: impl Iterator<Item = &'a Schema> + Clone) -> Schema {
    let mut rest = schemas;
    let first = rest.next();
    let has_all = |has: &dyn Fn(&Schema) -> bool| rest.clone().all(has);
    let dimensions = first.iter().flat_map(|first| first.dimensions());
    let dimensions = dimensions.filter(|name| has_all(&|other| other.dimension_index(name).is_some()));
    let dimensions: Vec<String> = dimensions.cloned().collect();
    let measures = first.iter().flat_map(|first| first.measures());
    let measures = measures.filter(|measure| has_all(&|other| other.measures().contains(measure)));
    let measures: Vec<Measure> = measures.cloned().collect();
    let fallback = || {
        let name =
            (0..).map(|n| format!("none{n}")).find(|name| !dimensions.contains(name)).unwrap_or_default();
        Measure { name, aggregate: Aggregate::Count, event_kind: Some("-".repeat(MAX_KIND_BYTES + 1)) }
    };
    let measures = if measures.is_empty() { vec![fallback()] } else { measures };
    match Schema::new(dimensions, measures) {
        Ok(shared) => shared,
        Err(error) => unreachable!("a part of a valid schema is valid: {error}"),
    }
}
