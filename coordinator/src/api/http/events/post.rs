//! `POST /v1/events`.

use super::identity::GivenIdentity;
use crate::api::http::app_state::AppState;
use crate::cluster::fanout::Deadline;
use crate::events::admission::ReceivedPost;
use crate::events::event_forwarder::{BatchIdentity, DedupKey, FailedPost, PostError};
use crate::events::event_json::{BodyError, EventBody};
use crate::metrics::post_outcome;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri};
use axum::{Extension, Json};
use serde::Serialize;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::events::event_ref::EventRef;
use tidemark_model::data::events::post::RejectedElement;
use tidemark_model::data::events::rejection::explain;
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::http_error::ApiError;
use tidemark_server::request_body::RequestBody;
use tonic::Code;
use v1::{Reason, RefusalReason};

/// Time after which to retry a valid post that was not accepted.
const RETRY: Duration = Duration::from_secs(1);

/// Maximum number of invalid elements with an error message in the response. Further ones have the reason only.
const MAX_MESSAGES: usize = 100;

#[derive(Debug, Default, Serialize)]
pub(crate) struct Reply {
    accepted: u32,
    duplicate: u32,
    /// Ascending by index.
    rejected: Vec<RejectedElement>,
    ignored: Vec<IgnoredName>,
}

#[derive(Debug, Serialize)]
struct IgnoredName {
    name: String,
    why: String,
    events: u32,
}

pub(crate) async fn post(
    State(app): State<Arc<AppState>>,
    Extension(caller): Extension<Caller>,
    uri: Uri,
    headers: HeaderMap,
    body: RequestBody,
) -> Result<Json<Reply>, ApiError> {
    let reply = match GivenIdentity::of(&uri, &headers) {
        Ok(given) => accept(&app, &caller, given, may_be_json(&headers), body).await,
        Err(error) => Err(error),
    };
    match &reply {
        Ok(reply) => {
            app.metrics.http_posts.with([post_outcome::TAKEN]).inc();
            app.metrics.http_events_accepted.add(reply.accepted.into());
            app.metrics.http_events_duplicate.add(reply.duplicate.into());
            for rejected in &reply.rejected {
                app.metrics.http_events_rejected.with([&rejected.reason]).inc();
            }
        }
        Err(error) if error.retry_after.is_some() => {
            app.metrics.http_posts.with([post_outcome::UNAVAILABLE]).inc()
        }
        Err(_) => app.metrics.http_posts.with([post_outcome::INVALID]).inc(),
    }
    reply.map(Json)
}

pub(crate) async fn post_as_member(app: &AppState, body: String) -> Result<serde_json::Value, ApiError> {
    let body = RequestBody::new(&HeaderMap::new(), body.into());
    Ok(serde_json::json!(accept(app, &Caller::Member, GivenIdentity::None, true, body).await?))
}

/// Returns false if a post claims to have another type than JSON, as `curl -d` does for every body.
fn may_be_json(headers: &HeaderMap) -> bool {
    let media_type = headers.get(CONTENT_TYPE).map_or(&b""[..], HeaderValue::as_bytes);
    let media_type = String::from_utf8_lossy(media_type).to_ascii_lowercase();
    media_type.is_empty() || media_type.contains("json") || media_type.starts_with("text/plain")
}

async fn accept(
    app: &AppState,
    caller: &Caller,
    given: GivenIdentity,
    may_be_json: bool,
    body: RequestBody,
) -> Result<Reply, ApiError> {
    let ReceivedPost { memory: _memory, bytes, parsed } = app.events.admission.receive(body, caller).await?;
    let mut body = match parsed.and_then(|body| if may_be_json { Ok(body) } else { body.checked() }) {
        Ok(body) => body,
        Err(error) => {
            if matches!(error, BodyError::Malformed(_) | BodyError::NotJson(_)) {
                let identity = given.identity_without_events(app, caller, &bytes);
                app.refused.add_malformed(&bytes, identity, error.to_string());
            }
            return Err(error.into());
        }
    };
    let given = given.or_id(body.id.take());
    body.retain_allowed(|site| caller.may_send(site));
    if body.events.is_empty() {
        app.refused.add_post(&body, given.identity_without_events(app, caller, &bytes), caller);
        return Ok(reply(v1::BatchAck::default(), &body));
    }
    if matches!(caller, Caller::Token(_)) {
        // Nodes see only the coordinator, and must know which orders no stranger may cancel.
        for event in body.events.iter_mut().filter(|event| !event.id.is_empty()) {
            event.set_order_sender(v1::OrderSender::Token);
        }
    }
    let _permit = app.events.admission.admit(&body, caller)?;
    // The time for nodes begins here, so that no work starts without the time to finish it.
    let deadline = Deadline::after(app.events.timeout);
    let is_sealed_on_receipt = given.is_sealed_on_receipt();
    let may_change_sites = matches!(caller, Caller::Token(_)) && given != GivenIdentity::None;
    let (key, sealed_at) = match given {
        GivenIdentity::Batch(given) => {
            let identity = given.identity(app.events.now());
            let sent =
                app.events.send(&mut body, identity, is_sealed_on_receipt, may_change_sites, deadline).await;
            let ack =
                sent.map_err(|post| not_acknowledged(post, identity.repeat_path(is_sealed_on_receipt)))?;
            app.events.acknowledged(&DedupKey::Body(caller.clone(), bytes), identity);
            app.refused.add_post(&body, identity, caller);
            return Ok(reply(ack, &body));
        }
        GivenIdentity::Key { key, sealed_at } => {
            (DedupKey::of_key(caller, &key, &body.events[0].site), sealed_at)
        }
        GivenIdentity::None => (DedupKey::Body(caller.clone(), bytes), None),
    };
    let mut running = app.events.begin(key, caller, &body.events);
    running.identity.sealed_at = sealed_at.unwrap_or(running.identity.sealed_at);
    if running.is_resumed {
        app.metrics.http_posts_resumed.inc();
    }
    match app.events.send(&mut body, running.identity, is_sealed_on_receipt, may_change_sites, deadline).await
    {
        Ok(ack) => {
            app.refused.add_post(&body, running.identity, caller);
            running.settle();
            Ok(reply(ack, &body))
        }
        Err(mut post) => {
            // Events that an earlier attempt counted stay counted.
            post.may_be_counted |= running.is_resumed;
            if running.is_resumed && post.is_sealed_too_long_ago() {
                running.settle();
                return Err(ApiError::of(Code::Unavailable, post.error, Some(RETRY)));
            }
            let may_be_counted = post.may_be_counted;
            let error = not_acknowledged(post, running.identity.repeat_path(is_sealed_on_receipt));
            if !may_be_counted || error.retry_after.is_none() {
                running.settle();
            }
            Err(error)
        }
    }
}

impl GivenIdentity {
    /// Returns the identity of a post whose events are all refused here, for their copies.
    fn identity_without_events(self, app: &AppState, caller: &Caller, body: &bytes::Bytes) -> BatchIdentity {
        let key = match self {
            Self::Batch(given) => return given.identity(app.events.now()),
            Self::Key { key, .. } => DedupKey::of_key(caller, &key, b""),
            Self::None => DedupKey::Body(caller.clone(), body.clone()),
        };
        let running = app.events.begin(key, caller, &[]);
        let identity = running.identity;
        running.settle();
        identity
    }
}

/// Converts an acknowledgement to a response, with the indexes of the body's elements.
fn reply(ack: v1::BatchAck, body: &EventBody) -> Reply {
    let by_node = ack.rejected.iter().map(|rejection| RejectedElement {
        index: body.indexes.get(rejection.index as usize).copied().unwrap_or(rejection.index),
        reason: rejection.reason().name(),
        message: Some(&rejection.message).filter(|message| !message.is_empty()).cloned(),
    });
    let unreadable = body.unreadable.iter().enumerate().map(|(at, (index, error))| RejectedElement {
        index: *index,
        reason: Reason::Unreadable.name(),
        message: (at < MAX_MESSAGES).then(|| error.clone()),
    });
    let not_allowed = body.not_allowed.iter().enumerate().map(|(at, &index)| RejectedElement {
        index,
        reason: Reason::SiteNotAllowed.name(),
        message: body
            .not_allowed_events
            .get(at)
            .map(|event| explain(Reason::SiteNotAllowed, &EventRef::of(event))),
    });
    let mut rejected: Vec<RejectedElement> = by_node.chain(unreadable).chain(not_allowed).collect();
    rejected.sort_by_key(|rejected| rejected.index);

    let by_node = ack.ignored.iter().map(|ignored| IgnoredName {
        name: ignored.name.clone(),
        why: ignored.why().name(),
        events: ignored.events,
    });
    let mut ignored: Vec<IgnoredName> = by_node.collect();
    for (why, names) in [
        ("unknown_field", &body.unknown),
        ("rounded", &body.rounded),
        ("not_finite", &body.not_finite),
        ("needs_smaller_unit", &body.needs_smaller_unit),
        ("not_a_time", &body.not_a_time),
    ] {
        for (name, &events) in names {
            ignored.push(IgnoredName { name: name.clone(), why: why.to_owned(), events });
        }
    }
    Reply { accepted: ack.accepted, duplicate: ack.duplicate, rejected, ignored }
}

impl From<BodyError> for ApiError {
    fn from(error: BodyError) -> Self {
        match error {
            BodyError::Empty => Self { code: "empty".into(), ..Self::invalid(error) },
            BodyError::TooMany(_) => Self::too_large(error),
            BodyError::Malformed(_) | BodyError::NotJson(_) => Self::invalid(error),
        }
    }
}

impl From<PostError> for ApiError {
    fn from(error: PostError) -> Self {
        match &error {
            PostError::NoMembers | PostError::Unacknowledged { .. } => {
                Self::of(Code::Unavailable, error, Some(RETRY))
            }
            PostError::Refused(refusal) => refused(refusal),
        }
    }
}

fn refused(refusal: &v1::Refusal) -> ApiError {
    let asked = (refusal.retry_after_ms > 0).then(|| Duration::from_millis(refusal.retry_after_ms.into()));
    let (status, retry_after) = match refusal.reason() {
        RefusalReason::Overloaded | RefusalReason::OverQuota => {
            (StatusCode::TOO_MANY_REQUESTS, asked.or(Some(RETRY)))
        }
        RefusalReason::OwnerUnavailable | RefusalReason::OwnersDiffer | RefusalReason::TooFewOwners => {
            (StatusCode::SERVICE_UNAVAILABLE, asked.or(Some(RETRY)))
        }
        RefusalReason::TooLarge => (StatusCode::PAYLOAD_TOO_LARGE, asked),
        _ => (StatusCode::BAD_REQUEST, asked),
    };
    ApiError { retry_after, ..ApiError::new(status, refusal.reason().name(), &refusal.message) }
}

/// Returns the error for a post that no node acknowledged. If some events may be counted, it includes the path at which the same body counts once.
fn not_acknowledged(post: FailedPost, path: String) -> ApiError {
    let mut error = ApiError::from(post.error);
    if post.may_be_counted && error.retry_after.is_some() {
        error.message.push_str(&format!(". Repeat the same body at {path} and it counts once"));
        error.repeat_at = Some(path);
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::events::event_json;
    use tidemark_model::data::blocks::block::ProducerId;
    use tidemark_model::data::time::EventTime;

    #[test]
    fn indexes_are_those_of_the_body_and_ascend() {
        let body = event_json::read(b"{}\nbad\n{}\n7\n{}").unwrap();
        let rejection = |index, reason: Reason| v1::Rejection {
            index,
            reason: reason.into(),
            message: if reason == Reason::TooLate { "time is".to_owned() } else { String::new() },
        };
        let ack = v1::BatchAck {
            rejected: vec![rejection(0, Reason::MissingSite), rejection(2, Reason::TooLate)],
            ..v1::BatchAck::default()
        };
        let reply = serde_json::to_value(reply(ack, &body)).unwrap();
        let expected = serde_json::json!([
            {"index": 0, "reason": "missing_site"},
            {"index": 1, "reason": "unreadable", "message": "it is not valid JSON: expected value at line 1 column 1, near bad"},
            {"index": 3, "reason": "unreadable", "message": r#"the element is 7: give an event like {"site": "example.com", "url": "/"}"#},
            {"index": 4, "reason": "too_late", "message": "time is"},
        ]);
        assert_eq!(reply["rejected"], expected);
    }

    #[test]
    fn the_status_of_a_refusal_matches_its_remedy() {
        let refusal = |reason: RefusalReason, retry_after_ms| {
            let refusal =
                v1::Refusal { reason: reason.into(), retry_after_ms, message: "m".into(), limit: None };
            let identity =
                BatchIdentity { producer: ProducerId::from_u128(1), seq: 2, sealed_at: EventTime::EPOCH };
            let post = FailedPost { error: PostError::Refused(refusal), may_be_counted: true };
            not_acknowledged(post, identity.repeat_path(false))
        };
        let overloaded = refusal(RefusalReason::Overloaded, 250);
        assert_eq!(
            (overloaded.status, overloaded.code.as_ref()),
            (StatusCode::TOO_MANY_REQUESTS, "overloaded")
        );
        assert_eq!(overloaded.retry_after, Some(Duration::from_millis(250)));
        assert!(overloaded.repeat_at.is_some_and(|path| path.starts_with("/v1/events?producer=")));
        let unavailable = refusal(RefusalReason::OwnerUnavailable, 100);
        assert_eq!(unavailable.status, StatusCode::SERVICE_UNAVAILABLE);
        assert!(unavailable.message.contains("seq=2"), "{}", unavailable.message);
        for reason in [RefusalReason::OwnersDiffer, RefusalReason::TooFewOwners] {
            let passing = refusal(reason, 0);
            assert_eq!((passing.status, passing.retry_after), (StatusCode::SERVICE_UNAVAILABLE, Some(RETRY)));
            assert!(passing.message.contains("seq=2"), "{}", passing.message);
        }
        assert_eq!(refusal(RefusalReason::TooLarge, 0).status, StatusCode::PAYLOAD_TOO_LARGE);
        let seal = refusal(RefusalReason::BadSealTime, 0);
        assert_eq!((seal.status, seal.retry_after), (StatusCode::BAD_REQUEST, None));
        assert_eq!(seal.repeat_at, None, "repeating it does not help");
    }
}
