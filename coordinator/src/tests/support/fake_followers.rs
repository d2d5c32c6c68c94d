//! Live queries of a fake node. An increment is the scan of the blocks since the last reply.

use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_model::data::allowance::Allowance;
use tidemark_model::data::frames::frame::Frame;
use tidemark_model::data::frames::shard::{Shard, ShardRules};
use tidemark_model::data::time::EventTime;
use tidemark_model::query::Query;
use tidemark_model::query::partial::{KeptPartial, Partial};
use tidemark_model::query::scan::scan;
use tidemark_proto::v1;

#[derive(Default)]
pub(super) struct Followers {
    /// All blocks of the node. A version is their number plus one.
    pub(super) blocks: Vec<v1::Block>,
    kept: BTreeMap<(u64, Vec<u32>), (Query, KeptPartial, u64)>,
}

impl Followers {
    pub(super) fn whole(&mut self, request: &v1::PartialRequest, rules: &ShardRules) -> v1::PartialReply {
        let as_of = EventTime::from_unix_ms(request.as_of_ms);
        let mut query = Query::parse(request.query.as_ref().unwrap(), &rules.schema, as_of).unwrap();
        query.has_spread_urls = request.has_spread_urls;
        if let Some(order) = &request.derived_order {
            query.set_derived_order(order);
        }
        query.lacks_shards = request.shards.len() < rules.shards.get() as usize;
        let mut kept = KeptPartial::new(scan_blocks(&self.blocks, &request.shards, &query, rules));
        let partial = Some(kept.whole(&query, &Allowance::default()).unwrap().to_wire());
        let version = self.blocks.len() as u64 + 1;
        self.kept.insert((request.follower, request.shards.clone()), (query, kept, version));
        v1::PartialReply { partial, version, answered: request.shards.clone(), ..v1::PartialReply::default() }
    }

    pub(super) fn follow(&mut self, request: &v1::FollowRequest, rules: &ShardRules) -> Vec<v1::FollowReply> {
        let mut replies = Vec::new();
        for (site, asked) in (0..).zip(&request.sites) {
            let mut queries = Vec::new();
            for (&follower, &known) in asked.followers.iter().zip(&asked.known_versions) {
                queries.push(self.increment(follower, known, &request.shards, rules).unwrap_or_default());
            }
            replies.push(v1::FollowReply { site, queries });
        }
        replies.reverse();
        replies
    }

    fn increment(
        &mut self,
        follower: u64,
        known: u64,
        shards: &[u32],
        rules: &ShardRules,
    ) -> Option<v1::FollowedQuery> {
        let (query, kept, version) =
            self.kept.get_mut(&(follower, shards.to_vec())).filter(|kept| kept.2 == known)?;
        *version = self.blocks.len() as u64 + 1;
        let mut reply = v1::FollowedQuery { version: *version, ..v1::FollowedQuery::default() };
        if *version != known {
            let new = scan_blocks(&self.blocks[known as usize - 1..], shards, query, rules);
            reply.increment = kept.add(&new, query)?.into();
        }
        Some(reply)
    }
}

fn scan_blocks(blocks: &[v1::Block], shards: &[u32], query: &Query, rules: &ShardRules) -> Partial {
    let mut buckets: Vec<Vec<Arc<Frame>>> = Vec::new();
    for id in rules.shards.shards().filter(|id| shards.contains(&id.get())) {
        let mut shard = Shard::new(id, rules.clone());
        for block in blocks.iter().filter(|block| block.shard == id.get()) {
            shard.apply(block).unwrap();
        }
        buckets.push(shard.buckets().cloned().collect());
    }
    let mut all_rows = query.clone();
    all_rows.has_spread_urls = true;
    scan(buckets.iter().map(Vec::as_slice), &all_rows).partial
}
