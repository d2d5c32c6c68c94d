//! Finds the kind of the order that a refund names by its id.
//!
//! `{"kind": "refund", "id": "s1"}` must lower the goal for `subscribe` if `s1` is a subscription. No stored event keeps its id, so the node
//! decides that when the refund arrives, and stores it as `refund:subscribe`.
//!
//! The identity of an order is a hash of its site, kind and id. For the common kinds, the node computes that hash and looks for votes. It cannot
//! guess any other kind. So such an order spells its kind, in the sequence numbers of a few blocks whose producer depends only on site and id.
//! An amount that comes after its order does so too, because the votes of that order do not show it as a sale.

use super::claim::{Claim, Contest};
use super::copy::BallotBox;
use super::vote::{CLAIM_BITS, Vote};
use crate::data::blocks::coverage::Coverage;
use crate::data::blocks::derived_id::DerivedId;
use crate::data::blocks::sharding::ShardCount;
use crate::data::events::event::MAX_KIND_BYTES;
use crate::data::events::refund::PURCHASE;
use std::collections::BTreeMap;
use xxhash_rust::xxh3::xxh3_64;

/// Kinds that are not spelled. If orders of several kinds have one id, a refund belongs to the earliest kind in this list.
const COMMON_KINDS: [&str; 6] = [PURCHASE, "subscribe", "subscription", "donate", "donation", "booking"];
/// A piece of a kind has a checksum of the whole kind, its own position, and this many bytes.
const PIECE_BYTES: usize = 5;
const POSITION_BITS: u32 = 4;
const TEXT_BITS: u32 = 8 * PIECE_BYTES as u32;
const _: () = assert!(u16::BITS + POSITION_BITS + TEXT_BITS == CLAIM_BITS);
const _: () = assert!(MAX_KIND_BYTES <= PIECE_BYTES << POSITION_BITS);

/// The places that tell the kind of the order with one id.
#[derive(Clone, Debug)]
pub struct KindLookup {
    common: [BallotBox; COMMON_KINDS.len()],
    spelled: BallotBox,
}

impl KindLookup {
    pub(super) fn new(site: &str, id_hash: u64, shards: ShardCount) -> Self {
        let common = COMMON_KINDS
            .map(|kind| BallotBox::for_winner(DerivedId::for_order(site, kind, id_hash).seq, shards));
        Self { common, spelled: spelling_place(site, id_hash, shards) }
    }

    /// Returns the places that the node must read.
    pub fn ballot_boxes(&self) -> impl Iterator<Item = BallotBox> {
        self.common.into_iter().chain([self.spelled])
    }

    /// Returns the kind of the order, or `None` if no order with an amount has the id. `read` returns blocks among which are all those of a place.
    ///
    /// # Errors
    /// The first error of `read`.
    pub fn find<'a, E>(
        &self,
        read: impl Fn(BallotBox) -> Result<&'a Coverage, E>,
    ) -> Result<Option<String>, E> {
        for (kind, place) in COMMON_KINDS.into_iter().zip(self.common) {
            let mut votes = place.seqs(read(place)?).filter_map(Vote::from_seq);
            if votes.any(|vote| Claim::unpack(vote.claim).has_amount()) {
                return Ok(Some(kind.to_owned()));
            }
        }
        Ok(read_spelling(self.spelled.seqs(read(self.spelled)?)))
    }
}

/// Returns the place in which orders with this id spell their kind. No event has an empty kind, so no contest has the same place.
pub(super) fn spelling_place(site: &str, id_hash: u64, shards: ShardCount) -> BallotBox {
    BallotBox::for_winner(DerivedId::for_order(site, "", id_hash).seq, shards)
}

/// Returns the sequence numbers that spell a kind. They have the form of last votes, so that nodes remember them as long as the order.
pub(super) fn spell(kind: &str, won: Contest) -> Vec<u64> {
    if won == Contest::Order && COMMON_KINDS.contains(&kind) {
        return Vec::new();
    }
    let checksum = u64::from(checksum(kind.as_bytes()));
    let mut seqs = Vec::new();
    for (position, piece) in (0..1 << POSITION_BITS).zip(kind.as_bytes().chunks(PIECE_BYTES)) {
        let mut text = [0; 8];
        text[..piece.len()].copy_from_slice(piece);
        let bits = (checksum << POSITION_BITS | position) << TEXT_BITS | u64::from_le_bytes(text);
        seqs.push(Vote::stored(bits).seq());
    }
    seqs
}

/// Returns the first kind that is spelled completely. The sequence numbers ascend, so the pieces of each kind are in order.
fn read_spelling(seqs: impl Iterator<Item = u64>) -> Option<String> {
    let mut by_checksum: BTreeMap<u16, Vec<u8>> = BTreeMap::new();
    for Vote { claim: bits, .. } in seqs.filter_map(Vote::from_seq) {
        let text = by_checksum.entry((bits >> (POSITION_BITS + TEXT_BITS)) as u16).or_default();
        text.extend(bits.to_le_bytes().into_iter().take(PIECE_BYTES).filter(|&byte| byte != 0));
    }
    let (_, text) = by_checksum.into_iter().find(|(expected, text)| checksum(text) == *expected)?;
    String::from_utf8(text).ok()
}

fn checksum(kind: &[u8]) -> u16 {
    xxh3_64(kind) as u16
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_kind_with_all_its_pieces_is_read() {
        for kind in ["Kauf", "gift5", "Subscription Started", "購入完了", &"x".repeat(MAX_KIND_BYTES)] {
            let mut seqs = spell(kind, Contest::Order);
            assert_eq!(read_spelling(seqs.iter().copied()).as_deref(), Some(kind));
            seqs.pop();
            assert_eq!(read_spelling(seqs.into_iter()), None);
        }
    }
}
