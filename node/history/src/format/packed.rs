//! Compact coverage of many shards.
//!
//! Invariant: every part decodes; `new` has decoded each once.

use prost::Message as _;
use tidemark_model::data::blocks::block::BlockId;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_proto::v1;

/// Coverage by shard. Decoded coverage would take several times the memory, and few shards are ever read.
///
/// One allocation holds all shards. Commits stay in memory for long, and a small allocation per shard would keep memory
/// pages in use that are otherwise free.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PackedCoverage {
    /// Shards, ascending, each with the end of its encoded `Coverage`. The coverage begins at the end of the one before.
    shards: Box<[(ShardId, usize)]>,
    encoded: Box<[u8]>,
}

impl PackedCoverage {
    /// Packs coverage. Returns a text if the coverage is invalid for a cluster of `shard_count` shards.
    pub(crate) fn new(shard_count: u32, wire: &[v1::ShardCoverage]) -> Result<Self, String> {
        let count = ShardCount::new(shard_count)
            .ok_or_else(|| format!("{shard_count} is not a valid number of shards"))?;
        let part = |part: &v1::ShardCoverage| {
            let shard = count
                .shard(part.shard)
                .ok_or_else(|| format!("there is no shard {} of {shard_count}", part.shard))?;
            let coverage = part.coverage.as_ref().and_then(Coverage::from_wire);
            let coverage = coverage.ok_or_else(|| format!("the coverage of shard {shard} is malformed"))?;
            Ok((shard, coverage.to_wire()))
        };
        let mut parts = wire.iter().map(part).collect::<Result<Vec<_>, String>>()?;
        parts.sort_unstable_by_key(|&(shard, _)| shard);
        if let Some(pair) = parts.windows(2).find(|pair| pair[0].0 == pair[1].0) {
            return Err(format!("shard {} is named twice", pair[0].0));
        }
        let mut encoded = Vec::with_capacity(parts.iter().map(|(_, coverage)| coverage.encoded_len()).sum());
        let shards = parts.iter().map(|(shard, coverage)| {
            encoded.extend(coverage.encode_to_vec());
            (*shard, encoded.len())
        });
        Ok(Self { shards: shards.collect(), encoded: encoded.into() })
    }

    /// Returns the coverage of a shard; empty if it has none.
    pub fn of(&self, shard: ShardId) -> Coverage {
        self.packed(shard).map_or_else(Coverage::default, unpack)
    }

    /// Returns true if a block is covered.
    pub fn contains(&self, id: BlockId) -> bool {
        self.packed(id.shard).is_some_and(|packed| Coverage::encoded_contains(packed, id))
    }

    /// Returns the shards with coverage, ascending.
    pub fn shards(&self) -> impl Iterator<Item = ShardId> + '_ {
        self.shards.iter().map(|&(shard, _)| shard)
    }

    /// Returns the first shard in which both include the same block. Decodes only shards that both have.
    pub fn overlap(&self, other: &Self) -> Option<ShardId> {
        let overlaps = |shard: &ShardId| match (self.packed(*shard), other.packed(*shard)) {
            (Some(mine), Some(theirs)) => !unpack(mine).is_disjoint(&unpack(theirs)),
            _ => false,
        };
        self.shards().find(overlaps)
    }

    fn packed(&self, shard: ShardId) -> Option<&[u8]> {
        let at = self.shards.binary_search_by_key(&shard, |&(shard, _)| shard).ok()?;
        let begin = at.checked_sub(1).map_or(0, |before| self.shards[before].1);
        self.encoded.get(begin..self.shards[at].1)
    }

    /// Converts the coverage to its wire format.
    pub fn to_wire(&self) -> Vec<v1::ShardCoverage> {
        self.shards().map(|shard| self.of(shard).to_shard_wire(shard)).collect()
    }

    /// Estimates the memory of the coverage in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.encoded.len() + size_of_val(&*self.shards)
    }
}

fn unpack(packed: &[u8]) -> Coverage {
    let wire = v1::Coverage::decode(packed).ok();
    match wire.as_ref().and_then(Coverage::from_wire) {
        Some(coverage) => coverage,
        None => unreachable!("it was packed from coverage"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_model::data::blocks::block::ProducerId;

    fn part(shard: u32, seqs: std::ops::Range<u64>) -> v1::ShardCoverage {
        let mut coverage = Coverage::default();
        for seq in seqs {
            coverage.insert(ProducerId::from_u128(7), seq);
        }
        v1::ShardCoverage { shard, coverage: Some(coverage.to_wire()) }
    }

    #[test]
    fn a_block_is_found_among_those_of_other_producers() {
        let shard = ShardCount::DEFAULT.shard_of(0);
        let id = |producer, seq| BlockId { producer: ProducerId::from_u128(producer), shard, seq };
        let coverage =
            Coverage::from_iter((0..200).flat_map(|seq| [id(1, 3 * seq), id(2, seq), id(4, seq << 50)]));
        let packed = PackedCoverage::new(4, &[coverage.to_shard_wire(shard)]).unwrap();
        for block in (0..6).flat_map(|producer| [0, 1, 300, 1 << 50].map(|seq| id(producer, seq))) {
            assert_eq!(packed.contains(block), coverage.contains(block.producer, block.seq), "{block}");
        }
    }

    #[test]
    fn packed_coverage_is_what_it_was_made_of_by_shard() {
        let wire = [part(3, 0..4), part(0, 7..9)];
        let packed = PackedCoverage::new(4, &wire).unwrap();
        assert_eq!(packed.to_wire(), [wire[1].clone(), wire[0].clone()]);
        let shards: Vec<ShardId> = packed.shards().collect();
        assert_eq!(shards.iter().map(|shard| shard.get()).collect::<Vec<_>>(), [0, 3]);
        assert_eq!(packed.of(shards[1]).len(), 4);
        assert!(packed.of(ShardCount::new(4).unwrap().shard(1).unwrap()).is_empty());
        assert!(packed.memory_bytes() > 0);
    }

    #[test]
    fn coverage_overlaps_where_a_shard_has_the_same_block_twice() {
        let packed = |wire: &[v1::ShardCoverage]| PackedCoverage::new(4, wire).unwrap();
        let one = packed(&[part(1, 0..4), part(3, 0..4)]);
        assert_eq!(
            one.overlap(&packed(&[part(0, 0..4), part(1, 4..8), part(3, 3..9)])).map(ShardId::get),
            Some(3)
        );
        assert_eq!(one.overlap(&packed(&[part(0, 0..4), part(1, 4..8), part(3, 4..9)])), None);
    }
}
