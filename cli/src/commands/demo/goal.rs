//! Goals of the demo's sites, registered as the dashboard would do it.

use super::traffic::{SHOP, SITE, TrafficProgress};
use reqwest::header::HeaderMap;
use serde_json::json;
use std::net::SocketAddr;
use std::time::Duration;
use tidemark_loadgen::traffic::newspaper::{NEWSLETTER_SIGNUP, SUBSCRIBE};
use tidemark_loadgen::traffic::shop::{ADD_TO_CART, CHECKOUT, PRODUCT_PAGES, PURCHASE};
use tokio::sync::watch;

const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn register(coordinator: SocketAddr) -> anyhow::Result<()> {
    let client = tidemark_destinations::client_with(HeaderMap::new(), None).map_err(anyhow::Error::msg)?;
    let client = client.no_proxy().timeout(TIMEOUT).build()?;
    let steps = json!([{ "url": PRODUCT_PAGES }, { "kind": ADD_TO_CART }, { "url": CHECKOUT }]);
    // The names of a site ascend, because they order the goals of one millisecond.
    for (site, goal) in [
        (SITE, json!({ "name": "Subscriptions", "kind": SUBSCRIBE })),
        (SITE, json!({ "name": "Weekly newsletter", "kind": NEWSLETTER_SIGNUP })),
        (SHOP, json!({ "name": "Orders", "kind": PURCHASE, "steps": steps })),
    ] {
        let url = format!("http://{coordinator}/v1/goals?site={site}");
        client.post(&url).json(&goal).send().await?.error_for_status()?;
    }
    Ok(())
}

/// A site without events can have no goal, and a demo without history starts as such a site.
pub(super) async fn register_after_first_event(
    coordinator: SocketAddr,
    mut progress: watch::Receiver<TrafficProgress>,
) {
    let has_events = progress.wait_for(|progress| progress.events > 0).await.is_ok();
    if has_events && let Err(error) = register(coordinator).await {
        // All other views work without the goal.
        tracing::error!(target: "tidemark::commands::demo", %error, "cannot register the goal of the demo");
    }
}
