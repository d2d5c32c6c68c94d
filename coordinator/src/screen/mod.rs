//! Screens: the queries of one request, in the whole query language. A single query is a screen of one.
//!
//! ```text
//! once, live --> checked --> site_limit --> usual --> goals --> revenue --> pages --> asker --> nodes
//!                   '--> references                    '--> funnel            |--> facts  '--> past
//!                                                                             '--> corrections --> agreement
//! ```
//!
//! Each layer passes on the queries that do not concern it, and may ask the next one many times.

mod agreement;
mod asker;
mod basis;
mod checked;
mod corrections;
mod daily_visitors;
mod facts;
mod funnel;
mod goal_pattern;
mod goals;
mod once;
mod pages;
mod past;
mod references;
mod repeats;
mod revenue;
mod site_limit;
mod sites;
mod stamps;
mod usual;

pub(crate) use asker::Asker;
pub(crate) use checked::{CheckedQuery, LiveQuery};
pub(crate) use past::Loaded;
pub use past::is_lasting;
pub(crate) use references::{Reference, source_failed};
pub(crate) use stamps::PastStamps;

use crate::admission::Job;
use crate::query::QueryService;
use facts::FactsCache;
use past::PastCache;
use std::sync::Arc;
use tidemark_proto::v1;

/// Most queries of a screen.
pub(crate) const MAX_QUERIES: usize = 64;

/// Answers screens, and keeps the caches that all of them share.
pub(crate) struct ScreenService {
    pub(crate) queries: Arc<QueryService>,
    past: PastCache,
    page_facts: FactsCache,
}

impl ScreenService {
    pub(crate) fn new(queries: Arc<QueryService>) -> Self {
        let budget = queries.memory().total();
        Self { queries, past: PastCache::new(budget / 8), page_facts: FactsCache::new(budget / 16) }
    }

    /// Lets all rounds of a job read one snapshot, so that the answers of its queries add up.
    pub(crate) fn share_snapshot(&self, job: &Job) {
        job.name_snapshot(self.queries.unique_name());
    }
}

/// Makes an answer as incomplete as one that it rests on.
pub(crate) fn add_gaps(outer: &mut v1::Answer, inner: &v1::Facts) {
    let facts = outer.facts.get_or_insert_default();
    if facts.instead_of.is_empty() && !inner.instead_of.is_empty() {
        facts.region.clone_from(&inner.region);
        facts.instead_of.clone_from(&inner.instead_of);
    }
    if inner.complete {
        return;
    }
    facts.complete = false;
    if inner.shards_answered < inner.shards_asked {
        facts.shards_answered = facts.shards_answered.min(inner.shards_answered);
    }
    for gap in &inner.missing {
        // Shards that several queries miss are listed once, also if the time limits in the reasons differ.
        let is_listed = facts.missing.iter().any(|listed| {
            listed == gap || (gap.shards > 0 && listed.node == gap.node && listed.shards == gap.shards)
        });
        if !is_listed {
            facts.missing.push(gap.clone());
        }
    }
}
