//! Content of a session's cookie.
//!
//! The order of the fields is the format: a change signs everyone out.

use crate::groups::GroupKey;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use tidemark_model::data::time::EventTime;

pub(crate) const SESSION_COOKIE: &str = "session";
/// Longest login hint. It fits into the cookie beside all groups.
pub(crate) const MAX_HINT_BYTES: usize = 400;

/// Identity of a session. A renewal keeps it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct SessionId(pub(crate) [u8; 16]);

impl SessionId {
    pub(crate) const fn as_u128(self) -> u128 {
        u128::from_be_bytes(self.0)
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Session {
    pub(crate) id: SessionId,
    /// Unix time of the sign-in or the last renewal. The expiry follows from the settings, so a shorter lifetime applies to all sessions.
    pub(crate) issued_ms: i64,
    /// The browser reaches the dashboard over HTTPS.
    pub(crate) is_secure: bool,
    pub(crate) credential: Credential,
}

/// Whole content of the cookie. It begins with the session, so it also decodes as a [`Session`], like the cookies of releases without hints.
#[derive(Serialize, Deserialize)]
pub(crate) struct HintedSession {
    pub(crate) session: Session,
    pub(crate) login_hint: Option<String>,
}

impl Session {
    pub(crate) const fn issued(&self) -> EventTime {
        EventTime::from_unix_ms(self.issued_ms)
    }

    /// Returns a digest of the token or account.
    pub(crate) fn owner(&self) -> u64 {
        u64::from_be_bytes(match &self.credential {
            Credential::Token(token) => crate::digest("token of a session", token),
            Credential::Account(account) => crate::digest("account of a session", account.subject),
        })
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Credential {
    /// The whole token, so that the key alone forges no such session.
    Token(String),
    Account(Account),
}

/// Person whom the provider has confirmed.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Account {
    /// Digest of the issuer. The groups of another provider mean other people.
    pub(crate) provider: [u8; 8],
    /// Digest of the provider's id of the person.
    pub(crate) subject: [u8; 16],
    pub(crate) name: String,
    pub(crate) groups: BTreeSet<GroupKey>,
}
