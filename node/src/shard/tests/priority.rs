//! Order of queries and blocks at a shard.

use super::test_cluster::{NOW_MS, PATIENCE, TestCluster, batch, event};
use crate::committed::closed_tables::ClosedTables;
use crate::committed::commit_snapshot::CommitSnapshot;
use crate::query::job::QueryBudgets;
use crate::query::part_readers::PartReaders;
use crate::query::query_context::QueryContext;
use crate::query::shared_reads::SharedReads;
use crate::shard::{AckCollector, CommitChange, IncomingBlock, ShardHandle};
use futures::FutureExt as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::catalog::History;
use tidemark_history::catalog::replacement::{DayCoverage, ReplacementRecord};
use tidemark_history::day::DayStart;
use tidemark_history::store::paths::ObjectPath;
use tidemark_model::data::blocks::block::BlockId;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::blocks::split::{SplitRules, split};
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::data::web::canonical::KeepParams;
use tidemark_model::query::Query;
use tidemark_model::query::answer::answer;
use tidemark_model::query::scan::scan;
use tidemark_proto::v1;
use tidemark_proto::v1::value::Kind;

const SHARDS: u32 = 8;

fn now() -> EventTime {
    EventTime::from_unix_ms(NOW_MS)
}

pub(super) fn block(seq: u64) -> v1::Block {
    let keep_params = KeepParams::default();
    let shards = ShardCount::new(SHARDS).unwrap();
    let times = TimeRules { accept_late: Duration::MAX, ..TimeRules::default() };
    let rules = SplitRules { schema: None, keep_params: &keep_params, times, shards };
    let block = split(&batch(seq, vec![event("/")]), &rules, now()).unwrap().blocks.remove(0);
    v1::Block { seq, ..block }
}

fn context(version: u64) -> QueryContext {
    let job = QueryBudgets::new(1, 0).start(None);
    let wire = v1::Query { site: "example.com".into(), from: "-2h".into(), ..v1::Query::default() };
    QueryContext {
        query: Query::parse(&wire, &Schema::default(), now()).unwrap(),
        part_readers: PartReaders::Owners,
        shares_totals: false,
        span: crate::query::spans::ALL_TIME,
        now: now(),
        committed: Arc::new((0..version).fold(CommitSnapshot::default(), |committed, _| committed.loaded())),
        days: BTreeSet::new(),
        unreadable_days: BTreeMap::new(),
        is_outdated: Arc::default(),
        job: job.clone(),
        watermark: Arc::default(),
        participant: SharedReads::new(&job, 1).join(),
    }
}

async fn views(shard: &ShardHandle) -> u64 {
    let shard = shard.reader();
    let query = context(0).query;
    // There are no commits. A shard answers at once for the newest version of them that it knows.
    let view = match (0..10).rev().find_map(|version| shard.try_view(&context(version), |view| view)) {
        Some(view) => view,
        None => shard.view(Arc::new(context(10)), PATIENCE).await.unwrap(),
    };
    let open = scan([view.open.as_slice()], &query);
    let answer = answer(open.partial, &query, now());
    answer.rows.first().map_or(0, |row| match row.values[0].kind {
        Some(Kind::Integer(views)) => views,
        _ => panic!("views are a number"),
    })
}

fn send_to_actor(cluster: &TestCluster, shard: &ShardHandle, seq: u64) -> AckCollector {
    let context = &cluster.nodes[0].context;
    let (outcome, mut replies) = AckCollector::new(1);
    let permit = context.admission.admit(1).unwrap();
    let plug = context.resources.journal.plug();
    shard.apply(IncomingBlock {
        block: block(seq),
        targets: None,
        permit,
        plug,
        reply: replies.next().unwrap(),
    });
    outcome
}

/// Returns a running shard with this many blocks in its mailbox. On a single thread, none is counted before the test awaits.
async fn shard_with_queued_blocks(blocks: u64) -> (TestCluster, ShardHandle) {
    let cluster = TestCluster::of(&["a"], |_| {}).await;
    let shard = cluster.nodes[0].context.shards[block(1).shard as usize].clone();
    assert_eq!(views(&shard).await, 0);
    for seq in 1..=blocks {
        let outcome = send_to_actor(&cluster, &shard, seq);
        assert!(outcome.wait(PATIENCE).now_or_never().is_none());
    }
    (cluster, shard)
}

#[tokio::test]
async fn a_query_passes_queued_blocks() {
    const BLOCKS: u64 = 50;
    let (_cluster, shard) = shard_with_queued_blocks(BLOCKS).await;
    let counted = views(&shard).await;
    assert_eq!(counted, 0, "blocks went first");
    let deadline = tokio::time::Instant::now() + PATIENCE;
    while views(&shard).await < BLOCKS {
        assert!(tokio::time::Instant::now() < deadline, "blocks are not counted");
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_block_counts_during_a_scan_and_leaves_its_snapshot_alone() {
    let (cluster, shard) = shard_with_queued_blocks(0).await;
    assert!(send_to_actor(&cluster, &shard, 1).wait(PATIENCE).await.remove(0).is_ok());
    let ctx = QueryContext { committed: cluster.nodes[0].context.history.committed(), ..context(0) };
    let reader = shard.reader();
    let (begin, begun) = tokio::sync::oneshot::channel();
    let (end, ended) = std::sync::mpsc::channel();
    let scan = std::thread::spawn(move || {
        reader.try_view(&ctx, |view| {
            begin.send(()).unwrap();
            ended.recv_timeout(PATIENCE).unwrap();
            view.open[0].row_count()
        })
    });
    begun.await.unwrap();
    assert!(send_to_actor(&cluster, &shard, 2).wait(PATIENCE).await.remove(0).is_ok());
    assert_eq!(views(&shard).await, 2);
    end.send(()).unwrap();
    assert_eq!(scan.join().unwrap(), Some(1));
}

#[tokio::test]
async fn queries_see_acknowledged_blocks() {
    let cluster = TestCluster::of(&["a"], |_| {}).await;
    let at = block(1).shard as usize;
    let shard = cluster.nodes[0].context.shards[at].clone();
    for seq in 1..=20 {
        let outcome = send_to_actor(&cluster, &shard, seq);
        assert!(outcome.wait(PATIENCE).await.remove(0).is_ok());
        assert_eq!(views(&shard).await, seq);
    }
}

/// Returns commits that cover these blocks, and are newer than any of the node.
fn commits_with(seqs: &[u64]) -> Arc<CommitSnapshot> {
    let id = BlockId::of(&block(1), ShardCount::new(SHARDS).unwrap()).unwrap();
    let blocks: Coverage = seqs.iter().map(|&seq| BlockId { seq, ..id }).collect();
    let shards = vec![v1::ShardCoverage { shard: id.shard.get(), coverage: Some(blocks.to_wire()) }];
    let day = DayStart::containing(now());
    let bucket_start_s = BucketStart::containing(now()).as_unix_seconds();
    let message = v1::DayCoverage { buckets: vec![v1::BucketCoverage { bucket_start_s, shards }] };
    let (bytes, segment) = DayCoverage::encode(&ObjectPath::Coverage { day, attempt: 1 }, &message);
    let replaced = v1::ReplacedDay {
        day_start_s: day.as_unix_seconds(),
        buckets: vec![v1::ReplacedBucket { bucket_start_s, through: 1, raw: Vec::new(), committed_at_ms: 0 }],
        coverage: Some(segment.clone()),
        ..v1::ReplacedDay::default()
    };
    let record = v1::Replacement {
        shard_count: SHARDS,
        writer: "b".into(),
        committed_at_ms: day.end().as_unix_ms(),
        days: vec![replaced],
        ..v1::Replacement::default()
    };
    let history = History::default().with_replacement(&ReplacementRecord::new(1, record).unwrap());
    let coverage = Arc::new(DayCoverage::decode(SHARDS, &segment, &bytes).unwrap());
    let commits = context(1_000).committed.with_history(Arc::new(history));
    Arc::new(commits.with_day(day, 1, coverage, BTreeSet::new).unwrap())
}

#[tokio::test]
async fn blocks_count_once_and_without_delay_while_their_bucket_is_rebuilt_for_a_query() {
    let (cluster, shard) = shard_with_queued_blocks(2).await;
    // Another owner has committed the first block, and one that this shard lacks.
    let commits = commits_with(&[1, 1_000]);
    let buckets = [BucketStart::containing(now())].into();
    let change =
        CommitChange { since: 0, commits: Arc::clone(&commits), tables: ClosedTables::default(), buckets };
    shard.hand_over(Arc::new(change), PATIENCE).await.unwrap();
    let slots = &cluster.nodes[0].context.resources.rebuild_slots;
    let all_slots = slots.acquire_many(slots.available_permits() as u32).await.unwrap();
    let reader = shard.reader();
    let ctx = Arc::new(QueryContext { committed: commits, ..context(0) });
    let mut view = Box::pin(reader.view(Arc::clone(&ctx), PATIENCE));
    assert!(view.as_mut().now_or_never().is_none());
    for seq in 1..=3 {
        assert!(send_to_actor(&cluster, &shard, seq).wait(PATIENCE).await.remove(0).is_ok());
    }
    assert!(view.as_mut().now_or_never().is_none(), "the bucket is not rebuilt");

    drop(all_slots);
    // These arrive before, during and after the read of the journal.
    for seq in 4..=50 {
        drop(send_to_actor(&cluster, &shard, seq));
        tokio::task::yield_now().await;
    }
    view.await.unwrap();
    assert_eq!(reader.view(ctx, PATIENCE).await.unwrap().open[0].row_count(), 49);
}
