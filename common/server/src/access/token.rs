//! Tokens.
//!
//! A token is `tmk_<id>_<secret>`. The id is public: lists show it, and it identifies a token to revoke. The secret has 256
//! random bits. They cannot be guessed, so a plain SHA-256 is sufficient.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use sha2::{Digest as _, Sha256};
use std::fmt;
use subtle::ConstantTimeEq as _;

/// Prefix of all tokens, by which people and scanners recognise a leaked one.
const PREFIX: &str = "tmk_";
/// Random bytes of an id.
const ID_BYTES: usize = 6;
/// First bytes of the id of a token that is in the store, and in no file.
const STORED_MARK: [u8; 2] = [0x5e, 0x77];
/// Random bytes of a secret.
const SECRET_BYTES: usize = 32;
/// Random bytes of a token.
pub const RANDOM_BYTES: usize = ID_BYTES + SECRET_BYTES;
/// Length limit in bytes. Longer texts are rejected unread.
pub const MAX_TOKEN_BYTES: usize = 128;

/// Kind of requests that a token permits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Scope {
    /// Sending events.
    Ingest,
    /// Queries and receipts, and changes of goals, notes and shared links.
    Query,
    /// Single events with their visitors, which are personal data.
    Events,
    /// Members, metrics, and requests about the whole cluster.
    Admin,
    /// The same as `Query`, without changes.
    View,
}

impl Scope {
    /// All scopes.
    pub const ALL: [Self; 5] = [Self::Ingest, Self::Query, Self::Events, Self::Admin, Self::View];

    /// Name in the token file and on the command line.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ingest => "ingest",
            Self::Query => "query",
            Self::Events => "events",
            Self::Admin => "admin",
            Self::View => "view",
        }
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl std::str::FromStr for Scope {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parsed = Self::ALL.into_iter().find(|scope| scope.name() == text);
        parsed.ok_or_else(|| format!("{text:?} is not a scope: give ingest, view, query, events or admin"))
    }
}

/// Public id of a token: twelve hexadecimal digits.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct TokenId(String);

impl TokenId {
    /// Reads one; `None` for anything else.
    pub fn parse(text: &str) -> Option<Self> {
        let digits = text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        (digits && text.len() == 2 * ID_BYTES).then(|| Self(text.to_owned()))
    }

    /// Returns the id in the `holder` of a grant; `None` for a person or an account.
    pub fn from_holder(holder: &str) -> Option<Self> {
        Self::parse(holder.strip_prefix("token ")?.split(' ').next()?)
    }

    pub(super) fn is_for_settings(&self) -> bool {
        self.0.starts_with(&format!("{:04x}", u16::from_be_bytes(STORED_MARK)))
    }
}

impl TryFrom<String> for TokenId {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        Self::parse(&text)
            .ok_or_else(|| format!("{text:?} is not a token id: give twelve hexadecimal digits"))
    }
}

impl From<TokenId> for String {
    fn from(id: TokenId) -> Self {
        id.0
    }
}

impl fmt::Display for TokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Stored hash of a token.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct TokenHash([u8; 32]);

impl TokenHash {
    /// Value that no token has.
    pub const NONE: Self = Self([0; 32]);

    /// Hashes the text of a token.
    pub fn of(text: &str) -> Self {
        Self(Sha256::digest(text.as_bytes()).into())
    }

    /// Compares two hashes in constant time.
    pub fn is(&self, other: &Self) -> bool {
        self.0.ct_eq(&other.0).into()
    }

    /// Encodes the hash as hexadecimal digits.
    pub fn to_hex(self) -> String {
        self.0.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// Decodes hexadecimal digits; `None` for anything else.
    pub fn from_hex(text: &str) -> Option<Self> {
        let mut hash = [0; 32];
        if text.len() != 64 || !text.is_ascii() {
            return None;
        }
        for (at, byte) in hash.iter_mut().enumerate() {
            *byte = u8::from_str_radix(text.get(2 * at..2 * at + 2)?, 16).ok()?;
        }
        Some(Self(hash))
    }
}

impl fmt::Debug for TokenHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenHash")
    }
}

/// Returns the secret of an invitation or a shared link.
pub fn new_secret(random: [u8; 16]) -> String {
    format!("{:032x}", u128::from_le_bytes(random))
}

/// Returns the form in which such a secret is stored.
pub fn hash_secret(secret: &str) -> String {
    TokenHash::of(secret).to_hex()
}

/// Token with its secret. Only [`text`](Self::text) reveals it.
pub struct Token {
    id: TokenId,
    text: String,
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Token({})", self.id)
    }
}

impl Token {
    /// Creates a token from random bytes that nothing else uses.
    pub fn of(random: &[u8; RANDOM_BYTES]) -> Self {
        let (id, secret) = random.split_at(ID_BYTES);
        let id = TokenId(id.iter().map(|byte| format!("{byte:02x}")).collect());
        let text = format!("{PREFIX}{id}_{}", URL_SAFE_NO_PAD.encode(secret));
        Self { id, text }
    }

    /// Creates a token for the settings of owners. Its id shows that, also to a member that has not read them yet.
    pub fn for_settings(mut random: [u8; RANDOM_BYTES]) -> Self {
        random[..STORED_MARK.len()].copy_from_slice(&STORED_MARK);
        Self::of(&random)
    }

    /// Parses a token; `None` for anything else.
    pub fn parse(text: &str) -> Option<Self> {
        if text.len() > MAX_TOKEN_BYTES {
            return None;
        }
        let (id, secret) = text.strip_prefix(PREFIX)?.split_once('_')?;
        let id = TokenId::parse(id)?;
        let secret = URL_SAFE_NO_PAD.decode(secret).ok()?;
        (secret.len() == SECRET_BYTES).then(|| Self { id, text: text.to_owned() })
    }

    /// Public id.
    pub fn id(&self) -> &TokenId {
        &self.id
    }

    /// Text with the secret.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Hash to store.
    pub fn hash(&self) -> TokenHash {
        TokenHash::of(&self.text)
    }

    /// Hash to store for a token that is valid for one question only. No version accepts such a token as a bearer token, because the hash
    /// of its text alone is another one.
    pub fn hash_with(&self, question: &str) -> TokenHash {
        TokenHash::of(&format!("{} {question}", self.text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_token_is_read_as_it_is_written_and_never_printed() {
        let token = Token::of(&[7; RANDOM_BYTES]);
        let parsed = Token::parse(token.text()).unwrap();
        assert_eq!((parsed.id(), parsed.hash()), (token.id(), token.hash()));
        assert_eq!(token.id().to_string(), "070707070707");
        assert!(!format!("{token:?}{:?}", token.hash()).contains(&token.text()[20..]));
        assert_eq!(TokenHash::from_hex(&token.hash().to_hex()), Some(token.hash()));
    }

    #[test]
    fn almost_valid_tokens_are_rejected() {
        let text = Token::of(&[7; RANDOM_BYTES]).text().to_owned();
        for wrong in [
            "",
            "tmk_",
            "tmk_070707070707_",
            &text[1..],
            &text[..text.len() - 1],
            &format!("{text}A"),
            &text.replace("tmk_07", "tmk_0G"),
            &text.replace('B', "/"),
            &"tmk_070707070707_".repeat(100),
        ] {
            assert!(Token::parse(wrong).is_none(), "{wrong}");
        }
    }

    proptest! {
        #[test]
        fn any_text_is_a_token_or_none(text in "(tmk_)?[0-9a-f]{0,13}_?[A-Za-z0-9_-]{0,50}|.{0,60}") {
            if let Some(token) = Token::parse(&text) {
                prop_assert_eq!(token.text(), text);
            }
        }
    }
}
