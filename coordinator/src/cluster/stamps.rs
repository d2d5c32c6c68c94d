//! Stamps: numbers that stay the same while a range of time has the same events.
//!
//! A stamp combines those of all nodes, because any owner may answer a query, and one owner may learn of a change later than another.

use super::fanout::{Deadline, NodeFailure, call_all};
use super::peers::Peers;
use super::routing::Peer;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::frames::dictionary::mix;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;

/// Longest wait. Without a stamp, the caller needs its time to compute the answer.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Returns a stamp for each range; `None` if a node cannot tell. Take it before reading the range.
pub(crate) async fn ask(
    peers: &Peers,
    snapshot: u64,
    site: &str,
    ranges: &[(EventTime, EventTime)],
    deadline: Deadline,
) -> Option<Vec<u64>> {
    let deadline = Deadline::after(TIMEOUT.min(deadline.remaining() / 4));
    let mut request = v1::StampsRequest { site: site.to_owned(), ranges: Vec::new(), snapshot };
    for (from, to) in ranges {
        request.ranges.push(v1::StampedRange { from_ms: from.as_unix_ms(), to_ms: to.as_unix_ms() });
    }
    let mut calls = Vec::new();
    for node in settled_readers(peers)? {
        let mut client = peers.cluster(&node.address).ok()?;
        let message = deadline.request(request.clone());
        calls.push(
            async move { Ok::<_, NodeFailure>(client.stamp_ranges(message).await?.into_inner().stamps) },
        );
    }
    let mut stamps = vec![0; ranges.len()];
    for reply in call_all(calls.into_iter(), deadline, has_failure).await {
        let parts = reply.ok().filter(|parts| parts.len() == ranges.len())?;
        for (stamp, part) in stamps.iter_mut().zip(parts) {
            *stamp = mix(*stamp ^ part);
        }
    }
    Some(stamps)
}

/// Returns the readers that are not suspect; `None` if a shard has no such reader.
fn settled_readers(peers: &Peers) -> Option<BTreeSet<Arc<Peer>>> {
    let routing = peers.routing();
    let keys: BTreeSet<u64> = routing.settled_nodes().iter().map(|node| node.key).collect();
    let mut nodes = BTreeSet::new();
    for shard in routing.shards() {
        let mut settled =
            routing.readers(shard).iter().filter(|reader| keys.contains(&reader.id.key())).peekable();
        settled.peek()?;
        nodes.extend(settled.cloned());
    }
    Some(nodes)
}

fn has_failure(replies: &[Option<Result<Vec<u64>, NodeFailure>>]) -> bool {
    replies.iter().flatten().any(Result::is_err)
}
