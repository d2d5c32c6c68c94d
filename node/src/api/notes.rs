//! `NoteStore`: the notes of sites, for coordinators.
//!
//! Owns: the limit on their number, and a cache that keeps polling dashboards away from the store.
//! Does not own: the objects (`tidemark_history::notes`), valid texts and rights (coordinators), sign-outs (`sign_outs`).

use crate::api::sign_outs::SignOutCache;
use crate::committed::history::NodeHistory;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::notes;
use tidemark_history::store::{Store, StoreError};
use tidemark_model::data::time::Clock;
use tidemark_proto::v1;
use tokio::time::Instant;
use tonic::{Request, Response, Status};
use v1::notes_request::Change;

/// Notes of a site. Nodes that add notes at the same moment can exceed it by one each.
const MAX_NOTES: usize = 1_000;
const MAX_CACHED_SITES: usize = 256;
/// Time after which a change through another node is visible.
const CACHE_TTL: Duration = Duration::from_secs(5);

pub(crate) struct NoteService {
    history: Arc<NodeHistory>,
    sign_outs: Arc<SignOutCache>,
    clock: Arc<dyn Clock>,
    sites: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<SiteNotes>>>>,
}

#[derive(Default)]
struct SiteNotes {
    notes: Vec<v1::Note>,
    listed_at: Option<Instant>,
}

impl NoteService {
    pub(crate) fn new(history: Arc<NodeHistory>, clock: Arc<dyn Clock>) -> Self {
        Self { history, clock, sign_outs: Arc::default(), sites: Mutex::default() }
    }

    fn cache_of(&self, site: &str) -> Arc<tokio::sync::Mutex<SiteNotes>> {
        let mut sites = self.sites.lock();
        if sites.len() >= MAX_CACHED_SITES && !sites.contains_key(site) {
            sites.pop_first();
        }
        Arc::clone(sites.entry(site.to_owned()).or_default())
    }
}

#[tonic::async_trait]
impl v1::note_store_server::NoteStore for NoteService {
    async fn exchange(&self, request: Request<v1::NotesRequest>) -> Result<Response<v1::NotesReply>, Status> {
        // Until then the store may be another one, or an empty mount point.
        if self.history.identity().is_none() {
            return Err(Status::unavailable("the store has not answered since the node started"));
        }
        let v1::NotesRequest { site, change } = request.into_inner();
        let store = self.history.store().clone();
        let mut cache = self.cache_of(&site).lock_owned().await;
        // A task of its own fills the cache even if the caller stops waiting for a slow store.
        let exchange = tokio::spawn(async move { cache.exchange(&store, &site, change).await });
        let notes = exchange.await.map_err(|error| Status::internal(error.to_string()))??;
        Ok(Response::new(v1::NotesReply { notes }))
    }

    async fn exchange_sign_outs(
        &self,
        request: Request<v1::SignOutsRequest>,
    ) -> Result<Response<v1::SignOutsReply>, Status> {
        let store = self.history.identity().map(|_| self.history.store());
        Ok(Response::new(self.sign_outs.exchange(store, request.into_inner(), self.clock.now()).await))
    }
}

impl SiteNotes {
    async fn exchange(
        &mut self,
        store: &Store,
        site: &str,
        change: Option<Change>,
    ) -> Result<Vec<v1::Note>, Status> {
        let unavailable = |error: StoreError| Status::unavailable(error.to_string());
        if change.is_some() || self.listed_at.is_none_or(|at| at.elapsed() >= CACHE_TTL) {
            self.notes = notes::read(store, site, &self.notes).await.map_err(unavailable)?;
            self.listed_at = Some(Instant::now());
        }
        match change {
            Some(Change::Add(note)) => {
                let note = v1::Note { id: notes::id_of(&note), ..note };
                if self.notes.iter().all(|other| other.id != note.id) {
                    if self.notes.len() >= MAX_NOTES {
                        let message = format!("the site has {MAX_NOTES} notes: delete some");
                        return Err(Status::failed_precondition(message));
                    }
                    notes::write(store, site, &note).await.map_err(unavailable)?;
                    self.notes.push(note);
                }
            }
            Some(Change::Delete(id)) => {
                if let Some(at) = self.notes.iter().position(|note| note.id == id) {
                    notes::delete(store, site, &self.notes[at]).await.map_err(unavailable)?;
                    self.notes.remove(at);
                }
            }
            None => {}
        }
        self.notes.sort_by(|a, b| (a.time_ms, &a.text).cmp(&(b.time_ms, &b.text)));
        Ok(self.notes.clone())
    }
}
