//! Single node with a coordinator, as one process.

use crate::clusters::processes::{Process, READY_COORDINATOR, READY_NODE};
use crate::http::Http;

/// Process of `tidemark node --single` in a temporary folder.
#[derive(Debug)]
pub struct SingleNode {
    _folder: tempfile::TempDir,
    /// The process.
    pub process: Process,
}

impl SingleNode {
    /// Starts the process with additional settings.
    pub async fn start(settings: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().to_str().unwrap();
        let fixed = ["node", "--single", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--data", data];
        let process = Process::start(&[&fixed, settings].concat(), READY_COORDINATOR).await.unwrap();
        Self { _folder: folder, process }
    }

    /// Returns the URL for sending events.
    pub fn node(&self) -> String {
        format!("http://{}", self.process.address(READY_NODE))
    }

    /// Returns an HTTP client for its coordinator.
    pub fn http(&self) -> Http {
        Http::new(&self.process.address(READY_COORDINATOR))
    }

    /// Returns the views of a site in the last hour.
    pub async fn views(&self, site: &str) -> u64 {
        let rows = self.http().rows(serde_json::json!({ "site": site, "from": "-1h", "to": "now" })).await;
        rows.first().map_or(0, |row| row[0].as_u64().unwrap())
    }
}
