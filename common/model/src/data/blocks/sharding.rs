//! Assignment of URLs to shards.

use std::fmt;
use xxhash_rust::xxh3::{Xxh3Default, xxh3_64};

/// Returns the hash of a page: `xxh3_64(site, 0x00, url)`, seed 0. It is the same on every machine and in every version.
///
/// Salt 0 of a hot URL has the hash of the URL itself: see [`hot_keys`](crate::data::blocks::hot_keys).
pub fn page_hash(site: &str, url: &str) -> u64 {
    let site = site.as_bytes();
    let url = url.strip_suffix("#0").unwrap_or(url).as_bytes();
    let mut buffer = [0_u8; 256];
    let len = site.len() + 1 + url.len();
    if len <= buffer.len() {
        buffer[..site.len()].copy_from_slice(site);
        buffer[site.len() + 1..len].copy_from_slice(url);
        return xxh3_64(&buffer[..len]);
    }
    let mut hasher = Xxh3Default::new();
    hasher.update(site);
    hasher.update(&[0]);
    hasher.update(url);
    hasher.digest()
}

/// Number of shards of a cluster: a power of two up to [`ShardCount::MAX`], fixed when the cluster is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardCount(u32);

impl ShardCount {
    /// Largest count.
    pub const MAX: u32 = 4096;
    /// Default count: enough for tens of nodes.
    pub const DEFAULT: Self = Self(64);

    /// Makes a count; `None` if `count` is not a valid one.
    pub fn new(count: u32) -> Option<Self> {
        (count.is_power_of_two() && count <= Self::MAX).then_some(Self(count))
    }

    /// Returns the number.
    pub const fn get(self) -> u32 {
        self.0
    }

    /// Returns the shard of a page: the top bits of its hash.
    pub fn shard_of(self, page_hash: u64) -> ShardId {
        // A count of 1 has no bits, and a shift by 64 is undefined.
        let bits = self.0.trailing_zeros();
        ShardId(page_hash.checked_shr(64 - bits).unwrap_or(0) as u32)
    }

    /// Returns all shards.
    pub fn shards(self) -> impl Iterator<Item = ShardId> + Clone {
        (0..self.0).map(ShardId)
    }

    /// Returns the shard with this number; `None` if the cluster has fewer shards.
    pub fn shard(self, number: u32) -> Option<ShardId> {
        (number < self.0).then_some(ShardId(number))
    }
}

/// Shard of a cluster: a fixed part of the URL space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShardId(u32);

impl ShardId {
    /// Returns the number, from 0.
    pub const fn get(self) -> u32 {
        self.0
    }

    /// Returns the number as an index.
    pub const fn index(self) -> usize {
        self.0 as usize
    }
}

impl fmt::Display for ShardId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shards(count: u32) -> ShardCount {
        ShardCount::new(count).unwrap()
    }

    #[test]
    fn only_powers_of_two_are_counts() {
        for count in [0, 3, 65, 8192] {
            assert_eq!(ShardCount::new(count), None, "{count}");
        }
        assert_eq!(shards(4).shards().map(ShardId::get).collect::<Vec<_>>(), [0, 1, 2, 3]);
    }

    #[test]
    fn the_shard_is_the_top_bits_of_the_hash() {
        assert_eq!(shards(1).shard_of(u64::MAX).get(), 0);
        assert_eq!(shards(2).shard_of(1 << 63).get(), 1);
        assert_eq!(shards(64).shard_of(u64::MAX).get(), 63);
        assert_eq!(shards(64).shard_of(1 << 58).get(), 1);
    }

    #[test]
    fn short_and_long_urls_are_hashed_alike() {
        for len in [0, 1, 100, 251, 252, 253, 254, 300, 2048] {
            let url = "u".repeat(len);
            let joined = [b"s.de", &[0][..], url.as_bytes()].concat();
            assert_eq!(page_hash("s.de", &url), xxh3_64(&joined), "{len}");
        }
    }

    #[test]
    fn the_separator_keeps_site_and_url_apart() {
        assert_ne!(page_hash("a", "bc"), page_hash("ab", "c"));
    }
}
