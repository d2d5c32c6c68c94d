//! Streams that carry blocks to one node.
//!
//! A call takes three writes, new tasks and all middleware on both sides. A message on an open stream takes one write. Each stream has one
//! request at a time, and is dropped after any error or timeout, so a reply cannot be taken for that of another request.

use futures::FutureExt as _;
use parking_lot::Mutex;
use tidemark_proto::v1;
use tidemark_proto::v1::cluster_client::ClusterClient;
use tidemark_server::net::link::Link;
use tidemark_server::telemetry::trace::TraceContext;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

pub(super) struct ApplyStreams {
    client: ClusterClient<Link>,
    idle: Mutex<Vec<ApplyStream>>,
}

struct ApplyStream {
    requests: mpsc::Sender<v1::ApplyRequest>,
    replies: Streaming<v1::ApplyReply>,
}

impl ApplyStreams {
    pub(super) fn new(client: ClusterClient<Link>) -> Self {
        Self { client, idle: Mutex::default() }
    }

    pub(super) async fn apply(
        &self,
        request: v1::ApplyRequest,
        trace: TraceContext,
    ) -> Result<v1::ApplyReply, Status> {
        // Only the headers of a call can carry a trace.
        if trace.is_sampled() {
            return Ok(Box::pin(trace.attach(self.client.clone().apply(request))).await?.into_inner());
        }
        let mut stream = self.stream().await?;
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

    /// Returns an idle or a new stream.
    async fn stream(&self) -> Result<ApplyStream, Status> {
        while let Some(mut stream) = self.idle.lock().pop() {
            // An idle stream has nothing to read unless it has ended.
            if stream.replies.message().now_or_never().is_none() {
                return Ok(stream);
            }
        }
        let (requests, outgoing) = mpsc::channel(1);
        let replies = Box::pin(self.client.clone().apply_each(ReceiverStream::new(outgoing))).await?;
        Ok(ApplyStream { requests, replies: replies.into_inner() })
    }
}
