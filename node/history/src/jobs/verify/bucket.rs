//! Compares one bucket with its raw events.
//!
//! The rows of a site may be in segments with several schemas. The comparison covers the dimensions and measures that all
//! of them have. Other ones were counted for an unknown part of the events.

use super::compare::{FactsBySite, compare_facts};
use super::recount::{RowComparison, recount_facts};
use super::report::{ComparedPart, Difference, DifferenceKind, VerifyReport};
use crate::format::table::CheckedFlush;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_model::data::blocks::block::BlockId;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_model::data::events::event::MAX_KIND_BYTES;
use tidemark_model::data::frames::frame::Frame;
use tidemark_model::data::frames::rows::{FramePart, SegmentRows};
use tidemark_model::data::schema::{Aggregate, Measure, Schema};
use tidemark_model::data::time::BucketStart;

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
    pub(super) raw: Vec<CheckedFlush>,
    /// Blocks that the commits cover.
    pub(super) coverage: BTreeMap<ShardId, Coverage>,
    pub(super) shards: ShardCount,
}

impl BucketCheck {
    /// Recounts the raw events, and compares the result with the stored rows.
    pub(super) fn verify(self) -> VerifyReport {
        let at = ComparedPart::Bucket(self.bucket);
        let mut report = VerifyReport { buckets: 1, ..VerifyReport::default() };
        self.compare_blocks(&mut report);
        let recomputed = recount_facts(self.bucket, &self.raw);
        let stored = Vec::from_iter(self.stored.iter().map(|stored| &stored.rows));
        for (schema, sites) in self.classes(&recomputed) {
            let comparison = RowComparison {
                bucket: self.bucket,
                schema: &schema,
                stored: &stored,
                raw: &self.raw,
                sites: sites.as_ref(),
            };
            comparison.compare(&mut report);
            comparison.compare_visitors(&mut report);
        }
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
        for block in self.raw.iter().flat_map(|flush| &flush.table.blocks) {
            report.blocks += 1;
            let Some(shard) = self.shards.shard(block.shard) else {
                let stored = format!("a block of shard {}", block.shard);
                report.add(Difference::of(at, DifferenceKind::Blocks, stored, "no such shard"));
                continue;
            };
            if !raw_coverage.entry(shard).or_default().insert(block.producer, block.seq) {
                let id = BlockId { producer: block.producer, shard, seq: block.seq };
                report.add(Difference::of(at, DifferenceKind::Blocks, format!("{id} twice"), "once"));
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
    fn classes(&self, recounted: &FactsBySite) -> Vec<(Arc<Schema>, Option<BTreeSet<String>>)> {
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
            recounted.keys().filter(|site| !schemas_of.contains_key(site.as_str())).cloned().collect();
        classes.insert(all, unknown);
        for (site, schemas) in schemas_of {
            classes.entry(schemas).or_default().insert(site.to_owned());
        }
        let schema =
            |positions: &BTreeSet<usize>| shared(positions.iter().map(|&at| &*self.stored[at].rows.schema));
        classes.retain(|_, sites| !sites.is_empty());
        classes.iter().map(|(positions, sites)| (Arc::new(schema(positions)), Some(sites.clone()))).collect()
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
