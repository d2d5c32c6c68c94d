//! Pin of a store to its identity.

use super::identity::StoreIdentity;
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// Identity that a store must have. Clones of the store share it.
#[derive(Debug)]
pub(super) struct IdentityPin {
    pinned: Mutex<Option<Pinned>>,
    /// Cache lifetime of a check. Zero for folders, which may be unmounted at any moment.
    lifetime: Duration,
}

#[derive(Clone, Copy, Debug)]
struct Pinned {
    expected: StoreIdentity,
    checked: Option<Instant>,
}

impl IdentityPin {
    pub(super) const fn new(lifetime: Duration) -> Self {
        Self { pinned: Mutex::new(None), lifetime }
    }

    pub(super) const fn lifetime(&self) -> Duration {
        self.lifetime
    }

    pub(super) fn expect(&self, expected: StoreIdentity) {
        *self.pinned.lock() = Some(Pinned { expected, checked: None });
    }

    pub(super) fn expected(&self) -> Option<StoreIdentity> {
        self.pinned.lock().map(|pinned| pinned.expected)
    }

    /// Returns whether no check is needed now. A store without an expected identity needs none.
    pub(super) fn is_fresh(&self) -> bool {
        let Some(pinned) = *self.pinned.lock() else { return true };
        pinned.checked.is_some_and(|checked| checked.elapsed() < self.lifetime)
    }

    /// Records that the store had the expected identity at a moment.
    pub(super) fn confirm(&self, expected: StoreIdentity, checked: Instant) {
        *self.pinned.lock() = Some(Pinned { expected, checked: Some(checked) });
    }
}
