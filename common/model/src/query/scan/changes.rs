//! Scans the events that open buckets have counted since an earlier scan.
//!
//! Invariant: the earlier result merged with this one equals a new scan of everything, including the numbers of distinct values.

use super::part::{Period, parts_of, selected_sites};
use super::{DimensionOfBucket, DistinctCounts, RowScan, ScanContext, ScanKind, ScanResult};
use crate::data::allowance::Allowance;
use crate::data::frames::cardinality::ValueSet;
use crate::data::frames::frame::{Frame, FramePosition, SiteRows};
use crate::query::Query;

/// Reads everything but `active` of the events after a position. Returns no result if there are none.
///
/// Returns `None` if the whole frame must be read again: it was rebuilt, or a value beyond the limit has changed the names of earlier events.
pub fn scan_changes(
    frame: &Frame,
    position: &FramePosition,
    query: &Query,
    context: &ScanContext,
) -> Option<Vec<ScanResult>> {
    let unlimited = Allowance::default();
    let mut scan = RowScan::new(ScanKind::WithoutActive, query, context, &unlimited);
    let has_changes = scan.add_changes(frame, position)?;
    Some(if has_changes { vec![scan.finish()] } else { Vec::new() })
}

impl RowScan<'_> {
    /// Reads the events after a position. Returns whether there are any, or `None` as [`scan_changes`] does. The scan is useless then.
    pub fn add_changes(&mut self, frame: &Frame, position: &FramePosition) -> Option<bool> {
        let Self { query, context, .. } = *self;
        let changes = frame.changes_since(position, query.site.only())?;
        if changes.is_empty() {
            return Some(false);
        }
        self.add(&[&changes]);
        for name in query.dimensions() {
            let Some(dimension) = frame.schema.dimension_index(name) else { continue };
            for part in parts_of(&[&changes], query).iter().filter(|part| part.period != Period::Active) {
                for new in part.sites(query) {
                    if new.max_kept_hash(dimension).is_some() {
                        return None;
                    }
                    if frame.dictionaries[dimension].len() > context.share as usize {
                        let site = frame.rows_of(new.name)?;
                        count_new_values(
                            &site,
                            new.len(),
                            dimension,
                            context.share,
                            &mut self.scanned.distinct,
                        );
                    }
                }
            }
        }
        Some(true)
    }
}

/// Adds the values that only the last `new_rows` of a site have. A shard reports none until it has more than its share.
fn count_new_values(
    site: &SiteRows<'_>,
    new_rows: usize,
    dimension: usize,
    share: u32,
    counts: &mut DistinctCounts,
) {
    let ids = site.dimension_ids(dimension);
    let [before, now] = [&ids[..ids.len() - new_rows], &ids[..]]
        .map(|ids| ValueSet::of(ids).len())
        .map(|values| if values > u64::from(share) { values } else { 0 });
    if now > before {
        let dimension = site.frame.schema.dimensions()[dimension].clone();
        let key = DimensionOfBucket { site: site.name.to_owned(), bucket: site.frame.start(), dimension };
        counts.add(key, now - before, before == 0);
    }
}

/// Returns `true` if a dimension of the query may exceed the limit of values per bucket.
#[deprecated(note = "use `scan_changes`")]
pub fn is_near_limit(frames: &[&Frame], query: &Query, context: &ScanContext) -> bool {
    let is_near = |site: &SiteRows<'_>, name: &str| {
        let values = site.frame.schema.dimension_index(name).map(|dimension| site.value_set(dimension));
        values.is_some_and(|values| values.len() > u64::from(context.share) || values.has_other())
    };
    let dimensions = query.dimensions();
    frames.iter().any(|frame| {
        let sites = selected_sites(frame, query);
        sites.iter().any(|site| dimensions.iter().any(|name| is_near(site, name)))
    })
}
