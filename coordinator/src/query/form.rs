//! The two forms of the result of a plain query: an answer, or the merged partial.

use super::node_partial::CollectedPartials;
use super::{AnswerError, FollowedQuery, missing};
use crate::admission::{Job, Lease, rows_bytes};
use std::sync::Arc;
use tidemark_model::data::calendar::SiteCalendars;
use tidemark_model::data::time::EventTime;
use tidemark_model::query::Query;
use tidemark_model::query::answer::{answer, answer_within, size};
use tidemark_model::query::derived::DerivedQuery;
use tidemark_model::query::partial::Partial;
use tidemark_model::query::stories::regroup::PageRows;
use tidemark_model::query::versus::add_open_bucket;
use tidemark_proto::v1;
use tidemark_proto::v1::value::Kind;

/// Rough size of a row by page. It decides whether the rows are regrouped on another thread.
const ROW_BYTES: usize = 256;

/// Computation of one result.
pub(crate) struct Merging<'a> {
    pub(super) collected: &'a CollectedPartials,
    pub(super) query: &'a Arc<Query>,
    pub(super) now: EventTime,
    pub(super) job: &'a Job,
    /// Memory of the result.
    pub(super) lease: &'a Lease,
}

impl Merging<'_> {
    /// Returns the partial of all shards, and its memory.
    pub(super) fn all_rows(&self) -> Result<(Partial, Lease), AnswerError> {
        let partials: Vec<&Partial> =
            self.collected.replies.iter().map(|reply| &*reply.content.partial).collect();
        let memory = self.job.lease(self.collected.bytes() + size::growth_by_merging(&partials))?;
        let mut merged = Partial::new(self.query);
        merged.merge_all(partials.into_iter().take_while(|_| !self.job.is_abandoned()));
        self.check_awaited()?;
        missing::note_gaps(&mut merged.facts, self.collected);
        Ok((merged.checked()?, memory))
    }

    fn reserve(&self, bytes: usize) -> Result<(), AnswerError> {
        self.check_awaited()?;
        Ok(self.lease.grow(bytes)?)
    }

    /// Ends a computation whose caller has gone. No caller sees the error.
    fn check_awaited(&self) -> Result<(), AnswerError> {
        if self.job.is_abandoned() { Err(AnswerError::Failed) } else { Ok(()) }
    }
}

pub(crate) trait Form: Send + Sync + Sized + 'static {
    /// Converts the partial of all shards, which has the given memory.
    fn from_partial(partial: Partial, memory: &Lease, merging: &Merging<'_>) -> Result<Self, AnswerError>;

    /// Converts rows that stay for the next result. The result has its probe and its derived measures.
    fn from_followed(
        followed: &mut FollowedQuery,
        now: EventTime,
        lease: &Lease,
    ) -> Result<Self, AnswerError>;

    fn facts(&mut self) -> &mut v1::Facts;

    fn row_count(&self) -> usize;

    /// Adds the result of the [probe](tidemark_model::query::versus) of `query`.
    fn add_probe(&mut self, probed: Self, query: &Query);

    fn with_derived(self, derived: DerivedQuery) -> Self;

    /// Returns a number that grows with the counted events.
    fn weight(&self) -> u64;

    /// Returns the memory that the result needs if it is never encoded.
    fn kept_bytes(&self, lease: &Lease) -> usize;
}

impl Form for v1::Answer {
    fn from_partial(partial: Partial, _: &Lease, merging: &Merging<'_>) -> Result<Self, AnswerError> {
        answer_within(partial, merging.query, merging.now, &|bytes| merging.reserve(bytes))
    }

    fn from_followed(
        followed: &mut FollowedQuery,
        now: EventTime,
        lease: &Lease,
    ) -> Result<Self, AnswerError> {
        let answer = followed.answer(now, lease)?;
        lease.grow(answer.decoded_bytes())?;
        Ok(answer.decode())
    }

    fn facts(&mut self) -> &mut v1::Facts {
        self.facts.get_or_insert_default()
    }

    fn row_count(&self) -> usize {
        self.rows.len()
    }

    fn add_probe(&mut self, probed: Self, query: &Query) {
        add_open_bucket(self, &probed, query);
    }

    fn with_derived(self, derived: DerivedQuery) -> Self {
        derived.finish(self)
    }

    fn weight(&self) -> u64 {
        let count = |value: &v1::Value| if let Some(Kind::Integer(count)) = value.kind { count } else { 0 };
        self.rows.iter().flat_map(|row| &row.values).map(count).fold(0, u64::saturating_add)
    }

    fn kept_bytes(&self, _: &Lease) -> usize {
        super::FACTS_BYTES + rows_bytes(&self.rows)
    }
}

/// Rows of all shards, which can still be merged with each other.
pub(crate) struct Merged {
    /// Query for the inputs of any derived measures.
    pub(crate) query: Arc<Query>,
    pub(crate) partial: Partial,
    pub(crate) probe: Option<Box<Merged>>,
    /// Facts that do not depend on the rows. They include the gaps of the probe.
    pub(crate) facts: v1::Facts,
}

impl Merged {
    pub(crate) fn page_rows<'a>(&'a self, calendars: &'a SiteCalendars) -> PageRows<'a> {
        PageRows { query: &self.query, partial: &self.partial, calendars }
    }

    pub(crate) fn regrouped_bytes(&self) -> usize {
        self.partial.counted_bytes().max(self.partial.len() * ROW_BYTES)
    }

    pub(super) fn new(partial: Partial, query: &Arc<Query>, now: EventTime) -> Self {
        let mut without_rows = Partial::new(query);
        without_rows.facts = partial.facts.clone();
        let mut unfilled = Query::clone(query);
        unfilled.fill = false;
        let facts = answer(without_rows, &unfilled, now).facts.unwrap_or_default();
        Self { query: Arc::clone(query), partial, probe: None, facts }
    }
}

impl Form for Merged {
    fn from_partial(partial: Partial, memory: &Lease, merging: &Merging<'_>) -> Result<Self, AnswerError> {
        merging.lease.absorb(memory);
        Ok(Self::new(partial, merging.query, merging.now))
    }

    fn from_followed(
        followed: &mut FollowedQuery,
        now: EventTime,
        lease: &Lease,
    ) -> Result<Self, AnswerError> {
        followed.merged(now, lease)
    }

    fn facts(&mut self) -> &mut v1::Facts {
        &mut self.facts
    }

    fn row_count(&self) -> usize {
        self.partial.len()
    }

    fn add_probe(&mut self, probed: Self, _: &Query) {
        self.probe = Some(Box::new(probed));
    }

    fn with_derived(self, _: DerivedQuery) -> Self {
        self
    }

    fn weight(&self) -> u64 {
        self.partial.facts.rows_scanned
    }

    fn kept_bytes(&self, lease: &Lease) -> usize {
        lease.bytes()
    }
}
