//! Sessions of people: by token, OpenID Connect, or the header of a proxy.
//!
//! ```text
//! POST /session (a token) -------------+
//!                                      +--> cookie --+
//! /sign-in -> provider -> /signed-in --+             +--> authenticator --> guard --> handlers
//!                           headers of a proxy ------+
//! ```
//!
//! A session is its cookie, so it is valid at every coordinator with the same key, also after a restart. Only sign-outs are shared.
//! Sessions in the store would close the dashboard during an outage of the store.
#![forbid(unsafe_code)]

mod authenticator;
mod config;
mod cookies;
mod groups;
mod open_sessions;
mod origin;
mod provider;
mod proxy;
mod routes;
mod session;
#[cfg(test)]
mod tests;

pub use config::{
    DEFAULT_ACCOUNT_LIFETIME, DEFAULT_LIFETIME, Issuer, OidcConfig, RedirectUrl, SessionKey, SignInConfig,
};
pub use groups::{Group, MAX_GROUPS};
pub use proxy::{HeaderName, ProxyConfig, ProxyNetwork};

use crate::authenticator::Authenticator;
use futures::future::BoxFuture;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tidemark_coordinator::{CoordinatorApi, Extension, ExtensionError};
use tidemark_coordinator::{FixedKind, FixedSetting};
use tidemark_model::data::time::Clock;
use tidemark_server::access::Access;
use tidemark_server::routes::Routes;
use tokio_util::sync::CancellationToken;

/// Interval at which the streams of expired and signed-out sessions are ended.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);
/// Time that a starting coordinator waits for the sign-outs, so that a restart refuses no valid session.
const WARM_UP: Duration = Duration::from_secs(2);

/// Reason why sign-in is not available.
#[derive(Debug, thiserror::Error)]
pub enum SignInError {
    /// Check the operating system.
    #[error("cannot get random numbers from the operating system: {0}")]
    Random(getrandom::Error),
    /// Check the root certificates of the system.
    #[error("cannot prepare requests to oidc_issuer: {0}")]
    Client(#[from] reqwest::Error),
}

/// Sign-in of a coordinator. The coordinator needs it as an [`Extension`], and its [`access`](Self::access).
pub struct SignIn(Arc<Authenticator>);

impl fmt::Debug for SignIn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SignIn")
    }
}

impl SignIn {
    /// Creates the sign-in for the tokens of `access`. Does not call the provider.
    ///
    /// # Errors
    /// If the system lacks random numbers or root certificates.
    pub fn new(config: SignInConfig, access: Access, clock: Arc<dyn Clock>) -> Result<Self, SignInError> {
        Ok(Self(Arc::new(Authenticator::new(config, access, clock)?)))
    }

    /// Returns the access control that accepts sessions besides tokens.
    pub fn access(&self) -> Access {
        self.0.tokens.with_sessions(Arc::clone(&self.0) as _)
    }

    fn serve(&self, shutdown: &CancellationToken) -> Routes {
        if !self.0.tokens.is_open() {
            let authenticator = Arc::clone(&self.0);
            tokio::spawn(shutdown.clone().run_until_cancelled_owned(async move {
                tokio::join!(check_provider(&authenticator), end_expired_sessions(&authenticator));
            }));
        }
        routes::all(Arc::clone(&self.0))
    }
}

impl Extension for SignIn {
    fn start(&self, api: &CoordinatorApi, shutdown: &CancellationToken) -> Result<Routes, ExtensionError> {
        if self.0.shares_sessions {
            let authenticator = Arc::clone(&self.0);
            let api = api.clone();
            tokio::spawn(shutdown.clone().run_until_cancelled_owned(async move {
                authenticator.sign_outs.follow(&api).await;
            }));
        }
        Ok(self.serve(shutdown).merge(routes::invitations(Arc::clone(&self.0), api.clone())))
    }

    fn fixed_settings(&self) -> Vec<FixedSetting> {
        let describe = |(name, group): (&String, &Group)| FixedSetting {
            kind: FixedKind::Group,
            sites: group.sites.to_names(),
            text: format!("Group {name}, {}", group.role),
        };
        self.0.groups.iter().map(describe).collect()
    }

    fn warm_up(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            let loaded = self.0.sign_outs.loaded().cancelled();
            if self.0.shares_sessions && tokio::time::timeout(WARM_UP, loaded).await.is_err() {
                tracing::info!("earlier sessions wait for the cluster's sign-outs");
            }
        })
    }
}

/// Logs a wrong issuer before the first person meets it.
async fn check_provider(authenticator: &Authenticator) {
    let Some(provider) = &authenticator.provider else { return };
    match provider.check().await {
        Ok(()) => tracing::info!("sign-in provider is reachable"),
        Err(error) => tracing::warn!(%error, "cannot use the sign-in provider yet"),
    }
}

async fn end_expired_sessions(authenticator: &Authenticator) {
    loop {
        tokio::time::sleep(EXPIRY_INTERVAL).await;
        authenticator.end_expired_sessions();
    }
}

fn random_bytes<const COUNT: usize>() -> Result<[u8; COUNT], SignInError> {
    let mut bytes = [0; COUNT];
    getrandom::fill(&mut bytes).map_err(SignInError::Random)?;
    Ok(bytes)
}

/// Returns the first bytes of the SHA-256 of a text. `purpose` separates the digests of equal texts.
fn digest<const COUNT: usize>(purpose: &str, text: impl AsRef<[u8]>) -> [u8; COUNT] {
    use sha2::Digest as _;
    const { assert!(COUNT <= 32) };
    let hash = sha2::Sha256::new().chain_update(purpose).chain_update([0]).chain_update(text).finalize();
    std::array::from_fn(|at| hash[at])
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
