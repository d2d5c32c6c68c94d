//! Calls between edges, as bodies of `POST /v1/edges`.
//!
//! They have readers' addresses, and the port may be public or lack TLS. So both directions are encrypted with the key that a node has given
//! the caller.

use crate::post::post_result::PostResult;
use crate::visits::VisitReply;
use axum::http::{HeaderMap, HeaderName, StatusCode};
use chacha20poly1305::aead::{Aead as _, Payload};
use chacha20poly1305::{KeyInit as _, XChaCha20Poly1305, XNonce};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;
use tidemark_model::data::events::post::RejectedElement;
use tidemark_model::data::web::visitor::{Salt, edge_id};
use tidemark_server::http_error::ApiError;

pub(crate) const PATH: &str = "/v1/edges";
/// A call has a megabyte, and one more post or piece of memory.
pub(crate) const MAX_BYTES: usize = 64 << 20;
/// Id of the caller, and a hash of its key. A stranger is refused before its body is read.
pub(super) const CALLER: HeaderName = HeaderName::from_static("x-tidemark-edge");
/// These have the version of the messages, so that edges with another one cannot read them. Raise it with any change, also of a post's fields.
pub(crate) const CALL: &[u8] = b"call 7";
pub(crate) const REPLY: &[u8] = b"reply 7";
const NONCE_BYTES: usize = 24;

/// State of an edge, which each of its messages has.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(crate) struct Standing {
    pub(super) run: u64,
    /// Time since its start.
    pub(super) clock_ms: u64,
    pub(super) fitness: Fitness,
}

/// Ability of an edge to take posts. A site's owner is one of the fittest edges.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(crate) enum Fitness {
    /// Its spool is full, or it lacks the memory of other edges.
    #[default]
    Unfit,
    /// Its spool refuses one site.
    Crowded,
    Fit,
}

#[derive(Deserialize, Serialize)]
pub(crate) struct Call<'a> {
    pub(super) caller: Standing,
    /// From the last reply. It dates the call by the receiver's own clock.
    pub(super) last_seen: Option<Standing>,
    /// True if the receiver has all memory of its sites after this call.
    pub(super) has_sent_memory: bool,
    #[serde(serialize_with = "as_bytes")]
    pub(crate) changes: &'a [u8],
    /// One encoded post after the other.
    #[serde(serialize_with = "as_bytes")]
    pub(crate) posts: &'a [u8],
}

#[derive(Deserialize, Serialize)]
pub(crate) struct Reply {
    pub(crate) standing: Standing,
    /// By post; empty if the call was too old.
    pub(crate) outcomes: Vec<Outcome>,
}

#[derive(Deserialize, Serialize)]
pub(crate) enum Outcome {
    Taken {
        accepted: usize,
        rejected: Vec<(u32, String, Option<String>)>,
        ignored: BTreeSet<String>,
        visit: VisitReply,
    },
    Refused {
        status: u16,
        code: String,
        message: String,
        retry_after: Option<Duration>,
    },
}

impl From<Result<PostResult, ApiError>> for Outcome {
    fn from(result: Result<PostResult, ApiError>) -> Self {
        match result {
            Ok(PostResult { accepted, rejected, ignored, visit }) => {
                let rejected =
                    rejected.into_iter().map(|element| (element.index, element.reason, element.message));
                Self::Taken { accepted, rejected: rejected.collect(), ignored, visit }
            }
            Err(ApiError { status, code, message, retry_after, .. }) => {
                Self::Refused { status: status.as_u16(), code: code.into_owned(), message, retry_after }
            }
        }
    }
}

impl Outcome {
    pub(crate) fn into_result(self) -> Result<PostResult, ApiError> {
        match self {
            Self::Taken { accepted, rejected, ignored, visit } => {
                let rejected = rejected.into_iter().map(|(index, reason, message)| RejectedElement {
                    index,
                    reason,
                    message,
                });
                Ok(PostResult { accepted, rejected: rejected.collect(), ignored, visit })
            }
            Self::Refused { status, code, message, retry_after } => {
                let status = StatusCode::from_u16(status).unwrap_or(StatusCode::SERVICE_UNAVAILABLE);
                Err(ApiError { retry_after, ..ApiError::new(status, code, message) })
            }
        }
    }
}

/// Serde writes a slice byte by byte otherwise.
pub(crate) fn as_bytes<S: serde::Serializer>(bytes: &&[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}

pub(super) fn caller_header(caller: u64, key: &Salt) -> String {
    format!("{caller} {}", edge_id(key))
}

/// Returns the id of a caller that shows that it has its key.
pub(crate) fn caller(headers: &HeaderMap, key_for: impl Fn(u64) -> Salt) -> Option<u64> {
    let (caller, proof) = headers.get(CALLER)?.to_str().ok()?.split_once(' ')?;
    let caller = caller.parse().ok()?;
    (proof.parse() == Ok(edge_id(&key_for(caller)))).then_some(caller)
}

/// Encodes and encrypts a [`CALL`] or a [`REPLY`].
pub(crate) fn seal(
    key: &Salt,
    kind: &[u8],
    nonce: [u8; NONCE_BYTES],
    message: &impl Serialize,
) -> Option<Vec<u8>> {
    let plain = postcard::to_vec(message).ok()?;
    let cipher = XChaCha20Poly1305::new(&(*key).into());
    let mut sealed = cipher.encrypt(&XNonce::from(nonce), Payload { msg: &plain, aad: kind }).ok()?;
    sealed.extend(nonce);
    Some(sealed)
}

/// Returns the encoded message; `None` if it has another key, kind or version.
pub(crate) fn open(key: &Salt, kind: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
    let (msg, nonce) = sealed.split_last_chunk::<NONCE_BYTES>()?;
    XChaCha20Poly1305::new(&(*key).into()).decrypt(&XNonce::from(*nonce), Payload { msg, aad: kind }).ok()
}
