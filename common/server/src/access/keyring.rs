//! Valid tokens.
//!
//! A new, revoked or expired token takes effect within two seconds.

use super::caller::Sites;
use super::token::Scope;
use crate::access::caller::Grant;
use crate::access::token::{MAX_TOKEN_BYTES, Token, TokenHash, TokenId};
use crate::access::token_file::{TokenFile, TokenFileError};
use crate::work;
use parking_lot::RwLock;
use std::collections::BTreeSet;
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_model::owner::{self, Content, Role, Settings};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// Interval at which the file is read.
pub const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Reason why a token is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TokenRejection {
    /// The request has no token, or nothing that can be one.
    Missing,
    /// The token is unknown.
    Unknown,
    /// The token was revoked.
    Revoked,
    /// The token has expired.
    Expired,
    /// The token would be in the settings of owners, which are not known yet.
    Unconfirmed,
}

/// Tokens by id.
#[derive(Debug)]
pub struct Keyring {
    /// Those of the file.
    keys: RwLock<Keys>,
    /// Those of the settings; `None` until these are known.
    stored: RwLock<Option<Keys>>,
}

type Keys = HashMap<TokenId, TokenRecord>;

#[derive(Clone, Debug)]
struct TokenRecord {
    hash: TokenHash,
    expires: Option<EventTime>,
    revoked: bool,
    grant: Arc<Grant>,
}

impl Keyring {
    /// Reads the token file, and follows it until the value is dropped. Needs a runtime.
    ///
    /// # Errors
    /// If the file cannot be used now.
    pub fn open(file: &Path, clock: Arc<dyn Clock>) -> Result<Arc<Self>, TokenFileError> {
        let tokens = TokenFile::read(file)?;
        let keyring = Arc::new(Self { keys: RwLock::default(), stored: RwLock::default() });
        keyring.replace(&tokens, clock.now());
        let weak = Arc::downgrade(&keyring);
        tokio::spawn(follow(file.to_owned(), tokens, clock, move || weak.upgrade()));
        Ok(keyring)
    }

    /// Returns the permissions of a token.
    ///
    /// # Errors
    /// If the token is rejected. The reason may be revealed: [`TokenRejection::Revoked`] and [`TokenRejection::Expired`] need the
    /// correct secret.
    pub fn check(&self, text: &str, now: EventTime) -> Result<Arc<Grant>, TokenRejection> {
        self.look_up(text, Token::hash, now)
    }

    /// Returns the permissions of a token that was made for this question.
    ///
    /// # Errors
    /// Like [`check`](Self::check). With another question, the token is unknown.
    pub fn check_for(
        &self,
        text: &str,
        question: &str,
        now: EventTime,
    ) -> Result<Arc<Grant>, TokenRejection> {
        self.look_up(text, |token| token.hash_with(question), now)
    }

    fn look_up(
        &self,
        text: &str,
        hash: impl Fn(&Token) -> TokenHash,
        now: EventTime,
    ) -> Result<Arc<Grant>, TokenRejection> {
        if text.is_empty() || text.len() > MAX_TOKEN_BYTES {
            return Err(TokenRejection::Missing);
        }
        let token = Token::parse(text).ok_or(TokenRejection::Unknown)?;
        let mut key = self.keys.read().get(token.id()).cloned();
        if key.is_none() && token.id().is_for_settings() {
            let stored = self.stored.read();
            key = stored.as_ref().ok_or(TokenRejection::Unconfirmed)?.get(token.id()).cloned();
        }
        // The hash is compared even if the id is unknown, so that the time reveals nothing.
        let is_it = key.as_ref().map_or(TokenHash::NONE, |key| key.hash).is(&hash(&token));
        match key.filter(|_| is_it) {
            None => Err(TokenRejection::Unknown),
            Some(key) if key.revoked => Err(TokenRejection::Revoked),
            Some(key) if key.expires.is_some_and(|expires| expires <= now) => Err(TokenRejection::Expired),
            Some(key) => Ok(key.grant),
        }
    }

    /// Returns the permissions of a valid token of the file.
    pub(super) fn file_grant(&self, id: &TokenId) -> Option<Arc<Grant>> {
        self.keys.read().get(id).map(|key| Arc::clone(&key.grant)).filter(|grant| !grant.ended.is_cancelled())
    }

    /// Returns true if a token was revoked or has expired. One that the file lacks may still be on its way to this member.
    pub(super) fn has_ended(&self, id: &TokenId) -> bool {
        match self.keys.read().get(id) {
            Some(key) => key.grant.ended.is_cancelled(),
            None => {
                id.is_for_settings()
                    && self.stored.read().as_ref().is_some_and(|stored| !stored.contains_key(id))
            }
        }
    }

    /// Returns the valid tokens of the file.
    pub(super) fn file_grants(&self) -> Vec<Arc<Grant>> {
        let keys = self.keys.read();
        keys.values()
            .filter(|key| !key.grant.ended.is_cancelled())
            .map(|key| Arc::clone(&key.grant))
            .collect()
    }

    fn replace(&self, file: &TokenFile, now: EventTime) {
        let mut next = Vec::new();
        for entry in &file.tokens {
            // Entries were checked when the file was read.
            let (Ok(sites), Ok(hash), Ok(expires)) = (entry.sites(), entry.hash(), entry.expires_at()) else {
                continue;
            };
            let role = if entry.scopes.contains(&Scope::Query) {
                Some(Role::Editor)
            } else {
                entry.scopes.contains(&Scope::View).then_some(Role::Viewer)
            };
            let grant = new_grant(
                entry.id.clone(),
                token_holder(&entry.id, &entry.name),
                entry.scopes.clone(),
                role,
                sites,
            );
            next.push(TokenRecord { hash, expires, revoked: entry.revoked.is_some(), grant });
        }
        replace_keys(&mut self.keys.write(), next);
        self.cancel_ended(now);
    }

    /// Takes the people and tokens of a version of the settings.
    pub(super) fn replace_stored(&self, settings: &Settings) {
        let mut next = Vec::new();
        for (record, content) in settings.in_effect() {
            let (keys, holder, scopes, role) = match content {
                Content::Person(person) => (
                    &person.keys[..],
                    owner::holder(&record.id, &person.name),
                    BTreeSet::new(),
                    Role::from_name(&person.role),
                ),
                Content::Token(token) => (
                    token.key.as_slice(),
                    token_holder(&record.id, &token.name),
                    BTreeSet::from_iter(token.question.is_empty().then_some(Scope::Ingest)),
                    None,
                ),
                _ => continue,
            };
            for (id, hash) in
                keys.iter().filter_map(|key| TokenId::parse(&key.id).zip(TokenHash::from_hex(&key.hash)))
            {
                let grant =
                    new_grant(id, holder.clone(), scopes.clone(), role, Sites::from_names(&record.sites));
                next.push(TokenRecord { hash, expires: None, revoked: false, grant });
            }
        }
        replace_keys(self.stored.write().get_or_insert_default(), next);
    }

    /// Cancels the grants of revoked and expired tokens.
    fn cancel_ended(&self, now: EventTime) {
        let keys = self.keys.read();
        let over = |key: &&TokenRecord| key.revoked || key.expires.is_some_and(|expires| expires <= now);
        for key in keys.values().filter(over) {
            key.grant.ended.cancel();
        }
    }
}

fn token_holder(id: &dyn std::fmt::Display, name: &str) -> String {
    if name.is_empty() { format!("token {id}") } else { format!("token {id} ({name})") }
}

/// Every role reads numbers, which the scope `query` permits. Changes need the role itself.
fn new_grant(
    id: TokenId,
    holder: String,
    mut scopes: BTreeSet<Scope>,
    role: Option<Role>,
    sites: Sites,
) -> Arc<Grant> {
    scopes.extend(role.map(|_| Scope::Query));
    scopes.extend((role == Some(Role::Owner)).then_some(Scope::Events));
    let roles =
        Role::ALL.into_iter().filter(|&included| Some(included) <= role).map(|role| (role, sites.clone()));
    Arc::new(Grant {
        id,
        holder,
        scopes,
        roles: roles.collect(),
        sites,
        event_sites: None,
        ended: CancellationToken::new(),
    })
}

/// Ends the streams of the tokens that are gone, or have other rights.
fn replace_keys(keys: &mut Keys, next: Vec<TokenRecord>) {
    let mut before = std::mem::take(keys);
    for mut key in next {
        let new = &key.grant;
        let is_same = |TokenRecord { hash, grant, .. }: &TokenRecord| {
            hash.is(&key.hash)
                && grant.sites == new.sites
                && grant.scopes == new.scopes
                && grant.roles == new.roles
        };
        if before.get(&new.id).is_some_and(is_same)
            && let Some(same) = before.remove(&new.id)
        {
            key.grant = same.grant;
        }
        keys.insert(key.grant.id.clone(), key);
    }
    for key in before.values() {
        key.grant.ended.cancel();
    }
}

async fn follow(
    file: PathBuf,
    mut current: TokenFile,
    clock: Arc<dyn Clock>,
    keyring: impl Fn() -> Option<Arc<Keyring>>,
) {
    let mut last_error: Option<String> = None;
    loop {
        sleep(POLL_INTERVAL).await;
        let Some(keyring) = keyring() else { return };
        let reading = file.clone();
        match work::run(move || TokenFile::read(&reading)).await {
            Ok(reloaded) if reloaded == current => keyring.cancel_ended(clock.now()),
            Ok(reloaded) => {
                tracing::info!(file = %file.display(), tokens = reloaded.tokens.len(), "tokens reloaded");
                keyring.replace(&reloaded, clock.now());
                (current, last_error) = (reloaded, None);
            }
            Err(error) => {
                keyring.cancel_ended(clock.now());
                if last_error.as_ref() != Some(&error.to_string()) {
                    tracing::warn!(%error, "cannot reload tokens: keeping the old ones");
                    last_error = Some(error.to_string());
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::token::{RANDOM_BYTES, Scope};
    use crate::access::token_file::TokenEntry;
    use std::sync::atomic::{AtomicI64, Ordering};

    #[derive(Debug)]
    struct Moment(AtomicI64);

    impl Clock for Moment {
        fn now(&self) -> EventTime {
            EventTime::from_unix_ms(self.0.load(Ordering::SeqCst))
        }
    }

    fn add(file: &Path, byte: u8, expires: Option<&str>) -> Token {
        let token = Token::of(&[byte; RANDOM_BYTES]);
        let entry = TokenEntry {
            id: token.id().clone(),
            name: String::new(),
            sites: ["A.example".to_owned()].into(),
            scopes: [Scope::Query].into(),
            sha256: token.hash().to_hex(),
            made: "2026-11-28T10:00:00Z".to_owned(),
            expires: expires.map(str::to_owned),
            revoked: None,
        };
        TokenFile::change(file, |tokens| {
            tokens.tokens.push(entry);
            Ok(())
        })
        .unwrap();
        token
    }

    #[tokio::test(start_paused = true)]
    async fn tokens_are_valid_until_they_are_revoked_or_expire() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("tokens.toml");
        let start = EventTime::parse_rfc3339("2026-11-28T10:00:00Z").unwrap();
        let clock = Arc::new(Moment(AtomicI64::new(start.as_unix_ms())));
        let first = add(&file, 1, None);
        let keyring = Keyring::open(&file, clock.clone()).unwrap();
        let now = || clock.now();
        let grant = keyring.check(first.text(), now()).unwrap();
        assert!(grant.sites.include("a.example"));

        let second = add(&file, 2, Some("2026-11-28T11:00:00Z"));
        assert_eq!(keyring.check(second.text(), now()).unwrap_err(), TokenRejection::Unknown);
        sleep(POLL_INTERVAL * 2).await;
        let over = keyring.check(second.text(), now()).unwrap();
        // The grant of the first token is unchanged, so open streams continue.
        assert!(Arc::ptr_eq(&grant, &keyring.check(first.text(), now()).unwrap()));

        clock.0.fetch_add(3_600_000, Ordering::SeqCst);
        assert_eq!(keyring.check(second.text(), now()).unwrap_err(), TokenRejection::Expired);
        over.ended.cancelled().await;

        let id = first.id().to_string();
        TokenFile::change(&file, |tokens| tokens.revoke(&file, &id, now())).unwrap();
        grant.ended.cancelled().await;
        assert_eq!(keyring.check(first.text(), now()).unwrap_err(), TokenRejection::Revoked);
    }

    #[tokio::test(start_paused = true)]
    async fn a_file_that_cannot_be_read_changes_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("tokens.toml");
        let clock = Arc::new(Moment(AtomicI64::new(0)));
        let token = add(&file, 1, None);
        let keyring = Keyring::open(&file, clock.clone()).unwrap();
        std::fs::write(&file, "[[token").unwrap();
        sleep(POLL_INTERVAL * 2).await;
        assert!(keyring.check(token.text(), clock.now()).is_ok());
        std::fs::write(&file, "").unwrap();
        sleep(POLL_INTERVAL * 2).await;
        assert_eq!(keyring.check(token.text(), clock.now()).unwrap_err(), TokenRejection::Unknown);
    }

    #[tokio::test]
    async fn another_secret_under_a_known_id_is_unknown() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("tokens.toml");
        let clock = Arc::new(Moment(AtomicI64::new(0)));
        let token = add(&file, 1, None);
        let keyring = Keyring::open(&file, clock.clone()).unwrap();
        let mut random = [1; RANDOM_BYTES];
        random[RANDOM_BYTES - 1] = 2;
        let other = Token::of(&random);
        assert_eq!(other.id(), token.id());
        assert_eq!(keyring.check(other.text(), clock.now()).unwrap_err(), TokenRejection::Unknown);
        assert_eq!(keyring.check("", clock.now()).unwrap_err(), TokenRejection::Missing);
        assert_eq!(keyring.check("tmk_x", clock.now()).unwrap_err(), TokenRejection::Unknown);
    }
}
