//! `tidemark compare --import`: sends the rows of an export to `POST /v1/imports`, and prints the outcome.

use super::CompareOptions;
use super::api::client_for;
use super::show::bad_lines;
use crate::failure::UsageError;
use crate::output;
use anyhow::Context as _;
use reqwest::header::HeaderMap;
use reqwest::{Client, StatusCode, Url};
use serde_json::Value;
use std::time::Duration;
use tidemark_compare::export::Layout;
use tidemark_compare::{Export, MAX_UPLOAD_BYTES, UPLOAD_COLUMNS, to_uploads};
use tidemark_model::data::digits::thousands;
use tidemark_model::owner::import::IMPORTED_VIEWS;

/// Attempts while the coordinator is busy. A repetition changes nothing.
const MAX_ATTEMPTS: u32 = 10;
const RETRY: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_mins(30);

pub(super) async fn run(options: &CompareOptions, export: Export) -> anyhow::Result<()> {
    for line in describe(&export.layout).into_iter().chain(bad_lines(&export)) {
        output::note(&line);
    }
    export.require_days().map_err(|error| UsageError::new(error.to_string()))?;
    let address = &options.coordinator.at;
    let (ca, credential) = options.connection.http(address)?;
    let mut headers = HeaderMap::new();
    if let Some(credential) = credential {
        credential.add_to(&mut headers);
    }
    let client = client_for(address, headers, ca.as_deref())?;
    let mut url = Url::parse(&format!("{}/v1/imports", address.trim_end_matches('/')))?;
    let preview = options.dry_run.to_string();
    let mut parameters = vec![("site", &*options.site), ("product", export.product), ("preview", &preview)];
    parameters.extend(options.from.as_deref().map(|from| ("from", from)));
    parameters.extend(options.to.as_deref().map(|to| ("to", to)));
    url.query_pairs_mut().extend_pairs(parameters).extend_pairs(UPLOAD_COLUMNS);

    let mut questions = Vec::new();
    let parts = to_uploads(export.rows, MAX_UPLOAD_BYTES);
    for part in &parts {
        let reply = post(&client, &url, part).await?;
        // A part of a large file may have no day to store, while the others have.
        match reply["question"].as_str().or(reply["message"].as_str()) {
            Some(question) => questions.push(question.to_owned()),
            None => print(&reply, if options.dry_run { "would import" } else { "imported" })?,
        }
    }
    if questions.len() == parts.len() {
        return Err(UsageError::new(questions.join("\n")).into());
    }
    for question in &questions {
        output::note(question);
    }
    Ok(())
}

fn describe(layout: &Layout) -> Vec<String> {
    let columns = [
        ("date", &layout.date),
        ("page", &layout.page),
        ("views", &layout.views),
        ("visitors", &layout.visitors),
    ];
    let columns =
        columns.into_iter().filter_map(|(role, name)| Some(format!("{:?} as {role}", name.as_ref()?)));
    let columns = Vec::from_iter(columns).join(", ");
    let mut lines = Vec::from_iter((!columns.is_empty()).then(|| format!("columns: {columns}")));
    if layout.tables.len() > 1 {
        lines.push(format!("table: {:?}, of {:?}; --table chooses another", layout.table, layout.tables));
    }
    lines
}

fn print(reply: &Value, verb: &str) -> anyhow::Result<()> {
    let [product, first, last] =
        ["product", "firstDay", "lastDay"].map(|name| reply[name].as_str().unwrap_or_default());
    let views = thousands(reply["views"].as_u64().unwrap_or(0));
    output::print(&format!(
        "{verb} from {product}, {first} to {last}: {views} views, as the measure {IMPORTED_VIEWS}\n"
    ))?;
    for note in reply["notes"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        output::note(note);
    }
    Ok(())
}

async fn post(client: &Client, url: &Url, body: &str) -> anyhow::Result<Value> {
    let address = url.origin().ascii_serialization();
    let mut attempt = 1;
    loop {
        let reply = client.post(url.clone()).timeout(TIMEOUT).body(body.to_owned()).send().await;
        let reply = reply.with_context(|| format!("no answer from {address}"))?;
        let status = reply.status();
        let may_retry = reply.headers().contains_key("retry-after") && attempt < MAX_ATTEMPTS;
        let text = reply.text().await.with_context(|| format!("{address} broke off its reply"))?;
        let json = serde_json::from_str::<Value>(&text).unwrap_or_default();
        let message = json["message"].as_str().unwrap_or(&text);
        if (status.is_success() && json["layout"].is_object()) || json["code"] == "no_days" {
            return Ok(json);
        } else if status == StatusCode::BAD_REQUEST {
            return Err(UsageError::new(message).into());
        }
        anyhow::ensure!(may_retry, "{address} refused the import ({status}): {message}");
        attempt += 1;
        tokio::time::sleep(RETRY).await;
    }
}
