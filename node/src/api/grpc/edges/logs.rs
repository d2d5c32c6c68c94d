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
use tonic::Status;

const MAX_KEY_BYTES: usize = 256;
/// A node that takes longer to keep a copy is away, and its journal does not get the lines either.
const COPY_WITHIN: Duration = Duration::from_secs(5);

pub(super) async fn exchange(
    node: &Inner,
    caller: &Caller,
    request: v1::LogsRequest,
) -> Result<v1::LogsReply, Status> {
    let v1::LogsRequest { site, add, known, visitor_key, is_copy } = request;
    let site =
        canonical::site(&site).map_err(|_| Status::invalid_argument("site is invalid: give a host name"))?;
    caller.may(Scope::Ingest, &site)?;
    let is_valid =
        |log: &v1::LogState| imported_logs::is_name(&log.name) && log.state.len() <= MAX_STATE_BYTES;
    if !add.iter().all(is_valid) || visitor_key.len() > MAX_KEY_BYTES {
        return Err(Status::invalid_argument("the state or the key of a log is malformed, or too large"));
    }
    if let Some(log) = add.clone().filter(|_| is_copy) {
        node.log_copies.keep(&site, log).await.map_err(unavailable)?;
        return Ok(v1::LogsReply::default());
    }
    let store = node.settings.store().map_err(Status::unavailable)?;
    node.log_copies.put_back_once(store).await.map_err(unavailable)?;
    if let Some(log) = add {
        let newer = imported_logs::write(store, &site, log.clone()).await.map_err(unavailable)?;
        if newer.is_none() {
            copy_to_all_nodes(node, site.into_owned(), log).await?;
        }
        return Ok(v1::LogsReply { newer: Vec::from_iter(newer), ..v1::LogsReply::default() });
    }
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

/// Any node's journal may get some of the claimed lines.
async fn copy_to_all_nodes(node: &Inner, site: String, log: v1::LogState) -> Result<(), Status> {
    node.log_copies.keep(&site, log.clone()).await.map_err(unavailable)?;
    let request = &v1::LogsRequest { site, add: Some(log), is_copy: true, ..v1::LogsRequest::default() };
    let view = node.view.borrow().clone();
    let others = view.nodes().filter(|other| other.id != node.id);
    let clients = others.filter_map(|other| node.peers.edges_client(other).ok());
    let copies = clients.map(|mut client| async move { client.exchange_logs(request.clone()).await });
    _ = tokio::time::timeout(COPY_WITHIN, join_all(copies)).await;
    Ok(())
}

fn unavailable(error: impl std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}
