//! Authenticated encryption of datagrams with the cluster key.
//!
//! A datagram is `version | nonce prefix (16) | counter (8) | XChaCha20-Poly1305 of the message`.
//!
//! Invariants:
//! * No nonce is used twice: the prefix is random for each incarnation of a member, and its counter only grows.
//! * A datagram is opened once: see `replay`.

use crate::wire::drop_reason::DropReason;
use crate::wire::key::ClusterKey;
use crate::wire::replay::{NoncePrefix, ReplayWindows};
use chacha20poly1305::aead::{Aead as _, Payload};
use chacha20poly1305::{KeyInit as _, XChaCha20Poly1305, XNonce};

/// Version of the seal. Datagrams of another version are dropped without a reply, so a new protocol keeps this one.
const VERSION: u8 = 2;
const PREFIX_BYTES: usize = 16;
const NONCE_BYTES: usize = 24;
/// Bytes that sealing adds.
pub(crate) const SEAL_BYTES: usize = 1 + NONCE_BYTES + 16;
/// Largest datagram. It passes every network without fragmentation.
pub(crate) const MAX_SEALED_BYTES: usize = 1400;

const _: () = assert!(MAX_SEALED_BYTES <= tidemark_server::net::datagrams::MAX_DATAGRAM_BYTES);

/// Encrypts the datagrams of one incarnation of a member.
pub(crate) struct Sealer {
    cipher: XChaCha20Poly1305,
    prefix: NoncePrefix,
    counter: u64,
}

impl Sealer {
    pub(crate) fn new(key: &ClusterKey, prefix: NoncePrefix) -> Self {
        Self { cipher: XChaCha20Poly1305::new(&key.sealing.into()), prefix, counter: 0 }
    }

    /// Seals a message. Returns `None` if it is too large to be sent.
    pub(crate) fn seal(&mut self, message: &[u8]) -> Option<Vec<u8>> {
        if message.len() + SEAL_BYTES > MAX_SEALED_BYTES {
            return None;
        }
        let mut nonce = [0; NONCE_BYTES];
        nonce[..PREFIX_BYTES].copy_from_slice(&self.prefix);
        nonce[PREFIX_BYTES..].copy_from_slice(&self.counter.to_le_bytes());
        // Unreachable in practice: a datagram every nanosecond takes centuries to get here.
        self.counter = self.counter.checked_add(1)?;
        let payload = Payload { msg: message, aad: &[VERSION] };
        let sealed = self.cipher.encrypt(&XNonce::from(nonce), payload).ok()?;
        Some([&[VERSION][..], &nonce, &sealed].concat())
    }
}

/// Decrypts datagrams, and rejects replayed ones.
pub(crate) struct Opener {
    ciphers: [XChaCha20Poly1305; 3],
    windows: ReplayWindows,
}

impl Opener {
    pub(crate) fn new(key: &ClusterKey) -> Self {
        let ciphers = key.opening.map(|key| XChaCha20Poly1305::new(&key.into()));
        Self { ciphers, windows: ReplayWindows::default() }
    }

    /// Returns the message in a datagram that was not received before.
    pub(crate) fn open(&mut self, datagram: &[u8]) -> Result<Vec<u8>, DropReason> {
        if datagram.len() > MAX_SEALED_BYTES {
            return Err(DropReason::TooLarge);
        }
        let (&[VERSION], sealed) = datagram.split_at_checked(1).ok_or(DropReason::Version)? else {
            return Err(DropReason::Version);
        };
        let (nonce, sealed) = sealed.split_first_chunk::<NONCE_BYTES>().ok_or(DropReason::Seal)?;
        let open = |cipher: &XChaCha20Poly1305| {
            cipher.decrypt(&XNonce::from(*nonce), Payload { msg: sealed, aad: &[VERSION] }).ok()
        };
        let message = self.ciphers.iter().find_map(open).ok_or(DropReason::Seal)?;
        let mut prefix = [0; PREFIX_BYTES];
        let mut counter = [0; 8];
        prefix.copy_from_slice(&nonce[..PREFIX_BYTES]);
        counter.copy_from_slice(&nonce[PREFIX_BYTES..]);
        if self.windows.admits(prefix, u64::from_le_bytes(counter)) {
            Ok(message)
        } else {
            Err(DropReason::Replay)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn pair() -> (Sealer, Opener) {
        let key = ClusterKey::of("secret");
        (Sealer::new(&key, [7; 16]), Opener::new(&key))
    }

    #[test]
    fn the_format_of_a_datagram_does_not_change() {
        let hex: String =
            pair().0.seal(b"tidemark").unwrap().iter().map(|byte| format!("{byte:02x}")).collect();
        // Version, nonce prefix, counter, sealed message. A change of these breaks the wire format.
        let expected = concat!(
            "02",
            "07070707070707070707070707070707",
            "0000000000000000",
            "3fa3b66a910be7488a8ccab6c650a756f7e20e4018e5ad64"
        );
        assert_eq!(hex, expected);
    }

    #[test]
    fn a_datagram_opens_once_and_only_with_its_key() {
        let (mut sealer, mut opener) = pair();
        let sealed = sealer.seal(b"hello").unwrap();
        assert_eq!(sealed.len(), 5 + SEAL_BYTES);
        assert_eq!(Opener::new(&ClusterKey::of("other")).open(&sealed), Err(DropReason::Seal));
        assert_eq!(opener.open(&sealed).as_deref(), Ok(&b"hello"[..]));
        assert_eq!(opener.open(&sealed), Err(DropReason::Replay));
        assert_ne!(sealer.seal(b"hello").unwrap(), sealed);
    }

    #[test]
    fn a_trailing_newline_of_a_key_makes_no_difference() {
        let keys = ["secret", "secret\n"].map(ClusterKey::of);
        for (from, to) in [(0, 1), (1, 0), (1, 1)] {
            let sealed = Sealer::new(&keys[from], [7; 16]).seal(b"hello").unwrap();
            assert_eq!(Opener::new(&keys[to]).open(&sealed).as_deref(), Ok(&b"hello"[..]));
        }
    }

    #[test]
    fn a_message_that_is_too_large_is_neither_sealed_nor_opened() {
        let (mut sealer, mut opener) = pair();
        assert!(sealer.seal(&[0; MAX_SEALED_BYTES - SEAL_BYTES]).is_some());
        assert!(sealer.seal(&[0; MAX_SEALED_BYTES - SEAL_BYTES + 1]).is_none());
        assert_eq!(opener.open(&[1; MAX_SEALED_BYTES + 1]), Err(DropReason::TooLarge));
        assert_eq!(opener.open(&[]), Err(DropReason::Version));
        assert_eq!(opener.open(&[VERSION - 1; 100]), Err(DropReason::Version));
        assert_eq!(opener.open(&[VERSION; 10]), Err(DropReason::Seal));
    }

    proptest! {
        #[test]
        fn a_sealed_message_opens(message in proptest::collection::vec(any::<u8>(), 0..1300)) {
            let (mut sealer, mut opener) = pair();
            prop_assert_eq!(opener.open(&sealer.seal(&message).unwrap()), Ok(message));
        }

        #[test]
        fn one_changed_bit_breaks_the_seal(at in any::<proptest::sample::Index>(), bit in 0_u8..8) {
            let (mut sealer, mut opener) = pair();
            let mut sealed = sealer.seal(b"some message").unwrap();
            let at = at.index(sealed.len());
            sealed[at] ^= 1_u8 << bit;
            prop_assert!(opener.open(&sealed).is_err());
        }

        #[test]
        fn arbitrary_bytes_do_not_open(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            prop_assert!(pair().1.open(&bytes).is_err());
        }
    }
}
