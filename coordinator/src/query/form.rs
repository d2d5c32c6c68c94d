//! The two forms of the result of a plain query: an answer, or the merged partial.
//!
//! Owns: the few steps in which they differ.
//! Does not own: collecting, merging and failover, which are the same for both (`query`).

use super::AnswerError;
use crate::admission::{Lease, rows_bytes};
use std::sync::Arc;
use tidemark_model::data::time::EventTime;
use tidemark_model::query::Query;
use tidemark_model::query::answer::{answer, answer_within};
use tidemark_model::query::derived::DerivedQuery;
use tidemark_model::query::partial::Partial;
use tidemark_model::query::versus::add_open_bucket;
use tidemark_proto::v1;
use tidemark_proto::v1::value::Kind;

/// Reserves memory, and fails if the caller has gone.
type Reserve<'a> = &'a dyn Fn(usize) -> Result<(), AnswerError>;

pub(crate) trait Form: Send + Sync + Sized + 'static {
    /// Converts the partial of all shards, which has the given memory.
    fn from_partial(
        partial: Partial,
        memory: &Lease,
        query: &Arc<Query>,
        now: EventTime,
        reserve: Reserve<'_>,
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
    fn from_partial(
        partial: Partial,
        _: &Lease,
        query: &Arc<Query>,
        now: EventTime,
        reserve: Reserve<'_>,
    ) -> Result<Self, AnswerError> {
        answer_within(partial, query, now, reserve)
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

impl Form for Merged {
    fn from_partial(
        partial: Partial,
        memory: &Lease,
        query: &Arc<Query>,
        now: EventTime,
        reserve: Reserve<'_>,
    ) -> Result<Self, AnswerError> {
        let bytes = memory.bytes();
        memory.shrink_to(0);
        reserve(bytes)?;
        let mut without_rows = Partial::new(query);
        without_rows.facts = partial.facts.clone();
        let mut unfilled = Query::clone(query);
        unfilled.fill = false;
        let facts = answer(without_rows, &unfilled, now).facts.unwrap_or_default();
        Ok(Self { query: Arc::clone(query), partial, probe: None, facts })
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
