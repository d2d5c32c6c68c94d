//! Requests to a coordinator.

use crate::error::ToolError;
use axum::http::HeaderMap;
use reqwest::RequestBuilder;
use rmcp::model::JsonObject;
use serde::de::{DeserializeOwned, IgnoredAny};
use std::error::Error;
use tidemark_client::{ClientError, ClientTls, Credential, Dialer, QueryClient};
use tidemark_model::data::web::canonical;
use tidemark_server::access::token::Scope;
use tidemark_server::access::{Caller, Forbidden};
use tidemark_server::http_error::code_name;

/// Far more than a result may have, so that a long answer can be cut instead of refused.
const MAX_REPLY_BYTES: usize = 4 << 20;

/// Client of a coordinator's public API. Cheap to clone.
#[derive(Clone, Debug)]
pub struct CoordinatorClient {
    address: String,
    http: reqwest::Client,
    tls: Option<ClientTls>,
    credential: Option<Credential>,
    /// Rights by the token file of this process. The tools apply them too, because the coordinator may have restarted without tokens.
    pub(crate) caller: Caller,
}

/// Sites that the caller may see.
pub(crate) struct SiteList {
    pub(crate) names: Vec<String>,
    pub(crate) is_complete: bool,
}

impl CoordinatorClient {
    /// Returns a client without a token for `http://host:port` or `https://host:port`. `http` must add no token and follow no redirect.
    /// `tls` is for gRPC.
    pub fn new(address: &str, http: reqwest::Client, tls: Option<ClientTls>) -> Self {
        Self {
            address: address.trim_end_matches('/').to_owned(),
            http,
            tls,
            credential: None,
            caller: Caller::Anyone,
        }
    }

    pub(crate) fn for_caller(&self, caller: Caller, credential: Option<Credential>) -> Self {
        Self { credential, caller, ..self.clone() }
    }

    /// Checks that the caller may see the numbers of a site, or of a list of sites. Any other text, such as `*`, needs the right for all sites.
    pub(crate) fn may_query(&self, site: &str) -> Result<(), Forbidden> {
        match canonical::site_list(site) {
            Ok(site) => self.caller.may(Scope::Query, &site),
            Err(_) => self.caller.may_for_all_sites(Scope::Query),
        }
    }

    /// Checks the right to names outside the schema. Only the coordinator knows which of them need the scope `events`, so all do if it has
    /// restarted without tokens.
    pub(crate) async fn may_read_beyond_schema(&self, site: &str) -> Result<(), ToolError> {
        let sees_events = self.caller.sees_events(canonical::site_list(site).ok().as_deref());
        if sees_events || self.for_caller(Caller::Anyone, None).requires_tokens().await? {
            return Ok(());
        }
        Err(Forbidden::Scope(Scope::Events).into())
    }

    /// Returns true if the coordinator refuses queries without a token.
    ///
    /// # Errors
    /// If no coordinator answers.
    pub async fn requires_tokens(&self) -> Result<bool, ToolError> {
        match self.get::<IgnoredAny>("/v1/describe", None).await {
            Ok(_) => Ok(false),
            Err(error) if error.is_unauthenticated() => Ok(true),
            Err(error) => Err(error),
        }
    }

    pub(crate) async fn get<T: DeserializeOwned>(
        &self,
        path: &str,
        site: Option<&str>,
    ) -> Result<T, ToolError> {
        let url = reqwest::Url::parse(&format!("{}{path}", self.address));
        let mut url = url.map_err(|error| self.unreachable(&error))?;
        if let Some(site) = site {
            url.query_pairs_mut().append_pair("site", site);
        }
        self.send(self.http.get(url)).await
    }

    pub(crate) async fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &JsonObject,
    ) -> Result<T, ToolError> {
        self.send(self.http.post(format!("{}{path}", self.address)).json(body)).await
    }

    /// Lists the sites with gRPC, because HTTP has no route for them. A connection belongs to one token, so each call opens one.
    pub(crate) async fn sites(&self) -> Result<SiteList, ToolError> {
        let dialer = Dialer { tls: self.tls.clone(), credential: self.credential.clone() };
        let reply = async { QueryClient::connect_with(&self.address, &dialer).await?.sites().await };
        match reply.await {
            Ok(mut reply) => {
                reply.sites.retain(|site| {
                    self.may_query(site).is_ok() || self.caller.may(Scope::Events, site).is_ok()
                });
                Ok(SiteList { names: reply.sites, is_complete: reply.complete })
            }
            Err(ClientError::Other { code, message }) => Err(ToolError::new(code_name(code), message)),
            Err(ClientError::Busy(message)) => Err(ToolError::new("resource_exhausted", message)),
            Err(ClientError::Unreachable { message, .. }) => Err(self.unavailable(&message)),
            Err(error) => Err(self.unreachable(&error)),
        }
    }

    async fn send<T: DeserializeOwned>(&self, request: RequestBuilder) -> Result<T, ToolError> {
        let mut headers = HeaderMap::new();
        if let Some(credential) = &self.credential {
            credential.add_to(&mut headers);
        }
        let mut response = request.headers(headers).send().await.map_err(|error| self.unreachable(&error))?;
        let status = response.status();
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(|error| self.unreachable(&error))? {
            if body.len() + chunk.len() > MAX_REPLY_BYTES {
                let message =
                    "the answer is too large: give a lower limit, a wider granularity or a shorter range";
                return Err(ToolError::new("too_large", message));
            }
            body.extend_from_slice(&chunk);
        }
        let unexpected = |_| self.unavailable(&format!("unexpected reply with the status {status}"));
        if status.is_success() {
            serde_json::from_slice(&body).map_err(unexpected)
        } else {
            Err(serde_json::from_slice(&body).unwrap_or_else(unexpected))
        }
    }

    /// Reports the innermost cause: "connection refused" is more useful than "error sending request".
    fn unreachable(&self, error: &(dyn Error + 'static)) -> ToolError {
        let mut cause = error;
        while let Some(source) = cause.source() {
            cause = source;
        }
        self.unavailable(&cause.to_string())
    }

    fn unavailable(&self, cause: &str) -> ToolError {
        let message = format!(
            "no coordinator answers at {} ({cause}): retry later, or check --at and --ca of `tidemark mcp`",
            self.address
        );
        ToolError::new("unavailable", message)
    }
}
