//! The stamps of one evaluation, and those that live answers keep.

use crate::admission::Job;
use crate::cluster::fanout::Deadline;
use crate::cluster::peers::Peers;
use crate::cluster::stamps;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use tidemark_proto::MAX_STAMPED_RANGES;
use tokio::sync::OnceCell;

type Range = (EventTime, EventTime);
type Reply = Arc<OnceCell<Option<Vec<u64>>>>;

/// Twice the age from which nodes report an event as late, because clocks differ.
pub(super) const PAST_AGE: Duration = Duration::from_secs(20 * 60);
const MAX_PAST_STAMPS: usize = 1_024;

/// Stamps of ranges that ended [`PAST_AGE`] ago. They hold until a node reports a late event or a commit.
#[derive(Default)]
pub(crate) struct PastStamps(Mutex<BTreeMap<(String, Range), u64>>);

impl PastStamps {
    pub(super) fn get(&self, site: &str, range: Range) -> Option<u64> {
        self.0.lock().get(&(site.to_owned(), range)).copied()
    }

    pub(super) fn insert(&self, site: String, range: Range, stamp: u64) {
        let mut stamps = self.0.lock();
        if stamps.len() == MAX_PAST_STAMPS {
            stamps.clear();
        }
        stamps.insert((site, range), stamp);
    }
}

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
        job: &Job,
        site: &str,
        range: Range,
        deadline: Deadline,
    ) -> Option<u64> {
        let (call, at) = self.0.lock().place(site, range);
        let reply = Arc::clone(&self.0.lock().calls[call].reply);
        let asking = reply.get_or_init(|| async move {
            let _turn = job.turn().await;
            // The other queries of the screen add their ranges meanwhile.
            tokio::task::yield_now().await;
            let ranges = self.0.lock().calls[call].close();
            stamps::ask(peers, job.snapshot(), site, &ranges, deadline).await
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
