//! Finds the kind of the order that a refund names by its id.
//!
//! `{"kind": "refund", "id": "s1"}` must lower the goal for `subscribe` if `s1` is a subscription. Stored events do not keep their ids, so a query
//! could not find that out. Instead, the node looks the order up when the refund arrives, and stores the refund as `refund:subscribe`.
//!
//! The identity of an order is a hash of its site, kind and id, and the refund knows only the site and the id. So the node tries each of a few common
//! kinds: it computes that hash, and looks for a vote with an amount.
//!
//! The node cannot guess another kind, such as `gift_card`. So an order of such a kind *spells* it when it is stored. It writes blocks without
//! events, whose sequence numbers contain the pieces `gift_` and `card`. The producer of these blocks depends only on the site and the id, so a
//! refund can find them.
//!
//! An amount that arrives after its order spells even a common kind. The votes of that order have no amount, so they do not show that it is a sale.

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

/// Kinds that the node tries, so that their orders need not spell them. If orders of several of these kinds have the same id, a refund belongs to the
/// kind that comes first in this list.
const COMMON_KINDS: [&str; 6] = [PURCHASE, "subscribe", "subscription", "donate", "donation", "booking"];
/// Number of bytes of a kind in one sequence number. Each number also has the position of its piece, and a checksum of the whole kind.
const PIECE_BYTES: usize = 5;
const POSITION_BITS: u32 = 4;
const TEXT_BITS: u32 = 8 * PIECE_BYTES as u32;
const _: () = assert!(u16::BITS + POSITION_BITS + TEXT_BITS == CLAIM_BITS);
const _: () = assert!(MAX_KIND_BYTES <= PIECE_BYTES << POSITION_BITS);

/// The ballot boxes from which a node learns the kind of the order with a given id.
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

    /// Returns the ballot boxes that the node must read before it calls [`Self::find`].
    pub fn ballot_boxes(&self) -> impl Iterator<Item = BallotBox> {
        self.common.into_iter().chain([self.spelled])
    }

    /// Returns the kind of the order, or `None` if no order with an amount has the id. `read` must return a coverage that includes all blocks of the
    /// given ballot box.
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

/// Returns the ballot box in which orders with this id spell their kind. It is derived from the empty kind, which no event has, so no contest uses
/// the same box.
pub(super) fn spelling_place(site: &str, id_hash: u64, shards: ShardCount) -> BallotBox {
    BallotBox::for_winner(DerivedId::for_order(site, "", id_hash).seq, shards)
}

/// Returns the sequence numbers that spell a kind, or none if a refund can find the kind without them. The numbers have the form of last votes,
/// because nodes keep only those of an old contest. So the spelling is remembered for as long as the order.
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

/// Returns the first kind whose pieces are all present, as its checksum shows. `seqs` must ascend, which puts the pieces of each kind in order.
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
