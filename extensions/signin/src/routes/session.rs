//! The route `/session`.

use super::{Problem, uncached};
use crate::authenticator::Authenticator;
use crate::cookies::CookieError;
use crate::origin;
use crate::session::Credential;
use axum::Json;
use axum::extract::State;
use axum::http::header::ORIGIN;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tidemark_coordinator::CoordinatorApi;
use tidemark_coordinator::read_body_within;
use tidemark_server::access::sessions::SessionRejection;
use tidemark_server::access::token::Scope;
use tidemark_server::http_error::ApiError;
use tidemark_server::request_body::RequestBody;

const MAX_BODY_BYTES: usize = 4096;
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn get(
    State(authenticator): State<Arc<Authenticator>>,
    request: Parts,
) -> Result<(HeaderMap, Json<Value>), ApiError> {
    let mut headers = uncached();
    if authenticator.tokens.is_open() {
        return Ok((headers, Json(json!({ "state": "open" }))));
    }
    let person = match authenticator.identify(&request) {
        Ok(person) => person,
        Err(rejection) => return Ok((headers, Json(signed_out(&authenticator, &request, rejection)))),
    };
    let method = match person.session.as_ref().map(|session| &session.credential) {
        Some(Credential::Token(_)) => "token",
        Some(Credential::Account(_)) => "oidc",
        None => "proxy",
    };
    let state = json!({ "state": "signed_in", "method": method, "name": person.name });
    if let Some(session) = person.session.filter(|_| origin::is_trusted(&request)) {
        authenticator.renew(&mut headers, session)?;
    }
    Ok((headers, Json(state)))
}

fn signed_out(authenticator: &Authenticator, request: &Parts, rejection: SessionRejection) -> Value {
    let session = authenticator.session_of(request);
    let is_unconfirmed = rejection == SessionRejection::Ended
        && session.as_ref().is_some_and(|session| authenticator.is_unconfirmed(session));
    let problem = if is_unconfirmed { Some(Problem::UnconfirmedSession) } else { Problem::of(rejection) };
    let had_account = session.is_some_and(|session| matches!(session.credential, Credential::Account(_)));
    // The sign-in has to begin on the host on which it ends, because that one gets the cookie of the attempt.
    let provider = authenticator.provider.as_ref();
    let sign_in_url = provider.map(|provider| format!("{}sign-in", provider.config.redirect_url.dashboard));
    json!({
        "state": "signed_out",
        "problem": problem.map(Problem::name),
        "signInUrl": sign_in_url,
        "canResume": had_account && provider.is_some() && rejection == SessionRejection::Ended,
    })
}

#[derive(Deserialize)]
struct TokenForm {
    token: String,
}

pub(super) async fn post(
    State(authenticator): State<Arc<Authenticator>>,
    request: Parts,
    body: RequestBody,
) -> Result<(StatusCode, HeaderMap), ApiError> {
    check_origin(&request)?;
    let body = read_body_within(MAX_BODY_BYTES, body, BODY_TIMEOUT).await?;
    let form: TokenForm = serde_json::from_slice(&body)
        .map_err(|_| ApiError::invalid_field("token", r#"send {"token": "tmk_..."}"#))?;
    let token = form.token.trim();
    let grant = authenticator.tokens.check_token(token).map_err(|rejection| {
        authenticator.tokens.rejected(rejection);
        let problem = Problem::of(SessionRejection::Token(rejection)).unwrap_or(Problem::UnknownToken);
        ApiError::new(StatusCode::UNAUTHORIZED, problem.name(), "the token is not valid: ask for another one")
    })?;
    if !grant.scopes.contains(&Scope::Query) && !grant.scopes.contains(&Scope::Events) {
        let message = "the token has neither the scope query nor events: use one that has";
        return Err(ApiError::new(StatusCode::FORBIDDEN, Problem::TokenWithoutNumbers.name(), message));
    }
    tracing::info!(token = %grant.id, "signed in");
    begin(&authenticator, &request, token.to_owned())
}

#[derive(Deserialize)]
struct Invitation {
    secret: String,
    #[serde(default)]
    name: String,
    #[serde(default)]
    email: String,
    #[serde(default)]
    preview: bool,
}

pub(super) async fn join(
    State((authenticator, api)): State<(Arc<Authenticator>, CoordinatorApi)>,
    request: Parts,
    body: RequestBody,
) -> Result<Response, ApiError> {
    check_origin(&request)?;
    if authenticator.tokens.is_open() {
        return Err(ApiError::new(
            StatusCode::FORBIDDEN,
            "no_sign_in",
            "this coordinator has no sign-in: start it with --tokens",
        ));
    }
    let body = read_body_within(MAX_BODY_BYTES, body, BODY_TIMEOUT).await?;
    let Invitation { secret, name, email, preview } = serde_json::from_slice(&body).map_err(|_| {
        ApiError::invalid_field("secret", r#"send {"secret": "..."} with the end of the link"#)
    })?;
    if preview {
        let person = api.invited_person(secret.trim()).await?;
        return Ok((uncached(), Json(json!({ "name": person.name, "role": person.role }))).into_response());
    }
    let token = api.join(secret.trim(), &name, &email).await?;
    tracing::info!("signed in with an invitation");
    Ok(begin(&authenticator, &request, token)?.into_response())
}

fn begin(
    authenticator: &Authenticator,
    request: &Parts,
    token: String,
) -> Result<(StatusCode, HeaderMap), ApiError> {
    // Behind a proxy, only the browser knows the scheme.
    let is_plain =
        request.headers.get(ORIGIN).is_some_and(|origin| origin.as_bytes().starts_with(b"http://"));
    let mut headers = uncached();
    authenticator.begin(&mut headers, Credential::Token(token), None, !is_plain)?;
    Ok((StatusCode::NO_CONTENT, headers))
}

pub(super) async fn delete(
    State(authenticator): State<Arc<Authenticator>>,
    request: Parts,
) -> Result<(StatusCode, HeaderMap), ApiError> {
    check_origin(&request)?;
    let mut headers = uncached();
    authenticator.sign_out(&request, &mut headers).await;
    Ok((StatusCode::NO_CONTENT, headers))
}

fn check_origin(request: &Parts) -> Result<(), ApiError> {
    if origin::is_trusted(request) {
        return Ok(());
    }
    let message = "pages of other origins cannot sign in or out: open the dashboard";
    Err(ApiError::new(StatusCode::FORBIDDEN, Problem::OtherOrigin.name(), message))
}

impl From<CookieError> for ApiError {
    fn from(error: CookieError) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", error)
    }
}
