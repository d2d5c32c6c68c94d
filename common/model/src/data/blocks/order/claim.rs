//! The facts that a copy of an order states in its votes, and its fate if another copy wins.
//!
//! A loser never sees the winner's event, which is in another shard or in the store. So a claim has all that the loser needs to tell if it is
//! a mere duplicate: it is not if it has the only amount, is of another reader, or came with a token and says something else.

use super::vote::CLAIM_BITS;
use crate::data::blocks::sharding::ShardCount;

const SHARD_BITS: u32 = ShardCount::MAX.trailing_zeros();
const HASH_BITS: u32 = 40;
const _: () = assert!(HASH_BITS + SHARD_BITS + 6 == CLAIM_BITS);

/// Summary of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Claim {
    /// Shard of its URL.
    pub(super) shard: u32,
    pub(super) origin: Origin,
    pub(super) has_token: bool,
    /// True if its time lies long before its arrival.
    pub(super) is_backdated: bool,
    pub(super) detail: Detail,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// A row without the field `order`. Among themselves, such rows are duplicates only if URL and time are equal too.
    Row,
    Server,
    Page,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Detail {
    /// The copy has no amount, and stands for all readers.
    None,
    /// The copy has no amount, and stands only for the reader with this hash.
    Reader(u64),
    /// Hashes of the amount, and of the currency. The latter is 0 if the copy names none.
    Amount { cents: u32, currency: u8 },
}

/// Question on which copies vote. Each copy begins with the first one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Contest {
    /// The winner counts.
    Order,
    /// The order counts without an amount, and the winner adds its own.
    Amount,
    /// A post without a token has taken the id, and the winner counts beside it.
    Token { has_amount: bool },
    /// A conversion has come in another way, whose sender may know the reader by another name. The winner is its copy, and does not count.
    Twin(Origin),
    /// Other readers have the same id, and the winner counts for this one.
    Reader(u64),
}

/// Fate of a copy that has lost a contest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Duplicate,
    Enters(Contest),
    /// It is stored like any other row with an id.
    PlainRow,
}

impl Detail {
    pub(super) const fn reader(hash: u64) -> Self {
        Self::Reader(hash % (1 << HASH_BITS))
    }
}

impl Contest {
    /// Returns a number that is part of stored identities.
    pub(super) const fn number(self) -> u64 {
        match self {
            Self::Order => 0,
            Self::Amount => 1,
            Self::Token { has_amount } => 2 + has_amount as u64,
            Self::Twin(origin) => 4 + origin as u64,
            Self::Reader(hash) => 1 << HASH_BITS | hash,
        }
    }
}

impl Claim {
    /// Returns the claim of an order that 0.5.0 has counted. Its token and amount are unknown, so later copies add nothing.
    pub(super) const fn without_vote(shard: u32, origin: Origin) -> Self {
        let detail = Detail::Amount { cents: 0, currency: 0 };
        Self { shard, origin, has_token: true, is_backdated: false, detail }
    }

    pub(super) const fn has_amount(self) -> bool {
        matches!(self.detail, Detail::Amount { .. })
    }

    /// Returns the stored form. The greater claim wins a tie: one with an amount, and then that of a page, which has the visit.
    pub(super) fn pack(self) -> u64 {
        let (form, hash): (u64, u64) = match self.detail {
            Detail::None => (0, 0),
            Detail::Reader(hash) => (1, hash),
            Detail::Amount { cents, currency } => (2, u64::from(cents) << 8 | u64::from(currency)),
        };
        let flags = form << 4
            | (self.origin as u64) << 2
            | u64::from(self.has_token) << 1
            | u64::from(self.is_backdated);
        (flags << SHARD_BITS | u64::from(self.shard)) << HASH_BITS | hash
    }

    pub(super) fn unpack(packed: u64) -> Self {
        let flags = packed >> (HASH_BITS + SHARD_BITS);
        Self {
            shard: (packed >> HASH_BITS) as u32 % ShardCount::MAX,
            origin: match flags >> 2 & 3 {
                0 => Origin::Row,
                1 => Origin::Server,
                _ => Origin::Page,
            },
            has_token: flags & 2 != 0,
            is_backdated: flags & 1 != 0,
            detail: match flags >> 4 {
                0 => Detail::None,
                1 => Detail::reader(packed),
                _ => Detail::Amount { cents: (packed >> 8) as u32, currency: packed as u8 },
            },
        }
    }

    /// Returns the fate of this copy if `winner` has won the contest.
    pub(super) fn fate(self, contest: Contest, winner: Self) -> Fate {
        if self.has_token
            && !winner.has_token
            && !winner.stands_for(self)
            && matches!(contest, Contest::Order | Contest::Amount)
        {
            return self.counts_apart(Contest::Token { has_amount: self.has_amount() });
        }
        match (contest, self.detail, winner.detail) {
            (_, own, other) if own == other => Fate::Duplicate,
            (Contest::Order, Detail::Amount { .. }, Detail::None | Detail::Reader(_)) => {
                Fate::Enters(Contest::Amount)
            }
            (Contest::Order | Contest::Twin(_), Detail::Reader(reader), Detail::Reader(_))
                if self.origin == winner.origin =>
            {
                self.counts_apart(Contest::Reader(reader))
            }
            (Contest::Order, Detail::Reader(_), _) => Fate::Enters(Contest::Twin(self.origin)),
            _ => Fate::Duplicate,
        }
    }

    fn counts_apart(self, contest: Contest) -> Fate {
        if self.origin == Origin::Row { Fate::PlainRow } else { Fate::Enters(contest) }
    }

    /// Returns true if this copy contradicts nothing that `other` says about amount, currency and day.
    fn stands_for(self, other: Self) -> bool {
        let amounts_agree = match (self.detail, other.detail) {
            (Detail::Amount { cents, currency }, Detail::Amount { cents: their_cents, currency: theirs }) => {
                cents == their_cents && (currency == theirs || currency == 0 || theirs == 0)
            }
            _ => true,
        };
        amounts_agree && (other.is_backdated || !self.is_backdated)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claims_keep_their_stored_form() {
        let amount = Detail::Amount { cents: 0xaabb_ccdd, currency: 0xee };
        for (shard, origin, has_token, is_backdated, detail, packed) in [
            (0xfff, Origin::Page, true, false, amount, 0x02af_ffaa_bbcc_ddee),
            (1, Origin::Server, false, true, Detail::reader(u64::MAX), 0x0150_01ff_ffff_ffff),
            (0, Origin::Row, false, false, Detail::None, 0),
        ] {
            let claim = Claim { shard, origin, has_token, is_backdated, detail };
            assert_eq!((claim.pack(), Claim::unpack(packed)), (packed, claim));
        }
    }
}
