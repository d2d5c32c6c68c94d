//! Acceptance of a parsed post, in any format.
//!
//! All steps run before the only wait, so a waiting post needs nothing of its request.

use crate::api::address::Client;
use crate::api::http::AppState;
use crate::api::passed::PassedPost;
use crate::api::refusal::{self, RefusalReason};
use crate::event::RequestContext;
use crate::event::place::Place;
use crate::intake::{Confirmation, IntakeRules, TakeError};
use crate::peers::message::as_bytes;
use crate::post::post_result::{JudgedPost, PostResult};
use crate::post::refused_events::RefusedElement;
use crate::post::retries::{Arrival, Attempt, Earlier, PostKey, PostSender};
use crate::post::{Post, PostedEvent, UnreadableEvent};
use crate::readers::{Changes, ReaderMemory};
use crate::visits::{Placed, ToldVisits};
use axum::http::header::USER_AGENT;
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use bytes::Bytes;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::events::post::recent::PostHash;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::enrich::{ClientHints, PREFETCH_HEADERS, means_prefetch};
use tidemark_model::data::web::visits::VisitChange;
use tidemark_server::http_error::ApiError;
use tokio::time::Instant;

const BRANDS: HeaderName = HeaderName::from_static("sec-ch-ua");
const PLATFORM: HeaderName = HeaderName::from_static("sec-ch-ua-platform");

/// A post, with all that its owner needs of its request.
#[derive(Deserialize, Serialize)]
pub(super) struct ReceivedPost<'a> {
    post: Post<'a>,
    /// Edge that has got the request.
    edge: u64,
    /// Set if the post has no id, and that edge passes it on. It may do so twice.
    pass: Option<(u64, u64)>,
    address: IpAddr,
    place: Option<Place>,
    #[serde(serialize_with = "as_bytes")]
    agent: &'a [u8],
    brands: &'a str,
    platform: &'a str,
    is_prefetch: bool,
    /// False if that edge has no rate for addresses, as one for a site's own servers.
    limits_values: bool,
    /// By this, a retry of a post without an id is recognised. It may be empty.
    #[serde(serialize_with = "as_bytes")]
    content: &'a [u8],
}

/// Post whose result holds as soon as its events are stored.
#[must_use]
pub(crate) struct TakenPost<'a> {
    pub(super) result: PostResult,
    /// `None` if the post is ignored, or has counted before.
    pending: Option<Box<Pending<'a>>>,
    /// `None` if the post is ignored, or another edge has it.
    attempt: Option<Attempt<'a>>,
}

enum Pending<'a> {
    Queued(QueuedEvents<'a>),
    Passed(PassedPost<'a>),
}

struct QueuedEvents<'a> {
    app: &'a AppState,
    site: String,
    now: EventTime,
    started: Instant,
    confirmation: Confirmation,
    changes: Vec<VisitChange>,
    refused: Vec<(u32, RefusedElement)>,
}

impl<'a> TakenPost<'a> {
    /// Waits until the events are stored.
    pub(crate) async fn stored(self) -> Result<PostResult, ApiError> {
        let (result, attempt) = self.stored_unconfirmed().await?;
        if let Some(attempt) = attempt {
            attempt.succeed();
        }
        Ok(result)
    }

    /// Same for one of several posts of a request. Its attempt succeeds only if the sender need not repeat the request.
    pub(crate) async fn stored_unconfirmed(self) -> Result<(PostResult, Option<Attempt<'a>>), ApiError> {
        let queued = match self.pending.map(|pending| *pending) {
            None => return Ok((self.result, self.attempt)),
            Some(Pending::Queued(queued)) => queued,
            Some(Pending::Passed(passed)) => {
                let mut result = Box::pin(passed.stored()).await?;
                result.ignored.extend(self.result.ignored);
                return Ok((result, None));
            }
        };
        let app = queued.app;
        if let Err(error) = queued.confirmation.stored().await {
            return Err(app.not_stored(error, &queued.site, queued.changes));
        }
        app.refused.add(&queued.site, queued.refused, queued.now);
        if self.result.accepted > 0 {
            app.peers.note_event(queued.now);
        }
        app.metrics.events_taken.add(self.result.accepted as u64);
        app.metrics.safe_seconds.observe(queued.started.elapsed());
        Ok((self.result, self.attempt))
    }
}

impl AppState {
    /// Accepts a post, unless it is a retry of one that counts. A post without an id is recognised by `content`, if there is any.
    pub(crate) fn take(
        &self,
        post: Post<'_>,
        client: Client,
        headers: &HeaderMap,
        content: Bytes,
    ) -> Result<TakenPost<'_>, ApiError> {
        if self.is_not_tracked(headers) {
            return Ok(self.ignore(RefusalReason::DO_NOT_TRACK, PostResult::default()));
        }
        let site = self.site(&post.site)?;
        let reported = self.proxies.place(client, headers);
        let owner = self.peers.owner(&site);
        if owner.is_some() {
            self.peers.note_event(self.clock.now());
        }
        let received = ReceivedPost {
            pass: (owner.is_some() && post.id.is_none()).then(|| self.peers.next_pass()),
            content: if post.id.is_none() { &content } else { &[] },
            post,
            edge: self.peers.id(),
            address: client.address,
            place: self.builder.places.find(client.address, reported.as_ref()),
            agent: headers.get(USER_AGENT).map_or(&b""[..], HeaderValue::as_bytes),
            brands: hint(headers, &BRANDS),
            platform: hint(headers, &PLATFORM),
            is_prefetch: is_prefetch(headers),
            limits_values: self.new_values.has_limit(),
        };
        let Some(owner) = owner else {
            return self
                .place(site, received, &content, |site, events| self.admit(site, client.address, events));
        };
        self.admit(&site, client.address, received.post.events.len())?;
        let passed = PassedPost::new(self, site, &received, &owner)?;
        Ok(TakenPost {
            result: PostResult::default(),
            pending: Some(Box::new(Pending::Passed(passed))),
            attempt: None,
        })
    }

    /// Accepts a post that an edge has admitted already. Only the wait for its events is left to the future.
    pub(super) fn take_passed<'a>(
        &'a self,
        received: ReceivedPost<'_>,
    ) -> BoxFuture<'a, Result<PostResult, ApiError>> {
        let content = Bytes::copy_from_slice(received.content);
        let taken = self
            .site(&received.post.site)
            .and_then(|site| self.place(site, received, &content, |_, _| Ok(())));
        Box::pin(async move { taken?.stored().await })
    }

    /// Counts a post at this edge. `admit` gets its site and its number of events, unless it is a retry.
    fn place(
        &self,
        name: String,
        received: ReceivedPost<'_>,
        content: &Bytes,
        admit: impl FnOnce(&str, usize) -> Result<(), ApiError>,
    ) -> Result<TakenPost<'_>, ApiError> {
        let ReceivedPost {
            post,
            edge,
            pass,
            address,
            place,
            agent,
            brands,
            platform,
            is_prefetch,
            limits_values,
            ..
        } = received;
        let Post { sent_ms, id, events, trail, asks_for_visit, may_hold_sales, .. } = post;
        let asks_for_visit = asks_for_visit && !events.iter().flatten().any(PostedEvent::is_relayed);
        let ReaderMemory { visits, retries, .. } = &*self.memory;
        let site = name.as_str();
        let now = self.clock.now();
        let rules = self.intake.rules();
        // Without the rules of nodes, the events are not accepted anyway.
        let times = rules.status.clone().unwrap_or_else(|_| TimeRules::of_producers());
        let context = RequestContext {
            site,
            address,
            place: place.as_ref(),
            is_prefetch,
            agent,
            hints: ClientHints { brands, platform },
            sent_ms,
            now,
            times,
            is_retry: false,
        };
        let sender = id.as_deref().map(|id| (id, PostSender::new(edge, &events)));
        let key = || post_key(sender, content, &context);
        // An early return drops `counted` first, so that the attempt knows that it has failed.
        let begun = retries.begin(site, key(), Arrival { now, times }).and_then(|(attempt, mut counted)| {
            if let Some((run, number)) = pass {
                retries.identify(
                    site,
                    PostHash::of_key(&run.to_be_bytes(), &number.to_be_bytes()),
                    &mut counted,
                )?;
            }
            Ok((attempt, counted))
        });
        let (attempt, counted) = match begun {
            Ok(begun) => begun,
            Err(Earlier::Counted(Arrival { now, times })) => {
                let first = RequestContext { now, times, is_retry: true, ..context };
                let judged = JudgedPost::new(events, &first, &self.builder, &rules)?;
                let attempt = Some(retries.repeat(site, key(), Arrival { now, times }));
                return Ok(TakenPost { attempt, ..self.ignore(RefusalReason::REPEATED, judged.result) });
            }
            Err(Earlier::InProgress) => return Err(self.in_progress()),
        };
        let started = Instant::now();
        rules.check_deliverable(site)?;
        admit(site, events.len())?;
        let JudgedPost { mut result, mut events, visits: by_event, refused, .. } =
            self.judge(events, &context, &rules)?;
        let trail = trail.map(|trail| visits.trail(trail, &self.builder, &context, &rules.own_defaults));
        let told = ToldVisits { by_event, trail, asks_for_visit };
        let Placed { changes, doubts } = visits.place(site, &mut events, told, now, &mut result);
        let capped = limits_values
            .then(|| self.new_values.cap(&mut events, site, address, now, rules.schema.as_deref()));
        for (dimension, values) in capped.into_iter().flatten() {
            self.metrics.values_capped.add(values);
            self.warnings.new_values(site, &dimension);
            result.ignored.insert(dimension);
        }
        let held = if may_hold_sales && events.iter().any(|event| !event.id.is_empty()) {
            self.intake.admission.hold(&mut events, doubts, &context)
        } else {
            Vec::new()
        };
        let mut logged = Changes::new(site);
        for change in &changes {
            logged.add_visit(&change.after);
        }
        if let Some(post) = counted.as_counted() {
            logged.add_post(&post);
        }
        let confirmation = match self.intake.take(events, held, logged, &rules, started, counted) {
            Ok(confirmation) => confirmation,
            Err(error) => return Err(self.not_stored(error, site, changes)),
        };
        let queued = QueuedEvents { app: self, site: name, now, started, confirmation, changes, refused };
        Ok(TakenPost { result, pending: Some(Box::new(Pending::Queued(queued))), attempt: Some(attempt) })
    }

    /// Checks the rates. They are those of the edge that has got the request.
    fn admit(&self, site: &str, address: IpAddr, events: usize) -> Result<(), ApiError> {
        self.admit_address(address, events)?;
        let site_rate = self.site_rates.take(site, events as f64, self.clock.now());
        site_rate.map_err(|after| refusal::over_rate(RefusalReason::SITE_RATE, "site", after))
    }

    /// Builds the events.
    fn judge(
        &self,
        posted: Vec<Result<PostedEvent<'_>, UnreadableEvent>>,
        context: &RequestContext<'_>,
        rules: &IntakeRules,
    ) -> Result<JudgedPost, ApiError> {
        let mut judged = JudgedPost::new(posted, context, &self.builder, rules)?;
        for (_, element) in &judged.refused {
            if matches!(element, RefusedElement::Unreadable(..)) {
                self.metrics.events_unreadable.inc();
            }
        }
        if judged.has_ignored_address {
            self.metrics.requests_refused.with([RefusalReason::IGNORED_ADDRESS.name]).inc();
        }
        // Copies go to the first nodes only.
        judged.refused.retain(|_| !rules.foreign.is_bound(context.site));
        if let Some(name) = judged.bot {
            self.warnings.bot(name);
        }
        Ok(judged)
    }

    fn ignore(&self, reason: RefusalReason, result: PostResult) -> TakenPost<'_> {
        self.metrics.requests_refused.with([reason.name]).inc();
        TakenPost { result, pending: None, attempt: None }
    }

    /// Refuses a retry while the outcome of the first attempt is unknown, which may wait for a full spool.
    fn in_progress(&self) -> ApiError {
        match self.intake.check() {
            Ok(_) => refusal::unavailable("an equal post is still in progress: post again in a moment"),
            Err(error) => refusal::unavailable(error),
        }
    }

    fn not_stored(&self, error: TakeError, site: &str, changes: Vec<VisitChange>) -> ApiError {
        // The sender posts the same events again.
        self.memory.visits.undo(site, changes);
        match error {
            TakeError::Lost(_) => RefusalReason::LOST.refuse(error),
            TakeError::Busy | TakeError::Full(_) | TakeError::NotReady | TakeError::Late(_) => {
                refusal::unavailable(error)
            }
        }
    }
}

fn post_key(id: Option<(&str, PostSender)>, content: &Bytes, context: &RequestContext<'_>) -> PostKey {
    let RequestContext { site, address, agent, .. } = context;
    match id {
        Some((id, sender)) => PostKey::Id(PostHash::of_key(site.as_bytes(), id.as_bytes()), sender),
        None if content.is_empty() => PostKey::None,
        None => PostKey::Content {
            sender: [format!("{address} ").as_bytes(), agent].concat(),
            body: content.clone(),
        },
    }
}

fn is_prefetch(headers: &HeaderMap) -> bool {
    headers
        .iter()
        .any(|(name, value)| PREFETCH_HEADERS.contains(&name.as_str()) && means_prefetch(value.as_bytes()))
}

fn hint<'a>(headers: &'a HeaderMap, name: &HeaderName) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}
