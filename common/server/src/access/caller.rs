//! Callers and their permissions.
//!
//! The error does not depend on whether the site exists.

use crate::access::token::{Scope, TokenId};
use futures::{Stream, StreamExt as _, stream};
use http::Extensions;
use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::sync::Arc;
use tidemark_model::data::calendar::ALL_SITES;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical;
use tidemark_model::owner::Role;
use tidemark_proto::v1::{Cause, Filter};
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// Sites that a token is valid for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sites {
    /// All sites, including future ones.
    All,
    /// Only these.
    Named(BTreeSet<String>),
}

impl Sites {
    /// Reads canonical names, among which `*` stands for all sites.
    pub fn from_names(names: &[String]) -> Self {
        if names.iter().any(|name| name == ALL_SITES) {
            Self::All
        } else {
            Self::Named(names.iter().cloned().collect())
        }
    }

    /// Returns the sites in that form.
    pub fn to_names(&self) -> Vec<String> {
        match self {
            Self::All => vec![ALL_SITES.to_owned()],
            Self::Named(names) => names.iter().cloned().collect(),
        }
    }

    /// Returns whether a site is included in any spelling, or each site of a list.
    pub fn include(&self, sites: &str) -> bool {
        match self {
            Self::All => true,
            Self::Named(names) => {
                canonical::listed_sites(sites).all(|site| names.contains(&*canonical::site_name(site)))
            }
        }
    }
}

/// Permissions of a token.
#[derive(Clone, Debug)]
pub struct Grant {
    /// Id of the token.
    pub id: TokenId,
    /// Token or account, for lists and logs: `token 0123456789ab (newsroom)`.
    pub holder: String,
    /// Permitted kinds of requests.
    pub scopes: BTreeSet<Scope>,
    /// Permitted sites.
    pub sites: Sites,
    /// Sites whose single events a person's groups see. `scopes` lacks `events` if these are fewer than `sites`.
    pub event_sites: Option<Sites>,
    /// By role: the sites on which the holder has at least that one.
    pub roles: BTreeMap<Role, Sites>,
    /// Cancelled when the token is revoked or expires, or the session ends.
    pub ended: CancellationToken,
}

/// Permissions of a shared link: a part of the numbers of some sites.
#[derive(Debug)]
pub struct LinkGrant {
    /// Site or list of sites, in canonical form.
    pub site: String,
    /// True if the link shows conversions and revenue.
    pub shows_goals: bool,
    /// True if it shows the bots and corrections behind its views, and their verification.
    pub shows_basis: bool,
    /// Conditions that the coordinator adds to every query.
    pub filters: Vec<Filter>,
    /// Origins of the pages that may embed the link, and call its routes.
    pub origins: Vec<String>,
    /// End of the link.
    pub expires: EventTime,
    /// Cancelled when the link is revoked, expires, or cannot be confirmed.
    pub ended: CancellationToken,
}

static NO_SITES: BTreeSet<String> = BTreeSet::new();

/// Caller of a request.
#[derive(Clone, Debug)]
pub enum Caller {
    /// Unknown caller of a process without tokens: everything is permitted.
    Anyone,
    /// Another member, or another part of this process.
    Member,
    /// Caller with this token, or a person with a session.
    Token(Arc<Grant>),
    /// The request was not authenticated: nothing is permitted.
    Unauthenticated,
    /// Person with a shared link.
    Link(Arc<LinkGrant>),
}

/// The caller lacks a permission. Use a token that has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Forbidden {
    /// The token lacks this scope. Use one that has it.
    #[error("the token lacks the scope {0}: use one that has it")]
    Scope(Scope),
    /// The token is not valid for the site. Name one of its sites.
    #[error("the token is not valid for this site: name one of its sites")]
    Site,
    /// The request is about all sites. Name a site, or use a token for all of them.
    #[error("the token is not valid for all sites: name one of its sites")]
    AllSites,
    /// The caller may not change this. Ask a person with the role.
    #[error("only an {0} of the site who is signed in can do this: ask one")]
    Role(Role),
}

impl Forbidden {
    /// Returns the missing permission in the form for programs.
    pub const fn to_cause(self) -> Cause {
        match self {
            Self::Scope(Scope::Ingest) => Cause::NeedsScopeIngest,
            Self::Role(_) => Cause::NeedsRole,
            Self::Scope(Scope::Query | Scope::View) => Cause::NeedsScopeQuery,
            Self::Scope(Scope::Events) => Cause::NeedsScopeEvents,
            Self::Scope(Scope::Admin) => Cause::NeedsScopeAdmin,
            Self::Site => Cause::NeedsSite,
            Self::AllSites => Cause::NeedsAllSites,
        }
    }
}

impl From<Forbidden> for Status {
    fn from(forbidden: Forbidden) -> Self {
        forbidden.to_cause().attach_to(Self::permission_denied(forbidden.to_string()))
    }
}

impl Caller {
    /// Returns the caller that the [layer](crate::access::layer) has added to a request.
    pub fn of(extensions: &Extensions) -> Self {
        extensions.get::<Self>().cloned().unwrap_or(Self::Unauthenticated)
    }

    /// Returns the token or account of the caller, for lists and logs.
    pub fn holder(&self) -> Option<&str> {
        if let Self::Token(grant) = self { Some(&grant.holder) } else { None }
    }

    /// Checks the permission for a scope and a site, or each site of a list.
    ///
    /// # Errors
    /// If the permission is missing.
    pub fn may(&self, scope: Scope, site: &str) -> Result<(), Forbidden> {
        self.may_for_some_site(scope)?;
        match self {
            Self::Token(grant) if !grant.sites.include(site) => Err(Forbidden::Site),
            Self::Link(link)
                if !canonical::listed_sites(site).all(|site| canonical::lists_site(&link.site, site)) =>
            {
                Err(Forbidden::Site)
            }
            _ => Ok(()),
        }
    }

    /// Checks the permission for a scope and all sites together.
    ///
    /// # Errors
    /// If the permission is missing.
    pub fn may_for_all_sites(&self, scope: Scope) -> Result<(), Forbidden> {
        self.may_for_some_site(scope)?;
        match self {
            Self::Token(grant) if grant.sites != Sites::All => Err(Forbidden::AllSites),
            Self::Link(_) => Err(Forbidden::AllSites),
            _ => Ok(()),
        }
    }

    /// Checks the permission for a scope and at least one site.
    ///
    /// # Errors
    /// If the permission is missing.
    pub fn may_for_some_site(&self, scope: Scope) -> Result<(), Forbidden> {
        match self {
            Self::Anyone | Self::Member => Ok(()),
            Self::Token(grant) if grant.scopes.contains(&scope) => Ok(()),
            Self::Link(_) if scope == Scope::Query => Ok(()),
            Self::Token(_) | Self::Link(_) | Self::Unauthenticated => Err(Forbidden::Scope(scope)),
        }
    }

    /// Returns the sites on which the caller has at least this role, if there are any.
    pub fn sites_as(&self, role: Role) -> Option<&Sites> {
        match self {
            Self::Token(grant) => grant.roles.get(&role),
            Self::Member => Some(&Sites::All),
            // Without tokens, any web page can send requests. None of them must be able to erase a site.
            Self::Anyone => (role < Role::Owner).then_some(&Sites::All),
            Self::Link(_) | Self::Unauthenticated => None,
        }
    }

    /// Checks that the caller has at least this role on a site.
    ///
    /// # Errors
    /// If the permission is missing.
    pub fn may_act(&self, role: Role, site: &str) -> Result<(), Forbidden> {
        self.may(Scope::Query, site)?;
        if self.sites_as(role).is_some_and(|sites| sites.include(site)) {
            Ok(())
        } else {
            Err(Forbidden::Role(role))
        }
    }

    /// Returns true if the caller may see the single events of a site, on whichever route. `None` stands for all sites.
    pub fn sees_events(&self, site: Option<&str>) -> bool {
        if let Self::Token(grant) = self
            && let Some(sites) = &grant.event_sites
        {
            return site.map_or(*sites == Sites::All, |site| sites.include(site));
        }
        match site {
            Some(site) => self.may(Scope::Events, site).is_ok(),
            None => self.may_for_all_sites(Scope::Events).is_ok(),
        }
    }

    /// Returns whether the caller may send an event of this site, in the form that was sent. Invalid sites are permitted here and
    /// rejected later.
    pub fn may_send(&self, site: &[u8]) -> bool {
        let Some(sites) = self.only_sites() else { return true };
        let site = std::str::from_utf8(site).ok().and_then(|site| canonical::site(site).ok());
        site.is_none_or(|site| sites.contains(&*site))
    }

    /// Sites that the caller is limited to, or `None` if there is no limit. Empty for an unauthenticated caller, and for a link, which has no right to a whole site.
    pub fn only_sites(&self) -> Option<&BTreeSet<String>> {
        match self {
            Self::Token(grant) => match &grant.sites {
                Sites::All => None,
                Sites::Named(names) => Some(names),
            },
            Self::Unauthenticated | Self::Link(_) => Some(&NO_SITES),
            Self::Anyone | Self::Member => None,
        }
    }

    /// Returns the list that `*` stands for in this caller's queries; `None` if it stands for all sites, or if the caller's are too many.
    pub fn own_sites(&self) -> Option<String> {
        if let Self::Link(link) = self {
            return Some(link.site.clone());
        }
        let sites =
            self.only_sites().filter(|sites| (1..=canonical::MAX_LISTED_SITES).contains(&sites.len()))?;
        Some(canonical::join_sites(sites))
    }

    /// Forwards the messages of a caller until its token ends; then adds an error that says so. The layer ends replies.
    pub fn while_allowed<T: Send + 'static>(
        &self,
        stream: impl Stream<Item = Result<T, Status>> + Send + 'static,
    ) -> impl Stream<Item = Result<T, Status>> + Send + 'static {
        let caller = self.clone();
        let over = stream::once(async move { caller.has_ended().then(|| Err(token_ended())) });
        stream.take_until(self.ended()).chain(over.filter_map(std::future::ready))
    }

    fn has_ended(&self) -> bool {
        self.end_signal().is_some_and(CancellationToken::is_cancelled)
    }

    fn end_signal(&self) -> Option<&CancellationToken> {
        match self {
            Self::Token(grant) => Some(&grant.ended),
            Self::Link(link) => Some(&link.ended),
            Self::Anyone | Self::Member | Self::Unauthenticated => None,
        }
    }

    /// Waits until the caller's token or link ends. Never returns for other callers.
    pub fn ended(&self) -> impl Future<Output = ()> + Send + use<> {
        // A coordinator watches a link only while its grant is held.
        let caller = self.clone();
        async move {
            match caller.end_signal() {
                Some(ended) => ended.cancelled().await,
                None => std::future::pending().await,
            }
        }
    }
}

pub(super) fn token_ended() -> Status {
    Status::unauthenticated("the token was revoked, or has expired: ask for another one")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(scopes: &[Scope], sites: Sites) -> Caller {
        let id = TokenId::parse("0123456789ab").unwrap();
        let scopes = scopes.iter().copied().collect();
        Caller::Token(Arc::new(Grant {
            id,
            holder: String::new(),
            scopes,
            sites,
            event_sites: None,
            roles: [].into(),
            ended: CancellationToken::new(),
        }))
    }

    #[test]
    fn a_token_is_valid_only_for_its_scopes_and_sites() {
        let one = token(&[Scope::Query], Sites::Named(["a.example".to_owned()].into()));
        assert_eq!(one.may(Scope::Query, "a.example"), Ok(()));
        assert_eq!(one.may(Scope::Query, "b.example"), Err(Forbidden::Site));
        assert_eq!(one.may(Scope::Ingest, "a.example"), Err(Forbidden::Scope(Scope::Ingest)));
        assert_eq!(one.may_for_all_sites(Scope::Query), Err(Forbidden::AllSites));
        let all = token(&[Scope::Query, Scope::Admin], Sites::All);
        assert_eq!(all.may(Scope::Query, "b.example"), Ok(()));
        assert_eq!(all.may_for_all_sites(Scope::Admin), Ok(()));
        assert_eq!(all.may_for_all_sites(Scope::Ingest), Err(Forbidden::Scope(Scope::Ingest)));
    }

    #[test]
    fn an_unauthenticated_caller_has_no_permission() {
        let unauthenticated = Caller::of(&Extensions::new());
        for scope in Scope::ALL {
            assert_eq!(unauthenticated.may(scope, "a.example"), Err(Forbidden::Scope(scope)));
            assert_eq!(unauthenticated.may_for_all_sites(scope), Err(Forbidden::Scope(scope)));
        }
        assert!(!unauthenticated.may_send(b"a.example"));
    }

    #[test]
    fn a_denial_has_its_cause() {
        for (forbidden, cause) in [
            (Forbidden::Site, Cause::NeedsSite),
            (Forbidden::AllSites, Cause::NeedsAllSites),
            (Forbidden::Scope(Scope::Query), Cause::NeedsScopeQuery),
            (Forbidden::Scope(Scope::Events), Cause::NeedsScopeEvents),
        ] {
            assert_eq!(Cause::from_status(&Status::from(forbidden)), cause);
        }
    }
}
