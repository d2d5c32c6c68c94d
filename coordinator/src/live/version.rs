//! One answer of a live query, with its change from the previous one.

use crate::admission::{Held, Job, Lease, MemoryError, run_in_place};
use crate::output::answer_json::change_event;
use bytes::Bytes;
use std::sync::OnceLock;
use tidemark_model::query::change::{EncodedAnswer, QueryFingerprint, decode_change, with_facts};
use tidemark_proto::v1;
use tokio::time::Instant;

/// Size of JSON and its buffers, in multiples of the same message in Protobuf.
pub(super) const JSON_FACTOR: usize = 3;

/// Most memory of a decoded change, in the same unit.
const DECODED_FACTOR: usize = 12;

/// One in the sequence of answers of an upstream.
pub(super) struct AnswerVersion {
    /// Consecutive number.
    pub(super) number: u64,
    /// A change leads only from a version with the same one.
    pub(super) fingerprint: QueryFingerprint,
    pub(super) answer: EncodedAnswer,
    answered_at: Instant,
    /// The message `Change` from the previous version. Empty for the first one.
    pub(super) change: Bytes,
    /// Token with which a subscriber resumes from this version.
    pub(super) resume_token: String,
    /// `change` as a server-sent event. Encoded once for all subscribers.
    pub(super) change_event: OnceLock<Bytes>,
    /// Only for queries that refer to this one.
    decoded: OnceLock<Box<v1::Answer>>,
    memory: Lease,
}

impl AnswerVersion {
    /// Returns the version that follows `previous`; `None` if the answer has no change that is worth sending.
    pub(super) fn after(
        previous: Option<&Self>,
        Held { value: answer, lease, .. }: Held<EncodedAnswer>,
        fingerprint: QueryFingerprint,
        answered_at: Instant,
    ) -> Result<Option<Self>, MemoryError> {
        let mut change = Bytes::new();
        if let Some(previous) = previous.filter(|previous| previous.fingerprint == fingerprint) {
            let rows = answer.rows.change_from(&previous.answer.rows);
            if rows.is_empty() && lasting(&answer.facts) == lasting(&previous.answer.facts) {
                return Ok(None);
            }
            change = with_facts(&rows, &answer.facts).into();
        }
        let bytes = answer.rows.heap_bytes() + change.len();
        lease.grow_to(bytes)?;
        lease.shrink_to(bytes);
        Ok(Some(Self {
            number: previous.map_or(1, |previous| previous.number + 1),
            resume_token: answer.rows.token(fingerprint),
            answer,
            answered_at,
            fingerprint,
            change,
            change_event: OnceLock::new(),
            decoded: OnceLock::new(),
            memory: lease,
        }))
    }

    pub(super) fn decoded(&self) -> Result<&v1::Answer, MemoryError> {
        let bytes = self.answer.decoded_bytes();
        self.memory.grow_to(self.answer.rows.heap_bytes() + self.change.len() + bytes)?;
        Ok(&**self.decoded.get_or_init(|| Box::new(run_in_place(bytes, || self.answer.decode()))))
    }

    /// Converts a change that leads to this version into a server-sent event.
    pub(super) fn event(&self, change: &[u8], job: &Job) -> Result<Bytes, MemoryError> {
        // Each row may replace another one.
        let decoded_bytes = (DECODED_FACTOR * change.len()).min(2 * self.answer.decoded_bytes());
        let lease = job.lease(decoded_bytes + JSON_FACTOR * change.len())?;
        lease.fit(change_event(&decode_change(change), &self.resume_token))
    }

    /// Returns the facts with the current age of the newest event.
    pub(super) fn facts_now(&self) -> v1::Facts {
        let age = |ms: u64| ms.saturating_add(self.answered_at.elapsed().as_millis() as u64);
        v1::Facts { freshness_ms: self.answer.facts.freshness_ms.map(age), ..self.answer.facts.clone() }
    }
}

/// Leaves out the facts that change with time alone. They are not worth an update.
fn lasting(facts: &v1::Facts) -> v1::Facts {
    v1::Facts {
        freshness_ms: None,
        from_memory: 0,
        from_history: 0,
        versus_until: String::new(),
        ..facts.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_node_is_sent_and_the_growing_age_of_the_newest_event_is_not() {
        let facts =
            |freshness_ms, complete| lasting(&v1::Facts { freshness_ms, complete, ..v1::Facts::default() });
        assert_eq!(facts(Some(900), true), facts(Some(7), true));
        assert_ne!(facts(Some(7), false), facts(Some(7), true));
    }
}
