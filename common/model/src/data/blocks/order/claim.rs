//! Claims, which summarize a copy of an order in its votes, and the rules for a copy that loses.
//!
//! A losing copy never sees the winner's event, because that event is in another shard or in the store. It sees only the winner's claim. By comparing
//! the two claims, the loser finds its [`Fate`]. Usually it is a duplicate. If it has something to add, it enters a further [`Contest`], so that this
//! addition also counts only once:
//!
//! | the winner | the loser | next contest |
//! | --- | --- | --- |
//! | has no amount | has €9.90 | `Amount` |
//! | has €1.00, and no token | has €9.90, and a token | `Correction` |
//! | has an amount in yen, and no token | has €9.90, and a token | `Token` |
//! | is a signup from Ann's page | is a signup from Bo's page | `Reader` |
//! | is a signup from Ann's page | is a signup from the server, perhaps Ann's | `Twin` |
//! | refunds €3 | refunds €5 | `Refund` |
//!
//! Anyone can post to an edge, so a copy without a token may be forged. The code calls the sender of such a copy a *stranger*.

use super::vote::CLAIM_BITS;
use crate::data::blocks::sharding::ShardCount;
use crate::data::time::{BUCKET_SECONDS, EventTime};
use xxhash_rust::xxh3::xxh3_64;

const SHARD_BITS: u32 = ShardCount::MAX.trailing_zeros();
const BUCKET_BITS: u32 = 10;
const HASH_BITS: u32 = 32;
const CURRENCY_BITS: u32 = 6;
const _: () = assert!(6 + SHARD_BITS + BUCKET_BITS + HASH_BITS == CLAIM_BITS);
/// Number of consecutive buckets that a claim can tell apart, which is three and a half days.
const BUCKETS: i64 = 1 << BUCKET_BITS;
/// Number of buckets by which the winner is assumed to be at most later than another copy. These 50 hours are a little more than the default of
/// `accept_late`.
const LATER_BUCKETS: i64 = 600;
const BUCKET_MS: i64 = BUCKET_SECONDS as i64 * 1_000;
/// Smallest amount that does not fit into a claim. For such an amount, the claim has a hash that is at least this large. A loser can compare that
/// hash with its own, but cannot take the amount back.
pub(super) const HASHED_CENTS: u32 = 1 << (HASH_BITS - CURRENCY_BITS - 1);

/// Placeholder for the amount of an order that is stored without a vote.
const UNKNOWN_AMOUNT: Detail = Detail::Amount { cents: HASHED_CENTS, currency: 0 };

/// Summary of a copy, small enough to fit into the sequence number of a vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Claim {
    /// Shard of the copy's URL, in which the copy is stored if it wins.
    pub(super) shard: u32,
    /// Low bits of the number of the copy's bucket. Every node that stores the winner must use this bucket. Commits detect a repeated block only
    /// within one bucket, so two owners that had the order in different buckets could both commit it.
    pub(super) bucket: u16,
    pub(super) origin: Origin,
    /// True if the sender of the copy has shown a token. The token of an edge does not count.
    pub(super) has_token: bool,
    /// True if the time of the copy's event is long before the seal time of its block.
    pub(super) is_backdated: bool,
    pub(super) detail: Detail,
}

/// Path on which a copy has reached the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// The copy is a conversion that came as a row. Two such rows are duplicates only if their URLs and times are equal, too.
    Row,
    /// A server has posted the copy to an edge, or it is an order that came as a row or from a client.
    Server,
    /// A browser has posted the copy to an edge.
    Page,
}

/// Amount of a copy or, for a conversion without one, its reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Detail {
    /// The copy has no amount, and does not belong to a particular reader.
    None,
    /// The copy is a conversion of the reader with this hash. Another sender may have a different hash for the same reader.
    Reader(u64),
    /// The copy is a conversion of a reader whom the sender has named as the visitor. Two different names are two different readers.
    NamedReader(u64),
    /// The copy has an amount. `currency` is a short hash of the currency's code, or 0 if the copy names no currency.
    Amount { cents: u32, currency: u8 },
}

/// Question on which copies vote. Every copy begins in [`Contest::Order`], and can enter another contest only after that one has a winner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Contest {
    /// The winner counts as the order.
    Order,
    /// The order has counted without an amount. The winner adds its amount, as an event such as `amount:purchase`.
    Amount,
    /// A copy without a token has counted `cents`. The winner has a token. It adds its own amount, and takes `cents` back with a second event. If
    /// `cents` is 0, the winner only adds the amount that the winner of [`Contest::Token`] lacked.
    Correction { cents: u32, has_currency: bool },
    /// A copy without a token has counted in a way that cannot be corrected, for example in another currency. The winner has a token, and counts as a
    /// second order.
    Token,
    /// A conversion has counted, and this copy has come on another path, whose sender may know the same reader by another hash. The winner is taken
    /// for the *twin* of the counted conversion, and does not count. Each origin has at most one twin.
    ///
    /// For example, Ann's page has reported a signup, and the server reports two signups with the same id. The first of these is taken for Ann's, and
    /// the second one counts for another reader.
    ///
    /// `is_known` is true if the copy has the same reader as the counted conversion. Such a copy is a duplicate in any case. It enters only to fill
    /// the twin's place, so that the signup of another reader is not taken for the twin.
    Twin { origin: Origin, is_known: bool },
    /// A conversion with the same id has counted for another reader. The winner counts for the reader with this hash.
    Reader(u64),
    /// A refund with the same id has counted with another amount. The winner counts as a further partial refund of `cents`.
    Refund { cents: u32 },
}

/// Fate of a copy that has lost a contest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// The copy adds nothing, and is acknowledged as a duplicate.
    Duplicate,
    /// The copy may have something to add, and votes again in this contest.
    Enters(Contest),
    /// The copy is stored like any other row with an id. Its shard drops it if it has the same URL and time as a counted row.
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
    /// Returns the number from which the identities of this contest's votes and winner are derived. These are stored, so the numbers must not change.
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
    /// Returns a claim for an order that is stored, but has no votes. Its token and amount are unknown. The claim pretends that it had both, so that
    /// later copies neither add an amount nor correct one.
    pub(super) const fn without_vote(shard: u32, bucket: u16, origin: Origin) -> Self {
        Self { shard, bucket, origin, has_token: true, is_backdated: false, detail: UNKNOWN_AMOUNT }
    }

    pub(super) const fn has_amount(self) -> bool {
        matches!(self.detail, Detail::Amount { .. })
    }

    /// Returns true if both copies have the same shard, origin and detail, as a retry and its first attempt do. This copy can then be stored at once
    /// in place of the other, and only its time may have to change.
    pub(super) fn is_like(self, other: Self) -> bool {
        (self.shard, self.origin, self.detail) == (other.shard, other.origin, other.detail)
    }

    /// Returns a time in the bucket of this claim. The claim has only the low bits of the bucket's number, so the time `near` of another copy
    /// supplies the rest. The result is `near` itself if it is in a bucket with these bits, and otherwise the start of the latest such bucket that is
    /// plausible.
    pub(super) fn time_near(self, near: EventTime, now: EventTime) -> EventTime {
        if bucket_bits(near) == self.bucket {
            return near;
        }
        // The bucket may be up to two buckets after `now`, because a sender's clock may be ahead.
        let latest = (near.as_unix_ms() / BUCKET_MS + LATER_BUCKETS).min(now.as_unix_ms() / BUCKET_MS + 2);
        EventTime::from_unix_ms((latest - (latest - i64::from(self.bucket)).rem_euclid(BUCKETS)) * BUCKET_MS)
    }

    /// Returns the claim as the number that votes contain. From the top, its bits are the form of the detail, the origin, the two flags, the shard,
    /// the bucket, and the amount or reader.
    ///
    /// This order matters if two copies vote at the same time, because the greater claim leads in the first round. So a copy with an amount is
    /// preferred, and after that a copy from a page, which knows the buyer's visit.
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

    /// Returns the fate of this copy of a refund, if `winner` has won the contest. The partial refunds of an order often all have the order's id, so
    /// only their amounts tell them apart: €3 and €5 are two refunds, but €5 and €5 are two copies of one.
    pub(super) fn refund_fate(self, contest: Contest, winner: Self) -> Fate {
        if let (Detail::Amount { cents, .. }, Detail::Amount { cents: counted, .. }) =
            (self.detail, winner.detail)
            && cents != counted
            && winner.detail != UNKNOWN_AMOUNT
        {
            return Fate::Enters(Contest::Refund { cents });
        }
        match self.fate(contest, winner) {
            // The amounts are equal here, so the winner only lacks the currency. A correction would have to take the winner back, and there is no
            // kind of event that takes back a refund.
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
            // The copy that counts beside the stranger's lacks an amount. This copy adds one, and takes nothing back.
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

    /// Returns true if two copies may belong to one reader, although their hashes differ. That is possible if they came on different paths, or if
    /// `other` has no reader. It is ruled out if both senders have named their visitors.
    fn may_share_reader(self, other: Self) -> bool {
        match (self.detail, other.detail) {
            (Detail::NamedReader(_), Detail::NamedReader(_)) => false,
            _ => self.origin != other.origin || other.detail.reader().is_none(),
        }
    }

    /// Compares this copy, which has a token, with a winner that has none. Returns the contest in which this copy corrects the winner or counts
    /// beside it. Returns `None` if this copy does not contradict the winner.
    fn objection(self, stranger: Self) -> Option<Contest> {
        let agrees = match (self.detail, stranger.detail) {
            (Detail::Amount { cents, currency: 0 }, Detail::Amount { cents: theirs, .. }) => cents == theirs,
            _ => self.has_amount() && self.detail == stranger.detail,
        };
        // A winner with the right amount is accepted even if it is backdated, because a phone that was offline reports its order late.
        if agrees {
            return None;
        }
        if stranger.is_backdated {
            // A stranger could hide a real order by posting its id with a time far in the past, so this copy counts beside a backdated winner. The
            // exception is a copy without an amount that is backdated itself. It may be a late retry of the winner, and would count twice.
            let may_be_retry = self.is_backdated && !self.has_amount();
            return (!may_be_retry).then_some(Contest::Token);
        }
        let Detail::Amount { currency: own_currency, .. } = self.detail else { return None };
        let Detail::Amount { cents, currency } = stranger.detail else { return None };
        // To take the stranger's amount back, this copy must know its exact value and its currency. A claim has only a hash of a huge amount, and of
        // any currency. So the amount must be small enough, and the stranger must have named the same currency or none.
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
