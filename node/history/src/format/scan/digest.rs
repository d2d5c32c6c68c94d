//! Digests that stand for requests in caches.
//!
//! The reader of a shared link chooses parts of a request. With a weaker hash, it could make one up that finds the rows of another.

use sha2::{Digest as _, Sha256};
use std::hash::{Hash, Hasher};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Digest([u8; 32]);

impl Digest {
    pub(crate) fn new(value: &impl Hash) -> Self {
        let mut hasher = ShaHasher(Sha256::new());
        value.hash(&mut hasher);
        Self(hasher.0.finalize().into())
    }
}

struct ShaHasher(Sha256);

impl Hasher for ShaHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    fn finish(&self) -> u64 {
        unreachable!("a value only writes to its hasher")
    }
}
