//! Secret with which the members of a cluster seal their gossip.

use sha2::{Digest as _, Sha256};
use std::fmt;

/// Key that seals datagrams. All members need the same one.
#[derive(Clone, PartialEq, Eq)]
pub struct ClusterKey {
    pub(crate) sealing: [u8; 32],
    /// Keys of the same text with and without a trailing newline.
    pub(crate) opening: [[u8; 32]; 3],
}

impl fmt::Debug for ClusterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterKey(secret)")
    }
}

impl ClusterKey {
    /// Derives a key from any text. A trailing newline makes no difference, because secrets that are made from files have one.
    pub fn of(text: &str) -> Self {
        let hash = |text: &str| -> [u8; 32] { Sha256::digest(text.as_bytes()).into() };
        let trimmed = text.trim_end_matches(['\r', '\n']);
        // The keys are the same in all protocols, so that a member notices one of another protocol.
        let sealing = hash(text);
        Self { sealing, opening: [sealing, hash(trimmed), hash(&format!("{trimmed}\n"))] }
    }
}
