//! Calls of `Cluster` for single events.

use super::{Inner, schema_mismatch};
use crate::shard::ShardReader;
use prost::Message as _;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::calendar::Calendar;
use tidemark_model::query::corrections::take_removed_sites;
use tidemark_model::query::event_search::{EventField, EventSearch};
use tidemark_model::query::{Field, StoredUrls};
use tidemark_proto::v1::{self, Cause};
use tidemark_server::work;
use tonic::Status;

impl Inner {
    async fn event_search(
        &self,
        wire: Option<v1::EventsRequest>,
        stored_urls: Vec<v1::Filter>,
    ) -> Result<EventSearch, Status> {
        let mut wire = wire.ok_or_else(|| Status::invalid_argument("search: is missing"))?;
        let removed = take_removed_sites(&mut wire.filters);
        // Times are absolute.
        let schema = &self.rules.schema;
        let now = self.clock.now();
        let mut search = EventSearch::parse(&wire, schema, &Calendar::default(), now)
            .map_err(|error| schema_mismatch::parse_error(&error, &self.id))?;
        search.filters.extend(removed.map(|predicate| (EventField::Query(Field::Site), predicate)));
        let keep_params = self.keep_params.clone();
        let matching = work::run_sized(wire.encoded_len(), move || {
            search.match_urls(&keep_params, &StoredUrls::from_wire(stored_urls));
            search
        });
        Ok(matching.await)
    }

    pub(super) async fn find_local_events(
        &self,
        request: v1::LocalEventsRequest,
    ) -> Result<v1::LocalEventsReply, Status> {
        let routing = Arc::clone(&self.router.routing.borrow());
        let (shards, _) = self.shards(&routing, &request.shards, request.shard_count, &request.nodes)?;
        let shards: Vec<ShardId> = shards.iter().map(ShardReader::id).collect();
        let search = self.event_search(request.search, request.stored_urls).await?;
        let range = [(search.from, search.to)];
        let allowed = Duration::from_millis(request.time_ms.into()).min(self.timeout);
        let gaps = self.gaps(&routing, search.site.only(), &shards, &range);
        let job = self.queries.budgets.start(search.site.only());
        let mut local = self.events.find(&job, &shards, search, request.committed_since_ms, allowed).await?;
        local.ask_another_owner |= !gaps.is_empty();
        let unreadable = self.resources.unreadable.gap(&shards, &range, &self.history.committed());
        local.gaps.note_all(Cause::Unavailable, gaps.into_iter().chain(unreadable));
        Ok(v1::LocalEventsReply {
            events: local.events,
            searched_from_ms: local.searched_from.as_unix_ms(),
            answered: shards.iter().map(|shard| shard.get()).collect(),
            gaps: local.gaps.texts(),
            gap_causes: local.gaps.wire_causes(),
            ask_another_owner: local.ask_another_owner,
        })
    }

    pub(super) async fn find_arrivals(
        &self,
        request: v1::ArrivalsRequest,
    ) -> Result<v1::ArrivalsReply, Status> {
        let routing = Arc::clone(&self.router.routing.borrow());
        let (shards, not_ready) = self.shards(&routing, &request.shards, request.shard_count, &[])?;
        let search = self.event_search(request.search, request.stored_urls).await?;
        let view = Arc::clone(&self.view.borrow());
        let incarnation = view.members().iter().find(|member| member.id == self.id);
        let incarnation = incarnation.map_or(0, |member| member.incarnation.0);
        // Another run of the node may have another journal.
        let after = request.after.filter(|after| after.incarnation == incarnation);
        let after = after.map(|after| (after.file, after.offset));
        let shards = shards.iter().map(ShardReader::id).collect();
        let job = self.queries.budgets.start(search.site.only());
        let arrivals = self.events.arrivals(&job, shards, search, after, request.committed_since_ms).await?;
        let (file, offset) = arrivals.place;
        Ok(v1::ArrivalsReply {
            events: arrivals.events,
            place: Some(v1::JournalPlace { incarnation, file, offset }),
            left_out: arrivals.left_out,
            has_gap: arrivals.has_gap || !not_ready.is_empty(),
        })
    }
}
