//! Checks the calls of importers for the [states of their logs](imported_logs).

use crate::api::grpc::Inner;
use futures::future::join_all;
use std::time::Duration;
use tidemark_history::imported_logs::{self, MAX_STATE_BYTES};
use tidemark_history::store::probe::store_facts;
use tidemark_model::data::web::canonical;
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::access::token::Scope;
use tokio::time::timeout;
use tonic::Status;

const MAX_KEY_BYTES: usize = 256;
/// A node that takes longer is taken to be away. The copies of the others stand in for its own.
const COPY_WITHIN: Duration = Duration::from_secs(5);

pub(super) async fn exchange(
    node: &Inner,
    caller: &Caller,
    request: v1::LogsRequest,
) -> Result<v1::LogsReply, Status> {
    let v1::LogsRequest { site, add, known, visitor_key, is_for_copies, get } = request;
    let site =
        canonical::site(&site).map_err(|_| Status::invalid_argument("site is invalid: give a host name"))?;
    caller.may(Scope::Ingest, &site)?;
    let is_valid =
        |log: &v1::LogState| imported_logs::is_name(&log.name) && log.state.len() <= MAX_STATE_BYTES;
    if !add.iter().all(is_valid) || visitor_key.len() > MAX_KEY_BYTES {
        return Err(Status::invalid_argument("the state or the key of a log is malformed, or too large"));
    }
    if is_for_copies {
        return update_copies(node, &site, add).await.map(|()| v1::LogsReply::default());
    }
    let store = node.settings.store().map_err(Status::unavailable)?;
    if let Some(log) = add {
        let newer = imported_logs::write(store, &site, log.clone()).await.map_err(unavailable)?;
        if newer.is_none() {
            update_copies_of_all_nodes(node, &site, Some(log)).await?;
        }
        return Ok(v1::LogsReply { newer: Vec::from_iter(newer), ..v1::LogsReply::default() });
    }
    if !get.is_empty() {
        let stored = imported_logs::read(store, &site, &get).await.map_err(unavailable)?;
        return Ok(v1::LogsReply { newer: Vec::from_iter(stored), ..v1::LogsReply::default() });
    }
    update_copies_of_all_nodes(node, &site, None).await?;
    let mut reply = imported_logs::compare(store, &site, &known).await.map_err(unavailable)?;
    reply.erased_ms = imported_logs::erased_ms(store, &site).await.map_err(unavailable)?;
    for lost in store_facts(store).await.map_err(unavailable)?.lost {
        reply
            .restores
            .push(v1::Restore { lost_since_ms: lost.start.as_unix_ms(), at_ms: lost.end.as_unix_ms() });
    }
    if !visitor_key.is_empty() {
        reply.visitor_key =
            imported_logs::agree_on_key(store, &site, visitor_key).await.map_err(unavailable)?;
    }
    Ok(reply)
}

/// Keeps a copy of a new state. Without one, puts the copies for the site back into the store.
async fn update_copies(node: &Inner, site: &str, add: Option<v1::LogState>) -> Result<(), Status> {
    let outcome = match add {
        Some(log) => node.log_copies.keep(site, log).await,
        None => node.log_copies.put_back(node.settings.store().map_err(Status::unavailable)?, site).await,
    };
    outcome.map_err(unavailable)
}

/// Updates the copies of each node that answers, because any journal may have some of the lines.
async fn update_copies_of_all_nodes(
    node: &Inner,
    site: &str,
    add: Option<v1::LogState>,
) -> Result<(), Status> {
    update_copies(node, site, add.clone()).await?;
    let request = &v1::LogsRequest { site: site.to_owned(), add, is_for_copies: true, ..Default::default() };
    let view = node.view.borrow().clone();
    let calls = view.nodes().filter(|other| other.id != node.id).map(|other| async move {
        let Ok(mut client) = node.peers.edges_client(other) else { return };
        if !matches!(timeout(COPY_WITHIN, client.exchange_logs(request.clone())).await, Ok(Ok(_))) {
            tracing::warn!(node = %other.id, "cannot update a node's states of imported logs");
        }
    });
    join_all(calls).await;
    Ok(())
}

fn unavailable(error: impl std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}
