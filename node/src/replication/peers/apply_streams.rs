//! Streams that carry blocks to one node.
//!
//! Owns: a pool of open streams, and the fallback to single calls.
//! Does not own: the number of concurrent requests, which bounds the pool, and their timeout (`send_queue`).
//!
//! A call takes three writes, new tasks and all middleware on both sides. A message on an open stream takes one write. Each stream has one
//! request at a time, and is dropped after any error or timeout, so a reply cannot be taken for that of another request.

use futures::FutureExt as _;
use parking_lot::Mutex;
use std::time::Duration;
use tidemark_proto::v1;
use tidemark_proto::v1::cluster_client::ClusterClient;
use tidemark_server::net::link::Link;
use tidemark_server::telemetry::trace::TraceContext;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

/// Time for which a node of an earlier release gets single calls. It may have been upgraded afterwards.
const FALLBACK_FOR: Duration = Duration::from_secs(60);

pub(super) struct ApplyStreams {
    client: ClusterClient<Link>,
    idle: Mutex<Vec<ApplyStream>>,
    fallback_until: Mutex<Option<Instant>>,
}

struct ApplyStream {
    requests: mpsc::Sender<v1::ApplyRequest>,
    replies: Streaming<v1::ApplyReply>,
}

impl ApplyStreams {
    pub(super) fn new(client: ClusterClient<Link>) -> Self {
        Self { client, idle: Mutex::default(), fallback_until: Mutex::default() }
    }

    pub(super) async fn apply(
        &self,
        request: v1::ApplyRequest,
        trace: TraceContext,
    ) -> Result<v1::ApplyReply, Status> {
        // Only the headers of a call can carry a trace.
        let stream = if trace.is_sampled() { None } else { self.stream().await? };
        let Some(mut stream) = stream else {
            return Ok(Box::pin(trace.attach(self.client.clone().apply(request))).await?.into_inner());
        };
        // If the stream has closed, its replies tell the reason.
        _ = stream.requests.try_send(request);
        let reply =
            stream.replies.message().await?.ok_or_else(|| Status::unavailable("the node is stopping"))?;
        self.idle.lock().push(stream);
        Ok(reply)
    }

    /// Returns true if the node answers a call without blocks, which waits for no shard and no disk.
    pub(super) async fn probe(&self, shard_count: u32) -> bool {
        let request = v1::ApplyRequest { shard_count, ..v1::ApplyRequest::default() };
        let reply = Box::pin(self.client.clone().apply(request)).await;
        reply.err().is_none_or(|status| status.code() == Code::ResourceExhausted)
    }

    /// Returns an idle or a new stream; `None` if the node does not know them.
    async fn stream(&self) -> Result<Option<ApplyStream>, Status> {
        while let Some(mut stream) = self.idle.lock().pop() {
            // An idle stream has nothing to read unless it has ended.
            if stream.replies.message().now_or_never().is_none() {
                return Ok(Some(stream));
            }
        }
        if self.fallback_until.lock().is_some_and(|until| Instant::now() < until) {
            return Ok(None);
        }
        let (requests, outgoing) = mpsc::channel(1);
        match Box::pin(self.client.clone().apply_each(ReceiverStream::new(outgoing))).await {
            Ok(replies) => Ok(Some(ApplyStream { requests, replies: replies.into_inner() })),
            Err(status) if status.code() == Code::Unimplemented => {
                *self.fallback_until.lock() = Some(Instant::now() + FALLBACK_FOR);
                Ok(None)
            }
            Err(status) => Err(status),
        }
    }
}
