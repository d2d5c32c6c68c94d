//! gRPC stream of blocks and acknowledgements to one node.

use crate::error::root_cause;
use crate::producer::seal::BLOCK_OVERHEAD_BYTES;
use futures::stream::{self, StreamExt as _};
use std::sync::Arc;
use std::time::Duration;
use tidemark_proto::v1::ingest_client::IngestClient;
use tidemark_proto::{MAX_BATCH_BYTES, v1};
use tidemark_server::net::link::{AddressError, Link};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;

/// Number of a stream. Distinguishes successive streams to one node.
pub(crate) type StreamId = u64;

#[derive(Debug)]
pub(crate) struct StreamEvent {
    pub(crate) address: Arc<str>,
    pub(crate) id: StreamId,
    pub(crate) kind: StreamEventKind,
}

#[derive(Debug)]
pub(crate) enum StreamEventKind {
    Acks(Vec<v1::BlockAck>),
    /// Last event of a stream, with the reason.
    Closed(String),
}

/// Stream that is open or being opened. Dropping it closes the stream.
#[derive(Debug)]
pub(crate) struct BlockStream {
    pub(crate) id: StreamId,
    groups: mpsc::Sender<Vec<v1::Block>>,
    _task: AbortOnDropHandle<()>,
}

impl BlockStream {
    /// Opens a stream that buffers up to `capacity` groups of blocks.
    pub(crate) fn open(
        link: Result<Link, AddressError>,
        address: Arc<str>,
        id: StreamId,
        capacity: usize,
        timeout: Duration,
        events: mpsc::Sender<StreamEvent>,
    ) -> Self {
        let (groups, outgoing) = mpsc::channel(capacity);
        let task = tokio::spawn(async move {
            let events = EventSender { address, id, events };
            let reason = match link {
                Ok(link) => run(link, outgoing, timeout, &events).await,
                Err(error) => error.to_string(),
            };
            events.send(StreamEventKind::Closed(reason)).await;
        });
        Self { id, groups, _task: AbortOnDropHandle::new(task) }
    }

    /// Sends blocks, together if possible. Returns `false` if the stream is closed or its buffer is full.
    pub(crate) fn send(&self, blocks: Vec<v1::Block>) -> bool {
        self.groups.try_send(blocks).is_ok()
    }
}

struct EventSender {
    address: Arc<str>,
    id: StreamId,
    events: mpsc::Sender<StreamEvent>,
}

impl EventSender {
    async fn send(&self, kind: StreamEventKind) {
        let event = StreamEvent { address: Arc::clone(&self.address), id: self.id, kind };
        // Sending fails after the producer was dropped, which ends this task too.
        _ = self.events.send(event).await;
    }
}

/// Forwards acknowledgements until the stream closes. Returns the reason.
async fn run(
    link: Link,
    outgoing: mpsc::Receiver<Vec<v1::Block>>,
    timeout: Duration,
    events: &EventSender,
) -> String {
    let mut client = IngestClient::new(link);
    let batches = ReceiverStream::new(outgoing).flat_map(|blocks| stream::iter(split_by_size(blocks)));
    let mut acks = match tokio::time::timeout(timeout, client.send_block_batches(batches)).await {
        Ok(Ok(acks)) => acks.into_inner(),
        Ok(Err(status)) => return root_cause(&status),
        Err(_) => return "the node did not answer in time".to_owned(),
    };
    loop {
        match acks.next().await {
            Some(Ok(acks)) => events.send(StreamEventKind::Acks(acks.acks)).await,
            None => return "the node closed the stream".to_owned(),
            Some(Err(status)) => return root_cause(&status),
        }
    }
}

/// Divides blocks into messages within the size limit of nodes.
fn split_by_size(blocks: Vec<v1::Block>) -> Vec<v1::BlockBatch> {
    let mut batches = vec![v1::BlockBatch::default()];
    let mut bytes = 0;
    for block in blocks {
        let size = block.columns.len() + BLOCK_OVERHEAD_BYTES;
        if bytes > 0 && bytes + size > MAX_BATCH_BYTES {
            batches.push(v1::BlockBatch::default());
            bytes = 0;
        }
        bytes += size;
        if let Some(batch) = batches.last_mut() {
            batch.blocks.push(block);
        }
    }
    batches
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_stay_within_the_size_limit_and_keep_all_blocks_in_order() {
        let block = |seq, bytes| v1::Block { seq, columns: vec![0; bytes].into(), ..v1::Block::default() };
        let most = MAX_BATCH_BYTES - BLOCK_OVERHEAD_BYTES;
        let sizes = [10, most / 2, most / 2, most, 10];
        let blocks: Vec<v1::Block> = (0..).zip(sizes).map(|(seq, bytes)| block(seq, bytes)).collect();
        let batches = split_by_size(blocks.clone());
        let seqs = |batch: &v1::BlockBatch| batch.blocks.iter().map(|block| block.seq).collect::<Vec<_>>();
        assert_eq!(batches.iter().map(seqs).collect::<Vec<_>>(), [vec![0, 1], vec![2], vec![3], vec![4]]);
        let bytes =
            |batch: &v1::BlockBatch| batch.blocks.iter().map(|block| block.columns.len()).sum::<usize>();
        assert!(batches.iter().all(|batch| bytes(batch) <= MAX_BATCH_BYTES));
    }
}
