//! One answer of a live query, with its change from the previous one.
//!
//! Owns: the memory of both, for as long as any subscriber has this version.
//! Does not own: the sequence of versions (`live::upstream`).

use crate::admission::{Held, Job, Lease, MemoryError, rows_bytes};
use crate::output::answer_json::change_event;
use bytes::Bytes;
use prost::Message as _;
use std::sync::OnceLock;
use tidemark_model::query::change::{QueryFingerprint, RowDigests};
use tidemark_proto::v1;
use tokio::time::Instant;

/// Size of JSON and its buffers, in multiples of the same message in Protobuf.
pub(super) const JSON_FACTOR: usize = 3;

/// Size of a change.
#[derive(Clone, Copy, Default)]
pub(super) struct MessageSize {
    pub(super) heap_bytes: usize,
    pub(super) encoded_bytes: usize,
}

impl MessageSize {
    pub(super) fn for_change(change: &v1::Change) -> Self {
        let placed = change.added.iter().chain(&change.changed).filter_map(|placed| placed.row.as_ref());
        Self { heap_bytes: rows_bytes(placed.chain(&change.gone)), encoded_bytes: change.encoded_len() }
    }
}

/// One in the sequence of answers of an upstream.
pub(super) struct AnswerVersion {
    /// Consecutive number.
    pub(super) number: u64,
    /// A change leads only from a version with the same one.
    pub(super) fingerprint: QueryFingerprint,
    pub(super) answer: v1::Answer,
    /// Memory of its rows.
    pub(super) answer_bytes: usize,
    digests: RowDigests,
    answered_at: Instant,
    /// Change from the previous version. Empty for the first one.
    pub(super) change: v1::Change,
    pub(super) change_size: MessageSize,
    /// Token with which a subscriber resumes from this version.
    pub(super) resume_token: String,
    /// `change` as a server-sent event. Encoded once for all subscribers.
    pub(super) change_event: OnceLock<Bytes>,
    /// The same for gRPC.
    change_message: OnceLock<Bytes>,
    _memory: Lease,
}

impl AnswerVersion {
    /// Returns the version that follows `previous`; `None` if the answer has no change that is worth sending.
    pub(super) fn after(
        previous: Option<&Self>,
        Held { value: answer, lease, .. }: Held<v1::Answer>,
        fingerprint: QueryFingerprint,
        answered_at: Instant,
    ) -> Result<Option<Self>, MemoryError> {
        let answer_bytes = rows_bytes(&answer.rows);
        let mut change = v1::Change::default();
        let digests = if let Some(previous) = previous.filter(|previous| previous.fingerprint == fingerprint)
        {
            // Every row may have changed.
            lease.grow_to(2 * answer_bytes)?;
            let mut digests = previous.digests.clone();
            change = digests.advance(&previous.answer, &answer);
            if !is_relevant(&change, &previous.answer) {
                return Ok(None);
            }
            digests
        } else {
            RowDigests::new(&answer)
        };
        let change_size = MessageSize::for_change(&change);
        let bytes = answer_bytes + change_size.heap_bytes;
        lease.grow_to(bytes)?;
        lease.shrink_to(bytes);
        Ok(Some(Self {
            number: previous.map_or(1, |previous| previous.number + 1),
            resume_token: digests.token(fingerprint),
            answer,
            answer_bytes,
            digests,
            answered_at,
            fingerprint,
            change,
            change_size,
            change_event: OnceLock::new(),
            change_message: OnceLock::new(),
            _memory: lease,
        }))
    }

    /// Returns the change as a server-sent event. The first subscriber to ask pays for it.
    pub(super) fn encode_change(&self, job: &Job) -> Result<Bytes, MemoryError> {
        if let Some(event) = self.change_event.get() {
            return Ok(event.clone());
        }
        let lease = job.lease(JSON_FACTOR * self.change_size.encoded_bytes)?;
        let event = lease.fit(change_event(&self.change, &self.resume_token))?;
        Ok(self.change_event.get_or_init(|| event).clone())
    }

    /// Returns the change in Protobuf, in the same way.
    pub(super) fn change_message(&self, job: &Job) -> Result<Bytes, MemoryError> {
        if let Some(message) = self.change_message.get() {
            return Ok(message.clone());
        }
        let message = job.lease(self.change_size.encoded_bytes)?.fit(self.change.encode_to_vec())?;
        Ok(self.change_message.get_or_init(|| message).clone())
    }

    /// Returns a copy of the answer, with the current age of the newest event.
    pub(super) fn answer_now(&self) -> v1::Answer {
        v1::Answer { facts: self.facts_now(), ..self.answer.clone() }
    }

    /// Returns the facts with the current age of the newest event.
    pub(super) fn facts_now(&self) -> Option<v1::Facts> {
        let age = |ms: u64| ms.saturating_add(self.answered_at.elapsed().as_millis() as u64);
        self.answer
            .facts
            .clone()
            .map(|facts| v1::Facts { freshness_ms: facts.freshness_ms.map(age), ..facts })
    }
}

/// Returns `true` if the change is worth sending to subscribers. Facts that change with time alone are not sent.
fn is_relevant(change: &v1::Change, before: &v1::Answer) -> bool {
    let lasting = |facts: &Option<v1::Facts>| {
        let facts = facts.clone().unwrap_or_default();
        v1::Facts {
            freshness_ms: None,
            from_memory: 0,
            from_history: 0,
            versus_until: String::new(),
            ..facts
        }
    };
    let rows = change.added.len() + change.changed.len() + change.gone.len();
    rows > 0 || lasting(&change.facts) != lasting(&before.facts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_node_is_sent_and_the_growing_age_of_the_newest_event_is_not() {
        let facts = |freshness_ms, complete| v1::Facts { freshness_ms, complete, ..v1::Facts::default() };
        let answer = v1::Answer { facts: Some(facts(Some(7), true)), ..v1::Answer::default() };
        let change = |facts| v1::Change { facts: Some(facts), ..v1::Change::default() };
        assert!(!is_relevant(&change(facts(Some(900), true)), &answer));
        assert!(is_relevant(&change(facts(Some(7), false)), &answer));
    }
}
