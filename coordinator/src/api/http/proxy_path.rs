//! Path of a proxy that forwards requests as they come.
//!
//! The routes are also served below this path. The dashboard uses addresses relative to its page, so it does not need to know the path.
//!
//! Other paths are refused: a rule of the proxy, such as one that denies `/metrics`, could be avoided by `/x/metrics`.

use axum::Router;
use std::str::FromStr;
use tidemark_server::routes::Routes;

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
        let first = first_part(path);
        let is_grpc = first.contains("tidemark.") || first.contains("grpc.");
        if path.starts_with('/') && path[1..].split('/').all(is_part) && !is_grpc {
            return Ok(Self(path.to_owned()));
        }
        Err(ProxyPathError(text.to_owned()))
    }
}

impl ProxyPath {
    /// Returns the path, without a slash at the end.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Refuses a path that begins like one of the routes. They are known only after the extensions have added theirs.
    pub(super) fn check_against(&self, routes: &Routes) -> Result<(), ProxyPathError> {
        if routes.paths().any(|path| first_part(path) == first_part(&self.0)) {
            return Err(ProxyPathError(self.0.clone()));
        }
        Ok(())
    }

    /// Adds the same routes below the path.
    pub(super) fn add_to(&self, routes: Router) -> Router {
        routes.clone().nest_service(&self.0, routes)
    }
}

fn first_part(path: &str) -> &str {
    path.split('/').nth(1).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_has_plain_parts_and_is_not_a_grpc_service() {
        for (text, path) in
            [("/stats", "/stats"), ("/stats/", "/stats"), ("/a/b-1", "/a/b-1"), ("/v10", "/v10")]
        {
            assert_eq!(text.parse(), Ok(ProxyPath(path.to_owned())));
        }
        for text in ["", "/", "stats", "//", "/a//b", "/{x}", "/tidemark.v1.Analytics"] {
            let error = text.parse::<ProxyPath>().unwrap_err();
            assert!(error.to_string().contains("/stats"), "{error}");
        }
    }
}
