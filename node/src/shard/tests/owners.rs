//! Writes to owners that have failed, hang, or are unknown to the sender.

use super::priority::block;
use super::test_cluster::{FixedClock, PATIENCE, TestCluster, batch, event, pages, until};
use futures::StreamExt as _;
use std::time::Duration;
use tidemark_model::cluster::member::{Member, NodeId};
use tidemark_model::cluster::placement::{Placement, Replication};
use tidemark_model::data::blocks::block::BlockId;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::blocks::split::{SplitRules, split};
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::time::Clock as _;
use tidemark_model::data::web::canonical::KeepParams;
use tidemark_proto::v1;
use tidemark_proto::v1::RefusalReason;
use tidemark_proto::v1::admin_client::AdminClient;
use tidemark_proto::v1::cluster_client::ClusterClient;
use tidemark_proto::v1::ingest_client::IngestClient;
use tokio::net::{TcpListener, TcpSocket};
use tokio::time::{Instant, sleep};

#[tokio::test]
async fn a_failed_owner_makes_a_refusal_with_its_address_and_a_retry_time() {
    // The socket stays bound, so that no other test listens on this port.
    let held = TcpSocket::new_v4().unwrap();
    held.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = held.local_addr().unwrap().to_string();
    let absent = Member::node(NodeId::new("gone").unwrap(), address.clone());
    let cluster = TestCluster::with_absent_members(&["a"], vec![absent], |_| {}).await;
    let ack = cluster.rows(0, vec![batch(1, pages(100))]).await.remove(0);
    let refused = ack.refused.unwrap();
    assert_eq!(refused.reason(), RefusalReason::OwnerUnavailable);
    assert!(refused.retry_after_ms > 0 && refused.message.contains(&address), "{}", refused.message);
}

#[tokio::test]
async fn a_hanging_node_delays_only_its_own_blocks() {
    // Accepts connections, but never replies.
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let hangs = Member::node(NodeId::new("hangs").unwrap(), silent.local_addr().unwrap().to_string());
    let cluster = TestCluster::with_absent_members(&["a"], vec![hangs], |_| {}).await;
    let view = cluster.nodes[0].view().borrow().clone();
    let placement = Placement::of(&view, ShardCount::new(8).unwrap(), Replication::ONE);
    let is_mine = |shard: u32| {
        let shard = ShardCount::new(8).unwrap().shard(shard).unwrap();
        placement.writers(shard).any(|node| node.id.as_str() == "a")
    };
    let rules = SplitRules {
        schema: None,
        keep_params: &KeepParams::all(),
        times: TimeRules::default(),
        shards: ShardCount::new(8).unwrap(),
    };
    let blocks =
        (1..=20).flat_map(|seq| split(&batch(seq, pages(64)), &rules, FixedClock.now()).unwrap().blocks);
    let (mine, stuck): (Vec<_>, Vec<_>) = blocks.partition(|block| is_mine(block.shard));
    let expected = mine.len();
    let stuck_blocks = stuck.len();
    assert!(expected > 20 && stuck_blocks > 20, "{expected} {stuck_blocks}");
    let started = tokio::time::Instant::now();
    let mut client = IngestClient::connect(cluster.url(0)).await.unwrap();
    // Blocks for the hanging node come first.
    let sent = futures::stream::iter(stuck.into_iter().chain(mine)).chain(futures::stream::pending());
    let mut acks = client.send_blocks(sent).await.unwrap().into_inner();
    for _ in 0..expected {
        let ack = acks.message().await.unwrap().unwrap();
        assert!(ack.refused.is_none() && is_mine(ack.shard), "{ack:?}");
    }
    assert!(started.elapsed() < Duration::from_secs(3), "{:?}", started.elapsed());
    // The other blocks are refused after the timeout.
    for _ in 0..stuck_blocks {
        let refused = acks.message().await.unwrap().unwrap().refused.unwrap();
        assert_eq!(refused.reason(), RefusalReason::OwnerUnavailable);
    }
    // From then on the circuit breaker is open, and blocks are refused at once.
    let again = tokio::time::Instant::now();
    let _ = cluster.rows(0, vec![batch(99, pages(64))]).await;
    assert!(again.elapsed() < Duration::from_secs(2), "{:?}", again.elapsed());
}

#[tokio::test]
async fn a_pull_that_is_given_up_no_longer_counts_as_behind() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let hangs = Member::node(NodeId::new("hangs").unwrap(), silent.local_addr().unwrap().to_string());
    let cluster = TestCluster::with_absent_members(&["a"], vec![hangs], |config| {
        config.replication = Replication::DEFAULT
    })
    .await;
    let anti_entropy = &cluster.nodes[0].context.anti_entropy;
    let id = BlockId::of(&block(1), ShardCount::new(8).unwrap()).unwrap();
    let holds = vec![Coverage::from_iter([id]).to_shard_wire(id.shard)];
    let invitation = v1::InviteRequest { shard_count: 8, holder: "hangs".into(), holds };
    tokio::select! {
        reply = anti_entropy.accept_invitation(invitation) => panic!("{reply:?}"),
        () = until(|| anti_entropy.status().blocks_behind == 1) => {}
    }
    assert_eq!(anti_entropy.status().blocks_behind, 0);
}

#[tokio::test]
async fn an_owner_with_a_full_journal_refuses_blocks_before_it_counts_them() {
    let cluster = TestCluster::of(&["a", "b"], |config| {
        config.replication = Replication::DEFAULT;
        if config.id.as_str() == "b" {
            config.journal_limit_bytes = Some(10_000);
        }
    })
    .await;
    let deadline = Instant::now() + PATIENCE;
    while cluster.metric("tidemark_shards_ready") != Some(16) {
        assert!(Instant::now() < deadline, "{:?}", cluster.metric("tidemark_shards_ready"));
        sleep(Duration::from_millis(10)).await;
    }
    let mut refusals = 0;
    for seq in 1.. {
        // One event makes one block.
        let sent = batch(seq, vec![event(&format!("/{seq}"))]);
        if let Some(refused) = cluster.rows(0, vec![sent]).await.remove(0).refused {
            refusals += 1;
            assert_eq!(refused.reason(), RefusalReason::Overloaded);
            assert!(refused.retry_after_ms > 0 && refused.message.contains("journal"), "{}", refused.message);
        }
        assert_eq!(cluster.views_of(1).await, cluster.nodes[1].uncommitted_blocks() as u64);
        if refusals == 20 {
            break;
        }
    }
}

fn one_block() -> v1::Block {
    let rules = SplitRules {
        schema: None,
        keep_params: &KeepParams::all(),
        times: TimeRules::default(),
        shards: ShardCount::new(8).unwrap(),
    };
    split(&batch(1, pages(1)), &rules, FixedClock.now()).unwrap().blocks.remove(0)
}

#[tokio::test]
async fn a_block_is_refused_if_the_sender_skips_a_known_owner() {
    let cluster = TestCluster::with_absent_members(&["a", "b"], vec![], |config| {
        config.replication = Replication::DEFAULT
    })
    .await;
    let block = one_block();
    let mut client = ClusterClient::connect(cluster.url(0)).await.unwrap();
    let [a, b, c] = ["a", "b", "c"].map(|name| NodeId::new(name).unwrap().key());
    for (writers, taken) in [(vec![a], false), (vec![a, c], false), (vec![a, b], true), (vec![a, b, c], true)]
    {
        let request = v1::ApplyRequest {
            shard_count: 8,
            blocks: vec![block.clone()],
            writers: vec![v1::Writers { nodes: writers.clone(), again: false }],
        };
        let ack = client.apply(request).await.unwrap().into_inner().acks.remove(0);
        let refused = ack.refused.as_ref().map(v1::Refusal::reason);
        assert_eq!(refused, (!taken).then_some(RefusalReason::OwnersDiffer), "{writers:?}");
    }
}

#[tokio::test]
async fn receipts_count_duplicates_of_senders_but_not_retries_between_members() {
    let cluster = TestCluster::of(&["a"], |_| {}).await;
    let mut client = ClusterClient::connect(cluster.url(0)).await.unwrap();
    let block = one_block();
    let writers = vec![NodeId::new("a").unwrap().key()];
    let mut duplicates = Vec::new();
    for again in [false, true, true, false] {
        let request = v1::ApplyRequest {
            shard_count: 8,
            blocks: vec![block.clone()],
            writers: vec![v1::Writers { nodes: writers.clone(), again }],
        };
        let ack = client.apply(request).await.unwrap().into_inner().acks.remove(0);
        assert_eq!((ack.refused, ack.accepted), (None, 1));
        let mut admin = AdminClient::connect(cluster.url(0)).await.unwrap();
        let priority =
            v1::ReceiptsRequest { from_s: 0, to_s: 1_800_000_000, ..v1::ReceiptsRequest::default() };
        let reply = admin.receipts(priority).await.unwrap().into_inner();
        duplicates.push(reply.receipts.iter().map(|receipt| receipt.duplicate).sum::<u64>());
    }
    assert_eq!(duplicates, [0, 0, 0, 1]);
}

#[tokio::test]
async fn a_node_answers_for_no_shard_if_the_caller_sees_an_unreconciled_peer() {
    let cluster = TestCluster::of(&["a"], |_| {}).await;
    let mut client = ClusterClient::connect(cluster.url(0)).await.unwrap();
    let [a, b] = ["a", "b"].map(|name| NodeId::new(name).unwrap().key());
    let seen = |key| v1::SeenNode { key, incarnation: 1 };
    for (nodes, answered) in
        [(vec![], 8), (vec![seen(a)], 8), (vec![seen(a), seen(b)], 0), (vec![seen(b)], 0)]
    {
        let query = v1::Query { site: "example.com".into(), from: "-2h".into(), ..Default::default() };
        let request = v1::PartialRequest {
            query: Some(query),
            shards: (0..8).collect(),
            shard_count: 8,
            nodes: nodes.clone(),
            ..v1::PartialRequest::default()
        };
        let reply = client.query_partial(request).await.unwrap().into_inner();
        assert_eq!((reply.answered.len(), reply.not_ready.len()), (answered, 8 - answered), "{nodes:?}");
    }
}
