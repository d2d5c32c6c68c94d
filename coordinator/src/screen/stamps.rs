//! The stamps of one evaluation.
//!
//! Owns: asking for each range once, and for those that are needed at the same moment in one call.
//! Does not own: the call (`crate::cluster::stamps`).

use super::lock;
use crate::cluster::fanout::Deadline;
use crate::cluster::peers::Peers;
use crate::cluster::stamps;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tidemark_model::data::time::EventTime;
use tidemark_proto::MAX_STAMPED_RANGES;
use tokio::sync::OnceCell;

type Range = (EventTime, EventTime);
type Reply = Arc<OnceCell<Option<Vec<u64>>>>;

#[derive(Default)]
pub(super) struct Stamps(Mutex<Calls>);

#[derive(Default)]
struct Calls {
    calls: Vec<Call>,
    /// The call of each site and range, and the position in it.
    places: BTreeMap<(String, Range), (usize, usize)>,
}

#[derive(Default)]
struct Call {
    site: String,
    /// Empty once the call is sent.
    waiting: Vec<Range>,
    sent: Vec<Range>,
    reply: Reply,
}

impl Stamps {
    pub(super) async fn get(
        &self,
        peers: &Peers,
        snapshot: u64,
        site: &str,
        range: Range,
        deadline: Deadline,
    ) -> Option<u64> {
        let (call, at) = lock(&self.0).place(site, range);
        let reply = Arc::clone(&lock(&self.0).calls[call].reply);
        let asking = reply.get_or_init(|| async move {
            // The other queries of the screen add their ranges meanwhile.
            tokio::task::yield_now().await;
            let ranges = lock(&self.0).calls[call].close();
            stamps::ask(peers, snapshot, site, &ranges, deadline).await
        });
        asking.await.as_ref()?.get(at).copied()
    }
}

impl Calls {
    fn place(&mut self, site: &str, range: Range) -> (usize, usize) {
        let calls = &mut self.calls;
        *self.places.entry((site.to_owned(), range)).or_insert_with(|| {
            let open = calls
                .iter()
                .position(|call| call.site == site && (1..MAX_STAMPED_RANGES).contains(&call.waiting.len()));
            let call = open.unwrap_or_else(|| {
                calls.push(Call { site: site.to_owned(), ..Call::default() });
                calls.len() - 1
            });
            calls[call].waiting.push(range);
            (call, calls[call].waiting.len() - 1)
        })
    }
}

impl Call {
    /// Idempotent, because another query sends the call if the first one is cancelled.
    fn close(&mut self) -> Vec<Range> {
        self.sent.append(&mut self.waiting);
        self.sent.clone()
    }
}
