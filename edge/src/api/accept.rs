//! Acceptance of a parsed post, in any format.
//!
//! All steps run before the only wait, so a waiting post needs nothing of its request.

use crate::api::address::Client;
use crate::api::http::AppState;
use crate::api::refusal::{self, RefusalReason};
use crate::event::RequestContext;
use crate::event::place::Place;
use crate::intake::{Confirmation, IntakeRules, TakeError};
use crate::post::post_result::{JudgedPost, PostResult};
use crate::post::refused_events::RefusedElement;
use crate::post::retries::{Arrival, Attempt, Earlier, PostKey};
use crate::post::{Post, PostedEvent, UnreadableEvent};
use crate::visits::{Placed, ToldVisits};
use axum::http::header::USER_AGENT;
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use bytes::Bytes;
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::events::post::recent::PostHash;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::enrich::{ClientHints, PREFETCH_HEADERS, means_prefetch};
use tidemark_model::data::web::visits::VisitChange;
use tidemark_server::http_error::ApiError;
use tokio::time::Instant;

const BRANDS: HeaderName = HeaderName::from_static("sec-ch-ua");
const PLATFORM: HeaderName = HeaderName::from_static("sec-ch-ua-platform");

/// Post whose result holds as soon as its events are stored.
#[must_use]
pub(crate) struct TakenPost<'a> {
    pub(super) result: PostResult,
    /// `None` if the post is ignored, or has counted before.
    queued: Option<Box<QueuedEvents<'a>>>,
    /// `None` if the post is ignored.
    attempt: Option<Attempt<'a>>,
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
        let Some(queued) = self.queued else { return Ok((self.result, self.attempt)) };
        let app = queued.app;
        if let Err(error) = queued.confirmation.stored().await {
            return Err(app.not_stored(error, &queued.site, queued.changes));
        }
        app.refused.add(&queued.site, queued.refused, queued.now);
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
        let Post { site, sent_ms, id, events, trail, asks_for_visit, may_hold_sales } = post;
        let asks_for_visit = asks_for_visit && !events.iter().flatten().any(PostedEvent::is_relayed);
        if self.is_not_tracked(headers) {
            return Ok(self.ignore(RefusalReason::DO_NOT_TRACK, PostResult::default()));
        }
        let name = self.site(&site)?;
        let site = name.as_str();
        let agent = headers.get(USER_AGENT).map_or(&b""[..], HeaderValue::as_bytes);
        let hints = ClientHints { brands: hint(headers, &BRANDS), platform: hint(headers, &PLATFORM) };
        let now = self.clock.now();
        let rules = self.intake.rules();
        // Without the rules of nodes, the events are not accepted anyway.
        let times = rules.status.clone().unwrap_or_else(|_| TimeRules::of_producers());
        let reported = client
            .is_proxied
            .then(|| Place::from_headers(headers, client.address, self.proxies.header.as_ref()))
            .flatten();
        let place = self.builder.places.find(client.address, reported.as_ref());
        let context = RequestContext {
            site,
            address: client.address,
            place: place.as_ref(),
            is_prefetch: is_prefetch(headers),
            agent,
            hints,
            sent_ms,
            now,
            times,
            is_retry: false,
        };
        let key = || post_key(id.as_deref(), &content, &context);
        // An early return drops `counted` first, so that the attempt knows that it has failed.
        let (attempt, counted) = match self.retries.begin(site, key(), Arrival { now, times }) {
            Ok((attempt, counted)) => (attempt, counted.with_events(&events)),
            Err(Earlier::Counted(Arrival { now, times })) => {
                let first = RequestContext { now, times, is_retry: true, ..context };
                let judged = JudgedPost::new(events, &first, &self.builder, &rules)?;
                let attempt = Some(self.retries.repeat(site, key(), Arrival { now, times }));
                return Ok(TakenPost { attempt, ..self.ignore(RefusalReason::REPEATED, judged.result) });
            }
            Err(Earlier::InProgress) => return Err(self.in_progress()),
        };
        let started = Instant::now();
        let JudgedPost { mut result, mut events, visits, refused, .. } =
            self.admit(events, &context, &rules)?;
        let trail = trail.map(|trail| self.visits.trail(trail, &self.builder, &context, &rules.own_defaults));
        let told = ToldVisits { by_event: visits, trail, asks_for_visit };
        let Placed { changes, doubts } = self.visits.place(site, &mut events, told, now, &mut result);
        for (dimension, values) in
            self.new_values.cap(&mut events, site, client.address, now, rules.schema.as_deref())
        {
            self.metrics.values_capped.add(values);
            self.warnings.new_values(site, &dimension);
            result.ignored.insert(dimension);
        }
        let held = if may_hold_sales && events.iter().any(|event| !event.id.is_empty()) {
            self.intake.admission.hold(&mut events, doubts, &context)
        } else {
            Vec::new()
        };
        let confirmation = match self.intake.take(events, held, &rules, started, counted) {
            Ok(confirmation) => confirmation,
            Err(error) => return Err(self.not_stored(error, site, changes)),
        };
        let queued = QueuedEvents { app: self, site: name, now, started, confirmation, changes, refused };
        Ok(TakenPost { result, queued: Some(Box::new(queued)), attempt: Some(attempt) })
    }

    /// Checks the site and the rates, and builds the events.
    fn admit(
        &self,
        posted: Vec<Result<PostedEvent<'_>, UnreadableEvent>>,
        context: &RequestContext<'_>,
        rules: &IntakeRules,
    ) -> Result<JudgedPost, ApiError> {
        rules.check_deliverable(context.site)?;
        self.admit_address(context.address, posted.len())?;
        let site_rate = self.site_rates.take(context.site, posted.len() as f64, context.now);
        site_rate.map_err(|after| refusal::over_rate(RefusalReason::SITE_RATE, "site", after))?;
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
        TakenPost { result, queued: None, attempt: None }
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
        self.visits.undo(site, changes);
        match error {
            TakeError::Lost(_) => RefusalReason::LOST.refuse(error),
            TakeError::Busy | TakeError::Full(_) | TakeError::NotReady | TakeError::Late(_) => {
                refusal::unavailable(error)
            }
        }
    }
}

fn post_key(id: Option<&str>, content: &Bytes, context: &RequestContext<'_>) -> PostKey {
    let RequestContext { site, address, agent, .. } = context;
    match id {
        Some(id) => PostKey::Id(PostHash::of_key(site.as_bytes(), id.as_bytes())),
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
