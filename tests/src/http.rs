//! HTTP client of a coordinator, as users have it.

use crate::clusters::secured::{self, SECURED};
use serde_json::Value;
use std::time::Duration;
use tidemark_server::crypto::install_provider;
use tokio::time::Instant;

/// HTTP client for one member.
#[derive(Clone, Debug)]
pub struct Http {
    base: String,
    token: bool,
    client: reqwest::Client,
}

impl Http {
    /// Makes a client for the member at this address, `host:port`.
    pub fn new(address: &str) -> Self {
        Self { base: secured::url(address), token: secured::is_secured(address), client: client(address) }
    }

    fn shown(&self, request: reqwest::RequestBuilder) -> reqwest::RequestBuilder {
        if self.token { request.bearer_auth(SECURED.token()) } else { request }
    }

    /// Returns status and body of a GET request.
    pub async fn get(&self, path: &str) -> (u16, String) {
        let reply = self.shown(self.client.get(format!("{}{path}", self.base))).send().await.unwrap();
        (reply.status().as_u16(), reply.text().await.unwrap())
    }

    /// Returns the response to a POST request.
    ///
    /// # Errors
    /// If there is no response.
    pub async fn try_post(&self, path: &str, body: String) -> reqwest::Result<reqwest::Response> {
        self.shown(self.client.post(format!("{}{path}", self.base)).body(body)).send().await
    }

    /// Returns status and body of a GET request; `None` if there is no response within ten seconds.
    pub async fn try_get(&self, path: &str) -> Option<(u16, String)> {
        let request = self.client.get(format!("{}{path}", self.base)).timeout(Duration::from_secs(10));
        let reply = self.shown(request).send().await.ok()?;
        Some((reply.status().as_u16(), reply.text().await.ok()?))
    }

    /// Returns status and JSON body of a POST request.
    pub async fn post(&self, path: &str, body: impl Into<reqwest::Body>) -> (u16, Value) {
        let request = self.client.post(format!("{}{path}", self.base)).body(body);
        let reply = self.shown(request).send().await.unwrap();
        let status = reply.status().as_u16();
        let text = reply.text().await.unwrap();
        (status, serde_json::from_str(&text).unwrap_or(Value::String(text)))
    }

    /// Waits until an answer about all sites is complete, but for what a restore has lost. It is partial while a node has not loaded the catalog of commits yet.
    pub async fn until_complete(&self) {
        let deadline = Instant::now() + crate::WAIT_TIMEOUT;
        loop {
            let facts = self.query(serde_json::json!({ "site": "*" })).await["facts"].clone();
            let is_restored = matches!(facts["missing"].as_array().map(Vec::as_slice), Some([gap]) if gap.to_string().contains("was restored"));
            if facts["complete"] == true || is_restored {
                return;
            }
            assert!(Instant::now() < deadline, "answers lack something: {facts}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Returns the answer to a valid query.
    pub async fn query(&self, query: Value) -> Value {
        let (status, answer) = self.post("/v1/query", query.to_string()).await;
        assert_eq!(status, 200, "{query}: {answer}");
        answer
    }

    /// Returns the rows of an answer, and asserts that it is complete.
    pub async fn rows(&self, query: Value) -> Vec<Vec<Value>> {
        let answer = self.query(query).await;
        assert_eq!(answer["facts"]["complete"], true, "{}", answer["facts"]);
        rows_of(&answer)
    }
}

/// Returns an HTTP client for the member at this address. It never uses a proxy.
pub fn client(address: &str) -> reqwest::Client {
    if secured::is_secured(address) {
        return SECURED.http();
    }
    plain_client().build().unwrap()
}

/// Returns the builder of a client without TLS. A default client would parse all certificates of the system.
pub fn plain_client() -> reqwest::ClientBuilder {
    install_provider();
    reqwest::Client::builder().no_proxy().tls_certs_only([])
}

/// Returns the rows of an answer.
pub fn rows_of(answer: &Value) -> Vec<Vec<Value>> {
    let rows = answer["rows"].as_array().expect("an answer has rows");
    rows.iter().map(|row| row.as_array().expect("a row is an array").clone()).collect()
}

/// Waits until the members at these addresses have opened their ports, and are ready.
pub async fn until_ready(addresses: &[String]) {
    let deadline = tokio::time::Instant::now() + crate::WAIT_TIMEOUT;
    for address in addresses {
        while !matches!(Http::new(address).try_get("/readyz").await, Some((200, _))) {
            assert!(tokio::time::Instant::now() < deadline, "{address} is not ready");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}
