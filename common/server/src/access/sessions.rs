//! Authentication of people, whose browsers send no token.

use crate::access::Requirement;
use crate::access::caller::Grant;
use crate::access::keyring::TokenRejection;
use http::request::Parts;
use std::sync::Arc;

/// Sessions of people.
pub trait Sessions: Send + Sync {
    /// Returns the permissions of the person who sent a request. They may depend on the requirement of its path, because a person can
    /// see single events of fewer sites than numbers.
    ///
    /// # Errors
    /// If the request has no valid session, or may not use it.
    fn authenticate(&self, request: &Parts, requirement: Requirement)
    -> Result<Arc<Grant>, SessionRejection>;
}

/// Reason why a request has no session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionRejection {
    /// The token of the session is rejected. [`TokenRejection::Missing`] if the request has no session.
    Token(TokenRejection),
    /// The session has expired, or the person has signed out. Sign in again.
    Ended,
    /// A page of another origin made the request. Send a token.
    OtherOrigin,
    /// No group of the person sees a site. Add one to the table of groups.
    NoGroup,
}
