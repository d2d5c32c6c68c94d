//! Authentication of requests without a token.
//!
//! A valid cookie takes precedence over the header of a proxy.

use crate::config::{SessionKey, SignInConfig};
use crate::cookies::{Attributes, CookieError, Cookies};
use crate::groups::{GroupRights, GroupTable};
use crate::open_sessions::OpenSessions;
use crate::provider::Provider;
use crate::proxy::{ProxyConfig, ProxyUser};
use crate::session::{Credential, HintedSession, SESSION_COOKIE, Session, SessionId};
use crate::{SignInError, digest, hex, origin, random_bytes};
use axum::http::HeaderMap;
use axum::http::request::Parts;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tidemark_coordinator::SignOutReplica;
use tidemark_model::cluster::sign_outs::SignOut;
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_model::owner::person_name;
use tidemark_server::access::Access;
use tidemark_server::access::Requirement;
use tidemark_server::access::caller::Grant;
use tidemark_server::access::keyring::TokenRejection;
use tidemark_server::access::sessions::{SessionRejection, Sessions};
use tidemark_server::access::token::TokenId;
use tokio_util::sync::CancellationToken;

/// Time that streams outlast the last request that the proxy has let through.
const PROXY_STREAM_LIFETIME: Duration = Duration::from_secs(3600);

/// Time that a sign-out outlasts its cookie. A coordinator that does not have the sign-out yet may renew a copy.
const SIGN_OUT_MARGIN: Duration = Duration::from_secs(24 * 3600);

const NO_SESSION: SessionRejection = SessionRejection::Token(TokenRejection::Missing);

pub(crate) struct Authenticator {
    /// Access control without sessions.
    pub(crate) tokens: Access,
    pub(crate) cookies: Cookies,
    pub(crate) groups: GroupTable,
    pub(crate) provider: Option<Provider>,
    proxy: Option<ProxyConfig>,
    lifetime: Duration,
    clock: Arc<dyn Clock>,
    open: Mutex<OpenSessions>,
    pub(crate) sign_outs: SignOutReplica,
    /// Other processes can have the key, and so accept the same cookies.
    pub(crate) shares_sessions: bool,
    started: EventTime,
}

/// Person with a valid session.
pub(crate) struct Person {
    /// `None` if the proxy names the person.
    pub(crate) session: Option<Session>,
    /// `None` for a token.
    pub(crate) name: Option<String>,
    rights: Rights,
    ended: CancellationToken,
}

enum Rights {
    Token(Arc<Grant>),
    /// With a digest of the person's id.
    Groups([u8; 16], GroupRights),
}

impl Person {
    fn into_grant(self, requirement: Requirement) -> Option<Grant> {
        let ended = self.ended;
        Some(match self.rights {
            Rights::Token(grant) => Grant { ended, ..Grant::clone(&grant) },
            Rights::Groups(subject, rights) => {
                let event_sites = rights.events.clone();
                let roles = rights.roles.clone();
                let (scopes, sites) = rights.for_path(requirement);
                Grant {
                    id: TokenId::parse(&hex(&subject[..6]))?,
                    holder: self.name.unwrap_or_default(),
                    scopes,
                    sites,
                    event_sites,
                    roles,
                    ended,
                }
            }
        })
    }
}

impl Sessions for Authenticator {
    fn authenticate(
        &self,
        request: &Parts,
        requirement: Requirement,
    ) -> Result<Arc<Grant>, SessionRejection> {
        let person = self.identify(request)?;
        if !origin::is_trusted(request) {
            return Err(SessionRejection::OtherOrigin);
        }
        person.into_grant(requirement).map(Arc::new).ok_or(NO_SESSION)
    }
}

impl Authenticator {
    pub(crate) fn new(
        config: SignInConfig,
        tokens: Access,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, SignInError> {
        let shares_sessions = config.key.is_some() && !tokens.is_open();
        let key = config.key.map_or_else(|| random_bytes().map(SessionKey), Ok)?;
        Ok(Self {
            tokens,
            cookies: Cookies::new(&key),
            groups: GroupTable::new(config.groups),
            provider: config.oidc.map(|oidc| Provider::new(oidc, Arc::clone(&clock))).transpose()?,
            proxy: config.proxy,
            lifetime: config.lifetime,
            sign_outs: SignOutReplica::default(),
            shares_sessions,
            started: clock.now(),
            clock,
            open: Mutex::default(),
        })
    }

    pub(crate) fn now(&self) -> EventTime {
        self.clock.now()
    }

    /// Returns the person who sent a request. Does not check the page that made it.
    pub(crate) fn identify(&self, request: &Parts) -> Result<Person, SessionRejection> {
        let session = self.session_of(request).ok_or(NO_SESSION);
        session.and_then(|session| self.check_session(session)).or_else(|rejection| {
            let user = self.proxy.as_ref().and_then(|proxy| proxy.user_of(request));
            self.check_proxy_user(&user.ok_or(rejection)?)
        })
    }

    /// Returns the session in the cookie, also if it has ended.
    pub(crate) fn session_of(&self, request: &Parts) -> Option<Session> {
        self.cookies.get(&request.headers, SESSION_COOKIE)
    }

    /// Returns the hint of the browser's last account at this provider, also if its session has ended.
    pub(crate) fn login_hint(&self, request: &Parts, provider: &Provider) -> Option<String> {
        let HintedSession { session, login_hint } = self.cookies.get(&request.headers, SESSION_COOKIE)?;
        let Credential::Account(account) = session.credential else { return None };
        login_hint.filter(|_| account.provider == provider.id)
    }

    fn check_session(&self, session: Session) -> Result<Person, SessionRejection> {
        let now = self.now();
        let expires =
            self.expiry_of(&session).filter(|expires| now < *expires).ok_or(SessionRejection::Ended)?;
        let (name, rights) = match &session.credential {
            Credential::Token(token) => {
                let grant = self.tokens.check_token(token).map_err(SessionRejection::Token)?;
                (person_name(&grant.holder).map(str::to_owned), Rights::Token(grant))
            }
            Credential::Account(account) => {
                let rights = self.groups.rights_of(&account.groups).ok_or(SessionRejection::NoGroup)?;
                (Some(account.name.clone()), Rights::Groups(account.subject, rights))
            }
        };
        let token_ended = match &rights {
            Rights::Token(grant) => Some(&grant.ended),
            Rights::Groups(..) => None,
        };
        if self.is_signed_out(&session) || self.is_unconfirmed(&session) {
            return Err(SessionRejection::Ended);
        }
        let ended = self.open.lock().admit(session.id, expires, token_ended, now);
        Ok(Person { session: Some(session), name, rights, ended })
    }

    fn is_signed_out(&self, session: &Session) -> bool {
        self.sign_outs.lock().refuses(session.id.as_u128(), session.owner(), session.issued())
    }

    /// Returns true if the session may have a sign-out from before the start of this coordinator.
    pub(crate) fn is_unconfirmed(&self, session: &Session) -> bool {
        self.shares_sessions && session.issued() < self.started && !self.sign_outs.loaded().is_cancelled()
    }

    /// Returns `None` for an account of a provider that is not configured.
    fn expiry_of(&self, session: &Session) -> Option<EventTime> {
        let lifetime = match &session.credential {
            Credential::Token(_) => self.lifetime,
            Credential::Account(account) => {
                self.provider.as_ref().filter(|provider| provider.id == account.provider)?.config.lifetime
            }
        };
        Some(session.issued().plus(lifetime))
    }

    fn check_proxy_user(&self, user: &ProxyUser<'_>) -> Result<Person, SessionRejection> {
        let groups = self.groups.keys_of(user.groups.iter().copied());
        let rights = self.groups.rights_of(&groups).ok_or(SessionRejection::NoGroup)?;
        let subject = digest("proxy user", user.name);
        // Streams that were opened with other groups must not live on by later requests.
        let id = SessionId(digest("proxy session", format!("{}\n{groups:?}", user.name)));
        let now = self.now();
        let ended = self.open.lock().admit(id, now.plus(PROXY_STREAM_LIFETIME), None, now);
        Ok(Person {
            session: None,
            name: Some(user.name.to_owned()),
            rights: Rights::Groups(subject, rights),
            ended,
        })
    }

    /// Adds the cookie of a new session to a response.
    pub(crate) fn begin(
        &self,
        response: &mut HeaderMap,
        credential: Credential,
        login_hint: Option<String>,
        is_secure: bool,
    ) -> Result<(), CookieError> {
        let id = SessionId(random_bytes()?);
        let session = Session { id, issued_ms: self.now().as_unix_ms(), is_secure, credential };
        self.set_cookie(response, &HintedSession { session, login_hint })
    }

    /// Extends the session of a token. Only the provider extends that of an account, because it knows the groups.
    pub(crate) fn renew(&self, response: &mut HeaderMap, session: Session) -> Result<(), CookieError> {
        if matches!(session.credential, Credential::Account(_)) {
            return Ok(());
        }
        let session = Session { issued_ms: self.now().as_unix_ms(), ..session };
        self.set_cookie(response, &HintedSession { session, login_hint: None })
    }

    fn set_cookie(&self, response: &mut HeaderMap, content: &HintedSession) -> Result<(), CookieError> {
        // The cookie of an account outlasts its session, so that the dashboard knows that it can ask the provider again.
        let attributes = Attributes { max_age: self.lifetime, is_secure: content.session.is_secure };
        self.cookies.set(response, SESSION_COOKIE, content, attributes)
    }

    /// Ends the session of a request, if it has one.
    pub(crate) async fn sign_out(&self, request: &Parts, response: &mut HeaderMap) {
        if let Some(session) = self.session_of(request)
            && !self.sign_outs.lock().contains(session.id.as_u128())
        {
            // The clock of the coordinator that issued the cookie may be ahead.
            let at = self.now().max(session.issued());
            // A copy may have been renewed later than this cookie.
            let expires = at.plus(self.lifetime).max(self.expiry_of(&session).unwrap_or(at));
            let sign_out = SignOut {
                at,
                until: expires.plus(SIGN_OUT_MARGIN),
                owner: session.owner(),
                session: session.id.as_u128(),
            };
            self.sign_outs.lock().merge([sign_out], self.now());
            self.end_expired_sessions();
            self.sign_outs.publish(sign_out).await;
        }
        self.cookies.remove(response, SESSION_COOKIE);
    }

    pub(crate) fn end_expired_sessions(&self) {
        self.open.lock().end_expired(&self.sign_outs.lock(), self.now());
    }
}
