//! Bodies of requests.
//!
//! The limit holds for the body as it was sent, and for its decompressed content. So a small body cannot grow beyond it.

use crate::work;
use axum::body::Body;
use axum::extract::{FromRequest, Request};
use bytes::{Bytes, BytesMut};
use flate2::read::{DeflateDecoder, MultiGzDecoder, ZlibDecoder};
use futures::StreamExt as _;
use http::HeaderMap;
use http::header::CONTENT_ENCODING;
use std::convert::Infallible;
use std::future::poll_fn;
use std::io::{self, Read};

/// First bytes of a gzip file. No text begins with them.
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// Number of first bytes that tell a text from compressed data.
const SNIFFED_BYTES: usize = 256;

/// Body that has not been read yet.
#[derive(Debug)]
pub struct RequestBody {
    body: Body,
    encoding: String,
}

/// Body as it was sent.
#[derive(Clone, Debug)]
pub struct ReceivedBody {
    /// The body, possibly compressed.
    pub bytes: Bytes,
    encoding: String,
}

/// Reasons why a body cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestBodyError {
    /// The connection broke, or the client stopped. Send the body again.
    #[error("the body is incomplete: {0}")]
    Incomplete(String),
    /// The body or its decompressed content is too large. Send several smaller ones.
    #[error("the body has more than {0} bytes: send several smaller ones")]
    TooLarge(usize),
    /// The compression is not supported. Use another one, or none.
    #[error("Content-Encoding is {0:?}: send the body with gzip, with deflate, or uncompressed")]
    UnknownEncoding(String),
    /// The body is not compressed as its header says, or is damaged.
    #[error("the body is not valid {encoding} ({error}): compress it again, or leave out Content-Encoding")]
    Damaged {
        /// Compression according to the header.
        encoding: &'static str,
        /// Error of the decompression.
        error: String,
    },
}

impl<S: Sync> FromRequest<S> for RequestBody {
    type Rejection = Infallible;

    async fn from_request(request: Request, _: &S) -> Result<Self, Infallible> {
        let (head, body) = request.into_parts();
        Ok(Self::new(&head.headers, body))
    }
}

impl RequestBody {
    /// Wraps the body of a request with these headers.
    pub fn new(headers: &HeaderMap, body: Body) -> Self {
        Self { body, encoding: encoding(headers) }
    }

    /// Reads and decompresses the body.
    ///
    /// # Errors
    /// If the body is incomplete, too large, or compressed in another way than its header says.
    pub async fn read(self, max_bytes: usize) -> Result<Bytes, RequestBodyError> {
        self.receive(max_bytes).await?.decompress(max_bytes).await
    }

    /// Reads the body as it was sent.
    ///
    /// # Errors
    /// If the body is incomplete or too large.
    pub async fn receive(self, max_bytes: usize) -> Result<ReceivedBody, RequestBodyError> {
        self.receive_within(max_bytes, |_| Ok(())).await
    }

    /// Same as [`receive`](Self::receive). Before each wait for a further part, `reserve` gets the number of bytes so far. So a sender holds
    /// only as much of a budget as it has sent.
    ///
    /// # Errors
    /// Also that of `reserve`.
    pub async fn receive_within<E: From<RequestBodyError>>(
        self,
        max_bytes: usize,
        mut reserve: impl FnMut(usize) -> Result<(), E>,
    ) -> Result<ReceivedBody, E> {
        let mut bytes = BytesMut::new();
        let mut chunks = self.body.into_data_stream();
        loop {
            let next = poll_fn(|context| {
                let next = chunks.poll_next_unpin(context);
                if next.is_pending() && !bytes.is_empty() {
                    reserve(bytes.len())?;
                }
                next.map(Ok::<_, E>)
            });
            let Some(chunk) = next.await? else { break };
            let chunk = chunk.map_err(|error| RequestBodyError::Incomplete(error.to_string()))?;
            if bytes.len() + chunk.len() > max_bytes {
                return Err(RequestBodyError::TooLarge(max_bytes).into());
            }
            bytes.extend_from_slice(&chunk);
        }
        Ok(ReceivedBody { bytes: bytes.freeze(), encoding: self.encoding })
    }
}

impl ReceivedBody {
    /// Returns the content of the body.
    ///
    /// # Errors
    /// If the content is too large, or the body is compressed in another way than its header says.
    pub async fn decompress(&self, max_bytes: usize) -> Result<Bytes, RequestBodyError> {
        let encoding = match self.encoding.as_str() {
            _ if self.bytes.is_empty() => return Ok(Bytes::new()),
            "" if !self.bytes.starts_with(&GZIP_MAGIC) => return Ok(self.bytes.clone()),
            // A short stream of deflate may have no control character.
            "deflate" if str::from_utf8(&self.bytes).is_err() => "deflate",
            // Some senders name a character set in the header, and some proxies decompress a body and keep the header.
            _ if is_text(&self.bytes) => return Ok(self.bytes.clone()),
            "gzip" | "x-gzip" => "gzip",
            "deflate" => "deflate",
            // A file that was compressed before, and sent without the header.
            "" => "gzip",
            other => return Err(RequestBodyError::UnknownEncoding(other.to_owned())),
        };
        let bytes = self.bytes.clone();
        work::run_sized(bytes.len(), move || match encoding {
            "gzip" => read_all(MultiGzDecoder::new(&bytes[..]), max_bytes),
            // The standard demands a zlib header, which some clients leave out.
            _ if has_zlib_header(&bytes) => read_all(ZlibDecoder::new(&bytes[..]), max_bytes),
            _ => read_all(DeflateDecoder::new(&bytes[..]), max_bytes),
        })
        .await
        .map_err(|error| RequestBodyError::Damaged { encoding, error: error.to_string() })?
        .ok_or(RequestBodyError::TooLarge(max_bytes))
    }
}

/// Returns the compression that the headers name; empty if there is none.
fn encoding(headers: &HeaderMap) -> String {
    let values = headers.get_all(CONTENT_ENCODING).iter();
    let names = values.flat_map(|value| value.as_bytes().split(|&byte| byte == b','));
    let names = names.map(|name| String::from_utf8_lossy(name).trim().to_ascii_lowercase());
    let names: Vec<String> =
        names.filter(|name| !matches!(name.as_str(), "" | "identity") && !name.starts_with("utf")).collect();
    names.join(", ")
}

fn is_text(bytes: &[u8]) -> bool {
    bytes.iter().take(SNIFFED_BYTES).all(|byte| !byte.is_ascii_control() || byte.is_ascii_whitespace())
}

fn has_zlib_header(bytes: &[u8]) -> bool {
    matches!(bytes, [first, second, ..] if first & 0x0f == 8 && u16::from_be_bytes([*first, *second]) % 31 == 0)
}

/// Returns `None` if there are more than `max_bytes`.
fn read_all(content: impl Read, max_bytes: usize) -> io::Result<Option<Bytes>> {
    let mut bytes = Vec::new();
    content.take(max_bytes as u64 + 1).read_to_end(&mut bytes)?;
    Ok((bytes.len() <= max_bytes).then(|| bytes.into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::Compression;
    use flate2::write::{DeflateEncoder, GzEncoder, ZlibEncoder};
    use std::io::Write as _;

    const TEXT: &[u8] = br#"{"url":"/a"}"#;

    fn gzip(content: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(content).unwrap();
        encoder.finish().unwrap()
    }

    async fn read(encoding: &str, body: Vec<u8>) -> Result<Bytes, RequestBodyError> {
        let request = Request::builder().header(CONTENT_ENCODING, encoding).body(Body::from(body)).unwrap();
        RequestBody::from_request(request, &()).await.unwrap().read(100).await
    }

    #[tokio::test]
    async fn a_body_is_decompressed_as_its_header_says() {
        let mut zlib = ZlibEncoder::new(Vec::new(), Compression::default());
        zlib.write_all(TEXT).unwrap();
        let mut raw = DeflateEncoder::new(Vec::new(), Compression::default());
        raw.write_all(TEXT).unwrap();
        let two_members = [gzip(&TEXT[..5]), gzip(&TEXT[5..])].concat();
        for (encoding, body) in [
            ("", TEXT.to_vec()),
            ("identity", TEXT.to_vec()),
            ("gzip", gzip(TEXT)),
            ("X-GZIP", gzip(TEXT)),
            ("identity, gzip", gzip(TEXT)),
            ("gzip", two_members),
            ("", gzip(TEXT)),
            ("deflate", zlib.finish().unwrap()),
            ("deflate", raw.finish().unwrap()),
        ] {
            assert_eq!(read(encoding, body).await.as_deref(), Ok(TEXT), "{encoding}");
        }
        assert_eq!(read("gzip", Vec::new()).await.as_deref(), Ok(&b""[..]), "a request without a body");
    }

    #[tokio::test]
    async fn a_small_body_cannot_grow_beyond_the_limit() {
        assert_eq!(read("gzip", gzip(&[0; 100])).await.map(|content| content.len()), Ok(100));
        for size in [101, 50_000] {
            let body = gzip(&vec![0; size]);
            assert!(body.len() <= 100);
            assert_eq!(read("gzip", body).await, Err(RequestBodyError::TooLarge(100)));
        }
        assert_eq!(read("", vec![b' '; 101]).await, Err(RequestBodyError::TooLarge(100)));
    }

    #[tokio::test]
    async fn errors_name_the_encoding_and_the_remedy() {
        for encoding in ["br", "zstd", "gzip, br", "gzip, gzip"] {
            let error = read(encoding, gzip(TEXT)).await.unwrap_err();
            assert_eq!(error, RequestBodyError::UnknownEncoding(encoding.to_owned()));
            assert!(error.to_string().ends_with("with gzip, with deflate, or uncompressed"), "{error}");
        }
        let cut = gzip(TEXT)[..15].to_vec();
        let error = read("gzip", cut).await.unwrap_err();
        assert!(matches!(error, RequestBodyError::Damaged { encoding: "gzip", .. }), "{error}");
    }

    #[tokio::test]
    async fn a_text_is_read_whatever_its_header_says() {
        for encoding in ["UTF-8", "ISO-8859-1", "none", "application/json", "gzip", "deflate", "br"] {
            assert_eq!(read(encoding, TEXT.to_vec()).await.as_deref(), Ok(TEXT), "{encoding}");
        }
        assert_eq!(read("utf-8, gzip", gzip(TEXT)).await.as_deref(), Ok(TEXT));
        assert_eq!(read("UTF-16", b"{\0}\0".to_vec()).await.as_deref(), Ok(&b"{\0}\0"[..]));
    }
}
