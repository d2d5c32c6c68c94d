//! Replication: keeps each block on all owners of its shard, without a leader.
//!
//! An event reaches the store only minutes after its acknowledgement. Until then it must survive the loss of a node, and any one owner must
//! be able to answer for it. Blocks count once and in any order, so the owners need no common log, only the same set of blocks:
//!
//! 1. Each node computes the owners of all shards from its view of the members (`routing`).
//! 2. The node that receives a block sends it to all owners at once (`router`, `peers`), and acknowledges it when all have journaled it.
//! 3. The block names these owners. An owner that knows of a further one refuses it, and the router sends it again until the views agree.
//! 4. Owners compare their uncommitted blocks after each change of the view, and periodically. Each pulls what it lacks (`anti_entropy`).
//! 5. A node that cannot show that it has all acknowledged blocks says so in its answers (`completeness`).
//!
//! For example, A and B own a shard, and B crashes when only A has block 7. The sender gets no acknowledgement, and retries. Once gossip
//! has declared B failed, A and C own the shard: A recognizes block 7, and C counts it. C also pulls the blocks 1 to 6 from A, and only
//! then answers for the shard.

pub(crate) mod anti_entropy;
pub(crate) mod completeness;
pub(crate) mod peers;
pub(crate) mod router;
pub(crate) mod routing;
