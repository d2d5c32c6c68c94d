//! Stream of reports from a coordinator.

use super::{CheckOptions, client_for};
use crate::failure::UsageError;
use anyhow::Context as _;
use reqwest::header::{CONTENT_TYPE, HeaderMap};
use reqwest::{Response, StatusCode, Url};
use serde::Deserialize;
use std::time::Duration;
use tidemark_coordinator::check::Report;
use tokio::time::timeout;

/// A coordinator sends a report every few seconds. The first one needs a search.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);
/// Longer than the longest time to watch.
const STREAM_TIMEOUT: Duration = Duration::from_secs(25 * 3600);
const MAX_REPORT_BYTES: usize = 16 << 20;

pub(super) struct Reports {
    response: Response,
    unread: Vec<u8>,
}

#[derive(Deserialize)]
struct ErrorReply {
    message: String,
    field: Option<String>,
}

impl Reports {
    pub(super) async fn open(options: &CheckOptions) -> anyhow::Result<Self> {
        let at = &options.coordinator.at;
        let (ca, credential) = options.connection.http(at)?;
        let mut headers = HeaderMap::new();
        if let Some(credential) = credential {
            credential.add_to(&mut headers);
        }
        let mut url = Url::parse(&format!("{at}/v1/check/follow"))
            .map_err(|_| UsageError::new(format!("--at: {at:?} is not an address: give http://host:port")))?;
        url.query_pairs_mut().append_pair("site", &options.site).append_pair("since", &options.since);
        if let Some(page) = &options.url {
            url.query_pairs_mut().append_pair("url", page);
        }
        let request = client_for(at, headers, ca.as_deref(), STREAM_TIMEOUT)?.get(url).send();
        let response = timeout(SILENCE_TIMEOUT, request)
            .await
            .with_context(|| format!("{at} does not report: check the cluster with `tidemark doctor`"))?;
        let response = response.map_err(reqwest::Error::without_url).with_context(|| {
            format!("no coordinator answers at {at}: start one, or give its address with --at")
        })?;
        let status = response.status();
        // A node's port answers every path with 200, as gRPC does.
        if response
            .headers()
            .get(CONTENT_TYPE)
            .is_some_and(|media_type| media_type.as_bytes().starts_with(b"text/event-stream"))
        {
            return Ok(Self { response, unread: Vec::new() });
        }
        let reply = timeout(SILENCE_TIMEOUT, response.json::<ErrorReply>()).await.ok().and_then(Result::ok);
        let Some(ErrorReply { message, field }) = reply.filter(|_| status != StatusCode::NOT_FOUND) else {
            anyhow::bail!("{at} cannot check sites ({status}): give the address of a coordinator with --at");
        };
        Err(match (status, field) {
            (StatusCode::BAD_REQUEST, Some(field)) => UsageError::new(format!("--{field}: {message}")).into(),
            (StatusCode::UNAUTHORIZED, _) => {
                anyhow::anyhow!(
                    "{message}; give a token with the scope events in --token-file or TIDEMARK_TOKEN"
                )
            }
            _ => anyhow::anyhow!(message),
        })
    }

    /// Waits for the next report. Cancelling loses nothing.
    pub(super) async fn next(&mut self) -> anyhow::Result<Report> {
        loop {
            while let Some(end) = self.unread.iter().position(|&byte| byte == b'\n') {
                let line: Vec<u8> = self.unread.drain(..=end).collect();
                let Some(json) = line.strip_prefix(b"data: ") else { continue };
                if let Ok(ErrorReply { message, .. }) = serde_json::from_slice(json) {
                    anyhow::bail!("the check has ended: {message}");
                }
                return serde_json::from_slice(json).context("cannot read the coordinator's report");
            }
            anyhow::ensure!(self.unread.len() <= MAX_REPORT_BYTES, "the coordinator's report is too long");
            let chunk =
                timeout(SILENCE_TIMEOUT, self.response.chunk()).await.ok().and_then(Result::ok).flatten();
            self.unread.extend(chunk.context("the coordinator has stopped reporting: check again")?);
        }
    }
}
