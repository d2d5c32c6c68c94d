//! Updates for one subscriber.
//!
//! Owns: the answer that the subscriber has, and its difference to the newest answer.
//! Does not own: the newest answer (`live::upstream`), the wire formats (`grpc`, `http::watch`).

use super::error::SubscriptionError;
use super::upstream::{AnswerVersion, Upstream, UpstreamState};
use crate::permit::Permit;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::query::change::{diff, resume};
use tidemark_proto::v1;
use tidemark_server::net::listener::OpenStream;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

/// Maximum time between two updates. A heartbeat shows the subscriber that the connection is alive.
const HEARTBEAT: Duration = Duration::from_secs(10);

pub(crate) struct FeedUpdate {
    /// Answer that the subscriber has after the update.
    pub(crate) version: Arc<AnswerVersion>,
    pub(crate) content: UpdateContent,
}

pub(crate) enum UpdateContent {
    /// The whole answer.
    Answer,
    /// The change from the previous version, as stored in the new one. Nearly all updates are of this kind.
    VersionChange,
    /// A change that was computed for this subscriber.
    Change(Box<v1::Change>),
}

impl FeedUpdate {
    pub(crate) fn to_wire(&self, subscription: u32) -> v1::Update {
        use v1::update::Kind;
        let version = &self.version;
        let kind = match &self.content {
            UpdateContent::Answer => {
                Kind::Answer(v1::Answer { facts: version.facts_now(), ..version.answer.clone() })
            }
            UpdateContent::VersionChange => Kind::Change(version.change.clone().unwrap_or_default()),
            UpdateContent::Change(change) => Kind::Change((**change).clone()),
        };
        v1::Update { subscription, kind: Some(kind), resume: version.resume_token.clone() }
    }
}

/// Updates of one subscription.
pub(crate) struct Feed {
    upstream: Arc<Upstream>,
    state: watch::Receiver<UpstreamState>,
    /// Version that the subscriber has.
    current: Option<Arc<AnswerVersion>>,
    /// Token of the last answer that the subscriber received over an earlier connection.
    resume_token: String,
    updated_at: Instant,
    shutdown: CancellationToken,
    _permits: (Permit, Option<OpenStream>),
}

impl Feed {
    pub(super) fn new(
        upstream: Arc<Upstream>,
        resume_token: String,
        permits: (Permit, Option<OpenStream>),
        shutdown: &CancellationToken,
    ) -> Self {
        let mut state = upstream.state.clone();
        // An existing answer is new to this subscriber.
        state.mark_changed();
        let updated_at = Instant::now();
        let shutdown = shutdown.clone();
        Self { upstream, state, current: None, resume_token, updated_at, shutdown, _permits: permits }
    }

    /// Waits for the next update. Cancellation-safe.
    ///
    /// # Errors
    /// If the subscription has ended.
    pub(crate) async fn next(&mut self) -> Result<FeedUpdate, SubscriptionError> {
        loop {
            tokio::select! {
                biased;
                () = self.shutdown.cancelled() => return Err(SubscriptionError::Stopping),
                changed = self.state.changed() => {
                    if changed.is_err() {
                        return Err(SubscriptionError::Stopping);
                    }
                }
                () = sleep_until(self.updated_at + HEARTBEAT), if self.current.is_some() => {
                    if let Some(version) = self.current.clone() {
                        let change = v1::Change { facts: version.facts_now(), ..v1::Change::default() };
                        return Ok(self.update(version, UpdateContent::Change(Box::new(change))));
                    }
                }
            }
            let state = self.state.borrow_and_update().clone();
            match state {
                UpstreamState::Pending => {}
                UpstreamState::Answered(version) => {
                    let content = self.content_for(&version);
                    return Ok(self.update(version, content));
                }
                UpstreamState::Ended(error) => return Err(error),
            }
        }
    }

    fn content_for(&self, version: &AnswerVersion) -> UpdateContent {
        match &self.current {
            Some(current) if current.number + 1 == version.number => UpdateContent::VersionChange,
            // A slow subscriber skips versions.
            Some(current) => UpdateContent::Change(Box::new(diff(&current.answer, &version.answer))),
            None => match resume(&self.resume_token, self.upstream.fingerprint, &version.answer) {
                Some(change) => {
                    let facts = version.facts_now();
                    UpdateContent::Change(Box::new(v1::Change { facts, ..change }))
                }
                None => UpdateContent::Answer,
            },
        }
    }

    fn update(&mut self, version: Arc<AnswerVersion>, content: UpdateContent) -> FeedUpdate {
        self.updated_at = Instant::now();
        self.current = Some(Arc::clone(&version));
        FeedUpdate { version, content }
    }
}
