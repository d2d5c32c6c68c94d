//! The facts that a copy of an order states in its votes, and its fate if another copy wins.
//!
//! A loser never sees the winner's event, which is in another shard or in the store. So a claim has all that the loser needs to tell if it is
//! a mere duplicate. It is more than that if it has the only amount, is of another reader, refunds another amount, or came with a token and
//! contradicts the winner.

use super::vote::CLAIM_BITS;
use crate::data::blocks::sharding::ShardCount;
use crate::data::time::{BUCKET_SECONDS, EventTime};
use xxhash_rust::xxh3::xxh3_64;

const SHARD_BITS: u32 = ShardCount::MAX.trailing_zeros();
const BUCKET_BITS: u32 = 10;
const HASH_BITS: u32 = 32;
const CURRENCY_BITS: u32 = 6;
const _: () = assert!(6 + SHARD_BITS + BUCKET_BITS + HASH_BITS == CLAIM_BITS);
/// Buckets that claims tell apart: three and a half days.
const BUCKETS: i64 = 1 << BUCKET_BITS;
/// Those of them that lie after the time of a copy: a little more than the default of `accept_late`.
const LATER_BUCKETS: i64 = 600;
const BUCKET_MS: i64 = BUCKET_SECONDS as i64 * 1_000;
/// Amounts from here on are only hashes, which can be compared but not corrected.
pub(super) const HASHED_CENTS: u32 = 1 << (HASH_BITS - CURRENCY_BITS - 1);

/// Stands for the amount of an order that is stored without a vote.
const UNKNOWN_AMOUNT: Detail = Detail::Amount { cents: HASHED_CENTS, currency: 0 };

/// Summary of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Claim {
    /// Shard of its URL.
    pub(super) shard: u32,
    /// Last bits of the number of its bucket. Two owners that stored one order in different buckets could both commit it.
    pub(super) bucket: u16,
    pub(super) origin: Origin,
    pub(super) has_token: bool,
    /// True if its time lies long before its arrival.
    pub(super) is_backdated: bool,
    pub(super) detail: Detail,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// A conversion that came as a row. Two such rows are duplicates only if their URL and time are equal too.
    Row,
    /// A server has posted the copy to an edge, or it is an order that came as a row or from a client.
    Server,
    /// A browser has posted the copy to an edge.
    Page,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Detail {
    /// The copy has no amount, and stands for all readers.
    None,
    /// The copy has no amount, and stands only for the reader with this hash.
    Reader(u64),
    /// The same, and the sender has named the visitor.
    NamedReader(u64),
    /// The currency is a hash, or 0 if the copy names none.
    Amount { cents: u32, currency: u8 },
}

/// Question on which copies vote. Each copy begins with the first one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Contest {
    /// The winner counts.
    Order,
    /// The order counts without an amount, and the winner adds its own.
    Amount,
    /// A post without a token has counted this amount, and the winner replaces it by its own.
    Correction { cents: u32, has_currency: bool },
    /// A post without a token has taken the id in a way that cannot be corrected, and the winner counts beside it.
    Token,
    /// A conversion has come in another way, whose sender may know the reader by another name. The winner is its copy, and does not count.
    /// A copy that `is_known` to be of the same reader enters only so that no other reader is taken for the twin.
    Twin { origin: Origin, is_known: bool },
    /// Other readers have the same id, and the winner counts for this one.
    Reader(u64),
    /// A refund with the same id has another amount, and the winner counts as a further partial refund.
    Refund { cents: u32 },
}

/// Fate of a copy that has lost a contest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Duplicate,
    Enters(Contest),
    /// It is stored like any other row with an id.
    PlainRow,
}

pub(super) const fn bucket_bits(time: EventTime) -> u16 {
    (time.as_unix_ms() / BUCKET_MS).rem_euclid(BUCKETS) as u16
}

impl Detail {
    pub(super) fn new_amount(cents: i64, currency: Option<&[u8]>) -> Self {
        let exact = u32::try_from(cents).ok().filter(|&cents| cents < HASHED_CENTS);
        let cents =
            exact.unwrap_or_else(|| HASHED_CENTS + xxh3_64(&cents.to_le_bytes()) as u32 % HASHED_CENTS);
        let currency =
            currency.map_or(0, |code| 1 + xxh3_64(&code.to_ascii_uppercase()) % ((1 << CURRENCY_BITS) - 1));
        Self::Amount { cents, currency: currency as u8 }
    }

    pub(super) const fn new_reader(hash: u64, is_named: bool) -> Self {
        let hash = hash % (1 << HASH_BITS);
        if is_named { Self::NamedReader(hash) } else { Self::Reader(hash) }
    }

    const fn reader(self) -> Option<u64> {
        match self {
            Self::Reader(hash) | Self::NamedReader(hash) => Some(hash),
            Self::None | Self::Amount { .. } => None,
        }
    }
}

impl Contest {
    /// Returns a number that is part of stored identities.
    pub(super) const fn number(self) -> u64 {
        match self {
            Self::Order => 0,
            Self::Amount => 1,
            Self::Correction { .. } => 2,
            Self::Token => 3,
            Self::Twin { origin, .. } => 4 + origin as u64,
            Self::Reader(hash) => 1 << HASH_BITS | hash,
            Self::Refund { cents } => 2 << HASH_BITS | cents as u64,
        }
    }
}

impl Claim {
    /// Returns the claim of an order that is stored without a vote. Its token and amount are unknown, so later copies add nothing.
    pub(super) const fn without_vote(shard: u32, bucket: u16, origin: Origin) -> Self {
        Self { shard, bucket, origin, has_token: true, is_backdated: false, detail: UNKNOWN_AMOUNT }
    }

    pub(super) const fn has_amount(self) -> bool {
        matches!(self.detail, Detail::Amount { .. })
    }

    /// Returns true if this copy can be stored for the other one as it is, apart from its time. A retry is such a copy.
    pub(super) fn is_like(self, other: Self) -> bool {
        (self.shard, self.origin, self.detail) == (other.shard, other.origin, other.detail)
    }

    /// Returns a time in the bucket of this claim: `near` itself, or the start of that bucket.
    pub(super) fn time_near(self, near: EventTime, now: EventTime) -> EventTime {
        if bucket_bits(near) == self.bucket {
            return near;
        }
        // A sender's clock may be ahead.
        let latest = (near.as_unix_ms() / BUCKET_MS + LATER_BUCKETS).min(now.as_unix_ms() / BUCKET_MS + 2);
        EventTime::from_unix_ms((latest - (latest - i64::from(self.bucket)).rem_euclid(BUCKETS)) * BUCKET_MS)
    }

    /// Returns the stored form. The greater claim wins a tie: one with an amount, and then that of a page, which has the visit.
    pub(super) fn pack(self) -> u64 {
        let (form, hash): (u64, u64) = match self.detail {
            Detail::None => (0, 0),
            Detail::Reader(hash) => (1, hash),
            Detail::NamedReader(hash) => (2, hash),
            Detail::Amount { cents, currency } => {
                (3, u64::from(cents) << CURRENCY_BITS | u64::from(currency))
            }
        };
        let flags = form << 4
            | (self.origin as u64) << 2
            | u64::from(self.has_token) << 1
            | u64::from(self.is_backdated);
        ((flags << SHARD_BITS | u64::from(self.shard)) << BUCKET_BITS | u64::from(self.bucket)) << HASH_BITS
            | hash
    }

    pub(super) fn unpack(packed: u64) -> Self {
        let flags = packed >> (HASH_BITS + BUCKET_BITS + SHARD_BITS);
        Self {
            shard: (packed >> (HASH_BITS + BUCKET_BITS)) as u32 % ShardCount::MAX,
            bucket: (packed >> HASH_BITS) as u16 % BUCKETS as u16,
            origin: match flags >> 2 & 3 {
                0 => Origin::Row,
                1 => Origin::Server,
                _ => Origin::Page,
            },
            has_token: flags & 2 != 0,
            is_backdated: flags & 1 != 0,
            detail: match flags >> 4 {
                0 => Detail::None,
                form @ (1 | 2) => Detail::new_reader(packed, form == 2),
                _ => Detail::Amount {
                    cents: packed as u32 >> CURRENCY_BITS,
                    currency: packed as u8 % (1 << CURRENCY_BITS),
                },
            },
        }
    }

    /// Returns the fate of this copy of a refund. The partial refunds of an order often all have its id, so the amount tells them apart.
    pub(super) fn refund_fate(self, contest: Contest, winner: Self) -> Fate {
        if let (Detail::Amount { cents, .. }, Detail::Amount { cents: counted, .. }) =
            (self.detail, winner.detail)
            && cents != counted
            && winner.detail != UNKNOWN_AMOUNT
        {
            return Fate::Enters(Contest::Refund { cents });
        }
        match self.fate(contest, winner) {
            // The amounts are equal, so the winner only lacks the currency. No kind can take a refund back to correct that.
            Fate::Enters(Contest::Correction { cents: 1.., .. }) => Fate::Duplicate,
            fate => fate,
        }
    }

    /// Returns the fate of this copy if `winner` has won the contest.
    pub(super) fn fate(self, contest: Contest, winner: Self) -> Fate {
        if self.has_token
            && !winner.has_token
            && matches!(contest, Contest::Order | Contest::Amount)
            && let Some(objection) = self.objection(winner)
        {
            return Fate::Enters(objection);
        }
        let has_only_amount = self.has_amount() && !winner.has_amount();
        let other_reader = self.detail.reader().filter(|&reader| winner.detail.reader() != Some(reader));
        match (contest, other_reader) {
            (Contest::Order, _) if has_only_amount => Fate::Enters(Contest::Amount),
            (Contest::Token, _) if has_only_amount => {
                Fate::Enters(Contest::Correction { cents: 0, has_currency: false })
            }
            (Contest::Order, Some(_)) if self.may_share_reader(winner) => {
                Fate::Enters(Contest::Twin { origin: self.origin, is_known: false })
            }
            (Contest::Order, None) if self.detail.reader().is_some() && self.origin != winner.origin => {
                Fate::Enters(Contest::Twin { origin: self.origin, is_known: true })
            }
            (Contest::Order | Contest::Twin { is_known: false, .. }, Some(reader)) => {
                Fate::Enters(Contest::Reader(reader))
            }
            _ => Fate::Duplicate,
        }
    }

    /// Returns true if the two copies may be of one reader, although their hashes differ.
    fn may_share_reader(self, other: Self) -> bool {
        match (self.detail, other.detail) {
            (Detail::NamedReader(_), Detail::NamedReader(_)) => false,
            _ => self.origin != other.origin || other.detail.reader().is_none(),
        }
    }

    /// Returns the contest in which this copy, which has a token, prevails over a copy without one. Returns `None` if it has no objection.
    fn objection(self, stranger: Self) -> Option<Contest> {
        let agrees = match (self.detail, stranger.detail) {
            (Detail::Amount { cents, currency: 0 }, Detail::Amount { cents: theirs, .. }) => cents == theirs,
            _ => self.has_amount() && self.detail == stranger.detail,
        };
        // A phone that was offline reports its order late, but with the right amount.
        if agrees {
            return None;
        }
        if stranger.is_backdated {
            // A stranger must not hide an order in the past. But a late retry is backdated itself, and must not count beside its first attempt.
            let may_be_retry = self.is_backdated && !self.has_amount();
            return (!may_be_retry).then_some(Contest::Token);
        }
        let Detail::Amount { currency: own_currency, .. } = self.detail else { return None };
        let Detail::Amount { cents, currency } = stranger.detail else { return None };
        // A claim has only hashes of a currency and of a huge amount, and a hash cannot be taken back.
        if cents < HASHED_CENTS && (currency == own_currency || currency == 0) {
            Some(Contest::Correction { cents, has_currency: currency != 0 })
        } else {
            Some(Contest::Token)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claims_keep_their_stored_form() {
        let amount = Detail::Amount { cents: 0x03ff_0001, currency: 0x21 };
        for (shard, origin, has_token, is_backdated, detail, packed) in [
            (0xfff, Origin::Page, true, false, amount, 0x0ebf_fe01_ffc0_0061),
            (1, Origin::Server, false, true, Detail::new_reader(u64::MAX, false), 0x0540_0601_ffff_ffff),
            (0, Origin::Row, false, false, Detail::None, 0x0000_0201_0000_0000),
        ] {
            let claim = Claim { shard, bucket: 0x201, origin, has_token, is_backdated, detail };
            assert_eq!((claim.pack(), Claim::unpack(packed)), (packed, claim));
        }
    }
}
