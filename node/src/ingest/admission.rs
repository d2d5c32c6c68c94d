//! Backpressure: limits the bytes that the node accepts at a time.
//!
//! Mailboxes of actors are unbounded; this module bounds them. A permit is part of the message that it was issued for, so a sender that
//! gives up does not free memory that is still in use.
//!
//! The first quarter of the bytes in flight is for anyone, because finding the site of a block takes time. Sites and tokens have shares of the rest.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tidemark_model::data::blocks::site_events::SiteEvents;
use tidemark_model::data::web::canonical;
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::work::budget::{Budget, Owner, Reservation, Share};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// Distance from the limit of memory within which permits say that it is near.
const NEAR_BYTES: u64 = 96 << 20;

/// Reserves bytes for one batch or block. The last clone frees them when it is dropped.
#[derive(Clone, Debug)]
pub struct Permit {
    _bytes: Arc<OwnedSemaphorePermit>,
    _share: Option<Arc<Reservation>>,
    /// The blocks must count at once: the memory that they take decides whether the next ones are admitted.
    pub(crate) is_near_limit: bool,
}

/// Reason why nothing is accepted now. Nothing was counted. Wait, then send the same again.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdmissionError {
    /// Too many bytes in flight. Some milliseconds are enough.
    #[error("{used_bytes} of {in_flight_bytes} bytes are in flight; wait and send again")]
    InFlight {
        /// Limit of bytes in flight.
        in_flight_bytes: usize,
        /// Bytes in flight.
        used_bytes: usize,
    },
    /// The memory budget is used up. This can last: everything that can be evicted is, and the rest is open or waits for the store.
    #[error(
        "the memory budget of {budget_bytes} bytes is nearly used up ({used_bytes}); wait until closed buckets are evicted, raise memory_budget, or add nodes"
    )]
    Memory {
        /// Memory budget.
        budget_bytes: u64,
        /// Used memory.
        used_bytes: u64,
    },
    /// The same, and over a third of it has ids. Each node has all of them, so neither eviction nor further nodes help.
    #[error(
        "the ids of recent events and orders take {used_bytes} of the {budget_bytes} bytes of the memory budget; raise memory_budget, lower accept_late, or give ids only to events that need them"
    )]
    Ids {
        /// Memory budget.
        budget_bytes: u64,
        /// Memory of the ids.
        used_bytes: u64,
    },
}

/// Budgets of a node.
#[derive(Debug)]
pub struct Admission {
    in_flight: Arc<Semaphore>,
    shares: Budget,
    in_flight_bytes: usize,
    memory_budget_bytes: u64,
    memory_used_bytes: AtomicU64,
    id_bytes: AtomicU64,
    admitted_near_limit: Notify,
}

impl Admission {
    /// Creates budgets of these sizes.
    pub fn new(in_flight_bytes: usize, memory_budget_bytes: u64) -> Self {
        let in_flight_bytes =
            in_flight_bytes.clamp(tidemark_proto::MAX_MESSAGE_BYTES, Semaphore::MAX_PERMITS);
        Self {
            in_flight: Arc::new(Semaphore::new(in_flight_bytes)),
            shares: Budget::new(in_flight_bytes as u64 / 4 * 3),
            in_flight_bytes,
            memory_budget_bytes,
            memory_used_bytes: AtomicU64::new(0),
            id_bytes: AtomicU64::new(0),
            admitted_near_limit: Notify::new(),
        }
    }

    /// Reserves `bytes`.
    ///
    /// # Errors
    /// If a budget is used up.
    pub fn admit(&self, bytes: usize) -> Result<Permit, AdmissionError> {
        let used_bytes = self.memory_used_bytes.load(Ordering::Relaxed);
        // Bytes in flight will soon be used. Before the first measurement there is no limit. The last sixteenth is a reserve for events
        // that arrive between two measurements.
        let soon_bytes = used_bytes.saturating_add(self.in_flight_bytes() as u64);
        let limit_bytes = self.memory_budget_bytes / 16 * 15;
        if used_bytes > 0 && soon_bytes > limit_bytes {
            let budget_bytes = self.memory_budget_bytes;
            let id_bytes = self.id_bytes.load(Ordering::Relaxed);
            return Err(if id_bytes > budget_bytes / 3 {
                AdmissionError::Ids { budget_bytes, used_bytes: id_bytes }
            } else {
                AdmissionError::Memory { budget_bytes, used_bytes: soon_bytes }
            });
        }
        let permits = u32::try_from(bytes).unwrap_or(u32::MAX);
        let permit = Arc::clone(&self.in_flight).try_acquire_many_owned(permits).map_err(|_| {
            AdmissionError::InFlight {
                in_flight_bytes: self.in_flight_bytes,
                used_bytes: self.in_flight_bytes(),
            }
        })?;
        let is_near_limit = limit_bytes.saturating_sub(soon_bytes) < NEAR_BYTES;
        if is_near_limit {
            self.admitted_near_limit.notify_one();
        }
        Ok(Permit { _bytes: Arc::new(permit), _share: None, is_near_limit })
    }

    /// Waits until events have been admitted near the limit of memory, since the last call.
    pub(crate) async fn until_admitted_near_limit(&self) {
        self.admitted_near_limit.notified().await;
    }

    /// Reserves `bytes` within the shares of a caller and a site. More than a share takes all of it, so that every accepted batch can count.
    pub(crate) fn admit_from(
        &self,
        bytes: usize,
        caller: &Caller,
        site: impl FnOnce() -> Option<String>,
    ) -> Result<Permit, AdmissionError> {
        let used_bytes = self.in_flight_bytes();
        if used_bytes + bytes <= self.in_flight_bytes / 4 {
            return self.admit(bytes);
        }
        let mut owner = Owner::site(&canonical::site(&site().unwrap_or_default()).unwrap_or_default());
        if let Some(token) = caller.holder() {
            owner = owner.and("token", token, Share::TOKEN);
        }
        let share = self.shares.empty(&owner);
        let bytes = share.limit().min(bytes as u64);
        share
            .grow(bytes)
            .map_err(|_| AdmissionError::InFlight { in_flight_bytes: self.in_flight_bytes, used_bytes })?;
        Ok(Permit { _share: Some(Arc::new(share)), ..self.admit(bytes as usize)? })
    }

    /// Reserves `bytes`, waiting as long as necessary. Ignores the memory budget: for blocks that this node must store as an owner.
    pub(crate) async fn wait(&self, bytes: usize) -> Permit {
        let permits = u32::try_from(bytes.min(self.in_flight_bytes)).unwrap_or(u32::MAX);
        match Arc::clone(&self.in_flight).acquire_many_owned(permits).await {
            Ok(permit) => Permit { _bytes: Arc::new(permit), _share: None, is_near_limit: false },
            // The semaphore is never closed.
            Err(_) => std::future::pending().await,
        }
    }

    /// Updates the used memory.
    pub fn set_memory_used(&self, bytes: u64) {
        self.memory_used_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Updates the part of it that has the identities of committed blocks.
    pub(crate) fn set_id_bytes(&self, bytes: u64) {
        self.id_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Returns the used memory as of the last measurement.
    pub(crate) fn memory_used_bytes(&self) -> u64 {
        self.memory_used_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn memory_budget_bytes(&self) -> u64 {
        self.memory_budget_bytes
    }

    pub(crate) fn in_flight_limit_bytes(&self) -> usize {
        self.in_flight_bytes
    }

    /// Returns the bytes in flight.
    pub fn in_flight_bytes(&self) -> usize {
        self.in_flight_bytes - self.in_flight.available_permits()
    }
}

/// Returns the site that pays for blocks: the one with the most events in the largest.
pub(crate) fn main_site(blocks: &[v1::Block]) -> Option<String> {
    let sites = SiteEvents::of(blocks.iter().max_by_key(|block| block.columns.len())?)?;
    sites.iter().max_by_key(|&(_, events)| events).map(|(site, _)| site.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_names_the_ids_if_they_have_over_a_third_of_the_budget() {
        let admission = Admission::new(0, 3_000);
        admission.set_memory_used(3_000);
        for (id_bytes, remedy) in [(1_000, "add nodes"), (1_001, "lower accept_late")] {
            admission.set_id_bytes(id_bytes);
            assert!(admission.admit(1).unwrap_err().to_string().contains(remedy));
        }
    }

    #[test]
    fn the_last_clone_of_a_permit_frees_its_bytes() {
        let admission = Admission::new(0, 100);
        let all = tidemark_proto::MAX_MESSAGE_BYTES;
        let permit = admission.admit(all).unwrap();
        let clone = permit.clone();
        drop(permit);
        assert_eq!(
            admission.admit(1).unwrap_err(),
            AdmissionError::InFlight { in_flight_bytes: all, used_bytes: all }
        );
        drop(clone);
        assert!(admission.admit(all).is_ok());
    }

    #[test]
    fn a_site_leaves_room_for_others() {
        let admission = Admission::new(64 << 20, u64::MAX);
        let admit =
            |site: &str, bytes| admission.admit_from(bytes, &Caller::Anyone, || Some(site.to_owned()));
        let flood: Vec<Permit> = std::iter::from_fn(|| admit("b.example", 1 << 20).ok()).collect();
        assert_eq!(flood.len(), 16 + 36);
        assert!(admit("WWW.b.example", 1).is_err());
        assert!(admit("a.example", tidemark_proto::MAX_BATCH_BYTES).is_ok());
        drop(flood);
        assert!(admit("b.example", 65 << 20).is_ok(), "columns can be larger than their batch");
    }

    #[test]
    fn only_events_near_the_limit_of_memory_ask_for_a_measurement() {
        use futures::FutureExt as _;
        let admission = Admission::new(0, 16 * NEAR_BYTES);
        for (used_bytes, asks) in [(14 * NEAR_BYTES, false), (14 * NEAR_BYTES + 1, true)] {
            admission.set_memory_used(used_bytes);
            admission.admit(1).unwrap();
            assert_eq!(admission.until_admitted_near_limit().now_or_never().is_some(), asks);
        }
    }

    #[test]
    fn nothing_is_accepted_over_the_memory_budget() {
        let admission = Admission::new(0, 100);
        admission.set_memory_used(101);
        assert!(matches!(admission.admit(1), Err(AdmissionError::Memory { used_bytes: 101, .. })));
        admission.set_memory_used(80);
        let permit = admission.admit(11).unwrap();
        assert!(
            matches!(admission.admit(1), Err(AdmissionError::Memory { used_bytes: 91, .. })),
            "11 are on their way"
        );
        drop(permit);
        assert!(admission.admit(1).is_ok());
    }
}
