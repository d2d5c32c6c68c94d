//! `NoteStore`: notes, goals, shared links, sign-outs and deliveries, for coordinators.

use crate::api::sign_outs::SignOutCache;
use crate::api::site_records::{CACHE_TTL, RecordCache, RecordRequest, RecordRules, current_name};
use crate::committed::history::NodeHistory;
use crate::query::change_notifier::ChangeNotifier;
use std::sync::Arc;
use tidemark_history::deliveries;
use tidemark_history::store::Store;
use tidemark_model::data::time::Clock;
use tidemark_proto::v1;
use tonic::{Request, Response, Status};
use v1::notes_request::Change;

pub(crate) struct NoteService {
    history: Arc<NodeHistory>,
    changes: Arc<ChangeNotifier>,
    sign_outs: Arc<SignOutCache>,
    clock: Arc<dyn Clock>,
    notes: RecordCache<v1::Note>,
    goals: RecordCache<v1::Goal>,
    links: RecordCache<v1::SharedLink>,
}

impl NoteService {
    pub(crate) fn new(
        history: Arc<NodeHistory>,
        changes: Arc<ChangeNotifier>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self {
            history,
            changes,
            clock,
            sign_outs: Arc::default(),
            notes: RecordCache::default(),
            goals: RecordCache::default(),
            links: RecordCache::default(),
        }
    }

    async fn apply<R: RecordRules>(
        &self,
        cache: &RecordCache<R>,
        request: RecordRequest<R>,
    ) -> Result<Vec<R>, Status> {
        cache.exchange(self.store()?.clone(), request, self.clock.now()).await
    }

    /// Until the store has shown its identity, it may be another one, or an empty mount point.
    fn store(&self) -> Result<&Store, Status> {
        let store = self.history.identity().map(|_| self.history.store());
        store.ok_or_else(|| Status::unavailable("the store has not answered since the node started"))
    }
}

/// Notifies twice, because another node may still answer with the goals in its cache.
async fn renew_live_answers(changes: Arc<ChangeNotifier>, site: String) {
    changes.mark(std::iter::once(site.as_str()), &[]);
    tokio::time::sleep(CACHE_TTL).await;
    changes.mark(std::iter::once(site.as_str()), &[]);
}

#[tonic::async_trait]
impl v1::note_store_server::NoteStore for NoteService {
    async fn exchange(&self, request: Request<v1::NotesRequest>) -> Result<Response<v1::NotesReply>, Status> {
        let v1::NotesRequest { site, change } = request.into_inner();
        let (add, delete) = match change {
            Some(Change::Add(note)) => (Some(note), None),
            Some(Change::Delete(id)) => (None, Some(id)),
            None => (None, None),
        };
        let notes = self.apply(&self.notes, RecordRequest { site, add, delete }).await?;
        Ok(Response::new(v1::NotesReply { notes }))
    }

    async fn exchange_goals(
        &self,
        request: Request<v1::GoalsRequest>,
    ) -> Result<Response<v1::GoalsReply>, Status> {
        let v1::GoalsRequest { site, add, delete } = request.into_inner();
        let request = RecordRequest { site, add, delete };
        let changed_site = request.is_change().then(|| request.site.clone());
        let mut goals = self.apply(&self.goals, request).await?;
        for goal in &mut goals {
            goal.name = current_name(goal).to_owned();
            goal.new_name.clear();
        }
        if let Some(site) = changed_site {
            tokio::spawn(renew_live_answers(Arc::clone(&self.changes), site));
        }
        Ok(Response::new(v1::GoalsReply { goals }))
    }

    async fn exchange_shared_links(
        &self,
        request: Request<v1::SharedLinksRequest>,
    ) -> Result<Response<v1::SharedLinksReply>, Status> {
        let v1::SharedLinksRequest { site, add, delete } = request.into_inner();
        let links = self.apply(&self.links, RecordRequest { site, add, delete }).await?;
        Ok(Response::new(v1::SharedLinksReply { links }))
    }

    async fn exchange_sign_outs(
        &self,
        request: Request<v1::SignOutsRequest>,
    ) -> Result<Response<v1::SignOutsReply>, Status> {
        let store = self.store().ok();
        Ok(Response::new(self.sign_outs.exchange(store, request.into_inner(), self.clock.now()).await))
    }

    async fn exchange_deliveries(
        &self,
        request: Request<v1::DeliveriesRequest>,
    ) -> Result<Response<v1::Deliveries>, Status> {
        let v1::DeliveriesRequest { alert, replace } = request.into_inner();
        let stored = match replace {
            Some(new) => deliveries::write(self.store()?, &alert, &new).await.map(|()| new),
            None => deliveries::read(self.store()?, &alert).await,
        };
        stored.map(Response::new).map_err(|error| Status::unavailable(error.to_string()))
    }
}
