//! Chooses the node that reads a part. Pure.
//!
//! A part has events of all shards. If each node took its own shards from it, three nodes would read three times the bytes of one. So a whole
//! part counts for one shard, which all nodes derive from the catalog. That is right only if they see the same catalog. Each reply therefore
//! has a digest of these parts, and if two differ, the coordinator asks again, shard by shard.

use super::segment_selection::{SelectedCold, may_have_site};
use super::spans::{overlap, span_of_day};
use std::collections::BTreeSet;
use std::time::Duration;
use tidemark_history::catalog::History;
use tidemark_history::catalog::part::SiteHash;
use tidemark_history::day::DayStart;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_model::query::scan::ranges_of;
use tidemark_model::query::{Field, Predicate, Query};
use tidemark_proto::v1;

/// Age from which events are committed, unless they are late.
const COMMITTED_AFTER: Duration = Duration::from_secs(600);
/// Events of a site in parts from which a top list takes [stages](tidemark_model::query::ListStage). Below it, a further round would save little.
pub(super) const RANKED_FROM_EVENTS: u64 = 65_536;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PartReaders {
    /// Each node reads its own shards of each part.
    Owners,
    /// The parts are spread over the nodes.
    OnePerPart,
    /// The node of this shard reads all parts. It may drop small rows, as long as no other node has any.
    One(ShardId),
}

impl PartReaders {
    /// A node drops the small rows of a top list, so it needs all events of its URLs. Otherwise each node would send all URLs. But it drops
    /// none of a few listed URLs, such as the curves or the headlines of the top stories.
    pub(crate) fn new(query: &Query, shares_parts: bool) -> Self {
        let keeps_all_rows = !query.group_by.contains(&Field::Url)
            || ((query.group_by.len() == 1 || query.needs_all_rows()) && has_room_for_urls(query));
        if shares_parts && (keeps_all_rows || query.stage.shares_parts()) {
            Self::OnePerPart
        } else {
            Self::Owners
        }
    }

    /// Returns the one reader for a list of URLs whose events seem to be all in parts. `cold_days` are read from their cold tables.
    pub(super) fn for_merged_urls(
        query: &Query,
        history: &History,
        cold_days: &BTreeSet<DayStart>,
        shards: ShardCount,
    ) -> Option<Self> {
        let site = query
            .site
            .only()
            .filter(|_| query.group_by.contains(&Field::Url) && query.active_from().is_none())?;
        let is_merged = ranges_of(query).all(|(from, to)| {
            let mut days = history.all_days().filter(|day| overlap(&span_of_day(day.start()), &(from..to)));
            to.plus(COMMITTED_AFTER) <= query.as_of
                && days.all(|day| {
                    let mut commits =
                        day.commits().filter(|commit| (from..to).contains(&commit.bucket().time()));
                    cold_days.contains(&day.start())
                        && day.form().day_rows().is_empty()
                        && !commits.any(|commit| may_have_site(Some(site), commit.message()))
                })
        });
        (is_merged && !cold_days.is_empty()).then(|| Self::One(shards.shard_of(SiteHash::new(site).0)))
    }

    /// Returns the shard for which a whole cold table counts, if there is one.
    pub(super) fn shard(self, table: &v1::Segment, shards: ShardCount) -> Option<ShardId> {
        match self {
            Self::OnePerPart => Some(shards.shard_of(table.checksum)),
            Self::One(shard) => Some(shard),
            Self::Owners => None,
        }
    }
}

/// Returns true if a filter lists URLs, and the limit allows a row for each.
fn has_room_for_urls(query: &Query) -> bool {
    let mut on_urls = query.filters.iter().filter(|filter| filter.field == Field::Url);
    on_urls.any(|filter| matches!(&filter.predicate, Predicate::In(urls) if urls.len() <= query.limit))
}

/// Returns a digest of the times that a query reads of a part. Nodes read a live query in different spans, so those of spans add up.
pub(super) fn digest(file: &SelectedCold, query: &Query) -> u64 {
    let mut seconds = 0;
    for (from, to) in ranges_of(query) {
        for day in &file.days {
            let start = from.max(file.times.start).max(day.time());
            seconds += to.min(file.times.end).min(day.end()).since(start).as_secs();
        }
    }
    file.segment.checksum.wrapping_mul(seconds)
}
