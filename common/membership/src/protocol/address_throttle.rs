//! Rate limit per network address.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::Instant;

/// Most addresses that are tracked. Further ones are held back until a tracked address expires.
const MAX_ADDRESSES: usize = 256;

/// Lets one action per address and interval pass.
#[derive(Debug)]
pub(crate) struct AddressThrottle {
    interval: Duration,
    last: BTreeMap<SocketAddr, Instant>,
}

impl AddressThrottle {
    pub(crate) fn new(interval: Duration) -> Self {
        Self { interval, last: BTreeMap::new() }
    }

    /// Returns `true`, and starts a new interval, if the last action for the address is long enough ago.
    pub(crate) fn allows(&mut self, address: SocketAddr, now: Instant) -> bool {
        let interval = self.interval;
        if self.last.len() >= MAX_ADDRESSES {
            self.last.retain(|_, last| now.duration_since(*last) < interval);
        }
        let recent = self.last.get(&address).is_some_and(|last| now.duration_since(*last) < interval);
        if recent || (self.last.len() >= MAX_ADDRESSES && !self.last.contains_key(&address)) {
            return false;
        }
        self.last.insert(address, now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_address_passes_once_per_interval_and_the_table_is_bounded() {
        let mut throttle = AddressThrottle::new(Duration::from_secs(1));
        let now = Instant::now();
        let address = |port| SocketAddr::from(([10, 0, 0, 1], port));
        assert!(throttle.allows(address(1), now));
        assert!(!throttle.allows(address(1), now + Duration::from_millis(999)));
        assert!(throttle.allows(address(1), now + Duration::from_secs(1)));
        for port in 2..2000 {
            throttle.allows(address(port), now + Duration::from_secs(1));
        }
        assert_eq!(throttle.last.len(), MAX_ADDRESSES);
        assert!(throttle.allows(address(3000), now + Duration::from_secs(2)));
    }
}
