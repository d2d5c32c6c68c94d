//! Events that a bucket counted since an earlier read.
//!
//! Events of a site keep their order, so the number of its events is a position. A reader that keeps its answer and its position only has to read the
//! events after it.

use super::{Frame, FrameOrigin, Site, SiteFacts};
use crate::data::frames::column::RowSet;
use crate::data::web::canonical::find_spellings;
use smallvec::SmallVec;
use std::sync::Arc;

/// End of the events that a reader has seen of one bucket.
#[derive(Clone, Debug)]
pub struct FramePosition {
    identity: Arc<()>,
    /// Rows of all sites at that time.
    rows: usize,
    /// Facts of the sites at that time, by ascending id. They include the number of events.
    sites: SmallVec<(u32, SiteFacts), 1>,
    /// Number of all sites of the frame.
    site_count: usize,
}

impl FramePosition {
    /// Returns the number of counted and rejected events before the position.
    pub fn events(&self) -> u64 {
        self.sites.iter().map(|(_, facts)| facts.events()).sum()
    }

    fn facts(&self, site: u32) -> Option<&SiteFacts> {
        self.sites.binary_search_by_key(&site, |&(id, _)| id).ok().map(|at| &self.sites[at].1)
    }

    /// Returns false if the position belongs to another frame, such as the same bucket before a rebuild.
    pub fn is_in(&self, frame: &Frame) -> bool {
        Arc::ptr_eq(&self.identity, &frame.identity)
    }

    /// Returns true if both positions are in the same frame.
    pub fn shares_frame(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.identity, &other.identity)
    }
}

impl Frame {
    /// Returns the current end of one site's events, or of all sites without a name.
    pub fn position(&self, site: Option<&str>) -> FramePosition {
        let mut ids = self.ids_of(site);
        ids.sort_unstable();
        ids.dedup();
        self.position_of(ids.into_iter())
    }

    /// Returns the same as [`position`](Self::position). An earlier position of that site mostly saves looking it up.
    pub fn position_after(&self, earlier: Option<&FramePosition>, site: Option<&str>) -> FramePosition {
        match earlier.filter(|earlier| earlier.is_in(self) && earlier.site_count == self.sites.len()) {
            Some(earlier) => self.position_of(earlier.sites.iter().map(|&(id, _)| id)),
            None => self.position(site),
        }
    }

    fn position_of(&self, ids: impl Iterator<Item = u32>) -> FramePosition {
        let facts = |id: u32| (id, self.sites[id as usize].facts.clone());
        FramePosition {
            identity: Arc::clone(&self.identity),
            rows: self.row_count(),
            sites: ids.map(facts).collect(),
            site_count: self.sites.len(),
        }
    }

    /// Returns the events after `position`, of one site or of all as [`position`](Self::position) does. `None` if the position belongs to an earlier
    /// copy of the bucket, which was rebuilt since, or if the frame is [rewound](Self::rewind) to an earlier position.
    pub fn changes_since(&self, position: &FramePosition, site: Option<&str>) -> Option<Self> {
        if !position.is_in(self) {
            return None;
        }
        let mut rows = vec![RowSet::default(); self.sites.len()];
        let mut sites = vec![Site::default(); self.sites.len()];
        for (id, facts, later) in self.between(Some(position), &self.position(site))? {
            rows[id as usize] = later;
            sites[id as usize] = Site { facts, ..self.sites[id as usize].clone() };
        }
        let columns = Arc::new(self.columns.select(&rows));
        Some(Self { origin: FrameOrigin::Changes, ..self.with_rows(sites, columns) })
    }

    /// Returns the id, the facts and the rows of each site that has changed between two positions; `None` if these are in the wrong order.
    pub(super) fn between(
        &self,
        from: Option<&FramePosition>,
        to: &FramePosition,
    ) -> Option<Vec<(u32, SiteFacts, RowSet)>> {
        let nothing = SiteFacts::default();
        let mut earlier = from.into_iter().flat_map(|from| &from.sites);
        if earlier.any(|(id, before)| to.facts(*id).unwrap_or(&nothing).is_behind(before)) {
            return None;
        }
        let mut changed = Vec::new();
        for &(id, ref now) in &to.sites {
            let before = from.and_then(|from| from.facts(id)).unwrap_or(&nothing);
            if now != before {
                let among_all_rows = || self.columns.rows_of(id).skip(before.counted as usize);
                let later = from
                    .and_then(|from| self.columns.rows_since(from.rows, id))
                    .unwrap_or_else(among_all_rows);
                let facts = now.since(before);
                let rows = later.take(facts.counted as usize);
                changed.push((id, facts, rows));
            }
        }
        Some(changed)
    }

    /// Returns a frame in which scans of one site, or of all, see only the events before `position`. It copies no rows. A bucket that was rebuilt
    /// since has another order, and keeps all events.
    pub fn rewind(self: &Arc<Self>, position: &FramePosition, site: Option<&str>) -> Arc<Self> {
        let ids = self.ids_of(site);
        let is_unchanged = ids.iter().all(|id| position.facts(*id) == Some(&self.sites[*id as usize].facts));
        if is_unchanged || !position.is_in(self) {
            return Arc::clone(self);
        }
        let mut sites = vec![Site::default(); self.sites.len()];
        for id in ids {
            let facts = position.facts(id).cloned().unwrap_or_default();
            sites[id as usize] = Site { facts, ..self.sites[id as usize].clone() };
        }
        Arc::new(Self { rewound_to: Some(position.rows), ..self.with_rows(sites, Arc::clone(&self.columns)) })
    }

    /// Returns the ids of all spellings of a site or of a list of sites, or without a name those of all sites.
    pub(super) fn ids_of(&self, site: Option<&str>) -> Vec<u32> {
        match site {
            Some(name) if self.sites().eq([name]) => vec![0],
            Some(name) => find_spellings(name, || self.sites(), |spelling| self.site_names.find(spelling)),
            None => (0..self.sites.len() as u32).collect(),
        }
    }
}
