//! Token file.
//!
//! The file is TOML. A change takes a lock and replaces the file atomically.
//!
//! The file contains only hashes, so its readers cannot use the tokens. Revoked tokens stay in it, and thus in lists, until they
//! are deleted by hand.
//!
//! These tokens are not in the store, because a process that starts during an outage of the store would lock out the operator. They do not travel by
//! gossip, because a revocation might not arrive.

use crate::access::caller::Sites;
use crate::access::token::{Scope, TokenHash, TokenId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical;

/// Most tokens of a file.
pub const MAX_TOKENS: usize = 100_000;

/// Unusable token file. Correct it, or name another one.
#[derive(Debug, thiserror::Error)]
pub enum TokenFileError {
    /// The file cannot be read or written.
    #[error("cannot {what} the tokens in {}: {error}", file.display())]
    Io {
        /// Operation: `read` or `write`.
        what: &'static str,
        /// Path of the file.
        file: PathBuf,
        /// The operating system's error.
        error: std::io::Error,
    },
    /// The file has another format.
    #[error("{} is not a token file: {message}", file.display())]
    Malformed {
        /// Path of the file.
        file: PathBuf,
        /// Problem.
        message: String,
    },
    /// The file has no such token.
    #[error("no token {id} in {}: `tidemark token list` shows all", file.display())]
    Unknown {
        /// Id of the token.
        id: String,
        /// Path of the file.
        file: PathBuf,
    },
}

/// Contents of a token file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TokenFile {
    /// Tokens in order of creation.
    #[serde(default, rename = "token")]
    pub tokens: Vec<TokenEntry>,
}

/// Stored form of a token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TokenEntry {
    /// Public id.
    pub id: TokenId,
    /// Name that its creator has chosen.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// Sites, or `*` for all.
    pub sites: BTreeSet<String>,
    /// Permitted kinds of requests.
    pub scopes: BTreeSet<Scope>,
    /// SHA-256 of its text, in hexadecimal digits.
    pub sha256: String,
    /// Time of creation, RFC 3339.
    pub made: String,
    /// Time of expiry, RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<String>,
    /// Time of revocation, RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revoked: Option<String>,
}

impl TokenEntry {
    /// Sites that the token is valid for.
    ///
    /// # Errors
    /// If a site is invalid.
    pub fn sites(&self) -> Result<Sites, String> {
        if self.sites.contains("*") {
            return Ok(Sites::All);
        }
        let canonical = |site: &String| match canonical::site(site) {
            Ok(site) => Ok(site.into_owned()),
            Err(_) => Err(format!("{site:?} is not a site")),
        };
        self.sites.iter().map(canonical).collect::<Result<_, _>>().map(Sites::Named)
    }

    pub(crate) fn hash(&self) -> Result<TokenHash, String> {
        TokenHash::from_hex(&self.sha256).ok_or_else(|| format!("invalid sha256 of token {}", self.id))
    }

    /// Time of expiry.
    ///
    /// # Errors
    /// If the time is invalid.
    pub fn expires_at(&self) -> Result<Option<EventTime>, String> {
        let parse = |text: &String| EventTime::parse_rfc3339(text).map_err(|error| error.to_string());
        self.expires.as_ref().map(parse).transpose()
    }
}

impl TokenFile {
    /// Reads the file.
    ///
    /// # Errors
    /// If it does not exist or has another format.
    pub fn read(file: &Path) -> Result<Self, TokenFileError> {
        let text = std::fs::read_to_string(file);
        Self::of(
            file,
            &text.map_err(|error| TokenFileError::Io { what: "read", file: file.to_owned(), error })?,
        )
    }

    /// Parses the text of a file.
    ///
    /// # Errors
    /// If it has another format.
    pub fn of(file: &Path, text: &str) -> Result<Self, TokenFileError> {
        let malformed = |message: String| TokenFileError::Malformed { file: file.to_owned(), message };
        let parsed: Self = toml::from_str(text).map_err(|error| malformed(error.to_string()))?;
        if parsed.tokens.len() > MAX_TOKENS {
            return Err(malformed(format!("it has more than {MAX_TOKENS} tokens")));
        }
        let mut ids = BTreeSet::new();
        for entry in &parsed.tokens {
            let checked = entry.hash().and(entry.expires_at().map(drop)).and(entry.sites().map(drop));
            checked.map_err(malformed)?;
            if !ids.insert(&entry.id) {
                return Err(malformed(format!("{} is in it twice", entry.id)));
            }
        }
        Ok(parsed)
    }

    /// Changes the file, or creates it. Concurrent changes wait for each other.
    ///
    /// # Errors
    /// If the file cannot be read or written, or `change` fails. The file is unchanged then.
    pub fn change<T>(
        file: &Path,
        change: impl FnOnce(&mut Self) -> Result<T, TokenFileError>,
    ) -> Result<T, TokenFileError> {
        let io = |what| move |error| TokenFileError::Io { what, file: file.to_owned(), error };
        let lock = file.with_extension("lock");
        let mut options = std::fs::OpenOptions::new();
        let lock = options.create(true).truncate(false).write(true).open(lock).map_err(io("write"))?;
        lock.lock().map_err(io("write"))?;
        let mut tokens = if file.exists() { Self::read(file)? } else { Self::default() };
        let changed = change(&mut tokens)?;
        tokens.write(file).map_err(io("write"))?;
        Ok(changed)
    }

    fn write(&self, file: &Path) -> std::io::Result<()> {
        let text = toml::to_string(self).map_err(std::io::Error::other)?;
        let beside = file.with_extension("new");
        let mut options = std::fs::OpenOptions::new();
        options.create(true).truncate(true).write(true);
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let mut open = options.open(&beside)?;
        // Services that run as another user must keep their access.
        #[cfg(unix)]
        if let Ok(before) = std::fs::metadata(file) {
            use std::os::unix::fs::{MetadataExt as _, fchown};
            // Only root may keep the owner. Without the group, its permissions would go to another one.
            if fchown(&open, Some(before.uid()), Some(before.gid()))
                .or_else(|_| fchown(&open, None, Some(before.gid())))
                .is_ok()
            {
                open.set_permissions(before.permissions())?;
            }
        }
        open.write_all(HEAD.as_bytes())?;
        open.write_all(text.as_bytes())?;
        open.sync_all()?;
        std::fs::rename(&beside, file)
    }

    /// Revokes a token.
    ///
    /// # Errors
    /// If the file has no token with this id.
    pub fn revoke(&mut self, file: &Path, id: &str, now: EventTime) -> Result<(), TokenFileError> {
        let token = self.tokens.iter_mut().find(|entry| entry.id.to_string() == id);
        let entry =
            token.ok_or_else(|| TokenFileError::Unknown { id: id.to_owned(), file: file.to_owned() })?;
        entry.revoked.get_or_insert_with(|| now.to_string());
        Ok(())
    }
}

const HEAD: &str = "# Tokens of Tidemark, by their hashes. Changed with `tidemark token`.\n\n";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::token::{RANDOM_BYTES, Token};
    use proptest::prelude::*;

    fn entry(byte: u8) -> TokenEntry {
        let token = Token::of(&[byte; RANDOM_BYTES]);
        TokenEntry {
            id: token.id().clone(),
            name: "edge \"one\"\n".to_owned(),
            sites: ["a.example".to_owned()].into(),
            scopes: [Scope::Ingest, Scope::Query].into(),
            sha256: token.hash().to_hex(),
            made: "2026-11-28T10:00:00Z".to_owned(),
            expires: Some("2027-11-28T10:00:00Z".to_owned()),
            revoked: None,
        }
    }

    #[test]
    #[cfg(unix)]
    fn a_change_keeps_the_permissions_of_the_file() {
        use std::os::unix::fs::PermissionsExt as _;
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("tokens.toml");
        let mode = || std::fs::metadata(&file).unwrap().permissions().mode() & 0o777;
        TokenFile::default().write(&file).unwrap();
        assert_eq!(mode(), 0o600);
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o640)).unwrap();
        TokenFile::default().write(&file).unwrap();
        assert_eq!(mode(), 0o640);
    }

    #[test]
    fn concurrent_changes_are_serialized_and_read_back() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("tokens.toml");
        std::thread::scope(|scope| {
            for byte in 1..=8 {
                let file = &file;
                scope.spawn(move || {
                    TokenFile::change(file, |tokens| {
                        tokens.tokens.push(entry(byte));
                        Ok(())
                    })
                    .unwrap();
                });
            }
        });
        let stored = TokenFile::read(&file).unwrap();
        assert_eq!(stored.tokens.len(), 8);
        let id = entry(3).id.to_string();
        let now = EventTime::from_unix_ms(1_800_000_000_000);
        TokenFile::change(&file, |tokens| tokens.revoke(&file, &id, now)).unwrap();
        let stored = TokenFile::read(&file).unwrap();
        assert_eq!(stored.tokens.iter().filter(|entry| entry.revoked.is_some()).count(), 1);
        assert!(matches!(
            TokenFile::change(&file, |tokens| tokens.revoke(&file, "none", now)),
            Err(TokenFileError::Unknown { .. })
        ));
        #[cfg(unix)]
        {
            use std::os::unix::fs::PermissionsExt as _;
            assert_eq!(std::fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
        }
    }

    #[test]
    fn an_error_names_the_problem_of_a_file() {
        let good = toml::to_string(&TokenFile { tokens: vec![entry(1)] }).unwrap();
        for (from, to, hint) in [
            ("a.example", "a b", "is not a site"),
            ("ingest", "write", "unknown variant"),
            ("sha256 = \"", "sha256 = \"x", "sha256"),
            ("2027-11-28T10:00:00Z", "soon", "soon"),
            ("made", "maid", "unknown field"),
            ("id = \"01", "id = \"zz", "not a token id"),
        ] {
            let error = TokenFile::of(Path::new("t"), &good.replace(from, to)).expect_err(to).to_string();
            assert!(error.contains(hint), "{to}: {error}");
        }
        let twice = format!("{good}\n{good}");
        assert!(TokenFile::of(Path::new("t"), &twice).expect_err("twice").to_string().contains("twice"));
    }

    proptest! {
        #[test]
        fn any_text_is_a_file_or_an_error(text in "(\\[\\[token\\]\\]\n)?((id|sites|scopes|sha256|made) = [\"\\[a-f0-9\\]*,]{0,20}\n){0,6}") {
            let _ = TokenFile::of(Path::new("t"), &text);
        }
    }
}
