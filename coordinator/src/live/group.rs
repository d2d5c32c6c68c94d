//! Divides the queries of a stream into groups that are answered together.
//!
//! Invariant: all queries of a group have the same sources, so these are in earlier groups.

use super::upstream::Upstream;
use crate::query::link_scope::{self, LinkScope};
use crate::screen::{CheckedQuery, Reference};
use prost::Message as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tidemark_proto::v1;
use tidemark_server::access::Caller;

/// Queries with the same site, start, sources and interval. Outside of a screen, each query is a group.
pub(super) struct Group {
    pub(super) queries: Vec<CheckedQuery>,
    /// Queries that these refer to, by their position in the request.
    pub(super) sources: BTreeMap<usize, Source>,
    pub(super) fallback_for: Option<usize>,
    pub(super) interval: Duration,
    pub(super) is_in_screen: bool,
}

/// Query of another group.
#[derive(Clone)]
pub(super) struct Source {
    pub(super) upstream: Arc<Upstream>,
    pub(super) card: usize,
}

/// Identity of a group. Subscribers with the same key share an upstream.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct GroupKey {
    /// Encoded queries.
    queries: Vec<Vec<u8>>,
    /// Each with the identity of its source, in place of the position in one subscriber's request.
    references: Vec<((usize, usize), Reference)>,
    fallback_for: Option<(usize, usize)>,
    interval: Duration,
    is_in_screen: bool,
    /// Shared links get fewer facts than other subscribers, and their filters restrict inner queries.
    link_scope: Option<LinkScope>,
    link_filters: Vec<u8>,
}

/// Returns true if two subscriptions of a screen belong to one group. Nodes read the same files for them, whatever their other filters.
pub(super) fn belong_together(a: &v1::Subscription, b: &v1::Subscription) -> bool {
    (a.every_ms, a.fallback_for) == (b.every_ms, b.fallback_for)
        && a.query.as_ref().zip(b.query.as_ref()).is_some_and(|(a, b)| {
            [&a.site, &a.from, &a.timezone] == [&b.site, &b.from, &b.timezone]
                && a.uncorrected == b.uncorrected
                && references(a).eq(references(b))
        })
}

fn references(query: &v1::Query) -> impl Iterator<Item = &v1::Filter> {
    query.filters.iter().filter(|filter| filter.rows_of.is_some())
}

impl Source {
    /// Returns the address of the upstream, and the position in it. They are unique for as long as a group keeps the upstream alive.
    fn identity(&self) -> (usize, usize) {
        (Arc::as_ptr(&self.upstream).addr(), self.card)
    }
}

impl Group {
    /// Adds a query, unless the group has an equal one. Returns its position.
    pub(super) fn add(&mut self, query: CheckedQuery) -> usize {
        self.queries.iter().position(|other| other.wire() == query.wire()).unwrap_or_else(|| {
            self.queries.push(query);
            self.queries.len() - 1
        })
    }

    pub(super) fn key(&self, caller: &Caller) -> GroupKey {
        let mut references = Vec::new();
        for mut reference in self.queries[0].references.iter().cloned() {
            let position = std::mem::take(&mut reference.source);
            references.push((self.sources[&position].identity(), reference));
        }
        GroupKey {
            queries: self.queries.iter().map(|query| query.wire().encode_to_vec()).collect(),
            references,
            fallback_for: self.fallback_for.map(|position| self.sources[&position].identity()),
            interval: self.interval,
            is_in_screen: self.is_in_screen,
            link_scope: LinkScope::for_caller(caller),
            link_filters: link_scope::to_key(link_scope::filters(caller)),
        }
    }
}
