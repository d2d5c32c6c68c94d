//! A stored request, in the form of HTTP/1, with the headers that the old system needs.

use axum::http::header::{
    ACCEPT_LANGUAGE, AUTHORIZATION, CONTENT_ENCODING, CONTENT_TYPE, DNT, HeaderName, HeaderValue, ORIGIN,
    REFERER, USER_AGENT,
};
use axum::http::{HeaderMap, Method, Uri};
use bytes::Bytes;
use std::net::IpAddr;

/// Headers that are passed on. Cookies are not: the edge has another host name, and those of the old system never reach it.
const PASSED: [HeaderName; 16] = [
    ACCEPT_LANGUAGE,
    AUTHORIZATION,
    CONTENT_ENCODING,
    CONTENT_TYPE,
    DNT,
    ORIGIN,
    REFERER,
    USER_AGENT,
    HeaderName::from_static("sec-gpc"),
    HeaderName::from_static("sec-ch-ua"),
    HeaderName::from_static("sec-ch-ua-mobile"),
    HeaderName::from_static("sec-ch-ua-platform"),
    HeaderName::from_static("sp-anonymous"),
    HeaderName::from_static("x-umami-cache"),
    HeaderName::from_static("x-umami-hostname"),
    HeaderName::from_static("x-umami-website-id"),
];
const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");

/// Request as the old system gets it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct StoredRequest {
    pub(super) method: Method,
    /// Path and query.
    pub(super) path: String,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
}

impl StoredRequest {
    pub(super) fn new(
        method: &Method,
        uri: &Uri,
        headers: &HeaderMap,
        address: IpAddr,
        body: &Bytes,
    ) -> Self {
        let mut passed = HeaderMap::new();
        for name in PASSED {
            for value in &headers.get_all(&name) {
                passed.append(name.clone(), value.clone());
            }
        }
        if let Ok(address) = HeaderValue::from_str(&address.to_string()) {
            passed.insert(FORWARDED_FOR, address);
        }
        let path = uri.path_and_query().map_or_else(|| uri.path().to_owned(), ToString::to_string);
        Self { method: method.clone(), path, headers: passed, body: body.clone() }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut encoded = format!("{} {}\n", self.method, self.path).into_bytes();
        for (name, value) in &self.headers {
            encoded.extend([name.as_str().as_bytes(), b":", value.as_bytes(), b"\n"].concat());
        }
        encoded.push(b'\n');
        encoded.extend_from_slice(&self.body);
        encoded
    }

    /// Returns `None` if the bytes are not a request.
    pub(super) fn decode(encoded: &[u8]) -> Option<Self> {
        let mut rest = encoded;
        let mut line = || {
            let end = rest.iter().position(|&byte| byte == b'\n')?;
            let (line, after) = rest.split_at(end);
            rest = &after[1..];
            Some(line)
        };
        let (method, path) = std::str::from_utf8(line()?).ok()?.split_once(' ')?;
        let method = method.parse().ok()?;
        let path = path.to_owned();
        let mut headers = HeaderMap::new();
        loop {
            let line = line()?;
            if line.is_empty() {
                break;
            }
            let colon = line.iter().position(|&byte| byte == b':')?;
            let name = HeaderName::from_bytes(&line[..colon]).ok()?;
            headers.append(name, HeaderValue::from_bytes(&line[colon + 1..]).ok()?);
        }
        Some(Self { method, path, headers, body: Bytes::copy_from_slice(rest) })
    }
}
