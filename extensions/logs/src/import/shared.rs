//! Shares the states of logs through the cluster's store, so that a line counts once whichever user or machine imports it.

use super::ImportOptions;
use super::known::{KnownLog, KnownLogs};
use anyhow::Context as _;
use std::time::Duration;
use tidemark_proto::v1::{self, edges_client::EdgesClient};
use tidemark_server::access::token::hash_secret;

/// Attempts to claim a chunk while the node or its store is away.
const CLAIM_ATTEMPTS: u32 = 60;
const CLAIM_PAUSE: Duration = Duration::from_secs(1);
/// Each exchange brings a megabyte of states, which is about 30 logs.
const MAX_EXCHANGES: usize = 1_000;

/// Error: another machine has claimed the next lines of a log.
#[derive(Debug, thiserror::Error)]
#[error("another import is sending this log: import it again when that one has ended")]
pub(super) struct Overtaken;

async fn exchange(options: &ImportOptions, request: v1::LogsRequest) -> anyhow::Result<v1::LogsReply> {
    let address = options.to.split_once("://").map_or(options.to.as_str(), |(_, address)| address);
    let mut client = EdgesClient::new(options.dial.connect(address.trim_end_matches('/'))?);
    let reply = client.exchange_logs(v1::LogsRequest { site: options.lines.site.clone(), ..request }).await;
    Ok(reply.map_err(|status| anyhow::anyhow!("{}", status.message()))?.into_inner())
}

/// Gives this machine and the cluster the latest state of each log, and sets `erased_ms` of the options. Returns the site's key for visitors.
/// If it has none, it gets one that follows from the key of this machine. Without that, the result is empty.
///
/// # Errors
/// If the folder of the states cannot be used, or the cluster's store does not answer.
pub async fn share_states(options: &mut ImportOptions, own_key: Option<&str>) -> anyhow::Result<String> {
    let logs = KnownLogs::open(&options.known, options.erased_ms)?;
    for _ in 0..MAX_EXCHANGES {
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
        if !reply.newer.is_empty() {
            continue;
        }
        let mut is_rewound = false;
        for log in own.iter_mut().filter(|log| log.erased_ms == reply.erased_ms) {
            let Some(line) = log.first_lost_line(&reply.restores) else { continue };
            is_rewound = true;
            match stored_state(options, log).await? {
                // The restore has lost the chunks of this state, and their lines have other identities now.
                Some(stored) if log.diverges_from(&stored, &reply.restores) => logs.adopt(&stored)?,
                // Nodes recognize the chunks that the backup had.
                _ => {
                    log.rewind(line);
                    log.save()?;
                }
            }
        }
        if is_rewound {
            continue;
        }
        for log in own.iter().filter(|log| reply.wanted.contains(&log.name())) {
            if log.erased_ms == reply.erased_ms {
                _ = publish(options, log).await;
            } else {
                log.delete()?;
            }
        }
        options.erased_ms = reply.erased_ms;
        return Ok(reply.visitor_key);
    }
    anyhow::bail!("the states of the site's logs keep changing: import again when other imports have ended")
}

/// Returns the state of a log that the store has, even if it is behind this one.
async fn stored_state(options: &ImportOptions, log: &KnownLog) -> anyhow::Result<Option<v1::LogState>> {
    let request = v1::LogsRequest { get: log.name(), ..Default::default() };
    Ok(exchange(options, request).await.context("cannot learn which lines the cluster has")?.newer.pop())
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

/// Stores the state of a log in the cluster. Returns that of another machine, if it was first or is further.
pub(super) async fn publish(options: &ImportOptions, log: &KnownLog) -> anyhow::Result<Option<v1::LogState>> {
    let request = v1::LogsRequest { add: Some(log.to_shared()), ..Default::default() };
    Ok(exchange(options, request).await?.newer.pop())
}

/// Gets the right to send the pending lines of a log. If another machine has it, its state replaces that of the log.
pub(super) async fn claim(options: &ImportOptions, logs: &KnownLogs, log: &KnownLog) -> anyhow::Result<()> {
    let mut outcome = publish(options, log).await;
    for _ in 1..CLAIM_ATTEMPTS {
        if outcome.is_ok() {
            break;
        }
        tokio::time::sleep(CLAIM_PAUSE).await;
        outcome = publish(options, log).await;
    }
    let Some(other) = outcome.context("cannot tell the cluster which lines are sent")? else { return Ok(()) };
    logs.adopt(&other)?;
    Err(Overtaken.into())
}
