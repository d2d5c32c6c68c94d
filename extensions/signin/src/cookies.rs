//! Encrypted cookies.
//!
//! A cookie has no `Path`. So the browser limits it to the folder of the route that sets it, which is that of the dashboard, below any path
//! of a proxy. Cookies ignore ports, so the names depend on the key: two clusters on one host do not replace each other's.

use crate::config::SessionKey;
use crate::{SignInError, digest, hex, random_bytes};
use axum::http::header::{COOKIE, SET_COOKIE};
use axum::http::{HeaderMap, HeaderValue};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chacha20poly1305::aead::{Aead as _, Payload};
use chacha20poly1305::{KeyInit as _, XChaCha20Poly1305, XNonce};
use cookie::{Cookie, SameSite};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::time::Duration;

const NONCE_BYTES: usize = 24;
/// Limit of browsers for name and value.
pub(crate) const MAX_COOKIE_BYTES: usize = 4096;

#[derive(Debug, thiserror::Error)]
pub(crate) enum CookieError {
    #[error(transparent)]
    Random(#[from] SignInError),
    #[error("the content does not fit into a cookie")]
    TooLarge,
}

#[derive(Clone, Copy)]
pub(crate) struct Attributes {
    pub(crate) max_age: Duration,
    /// The browser sends the cookie only over HTTPS.
    pub(crate) is_secure: bool,
}

pub(crate) struct Cookies {
    cipher: XChaCha20Poly1305,
    prefix: String,
}

impl Cookies {
    pub(crate) fn new(SessionKey(key): &SessionKey) -> Self {
        let prefix = format!("tidemark-{}-", hex(&digest::<3>("cookie name", key)));
        Self { cipher: XChaCha20Poly1305::new(&(*key).into()), prefix }
    }

    /// Returns the content of the first cookie that was encrypted with this key and name. Other hosts of a domain can add cookies of the
    /// same name, so the first one may be another.
    pub(crate) fn get<T: DeserializeOwned>(&self, request: &HeaderMap, name: &str) -> Option<T> {
        let mut cookies = self.all(request).into_iter().filter(|(other, _)| other == name);
        cookies.find_map(|(_, value)| {
            let sealed = URL_SAFE_NO_PAD.decode(value).ok()?;
            let (nonce, sealed) = sealed.split_first_chunk::<NONCE_BYTES>()?;
            let payload = Payload { msg: sealed, aad: name.as_bytes() };
            postcard::from_bytes(&self.cipher.decrypt(&XNonce::from(*nonce), payload).ok()?).ok()
        })
    }

    /// Returns the names and encrypted values of our cookies.
    pub(crate) fn all(&self, request: &HeaderMap) -> Vec<(String, String)> {
        let mut cookies = Vec::new();
        for header in request.get_all(COOKIE) {
            // Cookies of other programs on the host need not be ASCII.
            for cookie in Cookie::split_parse(String::from_utf8_lossy(header.as_bytes())).flatten() {
                if let Some(name) = cookie.name().strip_prefix(&self.prefix) {
                    cookies.push((name.to_owned(), cookie.value().to_owned()));
                }
            }
        }
        cookies
    }

    pub(crate) fn set(
        &self,
        response: &mut HeaderMap,
        name: &str,
        content: &impl Serialize,
        attributes: Attributes,
    ) -> Result<(), CookieError> {
        let nonce = random_bytes::<NONCE_BYTES>()?;
        let plain = postcard::to_vec(content).map_err(|_| CookieError::TooLarge)?;
        let payload = Payload { msg: &plain, aad: name.as_bytes() };
        let sealed = self.cipher.encrypt(&XNonce::from(nonce), payload).map_err(|_| CookieError::TooLarge)?;
        let value = URL_SAFE_NO_PAD.encode([&nonce[..], &sealed].concat());
        if self.prefix.len() + name.len() + value.len() > MAX_COOKIE_BYTES {
            return Err(CookieError::TooLarge);
        }
        self.append(response, name, value, attributes);
        Ok(())
    }

    pub(crate) fn remove(&self, response: &mut HeaderMap, name: &str) {
        self.append(response, name, String::new(), Attributes { max_age: Duration::ZERO, is_secure: false });
    }

    fn append(&self, response: &mut HeaderMap, name: &str, value: String, attributes: Attributes) {
        let seconds = i64::try_from(attributes.max_age.as_secs()).unwrap_or(i64::MAX);
        let cookie = Cookie::build((format!("{}{name}", self.prefix), value))
            .http_only(true)
            // `Strict` would withhold it from links in mails, and on the way back from the provider.
            .same_site(SameSite::Lax)
            .secure(attributes.is_secure)
            .max_age(cookie::time::Duration::seconds(seconds));
        if let Ok(header) = HeaderValue::try_from(cookie.build().to_string()) {
            response.append(SET_COOKIE, header);
        }
    }
}
