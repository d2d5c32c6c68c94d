//! Events that a bucket counted since an earlier read.
//!
//! Owns: the position of a reader, and the events before and after it.
//! Does not own: the answers that readers keep (`tidemark-node`).
//!
//! Events of a site keep their order, so the number of its events is a position. A reader that keeps its answer and its position only has to read the
//! events after it.

use super::{Frame, FrameOrigin, Site, SiteFacts};
use crate::data::frames::column::RowSet;
use crate::data::web::canonical::spellings_in;
use std::collections::BTreeMap;
use std::sync::Arc;

/// End of the events that a reader has seen of one bucket.
#[derive(Clone, Debug)]
pub struct FramePosition {
    identity: Arc<()>,
    /// Rows of all sites at that time.
    rows: usize,
    /// Facts of the sites at that time, by id. They include the number of events.
    sites: BTreeMap<u32, SiteFacts>,
}

impl FramePosition {
    /// Returns the number of counted and rejected events before the position.
    pub fn events(&self) -> u64 {
        self.sites.values().map(|facts| facts.counted + facts.rejected_total()).sum()
    }
}

impl Frame {
    /// Returns the current end of one site's events, or of all sites without a name.
    pub fn position(&self, site: Option<&str>) -> FramePosition {
        let facts = |id: u32| (id, self.sites[id as usize].facts.clone());
        FramePosition {
            identity: Arc::clone(&self.identity),
            rows: self.row_count(),
            sites: self.ids_of(site).into_iter().map(facts).collect(),
        }
    }

    /// Returns the events after `position`, of one site or of all as [`position`](Self::position) does. `None` if the position belongs to an earlier
    /// copy of the bucket, which was rebuilt since, or if the frame is [rewound](Self::rewind) to an earlier position.
    pub fn changes_since(&self, position: &FramePosition, site: Option<&str>) -> Option<Self> {
        if !Arc::ptr_eq(&self.identity, &position.identity) {
            return None;
        }
        let mut rows = vec![RowSet::default(); self.sites.len()];
        let mut sites = vec![Site::default(); self.sites.len()];
        for id in self.ids_of(site) {
            let at = id as usize;
            let before = position.sites.get(&id).cloned().unwrap_or_default();
            let now = &self.sites[at];
            if now.facts.is_behind(&before) {
                return None;
            }
            if now.facts != before {
                let among_all_rows = || self.columns.rows_of(id).skip(before.counted as usize);
                let later = self.columns.rows_since(position.rows, id).unwrap_or_else(among_all_rows);
                let facts = now.facts.since(&before);
                rows[at] = later.take(facts.counted as usize);
                let values = now.values.clone();
                let missed_names = now.missed_names.clone();
                sites[at] = Site { facts, values, missed_names };
            }
        }
        let columns = Arc::new(self.columns.select(&rows));
        Some(Self { origin: FrameOrigin::Changes, ..self.with_rows(sites, columns) })
    }

    /// Returns a frame in which scans of one site, or of all, see only the events before `position`. It copies no rows. A bucket that was rebuilt
    /// since has another order, and keeps all events.
    pub fn rewind(self: &Arc<Self>, position: &FramePosition, site: Option<&str>) -> Arc<Self> {
        let ids = self.ids_of(site);
        let is_unchanged =
            ids.iter().all(|id| position.sites.get(id) == Some(&self.sites[*id as usize].facts));
        if is_unchanged || !Arc::ptr_eq(&self.identity, &position.identity) {
            return Arc::clone(self);
        }
        let mut sites = vec![Site::default(); self.sites.len()];
        for id in ids {
            let facts = position.sites.get(&id).cloned().unwrap_or_default();
            sites[id as usize] = Site { facts, ..self.sites[id as usize].clone() };
        }
        Arc::new(Self { rewound_to: Some(position.rows), ..self.with_rows(sites, Arc::clone(&self.columns)) })
    }

    /// Returns the ids of all spellings of a site, or of all sites without a name.
    pub(super) fn ids_of(&self, site: Option<&str>) -> Vec<u32> {
        match site {
            Some(name) => {
                let spellings = spellings_in(name, || self.sites());
                spellings.iter().filter_map(|spelling| self.site_names.find(spelling)).collect()
            }
            None => (0..self.sites.len() as u32).collect(),
        }
    }
}
