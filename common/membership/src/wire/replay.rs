//! Replay protection for datagrams, with one sliding window for each incarnation of a sender.
//!
//! A datagram passes once, if it is among the latest 128 of its sender. Only the most recently active senders are tracked. A
//! replayed datagram of an evicted sender, or from before this member started, passes. It is harmless, because `foca` ignores old
//! incarnations.

use std::collections::BTreeMap;

/// Random prefix of all nonces of one incarnation of a sender.
pub(crate) type NoncePrefix = [u8; 16];

pub(crate) const MAX_SENDERS: usize = 1024;

/// Latest datagrams of a sender. Bit `n` stands for the datagram `n` before the latest.
#[derive(Clone, Copy, Debug)]
struct ReplayWindow {
    latest: u64,
    seen: u128,
    /// Value of `ReplayWindows::uses` at the last use.
    used: u64,
}

impl ReplayWindow {
    fn admits(&mut self, number: u64) -> bool {
        if number > self.latest {
            let step = number - self.latest;
            self.seen =
                u32::try_from(step).ok().and_then(|step| self.seen.checked_shl(step)).unwrap_or(0) | 1;
            self.latest = number;
            return true;
        }
        let back = self.latest - number;
        let bit = u32::try_from(back).ok().and_then(|back| 1_u128.checked_shl(back)).unwrap_or(0);
        let fresh = bit != 0 && self.seen & bit == 0;
        self.seen |= bit;
        fresh
    }
}

/// Windows of all senders, with LRU eviction.
#[derive(Debug, Default)]
pub(crate) struct ReplayWindows {
    windows: BTreeMap<NoncePrefix, ReplayWindow>,
    /// Senders in order of their last use.
    order: BTreeMap<u64, NoncePrefix>,
    uses: u64,
}

impl ReplayWindows {
    /// Records a datagram. Returns `true` if it is new. Call this only for datagrams that were decrypted.
    pub(crate) fn admits(&mut self, prefix: NoncePrefix, number: u64) -> bool {
        self.uses += 1;
        let new = ReplayWindow { latest: number, seen: 0, used: self.uses };
        let window = self.windows.entry(prefix).or_insert(new);
        let fresh = window.admits(number);
        self.order.remove(&window.used);
        window.used = self.uses;
        self.order.insert(self.uses, prefix);
        if self.windows.len() > MAX_SENDERS
            && let Some((_, oldest)) = self.order.pop_first()
        {
            self.windows.remove(&oldest);
        }
        fresh
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    #[test]
    fn a_datagram_older_than_the_window_is_refused() {
        let mut windows = ReplayWindows::default();
        assert!(windows.admits([0; 16], 1000));
        assert!(windows.admits([0; 16], 1000 - 127));
        assert!(!windows.admits([0; 16], 1000 - 128));
        assert!(windows.admits([0; 16], u64::MAX));
        assert!(!windows.admits([0; 16], 1001));
    }

    #[test]
    fn senders_are_independent_and_the_number_of_tracked_ones_is_bounded() {
        let mut windows = ReplayWindows::default();
        for sender in 0..=MAX_SENDERS as u64 + 10 {
            let mut start = [0; 16];
            start[..8].copy_from_slice(&sender.to_le_bytes());
            assert!(windows.admits(start, 0));
            assert!(windows.admits([255; 16], sender), "a sender in use is not evicted");
        }
        assert_eq!((windows.windows.len(), windows.order.len()), (MAX_SENDERS, MAX_SENDERS));
        assert!(!windows.admits([255; 16], 3));
    }

    proptest! {
        #[test]
        fn no_number_passes_twice_and_recent_ones_pass_once(numbers in proptest::collection::vec(0_u64..400, 1..400)) {
            let (mut windows, mut seen, mut latest) = (ReplayWindows::default(), BTreeSet::new(), 0);
            for number in numbers {
                let recent = seen.is_empty() || number + 128 > latest;
                latest = latest.max(number);
                let fresh = seen.insert(number);
                prop_assert_eq!(windows.admits([1; 16], number), fresh && recent);
            }
        }
    }
}
