//! List of all sites.

pub(crate) mod similar;

use crate::cluster::fanout::{Deadline, NodeFailure, call_all};
use crate::cluster::peers::Peers;
use crate::cluster::routing::{Peer, ReadRouting};
use std::collections::BTreeSet;
use tidemark_model::data::web::canonical::site_name;
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::access::token::Scope;

/// Lists the sites whose numbers or events the caller may see, by name, and whether the list is complete. Does not wait for a node if other nodes have
/// reported all of its shards.
pub(crate) async fn list_sites(peers: &Peers, caller: &Caller, deadline: Deadline) -> v1::SitesReply {
    let routing = peers.routing();
    let nodes: Vec<Peer> = routing.view().nodes().map(Peer::of).collect();
    let calls = nodes.iter().map(|node| {
        let client = peers.cluster(&node.address);
        let request = deadline.request(v1::SitesRequest {});
        async move { Ok(client?.local_sites(request).await?.into_inner()) }
    });
    let enough = |replies: &[Option<Result<v1::SitesReply, NodeFailure>>]| {
        let replies = replies.iter().map(|reply| reply.as_ref().and_then(|reply| reply.as_ref().ok()));
        covers_all_shards(&routing, &nodes, replies)
    };
    let replies = call_all(calls, deadline, enough).await;
    let complete = covers_all_shards(&routing, &nodes, replies.iter().map(|reply| reply.as_ref().ok()));
    let spellings = replies.into_iter().flatten().flat_map(|reply| reply.sites);
    let mut sites: BTreeSet<String> = spellings.map(|site| site_name(&site).into_owned()).collect();
    if let Some(followed) = peers.settings.known() {
        sites.retain(|site| !followed.settings.is_removed(site));
    }
    let may_see =
        |site: &String| caller.may(Scope::Query, site).is_ok() || caller.may(Scope::Events, site).is_ok();
    v1::SitesReply { sites: sites.into_iter().filter(may_see).collect(), complete, calendars: Vec::new() }
}

/// Returns `true` if each shard has a reader with a complete reply.
fn covers_all_shards<'a>(
    routing: &ReadRouting,
    nodes: &[Peer],
    replies: impl Iterator<Item = Option<&'a v1::SitesReply>>,
) -> bool {
    let complete_nodes =
        nodes.iter().zip(replies).filter(|(_, reply)| reply.is_some_and(|reply| reply.complete));
    let complete_nodes: BTreeSet<&Peer> = complete_nodes.map(|(node, _)| node).collect();
    routing
        .shards()
        .all(|shard| routing.readers(shard).iter().any(|reader| complete_nodes.contains(&**reader)))
}
