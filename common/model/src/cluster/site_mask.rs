//! Approximate set of sites.
//!
//! The set takes 64 bytes. It may seem to contain more sites than were added, never fewer. Nodes report changed sites with it, so that coordinators do not
//! repeat the queries of other sites.

use xxhash_rust::xxh3::xxh3_64;

const BITS: u64 = 512;
/// Words of a mask.
pub const WORDS: usize = (BITS / 64) as usize;

/// Superset of the sites that were added.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SiteMask([u64; WORDS]);

impl SiteMask {
    /// All sites.
    pub const ALL: Self = Self([u64::MAX; WORDS]);

    /// Mask of these words.
    pub fn from_words(words: [u64; WORDS]) -> Self {
        Self(words)
    }

    /// Mask of these sites.
    pub fn for_sites(sites: &[String]) -> Self {
        let mut words = [0; WORDS];
        for (word, bit) in sites.iter().map(|site| Self::position(site)) {
            words[word] |= bit;
        }
        Self(words)
    }

    /// Returns whether a site may be in both sets.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.0.iter().zip(&other.0).any(|(ours, theirs)| ours & theirs != 0)
    }

    /// Position of a site in a mask: the word, and the bit in it.
    pub fn position(site: &str) -> (usize, u64) {
        let bit = xxh3_64(site.as_bytes()) % BITS;
        ((bit / 64) as usize, 1 << (bit % 64))
    }

    /// Returns whether the site may be in the set.
    pub fn may_hold(&self, site: &str) -> bool {
        let (word, bit) = Self::position(site);
        self.0[word] & bit != 0
    }

    /// Returns whether the set is empty.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Encodes the mask as 64 bytes, little-endian words.
    pub fn to_wire(&self) -> Vec<u8> {
        self.0.iter().flat_map(|word| word.to_le_bytes()).collect()
    }

    /// Decodes a mask. Bytes of any other length stand for all sites.
    pub fn from_wire(bytes: &[u8]) -> Self {
        let mut words = [0; WORDS];
        if bytes.len() != 8 * WORDS {
            return Self::ALL;
        }
        for (word, bytes) in words.iter_mut().zip(bytes.as_chunks::<8>().0) {
            *word = u64::from_le_bytes(*bytes);
        }
        Self(words)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn added_sites_are_in_the_set_after_a_round_trip(sites in prop::collection::vec("[a-z]{1,9}", 0..20)) {
            let mut words = [0; WORDS];
            for site in &sites {
                let (word, bit) = SiteMask::position(site);
                words[word] |= bit;
            }
            let mask = SiteMask::from_wire(&SiteMask::from_words(words).to_wire());
            prop_assert!(sites.iter().all(|site| mask.may_hold(site)));
            prop_assert_eq!(mask.is_empty(), sites.is_empty());
        }
    }

    #[test]
    fn a_small_set_excludes_most_other_sites() {
        let (word, bit) = SiteMask::position("a.com");
        let mut words = [0; WORDS];
        words[word] |= bit;
        let mask = SiteMask::from_words(words);
        assert!((0..100).filter(|n| mask.may_hold(&format!("{n}.com"))).count() < 5);
        assert_eq!(SiteMask::from_wire(&[1, 2, 3]), SiteMask::ALL);
    }
}
