//! Sends the copies of edges and coordinators to a node.

use crate::queue::CopyQueue;
use std::time::Duration;
use tidemark_proto::v1;
use tidemark_proto::v1::refused_events_client::RefusedEventsClient;
use tidemark_server::net::link::{AddressError, Link};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

const SEND_TIMEOUT: Duration = Duration::from_secs(3);
/// Time after which copies are not offered to another node.
const GIVE_UP_AFTER: Duration = Duration::from_secs(6);

/// Sends copies to a node until `stop`. `nodes` returns the current addresses, in the order in which they are tried.
pub async fn send_to_nodes(
    queue: &CopyQueue,
    nodes: impl Fn() -> Vec<String>,
    link: impl Fn(&str) -> Result<Link, AddressError>,
    stop: CancellationToken,
) {
    while let Some(request) = queue.next(&stop).await {
        let mut outcome = Err("no node is known".to_owned());
        let give_up = Instant::now() + GIVE_UP_AFTER;
        for node in nodes() {
            outcome = send(&link, &node, &request).await.map_err(|failure| format!("{node}: {failure}"));
            if outcome.is_ok() || Instant::now() >= give_up {
                break;
            }
        }
        if let Err(error) = outcome {
            queue.log_loss(request.events.len(), &error);
        }
    }
}

async fn send(
    link: impl Fn(&str) -> Result<Link, AddressError>,
    node: &str,
    request: &v1::KeepRefusedRequest,
) -> Result<(), String> {
    let mut client = RefusedEventsClient::new(link(node).map_err(|error| error.to_string())?);
    match timeout(SEND_TIMEOUT, client.keep(request.clone())).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(status)) => Err(status.message().to_owned()),
        Err(_) => Err(format!("no answer within {SEND_TIMEOUT:?}")),
    }
}

/// Task that writes or sends copies.
///
/// Requests add copies until they end, so the task has to be finished after the port has closed.
#[derive(Debug)]
pub struct CopyTask {
    stop: DropGuard,
    task: JoinHandle<()>,
}

impl CopyTask {
    /// Starts the task that `run` returns for the token that stops it.
    pub fn start<Task>(run: impl FnOnce(CancellationToken) -> Task) -> Self
    where
        Task: Future<Output = ()> + Send + 'static,
    {
        let stop = CancellationToken::new();
        Self { task: tokio::spawn(run(stop.clone())), stop: stop.drop_guard() }
    }

    /// Stops the task, and waits until it has written or sent the last copies.
    pub async fn finish(self) {
        drop(self.stop);
        // A panic of the task was logged, and costs copies only.
        let _ = self.task.await;
    }
}
