//! Visits as texts, for devices and for the servers of shops.
//!
//! Owns: their form, and their key.
//! Does not own: their content (`tidemark_model::data::visits::CarriedVisit`).
//!
//! A visit that a device has told goes back as it is. A visit from memory is encrypted, because it may be that of another person at the same
//! address. A forged text can do no more than a forged event.

use crate::event::visitor::{RandomSource, VisitorMode};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chacha20poly1305::aead::Aead as _;
use chacha20poly1305::{KeyInit as _, XChaCha20Poly1305, XNonce};
use std::sync::OnceLock;
use tidemark_model::data::visitor::salt_of_key;
use tidemark_model::data::visits::{CarriedVisit, Packer, Unpacker};

/// Start of all texts, with the version of their form.
pub(crate) const TEXT_PREFIX: &str = "tm1";
const PLAIN: &str = "tm1p";
const ENCRYPTED: &str = "tm1e";
const NONCE_BYTES: usize = 24;
/// The exact length would tell the pages apart.
const PADDED_BYTES: usize = 64;

pub(crate) struct VisitTexts {
    /// Derived from the key for visitors, or else drawn for the first text.
    key: OnceLock<[u8; 32]>,
    is_derived: bool,
    entropy: RandomSource,
}

pub(super) fn plain(visit: &CarriedVisit) -> String {
    let packed = visit.pack();
    let mut text = String::with_capacity(PLAIN.len() + 2 * packed.len());
    text.push_str(PLAIN);
    URL_SAFE_NO_PAD.encode_string(packed, &mut text);
    text
}

pub(super) fn is_from_memory(text: &str) -> bool {
    text.starts_with(ENCRYPTED)
}

pub(super) fn read_plain(text: &str) -> Option<CarriedVisit> {
    CarriedVisit::unpack(&URL_SAFE_NO_PAD.decode(text.strip_prefix(PLAIN)?).ok()?)
}

impl VisitTexts {
    pub(crate) fn new(mode: &VisitorMode, entropy: RandomSource) -> Self {
        let derived = OnceLock::new();
        if let VisitorMode::Fixed { key } | VisitorMode::Daily { key: Some(key) } = mode {
            _ = derived.set(salt_of_key(&format!("texts of visits {key}")));
        }
        Self { is_derived: derived.get().is_some(), key: derived, entropy }
    }

    /// Returns `None` if the system has no random numbers.
    pub(super) fn encrypted(&self, visit: &CarriedVisit) -> Option<String> {
        if self.key.get().is_none() {
            _ = self.key.set(self.draw()?);
        }
        let nonce: [u8; NONCE_BYTES] = self.draw()?;
        let mut packed = visit.pack();
        packed.resize(packed.len().next_multiple_of(PADDED_BYTES), 0);
        let sealed = self.cipher()?.encrypt(&XNonce::from(nonce), packed.as_slice()).ok()?;
        Some([ENCRYPTED, &URL_SAFE_NO_PAD.encode([&nonce[..], &sealed].concat())].concat())
    }

    /// Reads a text of either form. The result must not go back to the sender.
    pub(super) fn read(&self, text: &str) -> Option<CarriedVisit> {
        let Some(text) = text.strip_prefix(ENCRYPTED) else { return read_plain(text) };
        let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let (nonce, sealed) = bytes.split_first_chunk::<NONCE_BYTES>()?;
        CarriedVisit::unpack(&self.cipher()?.decrypt(&XNonce::from(*nonce), sealed).ok()?)
    }

    pub(super) fn save(&self, out: &mut Packer) {
        out.bytes(self.key.get().filter(|_| !self.is_derived).map(|key| &key[..]).unwrap_or_default());
    }

    pub(super) fn restore(&self, input: &mut Unpacker<'_>) -> Option<()> {
        if let Ok(key) = <[u8; 32]>::try_from(input.bytes()?) {
            _ = self.key.set(key);
        }
        Some(())
    }

    fn cipher(&self) -> Option<XChaCha20Poly1305> {
        let key = *self.key.get()?;
        Some(XChaCha20Poly1305::new(&key.into()))
    }

    fn draw<const N: usize>(&self) -> Option<[u8; N]> {
        let mut bytes = [0; N];
        (self.entropy)(&mut bytes).ok()?;
        Some(bytes)
    }
}
