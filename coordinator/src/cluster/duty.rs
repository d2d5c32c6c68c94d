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
    // A member that is not in its own view is read-only, or has left. It is the last choice.
    let is_older = |other: &Member| {
        view.member(me).is_none_or(|own| (other.incarnation, &other.id) < (own.incarnation, &own.id))
    };
    let mut asked = Vec::new();
    for other in view.members() {
        if other.state != MemberState::Leaving && is_older(other) {
            asked.push(has_duty(peers, &other.address, duty));
        }
    }
    !join_all(asked).await.contains(&true)
}

async fn has_duty(peers: &Peers, address: &str, duty: &str) -> bool {
    let Ok(link) = peers.link(address) else { return false };
    let Ok(request) = Request::get(format!("/duties/{duty}")).body(Body::empty()) else { return false };
    let reply = tokio::time::timeout(ANSWER_WITHIN, link.oneshot(request)).await;
    matches!(reply, Ok(Ok(reply)) if reply.status() == StatusCode::NO_CONTENT)
}
