//! Scans the events that open buckets have counted since an earlier scan.
//!
//! Invariant: the earlier result merged with this one equals a new scan of everything.

use super::{RowScan, ScanKind, ScanResult};
use crate::data::allowance::Allowance;
use crate::data::frames::frame::{Frame, FramePosition};
use crate::query::Query;

/// Reads everything but `active` of the events after a position. Returns no result if there are none.
///
/// Returns `None` if the whole frame must be read again, because it was rebuilt.
pub fn scan_changes(frame: &Frame, position: &FramePosition, query: &Query) -> Option<Vec<ScanResult>> {
    let unlimited = Allowance::default();
    let mut scan = RowScan::new(ScanKind::WithoutActive, query, &unlimited);
    let has_changes = scan.add_changes(frame, position)?;
    Some(if has_changes { vec![scan.finish()] } else { Vec::new() })
}

impl RowScan<'_> {
    /// Reads the events after a position. Returns whether there are any, or `None` as [`scan_changes`] does. The scan is useless then.
    pub fn add_changes(&mut self, frame: &Frame, position: &FramePosition) -> Option<bool> {
        let changes = frame.changes_since(position, self.query.site.listed())?;
        if changes.is_empty() {
            return Some(false);
        }
        self.add(&[&changes]);
        Some(true)
    }
}
