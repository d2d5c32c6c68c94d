//! Single events of two clusters, side by side.
//!
//! Two events are the same if they have the same id. Ids derive from the blocks of a producer, so the same event has two ids if two
//! producers sent it. Such events are the same if they have the same time, URL, kind and visitor.

use super::{ClustersError, ComparedCluster};
use std::collections::{BTreeSet, HashMap, VecDeque};
use tidemark_model::data::time::EventTime;
use tidemark_model::query::event_search::MAX_EVENTS;
use tidemark_proto::v1;

/// Events that are read from each cluster.
const MAX_READ: u64 = 1_000_000;
/// One-sided events that are listed. Others are only counted.
const MAX_LISTED: usize = 10_000;
/// Reasons for missing events that are kept of each reply.
const MAX_REASONS: usize = 10;

/// Event that only one cluster has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OneSidedEvent {
    /// Id, 32 hexadecimal digits.
    pub id: String,
    /// Time of the event.
    pub time: EventTime,
    /// URL.
    pub url: String,
    /// Kind.
    pub kind: String,
    /// The first cluster has it.
    pub is_ours: bool,
}

/// Comparison of single events.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EventComparison {
    /// Events that both clusters have.
    pub same: u64,
    /// Those of them that have another id, because another producer sent them.
    pub other_ids: u64,
    /// Events that only the first cluster has.
    pub only_ours: u64,
    /// Events that only the other cluster has.
    pub only_theirs: u64,
    /// The newest events that only one cluster has.
    pub listed: Vec<OneSidedEvent>,
    /// Time of the newest event that was not compared, because a cluster has too many events or no longer keeps older ones.
    pub read_from: Option<EventTime>,
    /// Reasons for which events are missing.
    pub missing: BTreeSet<String>,
}

impl EventComparison {
    /// Returns the number of events that only one cluster has.
    pub fn different(&self) -> u64 {
        self.only_ours + self.only_theirs
    }

    /// Compares the events of the same millisecond.
    fn add(&mut self, ours: Vec<v1::StoredEvent>, theirs: Vec<v1::StoredEvent>) {
        let mut by_id: HashMap<String, v1::StoredEvent> =
            theirs.into_iter().map(|event| (event.id.clone(), event)).collect();
        let (same, ours): (Vec<_>, Vec<_>) =
            ours.into_iter().partition(|event| by_id.remove(&event.id).is_some());
        self.same += same.len() as u64;
        let mut by_content: HashMap<Content, Vec<v1::StoredEvent>> = HashMap::new();
        for event in by_id.into_values() {
            by_content.entry(content(&event)).or_default().push(event);
        }
        for event in ours {
            if by_content.get_mut(&content(&event)).and_then(Vec::pop).is_some() {
                self.same += 1;
                self.other_ids += 1;
            } else {
                self.only_ours += 1;
                self.list(&event, true);
            }
        }
        let mut theirs: Vec<v1::StoredEvent> = by_content.into_values().flatten().collect();
        theirs.sort_by(|a, b| a.id.cmp(&b.id));
        self.only_theirs += theirs.len() as u64;
        for event in &theirs {
            self.list(event, false);
        }
    }

    fn list(&mut self, stored: &v1::StoredEvent, is_ours: bool) {
        if self.listed.len() < MAX_LISTED {
            let (url, kind, _) = content(stored);
            let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
            let id = stored.id.clone();
            let time = time(stored);
            self.listed.push(OneSidedEvent { id, time, url: text(url), kind: text(kind), is_ours });
        }
    }
}

/// URL, kind and visitor of an event.
type Content = (Vec<u8>, Vec<u8>, u64);

fn content(stored: &v1::StoredEvent) -> Content {
    let event = stored.event.as_ref();
    event.map(|event| (event.url.to_vec(), event.kind.to_vec(), event.visitor_hash)).unwrap_or_default()
}

fn time(stored: &v1::StoredEvent) -> EventTime {
    EventTime::from_unix_ms(stored.event.as_ref().map_or(0, |event| event.time_ms))
}

/// Compares the events of a range, the newest first. Returns `None` if a token is not valid for them.
pub(super) async fn compare<C: ComparedCluster>(
    clusters: [&C; 2],
    site: &str,
    (from, to): (EventTime, EventTime),
) -> Result<Option<EventComparison>, ClustersError<C::Error>> {
    let request = v1::EventsRequest {
        site: site.to_owned(),
        from: from.to_string(),
        to: to.to_string(),
        limit: MAX_EVENTS as u32,
        ..v1::EventsRequest::default()
    };
    let [mut ours, mut theirs] = clusters.map(|cluster| EventReader::new(cluster, request.clone()));
    let mut comparison = EventComparison::default();
    loop {
        let newest = ours.newest().await?.max(theirs.newest().await?);
        if ours.is_refused || theirs.is_refused {
            return Ok(None);
        }
        let Some(newest) = newest else { break };
        if ours.read.max(theirs.read) > MAX_READ || ours.has_lost_rest() || theirs.has_lost_rest() {
            comparison.read_from = Some(newest);
            break;
        }
        let ours = ours.take(newest).await?;
        let theirs = theirs.take(newest).await?;
        comparison.add(ours, theirs);
    }
    comparison.missing = ours.missing;
    comparison.missing.append(&mut theirs.missing);
    Ok(Some(comparison))
}

/// Reads the events of a cluster page by page.
struct EventReader<'a, C> {
    cluster: &'a C,
    request: v1::EventsRequest,
    page: VecDeque<v1::StoredEvent>,
    has_more: bool,
    /// The token is not valid for single events.
    is_refused: bool,
    read: u64,
    missing: BTreeSet<String>,
}

impl<'a, C: ComparedCluster> EventReader<'a, C> {
    fn new(cluster: &'a C, request: v1::EventsRequest) -> Self {
        Self {
            cluster,
            request,
            page: VecDeque::new(),
            has_more: true,
            is_refused: false,
            read: 0,
            missing: BTreeSet::new(),
        }
    }

    /// Returns the time of the next event; `None` after the last one.
    async fn newest(&mut self) -> Result<Option<EventTime>, ClustersError<C::Error>> {
        while self.page.is_empty() && self.has_more {
            let reply = self.cluster.events(self.request.clone()).await.map_err(ClustersError::Failed)?;
            let Some(reply) = reply else {
                self.is_refused = true;
                break;
            };
            self.read += reply.events.len() as u64;
            self.missing.extend(reply.missing.into_iter().map(|missing| missing.reason).take(MAX_REASONS));
            // The cursor of a search always moves on.
            self.has_more = !reply.next.is_empty() && reply.next != self.request.before;
            self.request.before = reply.next;
            self.page = reply.events.into();
        }
        Ok(self.page.front().map(time))
    }

    /// Reports if there are no further events because some are missing.
    fn has_lost_rest(&self) -> bool {
        self.page.is_empty() && !self.has_more && !self.missing.is_empty()
    }

    /// Takes the events of a millisecond.
    async fn take(&mut self, at: EventTime) -> Result<Vec<v1::StoredEvent>, ClustersError<C::Error>> {
        let mut events = Vec::new();
        while self.newest().await? == Some(at) {
            events.extend(self.page.pop_front());
        }
        Ok(events)
    }
}
