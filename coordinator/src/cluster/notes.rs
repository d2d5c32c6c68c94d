//! Way of notes, goals, shared links, sign-outs, deliveries and settings to the store.
//!
//! All coordinators prefer the same node. So its cache serves all of them, and shows each change at once.

use crate::cluster::fanout::{Deadline, NodeFailure};
use crate::cluster::peers::Peers;
use crate::cluster::routing::{NO_NODES, Peer};
use std::time::Duration;
use tidemark_model::cluster::member::Member;
use tidemark_model::data::web::canonical::{is_site_list, join_sites, listed_sites, site_name};
use tidemark_model::owner::{Role, keeps_role};
use tidemark_model::query::stories::goal::{SiteGoals, by_name};
use tidemark_proto::v1::note_store_client::NoteStoreClient;
use tidemark_proto::{MAX_MEMBER_MESSAGE_BYTES, v1};
use tidemark_server::access::Access;
use tidemark_server::access::token::TokenId;
use tidemark_server::http_error::{ApiError, code_name};
use tidemark_server::net::link::Link;
use tokio::time::timeout_at;
use tonic::{Code, Request, Response, Status};

const NODE_TIMEOUT: Duration = Duration::from_secs(4);
/// Time after which no further node is asked.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Room for the largest number of the largest links.
const MAX_LINKS_BYTES: usize = 24 << 20;

/// Applies the change of a request, if it has one, and returns all notes of its site.
pub(crate) async fn exchange(peers: &Peers, request: v1::NotesRequest) -> Result<Vec<v1::Note>, ApiError> {
    let reply = call(peers, "notes", request, |link, request| async move {
        NoteStoreClient::new(link).exchange(request).await
    });
    Ok(reply.await?.notes)
}

pub(crate) async fn exchange_goals(
    peers: &Peers,
    request: v1::GoalsRequest,
) -> Result<Vec<v1::Goal>, ApiError> {
    let reply = call(peers, "goals", request, |link, request| async move {
        NoteStoreClient::new(link)
            .max_decoding_message_size(MAX_MEMBER_MESSAGE_BYTES)
            .exchange_goals(request)
            .await
    });
    Ok(reply.await?.goals)
}

/// Returns the goals of these sites.
pub(crate) async fn list_goals(peers: &Peers, sites: Vec<&str>) -> Result<SiteGoals, ApiError> {
    let mut found = SiteGoals::new();
    if !sites.is_empty() {
        let request = v1::GoalsRequest { site: join_sites(&sites), ..v1::GoalsRequest::default() };
        for goal in exchange_goals(peers, request).await? {
            found.entry(site_name(&goal.site).into_owned()).or_default().push(goal);
        }
    }
    let with_goals =
        |site: &str| (site.to_owned(), found.get(&*site_name(site)).cloned().unwrap_or_default());
    Ok(sites.into_iter().map(with_goals).collect())
}

/// Returns the goals of one site as they are, or those of a list [by name](by_name).
pub(crate) async fn goals_by_name(peers: &Peers, sites: &str) -> Result<Vec<v1::Goal>, ApiError> {
    let goals = list_goals(peers, listed_sites(&site_name(sites)).collect()).await?;
    Ok(if is_site_list(sites) { by_name(&goals) } else { goals.into_values().flatten().collect() })
}

/// Stores the deliveries of an alert, if they are given, and returns the stored ones.
pub(crate) async fn exchange_deliveries(
    peers: &Peers,
    alert: &str,
    replace: Option<v1::Deliveries>,
) -> Result<v1::Deliveries, ApiError> {
    let request = v1::DeliveriesRequest { alert: alert.to_owned(), replace };
    let reply = call(peers, "deliveries", request, |link, request| async move {
        NoteStoreClient::new(link)
            .max_decoding_message_size(MAX_MEMBER_MESSAGE_BYTES)
            .exchange_deliveries(request)
            .await
    });
    reply.await
}

/// Applies the change of a request, if it has one, and returns the links that work.
pub(crate) async fn exchange_links(
    peers: &Peers,
    access: &Access,
    request: v1::SharedLinksRequest,
) -> Result<Vec<v1::SharedLink>, ApiError> {
    let mut links = match exchange_stored_links(peers, request.clone()).await {
        Err(full) if full.code == code_name(Code::FailedPrecondition) => {
            free_room(peers, access).await?;
            exchange_stored_links(peers, request).await?
        }
        links => links?,
    };
    // A link ends with any of its sites, and with the right of the person or token that made it.
    let followed = peers
        .settings
        .wait_until_known()
        .await
        .ok_or_else(|| ApiError::of(Code::Unavailable, super::settings::UNKNOWN, Some(NODE_TIMEOUT)))?;
    let settings = &followed.settings;
    links.retain(|link| {
        !listed_sites(&link.site).any(|site| settings.is_removed(site))
            && keeps_role(&settings.version, &link.maker, Role::Editor, &link.site)
            && access.token_keeps_role(&link.maker, Role::Editor, &link.site)
    });
    Ok(links)
}

/// Deletes the links that have ended with their tokens. No list shows them, but they count against the limits.
async fn free_room(peers: &Peers, access: &Access) -> Result<(), ApiError> {
    for link in exchange_stored_links(peers, v1::SharedLinksRequest::default()).await? {
        if TokenId::from_holder(&link.maker).is_some_and(|id| access.has_ended(&id)) {
            let request = v1::SharedLinksRequest { site: link.site, add: None, delete: Some(link.id) };
            exchange_stored_links(peers, request).await?;
        }
    }
    Ok(())
}

async fn exchange_stored_links(
    peers: &Peers,
    request: v1::SharedLinksRequest,
) -> Result<Vec<v1::SharedLink>, ApiError> {
    let reply = call(peers, "shared links", request, |link, request| async move {
        NoteStoreClient::new(link)
            .max_decoding_message_size(MAX_LINKS_BYTES)
            .exchange_shared_links(request)
            .await
    });
    Ok(reply.await?.links)
}

/// Calls a method of the first node that answers. Errors name the `subject`, which is a plural.
pub(crate) async fn call<Q: Clone, R, F: Future<Output = Result<Response<R>, Status>>>(
    peers: &Peers,
    subject: &str,
    request: Q,
    method: impl Fn(Link, Request<Q>) -> F,
) -> Result<R, ApiError> {
    let routing = peers.routing();
    let mut nodes: Vec<&Member> = routing.view().nodes().collect();
    nodes.sort_by_key(|node| node.is_suspect);
    let deadline = Deadline::after(TIMEOUT);
    let mut failure = None;
    for node in &nodes {
        if deadline.remaining().is_zero() {
            break;
        }
        match ask(peers, &node.address, request.clone(), &method).await {
            Ok(reply) => return Ok(reply),
            Err(status) if status.code() == Code::FailedPrecondition => {
                return Err(ApiError::of(status.code(), status.message(), None));
            }
            Err(status) => failure = Some(format!("{} {}", Peer::of(node), NodeFailure::from(status).reason)),
        }
    }
    Err(match failure {
        Some(failure) => {
            let message = format!("{subject} are not available, retry later: node {failure}");
            ApiError::of(Code::Unavailable, message, Some(NODE_TIMEOUT))
        }
        None => ApiError::of(Code::Unavailable, NO_NODES, Some(NODE_TIMEOUT)),
    })
}

pub(super) async fn ask<Q, R, F: Future<Output = Result<Response<R>, Status>>>(
    peers: &Peers,
    address: &str,
    request: Q,
    method: &impl Fn(Link, Request<Q>) -> F,
) -> Result<R, Status> {
    let link = peers.link(address).map_err(|error| Status::unavailable(error.to_string()))?;
    let deadline = Deadline::after(NODE_TIMEOUT);
    let reply = timeout_at(deadline.at(), method(link, deadline.request(request))).await;
    Ok(reply.map_err(|_| Status::deadline_exceeded("no reply"))??.into_inner())
}
