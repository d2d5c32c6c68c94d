//! Identity of a posted batch, and the identities that a coordinator gives to posts without one.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::blocks::sharding::page_hash;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;
use tidemark_server::access::Caller;

/// Sequences of numbers of a coordinator. Sites that share one only leave gaps in the numbers of each other.
const SEQUENCES: usize = 4_096;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchIdentity {
    pub(crate) producer: ProducerId,
    pub(crate) seq: u64,
    pub(crate) sealed_at: EventTime,
}

impl BatchIdentity {
    /// Returns the path at which the same body counts once. A post that is sealed on receipt stays so: an earlier attempt may have had another
    /// seal time, and nodes must know that.
    pub(crate) fn repeat_path(self, is_sealed_on_receipt: bool) -> String {
        if is_sealed_on_receipt {
            format!("/v1/events?producer={}&seq={}", self.producer, self.seq)
        } else {
            format!("/v1/events?{self}")
        }
    }

    /// Returns the batch of these events.
    pub(super) fn batch(self, events: Vec<v1::Event>) -> v1::EventBatch {
        let sealed_at_ms = self.sealed_at.as_unix_ms();
        v1::EventBatch { producer: self.producer.to_wire(), seq: self.seq, sealed_at_ms, events }
    }
}

/// Formats as query parameters of `POST /v1/events`.
impl fmt::Display for BatchIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { producer, seq, sealed_at } = self;
        write!(f, "producer={producer}&seq={seq}&sealedAt={}", sealed_at.as_unix_ms())
    }
}

/// Source of the identities of posts that have none.
pub(super) struct OwnIdentities {
    /// Never sent: `repeatAt` shows a producer to its sender, who must not learn those of others.
    secret: ProducerId,
    /// Nodes store the numbers of each site apart, and gaps cost them memory.
    next_seqs: Vec<AtomicU64>,
}

impl OwnIdentities {
    pub(super) fn new(secret: ProducerId) -> Self {
        Self { secret, next_seqs: (0..SEQUENCES).map(|_| AtomicU64::new(1)).collect() }
    }

    pub(super) fn next(&self, caller: &Caller, events: &[v1::Event], sealed_at: EventTime) -> BatchIdentity {
        let first_site = events.iter().map(|event| &event.site[..]).min().unwrap_or_default();
        let sequence = page_hash(&String::from_utf8_lossy(first_site), "/") as usize % SEQUENCES;
        let label = match caller {
            Caller::Token(grant) => format!("{sequence} {}", grant.id),
            Caller::Anyone | Caller::Member | Caller::Unauthenticated | Caller::Link(_) => {
                sequence.to_string()
            }
        };
        let seq = self.next_seqs[sequence].fetch_add(1, Ordering::Relaxed);
        BatchIdentity { producer: self.secret.child(label.as_bytes()), seq, sealed_at }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_site_has_consecutive_numbers_of_its_own_producer() {
        let own = OwnIdentities::new(ProducerId::from_u128(1));
        let [first, other, second] = ["a.example", "b.example", "a.example"].map(|site| {
            own.next(
                &Caller::Anyone,
                &[v1::Event { site: site.into(), ..v1::Event::default() }],
                EventTime::EPOCH,
            )
        });
        assert_eq!(second, BatchIdentity { seq: first.seq + 1, ..first });
        assert_ne!(other.producer, first.producer);
    }
}
