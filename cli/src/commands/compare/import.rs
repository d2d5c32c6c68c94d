//! `tidemark compare --import`: stores the days of an export from before the site's first view.

use super::CompareOptions;
use super::api::client_for;
use super::cluster::Cluster;
use super::show::bad_lines;
use crate::failure::UsageError;
use crate::output;
use anyhow::Context as _;
use reqwest::header::HeaderMap;
use reqwest::{Client, Url};
use serde_json::Value;
use std::time::Duration;
use tidemark_compare::clusters::ComparedCluster as _;
use tidemark_compare::import::{Import, check_measures};
use tidemark_compare::{Export, NumbersError, Request};
use tidemark_model::data::digits::thousands;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_model::owner::correction::IMPORTED_VIEWS;
use tidemark_model::query::corrections::Corrections;
use tidemark_node::clock::SystemClock;
use tidemark_proto::v1;

/// Attempts for a post that is not accepted.
const MAX_ATTEMPTS: u32 = 10;
const RETRY: Duration = Duration::from_secs(1);

pub(super) async fn run(options: &CompareOptions, request: &Request, export: &Export) -> anyhow::Result<()> {
    let address = &options.coordinator.at;
    let cluster = Cluster::connect(address, options.connection.dial([address])?).await?;
    let schema = cluster.describe().await?;
    check_measures(|name| schema.measures.iter().any(|measure| measure.name == name))
        .map_err(UsageError::new)?;
    for line in bad_lines(export) {
        output::note(&line);
    }
    let import =
        Import::plan(&cluster, request, export, SystemClock.now()).await.map_err(|error| match error {
            NumbersError::Failed(error) => error,
            error => UsageError::new(error.to_string()).into(),
        })?;

    let (ca, credential) = options.connection.http(address)?;
    let mut headers = HeaderMap::new();
    if let Some(credential) = credential {
        credential.add_to(&mut headers);
    }
    let client = client_for(address, headers, ca.as_deref())?;
    if import.is_corrected {
        let corrections = read_corrections(&client, address, &request.site).await;
        let corrections =
            corrections.with_context(|| format!("cannot read the site's corrections from {address}"))?;
        import.check_visible(&corrections).map_err(UsageError::new)?;
    }
    let outcome = import.store(|body| post(&client, address, body)).await?;

    let (first, last) = import.range;
    let views = thousands(import.views);
    output::print(&format!(
        "imported from {}, {first} to {last}: {views} views, as the measure {IMPORTED_VIEWS}\n",
        export.product
    ))?;
    if outcome.known > 0 {
        let [known, all] = [outcome.known, outcome.known + outcome.stored].map(thousands);
        output::note(&format!(
            "{known} of {all} pages and days had been imported before, and stay as they were"
        ));
        output::note(
            "To replace them, an owner leaves the earlier import out under Settings. Then repeat this command.",
        );
    }
    outcome.rejection().map_or(Ok(()), |rejection| Err(anyhow::Error::msg(rejection)))
}

/// Returns the corrections of a site that hide events.
async fn read_corrections(client: &Client, address: &str, site: &str) -> anyhow::Result<Corrections> {
    let url =
        Url::parse_with_params(&format!("{}/v1/settings", address.trim_end_matches('/')), [("site", site)])?;
    let listing: Value =
        serde_json::from_str(&client.get(url).send().await?.error_for_status()?.text().await?)?;
    let mut corrections = v1::Corrections::default();
    for record in listing["records"].as_array().context("the reply has no records")? {
        let hidden = &record["hidden"];
        let (Some(from), Some(to)) = (hidden["from"].as_str(), hidden["to"].as_str()) else { continue };
        corrections.hidden.push(v1::HiddenEvents {
            site: record["sites"][0].as_str().unwrap_or(site).to_owned(),
            from_ms: EventTime::parse_rfc3339(from)?.as_unix_ms(),
            to_ms: EventTime::parse_rfc3339(to)?.as_unix_ms(),
            filters: serde_json::from_value(hidden["filters"].clone())?,
            amount: hidden["amount"].as_u64(),
        });
    }
    Corrections::parse(corrections).map_err(anyhow::Error::msg)
}

async fn post(client: &Client, address: &str, body: String) -> anyhow::Result<Value> {
    let url = format!("{}/v1/events", address.trim_end_matches('/'));
    let mut attempt = 1;
    loop {
        let reply = client.post(&url).body(body.clone()).send().await;
        let reply = reply.with_context(|| format!("no answer from {address}"))?;
        let status = reply.status();
        let text = reply.text().await.with_context(|| format!("{address} broke off its reply"))?;
        match serde_json::from_str::<Value>(&text) {
            Ok(posted) if status.is_success() && posted["rejected"].is_array() => return Ok(posted),
            _ if (status.is_server_error() || status.as_u16() == 429) && attempt < MAX_ATTEMPTS => {
                attempt += 1;
                tokio::time::sleep(RETRY).await;
            }
            _ => anyhow::bail!("{address} refused the events ({status}): {text}"),
        }
    }
}
