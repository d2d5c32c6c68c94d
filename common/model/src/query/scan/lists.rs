//! Groups by lists: an event counts in a row for each of its authors or tags.

use super::rows::SiteScan;
use crate::data::dictionary::hash_text;
use crate::data::measure::NO_ROW;
use crate::query::partial::Partial;
use crate::query::{Field, Predicate, Query};
use smallvec::{SmallVec, smallvec};

/// Rows of a site whose pairs are in memory together.
const ROWS_AT_ONCE: usize = 2_048;

type Ids = SmallVec<[u32; 4]>;

/// Rows of the answer for each row of a site.
pub(super) struct ListTargets {
    /// By row of the site: a position in `targets`, or [`NO_ROW`].
    groups: Vec<u32>,
    targets: Vec<Ids>,
}

impl ListTargets {
    /// Finds the rows of `out`, and adds those that it lacks.
    pub(super) fn new(scan: &SiteScan<'_>, mask: &[bool], step: u32, out: &mut Partial) -> Self {
        let mut targets = Vec::new();
        let groups = scan.rows(mask, |url, ids| {
            targets.push(keys(scan, url, ids, out).iter().map(|key| out.row(step, key)).collect());
            targets.len() as u32 - 1
        });
        Self { groups, targets }
    }

    /// Returns rows of the site, which may repeat, and the row of the answer for each.
    pub(super) fn pairs(&self) -> impl Iterator<Item = (Vec<u32>, Vec<u32>)> {
        self.groups.chunks(ROWS_AT_ONCE).zip((0..).step_by(ROWS_AT_ONCE)).map(|(groups, first)| {
            let rows = (first..).zip(groups).filter(|&(_, &group)| group != NO_ROW);
            rows.flat_map(|(row, &group)| {
                self.targets[group as usize].iter().map(move |&target| (row, target))
            })
            .unzip()
        })
    }
}

/// Returns a key for each combination of items.
fn keys(scan: &SiteScan<'_>, url: u32, ids: &[u32], out: &mut Partial) -> Vec<Ids> {
    let mut keys = vec![Ids::new()];
    for (group, (text, _)) in scan.key_texts(url, ids).enumerate() {
        let field = &scan.query.group_by[group];
        let items = field.list().map_or_else(|| smallvec![&*text], |list| list.groups(&text));
        let items = items.into_iter().filter(|item| is_in_parts(scan.query, field, item));
        let ids: Ids = items.filter_map(|item| out.intern(group, item, hash_text(item))).collect();
        keys = keys
            .iter()
            .flat_map(|key| ids.iter().map(|&id| key.iter().copied().chain([id]).collect()))
            .collect();
    }
    keys
}

/// Other filters select events, with all their items. The pages of an export divide the rows.
fn is_in_parts(query: &Query, field: &Field, item: &str) -> bool {
    let mut filters = query.filters.iter().filter(|filter| filter.field == *field);
    filters.all(|filter| !matches!(filter.predicate.on_item(), Predicate::Part(part) if !part.includes(item)))
}
