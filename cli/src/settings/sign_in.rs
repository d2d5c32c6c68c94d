//! Settings for the sign-in of people.

use super::access::AccessSettings;
use super::gossip::GossipSettings;
use super::values;
use crate::failure::UsageError;
use crate::process::random;
use anyhow::Context as _;
use clap::builder::NonEmptyStringValueParser;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::io::{ErrorKind, Write as _};
use std::path::Path;
use std::time::Duration;
use tidemark_model::owner::Role;
use tidemark_server::access::caller::Sites;
use tidemark_server::settings::Flag;
use tidemark_signin::{
    DEFAULT_ACCOUNT_LIFETIME, DEFAULT_LIFETIME, Group, HeaderName, Issuer, MAX_GROUPS, OidcConfig,
    ProxyConfig, ProxyNetwork, RedirectUrl, SessionKey, SignInConfig,
};
use toml::Table;

const SIGN_IN: &str = "Sign-in at a coordinator";
/// File in the data folder of a single node.
const KEY_FILE: &str = "session-key";
/// Limit of browsers for the age of a cookie.
const MAX_LIFETIME: Duration = Duration::from_secs(400 * 24 * 3600);

tidemark_server::settings! {
    /// Sign-in of people.
    #[derive(Clone, Debug)]
    pub(crate) struct SignInSettings {
        /// Secret that encrypts the cookies of sessions, the same on all coordinators [default: the cluster key]
        ///
        /// At least 16 random characters. Another secret signs everyone out. A single node without a cluster key keeps a random one in its
        /// data folder.
        session_key: Option<String>
            => Flag::new("TEXT", values::secret_key).optional().secret().example("sixteen other random characters").under(SIGN_IN),

        /// Time without use after which a browser has to sign in again
        ///
        /// An open dashboard renews its session every five minutes.
        session_lifetime: Duration = DEFAULT_LIFETIME => Flag::duration().parser(lifetime).under(SIGN_IN),

        /// Provider of OpenID Connect: people sign in with their company accounts
        ///
        /// Write it as the provider does, with or without a slash at the end. docs/sign-in.md has the steps.
        oidc_issuer: Option<Issuer> => Flag::new("URL", str::parse::<Issuer>).optional().example("https://login.example.com").under(SIGN_IN),

        /// Name of the dashboard at the provider
        oidc_client_id: Option<String> => Flag::new("TEXT", NonEmptyStringValueParser::new()).optional().example("tidemark").under(SIGN_IN),

        /// Secret of that client, unless it is a public one
        ///
        /// Prefer the environment or the configuration file: other users of the machine can see flags.
        oidc_client_secret: Option<String>
            => Flag::new("TEXT", NonEmptyStringValueParser::new()).optional().secret().example("from the provider").under(SIGN_IN),

        /// Address of the dashboard with /signed-in, as it is registered at the provider
        oidc_redirect_url: Option<RedirectUrl>
            => Flag::new("URL", str::parse::<RedirectUrl>).optional().example("https://stats.example.com/signed-in").under(SIGN_IN),

        /// Scopes to ask for besides openid [default: profile, email, and groups if the provider lists it]
        oidc_scopes: Vec<String> => Flag::new("SCOPE", NonEmptyStringValueParser::new()).list().example("profile,email,groups").under(SIGN_IN),

        /// Claim with the groups of a person
        ///
        /// A list, a text or the keys of an object, in the ID token or the user info. Dots lead into objects: realm_access.roles.
        oidc_groups_claim: String = "groups".to_owned()
            => Flag::new("CLAIM", NonEmptyStringValueParser::new()).format(String::clone).under(SIGN_IN),

        /// Time after which the provider has to confirm a person and their groups again
        ///
        /// A shorter time locks out sooner those who have left. Each confirmation reloads the dashboard.
        oidc_lifetime: Duration = DEFAULT_ACCOUNT_LIFETIME => Flag::duration().parser(lifetime).under(SIGN_IN),

        /// Addresses or networks of a proxy that signs people in, separated by commas
        ///
        /// Everyone who connects from them can claim any name and group. The headers of other peers are ignored.
        proxy_addresses: Vec<ProxyNetwork> => Flag::new("ADDRESS", str::parse::<ProxyNetwork>).list().example("10.0.0.5,10.0.1.0/24").under(SIGN_IN),

        /// Header in which that proxy names the person
        proxy_user_header: Option<HeaderName> => Flag::new("HEADER", header).optional().example("X-Forwarded-Email").under(SIGN_IN),

        /// Header in which that proxy lists the groups of the person
        proxy_groups_header: Option<HeaderName> => Flag::new("HEADER", header).optional().example("X-Forwarded-Groups").under(SIGN_IN),

        /// Character between these groups [default: a comma, or a vertical bar in X-authentik-groups]
        proxy_groups_separator: Option<char> => Flag::new("CHARACTER", separator).optional().example(";").under(SIGN_IN),

        /// Sites that groups see, as name={sites=["example.com"], events=false}
        ///
        /// role is "viewer", "editor" (the default) or "owner".
        /// With events=true a group also sees single events of its sites. The site * stands for all sites, and the name * for everyone whom
        /// the provider or the proxy signs in. The configuration file can have a table for each group instead: [groups.NAME].
        groups: Vec<(String, Group)> => Flag::new("NAME=TABLE", group).repeated().example(r#"editors={sites=["example.com"]}"#).under(SIGN_IN),
    }
}

fn lifetime(text: &str) -> Result<Duration, String> {
    let lifetime = values::duration(text)?;
    if lifetime < Duration::from_secs(1) || lifetime > MAX_LIFETIME {
        return Err(format!("{text:?} is not the lifetime of a session: give 1s to 400days"));
    }
    Ok(lifetime)
}

fn header(text: &str) -> Result<HeaderName, String> {
    text.parse().map_err(|_| format!("{text:?} is not the name of a header: give one like X-Forwarded-Email"))
}

fn separator(text: &str) -> Result<char, String> {
    let separator =
        text.parse::<char>().ok().filter(|letter| letter.is_ascii_punctuation() || *letter == ' ');
    separator
        .ok_or_else(|| format!("{text:?} is not a separator: give one punctuation mark, like ;, or a space"))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct GroupFields {
    sites: Vec<String>,
    #[serde(default)]
    events: bool,
    role: Option<Role>,
}

/// Parses `name={...}`. The name needs no quotes, although it may contain `=`, like those of LDAP.
fn group(text: &str) -> Result<(String, Group), String> {
    let form = r#"write name={sites=["example.com"], events=false}"#;
    let (name, fields) = text.rsplit_once("={").filter(|(name, _)| !name.is_empty()).ok_or(form)?;
    let mut table: Table = format!("fields = {{{fields}").parse().map_err(|_| form)?;
    let fields = table.remove("fields").ok_or(form)?.try_into();
    let GroupFields { sites, events, role } =
        fields.map_err(|error: toml::de::Error| format!("{name}: {}", error.message()))?;
    if sites.is_empty() {
        return Err(format!("{name}: sites is empty: name a site, or * for all"));
    }
    let sites = if sites.iter().any(|site| site == "*") {
        Sites::All
    } else {
        Sites::Named(sites.iter().map(|site| values::site(site)).collect::<Result<_, _>>()?)
    };
    Ok((name.to_owned(), Group { sites, events, role: role.unwrap_or(Role::Editor) }))
}

impl SignInSettings {
    /// Returns true if a group owns all sites.
    pub(crate) fn has_owner(&self) -> bool {
        self.groups.iter().any(|(_, group)| group.role == Role::Owner && group.sites == Sites::All)
    }

    /// Returns the configuration of sign-in.
    ///
    /// # Errors
    /// If a setting lacks another one.
    pub(crate) fn config(
        &self,
        access: &AccessSettings,
        gossip: &GossipSettings,
    ) -> Result<SignInConfig, UsageError> {
        let oidc = self.oidc()?;
        let proxy = self.proxy()?;
        let groups: BTreeMap<String, Group> = self.groups.iter().cloned().collect();
        let has_accounts = oidc.is_some() || proxy.is_some();
        if has_accounts && access.tokens.is_none() {
            return Err(UsageError::new(
                "tokens is not set, so everyone could do everything without a sign-in: give --tokens FILE (`tidemark token make` creates it)",
            ));
        }
        if has_accounts && groups.is_empty() {
            return Err(UsageError::new(
                r#"groups is not set, so people would see no site: add a table like [groups.editors] with sites = ["example.com"]"#,
            ));
        }
        if !has_accounts && !groups.is_empty() {
            return Err(UsageError::new(
                "groups has no effect by itself: give --oidc-issuer or --proxy-user-header as well",
            ));
        }
        if groups.len() < self.groups.len() || groups.len() > MAX_GROUPS {
            return Err(UsageError::new(format!("groups: give at most {MAX_GROUPS}, and each name once")));
        }
        let key = self.session_key.as_deref().or(gossip.cluster_key.as_deref()).map(SessionKey::of);
        Ok(SignInConfig { key, lifetime: self.session_lifetime, oidc, proxy, groups })
    }

    fn oidc(&self) -> Result<Option<OidcConfig>, UsageError> {
        if self.oidc_issuer.is_none() && self.oidc_client_id.is_none() && self.oidc_redirect_url.is_none() {
            return Ok(None);
        }
        let missing = |key: &str| {
            UsageError::new(format!(
                "{key} is not set: OpenID Connect needs oidc_issuer, oidc_client_id and oidc_redirect_url"
            ))
        };
        Ok(Some(OidcConfig {
            issuer: self.oidc_issuer.clone().ok_or_else(|| missing("oidc_issuer"))?,
            client_id: self.oidc_client_id.clone().ok_or_else(|| missing("oidc_client_id"))?,
            client_secret: self.oidc_client_secret.clone(),
            redirect_url: self.oidc_redirect_url.clone().ok_or_else(|| missing("oidc_redirect_url"))?,
            scopes: self.oidc_scopes.clone(),
            groups_claim: self.oidc_groups_claim.clone(),
            lifetime: self.oidc_lifetime.min(self.session_lifetime),
        }))
    }

    fn proxy(&self) -> Result<Option<ProxyConfig>, UsageError> {
        if self.proxy_groups_separator.is_some() && self.proxy_groups_header.is_none() {
            return Err(UsageError::new(
                "proxy_groups_header is not set: give it, or remove proxy_groups_separator",
            ));
        }
        if self.proxy_addresses.is_empty()
            && self.proxy_user_header.is_none()
            && self.proxy_groups_header.is_none()
        {
            return Ok(None);
        }
        let missing = |key: &str| {
            UsageError::new(format!(
                "{key} is not set: sign-in by a proxy needs proxy_addresses and proxy_user_header"
            ))
        };
        if self.proxy_addresses.is_empty() {
            return Err(missing("proxy_addresses"));
        }
        Ok(Some(ProxyConfig {
            networks: self.proxy_addresses.clone(),
            user_header: self.proxy_user_header.clone().ok_or_else(|| missing("proxy_user_header"))?,
            groups_header: self.proxy_groups_header.clone(),
            groups_separator: self.proxy_groups_separator,
        }))
    }
}

/// Returns the key in the data folder of a single node, and creates it if it is missing. The node must have locked the folder.
///
/// # Errors
/// If the file cannot be read or written.
pub(crate) fn stored_key(data: &Path) -> anyhow::Result<SessionKey> {
    let path = data.join(KEY_FILE);
    let context =
        || format!("cannot keep the key of sessions in {}: give --session-key instead", path.display());
    match std::fs::read_to_string(&path) {
        Ok(secret) if values::secret_key(secret.trim()).is_ok() => return Ok(SessionKey::of(&secret)),
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error).with_context(context),
        Ok(_) | Err(_) => {}
    }
    let secret: String = random::bytes::<32>()?.iter().map(|byte| format!("{byte:02x}")).collect();
    // Only its owner can read a temporary file.
    let mut file = tempfile::NamedTempFile::new_in(data).with_context(context)?;
    writeln!(file, "{secret}").and_then(|()| file.as_file().sync_all()).with_context(context)?;
    file.persist(&path).with_context(context)?;
    Ok(SessionKey::of(&secret))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::tests::node_settings;

    const PROXY: &str = "tokens = \"t\"\nproxy_addresses = [\"::1\"]\nproxy_user_header = \"X-User\"\n";

    fn config(file: &str, flags: &[&str]) -> Result<SignInConfig, String> {
        let settings = node_settings(file, flags);
        settings.sign_in.config(&settings.access, &settings.gossip).map_err(|error| error.to_string())
    }

    #[test]
    fn groups_are_tables_with_any_name() {
        let file = format!(
            "{PROXY}[groups.\"cn=news,dc=example\"]\nsites = [\"A.example\"]\n[groups.\"*\"]\nsites = [\"*\"]\nevents = true"
        );
        let groups = config(&file, &[]).unwrap().groups;
        assert_eq!(
            groups["cn=news,dc=example"],
            Group { sites: Sites::Named(["a.example".to_owned()].into()), events: false, role: Role::Editor }
        );
        assert_eq!(groups["*"], Group { sites: Sites::All, events: true, role: Role::Editor });
        for (name, role) in [("viewer", Role::Viewer), ("owner", Role::Owner)] {
            assert_eq!(group(&format!("a={{sites=[\"*\"], role=\"{name}\"}}")).unwrap().1.role, role);
        }
        for (text, expected) in [
            ("a", "write name="),
            ("a={site=[\"a.example\"]}", "unknown field `site`"),
            ("a={sites=[]}", "sites is empty"),
            ("a={sites=[\"a b\"]}", "is not a site"),
        ] {
            assert!(group(text).unwrap_err().contains(expected), "{text}");
        }
    }

    #[test]
    fn a_missing_setting_is_named() {
        for (file, expected) in [
            ("oidc_issuer = \"https://a.example\"", "oidc_client_id is not set"),
            ("proxy_user_header = \"X-User\"", "proxy_addresses is not set"),
            ("proxy_addresses = [\"::1\"]\nproxy_user_header = \"X-User\"", "tokens is not set"),
            (PROXY, "groups is not set"),
            ("proxy_groups_separator = \"|\"", "proxy_groups_header is not set"),
            ("[groups.a]\nsites = [\"*\"]", "groups has no effect"),
        ] {
            let message = config(file, &[]).unwrap_err();
            assert!(message.starts_with(expected), "{message}");
        }
    }

    #[test]
    fn the_key_is_the_session_key_or_the_cluster_key_or_stored() {
        let cluster = ["--cluster-key", "the key of the cluster"];
        let both = [&cluster[..], &["--session-key", "the key of the sessions"]].concat();
        assert_eq!(config("", &both).unwrap().key, Some(SessionKey::of("the key of the sessions")));
        assert_eq!(config("", &cluster).unwrap().key, Some(SessionKey::of("the key of the cluster")));
        assert_eq!(config("", &[]).unwrap().key, None);

        let data = tempfile::tempdir().unwrap();
        let key = stored_key(data.path()).unwrap();
        assert_eq!(stored_key(data.path()).unwrap(), key);
        // An empty file would be a key that everyone knows.
        std::fs::write(data.path().join(KEY_FILE), "").unwrap();
        assert!(![key, SessionKey::of("")].contains(&stored_key(data.path()).unwrap()));
    }
}
