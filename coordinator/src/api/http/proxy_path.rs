//! Path of a proxy that forwards requests as they come.
//!
//! Owns: the valid paths, and the same routes below the path.
//! Does not own: the routes (`http`). The dashboard uses addresses relative to its page, so it needs to know no path.
//!
//! Other paths are refused: a rule of the proxy, such as one that denies `/metrics`, could be avoided by `/x/metrics`.

use axum::Router;
use std::str::FromStr;

/// First parts of the coordinator's own paths.
const OWN: [&str; 10] = [
    "assets",
    "healthz",
    "metrics",
    "openapi.json",
    "readyz",
    "session",
    "sign-in",
    "signed-in",
    "start",
    "v1",
];

/// Path below which a proxy serves the coordinator without removing it, such as `/stats`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProxyPath(String);

/// Invalid path. Give another one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not the path of a proxy: give one like /stats, of letters, digits and - _ . that the coordinator does not use itself"
)]
pub struct ProxyPathError(String);

impl FromStr for ProxyPath {
    type Err = ProxyPathError;

    fn from_str(text: &str) -> Result<Self, ProxyPathError> {
        let path = text.strip_suffix('/').unwrap_or(text);
        let is_part = |part: &str| {
            !part.is_empty()
                && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
        };
        let first = path.split('/').nth(1).unwrap_or_default();
        let is_own = OWN.contains(&first) || first.contains("tidemark.") || first.contains("grpc.");
        if path.starts_with('/') && path[1..].split('/').all(is_part) && !is_own {
            return Ok(Self(path.to_owned()));
        }
        Err(ProxyPathError(text.to_owned()))
    }
}

impl ProxyPath {
    /// Adds the same routes below the path.
    pub(crate) fn add_to(&self, routes: Router) -> Router {
        routes.clone().nest_service(&self.0, routes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_does_not_hide_those_of_the_coordinator() {
        for (text, path) in
            [("/stats", "/stats"), ("/stats/", "/stats"), ("/a/b-1", "/a/b-1"), ("/v10", "/v10")]
        {
            assert_eq!(text.parse(), Ok(ProxyPath(path.to_owned())));
        }
        for text in
            ["", "/", "stats", "//", "/a//b", "/{x}", "/v1", "/v1/x", "/metrics/", "/tidemark.v1.Analytics"]
        {
            let error = text.parse::<ProxyPath>().unwrap_err();
            assert!(error.to_string().contains("/stats"), "{error}");
        }
    }
}
