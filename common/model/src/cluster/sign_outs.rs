//! Sessions that people have signed out of.
//!
//! Invariants:
//! * Sets merge in any order, so members need no agreement.
//! * Eviction never makes a session valid again: a full set also ends all sessions that are older than its oldest sign-out.

use crate::data::time::EventTime;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use xxhash_rust::xxh3::xxh3_64;

/// The texts of all fit into one gRPC message.
const MAX_SIGN_OUTS: usize = 20_000;
/// One token or account cannot fill the set, which would end the sessions of others.
const MAX_PER_OWNER: usize = 200;

/// End of one session. Sign-outs are ordered by time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SignOut {
    /// Time of the sign-out.
    pub at: EventTime,
    /// Time at which all copies of the cookie have expired.
    pub until: EventTime,
    /// Digest of the token or account.
    pub owner: u64,
    /// Id of the session.
    pub session: u128,
}

impl fmt::Display for SignOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { at, until, owner, session } = self;
        write!(f, "{}_{}_{owner:016x}_{session:032x}", at.as_unix_ms(), until.as_unix_ms())
    }
}

impl SignOut {
    /// Returns the end of all sessions that exist at this time. It stands for the sign-outs that a restore has lost.
    pub const fn for_everyone(at: EventTime) -> Self {
        Self { at, until: EventTime::MAX, owner: 0, session: 0 }
    }

    /// Parses the output of `Display`.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.splitn(4, '_');
        Some(Self {
            at: EventTime::from_unix_ms(parts.next()?.parse().ok()?),
            until: EventTime::from_unix_ms(parts.next()?.parse().ok()?),
            owner: u64::from_str_radix(parts.next()?, 16).ok()?,
            session: u128::from_str_radix(parts.next()?, 16).ok()?,
        })
    }
}

/// Newest sign-outs that have not expired.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SignOuts {
    all: BTreeSet<SignOut>,
    sessions: BTreeSet<u128>,
    /// Time of the oldest sign-out of each owner who has reached the limit.
    owner_cutoffs: BTreeMap<u64, EventTime>,
    /// Time of the last sign-out for everyone, or of the oldest sign-out of a full set.
    cutoff: Option<EventTime>,
    digest: u64,
}

impl SignOuts {
    /// Adds sign-outs, and removes those that have expired or exceed a limit.
    pub fn merge(&mut self, added: impl IntoIterator<Item = SignOut>, now: EventTime) {
        let before = self.all.len();
        self.all.extend(added);
        if self.all.len() == before && self.all.iter().all(|sign_out| now < sign_out.until) {
            return;
        }
        let mut counts: BTreeMap<u64, usize> = BTreeMap::new();
        for sign_out in std::mem::take(self).all.into_iter().rev() {
            let count = counts.entry(sign_out.owner).or_default();
            if sign_out.until <= now || *count == MAX_PER_OWNER {
                continue;
            }
            *count += 1;
            self.all.insert(sign_out);
            self.sessions.insert(sign_out.session);
            self.digest ^= xxh3_64(sign_out.to_string().as_bytes());
            if *count == MAX_PER_OWNER {
                self.owner_cutoffs.insert(sign_out.owner, sign_out.at);
            }
            if self.all.len() == MAX_SIGN_OUTS || sign_out == SignOut::for_everyone(sign_out.at) {
                // Older sign-outs add nothing.
                self.cutoff = Some(sign_out.at);
                break;
            }
        }
    }

    /// Returns true if the set has a sign-out of this session.
    pub fn contains(&self, session: u128) -> bool {
        self.sessions.contains(&session)
    }

    /// Returns true if a cookie is refused, because its session has a sign-out or may have had an evicted one.
    pub fn refuses(&self, session: u128, owner: u64, issued: EventTime) -> bool {
        self.contains(session) || Some(issued) <= self.cutoff.max(self.owner_cutoffs.get(&owner).copied())
    }

    /// Returns the sign-outs.
    pub const fn all(&self) -> &BTreeSet<SignOut> {
        &self.all
    }

    /// Returns a number that is equal for equal sets.
    pub const fn digest(&self) -> u64 {
        self.digest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: EventTime = EventTime::EPOCH;

    fn sign_out(number: usize, owner: u64) -> SignOut {
        let at = EventTime::from_unix_ms(number as i64);
        SignOut {
            at,
            until: EventTime::from_unix_ms(number as i64 + 1_000_000),
            owner,
            session: number as u128,
        }
    }

    #[test]
    fn sets_merge_in_any_order_and_expire() {
        let all: Vec<_> = (0..=MAX_PER_OWNER).map(|number| sign_out(number, 1)).collect();
        let mut at_once = SignOuts::default();
        at_once.merge(all.clone(), START);
        let mut backwards = SignOuts::default();
        for sign_out in all.iter().rev() {
            backwards.merge(SignOut::parse(&sign_out.to_string()), START);
        }
        assert_eq!(at_once, backwards);
        at_once.merge([], all[MAX_PER_OWNER].until);
        assert_eq!(at_once, SignOuts::default());
    }

    #[test]
    fn an_owner_beyond_the_limit_ends_only_own_older_sessions() {
        let mut set = SignOuts::default();
        set.merge((0..=MAX_PER_OWNER).map(|number| sign_out(number, 1)), START);
        assert_eq!(set.all().len(), MAX_PER_OWNER);
        assert!(!set.contains(0) && set.refuses(0, 1, START));
        assert!(!set.refuses(u128::MAX, 2, START));
        assert!(!set.refuses(u128::MAX, 1, EventTime::from_unix_ms(2)));
    }

    #[test]
    fn a_sign_out_for_everyone_ends_only_the_sessions_before_it_and_does_not_expire() {
        let at = EventTime::from_unix_ms;
        let mut set = SignOuts::default();
        set.merge([sign_out(5, 1), SignOut::for_everyone(at(10)), sign_out(20, 1)], START);
        assert!(set.refuses(5, 1, at(1)) && set.refuses(7, 2, at(10)) && set.refuses(20, 1, at(15)));
        assert!(!set.refuses(7, 2, at(11)));
        set.merge([], at(2_000_000));
        assert!(set.refuses(7, 2, at(10)) && !set.refuses(7, 2, at(11)));
    }

    #[test]
    fn a_full_set_still_refuses_an_evicted_session() {
        let mut set = SignOuts::default();
        set.merge((0..=MAX_SIGN_OUTS).map(|number| sign_out(number, number as u64)), START);
        assert_eq!(set.all().len(), MAX_SIGN_OUTS);
        assert!(!set.contains(0) && set.refuses(0, 0, START));
        assert!(!set.refuses(u128::MAX, 0, EventTime::from_unix_ms(2)));
    }
}
