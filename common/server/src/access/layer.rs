//! Layer that authenticates all requests.

use crate::access::caller::{Caller, Forbidden, Grant};
use crate::access::keyring::{Keyring, TokenRejection};
use crate::access::local::is_local;
use crate::access::metrics::AccessMetrics;
use crate::access::sessions::{SessionRejection, Sessions};
use crate::access::token::TokenId;
use crate::access::{Requirement, revocable_body};
use crate::http_error::ApiError;
use crate::net::link::MEMBER_SECRET;
use crate::net::maybe_tls_stream::PeerInfo;
use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use http::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, COOKIE, WWW_AUTHENTICATE};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, StatusCode};
use std::fmt;
use std::sync::Arc;
use subtle::ConstantTimeEq as _;
use tidemark_model::data::time::Clock;
use tidemark_model::owner::{Role, Settings};
use tonic::{Code, Status};

/// Access control of a process.
#[derive(Clone)]
pub struct Access {
    guard: Option<Arc<Guard>>,
    /// Without a guard, requests that come from another machine are refused.
    is_local: bool,
}

#[derive(Clone)]
struct Guard {
    keyring: Arc<Keyring>,
    clock: Arc<dyn Clock>,
    metrics: AccessMetrics,
    /// Secret that other parts of this process send, if there is no TLS by which members recognise each other.
    secret: Option<String>,
    sessions: Option<Arc<dyn Sessions>>,
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.guard.is_some() { "Access(tokens)" } else { "Access(open)" })
    }
}

impl Access {
    /// No access control: every caller is permitted.
    pub const OPEN: Self = Self { guard: None, is_local: false };

    /// For a port on loopback without tokens: every caller on this machine is permitted, unless it comes through a proxy.
    pub const LOCAL: Self = Self { guard: None, is_local: true };

    /// Requires a token of `keyring`. Members are recognised by TLS or by `secret`.
    pub fn with_tokens(
        keyring: Arc<Keyring>,
        clock: Arc<dyn Clock>,
        metrics: AccessMetrics,
        secret: Option<String>,
    ) -> Self {
        Self {
            guard: Some(Arc::new(Guard { keyring, clock, metrics, secret, sessions: None })),
            ..Self::OPEN
        }
    }

    /// Also accepts the sessions of people, for requests without a token. Open access stays open.
    #[must_use]
    pub fn with_sessions(&self, sessions: Arc<dyn Sessions>) -> Self {
        let with_sessions = |guard: &Guard| Arc::new(Guard { sessions: Some(sessions), ..guard.clone() });
        Self { guard: self.guard.as_deref().map(with_sessions), ..*self }
    }

    /// Returns the permissions of a token that is not in the header `authorization`.
    ///
    /// # Errors
    /// If the token is rejected. Open access knows no token.
    pub fn check_token(&self, token: &str) -> Result<Arc<Grant>, TokenRejection> {
        let guard = self.guard.as_ref().ok_or(TokenRejection::Unknown)?;
        guard.keyring.check(token, guard.clock.now())
    }

    /// Accepts the people and tokens of these settings, in place of those of the last ones.
    pub fn follow(&self, settings: &Settings) {
        if let Some(guard) = &self.guard {
            guard.keyring.replace_stored(settings);
        }
    }

    /// Returns the valid tokens of the file.
    pub fn file_grants(&self) -> Vec<Arc<Grant>> {
        self.guard.iter().flat_map(|guard| guard.keyring.file_grants()).collect()
    }

    /// Returns false if a holder is a token that has ended, or lacks this role on a site.
    pub fn token_keeps_role(&self, holder: &str, role: Role, site: &str) -> bool {
        let Some((guard, id)) = self.guard.as_ref().zip(TokenId::from_holder(holder)) else { return true };
        let grant = guard.keyring.file_grant(&id);
        grant.is_some_and(|grant| grant.roles.get(&role).is_some_and(|sites| sites.include(site)))
    }

    /// Returns true if the token with this id was revoked, or has expired.
    pub fn has_ended(&self, id: &TokenId) -> bool {
        self.guard.as_ref().is_some_and(|guard| guard.keyring.has_ended(id))
    }

    /// Counts a token that a handler rejected.
    pub fn rejected(&self, rejection: TokenRejection) {
        if let Some(guard) = &self.guard {
            guard.metrics.access_refused.with([rejection.label()]).inc();
        }
    }

    /// Returns true if every caller is permitted.
    pub fn is_open(&self) -> bool {
        self.guard.is_none()
    }

    /// Checks a permission before each request of `router`, adds the [`Caller`] to its extensions, and ends the reply with the caller's token.
    /// Open routes get their requests as they came, without a caller.
    pub fn guard(&self, requirement: Requirement, router: Router) -> Router {
        if requirement == Requirement::Open {
            return router;
        }
        router.layer(from_fn_with_state((self.clone(), requirement), guard))
    }

    /// Returns the caller that shows a token for one question, on a path that is open.
    ///
    /// # Errors
    /// If the process has tokens, and this one is not valid for the question. Or if it has none, and the request is not for it to answer.
    pub fn caller_for(&self, request: &Parts, token: &str, question: &str) -> Result<Caller, TokenRejection> {
        let Some(guard) = &self.guard else {
            return if self.is_closed_to(request) {
                Err(TokenRejection::Missing)
            } else {
                Ok(Caller::Anyone)
            };
        };
        let grant = guard.keyring.check_for(token, question, guard.clock.now());
        if let Err(rejection) = &grant {
            guard.metrics.access_refused.with([rejection.label()]).inc();
        }
        grant.map(Caller::Token)
    }

    fn is_closed_to(&self, request: &Parts) -> bool {
        self.is_local && !is_local(request.version, &request.uri, &request.headers)
    }

    /// Counts a request that a handler refused.
    pub fn refused(&self, forbidden: Forbidden) {
        if let Some(guard) = &self.guard {
            guard.metrics.access_refused.with([forbidden.label()]).inc();
        }
    }
}

impl Guard {
    fn caller(&self, request: &Parts) -> Result<Caller, TokenRejection> {
        if request.extensions.get::<PeerInfo>().is_some_and(|other| other.is_member) {
            return Ok(Caller::Member);
        }
        if let (Some(secret), Some(shown)) = (&self.secret, request.headers.get(MEMBER_SECRET)) {
            return if secret.as_bytes().ct_eq(shown.as_bytes()).into() {
                Ok(Caller::Member)
            } else {
                Err(TokenRejection::Unknown)
            };
        }
        let token = bearer(&request.headers).ok_or(TokenRejection::Missing)?;
        self.keyring.check(token, self.clock.now()).map(Caller::Token)
    }
}

/// Returns the token of a request; `None` if there is none, or more than one.
fn bearer(headers: &HeaderMap) -> Option<&str> {
    let mut given = headers.get_all(AUTHORIZATION).iter();
    let first = given.next()?;
    let second = given.next();
    let (scheme, token) = first.to_str().ok().filter(|_| second.is_none())?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

async fn guard(
    State((access, need)): State<(Access, Requirement)>,
    request: Request,
    next: Next,
) -> Response {
    // The coordinator has authenticated a shared link. Its limits hold whatever other credentials the request has, and without tokens too.
    if let link @ Caller::Link(_) = Caller::of(request.extensions()) {
        return match need.check(&link) {
            Ok(()) => revocable_body::end_with(next.run(request).await, link.ended()),
            Err(forbidden) => Denial::of(forbidden).answer(request.headers()),
        };
    }
    let (mut head, body) = request.into_parts();
    if access.is_closed_to(&head) {
        return Denial::NotLocal.answer(&head.headers);
    }
    let Some(guard) = access.guard else {
        head.extensions.insert(Caller::Anyone);
        return next.run(Request::from_parts(head, body)).await;
    };
    let mut has_session = false;
    let caller = match (guard.caller(&head), &guard.sessions) {
        (Err(TokenRejection::Missing), Some(sessions)) => {
            has_session = true;
            sessions.authenticate(&head, need).map(Caller::Token).map_err(Denial::from)
        }
        (caller, _) => caller.map_err(Denial::Unknown),
    };
    let caller = match caller.and_then(|caller| need.check(&caller).map(|()| caller).map_err(Denial::of)) {
        Ok(caller) => caller,
        Err(denial) => {
            guard.metrics.access_refused.with([denial.label()]).inc();
            return denial.answer(&head.headers);
        }
    };
    // Handlers must not see the credentials.
    head.headers.remove(AUTHORIZATION);
    head.headers.remove(MEMBER_SECRET);
    head.headers.remove(COOKIE);
    head.extensions.insert(caller.clone());
    let mut response = next.run(Request::from_parts(head, body)).await;
    // A sender must get the acknowledgements of events that count. Its token ends the request instead (`Caller::while_allowed`).
    if let Caller::Token(grant) = caller
        && need != Requirement::INGEST
    {
        response = revocable_body::end_with(response, grant.ended.clone().cancelled_owned());
    }
    if has_session {
        // Shared caches skip responses to requests with `authorization`, but not those with a cookie.
        response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    }
    response
}

#[derive(Clone, Copy)]
enum Denial {
    Unknown(TokenRejection),
    SessionEnded,
    Forbidden(Forbidden),
    OtherOrigin,
    NoGroup,
    NoMember,
    NotLocal,
}

impl From<SessionRejection> for Denial {
    fn from(rejection: SessionRejection) -> Self {
        match rejection {
            SessionRejection::Token(rejection) => Self::Unknown(rejection),
            SessionRejection::Ended => Self::SessionEnded,
            SessionRejection::OtherOrigin => Self::OtherOrigin,
            SessionRejection::NoGroup => Self::NoGroup,
        }
    }
}

impl Denial {
    fn of(forbidden: Option<Forbidden>) -> Self {
        forbidden.map_or(Self::NoMember, Self::Forbidden)
    }

    fn label(&self) -> &'static str {
        match self {
            Self::Unknown(refused) => refused.label(),
            Self::Forbidden(forbidden) => forbidden.label(),
            Self::SessionEnded => "ended_session",
            Self::OtherOrigin => "other_origin",
            Self::NoGroup => "no_group",
            Self::NoMember | Self::NotLocal => "no_member",
        }
    }

    fn message(&self) -> String {
        match self {
            Self::Unknown(TokenRejection::Missing) => {
                "a token is needed: send it as `authorization: Bearer tmk_...`".to_owned()
            }
            Self::Unknown(TokenRejection::Unknown) => {
                "unknown token: check it, or ask for another one".to_owned()
            }
            Self::Unknown(TokenRejection::Revoked) => "the token was revoked: ask for another one".to_owned(),
            Self::Unknown(TokenRejection::Expired) => "the token has expired: ask for another one".to_owned(),
            Self::Unknown(TokenRejection::Unconfirmed) => {
                "the token cannot be checked until the store answers: retry later".to_owned()
            }
            Self::Forbidden(forbidden) => forbidden.to_string(),
            Self::SessionEnded => "the session has ended: sign in again".to_owned(),
            Self::OtherOrigin => "pages of other origins cannot use the session: send a token".to_owned(),
            Self::NoGroup => "none of your groups sees a site: ask for access".to_owned(),
            Self::NoMember => "only members of the cluster may call this".to_owned(),
            Self::NotLocal => {
                "without tokens, this server answers only its own machine, at localhost or 127.0.0.1: start it with --tokens, or run \
                 `tidemark serve`"
                    .to_owned()
            }
        }
    }

    fn answer(&self, headers: &HeaderMap) -> Response {
        let code = match self {
            Self::Unknown(TokenRejection::Unconfirmed) => Code::Unavailable,
            Self::Unknown(_) | Self::SessionEnded => Code::Unauthenticated,
            Self::Forbidden(_) | Self::OtherOrigin | Self::NoGroup | Self::NoMember | Self::NotLocal => {
                Code::PermissionDenied
            }
        };
        let (status, error) = match self {
            Self::Forbidden(forbidden) => (Status::from(*forbidden), ApiError::from(*forbidden)),
            _ => (Status::new(code, self.message()), ApiError::of(code, self.message(), None)),
        };
        if let Some(response) = grpc_refusal(headers, status) {
            return response;
        }
        let mut response = error.into_response();
        if response.status() == StatusCode::UNAUTHORIZED {
            response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        response
    }
}

/// Returns an error in the protocol of a gRPC or gRPC-Web request; `None` for other requests.
pub fn grpc_refusal(headers: &HeaderMap, status: Status) -> Option<Response> {
    let asked =
        headers.get(CONTENT_TYPE).filter(|value| value.as_bytes().starts_with(b"application/grpc"))?;
    let mut response = status.into_http::<Body>();
    response.headers_mut().insert(CONTENT_TYPE, asked.clone());
    Some(response)
}
