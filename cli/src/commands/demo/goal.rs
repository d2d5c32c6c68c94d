//! Goal of the demo's newspaper, registered as the dashboard would do it.

use super::traffic::SITE;
use reqwest::header::HeaderMap;
use std::net::SocketAddr;
use std::time::Duration;
use tidemark_loadgen::traffic::newspaper::SUBSCRIBE;

const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn register(coordinator: SocketAddr) -> anyhow::Result<()> {
    let client = tidemark_destinations::client_with(HeaderMap::new(), None).map_err(anyhow::Error::msg)?;
    let client = client.no_proxy().timeout(TIMEOUT).build()?;
    let goal = serde_json::json!({ "name": "Subscriptions", "kind": SUBSCRIBE });
    let url = format!("http://{coordinator}/v1/goals?site={SITE}");
    client.post(url).json(&goal).send().await?.error_for_status()?;
    Ok(())
}
