//! Block identities that are derived from idempotency keys and event ids.
//!
//! Every node derives the same identity from the same key. A retry is therefore idempotent on any path, also after a restart. Derived sequence
//! numbers are hashes, so a set of them takes 16 to 32 bytes per block. Consecutive numbers take less than a byte.
//!
//! The identities are divided among several fixed producers, so that each set stays small to insert into, and there are few sets to list.

use crate::data::blocks::block::ProducerId;
use crate::data::time::{BucketStart, EventTime};
use sha2::{Digest as _, Sha256};

/// Number of producers for requests with a key, and for events with an id but no time.
const PRODUCERS: u64 = 16;
const EVENTS_WITH_TIME: u64 = 1 << 32;
pub(crate) const EVENTS_WITHOUT_TIME: u64 = 2 << 32;
const ORDERS: u64 = 3 << 32;
const ORDER_RECORDS: u64 = 4 << 32;
/// Bit that marks the producers of votes. Each contest among the copies of an order has its own producer, whose sequence numbers are the votes.
const VOTES: u64 = 1 << 63;

/// Producer and sequence number that are derived from a key or id. The shard follows from the events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct DerivedId {
    /// One of the fixed producers of derived identities.
    pub producer: ProducerId,
    /// Hash of the key or id.
    pub seq: u64,
}

impl DerivedId {
    /// Returns the identity of a request, from 128 bits of a strong hash of its idempotency key.
    pub const fn of_keyed_request(hash: u128) -> Self {
        let part = (hash >> 64) as u64 % PRODUCERS;
        Self { producer: ProducerId::derived(part), seq: hash as u64 }
    }

    /// Returns the identity of an event. `site` is canonical. Events with the same id in different buckets are different events.
    pub fn of_event(site: &str, id: &[u8], time: Option<EventTime>) -> Self {
        // The separator is unambiguous, because a site has no zero byte.
        let hash = Sha256::new().chain_update(site).chain_update([0]).chain_update(id).finalize();
        let hash = hash.iter().take(16).fold(0_u128, |hash, &byte| hash << 8 | u128::from(byte));
        let part = match time {
            Some(time) => EVENTS_WITH_TIME | u64::from(BucketStart::containing(time).as_unix_seconds()),
            None => EVENTS_WITHOUT_TIME | ((hash >> 64) as u64 % PRODUCERS),
        };
        Self { producer: ProducerId::derived(part), seq: hash as u64 }
    }

    /// Returns the identity of an order, which depends on neither its URL nor its time.
    pub(super) fn for_order(site: &str, kind: &str, order_hash: u64) -> Self {
        let seq = Self::of_event(site, &[&order_hash.to_be_bytes()[..], kind.as_bytes()].concat(), None).seq;
        Self::for_contest(seq, 0)
    }

    /// Returns the identity under which the winner of a contest is stored. `order` is the sequence number of the order's own identity. Contest 0
    /// decides on the order itself, and the others on additions such as a later amount.
    pub(super) fn for_contest(order: u64, contest: u64) -> Self {
        let seq = match contest {
            0 => order,
            _ => Self::of_event("", [order, contest].map(u64::to_be_bytes).as_flattened(), None).seq,
        };
        Self { producer: ProducerId::derived(ORDERS | (seq % PRODUCERS)), seq }
    }

    /// Returns the identity of the block without events which records that a row has counted as the order with this sequence number.
    pub(super) const fn for_order_record(seq: u64) -> Self {
        Self { producer: ProducerId::derived(ORDER_RECORDS | (seq % PRODUCERS)), seq }
    }
}

impl ProducerId {
    /// Returns the producer of the votes in the contest whose winner is stored with this sequence number.
    pub(super) const fn for_votes(winner: u64) -> Self {
        Self::derived(VOTES | winner)
    }

    /// Returns true if the sequence numbers of this producer are the votes of a contest.
    pub(super) const fn has_votes(self) -> bool {
        self.has_derived_ids() && self.as_u128() as u64 >= VOTES
    }

    /// Returns true if each block of this producer records that a row has counted as an order.
    pub(super) const fn has_order_records(self) -> bool {
        self.has_derived_ids() && self.as_u128() as u64 / PRODUCERS == ORDER_RECORDS / PRODUCERS
    }

    /// Returns true if the blocks of this producer have won a contest.
    pub(super) const fn has_winners(self) -> bool {
        self.has_derived_ids() && self.as_u128() as u64 / PRODUCERS == ORDERS / PRODUCERS
    }

    /// Returns true if the blocks of this producer are requests with an idempotency key.
    pub const fn has_keyed_requests(self) -> bool {
        self.has_derived_ids() && (self.as_u128() as u64) < EVENTS_WITH_TIME
    }

    /// Returns true if each block of this producer stands for exactly one event, and so belongs to one bucket.
    pub const fn has_single_events(self) -> bool {
        self.has_derived_ids() && self.as_u128() as u64 >= EVENTS_WITH_TIME
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_identity_of_an_event_depends_on_site_id_and_bucket() {
        let at = |seconds: i64| Some(EventTime::from_unix_ms(seconds * 1000));
        let event = DerivedId::of_event("a.example", b"order 1", at(600));
        assert_eq!(event, DerivedId::of_event("a.example", b"order 1", at(899)));
        assert!(event.producer.has_single_events());
        assert!(!DerivedId::of_keyed_request(u128::MAX).producer.has_single_events());
        assert!(!ProducerId::from_u128(u128::MAX).has_single_events());
        let others = [
            DerivedId::of_event("a.example", b"order 1", at(900)),
            DerivedId::of_event("a.example", b"order 1", None),
            DerivedId::of_event("a.example", b"order 2", at(600)),
            DerivedId::of_event("b.example", b"order 1", at(600)),
            DerivedId::of_keyed_request(7 << 64 | 1),
        ];
        assert!(others.iter().all(|other| *other != event), "{others:?}");
    }
}
