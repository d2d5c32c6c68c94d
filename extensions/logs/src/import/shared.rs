//! Shares the states of logs through the cluster's store, so that a line counts once whichever user or machine imports it.

use super::ImportOptions;
use super::known::{KnownLog, KnownLogs};
use anyhow::Context as _;
use tidemark_proto::v1::{self, edges_client::EdgesClient};
use tidemark_server::access::token::hash_secret;

async fn exchange(options: &ImportOptions, request: v1::LogsRequest) -> anyhow::Result<v1::LogsReply> {
    let address = options.to.split_once("://").map_or(options.to.as_str(), |(_, address)| address);
    let mut client = EdgesClient::new(options.dial.connect(address.trim_end_matches('/'))?);
    let reply = client.exchange_logs(v1::LogsRequest { site: options.lines.site.clone(), ..request }).await;
    Ok(reply.map_err(|status| anyhow::anyhow!("{}", status.message()))?.into_inner())
}

/// Gives this machine and the cluster the latest state of each log. Returns the site's key for visitors. If it has none, it gets one that follows
/// from the key of this machine. Without that, the result is empty.
///
/// # Errors
/// If the folder of the states cannot be used, or the cluster's store does not answer.
pub async fn share_states(options: &ImportOptions, own_key: Option<&str>) -> anyhow::Result<String> {
    let logs = KnownLogs::open(&options.known)?;
    loop {
        let mut own = logs.all()?;
        // Folders for two spellings of the site can have the same log. The later state counts.
        own.sort_by_key(KnownLog::progress);
        let known = own.iter().map(|log| v1::LogState {
            name: log.name(),
            progress: log.progress(),
            ..Default::default()
        });
        let request = v1::LogsRequest {
            known: known.collect(),
            visitor_key: own_key.map(|key| proposal(key, &options.lines.site, &own)).unwrap_or_default(),
            ..Default::default()
        };
        let reply = exchange(options, request).await.context("cannot learn which lines the cluster has")?;
        for state in &reply.newer {
            logs.adopt(state)?;
        }
        if reply.newer.is_empty() {
            for log in own.iter().filter(|log| reply.wanted.contains(&log.name())) {
                publish(options, log).await;
            }
            return Ok(reply.visitor_key);
        }
    }
}

/// Each sender of a site can read its key, so it must not tell those of other sites. A log without a title has used the machine's key itself, and
/// its visitors keep their hashes.
fn proposal(own_key: &str, site: &str, logs: &[KnownLog]) -> String {
    if logs.iter().any(|log| log.title.is_empty()) {
        own_key.to_owned()
    } else {
        hash_secret(&format!("{own_key} {site}"))
    }
}

/// Stores the state of a log in the cluster. A failure must not stop the events of a live log, and the next import stores the state again.
pub(super) async fn publish(options: &ImportOptions, log: &KnownLog) {
    _ = exchange(options, v1::LogsRequest { add: Some(log.to_shared()), ..Default::default() }).await;
}
