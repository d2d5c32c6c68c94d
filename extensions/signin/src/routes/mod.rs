//! HTTP routes of sign-in.
//!
//! The routes are in the folder of the dashboard, because that decides the path of their cookies.

mod oidc;
mod session;

use crate::authenticator::Authenticator;
use axum::http::header::CACHE_CONTROL;
use axum::http::{HeaderMap, HeaderValue};
use std::sync::Arc;
use tidemark_coordinator::CoordinatorApi;
use tidemark_server::access::Requirement;
use tidemark_server::access::keyring::TokenRejection;
use tidemark_server::access::sessions::SessionRejection;
use tidemark_server::routes::Shape::{self, Boolean, Choice, Object, Text};
use tidemark_server::routes::{Content, Field, Route, Routes};

const SESSION: Shape = Object(
    "Session",
    &[
        Field::required("state", Choice(&["open", "signed_in", "signed_out"])),
        Field::optional("method", Choice(&["token", "oidc", "proxy"])),
        Field::optional("name", Shape::TEXT_OR_NULL),
        Field::optional("problem", Shape::TEXT_OR_NULL),
        Field::optional("signInUrl", Shape::TEXT_OR_NULL),
        Field::optional("canResume", Boolean),
    ],
);

const TOKEN_FORM: Shape = Object("TokenForm", &[Field::required("token", Text)]);

pub(crate) fn all(authenticator: Arc<Authenticator>) -> Routes {
    let [state, sign_in, sign_out] = [
        Route::get("/session", Requirement::Open, "State of the browser's session; renews it")
            .reply(200, &[Content::Json(SESSION)]),
        Route::post("/session", Requirement::Open, "Sign in with a token")
            .body(&[Content::Json(TOKEN_FORM)])
            .reply(204, &[])
            .errors(&[401, 403]),
        Route::delete("/session", Requirement::Open, "Sign out").reply(204, &[]).errors(&[403]),
    ]
    .map(|route| route.manual("sessions.md"));
    Routes::default()
        .route(state, session::get)
        .route(sign_in, session::post)
        .route(sign_out, session::delete)
        .with_state(Arc::clone(&authenticator))
        .merge(oidc::routes(authenticator))
}

pub(crate) fn invitations(authenticator: Arc<Authenticator>, api: CoordinatorApi) -> Routes {
    const INVITATION: Shape = Object(
        "Invitation",
        &[
            Field::required("secret", Text),
            Field::optional("name", Text),
            Field::optional("email", Text),
            Field::optional("preview", Boolean).about("Only returns the person of the link."),
        ],
    );
    const INVITED: Shape =
        Object("InvitedPerson", &[Field::required("name", Text), Field::required("role", Text)]);
    let route = Route::post("/session-by-link", Requirement::Open, "Sign in with an invitation, once")
        .manual("owners.md#over-http")
        .body(&[Content::Json(INVITATION)])
        .reply(200, &[Content::Json(INVITED)])
        .reply(204, &[])
        .errors(&[401, 403])
        .asks_nodes();
    Routes::default().route(route, session::join).with_state((authenticator, api))
}

/// Returns the headers of a response that is for one browser only.
fn uncached() -> HeaderMap {
    HeaderMap::from_iter([(CACHE_CONTROL, HeaderValue::from_static("no-store"))])
}

/// Reason why a person is not signed in. The dashboard has a text for each name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Problem {
    UnknownToken,
    RevokedToken,
    ExpiredToken,
    TokenWithoutNumbers,
    EndedSession,
    UnconfirmedSession,
    OtherOrigin,
    NoGroup,
    ExpiredAttempt,
    ProviderUnreachable,
    ProviderRefused,
    ProviderError,
}

impl Problem {
    /// Returns `None` if the person has not tried to sign in.
    fn of(rejection: SessionRejection) -> Option<Self> {
        match rejection {
            SessionRejection::Token(TokenRejection::Missing) => None,
            SessionRejection::Token(TokenRejection::Unknown) => Some(Self::UnknownToken),
            SessionRejection::Token(TokenRejection::Revoked) => Some(Self::RevokedToken),
            SessionRejection::Token(TokenRejection::Expired) => Some(Self::ExpiredToken),
            SessionRejection::Token(TokenRejection::Unconfirmed) => Some(Self::UnconfirmedSession),
            SessionRejection::Ended => Some(Self::EndedSession),
            SessionRejection::OtherOrigin => Some(Self::OtherOrigin),
            SessionRejection::NoGroup => Some(Self::NoGroup),
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::UnknownToken => "unknown_token",
            Self::RevokedToken => "revoked_token",
            Self::ExpiredToken => "expired_token",
            Self::TokenWithoutNumbers => "token_without_numbers",
            Self::EndedSession => "ended_session",
            Self::UnconfirmedSession => "unconfirmed_session",
            Self::OtherOrigin => "other_origin",
            Self::NoGroup => "no_group",
            Self::ExpiredAttempt => "expired_attempt",
            Self::ProviderUnreachable => "provider_unreachable",
            Self::ProviderRefused => "provider_refused",
            Self::ProviderError => "provider_error",
        }
    }
}
