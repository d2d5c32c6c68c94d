//! Visits as texts, for devices and for the servers of shops.
//!
//! A visit that a device has told goes back as it is. A visit from memory is encrypted, because it may be that of another person at the same
//! address. A forged text can do no more than a forged event.
//!
//! A text for a server ends with a hash of its site, within the encryption. Otherwise the owner of another site could post the text, and
//! read its pages in a query.

use crate::event::visitor::{RandomSource, VisitorMode, write_private};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chacha20poly1305::aead::Aead as _;
use chacha20poly1305::{KeyInit as _, XChaCha20Poly1305, XNonce};
use std::path::Path;
use std::sync::OnceLock;
use std::{fs, io};
use tidemark_model::data::web::canonical;
use tidemark_model::data::web::visitor::salt_of_key;
use tidemark_model::data::web::visits::{CarriedVisit, Unpacker};

/// Start of all texts, with the version of their form.
pub(crate) const TEXT_PREFIX: &str = "tm1";
const PLAIN: &str = "tm1p";
const ENCRYPTED: &str = "tm1e";
const NONCE_BYTES: usize = 24;
/// The exact length would tell the pages apart.
const PADDED_BYTES: usize = 64;
/// Start of the ending that names the site. Shops also hold texts without an ending, which are valid for any site.
const SITE_MARK: &[u8] = b"\xffsite";
const SITE_ENDING_BYTES: usize = 18;
/// File of a drawn key, in the edge's folder.
const KEY_FILE: &str = "visit-key";

pub(crate) struct VisitTexts {
    /// Derived from the key for visitors, or else set at the start by [`Self::keep_key`].
    key: OnceLock<[u8; 32]>,
    is_derived: bool,
    entropy: RandomSource,
}

/// Returns the text that a device keeps.
pub(super) fn plain(visit: &CarriedVisit) -> String {
    encode_plain(&visit.pack())
}

pub(super) fn plain_for_server(site: &str, visit: &CarriedVisit) -> String {
    encode_plain(&[visit.pack(), site_ending(site)].concat())
}

fn site_ending(site: &str) -> Vec<u8> {
    let hash = salt_of_key(&canonical::site_name(site));
    [SITE_MARK, &hash[..SITE_ENDING_BYTES - SITE_MARK.len()]].concat()
}

fn encode_plain(packed: &[u8]) -> String {
    let mut text = String::with_capacity(PLAIN.len() + 2 * packed.len());
    text.push_str(PLAIN);
    URL_SAFE_NO_PAD.encode_string(packed, &mut text);
    text
}

pub(super) fn is_from_memory(text: &str) -> bool {
    text.starts_with(ENCRYPTED)
}

pub(super) fn read_plain(text: &str) -> Option<CarriedVisit> {
    CarriedVisit::unpack(&decode(text, PLAIN)?)
}

fn decode(text: &str, prefix: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text.strip_prefix(prefix)?).ok()
}

impl VisitTexts {
    pub(crate) fn new(mode: &VisitorMode, entropy: RandomSource) -> Self {
        let derived = OnceLock::new();
        if let VisitorMode::Fixed { key } | VisitorMode::Daily { key: Some(key) } = mode {
            _ = derived.set(salt_of_key(&format!("texts of visits {key}")));
        }
        Self { is_derived: derived.get().is_some(), key: derived, entropy }
    }

    /// Loads or draws the key, and stores it before any text uses it, so that texts outlast a crash.
    ///
    /// A [restored](Self::restore) key replaces that of the file, because the latest texts use it.
    pub(super) fn keep_key(&self, folder: &Path) {
        if self.is_derived {
            return;
        }
        let file = folder.join(KEY_FILE);
        let stored = fs::read(&file)
            .and_then(|bytes| <[u8; 32]>::try_from(bytes).map_err(|_| io::ErrorKind::InvalidData.into()));
        if let Err(error) = &stored
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(file = %file.display(), %error, "cannot read the key for texts of visits");
        }
        let stored = stored.ok();
        let Some(key) = self.key.get().copied().or(stored).or_else(|| self.draw()) else { return };
        _ = self.key.set(key);
        if stored != Some(key)
            && let Err(error) = write_private(&file, &[&key])
        {
            tracing::warn!(file = %file.display(), %error, "cannot store the key for texts of visits");
        }
    }

    /// Returns `None` if the system has no random numbers.
    pub(super) fn encrypted(&self, site: &str, visit: &CarriedVisit) -> Option<String> {
        let nonce: [u8; NONCE_BYTES] = self.draw()?;
        let mut packed = visit.pack();
        packed.resize(packed.len().next_multiple_of(PADDED_BYTES), 0);
        packed.extend(site_ending(site));
        let sealed = self.cipher()?.encrypt(&XNonce::from(nonce), packed.as_slice()).ok()?;
        Some([ENCRYPTED, &URL_SAFE_NO_PAD.encode([&nonce[..], &sealed].concat())].concat())
    }

    /// Reads a text of either form, unless it is that of another site. The result must not go back to the sender.
    pub(super) fn read(&self, site: &str, text: &str) -> Option<CarriedVisit> {
        let packed = decode(text, PLAIN).or_else(|| self.decrypt(text))?;
        let ending = packed.last_chunk::<SITE_ENDING_BYTES>().filter(|ending| ending.starts_with(SITE_MARK));
        if ending.is_some_and(|ending| site_ending(site) != ending) {
            return None;
        }
        CarriedVisit::unpack(&packed)
    }

    fn decrypt(&self, text: &str) -> Option<Vec<u8>> {
        let bytes = decode(text, ENCRYPTED)?;
        let (nonce, sealed) = bytes.split_first_chunk::<NONCE_BYTES>()?;
        self.cipher()?.decrypt(&XNonce::from(*nonce), sealed).ok()
    }

    /// Reads the key in the memory of a stopped edge, if it has one.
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
