//! Simulated load: a producer of blocks and a sender of rows. When they are stopped, they deliver their remaining events.

use super::members::{ClusterSettings, NODE_PORT};
use super::query::link;
use super::tracker::{Batch, SharedTracker};
use crate::context::HostContext;
use futures::stream;
use std::sync::Arc;
use std::time::Duration;
use tidemark_client::{Producer, ProducerConfig, ProducerParts};
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_proto::v1;
use tidemark_proto::v1::ingest_client::IngestClient;
use tokio::task::JoinSet;
use tokio::time::{interval, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Interval and size of batches that are sent as blocks.
const BLOCKS_EVERY: Duration = Duration::from_millis(200);
const EVENTS: u64 = 5;
/// Interval and size of batches that are sent as rows.
const ROWS_EVERY: Duration = Duration::from_millis(500);
const ROWS: u64 = 4;
/// Number of batches after which a producer ends and a new one starts.
const RENEW_AFTER: u64 = 60;
pub(super) const TIMEOUT: Duration = Duration::from_secs(4);
/// Longer than any simulation.
const FOR_EVER: Duration = Duration::from_secs(3600);
/// Pause between attempts.
pub(super) const PAUSE: Duration = Duration::from_millis(150);

/// Sends blocks through the Rust client.
pub(crate) async fn send_blocks(
    context: HostContext,
    settings: Arc<ClusterSettings>,
    tracker: SharedTracker,
    stop: CancellationToken,
) {
    let mut lives = 0_u64;
    let mut producer = connect(&context, &settings, lives).await;
    let mut ticks = interval(BLOCKS_EVERY);
    let mut batches = 0_u64;
    let mut deliveries = JoinSet::new();
    let mut ending = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            () = stop.cancelled() => break,
            _ = ticks.tick() => {}
        }
        let now = context.clock().now();
        let (events, batch) = tracker.lock().make(EVENTS, now);
        match producer.try_send(events, now) {
            Ok(ticket) => {
                let context = context.clone();
                let tracker = tracker.clone();
                deliveries.spawn(async move {
                    let outcome = ticket.await;
                    if outcome.is_delivered() && outcome.accepted == batch.len() as u64 {
                        tracker.lock().acknowledge(&batch)
                    } else {
                        context.note(format_args!("could not deliver {outcome:?}"))
                    }
                });
            }
            Err(error) => {
                context.note(format_args!("cannot send: {error}"));
                tracker.lock().take_back(&batch);
            }
        }
        if let Err(error) = producer.settle_ready().await {
            context.note(format_args!("lost events: {error}"));
        }
        batches += 1;
        if batches == RENEW_AFTER {
            (batches, lives) = (0, lives + 1);
            let before = std::mem::replace(&mut producer, connect(&context, &settings, lives).await);
            ending.spawn(before.finish());
        }
    }
    ending.spawn(producer.finish());
    while let Some(ended) = ending.join_next().await {
        context.note(format_args!("a producer ends: {ended:?}"));
    }
    while deliveries.join_next().await.is_some() {}
    finished(&context, &tracker).await
}

pub(super) async fn finished(context: &HostContext, tracker: &SharedTracker) {
    context.note(format_args!("has delivered all events"));
    tracker.lock().finished += 1;
    std::future::pending().await
}

async fn connect(context: &HostContext, settings: &ClusterSettings, life: u64) -> Producer {
    let urls_of =
        |region| settings.nodes_of(region).map(|node| format!("http://{node}:{NODE_PORT}")).collect();
    let mut regions: Vec<Vec<String>> = (0..settings.receiving_regions).map(urls_of).collect();
    // Producers prefer the regions in turn.
    regions.rotate_left(life as usize % settings.receiving_regions);
    let nearest = regions.remove(0);
    let config = ProducerConfig {
        more_addresses: nearest[1..].to_vec(),
        other_regions: regions,
        timeout: TIMEOUT,
        retry_for: FOR_EVER,
        ..ProducerConfig::new(&nearest[0])
    };
    let id = ProducerId::from_u128(u128::from(context.seed()) << 64 | u128::from(life));
    loop {
        let parts = ProducerParts { connect: context.connect(), seed: context.seed() ^ life };
        match Producer::connect_with(config.clone(), id, parts).await {
            Ok(producer) => return producer,
            Err(error) => context.note(format_args!("finds no node: {error}")),
        }
        sleep(PAUSE).await;
    }
}

/// Sends rows without the Rust client: to any node, and to the next one after a failure.
pub(crate) async fn send_rows(
    context: HostContext,
    settings: Arc<ClusterSettings>,
    tracker: SharedTracker,
    stop: CancellationToken,
) {
    let producer = ProducerId::from_u128(u128::from(context.seed())).to_wire();
    let mut ticks = interval(ROWS_EVERY);
    let mut sending = JoinSet::new();
    for seq in 0_u64.. {
        tokio::select! {
            biased;
            () = stop.cancelled() => break,
            _ = ticks.tick() => {}
        }
        let now = context.clock().now();
        let (events, batch) = tracker.lock().make(ROWS, now);
        let rows = v1::EventBatch { producer: producer.clone(), seq, sealed_at_ms: now.as_unix_ms(), events };
        sending.spawn(deliver(context.clone(), Arc::clone(&settings), tracker.clone(), rows, batch));
    }
    while sending.join_next().await.is_some() {}
    finished(&context, &tracker).await
}

async fn deliver(
    context: HostContext,
    settings: Arc<ClusterSettings>,
    tracker: SharedTracker,
    rows: v1::EventBatch,
    batch: Batch,
) {
    let nodes: Vec<&String> =
        (0..settings.receiving_regions).flat_map(|region| settings.nodes_of(region)).collect();
    for turn in rows.seq as usize.. {
        let node = nodes[turn % nodes.len()];
        match timeout(TIMEOUT, send(&context, node, rows.clone())).await {
            Ok(Ok(ack)) if ack.refused.is_none() => {
                let events = u64::from(ack.accepted) + ack.rejected.len() as u64;
                if events != batch.len() as u64 || !ack.rejected.is_empty() {
                    tracker.lock().add_violation(format!("a batch of {} rows got {ack:?}", batch.len()));
                }
                return tracker.lock().acknowledge(&batch);
            }
            Ok(Ok(ack)) => {
                if let Some(refused) = ack.refused.filter(|refused| refused.retry_after_ms == 0) {
                    return tracker
                        .lock()
                        .add_violation(format!("rows were refused permanently: {refused:?}"));
                }
            }
            Ok(Err(_)) | Err(_) => {}
        }
        sleep(PAUSE).await;
    }
}

pub(super) async fn send(
    context: &HostContext,
    node: &str,
    rows: v1::EventBatch,
) -> Result<v1::BatchAck, tonic::Status> {
    let mut client = IngestClient::new(link(context, node, NODE_PORT));
    let mut acks = client.send_rows(stream::iter([rows])).await?.into_inner();
    acks.message().await?.ok_or_else(|| tonic::Status::unavailable("no acknowledgement"))
}
