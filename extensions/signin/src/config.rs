//! Settings of sign-in.

use crate::groups::Group;
use crate::proxy::ProxyConfig;
use openidconnect::IssuerUrl;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;
use url::{Host, Url};

/// Default of [`SignInConfig::lifetime`].
pub const DEFAULT_LIFETIME: Duration = Duration::from_secs(30 * 24 * 3600);
/// Default of [`OidcConfig::lifetime`].
pub const DEFAULT_ACCOUNT_LIFETIME: Duration = Duration::from_secs(12 * 3600);

/// Settings of sign-in.
#[derive(Clone, Debug)]
pub struct SignInConfig {
    /// Key of the cookies. Without one, sessions end with the process.
    pub key: Option<SessionKey>,
    /// Time without use after which a browser has to sign in again.
    pub lifetime: Duration,
    /// Provider of OpenID Connect.
    pub oidc: Option<OidcConfig>,
    /// Proxy that signs people in.
    pub proxy: Option<ProxyConfig>,
    /// Permissions by the name of a group. `*` stands for everyone whom the provider or the proxy signs in.
    pub groups: BTreeMap<String, Group>,
}

impl Default for SignInConfig {
    fn default() -> Self {
        Self { key: None, lifetime: DEFAULT_LIFETIME, oidc: None, proxy: None, groups: BTreeMap::new() }
    }
}

/// Key that encrypts cookies.
#[derive(Clone, PartialEq, Eq)]
pub struct SessionKey(pub(crate) [u8; 32]);

impl SessionKey {
    /// Derives a key from a secret. A trailing newline makes no difference, because secrets that are made from files have one.
    pub fn of(secret: &str) -> Self {
        Self(crate::digest("tidemark session key", secret.trim_end_matches(['\r', '\n'])))
    }
}

impl fmt::Debug for SessionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SessionKey(secret)")
    }
}

/// Settings of OpenID Connect.
#[derive(Clone)]
pub struct OidcConfig {
    /// Address of the provider.
    pub issuer: Issuer,
    /// Name of the dashboard at the provider.
    pub client_id: String,
    /// Secret of that client. A public client has none.
    pub client_secret: Option<String>,
    /// Address to which the provider sends people back.
    pub redirect_url: RedirectUrl,
    /// Scopes besides `openid`. If empty: `profile`, `email`, and `groups` if the provider lists it.
    pub scopes: Vec<String>,
    /// Claim with the groups of a person. Dots lead into objects.
    pub groups_claim: String,
    /// Time after which the provider has to confirm a person again.
    pub lifetime: Duration,
}

impl fmt::Debug for OidcConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OidcConfig").field("issuer", &self.issuer).finish_non_exhaustive()
    }
}

/// Address of a provider, in the spelling of its ID tokens.
#[derive(Clone, Debug)]
pub struct Issuer(pub(crate) IssuerUrl);

impl FromStr for Issuer {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_valid = |url: &Url| is_private(url) && url.query().is_none() && url.fragment().is_none();
        let issuer = IssuerUrl::new(text.to_owned()).ok().filter(|issuer| is_valid(issuer.url()));
        issuer.map(Self).ok_or_else(|| {
            format!(
                "{text:?} is not an issuer: give an address with https://, like https://login.example.com"
            )
        })
    }
}

/// Returns true if the network cannot read or change requests to the address.
pub(crate) fn is_private(url: &Url) -> bool {
    let is_loopback = match url.host() {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        None => false,
    };
    url.scheme() == "https" || (url.scheme() == "http" && is_loopback)
}

/// Address of the route `/signed-in`, as browsers reach it.
#[derive(Clone, Debug)]
pub struct RedirectUrl {
    /// Providers compare its spelling.
    pub(crate) callback: openidconnect::RedirectUrl,
    /// Ends with a slash.
    pub(crate) dashboard: Url,
}

impl FromStr for RedirectUrl {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parse = || {
            let callback = openidconnect::RedirectUrl::new(text.to_owned()).ok()?;
            let url = callback.url();
            let dashboard = url.join(".").ok()?;
            let is_valid =
                matches!(url.scheme(), "http" | "https") && url.as_str() == format!("{dashboard}signed-in");
            is_valid.then_some(Self { callback, dashboard })
        };
        parse().ok_or_else(|| {
            format!(
                "{text:?} is not the address of the dashboard with /signed-in: give one like https://stats.example.com/signed-in"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_issuer_needs_https_beyond_loopback() {
        for text in ["https://login.example.com/realms/a", "http://localhost:8080", "http://[::1]:1/"] {
            assert_eq!(text.parse::<Issuer>().unwrap().0.as_str(), text);
        }
        for text in
            ["", "login.example.com", "http://login.example.com", "https://a.example/?b", "ftp://localhost"]
        {
            assert!(text.parse::<Issuer>().unwrap_err().contains("https://"), "{text}");
        }
    }

    #[test]
    fn the_redirect_url_names_the_dashboard() {
        let url: RedirectUrl = "https://example.com/stats/signed-in".parse().unwrap();
        assert_eq!(url.dashboard.as_str(), "https://example.com/stats/");
        for text in
            ["/signed-in", "https://example.com/", "https://example.com/signed-in?a", "data:/signed-in"]
        {
            assert!(text.parse::<RedirectUrl>().is_err(), "{text}");
        }
    }
}
