//! HTTP routes of sign-in.
//!
//! Owns: their paths, and the names of the problems that the dashboard explains.
//! Does not own: the handlers (`session`, `oidc`).
//!
//! | route | content |
//! | --- | --- |
//! | `GET /session` | the state of the session; renews it |
//! | `POST /session` | signs in with a token |
//! | `DELETE /session` | signs out |
//! | `GET /sign-in` | leads to the provider |
//! | `GET /signed-in` | the way back from the provider |
//!
//! They are in the folder of the dashboard, because that decides the path of their cookies.

mod oidc;
mod session;

use crate::authenticator::Authenticator;
use axum::Router;
use axum::http::header::CACHE_CONTROL;
use axum::http::{HeaderMap, HeaderValue};
use axum::routing::get;
use std::sync::Arc;
use tidemark_server::access::keyring::TokenRejection;
use tidemark_server::access::sessions::SessionRejection;

pub(crate) fn router(authenticator: Arc<Authenticator>) -> Router {
    Router::new()
        .route("/session", get(session::get).post(session::post).delete(session::delete))
        .with_state(Arc::clone(&authenticator))
        .merge(oidc::router(authenticator))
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
            Self::OtherOrigin => "other_origin",
            Self::NoGroup => "no_group",
            Self::ExpiredAttempt => "expired_attempt",
            Self::ProviderUnreachable => "provider_unreachable",
            Self::ProviderRefused => "provider_refused",
            Self::ProviderError => "provider_error",
        }
    }
}
