//! Searches for single events.

use super::round::{FanoutRound, NodeReply, ReplyData};
use super::scheduler::{FanoutScheduler, FanoutTiming, ShardRequest};
use super::stored_urls::UrlQuestion;
use super::{AnswerError, QueryService, missing, request_bytes};
use crate::admission::{Held, Job, Lease, Reader};
use crate::cluster::fanout::{Deadline, NodeFailure};
use crate::cluster::routing::ReadRouting;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::events::event_id::EventId;
use tidemark_model::query::event_search::{EventCursor, EventField, EventSearch, NewestEvents};
use tidemark_model::query::partial::Gaps;
use tidemark_model::query::{SiteSelection, StoredUrls, UrlLookup, parse_calendar, with_site_calendar};
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::access::token::Scope;

/// Default time limit, unless that of queries is longer. A search can read many segments.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Memory of decoded events and their JSON, in multiples of their encoded size.
pub(crate) const EVENT_FACTOR: usize = 8;

/// Valid search of a caller with the permission for it.
#[derive(Clone, Debug)]
pub(crate) struct CheckedSearch {
    pub(crate) search: EventSearch,
    /// The request with absolute times, for nodes.
    pub(crate) wire: v1::EventsRequest,
    pub(crate) timezone: String,
    pub(crate) reader: Reader,
    /// Sites that `wire` leaves out.
    removed: BTreeSet<String>,
    /// Nodes may leave out earlier commits.
    pub(crate) committed_since_ms: i64,
}

impl QueryService {
    /// Checks a search, and the caller's permission.
    pub(crate) fn check_search(
        &self,
        request: &v1::EventsRequest,
        caller: &Caller,
    ) -> Result<CheckedSearch, AnswerError> {
        let site = request.site.clone();
        let timezone = request.timezone.clone();
        let query = v1::Query { site, timezone, ..v1::Query::default() };
        let followed = self.followed();
        let calendar = parse_calendar(&with_site_calendar(&query, &followed.calendars))?;
        let search = EventSearch::parse(request, &self.settings.schema, &calendar, self.clock.now())?;
        let permitted = match &search.site {
            SiteSelection::One(site) | SiteSelection::Several(site) => caller.may(Scope::Events, site),
            SiteSelection::All => caller.may_for_all_sites(Scope::Events),
        };
        permitted.inspect_err(|forbidden| self.access.refused(*forbidden))?;
        self.regions.check_site(&search.site)?;
        let mut wire = v1::EventsRequest {
            site: search.site.name().to_owned(),
            from: search.from.to_string(),
            to: search.to.to_string(),
            limit: search.limit as u32,
            timezone: String::new(),
            ..request.clone()
        };
        let removed = followed.settings.removed_among(&search.site);
        if !removed.is_empty() {
            wire.filters.push(v1::Filter {
                dimension: "site".to_owned(),
                not_in: Vec::from_iter(removed.iter().cloned()),
                ..v1::Filter::default()
            });
        }
        let reader = Reader::new(search.site.name(), caller);
        Ok(CheckedSearch {
            reader,
            search,
            wire,
            timezone: calendar.timezone.to_string(),
            removed,
            committed_since_ms: 0,
        })
    }

    /// Returns true if a site of a search was removed or restored since its check.
    pub(crate) fn is_outdated(&self, checked: &CheckedSearch) -> bool {
        self.followed().settings.removed_among(&checked.search.site) != checked.removed
    }

    /// Finds the newest events of a search. `caller_timeout` shortens the time limit.
    pub(crate) async fn find_events(
        &self,
        checked: &CheckedSearch,
        caller_timeout: Option<Duration>,
    ) -> Result<Held<v1::EventsReply>, AnswerError> {
        let job = self.admit_for(&checked.reader)?;
        let _request = job.lease(request_bytes(&checked.wire, &checked.wire.filters))?;
        let received = Arc::new(job.empty_lease());
        let timeout = self.settings.timeout.max(TIMEOUT);
        let deadline = Deadline::after(caller_timeout.map_or(timeout, |caller| caller.min(timeout)));
        let (stored_urls, unknown_urls) = self.look_up_urls(&job, &checked.search, deadline).await?;
        // A search can take seconds, so the latencies of queries say nothing about a slow node.
        let timing = FanoutTiming { hedge_delay: deadline.remaining(), until: deadline.at() };
        let scheduler = |routing: &ReadRouting| FanoutScheduler::for_all_shards(routing, timing);
        let send =
            |request: &ShardRequest| self.request_events(request, checked, &stored_urls, deadline, &received);
        let mut round = FanoutRound::new(&self.peers, &self.metrics, scheduler, send);
        round.run_until(deadline.at()).await;
        let collected = round.finish(deadline);
        match collected.refusal {
            Some(refusal) => Err(refusal),
            None => {
                let mut missing = missing::shard_entries(&self.peers.routing(), &collected.missing);
                missing.extend(unknown_urls);
                let replies = collected.replies.into_iter().map(|reply| reply.content).collect();
                Ok(job.hold(self.merge_events(checked, replies, missing), received.take()))
            }
        }
    }

    /// Returns the URLs of a search that keep their parameters, and an entry for the reply if some of them are unknown.
    pub(crate) async fn look_up_urls(
        &self,
        job: &Job,
        search: &EventSearch,
        deadline: Deadline,
    ) -> Result<(StoredUrls, Option<v1::Missing>), AnswerError> {
        let conditions = search.filters.iter().filter_map(|(field, predicate)| match field {
            EventField::Query(field) => Some((field, predicate)),
            EventField::Kind => None,
        });
        let candidates = UrlLookup::candidates(conditions);
        if candidates.is_empty() {
            return Ok((StoredUrls::default(), None));
        }
        let question = UrlQuestion { site: &search.site, candidates, ranges: vec![(search.from, search.to)] };
        Box::pin(self.find_stored_urls(job, &self.peers, question, deadline, None)).await
    }

    fn merge_events(
        &self,
        checked: &CheckedSearch,
        replies: Vec<v1::LocalEventsReply>,
        mut missing: Vec<v1::Missing>,
    ) -> v1::EventsReply {
        let CheckedSearch { search, timezone, .. } = checked;
        let routing = self.peers.routing();
        let mut newest = NewestEvents::new(search.limit);
        let mut searched_from_ms = search.from.as_unix_ms();
        let mut gaps = Gaps::default();
        for reply in replies {
            searched_from_ms = searched_from_ms.max(reply.searched_from_ms);
            gaps.note_wire(reply.gaps, &reply.gap_causes);
            for event in reply.events {
                if let Some(place) = place_of(&event) {
                    newest.add(place, event);
                }
            }
        }
        for (cause, text) in gaps.iter() {
            missing.push(routing.missing_entry(String::new(), 0, cause, text.to_owned()));
        }
        // Older events of one node could have newer ones of another node before them.
        newest.remove_before(searched_from_ms);
        let is_full = newest.is_full();
        let events: Vec<(EventCursor, v1::StoredEvent)> = newest.into_events().collect();
        let next = match events.last() {
            Some((oldest, _)) if is_full => oldest.to_string(),
            _ if searched_from_ms > search.from.as_unix_ms() => {
                EventCursor { time_ms: searched_from_ms, id: EventId::from_u128(0) }.to_string()
            }
            _ => String::new(),
        };
        let events = events.into_iter().map(|(_, event)| event).collect();
        v1::EventsReply { events, next, missing, timezone: timezone.clone(), left_out: 0 }
    }

    fn request_events(
        &self,
        request: &ShardRequest,
        checked: &CheckedSearch,
        stored_urls: &StoredUrls,
        deadline: Deadline,
        received: &Arc<Lease>,
    ) -> BoxFuture<'static, Result<NodeReply<v1::LocalEventsReply>, NodeFailure>> {
        let client = self.peers.metered_cluster(&request.peer.address, received, EVENT_FACTOR);
        // The rest is for another node, if this one fails.
        let allowed = deadline.remaining() * 2 / 5;
        let message = deadline.request(v1::LocalEventsRequest {
            search: Some(checked.wire.clone()),
            committed_since_ms: checked.committed_since_ms,
            shards: request.shards.clone(),
            shard_count: self.settings.shard_count,
            nodes: self.peers.routing().settled_nodes().to_vec(),
            time_ms: allowed.as_millis() as u32,
            stored_urls: stored_urls.to_wire(),
        });
        let ShardRequest { peer, shards, .. } = request.clone();
        async move {
            let mut reply = client?.find_local_events(message).await?.into_inner();
            reply.answered.sort_unstable();
            let is_unique = reply.answered.is_sorted_by(|a, b| a < b);
            if !is_unique || !reply.answered.iter().all(|shard| shards.binary_search(shard).is_ok()) {
                return Err(NodeFailure::new("answered for shards that it was not asked for"));
            }
            let answered = reply.answered.clone();
            let data = if reply.ask_another_owner {
                ReplyData::Incomplete { rows: reply.events.len() as u64 }
            } else {
                ReplyData::Complete
            };
            Ok(NodeReply { peer: Arc::clone(&peer), answered, requested: shards, data, content: reply })
        }
        .boxed()
    }
}

/// Returns the place of an event; `None` if a node sent a malformed one.
pub(crate) fn place_of(event: &v1::StoredEvent) -> Option<EventCursor> {
    Some(EventCursor { time_ms: event.event.as_ref()?.time_ms, id: event.id.parse().ok()? })
}
