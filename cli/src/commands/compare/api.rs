//! Exports that come from the API of another product.

use crate::connection::is_local;
use crate::failure::UsageError;
use anyhow::Context as _;
use clap::Args;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, RETRY_AFTER};
use std::path::PathBuf;
use std::time::Duration;
use tidemark_compare::Export;
use tidemark_compare::api::{ApiError, ApiProduct, ApiReader, ApiRequest};
use tidemark_compare::export::Date;

/// Environment variable with the key. There is no flag for it, because other users of the machine can see flags.
const KEY: &str = "TIDEMARK_API_KEY";
/// Time limit of a request. Products compute a report when it is requested.
const TIMEOUT: Duration = Duration::from_secs(120);
const MAX_BODY_BYTES: usize = 64 << 20;
/// Attempts for a request that is refused because of too many requests.
const MAX_ATTEMPTS: u32 = 5;
const MAX_PAUSE: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ApiAddress {
    product: ApiProduct,
    url: String,
}

/// Options for APIs.
#[derive(Clone, Debug, Args)]
pub(super) struct ApiOptions {
    /// API to read instead of a file, like `plausible=https://plausible.io`; also matomo= and ga4=
    ///
    /// The API of Google Analytics is at `https://analyticsdata.googleapis.com`, and its key is an OAuth access token. By default, the last 30
    /// days are compared.
    #[arg(long, value_name = "PRODUCT=URL", value_parser = api_address)]
    pub(super) from_api: Option<ApiAddress>,

    /// Site in the other product [default: --site]
    ///
    /// A domain in Plausible, the id in Matomo, the number of the property in Google Analytics.
    #[arg(long, value_name = "SITE", requires = "from_api")]
    api_site: Option<String>,

    /// File with the key of the API [default: the key in TIDEMARK_API_KEY]
    #[arg(long, value_name = "FILE", requires = "from_api")]
    api_key_file: Option<PathBuf>,
}

fn api_address(text: &str) -> Result<ApiAddress, String> {
    let form = || format!("{text:?} is not an API: write it like plausible=https://plausible.io");
    let (product, url) = text.split_once('=').ok_or_else(form)?;
    let product = product.parse()?;
    let url = url.trim_end_matches('/');
    let host = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://")).ok_or_else(form)?;
    if host.is_empty() || host.contains(['?', '#', '@']) {
        return Err(form());
    }
    // The key would be readable on the way.
    if !url.starts_with("https://") && !is_local(url) {
        return Err(format!("{url} is not encrypted, so the key could be read on the way: use https://"));
    }
    Ok(ApiAddress { product, url: url.to_owned() })
}

impl ApiOptions {
    fn key(&self) -> anyhow::Result<String> {
        let text = match &self.api_key_file {
            Some(file) => {
                let text = std::fs::read_to_string(file);
                text.with_context(|| format!("cannot read the key in {}", file.display()))?
            }
            None => std::env::var(KEY).unwrap_or_default(),
        };
        match text.trim() {
            "" => {
                Err(UsageError::new(format!("the key is missing: set {KEY}, or give --api-key-file")).into())
            }
            key if key.chars().all(|letter| letter.is_ascii_graphic()) => Ok(key.to_owned()),
            _ => Err(UsageError::new("the key has invalid characters: store it alone in a line").into()),
        }
    }

    pub(super) async fn read(
        &self,
        ApiAddress { product, url }: &ApiAddress,
        site: &str,
        days: (Date, Date),
    ) -> anyhow::Result<Export> {
        let key = self.key()?;
        let site = self.api_site.as_deref().unwrap_or(site);
        let reader = ApiReader::new(*product, site, days);
        let mut reader = reader.map_err(|error| match error {
            ApiError::Site { .. } => UsageError::new(format!("--api-site: {error}")),
            error => UsageError::new(error.to_string()),
        })?;
        let client = client_for(url, HeaderMap::new(), None)?;
        while let Some(request) = reader.next_request() {
            let (status, body) = send(&client, url, request, &key).await?;
            reader.read_reply(status, &body)?;
        }
        Ok(reader.finish()?)
    }
}

/// Creates a client that sends these headers, and trusts only the CA certificates in `ca` (PEM), if it is set.
pub(crate) fn client_for(
    url: &str,
    headers: HeaderMap,
    ca: Option<&[u8]>,
) -> anyhow::Result<reqwest::Client> {
    let client =
        tidemark_destinations::client_with(headers, ca).map_err(anyhow::Error::msg)?.timeout(TIMEOUT);
    let client = if is_local(url) { client.no_proxy() } else { client };
    client.build().context("cannot create an HTTP client")
}

/// Sends a request, and repeats it while there are too many.
async fn send(
    client: &reqwest::Client,
    url: &str,
    request: ApiRequest,
    key: &str,
) -> anyhow::Result<(u16, Vec<u8>)> {
    let address = format!("{url}{}", request.path);
    let (authorization, media_type, body) = request.with_key(key);
    let mut attempt = 1;
    loop {
        let mut request = client.post(&address).header(CONTENT_TYPE, media_type).body(body.clone());
        if let Some(authorization) = &authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let mut response = request.send().await.with_context(|| format!("no answer from {url}"))?;
        let status = response.status().as_u16();
        if matches!(status, 429 | 503) && attempt < MAX_ATTEMPTS {
            let seconds =
                response.headers().get(RETRY_AFTER).and_then(|text| text.to_str().ok()?.parse().ok());
            let pause = seconds.map_or(Duration::from_secs(1 << attempt), Duration::from_secs);
            tokio::time::sleep(pause.min(MAX_PAUSE)).await;
            attempt += 1;
            continue;
        }
        let mut body = Vec::new();
        while let Some(chunk) =
            response.chunk().await.with_context(|| format!("{url} broke off its reply"))?
        {
            if body.len() + chunk.len() > MAX_BODY_BYTES {
                anyhow::bail!(
                    "the reply of {url} has more than {} MiB: compare fewer days",
                    MAX_BODY_BYTES >> 20
                );
            }
            body.extend_from_slice(&chunk);
        }
        return Ok((status, body));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_names_a_product_and_is_encrypted() {
        let parsed = api_address("plausible=https://plausible.example/").unwrap();
        assert_eq!(
            (parsed.product, parsed.url.as_str()),
            (ApiProduct::Plausible, "https://plausible.example")
        );
        assert!(api_address("matomo=http://127.0.0.1:8080/matomo").is_ok());
        for (text, remedy) in [
            ("https://plausible.example", "like plausible=https://"),
            ("umami=https://umami.example", "plausible, matomo or ga4"),
            ("ga4=analytics.example", "like plausible=https://"),
            ("ga4=https://user@analytics.example", "like plausible=https://"),
            ("matomo=http://matomo.example", "use https://"),
        ] {
            assert!(api_address(text).unwrap_err().contains(remedy), "{text}");
        }
    }
}
