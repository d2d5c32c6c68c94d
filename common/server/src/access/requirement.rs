//! Permissions that routes require.

use crate::access::caller::{Caller, Forbidden};
use crate::access::token::Scope;
use std::fmt;
use tidemark_model::owner::Role;

/// Permission that a route requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requirement {
    /// None: the response contains nothing confidential, or the handler checks a credential of its own.
    Open,
    /// Any token.
    AnyToken,
    /// A token with one of these scopes, for at least one site. The handler checks the site.
    SomeSite(&'static [Scope]),
    /// A token with this scope for all sites.
    AllSites(Scope),
    /// This role on at least one site. The handler checks the site.
    Role(Role),
    /// The certificate or secret of a member.
    Member,
}

impl Requirement {
    /// Sending events of a site.
    pub const INGEST: Self = Self::SomeSite(&[Scope::Ingest]);
    /// Reading numbers of a site.
    pub const QUERY: Self = Self::SomeSite(&[Scope::Query]);
    /// Reading single events of a site, which are personal data.
    pub const EVENTS: Self = Self::SomeSite(&[Scope::Events]);
    /// Changing goals, notes, saved views and shared links.
    pub const EDITOR: Self = Self::Role(Role::Editor);
    /// Changing the settings.
    pub const OWNER: Self = Self::Role(Role::Owner);
    /// Operating the cluster.
    pub const ADMIN: Self = Self::AllSites(Scope::Admin);

    pub(crate) fn check(self, caller: &Caller) -> Result<(), Option<Forbidden>> {
        match (self, caller) {
            (Self::Role(role), _) => {
                Self::QUERY.check(caller)?;
                caller.sites_as(role).map(drop).ok_or(Some(Forbidden::Role(role)))
            }
            (Self::Open, _) | (_, Caller::Member | Caller::Anyone) => Ok(()),
            (Self::Member, _) | (_, Caller::Unauthenticated) | (Self::AnyToken, Caller::Link(_)) => Err(None),
            (Self::AnyToken, Caller::Token(_)) => Ok(()),
            (Self::AllSites(scope), Caller::Token(_) | Caller::Link(_)) => {
                caller.may_for_all_sites(scope).map_err(Some)
            }
            (Self::SomeSite(scopes), Caller::Token(_) | Caller::Link(_)) => {
                let mut judged = scopes.iter().map(|&scope| caller.may_for_some_site(scope));
                let first = judged.next().unwrap_or(Ok(()));
                if first.is_ok() || judged.any(|judged| judged.is_ok()) {
                    Ok(())
                } else {
                    first.map_err(Some)
                }
            }
        }
    }
}

impl fmt::Display for Requirement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Open => f.write_str("none"),
            Self::AnyToken => f.write_str("any token"),
            Self::SomeSite(scopes) => {
                f.write_str(&scopes.iter().map(Scope::to_string).collect::<Vec<_>>().join(" or "))
            }
            Self::AllSites(scope) => write!(f, "{scope} for all sites"),
            Self::Role(role) => role.fmt(f),
            Self::Member => f.write_str("members only"),
        }
    }
}
