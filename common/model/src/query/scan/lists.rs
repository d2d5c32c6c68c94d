//! Groups by lists: an event counts in a row for each of its authors or tags.

use super::rows::SiteScan;
use crate::data::events::list::SEPARATOR;
use crate::data::frames::column::positions_where;
use crate::data::frames::dictionary::hash_text;
use crate::data::frames::measure::NO_ROW;
use crate::query::partial::Partial;
use crate::query::{Field, Predicate, Query};
use smallvec::SmallVec;
use std::borrow::Cow;
use std::ops::Range;

/// Size from which a batch of pairs is full. One event can have 2,601 pairs.
const PAIRS_AT_ONCE: usize = 8_192;
/// Targets that are kept for later rows with the same lists. Those of further lists are looked up for each row.
const MAX_KEPT_TARGETS: usize = 1 << 18;

type Ids = SmallVec<u32, 4>;

/// Marks the position of a group among rows of the answer.
const IS_GROUP: u32 = 1 << 31;

/// Rows of the answer for the rows of a site that have several authors or tags.
pub(super) struct ListTargets<'a> {
    scan: &'a SiteScan<'a>,
    step: u32,
    /// Rows of the site, each with a position in `groups`.
    waiting: std::vec::IntoIter<(u32, u32)>,
    groups: Vec<ListGroup>,
    kept_targets: Vec<u32>,
}

/// Rows with the same URL and values.
struct ListGroup {
    url: u32,
    ids: Ids,
    /// Positions in `kept_targets`.
    targets: Option<Range<u32>>,
}

/// Rows of the site, which may repeat, and the row of the answer for each.
#[derive(Default)]
pub(super) struct Pairs {
    pub(super) rows: Vec<u32>,
    pub(super) targets: Vec<u32>,
}

impl<'a> ListTargets<'a> {
    /// Also returns the target of each row that has just one, and [`NO_ROW`] for the others.
    pub(super) fn new(scan: &'a SiteScan<'a>, step: u32, out: &mut Partial) -> (Self, Vec<u32>) {
        let mut groups = Vec::new();
        let mut targets = scan.rows(|url, ids| {
            if scan.has_single_items(ids) {
                return scan.out_row(step, url, ids, out);
            }
            groups.push(ListGroup { url, ids: ids.into(), targets: None });
            IS_GROUP | (groups.len() as u32 - 1)
        });
        let rows = if groups.is_empty() {
            Vec::new()
        } else {
            positions_where(&targets, |target| (IS_GROUP..NO_ROW).contains(&target))
        };
        let waiting = Vec::from_iter(
            rows.into_iter()
                .map(|row| (row, std::mem::replace(&mut targets[row as usize], NO_ROW) - IS_GROUP)),
        );
        (Self { scan, step, waiting: waiting.into_iter(), groups, kept_targets: Vec::new() }, targets)
    }

    /// Returns the pairs of the next rows. Adds the rows that `out` lacks.
    pub(super) fn next_pairs(&mut self, out: &mut Partial) -> Option<Pairs> {
        self.waiting.as_slice().first()?;
        let mut pairs = Pairs::default();
        for (row, group) in self.waiting.by_ref().take(PAIRS_AT_ONCE) {
            let ListGroup { url, ids, targets } = &mut self.groups[group as usize];
            if let Some(kept) = targets {
                pairs.targets.extend(&self.kept_targets[kept.start as usize..kept.end as usize]);
            } else {
                let texts = self.scan.key_texts(*url, ids).map(|(text, _)| text);
                let keys = item_keys(self.scan.query, texts, out);
                pairs.targets.extend(keys.iter().map(|key| out.row(self.step, key)));
                let start = self.kept_targets.len();
                if start < MAX_KEPT_TARGETS {
                    self.kept_targets.extend(&pairs.targets[pairs.rows.len()..]);
                    *targets = Some(start as u32..self.kept_targets.len() as u32);
                }
            }
            pairs.rows.resize(pairs.targets.len(), row);
            if pairs.rows.len() >= PAIRS_AT_ONCE {
                break;
            }
        }
        Some(pairs)
    }
}

/// Returns a key for each combination of items, given the text of each group. Packed pages keep their lists, which tell co-authors from a corrected name.
pub(crate) fn item_keys<'a>(
    query: &Query,
    texts: impl Iterator<Item = Cow<'a, str>>,
    out: &mut Partial,
) -> SmallVec<Ids, 1> {
    let mut keys: SmallVec<Ids, 1> = SmallVec::from([Ids::new()]);
    for (group, text) in texts.enumerate() {
        let field = &query.group_by[group];
        let mut items = field.list().map_or_else(|| SmallVec::from([&*text]), |list| list.groups(&text));
        items.retain(|item| is_in_parts(query, field, item));
        let ids: Ids = if query.packs_pages && items.len() > 1 {
            items.sort_unstable();
            let list = items.join(&SEPARATOR.to_string());
            out.intern(group, &list, hash_text(&list)).into_iter().collect()
        } else {
            items.iter().filter_map(|item| out.intern(group, item, hash_text(item))).collect()
        };
        if let ([key], &[id]) = (&mut keys[..], &ids[..]) {
            key.push(id);
            continue;
        }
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
