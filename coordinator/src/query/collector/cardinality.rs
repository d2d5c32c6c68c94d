//! Limit on the distinct values of a dimension, over all nodes.
//!
//! Owns: detecting that all nodes together may exceed the limit, and computing cutoffs from their censuses.
//! Does not own: the rule for a cutoff (`tidemark_model::data::cardinality`), the requests (`collector`).
//!
//! The share of a shard is the limit divided by the number of shards. If no shard has more values than its share, all shards
//! together are within the limit. So nodes report counts only above the share. The coordinator asks for a census only if these
//! counts, plus the share of every shard without a count, exceed the limit.

use std::collections::BTreeMap;
use tidemark_model::data::cardinality::BottomKSketch;
use tidemark_proto::v1;

/// Maximum size of the hashes in one reply to a census, in bytes.
const MAX_CENSUS_BYTES: u64 = 48 << 20;
/// Maximum number of exceptions in the cutoffs of one query, of 8 bytes each.
const MAX_EXCEPTIONS: usize = 2 << 20;

/// Returns the number of dimensions of buckets that fit into one census.
pub(super) fn dimensions_per_census(limit: u32) -> usize {
    let bytes_per_dimension = BottomKSketch::BYTES_PER_VALUE * (u64::from(limit) + 1);
    (MAX_CENSUS_BYTES / bytes_per_dimension).max(1) as usize
}

/// Returns the number of values that a shard can have without reporting a count.
fn shard_share(limit: u32, shard_count: u32) -> u32 {
    limit / shard_count
}

/// Returns the dimensions of buckets that may have more values than the limit. Each node comes with its number of shards.
pub(in crate::query) fn contested<'a>(
    nodes: impl Iterator<Item = (usize, &'a [v1::DistinctValues])>,
    shard_count: u32,
    limit: u32,
) -> Vec<v1::DimensionOfBucket> {
    let share = shard_share(limit, shard_count);
    let mut all_shards = 0_u64;
    // Number of values and number of shards that reported them, by dimension of a bucket.
    let mut counted: BTreeMap<(&str, u32, &str), (u64, u64)> = BTreeMap::new();
    for (shards, distinct_values) in nodes {
        all_shards += shards as u64;
        for distinct in distinct_values {
            let Some(dimension) = &distinct.of else { continue };
            let count =
                counted.entry((&dimension.site, dimension.bucket_start_s, &dimension.dimension)).or_default();
            count.0 = count.0.saturating_add(distinct.at_most);
            count.1 += shards as u64;
        }
    }
    let over = counted.into_iter().filter(|&(_, (values, shards))| {
        let others = all_shards.saturating_sub(shards) * u64::from(share);
        values.saturating_add(others) > u64::from(limit)
    });
    over.map(|((site, bucket_start_s, dimension), _)| v1::DimensionOfBucket {
        site: site.to_owned(),
        bucket_start_s,
        dimension: dimension.to_owned(),
    })
    .collect()
}

/// Reads a reply to a census of the `asked` dimensions. Returns `None` if the reply does not match the request.
pub(super) fn read_census(
    reply: &v1::CensusReply,
    asked: &[v1::DimensionOfBucket],
) -> Option<Vec<BottomKSketch>> {
    let fits = reply.censuses.len() == asked.len()
        && reply.censuses.iter().zip(asked).all(|(census, asked)| census.of.as_ref() == Some(asked));
    fits.then(|| reply.censuses.iter().map(BottomKSketch::from_census).collect()).flatten()
}

/// Union of the censuses of several nodes, by requested dimension of a bucket.
pub(super) struct CensusUnion {
    censuses: Vec<BottomKSketch>,
    limit: u32,
}

impl CensusUnion {
    pub(super) fn new(asked: usize, limit: u32) -> Self {
        Self { censuses: vec![BottomKSketch::default(); asked], limit }
    }

    pub(super) fn add(&mut self, theirs: &[BottomKSketch]) {
        for (mine, theirs) in self.censuses.iter_mut().zip(theirs) {
            mine.merge(theirs, self.limit);
        }
    }

    /// Returns the cutoffs of all dimensions that exceed the limit.
    pub(super) fn cutoffs(&self, asked: &[v1::DimensionOfBucket]) -> Vec<v1::Fold> {
        let cuts = self.censuses.iter().zip(asked);
        cuts.filter_map(|(census, dimension)| {
            let kept = census.kept_values(&dimension.dimension, self.limit)?;
            Some(v1::Fold {
                of: Some(dimension.clone()),
                max_kept_hash: kept.max_kept_hash(),
                exceptions: kept.exceptions().collect(),
            })
        })
        .collect()
    }
}

/// Bounds the size of a request. A bucket whose exceptions do not fit keeps all its names, because its cutoff alone would displace earlier ones.
pub(super) fn bound_exceptions(cutoffs: &mut [v1::Fold]) {
    let mut room = MAX_EXCEPTIONS;
    for cutoff in cutoffs {
        if let Some(rest) = room.checked_sub(cutoff.exceptions.len()) {
            room = rest;
        } else {
            // Without any exception, each frame would apply a cutoff of its own.
            cutoff.max_kept_hash = u64::MAX - 1;
            cutoff.exceptions = vec![u64::MAX];
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(dimension: &str) -> v1::DimensionOfBucket {
        v1::DimensionOfBucket { site: "s.de".into(), bucket_start_s: 300, dimension: dimension.into() }
    }

    fn reply(shards: u32, counts: &[(&str, u64)]) -> v1::PartialReply {
        let count = |&(name, at_most)| v1::DistinctValues { of: Some(of(name)), at_most };
        v1::PartialReply {
            answered: (0..shards).collect(),
            distinct_values: counts.iter().map(count).collect(),
            ..v1::PartialReply::default()
        }
    }

    fn among(replies: &[v1::PartialReply], shard_count: u32) -> Vec<v1::DimensionOfBucket> {
        contested(
            replies.iter().map(|reply| (reply.answered.len(), &reply.distinct_values[..])),
            shard_count,
            8,
        )
    }

    #[test]
    fn a_shard_without_a_count_may_have_its_share_of_values() {
        // 4 shards, limit 8: a share of 2.
        let contested = |counts: &[(&str, u64)]| among(&[reply(2, counts), reply(2, &[])], 4);
        assert_eq!(contested(&[("country", 4)]), []);
        assert_eq!(contested(&[("country", 5), ("device", 3)]), [of("country")]);
    }

    #[test]
    fn dimensions_without_counts_are_never_contested() {
        assert_eq!(among(&[reply(4, &[]), reply(4, &[])], 8), []);
    }

    #[test]
    fn a_bucket_with_one_exception_too_many_keeps_all_names() {
        let mut cutoffs = [MAX_EXCEPTIONS, 1, 0].map(|count| v1::Fold {
            of: None,
            max_kept_hash: 5,
            exceptions: vec![1; count],
        });
        bound_exceptions(&mut cutoffs);
        assert_eq!(cutoffs.map(|cutoff| cutoff.max_kept_hash), [5, u64::MAX - 1, 5]);
    }

    #[test]
    fn a_high_limit_leaves_few_dimensions_per_census() {
        assert_eq!(dimensions_per_census(10_000), 209);
        assert_eq!(dimensions_per_census(u32::MAX), 1);
    }

    #[test]
    fn a_reply_that_does_not_match_the_census_is_not_read() {
        let asked = [of("country")];
        let census = |dimension: v1::DimensionOfBucket, hashes: &[u8]| v1::CensusReply {
            censuses: vec![v1::Census {
                of: Some(dimension),
                hashes: hashes.to_vec().into(),
                earliest: None,
            }],
        };
        assert_eq!(read_census(&v1::CensusReply::default(), &asked), None);
        assert_eq!(read_census(&census(of("device"), &[]), &asked), None);
        assert_eq!(read_census(&census(of("country"), &[1; 7]), &asked), None);

        let hashes: Vec<u8> = [5_u64, 9].iter().flat_map(|hash| hash.to_le_bytes()).collect();
        let mut union = CensusUnion::new(1, 1);
        assert_eq!(union.cutoffs(&asked), []);
        union.add(&read_census(&census(of("country"), &hashes), &asked).unwrap());
        assert_eq!(union.cutoffs(&asked)[0].max_kept_hash, 5);
    }
}
