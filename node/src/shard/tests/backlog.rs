//! Small blocks that are acknowledged before they are counted. On a single thread, no actor runs before a test awaits.

use super::priority::block;
use super::test_cluster::{PATIENCE, TestCluster};
use crate::shard::backlog::{BACKLOG_BYTES, offer};
use crate::shard::{AckCollector, IncomingBlock, ShardHandle, WriteTargets};
use futures::future::join_all;
use prost::Message as _;
use tidemark_model::cluster::placement::Replication;
use tidemark_model::data::blocks::block::{
    BlockGroup, BlockHead, BlockId, SMALL_BLOCK_BYTES, SMALL_BLOCK_EVENTS,
};
use tidemark_proto::v1;
use tidemark_proto::v1::cluster_client::ClusterClient;

/// Returns a node, and the shard of the test's blocks with an open backlog.
async fn idle_shard() -> (TestCluster, ShardHandle) {
    let cluster = TestCluster::of(&["a"], |_| {}).await;
    let shard = cluster.nodes[0].context.shards[block(1).shard as usize].clone();
    shard.usage(None, PATIENCE).await.unwrap();
    (cluster, shard)
}

/// Returns true if the backlog takes the block.
fn waits(cluster: &TestCluster, block: v1::Block, targets: Option<WriteTargets>) -> bool {
    let context = &cluster.nodes[0].context;
    let permit = context.admission.admit(1).unwrap();
    let reply = AckCollector::new(1).1.next().unwrap();
    let incoming = IncomingBlock { block, targets, permit, plug: context.resources.journal.plug(), reply };
    offer(incoming, &context.resources, &mut BlockHead::default()).is_none()
}

/// Returns a block that an unknown field fills to this size.
fn padded(seq: u64, bytes: usize) -> v1::Block {
    let mut columns = block(seq).columns.to_vec();
    prost::encoding::bytes::encode(99, &vec![0_u8; bytes - columns.len() - 4], &mut columns);
    assert_eq!(columns.len(), bytes);
    v1::Block { columns: columns.into(), ..block(seq) }
}

#[tokio::test]
async fn a_waiting_block_is_in_the_next_answer() {
    let (cluster, _) = idle_shard().await;
    for seq in 1..=20 {
        assert!(waits(&cluster, block(seq), None));
        assert_eq!(cluster.views().await, seq);
    }
}

#[tokio::test]
async fn a_copy_of_a_waiting_block_is_a_duplicate() {
    let (cluster, _) = idle_shard().await;
    assert!(waits(&cluster, block(1), None));
    let ack = cluster.blocks(0, vec![block(1)]).await.remove(0);
    assert_eq!((ack.accepted, ack.duplicate, cluster.views().await), (1, 1, 1));
}

#[tokio::test]
async fn large_malformed_and_misdirected_blocks_are_left_to_the_actor() {
    let (cluster, _) = idle_shard().await;
    assert!(waits(&cluster, padded(1, SMALL_BLOCK_BYTES), None));
    assert!(!waits(&cluster, padded(2, SMALL_BLOCK_BYTES + 1), None));
    assert!(!waits(&cluster, v1::Block { columns: "garbage".into(), ..block(3) }, None));
    assert!(!waits(&cluster, block(4), Some(WriteTargets { writers: [7].into(), is_retry: false })));
    assert_eq!(cluster.views().await, 1);
}

#[tokio::test]
async fn a_block_with_few_bytes_but_many_events_is_left_to_the_actor() {
    let (cluster, _) = idle_shard().await;
    let equal_events = |seq: u64, event_count: u32| {
        let one = v1::Columns::decode(block(seq).columns).unwrap();
        let [kind, visitor] = [&one.kind, &one.visitor].map(|cell| cell.repeat(event_count as usize).into());
        let columns = v1::Columns { kind, visitor, ..one }.encode_to_vec().into();
        v1::Block { event_count, columns, ..block(seq) }
    };
    assert!(waits(&cluster, equal_events(1, SMALL_BLOCK_EVENTS), None));
    assert!(!waits(&cluster, equal_events(2, SMALL_BLOCK_EVENTS + 1), None));
    assert_eq!(cluster.views().await, u64::from(SMALL_BLOCK_EVENTS));
}

#[tokio::test]
async fn a_full_backlog_takes_blocks_again_once_it_is_counted() {
    let (cluster, _) = idle_shard().await;
    let shards = cluster.nodes[0].context.resources.rules.shards;
    let mut copy = BlockGroup::default();
    let mut room = 0;
    while copy.bytes() < BACKLOG_BYTES {
        room += 1;
        assert!(waits(&cluster, block(room), None));
        copy.add(BlockId::of(&block(room), shards).unwrap(), &block(room));
    }
    assert!(!waits(&cluster, block(room + 1), None));
    assert_eq!(cluster.views().await, room);
    assert!(waits(&cluster, block(room + 1), None));
}

#[tokio::test]
async fn no_block_waits_if_the_memory_budget_is_nearly_used_up() {
    let (cluster, _) = idle_shard().await;
    let admission = &cluster.nodes[0].context.admission;
    admission.set_memory_used(admission.memory_budget_bytes() / 16 * 15);
    assert!(!waits(&cluster, block(1), None));
    admission.set_memory_used(admission.memory_budget_bytes() / 5 * 4);
    assert!(waits(&cluster, block(1), None));
}

#[tokio::test]
async fn waiting_blocks_survive_a_failure_of_their_shard() {
    let (cluster, shard) = idle_shard().await;
    assert!(waits(&cluster, block(1), None));
    shard.panic();
    cluster.views_become(1).await;
    assert_eq!(cluster.metric("tidemark_shard_restarts_total"), Some(1));
}

#[tokio::test]
async fn an_acknowledged_block_in_quarantine_makes_answers_partial() {
    let (cluster, shard) = idle_shard().await;
    assert!(cluster.blocks(0, vec![block(1), block(2)]).await.iter().all(|ack| ack.accepted == 1));
    assert_eq!(cluster.views().await, 2);
    let resources = &cluster.nodes[0].context.resources;
    let id = BlockId::of(&block(2), resources.rules.shards).unwrap();
    assert!(resources.quarantine(id.shard).begin(id));
    shard.panic();
    cluster.views_become(1).await;

    let query = v1::Query { site: "example.com".into(), from: "-2h".into(), ..Default::default() };
    let request = v1::PartialRequest {
        query: Some(query),
        shards: (0..8).collect(),
        shard_count: 8,
        ..Default::default()
    };
    let mut client = ClusterClient::connect(cluster.url(0)).await.unwrap();
    let facts = client.query_partial(request).await.unwrap().into_inner().partial.unwrap().facts.unwrap();
    assert!(facts.ask_another_owner && facts.gaps[0].starts_with("1 blocks"), "{facts:?}");
}

#[tokio::test]
async fn senders_that_share_rounds_get_their_own_acknowledgements() {
    let cluster =
        TestCluster::of(&["a", "b"], |config| config.replication = Replication::new(2).unwrap()).await;
    // Together more blocks than one message to the other node has room for.
    let senders =
        (0..5).map(|sender| cluster.blocks(0, (sender * 200..(sender + 1) * 200).map(block).collect()));
    for (sender, mut acks) in (0..).zip(join_all(senders).await) {
        acks.sort_by_key(|ack| ack.seq);
        assert!(acks.iter().map(|ack| ack.seq).eq(sender * 200..(sender + 1) * 200));
        assert!(acks.iter().all(|ack| (ack.accepted, ack.duplicate) == (1, 0)));
    }
    cluster.views_become(2 * 1_000).await;
}
