//! Copies of refused events on their way to a node, and the permission to read them.
//!
//! Owns: the queue of a member, the task that empties it, and sending copies from edges and coordinators to a node.
//! Does not own: making copies (`tidemark_model::refused`), files of copies (`tidemark-node`).
//!
//! Copies never delay a reply to a sender. If no node takes them, they are lost, and a message is logged.

use crate::access::Caller;
use crate::access::caller::Forbidden;
use crate::access::token::Scope;
use crate::link::{AddressError, Link};
use crate::log_throttle::LogThrottle;
use std::future::Future;
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use tidemark_model::refused::buffer::RefusedBuffer;
use tidemark_model::refused::copy::RefusedBatch;
use tidemark_proto::v1;
use tidemark_proto::v1::Reason;
use tidemark_proto::v1::refused_events_client::RefusedEventsClient;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Space for copies on a node by default: 64 MiB.
pub const DEFAULT_SPACE_BYTES: u64 = 64 << 20;
/// Time for which copies are gathered.
const GATHER: Duration = Duration::from_secs(1);
/// Timeout of a node.
const SEND_TIMEOUT: Duration = Duration::from_secs(3);
/// Time after which copies are not offered to another node.
const GIVE_UP_AFTER: Duration = Duration::from_secs(6);

/// Checks the permission to read refused events of a site, or of all sites.
///
/// # Errors
/// If the permission is missing.
pub fn may_read(caller: &Caller, site: Option<&str>) -> Result<(), Forbidden> {
    match site {
        Some(site) => caller.may(Scope::Events, site),
        None => caller.may_for_all_sites(Scope::Events),
    }
}

/// Limits a selection to the sites that the caller may read.
///
/// # Errors
/// If the selection names another site.
pub fn limit_sites(request: &mut v1::ListRefusedRequest, caller: &Caller) -> Result<(), Forbidden> {
    if request.sites.is_empty() && may_read(caller, None).is_err() {
        request.sites = caller.only_sites().into_iter().flatten().cloned().collect();
    }
    if request.sites.is_empty() {
        return may_read(caller, None);
    }
    request.sites.iter().try_for_each(|site| may_read(caller, Some(site)))
}

/// Copies of refused events that wait for being written or sent.
#[derive(Debug)]
pub struct RefusedEventQueue {
    buffer: RefusedBuffer,
    added: Notify,
    failures: LogThrottle,
}

impl RefusedEventQueue {
    /// Creates a queue for a place with `space_bytes` for copies.
    pub fn new(space_bytes: u64) -> Self {
        let buffer = RefusedBuffer::new(space_bytes);
        Self { buffer, added: Notify::new(), failures: LogThrottle::default() }
    }

    /// Adds encoded events of a batch, each with its position and reason.
    pub fn add_events<'a>(
        &self,
        batch: &RefusedBatch<'_>,
        events: impl IntoIterator<Item = (u64, Reason, &'a [u8])>,
    ) {
        self.buffer.add_events(batch, events);
        self.added.notify_one();
    }

    /// Adds a copy.
    pub fn add(&self, copy: v1::RefusedEvent, now: EventTime) {
        self.buffer.add(copy, now);
        self.added.notify_one();
    }

    /// Counts events without a copy.
    pub fn leave_out(&self, site: String, reason: Reason, events: u64) {
        self.buffer.leave_out(site, reason, events);
        self.added.notify_one();
    }

    /// Waits for copies, and returns those of a second. Returns the rest at once when `stop` is cancelled, and then `None`.
    pub async fn next(&self, stop: &CancellationToken) -> Option<v1::KeepRefusedRequest> {
        loop {
            let gathered = async {
                self.added.notified().await;
                sleep(GATHER).await;
            };
            let is_last = stop.run_until_cancelled(gathered).await.is_none();
            let taken = self.buffer.take();
            if !taken.events.is_empty() || !taken.left_out.is_empty() {
                return Some(taken);
            }
            if is_last {
                return None;
            }
        }
    }

    /// Logs that copies are lost, at most every ten seconds.
    pub fn log_loss(&self, events: usize, error: &str) {
        if let Some(left_out) = self.failures.due() {
            tracing::warn!(events, error, left_out, "copies of refused events are lost");
        }
    }

    /// Sends copies to a node until `stop`. `nodes` returns the current addresses, in the order in which they are tried.
    pub async fn send_to_nodes(
        &self,
        nodes: impl Fn() -> Vec<String>,
        link: impl Fn(&str) -> Result<Link, AddressError>,
        stop: CancellationToken,
    ) {
        while let Some(request) = self.next(&stop).await {
            let mut error = "no node is known".to_owned();
            let give_up = Instant::now() + GIVE_UP_AFTER;
            for node in nodes() {
                if Instant::now() >= give_up {
                    break;
                }
                match send(&link, &node, &request).await {
                    Ok(()) => {
                        error.clear();
                        break;
                    }
                    Err(failure) => error = format!("{node}: {failure}"),
                }
            }
            if !error.is_empty() {
                self.log_loss(request.events.len(), &error);
            }
        }
    }
}

/// Task that writes or sends copies.
///
/// Requests add copies until they end, so the task has to be finished after the port has closed.
#[derive(Debug)]
pub struct RefusedEventTask {
    stop: DropGuard,
    task: JoinHandle<()>,
}

impl RefusedEventTask {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::caller::{Grant, Sites};
    use crate::access::token::TokenId;
    use std::sync::Arc;

    #[test]
    fn a_token_reads_its_own_sites_only() {
        let token = |scope, sites| {
            let id = TokenId::parse("0123456789ab").unwrap();
            let scopes = [scope].into();
            Caller::Token(Arc::new(Grant { id, scopes, sites, ended: CancellationToken::new() }))
        };
        let selected = |caller: &Caller, sites: &[&str]| {
            let sites = sites.iter().map(|&site| site.to_owned()).collect();
            let mut request = v1::ListRefusedRequest { sites, ..v1::ListRefusedRequest::default() };
            limit_sites(&mut request, caller).map(|()| request.sites)
        };
        let own = Sites::Named(["a.example".to_owned()].into());
        let caller = token(Scope::Events, own.clone());
        assert_eq!(selected(&caller, &[]), Ok(vec!["a.example".to_owned()]));
        assert_eq!(selected(&caller, &["b.example"]), Err(Forbidden::Site));
        assert_eq!(selected(&Caller::Member, &[]), Ok(Vec::new()));
        assert_eq!(selected(&token(Scope::Events, Sites::All), &[]), Ok(Vec::new()));
        for caller in [token(Scope::Ingest, own), token(Scope::Query, Sites::All), Caller::Unauthenticated] {
            assert!(selected(&caller, &[]).is_err() && selected(&caller, &["a.example"]).is_err());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn copies_are_gathered_and_the_rest_is_returned_at_the_end() {
        let queue = RefusedEventQueue::new(DEFAULT_SPACE_BYTES);
        let stop = CancellationToken::new();
        queue.leave_out("a.example".to_owned(), Reason::TooLate, 1);
        queue.leave_out("a.example".to_owned(), Reason::TooLate, 1);
        assert_eq!(queue.next(&stop).await.unwrap().left_out[0].events, 2);
        queue.leave_out("a.example".to_owned(), Reason::TooLate, 3);
        stop.cancel();
        assert_eq!(queue.next(&stop).await.unwrap().left_out[0].events, 3);
        assert_eq!(queue.next(&stop).await, None);
    }
}
