//! The routes `/sign-in` and `/signed-in`: the browser's way to the provider and back.
//!
//! The cookie of an attempt binds the provider's answer to the browser that asked.
//!
//! Invariant: a request chooses only the query and the fragment of the address to return to.

use super::{Problem, uncached};
use crate::authenticator::Authenticator;
use crate::cookies::{Attributes, CookieError};
use crate::provider::{
    Authorization, Challenge, Confirmation, MissingGroups, Prompt, Provider, ProviderError, SignInOptions,
    loggable,
};
use crate::session::{Account, Credential, SESSION_COOKIE};
use crate::{digest, hex};
use axum::extract::State;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Redirect;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use tidemark_server::access::Requirement;
use tidemark_server::http_error::ApiError;
use tidemark_server::log_throttle::LogThrottle;
use tidemark_server::routes::{Route, Routes};
use url::Url;

/// Each attempt has a cookie of its own, because several tabs can sign in at once.
const ATTEMPT_COOKIE: &str = "attempt-";
const ATTEMPT_LIFETIME: Duration = Duration::from_secs(15 * 60);
/// Bytes of earlier attempts that a browser keeps. Proxies refuse headers of more than 8 KB.
const MAX_ATTEMPTS_BYTES: usize = 3000;
/// A longer link leads to the first page of the dashboard.
const MAX_LINK_BYTES: usize = 2000;

#[derive(Serialize, Deserialize)]
struct Attempt {
    challenge: Challenge,
    /// Query and fragment of the link that the person opened.
    link: String,
    began_ms: i64,
    /// The dashboard asks the provider by itself, to continue a session.
    is_silent: bool,
}

/// Whole content of the cookie. It also decodes as an [`Attempt`], like the cookies of releases without retries.
#[derive(Serialize, Deserialize)]
struct RetryableAttempt {
    attempt: Attempt,
    options: SignInOptions,
}

struct OidcRoutes {
    authenticator: Arc<Authenticator>,
    /// Everyone can cause failures.
    failure_log: LogThrottle,
}

struct Failure {
    problem: Problem,
    reason: String,
}

impl From<ProviderError> for Failure {
    fn from(error: ProviderError) -> Self {
        let problem = match error {
            ProviderError::Unreachable(_) => Problem::ProviderUnreachable,
            ProviderError::Invalid(_) => Problem::ProviderError,
        };
        Self { problem, reason: error.to_string() }
    }
}

impl From<CookieError> for Failure {
    fn from(error: CookieError) -> Self {
        Self { problem: Problem::ProviderError, reason: error.to_string() }
    }
}

pub(super) fn routes(authenticator: Arc<Authenticator>) -> Routes {
    let routes = Arc::new(OidcRoutes { authenticator, failure_log: LogThrottle::default() });
    let [there, back] = ["/sign-in", "/signed-in"].map(|path| {
        Route::get(path, Requirement::Open, "The way to the company's provider, and back")
            .manual("sign-in.md#with-company-accounts")
            .reply(303, &[])
            .errors(&[404])
    });
    Routes::default().route(there, sign_in).route(back, signed_in).with_state(routes)
}

async fn sign_in(
    State(routes): State<Arc<OidcRoutes>>,
    request: Parts,
) -> Result<(HeaderMap, Redirect), ApiError> {
    let provider = routes.provider()?;
    let link = parameter(&request, "link").filter(|link| link.len() <= MAX_LINK_BYTES).unwrap_or_default();
    let mut headers = uncached();
    let prompt = match parameter(&request, "prompt").as_deref() {
        Some("none") => Prompt::Never,
        Some("login") => Prompt::Always,
        _ => Prompt::IfNeeded,
    };
    let options = SignInOptions { prompt, tries_groups_scope: true };
    let target = routes.begin(provider, &request, &link, options, &mut headers).await;
    let target = target.unwrap_or_else(|failure| return_url(provider, &link, Some(routes.report(&failure))));
    Ok((headers, Redirect::to(target.as_str())))
}

async fn signed_in(
    State(routes): State<Arc<OidcRoutes>>,
    request: Parts,
) -> Result<(HeaderMap, Redirect), ApiError> {
    let provider = routes.provider()?;
    let cookies = &routes.authenticator.cookies;
    let mut headers = uncached();
    let state = parameter(&request, "state").unwrap_or_default();
    let attempt = cookies.get::<Attempt>(&request.headers, &cookie_name(&state));
    let Some(attempt) = attempt.filter(|attempt| attempt.challenge.state == state) else {
        return Ok((headers, Redirect::to(return_url(provider, "", Some(Problem::ExpiredAttempt)).as_str())));
    };
    cookies.remove(&mut headers, &cookie_name(&state));
    // Everyone can claim this error, so the coordinator does not remember it for other browsers.
    if is_invalid_scope(&request)
        && let Some(RetryableAttempt { options, .. }) = cookies.get(&request.headers, &cookie_name(&state))
        && options.tries_groups_scope
    {
        let options = SignInOptions { tries_groups_scope: false, ..options };
        let target = routes.begin(provider, &request, &attempt.link, options, &mut headers).await;
        let target = target
            .unwrap_or_else(|failure| return_url(provider, &attempt.link, Some(routes.report(&failure))));
        return Ok((headers, Redirect::to(target.as_str())));
    }
    let outcome = routes.complete(provider, &request, &attempt, &mut headers).await;
    let problem = outcome.err().map(|failure| routes.report(&failure));
    if attempt.is_silent
        && matches!(problem, Some(Problem::EndedSession | Problem::NoGroup | Problem::ProviderRefused))
    {
        // With the old cookie, the dashboard would ask the provider again on each visit.
        cookies.remove(&mut headers, SESSION_COOKIE);
    }
    Ok((headers, Redirect::to(return_url(provider, &attempt.link, problem).as_str())))
}

impl OidcRoutes {
    fn provider(&self) -> Result<&Provider, ApiError> {
        let message = "sign-in with OpenID Connect is not set up: give the coordinator --oidc-issuer";
        self.authenticator
            .provider
            .as_ref()
            .ok_or_else(|| ApiError::new(StatusCode::NOT_FOUND, "not_found", message))
    }

    async fn begin(
        &self,
        provider: &Provider,
        request: &Parts,
        link: &str,
        options: SignInOptions,
        response: &mut HeaderMap,
    ) -> Result<Url, Failure> {
        let is_silent = options.prompt == Prompt::Never;
        // Without a page, the provider cannot ask a person with several accounts to choose one.
        let login_hint = self.authenticator.login_hint(request, provider).filter(|_| is_silent);
        let Authorization { url, challenge, options } = provider.begin(options, login_hint).await?;
        let cookies = &self.authenticator.cookies;
        let mut earlier_bytes = 0;
        // Browsers send older cookies first.
        for (name, value) in
            cookies.all(&request.headers).iter().rev().filter(|(name, _)| name.starts_with(ATTEMPT_COOKIE))
        {
            earlier_bytes += name.len() + value.len();
            if earlier_bytes > MAX_ATTEMPTS_BYTES {
                cookies.remove(response, name);
            }
        }
        let name = cookie_name(&challenge.state);
        let attempt = Attempt {
            challenge,
            link: link.to_owned(),
            began_ms: self.authenticator.now().as_unix_ms(),
            is_silent,
        };
        cookies.set(
            response,
            &name,
            &RetryableAttempt { attempt, options },
            Attributes { max_age: ATTEMPT_LIFETIME, is_secure: is_secure(provider) },
        )?;
        Ok(url)
    }

    async fn complete(
        &self,
        provider: &Provider,
        request: &Parts,
        attempt: &Attempt,
        response: &mut HeaderMap,
    ) -> Result<(), Failure> {
        if self.authenticator.now().since(EventTime::from_unix_ms(attempt.began_ms)) > ATTEMPT_LIFETIME {
            return Err(Failure {
                problem: Problem::ExpiredAttempt,
                reason: "the attempt has expired".to_owned(),
            });
        }
        let code = parameter(request, "code").ok_or_else(|| refusal(request, attempt))?;
        let person = provider.complete(code, &attempt.challenge).await?;
        let table = &self.authenticator.groups;
        let groups = table.keys_of(person.groups.iter().flatten().map(String::as_str));
        if table.rights_of(&groups).is_none() {
            return Err(no_group(&person, &provider.config.groups_claim));
        }
        if let Err(reason @ (MissingGroups::TooMany | MissingGroups::NoUserInfo(_))) = &person.groups {
            tracing::warn!(name = person.name, %reason, "signing in without groups");
        }
        tracing::info!(name = person.name, "signed in");
        let account = Account {
            provider: provider.id,
            subject: digest("subject", &person.subject),
            name: person.name,
            groups,
        };
        Ok(self.authenticator.begin(
            response,
            Credential::Account(account),
            person.login_hint,
            is_secure(provider),
        )?)
    }

    fn report(&self, Failure { problem, reason }: &Failure) -> Problem {
        // A session that has ended at the provider is no failure.
        if *problem != Problem::EndedSession
            && let Some(suppressed) = self.failure_log.due()
        {
            tracing::warn!(problem = problem.name(), %reason, suppressed, "sign-in failed");
        }
        *problem
    }
}

fn no_group(person: &Confirmation, claim: &str) -> Failure {
    let name = &person.name;
    let reason = match &person.groups {
        Ok(groups) => {
            loggable(&format!("no group of {name} is in the table; the claim {claim} has {groups:?}"))
        }
        Err(missing) => format!("{name} lacks the claim {claim}; {missing}"),
    };
    Failure { problem: Problem::NoGroup, reason }
}

fn is_invalid_scope(request: &Parts) -> bool {
    match parameter(request, "error").as_deref() {
        Some("invalid_scope") => true,
        // Some providers name the cause only in the description.
        Some("invalid_request") => {
            parameter(request, "error_description").is_some_and(|text| text.to_lowercase().contains("scope"))
        }
        _ => false,
    }
}

fn refusal(request: &Parts, attempt: &Attempt) -> Failure {
    let error = parameter(request, "error").unwrap_or_default();
    let description = parameter(request, "error_description").unwrap_or_default();
    let reason = loggable(&format!("the provider answers {error}: {description}"));
    if is_invalid_scope(request) {
        let reason = format!("{reason}; set oidc_scopes to the scopes that this client may use");
        return Failure { problem: Problem::ProviderError, reason };
    }
    let problem = match error.as_str() {
        "access_denied" => Problem::ProviderRefused,
        "temporarily_unavailable" => Problem::ProviderUnreachable,
        // Such as `login_required` and `consent_required`.
        _ if attempt.is_silent => Problem::EndedSession,
        _ => Problem::ProviderError,
    };
    Failure { problem, reason }
}

fn parameter(request: &Parts, name: &str) -> Option<String> {
    let mut pairs = url::form_urlencoded::parse(request.uri.query()?.as_bytes());
    pairs.find(|(key, _)| key == name).map(|(_, value)| value.into_owned())
}

fn cookie_name(state: &str) -> String {
    format!("{ATTEMPT_COOKIE}{}", hex(&digest::<4>("attempt", state)))
}

fn is_secure(provider: &Provider) -> bool {
    provider.config.redirect_url.dashboard.scheme() == "https"
}

fn return_url(provider: &Provider, link: &str, problem: Option<Problem>) -> Url {
    let mut url = provider.config.redirect_url.dashboard.clone();
    let mut parts = link.splitn(2, '#');
    url.set_query(parts.next().and_then(|query| query.strip_prefix('?')));
    url.set_fragment(parts.next());
    if let Some(problem) = problem {
        url.query_pairs_mut().append_pair("sign_in", problem.name());
    }
    url
}
