//! Scopes of identities: the sites that a producer, a number or a key belongs to.
//!
//! Invariant: a stored identity is a strong hash of its scope, so a sender cannot reach the identities of another scope.

use crate::data::blocks::block::{BlockId, ProducerId};
use crate::data::blocks::derived_id::DerivedId;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;

/// First four bytes of the producers that scopes make, for blocks and for rows.
const SCOPED_BLOCKS: u128 = u32::from_be_bytes(*b"site") as u128;
const SCOPED_ROWS: u128 = u32::from_be_bytes(*b"rows") as u128;
const HASH_BITS: u32 = 96;

/// Most sites that all become part of the scope of a numbered batch. A sender of more sites has others in nearly each batch, and nodes would
/// have to remember a producer for each batch.
pub const MAX_EXACT_SITES: usize = 4;

/// Canonical names of sites.
pub type SiteSet = BTreeSet<String>;

/// Namespace of identities.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IdentityScope {
    /// Identities stay as they were sent: those of blocks whose sender may write all sites, and all from before a cluster began to scope them.
    Unscoped,
    /// Hash of the sites that the identities belong to.
    Sites(u128),
}

impl IdentityScope {
    /// Returns the scope of exactly these sites.
    pub fn for_sites(sites: &SiteSet) -> Self {
        Self::Sites(hash_parts(sites.iter().map(String::as_bytes)))
    }

    /// Returns the scope of a batch of rows with these sites.
    pub fn for_batch(producer: ProducerId, sites: &SiteSet) -> Self {
        match sites.first() {
            // No site has the name `*`.
            Some(first) if sites.len() > MAX_EXACT_SITES && !producer.has_keyed_requests() => {
                Self::Sites(hash_parts([first.as_bytes(), b"*"]))
            }
            _ => Self::for_sites(sites),
        }
    }

    /// Returns the stored form of a producer of blocks, whose numbers stay as they are.
    pub fn producer(self, given: ProducerId) -> ProducerId {
        self.with_prefix(SCOPED_BLOCKS, given)
    }

    fn with_prefix(self, prefix: u128, given: ProducerId) -> ProducerId {
        let Self::Sites(sites) = self else { return given };
        let hash = given.child(&sites.to_be_bytes()).as_u128();
        ProducerId::from_u128(prefix << HASH_BITS | hash >> (u128::BITS - HASH_BITS))
    }

    /// Returns the stored producer and number of a batch. A key remains a key, so that nodes need no producer for each of them.
    fn batch(self, producer: ProducerId, seq: u64) -> (ProducerId, u64) {
        let scoped = self.with_prefix(SCOPED_ROWS, producer);
        if self == Self::Unscoped || !producer.has_keyed_requests() {
            return (scoped, seq);
        }
        let keyed = DerivedId::of_keyed_request(scoped.child(&seq.to_be_bytes()).as_u128());
        (keyed.producer, keyed.seq)
    }

    /// Returns the stored identities of the blocks that a node has made of rows.
    pub fn row_blocks(self, given: &[BlockId]) -> Vec<BlockId> {
        let mut stored = Vec::with_capacity(given.len());
        for run in given.chunk_by(|a, b| (a.producer, a.seq) == (b.producer, b.seq)) {
            let scope = if run[0].producer.has_single_events() { Self::Unscoped } else { self };
            let (producer, seq) = scope.batch(run[0].producer, run[0].seq);
            stored.extend(run.iter().map(|id| BlockId { producer, seq, shard: id.shard }));
        }
        stored
    }
}

impl ProducerId {
    /// Returns true if only nodes may choose this producer: it has events with ids, or a scope has made it.
    pub const fn is_reserved(self) -> bool {
        self.has_single_events() || matches!(self.as_u128() >> HASH_BITS, SCOPED_BLOCKS | SCOPED_ROWS)
    }

    /// Returns true if nodes make the blocks of this producer from rows, so that two attempts may have different times.
    pub const fn has_blocks_of_rows(self) -> bool {
        self.has_derived_ids() || self.as_u128() >> HASH_BITS == SCOPED_ROWS
    }

    /// Returns another producer for each label. It reveals neither this producer nor those of other labels.
    #[must_use]
    pub fn child(self, label: &[u8]) -> Self {
        Self::from_u128(hash_parts([&self.as_u128().to_be_bytes()[..], label]))
    }
}

fn hash_parts<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> u128 {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u32).to_be_bytes());
        hash.update(part);
    }
    let hash = hash.finalize();
    u128::from_be_bytes(std::array::from_fn(|at| hash[at]))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NUMBERED: ProducerId = ProducerId::from_u128(1);
    const KEYED: ProducerId = DerivedId::of_keyed_request(0).producer;

    /// Returns the stored identity of a batch with one site for each letter.
    fn stored(producer: ProducerId, sites: &str) -> (ProducerId, u64) {
        IdentityScope::for_batch(producer, &sites.chars().map(String::from).collect()).batch(producer, 7)
    }

    #[test]
    fn stored_identities_never_change() {
        assert_eq!(
            stored(NUMBERED, "a"),
            (ProducerId::from_u128(0x726f_7773_a603_2dd0_6024_f90f_e465_3410), 7)
        );
        assert_eq!(stored(KEYED, "a").1, 0x29ac_f80c_af33_2975);
        assert!(stored(NUMBERED, "a").0.is_reserved() && stored(KEYED, "a").0.has_keyed_requests());
    }

    #[test]
    fn other_sites_give_other_identities() {
        for producer in [NUMBERED, KEYED] {
            let sites = ["", "a", "b", "ab", "abcd", "abce", "abcde", "bcdef"];
            assert_eq!(BTreeSet::from(sites.map(|sites| stored(producer, sites))).len(), sites.len());
        }
    }

    #[test]
    fn numbered_batches_with_one_site_past_the_limit_share_a_producer() {
        assert_eq!(stored(NUMBERED, "abcde"), stored(NUMBERED, "avwxyz"));
        assert_ne!(stored(KEYED, "abcde"), stored(KEYED, "avwxyz"));
    }
}
