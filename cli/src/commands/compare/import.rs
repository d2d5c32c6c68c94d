//! `tidemark compare --import`: stores the days of an export from before the site's first view.
//!
//! Owns: the end of the imported days, and posting their events.
//! Does not own: the events (`tidemark_compare::import`).

use super::CompareOptions;
use super::api::client_for;
use super::cluster::Cluster;
use crate::failure::UsageError;
use crate::output;
use anyhow::Context as _;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use reqwest::header::HeaderMap;
use serde::Deserialize;
use std::time::Duration;
use tidemark_compare::clusters::ComparedCluster as _;
use tidemark_compare::export::Date;
use tidemark_compare::import::{ImportedDays, MEASURES};
use tidemark_compare::{Export, Numbers, NumbersError, Request};
use tidemark_model::data::digits::thousands;
use tidemark_model::data::time::Clock as _;
use tidemark_node::clock::SystemClock;

const BATCH: usize = 500;
/// Attempts for a post that is not accepted.
const MAX_ATTEMPTS: u32 = 10;
const RETRY: Duration = Duration::from_secs(1);

#[derive(Debug, Default, Deserialize)]
struct Posted {
    accepted: u64,
    duplicate: u64,
    rejected: Vec<Rejected>,
}

#[derive(Debug, Deserialize)]
struct Rejected {
    reason: String,
}

pub(super) async fn run(options: &CompareOptions, request: &Request, export: &Export) -> anyhow::Result<()> {
    let address = &options.coordinator.at;
    let cluster = Cluster::connect(address, options.connection.dial([address])?).await?;
    let schema = cluster.describe().await?;
    let is_missing = |name: &str| schema.measures.iter().all(|measure| measure.name != name);
    let missing = MEASURES.iter().filter(|(name, _)| is_missing(name)).map(|(_, definition)| *definition);
    let missing: Vec<&str> = missing.collect();
    if !missing.is_empty() {
        let missing = missing.join(",");
        return Err(UsageError::new(format!(
            "the cluster cannot store these days: start its members with --add-measures '{missing}'"
        ))
        .into());
    }
    let mut imported = choose(&cluster, request, export).await?;
    let Some((first, last)) = imported.range else {
        return Err(UsageError::new(
            "no day of the export is before the site's first view: nothing is imported",
        )
        .into());
    };
    let known = Numbers::imported_pages(&cluster, request, (first, last)).await.map_err(explain)?;
    let left_out = imported.leave_out(&known);
    let mut posted = post(options, &imported).await?;
    posted.accepted += left_out;
    posted.duplicate += left_out;
    output::print(&format!(
        "imported from {}, {first} to {last}: {} views, as the measure {}\n",
        export.product,
        thousands(imported.views),
        MEASURES[0].0
    ))?;
    if posted.duplicate > 0 {
        let all = thousands(posted.accepted);
        let duplicates = thousands(posted.duplicate);
        output::note(&format!(
            "{duplicates} of {all} pages and days had been imported before, and stay as they were"
        ));
    }
    match posted.rejected.first() {
        None => Ok(()),
        Some(Rejected { reason }) => {
            let count = thousands(posted.rejected.len() as u64);
            anyhow::bail!(
                "{count} pages and days were rejected ({reason}): for old days, nodes need a longer --accept-late and --keep-days"
            )
        }
    }
}

fn explain(error: NumbersError<anyhow::Error>) -> anyhow::Error {
    match error {
        NumbersError::Failed(error) => error,
        error => UsageError::new(error.to_string()).into(),
    }
}

/// Returns the days before the site's first view.
async fn choose(cluster: &Cluster, request: &Request, export: &Export) -> anyhow::Result<ImportedDays> {
    let now = Timestamp::from_millisecond(SystemClock.now().as_unix_ms())?;
    let first = Numbers::first_day(cluster, request, export).await.map_err(explain)?;
    let timezone = TimeZone::get(&first.timezone).unwrap_or(TimeZone::UTC);
    let today = timezone.to_datetime(now).date();
    let end = first.day.unwrap_or(today);
    let end = request.to.and_then(|to| to.tomorrow().ok()).map_or(end, |to| end.min(to));
    Ok(ImportedDays::of(export, &request.site, &(request.from.unwrap_or(Date::MIN)..end), &timezone))
}

/// Posts the events. Each has an id, so a repeated post counts once.
async fn post(options: &CompareOptions, imported: &ImportedDays) -> anyhow::Result<Posted> {
    let address = &options.coordinator.at;
    let (ca, credential) = options.connection.http(address)?;
    let mut headers = HeaderMap::new();
    if let Some(credential) = credential {
        credential.add_to(&mut headers);
    }
    let client = client_for(address, headers, ca.as_deref())?;
    let url = format!("{}/v1/events", address.trim_end_matches('/'));
    let mut all = Posted::default();
    for batch in imported.events.chunks(BATCH) {
        let body = serde_json::to_vec(batch)?;
        let mut attempt = 1;
        let posted: Posted = loop {
            let reply = client.post(&url).body(body.clone()).send().await;
            let reply = reply.with_context(|| format!("no answer from {address}"))?;
            let status = reply.status();
            let text = reply.text().await.with_context(|| format!("{address} broke off its reply"))?;
            match serde_json::from_str(&text) {
                Ok(posted) if status.is_success() => break posted,
                _ if (status.is_server_error() || status.as_u16() == 429) && attempt < MAX_ATTEMPTS => {
                    attempt += 1;
                    tokio::time::sleep(RETRY).await;
                }
                _ => anyhow::bail!("{address} refused the events ({status}): {text}"),
            }
        };
        all.accepted += posted.accepted;
        all.duplicate += posted.duplicate;
        all.rejected.extend(posted.rejected);
    }
    Ok(all)
}
