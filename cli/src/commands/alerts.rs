//! `tidemark alerts --test`: makes a coordinator send the summary of an alert now.

use crate::commands::compare::api::client_for;
use crate::connection::{ConnectionOptions, CoordinatorOption, is_local};
use crate::failure::UsageError;
use crate::output;
use crate::show::grid::{Align, Grid};
use anyhow::Context as _;
use clap::Args;
use reqwest::header::HeaderMap;
use reqwest::{StatusCode, Url};
use serde::Deserialize;
use std::time::Duration;

/// Twenty mailboxes of a silent server take 100 seconds.
const TIMEOUT: Duration = Duration::from_secs(300);

/// Options of `tidemark alerts`.
#[derive(Clone, Debug, Args)]
pub(crate) struct AlertsOptions {
    /// Send the summary of yesterday or of last week now, to all receivers of the alert
    #[arg(long, required = true)]
    test: bool,

    /// Name of the alert [default: the only one]
    #[arg(value_name = "NAME")]
    name: Option<String>,

    #[command(flatten)]
    coordinator: CoordinatorOption,

    #[command(flatten)]
    connection: ConnectionOptions,
}

#[derive(Deserialize)]
struct TestReport {
    message: SentMessage,
    scheduled: bool,
    receivers: Vec<ReceiverResult>,
}

#[derive(Deserialize)]
struct SentMessage {
    alert: String,
    text: String,
    link: Option<String>,
}

#[derive(Deserialize)]
struct ReceiverResult {
    receiver: String,
    error: Option<String>,
}

#[derive(Deserialize)]
struct Refusal {
    message: String,
}

pub(crate) async fn run(options: &AlertsOptions) -> anyhow::Result<()> {
    let TestReport { message, scheduled, receivers } = send(options).await?;
    let mut grid = Grid::new(["receiver", "result"].map(|name| (name.to_owned(), Align::Left)).to_vec());
    for ReceiverResult { receiver, error } in &receivers {
        let result =
            error.as_ref().map_or_else(|| "delivered".to_owned(), |error| format!("failed: {error}"));
        grid.push(vec![receiver.clone(), result]);
    }
    output::print(&format!("{}\n\n{}", message.text, grid.draw(None)))?;
    let table = format!("[alerts.{}]", message.alert);
    if message.link.as_deref().is_none_or(is_local) {
        output::note(&format!(
            "For a link that works on other machines, add dashboard = \"https://...\" to {table}."
        ));
    }
    if !scheduled {
        output::note(&format!("For such a message every morning, add summary = \"daily\" to {table}."));
    }
    let failed = receivers.iter().filter(|result| result.error.is_some()).count();
    anyhow::ensure!(failed == 0, "{failed} of {} receivers did not get the message", receivers.len());
    Ok(())
}

async fn send(options: &AlertsOptions) -> anyhow::Result<TestReport> {
    let address = &options.coordinator.at;
    let (ca, credential) = options.connection.http(address)?;
    let mut headers = HeaderMap::new();
    if let Some(credential) = credential {
        credential.add_to(&mut headers);
    }
    let name = options.name.iter().map(|name| ("name", name));
    let url = Url::parse_with_params(&format!("{address}/v1/alerts/test"), name);
    let url = url.map_err(|_| UsageError::new(format!("{address} is not an address: correct --at")))?;
    let reply = client_for(address, headers, ca.as_deref())?.post(url).timeout(TIMEOUT).send().await;
    let reply = reply.with_context(|| format!("no answer from {address}: give the coordinator with --at"))?;
    let status = reply.status();
    if status.is_success() {
        return reply.json().await.with_context(|| format!("{address} is not a coordinator"));
    }
    let message =
        reply.json::<Refusal>().await.map_or_else(|_| status.to_string(), |refusal| refusal.message);
    match status {
        StatusCode::BAD_REQUEST => Err(UsageError::new(message).into()),
        _ => anyhow::bail!("{address} refused the test: {message}"),
    }
}
