//! Provider of OpenID Connect.

mod claims;
mod client;

use crate::SignInError;
use crate::config::{OidcConfig, is_private};
use claims::Claims;
use client::{ProviderClient, RequestError};
use openidconnect::core::{
    CoreAuthPrompt, CoreAuthenticationFlow, CoreClient, CoreClientAuthMethod, CoreGenderClaim, CoreIdToken,
    CoreProviderMetadata,
};
use openidconnect::{
    AccessToken, AuthType, AuthorizationCode, ClientId, ClientSecret, CsrfToken, EndpointMaybeSet,
    EndpointNotSet, EndpointSet, LoginHint, Nonce, OAuth2TokenResponse as _, PkceCodeChallenge,
    PkceCodeVerifier, Scope, SubjectIdentifier, TokenResponse as _, UserInfoClaims,
};
use serde::{Deserialize, Serialize};
use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use tidemark_model::data::text::one_line;
use tidemark_model::data::time::{Clock, EventTime};
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, timeout};
use url::Url;

/// Time limit for all calls of one step of a sign-in, with the wait for a permit.
const TIMEOUT: Duration = Duration::from_secs(15);
/// Sign-ins that call the provider at a time.
const MAX_SIGN_INS: usize = 16;
/// Age at which the provider's endpoints and keys are fetched again.
const MAX_DISCOVERY_AGE: Duration = Duration::from_secs(60);
/// Characters of an error in the log. Parts of it come from outside.
const MAX_ERROR_CHARS: usize = 400;

const NO_KEYS: &str =
    "the provider publishes no keys: choose a signing key for this application at the provider";

type Client = CoreClient<
    EndpointSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointMaybeSet,
    EndpointMaybeSet,
>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum ProviderError {
    /// Try again later.
    #[error("the provider does not answer: {0}")]
    Unreachable(String),
    /// Correct the settings here or at the provider.
    #[error("{0}")]
    Invalid(String),
}

impl ProviderError {
    fn in_step(step: &str, error: &(dyn Error + 'static)) -> Self {
        let causes = || std::iter::successors(Some(error), |&error| error.source());
        let texts: Vec<String> = causes().map(ToString::to_string).collect();
        let text = loggable(&format!("{step}: {}", texts.join(": ")));
        if causes().any(|cause| matches!(cause.downcast_ref(), Some(RequestError::Unreachable(_)))) {
            Self::Unreachable(text)
        } else {
            Self::Invalid(text)
        }
    }
}

/// Shortens a text from outside, and keeps it on one line.
pub(crate) fn loggable(text: &str) -> String {
    one_line(text, "").chars().take(MAX_ERROR_CHARS).collect()
}

/// Secrets of one sign-in, which the browser keeps while it visits the provider.
#[derive(Serialize, Deserialize)]
pub(crate) struct Challenge {
    pub(crate) state: String,
    nonce: String,
    verifier: String,
}

/// Condition under which the provider shows its page for sign-in.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Prompt {
    IfNeeded,
    Never,
    Always,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct SignInOptions {
    pub(crate) prompt: Prompt,
    /// Adds `groups` to the default scopes. Some providers name groups only with this scope, and others refuse it although they list it.
    pub(crate) tries_groups_scope: bool,
}

/// Request that the browser takes to the provider.
pub(crate) struct Authorization {
    pub(crate) url: Url,
    pub(crate) challenge: Challenge,
    /// Options that are in effect.
    pub(crate) options: SignInOptions,
}

/// Person whom the provider has confirmed.
pub(crate) struct Confirmation {
    pub(crate) subject: String,
    pub(crate) name: String,
    pub(crate) login_hint: Option<String>,
    pub(crate) groups: Result<Vec<String>, MissingGroups>,
}

/// Reason why the groups of a person are unknown.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MissingGroups {
    #[error("the provider did not send the claim: add it there, or check oidc_groups_claim and oidc_scopes")]
    NoClaim,
    #[error(
        "the person has too many groups, so the token only points to them: let the provider send only the groups assigned to the \
         application, or use app roles with oidc_groups_claim = \"roles\""
    )]
    TooMany,
    #[error("the user info is not available: let the provider put the claim into the ID token ({0})")]
    NoUserInfo(ProviderError),
}

pub(crate) struct Provider {
    pub(crate) config: OidcConfig,
    /// Digest of the issuer.
    pub(crate) id: [u8; 8],
    http: ProviderClient,
    clock: Arc<dyn Clock>,
    /// Locked during a discovery, so that one runs at a time.
    discovery: Mutex<Option<Arc<Discovery>>>,
    permits: Semaphore,
}

struct Discovery {
    client: Client,
    has_groups_scope: bool,
    has_keys: bool,
    fetched: Instant,
}

impl Provider {
    pub(crate) fn new(config: OidcConfig, clock: Arc<dyn Clock>) -> Result<Self, SignInError> {
        Ok(Self {
            id: crate::digest("issuer", config.issuer.0.as_str()),
            config,
            http: ProviderClient::new()?,
            clock,
            discovery: Mutex::new(None),
            permits: Semaphore::new(MAX_SIGN_INS),
        })
    }

    /// Checks that the issuer describes a provider whose ID tokens can be verified.
    pub(crate) async fn check(&self) -> Result<(), ProviderError> {
        let discovery = self.limited(self.discover(MAX_DISCOVERY_AGE)).await?;
        if !discovery.has_keys && self.config.client_secret.is_none() {
            return Err(ProviderError::Invalid(NO_KEYS.to_owned()));
        }
        Ok(())
    }

    /// Returns the address at which a person signs in, and the secrets that complete the sign-in.
    pub(crate) async fn begin(
        &self,
        mut options: SignInOptions,
        login_hint: Option<String>,
    ) -> Result<Authorization, ProviderError> {
        let discovery = self.limited(self.discover(MAX_DISCOVERY_AGE)).await?;
        let mut scopes = self.config.scopes.clone();
        options.tries_groups_scope &= scopes.is_empty() && discovery.has_groups_scope;
        if scopes.is_empty() {
            scopes = vec!["profile".to_owned(), "email".to_owned()];
            scopes.extend(options.tries_groups_scope.then(|| "groups".to_owned()));
        }
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let mut request = discovery
            .client
            .authorize_url(
                CoreAuthenticationFlow::AuthorizationCode,
                CsrfToken::new_random,
                Nonce::new_random,
            )
            .add_scopes(scopes.into_iter().filter(|scope| scope != "openid").map(Scope::new))
            .set_pkce_challenge(challenge);
        request = match options.prompt {
            Prompt::IfNeeded => request,
            Prompt::Never => request.add_prompt(CoreAuthPrompt::None),
            Prompt::Always => request.add_prompt(CoreAuthPrompt::Login),
        };
        if let Some(hint) = login_hint {
            request = request.set_login_hint(LoginHint::new(hint));
        }
        let (url, state, nonce) = request.url();
        let challenge = Challenge {
            state: state.secret().clone(),
            nonce: nonce.secret().clone(),
            verifier: verifier.secret().clone(),
        };
        Ok(Authorization { url, challenge, options })
    }

    /// Exchanges the code that the browser has brought for the person.
    pub(crate) async fn complete(
        &self,
        code: String,
        challenge: &Challenge,
    ) -> Result<Confirmation, ProviderError> {
        self.limited(self.exchange(code, challenge)).await
    }

    async fn limited<T>(
        &self,
        calls: impl Future<Output = Result<T, ProviderError>>,
    ) -> Result<T, ProviderError> {
        let permitted = async {
            let _permit = self.permits.acquire().await;
            calls.await
        };
        timeout(TIMEOUT, permitted)
            .await
            .map_err(|_| ProviderError::Unreachable(format!("timeout after {TIMEOUT:?}")))?
    }

    async fn discover(&self, max_age: Duration) -> Result<Arc<Discovery>, ProviderError> {
        let mut cached = self.discovery.lock().await;
        if let Some(discovery) = cached.as_ref().filter(|discovery| discovery.fetched.elapsed() < max_age) {
            return Ok(Arc::clone(discovery));
        }
        let metadata = CoreProviderMetadata::discover_async(self.config.issuer.0.clone(), &self.http)
            .await
            .map_err(|error| ProviderError::in_step("discovery at oidc_issuer", &error))?;
        if !is_private(metadata.authorization_endpoint().url()) {
            return Err(ProviderError::Invalid("the provider's page for sign-in lacks https".to_owned()));
        }
        let has_groups_scope = metadata
            .scopes_supported()
            .is_some_and(|scopes| scopes.iter().any(|scope| scope.as_str() == "groups"));
        let needs_secret_in_body = metadata.token_endpoint_auth_methods_supported().is_some_and(|methods| {
            methods.contains(&CoreClientAuthMethod::ClientSecretPost)
                && !methods.contains(&CoreClientAuthMethod::ClientSecretBasic)
        });
        let has_keys = !metadata.jwks().keys().is_empty();
        let id = ClientId::new(self.config.client_id.clone());
        let secret = self.config.client_secret.clone().map(ClientSecret::new);
        let client = CoreClient::from_provider_metadata(metadata, id, secret)
            .set_redirect_uri(self.config.redirect_url.callback.clone())
            .set_auth_type(if needs_secret_in_body { AuthType::RequestBody } else { AuthType::BasicAuth });
        let discovery = Arc::new(Discovery { client, has_groups_scope, has_keys, fetched: Instant::now() });
        *cached = Some(Arc::clone(&discovery));
        Ok(discovery)
    }

    async fn exchange(&self, code: String, challenge: &Challenge) -> Result<Confirmation, ProviderError> {
        let discovery = self.discover(MAX_DISCOVERY_AGE).await?;
        let request = discovery.client.exchange_code(AuthorizationCode::new(code));
        let tokens = request
            .map_err(|error| ProviderError::in_step("exchange of the code", &error))?
            .set_pkce_verifier(PkceCodeVerifier::new(challenge.verifier.clone()))
            .request_async(&self.http)
            .await
            .map_err(|error| ProviderError::in_step("exchange of the code", &error))?;
        let id_token = tokens
            .id_token()
            .ok_or_else(|| ProviderError::Invalid("the provider sent no ID token".to_owned()))?;
        let subject = match self.verify(&discovery.client, id_token, challenge) {
            Ok(subject) => subject,
            // The provider may have changed its keys since the discovery.
            Err(_) => {
                let discovery = self.discover(Duration::ZERO).await?;
                match self.verify(&discovery.client, id_token, challenge) {
                    Err(error) if !discovery.has_keys => {
                        return Err(ProviderError::Invalid(format!("{error}; {NO_KEYS}")));
                    }
                    verified => verified?,
                }
            }
        };
        let claims = Claims::from_id_token(&id_token.to_string());
        let claim = &self.config.groups_claim;
        let mut name = claims.name();
        let mut login_hint = claims.login_hint();
        let mut groups = claims.groups(claim).ok_or(MissingGroups::NoClaim);
        if groups.is_err() && discovery.client.user_info_url().is_some() {
            match self.user_info(&discovery.client, tokens.access_token(), &subject).await {
                Ok(info) => {
                    name = name.or(info.name());
                    login_hint = login_hint.or(info.login_hint());
                    groups = info.groups(claim).ok_or(MissingGroups::NoClaim);
                }
                // A session without the groups would outlast the outage by hours.
                Err(error @ ProviderError::Unreachable(_)) => return Err(error),
                // The ID token proves the person, and groups only add rights.
                Err(error) => groups = Err(MissingGroups::NoUserInfo(error)),
            }
        }
        if groups.is_err() && claims.has_pointer(claim) {
            groups = Err(MissingGroups::TooMany);
        }
        let subject = subject.as_str().to_owned();
        let name = name.unwrap_or_else(|| claims::short_name(&subject));
        Ok(Confirmation { subject, name, login_hint, groups })
    }

    /// Checks signature, issuer, audience, expiry and nonce.
    fn verify(
        &self,
        client: &Client,
        id_token: &CoreIdToken,
        challenge: &Challenge,
    ) -> Result<SubjectIdentifier, ProviderError> {
        let now = UNIX_EPOCH + self.clock.now().since(EventTime::EPOCH);
        let verifier = client
            .id_token_verifier()
            .set_time_fn(move || now.into())
            .set_other_audience_verifier_fn(|_| true);
        let claims = id_token
            .claims(&verifier, &Nonce::new(challenge.nonce.clone()))
            .map_err(|error| ProviderError::in_step("check of the ID token", &error))?;
        // A token with further audiences must name us as the party that it was issued to.
        let is_ours = claims
            .authorized_party()
            .map_or(claims.audiences().len() == 1, |party| party == client.client_id());
        if !is_ours {
            return Err(ProviderError::Invalid("the ID token was issued to another client".to_owned()));
        }
        Ok(claims.subject().clone())
    }

    async fn user_info(
        &self,
        client: &Client,
        token: &AccessToken,
        subject: &SubjectIdentifier,
    ) -> Result<Claims, ProviderError> {
        let request = client.user_info(token.clone(), Some(subject.clone()));
        let info: UserInfoClaims<Claims, CoreGenderClaim> = request
            .map_err(|error| ProviderError::in_step("request of user info", &error))?
            .request_async(&self.http)
            .await
            .map_err(|error| ProviderError::in_step("request of user info", &error))?;
        Ok(serde_json::to_value(info).and_then(serde_json::from_value).unwrap_or_default())
    }
}
