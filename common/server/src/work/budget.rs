//! Budgets of bytes or permits, with a share for each owner.
//!
//! An owner may hold its [`Share`] of what the others leave. So a site that is alone gets most of a budget, and several greedy ones still
//! leave room for a modest one. Nothing waits, so reservations that grow cannot block each other.

use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Part of a budget that an owner may hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Share {
    sixteenths: u8,
    is_of_total: bool,
}

impl Share {
    /// Share of a site.
    pub const SITE: Self = Self::sixteenths(12);
    /// Share of a token. It exceeds that of a site, because sites may share a token.
    pub const TOKEN: Self = Self::sixteenths(14);

    /// Returns a share of 1 to 16 sixteenths.
    pub const fn sixteenths(sixteenths: u8) -> Self {
        assert!(matches!(sixteenths, 1..=16));
        Self { sixteenths, is_of_total: false }
    }

    /// Returns the same share of the whole budget, whatever others hold. It suits a group of strangers, whom a shrinking share would lock out
    /// together.
    #[must_use]
    pub const fn of_total(self) -> Self {
        Self { is_of_total: true, ..self }
    }

    /// Rounds up, so that a budget of one permit is usable.
    fn applied_to(self, amount: u64) -> u64 {
        (u128::from(amount) * u128::from(self.sixteenths)).div_ceil(16) as u64
    }
}

/// Accounts that a reservation is charged to, like a site and a token. The default has none, and is limited only by the total.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Owner {
    accounts: Vec<(Arc<str>, Share)>,
}

impl Owner {
    /// Returns the owner of a site's work.
    pub fn site(site: &str) -> Self {
        Self::default().and("site", site, Share::SITE)
    }

    /// Returns the owner of the work for a site's shared links. They do not count for the site, so that a link on a busy page never locks out
    /// its editors.
    pub fn links(site: &str) -> Self {
        Self::default().and("links", "", Share::sixteenths(8).of_total()).and(
            "links of",
            site,
            Share::sixteenths(7),
        )
    }

    /// Adds an account. Accounts of the same kind and name are the same.
    #[must_use]
    pub fn and(mut self, kind: &str, name: &str, share: Share) -> Self {
        let account: Arc<str> = [kind, " ", name].concat().into();
        if self.accounts.iter().all(|(other, _)| *other != account) {
            self.accounts.push((account, share));
        }
        self
    }
}

/// Reason that nothing was reserved. The caller words the message, because it knows the unit and the setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OverBudget {
    /// The amount fits once other reservations have ended. Retry.
    Busy,
    /// The reservation would not even fit into an unused budget. Ask for less.
    TooLarge {
        /// Size that the reservation would have had.
        needed: u64,
        /// Largest reservation of this owner.
        limit: u64,
    },
}

/// Budget of bytes or permits. Clones share it.
#[derive(Clone, Debug)]
pub struct Budget {
    total: u64,
    usage: Arc<Mutex<Usage>>,
}

#[derive(Debug, Default)]
struct Usage {
    total: u64,
    /// Largest total since it was last taken.
    peak: u64,
    /// Part of the budget that is not available for now.
    withheld: u64,
    /// Accounts that hold nothing have no entry.
    by_account: BTreeMap<Arc<str>, u64>,
}

impl Budget {
    /// Returns an unused budget.
    pub fn new(total: u64) -> Self {
        Self { total, usage: Arc::default() }
    }

    /// Returns the size of the budget.
    pub fn total(&self) -> u64 {
        self.total
    }

    /// Returns the sum of all reservations.
    pub fn used(&self) -> u64 {
        self.usage().total
    }

    /// Returns the largest sum of all reservations since the last call.
    pub fn take_peak(&self) -> u64 {
        let usage = &mut *self.usage();
        std::mem::replace(&mut usage.peak, usage.total)
    }

    /// Lets the sum of all reservations grow by at most `room` from now until the next call. Shares apply to that room.
    ///
    /// Reservations up to 1/64 of the budget are exempt while half of it is free, so that an owner's lasting ones do not stop all its work.
    pub fn limit_growth(&self, room: u64) {
        let mut usage = self.usage();
        usage.withheld = (self.total - usage.total).saturating_sub(room);
    }

    /// Returns a reservation of nothing, which can grow.
    pub fn empty(&self, owner: &Owner) -> Reservation {
        Reservation { budget: self.clone(), owner: owner.clone(), amount: AtomicU64::new(0) }
    }

    /// Reserves an amount.
    ///
    /// # Errors
    /// If it exceeds the rest of the budget, or a share of the owner.
    pub fn reserve(&self, owner: &Owner, amount: u64) -> Result<Reservation, OverBudget> {
        let reservation = self.empty(owner);
        reservation.grow(amount)?;
        Ok(reservation)
    }

    fn usage(&self) -> MutexGuard<'_, Usage> {
        self.usage.lock()
    }
}

/// Part of a budget, released when dropped. Threads can share it. Each change takes a lock, so grow in large steps.
#[derive(Debug)]
pub struct Reservation {
    budget: Budget,
    owner: Owner,
    /// Changes only under the lock of the budget.
    amount: AtomicU64,
}

impl Reservation {
    /// Returns the reserved amount.
    pub fn amount(&self) -> u64 {
        self.amount.load(Ordering::Relaxed)
    }

    /// Returns the size that the reservation can reach in an otherwise unused budget.
    pub fn limit(&self) -> u64 {
        let limits = self.owner.accounts.iter().map(|(_, share)| share.applied_to(self.budget.total));
        limits.min().unwrap_or(self.budget.total)
    }

    /// Reserves `more` in addition.
    ///
    /// # Errors
    /// As [`Budget::reserve`]. The reservation then keeps its size.
    pub fn grow(&self, more: u64) -> Result<(), OverBudget> {
        let mut usage = self.budget.usage();
        self.try_set(&mut usage, self.amount().saturating_add(more))
    }

    /// Grows or shrinks to `amount`.
    ///
    /// # Errors
    /// As [`grow`](Self::grow). Shrinking never fails.
    pub fn resize(&self, amount: u64) -> Result<(), OverBudget> {
        self.try_set(&mut self.budget.usage(), amount)
    }

    /// Releases `less`, or everything if less is reserved.
    pub fn shrink(&self, less: u64) {
        let mut usage = self.budget.usage();
        self.set(&mut usage, self.amount().saturating_sub(less));
    }

    fn try_set(&self, usage: &mut Usage, amount: u64) -> Result<(), OverBudget> {
        let more = amount.saturating_sub(self.amount());
        if more > 0 {
            let limit = self.limit();
            if amount > limit {
                return Err(OverBudget::TooLarge { needed: amount, limit });
            }
            let mut free = self.budget.total - usage.total;
            if amount > self.budget.total / 64 || free <= self.budget.total / 2 {
                free = free.saturating_sub(usage.withheld);
            }
            if more > free {
                return Err(OverBudget::Busy);
            }
            for (account, share) in &self.owner.accounts {
                let held = usage.by_account.get(account).copied().unwrap_or(0);
                let available = if share.is_of_total { self.budget.total } else { held + free };
                if held + more > share.applied_to(available) {
                    return Err(OverBudget::Busy);
                }
            }
        }
        self.set(usage, amount);
        Ok(())
    }

    fn set(&self, usage: &mut Usage, amount: u64) {
        let before = self.amount.swap(amount, Ordering::Relaxed);
        if before == amount {
            return;
        }
        usage.total = usage.total - before + amount;
        usage.peak = usage.peak.max(usage.total);
        for (account, _) in &self.owner.accounts {
            let held = usage.by_account.entry(Arc::clone(account)).or_default();
            *held = *held - before + amount;
            if *held == 0 {
                usage.by_account.remove(account);
            }
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.shrink(u64::MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_site_gets_three_quarters_of_what_the_others_leave() {
        let budget = Budget::new(64);
        let mut held = Vec::new();
        for (site, most) in [("a", 48), ("b", 12), ("c", 3), ("d", 1)] {
            held.push(budget.reserve(&Owner::site(site), most).unwrap());
            assert_eq!(budget.reserve(&Owner::site(site), 1).unwrap_err(), OverBudget::Busy);
        }
        assert_eq!(budget.reserve(&Owner::default(), 1).unwrap_err(), OverBudget::Busy);
        held.clear();
        assert_eq!(budget.used(), 0);
        assert!(budget.usage().by_account.is_empty());
    }

    #[test]
    fn a_reservation_that_can_never_fit_is_too_large_and_keeps_its_size() {
        let budget = Budget::new(64);
        let reservation = budget.reserve(&Owner::site("a"), 40).unwrap();
        assert_eq!(reservation.grow(9), Err(OverBudget::TooLarge { needed: 49, limit: 48 }));
        assert_eq!(reservation.grow(u64::MAX), Err(OverBudget::TooLarge { needed: u64::MAX, limit: 48 }));
        assert_eq!(budget.used(), 40);
        reservation.resize(10).unwrap();
        reservation.shrink(3);
        assert_eq!((reservation.amount(), budget.used()), (7, 7));
    }

    #[test]
    fn a_limit_on_growth_stops_a_large_owner_before_a_small_one() {
        let budget = Budget::new(64);
        let large = budget.reserve(&Owner::site("a"), 12).unwrap();
        budget.limit_growth(4);
        assert_eq!(large.grow(1), Err(OverBudget::Busy));
        assert_eq!(budget.reserve(&Owner::site("b"), 4).unwrap_err(), OverBudget::Busy);
        assert!(budget.reserve(&Owner::site("b"), 3).is_ok());
        assert_eq!([budget.take_peak(), budget.take_peak()], [15, 12]);
        budget.limit_growth(u64::MAX);
        assert_eq!(large.resize(48), Ok(()));
    }

    #[test]
    fn without_room_only_small_reservations_fill_half_of_the_budget() {
        let budget = Budget::new(64);
        let site = Owner::site("a");
        let _lasting = budget.reserve(&site, 20).unwrap();
        budget.limit_growth(0);
        assert_eq!(budget.reserve(&site, 2).unwrap_err(), OverBudget::Busy);
        let small: Vec<_> = std::iter::from_fn(|| budget.reserve(&site, 1).ok()).collect();
        assert_eq!(small.len(), 12);
    }

    #[test]
    fn a_token_cannot_take_everything_through_many_sites() {
        let budget = Budget::new(64);
        let owners = (0..64).map(|site| Owner::site(&site.to_string()).and("token", "t", Share::TOKEN));
        let held: Vec<_> = owners.filter_map(|owner| budget.reserve(&owner, 1).ok()).collect();
        assert_eq!(held.len(), 56);
        assert!(budget.reserve(&Owner::site("0").and("token", "other", Share::TOKEN), 1).is_ok());
    }
}
