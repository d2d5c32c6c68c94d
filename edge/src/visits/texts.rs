//! Visits as texts, for devices and for the servers of shops.
//!
//! A visit that a device has told goes back as it is. A visit from memory is encrypted, because it may be that of another person at the same
//! address. A forged text can do no more than a forged event.
//!
//! A text for a server ends with a hash of its site, within the encryption. Otherwise the owner of another site could post the text, and
//! read its pages in a query.

use crate::event::visitor::VisitorMode;
use crate::readers::salts::Salts;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chacha20poly1305::aead::Aead as _;
use chacha20poly1305::{KeyInit as _, XChaCha20Poly1305, XNonce};
use std::sync::OnceLock;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical;
use tidemark_model::data::web::visitor::{Salt, salt_of_key};
use tidemark_model::data::web::visits::CarriedVisit;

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

pub(crate) struct VisitTexts {
    /// Derived from the key for visitors. Without it, each site has a key among its salts.
    derived: Option<Salt>,
    former: OnceLock<Salt>,
    salts: Salts,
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
    pub(crate) fn new(mode: &VisitorMode, salts: Salts) -> Self {
        let derived = match mode {
            VisitorMode::Fixed { key } | VisitorMode::Daily { key: Some(key) } => {
                Some(salt_of_key(&format!("texts of visits {key}")))
            }
            VisitorMode::Daily { key: None } | VisitorMode::None => None,
        };
        Self { derived, former: OnceLock::new(), salts }
    }

    /// Adds the key of earlier texts.
    pub(crate) fn read_also_with(&self, key: Salt) {
        _ = self.former.set(key);
    }

    /// Returns `None` if the system has no random numbers.
    pub(super) fn encrypted(&self, site: &str, visit: &CarriedVisit, now: EventTime) -> Option<String> {
        let nonce: [u8; NONCE_BYTES] = self.salts.draw().ok()?;
        let mut packed = visit.pack();
        packed.resize(packed.len().next_multiple_of(PADDED_BYTES), 0);
        packed.extend(site_ending(site));
        let sealed = XChaCha20Poly1305::new(&self.key(site, now)?.into())
            .encrypt(&XNonce::from(nonce), packed.as_slice())
            .ok()?;
        Some([ENCRYPTED, &URL_SAFE_NO_PAD.encode([&nonce[..], &sealed].concat())].concat())
    }

    /// Reads a text of either form, unless it is that of another site. The result must not go back to the sender.
    pub(super) fn read(&self, site: &str, text: &str, now: EventTime) -> Option<CarriedVisit> {
        let packed = decode(text, PLAIN).or_else(|| self.decrypt(site, text, now))?;
        let ending = packed.last_chunk::<SITE_ENDING_BYTES>().filter(|ending| ending.starts_with(SITE_MARK));
        if ending.is_some_and(|ending| site_ending(site) != ending) {
            return None;
        }
        CarriedVisit::unpack(&packed)
    }

    fn decrypt(&self, site: &str, text: &str, now: EventTime) -> Option<Vec<u8>> {
        let bytes = decode(text, ENCRYPTED)?;
        let (nonce, sealed) = bytes.split_first_chunk::<NONCE_BYTES>()?;
        let mut keys = self.key(site, now).into_iter().chain(self.former.get().copied());
        keys.find_map(|key| XChaCha20Poly1305::new(&key.into()).decrypt(&XNonce::from(*nonce), sealed).ok())
    }

    fn key(&self, site: &str, now: EventTime) -> Option<Salt> {
        self.derived.or_else(|| self.salts.permanent(site, now))
    }
}
