//! Duties: jobs that several nodes or coordinators are set up for, and that one of them does, such as sending an alert.
//!
//! The member with the oldest incarnation has the duty, because it has watched the cluster for the longest time. A member that
//! does not answer counts as absent. So a partition can make two members do a job, but never none.

use crate::cluster::peers::Peers;
use axum::http::{Request, StatusCode};
use futures::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::member::{Member, MemberState, NodeId};
use tonic::body::Body;
use tower::ServiceExt as _;

const ANSWER_WITHIN: Duration = Duration::from_secs(3);

/// Returns true unless an older member than `me` has the same duty.
pub(crate) async fn is_on_duty(peers: &Peers, me: &NodeId, duty: &str) -> bool {
    let view = Arc::clone(peers.routing().view());
    let earlier = view.members().iter().filter(|other| precedes(other, view.member(me)));
    let asked = Vec::from_iter(earlier.map(|other| has_duty(peers, &other.address, duty)));
    !join_all(asked).await.contains(&true)
}

/// A member that is leaving is the last choice. So is one that is not in its own view: it is read-only, or has left.
fn precedes(other: &Member, own: Option<&Member>) -> bool {
    let stays = |member: &&Member| member.state != MemberState::Leaving;
    stays(&other)
        && own.filter(stays).is_none_or(|own| (other.incarnation, &other.id) < (own.incarnation, &own.id))
}

async fn has_duty(peers: &Peers, address: &str, duty: &str) -> bool {
    let Ok(link) = peers.link(address) else { return false };
    let Ok(request) = Request::get(format!("/duties/{duty}")).body(Body::empty()) else { return false };
    let reply = tokio::time::timeout(ANSWER_WITHIN, link.oneshot(request)).await;
    matches!(reply, Ok(Ok(reply)) if reply.status() == StatusCode::NO_CONTENT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_member_gives_way_as_soon_as_it_is_leaving() {
        let [mut older, younger] = ["a", "b"].map(|id| Member::node(NodeId::new(id).unwrap(), id));
        assert!(precedes(&older, Some(&younger)) && !precedes(&younger, Some(&older)));
        older.state = MemberState::Leaving;
        assert!(!precedes(&older, Some(&younger)) && precedes(&younger, Some(&older)));
    }
}
