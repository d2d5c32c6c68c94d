//! Permissions that paths require.
//!
//! Owns: the table for gRPC and HTTP, of nodes and coordinators. An edge protects its metrics only.
//! Does not own: sites (handlers), authentication (`layer`).
//!
//! A path that is not in the table requires a token of any scope, so that a new path is not open by mistake.

use crate::access::caller::{Caller, Forbidden};
use crate::access::token::Scope;
use http::Method;

/// Permission that a path requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requirement {
    /// None: the response contains nothing confidential.
    Open,
    /// Any token.
    AnyToken,
    /// A token with one of these scopes, for at least one site. The handler checks the site.
    SomeSite(&'static [Scope]),
    /// A token with this scope for all sites.
    AllSites(Scope),
    /// The certificate or secret of a member.
    Member,
}

/// Returns the permission that a request requires. Posting events and reading them have the same path.
pub fn requirement_of_request(method: &Method, path: &str) -> Requirement {
    match (method, path) {
        (&Method::GET | &Method::HEAD, "/v1/events") => Requirement::SomeSite(&[Scope::Events]),
        _ => requirement_of(path),
    }
}

/// Returns the permission that a path requires, for methods that change something.
pub fn requirement_of(path: &str) -> Requirement {
    use Scope::{Admin, Events, Ingest, Query};
    let segments = || path.trim_start_matches('/').split('/');
    match path {
        // Health checks and static pages contain no numbers.
        "/healthz" | "/readyz" | "/" | "/start" => return Requirement::Open,
        // People sign in here.
        "/session" | "/sign-in" | "/signed-in" => return Requirement::Open,
        "/metrics" => return Requirement::AllSites(Admin),
        "/v1/query" | "/v1/watch" | "/v1/describe" | "/v1/compare" => return Requirement::SomeSite(&[Query]),
        // The flow of events of all sites.
        "/v1/flow" | "/tidemark.v1.Analytics/WatchFlow" => return Requirement::AllSites(Query),
        "/v1/events" => return Requirement::SomeSite(&[Ingest]),
        "/v1/notes" => return Requirement::SomeSite(&[Query]),
        // The handler checks the token in the address.
        "/v1/most-read" => return Requirement::Open,
        "/v1/alerts/test" => return Requirement::AllSites(Admin),
        // Personal data.
        "/v1/events/follow"
        | "/v1/check"
        | "/v1/check/follow"
        | "/v1/events/refused"
        | "/v1/events/refused/resend"
        | "/tidemark.v1.Analytics/FindEvents"
        | "/tidemark.v1.Analytics/FollowEvents"
        | "/tidemark.v1.RefusedEvents/List"
        | "/tidemark.v1.RefusedEvents/Resend" => return Requirement::SomeSite(&[Events]),
        // The dashboard needs both to show single events.
        "/tidemark.v1.Analytics/Sites" | "/tidemark.v1.Analytics/Describe" => {
            return Requirement::SomeSite(&[Query, Events]);
        }
        "/tidemark.v1.RefusedEvents/Keep" => return Requirement::SomeSite(&[Ingest]),
        // Clients that send blocks need to know the owners.
        "/tidemark.v1.Admin/WatchPlacement" => return Requirement::SomeSite(&[Ingest, Admin]),
        // So do those that ask for receipts.
        "/tidemark.v1.Admin/Placement" => return Requirement::SomeSite(&[Ingest, Query, Admin]),
        "/tidemark.v1.Admin/Receipts" => return Requirement::SomeSite(&[Query]),
        _ => {}
    }
    match segments().next() {
        Some("assets") => Requirement::Open,
        Some("grpc.health.v1.Health") => Requirement::Open,
        Some("tidemark.v1.Ingest") => Requirement::SomeSite(&[Ingest]),
        Some("tidemark.v1.Analytics") => Requirement::SomeSite(&[Query]),
        Some("tidemark.v1.Admin") => Requirement::AllSites(Admin),
        Some(
            "tidemark.v1.Acceptance"
            | "tidemark.v1.Cluster"
            | "tidemark.v1.NoteStore"
            | "tidemark.v1.Regions",
        ) => Requirement::Member,
        _ => Requirement::AnyToken,
    }
}

impl Requirement {
    pub(crate) fn check(self, caller: &Caller) -> Result<(), Option<Forbidden>> {
        match (self, caller) {
            (Self::Open, _) | (_, Caller::Member | Caller::Anyone) => Ok(()),
            (Self::Member, _) | (_, Caller::Unauthenticated) => Err(None),
            (Self::AnyToken, Caller::Token(_)) => Ok(()),
            (Self::AllSites(scope), Caller::Token(_)) => caller.may_for_all_sites(scope).map_err(Some),
            (Self::SomeSite(scopes), Caller::Token(_)) => {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_outside_the_table_require_a_token() {
        for path in [
            "/v1/queries",
            "/v2/query",
            "/metrics/",
            "//metrics",
            "/tidemark.v2.Ingest/SendRows",
            "/x",
            "/v1/query/",
        ] {
            assert_eq!(requirement_of(path), Requirement::AnyToken, "{path}");
        }
        // No other spelling of a path opens it. The route of assets refuses paths that leave its folder.
        assert_eq!(requirement_of("/assets/../metrics"), Requirement::Open);
        assert_eq!(requirement_of("/healthz/../metrics"), Requirement::AnyToken);
    }

    #[test]
    fn reading_events_requires_another_scope_than_queries_and_posts() {
        let requirement = |method, path| requirement_of_request(&method, path);
        let events = Requirement::SomeSite(&[Scope::Events]);
        assert_eq!(requirement(Method::GET, "/v1/events"), events);
        assert_eq!(requirement(Method::HEAD, "/v1/events"), events);
        assert_eq!(requirement(Method::GET, "/v1/events/follow"), events);
        assert_eq!(requirement(Method::POST, "/tidemark.v1.Analytics/FindEvents"), events);
        assert_eq!(requirement(Method::POST, "/v1/events"), Requirement::SomeSite(&[Scope::Ingest]));
        assert_eq!(requirement(Method::GET, "/v1/query"), Requirement::SomeSite(&[Scope::Query]));
        let either = Requirement::SomeSite(&[Scope::Query, Scope::Events]);
        assert_eq!(requirement(Method::POST, "/tidemark.v1.Analytics/Sites"), either);
        assert_eq!(
            requirement(Method::POST, "/tidemark.v1.Analytics/Query"),
            Requirement::SomeSite(&[Scope::Query])
        );
    }

    #[test]
    fn calls_between_members_require_a_member() {
        for method in ["Apply", "PullBlocks", "Status", "QueryPartial", "Anything"] {
            assert_eq!(requirement_of(&format!("/tidemark.v1.Cluster/{method}")), Requirement::Member);
        }
        assert_eq!(requirement_of("/tidemark.v1.Regions/PullJournal"), Requirement::Member);
    }
}
