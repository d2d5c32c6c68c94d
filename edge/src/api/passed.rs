//! Posts on their way to the [owner of their site](crate::peers): at the edge that passes them on, and at the owner.

use crate::api::accept::ReceivedPost;
use crate::api::http::AppState;
use crate::api::refusal;
use crate::peers::Peer;
use crate::peers::message::{self, Call, Outcome, Reply};
use crate::post::post_result::PostResult;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures::future::join_all;
use std::sync::Arc;
use tidemark_server::http_error::ApiError;
use tidemark_server::work;
use tidemark_server::work::budget::{Owner, Reservation};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

/// Owners that a post is passed to, before this edge places it itself.
const ATTEMPTS: usize = 3;

/// Post that waits for the reply of another edge.
pub(super) struct PassedPost<'a> {
    app: &'a AppState,
    site: String,
    encoded: Bytes,
    outcome: oneshot::Receiver<Outcome>,
    _memory: Reservation,
}

impl<'a> PassedPost<'a> {
    pub(super) fn new(
        app: &'a AppState,
        site: String,
        post: &ReceivedPost<'_>,
        owner: &Peer,
    ) -> Result<Self, ApiError> {
        let mut encoded = Vec::with_capacity(1 << 10);
        postcard::to_extend(post, &mut encoded).map_err(refusal::unavailable)?;
        let memory = app.passing.reserve(&Owner::site(&site), encoded.capacity() as u64);
        let memory = memory.map_err(|_| {
            refusal::unavailable("too many posts wait for another edge: post again in a moment")
        })?;
        let encoded = Bytes::from(encoded);
        Ok(Self { app, site, outcome: owner.pass(encoded.clone()), encoded, _memory: memory })
    }

    /// Waits until an edge has stored the post. If its owner has died with it, the next one knows its id.
    pub(super) async fn stored(mut self) -> Result<PostResult, ApiError> {
        for attempt in 1.. {
            if let Ok(outcome) = (&mut self.outcome).await {
                return outcome.into_result();
            }
            let Some(owner) = self.app.peers.owner(&self.site).filter(|_| attempt < ATTEMPTS) else { break };
            self.outcome = owner.pass(self.encoded.clone());
        }
        let post = postcard::from_bytes(&self.encoded).map_err(refusal::unavailable)?;
        Box::pin(self.app.take_passed(post)).await
    }
}

/// Answers the call of another edge.
pub(super) async fn answer(State(app): State<Arc<AppState>>, request: Request) -> Response {
    let replying = async {
        let caller = message::caller(request.headers(), |caller| app.peers.key_for(caller))?;
        reply(&app, caller, &axum::body::to_bytes(request.into_body(), message::MAX_BYTES).await.ok()?).await
    };
    let Some(sealed) = replying.await else {
        let message = "this route is for the edges of this cluster: send events with POST /v1/collect";
        return ApiError::new(StatusCode::FORBIDDEN, "permission_denied", message).into_response();
    };
    sealed.into_response()
}

/// Answers the calls that come through a node, until the edge stops.
pub(crate) fn answer_relayed(app: &Arc<AppState>, shutdown: CancellationToken) {
    // The intake ends when the routes are dropped.
    let weak = Arc::downgrade(app);
    app.peers.receive_relayed(move |caller, sealed| {
        let app = weak.upgrade().filter(|_| !shutdown.is_cancelled());
        Box::pin(async move { reply(&*app?, caller, &sealed).await })
    });
}

async fn reply(app: &AppState, caller: u64, sealed: &[u8]) -> Option<Vec<u8>> {
    if app.peers.is_refused() {
        return None;
    }
    let key = app.peers.key_for(caller);
    let plain = Bytes::from(message::open(&key, message::CALL, sealed)?);
    let call: Call<'_> = postcard::from_bytes(&plain).ok()?;
    if !call.changes.is_empty() {
        let changes = plain.slice_ref(call.changes);
        let memory = Arc::clone(&app.memory);
        let sites = app.sites.get();
        let now = app.clock.now();
        work::run_sized(changes.len(), move || {
            memory.apply(&changes, now, |site| sites.known(site).is_some())
        })
        .await?;
    }
    let mut rest = if app.peers.note_call(caller, &call) { call.posts } else { &[] };
    let mut posts = Vec::new();
    while !rest.is_empty() {
        let post;
        (post, rest) = postcard::take_from_bytes(rest).ok()?;
        posts.push(app.take_passed(post));
    }
    app.metrics.posts_of_other_edges.add(posts.len() as u64);
    let outcomes = join_all(posts).await.into_iter().map(Outcome::from).collect();
    let reply = Reply { standing: app.peers.standing(), outcomes };
    message::seal(&key, message::REPLY, app.memory.salts.draw().ok()?, &reply)
}
