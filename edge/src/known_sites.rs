//! The sites that an edge accepts now: those of its settings, and those that owners have added.
//!
//! The edge asks a node for the added ones every second. It keeps them in a file, so that it also knows them after a restart while the nodes are away.

use crate::sites::Sites;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tidemark_proto::v1::{self, edges_client::EdgesClient};
use tidemark_server::net::link::LinkPool;
use tidemark_server::work;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

const FILE: &str = "added-sites";
const ASK_EVERY: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(2);
const MAX_REPLY_BYTES: usize = 64 << 20;

/// Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct KnownSites(watch::Sender<Arc<Sites>>);

#[cfg(test)]
impl From<Sites> for KnownSites {
    fn from(sites: Sites) -> Self {
        Self(watch::Sender::new(Arc::new(sites)))
    }
}

impl KnownSites {
    /// Returns the sites of the last run, and the task that follows the nodes forever.
    pub(crate) async fn open(
        fixed: Sites,
        folder: &Path,
        nodes: Vec<String>,
        links: LinkPool,
    ) -> (Self, impl Future<Output = ()> + use<>) {
        let file = folder.join(FILE);
        let path = file.clone();
        let mut added = work::run(move || std::fs::read_to_string(path).unwrap_or_default()).await;
        let known = Self::default();
        known.replace(&fixed, &added);
        let following = known.clone();
        let task = async move {
            for node in nodes.iter().cycle() {
                while let Some(newest) = ask(&links, node).await {
                    if newest != added {
                        added = newest;
                        following.replace(&fixed, &added);
                        save(file.clone(), added.clone()).await;
                    }
                    sleep(ASK_EVERY).await;
                }
                sleep(ASK_EVERY).await;
            }
        };
        (known, task)
    }

    pub(crate) fn get(&self) -> Arc<Sites> {
        Arc::clone(&self.0.borrow())
    }

    pub(crate) fn changes(&self) -> watch::Receiver<Arc<Sites>> {
        self.0.subscribe()
    }

    fn replace(&self, fixed: &Sites, added: &str) {
        self.0.send_replace(Arc::new(fixed.with_added(added)));
    }
}

async fn ask(links: &LinkPool, node: &str) -> Option<String> {
    let mut client = EdgesClient::new(links.to(node).ok()?).max_decoding_message_size(MAX_REPLY_BYTES);
    let reply = timeout(TIMEOUT, client.list_sites(v1::EdgeSitesRequest {})).await.ok()?.ok()?;
    Some(reply.into_inner().sites.join("\n"))
}

async fn save(file: PathBuf, lines: String) {
    let writing = work::run(move || {
        let beside = file.with_extension("new");
        let mut open = std::fs::File::create(&beside)?;
        open.write_all(lines.as_bytes())?;
        open.sync_all()?;
        std::fs::rename(beside, file)
    });
    if let Err(error) = writing.await {
        tracing::warn!(%error, "cannot save the added sites");
    }
}
