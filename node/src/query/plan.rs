//! Plan of a query on one node: its sources, its passes, and the fallbacks. Pure.
//!
//! All strategies give the same answer. The cheap ones drop rows early, and fail if they cannot prove that no dropped row is among the first.
//! So a plan lists several, and the first one that succeeds answers.

#[cfg(test)]
mod tests;

use super::segment_selection::SelectedSegments;
use std::fmt;
use std::time::Duration;
use tidemark_model::query::scan::{ranks_urls_by_bounds, ranks_urls_by_sums};
use tidemark_model::query::{Field, Predicate, Query};

/// Stored rows from which a pass loads only the columns and URLs that it needs. With fewer, both passes share what the first one has loaded.
pub(super) const MANY_ROWS: u64 = 250_000;
/// Segments up to which a query takes two passes even if they have few rows. Many small ones are faster to read once.
const FEW_SEGMENTS: usize = 16;
/// Listed URLs up to which a query takes one pass.
const FEW_URLS: usize = 256;

/// Pages of each cold table that rank the URLs at first: at least this many, and this many for each row of the answer. Most pages of a long range have a
/// few views, and adding them all up takes about twice as long.
const FIRST_PAGES: usize = 4_096;
const FIRST_PAGES_PER_ROW: usize = 16;
/// Tables of a few days add fewer pages: what they leave out is small beside the sums of a long range.
const FIRST_PAGES_PER_DAY: usize = 128;
const MIN_FIRST_PAGES: usize = 512;

/// The last 24 hours, from a full one. Their parts are many, but most of the work for each ranking would be in the events after them.
const LAST_DAY: Duration = Duration::from_hours(25);

/// Data of a query, as the node has it when the query begins.
pub(super) struct Snapshot {
    pub(super) shards: ShardScope,
    /// Files with the events that memory lacks.
    pub(super) files: SelectedSegments,
    /// Upper bound on the rows of the queried sites in large files. It matters only if the query [`can_rank`].
    pub(super) stored_rows: u64,
}

/// Number of shards that a node answers for, and of the cluster.
#[derive(Clone, Copy)]
pub(super) struct ShardScope {
    pub(super) asked: usize,
    pub(super) all: usize,
}

pub(super) struct Plan {
    /// Sources of each pass, beside memory and the journal.
    pub(super) files: SelectedSegments,
    /// Each attempt is the fallback of the one before.
    pub(super) attempts: Vec<Attempt>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Attempt {
    pub(super) strategy: Strategy,
    /// No other strategy needs less memory. If this one exceeds a limit, the query is refused.
    pub(super) is_leanest: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Strategy {
    /// Reads all rows with all measures.
    OnePass,
    /// Ranks the URLs by one measure. A second pass reads the first rows, unless the ranking has all their numbers. Few large reads run at a
    /// time, and each of their passes loads only the columns and URLs that it needs.
    Ranked { by: Ranking, is_large: bool },
    /// Plans for half of the shards at a time, so that fewer rows are in memory.
    Halves,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ranking {
    /// Like `UrlSums`, with at most this many of the largest pages of each cold table, and a bound on the others.
    FirstPages(usize),
    /// Adds up a number for each page, which takes less memory and time than a row.
    UrlSums,
}

/// Plans a query.
pub(super) fn plan(query: &Query, Snapshot { shards, files, stored_rows }: Snapshot) -> Plan {
    let is_large = stored_rows >= MANY_ROWS;
    let has_few_segments = files.segments.len() <= FEW_SEGMENTS;
    let has_cold_tables = !files.cold.is_empty();
    let ranks_urls = can_rank(query, shards);
    // Sums of visitors are only bounds, because one visitor can be in many rows.
    let has_exact_sums = ranks_urls && !ranks_urls_by_bounds(query);

    let mut strategies = Vec::new();
    // A page of an export has all of its rows, so a ranking would drop none.
    let drops_rows = !query.is_part() && !lists_few_urls(query);
    if drops_rows && ranks_urls && (has_few_segments || is_large) {
        if has_cold_tables && can_omit_small_pages(query) {
            let pages = FIRST_PAGES.max(query.wanted_rows().saturating_mul(FIRST_PAGES_PER_ROW));
            strategies.push(Strategy::Ranked { by: Ranking::FirstPages(pages), is_large });
        }
        strategies.push(Strategy::Ranked { by: Ranking::UrlSums, is_large });
    }
    strategies.push(Strategy::OnePass);
    // One pass fails only if its rows are too many or too large.
    if has_exact_sums {
        strategies.push(Strategy::Ranked { by: Ranking::UrlSums, is_large: true });
    } else if query.has_shard_local_groups() && shards.asked > 1 {
        strategies.push(Strategy::Halves);
    }

    let attempts = strategies.into_iter().map(|strategy| Attempt {
        strategy,
        is_leanest: has_exact_sums && matches!(strategy, Strategy::Ranked { by: Ranking::UrlSums, .. }),
    });
    Plan { files, attempts: attempts.collect() }
}

/// Returns the pages that a cold table of some days adds to [`Ranking::FirstPages`].
pub(super) fn first_pages_for_days(most: usize, days: usize, query: &Query) -> usize {
    (days * FIRST_PAGES_PER_DAY).max(MIN_FIRST_PAGES).max(query.wanted_rows() * FIRST_PAGES_PER_ROW).min(most)
}

/// Returns true if the node may drop URLs before it has read all their measures: no other node has rows of the same URLs.
pub(super) fn can_rank(query: &Query, shards: ShardScope) -> bool {
    ranks_urls_by_sums(query)
        && !query.needs_all_rows()
        && (shards.asked == shards.all || !query.has_spread_urls)
}

/// Returns true if a filter leaves so few URLs that a ranking would cost more than it saves.
fn lists_few_urls(query: &Query) -> bool {
    let mut filters = query.filters.iter().filter(|filter| filter.field == Field::Url);
    ranks_urls_by_sums(query)
        && filters.any(|filter| matches!(&filter.predicate, Predicate::In(urls) if urls.len() <= FEW_URLS))
}

/// Returns true if a live query should be ranked for each update. Keeping its rows would read all measures of all URLs.
pub(super) fn ranks_each_update(query: &Query, snapshot: &Snapshot) -> bool {
    let cold_days: usize = snapshot.files.cold.iter().map(|file| file.days.len()).sum();
    cold_days > 1
        && query.as_of.since(query.from) > LAST_DAY
        && can_omit_small_pages(query)
        && snapshot.stored_rows >= MANY_ROWS
        && can_rank(query, snapshot.shards)
        && !lists_few_urls(query)
        && !selects_few_stories(query)
}

/// Returns true if a filter names an author or a headline. If their pages are too many for the cache after all, they are ranked from then on.
fn selects_few_stories(query: &Query) -> bool {
    let mut filters =
        query.filters.iter().filter(|filter| ["author", "title"].contains(&filter.field.name()));
    filters.any(|filter| matches!(filter.predicate.on_item(), Predicate::In(names) if names.len() == 1 && !names.contains("")))
}

/// The bound on omitted pages holds for one spelling of a site. The small address of a moved page may belong to a row of another node.
fn can_omit_small_pages(query: &Query) -> bool {
    query.versus.is_none()
        && !query.has_spread_urls
        && !query.has_spread_moves()
        && query.date_fields().next().is_none()
}

impl fmt::Display for Strategy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OnePass => f.write_str("read all groups"),
            Self::Ranked { by, is_large: false } => write!(f, "rank {by}"),
            Self::Ranked { by, is_large: true } => write!(f, "rank {by}, saving memory"),
            Self::Halves => f.write_str("split the shards in halves"),
        }
    }
}

impl fmt::Display for Ranking {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::FirstPages(pages) => write!(f, "{pages} URLs per cold table"),
            Self::UrlSums => f.write_str("all URLs"),
        }
    }
}
